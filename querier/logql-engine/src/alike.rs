//! Caches pipeline results for equivalent lines, so the pipeline runs once per group.
//!
//! Lines are equivalent if they have the same template and agree in every value and stream label that the pipeline
//! reads.

use std::borrow::Cow;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_logql_eval::SeriesSlot;
use sextant_logql_pipeline::Pipeline;
use sextant_model::{Holds, Labels, LinePart};
use sextant_storage::BlockId;
use sextant_storage_logs::{
    LogRows, MetadataBuf, PartialLines, RowKey, TemplateMetadata, WantedName, WantedParts, WantedValues,
};

/// A cache is cleared when it reaches this many entries, because every line may be distinct.
const KNOWN_MAX: usize = 1 << 16;

/// Results for longer values are not cached.
const KEY_BYTES_MAX: usize = 512;
/// The most results that are cached by kind of stream and template.
const TEMPLATE_CELLS_MAX: usize = 1 << 20;

/// Slots in the direct-mapped cache of recent outcomes that are keyed by one value.
const RECENT: usize = 1024;

/// The result of running a pipeline on a line.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Outcome {
    /// The line is dropped.
    #[default]
    Dropped,
    /// The line adds this value to a series.
    Added(SeriesSlot, f64),
    /// The line adds its unwrapped number to a series.
    Number(SeriesSlot),
}

/// Cached properties of a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamKind {
    /// Streams with the same number are equivalent for the pipeline.
    pub number: u32,
    /// Whether the stream has the label that the pipeline unwraps. If so, the value does not come from the line.
    pub has_number: bool,
    /// Whether the pipeline reads the metadata of the stream's lines.
    pub metadata: bool,
    /// The series of lines that are counted without being read. The inner `None` means that the pipeline drops them.
    pub series: Option<Option<SeriesSlot>>,
}

/// Cached outcomes for the lines of one block. `O` is the pipeline's result for a line.
pub(crate) struct Alike<O> {
    block: Option<BlockId>,
    /// Keyed by the address of the labels, which stays valid while the entry holds them.
    streams: HashMap<usize, (Labels, StreamKind), RandomState>,
    /// The entry of `streams` that was used last.
    last: Option<(usize, StreamKind)>,
    /// Stream kinds, keyed by the labels that the pipeline reads.
    kinds: HashMap<Vec<u8>, u32, RandomState>,
    pub kind: u32,
    /// Outcomes by stream kind and template, for templates of which no value is read.
    by_template: Vec<Vec<Option<O>>>,
    /// Entries of `by_template`.
    template_cells: usize,
    /// Outcomes by stream kind, template and one value. On a collision the latest entry wins.
    recent: Vec<(u64, O)>,
    has_recent: bool,
    /// Outcomes by stream kind, template and value codes. Codes are local to the row group.
    by_codes: HashMap<Box<[u8]>, O, RandomState>,
    /// For each stream kind, whether the pipeline drops every line that lacks the value it reads.
    pub drops_others: HashMap<u32, bool, RandomState>,
    /// Outcomes by stream kind, template and the text of one value.
    by_text: HashMap<Box<[u8]>, O, RandomState>,
    /// Buffer for the text of one value.
    pub text: String,
    /// Lines per template in the current run. All zero between runs.
    pub counts: Vec<u32>,
    /// Rows that must be processed individually.
    pub single: Vec<u32>,
    key: Vec<u8>,
    /// Buffer for one line.
    pub line: String,
    pub metadata: MetadataBuf,
}

impl<O: Copy + Default> Default for Alike<O> {
    fn default() -> Self {
        Self {
            block: None,
            streams: HashMap::default(),
            last: None,
            kinds: HashMap::default(),
            kind: 0,
            by_template: Vec::new(),
            template_cells: 0,
            recent: vec![(u64::MAX, O::default()); RECENT],
            has_recent: false,
            by_codes: HashMap::default(),
            by_text: HashMap::default(),
            drops_others: HashMap::default(),
            text: String::new(),
            counts: Vec::new(),
            single: Vec::new(),
            key: Vec::new(),
            line: String::new(),
            metadata: MetadataBuf::default(),
        }
    }
}

/// Returns the key for one value and its slot in `recent`, or `None` if the kind or template is too large to pack.
#[inline]
fn of_value(kind: u32, template: usize, code: u32) -> Option<(u64, usize)> {
    let key = u64::from(kind) << 49 | (template as u64) << 32 | u64::from(code);
    let at = key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - RECENT.trailing_zeros());
    (kind < 1 << 15 && template < 1 << 17).then_some((key, at as usize))
}

impl<O: Copy + Default> Alike<O> {
    /// Approximate bytes held.
    pub fn memory(&self) -> usize {
        let entries = self.streams.len() + self.kinds.len() + self.by_codes.len() + self.by_text.len();
        self.template_cells * size_of::<Option<O>>() + entries * KEY_BYTES_MAX / 4
    }

    /// Starts a row group. Template numbers are local to a block, and value codes to a row group.
    pub fn begin_group(&mut self, block: BlockId) {
        if self.block != Some(block) {
            self.block = Some(block);
            self.by_template.clear();
            self.template_cells = 0;
            self.by_text.clear();
            self.drops_others.clear();
            self.streams.clear();
            self.last = None;
        }
        self.by_codes.clear();
        if std::mem::take(&mut self.has_recent) {
            self.recent.fill((u64::MAX, O::default()));
        }
    }

    /// Returns the properties of a stream, computing them on first use.
    #[inline]
    pub fn stream(&mut self, labels: &Labels, pipeline: &Pipeline) -> StreamKind {
        let at = labels.as_bytes().as_ptr() as usize;
        match self.last {
            Some((last, kind)) if last == at => kind,
            _ => {
                let kind = self.find_stream(at, labels, pipeline);
                self.last = Some((at, kind));
                kind
            }
        }
    }

    fn find_stream(&mut self, at: usize, labels: &Labels, pipeline: &Pipeline) -> StreamKind {
        if let Some((_, known)) = self.streams.get(&at) {
            return *known;
        }
        self.key.clear();
        for (name, value) in labels.iter().filter(|(name, _)| pipeline.looks_at_metadata(name)) {
            for text in [name, value] {
                self.key.extend_from_slice(&(text.len() as u32).to_le_bytes());
                self.key.extend_from_slice(text.as_bytes());
            }
        }
        let next = self.kinds.len() as u32;
        let number = match self.kinds.get(&self.key) {
            Some(&known) => known,
            None => *self.kinds.entry(self.key.clone()).or_insert(next),
        };
        let has_number = pipeline.number().is_some_and(|name| labels.get(name).is_some());
        let metadata = pipeline.needs_metadata(&|name| labels.get(name).is_some());
        let kind = StreamKind { number, has_number, metadata, series: None };
        if self.streams.len() >= KNOWN_MAX {
            self.streams.clear();
        }
        self.streams.insert(at, (labels.clone(), kind));
        kind
    }

    /// Caches the series of a stream's lines.
    pub fn set_series(&mut self, labels: &Labels, series: Option<SeriesSlot>) {
        if let Some((_, kind)) = self.streams.get_mut(&(labels.as_bytes().as_ptr() as usize)) {
            kind.series = Some(series);
            self.last = None;
        }
    }

    /// Returns the cache key of a row. A key with several values is written to the key buffer.
    #[inline]
    pub fn key(&mut self, rows: &LogRows, i: usize, partial: &PartialLines) -> RowKey {
        self.key.clear();
        rows.key_of(i, partial, &mut self.key)
    }

    /// Returns the cached outcome for the key that was built last.
    #[inline]
    pub fn find(&mut self, key: RowKey, rows: &LogRows, i: usize, partial: &PartialLines) -> Option<O> {
        match key {
            RowKey::Template(template) => *self.by_template.get(self.kind as usize)?.get(template)?,
            RowKey::Value(template, code) => {
                let recent = of_value(self.kind, template, code);
                if let Some((key, at)) = recent
                    && let Some((_, known)) = self.recent.get(at).filter(|r| r.0 == key)
                {
                    return Some(*known);
                }
                // The value may have occurred in another row group.
                self.text.clear();
                rows.value(i, partial, &mut self.text);
                let known = self.by_text(template)?;
                if let Some((key, at)) = recent {
                    (self.recent[at], self.has_recent) = ((key, known), true);
                }
                Some(known)
            }
            RowKey::Values => {
                self.key.extend_from_slice(&self.kind.to_le_bytes());
                self.by_codes.get(&self.key[..]).copied()
            }
            RowKey::None => None,
        }
    }

    /// Returns the cached outcome for a template and the value in [`Self::text`].
    pub fn by_text(&mut self, template: usize) -> Option<O> {
        self.key.clear();
        self.key.extend_from_slice(&self.kind.to_le_bytes());
        self.key.extend_from_slice(&(template as u32).to_le_bytes());
        self.key.extend_from_slice(self.text.as_bytes());
        self.by_text.get(&self.key[..]).copied()
    }

    /// Caches an outcome under the key of the last failed text lookup.
    pub fn remember_text(&mut self, outcome: O) {
        if self.by_text.len() >= KNOWN_MAX {
            self.by_text.clear();
        }
        if self.key.len() <= KEY_BYTES_MAX {
            self.by_text.insert(self.key.as_slice().into(), outcome);
        }
    }

    pub fn remember(&mut self, key: RowKey, outcome: O) {
        match key {
            RowKey::Template(template) => {
                let kind = self.kind as usize;
                if self.by_template.len() <= kind {
                    self.by_template.resize_with(kind + 1, Vec::new);
                }
                let known = &mut self.by_template[kind];
                if known.len() <= template {
                    if self.template_cells > TEMPLATE_CELLS_MAX {
                        return;
                    }
                    self.template_cells += template + 1 - known.len();
                    known.resize(template + 1, None);
                }
                known[template] = Some(outcome);
            }
            RowKey::Value(template, code) => {
                if let Some((key, at)) = of_value(self.kind, template, code) {
                    (self.recent[at], self.has_recent) = ((key, outcome), true);
                }
                // The failed lookup already built the key.
                self.remember_text(outcome);
            }
            RowKey::Values => {
                if self.by_codes.len() >= KNOWN_MAX {
                    self.by_codes.clear();
                }
                self.by_codes.insert(self.key.as_slice().into(), outcome);
            }
            RowKey::None => {}
        }
    }
}

/// Returns what a pipeline reads of any row, or `None` if it needs whole rows.
pub(crate) fn wanted_values(pipeline: &Pipeline) -> Option<WantedValues> {
    pipeline.looks_at(&[])?;
    let names = pipeline.metadata_names()?.into_iter().map(|(name, outlasts_label)| WantedName {
        name: name.to_owned(),
        yields_to_label: !outlasts_label,
        is_number: !outlasts_label && pipeline.number() == Some(name),
    });
    Some(WantedValues { names: names.collect(), has_text: pipeline.needs_text() })
}

/// Returns the parts of a template's lines that a pipeline reads, or `None` if it needs everything.
pub(crate) fn wanted(
    pipeline: &Pipeline,
    values: &WantedValues,
    line: &[LinePart<'_>],
    metadata: &TemplateMetadata<'_>,
) -> Option<WantedParts> {
    let mut line = Cow::Borrowed(line);
    if pipeline.is_apart() {
        // To SQL, `007` is no JSON.
        metadata.padded.iter().for_each(|at| line.to_mut()[*at] = LinePart::Value(Holds::Name));
    }
    let looks = pipeline.looks_at(&line)?;
    // The names of additional metadata are only known per row.
    if metadata.has_more && pipeline.needs_metadata(&|_| false) {
        return None;
    }
    let is_in_line = |own: &WantedName| own.is_number && !metadata.names.contains(&own.name.as_str());
    let number = looks.number.filter(|_| values.names.iter().any(is_in_line));
    Some(WantedParts {
        line: looks.parts,
        number: number.filter(|_| !metadata.has_more),
        metadata: metadata.names.iter().map(|n| pipeline.looks_at_metadata(n)).collect(),
        alike: looks.alike,
    })
}
