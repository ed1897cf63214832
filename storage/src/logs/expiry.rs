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
use sextant_model::{Labels, Matcher};
use sextant_proto::LineDeletion;
use xxhash_rust::xxh3::Xxh3Default;

use super::{
    read::{LogBlockReader, LogNeeds, MetadataBuf},
    search::{AnyText, LogSearch},
    sidecar::Run,
};
use crate::{ReadStats, Result, block::CacheKey};

const MILLISECOND_NS: i64 = 1_000_000;

/// By row group and run, whether a read has found that no line matches some selectors. Once the compactor has removed the expired
/// lines, that is true of all old runs.
struct Unmatched(Vec<Vec<AtomicBool>>);

/// The selectors of one period, for one reader.
pub(super) struct Expiry {
    selectors: Vec<Vec<Matcher>>,
    end_ms: i64,
    /// The stream and the first time of each run to test. They are fixed, so that a run has one state throughout a query.
    open: HashSet<(u32, i64)>,
    unmatched: Arc<Unmatched>,
}

impl Expiry {
    fn is_open(&self, run: &Run) -> bool {
        self.open.contains(&(run.stream, run.min_ns))
    }

    pub(super) fn deletions(&self, run: &Run, labels: &Labels) -> Vec<LineDeletion<'_>> {
        if self.is_open(run) {
            LineDeletion::of(&self.selectors, (i64::MIN, self.end_ms), labels)
        } else {
            Vec::new()
        }
    }

    /// A run's entry in [`Unmatched`], if a read tests all its lines.
    pub(super) fn flag(&self, group: usize, number: usize, run: &Run) -> Option<&AtomicBool> {
        let is_tested = self.is_open(run) && run.max_ns.div_euclid(MILLISECOND_NS) <= self.end_ms;
        self.unmatched.0.get(group)?.get(number).filter(|_| is_tested)
    }
}

impl LogBlockReader {
    /// Returns a reader that treats the lines up to `end_ms` that match a retention rule's selectors as deleted. It is valid only for
    /// the streams that `is_read` marks.
    #[compile_once]
    pub async fn without_matching(
        &self,
        selectors: &[Vec<Matcher>],
        end_ms: i64,
        is_read: &[bool],
        stats: &ReadStats,
    ) -> Result<Self> {
        let unmatched = self.unmatched(selectors);
        let mut open = HashSet::new();
        let mut has_open = vec![false; self.streams().len()];
        for (group, flags) in self.groups().iter().zip(&unmatched.0) {
            for (run, flag) in group.runs.iter().zip(flags) {
                let is_old = run.min_ns.div_euclid(MILLISECOND_NS) <= end_ms;
                if is_old && is_read[run.stream as usize] && !flag.load(Relaxed) {
                    open.insert((run.stream, run.min_ns));
                    has_open[run.stream as usize] = true;
                }
            }
        }
        let of_streams = self.by_stream(selectors, |stream| has_open[stream]);
        let selectors = self.narrowed(selectors, &of_streams, stats).await?;
        let of_streams = self.by_stream(&selectors, |stream| !of_streams[stream].is_empty());
        open.retain(|(stream, _)| !of_streams[*stream as usize].is_empty());
        drop(of_streams);
        let mut reader = self.clone();
        if !open.is_empty() {
            reader.expiries.push(Arc::new(Expiry { selectors, end_ms, open, unmatched }));
        }
        Ok(reader)
    }

    /// The first timestamp of a line that matches a retention rule's selectors, or else `i64::MAX`.
    pub(crate) async fn oldest_match_ms(&self, selectors: &[Vec<Matcher>], stats: &ReadStats) -> Result<i64> {
        let selectors = self.narrowed(selectors, &self.by_stream(selectors, |_| true), stats).await?;
        let of_streams = self.by_stream(&selectors, |_| true);
        let (mut line, mut metadata, mut oldest_ns) = (String::new(), MetadataBuf::default(), i64::MAX);
        for (number, group) in self.groups().iter().enumerate() {
            let mut open = Vec::new();
            for run in &group.runs {
                let deletions = &of_streams[run.stream as usize];
                if !deletions.iter().all(LineDeletion::needs_line) {
                    oldest_ns = oldest_ns.min(run.min_ns);
                } else if !deletions.is_empty() && run.min_ns < oldest_ns {
                    open.push(run);
                }
            }
            let spans = Vec::from_iter(open.iter().map(|run| run.span()));
            let needs = LogNeeds { text: true, metadata: true, patterns: false };
            let Some(rows) = self.read(number, &spans, None, needs, stats).await? else { continue };
            for run in open {
                for i in rows.positions(&run.span()) {
                    rows.line(i, &mut line);
                    rows.metadata(i, &mut metadata);
                    let t = rows.timestamp(i);
                    if of_streams[run.stream as usize].iter().any(|d| d.has(t, &line, metadata.pairs())) {
                        oldest_ns = oldest_ns.min(t);
                    }
                }
            }
        }
        Ok(if oldest_ns == i64::MAX { oldest_ns } else { oldest_ns.div_euclid(MILLISECOND_NS) })
    }

    fn unmatched(&self, selectors: &[Vec<Matcher>]) -> Arc<Unmatched> {
        let mut hash = Xxh3Default::new();
        selectors.hash(&mut hash);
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

    fn by_stream<'a>(
        &self,
        selectors: &'a [Vec<Matcher>],
        is_wanted: impl Fn(usize) -> bool,
    ) -> Vec<Vec<LineDeletion<'a>>> {
        let of_streams = self.streams().iter().enumerate().map(|(number, stream)| {
            if is_wanted(number) {
                LineDeletion::of(selectors, (i64::MIN, i64::MAX), &stream.labels)
            } else {
                Vec::new()
            }
        });
        of_streams.collect()
    }

    /// Makes each matcher that some stream leaves open stand for the label alone, if no line of the block can change its outcome.
    async fn narrowed(
        &self,
        selectors: &[Vec<Matcher>],
        of_streams: &[Vec<LineDeletion<'_>>],
        stats: &ReadStats,
    ) -> Result<Vec<Vec<Matcher>>> {
        let mut narrowed = selectors.to_vec();
        let mut undecided: HashSet<&Matcher> = HashSet::new();
        for deletion in of_streams.iter().flatten() {
            undecided.extend(deletion.line_matchers().iter().copied());
        }
        for matcher in undecided {
            let Some(name) = LineDeletion::resolved_name(matcher) else { continue };
            let Some(search) = self.search_for(matcher, name) else { continue };
            if self.candidates(&search, stats).await?.pages() == 0 {
                for same in narrowed.iter_mut().flatten().filter(|other| **other == *matcher) {
                    name.clone_into(&mut same.name);
                }
            }
        }
        Ok(narrowed)
    }

    /// Finds the lines for which a matcher differs from one of the label `name`. `None` if their text does not tell.
    fn search_for(&self, matcher: &Matcher, name: &str) -> Option<LogSearch> {
        let clues = LineDeletion::clues(matcher)?;
        let reads = |stored: &str| LineDeletion::reads_name(matcher, stored);
        let is_metadata =
            self.opened.templates.iter().any(|t| t.more || t.metadata.iter().any(|(own, _)| reads(own)));
        let is_respelled =
            self.streams().iter().any(|s| s.labels.iter().any(|(own, _)| own != name && reads(own)));
        let lists = clues.into_iter().map(|texts| AnyText { texts, ..AnyText::default() });
        (!is_metadata && !is_respelled).then(|| LogSearch::new(lists))
    }
}
