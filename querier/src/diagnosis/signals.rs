//! Reads metrics, log lines and tables for a diagnosis.

use std::sync::Arc;

use arrow_array::RecordBatch;
use async_trait::async_trait;
use futures::{
    FutureExt, StreamExt,
    stream::{self, BoxStream},
};
use sextant_changes::{HistoryReader, Outline, Page, QueryError as Failure, ServiceCall, TimeRange, Wanted};
use sextant_diagnosis::{LogPatterns, Points, ReaderOf, SignalReader, Sources};
use sextant_kubernetes::{ObjectFilter, Version};
use sextant_logql_engine::{LogError, Scan};
use sextant_model::{Gaps, Labels, ScopedTenant};
use sextant_promql_eval::{Cell, QueryKind};
use sextant_querier_engine::{
    PromAnswer, PromQuery, QueryError, RequestReader,
    memory::parsing,
    sql::{Event, Rows, stream_within},
};

pub(super) const MILLISECOND: i64 = 1_000_000;
/// Of the lines that are reconstructed at a time.
const BATCH_ROWS: usize = 1024;
const BATCH_BYTES: usize = 256 << 10;

/// The reader of one diagnosis.
pub(super) struct Signals {
    pub reader: RequestReader,
    pub sources: Sources,
}

#[async_trait]
impl SignalReader for Signals {
    async fn series(
        &self,
        query: &str,
        range: TimeRange,
        step: i64,
    ) -> Result<Vec<(Labels, Points)>, Failure> {
        self.reader.promql(range_query(query, &range, step, None), points_of).await
    }

    async fn series_looking_back(
        &self,
        query: &str,
        range: TimeRange,
        step: i64,
        lookback: i64,
    ) -> Result<Vec<(Labels, Points)>, Failure> {
        self.reader.promql(range_query(query, &range, step, Some(lookback / MILLISECOND)), points_of).await
    }

    fn sources(&self) -> Sources {
        self.sources.clone()
    }

    async fn lines(
        &self,
        selectors: &[String],
        range: TimeRange,
        patterns: LogPatterns,
    ) -> Result<LogPatterns, Failure> {
        let selectors = selectors.to_vec();
        self.reader.run(|reader| read_lines(reader, selectors, range, patterns).boxed()).await
    }

    async fn streams(&self, selectors: &[String], range: TimeRange) -> Result<Vec<Labels>, Failure> {
        let selectors = selectors.to_vec();
        self.reader.run(|reader| read_streams(reader, selectors, range).boxed()).await
    }

    fn rows(&self, statement: &str) -> BoxStream<'static, Result<RecordBatch, Failure>> {
        let batches = stream::try_unfold(
            (stream_within(&self.reader, statement), None),
            |(mut events, _charge)| async move {
                loop {
                    match events.next().await.map_err(|error| Failure::from(QueryError::from(error)))? {
                        Some(Event::Start { .. }) => {}
                        Some(Event::Rows(Rows { batch, charge })) => {
                            return Ok(Some((batch, (events, Some(charge)))));
                        }
                        None => return Ok(None),
                    }
                }
            },
        );
        batches.boxed()
    }

    fn origin(&self) -> Option<(Vec<ScopedTenant>, ReaderOf)> {
        let (tenants, sources) = (self.reader.tenants(), self.sources.clone());
        // The closure may outlive this reader, and must not keep its results charged.
        let own = self.reader.for_tenants(tenants.to_vec());
        let gaps = Gaps::of(tenants).cloned();
        let reader_of = move |tenants: Vec<ScopedTenant>| -> Arc<dyn SignalReader> {
            let tenants = gaps.as_ref().map(|gaps| gaps.attach(&tenants)).unwrap_or(tenants);
            Arc::new(Self { reader: own.for_tenants(tenants), sources: sources.clone() })
        };
        Some((tenants.to_vec(), Arc::new(reader_of)))
    }
}

#[async_trait]
impl HistoryReader for Signals {
    async fn state(&self, filter: &ObjectFilter, at: i64) -> Result<Vec<Version>, Failure> {
        self.reader.state(filter, at).await
    }

    async fn versions(&self, filter: &ObjectFilter, range: TimeRange) -> Result<Vec<Version>, Failure> {
        self.reader.versions(filter, range).await
    }

    async fn events(
        &self,
        filter: &ObjectFilter,
        range: TimeRange,
    ) -> Result<Vec<sextant_kubernetes::Event>, Failure> {
        self.reader.events(filter, range).await
    }

    async fn calls(&self, range: TimeRange) -> Result<Vec<ServiceCall>, Failure> {
        self.reader.calls(range).await
    }

    async fn calls_in(&self, cluster: &str, range: TimeRange) -> Result<Vec<ServiceCall>, Failure> {
        self.reader.calls_in(cluster, range).await
    }

    async fn outlines(
        &self,
        filter: &ObjectFilter,
        wanted: Wanted,
        limit: usize,
    ) -> Result<Vec<Outline>, Failure> {
        self.reader.outlines(filter, wanted, limit).await
    }

    async fn page(&self, outlines: &[Outline]) -> Result<Page, Failure> {
        self.reader.page(outlines).await
    }

    fn memory_limit(&self) -> usize {
        self.reader.memory_limit()
    }

    fn reserve(&self, bytes: usize) -> Result<(), Failure> {
        self.reader.reserve(bytes)
    }
}

fn range_query(query: &str, range: &TimeRange, step: i64, lookback: Option<i64>) -> PromQuery {
    let [start, end, step] = [*range.start(), *range.end(), step].map(|time| time / MILLISECOND);
    let (query, kind) = (query.to_owned(), QueryKind::Range);
    PromQuery { query, kind, start, end, step, timeout: None, lookback, partial: false }
}

fn points_of(reader: &RequestReader, answer: PromAnswer) -> Result<Vec<(Labels, Points)>, QueryError> {
    let (mut found, mut bytes) = (Vec::new(), 0);
    for series in answer.result.series() {
        let mut points = Vec::new();
        for (time, cell) in series.points {
            if let Cell::Float(value) = cell {
                points.push((time * MILLISECOND, value));
            }
        }
        bytes += series.labels.as_bytes().len() + points.capacity() * size_of::<(i64, f64)>();
        found.push((series.labels, points));
    }
    reader.memory().grow(bytes)?;
    Ok(found)
}

async fn read_streams(
    reader: RequestReader,
    selectors: Vec<String>,
    range: TimeRange,
) -> Result<Vec<Labels>, QueryError> {
    let view = reader.log_view().await?;
    let mut parsed = Vec::new();
    for selector in &selectors {
        let matchers = parsing(view.results(), selector.len(), || sextant_logql::parse_selector(selector))?;
        parsed.push(matchers.map_err(LogError::Parse)?);
    }
    let streams = view.stream_labels(&parsed, range.into_inner()).await?;
    reader.memory().grow(streams.iter().map(|labels| labels.as_bytes().len()).sum())?;
    Ok(streams)
}

/// Uses the scan of the table `logs` directly, which saves copying the labels into each row.
async fn read_lines(
    reader: RequestReader,
    selectors: Vec<String>,
    range: TimeRange,
    mut patterns: LogPatterns,
) -> Result<LogPatterns, QueryError> {
    let view = reader.log_view().await?;
    let held = view.charge();
    for selector in &selectors {
        let matchers = parsing(view.results(), selector.len(), || sextant_logql::parse_selector(selector))?;
        let scan = Scan::new(matchers.map_err(LogError::Parse)?, range.clone().into_inner());
        let units = view.scan_rows(&scan, false).await?;
        for unit in 0..units.units() {
            let Some(mut cursor) = units.open(unit).await? else { continue };
            while let Some(rows) = cursor.read(BATCH_ROWS, BATCH_BYTES)? {
                for (row, line) in rows.lines().enumerate() {
                    patterns.add(&rows.streams[rows.stream[row] as usize], rows.timestamp_ns[row], line);
                }
                held.resize(patterns.memory() + rows.bytes())?;
                // Reading from memory never waits, and a query can only be cancelled while it does.
                tokio::task::yield_now().await;
            }
        }
    }
    Ok(patterns)
}
