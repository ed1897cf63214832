//! The query routes of Zipkin's API, version 2.

mod model;

use axum::{
    Json, Router,
    extract::Path,
    response::{IntoResponse, Response},
};
use sextant_security::routes::{self, Mount};
use sextant_traceql::{Field, FieldExpr, Intrinsic, Query, Scope};
use sextant_traceql_eval::reader::{Dependency, Trace};

use crate::{
    TraceApi,
    call::{Call, Error, Result, json},
    conditions::{self, is_service, is_text, is_text_in_any_case},
    lookup::{distinct_ids, truncation_warning, warning},
    params::{Bounds, MICROSECOND, Params, limit, lookback_range},
};

const NAME: Field = Field::Intrinsic(Intrinsic::Name);

pub fn routes() -> Router<TraceApi> {
    Router::new()
        .mount(routes::ZIPKIN_SERVICES, services)
        .mount(routes::ZIPKIN_SPAN_NAMES, async |call, params| of_service(call, params, NAME).await)
        .mount(routes::ZIPKIN_REMOTE_SERVICES, async |call, params| {
            of_service(call, params, remote_service()).await
        })
        .mount(routes::ZIPKIN_TRACES, traces)
        .mount(routes::ZIPKIN_TRACE, trace)
        .mount(routes::ZIPKIN_TRACE_MANY, trace_many)
        .mount(routes::ZIPKIN_DEPENDENCIES, dependencies)
}

fn remote_service() -> Field {
    conditions::attribute(Scope::Span, model::REMOTE_SERVICE)
}

/// Zipkin lowers the case of names, so its users and links do not know their spelling.
fn in_service(name: &str) -> Result<FieldExpr> {
    Ok(conditions::any([
        is_service(name),
        is_text_in_any_case(conditions::service_name(), "serviceName", name)?,
    ]))
}

async fn services(call: Call, params: Params) -> Result<Json<Vec<String>>> {
    Ok(Json(call.services(lookback_range(&params)?).await?))
}

/// The values of a field in the spans of one service.
async fn of_service(call: Call, params: Params, field: Field) -> Result<Json<Vec<String>>> {
    let service = in_service(params.required("serviceName")?)?;
    Ok(Json(call.texts(field, Some(service), lookback_range(&params)?).await?))
}

fn trace_list(traces: &[Trace]) -> Response {
    (truncation_warning(traces), json(&traces.iter().map(model::spans).collect::<Vec<_>>())).into_response()
}

async fn trace(call: Call, Path(id): Path<String>) -> Result<Response> {
    let trace = call.trace(&id, Bounds::default().or_all_time()).await?.ok_or_else(Error::trace_not_found)?;
    Ok((truncation_warning([&trace]), json(&model::spans(&trace))).into_response())
}

async fn trace_many(call: Call, params: Params) -> Result<Response> {
    let ids = distinct_ids(params.required("traceIds")?.split(','))?;
    Ok(trace_list(&call.reader.lookup(&call.tenants, ids, Bounds::default().or_all_time()).await?))
}

async fn traces(call: Call, params: Params) -> Result<Response> {
    let limit = limit("limit", params.count("limit")?, 10)?;
    let (found, reason) = call.matching_traces(query(&params)?, lookback_range(&params)?, limit).await?;
    Ok((warning(reason), trace_list(&found)).into_response())
}

/// The search for traces in which each filter holds for some span of the service.
pub fn query(params: &Params) -> Result<Query> {
    let named = |parameter, field| {
        params
            .get(parameter)
            .filter(|name| *name != "all")
            .map(|name| is_text_in_any_case(field, parameter, name))
            .transpose()
    };
    let (min, max) =
        (params.in_unit("minDuration", MICROSECOND)?, params.in_unit("maxDuration", MICROSECOND)?);
    let mut filters = annotation_filters(params.get("annotationQuery").unwrap_or(""))?;
    filters.extend(named("spanName", NAME)?);
    filters.extend(named("remoteServiceName", remote_service())?);
    filters.extend(conditions::duration_within(Intrinsic::Duration, min, max)?);
    let service = params.get("serviceName").filter(|name| *name != "all").map(in_service).transpose()?;
    if filters.is_empty() {
        return Ok(conditions::search(service));
    }
    let of_service = |filter| conditions::all(service.iter().cloned().chain([filter]));
    Ok(conditions::search(filters.into_iter().map(of_service)))
}

/// Parses `http.method=GET and retried`. A bare word is an annotation or the name of a tag.
fn annotation_filters(text: &str) -> Result<Vec<FieldExpr>> {
    let terms = text.split(" and ").map(str::trim).filter(|term| !term.is_empty());
    let terms: Vec<_> = terms.map(|term| term.split_once('=').unwrap_or((term, ""))).collect();
    conditions::check_tags("annotationQuery", terms.iter().map(|(name, _)| name.trim()))?;
    let filter = |(name, text): (&str, &str)| match (name.trim(), text.trim()) {
        (word, "") => {
            let annotation = is_text(Field::Intrinsic(Intrinsic::EventName), word);
            let failed = (word == "error").then(conditions::has_error);
            conditions::any([conditions::has_tag(word), annotation].into_iter().chain(failed))
        }
        // The tag `error` shows the status message.
        (name @ "error", text) => {
            let message = is_text(Field::Intrinsic(Intrinsic::StatusMessage), text);
            conditions::any([
                conditions::tag(name, text),
                conditions::all([conditions::has_error(), message]),
            ])
        }
        (name, text) => conditions::tag(name, text),
    };
    Ok(terms.into_iter().map(filter).collect())
}

async fn dependencies(call: Call, params: Params) -> Result<Response> {
    let answer = call.reader.dependencies(&call.tenants, lookback_range(&params)?).await?;
    let link = |Dependency { parent, child, calls, errors }| serde_json::json!({"parent": parent, "child": child, "callCount": calls, "errorCount": errors});
    Ok((warning(answer.warning), Json(Vec::from_iter(answer.value.into_iter().map(link)))).into_response())
}
