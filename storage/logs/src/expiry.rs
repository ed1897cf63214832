//! Finds the lines that a retention rule expires by their level or fields.
//!
//! That takes their text, so a run is tested only if neither its age, its stream, the block's index nor an earlier read decides.

use std::{
    hash::Hash,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use hashbrown::HashSet;
use sextant_compile_once::compile_once;
use sextant_model::Matcher;
use sextant_relabel::Condition;
use sextant_shard::LineDeletion;
use sextant_storage::{CacheKey, ReadStats, Result};
use xxhash_rust::xxh3::Xxh3Default;

use super::{
    read::{LogBlockReader, LogNeeds, MetadataBuf},
    search::{AnyText, LogSearch},
    sidecar::Run,
};

const MILLISECOND_NS: i64 = 1_000_000;

/// By row group and run, whether a read has found that no line meets some rules. Once the compactor has removed the expired
/// lines, that is true of all old runs.
struct Unmatched(Vec<Vec<AtomicBool>>);

/// The rules of one period, for one reader.
pub(super) struct Expiry {
    by_stream: Vec<Option<LineDeletion<'static>>>,
    end_ms: i64,
    /// The stream and the first time of each run to test. They are fixed, so that a run has one state throughout a query.
    open: HashSet<(u32, i64)>,
    unmatched: Arc<Unmatched>,
}

impl Expiry {
    fn is_open(&self, run: &Run) -> bool {
        self.open.contains(&(run.stream, run.min_ns))
    }

    pub(super) fn deletion(&self, run: &Run) -> Option<LineDeletion<'_>> {
        if self.is_open(run) { self.by_stream[run.stream as usize].clone() } else { None }
    }

    /// A run's entry in [`Unmatched`], if a read tests all its lines.
    pub(super) fn flag(&self, group: usize, number: usize, run: &Run) -> Option<&AtomicBool> {
        let is_tested = self.is_open(run) && run.max_ns.div_euclid(MILLISECOND_NS) <= self.end_ms;
        self.unmatched.0.get(group)?.get(number).filter(|_| is_tested)
    }
}

impl LogBlockReader {
    /// Returns a reader that treats the lines up to `end_ms` that meet retention rules as deleted. It is valid only for
    /// the streams that `is_read` accepts.
    #[compile_once]
    pub async fn without_matching(
        &self,
        rules: &Condition,
        end_ms: i64,
        is_read: &(dyn Fn(u32) -> bool + Sync),
        stats: &ReadStats,
    ) -> Result<Self> {
        let unmatched = self.unmatched(rules);
        let mut open = HashSet::new();
        let mut has_open = vec![false; self.stream_count()];
        for (group, flags) in self.groups().iter().zip(&unmatched.0) {
            for (run, flag) in group.runs.iter().zip(flags) {
                let is_old = run.min_ns.div_euclid(MILLISECOND_NS) <= end_ms;
                if is_old && is_read(run.stream) && !flag.load(Relaxed) {
                    open.insert((run.stream, run.min_ns));
                    has_open[run.stream as usize] = true;
                }
            }
        }
        let by_stream = self.by_stream(rules, end_ms, &has_open, stats).await?;
        open.retain(|(stream, _)| by_stream[*stream as usize].is_some());
        let mut reader = self.clone();
        if !open.is_empty() {
            reader.expiries.push(Arc::new(Expiry { by_stream, end_ms, open, unmatched }));
        }
        Ok(reader)
    }

    /// The first timestamp of a line that meets retention rules, or else `i64::MAX`.
    pub async fn oldest_match_ms(&self, rules: &Condition, stats: &ReadStats) -> Result<i64> {
        let by_stream = self.by_stream(rules, i64::MAX, &vec![true; self.stream_count()], stats).await?;
        let (mut line, mut metadata, mut oldest_ns) = (String::new(), MetadataBuf::default(), i64::MAX);
        for (number, group) in self.groups().iter().enumerate() {
            let mut open = Vec::new();
            for run in &group.runs {
                let Some(deletion) = &by_stream[run.stream as usize] else { continue };
                if !deletion.needs_line() {
                    oldest_ns = oldest_ns.min(run.min_ns);
                } else if run.min_ns < oldest_ns {
                    open.push((run, deletion));
                }
            }
            let spans = Vec::from_iter(open.iter().map(|(run, _)| run.span()));
            let needs = LogNeeds { text: true, metadata: true, patterns: false };
            let Some(rows) = self.read(number, &spans, None, needs, stats).await? else { continue };
            for (run, deletion) in open {
                for i in rows.positions(&run.span()) {
                    rows.line(i, &mut line);
                    rows.metadata(i, &mut metadata);
                    let t = rows.timestamp(i);
                    if deletion.has(t, &line, metadata.pairs()) {
                        oldest_ns = oldest_ns.min(t);
                    }
                }
            }
        }
        Ok(if oldest_ns == i64::MAX { oldest_ns } else { oldest_ns.div_euclid(MILLISECOND_NS) })
    }

    fn unmatched(&self, rules: &Condition) -> Arc<Unmatched> {
        let mut hash = Xxh3Default::new();
        (rules, self.streams.selector).hash(&mut hash);
        let (cache, key) = (self.objects.cache(), CacheKey::Matching(self.meta().id, hash.digest128()));
        if let Some(known) = cache.parsed(&key) {
            return known;
        }
        let groups =
            self.groups().iter().map(|group| group.runs.iter().map(|_| AtomicBool::new(false)).collect());
        let new = Arc::new(Unmatched(groups.collect()));
        let bytes = size_of_val(&new.0[..]) + new.0.iter().map(Vec::len).sum::<usize>();
        cache.put_parsed(key, new.clone(), bytes);
        new
    }

    /// What `rules` delete up to `end_ms` from each stream that `is_wanted` marks. A field that the index rules out counts as missing.
    async fn by_stream(
        &self,
        rules: &Condition,
        end_ms: i64,
        is_wanted: &[bool],
        stats: &ReadStats,
    ) -> Result<Vec<Option<LineDeletion<'static>>>> {
        let streams = self.streams()?;
        let of_streams = Vec::from_iter(streams.iter().zip(is_wanted).map(|(labels, is_wanted)| {
            if *is_wanted { LineDeletion::for_stream(rules, labels) } else { Condition::Always(false) }
        }));
        let undecided: HashSet<&Matcher> = of_streams.iter().flat_map(Condition::matchers).collect();
        let mut missing = HashSet::new();
        for matcher in undecided {
            if let Some(search) = self.search_for(matcher)
                && self.candidates(&search, stats).await?.pages() == 0
            {
                missing.insert(matcher);
            }
        }
        let mut if_missing =
            |matcher: &Matcher| missing.contains(matcher).then(|| Condition::Always(matcher.matches_empty()));
        let deletions = streams.iter().zip(&of_streams).map(|(labels, rules)| {
            LineDeletion::of_rules(&rules.replacing(&mut if_missing), (i64::MIN, end_ms), labels)
        });
        Ok(deletions.collect())
    }

    /// Finds the lines in which a field changes the outcome of a matcher. `None` if their text does not tell.
    fn search_for(&self, matcher: &Matcher) -> Option<LogSearch> {
        let clues = LineDeletion::clues(matcher)?;
        let reads = |stored: &str| LineDeletion::reads_name(matcher, stored);
        let lists = clues.into_iter().map(|texts| AnyText { texts, ..AnyText::default() });
        (!self.opened.metadata.may_have(reads)).then(|| LogSearch::new(lists))
    }
}
