//! Checks a request without decoding it, so that the agent acknowledges nothing that the backend cannot read.

use std::ops::Range;

use sextant_otlp::{
    schema::{Kind, Schema},
    wire::{Field, Wire, WireError, wire_error},
};

use super::records::has_time;

/// Just below the limit of the backend's decoder.
const DEPTH_MAX: usize = 96;

#[derive(Default)]
pub(super) struct Scan {
    /// Spans, data points, log records or profiles.
    pub items: u64,
    /// Spans with an invalid id.
    pub invalid: u64,
    /// Whether a log record has no timestamp.
    pub lacks_time: bool,
}

impl Scan {
    pub fn of(raw: &[u8], schema: &Schema) -> Result<Self, WireError> {
        let mut scan = Self::default();
        scan.message(raw, 0..raw.len(), schema, 0).map(|()| scan)
    }

    fn message(
        &mut self,
        raw: &[u8],
        range: Range<usize>,
        schema: &Schema,
        depth: usize,
    ) -> Result<(), WireError> {
        if depth > DEPTH_MAX {
            return Err(wire_error("nested too deeply", range.start));
        }
        let mut wire = Wire::new(raw, range);
        while let (at, Some((number, value))) = (wire.pos(), wire.next()?) {
            use Kind::*;
            let Some(field) = schema.field(number) else { continue };
            match (field.kind, value) {
                (Message(inner), Field::Bytes(range)) => {
                    self.message(raw, range.clone(), inner, depth + 1)?;
                    self.items +=
                        u64::from(matches!(field.name, "spans" | "dataPoints" | "logRecords" | "profiles"));
                    self.lacks_time |= field.name == "logRecords" && !has_time(raw, range.clone())?;
                    self.invalid += u64::from(field.name == "spans" && !has_valid_ids(raw, range)?);
                }
                (Text | Hex | Id | Base64, Field::Bytes(_))
                | (Bool | Enum(_) | Int64 | Sint32 | Uint32 | Uint64, Field::Varint(_))
                | (Double | Fixed64 | Sfixed64, Field::Fixed64(_))
                | (Fixed32, Field::Fixed32(_)) => {}
                (Double | Fixed64, Field::Bytes(packed))
                    if field.is_repeated && packed.len().is_multiple_of(8) => {}
                (Uint64 | Int64 | Uint32, Field::Bytes(packed)) if field.is_repeated => {
                    let mut packed = Wire::new(raw, packed);
                    while !packed.is_at_end() {
                        packed.varint()?;
                    }
                }
                _ => return Err(wire_error("a field has the wrong wire type", at)),
            }
        }
        Ok(())
    }
}

fn has_valid_ids(raw: &[u8], span: Range<usize>) -> Result<bool, WireError> {
    let (mut wire, mut trace, mut own, mut parent) = (Wire::new(raw, span), false, false, true);
    while let Some((number, field)) = wire.next()? {
        let Field::Bytes(id) = field else { continue };
        let is_id = |len| id.len() == len && raw[id.clone()].iter().any(|byte| *byte != 0);
        match number {
            1 => trace = is_id(16),
            2 => own = is_id(8),
            4 => parent = matches!(id.len(), 0 | 8),
            _ => {}
        }
    }
    Ok(trace && own && parent)
}
