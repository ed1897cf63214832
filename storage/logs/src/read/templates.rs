//! The templates of an open block. They are decoded on first use, since counts, fields and the word index need none.
//!
//! In a summary (`v` is a varint, and `s` one with that many bytes after it):
//! ```text
//! v templates | v bytes of the frame's content | v placeholders | u8 whether any has `more` | v metadata names { s name } |
//! zstd frame of the templates { s format, u8 more, v metadata { s name, s format } }
//! ```

use std::{collections::BTreeSet, ops::Deref, sync::OnceLock};

use bytes::Bytes;
use sextant_model::varint;
use sextant_shard::encoding::{Reader, put_bytes};
use sextant_storage::{Result, decompress};

use crate::{
    encode::ColumnEncoder,
    render::Template,
    template::{Piece, TemplateText},
};

const BYTES_MAX: u64 = 1 << 30;

pub(crate) struct BlockTemplates {
    count: usize,
    bytes: usize,
    placeholders: usize,
    /// The number of value columns in the block.
    columns: usize,
    /// Whether one has metadata in the column `more`.
    pub has_more: bool,
    /// The metadata that they mention.
    pub names: BTreeSet<String>,
    frame: Bytes,
    all: OnceLock<Vec<Template>>,
}

impl BlockTemplates {
    pub fn encode(texts: &[TemplateText], encoder: &mut ColumnEncoder) -> Result<Bytes> {
        let (mut content, mut names) = (Vec::new(), BTreeSet::new());
        for template in texts {
            put_bytes(&mut content, template.line.as_bytes());
            content.push(u8::from(template.more));
            varint::put(&mut content, template.metadata.len() as u64);
            for (name, format) in &template.metadata {
                names.insert(name);
                put_bytes(&mut content, name.as_bytes());
                put_bytes(&mut content, format.as_bytes());
            }
        }
        let mut out = Vec::new();
        for number in [texts.len(), content.len(), memchr::memchr_iter(b'{', &content).count()] {
            varint::put(&mut out, number as u64);
        }
        out.push(u8::from(texts.iter().any(|template| template.more)));
        varint::put(&mut out, names.len() as u64);
        names.iter().for_each(|name| put_bytes(&mut out, name.as_bytes()));
        out.extend(encoder.compress(&content)?);
        Ok(out.into())
    }

    /// Returns `None` if they are invalid.
    pub fn decode(encoded: &Bytes, columns: usize) -> Option<Self> {
        let mut r = Reader(encoded);
        let mut number =
            || r.varint().ok().filter(|number| *number <= BYTES_MAX).map(|number| number as usize);
        let (count, bytes, placeholders) = (number()?, number()?, number()?);
        let has_more = r.u8().ok()? != 0;
        let names = (0..r.count(1).ok()?).map(|_| r.text().ok().map(str::to_owned)).collect::<Option<_>>()?;
        Some(Self {
            count,
            bytes,
            placeholders,
            columns,
            has_more,
            names,
            frame: encoded.slice_ref(r.0),
            all: OnceLock::new(),
        })
    }

    /// Their number, which needs no decoding.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Approximate size in bytes, once they are parsed and [indexed](crate::search::TemplateIndex).
    pub fn memory(&self) -> usize {
        let pieces = 2 * self.placeholders + self.count;
        self.frame.len()
            + self.count * size_of::<Template>()
            + 2 * self.bytes
            + pieces * (size_of::<Piece>() + 2 * size_of::<u32>())
    }

    fn decoded(&self) -> Option<Vec<Template>> {
        let content = decompress(&self.frame, self.bytes).ok()?;
        let (r, mut all) = (&mut Reader(&content), Vec::with_capacity(self.count));
        let text = |r: &mut Reader<'_>| r.text().ok().map(str::to_owned);
        for _ in 0..self.count {
            let (line, more) = (text(r)?, r.u8().ok()? != 0);
            let metadata =
                (0..r.count(2).ok()?).map(|_| Some((text(r)?, text(r)?))).collect::<Option<_>>()?;
            all.push(Template::new(TemplateText { line, metadata, more }, self.columns)?);
        }
        r.0.is_empty().then_some(all)
    }
}

impl Deref for BlockTemplates {
    type Target = [Template];

    /// If they cannot be decoded, each is invalid, and reading its rows fails.
    #[inline]
    fn deref(&self) -> &[Template] {
        self.all.get_or_init(|| {
            self.decoded().unwrap_or_else(|| (0..self.count).map(|_| Template::invalid()).collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogBlockOptions;

    #[test]
    fn templates_come_back_or_are_invalid() {
        let metadata = vec![("level".to_owned(), "{10}".to_owned())];
        let texts = [TemplateText { line: "ü {10}".into(), metadata, more: true }, TemplateText::default()];
        let encoded =
            BlockTemplates::encode(&texts, &mut ColumnEncoder::new(&LogBlockOptions::default()).unwrap())
                .unwrap();
        let (all, value) =
            (BlockTemplates::decode(&encoded, 1).unwrap(), Piece::Value { column: 0, width: 0 });
        assert!(all.len() == 2 && all.has_more && all.names.iter().eq(["level"]) && all.all.get().is_none());
        assert_eq!(*all[0].line, [Piece::Text("ü ".into()), value.clone()]);
        assert_eq!(all[0].metadata, [("level".to_owned(), vec![value])]);
        assert!(all[0].more && !all[1].more && all[1].line.is_valid());
        for (bytes, columns) in [(encoded.len() - 1, 1), (encoded.len(), 0)] {
            let bad = BlockTemplates::decode(&encoded.slice(..bytes), columns).unwrap();
            assert_eq!(bad.iter().filter(|template| !template.line.is_valid()).count(), 2);
        }
    }
}
