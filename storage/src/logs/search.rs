//! Finds the pages that may have lines with a text, without reading lines.
//!
//! A text is in a line in one of three ways: it is part of its template; it is within one value; or it reaches over the border between
//! them. For the first the templates tell, and where these are the sidecar knows. For the others there are hashes of ids and words, and the
//! list of words for parts of them: `card ` can end in a value's neighbour only where a value ends with `card`. Where none of this helps
//! (three digits are in every page) the pages of all templates with such values remain, and the values decide.

mod field;
mod index;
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
    text::{SoughtValue, TextFinder},
};
use super::{
    pages::PageSet,
    read::LogBlockReader,
    render::Template,
    sidecar::WordList,
    template::Piece,
    tokens::{IdClass, address_middles, is_word_byte, of_id, of_int, of_word, shape_of},
    value,
};
use crate::{ReadStats, Result, block::Keep, names};

/// More words with a text in them, and looking each up is not worth it.
const WORDS_MAX: usize = 64;
/// More ways to lie over borders in lines of one template, and the lines' text decides.
const WAYS_MAX: usize = 16;

/// What a template says of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TemplateMatch {
    /// No line of it contains the text.
    Never,
    /// Its values tell.
    Within,
    /// The line's text tells.
    Maybe,
    /// Every line does.
    Always,
}

/// Texts of which a line must have one, or must have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AnyText {
    /// The texts; in lower case where case is ignored.
    pub texts: Vec<String>,
    /// Whether ASCII letters match in upper and lower case.
    pub ignores_case: bool,
    /// Whether lines must have none of them.
    pub is_unwanted: bool,
}

impl From<&str> for AnyText {
    fn from(text: &str) -> Self {
        Self { texts: vec![text.to_owned()], ..Self::default() }
    }
}

/// What lines must have: one text of each list, or none.
pub struct LogSearch {
    pub(super) lists: Vec<Needles>,
}

/// The texts of a list.
pub(crate) struct Needles {
    each: Vec<Needle>,
    is_unwanted: bool,
}

impl LogSearch {
    /// Empty texts are in every line.
    pub fn new(lists: impl IntoIterator<Item = impl Into<AnyText>>) -> Self {
        let lists = lists.into_iter().map(Into::into).filter(|list| list.texts.iter().all(|t| !t.is_empty()));
        let needles = |list: AnyText| Needles {
            each: list.texts.into_iter().map(|text| Needle::new(text, list.ignores_case)).collect(),
            is_unwanted: list.is_unwanted,
        };
        Self { lists: lists.map(needles).collect() }
    }
}

/// A text to look for.
pub(crate) struct Needle {
    text: String,
    ignores_case: bool,
    finder: TextFinder,
    sought: SoughtInLines,
}

/// Texts of which a line must have one or none, and what each template says of them.
#[derive(Clone, Debug)]
pub(crate) struct SoughtTexts {
    pub is_unwanted: bool,
    pub templates: Vec<TemplateMatch>,
    /// What values are looked through for: texts, and shares of them.
    pub values: Vec<SoughtValue>,
    /// The text that lines must have, where it is a single one in its own case.
    pub text: Option<String>,
    each: Vec<SoughtText>,
    /// By template, those that were asked for.
    ways: OnceLock<Vec<OnceLock<Vec<Way>>>>,
}

/// One of them.
#[derive(Clone, Debug)]
struct SoughtText {
    /// The whole text, by its place in [`SoughtTexts::values`].
    whole: usize,
    /// By column, whether a value can have it.
    columns: Vec<bool>,
    /// Where a time can have it, its longest run of digits.
    in_time: Option<usize>,
    /// By template the ways in which the text can lie over borders.
    over_borders: HashMap<u32, Vec<Way>>,
}

/// Values that together have a text.
pub(crate) type Way = Vec<SharedBy>;

/// A value that must have a text or a share of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedBy {
    /// What it must have, by its place in [`SoughtTexts::values`].
    pub share: usize,
    /// The value's column, or [`Self::CLOCK`].
    pub column: usize,
    /// Its width, or the code of the time's style.
    pub width: u8,
}

impl SharedBy {
    /// Stands for the line's time.
    pub const CLOCK: usize = usize::MAX;
}

impl SoughtTexts {
    /// Whether lines of a template are as wanted; `None` where their values or their text tell.
    #[inline]
    pub fn of_template(&self, template: usize) -> Option<bool> {
        match self.templates.get(template)? {
            TemplateMatch::Always => Some(!self.is_unwanted),
            TemplateMatch::Never => Some(self.is_unwanted),
            _ => None,
        }
    }

    /// The ways in which lines of a template can have one of the texts, where their values tell. `templates` are the block's.
    pub fn ways(&self, number: usize, templates: &[Template]) -> &[Way] {
        // Most searches come to few templates' lines.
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

/// By its place in a text, the pages that may have a word; `None` where no index tells. Shares have most words in common.
type WordPages = HashMap<Range<usize>, Option<PageSet>>;

/// What templates say together.
struct ByTemplates {
    templates: Vec<TemplateMatch>,
    /// Pages of templates that contain the text, that may by a border, or by values that no index has.
    pages: PageSet,
    /// Whether a template has texts that may contain it.
    in_text: bool,
    /// Templates in whose lines it may lie over borders, with the ways.
    over_borders: Vec<(u32, Vec<Vec<Share>>)>,
}

/// The pages that may have a line with one of some texts, and what its template says of a line.
pub(super) async fn find_any(
    needles: &Needles,
    block: &LogBlockReader,
    stats: &ReadStats,
) -> Result<(PageSet, SoughtTexts)> {
    let is_unwanted = needles.is_unwanted;
    let text = match &needles.each[..] {
        [one] if !one.ignores_case && !is_unwanted => Some(one.text.clone()),
        _ => None,
    };
    let templates = vec![TemplateMatch::Never; block.opened.templates.len()];
    let mut all = SoughtTexts {
        is_unwanted,
        templates,
        values: Vec::new(),
        text,
        each: Vec::new(),
        ways: OnceLock::new(),
    };
    let mut pages = PageSet::none(block.groups().len());
    for needle in &needles.each {
        let (here, templates) = needle.find(block, &mut all.each, &mut all.values, stats).await?;
        pages.unite(&here);
        all.templates.iter_mut().zip(templates).for_each(|(any, this)| *any = this.max(*any));
    }
    if is_unwanted {
        pages = PageSet::all(block.groups().len());
    }
    Ok((pages, all))
}

impl Needle {
    fn new(text: String, ignores_case: bool) -> Self {
        let sought = match ignores_case {
            true => SoughtInLines::ignoring_case(&text),
            false => SoughtInLines::new(&text),
        };
        Self { finder: TextFinder::new(&text, ignores_case), sought, ignores_case, text }
    }

    /// Pages that may have the text, and what templates say of it; adds what is looked for in values.
    async fn find(
        &self,
        block: &LogBlockReader,
        each: &mut Vec<SoughtText>,
        values: &mut Vec<SoughtValue>,
        stats: &ReadStats,
    ) -> Result<(PageSet, Vec<TemplateMatch>)> {
        if self.may_be_written_otherwise(block) {
            let templates = vec![TemplateMatch::Maybe; block.opened.templates.len()];
            return Ok((PageSet::all(block.groups().len()), templates));
        }
        let (text, mut found) = (self.text.as_bytes(), self.by_templates(block));
        let mut words = WordPages::new();
        if found.in_text {
            match self.in_texts(0..text.len(), block, &mut words, stats).await? {
                Some(pages) => found.pages.unite(&pages),
                None => self.all_texts(block, &mut found.pages),
            }
        }
        if let Some((n, _)) = value::short_hex(text) {
            found.pages.unite(&pages_of(block, of_int(n), stats).await?);
        }
        for address in value::addresses_with(text).into_iter().flatten() {
            found.pages.unite(&pages_of(block, of_int(address), stats).await?);
        }
        for id in [value::hex(text), value::uuid(text)].into_iter().flatten() {
            found.pages.unite(&pages_of(block, of_id(&id), stats).await?);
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
        self.over_borders(&mut found, block, &mut sought, values, &mut words, stats).await?;
        each.push(sought);
        Ok((found.pages, found.templates))
    }

    /// U+017F and U+212A are an s and a k in another case. Nobody writes them, but a block that has them is read whole.
    fn may_be_written_otherwise(&self, block: &LogBlockReader) -> bool {
        let words = &block.opened.outline.words;
        let has = |letter: char, other: &str| {
            let is_in = |text: &[u8]| memmem::find(text, other.as_bytes()).is_some();
            self.text.contains(letter)
                && (words.list == WordList::Some || is_in(&words.text) || is_in(block.opened.index.text()))
        };
        self.ignores_case && (has('s', "\u{17f}") || has('k', "\u{212a}"))
    }

    /// Keeps the ways over borders for which there are such values, as far as the list of words tells, and adds their pages.
    async fn over_borders(
        &self,
        found: &mut ByTemplates,
        block: &LogBlockReader,
        sought: &mut SoughtText,
        values: &mut Vec<SoughtValue>,
        words: &mut WordPages,
        stats: &ReadStats,
    ) -> Result<()> {
        let opened = &block.opened;
        // By share its number, and the pages of texts that can have it, where these are known.
        let mut shares: HashMap<(usize, usize, bool), (usize, Option<PageSet>)> = HashMap::new();
        for (number, ways) in std::mem::take(&mut found.over_borders) {
            let line = &opened.templates[number as usize].line;
            let mut kept = Vec::new();
            for way in ways {
                // Values begin and end between characters.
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
                            let having = if is_text {
                                self.in_texts(from..to, block, words, stats).await?
                            } else {
                                None
                            };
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
        Ok(())
    }

    fn by_templates(&self, block: &LogBlockReader) -> ByTemplates {
        let (opened, length) = (&block.opened, self.text.len());
        let index = &opened.index;
        // Kinds of values that can have the text, those of text among them, and those that no index has it of.
        let (mut fitting, mut texts, mut unknown) = (0, 0, 0);
        for holds in Holds::ALL.into_iter().filter(|holds| self.sought.fits_in(*holds)) {
            fitting |= bit(holds);
            texts |= if holds.is_text() { bit(holds) } else { 0 };
            let is_known = match holds {
                // Whole ids are in the index.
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

    /// The pages of texts that may have a share of it; `None` where no index tells.
    async fn in_texts(
        &self,
        share: Range<usize>,
        block: &LogBlockReader,
        known: &mut WordPages,
        stats: &ReadStats,
    ) -> Result<Option<PageSet>> {
        let middle = address_middles(&self.text.as_bytes()[share.clone()]).next();
        let mut pages = match middle.filter(|_| block.opened.is_current) {
            Some(middle) => Some(pages_of(block, of_word(middle), stats).await?),
            None => None,
        };
        let (mut at, mut words) = (share.start, Vec::new());
        for word in self.text.as_bytes()[share].split(|b| !is_word_byte(*b)) {
            words.extend((!word.is_empty()).then_some(at..at + word.len()));
            at += word.len() + 1;
        }
        // Whole words first: they need no look through the list.
        words.sort_by_key(|word| word.start == 0 || word.end == self.text.len());
        for word in words {
            if pages.as_ref().is_some_and(|pages| pages.len() == 0) {
                break;
            }
            let here = match known.entry(word.clone()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(self.with_word(word, block, stats).await?),
            };
            if let Some(here) = here {
                pages.get_or_insert_with(|| here.clone()).intersect(here);
            }
        }
        Ok(pages)
    }

    /// The same for one of its words.
    async fn with_word(
        &self,
        at: Range<usize>,
        block: &LogBlockReader,
        stats: &ReadStats,
    ) -> Result<Option<PageSet>> {
        // A value begins and ends with its share, unless the text does.
        let cut = (at.start == 0, at.end == self.text.len());
        let word = &self.text.as_bytes()[at];
        if cut == (false, false) && !self.ignores_case {
            return pages_of(block, of_word(word), stats).await.map(Some);
        }
        let Some(words) = words_with(block, word, cut, self.ignores_case) else { return Ok(None) };
        let mut hashes: Vec<u32> = words.into_iter().map(of_word).collect();
        for class in IdClass::listed(&block.opened.outline.words.text)
            .filter(|class| class.may_contain(word, self.ignores_case))
        {
            let is_whole = class.is_as_long_as(word) && !self.ignores_case;
            hashes.push(if is_whole { of_word(word) } else { of_word(&class.name()) });
        }
        let mut pages = PageSet::none(block.groups().len());
        for hash in hashes {
            pages.unite(&pages_of(block, hash, stats).await?);
        }
        Ok(Some(pages))
    }

    /// The pages of all templates that have texts.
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

/// The words that contain one, which may go on where it is cut; `None` where the list is not whole or there are too many.
fn words_with<'a>(
    block: &'a LogBlockReader,
    word: &[u8],
    (cut_before, cut_after): (bool, bool),
    ignores_case: bool,
) -> Option<Vec<&'a [u8]>> {
    let words = &block.opened.outline.words;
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
        // Which words have this shape is not known.
        let is_shape = words.list == WordList::Shapes && word.contains(&b'0');
        if is_shape || found.len() > WORDS_MAX {
            return None;
        }
        // The line end is the beginning of the next word.
        from = end;
    }
    Some(found)
}

/// The pages that have a token, and by chance some others.
async fn pages_of(block: &LogBlockReader, hash: u32, stats: &ReadStats) -> Result<PageSet> {
    let mut pages = PageSet::none(block.groups().len());
    let tokens = &block.opened.outline.tokens;
    let Some(bucket) = tokens.bucket(hash) else { return Ok(pages) };
    let read = async |range| {
        block.objects.range(names::INDEX, &block.opened.sums, range, Keep::Everywhere, stats).await
    };
    let bad = || block.objects.nonsense(names::INDEX, "the table of hashes is cut");
    let entries = tokens.entries(&read(bucket).await?).ok_or_else(bad)?;
    let entries = read(entries).await?;
    tokens.groups(hash, &entries).into_iter().for_each(|g| pages.insert_group(g));
    Ok(pages)
}
