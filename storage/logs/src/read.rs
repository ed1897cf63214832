//! Reads a log block: its streams, their row ranges, and the rows of selected pages.

mod ahead;
mod column;
mod layout;
mod lines;
mod matching;
mod opened;
mod page;
mod rows;
mod streams;
mod templates;
mod times;
mod v3;

use std::{ops::Range, sync::Arc};

use object_store::ObjectStore;
use sextant_compile_once::compile_once;
use sextant_model::{LineFilter, Matcher, TenantId, ToldBy};
use sextant_shard::LineDeletion;
use sextant_storage::{
    BlockCache, BlockMeta, LOGS, Objects, ReadScheduler, ReadStats, Result, Tombstone, names,
};

pub use self::{
    ahead::LogColumns,
    lines::RunLines,
    rows::{LogRows, MetadataBuf},
    streams::StreamKinds,
};
use self::{
    column::Numbers,
    matching::{mark_line, spans_of},
    opened::OpenedLines,
    rows::FilteredTemplates,
    streams::{DecodedLabels, Streams},
};
pub(super) use self::{
    column::{Column, write_value},
    layout::{pack_footer, unpack_footer},
    page::{NO_CODE, Typed},
    templates::BlockTemplates,
};
use super::{
    duplicates::Duplicate,
    expiry::Expiry,
    pages::{GROUP_PAGES, PAGE_ROWS, PageSet},
    patterns::pattern_of,
    render::{Template, mark_columns},
    search::{LogSearch, Lookup, SoughtTexts, SoughtValue, TemplateMatch, find_any},
    sidecar::{GroupRuns, Run},
    table::FIXED,
    words::CoveredRows,
};

/// Indexes of the fixed columns; see [`FIXED`].
const TIME: usize = 1;
pub(super) const TEMPLATE: usize = 2;
const DISTANCE: usize = 3;

/// Reads one log block. Cheap to create if the block was read recently.
#[derive(Clone)]
pub struct LogBlockReader {
    pub(super) objects: Arc<Objects>,
    pub(super) opened: Arc<OpenedLines>,
    pub(super) streams: Arc<Streams>,
    pub(super) labels: DecodedLabels,
    /// The tombstones that apply to the block.
    pub(super) tombstones: Vec<Arc<Tombstone>>,
    /// Retention cutoff per stream. Empty if nothing has expired.
    pub(super) cutoffs_ns: Arc<[i64]>,
    /// See [`Self::without_matching`].
    pub(super) expiries: Vec<Arc<Expiry>>,
    /// See [`Self::without_duplicates`].
    pub(super) duplicates: Arc<[Duplicate]>,
    /// See [`Self::for_streams`].
    pub(super) lookup_bytes_max: u64,
    /// The row groups whose word index a search consults. Empty for all.
    pub(super) wanted_groups: Arc<[bool]>,
}

/// The parts of rows to read. Timestamps and streams are always available.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogNeeds {
    /// The lines' text.
    pub text: bool,
    /// The lines' metadata.
    pub metadata: bool,
    /// The lines' patterns; see [`LogRows::pattern`].
    pub patterns: bool,
}

/// The pages and templates that may contain lines matching a search.
#[derive(Clone, Debug)]
pub struct LogCandidates {
    /// The candidates among the rows that no word index covers.
    pub(super) pages: PageSet,
    /// By row group, the candidates among the others.
    covered: Arc<[Option<CoveredRows>]>,
    pub(super) texts: Vec<SoughtTexts>,
    pub(super) filters: Vec<FilteredTemplates>,
    /// Templates whose lines may match.
    pub(super) templates: Vec<bool>,
    /// Whether some rows must be matched by their values. Precomputed, because there are many templates and row groups.
    is_within: bool,
    /// Whether filters decide some rows by their values.
    is_filtered: bool,
    /// Whether only their text decides some rows.
    is_by_text: bool,
    /// See [`Self::tell_all`].
    tells_all: bool,
}

impl LogCandidates {
    /// Recomputes the flags from the remaining templates.
    fn settle(&mut self) {
        let any = |wanted| {
            let of = |texts: &SoughtTexts| {
                texts.templates.iter().zip(&self.templates).any(|(matched, left)| *left && *matched == wanted)
            };
            self.texts.iter().any(of)
        };
        let told_by = |is_it: fn(&ToldBy) -> bool| {
            let of = |f: &FilteredTemplates| {
                f.told_by.iter().zip(&self.templates).any(|(told, left)| *left && is_it(told))
            };
            self.filters.iter().any(of)
        };
        let is_filtered = told_by(|told| matches!(told, ToldBy::Values(_)));
        let is_by_text = any(TemplateMatch::Maybe) || told_by(|told| *told == ToldBy::Text);
        (self.is_within, self.is_filtered) = (any(TemplateMatch::Within), is_filtered);
        self.tells_all = !self.texts.iter().any(|texts| texts.is_undecided);
        self.is_by_text = is_by_text && self.tells_all;
    }

    /// Whether only their text decides the lines of a template.
    fn needs_text(&self, template: usize) -> bool {
        self.texts.iter().any(|texts| texts.templates.get(template) == Some(&TemplateMatch::Maybe))
            || self.filters.iter().any(|filter| filter.told_by.get(template) == Some(&ToldBy::Text))
    }

    /// Whether a row group may have a matching line in any stream.
    pub fn has_group(&self, group: usize) -> bool {
        self.pages.of_group(group) != 0 || self.covered(group).is_some_and(|rows| !rows.possible.is_empty())
    }

    /// Whether the given runs of a row group may have a matching line.
    pub fn has_any(&self, group: usize, runs: &[Run]) -> bool {
        let pages = self.pages.of_group(group);
        let is_covered =
            |rows: Range<u32>| self.covered(group).is_some_and(|it| it.possible.range(rows).next().is_some());
        let adjacent = runs.chunk_by(|run, next| run.span().end == next.start);
        adjacent
            .map(|runs| runs[0].start..runs[runs.len() - 1].span().end)
            .any(|rows| pages & pages_of(&rows) != 0 || is_covered(rows))
    }

    /// Whether a template's lines match all search strings. `None` if each line must be checked.
    #[inline]
    pub(super) fn of_template(&self, template: usize) -> Option<bool> {
        if !*self.templates.get(template)? {
            return Some(false);
        }
        let mut all = Some(true);
        for texts in &self.texts {
            match texts.of_template(template) {
                Some(true) => {}
                Some(false) => return Some(false),
                None => all = None,
            }
        }
        let is_text = |f: &FilteredTemplates| f.told_by.get(template) == Some(&ToldBy::Text);
        if self.filters.iter().any(is_text) { None } else { all }
    }

    /// Whether reads return exactly the matching rows, so that no line's text needs checking.
    pub fn tell_all(&self) -> bool {
        self.tells_all
    }

    /// Returns a string that matching lines must contain, if one is known.
    pub fn text(&self) -> Option<&str> {
        self.texts.iter().find_map(|texts| texts.text.as_deref())
    }

    /// Returns the number of candidate pages.
    pub fn pages(&self) -> usize {
        let has_page = |rows: &CoveredRows, page: u32| {
            rows.possible.range(page * PAGE_ROWS as u32..(page + 1) * PAGE_ROWS as u32).next().is_some()
        };
        let mut pages = self.pages.clone();
        for (group, rows) in (0..).zip(self.covered.iter()) {
            let own = (0..GROUP_PAGES).filter(|page| rows.as_ref().is_some_and(|rows| has_page(rows, *page)));
            own.for_each(|page| pages.insert(group * GROUP_PAGES + page));
        }
        pages.len()
    }
}

impl LogBlockReader {
    /// Opens a block, reading its summary unless that is cached. Reads skip the rows
    /// deleted by `tombstones`, which come from [`sextant_storage::Manifest::tombstones_of`].
    pub async fn open(
        store: Arc<dyn ObjectStore>,
        tenant: &TenantId,
        meta: Arc<BlockMeta>,
        tombstones: &[Arc<Tombstone>],
        cache: Arc<BlockCache>,
        stats: &ReadStats,
    ) -> Result<Self> {
        Self::open_matching(store, tenant, meta, &[], tombstones, cache, stats).await
    }

    /// Like [`Self::open`], but the reader has only the streams that all matchers accept, and their runs. Without any, it has no row groups.
    #[compile_once]
    pub async fn open_matching(
        store: Arc<dyn ObjectStore>,
        tenant: &TenantId,
        meta: Arc<BlockMeta>,
        matchers: &[Matcher],
        tombstones: &[Arc<Tombstone>],
        cache: Arc<BlockCache>,
        stats: &ReadStats,
    ) -> Result<Self> {
        let objects = Objects::new(store, tenant, LOGS, meta, cache);
        let opened = OpenedLines::load(&objects, stats).await?;
        let streams = Streams::select(&opened, &objects, matchers)?;
        let (cutoffs_ns, duplicates) = Default::default();
        let reader = Self {
            objects: Arc::new(objects),
            opened,
            labels: streams.no_labels(),
            streams,
            tombstones: tombstones.to_vec(),
            cutoffs_ns,
            expiries: Vec::new(),
            duplicates,
            lookup_bytes_max: u64::MAX,
            wanted_groups: Arc::default(),
        };
        // Applying tombstones then cannot fail.
        if !tombstones.is_empty() {
            reader.streams()?;
        }
        Ok(reader)
    }

    /// Charges the pages that reads fetch and decode to the query of a scheduler.
    pub fn charged_to(mut self, reads: &ReadScheduler) -> Self {
        Arc::make_mut(&mut self.objects).charge_to(reads);
        self
    }

    /// Approximate memory usage of the open block in bytes.
    pub fn memory(&self) -> usize {
        self.opened.memory + self.streams.memory()
    }

    /// Returns the block's manifest entry.
    pub fn meta(&self) -> &Arc<BlockMeta> {
        self.objects.meta()
    }

    /// Sort key for arrival order. The outputs of one merge share a sequence number, and sort by their first time and id.
    pub fn arrival(meta: &BlockMeta) -> impl Ord + use<> {
        (meta.seq, meta.min_t, meta.id)
    }

    /// Returns the row groups, each with the row ranges of its streams.
    pub fn groups(&self) -> &[GroupRuns] {
        &self.streams.groups
    }

    /// Returns the patterns that [`LogRows::pattern`] indexes.
    pub fn patterns(&self) -> Vec<String> {
        self.opened.templates.iter().map(|t| pattern_of(&t.line)).collect()
    }

    /// An invalid template has no text, so it would give empty lines and match no search.
    pub(super) fn check_templates<'a>(&self, all: impl IntoIterator<Item = &'a Template>) -> Result<()> {
        if all.into_iter().all(|template| template.line.is_valid()) {
            return Ok(());
        }
        let name = opened::summary_or(&self.objects, names::TEMPLATES);
        Err(self.objects.nonsense(name, "template is not a valid format string"))
    }

    /// Finds the pages and templates that may match a search. There are no false negatives.
    #[compile_once]
    pub async fn candidates(&self, search: &LogSearch, stats: &ReadStats) -> Result<LogCandidates> {
        let groups = self.groups().len();
        let mut templates = vec![true; self.opened.templates.len()];
        let mut pages = PageSet::all(groups);
        (0..groups).filter(|group| self.is_covered(*group)).for_each(|group| pages.remove_group(group));
        if pages.len() == 0 {
            templates.fill(false);
        } else {
            self.check_templates(&*self.opened.templates)?;
        }
        let find = |needles, lookup: &mut Lookup<'_>| match pages.len() {
            0 => (pages.clone(), SoughtTexts::new(needles, templates.len())),
            _ => find_any(needles, self, lookup),
        };
        let found = Lookup::run(self, stats, |lookup| {
            Vec::from_iter(search.lists.iter().map(|needles| find(needles, lookup)))
        });
        let (found, covered) = futures::try_join!(found, self.covered_rows(search, stats))?;
        let mut all = LogCandidates {
            pages,
            covered,
            texts: Vec::new(),
            filters: Vec::new(),
            templates,
            is_within: false,
            is_filtered: false,
            is_by_text: false,
            tells_all: true,
        };
        for (pages, text) in found {
            all.pages.intersect(&pages);
            let templates = all.templates.iter_mut().enumerate();
            templates.for_each(|(t, is_left)| *is_left &= text.of_template(t) != Some(false));
            all.texts.push(text);
        }
        all.settle();
        Ok(all)
    }

    /// Narrows candidates to the lines that may pass all filters. Slow, because it evaluates the filters on every
    /// remaining template.
    pub fn filtered(&self, found: &LogCandidates, filters: &[Arc<dyn LineFilter>]) -> LogCandidates {
        let mut all = found.clone();
        for filter in filters {
            let (mut pages, mut told_by) =
                (PageSet::none(self.groups().len()), vec![ToldBy::Never; all.templates.len()]);
            for (number, is_left) in all.templates.iter_mut().enumerate().filter(|(_, is_left)| **is_left) {
                let line = self.opened.templates[number].line.iter().map(|piece| self.opened.part(piece));
                told_by[number] = filter.told_by(&line.collect::<Vec<_>>());
                *is_left = told_by[number] != ToldBy::Never;
                if *is_left {
                    self.opened.outline.templates[number].pages.iter().for_each(|page| pages.insert(*page));
                }
            }
            all.pages.intersect(&pages);
            all.filters.push(FilteredTemplates { filter: filter.clone(), told_by });
        }
        all.settle();
        all
    }

    /// Reads the pages of a row group that contain any of `rows` and have candidates. Returns `None` if there is
    /// nothing to read.
    #[compile_once]
    pub async fn read(
        &self,
        group: usize,
        rows: &[Range<u32>],
        candidates: Option<&LogCandidates>,
        needs: LogNeeds,
        stats: &ReadStats,
    ) -> Result<Option<LogRows>> {
        let mark = |_: usize, template: &Template, used: &mut [bool]| -> bool {
            self.mark_needed(template, needs, used);
            true
        };
        let has_templates = needs.text || needs.metadata || needs.patterns;
        let metadata = if needs.metadata { self.opened.metadata.of_group(group) } else { &[] };
        self.read_marked(group, rows, candidates, has_templates, true, &mark, metadata, stats).await
    }

    /// Marks the columns of a template that hold the needed parts of its rows.
    pub(super) fn mark_needed(&self, template: &Template, needs: LogNeeds, used: &mut [bool]) {
        if needs.text {
            mark_columns(&template.line, used);
        }
        if needs.metadata {
            template.metadata.iter().for_each(|(_, value)| mark_columns(value, used));
            if template.more
                && let Some(more) = self.opened.more
            {
                used[more] = true;
            }
        }
    }

    /// Reads everything stored for some rows, including their IDs.
    pub(super) async fn read_whole(
        &self,
        group: usize,
        rows: &[Range<u32>],
        stats: &ReadStats,
    ) -> Result<Option<LogRows>> {
        let mark = |_: usize, template: &Template, used: &mut [bool]| self.mark_all(template, used);
        let metadata = self.opened.metadata.of_group(group);
        self.read_marked(group, rows, None, true, true, &mark, metadata, stats).await
    }

    /// Reads the columns that `mark` selects for the rows' templates. `mark` returns whether a template's lines need
    /// timestamps. With `has_times`, timestamps are always read. The columns `metadata` are read for any template.
    pub(super) async fn read_marked(
        &self,
        group: usize,
        rows: &[Range<u32>],
        candidates: Option<&LogCandidates>,
        has_templates: bool,
        has_times: bool,
        mark: &(dyn Fn(usize, &Template, &mut [bool]) -> bool + Sync),
        metadata: &[usize],
        stats: &ReadStats,
    ) -> Result<Option<LogRows>> {
        let Some(candidates) = candidates.filter(|_| self.has_word_index(group)) else {
            return self
                .read_by_templates(group, rows, candidates, has_templates, has_times, mark, metadata, stats)
                .await;
        };
        let found = self.matching_rows(group, rows, candidates, stats).await?;
        let spans = spans_of(found.iter());
        let read = self
            .read_by_templates(group, &spans, None, has_templates, has_times, mark, metadata, stats)
            .await?;
        Ok(read.map(|read| read.only_matching(&spans)))
    }

    /// Like [`Self::read_marked`], but with candidates, no word index may cover any of the rows.
    async fn read_by_templates(
        &self,
        group: usize,
        rows: &[Range<u32>],
        candidates: Option<&LogCandidates>,
        has_templates: bool,
        has_times: bool,
        mark: &(dyn Fn(usize, &Template, &mut [bool]) -> bool + Sync),
        metadata: &[usize],
        stats: &ReadStats,
    ) -> Result<Option<LogRows>> {
        let total = self.groups().get(group).map_or(0, |g| g.rows) as usize;
        let mut pages = pages_of_all(rows);
        pages &= candidates.map_or(u8::MAX, |c| c.pages.of_group(group));
        if pages == 0 || total == 0 {
            return Ok(None);
        }
        let mut cuts = self.cuts(group, rows);
        // A search decodes only some lines, so it proves nothing about a run.
        if candidates.is_some() {
            cuts.iter_mut().for_each(|cut| cut.unmatched.clear());
        }
        let is_cut_by_line = cuts.iter().any(|cut| cut.deletions.iter().any(LineDeletion::needs_line));
        let mut read = LogRows::new(self.opened.clone(), total);
        let mut used = vec![false; self.opened.columns.len()];
        let mut count = rows.iter().map(Range::len).sum();
        let mut has_times = has_times || !cuts.is_empty();
        let has_templates = has_templates || is_cut_by_line;
        let with_id: Vec<Range<u32>>;
        let mut rows = rows;
        if has_templates {
            let templates = self.load(group, pages, &[TEMPLATE], stats).await?.remove(0);
            read.take_templates(&templates, pages);
            let (templates, wanted) = (self.opened.templates.len(), candidates.map(|c| &c.templates[..]));
            let mut seen;
            (seen, pages, count) = read.templates_of(rows, templates, wanted);
            if let Some(candidates) = candidates.filter(|c| count > 0 && c.is_within) {
                let sought: Vec<&SoughtValue> = candidates.texts.iter().flat_map(|t| &t.values).collect();
                let (leaves, times) = read.columns_within(candidates, &seen);
                let (mut leaves, mut columns) =
                    self.load_having(group, pages, rows, leaves, &sought, stats).await?;
                if times {
                    leaves.extend([TIME, DISTANCE]);
                    columns.extend(self.load(group, pages, &[TIME, DISTANCE], stats).await?);
                } else if !candidates.may_match(&seen, &columns) {
                    return Ok(None);
                } else if let Some(mut found) = read.rows_with_id(candidates, &seen, &leaves, &columns, count)
                {
                    found.retain(|row| rows.iter().any(|span| span.contains(row)));
                    with_id = found.into_iter().map(|row| row..row + 1).collect();
                    rows = &with_id;
                    count = rows.len();
                }
                read.take_columns(columns, &leaves, rows, pages, count);
                read.keep_candidates(rows, candidates, &sought);
                (seen, pages, count) = read.templates_of(rows, templates, wanted);
            }
            if let Some(candidates) = candidates.filter(|c| count > 0 && c.is_filtered) {
                let (mut leaves, times) = read.columns_filtered(candidates, &seen);
                leaves.splice(0..0, [TIME, DISTANCE].into_iter().filter(|_| times));
                let columns = self.load_rows(group, pages, rows, &leaves, stats).await?;
                read.take_columns(columns, &leaves, rows, pages, count);
                read.keep_filtered(rows, candidates);
                (seen, pages, count) = read.templates_of(rows, templates, wanted);
            }
            if let Some(candidates) = candidates.filter(|c| count > 0 && c.is_by_text) {
                let is_open = Vec::from_iter((0..templates).map(|t| seen[t] && candidates.needs_text(t)));
                let (mut used, mut times) = (used.clone(), false);
                for (template, _) in
                    self.opened.templates.iter().zip(&is_open).filter(|(_, is_open)| **is_open)
                {
                    times |= mark_line(template, &mut used);
                }
                let values = (0..used.len()).filter(|&c| used[c]).map(|c| FIXED.len() + c);
                let leaves = Vec::from_iter([TIME, DISTANCE].into_iter().filter(|_| times).chain(values));
                let columns = self.load_rows(group, pages, rows, &leaves, stats).await?;
                read.take_columns(columns, &leaves, rows, pages, count);
                read.keep_accepted(rows, candidates, &is_open);
                (seen, pages, count) = read.templates_of(rows, templates, wanted);
            }
            if count == 0 {
                return Ok(None);
            }
            let all = self.opened.templates.iter().enumerate().zip(seen).filter(|(_, seen)| *seen);
            for ((i, template), _) in all {
                self.check_templates([template])?;
                has_times |= match is_cut_by_line {
                    true => self.mark_all(template, &mut used),
                    false => mark(i, template, &mut used),
                };
            }
        }
        let metadata = if is_cut_by_line { self.opened.metadata.of_group(group) } else { metadata };
        metadata.iter().for_each(|&column| used[column] = true);
        let times: &[usize] = match (has_times, has_templates) {
            (true, true) => &[TIME, DISTANCE],
            (true, false) => &[TIME],
            (false, _) => &[],
        };
        let values = (0..used.len()).filter(|&c| used[c]);
        let leaves: Vec<usize> = times.iter().copied().chain(values.map(|c| FIXED.len() + c)).collect();
        let columns = self.load_rows(group, pages, rows, &leaves, stats).await?;
        read.take_columns(columns, &leaves, rows, pages, count);
        if !cuts.is_empty() {
            read.cut(&cuts);
        }
        Ok(Some(read))
    }
}

/// Returns a bitmask of the pages that contain any of the rows.
pub(super) fn pages_of_all(rows: &[Range<u32>]) -> u8 {
    rows.iter().map(pages_of).fold(0, |all, pages| all | pages)
}

/// Returns a bitmask of the pages that contain a range of rows.
pub(super) fn pages_of(rows: &Range<u32>) -> u8 {
    if rows.start >= rows.end {
        return 0;
    }
    let last = GROUP_PAGES - 1;
    let (from, to) =
        ((rows.start / PAGE_ROWS as u32).min(last), ((rows.end - 1) / PAGE_ROWS as u32).min(last));
    (from..=to).fold(0, |pages, page| pages | 1 << page)
}
