//! `sextant diagnose`: says what is broken, with the evidence.

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::Value;

use crate::report::{Parameter, Report, field_diffs, list, text, times};

const QUERIES: &str = "queries";

pub const REPORT: Report = Report {
    route: "/api/v1/diagnosis",
    parameters: &[
        Parameter::text("cluster", "NAME", "Diagnose only this cluster [default: the most troubled ones]"),
        Parameter::text("namespace", "NAME", "The namespace of the symptom"),
        Parameter::text("workload", "[KIND/]NAME", "The workload that shows the symptom"),
        Parameter::time("at", "A time during the incident [default: now]"),
        Parameter::text("measure", "NAME", "What has worsened: failures, latency or backlog [default: any]"),
        Parameter::time("since", "When the symptom was first seen, such as the start of its alert"),
    ],
    lines,
};

pub fn command() -> Command {
    let queries =
        Arg::new(QUERIES).long(QUERIES).action(ArgAction::SetTrue).help("Print the query behind each claim");
    REPORT.with_flags(Command::new("diagnose").about("Find what is broken, with the evidence")).arg(queries)
}

fn lines(data: &Value, flags: &ArgMatches) -> Result<Vec<String>> {
    let findings = data["findings"].as_array().context("the response has no list of findings")?;
    let is_whole = list(&data["clusters"]).iter().all(|cluster| cluster["status"] == "ok");
    let none = if is_whole { "No findings." } else { "No findings, but not everything was checked." };
    let mut lines = Vec::from_iter(findings.is_empty().then(|| none.to_owned()));
    for (index, finding) in findings.iter().enumerate() {
        push_answer(index + 1, finding, &mut lines);
        lines.push(String::new());
        push_evidence(finding, flags.get_flag(QUERIES), &mut lines);
        lines.push(String::new());
    }
    if let standing @ [_, ..] = list(&data["standing"]) {
        lines.push("Standing problems, which explain nothing new:".to_owned());
        lines.extend(
            standing.iter().map(|one| format!("   * {}: {}", object(&one["object"]), text(&one["summary"]))),
        );
        lines.push(String::new());
    }
    for (title, field) in [("Checked", "checked"), ("Missing signals", "missing"), ("Reduced", "reduced")] {
        let names: Vec<_> = list(&data[field]).iter().map(text).collect();
        lines.extend((!names.is_empty()).then(|| format!("{title}: {}", names.join(", "))));
    }
    if !findings.is_empty() && !flags.get_flag(QUERIES) {
        lines.push(format!("Add --{QUERIES} to see the query behind each claim."));
    }
    Ok(lines)
}

/// The cause, its change and what to do.
fn push_answer(rank: usize, finding: &Value, lines: &mut Vec<String>) {
    lines.push(format!("{rank}. {}", text(&finding["summary"])));
    lines.push(format!(
        "   {}{}, category {}, confidence {:.2}{}",
        object(&finding["object"]),
        optional("cluster", text(&finding["cluster"])),
        text(&finding["category"]),
        finding["confidence"].as_f64().unwrap_or(0.0),
        optional("since", &times::in_seconds(text(&finding["since"]))),
    ));
    if let cause @ Value::Object(_) = &finding["change"] {
        lines.push(format!("   Change: {}", change(cause)));
        field_diffs(cause, lines);
    }
    lines.push(format!("   Next step: {}", text(&finding["next_step"])));
}

fn push_evidence(finding: &Value, has_queries: bool, lines: &mut Vec<String>) {
    let account = [
        ("Symptom", &finding["symptom"]["evidence"]["claim"]),
        ("Explains", &finding["explains"]),
        ("Decisive", &finding["decisive"]["claim"]),
    ];
    for (title, value) in
        account.into_iter().filter(|(_, value)| !text(&finding["summary"]).contains(text(value)))
    {
        lines.push(format!("   {title}: {}", text(value)));
    }
    let affected: Vec<_> = list(&finding["affected"]).iter().map(object).collect();
    lines.extend((!affected.is_empty()).then(|| format!("   Affects: {}", affected.join(", "))));
    for evidence in list(&finding["evidence"]) {
        let trace = optional("trace", text(&evidence["trace_id"]));
        lines.push(format!("   * {}{trace}", text(&evidence["claim"])));
        if has_queries {
            lines.push(format!("     {}: {}", text(&evidence["language"]), text(&evidence["query"])));
        }
    }
    for nearby in list(&finding["nearby_changes"]) {
        lines.push(format!("   Also changed on the path: {}", change(nearby)));
    }
    for rival in list(&finding["rivals"]) {
        lines.push(format!("   Rival: {}", text(&rival["summary"])));
        lines.push(format!("     To tell them apart: {}", text(&rival["test"])));
    }
}

fn change(change: &Value) -> String {
    let actor = optional("by", text(&change["actor"]));
    let time = optional("at", &times::in_seconds(text(&change["time"])));
    format!("{}{actor}{time}", text(&change["summary"]))
}

fn optional(word: &str, value: &str) -> String {
    if value.is_empty() { String::new() } else { format!(", {word} {value}") }
}

fn object(object: &Value) -> String {
    match ["kind", "namespace", "name"].map(|field| text(&object[field])) {
        [kind, "", ""] => kind.to_owned(),
        [kind, "", name] => format!("{kind} {name}"),
        [kind, namespace, name] => format!("{kind} {namespace}/{name}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_answer_comes_first_and_queries_on_request() {
        let time = "2026-01-01T00:00:00.123456789Z";
        let response = json!({"data": {"findings": [{
            "summary": "It broke", "object": {"kind": "Node", "name": "a"}, "category": "node", "confidence": 0.9, "since": time,
            "evidence": [{"claim": "It is down", "language": "promql", "query": "up == 0"}],
            "change": {"summary": "An edit", "time": time, "diff": [{"path": "size", "old": 20, "new": 2}]},
            "next_step": "Revert it.",
        }]}});
        let print = |line: &str| {
            REPORT.search(&command().get_matches_from(line.split(' '))).output(&response.to_string()).unwrap()
        };
        let answer = "1. It broke
   Node a, category node, confidence 0.90, since 2026-01-01T00:00:00Z
   Change: An edit, at 2026-01-01T00:00:00Z
   size
     - 20
     + 2
   Next step: Revert it.

   * It is down
";
        assert_eq!(
            print("diagnose"),
            format!("{answer}\nAdd --queries to see the query behind each claim.\n")
        );
        assert_eq!(print("diagnose --queries"), format!("{answer}     promql: up == 0\n\n"));
        assert_eq!(print("diagnose --json"), format!("{response:#}\n"));
    }
}
