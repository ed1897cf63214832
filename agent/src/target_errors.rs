//! Reports why scrapes fail in the log, and as a metric, since the backend cannot reach an agent's `/api/v1/targets`.

use std::{
    collections::{BTreeSet, HashMap},
    error::Error,
    io,
};

use sextant_runtime::metrics::Metrics;
use tokio_rustls::rustls;

use crate::scrape::{Target, TargetState};

/// An outage of all targets must not add as many series.
const TARGETS_MAX: usize = 100;
const ERROR_CHARS_MAX: usize = 200;

/// The causes of a failed scrape that have a known remedy.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Denial {
    Certificate,
    Forbidden,
}

impl Denial {
    pub fn of_request(error: &(dyn Error + 'static)) -> Option<Self> {
        match (error.downcast_ref(), error.downcast_ref::<io::Error>()) {
            (Some(rustls::Error::InvalidCertificate(_)), _) => Some(Self::Certificate),
            // Its `source` skips the error that it wraps.
            (_, Some(wrapper)) => Self::of_request(wrapper.get_ref()?),
            _ => Self::of_request(error.source()?),
        }
    }
}

pub(crate) fn collect(metrics: &mut Metrics, targets: &[TargetState]) {
    // Namespaces take turns, so that an outage in one does not hide the errors of the others.
    let mut turns = HashMap::new();
    let mut failed =
        Vec::from_iter(targets.iter().filter(|target| !target.last_error.is_empty()).map(|target| {
            (*turns.entry(target.labels.get("namespace")).and_modify(|turn| *turn += 1).or_insert(0), target)
        }));
    failed.sort_by_key(|(turn, _)| *turn);
    let series: BTreeSet<_> = failed
        .into_iter()
        .take(TARGETS_MAX)
        .map(|(_, TargetState { labels, last_error, .. })| {
            let [job, instance] = ["job", "instance"].map(|name| labels.get(name).unwrap_or_default());
            [job.to_owned(), instance.to_owned(), shorten(last_error)]
        })
        .collect();
    let help = format!("The last error of up to {TARGETS_MAX} targets that are down.");
    let labels = ["target_job", "target_instance", "error"];
    let series = series.into_iter().map(|labels| (labels, true));
    metrics.group("sextant_agent").add_series("target_error", &help, labels, series);
}

/// Warns once when a target goes down.
pub(crate) fn log(target: &Target, error: &str, denial: Option<Denial>, is_new: bool) {
    let [job, instance] = ["job", "instance"].map(|name| target.labels.get(name).unwrap_or_default());
    let (pool, hint, error) = (&target.job.job_name, kubelet_hint(job, denial), shorten(error));
    if is_new {
        tracing::warn!(pool, job, instance, error, hint, "a target is down");
    } else {
        tracing::debug!(pool, job, instance, error, "scrape failed");
    }
}

/// The remedy for an error, if the target is a kubelet and the cause a usual one.
pub(crate) fn kubelet_hint(job: &str, denial: Option<Denial>) -> Option<&'static str> {
    match (job, denial?) {
        ("kubelet", Denial::Certificate) => Some(
            "if the cluster's CA did not sign the kubelet's certificate, set agent.scrape.kubelet_insecure_tls \
             (agents.node.kubeletInsecureTls in the chart)",
        ),
        ("kubelet", Denial::Forbidden) => Some("RBAC must allow `get` on nodes/metrics"),
        _ => None,
    }
}

/// Drops the URL, whose parameters may be secrets.
fn shorten(error: &str) -> String {
    let words = error.split(' ').filter(|word| !word.contains("://"));
    words.collect::<Vec<_>>().join(" ").replace(" for url ", ": ").chars().take(ERROR_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_error_is_known_by_its_type() {
        let real = rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer);
        assert_eq!(Denial::of_request(&io::Error::other(real.to_string())), None);
        assert_eq!(Denial::of_request(&io::Error::other(io::Error::other(real))), Some(Denial::Certificate));
    }
}
