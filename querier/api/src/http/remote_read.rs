//! `POST /read`: Prometheus remote read, as samples and as streamed chunks.

mod bits;
mod chunks;

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::State,
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use futures::StreamExt;
use prost::Message;
use sextant_model::{ErrorClass, Gaps, Labels, MatchOp, Matcher, ScopedTenant, SeriesSet};
use sextant_promql_eval::MemoryCharge;
use sextant_proto::{
    SelectLimits,
    remote_read::{
        Chunk, ChunkedReadResponse, ChunkedSeries, LabelMatcherType, ReadQuery, ReadRequest, ResponseType,
    },
    remote_write::{Histogram as WireHistogram, Label, SampleV1, TimeSeriesV1},
};
use sextant_querier_engine::{
    Dataset, PART_SAMPLES, Querier, QueryError, SelectParts, Selection,
    memory::{holding, parsing},
    set_bytes,
};
use sextant_security::{
    audit,
    routes::{self, Mount},
};

use super::{Tenants, plain};

/// Maximum decompressed size of a request in bytes.
const REQUEST_MAX: usize = 32 << 20;

/// Approximate maximum frame size in bytes, the same as in Prometheus.
const FRAME_MAX: usize = 1 << 20;

/// The route.
pub fn routes(querier: Querier) -> Router {
    Router::new().mount(routes::REMOTE_READ, read).with_state(querier)
}

/// An error as text.
struct ReadError(StatusCode, String);

impl ReadError {
    fn bad(reason: impl ToString) -> Self {
        Self(StatusCode::BAD_REQUEST, reason.to_string())
    }
}

impl From<QueryError> for ReadError {
    fn from(e: QueryError) -> Self {
        let class = match e.class() {
            // Prometheus returns 400 for exceeded limits, so that the client does not retry.
            ErrorClass::Unprocessable => ErrorClass::BadRequest,
            other => other,
        };
        let status = StatusCode::from_u16(class.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Self(status, e.to_string())
    }
}

async fn read(
    State(querier): State<Querier>,
    Extension(Tenants(tenants)): Extension<Tenants>,
    body: Bytes,
) -> Response {
    let answer = async {
        let decoded = querier.query_memory(&tenants).charge();
        let request = decode(&body, &decoded)?;
        let limits = querier.select_limits(&querier.limits(&tenants));
        let selections = parsing(&decoded, 0, || {
            request.queries.iter().map(|q| selection(q, limits)).collect::<Result<Vec<_>, _>>()
        })??;
        for Selection { matchers, .. } in &selections {
            audit::note_query(|| {
                format!("{{{}}}", Vec::from_iter(matchers.iter().map(Matcher::to_string)).join(", "))
            });
        }
        querier.note_reads(&tenants, &selections);
        let spoken = |kind: &i32| ResponseType::try_from(*kind).ok();
        match request.accepted_response_types.iter().find_map(spoken) {
            None if !request.accepted_response_types.is_empty() => {
                Err(ReadError::bad("none of the accepted response types is supported"))
            }
            Some(ResponseType::StreamedXorChunks) => {
                Ok(holding(streamed(querier, tenants, selections).await?, decoded))
            }
            Some(ResponseType::Samples) | None => sampled(&querier, tenants, selections).await,
        }
    };
    answer.await.unwrap_or_else(|ReadError(status, reason)| plain(status, &reason))
}

fn decode(body: &[u8], charge: &MemoryCharge) -> Result<ReadRequest, ReadError> {
    let corrupt = || ReadError::bad("snappy: corrupt input");
    let size = snap::raw::decompress_len(body).ok().filter(|_| !body.is_empty()).ok_or_else(corrupt)?;
    if size > REQUEST_MAX {
        let reason = format!("the request has {size} bytes, more than {REQUEST_MAX}");
        return Err(ReadError(StatusCode::PAYLOAD_TOO_LARGE, reason));
    }
    charge.grow(size).map_err(QueryError::from)?;
    let raw = snap::raw::Decoder::new().decompress_vec(body).map_err(|_| corrupt())?;
    let both = || Ok((ReadRequest::decode(raw.as_slice())?, HintedRequest::decode(raw.as_slice())?));
    let (mut request, hinted) =
        parsing(charge, size, both)?.map_err(|e: prost::DecodeError| ReadError::bad(e))?;
    for (query, HintedQuery { hints }) in request.queries.iter_mut().zip(hinted.queries) {
        let Hints { start_ms, end_ms } = hints.unwrap_or_default();
        if start_ms != 0 {
            query.start_timestamp_ms = query.start_timestamp_ms.max(start_ms);
        }
        if end_ms != 0 {
            query.end_timestamp_ms = query.end_timestamp_ms.min(end_ms);
        }
    }
    Ok(request)
}

/// The part of a request that [`ReadQuery`] lacks: a query's hints have the range that its selector needs.
#[derive(Message)]
struct HintedRequest {
    #[prost(message, repeated, tag = "1")]
    queries: Vec<HintedQuery>,
}

#[derive(Message)]
struct HintedQuery {
    #[prost(message, optional, tag = "4")]
    hints: Option<Hints>,
}

#[derive(Message)]
struct Hints {
    #[prost(int64, tag = "3")]
    start_ms: i64,
    #[prost(int64, tag = "4")]
    end_ms: i64,
}

fn selection(query: &ReadQuery, limits: SelectLimits) -> Result<Selection, ReadError> {
    let matchers = query
        .matchers
        .iter()
        .map(|m| {
            let op = match LabelMatcherType::try_from(m.r#type) {
                Ok(LabelMatcherType::Equal) => MatchOp::Equal,
                Ok(LabelMatcherType::NotEqual) => MatchOp::NotEqual,
                Ok(LabelMatcherType::Regex) => MatchOp::Regex,
                Ok(LabelMatcherType::NotRegex) => MatchOp::NotRegex,
                Err(_) => return Err(ReadError::bad(format!("invalid matcher type {}", m.r#type))),
            };
            Matcher::new(m.name.as_str(), op, m.value.as_str()).map_err(ReadError::bad)
        })
        .collect::<Result<_, _>>()?;
    Ok(Selection { matchers, start: query.start_timestamp_ms, end: query.end_timestamp_ms, limits })
}

fn response(kind: &'static str, encoding: Option<&'static str>, body: Body) -> Response {
    let mut response = Response::new(body);
    let mut set =
        |name: HeaderName, value| response.headers_mut().insert(name, HeaderValue::from_static(value));
    set(header::CONTENT_TYPE, kind);
    if let Some(encoding) = encoding {
        set(header::CONTENT_ENCODING, encoding);
    }
    response
}

fn wire_labels(labels: &Labels) -> Vec<Label> {
    labels.iter().map(|(n, v)| Label { name: n.to_owned(), value: v.to_owned() }).collect()
}

async fn sampled(
    querier: &Querier,
    tenants: Vec<ScopedTenant>,
    selections: Vec<Selection>,
) -> Result<Response, ReadError> {
    let read = querier.read_metrics(&tenants, move |dataset| async move {
        use prost::encoding::{bytes, message};
        // Field 1 is both `ReadResponse.results` and `ReadResult.timeseries`.
        let (mut raw, mut samples, charge) = (Vec::new(), 0, dataset.memory().charge());
        for selection in &selections {
            let (parts, mut result) = (dataset.select_parts(selection, PART_SAMPLES, 1).await?, Vec::new());
            for part in 0..parts.len() {
                let set = parts.read(part).await?;
                samples += set.sample_count();
                if samples > selection.limits.samples_max {
                    return Err(QueryError::limit(
                        "samples",
                        "max_query_samples",
                        selection.limits.samples_max,
                    ));
                }
                // The response is one snappy block, so it exists whole, both plain and compressed.
                charge.grow_to(3 * (raw.len() + result.len() + set_bytes(&set)))?;
                (0..set.len()).for_each(|i| message::encode(1, &wire_series(&set, i), &mut result));
            }
            charge.grow_to(3 * (raw.len() + result.len()))?;
            bytes::encode(1, &result, &mut raw);
        }
        let body =
            snap::raw::Encoder::new().compress_vec(&raw).map_err(|e| QueryError::Internal(e.to_string()))?;
        charge.resize(body.capacity())?;
        Ok((body, charge))
    });
    let (body, charge) = read.await?;
    Ok(holding(response("application/x-protobuf", Some("snappy"), Body::from(body)), charge))
}

fn wire_series(set: &SeriesSet, i: usize) -> TimeSeriesV1 {
    let (t, v) = set.floats(i);
    TimeSeriesV1 {
        labels: wire_labels(&set.labels[i]),
        samples: t.iter().zip(v).map(|(&timestamp, &value)| SampleV1 { value, timestamp }).collect(),
        histograms: set.histograms(i).iter().map(|s| WireHistogram::of(s.t, &s.h)).collect(),
        ..TimeSeriesV1::default()
    }
}

/// The remaining part of a streamed response.
struct Stream {
    querier: Querier,
    dataset: Arc<Dataset>,
    selections: Vec<Selection>,
    query: usize,
    parts: Option<Arc<SelectParts>>,
    part: usize,
    /// The memory of the frames that wait to be sent.
    charge: MemoryCharge,
}

async fn streamed(
    querier: Querier,
    tenants: Vec<ScopedTenant>,
    selections: Vec<Selection>,
) -> Result<Response, ReadError> {
    let this = querier.clone();
    // The first part is read before the response begins, so that a bad request gets its status.
    let first = querier.read_metrics(&tenants, move |dataset| async move {
        // The gaps must be known before the response begins.
        if Gaps::of(dataset.tenants()).is_some() {
            let trial = this.dataset(&Vec::from_iter(dataset.tenants().cloned())).await?;
            for selection in &selections {
                let parts = trial.select_parts(selection, PART_SAMPLES, 1).await?;
                for part in 0..parts.len() {
                    parts.read(part).await?;
                }
            }
        }
        let charge = dataset.memory().charge();
        Stream { querier: this, dataset, selections, query: 0, parts: None, part: 0, charge }.advance().await
    });
    let first = first.await?;
    let body = futures::stream::try_unfold(first, |state| async move {
        let Some((bytes, stream)) = state else { return Ok(None) };
        let next = match stream {
            Some(stream) => {
                let querier = stream.querier.clone();
                querier.spawned(stream.advance()).await?
            }
            None => None,
        };
        Ok::<_, QueryError>(Some((bytes, next)))
    });
    let kind = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";
    Ok(response(kind, None, Body::from_stream(body.fuse())))
}

type Piece = Option<(Bytes, Option<Stream>)>;

impl Stream {
    /// Returns the next frames and the remaining stream, or `None` at the end.
    async fn advance(mut self) -> Result<Piece, QueryError> {
        while let Some(selection) = self.selections.get(self.query) {
            let parts = match &self.parts {
                Some(parts) => parts.clone(),
                None => {
                    let parts = Arc::new(self.dataset.select_parts(selection, PART_SAMPLES, 1).await?);
                    self.parts = Some(parts.clone());
                    parts
                }
            };
            if self.part >= parts.len() {
                (self.query, self.parts, self.part) = (self.query + 1, None, 0);
                continue;
            }
            let set = parts.read(self.part).await?;
            self.part += 1;
            self.charge.resize(2 * set_bytes(&set))?;
            let bytes = frames(&set, self.query);
            self.charge.resize(2 * bytes.len())?;
            if !bytes.is_empty() {
                return Ok(Some((bytes.into(), Some(self))));
            }
        }
        Ok(None)
    }
}

/// A set's series as frames: each a length, a CRC-32C and a message.
fn frames(set: &SeriesSet, query: usize) -> Vec<u8> {
    let mut out = Vec::new();
    for series in 0..set.len() {
        let labels = wire_labels(&set.labels[series]);
        let label_bytes: usize = labels.iter().map(|l| l.name.len() + l.value.len() + 8).sum();
        let mut pending: Vec<Chunk> = Vec::new();
        let mut size = label_bytes;
        for chunk in chunks::chunks(set, series) {
            if !pending.is_empty() && size + chunk.data.len() > FRAME_MAX {
                push_frame(&mut out, &labels, std::mem::take(&mut pending), query);
                size = label_bytes;
            }
            size += chunk.data.len() + 24;
            pending.push(chunk);
        }
        if !pending.is_empty() {
            push_frame(&mut out, &labels, pending, query);
        }
    }
    out
}

fn push_frame(out: &mut Vec<u8>, labels: &[Label], chunks: Vec<Chunk>, query: usize) {
    let series = ChunkedSeries { labels: labels.to_vec(), chunks };
    let message =
        ChunkedReadResponse { chunked_series: vec![series], query_index: query as i64 }.encode_to_vec();
    prost::encoding::encode_varint(message.len() as u64, out);
    out.extend_from_slice(&crc32c::crc32c(&message).to_be_bytes());
    out.extend_from_slice(&message);
}
