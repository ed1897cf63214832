//! TraceQL, and a trace by its id.

use serde_json::{Value, json};
use sextant_changes::params::rfc3339;
use sextant_kubernetes::{items, text};
use sextant_model::with_regex_budget;
use sextant_traceql::{Attribute, Expr, Field, Intrinsic, Scope, Stage, parse_query};

use super::{
    Arguments, Call, DETAIL, Detail, END, Kind, Output, Parameter, START, STEP, Tool, compact, limit,
    queries::{point, stepped},
    take, without,
};

/// A query is parsed here, but not run.
const REGEX_BYTES_MAX: usize = 8 << 20;
/// Of a trace whose spans all keep their attributes.
const DETAILED_SPANS_MAX: usize = 25;
const SERVICE: &str = "service.name";

pub const TRACEQL: Tool = Tool {
    name: "traceql",
    description: "Search traces with TraceQL. It returns the newest traces, each with a few matching spans, or the series of a metrics query. \
        Open one with `trace`. Examples: { resource.service.name = \"checkout\" && status = error } | select(statusMessage) and \
        { kind = server } | quantile_over_time(duration, 0.99) by (resource.service.name)",
    parameters: &[
        Parameter("query", Kind::Required, "A TraceQL query."),
        START,
        END,
        STEP,
        limit(20),
        DETAIL,
    ],
    narrowing: "Add conditions, or shorten the range.",
    request: |given| {
        let (query, _) = with_regex_budget(REGEX_BYTES_MAX, || parse_query(given.text("query")));
        let mut query = query.map_err(|error| error.to_string())?;
        let Expr::Search(pipeline) = &mut query.expr else {
            let call = stepped(Call::get("/tempo/api/metrics/query_range"), given);
            return Ok(call.with("exemplars", 0).with("q", given.text("query")));
        };
        let search = Call::get("/tempo/api/search").range(given.range()).limit(given);
        let service = Field::Attribute(Attribute { scope: Some(Scope::Resource), name: SERVICE.into() });
        pipeline.stages.push(Stage::Select(vec![Field::Intrinsic(Intrinsic::Name), service]));
        Ok(search.with("q", query))
    },
    output: |given, body| match items(&body, "/series") {
        [] => items(&body, "/traces").iter().map(found).collect(),
        all => compact::series(given, all.iter().map(series).collect()),
    },
};

pub const TRACE: Tool = Tool {
    name: "trace",
    description: "Get the spans of one trace, with their parents, timing, errors and attributes.",
    parameters: &[Parameter("trace_id", Kind::Required, "In hexadecimal."), DETAIL],
    narrowing: "Query the SQL table spans by trace_id for the rest.",
    // Of the trace formats, only Zipkin's is a flat list that can be cut anywhere.
    request: |given| Ok(Call::get("/zipkin/api/v2/trace/{}").segment(given.text("trace_id"))),
    output: spans,
};

/// Protobuf's JSON has 64-bit integers as strings.
fn integer(value: &Value, pointer: &str) -> i64 {
    text(value, pointer).parse().unwrap_or(0)
}

fn attributes(pairs: &[Value]) -> Value {
    let plain = |pair: &Value| pair["value"].as_object().and_then(|typed| typed.values().next().cloned());
    pairs.iter().map(|pair| (text(pair, "/key"), plain(pair))).collect()
}

fn found(trace: &Value) -> Value {
    let span = |span: &Value| {
        let attributes = attributes(items(span, "/attributes"));
        let span = json!({"span_id": span["spanID"], "name": span["name"], "service": attributes[SERVICE], "attributes": attributes,
            "duration_ms": integer(span, "/durationNanos") as f64 / 1e6});
        without(span, &[])
    };
    let set = |set: &Value| {
        let spans = Value::from_iter(items(set, "/spans").iter().map(span));
        without(
            json!({"matched": set["matched"], "spans": spans, "attributes": attributes(items(set, "/attributes"))}),
            &[],
        )
    };
    let sets = Value::from_iter(items(trace, "/spanSets").iter().map(set));
    let trace = json!({"trace_id": trace["traceID"], "time": rfc3339(integer(trace, "/startTimeUnixNano")), "span_sets": sets,
        "root_service": trace["rootServiceName"], "root_name": trace["rootTraceName"], "duration_ms": trace["durationMs"]});
    without(trace, &[])
}

fn series(series: &Value) -> Value {
    let points = items(series, "/samples").iter().map(|s| point(integer(s, "/timestampMs"), &s["value"]));
    json!({"metric": attributes(items(series, "/labels")), "values": Value::from_iter(points)})
}

fn spans(given: &Arguments, mut body: Value) -> Output {
    let mut spans = Vec::from_iter(take(&mut body, ""));
    let microseconds = |span: &Value, name| span[name].as_i64().unwrap_or(0);
    let has_failed = |span: &Value| span["tags"]["error"].is_string();
    let start = spans.first().map_or(0, |first| microseconds(first, "timestamp"));
    let mut facts = json!({"time": rfc3339(start.saturating_mul(1000))});
    let is_abridged = spans.len() > DETAILED_SPANS_MAX && given.detail == Detail::Compact;
    if is_abridged {
        spans.sort_by_key(|span| (!has_failed(span), -microseconds(span, "duration")));
        facts["note"] = json!(
            "Failed and long spans come first. Only failed ones show attributes; the SQL table spans has all."
        );
    }
    let shown = spans.iter().map(|span| {
        let shown = json!({
            "span_id": span["id"], "parent_span_id": span["parentId"], "service": span["localEndpoint"]["serviceName"],
            "name": span["name"], "kind": span["kind"], "attributes": span["tags"], "events": span["annotations"],
            "offset_ms": (microseconds(span, "timestamp") - start) as f64 / 1e3, "duration_ms": microseconds(span, "duration") as f64 / 1e3,
        });
        without(shown, if is_abridged && !has_failed(span) { &["attributes", "events"] } else { &[] })
    });
    Output { facts, ..shown.take(given.limit + 1).collect() }
}
