//! Leads browsers from the pages of Prometheus and the Alertmanager, which notifications link to, to the matching view.

use std::collections::HashMap;

use axum::{
    http::Uri,
    response::{IntoResponse, Redirect, Response},
};

pub(crate) fn redirect(uri: &Uri) -> Option<Response> {
    let query = uri.query().unwrap_or_default();
    let (place, query) = match uri.path() {
        "/ui" => ("./", query.to_owned()),
        "/graph" => graph(query),
        // Browsers keep the fragment, such as `#/alerts?receiver=a`, and the UI reads it.
        "/alertmanager" => ("ui/alerts", query.to_owned()),
        "/alertmanager/" => ("../ui/alerts", query.to_owned()),
        _ => return None,
    };
    let separator = if query.is_empty() { "" } else { "?" };
    Some(Redirect::temporary(&format!("{place}{separator}{query}")).into_response())
}

/// The view and the parameters for the first panel of Prometheus' `/graph`.
fn graph(query: &str) -> (&'static str, String) {
    let params: HashMap<_, _> = form_urlencoded::parse(query.as_bytes()).collect();
    let get = |name: &str| params.get(name).map(|value| &**value);
    let place = match get("language") {
        Some("logql") => "ui/logs",
        Some("traceql") => "ui/traces",
        Some("sql") => "ui/sql",
        _ => "ui/metrics",
    };
    let is_table = place == "ui/metrics" && matches!(get("g0.tab"), Some("1" | "table"));
    let from = get("g0.range_input").map(|range| format!("now-{range}"));
    let pairs = [
        ("query", get("g0.expr")),
        ("tab", is_table.then_some("table")),
        ("from", from.as_deref()),
        ("tenant", get("tenant")),
    ];
    let given = pairs.into_iter().filter_map(|(name, value)| Some((name, value?)));
    (place, form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish())
}
