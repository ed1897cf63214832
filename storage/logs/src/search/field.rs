//! Finds the rows in which a field may have a value: `| trace_id="…"`, `| json | user_id="17"`.
//!
//! A field is metadata, or a value that a parser extracts from the line. In the second case the value appears in the
//! line, verbatim or escaped. The sidecar gives the candidate pages for both cases. Each template then determines which
//! columns can hold the value, and those are compared in stored form: numbers with numbers, strings with a dictionary.
//! A [metadata column](crate::metadata) needs no template, and yields exactly the rows with the value.
//!
//! There are no false negatives. False positives are possible, so the caller must check each returned row.

mod mention;

use std::{
    fmt,
    ops::Range,
    sync::{Arc, OnceLock},
};

use memchr::memmem::Finder;
use sextant_compile_once::compile_once;
use sextant_model::{LinePart, SoughtInLines, may_have_date};
use sextant_storage::{ReadStats, Result};

use self::mention::{Mention, Mentions};
use super::{AnyText, LogSearch, Lookup, TemplateMatch, find_any};
use crate::{
    columns::Kind,
    format::LogFormat,
    metadata::{Holder, shared::NameFinder},
    pages::{GROUP_PAGES, PAGE_ROWS, PageSet},
    read::{self, Column, LogBlockReader, TEMPLATE, Typed},
    render::{Line, Template},
    table::FIXED,
    template::Piece,
    tokens::{address_middles, of_id, of_word, words},
    value,
};

/// If more than one in `SHARE_MAX` rows are candidates, reading all rows is faster than selecting them.
const SHARE_MAX: usize = 8;

/// Where a field comes from if it is not in the metadata.
#[derive(Clone)]
pub enum FieldSource {
    /// Nowhere else.
    Metadata,
    /// A whole JSON or logfmt value. The function returns the parts of a template's lines that it depends on, or `None`
    /// for all.
    Pairs(Arc<dyn Fn(&[LinePart<'_>]) -> Option<Vec<bool>> + Send + Sync>),
    /// Any substring of the line.
    Text,
}

/// A search for a field with a given value.
pub struct FieldSearch {
    name: String,
    value: String,
    source: FieldSource,
    /// The value, followed by the prefixes of escape sequences that may encode it.
    texts: Vec<String>,
    finders: Vec<Finder<'static>>,
    sought: SoughtInLines,
    /// A line search for any of `texts`. `None` if the sidecar would not help.
    in_lines: Option<LogSearch>,
    /// Set if the field may have any name.
    mention: Option<Mention>,
}

/// The pages and columns of a block in which a field may have the value.
pub struct FieldCandidates {
    search: Arc<FieldSearch>,
    pages: PageSet,
    may_be_metadata: bool,
    /// Whether the value may be elsewhere than in a metadata column.
    needs_templates: bool,
    /// The result of the line search for each template. Empty if unknown.
    in_lines: Vec<TemplateMatch>,
    /// By template, computed on demand.
    places: OnceLock<Vec<OnceLock<Place>>>,
    /// The candidates of a [`Mention`] outside of the metadata.
    mentions: Option<Mentions>,
}

/// Where a template's lines may have the value.
#[derive(Clone)]
enum Place {
    /// Only in these columns.
    Columns(Vec<usize>),
    /// Cannot be narrowed to columns.
    Anywhere,
}

impl FieldSearch {
    /// Returns `None` if the value need not appear in a matching line: it is empty or contains control characters.
    pub fn new(name: &str, value: &str, source: FieldSource) -> Option<Self> {
        if value.is_empty() || value.contains(char::is_control) {
            return None;
        }
        let mut texts = vec![value.to_owned()];
        texts.extend(['"', '\\', '/', '\''].iter().filter(|c| value.contains(**c)).map(|c| format!("\\{c}")));
        let is_parsed = !matches!(source, FieldSource::Metadata);
        if is_parsed {
            texts.push(if value.is_ascii() { "\\u00" } else { "\\u" }.to_owned());
        }
        // Numbers are not indexed.
        let is_indexed = value.len() > 2 && value::int(value.as_bytes()).is_none();
        let any = AnyText { texts: texts.clone(), ..AnyText::default() };
        Some(Self {
            name: name.to_owned(),
            value: value.to_owned(),
            source,
            finders: texts.iter().map(|text| Finder::new(text).into_owned()).collect(),
            texts,
            sought: SoughtInLines::new(value),
            in_lines: (is_parsed && is_indexed).then(|| LogSearch::new([any])),
            mention: None,
        })
    }

    /// The field's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The required value.
    pub fn value(&self) -> &str {
        &self.value
    }

    /// A matching line contains one of these strings in its text or metadata.
    pub fn texts(&self) -> &[String] {
        &self.texts
    }

    fn is_in(&self, text: &str) -> bool {
        if let Some(mention) = &self.mention {
            return mention.may_be_in(text);
        }
        self.finders.iter().any(|finder| finder.find(text.as_bytes()).is_some())
    }

    /// Returns the stored forms of the value in a numeric column.
    fn numbers(&self, kind: Kind) -> Vec<i64> {
        let text = self.value.as_bytes();
        match kind {
            Kind::Int => value::int(text).into_iter().chain(value::short_hex(text)).map(|n| n.0).collect(),
            Kind::Decimal => value::decimal(text).into_iter().map(|n| n.0).collect(),
            Kind::Address => value::address(text).into_iter().collect(),
            Kind::Hex | Kind::Uuid | Kind::Text => Vec::new(),
        }
    }

    fn id(&self) -> Option<[u8; 16]> {
        value::hex(self.value.as_bytes()).or_else(|| value::uuid(self.value.as_bytes()))
    }

    /// Whether a column of this kind can hold the value, or a string that contains it.
    fn fits(&self, kind: Kind) -> bool {
        match kind {
            Kind::Text => true,
            Kind::Hex | Kind::Uuid => self.id().is_some(),
            _ => !self.numbers(kind).is_empty(),
        }
    }

    /// Returns the positions of matching values.
    fn positions(&self, values: &Typed, kind: Kind) -> Vec<u32> {
        fn of<T: PartialEq>(all: &[T], mut wanted: Vec<T>) -> Vec<u32> {
            wanted.retain(|value| all.contains(value));
            let all = if wanted.is_empty() { &[] } else { all };
            (0..).zip(all).filter(|(_, value)| wanted.contains(value)).map(|(i, _)| i).collect()
        }
        match values {
            Typed::Ints(all) => of(all, self.numbers(kind)),
            Typed::Shorts(all) => of(all, self.numbers(kind).into_iter().flat_map(u32::try_from).collect()),
            Typed::Ids(all) => of(all, self.id().into_iter().collect()),
            Typed::Texts(_, all) if !self.is_in(all) => Vec::new(),
            Typed::Texts(..) => {
                (0..values.len() as u32).filter(|&i| self.is_in(values.text(i as usize))).collect()
            }
        }
    }

    /// Returns the positions of the values of a metadata column that have exactly this name and value.
    fn equal_positions(&self, values: &Typed, holder: Holder, kind: Kind) -> Vec<u32> {
        let (all, text) = (0..values.len() as u32, |i: &u32| values.text(*i as usize));
        match kind {
            _ if holder.is_shared => {
                let name = NameFinder::new(&self.name);
                let mut found = name.positions(values);
                found.retain(|i| name.value(text(i)).is_some_and(|value| value == self.value));
                found
            }
            Kind::Text => all.filter(|i| text(i) == self.value).collect(),
            Kind::Int => {
                let number = value::plain_int(self.value.as_bytes());
                all.filter(|i| values.int(*i as usize) == number).collect()
            }
            _ => self.positions(values, kind),
        }
    }

    /// The metadata column of a row group that may have the name with the value. `None` for a [`Mention`].
    fn holder(&self, block: &LogBlockReader, group: usize) -> Option<Holder> {
        let (opened, text) = (&block.opened, self.value.as_bytes());
        let fits = |holder: &Holder| match opened.kinds[holder.column] {
            Kind::Int => value::plain_int(text).is_some(),
            Kind::Hex => value::hex(text).is_some(),
            Kind::Uuid => value::uuid(text).is_some(),
            _ => true,
        };
        opened.metadata.holder(&self.name, group).filter(|holder| self.mention.is_none() && fits(holder))
    }

    /// The metadata columns of a row group that may have the value.
    fn metadata_columns(&self, block: &LogBlockReader, group: usize) -> Vec<usize> {
        let all = block.opened.metadata.of_group(group).iter().copied();
        match self.mention {
            Some(_) => all.filter(|column| self.fits(block.opened.kinds[*column])).collect(),
            None => self.holder(block, group).into_iter().map(|holder| holder.column).collect(),
        }
    }

    /// Whether a template's metadata may have the value.
    fn may_be_in_templates(&self, block: &LogBlockReader) -> bool {
        self.mention.is_some() || block.opened.metadata.may_be_in_templates(&self.name)
    }

    /// Where a template's metadata may have the value.
    fn in_metadata(&self, template: &Template, block: &LogBlockReader) -> Place {
        if let Some(mention) = &self.mention {
            return mention.in_metadata(template, block);
        }
        let pieces = template.metadata.iter().find(|(name, _)| *name == self.name);
        let column = match pieces.map(|(_, pieces)| &pieces[..]) {
            None => block.opened.more.filter(|_| template.more),
            Some([Piece::Value { column, .. }]) => Some(*column),
            Some([Piece::Text(text)]) if *text != self.value => None,
            Some(_) => return Place::Anywhere,
        };
        Place::Columns(column.into_iter().collect())
    }

    /// Returns the columns in which a template's text may contain the value, or `None` if the columns cannot decide.
    fn in_text(&self, line: &Line, block: &LogBlockReader) -> Option<Vec<usize>> {
        let looks_at = match &self.source {
            FieldSource::Metadata => return Some(Vec::new()),
            _ if !line.is_valid() => return None,
            FieldSource::Pairs(looks_at) => Some(looks_at),
            FieldSource::Text => None,
        };
        let parts: Vec<LinePart<'_>> = line.iter().map(|piece| block.opened.part(piece)).collect();
        let (is_whole, looks) = (looks_at.is_some(), looks_at.and_then(|looks_at| looks_at(&parts)));
        let mut columns = Vec::new();
        for (i, part) in parts.iter().enumerate() {
            let holds = match part {
                LinePart::Text(text) if self.is_in(text) => return None,
                LinePart::Value(holds) if looks.as_ref().is_none_or(|looks| looks[i]) => *holds,
                _ => continue,
            };
            // SQL reads the number that an unquoted JSON value begins with, such as the year of a date.
            let opener = if self.value.starts_with('-') { '-' } else { ':' };
            let may_be_cut = self.value.starts_with(|c: char| c.is_ascii_digit() || c == '-')
                && !holds.is_number()
                && matches!(parts[..i].last(), Some(LinePart::Text(text)) if text.trim_end().ends_with(opener));
            let is_whole = is_whole && !may_be_cut;
            match &line[i] {
                Piece::Clock(_) if is_whole && !may_have_date(&self.value) => {}
                _ if !self.is_enclosed(&parts, i) => return None,
                Piece::Value { column, .. } if is_whole || holds.is_text() => columns.push(*column),
                _ if self.sought.fits_in(holds) => return None,
                _ => {}
            }
        }
        Some(columns)
    }

    /// Whether the value cannot extend from part `i` into its neighbours.
    fn is_enclosed(&self, parts: &[LinePart<'_>], i: usize) -> bool {
        let stops = |b: Option<&u8>| b.is_some_and(|b| *b != b'\\' && !self.value.as_bytes().contains(b));
        let is_border = |part: Option<&LinePart<'_>>, edge: fn(&[u8]) -> Option<&u8>| match part {
            Some(LinePart::Text(text)) => stops(edge(text.as_bytes())),
            Some(LinePart::Value(_)) => false,
            None => true,
        };
        is_border(parts[..i].last(), <[u8]>::last) && is_border(parts.get(i + 1), <[u8]>::first)
    }

    /// The pages whose metadata may have the value.
    fn pages_of_metadata(&self, block: &LogBlockReader, lookup: &mut Lookup<'_>) -> PageSet {
        let opened = &block.opened;
        let mut pages = PageSet::none(block.groups().len());
        let fits: Vec<bool> = opened.kinds.iter().map(|kind| self.fits(*kind)).collect();
        let (mut in_texts, mut in_ids) = (false, false);
        for group in 0..block.groups().len() {
            for column in self.metadata_columns(block, group) {
                match opened.kinds[column] {
                    Kind::Text => in_texts = true,
                    Kind::Hex | Kind::Uuid => in_ids = true,
                    _ => pages.insert_group(group as u32),
                }
            }
        }
        let templates = if self.may_be_in_templates(block) { &opened.templates[..] } else { &[] };
        let templates = templates.iter().zip(&opened.outline.templates);
        for (template, at) in templates.filter(|(t, _)| t.more || !t.metadata.is_empty()) {
            if let Place::Columns(columns) = self.in_metadata(template, block) {
                for column in columns.into_iter().filter(|c| fits.get(*c) == Some(&true)) {
                    match opened.kinds[column] {
                        Kind::Text => in_texts = true,
                        Kind::Hex | Kind::Uuid => in_ids = true,
                        _ => at.pages.iter().for_each(|page| pages.insert(*page)),
                    }
                }
            } else {
                at.pages.iter().for_each(|page| pages.insert(*page));
            }
        }
        if let Some(id) = self.id().filter(|_| in_ids) {
            pages.unite(&lookup.pages_of(of_id(&id)));
        }
        if in_texts && let Some(mention) = &self.mention {
            pages.unite(&mention.pages_of_texts(block, lookup));
        } else if in_texts {
            let mut with_all = PageSet::all(block.groups().len());
            let middle =
                address_middles(self.value.as_bytes()).next().filter(|_| opened.format > LogFormat::V2);
            for word in words(self.value.as_bytes()).chain(middle) {
                with_all.intersect(&lookup.pages_of(of_word(word)));
            }
            pages.unite(&with_all);
        }
        pages
    }
}

impl fmt::Debug for FieldSearch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={:?}", self.name, self.value)
    }
}

impl FieldCandidates {
    /// Whether a row group may have the value.
    pub fn has_group(&self, group: usize) -> bool {
        self.pages.of_group(group) != 0 || self.mentions.as_ref().is_some_and(|m| m.has_group(group))
    }

    /// Returns a line search to use instead, if the value is not in any metadata, and no column is known to hold it.
    pub fn as_text(&self, block: &LogBlockReader) -> Option<AnyText> {
        let is_text = match self.search.source {
            FieldSource::Metadata => false,
            FieldSource::Pairs(_) => block.is_mostly_covered(),
            FieldSource::Text => true,
        };
        (is_text && !self.may_be_metadata)
            .then(|| AnyText { texts: self.search.texts.clone(), ..AnyText::default() })
    }

    /// Whether [`LogBlockReader::rows_with_field`] reads the templates of rows.
    pub(crate) fn needs_templates(&self) -> bool {
        self.needs_templates
    }

    /// The metadata columns that [`LogBlockReader::rows_with_field`] reads of a row group.
    pub(crate) fn metadata_columns(&self, block: &LogBlockReader, group: usize) -> Vec<usize> {
        self.search.metadata_columns(block, group)
    }

    /// Marks the columns that [`LogBlockReader::rows_with_field`] reads for a template.
    pub(crate) fn mark(&self, template: usize, block: &LogBlockReader, used: &mut [bool]) {
        if self.needs_templates
            && let Some(Place::Columns(columns)) = self.place(template, block)
        {
            columns.iter().for_each(|&column| used[column] = true);
        }
    }

    fn place(&self, number: usize, block: &LogBlockReader) -> Option<&Place> {
        let opened = &block.opened;
        let find = || {
            let template = &opened.templates[number];
            let in_text = match self.in_lines.get(number) {
                Some(TemplateMatch::Never) => Some(Vec::new()),
                _ => self.search.in_text(&template.line, block),
            };
            match (self.search.in_metadata(template, block), in_text) {
                (Place::Columns(mut columns), Some(more)) => {
                    columns.extend(more);
                    columns.retain(|c| opened.kinds.get(*c).is_some_and(|kind| self.search.fits(*kind)));
                    Place::Columns(columns)
                }
                _ => Place::Anywhere,
            }
        };
        let places = self.places.get_or_init(|| vec![OnceLock::new(); opened.templates.len()]);
        Some(places.get(number)?.get_or_init(find))
    }
}

impl LogBlockReader {
    /// Finds where a field may have the value in line metadata or text, with no false negatives. Stream labels are not
    /// checked.
    #[compile_once]
    pub async fn field_candidates(
        &self,
        search: &Arc<FieldSearch>,
        stats: &ReadStats,
    ) -> Result<FieldCandidates> {
        if search.in_lines.is_some() {
            self.check_templates(&*self.opened.templates)?;
        }
        let mut found = Lookup::run(self, stats, |lookup| self.find_field(search, lookup)).await?;
        if let Some(mention) = &search.mention {
            found.mentions = Some(Mentions::find(mention, self, stats).await?);
        }
        Ok(found)
    }

    fn find_field(&self, search: &Arc<FieldSearch>, lookup: &mut Lookup<'_>) -> FieldCandidates {
        let (mut pages, mut in_lines) = (search.pages_of_metadata(self, lookup), Vec::new());
        let may_be_metadata = pages.len() > 0;
        match (search.in_lines.as_ref().and_then(|s| s.lists.first()), &search.source) {
            (Some(needles), _) => {
                let (with_text, texts) = find_any(needles, self, lookup);
                pages.unite(&with_text);
                in_lines = texts.templates;
                // That search leaves out the rows that a word index covers.
                for group in (0..self.groups().len()).filter(|group| self.has_word_index(*group)) {
                    pages.insert_group(group as u32);
                    in_lines.clear();
                }
            }
            (None, FieldSource::Metadata) => {}
            (None, _) => pages = PageSet::all(self.groups().len()),
        }
        FieldCandidates {
            search: search.clone(),
            pages,
            may_be_metadata,
            needs_templates: !matches!(search.source, FieldSource::Metadata)
                || search.may_be_in_templates(self),
            in_lines,
            places: OnceLock::new(),
            mentions: None,
        }
    }

    /// Returns the sorted candidate rows within `rows`, which must be sorted. Returns `None` if there are too many
    /// candidates.
    #[compile_once]
    pub async fn rows_with_field(
        &self,
        group: usize,
        rows: &[Range<u32>],
        field: &FieldCandidates,
        stats: &ReadStats,
    ) -> Result<Option<Vec<u32>>> {
        let pages = read::pages_of_all(rows) & field.pages.of_group(group);
        let (mut found, mut leaves) = (Vec::new(), Vec::new());
        if field.needs_templates {
            let templates = self.load(group, pages, &[TEMPLATE], stats).await?.remove(0);
            self.by_templates(&templates, rows, field, &mut found, &mut leaves);
        }
        leaves.extend(field.metadata_columns(self, group).into_iter().map(|column| FIXED.len() + column));
        leaves.sort_unstable();
        leaves.dedup();
        let (search, holder) = (&field.search, field.search.holder(self, group));
        for (column, leaf) in self.load_rows(group, pages, rows, &leaves, stats).await?.iter().zip(&leaves) {
            let kind = self.opened.kinds[leaf - FIXED.len()];
            match holder.filter(|holder| FIXED.len() + holder.column == *leaf) {
                Some(holder) => {
                    column.rows_with(|values| search.equal_positions(values, holder, kind), &mut found)
                }
                None => column.rows_with(|values| search.positions(values, kind), &mut found),
            }
        }
        if let Some(mentions) = &field.mentions {
            found.extend(mentions.rows(self, group, rows, stats).await?);
        }
        // The stable sort benefits from each column's rows being sorted already.
        found.sort();
        found.dedup();
        let mut spans = rows.iter().peekable();
        found.retain(|row| {
            while spans.next_if(|span| span.end <= *row).is_some() {}
            spans.peek().is_some_and(|span| span.contains(row))
        });
        let total: usize = rows.iter().map(Range::len).sum();
        Ok((found.len() <= total.max(PAGE_ROWS) / SHARE_MAX).then_some(found))
    }

    /// Appends the rows that are candidates by their template alone to `found`, and the columns of the others to `leaves`.
    fn by_templates(
        &self,
        templates: &Column,
        rows: &[Range<u32>],
        field: &FieldCandidates,
        found: &mut Vec<u32>,
        leaves: &mut Vec<usize>,
    ) {
        // For each template, whether its rows are candidates regardless of their values.
        let mut stays: Vec<Option<bool>> = vec![None; self.opened.templates.len()];
        for page in 0..GROUP_PAGES {
            let (numbers, first) = (templates.numbers(page as usize), page * PAGE_ROWS as u32);
            let numbers = numbers.all();
            for span in rows {
                for row in span.start.max(first)..span.end.min(first + numbers.len() as u32) {
                    let template = numbers[(row - first) as usize] as usize;
                    let look = || match field.place(template, self) {
                        Some(Place::Columns(columns)) => {
                            leaves.extend(columns.iter().map(|column| FIXED.len() + column));
                            false
                        }
                        _ => true,
                    };
                    if stays.get_mut(template).is_some_and(|known| *known.get_or_insert_with(look)) {
                        found.push(row);
                    }
                }
            }
        }
    }
}
