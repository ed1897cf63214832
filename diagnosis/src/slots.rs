//! Limits the concurrent reads of diagnoses that nobody requested by hand, since rules and users wait for the same query slots.

use std::sync::Arc;

use arrow_array::RecordBatch;
use async_trait::async_trait;
use futures::{
    FutureExt, StreamExt,
    stream::{self, BoxStream},
};
use sextant_changes::{HistoryReader, Outline, Page, ServiceCall, TimeRange, Wanted};
use sextant_kubernetes::{Event, ObjectFilter, Version};
use sextant_model::{Labels, ScopedTenant};

use crate::{Claim, LogPatterns, Points, ReaderOf, Result, SignalReader, Sources, Turns};

/// A number of reads that may run at once.
#[derive(Clone)]
pub struct ReadSlots {
    turns: Turns,
    claim: Claim,
}

struct Limited {
    history: Arc<dyn HistoryReader>,
    signals: Option<Arc<dyn SignalReader>>,
    slots: ReadSlots,
}

impl ReadSlots {
    pub fn new(count: usize) -> Self {
        let mut claim = Claim::of(&[]);
        claim.is_urgent = true;
        Self { turns: Turns::new(count), claim }
    }

    /// The same slots, for the reads of one claim. Its rank is ignored, since all work that has started must advance.
    #[must_use]
    pub fn claimed(&self, mut claim: Claim) -> Self {
        claim.rank = (0, 0);
        Self { turns: self.turns.clone(), claim }
    }

    /// A reader whose reads each wait for a slot.
    pub fn limit(&self, reader: Arc<dyn SignalReader>) -> Arc<dyn SignalReader> {
        Arc::new(Limited { history: reader.clone(), signals: Some(reader), slots: self.clone() })
    }

    /// The same, but all signals other than objects and events are empty.
    pub fn limit_history(&self, history: Arc<dyn HistoryReader>) -> Arc<dyn SignalReader> {
        Arc::new(Limited { history, signals: None, slots: self.clone() })
    }
}

impl Limited {
    async fn in_turn<T>(&self, read: impl Future<Output = T>) -> T {
        let _slot = self.slots.turns.take(self.slots.claim.clone()).await;
        read.await
    }
}

#[async_trait]
impl HistoryReader for Limited {
    async fn state(&self, filter: &ObjectFilter, at: i64) -> Result<Vec<Version>> {
        self.in_turn(self.history.state(filter, at)).await
    }

    async fn versions(&self, filter: &ObjectFilter, range: TimeRange) -> Result<Vec<Version>> {
        self.in_turn(self.history.versions(filter, range)).await
    }

    async fn events(&self, filter: &ObjectFilter, range: TimeRange) -> Result<Vec<Event>> {
        self.in_turn(self.history.events(filter, range)).await
    }

    async fn calls(&self, range: TimeRange) -> Result<Vec<ServiceCall>> {
        self.in_turn(self.history.calls(range)).await
    }

    async fn calls_in(&self, cluster: &str, range: TimeRange) -> Result<Vec<ServiceCall>> {
        self.in_turn(self.history.calls_in(cluster, range)).await
    }

    async fn outlines(&self, filter: &ObjectFilter, wanted: Wanted, limit: usize) -> Result<Vec<Outline>> {
        self.in_turn(self.history.outlines(filter, wanted, limit)).await
    }

    async fn page(&self, outlines: &[Outline]) -> Result<Page> {
        self.in_turn(self.history.page(outlines)).await
    }

    fn memory_limit(&self) -> usize {
        self.history.memory_limit()
    }

    fn reserve(&self, bytes: usize) -> Result<()> {
        self.history.reserve(bytes)
    }
}

#[async_trait]
impl SignalReader for Limited {
    async fn series(&self, query: &str, range: TimeRange, step: i64) -> Result<Vec<(Labels, Points)>> {
        let Some(signals) = &self.signals else { return Ok(Vec::new()) };
        self.in_turn(signals.series(query, range, step)).await
    }

    async fn series_looking_back(
        &self,
        query: &str,
        range: TimeRange,
        step: i64,
        lookback: i64,
    ) -> Result<Vec<(Labels, Points)>> {
        let Some(signals) = &self.signals else { return Ok(Vec::new()) };
        self.in_turn(signals.series_looking_back(query, range, step, lookback)).await
    }

    fn sources(&self) -> Sources {
        self.signals.as_ref().map(|signals| signals.sources()).unwrap_or_default()
    }

    async fn lines(&self, selectors: &[String], range: TimeRange, found: LogPatterns) -> Result<LogPatterns> {
        let Some(signals) = &self.signals else { return Ok(found) };
        self.in_turn(signals.lines(selectors, range, found)).await
    }

    fn rows(&self, statement: &str) -> BoxStream<'static, Result<RecordBatch>> {
        let Some(signals) = self.signals.clone() else { return stream::empty().boxed() };
        let statement = statement.to_owned();
        let ReadSlots { turns, claim } = self.slots.clone();
        let rows = async move { turns.take(claim).await }.map(move |slot| {
            signals.rows(&statement).inspect(move |_| {
                let _held = &slot;
            })
        });
        rows.flatten_stream().boxed()
    }

    fn origin(&self) -> Option<(Vec<ScopedTenant>, ReaderOf)> {
        let ((tenants, reader_of), slots) = (self.signals.as_ref()?.origin()?, self.slots.clone());
        Some((tenants, Arc::new(move |tenants| slots.limit(reader_of(tenants)))))
    }
}
