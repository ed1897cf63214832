//! The references of the settings and of the metrics, which the binary prints.

use std::{collections::HashSet, process::Command};

use crate::binary::binary;

fn print(command: &str) -> String {
    let out = Command::new(binary()).arg(command).output().unwrap();
    assert!(out.status.success(), "{out:?}");
    String::from_utf8(out.stdout).unwrap()
}

#[test]
fn the_committed_references_are_current() {
    for (command, file) in [
        ("config-reference", "docs/reference/configuration.md"),
        ("metrics-reference", "docs/reference/metrics.md"),
    ] {
        let committed = std::fs::read_to_string(sextant_testkit::repository().join(file)).unwrap_or_default();
        assert_eq!(committed, print(command), "run `cargo xtask docs` to regenerate {file}");
    }
}

/// A row of the metrics reference.
struct Metric<'a> {
    name: &'a str,
    kind: &'a str,
    labels: Vec<&'a str>,
    /// The fixed values of the first label.
    values: Vec<&'a str>,
    help: &'a str,
}

fn metrics(reference: &str) -> Vec<Metric<'_>> {
    let tables = reference.split("| metric | type | labels | meaning |\n|---|---|---|---|\n").skip(1);
    tables.flat_map(|table| table.lines().take_while(|line| !line.is_empty())).map(metric).collect()
}

fn metric(row: &str) -> Metric<'_> {
    let ["", name, kind, labels, help, ""] = Vec::from_iter(row.split('|').map(str::trim))[..] else {
        panic!("a help text has a line break or a `|`: {row}")
    };
    let first = labels.split(';').next().and_then(|label| label.split_once(": "));
    Metric {
        name: name.trim_matches('`'),
        kind,
        labels: labels.split('`').skip(1).step_by(2).collect(),
        values: first.into_iter().flat_map(|(_, values)| values.split(", ")).collect(),
        help,
    }
}

#[test]
fn released_metrics_keep_their_names_types_and_labels() {
    const WITHOUT_SERIES: [&str; 2] = [
        "sextant_security_reload_success_timestamp_seconds",
        "sextant_security_certificate_expiry_timestamp_seconds",
    ];
    let reference = print("metrics-reference");
    let metrics = metrics(&reference);
    let find = |name: &str| metrics.iter().find(|metric| metric.name == name).expect(name);
    for line in include_str!("../releases/3235ff5-metrics.txt").lines() {
        let words = Vec::from_iter(line.split(' '));
        let (label, values) = match words[..] {
            // That release's reference omitted the label of a metric without series.
            [name, _] if WITHOUT_SERIES.contains(&name) => (&["part"][..], &[][..]),
            _ => words[2..].split_at(usize::from(words.len() > 2)),
        };
        let metric = find(words[0]);
        assert_eq!((metric.kind, &metric.labels[..]), (words[1], label), "{line}");
        assert!(values.iter().all(|value| metric.values.contains(value)), "{line}");
    }
    let later =
        [include_str!("../releases/3bab7c0c-metrics.txt"), include_str!("../releases/ac168fb7-metrics.txt")];
    for line in later.into_iter().flat_map(str::lines) {
        let words = Vec::from_iter(line.split(' '));
        let metric = find(words[0]);
        assert_eq!((metric.kind, &metric.labels[..]), (words[1], &words[2..]), "{line}");
    }
}

#[test]
fn names_and_help_texts_are_valid_in_both_formats() {
    let (reference, mut names) = (print("metrics-reference"), HashSet::new());
    for Metric { name, help, .. } in metrics(&reference) {
        // OpenMetrics names a counter without its suffix.
        assert!(names.insert(name.trim_end_matches("_total")), "{name} is not unique");
        assert!(help.ends_with('.') && !help.contains(['"', '\\']), "{name}: {help}");
    }
    assert!(names.contains("sextant_build_info"));
}
