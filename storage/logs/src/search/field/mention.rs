//! Finds the rows that mention a value in any label or metadata, or else in their text. ASCII letters match in either case.

use std::{ops::Range, sync::Arc};

use sextant_storage::{ReadStats, Result};

use super::{FieldSearch, FieldSource, Place};
use crate::{
    pages::PageSet,
    read::{LogBlockReader, LogCandidates, LogNeeds},
    render::Template,
    search::{AnyText, LogSearch, Lookup, Needle, TextFinder, WordPages},
    template::Piece,
};

pub(super) struct Mention {
    accepts: Arc<dyn Fn(&str, &str) -> bool + Send + Sync>,
    /// The longest part of the value that is ASCII, and that the JSON in the column `more` does not escape.
    verbatim: TextFinder,
    /// The value's ASCII words between spaces, which makes them whole words.
    words: Needle,
    /// The same after a line break in the column `more`, whose `\n` joins the first word.
    words_after_break: Needle,
    in_lines: Option<LogSearch>,
}

/// The rows of a block that may match by their stream or their text.
pub(super) struct Mentions {
    /// By row group, the rows of the streams that match.
    of_streams: Vec<Vec<Range<u32>>>,
    in_lines: Option<LogCandidates>,
}

impl FieldSearch {
    /// A search for the rows with a label or metadata whose name and value `accepts` takes, or whose text has all of `in_line`.
    ///
    /// An accepted value must be `value`, or be no number or id and have it as whole words. Each wanted row must have one of
    /// `texts`, which alone are case-sensitive. Returns `None` if [`Self::new`] does.
    pub fn mentioning(
        value: &str,
        accepts: Arc<dyn Fn(&str, &str) -> bool + Send + Sync>,
        in_line: Option<&[String]>,
        texts: Vec<String>,
    ) -> Option<Self> {
        let value = value.to_ascii_lowercase();
        let has_case = |text: &str| text.bytes().any(|b| b.is_ascii_alphabetic());
        let parts = value.split(|c: char| !c.is_ascii() || c == '"' || c == '\\');
        let verbatim = parts.max_by_key(|part| part.len()).unwrap_or_default();
        let words = |value: &str| {
            let ascii = Vec::from_iter(value.split(' ').filter(|part| part.is_ascii()));
            Needle::new(format!(" {} ", ascii.join(" ")), has_case(value))
        };
        let list = |text: &String| AnyText {
            texts: vec![text.to_ascii_lowercase()],
            ignores_case: has_case(text),
            is_unwanted: false,
        };
        let mention = Mention {
            accepts,
            verbatim: TextFinder::new(verbatim, has_case(verbatim)),
            words: words(&value),
            words_after_break: words(&format!("n{value}")),
            in_lines: in_line.map(|texts| LogSearch::new(texts.iter().map(list))),
        };
        Some(Self { texts, mention: Some(mention), ..Self::new("", &value, FieldSource::Metadata)? })
    }
}

impl Mention {
    pub fn may_be_in(&self, text: &str) -> bool {
        self.verbatim.find(text.as_bytes()).is_some()
    }

    /// Where a template's metadata may have the value.
    pub fn in_metadata(&self, template: &Template, block: &LogBlockReader) -> Place {
        let mut columns = Vec::from_iter(block.opened.more.filter(|_| template.more));
        for (name, pieces) in &template.metadata {
            match &pieces[..] {
                [Piece::Value { column, .. }] => columns.push(*column),
                [Piece::Text(text)] if !(self.accepts)(name, text) => {}
                _ => return Place::Anywhere,
            }
        }
        Place::Columns(columns)
    }

    /// The pages whose strings may have the value.
    pub fn pages_of_texts(&self, block: &LogBlockReader, lookup: &mut Lookup<'_>) -> PageSet {
        let mut find = |words: &Needle| {
            let pages = words.in_texts(0..words.text.len(), block, &mut WordPages::new(), lookup);
            pages.unwrap_or_else(|| PageSet::all(block.groups().len()))
        };
        let mut pages = find(&self.words);
        if block.opened.more.is_some() {
            pages.unite(&find(&self.words_after_break));
        }
        pages
    }
}

impl Mentions {
    pub async fn find(mention: &Mention, block: &LogBlockReader, stats: &ReadStats) -> Result<Self> {
        let in_lines = match &mention.in_lines {
            Some(search) => Some(block.candidates(search, stats).await?),
            None => None,
        };
        let streams = block.streams()?.into_iter();
        let matches = Vec::from_iter(
            streams.map(|labels| labels.iter().any(|(name, value)| (mention.accepts)(name, value))),
        );
        let of_streams = block.groups().iter().map(|group| {
            group.runs.iter().filter(|run| matches[run.stream as usize]).map(|run| run.span()).collect()
        });
        Ok(Self { of_streams: of_streams.collect(), in_lines })
    }

    pub fn has_group(&self, group: usize) -> bool {
        self.of_streams.get(group).is_some_and(|runs| !runs.is_empty())
            || self.in_lines.as_ref().is_some_and(|lines| lines.has_group(group))
    }

    /// The candidates among `rows`, and maybe others, in no order.
    pub async fn rows(
        &self,
        block: &LogBlockReader,
        group: usize,
        rows: &[Range<u32>],
        stats: &ReadStats,
    ) -> Result<Vec<u32>> {
        let mut found = Vec::new();
        let needs = LogNeeds { patterns: true, ..LogNeeds::default() };
        if let Some(lines) = &self.in_lines
            && let Some(read) = block.read(group, rows, Some(lines), needs, stats).await?
        {
            let all = rows.iter().flat_map(|span| read.positions(span));
            found.extend(all.filter(|i| read.matches(*i, lines) != Some(false)).map(|i| i as u32));
        }
        for run in self.of_streams.get(group).into_iter().flatten() {
            found.extend(run.clone());
        }
        Ok(found)
    }
}
