//! One request's lines on their way into batches: what is checked, what is added, and which shard gets them.
//!
//! Constraint: nothing is allocated for a line without metadata of its own.

use std::{borrow::Cow, ops::RangeInclusive, sync::Arc};

use sextant_model::{LabelIter, TenantId};
use sextant_proto::{
    ErrorClass, LogBatchBuilder, LogWriteSummary, RefusedLines, ShardId, TenantLimits, WriteError,
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::{
    fault::{Fault, Rule, SHOWN_BYTES_MAX, show_stream},
    level::{DETECTED_LEVEL, Level, add_level},
    part::{BATCH_BYTES_MAX, Part},
    service::put_with_service_name,
    text::{beginning, queryable, without_nul},
    trace::{Marks, TRACE_ID},
};
use crate::{Distributor, RequestError, canonical::shard_at, metrics::add};

/// A name and its value.
pub(crate) type Pair<'a> = (Cow<'a, str>, Cow<'a, str>);

/// A line has no more metadata than this, whatever the limits say.
pub(crate) const PAIRS_MAX: usize = 1 << 16;

/// How many refusals are named; the rest is counted.
const REFUSED_NAMED_MAX: usize = 100;

/// How many times `max_request_bytes` a request's batches may take: lines repeat the metadata of their
/// resource.
const GROWTH_MAX: usize = 4;

/// What a row takes in a batch beside its text and metadata, and what the metadata that is added to it takes
/// at most.
const ROW_BYTES: usize = 16;
const ADDED_BYTES_MAX: usize = 96;

/// The stream that lines are added to.
#[derive(Debug, Default)]
struct Stream {
    /// Canonical.
    labels: Vec<u8>,
    hash: u128,
    part: usize,
    /// What the labels tell.
    level: Option<Level>,
    /// All its lines are refused for it.
    fault: Option<Fault>,
    /// One bit for each rule that was named for the stream.
    named: u32,
}

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Intake {
    pub limits: Arc<TenantLimits>,
    pub parts: Vec<Part>,
    /// What is stored unless a shard refuses it, and what is refused already.
    pub summary: LogWriteSummary,
    /// Bytes of lines and metadata for the tenant's rate.
    pub rate_bytes: u64,
    pub truncated: u64,
    /// Buffers of requests before.
    builders: Vec<LogBatchBuilder>,
    /// When the request came: the time of lines that have none.
    pub now_ns: i64,
    /// Lines before and after are refused.
    times: RangeInclusive<i64>,
    seed: u64,
    stream: Stream,
    marks: Marks,
    bytes: usize,
    bytes_max: usize,
}

impl Distributor {
    /// Begins a request.
    pub(crate) fn intake(&self, tenant: &TenantId) -> Result<Intake, RequestError> {
        add(&self.metrics().requests, 1);
        let shards: Vec<ShardId> = self.shards().shards_of(tenant).collect();
        if shards.is_empty() {
            return Err(RequestError::NoShards);
        }
        let mut intake = Intake::new(tenant, &shards, self.limits_of(tenant), self.now_ms());
        intake.bytes_max = self.max_request_bytes(tenant).saturating_mul(GROWTH_MAX);
        intake.builders = self.take_log_builders(shards.len());
        Ok(intake)
    }
}

impl Intake {
    /// A request without any line yet.
    pub(crate) fn new(tenant: &TenantId, shards: &[ShardId], limits: Arc<TenantLimits>, now_ms: i64) -> Self {
        let ns = |ms: i64| ms.saturating_mul(1_000_000);
        let oldest = limits.reject_old_lines.get_ms().map_or(i64::MIN, |ms| ns(now_ms.saturating_sub(ms)));
        let newest = limits.reject_future_lines.get_ms().map_or(i64::MAX, |ms| ns(now_ms.saturating_add(ms)));
        Self {
            limits,
            parts: shards.iter().copied().map(Part::new).collect(),
            summary: LogWriteSummary::default(),
            rate_bytes: 0,
            truncated: 0,
            builders: Vec::new(),
            now_ns: ns(now_ms),
            times: oldest..=newest,
            seed: xxh3_64(tenant.as_str().as_bytes()),
            stream: Stream::default(),
            marks: Marks::default(),
            bytes: 0,
            bytes_max: usize::MAX,
        }
    }

    /// Looks through the text that the next lines are parts of, all at once. It must stay where it is until they are added.
    pub(crate) fn search(&mut self, text: &[u8]) {
        if self.limits.discover_log_levels {
            self.marks.search(text);
        }
    }

    /// Begins a stream by its canonical labels; the lines that follow are its own.
    pub(crate) fn stream(&mut self, labels: &[u8]) {
        let stream = &mut self.stream;
        (stream.named, stream.level) = (0, None);
        stream.labels.clear();
        stream.fault = check_labels(labels, &self.limits).err();
        if stream.fault.is_none() && self.limits.discover_service_name {
            put_with_service_name(labels, &mut stream.labels);
        } else {
            stream.labels.extend_from_slice(labels);
        }
        if self.limits.discover_log_levels {
            stream.level = Level::of_pairs(LabelIter::over(labels));
        }
        stream.hash = xxh3_128_with_seed(&stream.labels, self.seed);
        stream.part = shard_at((stream.hash >> 96) as u32, self.parts.len() as u32) as usize;
        self.parts[stream.part].count(labels.len() + ROW_BYTES + ADDED_BYTES_MAX);
    }

    /// The hash of the stream begun last, by which [`super::send::Sent`] names those that shards refused.
    pub(crate) fn stream_hash(&self) -> u128 {
        self.stream.hash
    }

    /// The hash of a stream as it was sent to its shard.
    pub(crate) fn hash_of(&self, labels: &[u8]) -> u128 {
        xxh3_128_with_seed(labels, self.seed)
    }

    /// Begins a stream whose labels cannot be read: the lines that follow are refused.
    pub(crate) fn unreadable_stream(&mut self, shown: &str, reason: &str) {
        self.stream = Stream { named: u32::MAX, ..Stream::default() };
        self.stream.fault = Some(Fault { rule: Rule::Labels, value: 0, bound: 0 });
        self.name(ErrorClass::BadRequest, |_| {
            let shown = beginning(shown, SHOWN_BYTES_MAX);
            (shown.to_owned(), format!("error parsing labels: {reason}: {shown}"))
        });
    }

    /// Names a refusal by its stream and the reason; the texts are made only for those that will be named.
    pub(crate) fn name(&mut self, class: ErrorClass, texts: impl FnOnce(&TenantLimits) -> (String, String)) {
        let named = &self.summary.refused;
        // One reason to send the request again is always named.
        let is_first = class == ErrorClass::TooManyRequests && named.iter().all(|r| r.class != class);
        if named.len() < REFUSED_NAMED_MAX || is_first {
            let (stream, reason) = texts(&self.limits);
            self.summary.refused.push(RefusedLines { stream, reason, class });
        }
    }

    /// Adds a line to the stream begun last. The metadata may be in any order, and is changed.
    pub(crate) fn line<'m>(
        &mut self,
        timestamp_ns: i64,
        line: &'m str,
        metadata: &mut Vec<Pair<'m>>,
    ) -> Result<(), Fault> {
        let metadata_bytes: usize = metadata.iter().map(|(n, v)| n.len() + v.len()).sum();
        let sent = line.len() + metadata_bytes + metadata.len() * 8 + ROW_BYTES;
        if self.stream.fault.is_none() {
            self.parts[self.stream.part].count(sent + ADDED_BYTES_MAX);
        }
        match self.checked(timestamp_ns, line, metadata.len(), metadata_bytes) {
            Ok(line) => {
                self.rate_bytes += (line.len() + metadata_bytes) as u64;
                self.bytes = self.bytes.saturating_add(sent);
                // Otherwise the request is refused as a whole, by `fits`.
                if self.bytes <= self.bytes_max {
                    self.put(timestamp_ns, line, metadata);
                }
                Ok(())
            }
            Err(fault) => {
                self.summary.refused_lines += 1;
                let bit = 1 << fault.rule as u32;
                if self.stream.named & bit == 0 {
                    self.stream.named |= bit;
                    let labels = std::mem::take(&mut self.stream.labels);
                    self.name(fault.class(), |limits| {
                        let shown = show_stream(&labels);
                        let reason = fault.reason(&shown, limits);
                        (shown, reason)
                    });
                    self.stream.labels = labels;
                }
                Err(fault)
            }
        }
    }

    /// The same for text that may be the caller's own.
    pub(crate) fn any_line<'m>(
        &mut self,
        timestamp_ns: i64,
        line: Cow<'m, str>,
        metadata: &mut Vec<Pair<'m>>,
    ) -> Result<(), Fault> {
        match line {
            Cow::Borrowed(line) => self.line(timestamp_ns, line, metadata),
            // The list lives no longer than the line, of which it may get a part.
            Cow::Owned(line) => self.line(timestamp_ns, &line, &mut std::mem::take(metadata)),
        }
    }

    /// The line as it will be stored, unless something of it breaks a limit.
    #[inline]
    fn checked<'m>(
        &mut self,
        time: i64,
        line: &'m str,
        names: usize,
        metadata_bytes: usize,
    ) -> Result<&'m str, Fault> {
        let limits = &self.limits;
        if let Some(fault) = self.stream.fault {
            return Err(fault);
        }
        if !self.times.contains(&time) {
            let is_old = time < *self.times.start();
            let (rule, bound) =
                if is_old { (Rule::TooOld, *self.times.start()) } else { (Rule::TooNew, *self.times.end()) };
            return Err(Fault { rule, value: time, bound });
        }
        let limit = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        if names > 0 {
            Fault::above(Rule::MetadataSize, metadata_bytes, limit(limits.max_structured_metadata_size))?;
            Fault::above(Rule::MetadataNames, names, limits.max_structured_metadata_entries)?;
            Fault::above(Rule::MetadataNames, names, PAIRS_MAX)?;
        }
        let line = match Fault::above(Rule::LineSize, line.len(), limit(limits.max_line_size)) {
            Err(_) if limits.truncate_long_lines => {
                self.truncated += 1;
                beginning(line, limit(limits.max_line_size))
            }
            other => other.map(|()| line)?,
        };
        // Half a batch, so that a stream's labels always have room beside it.
        Fault::above(Rule::BatchSize, line.len() + metadata_bytes + names * 8, BATCH_BYTES_MAX / 2)?;
        Ok(line)
    }

    fn put<'m>(&mut self, timestamp_ns: i64, line: &'m str, metadata: &mut Vec<Pair<'m>>) {
        let stream = &self.stream;
        let part = &mut self.parts[stream.part];
        let builders = &mut self.builders;
        part.open(stream.hash, &stream.labels, || builders.pop().unwrap_or_default());
        let (mut set, mut is_own) = (None, false);
        if self.limits.discover_log_levels {
            let told = Level::of_pairs(metadata.iter().map(|(n, v)| (&**n, &**v))).or(stream.level);
            let level = told.unwrap_or_else(|| Level::of_line(line));
            // The same limit decides on traces: both are looked for in the text.
            let has_id = metadata.iter().any(|(name, _)| is_trace_id(name));
            let id = if has_id { None } else { self.marks.trace_id(line) };
            match (metadata.is_empty(), id) {
                (true, None) => set = part.level_set(level),
                (true, Some(id)) => set = part.own_set([(DETECTED_LEVEL, level.name()), (TRACE_ID, id)]),
                (false, _) => {
                    is_own = id.is_some();
                    metadata.extend(id.map(|id| (TRACE_ID.into(), id.into())));
                    add_level(metadata, level);
                }
            }
        }
        if !metadata.is_empty() {
            tidy(metadata);
            set = match metadata.is_empty() {
                true => None,
                false if is_own => part.own_set(metadata.iter().map(|(n, v)| (&**n, &**v))),
                false => part.set(metadata),
            };
        }
        part.row(timestamp_ns, &without_nul(line), set);
        self.summary.lines += 1;
        self.summary.bytes += line.len() as u64;
    }

    /// Whether the request's batches are in proportion to what it may have sent.
    pub(crate) fn fits(&self) -> Result<(), WriteError> {
        if self.bytes <= self.bytes_max {
            return Ok(());
        }
        let limit = self.bytes_max / GROWTH_MAX;
        let reason = format!(
            "limit max_request_bytes ({limit}) exceeded more than {GROWTH_MAX} times by a request's lines, each with \
             its metadata; send smaller requests or raise it with limits key max_request_bytes"
        );
        Err(WriteError::new(ErrorClass::TooLarge, reason))
    }

    /// Buffers that were not needed.
    pub(crate) fn spare_builders(&mut self) -> Vec<LogBatchBuilder> {
        std::mem::take(&mut self.builders)
    }
}

fn is_trace_id(name: &str) -> bool {
    ["trace_id", "traceid", "trace.id"].iter().any(|known| known.eq_ignore_ascii_case(name))
}

fn check_labels(labels: &[u8], limits: &TenantLimits) -> Result<(), Fault> {
    let mut count = 0;
    for (name, value) in LabelIter::over(labels) {
        Fault::above(Rule::LabelNameLength, name.len(), limits.max_label_name_length)?;
        Fault::above(Rule::LabelValueLength, value.len(), limits.max_label_value_length)?;
        count += 1;
    }
    if count == 0 {
        return Err(Fault { rule: Rule::NoLabels, value: 0, bound: 1 });
    }
    Fault::above(Rule::BatchSize, labels.len(), BATCH_BYTES_MAX / 8)?;
    Fault::above(Rule::LabelNames, count, limits.max_labels_per_stream)
}

/// Puts metadata into the form that a batch takes: names that queries can use, in order, each once, and no
/// empty value.
fn tidy(metadata: &mut Vec<Pair<'_>>) {
    metadata.retain(|(name, value)| !name.is_empty() && !value.is_empty());
    for (name, value) in metadata.iter_mut() {
        if let Cow::Owned(usable) = queryable(name) {
            *name = usable.into();
        }
        if let Cow::Owned(clean) = without_nul(value) {
            *value = clean.into();
        }
    }
    if !metadata.is_sorted_by(|a, b| a.0 < b.0) {
        metadata.sort_by(|a, b| a.0.cmp(&b.0));
        metadata.dedup_by(|later, first| later.0 == first.0);
    }
}
