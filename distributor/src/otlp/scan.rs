//! Passes over an encoded request that prepare it for the generated decoder.

use std::ops::Range;

use super::schema::{Kind, Schema};
use crate::{
    logs::decoded,
    wire::{Field, Wire, WireError, begin_message, end_message, put_field, wire_error},
};

/// The generated decoder's limit.
const DEPTH_MAX: usize = 100;
/// Memory for a decoded list element, spare capacity included. A data point is the largest.
pub(crate) const ELEMENT_BYTES: usize = 384;

/// The estimated cost of decoding a message.
#[derive(Default)]
pub(super) struct Measure {
    /// Messages and strings in lists.
    pub elements: usize,
    /// An estimate of the memory.
    pub bytes: usize,
}

impl Measure {
    pub(super) fn of(message: &[u8], schema: &Schema) -> Result<Self, WireError> {
        let mut measure = Self::default();
        measure.add(message, 0..message.len(), schema, 0).map(|()| measure)
    }

    fn add(
        &mut self,
        raw: &[u8],
        message: Range<usize>,
        schema: &Schema,
        depth: usize,
    ) -> Result<(), WireError> {
        if depth > DEPTH_MAX {
            return Err(wire_error("nested too deeply", message.start));
        }
        let mut wire = Wire::new(raw, message);
        while let Some((number, value)) = wire.next()? {
            let Some(field) = schema.field(number) else { continue };
            if field.is_repeated && matches!(field.kind, Kind::Message(_) | Kind::Text) {
                self.elements += 1;
                self.bytes += ELEMENT_BYTES;
            }
            match (field.kind, value) {
                (Kind::Message(inner), Field::Bytes(range)) => self.add(raw, range, inner, depth + 1)?,
                // A packed varint of one byte becomes a u64.
                (Kind::Uint64 | Kind::Int64 | Kind::Uint32, Field::Bytes(range)) => {
                    self.bytes += 16 * range.len()
                }
                (_, Field::Bytes(range)) => self.bytes += 3 * range.len(),
                _ => self.bytes += 16 * usize::from(field.is_repeated),
            }
        }
        Ok(())
    }
}

/// Copies a message that [`Measure`] accepted, with U+FFFD in place of invalid UTF-8.
pub(super) fn repair(message: &[u8], schema: &Schema, out: &mut Vec<u8>) -> Result<(), WireError> {
    let mut wire = Wire::new(message, 0..message.len());
    while let Some((number, value)) = wire.next()? {
        match (schema.field(number).map(|field| field.kind), value) {
            (Some(Kind::Message(inner)), Field::Bytes(range)) => {
                let start = begin_message(out, number);
                repair(&message[range], inner, out)?;
                end_message(out, start);
            }
            (Some(Kind::Text), Field::Bytes(range)) => {
                let text = decoded(&message[range]);
                put_field(out, number, &Field::Bytes(0..text.len()), text.as_bytes());
            }
            (_, value) => put_field(out, number, &value, message),
        }
    }
    Ok(())
}
