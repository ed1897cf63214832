//! The encoding of requests and responses. Pure: no I/O, and allocations are bounded by the input size.
//!
//! Format (little-endian; `v` is a LEB128 varint, `z` a zigzag varint, *text* and *labels* a varint length and the bytes):
//! ```text
//! request    u8 version=1 | u128 cluster | u32 shard | body
//!   Append         the write batch, unchanged
//!   Delete         text tenant | u128 id | z now | z start | z end | v selectors { matchers }
//!   Select, Find, Series, Exemplars    select
//!   Outline        select | v samples per piece
//!   FindSlice      select | from | to: each u8 0: open, 1: { labels }
//!   LabelValues    select | u8 0: the names, 1: the values of { text label }
//!   Metadata, Stats    text tenant | v after
//!   Tenants        nothing
//!   Changes, Activity, Layout    see `changes`, `layout`
//!   Flushed        v after
//!   LogStreams     text tenant | z start | z end | v after | u8 with text | v count { text } | matchers
//!   LogSearch      the same | v limit | u8 newest | v lists { v count { text } }
//! select     text tenant | z start | z end | v after | v series max | v samples max | matchers
//! matchers   v count { u8 operator: 0 = 1 != 2 =~ 3 !~ | text name | text value }
//!
//! response   u8 version=1 | body
//!   Append         v epoch | u8 duplicate | v new refs { v ref + 1, 0 if refused } | v refusals { v series, v samples, u8 kind }
//!   Delete         v position | v pending
//!   Select, Find, FindSlice    a part of a series set, see `series`
//!   others         v count { item }: a part of the list
//!     Series       labels
//!     Outline      labels of the first | v series | v samples
//!     LabelValues, Tenants    text
//!     Exemplars    labels | v count { z time, f64 value, labels }
//!     Metadata     text name | u8 type | text help | text unit
//!     Flushed      text tenant | text signal | v position | u8 settled
//!     Stats        v series | v samples | i64 earliest | i64 latest
//! ```
//! Reads of series, lines and statistics send [`ScopedTenant::qualified`], which includes the scope.
//!
//! Errors are described in `refusal`. A reader accepts every version up to its own, and names the version when it
//! rejects one. A writer uses the lowest version that can express the message, so that two releases interoperate during
//! an upgrade.

pub(crate) mod changes;
pub(crate) mod layout;
pub(crate) mod list;
pub(crate) mod refusal;
pub(crate) mod series;
pub(crate) mod tables;
pub(crate) mod tenants;

use bytes::Bytes;
use sextant_model::{
    Labels, MatchOp, Matcher, ScopedTenant, TenantId,
    varint::{put as put_varint, put_zigzag},
};
use sextant_proto::SelectLimits;
pub(crate) use sextant_shard::MalformedBatch as Malformed;
use sextant_shard::{
    AppendOutcome, DeleteOutcome, DeleteRequest, LabelSlice, LogHints, LogSelect, Refusal, RefusalKind,
    SelectRequest, ShardId,
    encoding::{Reader, put_bytes},
};

use self::list::Item as _;
use crate::VERSION;

/// Maximum matchers per request. Each may hold a compiled regex.
pub(crate) const MATCHERS_MAX: usize = 4096;

/// Maximum size of a request other than an append, in bytes.
pub(crate) const REQUEST_BYTES_MAX: usize = 8 << 20;

const HEAD_BYTES: usize = 1 + 16 + 4;

/// Encodes a request header.
pub(crate) fn request_head(cluster: u128, shard: ShardId) -> Bytes {
    let mut out = Vec::with_capacity(HEAD_BYTES);
    out.push(VERSION);
    out.extend_from_slice(&cluster.to_le_bytes());
    out.extend_from_slice(&shard.0.to_le_bytes());
    out.into()
}

/// A request's header fields and body. The body shares the message's buffer.
pub(crate) struct Opened {
    pub(crate) cluster: u128,
    pub(crate) shard: ShardId,
    pub(crate) body: Bytes,
}

/// Why a request header is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BadHead {
    Version(u8),
    Short,
}

pub(crate) fn open_request(message: &Bytes) -> Result<Opened, BadHead> {
    match message.first() {
        Some(&VERSION) => {}
        Some(&other) => return Err(BadHead::Version(other)),
        None => return Err(BadHead::Short),
    }
    let mut r = Reader(message.get(1..).unwrap_or_default());
    let cluster = r.array().map(u128::from_le_bytes).map_err(|_| BadHead::Short)?;
    let shard = r.array().map(u32::from_le_bytes).map_err(|_| BadHead::Short)?;
    Ok(Opened { cluster, shard: ShardId(shard), body: message.slice(HEAD_BYTES..) })
}

/// Checks a response's version, and returns a reader for its body.
pub(crate) fn open_answer(message: &[u8]) -> Result<Reader<'_>, Malformed> {
    let mut r = Reader(message);
    match r.u8()? {
        VERSION => Ok(r),
        _ => Err(Malformed("unknown response version")),
    }
}

/// Starts a response with its version byte.
fn answer() -> Vec<u8> {
    vec![VERSION]
}

fn end(r: &Reader<'_>) -> Result<(), Malformed> {
    if r.0.is_empty() { Ok(()) } else { Err(Malformed("trailing bytes")) }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_bytes(out, text.as_bytes());
}

fn take_u32(r: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(r.varint()?).map_err(|_| Malformed("number out of range"))
}

fn take_flag(r: &mut Reader<'_>) -> Result<bool, Malformed> {
    match r.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed("flag is neither 0 nor 1")),
    }
}

fn take_tenant(r: &mut Reader<'_>) -> Result<TenantId, Malformed> {
    TenantId::new(r.text()?).map_err(|_| Malformed("invalid tenant id"))
}

/// The tenant of a read, with its scope.
fn take_reader(r: &mut Reader<'_>) -> Result<ScopedTenant, Malformed> {
    ScopedTenant::from_qualified(r.text()?).map_err(|_| Malformed("invalid tenant id"))
}

fn put_matchers(out: &mut Vec<u8>, matchers: &[Matcher]) {
    put_varint(out, matchers.len() as u64);
    for m in matchers {
        out.push(match m.op {
            MatchOp::Equal => 0,
            MatchOp::NotEqual => 1,
            MatchOp::Regex => 2,
            MatchOp::NotRegex => 3,
        });
        put_text(out, &m.name);
        put_text(out, &m.value);
    }
}

/// `budget` is the number of further matchers that the request may have.
fn take_matchers(r: &mut Reader<'_>, budget: &mut usize) -> Result<Vec<Matcher>, Malformed> {
    let n = r.count(3)?;
    *budget = budget.checked_sub(n).ok_or(Malformed("too many matchers"))?;
    let mut out = Vec::with_capacity(n);
    for _ in 0..n {
        let op = match r.u8()? {
            0 => MatchOp::Equal,
            1 => MatchOp::NotEqual,
            2 => MatchOp::Regex,
            3 => MatchOp::NotRegex,
            _ => return Err(Malformed("unknown matcher operator")),
        };
        let (name, value) = (r.text()?, r.text()?);
        out.push(Matcher::new(name, op, value).map_err(|_| Malformed("invalid regular expression"))?);
    }
    Ok(out)
}

fn put_select(out: &mut Vec<u8>, request: &SelectRequest) {
    put_text(out, &request.tenant.qualified());
    put_zigzag(out, request.start);
    put_zigzag(out, request.end);
    put_varint(out, request.after);
    put_varint(out, request.limits.series_max as u64);
    put_varint(out, request.limits.samples_max as u64);
    put_matchers(out, &request.matchers);
}

/// Reads a limit. A value too large for `usize` means unlimited.
fn take_bound(r: &mut Reader<'_>) -> Result<usize, Malformed> {
    r.varint().map(|n| usize::try_from(n).unwrap_or(usize::MAX))
}

fn take_select(r: &mut Reader<'_>) -> Result<SelectRequest, Malformed> {
    let tenant = take_reader(r)?;
    let (start, end, after) = (r.zigzag()?, r.zigzag()?, r.varint()?);
    let limits = SelectLimits { series_max: take_bound(r)?, samples_max: take_bound(r)? };
    let matchers = take_matchers(r, &mut MATCHERS_MAX.clone())?;
    Ok(SelectRequest { tenant, matchers, start, end, after, limits })
}

pub(crate) fn encode_select(request: &SelectRequest) -> Bytes {
    let mut out = Vec::new();
    put_select(&mut out, request);
    out.into()
}

pub(crate) fn decode_select(body: &[u8]) -> Result<SelectRequest, Malformed> {
    let mut r = Reader(body);
    let request = take_select(&mut r)?;
    end(&r)?;
    Ok(request)
}

pub(crate) fn encode_log_select(select: &LogSelect) -> Bytes {
    let mut out = Vec::new();
    put_text(&mut out, &select.tenant.qualified());
    put_zigzag(&mut out, select.start_ns);
    put_zigzag(&mut out, select.end_ns);
    put_varint(&mut out, select.after);
    out.push(u8::from(select.text));
    put_texts(&mut out, &select.contains);
    put_matchers(&mut out, &select.matchers);
    if select.hints != LogHints::default() {
        put_varint(&mut out, select.hints.limit);
        out.push(u8::from(select.hints.newest));
        put_varint(&mut out, select.hints.any_of.len() as u64);
        select.hints.any_of.iter().for_each(|list| put_texts(&mut out, list));
    }
    out.into()
}

fn put_texts(out: &mut Vec<u8>, texts: &[String]) {
    put_varint(out, texts.len() as u64);
    texts.iter().for_each(|text| put_text(out, text));
}

fn take_texts(r: &mut Reader<'_>) -> Result<Vec<String>, Malformed> {
    (0..r.count(1)?).map(|_| r.text().map(str::to_owned)).collect()
}

pub(crate) fn decode_log_select(body: &[u8]) -> Result<LogSelect, Malformed> {
    let mut r = Reader(body);
    let tenant = take_reader(&mut r)?;
    let (start_ns, end_ns, after) = (r.zigzag()?, r.zigzag()?, r.varint()?);
    let text = take_flag(&mut r)?;
    let contains = take_texts(&mut r)?;
    let matchers = take_matchers(&mut r, &mut MATCHERS_MAX.clone())?;
    let mut hints = LogHints::default();
    if !r.0.is_empty() {
        (hints.limit, hints.newest) = (r.varint()?, take_flag(&mut r)?);
        hints.any_of = (0..r.count(1)?).map(|_| take_texts(&mut r)).collect::<Result<_, _>>()?;
    }
    end(&r)?;
    Ok(LogSelect { tenant, matchers, start_ns, end_ns, after, contains, text, hints })
}

pub(crate) fn encode_outline(request: &SelectRequest, piece_samples: usize) -> Bytes {
    let mut out = Vec::new();
    put_select(&mut out, request);
    put_varint(&mut out, piece_samples as u64);
    out.into()
}

pub(crate) fn decode_outline(body: &[u8]) -> Result<(SelectRequest, usize), Malformed> {
    let mut r = Reader(body);
    let outline = (take_select(&mut r)?, take_bound(&mut r)?);
    end(&r)?;
    Ok(outline)
}

pub(crate) fn encode_find_slice(request: &SelectRequest, slice: &LabelSlice) -> Bytes {
    let mut out = Vec::new();
    put_select(&mut out, request);
    for labels in [&slice.from, &slice.to] {
        out.push(u8::from(labels.is_some()));
        if let Some(labels) = labels {
            labels.put(&mut out);
        }
    }
    out.into()
}

pub(crate) fn decode_find_slice(body: &[u8]) -> Result<(SelectRequest, LabelSlice), Malformed> {
    let mut r = Reader(body);
    let request = take_select(&mut r)?;
    let mut labels = || Ok(if take_flag(&mut r)? { Some(Labels::take(&mut r)?) } else { None });
    let slice = LabelSlice { from: labels()?, to: labels()? };
    end(&r)?;
    Ok((request, slice))
}

pub(crate) fn encode_label_values(request: &SelectRequest, label: Option<&str>) -> Bytes {
    let mut out = Vec::new();
    put_select(&mut out, request);
    out.push(u8::from(label.is_some()));
    if let Some(label) = label {
        put_text(&mut out, label);
    }
    out.into()
}

pub(crate) fn decode_label_values(body: &[u8]) -> Result<(SelectRequest, Option<String>), Malformed> {
    let mut r = Reader(body);
    let request = take_select(&mut r)?;
    let label = if take_flag(&mut r)? { Some(r.text()?.to_owned()) } else { None };
    end(&r)?;
    Ok((request, label))
}

/// Puts a limit before a request.
pub(crate) fn encode_limit(limit: usize, request: &[u8]) -> Bytes {
    let mut out = Vec::new();
    put_varint(&mut out, limit as u64);
    out.extend_from_slice(request);
    out.into()
}

pub(crate) fn decode_limit(body: &[u8]) -> Result<(usize, &[u8]), Malformed> {
    let mut r = Reader(body);
    Ok((take_bound(&mut r)?, r.0))
}

pub(crate) fn encode_position(after: u64) -> Bytes {
    let mut out = Vec::new();
    put_varint(&mut out, after);
    out.into()
}

pub(crate) fn decode_position(body: &[u8]) -> Result<u64, Malformed> {
    let mut r = Reader(body);
    let after = r.varint()?;
    end(&r).map(|()| after)
}

pub(crate) fn encode_tenant(tenant: &ScopedTenant, after: u64) -> Bytes {
    let mut out = Vec::new();
    put_text(&mut out, &tenant.qualified());
    put_varint(&mut out, after);
    out.into()
}

pub(crate) fn decode_tenant(body: &[u8]) -> Result<(ScopedTenant, u64), Malformed> {
    let mut r = Reader(body);
    let tenant = (take_reader(&mut r)?, r.varint()?);
    end(&r)?;
    Ok(tenant)
}

pub(crate) fn encode_delete(request: &DeleteRequest) -> Bytes {
    let mut out = Vec::new();
    put_text(&mut out, request.tenant.as_str());
    out.extend_from_slice(&request.id.to_le_bytes());
    [request.now_ms, request.start, request.end].iter().for_each(|&t| put_zigzag(&mut out, t));
    put_varint(&mut out, request.selectors.len() as u64);
    request.selectors.iter().for_each(|matchers| put_matchers(&mut out, matchers));
    if request.lines {
        out.push(1);
    }
    out.into()
}

pub(crate) fn decode_delete(body: &[u8]) -> Result<DeleteRequest, Malformed> {
    let mut r = Reader(body);
    let tenant = take_tenant(&mut r)?;
    let id = u128::from_le_bytes(r.array()?);
    let (now_ms, start, until) = (r.zigzag()?, r.zigzag()?, r.zigzag()?);
    let n = r.count(1)?;
    let mut budget = MATCHERS_MAX;
    if n > budget {
        return Err(Malformed("too many selectors"));
    }
    let mut selectors = Vec::with_capacity(n);
    for _ in 0..n {
        selectors.push(take_matchers(&mut r, &mut budget)?);
    }
    let lines = !r.0.is_empty() && take_flag(&mut r)?;
    end(&r)?;
    Ok(DeleteRequest { tenant, id, now_ms, lines, selectors, start, end: until })
}

pub(crate) fn encode_delete_outcome(outcome: &DeleteOutcome) -> Bytes {
    let mut out = answer();
    put_varint(&mut out, outcome.position);
    put_varint(&mut out, outcome.pending);
    out.into()
}

pub(crate) fn decode_delete_outcome(message: &[u8]) -> Result<DeleteOutcome, Malformed> {
    let mut r = open_answer(message)?;
    let outcome = DeleteOutcome { position: r.varint()?, pending: r.varint()? };
    end(&r)?;
    Ok(outcome)
}

pub(crate) fn encode_append_outcome(outcome: &AppendOutcome) -> Bytes {
    let mut out = answer();
    out.reserve(16 + outcome.new_refs.len() * 3 + outcome.refused.len() * 5);
    put_varint(&mut out, outcome.epoch);
    out.push(u8::from(outcome.duplicate));
    put_varint(&mut out, outcome.new_refs.len() as u64);
    outcome.new_refs.iter().for_each(|&r| put_varint(&mut out, u64::from(r.wrapping_add(1))));
    put_varint(&mut out, outcome.refused.len() as u64);
    for refusal in &outcome.refused {
        put_varint(&mut out, u64::from(refusal.series));
        put_varint(&mut out, u64::from(refusal.samples));
        out.push(match refusal.kind {
            RefusalKind::SeriesLimit => 1,
            RefusalKind::OutsideWindow => 2,
        });
    }
    out.into()
}

pub(crate) fn decode_append_outcome(message: &[u8]) -> Result<AppendOutcome, Malformed> {
    let mut r = open_answer(message)?;
    let (epoch, duplicate) = (r.varint()?, take_flag(&mut r)?);
    let n = r.count(1)?;
    let mut new_refs = Vec::with_capacity(n);
    for _ in 0..n {
        new_refs.push(take_u32(&mut r)?.wrapping_sub(1));
    }
    let n = r.count(3)?;
    let mut refused = Vec::with_capacity(n);
    for _ in 0..n {
        let (series, samples) = (take_u32(&mut r)?, take_u32(&mut r)?);
        let kind = match r.u8()? {
            1 => RefusalKind::SeriesLimit,
            2 => RefusalKind::OutsideWindow,
            _ => return Err(Malformed("unknown refusal type")),
        };
        refused.push(Refusal { series, samples, kind });
    }
    end(&r)?;
    Ok(AppendOutcome { epoch, new_refs, duplicate, refused })
}

/// Fuzzing entry point: decodes arbitrary bytes as the message type that the first byte selects. Never panics.
pub(crate) fn fuzz_message(bytes: &[u8]) {
    use list::{ListParts, decode_list};
    fn list<T: list::Item>(bytes: &[u8]) {
        let Ok(items) = decode_list::<T>(bytes) else { return };
        let again: usize =
            ListParts::new(items, 1 << 30).map(|m| decode_list::<T>(&m).map_or(0, |l| l.len())).sum();
        assert_eq!(again, decode_list::<T>(bytes).map_or(0, |l| l.len()), "list did not round-trip");
    }
    let Some((kind, bytes)) = bytes.split_first() else { return };
    let _ = super::append_link::decode_request(&mut Bytes::copy_from_slice(bytes));
    let _ = super::append_link::decode_reply(Bytes::copy_from_slice(bytes));
    match kind % 18 {
        16 => {
            if let Ok(select) = decode_log_select(bytes) {
                let once = encode_log_select(&select);
                assert!(decode_log_select(&once).is_ok_and(|again| encode_log_select(&again) == once));
            }
        }
        17 => list::<sextant_shard::LogStreamStats>(bytes),
        0 => {
            if let Ok(request) = decode_select(bytes) {
                let once = encode_select(&request);
                assert!(decode_select(&once).is_ok_and(|again| encode_select(&again) == once));
            }
        }
        1 => drop(decode_label_values(bytes)),
        2 => {
            if let Ok(request) = decode_delete(bytes) {
                let once = encode_delete(&request);
                assert!(decode_delete(&once).is_ok_and(|again| encode_delete(&again) == once));
            }
        }
        3 => drop((decode_tenant(bytes), changes::decode_request(bytes), layout::decode_recorded(bytes))),
        4 => {
            if let Ok(outcome) = decode_append_outcome(bytes) {
                let again = decode_append_outcome(&encode_append_outcome(&outcome));
                assert!(again.is_ok_and(|again| again == outcome));
            }
        }
        5 => drop(decode_delete_outcome(bytes)),
        6 => {
            if let Ok(refused) = refusal::decode_refused(bytes) {
                assert!(refusal::decode_refused(&refusal::encode_refused(&refused)).is_ok());
            }
        }
        7 => list::<String>(bytes),
        8 => list::<sextant_model::Labels>(bytes),
        9 => list::<sextant_shard::ExemplarSeries>(bytes),
        10 => list::<sextant_shard::MetadataEntry>(bytes),
        11 => {
            list::<TenantId>(bytes);
            list::<sextant_shard::Flushed>(bytes);
        }
        13 => {
            if let Ok((request, piece)) = decode_outline(bytes) {
                let once = encode_outline(&request, piece);
                assert!(decode_outline(&once).is_ok_and(|(r, n)| encode_outline(&r, n) == once));
            }
        }
        14 => {
            if let Ok((request, slice)) = decode_find_slice(bytes) {
                let again = decode_find_slice(&encode_find_slice(&request, &slice));
                assert!(again.is_ok_and(|(_, again)| again == slice));
            }
        }
        15 => {
            list::<sextant_shard::OutlinePiece>(bytes);
            list::<sextant_shard::ShardChanges>(bytes);
            list::<sextant_shard::ShardActivity>(bytes);
        }
        _ => {
            let Ok(part) = series::Part::decode(Bytes::copy_from_slice(bytes)) else { return };
            let has_chunks = part.pieces.iter().any(|piece| piece.chunk_floats > 0);
            let mut parts = series::Parts::default();
            if parts.push(part, usize::MAX, usize::MAX).is_err() {
                return;
            }
            let Ok(set) = parts.read(0..parts.labels.len()) else { return };
            // Outside chunks, a timestamp takes at least one byte, a value eight, and a histogram more than twenty.
            let in_chunks =
                if has_chunks { sextant_shard::chunk::Chunks::floats_max(bytes.len()) } else { 0 };
            assert!(set.t.len().saturating_sub(in_chunks) * 9 + set.h.len() * 20 <= bytes.len());
            assert!(set.v.len() == set.t.len() && [0, set.t.len()].contains(&set.start.len()));
            let mut again = series::Parts::default();
            for part in series::SetParts::new(set.clone(), 1 << 16) {
                let part = series::Part::decode(part);
                assert!(part.is_ok_and(|part| again.push(part, usize::MAX, usize::MAX).is_ok()));
            }
            let again = again.read(0..again.labels.len());
            assert!(again.is_ok_and(|again| again.t == set.t && again.labels == set.labels));
        }
    }
}

#[cfg(test)]
mod tests;
