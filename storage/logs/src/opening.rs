//! A compressed copy of what opening a large block reads.
//!
//! The manifest has the sizes of objects only, so a reader otherwise guesses the ranges of the sidecar and the footer, and fetches five
//! times the bytes. The small tables would take two more requests, and as long to decode as all the rest.
//! ```text
//! for each part, v bytes | zstd frame of all parts
//! ```
//! The first part is the sidecar's start. The second is the line table's [packed footer](super::read::pack_footer), or in the object
//! `opening` the end of that file. Only the object `summary` has a third (`v` is a varint, and `s` one with that many bytes after it):
//! ```text
//! v templates { s format, u8 more, v metadata { s name, s format } } | v streams { s labels }
//! ```
//! It has no streams if their table is too large to be decoded whole.

use bytes::Bytes;
use sextant_model::{Labels, varint};
use sextant_shard::encoding::{Reader, put_bytes};
use sextant_storage::{Objects, ReadStats, Result, decompress, names};

use super::{
    StreamRows, describe::WHOLE_STREAMS_MAX, format::LogFormat, read::pack_footer, table::LineTable,
    template::TemplateText,
};

/// For a smaller table, the guesses waste too little to pay for another object.
const TABLE_BYTES_MIN: usize = 8 << 20;
/// The copy may add one part in this many to the table's size.
const SHARE_MAX: usize = 32;
const ZSTD_LEVEL: i32 = 3;
/// Larger tables are read from their own objects.
const TABLES_BYTES_MAX: u64 = 64 << 20;

pub(super) struct Opening {
    /// The chunks of the sidecar that hold all but the entries of its hash table.
    pub index: Bytes,
    /// The page index and footer of the line table, in the form of the object.
    pub footer: Bytes,
    pub tables: Option<Tables>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Tables {
    pub templates: Vec<TemplateText>,
    /// Empty if there are too many.
    pub streams: Vec<Labels>,
}

impl Opening {
    /// The name and the content of a block's copy. Returns `None` if the block is better off without it.
    pub fn object(
        format: LogFormat,
        index: &[u8],
        lines: &LineTable,
        templates: &[TemplateText],
        streams: &[StreamRows],
    ) -> Option<(&'static str, Bytes)> {
        if lines.column_bytes < TABLE_BYTES_MIN {
            return None;
        }
        let footer = pack_footer(&lines.footer)?;
        let tables = (format >= LogFormat::V4).then(|| Tables::encode(templates, streams));
        let summary = tables.filter(|tables| tables.len() as u64 <= TABLES_BYTES_MAX).and_then(|tables| {
            Some((names::SUMMARY, encode(&[index, &footer, &tables], lines.column_bytes)?))
        });
        summary.or_else(|| Some((names::OUTLINE, encode(&[index, &footer], lines.column_bytes)?)))
    }

    /// The name of a block's copy, if it has one.
    pub fn name(objects: &Objects) -> Option<&'static str> {
        names::COPIES.into_iter().find(|name| objects.has(name))
    }

    /// Returns `None` if the block has no copy.
    pub async fn read(objects: &Objects, stats: &ReadStats) -> Result<Option<Self>> {
        let Some(name) = Self::name(objects) else { return Ok(None) };
        let sizes = [objects.size(names::INDEX)?, objects.size(names::LINES)?, TABLES_BYTES_MAX];
        let sizes = if name == names::SUMMARY { &sizes[..] } else { &sizes[..2] };
        let copy = Self::decode(&objects.whole(name, stats).await?, sizes);
        copy.map(Some).ok_or_else(|| objects.nonsense(name, "does not have its stated parts"))
    }

    /// `sizes_max` has a limit for each part.
    pub fn decode(mut rest: &[u8], sizes_max: &[u64]) -> Option<Self> {
        let size = |most: &u64| varint::get(&mut rest).filter(|size| size <= most).map(|size| size as usize);
        let sizes: Vec<usize> = sizes_max.iter().map(size).collect::<Option<_>>()?;
        let total = sizes.iter().try_fold(0_usize, |total, size| total.checked_add(*size))?;
        let mut all = decompress(rest, total).ok().filter(|all| all.len() == total)?;
        let mut parts = sizes.into_iter().map(|size| all.split_to(size));
        let (index, footer) = (parts.next()?, parts.next()?);
        let tables = match parts.next() {
            Some(tables) => Some(Tables::decode(&tables)?),
            None => None,
        };
        Some(Self { index, footer, tables })
    }
}

fn encode(parts: &[&[u8]], table_bytes: usize) -> Option<Bytes> {
    let mut out = Vec::new();
    parts.iter().for_each(|part| varint::put(&mut out, part.len() as u64));
    // This fails as soon as the buffer is full.
    let mut frame = vec![0; table_bytes / SHARE_MAX];
    let length = zstd::bulk::compress_to_buffer(&parts.concat(), &mut frame, ZSTD_LEVEL).ok()?;
    out.extend_from_slice(&frame[..length]);
    Some(out.into())
}

impl Tables {
    fn encode(templates: &[TemplateText], streams: &[StreamRows]) -> Vec<u8> {
        let mut out = Vec::new();
        varint::put(&mut out, templates.len() as u64);
        for template in templates {
            put_bytes(&mut out, template.line.as_bytes());
            out.push(u8::from(template.more));
            varint::put(&mut out, template.metadata.len() as u64);
            for text in template.metadata.iter().flat_map(|(name, format)| [name, format]) {
                put_bytes(&mut out, text.as_bytes());
            }
        }
        let streams = if streams.len() <= WHOLE_STREAMS_MAX { streams } else { &[] };
        varint::put(&mut out, streams.len() as u64);
        streams.iter().for_each(|stream| put_bytes(&mut out, stream.labels.as_bytes()));
        out
    }

    /// Returns `None` if they are invalid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let text = |r: &mut Reader<'_>| r.text().ok().map(str::to_owned);
        let (r, mut templates) = (&mut Reader(bytes), Vec::new());
        for _ in 0..r.count(3).ok()? {
            let (line, more) = (text(r)?, r.u8().ok()? != 0);
            let metadata =
                (0..r.count(2).ok()?).map(|_| Some((text(r)?, text(r)?))).collect::<Option<_>>()?;
            templates.push(TemplateText { line, metadata, more });
        }
        let streams = (0..r.count(1).ok()?).map(|_| Labels::from_canonical_bytes(r.bytes().ok()?).ok());
        let streams = streams.collect::<Option<_>>()?;
        r.0.is_empty().then_some(Self { templates, streams })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_oversized_copy_is_rejected() {
        let copy = encode(&[b"index", b"footer"], TABLE_BYTES_MIN).unwrap();
        assert_eq!(Opening::decode(&copy, &[5, 6]).unwrap().footer, "footer");
        assert!(Opening::decode(&copy, &[4, 6]).or(Opening::decode(&copy, &[5, 5])).is_none());
        assert!((0..copy.len()).all(|end| Opening::decode(&copy[..end], &[5, 6]).is_none()));
    }

    #[test]
    fn a_summary_has_the_templates_and_few_streams() {
        let metadata = vec![("level".to_owned(), "{10}".to_owned())];
        let templates =
            vec![TemplateText { line: "ü {10}".into(), metadata, more: true }, TemplateText::default()];
        for (count, kept) in [(2, 2), (WHOLE_STREAMS_MAX + 1, 0)] {
            let labels =
                Vec::from_iter((0..count).map(|n| Labels::from_pairs([("pod", n.to_string())]).unwrap()));
            let tables =
                Tables::encode(&templates, &Vec::from_iter(labels.iter().cloned().map(StreamRows::new)));
            assert!((0..tables.len()).all(|end| Tables::decode(&tables[..end]).is_none()));
            let copy = encode(&[b"index", b"footer", &tables], TABLE_BYTES_MIN).unwrap();
            let expected = Tables { templates: templates.clone(), streams: labels[..kept].to_vec() };
            assert_eq!(Opening::decode(&copy, &[5, 6, 99]).unwrap().tables, Some(expected));
        }
    }
}
