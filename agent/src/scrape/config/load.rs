//! Validates a parsed file, and applies `global` and the defaults to its jobs.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::de::Error as _;
use sextant_client_config::{Authorization, HttpOptions, Secret, TlsConfig};
use sextant_config::yaml::{self, Document, ErrorKind, Place};
use sextant_kubernetes::{Usage, Verdict};
use sextant_relabel::expand_variables;
use sextant_schema::{Section, Value};

use super::{
    JobConfig, JobSpec, Plan, ScrapeConfigs, StaticGroup,
    schema::{Alerting, DISCOVERY, GLOBAL, Included, JOB, Root},
    values::duration_or,
};
use crate::{
    discovery::{Discovery, matching},
    error::ConfigError,
    scrape::ScrapeProtocol,
};
use sextant_relabel::{NameScheme, RelabelRule};

const INTERVAL: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(10);
const INCLUDES: &str = "scrape_config_files";

/// Parses a configuration. `file` names it in errors, and relative paths start at its directory. Without it, no
/// `scrape_config_files` are read.
pub(crate) fn load(text: &str, file: Option<&Path>) -> Result<Plan, ConfigError> {
    let (document, parsed) = parse(text, file)?;
    plan(&Location { document: Some(&document), file, path: String::new() }, &parsed)
}

/// The `scrape_config_files` of a configuration, whether or not they are valid.
pub(crate) fn included_patterns(text: &str, file: &Path) -> Vec<PathBuf> {
    let Ok((_, parsed)) = parse(text, None) else { return Vec::new() };
    parsed.texts(INCLUDES).map(|pattern| file.with_file_name(pattern)).collect()
}

/// Like [`load`], but rejects what [`ScrapeConfigs`] cannot hold.
pub(super) fn load_static(text: &str) -> Result<ScrapeConfigs, ConfigError> {
    let (document, parsed) = parse(text, None)?;
    let top = Location { document: Some(&document), file: None, path: String::new() };
    for (at, job) in top.items("scrape_configs", parsed.sections("scrape_configs")) {
        let discoveries = ["kubernetes_sd_configs", "file_sd_configs", "dns_sd_configs", "http_sd_configs"];
        let options = ["oauth2", "http_headers", "proxy_url", "no_proxy", "proxy_from_environment"];
        if let Some(key) = discoveries.into_iter().chain(options).find(|key| job.has(key)) {
            return Err(at.unsupported(key));
        }
        at.check_escaping(job)?;
        if job.nested("tls_config").has("server_name") {
            return Err(at.child("tls_config").unsupported("server_name"));
        }
    }
    if parsed.has(INCLUDES) {
        return Err(top.unsupported(INCLUDES));
    }
    top.check(&parsed)?;
    top.child("global").check_escaping(&parsed.nested("global"))?;
    let Plan { external_labels, jobs, .. } = plan(&top, &parsed)?;
    Ok(ScrapeConfigs { external_labels, jobs: jobs.into_iter().map(|job| job.config).collect() })
}

/// Validates a job that the agent generated. Errors start with the key that is wrong.
pub(crate) fn generated(job: serde_json::Value) -> Result<JobSpec, String> {
    let job = JOB.load(&job).map_err(|error| {
        let mut keys = job.as_object().into_iter().flatten();
        let wrong = keys.find(|(key, value)| JOB.load(serde_json::json!({ *key: value })).is_err());
        format!("{}: {error}", wrong.map_or("job", |(key, _)| key))
    })?;
    let (top, global) = (Location { document: None, file: None, path: String::new() }, Section::new(&GLOBAL));
    let defaults = top.check(&job).and_then(|()| top.defaults(&global));
    defaults.and_then(|defaults| top.job(&job, &global, &defaults)).map_err(|e| match e {
        // The index would count generated rules too.
        ConfigError::Relabel { source, .. } => format!("relabeling: {source}"),
        other => other.to_string(),
    })
}

/// The discoveries of one entry of `alerting.alertmanagers`.
pub(crate) fn alertmanager_discoveries(
    text: &str,
    file: &Path,
    index: usize,
) -> Result<Vec<Discovery>, ConfigError> {
    let file = Some(file);
    let document = Document::parse(text).map_err(|e| rejected(e, file))?;
    let Alerting(alerting) = document.deserialize().map_err(|e| rejected(e, file))?;
    let mut entry = Section::new(&DISCOVERY);
    for (key, kind, value) in
        alerting.sections("alertmanagers").nth(index).into_iter().flat_map(Section::entries)
    {
        // The ruler names the unsupported ones, which must not stop the others.
        if !matches!(kind, sextant_schema::Kind::Unsupported) {
            entry.set(key, value.clone());
        }
    }
    let at = Location { document: Some(&document), file, path: format!("alerting.alertmanagers[{index}]") };
    at.check(&entry)?;
    at.discoveries(&entry)
}

fn parse(text: &str, file: Option<&Path>) -> Result<(Document, Section), ConfigError> {
    let document = Document::parse(text).map_err(|e| rejected(e, file))?;
    let Root(parsed) = document.deserialize().map_err(|e| rejected(e, file))?;
    Ok((document, parsed))
}

fn plan(top: &Location<'_>, parsed: &Section) -> Result<Plan, ConfigError> {
    top.check_rules(parsed)?;
    let global = &parsed.nested("global");
    let defaults = top.child("global").defaults(global)?;
    let mut names = HashSet::new();
    let mut jobs = Vec::new();
    let of_file = top.child("global").unsupported_keys(global).collect();
    let mut skipped = vec![("global".to_owned(), Verdict::new(true, of_file))];
    let mut add_jobs = |top: &Location<'_>, parsed: &Section| {
        for (at, job) in top.items("scrape_configs", parsed.sections("scrape_configs")) {
            let (spec, verdict) = at.supported_part(job, global, &defaults)?;
            jobs.extend(spec);
            skipped.push((job.text("job_name").to_owned(), verdict));
            if !names.insert(job.text("job_name").to_owned()) {
                let reason =
                    format!("found multiple scrape configs with job name {:?}", job.text("job_name"));
                return Err(at.child("job_name").invalid(reason));
            }
        }
        Ok(())
    };
    add_jobs(top, parsed)?;
    for (at, pattern) in top.items(INCLUDES, parsed.texts(INCLUDES)) {
        if pattern.rsplit_once('/').is_some_and(|(directory, _)| directory.contains('*')) {
            return Err(at.invalid(format!("{pattern:?} has a wildcard before its last part")));
        }
        let Some(main) = top.file else { continue };
        for path in matching(&main.with_file_name(pattern)).map_err(|reason| at.invalid(reason))? {
            let file = Some(path.as_path());
            let text =
                sextant_config::text::read(&path).map_err(|e| at.invalid(with_file(file, e.to_string())))?;
            let document = Document::parse(&text).map_err(|e| rejected(e, file))?;
            let Included(parsed) = document.deserialize().map_err(|e| rejected(e, file))?;
            let top = Location { document: Some(&document), file, path: String::new() };
            top.check_rules(&parsed)?;
            add_jobs(&top, &parsed)?;
        }
    }
    skipped.retain(|(_, verdict)| verdict.status != Usage::Used);
    let ignored = ignored_keys(parsed);
    let keys = ignored.join(", ");
    if !keys.is_empty() {
        tracing::warn!(keys, "the agent only scrapes, and ignores these keys of the scrape configuration");
    }
    let labels =
        global.map("external_labels").map(|(name, value)| (name.to_owned(), expand_variables(value.text())));
    Ok(Plan { external_labels: labels.collect(), jobs, skipped, ignored })
}

/// The keys that ask for something other than scraping, rules and OTLP.
fn ignored_keys(file: &Section) -> Vec<&'static str> {
    const FAILURE_LOG: &str = "scrape_failure_log_file";
    let global = file.nested("global");
    let keys =
        ["query_log_file", "remote_read", "remote_write", "runtime", FAILURE_LOG, "storage", "tracing"];
    let is_set = |key: &&str| match *key {
        "query_log_file" => global.has(key),
        FAILURE_LOG => global.has(key) || file.sections("scrape_configs").any(|job| job.has(key)),
        _ => file.is_filled(key),
    };
    keys.into_iter().filter(is_set).collect()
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
        ErrorKind::Invalid(reason) => ConfigError::Invalid { path, reason },
    }
}

/// The values of `global` that need validation.
struct Defaults {
    interval: Duration,
    timeout: Duration,
    protocols: Vec<ScrapeProtocol>,
    names: NameScheme,
}

/// A part of the file, which errors refer to.
pub(super) struct Location<'a> {
    document: Option<&'a Document>,
    pub file: Option<&'a Path>,
    path: String,
}

impl Location<'_> {
    pub fn child(&self, key: &str) -> Self {
        let path = if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) };
        Self { path, ..*self }
    }

    pub fn items<T>(&self, key: &str, items: impl Iterator<Item = T>) -> impl Iterator<Item = (Self, T)> {
        items.enumerate().map(move |(i, item)| (self.child(&format!("{key}[{i}]")), item))
    }

    fn place(&self) -> String {
        let line = self.document.and_then(|document| document.place(&self.path).line);
        describe(&Place { line, path: self.path.clone() }, self.file)
    }

    pub fn invalid(&self, reason: impl Into<String>) -> ConfigError {
        ConfigError::Invalid { path: self.place(), reason: reason.into() }
    }

    fn unsupported(&self, key: &str) -> ConfigError {
        let line = self.document.and_then(|document| document.place(&self.child(key).path).line);
        let path = describe(&Place { line, path: self.path.clone() }, self.file);
        ConfigError::UnsupportedKey { path, key: key.into() }
    }

    /// Rejects unsupported keys and broken rules, at any depth.
    fn check(&self, root: &Section) -> Result<(), ConfigError> {
        root.walk("", &mut |_, section| {
            section.unsupported().next().map_or(Ok(()), |key| Err(key.to_owned()))
        })
        .map_err(|e| self.child(&e.path).unsupported(&e.reason))?;
        self.check_rules(root)
    }

    /// The unsupported keys of this mapping itself, each with its consequence or remedy.
    fn unsupported_keys(&self, section: &Section) -> impl Iterator<Item = String> {
        let escaping =
            self.check_escaping(section).err().map(|error| format!("{error}; names stay unescaped"));
        let keys = section.unsupported().map(|key| {
            let advice = if key.ends_with("_sd_configs") {
                "serve its targets to http_sd_configs or file_sd_configs"
            } else {
                "targets are scraped without it"
            };
            format!("{}; {advice}", self.unsupported(key))
        });
        keys.chain(escaping)
    }

    /// A job without its unsupported keys. There is none if one of them is nested, since it would lack its credentials.
    fn supported_part(
        &self,
        job: &Section,
        global: &Section,
        defaults: &Defaults,
    ) -> Result<(Option<JobSpec>, Verdict), ConfigError> {
        let mut problems = Vec::from_iter(self.unsupported_keys(job));
        let nested = job.walk("", &mut |path, section| {
            section.unsupported().find(|_| !path.is_empty()).map_or(Ok(()), |key| Err(key.to_owned()))
        });
        if let Err(e) = nested {
            problems.push(format!("{}, so the job is skipped", self.child(&e.path).unsupported(&e.reason)));
            return Ok((None, Verdict::new(false, problems)));
        }
        let spec = self.job(job, global, defaults)?;
        let has_targets = !spec.discoveries.is_empty() || !spec.config.static_configs.is_empty();
        Ok((Some(spec), Verdict::new(has_targets, problems)))
    }

    fn check_rules(&self, root: &Section) -> Result<(), ConfigError> {
        root.walk("", &mut |_, section| section.check()).map_err(|e| self.child(&e.path).invalid(e.reason))
    }

    /// A path is relative to the configuration file, unless it exists only in the working directory.
    pub fn resolve(&self, path: &Path) -> PathBuf {
        let beside = self.file.and_then(Path::parent).unwrap_or(Path::new("")).join(path);
        if !beside.exists() && path.exists() { path.to_owned() } else { beside }
    }

    /// The credentials, TLS settings and TLS server name of a job or of an API server.
    pub fn client(
        &self,
        client: &Section,
    ) -> Result<(Option<Authorization>, TlsConfig, Option<String>), ConfigError> {
        let secret = |section: &Section, key: &str| {
            Ok::<_, ConfigError>(Secret::of(section, key, |path| self.resolve(path)))
        };
        let invalid = |e: sextant_schema::ConfigError| self.child(&e.path).invalid(e.reason);
        let tls = client.nested("tls_config");
        Ok((
            Authorization::of(client, secret)?,
            TlsConfig::of(&tls, secret, invalid)?,
            tls.non_empty("server_name").map(str::to_owned),
        ))
    }

    fn defaults(&self, global: &Section) -> Result<Defaults, ConfigError> {
        let interval = duration_or(global, "scrape_interval", INTERVAL);
        Ok(Defaults {
            interval,
            timeout: self.timeout(global, interval, TIMEOUT)?,
            protocols: self.protocols(global, &ScrapeProtocol::DEFAULT)?,
            names: self.names(global.text("metric_name_validation_scheme"), NameScheme::Utf8)?,
        })
    }

    fn job(&self, job: &Section, global: &Section, defaults: &Defaults) -> Result<JobSpec, ConfigError> {
        if job.text("job_name").is_empty() {
            return Err(self.invalid("job_name is empty"));
        }
        let scheme = job.non_empty("scheme").unwrap_or("http");
        if scheme != "http" && scheme != "https" {
            return Err(self.child("scheme").invalid(format!("{scheme:?} is neither http nor https")));
        }
        let interval = duration_or(job, "scrape_interval", defaults.interval);
        let names = self.names(job.text("metric_name_validation_scheme"), defaults.names)?;
        let rules = |key: &str| -> Result<Vec<RelabelRule>, ConfigError> {
            let rules = self.items(key, job.relabelings(key)).map(|(at, rule)| {
                rule.compile(names).map_err(|source| ConfigError::Relabel { path: at.place(), source })
            });
            rules.collect()
        };
        // Relabelling may turn a URL into a parameter, as for the blackbox exporter.
        let are_addresses = !job.has("relabel_configs");
        let groups = self
            .items("static_configs", job.sections("static_configs"))
            .map(|(at, group)| at.group(group, are_addresses));
        let fallback = job
            .non_empty("fallback_scrape_protocol")
            .map(|name| self.child("fallback_scrape_protocol").protocol(name));
        let [native, classic] = ["scrape_native_histograms", "always_scrape_classic_histograms"]
            .map(|key| job.get(key).or(global.get(key)).map(Value::is_set));
        // As in Prometheus, a job's limit of 0 stands for the global one.
        let limit = |key| if job.has(key) { job } else { global }.integer(key).unsigned_abs();
        // As in Prometheus, a key without a value is its type's zero, even where the default is not.
        let flag = |key| job.flag(key) && !job.is_blank(key);
        let default_path = if job.is_blank("metrics_path") { "" } else { "/metrics" };
        let texts = |list: &Value| list.list().iter().map(|item| item.text().to_owned()).collect();
        let (authorization, tls, server_name) = self.client(job)?;
        let config = JobConfig {
            job_name: job.text("job_name").to_owned(),
            scrape_interval: interval,
            scrape_timeout: self.timeout(job, interval, defaults.timeout)?,
            metrics_path: job.get("metrics_path").map_or(default_path, Value::text).into(),
            scheme: scheme.into(),
            params: job.map("params").map(|(name, list)| (name.to_owned(), texts(list))).collect(),
            honor_labels: flag("honor_labels"),
            honor_timestamps: flag("honor_timestamps"),
            track_timestamps_staleness: flag("track_timestamps_staleness"),
            enable_compression: flag("enable_compression"),
            follow_redirects: flag("follow_redirects"),
            authorization,
            tls,
            scrape_protocols: self.protocols(job, &defaults.protocols)?,
            fallback_scrape_protocol: fallback.transpose()?,
            scrape_native_histograms: native.unwrap_or(true),
            // A file that chooses no form gets both, so that queries for either find their series.
            always_scrape_classic_histograms: classic.unwrap_or(native.is_none()),
            static_configs: groups.collect::<Result<_, _>>()?,
            relabel_configs: rules("relabel_configs")?,
            metric_relabel_configs: rules("metric_relabel_configs")?,
            body_size_limit: limit("body_size_limit"),
            sample_limit: limit("sample_limit"),
            label_limit: limit("label_limit"),
            label_name_length_limit: limit("label_name_length_limit"),
            label_value_length_limit: limit("label_value_length_limit"),
            target_limit: limit("target_limit"),
            keep_dropped_targets: limit("keep_dropped_targets"),
        };
        let options = HttpOptions::of(job, |path| self.resolve(path))
            .map_err(|e| self.child(&e.path).invalid(e.reason))?;
        Ok(JobSpec { discoveries: self.discoveries(job)?, server_name, options, ..config.into() })
    }

    /// The scrape timeout, which must not exceed the interval. A longer default is capped at the interval.
    fn timeout(
        &self,
        given: &Section,
        interval: Duration,
        default: Duration,
    ) -> Result<Duration, ConfigError> {
        let timeout = duration_or(given, "scrape_timeout", default.min(interval));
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
        given: &Section,
        default: &[ScrapeProtocol],
    ) -> Result<Vec<ScrapeProtocol>, ConfigError> {
        let mut found = Vec::new();
        for (at, name) in self.items("scrape_protocols", given.texts("scrape_protocols")) {
            let protocol = at.protocol(name)?;
            if found.contains(&protocol) {
                return Err(at.invalid(format!("duplicated scrape protocol {name:?}")));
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

    fn check_escaping(&self, section: &Section) -> Result<(), ConfigError> {
        match section.variant("metric_name_escaping_scheme", "") {
            "" | "allow-utf-8" => Ok(()),
            _ => Err(self.child("metric_name_escaping_scheme").invalid("only allow-utf-8 is supported")),
        }
    }

    fn group(&self, group: &Section, are_addresses: bool) -> Result<StaticGroup, ConfigError> {
        if let Some((at, target)) =
            self.items("targets", group.texts("targets")).find(|(_, t)| are_addresses && t.contains('/'))
        {
            // A URL may have a password before its `@`.
            let shown =
                target.rsplit_once('@').map_or_else(|| target.to_owned(), |(_, host)| format!("…@{host}"));
            return Err(at.invalid(format!("{shown:?} is not a valid hostname")));
        }
        let labels = group.map("labels").map(|(name, value)| (name.to_owned(), value.text().to_owned()));
        Ok(StaticGroup {
            targets: group.texts("targets").map(str::to_owned).collect(),
            labels: labels.collect(),
        })
    }
}
