//! The filters of other systems that Sextant cannot apply, with what to use instead.

use axum::http::HeaderMap;
use sextant_security::routes::*;
use sextant_server::tenants::TENANT_HEADER;

use super::matchers::{EXTRA_FILTERS, EXTRA_LABEL, NAMESPACE, SELECTING};

/// Clients test a data source with these, and add their filters to every request.
pub(super) const WITHOUT_DATA: &[&Route] = &[
    BUILD_INFO,
    CONFIG,
    FLAGS,
    RUNTIME_INFO,
    FEATURES,
    WAL_REPLAY,
    NOTIFICATIONS,
    FORMAT_QUERY,
    PARSE_QUERY,
    LOKI_BUILD_INFO,
    LOKI_FORMAT_QUERY,
    LOKI_LIMITS,
    TEMPO_BUILD_INFO,
    TEMPO_ECHO,
    PROFILE_SETTINGS,
    ALERTMANAGER_STATUS,
];

const PROMQL: &[&Route] = &[QUERY, QUERY_RANGE, EXPLAIN];
const METRIC_LISTS: &[&Route] = &[
    METADATA,
    CARDINALITY_NAMES,
    CARDINALITY_VALUES,
    ACTIVE_SERIES,
    TSDB_STATUS,
    METRIC_NAMES_STATS,
    TARGETS,
    TARGET_METADATA,
];
const LOGQL: &[&Route] =
    &[LOKI_QUERY, LOKI_QUERY_RANGE, LOKI_TAIL, LOKI_STATS, LOKI_FIELDS, LOKI_FIELD_VALUES, LOKI_PATTERNS];
const LOG_LABELS: &[&Route] =
    &[LOKI_LABELS, LOKI_LABEL_VALUES, LOKI_DETECTED_LABELS, LOKI_VOLUME, LOKI_VOLUME_RANGE];
const ALERT_LISTS: &[&Route] = &[RULES, ALERTS, ALERTMANAGER_ALERTS, ALERT_GROUPS, SILENCES];
const TRACE_BY_ID: &[&Route] = &[TEMPO_TRACE, TEMPO_TRACE_V2];

/// Routes whose filters are optional, and which skip a malformed parameter as Go does.
const SKIPPING: &[&[&Route]] = &[
    &[SERIES, LABELS, LABEL_VALUES, FEDERATE, LOKI_SERIES, RECEIVERS],
    METRIC_LISTS,
    LOG_LABELS,
    ALERT_LISTS,
];

enum Where {
    Everywhere,
    Except(&'static [&'static Route]),
    On(&'static [&'static [&'static Route]]),
}

struct Parameter {
    names: &'static [&'static str],
    refused: Where,
    /// Values that narrow nothing, besides the empty one.
    neutral: &'static [&'static str],
    advice: &'static str,
}

const fn refuse(names: &'static [&'static str], refused: Where, advice: &'static str) -> Parameter {
    Parameter { names, refused, neutral: &[], advice }
}

const USE_SCOPE: &str = "use a credential with a scope";
const USE_QUERY: &str = "put the condition in the query";
const USE_SELECTOR: &str = "select by labels instead";
const USE_LIMITS: &str = "use the parameter limit, or set the tenant's limits";
const FILTER_RESULT: &str = "filter the result instead";

const PARAMETERS: &[Parameter] = &[
    // VictoriaMetrics, VictoriaLogs and vmalert.
    refuse(&[EXTRA_LABEL, EXTRA_FILTERS[0], EXTRA_FILTERS[1]], Where::Except(SELECTING), USE_SCOPE),
    refuse(
        &["extra_stream_filters", "extra_stream_filters[]", "hidden_fields_filters"],
        Where::Everywhere,
        USE_SCOPE,
    ),
    refuse(&["max_lookback"], Where::On(&[PROMQL]), "use lookback_delta"),
    refuse(&["max_lookback", "start", "end"], Where::On(&[&[FEDERATE]]), "use /api/v1/query for other times"),
    refuse(
        &["match[]", "match"],
        Where::On(&[METRIC_LISTS]),
        "use /api/v1/cardinality/label_values with a selector",
    ),
    refuse(
        &["topN", "date", "focusLabel"],
        Where::On(&[&[TSDB_STATUS]]),
        "use limit, or /api/v1/cardinality/label_values",
    ),
    refuse(&["search", "filter", "datasource_type"], Where::On(&[&[RULES, ALERTS]]), FILTER_RESULT),
    Parameter { neutral: &["1"], ..refuse(&["page_num"], Where::On(&[&[RULES]]), "use group_next_token") },
    refuse(&["match[]", "file[]", "rule_group[]"], Where::On(&[&[ALERTS]]), "use /api/v1/rules"),
    // prom-label-proxy, as in OpenShift.
    refuse(
        &[NAMESPACE],
        Where::On(&[
            METRIC_LISTS,
            LOGQL,
            LOG_LABELS,
            ALERT_LISTS,
            &[REMOTE_READ, LOKI_SERIES, SILENCE, DELETE_SILENCE],
        ]),
        USE_SCOPE,
    ),
    // Thanos.
    refuse(&["storeMatch[]", "shard_info"], Where::Everywhere, USE_SELECTOR),
    // Loki.
    refuse(&["shards"], Where::On(&[LOGQL, &[LOKI_SERIES]]), USE_SELECTOR),
    refuse(&["regexp"], Where::On(&[LOGQL]), USE_QUERY),
    refuse(&["match[]", "match"], Where::On(&[LOG_LABELS]), "use query"),
    refuse(&["start", "end"], Where::On(&[&[LOKI_DELETIONS]]), FILTER_RESULT),
    refuse(&["labels"], Where::On(&[&[RULE_NAMESPACES]]), "use /prometheus/api/v1/rules with match[]"),
    // Tempo.
    refuse(&["q"], Where::On(&[TRACE_BY_ID]), "search with trace:id in the query"),
    Parameter {
        neutral: &["false", "0"],
        ..refuse(&["span_pruning"], Where::On(&[TRACE_BY_ID]), FILTER_RESULT)
    },
    Parameter {
        neutral: &["all", "00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff"],
        ..refuse(&["mode", "blockStart", "blockEnd"], Where::On(&[TRACE_BY_ID]), "use start and end")
    },
];

/// Headers that hold a filter or cut the result short.
const FILTER_HEADERS: &[(&str, &str)] = &[
    ("x-prom-label-policy", USE_SCOPE),
    ("x-loki-query-limits", USE_LIMITS),
    ("m3-restrict-by-tags-json", USE_SCOPE),
    ("m3-restrict-by-storage-policies", USE_SELECTOR),
    ("m3-storage-policy", USE_SELECTOR),
    ("m3-metrics-type", USE_SELECTOR),
    ("m3-limit-max-series", USE_LIMITS),
    ("m3-limit-max-docs", USE_LIMITS),
    ("m3-limit-max-range", USE_LIMITS),
    ("m3-limit-max-returned-datapoints", USE_LIMITS),
    ("m3-limit-max-returned-series", USE_LIMITS),
    ("m3-limit-max-returned-seriesmetadata", USE_LIMITS),
];

/// Headers that name a tenant in Thanos, VictoriaMetrics and Jaeger, and the value that names none.
const TENANT_HEADERS: [(&str, &str); 4] =
    [("thanos-tenant", "default-tenant"), ("accountid", "0"), ("projectid", "0"), ("x-tenant", "")];

pub(super) fn has_header(headers: &HeaderMap) -> bool {
    headers
        .keys()
        .any(|key| FILTER_HEADERS.iter().chain(&TENANT_HEADERS).any(|(name, _)| key.as_str() == *name))
}

pub(super) fn check_headers(route: &Route, headers: &HeaderMap) -> Result<(), String> {
    let values = |name: &str| {
        headers.get_all(name).into_iter().map(|value| value.as_bytes()).filter(|v| !v.is_empty())
    };
    let refusal =
        |name, advice| format!("the header {name} would narrow this request, and is not supported; {advice}");
    if let Some(&(name, advice)) = FILTER_HEADERS.iter().find(|(name, _)| values(name).next().is_some()) {
        return Err(refusal(name, advice));
    }
    // Authentication appends the scope in braces.
    let tenant = values(TENANT_HEADER).next().and_then(|value| value.split(|byte| *byte == b'{').next());
    for (name, neutral) in TENANT_HEADERS {
        // Gateways use this name for their own purposes.
        let is_foreign = name == "x-tenant" && !route.path.starts_with("/jaeger/");
        if !is_foreign && values(name).any(|value| value != neutral.as_bytes() && Some(value) != tenant) {
            return Err(refusal(name, "name the tenant in X-Scope-OrgID"));
        }
    }
    Ok(())
}

/// Checks a query string or a form.
pub(super) fn check_parameters(route: &Route, encoded: &[u8]) -> Result<(), String> {
    let is_among = |lists: &[&[&Route]]| lists.iter().any(|list| list.contains(&route));
    if is_malformed(encoded) && is_among(SKIPPING) {
        return Err("a parameter is malformed: percent-encode `;` and `%`".to_owned());
    }
    for (name, value) in form_urlencoded::parse(encoded).filter(|(_, value)| !value.is_empty()) {
        for parameter in PARAMETERS.iter().filter(|parameter| parameter.names.contains(&&*name)) {
            let is_refused = match parameter.refused {
                Where::Everywhere => true,
                Where::Except(applying) => !applying.contains(&route),
                Where::On(lists) => is_among(lists),
            };
            if is_refused && !parameter.neutral.iter().any(|neutral| neutral.eq_ignore_ascii_case(&value)) {
                let advice = parameter.advice;
                return Err(format!(
                    "the parameter {name:?} would narrow this request, and this route does not support it; {advice}"
                ));
            }
        }
    }
    Ok(())
}

fn is_malformed(encoded: &[u8]) -> bool {
    let is_escape =
        |rest: &[u8]| rest.get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
    encoded.contains(&b';') || !encoded.split(|byte| *byte == b'%').skip(1).all(is_escape)
}
