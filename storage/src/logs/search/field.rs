//! Finds the rows in which a field may have a value: `| trace_id="…"`, `| json | user_id="17"`.
//!
//! A field is metadata, or what a parser takes out of the text. In the second case its value stands in the line, as it is or with
//! escapes. The sidecar names the pages for both; there each template says which of its columns can have the value, and these are
//! compared as they are stored: a number with numbers, a text with a dictionary.
//!
//! Constraint: no row with the value is left out. Others may stay, so whoever asks looks at each that does.

use std::{
    fmt,
    ops::Range,
    sync::{Arc, OnceLock},
};

use memchr::memmem::Finder;
use sextant_model::{LinePart, SoughtInLines, may_have_date};

use super::{AnyText, LogSearch, TemplateMatch, find_any, pages_of};
use crate::{
    ReadStats, Result,
    logs::{
        columns::Kind,
        pages::{GROUP_PAGES, PAGE_ROWS, PageSet},
        read::{self, LogBlockReader, TEMPLATE, Typed},
        render::Template,
        table::FIXED,
        template::Piece,
        tokens::{address_middles, of_id, of_word, words},
        value,
    },
};

/// Where more than one row in so many may have the value, all are read: to pick them out would take longer.
const SHARE_MAX: usize = 8;

/// Where a field comes from if the metadata does not have it.
#[derive(Clone)]
pub enum FieldSource {
    /// From nowhere.
    Metadata,
    /// It is a whole value of JSON or logfmt. The function says which parts of a template's lines it depends on; `None`: all.
    Pairs(Arc<dyn Fn(&[LinePart<'_>]) -> Option<Vec<bool>> + Send + Sync>),
    /// It is any part of the text.
    Text,
}

/// A field and the value that it must have.
pub struct FieldSearch {
    name: String,
    value: String,
    source: FieldSource,
    /// The value, then the beginnings of escapes that it may be written with.
    texts: Vec<String>,
    finders: Vec<Finder<'static>>,
    sought: SoughtInLines,
    /// For one of the texts; none where the sidecar would not help.
    in_lines: Option<LogSearch>,
}

/// Where in a block a field may have a value.
pub struct FieldCandidates {
    search: Arc<FieldSearch>,
    pages: PageSet,
    may_be_metadata: bool,
    /// By template, what it says of the texts; empty where that is not known.
    in_lines: Vec<TemplateMatch>,
    /// By template, those that were asked for.
    places: OnceLock<Vec<OnceLock<Place>>>,
}

/// Where a template's lines may have the value.
#[derive(Clone)]
enum Place {
    /// In one of these, if at all.
    Columns(Vec<usize>),
    /// No column tells.
    Anywhere,
}

impl FieldSearch {
    /// `None` for values that lines need not have anything of: the empty one, and those with control characters.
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
        // Numbers are in no index.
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
        })
    }

    /// The field's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The value that it must have.
    pub fn value(&self) -> &str {
        &self.value
    }

    /// A line with the value has one of these in its text or its metadata.
    pub fn texts(&self) -> &[String] {
        &self.texts
    }

    fn is_in(&self, text: &str) -> bool {
        self.finders.iter().any(|finder| finder.find(text.as_bytes()).is_some())
    }

    /// What a column of numbers stores for the value.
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

    /// Whether a column's value can be this one, or a text that has it.
    fn fits(&self, kind: Kind) -> bool {
        match kind {
            Kind::Text => true,
            Kind::Hex | Kind::Uuid => self.id().is_some(),
            _ => !self.numbers(kind).is_empty(),
        }
    }

    /// The positions of such values.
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

    /// Where a template's metadata may have the value.
    fn in_metadata(&self, template: &Template, block: &LogBlockReader) -> Place {
        let pieces = template.metadata.iter().find(|(name, _)| *name == self.name);
        let column = match pieces.map(|(_, pieces)| &pieces[..]) {
            None => block.opened.more.filter(|_| template.more),
            Some([Piece::Value { column, .. }]) => Some(*column),
            Some([Piece::Text(text)]) if *text != self.value => None,
            Some(_) => return Place::Anywhere,
        };
        Place::Columns(column.into_iter().collect())
    }

    /// The columns in which a template's text may have the value; `None` where they do not tell.
    fn in_text(&self, line: &[Piece], block: &LogBlockReader) -> Option<Vec<usize>> {
        let parts: Vec<LinePart<'_>> = line.iter().map(|piece| block.opened.part(piece)).collect();
        let (is_whole, looks) = match &self.source {
            FieldSource::Metadata => return Some(Vec::new()),
            FieldSource::Pairs(looks_at) => (true, looks_at(&parts)),
            FieldSource::Text => (false, None),
        };
        let mut columns = Vec::new();
        for (i, part) in parts.iter().enumerate() {
            let holds = match part {
                LinePart::Text(text) if self.is_in(text) => return None,
                LinePart::Value(holds) if looks.as_ref().is_none_or(|looks| looks[i]) => *holds,
                _ => continue,
            };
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

    /// Whether the value cannot reach from a part into its neighbours.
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
    async fn pages_of_metadata(&self, block: &LogBlockReader, stats: &ReadStats) -> Result<PageSet> {
        let opened = &block.opened;
        let mut pages = PageSet::none(block.groups().len());
        let fits: Vec<bool> = opened.kinds.iter().map(|kind| self.fits(*kind)).collect();
        let (mut in_texts, mut in_ids) = (false, false);
        for (template, at) in opened.templates.iter().zip(&opened.outline.templates) {
            if let Place::Columns(columns) = self.in_metadata(template, block) {
                match columns.first().filter(|c| fits.get(**c) == Some(&true)).map(|c| opened.kinds[*c]) {
                    Some(Kind::Text) => in_texts = true,
                    Some(Kind::Hex | Kind::Uuid) => in_ids = true,
                    Some(_) => at.pages.iter().for_each(|page| pages.insert(*page)),
                    None => {}
                }
            } else {
                at.pages.iter().for_each(|page| pages.insert(*page));
            }
        }
        if let Some(id) = self.id().filter(|_| in_ids) {
            pages.unite(&pages_of(block, of_id(&id), stats).await?);
        }
        if in_texts {
            let mut with_all = PageSet::all(block.groups().len());
            let middle = address_middles(self.value.as_bytes()).next().filter(|_| opened.is_current);
            for word in words(self.value.as_bytes()).chain(middle) {
                with_all.intersect(&pages_of(block, of_word(word), stats).await?);
            }
            pages.unite(&with_all);
        }
        Ok(pages)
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
        self.pages.of_group(group) != 0
    }

    /// The texts to search lines for instead, where the value is in no metadata and may be any part of a line.
    pub fn as_text(&self) -> Option<AnyText> {
        let is_text = matches!(self.search.source, FieldSource::Text) && !self.may_be_metadata;
        is_text.then(|| AnyText { texts: self.search.texts.clone(), ..AnyText::default() })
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
    /// Where a field may have a value. No line elsewhere has it in its metadata or its text; labels of streams are not looked at.
    pub async fn field_candidates(
        &self,
        search: &Arc<FieldSearch>,
        stats: &ReadStats,
    ) -> Result<FieldCandidates> {
        let (mut pages, mut in_lines) = (search.pages_of_metadata(self, stats).await?, Vec::new());
        let may_be_metadata = pages.len() > 0;
        match (search.in_lines.as_ref().and_then(|s| s.lists.first()), &search.source) {
            (Some(needles), _) => {
                let (with_text, texts) = find_any(needles, self, stats).await?;
                pages.unite(&with_text);
                in_lines = texts.templates;
            }
            (None, FieldSource::Metadata) => {}
            (None, _) => pages = PageSet::all(self.groups().len()),
        }
        Ok(FieldCandidates {
            search: search.clone(),
            pages,
            may_be_metadata,
            in_lines,
            places: OnceLock::new(),
        })
    }

    /// Those of some rows of a row group that may have the value, in order; `None` where that is many of them. `rows` are in order too.
    pub async fn rows_with_field(
        &self,
        group: usize,
        rows: &[Range<u32>],
        field: &FieldCandidates,
        stats: &ReadStats,
    ) -> Result<Option<Vec<u32>>> {
        let pages =
            rows.iter().map(read::pages_of).fold(0, |all, own| all | own) & field.pages.of_group(group);
        let templates = self.load(group, pages, &[TEMPLATE], stats).await?.remove(0);
        let (mut found, mut leaves) = (Vec::new(), Vec::new());
        // By template, whether its rows stay whatever their values are.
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
        leaves.sort_unstable();
        leaves.dedup();
        for (column, leaf) in self.load(group, pages, &leaves, stats).await?.iter().zip(&leaves) {
            let kind = self.opened.kinds[leaf - FIXED.len()];
            column.rows_with(|values| field.search.positions(values, kind), &mut found);
        }
        // Stable: it takes each column's rows as they are.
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
}
