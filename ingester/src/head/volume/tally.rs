//! Attributes the rows of a batch to counters. The work is per run of series, per stream or per resource.

use std::sync::Arc;

use arrow_array::{RecordBatch, cast::AsArray};
use parking_lot::Mutex;
use sextant_model::Labels;
use sextant_shard::volume::{place_of, place_runs};
use sextant_tables::{Signal, Table, audit, batch_bytes};

use super::{Counters, Sealed, survey::Survey};

/// In place of a counter, for the usage series themselves.
const OWN: u32 = u32::MAX;
/// If namespaces alternate more often, a plain loop over the series is faster than following their runs.
const RUN_MIN: usize = 4;
const PLAIN_SERIES: usize = 32;
/// Of the rejected label sets that wait for a survey.
const REFUSED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(super) struct Member {
    pub counter: u32,
    /// The first of the consecutive series that have this counter.
    pub run_start: u32,
}

/// The counters of a partition's series or streams.
#[derive(Default)]
pub(crate) struct Tally {
    /// Empty before format 4.
    pub(super) members: Vec<Member>,
    /// The number of usage series, which do not count against limits.
    pub own_series: u64,
    /// By counter, the rows and bytes of the current batch.
    added: Vec<[u64; 2]>,
    /// The counters that have any.
    touched: Vec<u32>,
    /// During a batch, the tenant's sealed samples and their newest time.
    pub(super) sealed: Option<(Arc<Vec<Arc<Sealed>>>, i64)>,
    /// A label that grows at the limit shows only in rejected series. Not replicated.
    refused: Mutex<(Vec<Labels>, usize)>,
    pub(super) survey: Arc<Mutex<Survey>>,
}

impl Tally {
    /// Assigns counters to the series below `count` that have none. Returns the memory that this takes.
    pub(crate) fn assign<'a>(
        &mut self,
        counters: &mut Counters,
        signal: Signal,
        count: usize,
        labels: impl Fn(usize) -> &'a [u8],
    ) -> usize {
        let (new, mut last) = (self.members.len()..count, None);
        for series in new.clone() {
            let place @ [cluster, namespace] = place_of(labels(series));
            last.take_if(|(known, _)| *known != place);
            let (_, counter) =
                *last.get_or_insert_with(|| (place, counters.index([signal.name(), cluster, namespace, ""])));
            counters.all[counter as usize].series += 1;
            self.added.resize(self.added.len().max(counter as usize + 1), [0; 2]);
            self.push(counter);
        }
        new.len() * size_of::<Member>()
    }

    /// Marks the series below `count` that have no counter as usage series.
    pub(crate) fn assign_own(&mut self, count: usize) {
        for _ in self.members.len()..count {
            self.own_series += 1;
            self.push(OWN);
        }
    }

    fn push(&mut self, counter: u32) {
        let same = self.members.last().filter(|last| last.counter == counter).copied();
        self.members.push(same.unwrap_or(Member { counter, run_start: self.members.len() as u32 }));
    }

    pub(crate) fn is_own(&self, series: u32) -> bool {
        self.members.get(series as usize).is_some_and(|member| member.counter == OWN)
    }

    /// Adds `rows` and `bytes` for each of `count` consecutive series.
    #[inline]
    pub(crate) fn add(&mut self, first: u32, count: u32, rows: u64, bytes: u64) {
        let (added, touched) = (&mut self.added[..], &mut self.touched);
        let mut add = |member: &Member, series: u64| {
            let Some(sum) = added.get_mut(member.counter as usize) else { return };
            if sum[0] == 0 {
                touched.push(member.counter);
            }
            *sum = [sum[0] + series * rows, sum[1] + series * bytes];
        };
        let mut members = self.members.get(first as usize..(first + count) as usize).unwrap_or_default();
        while let Some(last) = members.last() {
            let mut rest = last.run_start.saturating_sub(first) as usize;
            if members.len() - rest >= RUN_MIN {
                add(last, (members.len() - rest) as u64);
            } else {
                rest = members.len().saturating_sub(PLAIN_SERIES);
                members[rest..].iter().for_each(|member| add(member, 1));
            }
            members = &members[..rest];
        }
    }

    /// The seals that have a sample at this time.
    #[inline]
    pub(super) fn sealed_at(&self, t: i64) -> impl Iterator<Item = &Arc<Sealed>> {
        let all = self.sealed.as_ref().filter(|(_, newest)| t <= *newest).map_or(&[][..], |(all, _)| all);
        all.iter().filter(move |sealed| sealed.has_time(t))
    }

    /// Ends a batch.
    pub(crate) fn commit(&mut self, counters: &mut Counters, now_ms: i64) {
        self.sealed = None;
        for counter in self.touched.drain(..) {
            let [rows, bytes] = std::mem::take(&mut self.added[counter as usize]);
            counters.all[counter as usize].add(rows, bytes, now_ms);
        }
    }

    /// Notes valid labels that a limit has rejected. Their namespace stays due, even if it stores nothing.
    pub(crate) fn refuse(&mut self, counters: &mut Counters, signal: Signal, labels: &[u8], now_ms: i64) {
        let [cluster, namespace] = place_of(labels);
        let index = counters.index([signal.name(), cluster, namespace, ""]);
        counters.all[index as usize].add(0, 0, now_ms);
        let (refused, bytes) = self.refused.get_mut();
        if *bytes < REFUSED_BYTES_MAX {
            *bytes += size_of::<Labels>() + labels.len();
            refused.push(Labels::from_trusted_bytes(labels));
        }
    }

    pub(super) fn take_refused(&self) -> Vec<Labels> {
        std::mem::take(&mut *self.refused.lock()).0
    }
}

impl Counters {
    /// Counts the rows of a table. A row's bytes are those of its own strings, and an equal part of the rest of the batch.
    pub(crate) fn add_rows(&mut self, table: Table, batch: &RecordBatch, now_ms: i64) {
        if table.name() == audit::NAME || batch.num_rows() == 0 {
            return;
        }
        let offsets = Vec::from_iter(batch.columns().iter().filter_map(|column| {
            let of_text = column.as_string_opt::<i32>().map(|texts| texts.value_offsets());
            of_text.or_else(|| Some(column.as_binary_opt::<i32>()?.value_offsets()))
        }));
        let own_bytes =
            |start: usize, end: usize| offsets.iter().map(|at| (at[end] - at[start]) as usize).sum::<usize>();
        let rest = batch_bytes(batch).saturating_sub(own_bytes(0, batch.num_rows())) / batch.num_rows();
        for ([cluster, namespace], rows) in place_runs(batch) {
            let index = self.index([table.name(), cluster, namespace, ""]);
            let bytes = own_bytes(rows.start, rows.end) + rest * rows.len();
            self.all[index as usize].add(rows.len() as u64, bytes as u64, now_ms);
        }
    }
}
