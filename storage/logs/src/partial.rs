//! Partial reads of log lines. When a query needs only some values, rows with the same template and the same needed
//! values are equivalent.

use std::{collections::HashMap, fmt::Write as _, ops::Range, sync::Arc};

use sextant_compile_once::compile_once;
use sextant_model::LinePart;
use sextant_storage::{CacheKey, ReadStats, Result};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    metadata::Holder,
    read::{LogBlockReader, LogCandidates, LogNeeds, LogRows, MetadataBuf, NO_CODE},
    render::{Template, mark_columns},
    sidecar::Run,
    template::Piece,
    value::HEXADECIMAL,
    values::ToldByColumn,
};

/// What a query reads of any row, whatever its template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WantedValues {
    /// The names of the metadata.
    pub names: Vec<WantedName>,
    /// Whether it reads some of the line.
    pub has_text: bool,
}

/// Metadata that a query reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WantedName {
    pub name: String,
    /// Whether it is not needed in a stream that has a label of this name.
    pub yields_to_label: bool,
    /// Whether it becomes the line's sample value and is not otherwise needed.
    pub is_number: bool,
}

/// What a template tells beside the parts of its line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemplateMetadata<'a> {
    /// Metadata names that all lines have.
    pub names: Vec<&'a str>,
    /// Whether lines may have additional metadata.
    pub has_more: bool,
    /// The parts that are numbers with leading zeros.
    pub padded: Vec<usize>,
}

/// The parts of a template's lines that a query needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WantedParts {
    /// One flag per part of the line. The line has no parts unless [`WantedValues::has_text`].
    pub line: Vec<bool>,
    /// One flag per metadata name.
    pub metadata: Vec<bool>,
    /// The part whose number becomes the line's sample value and is not otherwise needed.
    pub number: Option<usize>,
    /// Equivalence key. Lines of templates with the same key are equivalent if their needed values are equal.
    pub alike: Option<String>,
}

/// Maximum classes of templates without a needed value. Above this, checking each is not worthwhile.
const SORTS_MAX: usize = 32;

/// The parts of a block's lines that a query needs, by template. `None` means the whole line.
#[derive(Clone, Debug, Default)]
pub struct PartialLines {
    names: Vec<WantedName>,
    /// Empty if no template is needed.
    by_template: Vec<Option<Wanted>>,
    /// By template: the first equivalent template and what distinguishes its rows. Compact, because it is read for
    /// every row.
    told: Vec<(u32, ToldBy)>,
    /// Set if a single column distinguishes all lines.
    by_column: Option<ToldByColumn>,
}

/// What distinguishes the rows of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ToldBy {
    /// Nothing, and no number is needed.
    Nothing,
    /// A value column.
    Value(u16),
    /// Anything else; see [`Wanted`].
    More,
}

#[derive(Clone, Debug)]
struct Wanted {
    parts: WantedParts,
    /// The first template whose lines are equivalent to this one's.
    like: usize,
    /// The columns of the needed values.
    columns: Vec<usize>,
    /// Whether the timestamp in the line is needed.
    time: bool,
    /// The column of the line's sample value.
    number: Option<usize>,
}

/// The key that identifies equivalent rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowKey {
    /// The template alone. Equivalent templates share an ID.
    Template(usize),
    /// The template and the code of one value, unique within the row group.
    Value(usize, u32),
    /// The bytes written to the buffer.
    Values,
    /// No key: every line is distinct.
    None,
}

impl Wanted {
    /// `like` is the ID of the template.
    fn new(like: usize, template: &Template, parts: WantedParts) -> Self {
        let number = parts.number.and_then(|at| match template.line.get(at) {
            Some(Piece::Value { column, .. }) => Some(*column),
            _ => None,
        });
        let (mut columns, mut time) = (Vec::new(), false);
        let mut add = |piece: &Piece| match piece {
            Piece::Value { column, .. } if !columns.contains(column) => columns.push(*column),
            Piece::Clock(_) => time = true,
            _ => {}
        };
        template.line.with(&parts.line).filter(|(_, wanted)| *wanted).for_each(|(piece, _)| add(piece));
        let metadata = template.metadata.iter().zip(&parts.metadata).filter(|(_, wanted)| **wanted);
        metadata.flat_map(|((_, value), _)| value).for_each(&mut add);
        columns.retain(|c| Some(*c) != number);
        Self { parts, like, columns, time, number }
    }
}

impl PartialLines {
    fn memory(&self) -> usize {
        let own = |w: &Wanted| {
            let alike = w.parts.alike.as_ref().map_or(0, String::capacity);
            w.parts.line.capacity()
                + w.parts.metadata.capacity()
                + alike
                + w.columns.capacity() * size_of::<usize>()
        };
        size_of_val(&self.by_template[..])
            + size_of_val(&self.told[..])
            + self.by_template.iter().flatten().map(own).sum::<usize>()
    }

    /// Returns the column that distinguishes all lines, if there is one.
    pub fn told_by_column(&self) -> Option<&ToldByColumn> {
        self.by_column.as_ref()
    }

    /// Returns the needed parts of a template's lines, or `None` if the whole line is needed.
    pub(super) fn parts(&self, template: usize) -> Option<&WantedParts> {
        self.by_template.get(template)?.as_ref().map(|wanted| &wanted.parts)
    }

    /// Returns the number of templates.
    pub fn templates(&self) -> usize {
        self.told.len()
    }

    pub(super) fn names(&self) -> &[WantedName] {
        &self.names
    }

    /// Whether rows may differ by more than their metadata columns.
    #[inline]
    pub(super) fn needs_templates(&self) -> bool {
        !self.by_template.is_empty()
    }

    /// Whether all lines of a template are equivalent, given [`LogRows::is_told_by_templates`].
    #[inline]
    pub fn is_one(&self, template: u32) -> bool {
        matches!(self.told.get(template as usize), Some((_, ToldBy::Nothing)))
    }
}

impl LogBlockReader {
    /// Like [`Self::partial_lines`], but cached, since the templates cost more than the rows of a selective query. `key` must
    /// identify `values` and `wanted`.
    pub fn cached_partial_lines(
        &self,
        key: &str,
        values: &WantedValues,
        wanted: impl Fn(&[LinePart<'_>], &TemplateMetadata<'_>) -> Option<WantedParts>,
    ) -> Arc<PartialLines> {
        let (cache, key) =
            (self.objects.cache(), CacheKey::Partial(self.meta().id, xxh3_128(key.as_bytes())));
        cache.parsed(&key).unwrap_or_else(|| {
            let partial = Arc::new(self.partial_lines(values, wanted));
            cache.put_parsed(key, partial.clone(), partial.memory());
            partial
        })
    }

    /// Calls `wanted` for each template to find the parts of its lines that are needed, unless metadata columns have all
    /// `values`.
    pub fn partial_lines(
        &self,
        values: &WantedValues,
        wanted: impl Fn(&[LinePart<'_>], &TemplateMetadata<'_>) -> Option<WantedParts>,
    ) -> PartialLines {
        let names = values.names.clone();
        if !values.has_text && !names.iter().any(|n| self.opened.metadata.may_be_in_templates(&n.name)) {
            let by_column = ToldByColumn { names: names.clone(), ..ToldByColumn::default() };
            let told = vec![(0, ToldBy::Nothing); self.opened.templates.len()];
            return PartialLines { names, by_template: Vec::new(), told, by_column: Some(by_column) };
        }
        let mut alike: HashMap<(String, Vec<Piece>, Option<usize>), usize> = HashMap::new();
        let mut of = |(number, template): (usize, &Template)| {
            let line: &[Piece] = if values.has_text { &template.line } else { &[] };
            let parts = Vec::from_iter(line.iter().map(|piece| self.opened.part(piece)));
            let names = template.metadata.iter().map(|(name, _)| name.as_str()).collect();
            let is_padded = |at: &usize| matches!(line[*at], Piece::Value { width: 1..HEXADECIMAL, .. });
            let padded = (0..line.len()).filter(is_padded).collect();
            let wanted = wanted(&parts, &TemplateMetadata { names, has_more: template.more, padded })?;
            let mut wanted = Wanted::new(number, template, wanted);
            if !wanted.parts.metadata.contains(&true)
                && let Some(text) = wanted.parts.alike.take()
            {
                let values = template.line.with(&wanted.parts.line).filter(|(_, wanted)| *wanted);
                let values = values.map(|(piece, _)| piece.clone()).collect();
                wanted.like = *alike.entry((text, values, wanted.number)).or_insert(number);
            }
            Some(wanted)
        };
        let by_template: Vec<Option<Wanted>> =
            self.opened.templates.iter().enumerate().map(&mut of).collect();
        let told = |wanted: &Option<Wanted>| match wanted {
            Some(w) => match (w.time, &w.columns[..]) {
                (false, []) if w.number.is_none() => (w.like as u32, ToldBy::Nothing),
                (false, [column]) => (w.like as u32, ToldBy::Value(*column as u16)),
                _ => (w.like as u32, ToldBy::More),
            },
            None => (0, ToldBy::More),
        };
        let told: Vec<(u32, ToldBy)> = by_template.iter().map(told).collect();
        let by_column = self.told_by_column(&told, &by_template);
        let by_column = by_column.map(|told| ToldByColumn { names: names.clone(), ..told });
        PartialLines { names, by_template, told, by_column }
    }

    fn told_by_column(&self, told: &[(u32, ToldBy)], wanted: &[Option<Wanted>]) -> Option<ToldByColumn> {
        let mut out = ToldByColumn::default();
        for ((like, told), wanted) in told.iter().zip(wanted) {
            match told {
                ToldBy::Nothing if out.others.contains(&(*like as usize)) => {}
                ToldBy::Nothing => out.others.push(*like as usize),
                ToldBy::Value(column) if wanted.as_ref()?.number.is_none() => {
                    let column = usize::from(*column);
                    if out.column.is_some_and(|known| (known.0, out.template) != (column, *like as usize)) {
                        return None;
                    }
                    let is_it = |p: &&Piece| matches!(p, Piece::Value { column: c, .. } if *c == column);
                    let template = self.opened.templates.get(*like as usize)?;
                    let Some(Piece::Value { width, .. }) = template.line.iter().find(is_it) else {
                        return None;
                    };
                    (out.column, out.template) = (Some((column, *width)), *like as usize);
                }
                _ => return None,
            }
            if out.others.len() > SORTS_MAX {
                return None;
            }
        }
        // No other template may have values in the column.
        let (column, _) = out.column?;
        let mut used = vec![false; self.opened.columns.len()];
        for (template, (_, told)) in self.opened.templates.iter().zip(told) {
            used[column] = false;
            mark_columns(&template.line, &mut used);
            template.metadata.iter().for_each(|(_, value)| mark_columns(value, &mut used));
            if used[column] && *told == ToldBy::Nothing {
                return None;
            }
        }
        Some(out)
    }

    /// Like [`Self::read`], but reads only the needed values. Timestamps are optional unless `has_times` is set.
    #[compile_once]
    pub async fn read_partial(
        &self,
        group: usize,
        rows: &[Range<u32>],
        candidates: Option<&LogCandidates>,
        partial: &PartialLines,
        has_times: bool,
        stats: &ReadStats,
    ) -> Result<Option<LogRows>> {
        let mark = |i: usize, _: &Template, used: &mut [bool]| self.mark_partial(i, partial, used);
        let holders = Vec::from_iter(self.wanted_holders(&partial.names, group));
        let columns = Vec::from_iter(holders.iter().map(|(_, holder)| holder.column));
        let has_templates =
            partial.needs_templates() || (candidates.is_some() && !self.has_word_index(group));
        let read =
            self.read_marked(group, rows, candidates, has_templates, has_times, &mark, &columns, stats);
        let Some(mut read) = read.await? else { return Ok(None) };
        for (at, holder) in holders {
            read.add_name(at, &partial.names[at], holder);
        }
        Ok(Some(read))
    }

    /// The metadata columns that a row group's rows need, each after the position of its name.
    pub(super) fn wanted_holders(
        &self,
        names: &[WantedName],
        group: usize,
    ) -> impl Iterator<Item = (usize, Holder)> {
        names.iter().enumerate().filter_map(move |(at, wanted)| {
            let holder = self.opened.metadata.holder(&wanted.name, group)?;
            let has_label =
                |run: &Run| self.labels(run.stream).is_ok_and(|labels| labels.get(&wanted.name).is_some());
            let is_hidden = wanted.yields_to_label
                && self.has_label(&wanted.name)
                && self.groups().get(group)?.runs.iter().all(has_label);
            (!is_hidden).then_some((at, holder))
        })
    }

    /// Marks the wanted columns of a template. Returns whether its timestamps are needed.
    pub(super) fn mark_partial(&self, template: usize, partial: &PartialLines, used: &mut [bool]) -> bool {
        match partial.by_template.get(template) {
            None => false,
            Some(Some(wanted)) => {
                wanted.columns.iter().chain(&wanted.number).for_each(|&c| used[c] = true);
                wanted.time
            }
            Some(None) => self.mark_all(&self.opened.templates[template], used),
        }
    }

    /// Marks every column that a template uses. Returns `true`, because timestamps are needed too.
    pub(super) fn mark_all(&self, template: &Template, used: &mut [bool]) -> bool {
        self.mark_needed(template, LogNeeds { text: true, metadata: true, patterns: false }, used);
        mark_columns(&template.row_id, used);
        true
    }
}

impl LogRows {
    /// Whether rows have their templates, and no wanted value in a metadata column.
    pub fn is_told_by_templates(&self) -> bool {
        self.names().is_empty() && self.has_templates()
    }

    /// What is needed of a row's template. `None` if that is all or nothing.
    #[inline]
    fn wanted<'a>(&self, i: usize, partial: &'a PartialLines) -> Option<&'a Wanted> {
        partial.by_template.get(self.pattern(i)?)?.as_ref()
    }

    /// Returns a row's equivalence key. For [`RowKey::Values`], appends the template ID and value codes to `out`.
    #[inline]
    pub fn key_of(&self, i: usize, partial: &PartialLines, out: &mut Vec<u8>) -> RowKey {
        let told = match partial.needs_templates() {
            true => self.pattern(i).and_then(|template| partial.told.get(template).copied()),
            false => Some((0, ToldBy::Nothing)),
        };
        let Some((like, told)) = told.map(|(like, told)| (like as usize, told)) else { return RowKey::None };
        let columns = match (told, self.names()) {
            (ToldBy::Nothing, []) => return RowKey::Template(like),
            (ToldBy::Value(column), []) => return RowKey::Value(like, self.code(i, usize::from(column))),
            (ToldBy::Nothing, [only]) => {
                let key = self.key_of_name(only, i);
                return if key == NO_CODE { RowKey::Template(like) } else { RowKey::Value(like, key) };
            }
            (ToldBy::Nothing, _) => &[][..],
            _ => match self.wanted(i, partial) {
                Some(wanted) if !wanted.time => &wanted.columns[..],
                _ => return RowKey::None,
            },
        };
        if columns.is_empty() && self.names().is_empty() {
            return RowKey::Template(like);
        }
        out.extend_from_slice(&(like as u32).to_le_bytes());
        for &column in columns {
            out.extend_from_slice(&self.code(i, column).to_le_bytes());
        }
        for values in self.names() {
            out.extend_from_slice(&self.key_of_name(values, i).to_le_bytes());
        }
        RowKey::Values
    }

    /// Appends a text for the single value that distinguishes rows; see [`RowKey::Value`]. It is unique within the block.
    pub fn value(&self, i: usize, partial: &PartialLines, out: &mut String) {
        if let [only] = self.names() {
            put_name(only.name, out);
            match self.number_in_metadata(i) {
                // No other value lacks the `=`.
                Some(_) => _ = out.pop(),
                None => self.write_name(only, i, out),
            }
        } else if let Some([column]) = self.wanted(i, partial).map(|w| &w.columns[..]) {
            self.row(i).write(&[Piece::Value { column: *column, width: 0 }], out);
        }
    }

    /// Returns a row's sample value, if it is stored as a number.
    #[inline]
    pub fn number(&self, i: usize, partial: &PartialLines) -> Option<f64> {
        if self.has_number_name(i) {
            return self.number_in_metadata(i);
        }
        self.number_in(i, self.wanted(i, partial)?.number?)
    }

    /// Sets `line` to a row's line with `0` in place of each unneeded value, and `metadata` to its needed metadata.
    pub fn partial_line(
        &self,
        i: usize,
        partial: &PartialLines,
        line: &mut String,
        metadata: &mut MetadataBuf,
    ) {
        let wanted = self.wanted(i, partial);
        if wanted.is_none() && partial.needs_templates() {
            self.line(i, line);
            self.metadata(i, metadata);
            return;
        }
        line.clear();
        metadata.clear();
        for values in self.names().iter().filter(|values| self.key_of_name(values, i) != NO_CODE) {
            metadata.push(&partial.names[values.name].name, |out| self.write_name(values, i, out));
        }
        if let Some((wanted, template)) = wanted.zip(self.pattern(i).and_then(|t| self.template_at(t))) {
            self.write_wanted(i, template, wanted, line, metadata);
        }
        metadata.sort();
    }

    fn write_wanted(
        &self,
        i: usize,
        template: &Template,
        wanted: &Wanted,
        line: &mut String,
        metadata: &mut MetadataBuf,
    ) {
        let row = self.row(i);
        for (piece, is_wanted) in template.line.with(&wanted.parts.line) {
            if is_wanted || matches!(piece, Piece::Text(_)) {
                row.write(std::slice::from_ref(piece), line);
            } else {
                line.push('0');
            }
        }
        for ((name, value), _) in template.metadata.iter().zip(&wanted.parts.metadata).filter(|(_, w)| **w) {
            metadata.push(name, |out| row.write(value, out));
        }
    }
}

/// Begins the text for a value of the wanted name at position `at`. Row groups differ in which names they have.
pub(super) fn put_name(at: usize, out: &mut String) {
    // Writing to a string cannot fail.
    let _ = write!(out, "{at}=");
}

/// The name's position and the value in a text that [`put_name`] began.
pub(super) fn split_name(text: &str) -> Option<(usize, &str)> {
    let (at, value) = text.split_once('=')?;
    Some((at.parse().ok()?, value))
}
