//! Version 3 of Jaeger's HTTP API. Its traces are OTLP JSON, and its parameters may be in camel case or snake case.

use axum::{
    Json, Router,
    extract::Path,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde::Serialize;
use serde_json::{Value, json};
use sextant_security::routes::{self, Mount};
use sextant_server::Lazy;
use sextant_tables::attributes;
use sextant_traceql::{
    Expr, Field, FieldExpr, Intrinsic, Literal, LogicalOp, Number, Query, SpansetExpr, Stage,
};
use sextant_traceql_eval::reader::{FoundTrace, SearchRequest, Trace};

use crate::{
    TraceApi,
    call::{self, Call, Error},
    conditions,
    lookup::{truncation_warning, warning},
    otlp::UNKNOWN_SERVICE,
    params::{Bounds, DAY, Params, limit},
    shared::with_own_ids,
};

pub fn routes() -> Router<TraceApi> {
    Router::new()
        .mount(routes::JAEGER_V3_SERVICES, services)
        .mount(routes::JAEGER_V3_OPERATIONS, operations)
        .mount(routes::JAEGER_V3_TRACES, traces)
        .mount(routes::JAEGER_V3_TRACE, trace)
        .mount(routes::JAEGER_V3_SUMMARIES, summaries)
}

struct Failure(Error);

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.class.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, Json(json!({"error": {"httpCode": status.as_u16(), "message": self.0.message}})))
            .into_response()
    }
}

type Reply<T = Response> = Result<T, Failure>;

fn object(key: &'static str, value: impl Serialize) -> impl Serialize {
    std::collections::BTreeMap::from([(key, value)])
}

fn respond(key: &'static str, value: impl Serialize) -> Reply {
    Ok(call::json(&object(key, value))?)
}

fn bounds(params: &Params, start: &[&str], end: &[&str]) -> call::Result<Bounds> {
    Bounds::new(params.time(params.spelling(start))?, params.time(params.spelling(end))?)
}

pub fn query(params: &Params) -> call::Result<Query> {
    if params.get("query.filter").is_some() {
        return Err(Error::invalid(
            "query.filter",
            "filter expressions are not supported; use query.attributes",
        ));
    }
    let names: [&[&str]; 5] = [
        &["query.serviceName", "query.service_name"],
        &["query.operationName", "query.operation_name"],
        &["query.durationMin", "query.duration_min"],
        &["query.durationMax", "query.duration_max"],
        &["query.attributes"],
    ];
    super::search(params, names.map(|names| params.spelling(names)))
}

fn request(params: &Params) -> call::Result<SearchRequest> {
    let depth = params.spelling(&["query.searchDepth", "query.search_depth", "query.num_traces"]);
    let (start, end) =
        (["query.startTimeMin", "query.start_time_min"], ["query.startTimeMax", "query.start_time_max"]);
    Ok(SearchRequest {
        query: query(params)?,
        range: bounds(params, &start, &end)?.or_last(DAY),
        limit: limit(depth, params.count(depth)?, 100)?,
        spans_per_spanset: 1,
    })
}

async fn services(call: Call, params: Params) -> Reply {
    respond("services", call.services(super::range(&params)?).await?)
}

async fn operations(call: Call, params: Params) -> Reply {
    respond("operations", super::find_operations(&call, &params, "internal").await?)
}

async fn trace(call: Call, Path(id): Path<String>, params: Params) -> Reply {
    let range = bounds(&params, &["startTime", "start_time"], &["endTime", "end_time"])?.or_all_time();
    spans_of(Vec::from_iter(call.trace(&id, range).await?), &params)
}

async fn traces(call: Call, params: Params) -> Reply {
    let SearchRequest { query, range, limit, .. } = request(&params)?;
    let (found, reason) = call.matching_traces(query, range, limit).await?;
    Ok((warning(reason), spans_of(found, &params)?).into_response())
}

fn spans_of(mut traces: Vec<Trace>, params: &Params) -> Reply {
    if traces.is_empty() {
        return Err(Error { message: "No traces found".to_owned(), ..Error::trace_not_found() }.into());
    }
    let raw = params.spelling(&["rawTraces", "raw_traces", "query.rawTraces", "query.raw_traces"]);
    if params.get(raw) != Some("true") {
        traces = traces.into_iter().map(with_own_ids).collect();
    }
    let groups = Lazy(|| traces.iter().flat_map(|trace| &trace.resource_spans));
    Ok((truncation_warning(&traces), respond("result", object("resourceSpans", groups))?).into_response())
}

async fn summaries(call: Call, params: Params) -> Reply {
    let mut request = request(&params)?;
    // `(search) && {} | by(nestedSetParent = 0)` counts the spans whose parent is missing, without fetching any.
    if let Expr::Search(pipeline) = &mut request.query.expr {
        let [lhs, rhs] =
            [SpansetExpr::Pipeline(pipeline.clone()), SpansetExpr::Filter(FieldExpr::TRUE)].map(Box::new);
        let is_orphan =
            conditions::equals(Field::Intrinsic(Intrinsic::NestedSetParent), Literal::Number(Number::Int(0)));
        pipeline.stages =
            vec![Stage::Spanset(SpansetExpr::Logical { op: LogicalOp::And, lhs, rhs }), Stage::By(is_orphan)];
    }
    let found = call.reader.search(&call.tenants, request).await?;
    let body = respond("summaries", Lazy(|| found.value.iter().map(summary)))?;
    Ok((warning(found.warning), body).into_response())
}

fn summary(trace: &FoundTrace) -> Value {
    fn shown(service: &str) -> &str {
        if service.is_empty() { UNKNOWN_SERVICE } else { service }
    }
    let (service, operation) =
        trace.root.as_ref().map_or(("", ""), |(service, name)| (shown(service), name.as_str()));
    let services = trace.services.iter().map(
        |(name, (spans, errors))| json!({"name": shown(name), "spanCount": spans, "errorSpanCount": errors}),
    );
    let is_orphan = attributes::Value::Bool(true).to_otlp();
    let orphans =
        trace.spansets.iter().find(|set| set.attributes.iter().any(|(_, value)| *value == is_orphan));
    json!({
        "traceId": hex::encode(trace.id),
        "rootServiceName": service,
        "rootOperationName": operation,
        "minStartTimeUnixNano": trace.start_ns.to_string(),
        "maxEndTimeUnixNano": trace.start_ns.saturating_add(trace.duration_ns).to_string(),
        "spanCount": trace.services.values().map(|counts| counts.0).sum::<u32>(),
        "errorSpanCount": trace.services.values().map(|counts| counts.1).sum::<u32>(),
        "orphanSpanCount": orphans.map_or(0, |set| set.matched),
        "services": Value::from_iter(services),
    })
}
