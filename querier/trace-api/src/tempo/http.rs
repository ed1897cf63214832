//! Tempo's HTTP routes.

use std::{borrow::Cow, convert::Infallible};

use axum::{
    Json, Router,
    extract::{FromRequestParts, Path},
    http::{header, request::Parts},
    response::{IntoResponse, Response},
};
use percent_encoding::percent_decode_str;
use sextant_security::routes::{self, Mount};
use sextant_server::not_found;

use super::{
    json::ToJson,
    logfmt,
    metrics::Metrics,
    search::Search,
    tags::Lookup,
    trace::{Batches, TraceById},
};
use crate::{
    TraceApi,
    call::{Call, Error, Result},
    lookup::{truncation_warning, warning},
    params::{Bounds, Params},
    shared::with_own_ids,
};

pub fn routes() -> Router<TraceApi> {
    Router::new()
        .mount(routes::TEMPO_ECHO, async |_: Call| "echo")
        .mount(routes::TEMPO_BUILD_INFO, build_info)
        .mount(routes::TEMPO_TRACE, trace)
        .mount(routes::TEMPO_TRACE_V2, trace_v2)
        .mount(routes::TEMPO_SEARCH, search)
        .mount(routes::TEMPO_TAGS, tags)
        .mount(routes::TEMPO_TAGS_V2, tags_v2)
        // A tag may contain slashes.
        .mount(routes::TEMPO_TAG_VALUES, tag_values)
        .mount(routes::TEMPO_TAG_VALUES_V2, tag_values_v2)
        .mount(routes::TEMPO_QUERY_RANGE, query_range)
        .mount(routes::TEMPO_QUERY, query_instant)
}

/// The response format that `Accept` asks for.
enum Format {
    Json,
    Protobuf,
}

impl<S: Sync> FromRequestParts<S> for Format {
    type Rejection = Infallible;

    /// The first of the known types wins.
    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let lists = parts.headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let known = lists.flat_map(|list| list.split([',', ';'])).find_map(|item| match item.trim() {
            "application/json" => Some(Self::Json),
            "application/protobuf" | "application/x-protobuf" => Some(Self::Protobuf),
            _ => None,
        });
        Ok(known.unwrap_or(Self::Json))
    }
}

impl Format {
    fn respond(self, message: impl prost::Message + ToJson) -> Response {
        let (content_type, body) = match self {
            Self::Protobuf => ("application/protobuf", message.encode_to_vec()),
            Self::Json => {
                let mut text = String::new();
                message.write(&mut text);
                ("application/json", text.into_bytes())
            }
        };
        ([(header::CONTENT_TYPE, content_type), (header::VARY, "accept")], body).into_response()
    }
}

fn bounds(params: &Params) -> Result<Bounds> {
    Bounds::new(params.time("start")?, params.time("end")?)
}

async fn build_info(_: Call) -> impl IntoResponse {
    Json(serde_json::json!({
        "version": env!("CARGO_PKG_VERSION"), "revision": "", "branch": "", "buildUser": "", "buildDate": "", "goVersion": "",
    }))
}

async fn trace(call: Call, format: Format, Path(id): Path<String>, params: Params) -> Result<Response> {
    let trace = call.trace(&id, bounds(&params)?.or_all_time()).await?.ok_or_else(Error::trace_not_found)?;
    let warning = truncation_warning([&trace]);
    Ok((warning, format.respond(Batches { batches: with_own_ids(trace).resource_spans })).into_response())
}

async fn trace_v2(call: Call, format: Format, Path(id): Path<String>, params: Params) -> Result<Response> {
    let trace = call.trace(&id, bounds(&params)?.or_all_time()).await?.map(with_own_ids);
    Ok(format.respond(TraceById::new(trace, &call.tenants)))
}

async fn search(call: Call, format: Format, params: Params) -> Result<Response> {
    let search = Search {
        query: params.get("q"),
        tags: logfmt::parse(params.get("tags").unwrap_or("")).map_err(|e| Error::invalid("tags", e))?,
        min_duration: params.duration("minDuration")?,
        max_duration: params.duration("maxDuration")?,
        limit: params.count("limit")?,
        spans_per_spanset: params.count("spss")?,
        bounds: bounds(&params)?,
    };
    let (found, reason) = search.run(&call).await?;
    Ok((warning(reason), format.respond(found)).into_response())
}

fn lookup(params: &Params) -> Result<Lookup<'_>> {
    let limit = params.count("limit")?.unwrap_or(0);
    Ok(Lookup { query: params.get("q").unwrap_or(""), bounds: bounds(params)?, limit })
}

async fn tags(call: Call, format: Format, params: Params) -> Result<Response> {
    Ok(format.respond(lookup(&params)?.names(&call, params.get("scope").unwrap_or("")).await?))
}

async fn tags_v2(call: Call, format: Format, params: Params) -> Result<Response> {
    Ok(format.respond(lookup(&params)?.names_by_scope(&call, params.get("scope").unwrap_or("")).await?))
}

/// The tag in a decoded `{tag}/values`. Grafana encodes it twice.
fn tag_of(path: &str) -> Option<Cow<'_, str>> {
    let tag = path.strip_suffix("/values")?;
    Some(percent_decode_str(tag).decode_utf8().unwrap_or(tag.into()))
}

async fn tag_values(
    call: Call,
    format: Format,
    Path(path): Path<String>,
    params: Params,
) -> Result<Response> {
    let Some(tag) = tag_of(&path) else { return Ok(not_found().await) };
    Ok(format.respond(lookup(&params)?.values(&call, &tag).await?))
}

async fn tag_values_v2(
    call: Call,
    format: Format,
    Path(path): Path<String>,
    params: Params,
) -> Result<Response> {
    let Some(tag) = tag_of(&path) else { return Ok(not_found().await) };
    Ok(format.respond(lookup(&params)?.typed_values(&call, &tag).await?))
}

fn metrics(params: &Params) -> Result<Metrics<'_>> {
    Ok(Metrics {
        query: params.get("query").map_or_else(|| params.required("q"), Ok)?,
        bounds: bounds(params)?,
        since: params.duration_or_seconds("since")?,
        max_series: params.count("maxSeries")?.unwrap_or(0),
    })
}

async fn query_range(call: Call, format: Format, params: Params) -> Result<Response> {
    let (step, exemplars) = (params.duration_or_seconds("step")?, params.count("exemplars")?);
    Ok(format.respond(metrics(&params)?.over_range(&call, step, exemplars).await?))
}

async fn query_instant(call: Call, format: Format, params: Params) -> Result<Response> {
    Ok(format.respond(metrics(&params)?.instant(&call).await?))
}
