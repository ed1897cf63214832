//! Loki's push API (`/loki/api/v1/push`) in protobuf and JSON, independent of the HTTP server.

mod json;
pub(super) mod labels;
mod protobuf;

use bytes::Bytes;
use hashbrown::HashMap;
use http::{HeaderMap, header};
use sextant_compile_once::compile_once;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use xxhash_rust::xxh3::xxh3_64;

use super::{Intake, LogAnswer, Pair, canonical_labels, fuzz::fuzz_intake};
use crate::{
    Caller, Distributor, RequestError,
    body::{EVERY_ENCODING, Encoding, text_of},
    workspace::Workspace,
};

/// The maximum number of streams per request, and the memory that each takes before its lines are decoded.
const STREAMS_MAX: usize = 1 << 20;
const STREAM_BYTES: usize = 160;

impl Distributor {
    /// Stores a push. Responds with 204 if everything is stored, 400 with the reasons if some lines were rejected and
    /// the rest stored.
    ///
    /// The body is JSON if the content type says so, otherwise protobuf. Protobuf is snappy-compressed unless the
    /// content encoding says otherwise.
    #[compile_once]
    pub async fn loki_push(&self, caller: Caller<'_>, headers: &HeaderMap, body: Bytes) -> LogAnswer {
        let tenant = caller.tenant;
        self.usage().received(tenant, body.len());
        let decode = |intake: &mut Intake| {
            let mut workspace = self.take_workspace();
            let read = read(headers, &body, &mut workspace, intake);
            self.give_workspace(workspace);
            read
        };
        match self.ingest_lines(caller, decode).await {
            Ok((sent, ..)) => LogAnswer::of_summary(&sent.summary, 204),
            Err(e) => LogAnswer::of_error(&e),
        }
    }
}

fn read(
    headers: &HeaderMap,
    body: &Bytes,
    workspace: &mut Workspace,
    intake: &mut Intake,
) -> Result<(), WriteError> {
    intake.expect_nanoseconds();
    let content_type = text_of(headers, header::CONTENT_TYPE).unwrap_or("").to_ascii_lowercase();
    let streams = match content_type.split(';').next().unwrap_or("").trim() {
        "application/json" => json::read(&intake.decompress(headers, body)?, intake)?,
        "" | "application/x-protobuf" | "application/protobuf" => {
            let is_snappy = match text_of(headers, header::CONTENT_ENCODING).map(str::trim) {
                None | Some("") => true,
                named => Encoding::of(named, EVERY_ENCODING)? == Encoding::Snappy,
            };
            // If a proxy compressed the client's body, there is still a snappy block inside.
            let raw = if is_snappy { body.clone() } else { intake.decompress(headers, body)? };
            match workspace.decompress(&raw, intake.memory.request_bytes_max, &intake.memory.budget) {
                Ok(size) => {
                    let streams = protobuf::read(&workspace.raw[..size], intake)?;
                    intake.memory.budget.release(size);
                    streams
                }
                Err(e) if !is_snappy && e.class == ErrorClass::BadRequest => protobuf::read(&raw, intake)?,
                Err(e) => return Err(e),
            }
        }
        other => {
            let reason = format!(
                "content type {other:?} is not accepted; expected application/x-protobuf or application/json"
            );
            return Err(WriteError::new(ErrorClass::UnsupportedMediaType, reason));
        }
    };
    if streams == 0 {
        let reason = "error at least one valid stream is required for ingestion";
        return Err(WriteError::new(ErrorClass::Unprocessable, reason));
    }
    Ok(())
}

/// Groups streams with equal labels, because some clients send a separate stream for each line.
fn group<T>(streams: &mut [T], labels: impl Fn(&T) -> &[u8]) {
    let mut groups = HashMap::<u64, u64, foldhash::fast::RandomState>::default();
    groups.extend(streams.iter().map(|stream| (xxh3_64(labels(stream)), 0)));
    if groups.len() == streams.len() {
        return;
    }
    // Labels in another order fall into the same group, so that their lines stay in sequence.
    let any_order = |text: &[u8]| {
        let words =
            text.split(|b| b.is_ascii_whitespace() || b"{},:=".contains(b)).filter(|word| !word.is_empty());
        words.map(xxh3_64).fold(0, u64::wrapping_add)
    };
    let mut first_seen = HashMap::<u64, u64, foldhash::fast::RandomState>::default();
    streams.sort_by_cached_key(|stream| {
        let group = groups.entry(xxh3_64(labels(stream))).or_default();
        if *group == 0 {
            let next = first_seen.len() as u64 + 1;
            *group = *first_seen.entry(any_order(labels(stream))).or_insert(next);
        }
        *group
    });
}

/// Starts a stream with the labels as sent, or reports why they are invalid.
fn begin_stream(intake: &mut Intake, shown: &str, pairs: Result<Vec<Pair<'_>>, String>) {
    let mut canonical = Vec::new();
    let checked = pairs.and_then(|mut pairs| match canonical_labels(&mut pairs, &mut canonical) {
        Some(twice) => Err(format!("duplicate label name {twice:?}")),
        None => Ok(()),
    });
    match checked {
        Ok(()) => intake.stream(&canonical),
        Err(reason) => {
            intake.unreadable_stream(shown, &reason);
        }
    }
}

/// Reserves memory for one more stream.
fn reserve_stream(count: usize, intake: &mut Intake) -> Result<(), WriteError> {
    if count == STREAMS_MAX {
        return Err(RequestError::TooManyStreams { limit: STREAMS_MAX }.into());
    }
    intake.reserve(STREAM_BYTES)
}

/// Fuzz target: decodes arbitrary bytes as a protobuf and a JSON push and checks that the batches parse.
#[doc(hidden)]
pub fn fuzz_loki_push(data: &[u8]) {
    fuzz_intake(|intake| _ = protobuf::read(data, intake));
    fuzz_intake(|intake| _ = json::read(data, intake));
}
