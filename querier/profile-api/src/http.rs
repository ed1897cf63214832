//! The routes below `/pyroscope`.

mod flamebearer;
mod timeline;

use std::ops::RangeInclusive;

use axum::{
    Json, Router,
    extract::FromRequestParts,
    http::{header, request::Parts},
    response::{IntoResponse, Response},
};
use sextant_model::ErrorClass;
use sextant_profile_eval::ProfileQuery;
use sextant_profiles::pprof;
use sextant_security::routes::{self, Mount};
use sextant_server::{
    BadParameter, Params,
    params::now_ns,
    plain_error,
    tenants::{TENANT_HEADER, with_gaps},
};

use self::flamebearer::Flamebearer;
use crate::{
    ProfileApi,
    call::{Call, Error, Result, blocking, hex_ids},
    export,
    flame::{Flame, NODES_DEFAULT, NODES_MAX, node_limit},
    mean::Selection,
    selector::{NAME, PROFILE_TYPE, ProfileType},
    series::Aggregation,
    time::{self, SECOND},
};

const RANGE_DEFAULT: i64 = 3600 * SECOND;

pub fn routes() -> Router<ProfileApi> {
    Router::new()
        .mount(routes::PYROSCOPE_RENDER, render)
        .mount(routes::PYROSCOPE_RENDER_DIFF, render_diff)
        .mount(routes::PYROSCOPE_LABELS, labels)
        .mount(routes::PYROSCOPE_LABEL_VALUES, label_values)
}

/// An error that is sent as a line of text.
struct Failure(Error);

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        plain_error(self.0.class, &self.0.message)
    }
}

struct Request {
    call: Call,
    params: Params,
    now_ns: i64,
}

impl FromRequestParts<ProfileApi> for Request {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, api: &ProfileApi) -> Result<Self, Failure> {
        let header = parts.headers.get(TENANT_HEADER).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let tenants =
            (api.tenants)(header.as_deref()).map_err(|e| Error::new(ErrorClass::Unauthenticated, e))?;
        let tenants = with_gaps(tenants, &parts.extensions);
        // `Params` would skip a pair with a bare semicolon, which a label value may hold.
        let query = parts.uri.query().unwrap_or("").replace(';', "%3B");
        Ok(Self { call: Call::new(api, tenants), params: Params::parse(Some(&query), b""), now_ns: now_ns() })
    }
}

impl Request {
    fn get(&self, name: &str) -> Option<&str> {
        self.params.get(name).filter(|value| !value.is_empty())
    }

    fn time(&self, name: &str) -> Result<Option<i64>> {
        let invalid = || BadParameter::invalid(name, "expected now, now-1h, a Unix time or RFC 3339").into();
        self.get(name).map(|text| time::parse(text, self.now_ns).ok_or_else(invalid)).transpose()
    }

    /// By default, the hour before `until`, which is now.
    fn range(&self, from: &str, until: &str) -> Result<RangeInclusive<i64>> {
        let until = self.time(until)?.unwrap_or(self.now_ns);
        time::range(self.time(from)?.unwrap_or(until.saturating_sub(RANGE_DEFAULT)), until)
    }

    /// The selection by the parameters of these names.
    fn selection(&self, query: &str, from: &str, until: &str) -> Result<Selection> {
        let text = self.get(query).ok_or_else(|| BadParameter::invalid(query, "it is required"))?;
        let selection = self.call.select_type("", text, self.range(from, until)?)?;
        let aggregation = match self.get("aggregation") {
            None => selection.aggregation,
            Some("sum") => Aggregation::Sum,
            Some("avg" | "average") => Aggregation::Average,
            Some(_) => return Err(BadParameter::invalid("aggregation", "expected sum or avg").into()),
        };
        Ok(Selection { aggregation, ..selection })
    }

    /// For labels, a missing bound is none.
    fn label_query(&self) -> Result<ProfileQuery> {
        let range = time::range(self.time("from")?.unwrap_or(0), self.time("until")?.unwrap_or(i64::MAX))?;
        self.call.select(self.get("query").as_slice(), range)
    }

    fn node_limit(&self, default: usize) -> Result<usize> {
        let number = |name| self.params.number(name, "maxNodes must be an integer");
        Ok(node_limit(number("maxNodes")?.or(number("max-nodes")?), default))
    }
}

async fn render(request: Request) -> Result<Response, Failure> {
    let Request { call, params, .. } = &request;
    let mut selection = request.selection("query", "from", "until")?;
    selection.query.span_ids = hex_ids("span", &params.all("spanId"))?;
    selection.query.trace_ids = hex_ids("trace", &params.all("traceId"))?;
    let Selection { kind, query, aggregation } = selection.clone();
    match request.get("format").unwrap_or("json") {
        "json" => {
            let limit = request.node_limit(NODES_DEFAULT)?;
            let merged = selection.combine(call, false).await?;
            let graph = blocking(move || Ok(Flame::of([&merged], limit)?.levels())).await?;
            let mut response = Flamebearer::new(&kind, graph);
            response.timeline = Some(timeline::total(call, query.clone(), aggregation).await?);
            if let Some(label) = request.get("groupBy") {
                response.groups = Some(timeline::by_label(call, query, aggregation, label).await?);
            }
            Ok(Json(response).into_response())
        }
        "pprof" => {
            let (limit, name) = (request.node_limit(NODES_MAX)?, file_name(&kind, &query));
            let merged = selection.combine(call, true).await?;
            let file = blocking(move || export::pprof(kind, &merged, limit, pprof::encode)).await?;
            let attachment = format!("attachment; filename=\"{name}.pb.gz\"");
            let headers = [
                (header::CONTENT_TYPE, "application/octet-stream"),
                (header::CONTENT_DISPOSITION, &attachment),
            ];
            Ok((headers, file).into_response())
        }
        "collapsed" | "folded" => {
            let limit = request.node_limit(NODES_MAX)?;
            let merged = selection.combine(call, false).await?;
            let text = blocking(move || export::folded(&merged, limit)).await?;
            Ok(([(header::X_CONTENT_TYPE_OPTIONS, "nosniff")], text).into_response())
        }
        _ => Err(BadParameter::invalid("format", "expected json, pprof or collapsed").into()),
    }
}

/// Such as `shop-process_cpu-cpu`. It holds no character that a header or a shell would interpret.
fn file_name(kind: &ProfileType, query: &ProfileQuery) -> String {
    let service = query.selectors.iter().flatten().find(|m| m.name == "service_name" && !m.is_negative());
    let parts = service.map(|m| &m.value).into_iter().chain([&kind.name, &kind.sample.name]);
    let safe = |part: &String| -> String {
        let is_safe = |at, c: char| c.is_ascii_alphanumeric() || c == '-' && at > 0;
        part.chars().take(64).enumerate().map(|(at, c)| if is_safe(at, c) { c } else { '_' }).collect()
    };
    parts.filter(|part| !part.is_empty()).map(safe).collect::<Vec<_>>().join("-")
}

async fn render_diff(request: Request) -> Result<Json<Flamebearer>, Failure> {
    if request.get("format").is_some_and(|format| format != "json") {
        return Err(BadParameter::invalid("format", "a diff is only available as json").into());
    }
    let left = request.selection("leftQuery", "leftFrom", "leftUntil")?;
    let right = request.selection("rightQuery", "rightFrom", "rightUntil")?;
    let (kind, limit) = (left.kind.clone(), request.node_limit(NODES_DEFAULT)?);
    Ok(Json(Flamebearer::new(&kind, request.call.diff(left, right, limit).await?)))
}

async fn labels(request: Request) -> Result<Json<Vec<String>>, Failure> {
    Ok(Json(request.call.label_names(request.label_query()?).await?))
}

async fn label_values(request: Request) -> Result<Json<Vec<String>>, Failure> {
    let name = match request.get("label") {
        None => return Err(BadParameter::invalid("label", "it is required").into()),
        // The names that `render` accepts.
        Some(NAME) => PROFILE_TYPE,
        Some(name) => name,
    };
    Ok(Json(request.call.label_values(request.label_query()?, name).await?))
}
