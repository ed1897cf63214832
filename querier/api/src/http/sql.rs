//! `POST /api/v1/sql`: a statement in, rows out as JSON, CSV or Arrow IPC.
//!
//! The statement is the body itself, `{"query": "…", "format": "…"}`, or a form's `query`. The response format is taken
//! from `format` (`json`, `csv`, `arrow`), then from `Accept`. The default is JSON: an array with one object per row.

mod encode;

use arrow_schema::{ArrowError, SchemaRef};
use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::{RawQuery, State},
    http::{HeaderMap, HeaderValue, header},
    response::Response,
};
use futures::{StreamExt, stream};
use serde::Deserialize;
use sextant_model::Gaps;
use sextant_promql_eval::MemoryCharge;
use sextant_querier_engine::{Querier, QueryError, memory::holding, sql::SqlStream};
use sextant_security::{
    Identity, audit,
    routes::{self, Mount},
};

use self::encode::Encoder;
use super::{
    Tenants,
    answers::{ApiError, yielding_body},
};
use crate::{dialect, partial};

/// The route.
pub fn routes(querier: Querier) -> Router {
    Router::new().mount(routes::SQL, answer).with_state(querier)
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameters {
    #[serde(alias = "sql", alias = "q")]
    query: Option<String>,
    format: Option<String>,
    dialect: Option<String>,
    escape_formulas: Option<bool>,
    partial_response: Option<bool>,
}

const QUERY_NAMES: [&str; 3] = ["query", "sql", "q"];

impl Parameters {
    fn from_form(form: &[u8]) -> Result<Self, ApiError> {
        let mut found = Self::default();
        for (name, value) in form_urlencoded::parse(form) {
            let invalid = |reason| ApiError::bad_data(format!("invalid parameter {name:?}: {reason}"));
            let is_repeated = match &*name {
                name if QUERY_NAMES.contains(&name) => found.query.replace(value.into_owned()).is_some(),
                "format" => found.format.replace(value.into_owned()).is_some(),
                "dialect" => found.dialect.replace(value.into_owned()).is_some(),
                "escape_formulas" => found
                    .escape_formulas
                    .replace(value.parse().map_err(|_| invalid("expected true or false"))?)
                    .is_some(),
                partial::PARAMETER => found.partial_response.replace(partial::flag(&value)?).is_some(),
                _ => {
                    return Err(invalid(
                        "the parameters are query, format, dialect, escape_formulas and partial_response",
                    ));
                }
            };
            if is_repeated {
                return Err(invalid("it is given more than once"));
            }
        }
        Ok(found)
    }

    /// Combines the URL and the body, which takes precedence.
    fn of(query: Option<&str>, headers: &HeaderMap, body: &[u8]) -> Result<Self, ApiError> {
        let content_type = headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or("");
        let text = std::str::from_utf8(body).map_err(|_| ApiError::bad_data("the body is not UTF-8"))?.trim();
        let url = Self::from_form(query.unwrap_or("").as_bytes())?;
        // curl sends any body as a form, so a form is recognized by its statement.
        let has_query =
            |pair: &str| pair.split_once('=').is_some_and(|(name, _)| QUERY_NAMES.contains(&name));
        let body = if text.is_empty() {
            Self::default()
        } else if content_type.starts_with("application/json") || text.starts_with('{') {
            serde_json::from_str(text).map_err(|e| ApiError::bad_data(format!("invalid JSON body: {e}")))?
        } else if content_type.starts_with("application/x-www-form-urlencoded")
            && text.split('&').any(has_query)
        {
            Self::from_form(text.as_bytes())?
        } else {
            Self { query: Some(text.to_owned()), ..Self::default() }
        };
        if body.query.is_some() && url.query.is_some() {
            return Err(ApiError::bad_data("there is a statement in both the URL and the body"));
        }
        Ok(Self {
            query: body.query.or(url.query),
            format: body.format.or(url.format),
            dialect: body.dialect.or(url.dialect),
            escape_formulas: body.escape_formulas.or(url.escape_formulas),
            partial_response: body.partial_response.or(url.partial_response),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Csv,
    Arrow,
}

impl Format {
    fn from_name(name: &str) -> Result<Self, ApiError> {
        match name {
            "json" => Ok(Self::Json),
            "csv" => Ok(Self::Csv),
            "arrow" => Ok(Self::Arrow),
            other => Err(ApiError::bad_data(format!(
                "invalid parameter \"format\": {other:?} is not json, csv or arrow"
            ))),
        }
    }

    fn from_accept(headers: &HeaderMap) -> Self {
        let accept = headers.get(header::ACCEPT).and_then(|v| v.to_str().ok()).unwrap_or("");
        let mut kinds =
            accept.split(',').filter_map(|part| match part.split(';').next().unwrap_or("").trim() {
                "text/csv" => Some(Self::Csv),
                "application/vnd.apache.arrow.stream" | "application/vnd.apache.arrow.file" => {
                    Some(Self::Arrow)
                }
                "application/json" => Some(Self::Json),
                _ => None,
            });
        kinds.next().unwrap_or(Self::Json)
    }

    fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Csv => "text/csv; charset=utf-8; header=present",
            Self::Arrow => "application/vnd.apache.arrow.stream",
        }
    }
}

async fn answer(
    State(querier): State<Querier>,
    Extension(Tenants(tenants)): Extension<Tenants>,
    identity: Option<Extension<Identity>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, ApiError> {
    // Checked before the text is copied. Percent-encoding triples it.
    sextant_querier_engine::sql::guard::text::check_length(body.len() / 3).map_err(QueryError::from)?;
    let parameters = Parameters::of(query.as_deref(), &headers, &body)?;
    let Some(sql) = parameters.query.filter(|sql| !sql.trim().is_empty()) else {
        return Err(ApiError::bad_data("no statement: send it as the body, or as \"query\""));
    };
    let format =
        parameters.format.map_or(Ok(Format::from_accept(&headers)), |name| Format::from_name(&name))?;
    audit::note_parameter("query", &sql);
    let tenants = identity.map(|identity| identity.with_admin(&tenants)).unwrap_or(tenants);
    let is_partial = parameters.partial_response.map_or_else(|| partial::is_requested(&headers), Ok)?;
    let tenants = if is_partial { Gaps::allow(&tenants) } else { tenants };
    dialect::check(parameters.dialect.as_deref(), &headers)?;
    let mut stream = querier.sql_stream(&tenants, &sql);
    let (schema, is_complete) = stream.start().await?;
    let warnings = crate::warnings::headers(&stream.warnings());
    let mut first = Vec::new();
    let encoder = Encoder::new(format, parameters.escape_formulas.unwrap_or(true), &schema, &mut first);
    let mut writer = Writer { stream, encoder: encoder.map_err(unencodable)?, _charge: None };
    // A small result is encoded whole, a large one as far as needed to know that its types can be encoded.
    let mut has_more = writer.write(&mut first).await?;
    while has_more && is_complete {
        has_more = writer.write(&mut first).await?;
    }
    let mut response = if has_more {
        Response::new(writer.into_body(first))
    } else {
        let charge = querier.query_memory(&tenants).reserve(first.len()).map_err(QueryError::from)?;
        holding(Response::new(Body::from(first)), charge)
    };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
    response.headers_mut().extend(partial::marks(Gaps::of(&tenants)));
    response.headers_mut().extend(warnings);
    Ok(response)
}

fn unencodable(error: ArrowError) -> QueryError {
    QueryError::Execution(format!("cannot encode the result in this format: {error}"))
}

struct Writer {
    stream: SqlStream<SchemaRef>,
    encoder: Encoder,
    /// The memory of the chunk that is being sent.
    _charge: Option<MemoryCharge>,
}

impl Writer {
    /// Appends the next rows, or the end of the result and returns false.
    async fn write(&mut self, out: &mut Vec<u8>) -> Result<bool, QueryError> {
        self._charge = None;
        let Some(rows) = self.stream.rows().await? else {
            return self.encoder.finish(out).map(|()| false).map_err(unencodable);
        };
        self._charge = Some(rows.charge);
        self.encoder.write(&rows.batch, out).map(|()| true).map_err(unencodable)
    }

    /// The status is sent already, so an error is written into the body and then aborts the transfer.
    fn into_body(self, first: Vec<u8>) -> Body {
        let rest = stream::unfold(Some(Ok(self)), |state: Option<Result<Self, QueryError>>| async move {
            let mut writer = match state? {
                Ok(writer) => writer,
                Err(error) => {
                    tracing::warn!(%error, "a SQL query failed after its first rows were sent");
                    // The server discards what it has not flushed when the body fails.
                    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                    return Some((Err(error), None));
                }
            };
            let mut chunk = Vec::new();
            Some(match writer.write(&mut chunk).await {
                Ok(has_more) => (Ok(chunk), has_more.then_some(Ok(writer))),
                Err(error) => (Ok(writer.encoder.failure(&error.to_string())), Some(Err(error))),
            })
        });
        yielding_body(stream::iter([Ok(first)]).chain(rest))
    }
}
