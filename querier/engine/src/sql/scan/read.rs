//! Reads the series of a few metrics at a time, and turns them into rows.
//!
//! It holds the labels of those metrics, the samples of one part and one batch of rows. It reads no samples for a list of series,
//! and only indexes for the distinct values of a label.

use std::{
    collections::{HashMap, VecDeque},
    ops::RangeInclusive,
    sync::Arc,
};

use arrow_array::{ArrayRef, DictionaryArray, Int32Array, RecordBatch, StringArray, UInt64Array};
use arrow_schema::SchemaRef;
use datafusion::physical_plan::metrics::Count;
use futures::{StreamExt, TryStreamExt, future::OptionFuture, stream};
use parking_lot::Mutex;
use sextant_model::{
    HistogramSample, Labels, METRIC_NAME, MatchOp, Matcher, SeriesBuf, SeriesSet, is_stale_nan,
};
use sextant_proto::SelectLimits;
use sextant_shard::MetadataEntry;

use super::periods::Unseen;
use crate::{
    dataset::{Dataset, SelectParts, Selection, Smallest, TENANT_LABEL, set_bytes},
    error::QueryError,
    operator::{Batches, SortBound, matcher},
    sql::{
        filters::ScanFilter,
        rows::{BATCH_BYTES, SampleBatches, batch, series_column, time_array},
        tables::{Column, TableKind},
    },
};

/// The most metrics that are read together, and the factor by which their number grows while they are small.
const METRICS_MAX: usize = 1024;
const METRICS_GROWTH: usize = 8;
/// This many listed series count like a part of samples.
const PART_SERIES: usize = 16 << 10;

#[derive(Clone)]
pub(super) struct Scan {
    pub dataset: Arc<Dataset>,
    pub filter: ScanFilter,
    pub columns: Vec<Column>,
    pub kind: TableKind,
    pub schema: SchemaRef,
    pub limits: SelectLimits,
    pub metadata: Arc<FamilyMetadata>,
    pub batch_rows: usize,
    pub part_samples: usize,
    pub series_read: Count,
    /// Whether it may leave parts unread.
    pub has_limit: bool,
    /// Whether it needs only the labels of each series.
    pub is_listing: bool,
    /// Whether other tasks read the other series.
    pub is_slice: bool,
    /// Whether the rows of a series are equal, and count once.
    pub is_distinct: bool,
    /// On the time.
    pub bound: Option<SortBound>,
    /// If set, only series with one of these values are needed.
    pub unseen: Option<Arc<Mutex<Unseen>>>,
}

type FamilyMetadata = HashMap<String, MetadataEntry>;

pub(super) async fn metadata(dataset: &Dataset, columns: &[Column]) -> Result<FamilyMetadata, QueryError> {
    let mut by_name = FamilyMetadata::new();
    if columns.iter().any(|c| matches!(c, Column::Type | Column::Unit | Column::Help)) {
        for entry in dataset.metadata().await? {
            by_name.entry(entry.name.clone()).or_insert(entry);
        }
    }
    Ok(by_name)
}

impl Scan {
    pub async fn start(self) -> Result<Batches, QueryError> {
        let label = self.only_label().filter(|_| self.is_distinct).map(str::to_owned);
        match label {
            Some(label) if self.is_listing => self.value_rows(&label).await,
            _ if self.kind == TableKind::Samples && (label.is_some() || self.bound.is_some()) => {
                Ok(self.in_periods(label))
            }
            _ => Arc::new(self).read().await,
        }
    }

    pub async fn read(self: Arc<Self>) -> Result<Batches, QueryError> {
        if self.is_slice { Ok(self.series(None).await?.0) } else { self.metrics().await }
    }

    fn only_label(&self) -> Option<&str> {
        match &self.columns[..] {
            [Column::Name] => Some(METRIC_NAME),
            // A tenant is listed even if it has no matching series.
            [Column::Label(label)] if label != TENANT_LABEL => Some(label),
            _ => None,
        }
    }

    /// The values of a label in the indexes, and whether some series lacks it.
    pub async fn values(&self, label: &str) -> Result<(Smallest<String>, bool), QueryError> {
        let (with, without) = (
            self.filter.selection(None, self.limits)?,
            self.filter.selection(Some(Matcher::equal(label, "")), self.limits)?,
        );
        let (values, lacking) = futures::try_join!(
            self.dataset.first_label_values(std::slice::from_ref(&with), Some(label), usize::MAX),
            self.dataset.first_label_values(std::slice::from_ref(&without), Some(METRIC_NAME), 1)
        )?;
        Ok((values, !lacking.into_parts().0.is_empty()))
    }

    /// A row for each value of a label, and a NULL if some series lacks it.
    async fn value_rows(&self, label: &str) -> Result<Batches, QueryError> {
        let (values, has_null) = self.values(label).await?;
        let (values, charge) = values.into_parts();
        let mut keys = (0..values.len() as i32).map(Some).chain(has_null.then_some(None));
        let (values, schema, rows) = (StringArray::from(values), self.schema.clone(), self.batch_rows);
        let batches = std::iter::from_fn(move || {
            let (own, _held) = (Vec::from_iter(keys.by_ref().take(rows)), &charge);
            let first = own.first()?.unwrap_or(0);
            let texts = Arc::new(values.slice(first as usize, own.iter().flatten().count()));
            let keys = Int32Array::from_iter(own.iter().map(|key| key.map(|key| key - first)));
            Some(batch(&schema, vec![Arc::new(DictionaryArray::new(keys, texts))], own.len()))
        });
        Ok(stream::iter(batches).boxed())
    }

    /// Begins with one metric, so that a `LIMIT` ends the scan early.
    async fn metrics(self: Arc<Self>) -> Result<Batches, QueryError> {
        let ScanFilter { matchers, start, end } = self.filter.clone();
        let names = match matchers.iter().find(|m| m.name == METRIC_NAME && m.op == MatchOp::Equal) {
            Some(named) => vec![named.value.to_string()],
            None => {
                let selection = Selection { matchers, start, end, limits: self.limits };
                self.dataset.label_values(&selection, Some(METRIC_NAME)).await?
            }
        };
        /// Transferring this much takes about as long as the round trips for one metric.
        const METRIC_BYTES: u64 = 8 << 20;
        let further =
            if self.has_limit || self.is_listing { 0 } else { names.len().saturating_sub(1) as u64 };
        let step = self.dataset.whole_blocks(start, end, further * METRIC_BYTES);
        let batches =
            stream::try_unfold((self, VecDeque::from(names), 1), |(scan, mut names, count)| async move {
                if names.is_empty() || scan.unseen.as_ref().is_some_and(|unseen| unseen.lock().is_empty()) {
                    return Ok::<_, QueryError>(None);
                }
                let (batches, count) = scan.first_metrics(&mut names, count).await?;
                Ok(Some((batches, (scan, names, count))))
            });
        Ok(step.stream(batches.try_flatten().boxed()).boxed())
    }

    /// Takes up to `count` names. Returns the rows of those metrics, and how many to take next.
    async fn first_metrics(
        self: &Arc<Self>,
        names: &mut VecDeque<String>,
        count: usize,
    ) -> Result<(Batches, usize), QueryError> {
        let mut count = count.min(names.len());
        loop {
            let named = match count {
                1 => Some(Matcher::equal(METRIC_NAME, &names[0])),
                _ => matcher(METRIC_NAME, &names.range(..count).cloned().collect()),
            };
            let found = OptionFuture::from(named.map(|named| self.series(Some(named)))).await.transpose();
            match found.map_err(QueryError::with_limit_keys) {
                Ok(Some((batches, parts))) => {
                    names.drain(..count);
                    return Ok((
                        batches,
                        if parts > 1 {
                            count.div_ceil(parts)
                        } else {
                            METRICS_MAX.min(count * METRICS_GROWTH)
                        },
                    ));
                }
                // The limits are for one metric.
                Ok(None) | Err(QueryError::Limit(_)) if count > 1 => count = count.div_ceil(METRICS_GROWTH),
                Ok(None) => return Err(QueryError::Internal("a metric has no matcher".to_owned())),
                Err(error) => return Err(error),
            }
        }
    }

    /// The rows of some metrics or of all, and the number of their parts.
    async fn series(self: &Arc<Self>, names: Option<Matcher>) -> Result<(Batches, usize), QueryError> {
        let are_several = names.as_ref().is_some_and(|names| names.op != MatchOp::Equal);
        let mut selection = self.filter.selection(names, self.limits)?;
        selection.matchers.extend(self.unseen.as_ref().and_then(|unseen| unseen.lock().matcher()));
        if self.is_listing {
            let (labels, charge) = self.dataset.first_series(&[selection], usize::MAX).await?.into_parts();
            let (parts, offsets) = (labels.len().div_ceil(PART_SERIES), vec![0; labels.len() + 1]);
            let rows = self.clone().rows(SeriesSet { labels, offsets, ..SeriesSet::default() })?;
            return Ok((rows.inspect(move |_| _ = &charge).boxed(), parts));
        }
        let tenants = self.dataset.parts_by_tenant(&selection, self.part_samples, 1).await?;
        if are_several && tenants.iter().any(|parts| parts.is_near_limits) {
            return Err(QueryError::Limit("these metrics must be read in smaller groups".to_owned()));
        }
        let (scan, has_limit, count) =
            (self.clone(), self.has_limit, tenants.iter().map(SelectParts::len).sum());
        let parts = tenants
            .into_iter()
            .map(move |parts| Arc::new(if has_limit { parts.until_limit() } else { parts }))
            .flat_map(|parts| (0..parts.len()).map(move |i| (parts.clone(), i)));
        Ok((
            stream::iter(parts).then(move |(parts, i)| scan.clone().part(parts, i)).try_flatten().boxed(),
            count,
        ))
    }

    async fn part(self: Arc<Self>, parts: Arc<SelectParts>, i: usize) -> Result<Batches, QueryError> {
        if self.unseen.as_ref().is_some_and(|unseen| !unseen.lock().has_any(parts.labels(i))) {
            return Ok(stream::empty().boxed());
        }
        let mut set = parts.read(i).await?;
        if self.kind == TableKind::Samples {
            let times = self.bound.as_ref().map_or(i64::MIN..=i64::MAX, SortBound::range);
            set = samples_for_rows(set, &times, if self.is_distinct { 1 } else { usize::MAX });
        }
        self.unseen.iter().for_each(|unseen| unseen.lock().remove(&set.labels));
        self.rows(set)
    }

    fn rows(self: Arc<Self>, set: SeriesSet) -> Result<Batches, QueryError> {
        let set = Arc::new(set);
        self.series_read.add(set.len());
        let samples = set_bytes(&set);
        let charge = self.dataset.memory().reserve(samples)?;
        let batch_bytes = BATCH_BYTES.min(self.dataset.memory().limit() / 64);
        let batches = match self.kind {
            TableKind::Samples => stream::iter(SampleBatches::new(
                set,
                &self.columns,
                &self.schema,
                self.batch_rows,
                batch_bytes,
            ))
            .boxed(),
            TableKind::Metrics => {
                let widest = set.labels.iter().map(|labels| labels.as_bytes().len()).max().unwrap_or(0);
                let rows =
                    (batch_bytes / (2 * widest + 8 * self.columns.len() + 1)).clamp(1, self.batch_rows);
                let metrics = set
                    .labels
                    .chunk_by(|a, b| self.metadata.is_empty() || a.metric_name() == b.metric_name());
                let lengths: Vec<usize> =
                    metrics.flat_map(|metric| metric.chunks(rows)).map(<[Labels]>::len).collect();
                let mut end = 0;
                let next = move |length| {
                    end += length;
                    self.series_rows(&set.slice(end - length..end))
                };
                stream::iter(lengths).map(next).boxed()
            }
        };
        let charged = move |batch: Result<RecordBatch, QueryError>| {
            charge.resize(samples + batch.as_ref().map_or(0, RecordBatch::get_array_memory_size))?;
            batch
        };
        Ok(batches.map(charged).boxed())
    }

    /// A row for each series of `set`, which all have the same metadata.
    fn series_rows(&self, set: &SeriesSet) -> Result<RecordBatch, QueryError> {
        let family =
            set.labels.first().and_then(|labels| family_metadata(labels.metric_name(), &self.metadata));
        // A series that has only staleness markers gets their times.
        let times = |i: usize| {
            let ((times, values), histograms) = (set.floats(i), set.histograms(i));
            let floats = times.iter().zip(values).map(|(t, v)| (is_stale_nan(*v), *t));
            let all = floats.chain(histograms.iter().map(|sample| (sample.h.is_stale(), sample.t)));
            let (first, last) = (all.clone().min(), all.clone().map(|(is_marker, t)| (!is_marker, t)).max());
            let count = all.filter(|(is_marker, _)| !is_marker).count();
            (first.unwrap_or_default().1, last.unwrap_or_default().1, count as u64)
        };
        let times = Vec::from_iter((0..set.len()).map(times));
        let series: Vec<usize> = (0..set.len()).collect();
        let constant = |text: Option<&str>| -> ArrayRef {
            let keys = Int32Array::from(vec![text.map(|_| 0); set.len()]);
            Arc::new(DictionaryArray::new(keys, Arc::new(StringArray::from(vec![text.unwrap_or("")]))))
        };
        let arrays = self
            .columns
            .iter()
            .map(|c| -> Result<ArrayRef, QueryError> {
                Ok(match c {
                    Column::Type => constant(family.map(|m| m.metadata.metric_type.as_str())),
                    Column::Unit => constant(family.map(|m| m.metadata.unit.as_str())),
                    Column::Help => constant(family.map(|m| m.metadata.help.as_str())),
                    Column::FirstTime => time_array(times.iter().map(|own| own.0)),
                    Column::LastTime => time_array(times.iter().map(|own| own.1)),
                    Column::SampleCount => {
                        Arc::new(UInt64Array::from_iter_values(times.iter().map(|own| own.2)))
                    }
                    other => series_column(set, other, &series, &vec![1; set.len()])?,
                })
            })
            .collect::<Result<Vec<_>, _>>()?;
        batch(&self.schema, arrays, set.len())
    }
}

/// The first `most` floats and histograms of each series within `times`. A staleness marker only says that a series has ended. As in
/// PromQL's range functions, it is no sample.
fn samples_for_rows(set: SeriesSet, times: &RangeInclusive<i64>, most: usize) -> SeriesSet {
    let are_all = most == usize::MAX && *times == (i64::MIN..=i64::MAX);
    if are_all && !set.v.iter().any(|&v| is_stale_nan(v)) && !set.h.iter().any(|sample| sample.h.is_stale()) {
        return set;
    }
    let (mut kept, mut series) = (SeriesSet::new(), SeriesBuf::default());
    for (i, labels) in set.labels.iter().enumerate() {
        let (t, v) = set.floats(i);
        let within = t.partition_point(|t| t < times.start())..t.partition_point(|t| t <= times.end());
        series.clear();
        for at in within.filter(|&at| !is_stale_nan(v[at])).take(most) {
            series.t.push(t[at]);
            series.v.push(v[at]);
            series.start.extend(set.starts(i).get(at));
        }
        let is_kept = |sample: &&HistogramSample| times.contains(&sample.t) && !sample.h.is_stale();
        series.h.extend(set.histograms(i).iter().filter(is_kept).take(most).cloned());
        if !series.is_empty() {
            kept.append(labels.clone(), &mut series);
        }
    }
    kept
}

/// The metadata of a metric, looked up by its own name and then by its family's.
fn family_metadata<'a>(name: &str, metadata: &'a FamilyMetadata) -> Option<&'a MetadataEntry> {
    metadata.get(name).or_else(|| {
        ["_total", "_bucket", "_count", "_sum", "_created", "_info"]
            .iter()
            .find_map(|suffix| metadata.get(name.strip_suffix(suffix)?))
    })
}
