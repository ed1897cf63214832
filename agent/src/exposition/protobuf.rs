//! The protobuf format: reads length-delimited metric families and converts them to samples.

use prost::Message;
use sextant_model::{Histogram as NativeHistogram, ResetHint, Span};
use sextant_proto::metric_family::{
    BucketSpan, Exemplar, FamilyType, Histogram, LabelPair, Metric, MetricFamily, Timestamp,
};

use super::{error::ParseError, views::FamilyView};

/// Iterates over the families in a body. Stops after an error.
#[derive(Clone, Debug)]
pub struct FamilyReader<'a> {
    body: &'a [u8],
    at: usize,
    /// The number and the offset of the last family.
    message: usize,
    offset: usize,
}

impl<'a> FamilyReader<'a> {
    /// Reads from the beginning of a body.
    pub fn new(body: &'a [u8]) -> Self {
        Self { body, at: 0, message: 0, offset: 0 }
    }

    pub(crate) fn next_view(&mut self) -> Option<Result<FamilyView<'a>, ParseError>> {
        self.read(FamilyView::decode, |family| family.name)
    }

    /// An error in the last family.
    pub(crate) fn error(&self, reason: &impl ToString) -> ParseError {
        ParseError::Protobuf { message: self.message, offset: self.offset, reason: reason.to_string() }
    }

    fn read<T>(
        &mut self,
        decode: impl Fn(&'a [u8]) -> Result<T, String>,
        name: impl Fn(&T) -> &str,
    ) -> Option<Result<T, ParseError>> {
        let mut rest = self.body.get(self.at..).filter(|rest| !rest.is_empty())?;
        (self.message, self.offset, self.at) = (self.message + 1, self.at, self.body.len());
        let family =
            prost::decode_length_delimiter(&mut rest).map_err(|e| e.to_string()).and_then(|length| {
                let Some(message) = rest.get(..length) else {
                    return Err(format!("declared length is {length} bytes, but only {} remain", rest.len()));
                };
                let family = decode(message)?;
                if name(&family).is_empty() {
                    return Err("a metric family without a name".into());
                }
                self.at -= rest.len() - length;
                Ok(family)
            });
        Some(family.map_err(|reason| self.error(&reason)))
    }
}

impl Iterator for FamilyReader<'_> {
    type Item = Result<MetricFamily, ParseError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read(|message| MetricFamily::decode(message).map_err(|e| e.to_string()), MetricFamily::name)
    }
}

/// A float sample of a metric.
#[derive(Clone, Copy, Debug)]
pub struct ClassicSample<'a> {
    /// The suffix of the family name.
    pub suffix: &'static str,
    /// `le` or `quantile` and its value.
    pub boundary: Option<(&'static str, f64)>,
    /// The value.
    pub value: f64,
    /// The bucket's or counter's exemplar.
    pub exemplar: Option<&'a Exemplar>,
    /// The created timestamp, when the counter was zero.
    pub created: Option<Timestamp>,
}

/// Calls `each` with every float sample of a metric. A histogram yields its classic series.
pub fn classic_samples<'a>(
    family: &MetricFamily,
    metric: &'a Metric,
    each: &mut dyn FnMut(ClassicSample<'a>),
) {
    classic_samples_of(family.r#type(), metric, each);
}

pub(crate) fn classic_samples_of<'a>(
    family_type: FamilyType,
    metric: &'a Metric,
    each: &mut dyn FnMut(ClassicSample<'a>),
) {
    let plain = |value| ClassicSample { suffix: "", boundary: None, value, exemplar: None, created: None };
    match family_type {
        FamilyType::Counter => {
            if let Some(c) = &metric.counter {
                let exemplar = c.exemplar.as_ref();
                each(ClassicSample { exemplar, created: c.created_timestamp, ..plain(c.value()) });
            }
        }
        FamilyType::Gauge => {
            if let Some(g) = &metric.gauge {
                each(plain(g.value()));
            }
        }
        FamilyType::Untyped => {
            if let Some(u) = &metric.untyped {
                each(plain(u.value()));
            }
        }
        FamilyType::Summary => {
            let Some(s) = &metric.summary else { return };
            let part = |suffix, value| ClassicSample { suffix, created: s.created_timestamp, ..plain(value) };
            each(part("_count", s.sample_count() as f64));
            each(part("_sum", s.sample_sum()));
            for q in &s.quantile {
                each(ClassicSample { boundary: Some(("quantile", q.quantile())), ..plain(q.value()) });
            }
        }
        FamilyType::Histogram | FamilyType::GaugeHistogram => {
            if let Some(h) = &metric.histogram {
                classic_histogram(h, each);
            }
        }
    }
}

fn classic_histogram<'a>(h: &'a Histogram, each: &mut dyn FnMut(ClassicSample<'a>)) {
    let created = h.created_timestamp;
    let part = |suffix, value| ClassicSample { suffix, boundary: None, value, exemplar: None, created };
    let all = h.sample_count_float.filter(|c| *c > 0.0).unwrap_or_else(|| h.sample_count() as f64);
    each(part("_count", all));
    each(part("_sum", h.sample_sum()));
    let mut infinite = false;
    for b in &h.bucket {
        infinite |= b.upper_bound() == f64::INFINITY;
        let value =
            b.cumulative_count_float.filter(|c| *c > 0.0).unwrap_or_else(|| b.cumulative_count() as f64);
        let boundary = Some(("le", b.upper_bound()));
        each(ClassicSample { boundary, exemplar: b.exemplar.as_ref(), ..part("_bucket", value) });
    }
    if !infinite {
        each(ClassicSample { boundary: Some(("le", f64::INFINITY)), ..part("_bucket", all) });
    }
}

/// Whether a histogram has a native part, that is, any spans or a zero bucket.
pub fn is_native(h: &Histogram) -> bool {
    !h.positive_span.is_empty()
        || !h.negative_span.is_empty()
        || h.zero_threshold() > 0.0
        || h.zero_count() > 0
        || h.zero_count_float() > 0.0
}

/// Maximum buckets per histogram. Far above what client libraries produce (160), it bounds the allocation that a span's
/// length can cause.
const NATIVE_BUCKETS_MAX: u64 = 1 << 16;

/// The schemas whose bucket bounds are powers of `2^(2^-schema)`.
const NATIVE_SCHEMAS: std::ops::RangeInclusive<i32> = -4..=8;

/// The native part of a histogram, or `Ok(None)` if it has none.
pub fn native_histogram(h: &Histogram, is_gauge: bool) -> Result<Option<NativeHistogram>, &'static str> {
    if !is_native(h) {
        return Ok(None);
    }
    if !NATIVE_SCHEMAS.contains(&h.schema()) {
        return Err("native histogram schema must be between -4 and 8");
    }
    let is_float = h.sample_count_float() > 0.0 || h.zero_count_float() > 0.0;
    let side = |spans: &[BucketSpan], deltas: &[i64], counts: &[f64]| {
        let length: u64 = spans.iter().map(|s| u64::from(s.length())).sum();
        if length > NATIVE_BUCKETS_MAX {
            return Err("too many buckets in a native histogram");
        }
        let buckets = if is_float { counts.to_vec() } else { absolute(deltas) };
        if buckets.len() as u64 != length {
            return Err("the spans of a native histogram do not match its buckets");
        }
        let spans = spans.iter().map(|s| Span { offset: s.offset(), length: s.length() }).collect();
        Ok::<_, &'static str>((spans, buckets))
    };
    let (positive_spans, positive_buckets) = side(&h.positive_span, &h.positive_delta, &h.positive_count)?;
    let (negative_spans, negative_buckets) = side(&h.negative_span, &h.negative_delta, &h.negative_count)?;
    Ok(Some(NativeHistogram {
        reset_hint: if is_gauge { ResetHint::Gauge } else { ResetHint::Unknown },
        schema: h.schema(),
        integer: !is_float,
        zero_threshold: h.zero_threshold(),
        zero_count: if is_float { h.zero_count_float() } else { h.zero_count() as f64 },
        count: if is_float { h.sample_count_float() } else { h.sample_count() as f64 },
        sum: h.sample_sum(),
        positive_spans,
        positive_buckets,
        negative_spans,
        negative_buckets,
        custom_values: Vec::new(),
    }))
}

fn absolute(deltas: &[i64]) -> Vec<f64> {
    let mut count = 0i64;
    let sum = |d: &i64| {
        count = count.wrapping_add(*d);
        count as f64
    };
    deltas.iter().map(sum).collect()
}

/// Labels as string pairs.
pub fn label_pairs(labels: &[LabelPair]) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().map(|l| (l.name(), l.value()))
}
