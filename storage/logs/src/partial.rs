//! Partial reads of log lines. When a query needs only some values, rows with the same template and the same needed
//! values are equivalent.

use std::{collections::HashMap, ops::Range, sync::Arc};

use sextant_compile_once::compile_once;
use sextant_model::LinePart;
use sextant_storage::{CacheKey, ReadStats, Result};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    read::{LogBlockReader, LogCandidates, LogRows, MetadataBuf},
    render::{Template, mark_columns},
    template::Piece,
    values::ToldByColumn,
};

/// Describes the metadata of a template's lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemplateMetadata<'a> {
    /// Metadata names that all lines have.
    pub names: Vec<&'a str>,
    /// Whether lines may have additional metadata.
    pub has_more: bool,
}

/// The parts of a template's lines that a query needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WantedParts {
    /// One flag per part of the line.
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
        template
            .line
            .iter()
            .zip(&parts.line)
            .filter(|(_, wanted)| **wanted)
            .for_each(|(piece, _)| add(piece));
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

    /// Whether all lines of a template are equivalent.
    #[inline]
    pub fn is_one(&self, template: u32) -> bool {
        matches!(self.told.get(template as usize), Some((_, ToldBy::Nothing)))
    }
}

impl LogBlockReader {
    /// Like [`Self::partial_lines`], but cached, since the templates cost more than the rows of a selective query. `key` must
    /// identify `wanted`.
    pub fn cached_partial_lines(
        &self,
        key: &str,
        wanted: impl Fn(&[LinePart<'_>], &TemplateMetadata<'_>) -> Option<WantedParts>,
    ) -> Arc<PartialLines> {
        let (cache, key) =
            (self.objects.cache(), CacheKey::Partial(self.meta().id, xxh3_128(key.as_bytes())));
        cache.parsed(&key).unwrap_or_else(|| {
            let partial = Arc::new(self.partial_lines(wanted));
            cache.put_parsed(key, partial.clone(), partial.memory());
            partial
        })
    }

    /// Calls `wanted` for each template to find the parts of its lines that are needed.
    pub fn partial_lines(
        &self,
        wanted: impl Fn(&[LinePart<'_>], &TemplateMetadata<'_>) -> Option<WantedParts>,
    ) -> PartialLines {
        let mut alike: HashMap<(String, Vec<Piece>, Option<usize>), usize> = HashMap::new();
        let mut of = |(number, template): (usize, &Template)| {
            let parts: Vec<LinePart<'_>> =
                template.line.iter().map(|piece| self.opened.part(piece)).collect();
            let names = template.metadata.iter().map(|(name, _)| name.as_str()).collect();
            let wanted = wanted(&parts, &TemplateMetadata { names, has_more: template.more })?;
            let mut wanted = Wanted::new(number, template, wanted);
            if !wanted.parts.metadata.contains(&true)
                && let Some(text) = wanted.parts.alike.take()
            {
                let values = template.line.iter().zip(&wanted.parts.line).filter(|(_, wanted)| **wanted);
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
        PartialLines { by_column: self.told_by_column(&told, &by_template), told, by_template }
    }

    fn told_by_column(&self, told: &[(u32, ToldBy)], wanted: &[Option<Wanted>]) -> Option<ToldByColumn> {
        let mut out = ToldByColumn { column: None, template: 0, others: Vec::new() };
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
        self.read_marked(group, rows, candidates, true, has_times, &mark, stats).await
    }

    /// Marks the wanted columns of a template. Returns whether its timestamps are needed.
    pub(super) fn mark_partial(&self, template: usize, partial: &PartialLines, used: &mut [bool]) -> bool {
        match &partial.by_template[template] {
            Some(wanted) => {
                wanted.columns.iter().chain(&wanted.number).for_each(|&c| used[c] = true);
                wanted.time
            }
            None => self.mark_all(&self.opened.templates[template], used),
        }
    }

    /// Marks every column that a template uses. Returns `true`, because timestamps are needed too.
    pub(super) fn mark_all(&self, template: &Template, used: &mut [bool]) -> bool {
        mark_columns(&template.line, used);
        mark_columns(&template.row_id, used);
        template.metadata.iter().for_each(|(_, value)| mark_columns(value, used));
        if template.more
            && let Some(more) = self.opened.more
        {
            used[more] = true;
        }
        true
    }
}

impl LogRows {
    /// Returns a row's equivalence key. For [`RowKey::Values`], appends the template ID and value codes to `out`.
    #[inline]
    pub fn key_of(&self, i: usize, partial: &PartialLines, out: &mut Vec<u8>) -> RowKey {
        let Some(template) = self.pattern(i) else { return RowKey::None };
        match partial.told.get(template) {
            Some((like, ToldBy::Nothing)) => return RowKey::Template(*like as usize),
            Some((like, ToldBy::Value(column))) => {
                return RowKey::Value(*like as usize, self.code(i, usize::from(*column)));
            }
            _ => {}
        }
        let Some(Some(wanted)) = partial.by_template.get(template) else { return RowKey::None };
        if wanted.columns.is_empty() && !wanted.time {
            return RowKey::Template(wanted.like);
        }
        if wanted.time {
            return RowKey::None;
        }
        out.extend_from_slice(&(wanted.like as u32).to_le_bytes());
        for &column in &wanted.columns {
            out.extend_from_slice(&self.code(i, column).to_le_bytes());
        }
        RowKey::Values
    }

    /// Appends the text of the single value that distinguishes rows; see [`RowKey::Value`].
    pub fn value(&self, i: usize, partial: &PartialLines, out: &mut String) {
        let wanted = self.pattern(i).and_then(|t| partial.by_template.get(t)?.as_ref());
        if let Some([column]) = wanted.map(|w| &w.columns[..]) {
            self.row(i).write(&[Piece::Value { column: *column, width: 0 }], out);
        }
    }

    /// Returns a row's sample value, if it is a number in the line.
    #[inline]
    pub fn number(&self, i: usize, partial: &PartialLines) -> Option<f64> {
        self.number_in(i, partial.by_template.get(self.pattern(i)?)?.as_ref()?.number?)
    }

    /// Sets `line` to a row's line with `0` in place of each unneeded value, and `metadata` to its needed metadata.
    pub fn partial_line(
        &self,
        i: usize,
        partial: &PartialLines,
        line: &mut String,
        metadata: &mut MetadataBuf,
    ) {
        let template = self.pattern(i);
        let Some(Some(wanted)) = template.and_then(|t| partial.by_template.get(t)) else {
            self.line(i, line);
            self.metadata(i, metadata);
            return;
        };
        line.clear();
        metadata.clear();
        let Some(template) = template.and_then(|t| self.template_at(t)) else { return };
        let row = self.row(i);
        for (piece, is_wanted) in template.line.iter().zip(&wanted.parts.line) {
            if *is_wanted || matches!(piece, Piece::Text(_)) {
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
