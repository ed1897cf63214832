//! Determines which labels the readers of a leaf need.

use sextant_logql::Grouping;
use sextant_logql_pipeline::LabelUse;
use sextant_model::METRIC_NAME;

fn listed(labels: &[String]) -> Vec<String> {
    let mut labels = labels.to_vec();
    labels.sort();
    labels.dedup();
    labels
}

/// The labels that a range aggregation's own `by` or `without` groups by.
pub(super) fn of_grouping(grouping: &Grouping) -> LabelUse {
    let labels = listed(&grouping.labels);
    if grouping.without { LabelUse::Except(labels) } else { LabelUse::Only(labels) }
}

/// The labels that a vector aggregation groups by, or none if it has a single group. As in PromQL, `without` also drops
/// the metric name.
pub(super) fn of_groups(grouping: Option<&Grouping>) -> LabelUse {
    match grouping.map(of_grouping) {
        None => LabelUse::Only(Vec::new()),
        Some(LabelUse::Except(mut labels)) => {
            labels.push(METRIC_NAME.to_owned());
            LabelUse::Except(listed(&labels))
        }
        Some(labels) => labels,
    }
}

/// The union of the labels that two readers need.
pub(super) fn both(a: &LabelUse, b: &LabelUse) -> LabelUse {
    use LabelUse::{All, Apart, Except, Only};
    let keep = |labels: &[String], keep: &dyn Fn(&String) -> bool| {
        labels.iter().filter(|l| keep(l)).cloned().collect()
    };
    match (a, b) {
        (All | Apart { .. }, _) | (_, All | Apart { .. }) => All,
        (Only(a), Only(b)) => Only(listed(&[a.as_slice(), b].concat())),
        (Except(a), Except(b)) => Except(keep(a, &|l| b.contains(l))),
        (Except(except), Only(only)) | (Only(only), Except(except)) => {
            Except(keep(except, &|l| !only.contains(l)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_readers_find_their_labels() {
        let names = |text: &str| text.chars().map(String::from).collect::<Vec<_>>();
        let kept = |labels: &LabelUse, name: &String| match labels {
            LabelUse::All | LabelUse::Apart { .. } => true,
            LabelUse::Only(only) => only.contains(name),
            LabelUse::Except(except) => !except.contains(name),
        };
        let uses = [
            LabelUse::All,
            LabelUse::Only(names("")),
            LabelUse::Only(names("ab")),
            LabelUse::Only(names("bc")),
            LabelUse::Except(names("")),
            LabelUse::Except(names("ac")),
            LabelUse::Except(names("cd")),
        ];
        for a in &uses {
            for b in &uses {
                let joined = both(a, b);
                for name in names("abcde") {
                    assert_eq!(
                        kept(&joined, &name),
                        kept(a, &name) || kept(b, &name),
                        "{name} of {a:?} and {b:?}"
                    );
                }
            }
        }
    }
}
