//! The part of Elasticsearch's API that log shippers use: bulk requests, single documents and set-up calls.

mod action;
mod bulk;
mod probes;

use bytes::Bytes;
use http::{HeaderMap, Method};
use percent_encoding::percent_decode_str;
use serde_json::json;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;

use super::{Intake, LogAnswer, fuzz::fuzz_intake, options::Options, send::Sent, text::decoded};
use crate::{Caller, Distributor};
use action::{Action, check_parameter};
use bulk::Reader;

/// The write target named by a URL path.
#[derive(Clone, Copy)]
struct Target<'p> {
    index: &'p str,
    /// `None` for a bulk request; empty for one document without an id.
    id: Option<&'p str>,
}

impl<'p> Target<'p> {
    fn of(path: &[&'p str]) -> Option<Self> {
        let is_name = |name: &str| !name.starts_with('_');
        // rsyslog still sends mapping types.
        let is_type = |name: &str| name == "_doc" || is_name(name);
        let (index, id) = match *path {
            ["_bulk"] => ("", None),
            [index, "_bulk"] => (index, None),
            [index, kind, "_bulk"] if is_type(kind) => (index, None),
            [index, kind] if is_type(kind) => (index, Some("")),
            // Ids may begin with an underscore, but these are operations.
            [_, _, "_search" | "_count" | "_mapping" | "_mget" | "_delete_by_query" | "_update_by_query"] => {
                return None;
            }
            [index, "_doc" | "_create", id] => (index, Some(id)),
            [index, kind, id] | [index, kind, id, "_create"] if is_type(kind) && is_name(id) => {
                (index, Some(id))
            }
            _ => return None,
        };
        is_name(index).then_some(Self { index, id })
    }
}

impl Distributor {
    /// Handles an Elasticsearch API request. `path` is relative to the mount point, and `query` is the URL's query
    /// string. The parameters of [`Distributor::jsonline`] apply here too.
    pub async fn elasticsearch(
        &self,
        caller: Caller<'_>,
        method: &Method,
        path: &str,
        query: &str,
        headers: &HeaderMap,
        body: Bytes,
    ) -> LogAnswer {
        let segments = path.split('/').filter(|s| !s.is_empty());
        let segments: Vec<_> = segments.map(|s| percent_decode_str(s).decode_utf8_lossy()).collect();
        let segments: Vec<&str> = segments.iter().map(|s| &**s).collect();
        let mut answer = match Target::of(&segments) {
            Some(target) if *method == Method::POST || *method == Method::PUT => self
                .write_documents(caller, target, query, headers, &body)
                .await
                .unwrap_or_else(|e| failed(&e)),
            _ => probes::answer(method, &segments),
        };
        // Clients reject a server without this header.
        answer.headers.push(("X-Elastic-Product", "Elasticsearch".to_owned()));
        answer
    }

    async fn write_documents(
        &self,
        caller: Caller<'_>,
        target: Target<'_>,
        query: &str,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Result<LogAnswer, WriteError> {
        let tenant = caller.tenant;
        self.usage().received(tenant, body.len());
        let decode = |intake: &mut Intake| {
            let ignores_pipelines = query.split('&').any(|p| p == "ignore_pipelines=true");
            let options = Options::parse(query, headers, |n, v| check_parameter(n, v, ignores_pipelines))?;
            let raw = intake.decompress(headers, body)?;
            let (index, id) = (target.index.as_bytes(), target.id.unwrap_or_default().as_bytes());
            intake.identify(&[b"elasticsearch", index, id, &options.hash.to_le_bytes(), &raw]);
            let text = intake.body_text(&raw)?;
            let Some(id) = target.id else {
                return Reader::new(intake, &options).bulk(&text, target.index, ignores_pipelines);
            };
            let id = if id.is_empty() { &format!("{:016x}", intake.identity.arrival_id()) } else { id };
            let action = Action::new("index", target.index, id)
                .map_err(|e| WriteError::new(ErrorClass::BadRequest, e))?;
            Reader::new(intake, &options).single(&text, action)
        };
        let (sent, intake, items) = self.ingest_lines(caller, decode).await?;
        if target.id.is_some() {
            return Ok(LogAnswer::json(201, items.single_response(&sent, &intake.limits)?));
        }
        let took_ms = self.now_ms().saturating_sub(intake.header.now_ms).max(0);
        Ok(LogAnswer::json(200, items.bulk_response(&sent, &intake.limits, took_ms)))
    }
}

fn failed(e: &WriteError) -> LogAnswer {
    let (error, status) = (probes::error(error_type(e.class), &e.reason), e.class.http());
    LogAnswer::json(status, json!({"error": error, "status": status}).to_string())
        .retry_after(e.retry_after_s)
}

/// Elasticsearch's error type for a class. Clients check the status first.
fn error_type(class: ErrorClass) -> &'static str {
    match class {
        ErrorClass::TooManyRequests => "es_rejected_execution_exception",
        ErrorClass::Unavailable | ErrorClass::Internal | ErrorClass::Timeout => {
            "unavailable_shards_exception"
        }
        ErrorClass::TooLarge => "content_too_long_exception",
        _ => "illegal_argument_exception",
    }
}

/// Fuzz target: decodes arbitrary bytes as a bulk request and checks that the batches parse.
#[doc(hidden)]
pub fn fuzz_elasticsearch_bulk(data: &[u8]) {
    let text = decoded(data);
    let options = Options::default();
    fuzz_intake(|intake| {
        if let Ok(items) = Reader::new(intake, &options).bulk(&text, "logs", false) {
            let answer = items.bulk_response(&Sent::default(), &intake.limits, 0);
            let answer = serde_json::from_str::<serde_json::Value>(&answer);
            assert!(
                answer.is_ok_and(|a| a["items"].as_array().is_some_and(|i| i.len() == items.actions.len()))
            );
        }
    });
}
