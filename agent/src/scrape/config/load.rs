//! Validates a parsed file, and applies `global` and the defaults to its jobs.

use std::{collections::HashSet, path::Path, time::Duration};

use serde::de::Error as _;
use serde_json::Value;
use sextant_config::yaml::{self, Document, ErrorKind, Place};
use sextant_relabel::{RelabelSection as Rule, expand_variables};

use super::{
    JobConfig, JobSpec, Plan, ScrapeConfigs, StaticGroup,
    schema::{File, Global, Group, Job},
    values::{Interval, Unsupported, is_filled},
};
use crate::{
    error::ConfigError,
    relabel::{NameScheme, RelabelRule},
    scrape::ScrapeProtocol,
};

const INTERVAL: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Parses a configuration. `file` names it in errors, and relative paths start at its directory.
pub(in crate::scrape) fn load(text: &str, file: Option<&Path>) -> Result<Plan, ConfigError> {
    let (document, parsed) = parse(text, file)?;
    plan(&Section { document: Some(&document), file, path: String::new() }, &parsed)
}

/// Like [`load`], but rejects what [`ScrapeConfigs`] cannot hold.
pub(super) fn load_static(text: &str) -> Result<ScrapeConfigs, ConfigError> {
    let (document, parsed) = parse(text, None)?;
    let top = Section { document: Some(&document), file: None, path: String::new() };
    let plan = plan(&top, &parsed);
    for (section, job) in top.items("scrape_configs", &parsed.scrape_configs) {
        let tls = section.child("tls_config");
        let keys = [
            (&section, "kubernetes_sd_configs", job.kubernetes_sd_configs.len()),
            (&section, "file_sd_configs", job.file_sd_configs.len()),
            (&section, "dns_sd_configs", job.dns_sd_configs.len()),
            (&tls, "server_name", job.tls_config.server_name.len()),
        ];
        if let Some((parent, key, _)) = keys.into_iter().find(|(_, _, length)| *length > 0) {
            let place = Place { path: parent.path.clone(), ..document.place(&parent.child(key).path) };
            return Err(ConfigError::UnsupportedKey { path: describe(&place, None), key: key.into() });
        }
    }
    let Plan { external_labels, jobs } = plan?;
    Ok(ScrapeConfigs { external_labels, jobs: jobs.into_iter().map(|job| job.config).collect() })
}

/// Validates a job that the agent generated. Errors start with the key that is wrong.
pub(crate) fn generated(job: Value) -> Result<JobSpec, String> {
    let job: Job = serde_json::from_value(job).map_err(|e| e.to_string())?;
    let (top, global) = (Section { document: None, file: None, path: String::new() }, Global::default());
    top.defaults(&global).and_then(|defaults| top.job(&job, &global, &defaults)).map_err(|e| match e {
        // The index would count generated rules too.
        ConfigError::Relabel { source, .. } => format!("relabeling: {source}"),
        other => other.to_string(),
    })
}

fn parse(text: &str, file: Option<&Path>) -> Result<(Document, File), ConfigError> {
    let document = Document::parse(text).map_err(|e| rejected(e, file))?;
    let parsed = document.deserialize().map_err(|e| rejected(e, file))?;
    Ok((document, parsed))
}

fn plan(top: &Section<'_>, parsed: &File) -> Result<Plan, ConfigError> {
    let global = &parsed.global;
    let defaults = top.child("global").defaults(global)?;
    let mut names = HashSet::new();
    let mut jobs = Vec::new();
    for (section, job) in top.items("scrape_configs", &parsed.scrape_configs) {
        jobs.push(section.job(job, global, &defaults)?);
        if !names.insert(&job.job_name) {
            let reason = format!("found multiple scrape configs with job name {:?}", job.job_name);
            return Err(section.child("job_name").invalid(reason));
        }
    }
    let keys = ignored_keys(parsed).join(", ");
    if !keys.is_empty() {
        tracing::warn!(keys, "the agent only scrapes, and ignores these keys of the scrape configuration");
    }
    let labels = global.external_labels.iter().map(|(name, value)| (name.clone(), expand_variables(value)));
    Ok(Plan { external_labels: labels.collect(), jobs })
}

/// The keys that ask for something other than scraping and rules.
fn ignored_keys(file: &File) -> Vec<&'static str> {
    let File { global, scrape_configs: jobs, .. } = file;
    let mut failure_logs =
        jobs.iter().map(|job| &job.scrape_failure_log_file).chain([&global.scrape_failure_log_file]);
    let keys = [
        ("otlp", is_filled(&file.otlp)),
        ("query_log_file", !global.query_log_file.is_empty()),
        ("remote_read", is_filled(&file.remote_read)),
        ("remote_write", is_filled(&file.remote_write)),
        ("runtime", is_filled(&file.runtime)),
        ("scrape_failure_log_file", failure_logs.any(|path| !path.is_empty())),
        ("storage", is_filled(&file.storage)),
        ("tracing", is_filled(&file.tracing)),
    ];
    keys.into_iter().filter_map(|(key, is_set)| is_set.then_some(key)).collect()
}

fn with_file(file: Option<&Path>, text: String) -> String {
    file.map(|file| format!("{}: ", file.display())).unwrap_or_default() + &text
}

fn describe(place: &Place, file: Option<&Path>) -> String {
    with_file(file, place.describe("configuration"))
}

fn rejected(error: yaml::Error, file: Option<&Path>) -> ConfigError {
    let path = describe(&error.place, file);
    match error.kind {
        ErrorKind::Syntax(_) => {
            ConfigError::Yaml(serde_yaml_ng::Error::custom(with_file(file, error.to_string())))
        }
        ErrorKind::UnknownKey(unknown) => ConfigError::UnknownKey {
            path,
            nearest: unknown.suggestion().map(str::to_owned),
            key: unknown.key,
        },
        ErrorKind::Invalid(reason) if reason == Unsupported::REASON => {
            let Place { line, path } = error.place;
            let (parent, key) = path.rsplit_once('.').unwrap_or(("", &path));
            ConfigError::UnsupportedKey {
                path: describe(&Place { line, path: parent.into() }, file),
                key: key.into(),
            }
        }
        ErrorKind::Invalid(reason) => ConfigError::Invalid { path, reason },
    }
}

pub(super) fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// The values of `global` that need validation.
struct Defaults {
    interval: Duration,
    timeout: Duration,
    protocols: Vec<ScrapeProtocol>,
    names: NameScheme,
}

/// A part of the file, which errors refer to.
pub(super) struct Section<'a> {
    document: Option<&'a Document>,
    pub file: Option<&'a Path>,
    path: String,
}

impl Section<'_> {
    pub fn child(&self, key: &str) -> Self {
        let path = if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) };
        Self { path, ..*self }
    }

    pub fn items<'t, T>(&self, key: &str, items: &'t [T]) -> impl Iterator<Item = (Self, &'t T)> {
        items.iter().enumerate().map(move |(i, item)| (self.child(&format!("{key}[{i}]")), item))
    }

    fn place(&self) -> String {
        let line = self.document.and_then(|document| document.place(&self.path).line);
        describe(&Place { line, path: self.path.clone() }, self.file)
    }

    pub fn invalid(&self, reason: impl Into<String>) -> ConfigError {
        ConfigError::Invalid { path: self.place(), reason: reason.into() }
    }

    fn defaults(&self, global: &Global) -> Result<Defaults, ConfigError> {
        let interval = global.scrape_interval.and_then(Interval::nonzero).unwrap_or(INTERVAL);
        self.check_escaping(&global.metric_name_escaping_scheme)?;
        Ok(Defaults {
            interval,
            timeout: self.timeout(global.scrape_timeout, interval, TIMEOUT)?,
            protocols: self.protocols(&global.scrape_protocols, &ScrapeProtocol::DEFAULT)?,
            names: self.names(&global.metric_name_validation_scheme, NameScheme::Utf8)?,
        })
    }

    fn job(&self, job: &Job, global: &Global, defaults: &Defaults) -> Result<JobSpec, ConfigError> {
        if job.job_name.is_empty() {
            return Err(self.invalid("job_name is empty"));
        }
        let scheme = non_empty(&job.scheme).unwrap_or("http");
        if scheme != "http" && scheme != "https" {
            return Err(self.child("scheme").invalid(format!("{scheme:?} is neither http nor https")));
        }
        self.check_escaping(&job.metric_name_escaping_scheme)?;
        let interval = job.scrape_interval.and_then(Interval::nonzero).unwrap_or(defaults.interval);
        let names = self.names(&job.metric_name_validation_scheme, defaults.names)?;
        let rules = |key, rules: &[Rule]| -> Result<Vec<_>, _> {
            self.items(key, rules).map(|(section, rule)| section.rule(rule, names)).collect()
        };
        // Relabelling may turn a URL into a parameter, as for the blackbox exporter.
        let are_addresses = job.relabel_configs.is_empty();
        let groups = self
            .items("static_configs", &job.static_configs)
            .map(|(section, group)| section.group(group, are_addresses));
        let fallback = non_empty(&job.fallback_scrape_protocol)
            .map(|name| self.child("fallback_scrape_protocol").protocol(name));
        let native = job.scrape_native_histograms.or(global.scrape_native_histograms);
        let classic = job.always_scrape_classic_histograms.or(global.always_scrape_classic_histograms);
        // As in Prometheus, a job's limit of 0 stands for the global one.
        let limit = |own, global| if own == 0 { global } else { own };
        let [body_size, global_body_size] =
            [job.body_size_limit, global.body_size_limit].map(|n| n.map_or(0, |n| n.0));
        let config = JobConfig {
            job_name: job.job_name.clone(),
            scrape_interval: interval,
            scrape_timeout: self.timeout(job.scrape_timeout, interval, defaults.timeout)?,
            metrics_path: job.metrics_path.as_deref().unwrap_or("/metrics").into(),
            scheme: scheme.into(),
            params: job.params.clone().into_iter().collect(),
            honor_labels: job.honor_labels,
            honor_timestamps: job.honor_timestamps.unwrap_or(true),
            track_timestamps_staleness: job.track_timestamps_staleness,
            enable_compression: job.enable_compression.unwrap_or(true),
            follow_redirects: job.follow_redirects.unwrap_or(true),
            authorization: self.authorization(
                &job.basic_auth,
                &job.authorization,
                &job.bearer_token,
                &job.bearer_token_file,
            )?,
            tls: self.child("tls_config").tls(&job.tls_config)?,
            scrape_protocols: self.protocols(&job.scrape_protocols, &defaults.protocols)?,
            fallback_scrape_protocol: fallback.transpose()?,
            scrape_native_histograms: native.unwrap_or(true),
            // A file that chooses no form gets both, so that queries for either find their series.
            always_scrape_classic_histograms: classic.unwrap_or(native.is_none()),
            static_configs: groups.collect::<Result<_, _>>()?,
            relabel_configs: rules("relabel_configs", &job.relabel_configs)?,
            metric_relabel_configs: rules("metric_relabel_configs", &job.metric_relabel_configs)?,
            body_size_limit: limit(body_size, global_body_size),
            sample_limit: limit(job.sample_limit, global.sample_limit),
            label_limit: limit(job.label_limit, global.label_limit),
            label_name_length_limit: limit(job.label_name_length_limit, global.label_name_length_limit),
            label_value_length_limit: limit(job.label_value_length_limit, global.label_value_length_limit),
            target_limit: limit(job.target_limit, global.target_limit),
            keep_dropped_targets: limit(job.keep_dropped_targets, global.keep_dropped_targets),
        };
        let server_name = non_empty(&job.tls_config.server_name).map(str::to_owned);
        Ok(JobSpec { config, discoveries: self.discoveries(job)?, server_name })
    }

    /// The scrape timeout, which must not exceed the interval. A longer default is capped at the interval.
    fn timeout(
        &self,
        given: Option<Interval>,
        interval: Duration,
        default: Duration,
    ) -> Result<Duration, ConfigError> {
        let timeout = given.and_then(Interval::nonzero).unwrap_or(default.min(interval));
        if timeout > interval {
            return Err(self.child("scrape_timeout").invalid("scrape timeout greater than scrape interval"));
        }
        Ok(timeout)
    }

    fn protocol(&self, name: &str) -> Result<ScrapeProtocol, ConfigError> {
        ScrapeProtocol::from_name(name)
            .ok_or_else(|| self.invalid(format!("unknown scrape protocol {name:?}")))
    }

    fn protocols(
        &self,
        names: &[String],
        default: &[ScrapeProtocol],
    ) -> Result<Vec<ScrapeProtocol>, ConfigError> {
        let mut found = Vec::new();
        for (section, name) in self.items("scrape_protocols", names) {
            let protocol = section.protocol(name)?;
            if found.contains(&protocol) {
                return Err(section.invalid(format!("duplicated scrape protocol {name:?}")));
            }
            found.push(protocol);
        }
        Ok(if found.is_empty() { default.to_vec() } else { found })
    }

    fn names(&self, scheme: &str, default: NameScheme) -> Result<NameScheme, ConfigError> {
        match scheme {
            "" => Ok(default),
            "utf8" => Ok(NameScheme::Utf8),
            "legacy" => Ok(NameScheme::Legacy),
            _ => Err(self
                .child("metric_name_validation_scheme")
                .invalid(format!("{scheme:?} is neither utf8 nor legacy"))),
        }
    }

    fn check_escaping(&self, scheme: &str) -> Result<(), ConfigError> {
        match scheme {
            "" | "allow-utf-8" => Ok(()),
            _ => Err(self.child("metric_name_escaping_scheme").invalid("only allow-utf-8 is supported")),
        }
    }

    fn group(&self, group: &Group, are_addresses: bool) -> Result<StaticGroup, ConfigError> {
        if let Some((section, target)) =
            self.items("targets", &group.targets).find(|(_, t)| are_addresses && t.contains('/'))
        {
            // A URL may have a password before its `@`.
            let shown =
                target.rsplit_once('@').map_or_else(|| target.clone(), |(_, host)| format!("…@{host}"));
            return Err(section.invalid(format!("{shown:?} is not a valid hostname")));
        }
        Ok(StaticGroup { targets: group.targets.clone(), labels: group.labels.clone().into_iter().collect() })
    }

    /// A key without a value is the empty string, or is absent if the action does not allow that.
    fn rule(&self, rule: &Rule, names: NameScheme) -> Result<RelabelRule, ConfigError> {
        rule.compile(names).map_err(|source| ConfigError::Relabel { path: self.place(), source })
    }
}
