//! What `sextant changes`, `diagnose` and `workloads` share: flags that are parameters of the API, and text that is safe for a terminal.

pub mod times;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::Value;
use similar::TextDiff;

/// After this, a line diff is no longer minimal.
const DIFF_TIMEOUT: Duration = Duration::from_secs(1);
/// A longer object or list is shown on several lines.
const INLINE_BYTES_MAX: usize = 80;
const PARTIAL: &str = "partial_response";

/// A command that prints the response of one route.
#[derive(Debug, Clone, Copy)]
pub struct Report {
    pub route: &'static str,
    pub parameters: &'static [Parameter],
    /// Formats the response's `data`.
    pub lines: fn(&Value, &ArgMatches) -> Result<Vec<String>>,
}

/// A flag that sets a parameter of the route.
#[derive(Debug, Clone, Copy)]
pub struct Parameter {
    pub flag: &'static str,
    /// Its name in the API.
    pub name: &'static str,
    pub value_name: &'static str,
    pub help: &'static str,
    /// Turns the flag's value into the API's.
    pub convert: fn(&str) -> Result<String, String>,
}

impl Parameter {
    pub const fn text(name: &'static str, value_name: &'static str, help: &'static str) -> Self {
        Self { flag: name, name, value_name, help, convert: |text| Ok(text.to_owned()) }
    }

    pub const fn time(name: &'static str, help: &'static str) -> Self {
        Self { convert: times::absolute, ..Self::text(name, "TIME", help) }
    }
}

/// A report with its arguments.
#[derive(Debug, Clone)]
pub struct Search {
    report: Report,
    matches: ArgMatches,
}

impl Report {
    pub fn with_flags(self, command: Command) -> Command {
        let flags = self.parameters.iter().map(|one| {
            Arg::new(one.flag)
                .long(one.flag)
                .value_name(one.value_name)
                .help(one.help)
                .value_parser(one.convert)
        });
        command
            .after_help(times::FORMS)
            .args(flags)
            .mut_arg("namespace", |flag| flag.short('n'))
            .arg(
                Arg::new(PARTIAL)
                    .long("partial-response")
                    .action(ArgAction::SetTrue)
                    .help("Leave out unavailable shards and damaged blocks, and say so"),
            )
            .arg(Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print the API's response"))
    }

    pub fn search(self, matches: &ArgMatches) -> Search {
        Search { report: self, matches: matches.clone() }
    }
}

impl Search {
    /// The path and query of the request.
    pub fn path(&self) -> Result<String> {
        let value = |one: &Parameter| Some((one.name, self.matches.get_one::<String>(one.flag)?.as_str()));
        let mut given: Vec<_> = self.report.parameters.iter().filter_map(value).collect();
        if self.matches.get_flag(PARTIAL) {
            given.push((PARTIAL, "true"));
        }
        Ok(format!("{}?{}", self.report.route, serde_urlencoded::to_string(given)?))
    }

    /// Formats a response for standard output.
    pub fn output(&self, response: &str) -> Result<String> {
        let response: Value = serde_json::from_str(response).context("the response is not JSON")?;
        let warnings: Vec<_> = list(&response["warnings"]).iter().map(text).collect();
        // A script must not take a misspelled name for a healthy one.
        ensure!(response["data"]["known"] != false, "{}", escaped(&warnings.join("; ")));
        let mut lines = (self.report.lines)(&response["data"], &self.matches)?;
        if self.matches.get_flag("json") {
            return Ok(format!("{response:#}\n"));
        }
        lines.extend(warnings.iter().map(|warning| format!("Note: {warning}")));
        Ok(lines.iter().map(|line| escaped(line) + "\n").collect())
    }
}

/// Adds the changed fields of a change.
pub fn field_diffs(change: &Value, lines: &mut Vec<String>) {
    for field in list(&change["diff"]) {
        lines.push(format!("   {}", text(&field["path"])));
        lines.extend(diff(&field["old"], &field["new"]).iter().map(|line| format!("     {line}")));
    }
}

/// The removed and added lines, with two lines of context.
fn diff(old: &Value, new: &Value) -> Vec<String> {
    let [old, new] = [old, new].map(|value| match value {
        Value::Null => String::new(),
        Value::String(text) if !text.is_empty() => text.clone(),
        other if other.to_string().len() <= INLINE_BYTES_MAX => other.to_string(),
        other => format!("{other:#}"),
    });
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(old.as_str(), new.as_str());
    let mut lines = Vec::new();
    for (index, hunk) in diff.grouped_ops(2).iter().enumerate() {
        lines.extend((index > 0).then(|| "  ...".to_owned()));
        for line in hunk.iter().flat_map(|operation| diff.iter_changes(operation)) {
            lines.push(format!("{} {}", line.tag(), line.value().trim_end_matches('\n')));
        }
    }
    lines
}

/// Keeps text from the cluster from controlling the terminal or reordering the line.
pub fn escaped(line: &str) -> String {
    let is_bidi = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    line.chars().fold(String::new(), |mut out, c| {
        if c.is_control() || is_bidi(c) {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
        out
    })
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("")
}

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
