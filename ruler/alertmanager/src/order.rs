//! The order in which Prometheus' Alertmanager lists groups and their alerts.

use std::cmp::{Ordering, Reverse};

use sextant_model::Labels;

/// Fewer labels come first. Then the first name at which they differ decides, and a set that lacks it comes first.
pub fn of_groups(a: &Labels, b: &Labels) -> Ordering {
    let [a_pairs, b_pairs] = [a, b].map(|labels| labels.iter().map(|(name, value)| (Reverse(name), value)));
    a.len().cmp(&b.len()).then_with(|| a_pairs.cmp(b_pairs))
}

/// By `job`, then by `instance`, then like groups. An alert that lacks one of these labels comes last.
pub fn of_alerts(a: &Labels, b: &Labels) -> Ordering {
    let by = |name| {
        let [a, b] = [a, b].map(|labels| labels.get(name));
        (a.is_none(), a).cmp(&(b.is_none(), b))
    };
    by("job").then_with(|| by("instance")).then_with(|| of_groups(a, b))
}
