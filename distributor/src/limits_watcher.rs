//! Reloads the limits file when it changes. An invalid file leaves the previous limits in place.
//!
//! A file that is being saved is empty or short, and yet valid. Secrets would be stored meanwhile, so masking never ends on one reading.

use std::{
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use sextant_config::text;
use sextant_limits::{Limits, LimitsError, LimitsHandle, RuleReport, TenantLimits, TenantNaming};
use sextant_model::clock;
use sextant_runtime::metrics::Metrics;
use tokio::sync::watch;

/// How many rules are named in the log and the overview.
const REPORTED_MAX: usize = 20;

/// Watches one file.
#[derive(Debug)]
pub struct LimitsWatcher {
    path: PathBuf,
    every: Duration,
    handle: LimitsHandle,
    /// Defaults for limits that the file does not set.
    configured: Arc<TenantLimits>,
    last: String,
    /// The text of the last poll, if it ends a rule and must be read once more.
    unconfirmed: Option<String>,
    /// The limits that the report is about.
    reported: Arc<Limits>,
    metrics: Arc<LimitsFileMetrics>,
}

/// The result of the last reload.
#[derive(Debug, Default)]
pub struct LimitsFileMetrics {
    /// Set while reads fail, so that the error is logged once instead of on every poll.
    is_unreadable: AtomicBool,
    is_invalid: AtomicBool,
    loaded_at_s: AtomicU64,
    report: Mutex<RuleReport>,
}

impl LimitsFileMetrics {
    fn loaded(&self) {
        self.is_invalid.store(false, Relaxed);
        self.loaded_at_s.store(clock::since_epoch().as_secs(), Relaxed);
    }

    fn report(&self) -> MutexGuard<'_, RuleReport> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sentences about the first rules that do less than they say.
    pub fn problems(&self) -> Vec<String> {
        self.report()
            .unresolved
            .iter()
            .take(REPORTED_MAX)
            .map(|sentence| format!("In the limits file, {sentence}"))
            .collect()
    }

    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_limits_last_reload");
        let is_current = !self.is_unreadable.load(Relaxed) && !self.is_invalid.load(Relaxed);
        let help =
            "0 while the limits file is unreadable or invalid and the previous limits apply, otherwise 1.";
        m.add("successful", help, is_current);
        m.add(
            "success_timestamp_seconds",
            "Unix time at which the limits were last loaded.",
            &self.loaded_at_s,
        );
        let (mut m, report) = (metrics.group("sextant_limits"), self.report());
        m.add(
            "unresolved_rules",
            "Rules with a name that cannot be resolved.",
            report.unresolved.len() as u64,
        );
    }
}

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LimitsFileError {
    /// The file cannot be read.
    #[error("limits file {0}: {1}")]
    Read(PathBuf, std::io::Error),
    /// The file's content is invalid.
    #[error("limits file {0}: {1}")]
    Content(PathBuf, LimitsError),
}

impl LimitsWatcher {
    /// Loads the file into the handle. An invalid file is an error at startup. The handle's existing defaults apply to
    /// every limit that the file does not set.
    pub fn open(path: PathBuf, every: Duration, handle: LimitsHandle) -> Result<Self, LimitsFileError> {
        let text = text::read(&path).map_err(|e| LimitsFileError::Read(path.clone(), e))?;
        let configured = handle.defaults();
        let limits =
            Limits::from_yaml(&text, &configured).map_err(|e| LimitsFileError::Content(path.clone(), e))?;
        if is_blank(&text) {
            tracing::warn!(path = %path.display(), "the limits file is empty, so nothing is dropped or masked");
        }
        handle.replace(limits);
        let metrics = Arc::new(LimitsFileMetrics::default());
        metrics.loaded();
        Ok(Self {
            path,
            every,
            handle,
            configured,
            last: text,
            unconfirmed: None,
            reported: Arc::default(),
            metrics,
        })
    }

    /// The metrics that this watcher updates.
    pub fn metrics(&self) -> Arc<LimitsFileMetrics> {
        self.metrics.clone()
    }

    /// Polls the file until `stop` becomes true.
    pub async fn run(mut self, mut stop: watch::Receiver<bool>) {
        loop {
            self.report();
            tokio::select! {
                _ = stop.wait_for(|s| *s) => return,
                () = tokio::time::sleep(self.every) => self.look(),
            }
        }
    }

    fn report(&mut self) {
        let current = self.handle.current();
        if Arc::ptr_eq(&current, &self.reported) {
            return;
        }
        let report = current.report();
        for sentence in report.unresolved.iter().take(REPORTED_MAX) {
            tracing::warn!("in the limits file, {sentence}");
        }
        *self.metrics.report() = report;
        self.reported = current;
    }

    fn look(&mut self) {
        let path = self.path.display();
        let text = match text::read(&self.path) {
            Ok(text) => text,
            Err(error) => {
                if !self.metrics.is_unreadable.swap(true, Relaxed) {
                    tracing::error!(%path, %error, "cannot read the limits file; keeping the previous limits");
                }
                return;
            }
        };
        self.metrics.is_unreadable.store(false, Relaxed);
        let is_confirmed = self.unconfirmed.take().is_some_and(|earlier| earlier == text);
        if text == self.last {
            return;
        }
        let parsed = Limits::from_yaml(&text, &self.configured);
        let current = self.handle.current();
        let ends_rules = parsed.as_ref().is_ok_and(|new| ends_rules(&current, new));
        match parsed {
            Ok(_) if ends_rules && !is_confirmed => {
                self.unconfirmed = Some(text);
                return;
            }
            Ok(_) if ends_rules && is_blank(&text) => {
                self.metrics.is_invalid.store(true, Relaxed);
                tracing::error!(%path, "the limits file is empty; keeping the previous limits and rules (write `{{}}` to remove them)");
            }
            Ok(limits) => {
                if ends_rules {
                    tracing::warn!(%path, "rules that drop or mask data were changed or removed");
                }
                self.handle.replace(limits);
                self.metrics.loaded();
                tracing::info!(%path, "reloaded the limits file");
            }
            Err(error) => {
                self.metrics.is_invalid.store(true, Relaxed);
                tracing::error!(%path, %error, "invalid limits file; keeping the previous limits");
            }
        }
        self.last = text;
    }
}

/// Whether it has nothing but comments and the names of sections.
fn is_blank(text: &str) -> bool {
    text.lines().all(|line| {
        let content = line.split('#').next().unwrap_or_default().trim();
        matches!(content, "" | "---" | "defaults:" | "overrides:")
    })
}

/// Whether any tenant loses a rule that drops or masks.
fn ends_rules(old: &Limits, new: &Limits) -> bool {
    fn lacks<T: PartialEq>(old: &[T], new: &[T]) -> bool {
        !new.starts_with(old) && old.iter().any(|rule| !new.contains(rule))
    }
    let loses = |old: &TenantNaming, new: &TenantNaming| {
        lacks(&old.log_rules, &new.log_rules)
            || lacks(&old.span_rules, &new.span_rules)
            || lacks(&old.metric_relabel_configs, &new.metric_relabel_configs)
            || lacks(&old.drop_labels, &new.drop_labels)
    };
    loses(old.default_naming(), new.default_naming())
        || old.tenants().chain(new.tenants()).any(|tenant| loses(old.naming(tenant), new.naming(tenant)))
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;

    use super::*;

    #[test]
    fn neither_a_save_in_progress_nor_an_empty_file_ends_masking() {
        const FILE: &str =
            "# Ours\noverrides:\n  anonymous:\n    log_rules:\n    - action: redact\n      regex: a|b";
        let (file, handle) = (tempfile::NamedTempFile::new().unwrap(), LimitsHandle::default());
        std::fs::write(&file, FILE).unwrap();
        let mut watcher = LimitsWatcher::open(file.path().into(), Duration::ZERO, handle.clone()).unwrap();
        let rules = handle.naming(&TenantId::anonymous());
        let mut poll = |text: &str| {
            std::fs::write(&file, text).unwrap();
            watcher.look();
            (handle.naming(&TenantId::anonymous()) == rules, watcher.metrics.is_invalid.load(Relaxed))
        };
        assert!((0..=FILE.len()).all(|end| poll(&FILE[..end]).0));
        let (masks, alerts, ended) = ((true, false), (true, true), (false, false));
        assert_eq!(
            ["", "", "", FILE, "{}", "{}", ""].map(poll),
            [masks, alerts, alerts, masks, masks, ended, ended]
        );
    }
}
