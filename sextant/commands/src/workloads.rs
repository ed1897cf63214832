//! `sextant workloads`: prints the health and the figures that the UI's list has.

use std::slice;

use anyhow::Result;
use clap::{ArgMatches, Command};
use serde_json::Value;

use crate::report::{Parameter, Report, list, text, times};

const HEADINGS: [&str; 8] = ["HEALTH", "WORKLOAD", "PLACE", "READY", "REQUESTS", "ERRORS", "P95", "PROBLEMS"];
/// More unknown outcomes than this share make the errors a lower bound.
const UNKNOWN_MAX: f64 = 0.01;

const LIST: Report = Report {
    route: "/api/v1/workloads",
    parameters: &[
        Parameter::text("cluster", "NAME", "Only this cluster"),
        Parameter::text("namespace", "NAME", "Only this namespace"),
        Parameter::text(
            "workload",
            "[KIND/]NAME",
            "Only this workload or service, with its pods and selectors",
        ),
        Parameter::text("environment", "NAME", "The environment of a service outside Kubernetes"),
        Parameter::time("start", "The start of the figures [default: an hour before the end]"),
        Parameter::time("end", "The time of the health, and the end of the figures [default: now]"),
    ],
    lines,
};

pub fn command() -> Command {
    let command =
        LIST.with_flags(Command::new("workloads").about("List workloads with their health and requests"));
    command.mut_arg("environment", |flag| flag.requires("workload"))
}

pub fn report(flags: &ArgMatches) -> Report {
    if flags.contains_id("workload") { Report { route: "/api/v1/workload", ..LIST } } else { LIST }
}

fn lines(data: &Value, flags: &ArgMatches) -> Result<Vec<String>> {
    let is_one = flags.contains_id("workload");
    let rows = if is_one { slice::from_ref(data) } else { list(&data["workloads"]) };
    if rows.is_empty() {
        return Ok(vec!["No workloads.".to_owned()]);
    }
    let table = Vec::from_iter([HEADINGS.map(str::to_owned)].into_iter().chain(rows.iter().map(cells)));
    let widths: [usize; HEADINGS.len()] =
        std::array::from_fn(|column| table.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let mut lines = Vec::from_iter(table.iter().map(|row| {
        let padded = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell}{}", " ".repeat(width + 2 - cell.chars().count())));
        String::from_iter(padded).trim_end().to_owned()
    }));
    lines.push(String::new());
    if is_one {
        let names = |field: &str| Vec::from_iter(list(&data[field]).iter().map(text)).join(", ");
        let matches = Vec::from_iter(
            list(&data["matches"]).iter().map(|one| format!("{} in {}", name(one), place(one))),
        );
        let facts = [
            ("Sum of", if matches.len() > 1 { matches.join(", ") } else { String::new() }),
            ("Services", names("services")),
            ("Pods", names("pods")),
            ("Schedule", text(&data["schedule"]["cron"]).to_owned()),
            ("Last success", text(&data["schedule"]["last_success"]).to_owned()),
            ("Metrics of no source", names("unmatched_metrics")),
            ("Logs", text(&data["selectors"]["logs"]).to_owned()),
            ("Traces", format!("{{ {} }}", text(&data["selectors"]["traces"]))),
        ];
        lines.extend(
            facts
                .iter()
                .filter(|(_, value)| !value.is_empty())
                .map(|(title, value)| format!("{title}: {value}")),
        );
    }
    let [start, end] = ["start", "end"].map(|bound| times::in_seconds(text(&data[bound])));
    lines.push(format!("Health is as of {end}. Requests, errors and p95 cover the time since {start}."));
    Ok(lines)
}

fn cells(row: &Value) -> [String; HEADINGS.len()] {
    let figure = |name: &str| row["requests"][name].as_f64();
    let errors = figure("rate").zip(figure("failures")).map(|(rate, failures)| {
        let bound = if figure("unknown") > Some(UNKNOWN_MAX * rate) { ">=" } else { "" };
        format!("{bound}{}%", two_digits(100.0 * failures / rate))
    });
    let p95 = figure("p95").map(|seconds| match seconds {
        ..1.0 => format!("{}ms", two_digits(1000.0 * seconds)),
        _ => format!("{}s", two_digits(seconds)),
    });
    let ready = row["ready"]
        .as_u64()
        .zip(row["desired"].as_u64())
        .map(|(ready, desired)| format!("{ready}/{desired}"));
    let rate = figure("rate").map(|rate| format!("{}/s", two_digits(rate)));
    let [ready, rate, errors, p95] =
        [ready, rate, errors, p95].map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
    let problems = list(&row["problems"])
        .iter()
        .map(|problem| text(&problem["text"]))
        .chain(row["unknown"].as_str().or(row["caveat"].as_str()));
    [
        text(&row["health"]).to_owned(),
        name(row),
        place(row),
        ready,
        rate,
        errors,
        p95,
        Vec::from_iter(problems).join(", "),
    ]
}

fn name(row: &Value) -> String {
    format!("{}/{}", row["kind"].as_str().unwrap_or("Service"), text(&row["name"]))
}

fn place(row: &Value) -> String {
    let parts = Vec::from_iter(
        ["cluster", "namespace", "environment"].into_iter().filter_map(|part| row[part].as_str()),
    );
    if parts.is_empty() { "-".to_owned() } else { parts.join("/") }
}

/// A histogram gives no more.
fn two_digits(value: f64) -> String {
    format!("{value:.1e}").parse().unwrap_or(value).to_string()
}
