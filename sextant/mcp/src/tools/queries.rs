//! PromQL, LogQL and SQL.

use std::cmp::Reverse;

use serde_json::{Value, json};
use sextant_changes::params::rfc3339;
use sextant_kubernetes::{items, text};

use super::{
    Arguments, Call, DETAIL, END, Kind, Output, Parameter, START, STEP, Tool, compact, limit, take, without,
};
use crate::arguments::{MILLISECOND, SECOND};

const POINTS: i64 = 30;
const SQL_PATH: &str = "/api/v1/sql";

pub const PROMQL: Tool = Tool {
    name: "promql",
    description: "Query metrics with PromQL. It returns one value per series, or with `start` a range of points. Series usually have the labels \
        cluster, namespace, pod and container. traces_spanmetrics_calls_total counts each service's requests. \
        Example: topk(5, sum by (pod) (rate(container_cpu_usage_seconds_total{namespace=\"shop\"}[5m])))",
    parameters: &[
        Parameter("query", Kind::Required, "A PromQL expression."),
        Parameter("time", Kind::Time, "The time of an instant query. Default: now."),
        Parameter("start", Kind::Time, "Makes it a range query."),
        END,
        STEP,
        limit(50),
        DETAIL,
    ],
    narrowing: "Add matchers, aggregate with sum by or topk, or raise `step`.",
    request: |given| {
        let is_range = ["start", "end", "step"].iter().any(|name| !given.text(name).is_empty());
        let call = match (is_range, given.time("time")) {
            (false, time) => Call::get("/api/v1/query").time("time", time),
            (true, None) => stepped(Call::get("/api/v1/query_range"), given),
            (true, Some(_)) => {
                return Err("give either \"time\", or \"start\", \"end\" and \"step\"".to_owned());
            }
        };
        let call = call.pass(given, &["query"]);
        Ok(if given.detail.reorders_cut_lists() && !is_ranked(given) { call } else { call.limit(given) })
    },
    output,
};

pub const LOGQL: Tool = Tool {
    name: "logql",
    description: "Query logs with LogQL. It returns the newest lines first, or the series of a metric query. Streams usually have the labels \
        cluster, namespace, workload, pod and container. Examples: {namespace=\"shop\"} |~ \"(?i)error\", \
        {namespace=\"shop\"} | __term__=\"order=17\" (a word or a field in any format) and \
        sum by (pod) (count_over_time({namespace=\"shop\"} | json | status >= 500 [5m]))",
    parameters: &[Parameter("query", Kind::Required, "A LogQL query."), START, END, STEP, limit(50), DETAIL],
    narrowing: "Add filters, aggregate, or set `end` to the time of the last line to get older ones.",
    request: |given| {
        Ok(stepped(Call::get("/loki/api/v1/query_range"), given).pass(given, &["query"]).limit(given))
    },
    output,
};

pub const SQL: Tool = Tool {
    name: "sql",
    description: "Query and join all signals with read-only SQL, which is close to PostgreSQL's. Always restrict the time, \
        as in time > now() - INTERVAL '1 hour'. Tables, with time, cluster, namespace and among others: logs(line, labels), \
        spans(service_name, name, trace_id, duration_ns, status, attributes), events(kind, name, type, reason, message), \
        resources(kind, name, action, diff, object), alerts(alertname, state, labels), samples(name, labels, value), \
        profiles(service_name, profile_type, stack, value). incidents_during(start, end) has past incidents with their likely_cause. Read maps as attributes['key'] and JSON as object->'spec'->>'replicas'. \
        The hottest functions: SELECT stack[-1], sum(value) FROM profiles WHERE profile_type LIKE 'process_cpu:cpu:%' \
        AND time > now() - INTERVAL '15 minutes' GROUP BY 1 ORDER BY 2 DESC LIMIT 10",
    parameters: &[Parameter("query", Kind::Required, "One statement."), limit(100), DETAIL],
    narrowing: "Select fewer columns, or use WHERE, GROUP BY or OFFSET.",
    request: |given| Ok(Call::get(SQL_PATH).pass(given, &["query"])),
    output: |_, mut body| take(&mut body, "").collect(),
};

/// A statement that a tool has written itself.
pub fn sql(statement: &str) -> Call {
    Call::get(SQL_PATH).with("query", statement)
}

/// Adds the range and the step.
pub fn stepped(call: Call, given: &Arguments) -> Call {
    let [start, end] = given.range();
    match given.text("step") {
        "" => call.range([start, end]).with("step", format!("{}s", ((end - start) / SECOND / POINTS).max(1))),
        step => call.range([start, end]).with("step", step),
    }
}

/// A time and a value.
pub fn point(milliseconds: i64, value: &Value) -> Value {
    json!([rfc3339(milliseconds.saturating_mul(MILLISECOND)), value])
}

/// Whether the query itself orders its series.
fn is_ranked(given: &Arguments) -> bool {
    let function = given.text("query").split(['(', ' ', '\n']).find(|word| !word.is_empty()).unwrap_or("");
    matches!(function, "topk" | "bottomk" | "sort" | "sort_desc" | "sort_by_label" | "sort_by_label_desc")
}

fn output(given: &Arguments, mut body: Value) -> Output {
    let dated = |pair: &Value| point((pair[0].as_f64().unwrap_or(0.0) * 1e3).round() as i64, &pair[1]);
    let series = |mut series: Value| {
        for (name, field) in series.as_object_mut().into_iter().flatten() {
            match name.as_str() {
                "value" | "histogram" => *field = dated(field),
                "values" | "histograms" => *field = take(field, "").map(|pair| dated(&pair)).collect(),
                _ => {}
            }
        }
        series
    };
    match text(&body, "/data/resultType") {
        "streams" => compact::lines(given, lines(items(&body, "/data/result"))),
        "scalar" | "string" => Output::from_iter([json!({"value": dated(&body["data"]["result"])})]),
        _ => {
            let all = take(&mut body, "/data/result").map(series).collect();
            compact::series(given, Output { labels_at: (!is_ranked(given)).then_some("/metric"), ..all })
        }
    }
}

/// Merges the streams, and states the labels that all share only once.
fn lines(streams: &[Value]) -> Output {
    let common = compact::common(streams, "stream");
    let mut lines = Vec::new();
    for stream in streams {
        let mut own = stream["stream"].as_object().cloned().unwrap_or_default();
        own.retain(|name, _| !common.contains_key(name));
        for entry in items(stream, "/values") {
            let time = text(entry, "/0").parse().unwrap_or(0);
            let line = json!({"time": rfc3339(time), "line": entry[1], "labels": own,
                "metadata": entry[2]["structuredMetadata"], "parsed": entry[2]["parsed"]});
            lines.push((time, without(line, &[])));
        }
    }
    lines.sort_by_key(|(time, _)| Reverse(*time));
    let facts = without(json!({"common_labels": common}), &[]);
    Output { facts, ..lines.into_iter().map(|(_, line)| line).collect() }
}
