//! Finds the pages that may contain a search string, without reading lines.
//!
//! A string can occur in a line in three ways: in the template's literal text, inside one value, or across a boundary
//! between parts. The templates decide the first case, and the sidecar lists their pages. The other cases use the
//! hashes of IDs and words, and the word list for substrings: `card ` can cross the end of a value only if some value
//! ends with `card`. If no index helps (three digits occur in every page), the pages of all templates with suitable
//! values remain candidates, and the values are checked.

mod field;
mod index;
mod lookup;
mod text;

use std::{
    collections::{HashMap, hash_map::Entry},
    ops::Range,
    sync::OnceLock,
};

use memchr::memmem;
use sextant_model::{Holds, LinePart, Share, SoughtInLines};

pub use self::field::{FieldCandidates, FieldSearch, FieldSource};
use self::index::bit;
pub(super) use self::{
    index::TemplateIndex,
    lookup::Lookup,
    text::{SoughtValue, TextFinder},
};
use super::{
    format::LogFormat,
    pages::PageSet,
    read::LogBlockReader,
    render::Template,
    sidecar::WordList,
    template::Piece,
    tokens::{IdClass, address_middles, is_word_byte, of_id, of_int, of_word, shape_of},
    value,
    words::WordQuery,
};

/// If more words than this contain a search string, looking each one up is not worthwhile.
const WORDS_MAX: usize = 64;
/// If a string can cross boundaries in a template in more ways than this, the lines' text is checked instead.
const WAYS_MAX: usize = 16;

/// The letters that have a third case, which is not ASCII.
pub(crate) const OTHER_SPELLINGS: [(char, &str); 2] = [('s', "\u{17f}"), ('k', "\u{212a}")];

/// Whether a template's lines contain a search string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TemplateMatch {
    /// No line contains it.
    Never,
    /// Depends on the line's values.
    Within,
    /// The line's text must be checked.
    Maybe,
    /// Every line contains it.
    Always,
}

/// A list of strings of which a line must contain at least one, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AnyText {
    /// The strings, in lowercase if `ignores_case` is set.
    pub texts: Vec<String>,
    /// Whether ASCII letters match case-insensitively.
    pub ignores_case: bool,
    /// Whether lines must contain none of the strings.
    pub is_unwanted: bool,
}

impl From<&str> for AnyText {
    fn from(text: &str) -> Self {
        Self { texts: vec![text.to_owned()], ..Self::default() }
    }
}

/// A line search. A line must satisfy every [`AnyText`] list.
pub struct LogSearch {
    pub(super) lists: Vec<Needles>,
}

/// The compiled strings of one list.
pub(crate) struct Needles {
    each: Vec<Needle>,
    pub is_unwanted: bool,
}

impl Needles {
    pub fn queries(&self) -> impl Iterator<Item = &WordQuery> {
        self.each
            .iter()
            .map(|needle| needle.query.get_or_init(|| WordQuery::new(&needle.text, needle.ignores_case)))
    }
}

impl LogSearch {
    /// Creates a search. Lists with an empty string are ignored, since every line contains it.
    pub fn new(lists: impl IntoIterator<Item = impl Into<AnyText>>) -> Self {
        let lists = lists.into_iter().map(Into::into).filter(|list| list.texts.iter().all(|t| !t.is_empty()));
        let needles = |list: AnyText| Needles {
            each: list.texts.into_iter().map(|text| Needle::new(text, list.ignores_case)).collect(),
            is_unwanted: list.is_unwanted,
        };
        Self { lists: lists.map(needles).collect() }
    }

    /// The lists with required ids come first, because they leave no rows for the others in most row groups.
    pub(super) fn in_order_of_cost(&self) -> Vec<&Needles> {
        let mut lists = Vec::from_iter(&self.lists);
        lists.sort_by_key(|list| list.is_unwanted || !list.queries().all(WordQuery::has_keys));
        lists
    }
}

/// A compiled search string.
pub(crate) struct Needle {
    text: String,
    ignores_case: bool,
    finder: TextFinder,
    sought: SoughtInLines,
    query: OnceLock<WordQuery>,
}

/// A list of search strings, evaluated against each template of a block.
#[derive(Clone, Debug)]
pub(crate) struct SoughtTexts {
    pub is_unwanted: bool,
    pub templates: Vec<TemplateMatch>,
    /// The strings and fragments to search values for.
    pub values: Vec<SoughtValue>,
    /// The string that lines must contain, if the list is a single case-sensitive string.
    pub text: Option<String>,
    /// Whether only the caller can check a line, because it may have one of [`OTHER_SPELLINGS`].
    pub is_undecided: bool,
    finders: Vec<TextFinder>,
    each: Vec<SoughtText>,
    /// By template, computed on demand.
    ways: OnceLock<Vec<OnceLock<Vec<Way>>>>,
}

/// One search string of the list.
#[derive(Clone, Debug)]
struct SoughtText {
    /// The index of the whole string in [`SoughtTexts::values`].
    whole: usize,
    /// Whether each column's values can contain the string.
    columns: Vec<bool>,
    /// If a timestamp can contain the string, the length of its longest run of digits.
    in_time: Option<usize>,
    /// By template, the ways in which the string can cross boundaries.
    over_borders: HashMap<u32, Vec<Way>>,
}

/// One way to match: values that together contain the string.
pub(crate) type Way = Vec<SharedBy>;

/// A value that must contain a search string or a fragment of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedBy {
    /// The index of the string or fragment in [`SoughtTexts::values`].
    pub share: usize,
    /// The value's column, or [`Self::CLOCK`].
    pub column: usize,
    /// The value's width, or the style code of a timestamp.
    pub width: u8,
}

impl SharedBy {
    /// Pseudo-column for the timestamp in the line.
    pub const CLOCK: usize = usize::MAX;
}

impl SoughtTexts {
    /// A search that has found nothing yet.
    pub fn new(needles: &Needles, templates: usize) -> Self {
        let is_unwanted = needles.is_unwanted;
        let text = match &needles.each[..] {
            [one] if !one.ignores_case && !is_unwanted => Some(one.text.clone()),
            _ => None,
        };
        Self {
            is_unwanted,
            templates: vec![TemplateMatch::Never; templates],
            values: Vec::new(),
            text,
            is_undecided: false,
            finders: needles.each.iter().map(|needle| needle.finder.clone()).collect(),
            each: Vec::new(),
            ways: OnceLock::new(),
        }
    }

    /// Whether a line satisfies the list.
    pub fn accepts(&self, line: &str) -> bool {
        self.finders.iter().any(|finder| finder.find(line.as_bytes()).is_some()) != self.is_unwanted
    }

    /// Whether a template's lines satisfy the list. `None` if that depends on their values or text.
    #[inline]
    pub fn of_template(&self, template: usize) -> Option<bool> {
        match self.templates.get(template)? {
            TemplateMatch::Always => Some(!self.is_unwanted),
            TemplateMatch::Never => Some(self.is_unwanted),
            _ => None,
        }
    }

    /// Returns the ways in which a template's values can match one of the strings. `templates` are the block's
    /// templates.
    pub fn ways(&self, number: usize, templates: &[Template]) -> &[Way] {
        // Computed lazily, because most searches touch few templates.
        let all = self.ways.get_or_init(|| vec![OnceLock::new(); templates.len()]);
        let (Some(ways), Some(template)) = (all.get(number), templates.get(number)) else { return &[] };
        ways.get_or_init(|| match self.templates.get(number) {
            Some(TemplateMatch::Within) => self.each.iter().flat_map(|t| t.ways(number, template)).collect(),
            _ => Vec::new(),
        })
    }
}

impl SoughtText {
    fn ways<'a>(&'a self, number: usize, template: &'a Template) -> impl Iterator<Item = Way> + 'a {
        let in_one = template.line.iter().filter_map(|piece| match piece {
            Piece::Value { column, width } if self.columns.get(*column) == Some(&true) => {
                Some(vec![SharedBy { share: self.whole, column: *column, width: *width }])
            }
            Piece::Clock(style) if self.in_time.is_some_and(|digits| digits <= style.digits_max()) => {
                Some(vec![SharedBy { share: self.whole, column: SharedBy::CLOCK, width: style.code() }])
            }
            _ => None,
        });
        in_one.chain(self.over_borders.get(&(number as u32)).into_iter().flatten().cloned())
    }
}

/// Caches the candidate pages of each word, keyed by its range in the search string. `None` if no index covers it.
/// Fragments have most words in common.
type WordPages = HashMap<Range<usize>, Option<PageSet>>;

/// The result of matching a string against all templates.
struct ByTemplates {
    templates: Vec<TemplateMatch>,
    /// Pages of templates that contain the string, or may contain it across a boundary or in unindexed values.
    pages: PageSet,
    /// Whether any template has string values that may contain it.
    in_text: bool,
    /// Templates in which it may cross boundaries, with the possible ways.
    over_borders: Vec<(u32, Vec<Vec<Share>>)>,
}

/// Returns the pages whose rows may satisfy a list of strings, unless a word index covers those, and the result for each template.
pub(super) fn find_any(
    needles: &Needles,
    block: &LogBlockReader,
    lookup: &mut Lookup<'_>,
) -> (PageSet, SoughtTexts) {
    let mut all = SoughtTexts::new(needles, block.opened.templates.len());
    let mut pages = PageSet::none(block.groups().len());
    for needle in &needles.each {
        if needle.may_be_written_otherwise(block) {
            (all.is_undecided, pages) = (true, PageSet::all(block.groups().len()));
            all.templates.iter_mut().for_each(|any| *any = TemplateMatch::Maybe.max(*any));
            continue;
        }
        let (here, templates) = needle.find(block, &mut all.each, &mut all.values, lookup);
        pages.unite(&here);
        all.templates.iter_mut().zip(templates).for_each(|(any, this)| *any = this.max(*any));
    }
    if needles.is_unwanted {
        pages = PageSet::all(block.groups().len());
    }
    (pages, all)
}

impl Needle {
    fn new(text: String, ignores_case: bool) -> Self {
        let sought = match ignores_case {
            true => SoughtInLines::ignoring_case(&text),
            false => SoughtInLines::new(&text),
        };
        Self {
            finder: TextFinder::new(&text, ignores_case),
            sought,
            query: OnceLock::new(),
            ignores_case,
            text,
        }
    }

    /// Returns the string's candidate pages and the result for each template. Appends what to search values for to
    /// `values`.
    fn find(
        &self,
        block: &LogBlockReader,
        each: &mut Vec<SoughtText>,
        values: &mut Vec<SoughtValue>,
        lookup: &mut Lookup<'_>,
    ) -> (PageSet, Vec<TemplateMatch>) {
        let (text, mut found) = (self.text.as_bytes(), self.by_templates(block));
        let mut words = WordPages::new();
        if found.in_text {
            match self.in_texts(0..text.len(), block, &mut words, lookup) {
                Some(pages) => found.pages.unite(&pages),
                None => self.all_texts(block, &mut found.pages),
            }
        }
        if let Some((n, _)) = value::short_hex(text) {
            found.pages.unite(&lookup.pages_of(of_int(n)));
        }
        for address in value::addresses_with(text).into_iter().flatten() {
            found.pages.unite(&lookup.pages_of(of_int(address)));
        }
        for id in [value::hex(text), value::uuid(text)].into_iter().flatten() {
            found.pages.unite(&lookup.pages_of(of_id(&id)));
        }
        let mut sought = SoughtText {
            whole: values.len(),
            columns: block.opened.holds.iter().map(|holds| self.sought.fits_in(*holds)).collect(),
            in_time: text
                .split(|b| !b.is_ascii_digit())
                .map(<[u8]>::len)
                .max()
                .filter(|_| self.sought.fits_in(Holds::Time)),
            over_borders: HashMap::new(),
        };
        values.push(SoughtValue::new(&self.text, 0..text.len(), self.ignores_case));
        self.over_borders(&mut found, block, &mut sought, values, &mut words, lookup);
        each.push(sought);
        (found.pages, found.templates)
    }

    /// U+017F and U+212A case-fold to s and k. They are very rare, so a block that may contain them is simply scanned
    /// in full.
    fn may_be_written_otherwise(&self, block: &LogBlockReader) -> bool {
        let has = |&(letter, other): &(char, &str)| {
            let words = block.opened.outline.words.get();
            let is_in = |text: &[u8]| memmem::find(text, other.as_bytes()).is_some();
            self.text.contains(letter)
                && (words.list == WordList::Some || is_in(&words.text) || is_in(block.opened.index().text()))
        };
        self.ignores_case && OTHER_SPELLINGS.iter().any(has)
    }

    /// Keeps the cross-boundary matches that the word list cannot rule out, and adds their pages.
    fn over_borders(
        &self,
        found: &mut ByTemplates,
        block: &LogBlockReader,
        sought: &mut SoughtText,
        values: &mut Vec<SoughtValue>,
        words: &mut WordPages,
        lookup: &mut Lookup<'_>,
    ) {
        let opened = &block.opened;
        // For each fragment, its index in `values` and its candidate pages, if known.
        let mut shares: HashMap<(usize, usize, bool), (usize, Option<PageSet>)> = HashMap::new();
        for (number, ways) in std::mem::take(&mut found.over_borders) {
            let line = &opened.templates[number as usize].line;
            let mut kept = Vec::new();
            for way in ways {
                // Values start and end on character boundaries.
                if way.iter().any(|share| self.text.get(share.from..share.to).is_none()) {
                    continue;
                }
                let (mut here, mut shared) = (PageSet::all(block.groups().len()), Way::new());
                for Share { part, from, to } in way {
                    let Piece::Value { column, width } = line[part] else { continue };
                    let is_text =
                        matches!(opened.part(&line[part]), LinePart::Value(holds) if holds.is_text());
                    let (share, having) = match shares.entry((from, to, is_text)) {
                        Entry::Occupied(known) => known.into_mut(),
                        Entry::Vacant(new) => {
                            values.push(SoughtValue::new(&self.text, from..to, self.ignores_case));
                            let having =
                                if is_text { self.in_texts(from..to, block, words, lookup) } else { None };
                            new.insert((values.len() - 1, having))
                        }
                    };
                    having.iter().for_each(|pages| here.intersect(pages));
                    shared.push(SharedBy { share: *share, column, width });
                }
                let pages = opened.outline.templates[number as usize].pages.iter();
                let mut pages = pages.filter(|page| here.contains(**page)).peekable();
                if pages.peek().is_some() {
                    kept.push(shared);
                }
                pages.for_each(|page| found.pages.insert(*page));
            }
            if !kept.is_empty() {
                found.templates[number as usize] = TemplateMatch::Within;
                sought.over_borders.insert(number, kept);
            }
        }
    }

    fn by_templates(&self, block: &LogBlockReader) -> ByTemplates {
        let (opened, length) = (&block.opened, self.text.len());
        let index = opened.index();
        // Bitmasks of the value classes that can contain the search string: all of them, the string classes, and those
        // that no index covers.
        let (mut fitting, mut texts, mut unknown) = (0, 0, 0);
        for holds in Holds::ALL.into_iter().filter(|holds| self.sought.fits_in(*holds)) {
            fitting |= bit(holds);
            texts |= if holds.is_text() { bit(holds) } else { 0 };
            let is_known = match holds {
                // Whole IDs are indexed.
                Holds::Hex => length == 32,
                Holds::Uuid => length == 36,
                Holds::Address => value::addresses_with(self.text.as_bytes()).is_some(),
                // This depends on the value's width.
                Holds::ShortHex => true,
                _ => holds.is_text(),
            };
            unknown |= if is_known { 0 } else { bit(holds) };
        }
        let mut found: Vec<(TemplateMatch, bool)> = (index.holds.iter().zip(&index.short_hex))
            .map(|(kinds, &short_hex)| {
                let matched = match kinds & fitting {
                    0 => TemplateMatch::Never,
                    _ => TemplateMatch::Within,
                };
                let is_cut = kinds & fitting & bit(Holds::ShortHex) != 0 && usize::from(short_hex) > length;
                (matched, kinds & unknown != 0 || is_cut)
            })
            .collect();
        let (mut line, mut over_borders) = (Vec::new(), HashMap::new());
        for template in index.with_border(|before, after| self.sought.may_pass(before, after)) {
            let found = &mut found[template as usize];
            if *found == (TemplateMatch::Maybe, true) || over_borders.contains_key(&template) {
                continue;
            }
            let pieces = &opened.templates[template as usize].line;
            line.clear();
            line.extend(pieces.iter().map(|piece| opened.part(piece)));
            let mut ways: Vec<Vec<Share>> = Vec::new();
            let is_value = |share: &Share| matches!(pieces[share.part], Piece::Value { .. });
            let mut take = |way: Option<&[Share]>| match way {
                Some(way) if ways.len() < WAYS_MAX && !way.is_empty() && way.iter().all(is_value) => {
                    ways.push(way.to_vec());
                    false
                }
                _ => true,
            };
            if (0..line.len()).any(|i| self.sought.ways(&line, i, &mut take)) {
                *found = (TemplateMatch::Maybe, true);
            }
            over_borders.insert(template, ways);
        }
        index.with_text(&self.finder).for_each(|t| found[t as usize] = (TemplateMatch::Always, true));
        let mut pages = PageSet::none(block.groups().len());
        for (at, _) in opened.outline.templates.iter().zip(&found).filter(|(_, (_, is_here))| *is_here) {
            at.pages.iter().for_each(|&p| pages.insert(p));
        }
        let may_be_in_text = |(kinds, (matched, _)): (&u16, &(TemplateMatch, bool))| {
            kinds & texts != 0 && *matched != TemplateMatch::Always
        };
        let in_text = index.holds.iter().zip(&found).any(may_be_in_text);
        let templates: Vec<TemplateMatch> = found.into_iter().map(|(matched, _)| matched).collect();
        let is_open = |t: u32| matches!(templates[t as usize], TemplateMatch::Never | TemplateMatch::Within);
        let over_borders =
            over_borders.into_iter().filter(|(t, ways)| !ways.is_empty() && is_open(*t)).collect();
        ByTemplates { templates, pages, in_text, over_borders }
    }

    /// Returns the pages whose string values may contain a fragment, or `None` if no index covers it.
    fn in_texts(
        &self,
        share: Range<usize>,
        block: &LogBlockReader,
        known: &mut WordPages,
        lookup: &mut Lookup<'_>,
    ) -> Option<PageSet> {
        let middle = address_middles(&self.text.as_bytes()[share.clone()]).next();
        let mut pages = middle
            .filter(|_| block.opened.format > LogFormat::V2)
            .map(|middle| lookup.pages_of(of_word(middle)));
        let (mut at, mut words) = (share.start, Vec::new());
        for word in self.text.as_bytes()[share].split(|b| !is_word_byte(*b)) {
            words.extend((!word.is_empty()).then_some(at..at + word.len()));
            at += word.len() + 1;
        }
        // Try whole words first, because they need no scan of the word list.
        words.sort_by_key(|word| word.start == 0 || word.end == self.text.len());
        for word in words {
            if pages.as_ref().is_some_and(|pages| pages.len() == 0) {
                break;
            }
            let here = match known.entry(word.clone()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(self.with_word(word, block, lookup)),
            };
            if let Some(here) = here {
                pages.get_or_insert_with(|| here.clone()).intersect(here);
            }
        }
        pages
    }

    /// Like `in_texts`, for a single word.
    fn with_word(
        &self,
        at: Range<usize>,
        block: &LogBlockReader,
        lookup: &mut Lookup<'_>,
    ) -> Option<PageSet> {
        // Only a word at either end of the search string can be part of a longer word.
        let cut = (at.start == 0, at.end == self.text.len());
        let word = &self.text.as_bytes()[at];
        let whole = self.hashes_of(word, block);
        if let ((false, false), Some(hashes)) = (cut, &whole) {
            return Some(lookup.pages_of_any(hashes));
        }
        let words = words_with(block, word, cut, self.ignores_case)?;
        let mut hashes: Vec<u32> = words.into_iter().map(of_word).collect();
        for class in IdClass::listed(&block.opened.outline.words.get().text)
            .filter(|class| class.may_contain(word, self.ignores_case))
        {
            match &whole {
                Some(whole) if class.is_as_long_as(word) => hashes.extend(whole),
                _ => hashes.push(of_word(&class.name())),
            }
        }
        Some(lookup.pages_of_any(&hashes))
    }

    /// The hashes of all spellings of a whole word, or `None` if there are too many.
    fn hashes_of(&self, word: &[u8], block: &LogBlockReader) -> Option<Vec<u32>> {
        if !self.ignores_case || !word.iter().any(u8::is_ascii_alphabetic) {
            return Some(vec![of_word(word)]);
        }
        let cases = || vec![of_word(&word.to_ascii_lowercase()), of_word(&word.to_ascii_uppercase())];
        block.opened.is_folded.then(cases)
    }

    /// Adds the pages of all templates that have string values.
    fn all_texts(&self, block: &LogBlockReader, pages: &mut PageSet) {
        let opened = &block.opened;
        for (template, at) in opened.templates.iter().zip(&opened.outline.templates) {
            if template
                .line
                .iter()
                .any(|p| matches!(opened.part(p), LinePart::Value(holds) if holds.is_text()))
            {
                at.pages.iter().for_each(|&p| pages.insert(p));
            }
        }
    }
}

/// Returns the listed words that contain `word`, which may extend on each side that is cut. Returns `None` if the list
/// is incomplete or too many words match.
fn words_with<'a>(
    block: &'a LogBlockReader,
    word: &[u8],
    (cut_before, cut_after): (bool, bool),
    ignores_case: bool,
) -> Option<Vec<&'a [u8]>> {
    let words = block.opened.outline.words.get();
    let shape = match words.list {
        WordList::Some => return None,
        WordList::All => word.to_vec(),
        WordList::Shapes => shape_of(word),
    };
    let mut wanted = Vec::with_capacity(word.len() + 2);
    if !cut_before {
        wanted.push(b'\n');
    }
    wanted.extend_from_slice(&shape);
    if !cut_after {
        wanted.push(b'\n');
    }
    let mut found: Vec<&[u8]> = Vec::new();
    let mut from = 0;
    let finder = TextFinder::new(std::str::from_utf8(&wanted).ok()?, ignores_case);
    while let Some(at) = words.text.get(from..).and_then(|t| finder.find(t)) {
        let at = from + at + usize::from(!cut_before);
        let start = words.text[..at].iter().rposition(|&b| b == b'\n').map_or(0, |i| i + 1);
        let end = at + words.text[at..].iter().position(|&b| b == b'\n')?;
        let word = &words.text[start..end];
        found.push(word);
        // The list does not record which words have this shape.
        let is_shape = words.list == WordList::Shapes && word.contains(&b'0');
        if is_shape || found.len() > WORDS_MAX {
            return None;
        }
        // The newline also starts the next word.
        from = end;
    }
    Some(found)
}
