//! Splits an [Arrow IPC stream](https://arrow.apache.org/docs/format/Columnar.html) into columns.
//!
//! `arrow-ipc` only parses the metadata here. Its reader allocates whatever a buffer declares, and rejects the nulls that Parca's agent
//! writes into fields that are not nullable.

use std::{collections::HashMap, io::Read, rc::Rc};

use arrow_ipc::{CompressionType, Endianness, Field, Int, Message, RecordBatch, Type, root_as_message};
use sextant_profiles::{
    Error, Limits,
    decoding::{at_most, malformed},
};

use crate::{
    Result,
    column::{Buffer, Cell, Column, Fields, Integers, Layout},
};

/// Of a schema, with nested ones. A label takes three.
const FIELDS_MAX: usize = 2048;
const NAME_BYTES_MAX: usize = 1024;
/// Of a stream. Each may need a decompressor.
const BUFFERS_MAX: usize = 1 << 16;
const CONTINUATION: [u8; 4] = [0xff; 4];
/// In place of the length of a compressed buffer.
const NOT_COMPRESSED: i64 = -1;
/// Bounds the memory of the decompressor to 8 MiB.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;
const VERSION_KEY: &str = "parca_write_schema_version";

/// The record batches of a stream, each as a column of structs.
pub(crate) struct Records<'a>(Vec<Column<'a>>);

impl<'a> Records<'a> {
    pub(crate) fn read(mut stream: &'a [u8], limits: &Limits<'_>) -> Result<Self> {
        let mut records = Vec::new();
        let Some((first, _)) = next_message(&mut stream)? else { return Ok(Self(records)) };
        let fields = schema(first)?;
        let encoded = dictionary_fields(&fields)?;
        let (mut dictionaries, mut buffers) = (HashMap::new(), 0);
        while let Some((message, body)) = next_message(&mut stream)? {
            let dictionary = message.header_as_dictionary_batch();
            let batch = dictionary.map_or_else(|| message.header_as_record_batch(), |found| found.data());
            let batch = batch.ok_or_else(|| invalid("a message is neither a record nor a dictionary"))?;
            buffers += batch.buffers().map_or(0, |all| all.len()).max(1);
            at_most(BUFFERS_MAX, buffers, "Arrow buffers")?;
            let mut reader =
                Reader { batch, body, dictionaries: &dictionaries, limits, nodes: 0, buffers: 0, views: 0 };
            if let Some(dictionary) = dictionary {
                let field = encoded.get(&dictionary.id()).filter(|_| !dictionary.isDelta());
                let values = reader
                    .column(*field.ok_or_else(|| invalid("a dictionary is unknown or a delta"))?, true)?;
                dictionaries.insert(dictionary.id(), Rc::new(values));
            } else {
                limits.charge(2 * size_of::<Column<'_>>())?;
                let layout = Layout::Struct(reader.fields(&fields)?);
                records.push(Column {
                    name: "",
                    len: size(batch.length())?,
                    validity: Buffer::default(),
                    layout,
                });
            }
        }
        Ok(Self(records))
    }

    /// A few bytes can declare any number of rows, so the caller must charge for each.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Result<Cell<'_>>> {
        self.0.iter().flat_map(|record| (0..record.len).map(|row| record.cell(row)))
    }
}

fn invalid(reason: impl std::fmt::Display) -> Error {
    malformed(format_args!("invalid Arrow stream: {reason}"))
}

fn size(number: i64) -> Result<usize> {
    number.try_into().map_err(|_| invalid("a length is negative"))
}

fn next_message<'a>(stream: &mut &'a [u8]) -> Result<Option<(Message<'a>, &'a [u8])>> {
    if stream.is_empty() {
        return Ok(None);
    }
    let truncated = || invalid("a message is truncated");
    let rest = stream.strip_prefix(&CONTINUATION).ok_or_else(|| invalid("a message lacks its marker"))?;
    let (len, rest) = rest.split_first_chunk().ok_or_else(truncated)?;
    let (metadata, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize).ok_or_else(truncated)?;
    if metadata.is_empty() {
        return if rest.is_empty() { Ok(None) } else { Err(invalid("bytes follow its end")) };
    }
    // This also limits the depth of fields to 64.
    let message = root_as_message(metadata).map_err(|_| invalid("a message's metadata is corrupt"))?;
    let (body, rest) = rest.split_at_checked(size(message.bodyLength())?).ok_or_else(truncated)?;
    *stream = rest;
    Ok(Some((message, body)))
}

fn schema(message: Message<'_>) -> Result<Vec<Field<'_>>> {
    let schema = message.header_as_schema().filter(|schema| schema.endianness() == Endianness::Little);
    let schema = schema.ok_or_else(|| invalid("it must begin with a little-endian schema"))?;
    let version = schema.custom_metadata().into_iter().flatten().find(|pair| pair.key() == Some(VERSION_KEY));
    match version.and_then(|pair| pair.value()) {
        None | Some("v1" | "v2") => Ok(schema.fields().into_iter().flatten().take(FIELDS_MAX + 1).collect()),
        Some(other) => Err(malformed(format_args!("{VERSION_KEY} is {other:.20}; expected v1 or v2"))),
    }
}

fn children(field: Field<'_>) -> Vec<Field<'_>> {
    field.children().into_iter().flatten().take(FIELDS_MAX + 1).collect()
}

/// The field of each dictionary. None is shared, so that dictionaries nest no deeper than fields.
fn dictionary_fields<'a>(fields: &[Field<'a>]) -> Result<HashMap<i64, Field<'a>>> {
    let (mut pending, mut found, mut count) = (fields.to_vec(), HashMap::new(), 0);
    while let Some(field) = pending.pop() {
        count += 1;
        at_most(FIELDS_MAX, count + pending.len(), "Arrow fields")?;
        at_most(NAME_BYTES_MAX, field.name().map_or(0, str::len), "bytes of a field's name")?;
        if field.dictionary().is_some_and(|encoding| found.insert(encoding.id(), field).is_some()) {
            return Err(invalid("two fields share a dictionary"));
        }
        pending.extend(children(field));
    }
    Ok(found)
}

/// Takes the nodes and buffers of a batch, which are in the depth-first order of its fields.
struct Reader<'a, 'b> {
    batch: RecordBatch<'a>,
    body: &'a [u8],
    dictionaries: &'b HashMap<i64, Rc<Column<'a>>>,
    limits: &'b Limits<'b>,
    /// How many of each have been taken.
    nodes: usize,
    buffers: usize,
    views: usize,
}

impl<'a> Reader<'a, '_> {
    fn fields(&mut self, fields: &[Field<'a>]) -> Result<Fields<'a>> {
        fields.iter().map(|field| self.column(*field, false).map(|column| (column.name, column))).collect()
    }

    /// With `is_dictionary`, it reads the values of the field's dictionary instead of its keys.
    fn column(&mut self, field: Field<'a>, is_dictionary: bool) -> Result<Column<'a>> {
        // A node of a map has room for about this many.
        self.limits.charge(12 * size_of::<Column<'_>>())?;
        let node = self.batch.nodes().and_then(|nodes| nodes.iter().nth(self.nodes));
        let node = node.ok_or_else(|| invalid("a batch has too few columns"))?;
        self.nodes += 1;
        let encoding = field.dictionary().filter(|_| !is_dictionary);
        let has_bitmap = encoding.is_some() || !matches!(field.type_type(), Type::RunEndEncoded | Type::Null);
        let bitmap = if has_bitmap { self.buffer()? } else { Buffer::default() };
        let validity = if node.null_count() == 0 { Buffer::default() } else { bitmap };
        let layout = match encoding {
            None => self.layout(field)?,
            Some(encoding) => {
                let values = self.dictionaries.get(&encoding.id()).cloned();
                let values = values.ok_or_else(|| invalid("a dictionary is missing"))?;
                Layout::Dictionary { keys: self.integers(encoding.indexType())?, values }
            }
        };
        Ok(Column { name: field.name().unwrap_or(""), len: size(node.length())?, validity, layout })
    }

    fn layout(&mut self, field: Field<'a>) -> Result<Layout<'a>> {
        let kind = field.type_type();
        Ok(match (kind, &children(field)[..]) {
            (Type::Null, []) => Layout::Unread,
            (Type::Bool | Type::FloatingPoint | Type::FixedSizeBinary, []) => {
                self.buffer().map(|_| Layout::Unread)?
            }
            (Type::Int, []) => Layout::Integers(self.integers(field.type_as_int())?),
            (Type::Timestamp | Type::Duration, []) => {
                Layout::Integers(Integers { data: self.buffer()?, width: 8, is_signed: true })
            }
            (Type::Binary | Type::Utf8, []) => {
                Layout::Strings { offsets: self.integers(None)?, data: self.buffer()? }
            }
            (Type::BinaryView | Type::Utf8View, []) => {
                let count =
                    self.batch.variadicBufferCounts().and_then(|counts| counts.iter().nth(self.views));
                self.views += 1;
                let views = self.buffer()?;
                Layout::Views {
                    views,
                    data: (0..count.unwrap_or(0)).map(|_| self.buffer()).collect::<Result<_>>()?,
                }
            }
            (Type::List | Type::ListView, [item]) => Layout::List {
                offsets: self.integers(None)?,
                sizes: (kind == Type::ListView).then(|| self.integers(None)).transpose()?,
                items: self.column(*item, false)?.into(),
            },
            (Type::Struct_, fields) => Layout::Struct(self.fields(fields)?),
            (Type::RunEndEncoded, [ends, values]) => Layout::Runs {
                ends: self.column(*ends, false)?.into(),
                values: self.column(*values, false)?.into(),
            },
            _ => {
                let name = field.name().unwrap_or("");
                return Err(malformed(format_args!("the column {name:?} has the unsupported type {kind:?}")));
            }
        })
    }

    /// The default type is that of offsets and keys.
    fn integers(&mut self, kind: Option<Int<'_>>) -> Result<Integers<'a>> {
        match kind.map_or((32, true), |kind| (kind.bitWidth(), kind.is_signed())) {
            (bits @ (8 | 16 | 32 | 64), is_signed) => {
                Ok(Integers { data: self.buffer()?, width: bits as usize / 8, is_signed })
            }
            (bits, _) => Err(invalid(format_args!("an integer has {bits} bits"))),
        }
    }

    fn buffer(&mut self) -> Result<Buffer<'a>> {
        let place = self.batch.buffers().and_then(|buffers| buffers.iter().nth(self.buffers));
        let place = place.ok_or_else(|| invalid("a batch has too few buffers"))?;
        self.buffers += 1;
        let (offset, len) = (size(place.offset())?, size(place.length())?);
        let bytes = self.body.get(offset..).and_then(|rest| rest.get(..len));
        let bytes = bytes.ok_or_else(|| invalid("a buffer is outside its message"))?;
        match self.batch.compression() {
            Some(compression) if !bytes.is_empty() => decompress(compression.codec(), bytes, self.limits),
            _ => Ok(bytes.into()),
        }
    }
}

fn decompress<'a>(codec: CompressionType, buffer: &'a [u8], limits: &Limits<'_>) -> Result<Buffer<'a>> {
    let (len, data) = buffer.split_first_chunk().ok_or_else(|| invalid("a buffer is truncated"))?;
    let len = match i64::from_le_bytes(*len) {
        NOT_COMPRESSED => return Ok(data.into()),
        len => size(len)?,
    };
    // Buffers may overlap, so the input counts too.
    limits.count_inflated(len.max(data.len()))?;
    limits.charge(len)?;
    let mut decoder: Box<dyn Read> = match codec {
        CompressionType::LZ4_FRAME => Box::new(lz4_flex::frame::FrameDecoder::new(data)),
        CompressionType::ZSTD => {
            let mut decoder = zstd::Decoder::with_buffer(data).map_err(invalid)?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(invalid)?;
            Box::new(decoder)
        }
        _ => return Err(invalid("the compression is neither LZ4 nor Zstandard")),
    };
    let mut out = vec![0; len];
    match decoder.read_exact(&mut out).and_then(|()| decoder.read(&mut [0])) {
        Ok(0) => Ok(out.into()),
        Ok(_) => Err(invalid("a buffer is longer than it declares")),
        Err(error) => Err(invalid(format_args!("a buffer cannot be decompressed: {error}"))),
    }
}
