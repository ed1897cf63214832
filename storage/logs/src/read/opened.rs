//! Metadata that every read of a log block needs.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parquet::{arrow::parquet_to_arrow_schema, file::metadata::ParquetMetaData};
use sextant_model::{Holds, LinePart};
use sextant_storage::{CacheKey, Checksums, Keep, Objects, ReadStats, Result, names};

use super::{
    BlockTemplates,
    layout::{Layout, unpack_footer},
    v3,
};
use crate::{
    columns::Kind,
    format::{FORMAT_KEY, LogFormat},
    labels::LabelColumns,
    metadata::{FILLED_KEY, MetadataColumns},
    search::TemplateIndex,
    sidecar::{Outline, RunTable, Sections},
    summary::Summary,
    table::{DISTINCT_KEY, FIXED, FOLDED_KEY},
    template::Piece,
};

/// An `index` of up to this size is fetched along with the summary, which saves a search a round trip.
const SMALL_INDEX_BYTES: u64 = 512 << 10;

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
    pub labels: LabelColumns,
    pub runs: RunTable,
    pub templates: BlockTemplates,
    index: OnceLock<TemplateIndex>,
    pub outline: Outline,
}

/// What opening a block has fetched.
pub(super) struct Parts {
    pub sums: Checksums,
    /// Maybe without its row groups.
    pub footer: Arc<ParquetMetaData>,
    pub layout: Layout,
    pub sidecar: Sections,
    pub labels: Bytes,
    pub templates: Bytes,
}

/// The object that has a part of the summary. Before format 4, that is `older`.
pub(super) fn summary_or(objects: &Objects, older: &'static str) -> &'static str {
    if objects.has(names::SUMMARY) { names::SUMMARY } else { older }
}

async fn parts_of_summary(objects: &Objects, stats: &ReadStats) -> Result<Parts> {
    let index = Some(0..objects.size(names::INDEX)?).filter(|all| all.end <= SMALL_INDEX_BYTES);
    let _held = objects.start(names::INDEX, index.as_slice(), stats);
    let (sums, summary) = futures::try_join!(objects.checksums(stats), objects.whole(names::SUMMARY, stats))?;
    objects.ranges(names::INDEX, &sums, index.as_slice(), Keep::Everywhere, stats).await?;
    let bad = || objects.nonsense(names::SUMMARY, "does not have its stated parts");
    let Summary { sidecar, footer, labels, templates } = Summary::decode(&summary).ok_or_else(bad)?;
    let (footer, layout) = unpack_footer(&footer).ok_or_else(bad)?;
    Ok(Parts { sums, footer, layout, sidecar, labels, templates })
}

impl OpenedLines {
    /// Returns the metadata from the cache, or reads it.
    pub async fn load(objects: &Objects, stats: &ReadStats) -> Result<Arc<Self>> {
        let key = CacheKey::Opened(objects.meta().id);
        if let Some(opened) = objects.cache().parsed::<Self>(&key) {
            return Ok(opened);
        }
        let Parts { sums, footer: lines, layout, sidecar, labels, templates } =
            match objects.has(names::SUMMARY) {
                true => parts_of_summary(objects, stats).await?,
                false => Box::pin(v3::parts(objects, stats)).await?,
            };
        let malformed =
            |part: &str| objects.nonsense(summary_or(objects, names::INDEX), format!("malformed {part}"));
        let (outline, runs) = sidecar.decode().ok_or_else(|| malformed("sidecar sections"))?;
        let labels = LabelColumns::decode(&labels).ok_or_else(|| malformed("labels of streams"))?;
        let bad = |e: parquet::errors::ParquetError| objects.nonsense(names::LINES, e.to_string());
        let schema = parquet_to_arrow_schema(&layout.schema, None).map_err(bad)?;
        let columns: Vec<String> =
            schema.fields().iter().skip(FIXED.len()).map(|f| f.name().clone()).collect();
        let templates = BlockTemplates::decode(&templates, columns.len());
        let templates = templates.filter(|all| all.len() == outline.templates.len());
        let templates = templates.ok_or_else(|| malformed("templates"))?;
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
        let metadata = MetadataColumns::new(&columns, filled, &templates).ok_or_else(|| {
            objects.nonsense(names::LINES, format!("{FILLED_KEY} does not fit the columns"))
        })?;
        let memory = layout.memory()
            + outline.memory()
            + runs.memory()
            + labels.memory()
            + templates.memory()
            + metadata.memory();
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
            labels,
            runs,
            templates,
            index: OnceLock::new(),
            outline,
        });
        objects.cache().put_parsed(key, opened.clone(), memory);
        Ok(opened)
    }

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
