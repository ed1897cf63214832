//! Lists the names that queries can use.

use serde_json::Value;
use sextant_changes::params::rfc3339;
use sextant_kubernetes::{items, text};

use super::{Arguments, Call, DETAIL, END, Kind, Output, Parameter, START, Tool, limit, queries::sql, take};

const KINDS: &[&str] = &[
    "namespaces",
    "workloads",
    "metrics",
    "metric_labels",
    "log_labels",
    "span_attributes",
    "profile_types",
    "tables",
];

pub const LIST_NAMES: Tool = Tool {
    name: "list_names",
    description: "Discover the names that the other tools need: namespaces and workloads with their clusters, metrics, the labels of metrics \
        and logs, span attributes, profile types, and SQL tables. With `name`, it lists the values of that label or attribute, or the columns \
        of that table. Namespaces come from Kubernetes objects; if there are none, list the values of the label namespace.",
    parameters: &[
        Parameter("kind", Kind::OneOf(KINDS), "What to list."),
        Parameter(
            "name",
            Kind::Text,
            "A label such as pod, an attribute such as resource.service.name, or a table.",
        ),
        Parameter(
            "selector",
            Kind::Text,
            "Only of these series, streams or spans, such as {namespace=\"shop\"}. For spans it is TraceQL.",
        ),
        Parameter("contains", Kind::Text, "Only results that contain this text, in any case."),
        START,
        END,
        limit(200),
        DETAIL,
    ],
    narrowing: "Use `contains` or `selector`.",
    request,
    output,
};

fn request(given: &Arguments) -> Result<Call, String> {
    let [kind, name, selector] = ["kind", "name", "selector"].map(|name| given.text(name));
    let [start, end] = given.range().map(rfc3339);
    let list = |path, filter| Call::get(path).segment(name).with(filter, selector).range(given.range());
    let distinct = |columns: &str, from: String| {
        sql(&format!("SELECT DISTINCT {columns} FROM {from} ORDER BY {columns}"))
    };
    let objects_with = |column| format!("resources_at('{end}') WHERE {column} <> ''");
    Ok(match (kind, name, selector) {
        ("metrics", "", _) => list("/api/v1/label/__name__/values", "match[]"),
        ("metric_labels", "", _) => list("/api/v1/labels", "match[]"),
        ("metric_labels", ..) => list("/api/v1/label/{}/values", "match[]"),
        ("log_labels", "", _) => list("/loki/api/v1/labels", "query"),
        ("log_labels", ..) => list("/loki/api/v1/label/{}/values", "query"),
        ("span_attributes", "", _) => list("/tempo/api/v2/search/tags", "q"),
        ("span_attributes", ..) => list("/tempo/api/v2/search/tag/{}/values", "q"),
        ("namespaces", "", "") => distinct("cluster, namespace", objects_with("namespace")),
        ("workloads", "", "") => distinct("cluster, namespace, workload", objects_with("workload")),
        ("profile_types", "", "") => distinct(
            "profile_type, service_name",
            format!("profiles WHERE time BETWEEN '{start}' AND '{end}'"),
        ),
        ("tables", "", "") => {
            distinct("table_name", "information_schema.tables WHERE table_schema = 'public'".to_owned())
        }
        ("tables", _, "") => sql(&format!("DESCRIBE \"{}\"", name.replace('"', "\"\""))),
        _ => {
            let unused = if selector.is_empty() || kind == "metrics" { "name" } else { "selector" };
            return Err(format!(
                "the argument {unused:?} does not apply to the kind {kind}; use \"contains\""
            ));
        }
    })
}

fn output(given: &Arguments, mut body: Value) -> Output {
    let mut tags = Vec::from_iter(take(&mut body, "/tagValues").map(|mut tag| tag["value"].take()));
    for scope in items(&body, "/scopes") {
        tags.extend(items(scope, "/tags").iter().map(|tag| match text(scope, "/name") {
            "intrinsic" => tag.clone(),
            scope => format!("{scope}.{}", tag.as_str().unwrap_or("")).into(),
        }));
    }
    let part = given.text("contains").to_lowercase();
    let has_part = |value: &Value| value.as_str().is_some_and(|text| text.to_lowercase().contains(&part));
    let all = take(&mut body, "/data").chain(take(&mut body, "")).chain(tags);
    let wanted =
        all.filter(|name| has_part(name) || name.as_object().is_some_and(|row| row.values().any(has_part)));
    let has_places = matches!(given.text("kind"), "namespaces" | "workloads");
    Output { labels_at: has_places.then_some(""), ..wanted.collect() }
}
