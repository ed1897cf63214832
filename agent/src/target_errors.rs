//! Reports why scrapes fail as a metric, since the backend cannot reach an agent's `/api/v1/targets`.

use std::collections::BTreeSet;

use sextant_proto::metrics::Metrics;

use crate::scrape::TargetState;

/// An outage of all targets must not add as many series.
const TARGETS_MAX: usize = 100;
const ERROR_CHARS_MAX: usize = 200;

pub(crate) fn collect(metrics: &mut Metrics, targets: &[TargetState]) {
    let failed = targets.iter().filter(|target| !target.last_error.is_empty()).take(TARGETS_MAX);
    let series: BTreeSet<_> = failed
        .map(|TargetState { labels, last_error, .. }| {
            let [job, instance] = ["job", "instance"].map(|name| labels.get(name).unwrap_or_default());
            [job.to_owned(), instance.to_owned(), shorten(last_error)]
        })
        .collect();
    let help = format!("The last error of up to {TARGETS_MAX} targets that are down.");
    let labels = ["target_job", "target_instance", "error"];
    let series = series.into_iter().map(|labels| (labels, true));
    metrics.group("sextant_agent").add_series("target_error", &help, labels, series);
}

/// Drops the URL, whose parameters may be secrets.
fn shorten(error: &str) -> String {
    let words = error.split(' ').filter(|word| !word.contains("://"));
    words.collect::<Vec<_>>().join(" ").replace(" for url ", ": ").chars().take(ERROR_CHARS_MAX).collect()
}
