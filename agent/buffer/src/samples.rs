//! Encodes samples as remote write 2.0 for the outbox.

use std::{cmp::Ordering, slice, sync::Arc};

use async_trait::async_trait;
use foldhash::HashMap;
use prost::Message;
use sextant_agent_source::{Outbox, Request, Route};
use sextant_model::{
    ErrorClass, Labels, METRIC_NAME, MetricMetadata, Sample, ScopedTenant,
    varint::{self, string_at},
};
use sextant_otlp::wire::end_message;
use sextant_proto::{
    SeriesWrite, Temporality, WriteError, WriteFence, WriteRequest, WriteSink, WriteSummary,
    remote_write::{ExemplarV2, Histogram, MetadataV2, TimeSeriesV2},
};

use crate::{SampleBatch, SampleRow};

/// A request ends with the series that makes it larger than this, before compression.
const REQUEST_BYTES: usize = 1 << 20;
/// A series with one sample and ten labels.
const SERIES_BYTES: usize = 48;
const CLUSTER: &str = "cluster";
/// Field numbers of `io.prometheus.write.v2.Request`.
pub const SYMBOLS_FIELD: u32 = 4;
pub const SERIES_FIELD: u32 = 5;
/// Field numbers of its `TimeSeries`.
const LABELS_FIELD: u32 = 1;
const SAMPLES_FIELD: u32 = 2;

/// Puts samples in an outbox. It adds the label `cluster` to each series that lacks it, and ignores the tenant.
pub struct SampleSink {
    pub outbox: Arc<dyn Outbox>,
    /// No label is added if it is empty.
    pub cluster: String,
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl WriteSink for SampleSink {
    async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        self.put(&request).await
    }

    async fn write_fenced(
        &self,
        tenant: &ScopedTenant,
        request: WriteRequest,
        fence: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        fence.check().await?;
        self.write(tenant, request).await
    }
}

impl SampleSink {
    /// Like [`WriteSink::write`], for a caller that keeps the request for a retry.
    pub async fn put(&self, request: &WriteRequest) -> Result<WriteSummary, WriteError> {
        let mut encoder = Encoder::new(&self.cluster, request.series.len());
        encoder.families(&request.metadata, None)?;
        request.series.iter().try_for_each(|series| encoder.series(series))?;
        self.push(encoder).await
    }

    /// Like [`Self::put`]. The batches share their requests.
    pub async fn put_batches(&self, batches: &[SampleBatch]) -> Result<WriteSummary, WriteError> {
        let mut encoder = Encoder::new(&self.cluster, batches.iter().map(|batch| batch.rows.len()).sum());
        batches.iter().try_for_each(|batch| encoder.batch(batch))?;
        self.push(encoder).await
    }

    async fn push(&self, mut encoder: Encoder<'_>) -> Result<WriteSummary, WriteError> {
        encoder.finish_above(0)?;
        for request in encoder.requests {
            self.outbox.push(Some(request), Vec::new()).await.map_err(unavailable)?;
        }
        Ok(encoder.summary)
    }
}

fn unavailable(error: impl std::error::Error) -> WriteError {
    WriteError::new(ErrorClass::Unavailable, error.to_string())
}

/// Appends a length-delimited field whose number is below 16, and whose content `write` appends.
fn put_nested(number: u32, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    out.extend_from_slice(&[(number << 3 | 2) as u8, 0]);
    let start = out.len();
    write(out);
    match out.len() - start {
        len @ ..0x80 => out[start - 1] = len as u8,
        _ => end_message(out, start),
    }
}

/// Appends the fields of a `Sample` that are not zero.
fn put_sample(sample: &Sample, out: &mut Vec<u8>) {
    if sample.v.to_bits() != 0 {
        out.push(1 << 3 | 1);
        out.extend_from_slice(&sample.v.to_le_bytes());
    }
    for (number, time) in [(2, sample.t), (3, sample.start)] {
        if time != 0 {
            out.push(number << 3);
            varint::put(out, time as u64);
        }
    }
}

/// The symbols of a request, already encoded.
#[derive(Default)]
struct Symbols<'a> {
    refs: HashMap<&'a [u8], u32>,
    encoded: Vec<u8>,
    cluster: Option<[u32; 2]>,
    /// The labels last seen at each position. Neighbouring series share most of them.
    recent: Vec<Label<'a>>,
}

#[derive(Clone, Copy)]
struct Label<'a> {
    /// In the encoding of [`Labels`], where no label is a prefix of another.
    bytes: &'a [u8],
    refs: [u32; 2],
    to_cluster: Ordering,
}

impl<'a> Symbols<'a> {
    /// Begins a request.
    fn reset(&mut self, cluster: &'a str) {
        self.refs.clear();
        self.encoded.clear();
        self.recent.clear();
        // The protocol reserves the first symbol.
        self.of("");
        self.cluster = (!cluster.is_empty()).then(|| [self.of(CLUSTER), self.of(cluster)]);
    }

    fn of(&mut self, text: &'a (impl AsRef<[u8]> + ?Sized)) -> u32 {
        let next = self.refs.len() as u32;
        *self.refs.entry(text.as_ref()).or_insert_with(|| {
            put_nested(SYMBOLS_FIELD, &mut self.encoded, |out| out.extend_from_slice(text.as_ref()));
            next
        })
    }

    /// The label that `rest` starts with.
    fn label(&mut self, position: usize, rest: &'a [u8]) -> Label<'a> {
        let recent = self.recent.get(position);
        if let Some(label) = recent.filter(|label| rest.starts_with(label.bytes)) {
            return *label;
        }
        let name = string_at(rest, 0);
        let value = string_at(rest, name.end);
        let (name, to_cluster) = match recent.filter(|label| label.bytes.starts_with(&rest[..name.end])) {
            Some(label) => (label.refs[0], label.to_cluster),
            None => {
                let name = &rest[name];
                (self.of(name), name.cmp(CLUSTER.as_bytes()))
            }
        };
        let label = Label { bytes: &rest[..value.end], refs: [name, self.of(&rest[value])], to_cluster };
        match self.recent.get_mut(position) {
            Some(recent) => *recent = label,
            None => self.recent.push(label),
        }
        label
    }

    /// Appends the references of `labels`, and those of `cluster` in their place if it is missing.
    fn put_labels(&mut self, labels: &'a Labels, out: &mut Vec<u8>) {
        let mut put = |refs: [u32; 2]| refs.into_iter().for_each(|one| varint::put(out, one.into()));
        let (mut rest, mut position, mut cluster) = (labels.as_bytes(), 0, self.cluster);
        while !rest.is_empty() {
            let label = self.label(position, rest);
            if let Some(cluster) = cluster.take_if(|_| label.to_cluster.is_ge())
                && label.to_cluster.is_ne()
            {
                put(cluster);
            }
            put(label.refs);
            (rest, position) = (&rest[label.bytes.len()..], position + 1);
        }
        cluster.into_iter().for_each(put);
    }

    fn metadata(&mut self, metadata: &'a MetricMetadata) -> MetadataV2 {
        let (help_ref, unit_ref) = (self.of(&metadata.help), self.of(&metadata.unit));
        MetadataV2 { r#type: metadata.metric_type as i32, help_ref, unit_ref }
    }
}

/// Encodes the requests of one write, without an allocation per series.
#[derive(Default)]
struct Encoder<'a> {
    cluster: &'a str,
    requests: Vec<Request>,
    summary: WriteSummary,
    /// The current request.
    symbols: Symbols<'a>,
    encoded: Vec<u8>,
    items: u64,
}

impl<'a> Encoder<'a> {
    fn new(cluster: &'a str, series: usize) -> Self {
        let (mut encoder, series) =
            (Self { cluster, ..Self::default() }, series.min(REQUEST_BYTES / SERIES_BYTES));
        encoder.encoded.reserve(series * SERIES_BYTES);
        encoder.symbols.refs.reserve(series / 8);
        encoder.symbols.reset(cluster);
        encoder
    }

    fn batch(&mut self, batch: &'a SampleBatch) -> Result<(), WriteError> {
        if !batch.metadata.is_empty() {
            self.families(&batch.metadata, batch.target_namespace())?;
        }
        batch.rows.iter().try_for_each(|row| match row {
            SampleRow::Float(series, sample) => {
                self.put(&batch.labels[*series as usize], slice::from_ref(sample), None)
            }
            SampleRow::Other(series) => self.series(series),
        })
    }

    /// Metadata is sent as series without samples. Their namespace keeps the descriptions of teams apart.
    fn families(
        &mut self,
        families: &'a [(String, MetricMetadata)],
        namespace: Option<&'a str>,
    ) -> Result<(), WriteError> {
        for (name, metadata) in families.iter().filter(|(_, m)| *m != MetricMetadata::default()) {
            let mut labels_refs = vec![self.symbols.of(METRIC_NAME), self.symbols.of(name)];
            if let Some(namespace) = namespace {
                labels_refs.extend(self.symbols.cluster.into_iter().flatten());
                labels_refs.extend([self.symbols.of("namespace"), self.symbols.of(namespace)]);
            }
            let metadata = Some(self.symbols.metadata(metadata));
            let series = TimeSeriesV2 { labels_refs, metadata, ..Default::default() };
            put_nested(SERIES_FIELD, &mut self.encoded, |out| series.encode_raw(out));
            self.finish_above(REQUEST_BYTES)?;
        }
        Ok(())
    }

    fn series(&mut self, series: &'a SeriesWrite) -> Result<(), WriteError> {
        if series.temporality == Temporality::Delta {
            return Err(WriteError::new(ErrorClass::BadRequest, "remote write cannot carry deltas"));
        }
        if series.samples.is_empty() && series.histograms.is_empty() {
            return Ok(());
        }
        let mut rest = TimeSeriesV2::default();
        for s in &series.histograms {
            rest.histograms.push(Histogram { start_timestamp: s.start, ..Histogram::of(s.t, &s.h) });
        }
        for exemplar in &series.exemplars {
            let texts = exemplar.labels.iter().flat_map(|(name, value)| [name, value]);
            let labels_refs = texts.map(|text| self.symbols.of(text)).collect();
            rest.exemplars.push(ExemplarV2 { labels_refs, value: exemplar.v, timestamp: exemplar.t });
        }
        rest.metadata = series.metadata.as_ref().map(|metadata| self.symbols.metadata(metadata));
        self.items += series.histograms.len() as u64;
        self.summary.histograms += series.histograms.len() as u64;
        self.summary.exemplars += series.exemplars.len() as u64;
        self.put(&series.labels, &series.samples, Some(&rest))
    }

    /// Appends a series, with the other fields from `rest`.
    fn put(
        &mut self,
        labels: &'a Labels,
        samples: &[Sample],
        rest: Option<&TimeSeriesV2>,
    ) -> Result<(), WriteError> {
        put_nested(SERIES_FIELD, &mut self.encoded, |out| {
            put_nested(LABELS_FIELD, out, |out| self.symbols.put_labels(labels, out));
            for sample in samples {
                put_nested(SAMPLES_FIELD, out, |out| put_sample(sample, out));
            }
            if let Some(rest) = rest {
                rest.encode_raw(out);
            }
        });
        self.items += samples.len() as u64;
        self.summary.samples += samples.len() as u64;
        self.finish_above(REQUEST_BYTES)
    }

    /// Ends the request and starts another, if it has series and more than `bytes`.
    fn finish_above(&mut self, bytes: usize) -> Result<(), WriteError> {
        if !self.encoded.is_empty() && self.symbols.encoded.len() + self.encoded.len() > bytes {
            let message = &mut self.symbols.encoded;
            message.append(&mut self.encoded);
            let body = snap::raw::Encoder::new().compress_vec(message).map_err(unavailable)?.into();
            self.requests.push(Request {
                route: Route::Samples,
                body,
                items: std::mem::take(&mut self.items),
            });
            self.symbols.reset(self.cluster);
        }
        Ok(())
    }
}
