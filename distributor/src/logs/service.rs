//! Canonical encoding of stream labels, and service name discovery.

use sextant_model::LabelIter;

use super::{Pair, text::without_nul};
use crate::canonical::put_text;

/// The label that names the service.
pub(super) const SERVICE_NAME: &str = "service_name";

/// The service name if no other label provides one.
const UNKNOWN_SERVICE: &str = "unknown_service";

/// Labels that can provide the service name, in order of precedence.
const TELLING: [&str; 13] = [
    "service",
    "app",
    "application",
    "app_name",
    "name",
    "app_kubernetes_io_name",
    "container",
    "container_name",
    "k8s_container_name",
    "component",
    "workload",
    "job",
    "k8s_job_name",
];

/// Whether a stream has a label that names its service better than its container does.
pub(super) fn names_application(labels: &[u8]) -> bool {
    let better = TELLING.iter().take_while(|name| **name != "container");
    LabelIter::over(labels).any(|(name, _)| better.clone().any(|known| *known == name))
}

/// Sorts pairs and appends their canonical encoding, skipping empty values and keeping the first of duplicate names.
/// Returns a duplicate name, if any.
pub(crate) fn canonical_labels(pairs: &mut Vec<Pair<'_>>, out: &mut Vec<u8>) -> Option<String> {
    if !pairs.is_sorted_by(|a, b| a.0 < b.0) {
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
    }
    let mut twice = None;
    let mut last: Option<&str> = None;
    for (name, value) in pairs.iter() {
        if last == Some(name) {
            twice.get_or_insert_with(|| name.to_string());
            continue;
        }
        last = Some(name);
        if !value.is_empty() {
            put_text(out, name.as_bytes());
            put_text(out, without_nul(value).as_bytes());
        }
    }
    twice
}

/// Appends a stream's canonical labels, adding a `service_name` derived from the other labels if it is missing.
pub(crate) fn put_with_service_name(labels: &[u8], out: &mut Vec<u8>) {
    let mut best: Option<(usize, &str)> = None;
    let mut behind = 0;
    for (name, value) in LabelIter::over(labels) {
        if name == SERVICE_NAME {
            out.extend_from_slice(labels);
            return;
        }
        if name < SERVICE_NAME {
            behind += encoded_len(name) + encoded_len(value);
        }
        if let Some(rank) = TELLING.iter().position(|known| *known == name)
            && best.is_none_or(|(of_best, _)| rank < of_best)
        {
            best = Some((rank, value));
        }
    }
    let (before, after) = labels.split_at(behind.min(labels.len()));
    out.extend_from_slice(before);
    put_text(out, SERVICE_NAME.as_bytes());
    put_text(out, best.map_or(UNKNOWN_SERVICE, |(_, value)| value).as_bytes());
    out.extend_from_slice(after);
}

/// The canonically encoded size of a string, including its length prefix.
fn encoded_len(text: &str) -> usize {
    text.len() + (text.len().max(1).ilog2() / 7) as usize + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use sextant_model::Labels;

    #[test]
    fn services_are_named_once() {
        let long = "x".repeat(200);
        for (pairs, expected) in [
            (vec![("job", "j"), ("app", "a")], "a"),
            (vec![("zone", "z"), ("container", "c"), ("k8s_job_name", "k")], "c"),
            (vec![("service_name", "s"), ("service", "other")], "s"),
            (vec![("pod", "p"), ("long", &long), ("zone", "z")], UNKNOWN_SERVICE),
            (vec![("service", &long)], &long),
        ] {
            let mut canonical = Vec::new();
            let mut pairs: Vec<Pair<'_>> = pairs.iter().map(|(n, v)| ((*n).into(), (*v).into())).collect();
            assert_eq!(canonical_labels(&mut pairs, &mut canonical), None);
            let mut out = Vec::new();
            put_with_service_name(&canonical, &mut out);
            let labels = Labels::from_canonical_bytes(&out).unwrap();
            assert_eq!(labels.get(SERVICE_NAME), Some(expected));
            let others = labels.filter(|name| name != SERVICE_NAME);
            assert_eq!(
                others,
                Labels::from_canonical_bytes(&canonical).unwrap().filter(|n| n != SERVICE_NAME)
            );
        }
        let mut twice: Vec<Pair<'_>> =
            vec![("b".into(), "1".into()), ("a".into(), "".into()), ("b".into(), "2".into())];
        let mut out = Vec::new();
        assert_eq!(canonical_labels(&mut twice, &mut out).as_deref(), Some("b"));
        assert_eq!(out, b"\x01b\x011");
    }
}
