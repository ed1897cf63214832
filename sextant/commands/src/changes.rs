//! `sextant changes`: lists the changes around an incident, with their diffs.

use std::fmt::Write;

use anyhow::{Context, Result};
use clap::{ArgMatches, Command};
use serde_json::Value;

use crate::report::{Parameter, Report, field_diffs, list, text, times};

pub const REPORT: Report = Report { route: "/api/v1/changes", parameters: PARAMETERS, lines };

const PARAMETERS: &[Parameter] = &[
    Parameter {
        name: "window",
        convert: times::elapsed,
        ..Parameter::time("since", "Search from this time until now")
    },
    Parameter::time("around", "When the incident started [default: now]"),
    Parameter::text("window", "DURATION", "How far to search before and after that time [default: 1h]"),
    Parameter::text("cluster", "NAME", "Search only this cluster"),
    Parameter::text("namespace", "NAME", "The namespace of the symptom"),
    Parameter::text("workload", "[KIND/]NAME", "The workload that shows the symptom"),
    Parameter::text("limit", "N", "Maximum number of changes [default: 100]"),
];

pub fn command() -> Command {
    let about = "List what changed in Kubernetes around a time, the likeliest cause first";
    let command = REPORT.with_flags(Command::new("changes").about(about));
    command.mut_arg("since", |since| since.conflicts_with_all(["around", "window"]))
}

fn lines(data: &Value, _: &ArgMatches) -> Result<Vec<String>> {
    let changes = data.as_array().context("the response has no list of changes")?;
    let mut lines = Vec::from_iter(changes.is_empty().then(|| "No changes in the window.".to_owned()));
    for (index, change) in changes.iter().enumerate() {
        describe(index + 1, change, &mut lines);
    }
    Ok(lines)
}

fn describe(rank: usize, change: &Value, lines: &mut Vec<String>) {
    lines.push(format!("{rank}. {}", text(&change["summary"])));
    let mut facts = times::in_seconds(text(&change["time"]));
    for (word, field) in [("cluster", "cluster"), ("namespace", "namespace"), ("by", "actor")] {
        if !text(&change[field]).is_empty() {
            let _ = write!(facts, ", {word} {}", text(&change[field]));
        }
    }
    lines.push(format!("   {facts}"));
    lines.extend(list(&change["reasons"]).iter().map(|reason| format!("   * {}", text(reason))));
    field_diffs(change, lines);
    lines.push(String::new());
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn files_get_line_diffs_and_control_characters_are_escaped() {
        let search = REPORT.search(&command().get_matches_from(["changes", "-n", "a&b", "--window", "5m"]));
        assert_eq!(search.path().unwrap(), "/api/v1/changes?window=5m&namespace=a%26b");
        let diff = json!([
            {"path": "data.file", "old": "a\nb\nc\nd\n", "new": "a\nb\nc\n\u{1b}[2J\r\n"},
            {"path": "data.n", "old": null, "new": 1},
        ]);
        let change = json!({"summary": "ConfigMap x:\n", "time": "2026-01-01T00:00:00.5Z", "actor": "ada", "reasons": ["Why"], "diff": diff});
        let expected = r"1. ConfigMap x:\n
   2026-01-01T00:00:00Z, by ada
   * Why
   data.file
       b
       c
     - d
     + \u{1b}[2J\r
   data.n
     + 1

";
        assert_eq!(search.output(&json!({"data": [change]}).to_string()).unwrap(), expected);
    }
}
