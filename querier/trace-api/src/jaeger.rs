//! The HTTP API of Jaeger's query service.

mod model;
pub mod v3;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use axum::{
    Router,
    extract::Path,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde::Serialize;
use sextant_security::routes::{self, Mount};
use sextant_traceql::{Field, FieldExpr, Intrinsic, Query, Scope, SpanKind};
use sextant_traceql_eval::reader::{Answer, Dependency, TimeRange};

use crate::{
    TraceApi,
    call::{self, Call, Error},
    conditions::{self, is_service, is_text},
    lookup::{distinct_ids, warning},
    otlp::short_hex,
    params::{Bounds, DAY, MICROSECOND, Params, limit, lookback_range},
    shared::with_own_ids,
};

const NAME: Field = Field::Intrinsic(Intrinsic::Name);

pub fn routes() -> Router<TraceApi> {
    Router::new()
        .mount(routes::JAEGER_SERVICES, services)
        .mount(routes::JAEGER_OPERATION_NAMES, operation_names)
        .mount(routes::JAEGER_OPERATIONS, operations)
        .mount(routes::JAEGER_TRACES, traces)
        .mount(routes::JAEGER_TRACE, trace)
        .mount(routes::JAEGER_DEPENDENCIES, dependencies)
        .merge(v3::routes())
}

/// The wrapper of every response.
#[derive(Serialize)]
struct Envelope<T> {
    data: Option<Vec<T>>,
    total: usize,
    limit: usize,
    offset: usize,
    errors: Option<Vec<Problem>>,
}

#[derive(Serialize)]
struct Problem {
    code: u16,
    msg: String,
    #[serde(rename = "traceID", skip_serializing_if = "Option::is_none")]
    trace_id: Option<String>,
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self { code: error.class.http(), msg: error.message, trace_id: None }
    }
}

fn envelope<T: Serialize>(data: Option<Vec<T>>, errors: Vec<Problem>) -> Response {
    let (total, errors) = (data.as_ref().map_or(0, Vec::len), Some(errors).filter(|e| !e.is_empty()));
    call::json(&Envelope { data, total, limit: 0, offset: 0, errors })
        .unwrap_or_else(|error| Failure(error).into_response())
}

fn list<T: Serialize>(data: impl IntoIterator<Item = T>) -> Response {
    envelope(Some(data.into_iter().collect()), Vec::new())
}

/// An error that responds with an envelope.
struct Failure(Error);

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.class.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, envelope::<()>(None, vec![self.0.into()])).into_response()
    }
}

type Reply = Result<Response, Failure>;

fn bounds(params: &Params) -> call::Result<Bounds> {
    Bounds::new(params.timestamp("start", MICROSECOND)?, params.timestamp("end", MICROSECOND)?)
}

fn range(params: &Params) -> call::Result<TimeRange> {
    // Jaeger's UI and Grafana send `custom` together with a start.
    let lookback =
        if params.get("lookback") == Some("custom") { None } else { params.duration("lookback")? };
    Ok(bounds(params)?.or_last(lookback.unwrap_or(DAY)))
}

async fn services(call: Call, params: Params) -> Reply {
    Ok(list(call.services(range(&params)?).await?))
}

async fn operation_names(call: Call, Path(service): Path<String>, params: Params) -> Reply {
    Ok(list(call.texts(NAME, Some(is_service(&service)), range(&params)?).await?))
}

#[derive(Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
struct Operation {
    name: String,
    span_kind: String,
}

async fn operations(call: Call, params: Params) -> Reply {
    Ok(list(find_operations(&call, &params, "").await?))
}

/// `unspecified` is the kind to show for spans that have none.
async fn find_operations(
    call: &Call,
    params: &Params,
    unspecified: &str,
) -> call::Result<BTreeSet<Operation>> {
    let (service, range) = (is_service(params.required("service")?), range(params)?);
    let kinds = match params.get(params.spelling(&["spanKind", "span_kind"])) {
        Some(kind) if kind == unspecified => vec![kind.to_owned(), SpanKind::Unspecified.as_str().to_owned()],
        Some(kind) if SpanKind::from_name(kind).is_some() => vec![kind.to_owned()],
        Some(_) => {
            return Err(Error::invalid(
                "spanKind",
                "expected internal, server, client, producer or consumer",
            ));
        }
        None => call.texts(Field::Intrinsic(Intrinsic::Kind), Some(service.clone()), range.clone()).await?,
    };
    let mut operations = BTreeSet::new();
    for kind in kinds {
        let Some(is_kind) = conditions::intrinsic_is(Intrinsic::Kind, &kind) else { continue };
        let names =
            call.texts(NAME, Some(conditions::all([service.clone(), is_kind])), range.clone()).await?;
        let shown = if kind == SpanKind::Unspecified.as_str() { unspecified } else { &kind };
        operations.extend(names.into_iter().map(|name| Operation { name, span_kind: shown.to_owned() }));
    }
    Ok(operations)
}

async fn trace(call: Call, Path(id): Path<String>, params: Params) -> Reply {
    let trace = call
        .trace(&id, bounds(&params)?.or_all_time())
        .await?
        .map(with_own_ids)
        .ok_or_else(Error::trace_not_found)?;
    Ok(list([model::Trace(&trace)]))
}

async fn traces(call: Call, params: Params) -> Reply {
    let ids = distinct_ids(params.all("traceID"))?;
    if ids.is_empty() {
        let limit = limit("limit", params.count("limit")?, 100)?;
        let (found, reason) = call.matching_traces(query(&params)?, range(&params)?, limit).await?;
        let found = Vec::from_iter(found.into_iter().map(with_own_ids));
        return Ok((warning(reason), list(found.iter().map(model::Trace))).into_response());
    }
    let found = call.reader.lookup(&call.tenants, ids.clone(), bounds(&params)?.or_all_time()).await?;
    let found = Vec::from_iter(found.into_iter().map(with_own_ids));
    let present: HashSet<_> = found.iter().map(|trace| trace.id).collect();
    let missing = (ids.iter().filter(|id| !present.contains(*id)))
        .map(|id| Problem { trace_id: Some(short_hex(id)), ..Error::trace_not_found().into() });
    Ok(envelope(Some(found.iter().map(model::Trace).collect()), missing.collect()))
}

pub fn query(params: &Params) -> call::Result<Query> {
    params.required("service")?;
    search(params, ["service", "operation", "minDuration", "maxDuration", "tags"])
}

/// The search for traces in which one span passes the filters in these parameters.
fn search(params: &Params, [service, operation, min, max, tags]: [&str; 5]) -> call::Result<Query> {
    let mut filters = Vec::from_iter(params.get(service).map(is_service));
    filters.extend(params.get(operation).map(|name| is_text(NAME, name)));
    filters.extend(conditions::duration_within(
        Intrinsic::Duration,
        params.duration(min)?,
        params.duration(max)?,
    )?);
    let with = |tag: Option<FieldExpr>| conditions::all(filters.iter().cloned().chain(tag));
    // Within one condition, all tags would have to be fields of the same log.
    let mut tags = tag_filters(params, tags)?.into_iter();
    let first = conditions::search([with(tags.next())]);
    Ok(tags.fold(first, |query, tag| conditions::restricted(query, Some(with(Some(tag))))))
}

fn tag_filters(params: &Params, parameter: &str) -> call::Result<Vec<FieldExpr>> {
    use serde_json::Value;
    let mut tags = Vec::new();
    for pair in params.all("tag") {
        let (name, text) = pair.split_once(':').ok_or_else(|| Error::invalid("tag", "expected key:value"))?;
        tags.push((name.to_owned(), text.to_owned()));
    }
    for json in params.all(parameter) {
        let object: BTreeMap<String, Value> = serde_json::from_str(json)
            .map_err(|e| Error::invalid(parameter, format!("expected a JSON object: {e}")))?;
        for (name, value) in object {
            let text = match value {
                Value::String(text) => text,
                Value::Bool(_) | Value::Number(_) => value.to_string(),
                _ => {
                    return Err(Error::invalid(
                        parameter,
                        format!("the value of \"{name:.64}\" is not a scalar"),
                    ));
                }
            };
            tags.push((name, text));
        }
    }
    conditions::check_tags(parameter, tags.iter().map(|(name, _)| name.as_str()))?;
    // Jaeger also searches the scope's attributes and the fields of a span's logs.
    let filter = |(name, text): &(String, String)| {
        let [in_scope, in_event] = [Scope::Instrumentation, Scope::Event]
            .map(|scope| conditions::shows(conditions::attribute(scope, name), text));
        let event_name = (name == "event").then(|| is_text(Field::Intrinsic(Intrinsic::EventName), text));
        conditions::any([conditions::tag(name, text), in_scope, in_event].into_iter().chain(event_name))
    };
    Ok(tags.iter().map(filter).collect())
}

async fn dependencies(call: Call, params: Params) -> Reply {
    let Answer { value: mut links, warning: reason, .. } =
        call.reader.dependencies(&call.tenants, lookback_range(&params)?).await?;
    if let Some(service) = params.get("service") {
        links.retain(|link| link.parent == service || link.child == service);
    }
    let link = |link: Dependency| serde_json::json!({"parent": link.parent, "child": link.child, "callCount": link.calls});
    Ok((warning(reason), list(links.into_iter().map(link))).into_response())
}
