//! Remembers which timestamps of a partition were written or deleted, and at which WAL position. Also its load.
//!
//! The journal outlives generations, so flushes do not affect it. Every replica builds it while it applies the WAL, so
//! a cursor stays valid at the next leader. It is in no checkpoint: a cursor from before the replayed WAL gets all time.
//!
//! Constraint: it may report more than has changed, but never less. Only the activity of tenants leaves out the samples with which
//! Sextant repeats what it has derived, since nothing that follows tenants needs to look at those again (ADR 55).

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_model::{TenantId, clock};
use sextant_shard::{ActiveSignal, ChangesRequest, ShardActivity, ShardChanges, WalCursor, WriteBatchView};
use sextant_tables::Signal;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Head, load::Load, partition_key, split_key};

/// Spans per partition. With steady writes, a change is reported for about a third longer than it is old.
const SPANS_MAX: usize = 64;

/// Partitions per shard, which bounds the journal to 20 MiB. Beyond this, the longest idle half is forgotten.
const PARTITIONS_MAX: usize = 8192;

/// A batch is a repeat if its values were last written within this many milliseconds. That is less than it takes a tenant to be
/// silent, so a series that resumes after a pause is reported.
const REPEAT_AGE_MS_MAX: u64 = 120_000;
/// The derived batches of a partition that are remembered. A quiet tenant has one for each running group and family of span metrics.
const DERIVED_MAX: usize = 32;

/// Timestamps, both inclusive, that no entry after `position` has changed.
#[derive(Clone, Copy)]
struct Span {
    first: i64,
    last: i64,
    position: u64,
}

#[derive(Default)]
struct Changed {
    /// Sorted and disjoint. Writes to tables have none.
    spans: Vec<Span>,
    /// The position of the last change.
    position: u64,
    /// The same without repeats.
    active_position: u64,
    /// The hashes of the last derived batches, each with when it was sent.
    derived: Vec<(u64, i64)>,
    load: Load,
}

impl Changed {
    /// Remembers a derived batch, and returns whether it is a repeat.
    fn repeats(&mut self, hash: u64, sent_ms: i64) -> bool {
        self.derived.retain(|(_, at_ms)| at_ms.abs_diff(sent_ms) <= REPEAT_AGE_MS_MAX);
        let known = self.derived.iter().position(|(known, _)| *known == hash);
        if known.is_some() || self.derived.len() == DERIVED_MAX {
            self.derived.remove(known.unwrap_or(0));
        }
        self.derived.push((hash, sent_ms));
        known.is_some()
    }
}

/// Covers the series and values of a batch, but not its timestamps. `None` if it adds series or increments.
fn hash_values(batch: &WriteBatchView<'_>) -> Option<u64> {
    if !batch.new_series.is_empty() || !batch.deltas.is_empty() {
        return None;
    }
    let runs = batch.runs.iter().map(|run| u64::from(run.first) << 32 | u64::from(run.count));
    let histograms = batch.histograms.iter().map(|one| xxh3_64_with_seed(one.encoded, one.series.into()));
    let words = runs.chain(batch.values().map(f64::to_bits)).chain(histograms);
    Some(words.fold(batch.header.epoch, |seed, word| xxh3_64_with_seed(&word.to_le_bytes(), seed)))
}

pub(super) struct Journal {
    partitions: HashMap<String, Changed, RandomState>,
    /// Changes up to this position may be missing.
    floor: u64,
    /// Stands for the run in format 1, which has none. Such a cursor is valid at this replica only.
    own_history: u64,
}

impl Default for Journal {
    fn default() -> Self {
        Self { partitions: HashMap::default(), floor: 0, own_history: rand::random() }
    }
}

impl Journal {
    /// Forgets everything, because the entries up to a position are unknown.
    pub(super) fn restart(&mut self, floor: u64) {
        *self = Self { floor, ..Self::default() };
    }

    /// Records that the entry at a position changed rows within a range of milliseconds.
    pub(super) fn record(&mut self, key: &str, position: u64, (first, last): (i64, i64)) {
        if first > last {
            return;
        }
        let spans = &mut self.touch(key, position).spans;
        let from = spans.partition_point(|s| s.last < first);
        let to = spans.partition_point(|s| s.first <= last);
        let covered = &spans[from..to];
        let before = covered.first().filter(|s| s.first < first).map(|s| Span { last: first - 1, ..*s });
        let after = covered.last().filter(|s| s.last > last).map(|s| Span { first: last + 1, ..*s });
        spans.splice(from..to, before.into_iter().chain([Span { first, last, position }]).chain(after));
        while spans.len() > SPANS_MAX {
            merge_cheapest(spans, position);
        }
    }

    /// Records a batch of any signal.
    pub(super) fn count(&mut self, key: &str, position: u64, bytes: usize, sent_ms: i64) {
        self.touch(key, position).load.add(bytes, sent_ms, clock::now_ms());
    }

    /// Records a batch of samples that has changed the range `written`. Only one that Sextant has derived and stored whole `may_repeat`.
    pub(super) fn record_samples(
        &mut self,
        batch: &WriteBatchView<'_>,
        position: u64,
        written: Option<(i64, i64)>,
        bytes: usize,
        may_repeat: bool,
    ) {
        let (key, sent_ms) = (batch.header.tenant, batch.header.now_ms);
        let hash = if may_repeat { hash_values(batch) } else { None };
        let before = hash.and_then(|_| self.partitions.get(key)).map(|changed| changed.active_position);
        if let Some(written) = written {
            self.record(key, position, written);
        }
        self.count(key, position, bytes, sent_ms);
        if let Some((hash, before)) = hash.zip(before) {
            let changed = self.touch(key, position);
            if changed.repeats(hash, sent_ms) {
                changed.active_position = before;
            }
        }
    }

    fn touch(&mut self, key: &str, position: u64) -> &mut Changed {
        if self.partitions.len() >= PARTITIONS_MAX && !self.partitions.contains_key(key) {
            self.forget_idle();
        }
        let changed = self.partitions.entry_ref(key).or_default();
        changed.position = position;
        changed.active_position = position;
        changed
    }

    fn forget_idle(&mut self) {
        let mut positions: Vec<u64> = self.partitions.values().map(|changed| changed.position).collect();
        let middle = positions.len() / 2;
        let floor = *positions.select_nth_unstable(middle).1;
        self.partitions.retain(|_, changed| changed.position > floor);
        self.floor = self.floor.max(floor);
    }

    /// The ranges that entries after a position have changed, or `None` if the journal does not reach back to it.
    fn since(&self, key: &str, position: u64) -> Option<Vec<(i64, i64)>> {
        let spans = self
            .partitions
            .get(key)
            .into_iter()
            .flat_map(|changed| &changed.spans)
            .filter(|s| s.position > position);
        (position >= self.floor).then(|| spans.map(|s| (s.first, s.last)).collect())
    }
}

/// Merges two neighbours, which makes some time appear changed later than it was. That matters least if the time is
/// short and the change is old, because most cursors are recent.
fn merge_cheapest(spans: &mut Vec<Span>, now: u64) {
    let cost = |a: &Span, b: &Span| {
        let ms = if a.position < b.position { b.first.abs_diff(a.first) } else { b.last.abs_diff(a.last) };
        ms as f64 / (now.saturating_sub(a.position.max(b.position)) as f64 + 1.0)
    };
    let costs = spans.windows(2).map(|pair| cost(&pair[0], &pair[1])).enumerate();
    if let Some((i, _)) = costs.min_by(|a, b| a.1.total_cmp(&b.1)) {
        let next = spans.remove(i + 1);
        spans[i] = Span { last: next.last, position: spans[i].position.max(next.position), ..spans[i] };
    }
}

impl Head {
    /// The current cursor, and whether `since` is one of this WAL. All payloads up to the Raft log index `applied` must be applied.
    fn cursor(&self, since: WalCursor, applied: u64) -> (WalCursor, bool) {
        // The head's own position may name an entry that is applied in part.
        let position = self.base().saturating_add(applied).min(self.position());
        let own_history = self.journal.lock().own_history;
        let cursor_at =
            |position| WalCursor { position, history: self.run_at(position).unwrap_or(own_history) };
        let is_ours =
            since.position == 0 || (since.position <= position && since == cursor_at(since.position));
        (cursor_at(position), is_ours)
    }

    /// See [`sextant_shard::ShardClient::changes`].
    pub(crate) fn changes(&self, request: &ChangesRequest, applied: u64) -> ShardChanges {
        let (cursor, is_ours) = self.cursor(request.since, applied);
        let signal = if request.lines { Signal::Logs } else { Signal::Metrics };
        let key = partition_key(request.tenant.as_str(), signal);
        let ranges = self.journal.lock().since(&key, request.since.position).filter(|_| is_ours);
        ShardChanges { cursor, ranges: ranges.unwrap_or_else(|| vec![(i64::MIN, i64::MAX)]) }
    }

    /// See [`sextant_shard::ShardClient::activity`].
    pub(crate) fn activity(&self, since: WalCursor, applied: u64) -> ShardActivity {
        let (cursor, is_ours) = self.cursor(since, applied);
        let (journal, mut activity) = (self.journal.lock(), ShardActivity::default());
        let report = |(key, changed): (&String, &Changed)| {
            let (tenant, signal) = split_key(key)?;
            Some(ActiveSignal::new(
                TenantId::new(tenant).ok()?,
                signal.name().to_owned(),
                changed.load.rate(),
            ))
        };
        let active =
            journal.partitions.iter().filter(|(_, changed)| changed.active_position > since.position);
        activity.signals = active.filter_map(report).collect();
        (activity.cursor, activity.is_complete) = (cursor, is_ours && since.position >= journal.floor);
        activity
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use sextant_proto::FormatVersion;
    use sextant_shard::{BatchHeader, WriteBatchBuilder};

    use super::*;
    use crate::head::{Command, start_run};

    #[test]
    fn no_change_is_missed() {
        let (mut rng, mut journal, mut all) = (StdRng::seed_from_u64(1), Journal::default(), Vec::new());
        for position in 1..=600 {
            let first = rng.random_range(-5000..5000);
            let range = match position {
                50 => (i64::MIN, first),
                90 => (first, i64::MAX),
                _ => (first, first + rng.random_range(0..40)),
            };
            journal.record("a", position, range);
            all.push(range);
            let since = rng.random_range(0..=position);
            let ranges = journal.since("a", since).unwrap();
            for &(first, last) in &all[since as usize..] {
                for t in [first, first.midpoint(last), last] {
                    assert!(ranges.iter().any(|r| r.0 <= t && t <= r.1), "{t} since {since} at {position}");
                }
            }
            assert!(ranges.len() <= SPANS_MAX);
        }
        assert_eq!(journal.since("b", 0), Some(Vec::new()));
    }

    #[test]
    fn steady_writes_and_a_backfill_leave_the_time_between_unchanged() {
        const NOW: u64 = 100_000;
        let mut journal = Journal::default();
        for position in 1..=NOW {
            let t = position as i64 * 100;
            journal.record("a", position, if position % 10 == 0 { (-t, -t) } else { (t, t) });
        }
        for age in [3, 300, 30_000] {
            let unchanged = (NOW - 3 * age) as i64 * 100;
            let ranges = journal.since("a", NOW - age).unwrap();
            assert!(ranges.iter().all(|r| r.0 > unchanged || r.1 < -unchanged), "{age}: {ranges:?}");
        }
    }

    #[test]
    fn only_derived_repeats_are_no_activity_and_they_are_still_changes() {
        let mut journal = Journal::default();
        journal.count("a", 1, 0, 0);
        // The second, the epoch, the series, its value, whether it is derived, and whether it is reported.
        let batches = [
            (0, 1, 7, 1.0, true, true),
            (10, 1, 7, 1.0, true, false),
            (11, 1, 8, 1.0, true, true),
            (100, 1, 7, 1.0, true, false),
            (200, 1, 7, 1.0, true, false),
            (201, 1, 7, 1.0, false, true),
            (202, 1, 7, 2.0, true, true),
            (203, 2, 7, 2.0, true, true),
            (400, 2, 7, 2.0, true, true),
        ];
        for (position, (second, epoch, series, value, is_derived, is_active)) in (2..).zip(batches) {
            let (mut builder, now_ms) = (WriteBatchBuilder::default(), second * 1000);
            builder.sample(series, now_ms, value, 0);
            let header =
                BatchHeader { tenant: "a", write_id: 0, epoch, max_series: 0, ooo_window_ms: -1, now_ms };
            let bytes = builder.finish(&header);
            let batch = WriteBatchView::parse(&bytes).unwrap();
            journal.record_samples(&batch, position, Some((now_ms, now_ms)), bytes.len(), is_derived);
            assert_eq!(journal.partitions["a"].active_position == position, is_active, "{second}");
            assert_eq!(journal.since("a", position - 1), Some(vec![(now_ms, now_ms)]));
        }
    }

    #[test]
    fn forgotten_partitions_are_not_reported_as_unchanged() {
        let (mut journal, count) = (Journal::default(), PARTITIONS_MAX as u64 + 1);
        (1..=count).for_each(|i| journal.record(&i.to_string(), i, (0, 0)));
        assert!(journal.partitions.len() < PARTITIONS_MAX);
        assert_eq!(journal.since("1", 0), None);
        assert_eq!(journal.since("1", count - 1), Some(Vec::new()));
    }

    #[test]
    fn a_cursor_is_valid_at_replicas_that_replayed_the_same_entries() {
        let replica = |run| {
            let head = Head::new();
            head.apply(1, &Command::Begin(0).encode());
            head.apply(2, &start_run(FormatVersion::V2, run));
            head.apply(3, &Command::Seal.encode());
            head
        };
        let ask = |head: &Head, since, applied| {
            head.changes(&ChangesRequest { tenant: TenantId::anonymous(), lines: false, since }, applied)
        };
        let leader = replica(7);
        let cursor = ask(&leader, WalCursor::default(), 2).cursor;
        assert_eq!(cursor, WalCursor { position: 2, history: 7 });
        assert_eq!(ask(&replica(7), cursor, 3).ranges, []);
        let restored = Head::new();
        restored.restore(3, &leader.sealed()[0].checkpoint().unwrap().1).unwrap();
        for other in [&replica(8), &Head::new(), &restored] {
            assert_eq!(ask(other, cursor, 3).ranges, [(i64::MIN, i64::MAX)]);
            assert!(!other.activity(cursor, 3).is_complete);
        }
    }
}
