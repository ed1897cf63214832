//! Metadata that every read of a log block needs.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use futures::TryFutureExt;
use parquet::{arrow::parquet_to_arrow_schema, file::metadata::ParquetMetaData};
use sextant_model::{Holds, LinePart};
use sextant_storage::{CacheKey, Checksums, Keep, Objects, ReadStats, Result, footer, footer_in, names};

use super::{
    layout::{Layout, unpack_footer},
    streams::StreamTable,
};
use crate::{
    columns::Kind,
    describe::{WHOLE_STREAMS_MAX, read_templates},
    format::{FORMAT_KEY, LogFormat},
    metadata::{FILLED_KEY, MetadataColumns},
    opening::{Opening, Tables},
    render::Template,
    search::TemplateIndex,
    sidecar::{self, HEADER_BYTES, Outline, RunTable},
    table::{DISTINCT_KEY, FIXED, FOLDED_KEY},
    template::Piece,
    words::WordIndex,
};

/// The checksums, page layout, streams, templates and sidecar outline of a log block.
pub(crate) struct OpenedLines {
    pub sums: Checksums,
    pub format: LogFormat,
    /// Whether the block is known to have no duplicate rows.
    pub is_distinct: bool,
    /// Whether the block has [`FOLDED_KEY`].
    pub is_folded: bool,
    /// Approximate size in bytes.
    pub memory: usize,
    pub layout: Layout,
    /// Names of the value columns, in the order of the templates' arguments.
    pub columns: Vec<String>,
    /// The kind of each value column.
    pub kinds: Vec<Kind>,
    /// The character class of each column's values.
    pub holds: Vec<Holds>,
    /// The column for metadata that has no column of its own, in row groups of format 3.
    pub more: Option<usize>,
    pub metadata: MetadataColumns,
    pub streams: StreamTable,
    pub templates: Vec<Template>,
    index: OnceLock<TemplateIndex>,
    pub outline: Outline,
}

impl OpenedLines {
    /// Returns the metadata from the cache, or reads it.
    pub async fn load(objects: &Objects, stats: &ReadStats) -> Result<Arc<Self>> {
        let key = CacheKey::Opened(objects.meta().id);
        if let Some(opened) = objects.cache().parsed::<Self>(&key) {
            return Ok(opened);
        }
        let guess = [outline_guess(objects)?];
        let _held = Opening::name(objects)
            .is_none()
            .then(|| (objects.start_footer(names::LINES, stats), objects.start(names::INDEX, &guess, stats)));
        let has_summary = objects.has(names::SUMMARY);
        let file = async |name, is_copied: bool| match is_copied {
            true => Ok(None),
            false => objects.whole(name, stats).await.map(Some),
        };
        let (sums, stream_file, template_file, mut copy) = futures::try_join!(
            objects.checksums(stats),
            file(names::STREAMS, has_summary && objects.meta().series <= WHOLE_STREAMS_MAX as u64),
            file(names::TEMPLATES, has_summary),
            Opening::read(objects, stats),
        )?;
        let Tables { templates: mut texts, streams: labels } =
            copy.as_mut().and_then(|copy| copy.tables.take()).unwrap_or_default();
        let (table, (outline, runs)) = match Opening::name(objects).zip(copy) {
            Some((name, copy)) => from_copy(objects, &sums, name, copy, stats)?,
            None => futures::try_join!(
                footer(objects, &sums, names::LINES, stats).map_ok(with_layout),
                outline(objects, &sums, stats)
            )?,
        };
        let bad = |e: parquet::errors::ParquetError| objects.nonsense(names::LINES, e.to_string());
        let (lines, layout) =
            table.ok_or_else(|| objects.nonsense(names::LINES, "table has no page index"))?;
        let schema = parquet_to_arrow_schema(&layout.schema, None).map_err(bad)?;
        let columns: Vec<String> =
            schema.fields().iter().skip(FIXED.len()).map(|f| f.name().clone()).collect();
        let kinds = schema.fields().iter().skip(FIXED.len()).map(|f| Kind::of(f.name(), f.data_type()));
        let kinds: Option<Vec<Kind>> = kinds.collect();
        let kinds = kinds.ok_or_else(|| objects.nonsense(names::LINES, "unsupported column type"))?;
        let mut pairs = lines.file_metadata().key_value_metadata().into_iter().flatten();
        let is_distinct = objects.meta().level == 0 || pairs.clone().any(|p| p.key == DISTINCT_KEY);
        let is_folded = pairs.clone().any(|p| p.key == FOLDED_KEY);
        let filled = pairs.clone().find(|p| p.key == FILLED_KEY).and_then(|p| p.value.as_deref());
        let version = pairs.find(|p| p.key == FORMAT_KEY).and_then(|p| p.value.as_deref()).unwrap_or("none");
        let format = LogFormat::parse(version).ok_or_else(|| {
            objects.nonsense(names::LINES, format!("has format {version}, which this release cannot read"))
        })?;
        let holds = |(kind, name): (&Kind, &String)| match kind.holds(name) {
            // In format version 2, words may contain tabs.
            Holds::Word if format == LogFormat::V2 => Holds::Quoted,
            holds => holds,
        };
        let holds: Vec<Holds> = kinds.iter().zip(&columns).map(holds).collect();
        let more = columns.iter().position(|c| c == "more");
        // Shared by all readers of the block.
        let memory = layout.memory()
            + outline.templates.iter().map(|t| size_of_val(t) + t.pages.len() * 4).sum::<usize>()
            + outline.word_indexes.iter().flatten().map(WordIndex::memory).sum::<usize>()
            + outline.words.memory();
        let streams = match stream_file {
            Some(file) => StreamTable::open(objects, &sums, file, runs, stats)?,
            // The manifest does not count the streams without rows.
            None if labels.is_empty() => {
                StreamTable::open(objects, &sums, objects.whole(names::STREAMS, stats).await?, runs, stats)?
            }
            None => StreamTable::of_labels(objects, labels, runs)?,
        };
        if !outline.fits(streams.groups()) {
            return Err(objects.nonsense(names::INDEX, "the word indexes do not fit the row groups"));
        }
        if let Some(file) = template_file {
            texts = read_templates(objects.path(names::TEMPLATES).as_ref(), file)?;
        }
        let templates: Option<Vec<Template>> = texts.into_iter().map(Template::new).collect();
        let templates = templates
            .ok_or_else(|| objects.nonsense(names::TEMPLATES, "template is not a valid format string"))?;
        let memory = memory
            + TemplateIndex::memory(&templates)
            + templates.iter().map(Template::memory).sum::<usize>();
        let metadata = MetadataColumns::new(&columns, filled, &templates).ok_or_else(|| {
            objects.nonsense(names::LINES, format!("{FILLED_KEY} does not fit the columns"))
        })?;
        let memory = memory + streams.memory() + metadata.memory();
        let opened = Arc::new(Self {
            is_distinct,
            is_folded,
            memory,
            sums,
            format,
            layout,
            columns,
            kinds,
            holds,
            more,
            metadata,
            streams,
            templates,
            index: OnceLock::new(),
            outline,
        });
        objects.cache().put_parsed(key, opened.clone(), memory);
        Ok(opened)
    }
}

impl OpenedLines {
    /// Converts a template piece to a description of its text.
    pub fn part<'a>(&self, piece: &'a Piece) -> LinePart<'a> {
        match piece {
            Piece::Text(text) => LinePart::Text(text),
            Piece::Clock(_) => LinePart::Value(Holds::Time),
            Piece::Value { column, .. } => {
                LinePart::Value(self.holds.get(*column).copied().unwrap_or(Holds::Any))
            }
        }
    }

    /// It is built for the first search of rows that no word index covers.
    pub fn index(&self) -> &TemplateIndex {
        self.index.get_or_init(|| TemplateIndex::new(&self.templates, |piece| self.part(piece)))
    }
}

/// The start of the sidecar, which probably holds all but the entries of its hash table. A wrong guess costs one more round trip.
fn outline_guess(objects: &Objects) -> Result<Range<u64>> {
    let size = objects.size(names::INDEX)?;
    Ok(0..size.min((512 << 10) + size / 4))
}

async fn outline(objects: &Objects, sums: &Checksums, stats: &ReadStats) -> Result<(Outline, RunTable)> {
    let path = objects.path(names::INDEX);
    let start = objects.range(names::INDEX, sums, outline_guess(objects)?, Keep::Everywhere, stats).await?;
    let sections = sidecar::sections(path.as_ref(), &start[..HEADER_BYTES.min(start.len())])?;
    let all = objects
        .range(names::INDEX, sums, 0..sidecar::outline_bytes(&sections), Keep::Everywhere, stats)
        .await?;
    sidecar::decode(path.as_ref(), &all)
}

/// A footer with at least the first row group, and the pages of all.
type Footer = (Arc<ParquetMetaData>, Layout);

fn with_layout(footer: Arc<ParquetMetaData>) -> Option<Footer> {
    Layout::new(&footer).map(|layout| (footer, layout))
}

fn from_copy(
    objects: &Objects,
    sums: &Checksums,
    name: &'static str,
    copy: Opening,
    stats: &ReadStats,
) -> Result<(Option<Footer>, (Outline, RunTable))> {
    // A search then finds the buckets of the hash table in the cache.
    let expected = sums.objects.get(names::INDEX).map_or(&[][..], |sums| &sums.chunks);
    objects.verify_and_keep(names::INDEX, expected, 0, &copy.index, Keep::Everywhere, stats)?;
    let footer = match name {
        names::OPENING => footer_in(copy.footer, objects.size(names::LINES)?).and_then(with_layout),
        _ => unpack_footer(&copy.footer).map(|(footer, layout)| (Arc::new(footer), layout)),
    };
    let footer = footer.ok_or_else(|| objects.nonsense(name, "has no valid footer"))?;
    Ok((Some(footer), sidecar::decode(objects.path(name).as_ref(), &copy.index)?))
}
