//! Publishes rule files when the process starts and when they change.

use std::{
    collections::{BTreeMap, HashSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use glob::MatchOptions;
use prost::Message;
use sextant_config::{Config, text};
use sextant_kv::KvError;
use sextant_model::TenantId;
use sextant_proto::QueryLanguage;
use sextant_rules::{RuleGroup, parse_file};
use tokio::{sync::Mutex, time::Instant};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Catalog, Namespace, Source,
    backoff::BACKOFF,
    discovery::Discovery,
    keys::{self, ALERTMANAGERS, FILES_IN_USE},
    messages::{Alertmanagers, Definition},
    prometheus_file::PrometheusFile,
    supervisor::Ruler,
};

const POLL: Duration = Duration::from_secs(2);
/// A change must last this long, since an editor empties a file before it writes it.
const SETTLE: Duration = Duration::from_millis(300);
const IN_USE_EVERY: Duration = Duration::from_secs(30);
/// How long a ruler without files waits for a sign of one that has some.
const UNUSED_AFTER: Duration = Duration::from_secs(300);
const FILES_MAX: usize = 10_000;

/// Where the rule files are.
#[derive(Clone)]
pub(crate) struct Locations {
    pub tenant: TenantId,
    pub patterns: Vec<String>,
    /// Files whose default language is LogQL.
    pub loki_patterns: Vec<String>,
    pub prometheus_file: Option<PathBuf>,
}

impl Locations {
    pub(crate) fn of(config: &Config) -> anyhow::Result<Self> {
        let key = if config.optional("ruler.tenant").is_some() { "ruler.tenant" } else { "agent.tenant" };
        Ok(Self {
            tenant: TenantId::new(config.text(key)).map_err(|e| config.invalid(key, e))?,
            patterns: config.list("ruler.rule_files"),
            loki_patterns: config.list("ruler.loki_rule_files"),
            prometheus_file: config.optional("agent.scrape_config").map(PathBuf::from),
        })
    }

    /// `listed` are the `rule_files` of the `prometheus.yml`. A file gets the defaults of the first pattern that names it.
    fn all_patterns(&self, listed: &[String]) -> Vec<(Source, QueryLanguage, String)> {
        let lists = [
            (Source::File, QueryLanguage::LogQl, &self.loki_patterns[..]),
            (Source::PrometheusFile, QueryLanguage::PromQl, listed),
            (Source::File, QueryLanguage::PromQl, &self.patterns[..]),
        ];
        let mut patterns = Vec::new();
        for (source, language, list) in lists {
            patterns.extend(list.iter().map(|pattern| (source, language, pattern.clone())));
        }
        patterns
    }

    fn is_empty(&self) -> bool {
        self.patterns.is_empty() && self.loki_patterns.is_empty() && self.prometheus_file.is_none()
    }
}

/// The tenant, the name and the text of each rule file that can be read. It blocks.
pub fn rule_file_texts(config: &Config) -> anyhow::Result<Vec<(TenantId, String, String)>> {
    let locations = Locations::of(config)?;
    let prometheus = locations
        .prometheus_file
        .as_deref()
        .and_then(|path| PrometheusFile::parse(&read_text(path).ok()?, path.parent().unwrap_or(path)).ok());
    let listed = prometheus.map(|file| file.rule_files).unwrap_or_default();
    let files = Contents::read(&locations.all_patterns(&listed), &Contents::default()).files.into_iter();
    Ok(files
        .filter_map(|((_, name), (_, text))| Some((locations.tenant.clone(), name, text.ok()?)))
        .collect())
}

/// The text of a file, or why it cannot be read.
type Text = Result<String, String>;

/// The rule files at one time.
#[derive(Default, PartialEq)]
struct Contents {
    files: BTreeMap<(Source, String), (QueryLanguage, Text)>,
    /// The patterns that match nothing.
    unmatched: Vec<(Source, String)>,
}

impl Contents {
    fn read(patterns: &[(Source, QueryLanguage, String)], before: &Self) -> Self {
        // Hidden files are those of editors, and the second copy in a Kubernetes volume.
        let options = MatchOptions { require_literal_leading_dot: true, ..MatchOptions::new() };
        let (mut contents, mut seen) = (Self::default(), HashSet::new());
        for (source, language, pattern) in patterns {
            let found = glob::glob_with(pattern, options).map_err(|e| e.to_string());
            let paths: Vec<_> = match found
                .and_then(|paths| paths.map(|path| path.map_err(|e| e.to_string())).collect())
            {
                Ok(paths) => paths,
                Err(error) => {
                    // Files that cannot be listed are not removed.
                    let matcher = glob::Pattern::new(pattern.trim_start_matches("./")).unwrap_or_default();
                    let known =
                        before.files.keys().filter(|(of, name)| of == source && matcher.matches(name));
                    for key in known.cloned().chain([(*source, pattern.clone())]) {
                        contents.files.insert(key, (*language, Err(error.clone())));
                    }
                    continue;
                }
            };
            if paths.is_empty() {
                contents.unmatched.push((*source, pattern.clone()));
            }
            for path in paths {
                let text = match path.canonicalize() {
                    Ok(real) if !seen.insert(real.clone()) => continue,
                    Ok(real) if real.is_dir() && is_literal(pattern) => Err(format!(
                        "it is a directory; name its files, as in {}",
                        path.join("*.yml").display()
                    )),
                    Ok(real) if !real.is_file() && !is_literal(pattern) => continue,
                    Ok(real) if !real.is_file() => Err("it is not a regular file".to_owned()),
                    _ if seen.len() > FILES_MAX => Err(format!("there are more than {FILES_MAX} rule files")),
                    _ => text::read(&path).map_err(|e| e.to_string()),
                };
                contents.files.insert((*source, path.to_string_lossy().into_owned()), (*language, text));
            }
        }
        contents
    }

    fn parse(&self, source: Source) -> Vec<Namespace> {
        let files = self.files.iter().filter(|((of, _), _)| *of == source);
        let namespaces = files.map(|((_, name), (language, text))| {
            let text = text.as_ref().map_err(|error| format!("{name}: {error}"));
            let groups = text.and_then(|text| parse_groups(name, text, *language));
            Namespace { name: name.clone(), cluster: None, groups }
        });
        namespaces.collect()
    }
}

fn parse_groups(file: &str, text: &str, default: QueryLanguage) -> Result<Vec<RuleGroup>, String> {
    let mut groups = parse_file(file, text, default).map_err(|e| e.to_string())?;
    for group in &mut groups {
        // The stored groups of files are read back with PromQL as their default.
        if default != QueryLanguage::PromQl {
            group.rules.iter_mut().for_each(|rule| rule.declared_language = Some(rule.language));
        }
        for rule in &group.rules {
            if let Some(warning) = group.warning(rule) {
                tracing::warn!(file, group = group.name, rule = rule.name, "this rule {warning}");
            }
        }
    }
    Ok(groups)
}

fn is_literal(pattern: &str) -> bool {
    !pattern.contains(['*', '?', '['])
}

/// Runs work that reads or parses files.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(|error| error.try_into_panic()) {
        Ok(value) => value,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime shuts down.
        Err(Err(_)) => std::future::pending().await,
    }
}

#[derive(Default)]
struct State {
    /// The hash of the `prometheus.yml` as it was last read.
    prometheus_text: Option<Result<u64, String>>,
    /// Its last good version.
    prometheus: Option<PrometheusFile>,
    /// Why its last version is rejected.
    prometheus_error: Option<String>,
    contents: Arc<Contents>,
    /// What is read but not yet stored.
    unpublished: Option<[(Source, Vec<Namespace>); 2]>,
}

/// A ruler's files.
pub(crate) struct Files {
    locations: Locations,
    ruler: Arc<Ruler>,
    catalog: Catalog,
    state: Mutex<State>,
    pub discovery: Discovery,
}

impl Files {
    /// Reads the `prometheus.yml`, so that no alert is sent without its settings.
    pub fn new(locations: Locations, ruler: Arc<Ruler>, catalog: Catalog) -> Self {
        let discovery = Discovery::new(ruler.clone(), locations.tenant.clone());
        let mut files = Self { locations, ruler, catalog, state: Mutex::default(), discovery };
        let mut state = State::default();
        files.apply_prometheus_file(&mut state, files.locations.prometheus_file.as_deref().map(read_text));
        files.state = Mutex::new(state);
        files
    }

    /// Like [`Self::run`], but publishes the files again whenever the state may have lost them. It returns only an error.
    pub async fn run_across_resets(&self) -> Result<(), String> {
        let (store, mut is_first) = (&self.catalog.store, true);
        loop {
            let publish = async move {
                if is_first {
                    self.run().await?;
                } else {
                    if self.locations.is_empty() {
                        // Rulers with files mark the new state meanwhile.
                        tokio::time::sleep(IN_USE_EVERY).await;
                    }
                    self.read(&mut *self.state.lock().await).await;
                    self.follow().await;
                }
                std::future::pending().await
            };
            tokio::select! {
                () = store.next_reset() => is_first = false,
                failure = publish => return failure,
            }
        }
    }

    /// Publishes the files and their changes. It fails only at first, if a file of `patterns` has never been good.
    pub async fn run(&self) -> Result<(), String> {
        {
            let mut state = self.state.lock().await;
            self.read(&mut state).await;
            let mut backoff = BACKOFF;
            while self.catalog.store.sync().await.is_err() {
                tokio::time::sleep(backoff.next_delay()).await;
            }
            self.check_start(&state)?;
        }
        self.follow().await;
        Ok(())
    }

    /// Publishes what was read, and then each change. It returns if there are no files to watch.
    async fn follow(&self) {
        let (is_static, is_shared) = (self.locations.is_empty(), self.ruler.dependencies.leases.is_shared());
        if is_static && is_shared {
            self.wait_until_unused().await;
        }
        let mut next_mark = Instant::now();
        loop {
            if is_shared && !is_static && next_mark <= Instant::now() {
                let mark = self.catalog.store.update(|_, transaction| {
                    transaction.put(FILES_IN_USE, "");
                    Ok::<_, KvError>(())
                });
                next_mark = mark.await.map_or(next_mark, |()| Instant::now() + IN_USE_EVERY);
            }
            // The store logs its outages.
            if self.publish(&mut *self.state.lock().await).await.is_ok() && is_static {
                return;
            }
            tokio::time::sleep(POLL).await;
            self.poll(&mut *self.state.lock().await).await;
        }
    }

    /// Keeps a ruler that was started without files from removing those of the others.
    async fn wait_until_unused(&self) {
        let (store, mut seen) = (&self.catalog.store, None);
        loop {
            let is_current = store.sync().await.is_ok();
            let mark = store.view().revision_of(FILES_IN_USE);
            if is_current && mark == seen {
                return;
            }
            seen = mark.filter(|_| is_current);
            tracing::warn!(
                "this ruler has no rule files; those of other rulers are removed once none of them runs"
            );
            tokio::time::sleep(UNUSED_AFTER).await;
        }
    }

    /// Reads and publishes all files, whether or not they have changed.
    pub async fn reload(&self) -> Result<(), String> {
        if self.locations.is_empty() {
            return Ok(());
        }
        let state = self.state.try_lock();
        let mut state = match state {
            Ok(state) => state,
            // The first publication waits for the store without a limit.
            Err(_) => {
                self.catalog.store.sync().await.map_err(|e| e.to_string())?;
                self.state.lock().await
            }
        };
        let text = self.prometheus_text().await;
        self.apply_prometheus_file(&mut state, text);
        self.read(&mut state).await;
        let namespaces = state.unpublished.iter().flatten().flat_map(|(_, namespaces)| namespaces);
        let mut errors: Vec<_> =
            namespaces.filter_map(|namespace| namespace.groups.as_ref().err().cloned()).collect();
        errors.extend(state.prometheus_error.clone());
        errors.extend(self.publish(&mut state).await.err().map(|e| e.to_string()));
        if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
    }

    pub async fn check(&self) -> Result<(), String> {
        self.reload().await?;
        self.check_start(&*self.state.lock().await)
    }

    async fn poll(&self, state: &mut State) {
        let text = self.prometheus_text().await;
        if text.as_ref().map(hash) != state.prometheus_text {
            tokio::time::sleep(SETTLE).await;
            if self.prometheus_text().await == text {
                self.apply_prometheus_file(state, text);
                self.read(state).await;
            }
            return;
        }
        let contents = self.contents(state).await;
        if contents != *state.contents {
            tokio::time::sleep(SETTLE).await;
            if self.contents(state).await == contents {
                self.parse(state, contents).await;
            }
        }
    }

    async fn prometheus_text(&self) -> Option<Text> {
        let path = self.locations.prometheus_file.clone()?;
        Some(blocking(move || read_text(&path)).await)
    }

    fn apply_prometheus_file(&self, state: &mut State, text: Option<Text>) {
        let Some((path, text)) = self.locations.prometheus_file.as_ref().zip(text) else { return };
        state.prometheus_text = Some(hash(&text));
        let parsed =
            text.and_then(|text| Ok((PrometheusFile::parse(&text, path.parent().unwrap_or(path))?, text)));
        state.prometheus_error = parsed.as_ref().err().map(|error| format!("{}: {error}", path.display()));
        let Ok((parsed, text)) = parsed else {
            return tracing::error!(error = state.prometheus_error, "cannot load rule_files and alerting");
        };
        for problem in &parsed.problems {
            tracing::error!(
                error = format!("{}: {problem}", path.display()),
                "a part of alerting is not used"
            );
        }
        self.discovery.load(&parsed, text, path);
        state.prometheus = Some(parsed);
    }

    async fn contents(&self, state: &State) -> Contents {
        let listed = state.prometheus.as_ref().map_or(&[][..], |file| &file.rule_files);
        let patterns = self.locations.all_patterns(listed);
        let before = state.contents.clone();
        blocking(move || Contents::read(&patterns, &before)).await
    }

    async fn read(&self, state: &mut State) {
        let contents = self.contents(state).await;
        self.parse(state, contents).await;
    }

    async fn parse(&self, state: &mut State, contents: Contents) {
        for (_, pattern) in contents.unmatched.iter().filter(|new| !state.contents.unmatched.contains(new)) {
            tracing::warn!(pattern, "no rule file matches");
        }
        let contents = Arc::new(contents);
        state.contents = contents.clone();
        let parsed =
            blocking(move || [Source::File, Source::PrometheusFile].map(|s| (s, contents.parse(s)))).await;
        for error in parsed.iter().flat_map(|(_, all)| all).filter_map(|file| file.groups.as_ref().err()) {
            tracing::error!(%error, "cannot load a rule file; its last good rules, if any, keep running");
        }
        state.unpublished = Some(parsed);
    }

    fn check_start(&self, state: &State) -> Result<(), String> {
        let origins = self.catalog.origins(&self.locations.tenant);
        let is_stored = |name: &str| {
            origins.iter().any(|(source, o)| {
                *source == Source::File && o.was_loaded && Path::new(&o.name) == Path::new(name)
            })
        };
        let own = state.unpublished.iter().flatten().filter(|(source, _)| *source == Source::File);
        let new = own.flat_map(|(_, namespaces)| namespaces).filter(|namespace| !is_stored(&namespace.name));
        let mut errors: Vec<_> =
            new.filter_map(|namespace| namespace.groups.as_ref().err().cloned()).collect();
        for (source, pattern) in &state.contents.unmatched {
            if *source == Source::File && is_literal(pattern) && !is_stored(pattern.trim_start_matches("./"))
            {
                errors.push(format!("{pattern}: no such file"));
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
    }

    async fn publish(&self, state: &mut State) -> Result<(), KvError> {
        let Some(unpublished) = &state.unpublished else { return Ok(()) };
        let own = &self.locations.tenant;
        for (source, namespaces) in unpublished {
            let mut template = Definition::default();
            match (source, &state.prometheus) {
                (Source::PrometheusFile, Some(file)) => {
                    template.default_interval = file.evaluation_interval;
                    template.default_query_offset = file.query_offset.unwrap_or(0);
                    template.has_zero_offset = file.query_offset == Some(0);
                }
                // Without a good version of that file, the stored groups keep running.
                (Source::PrometheusFile, None) if state.prometheus_error.is_some() => continue,
                _ => {}
            }
            self.catalog.replace_with(own, *source, namespaces, &template, None).await?;
            for former in self.catalog.tenants(*source).iter().filter(|tenant| *tenant != own) {
                self.catalog.replace(former, *source, &[], None).await?;
            }
        }
        let described = self.ruler.delivery.borrow().describe();
        let stored = self.catalog.store.update(|table, transaction| {
            if self.locations.is_empty() && table.get(FILES_IN_USE).is_some() {
                transaction.delete(FILES_IN_USE);
            }
            if keys::read::<Alertmanagers>(table, ALERTMANAGERS).unwrap_or_default() != described {
                transaction.put(ALERTMANAGERS, described.encode_to_vec());
            }
            Ok::<_, KvError>(())
        });
        stored.await?;
        state.unpublished = None;
        Ok(())
    }
}

fn read_text(path: &Path) -> Text {
    text::read(path).map_err(|e| e.to_string())
}

fn hash(text: &Text) -> Result<u64, String> {
    text.as_ref().map(|text| xxh3_64(text.as_bytes())).map_err(String::clone)
}
