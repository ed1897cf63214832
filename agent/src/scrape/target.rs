//! A scrape target: its labels before and after relabelling, its URL and its schedule.

use std::{sync::Arc, time::Duration};

use sextant_model::{Labels, LabelsBuilder};
use url::Url;
use xxhash_rust::xxh3::xxh3_64;

use super::config::{JobConfig, format_duration, parse_duration};
use crate::discovery::{ADDRESS, host_port, kubernetes::meta};
use sextant_relabel::relabel;

const SCHEME: &str = "__scheme__";
const METRICS_PATH: &str = "__metrics_path__";
const INTERVAL: &str = "__scrape_interval__";
const TIMEOUT: &str = "__scrape_timeout__";
const PARAM_PREFIX: &str = "__param_";

/// Offsets are multiples of this, so that targets share a wake-up, which costs more than parsing a small response.
const OFFSET_STEP_MS: u64 = 250;
/// A short interval has shorter steps.
const OFFSETS_MIN: u64 = 16;

/// A target that is scraped.
#[derive(Clone, Debug)]
pub struct Target {
    /// Its job.
    pub job: Arc<JobConfig>,
    /// Labels before relabelling.
    pub discovered: Labels,
    /// Labels of its series.
    pub labels: Labels,
    /// The scrape URL.
    pub url: Url,
    /// The scrape interval.
    pub interval: Duration,
    /// The scrape timeout.
    pub timeout: Duration,
}

/// The result of relabelling a discovered target.
pub(crate) enum Discovered {
    /// It is scraped.
    Kept(Target),
    /// Relabelling dropped it.
    Dropped(Labels),
}

impl Target {
    /// Builds a target from the labels that a discovery gave it.
    pub(crate) fn discover(job: &Arc<JobConfig>, mut labels: LabelsBuilder) -> Result<Discovered, String> {
        let mut default = |name: &str, value: &str| {
            if labels.get(name).is_none() {
                labels.set(name, value);
            }
        };
        default("job", &job.job_name);
        default(INTERVAL, &format_duration(job.scrape_interval));
        default(TIMEOUT, &format_duration(job.scrape_timeout));
        default(METRICS_PATH, &job.metrics_path);
        default(SCHEME, &job.scheme);
        for (name, values) in &job.params {
            if let Some(first) = values.first() {
                default(&format!("{PARAM_PREFIX}{name}"), first);
            }
        }
        let discovered = labels.build();
        if !relabel(&job.relabel_configs, &mut labels) {
            return Ok(Discovered::Dropped(discovered));
        }
        Self::of_labels(job, discovered, labels).map(Discovered::Kept)
    }

    fn of_labels(
        job: &Arc<JobConfig>,
        discovered: Labels,
        mut labels: LabelsBuilder,
    ) -> Result<Self, String> {
        let get = |name: &str| labels.get(name).unwrap_or("").to_owned();
        let address = get(ADDRESS);
        if address.is_empty() {
            return Err("no address".into());
        }
        if address.contains('/') {
            // A URL may have a password before its `@`.
            let address = address.rsplit('@').next().unwrap_or_default();
            return Err(format!("{address:?} is not a valid hostname"));
        }
        let duration = |name: &str| {
            let text = get(name);
            parse_duration(&text)
                .filter(|duration| !duration.is_zero())
                .ok_or_else(|| format!("{name}: {text:?} is not a positive duration"))
        };
        let (interval, timeout) = (duration(INTERVAL)?, duration(TIMEOUT)?);
        if timeout > interval {
            return Err("scrape timeout cannot be greater than scrape interval".into());
        }
        let url = url(job, &labels, &address)?;
        if labels.get("instance").is_none() {
            labels.set("instance", &address);
        }
        let labels = labels.build().filter(|n| !n.starts_with("__"));
        Ok(Self { job: Arc::clone(job), discovered, labels, url, interval, timeout })
    }

    /// The value of a Kubernetes meta label, or an empty string.
    pub(crate) fn meta(&self, name: &str) -> &str {
        self.discovered.get(&meta(name)).unwrap_or("")
    }

    /// The node that Kubernetes says it is on.
    pub(crate) fn node(&self) -> Option<&str> {
        let referred = ["endpoint", "endpointslice"]
            .into_iter()
            .filter(|role| self.meta(&format!("{role}_address_target_kind")) == "Node")
            .map(|role| self.meta(&format!("{role}_address_target_name")));
        let named = ["pod_node_name", "node_name", "endpoint_node_name", "endpointslice_endpoint_node_name"];
        named.into_iter().map(|name| self.meta(name)).chain(referred).find(|node| !node.is_empty())
    }

    /// The URL's host, without brackets.
    pub(crate) fn host(&self) -> &str {
        self.url.host_str().unwrap_or("").trim_matches(['[', ']'])
    }

    /// The URL's host and port, also if that is the scheme's default.
    pub(crate) fn address(&self) -> String {
        host_port(self.host(), self.url.port_or_known_default().unwrap_or_default())
    }

    /// The URL as seen from other hosts, with the host name in place of a loopback address.
    pub fn global_url(&self, host: &str) -> String {
        let is_local = matches!(self.url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
        let mut url = self.url.clone();
        if is_local && url.set_host(Some(host)).is_err() {
            return self.url.to_string();
        }
        url.to_string()
    }

    /// The target's identity. Targets with the same labels and URL are scraped only once.
    pub fn key(&self) -> u64 {
        let mut bytes = self.labels.as_bytes().to_vec();
        bytes.extend(self.url.as_str().as_bytes());
        xxh3_64(&bytes)
    }

    /// The target's offset within the interval, in milliseconds. It is stable across restarts and spread over targets
    /// and hosts.
    pub fn offset_ms(&self, host_seed: u64) -> i64 {
        let interval = u64::try_from(self.interval.as_millis()).unwrap_or(u64::MAX).max(1);
        let step = (interval / OFFSETS_MIN).clamp(1, OFFSET_STEP_MS);
        ((self.key() ^ host_seed) % interval / step * step) as i64
    }

    /// The first scheduled scrape time after `after_ms`.
    pub fn next_scrape_ms(&self, host_seed: u64, after_ms: i64) -> i64 {
        let interval = i64::try_from(self.interval.as_millis()).unwrap_or(i64::MAX).max(1);
        let offset = self.offset_ms(host_seed);
        (after_ms - offset).div_euclid(interval) * interval + interval + offset
    }
}

fn url(job: &JobConfig, labels: &LabelsBuilder, address: &str) -> Result<Url, String> {
    let scheme = labels.get(SCHEME).unwrap_or("http");
    if scheme != "http" && scheme != "https" {
        return Err(format!("scheme {scheme:?} is neither http nor https"));
    }
    let path = labels.get(METRICS_PATH).unwrap_or("/");
    let slash = if path.starts_with('/') { "" } else { "/" };
    let text = format!("{scheme}://{address}{slash}{path}");
    let mut url = Url::parse(&text).map_err(|e| format!("{text:?}: {e}"))?;
    // A relabelled `__param_x` replaces the first value of parameter `x`.
    let mut params: Vec<(String, Vec<String>)> = job.params.clone();
    for (name, value) in labels.iter().filter_map(|(n, v)| Some((n.strip_prefix(PARAM_PREFIX)?, v))) {
        match params.iter_mut().find(|(n, _)| n == name) {
            Some((_, values)) if !values.is_empty() => values[0] = value.to_owned(),
            Some((_, values)) => values.push(value.to_owned()),
            None => params.push((name.to_owned(), vec![value.to_owned()])),
        }
    }
    params.sort();
    if params.iter().any(|(_, values)| !values.is_empty()) {
        let mut query = url.query_pairs_mut();
        for (name, values) in &params {
            for v in values {
                query.append_pair(name, v);
            }
        }
        drop(query);
    }
    Ok(url)
}
