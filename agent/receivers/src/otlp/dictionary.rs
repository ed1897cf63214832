//! The strings that the resources of a profiles request may refer to.

use std::ops::Range;

use sextant_otlp::wire::{Field, Wire, WireError, begin_message, end_message, put_field, wire_error};

/// The field of a request.
pub(super) const DICTIONARY: u32 = 2;
const STRING_TABLE: u32 = 5;
const STRINGS_MAX: usize = 1 << 20;
const RESOURCE_BYTES_MAX: usize = 1 << 20;

pub(super) struct Strings<'a>(Vec<&'a [u8]>);

#[derive(Clone, Copy)]
enum Part {
    Resource,
    Attribute,
    Value,
}

impl<'a> Strings<'a> {
    pub fn of(request: &'a [u8]) -> Result<Self, WireError> {
        let (mut fields, mut strings) = (Wire::new(request, 0..request.len()), Vec::new());
        while let Some(field) = fields.next()? {
            let (DICTIONARY, Field::Bytes(dictionary)) = field else { continue };
            let mut tables = Wire::new(request, dictionary);
            while let Some(entry) = tables.next()? {
                let (STRING_TABLE, Field::Bytes(text)) = entry else { continue };
                if strings.len() == STRINGS_MAX {
                    return Err(wire_error("the dictionary has more than 1048576 strings", text.start));
                }
                strings.push(&request[text]);
            }
        }
        Ok(Self(strings))
    }

    /// A resource whose attributes hold their keys and strings themselves, as those of other signals do.
    pub fn inline(&self, resource: &[u8]) -> Result<Vec<u8>, WireError> {
        let mut out = Vec::new();
        self.copy(resource, 0..resource.len(), Part::Resource, &mut out).map(|()| out)
    }

    fn copy(&self, raw: &[u8], range: Range<usize>, part: Part, out: &mut Vec<u8>) -> Result<(), WireError> {
        let mut fields = Wire::new(raw, range);
        while let Some((number, field)) = fields.next()? {
            match (part, number, field) {
                (Part::Resource, 1, Field::Bytes(inner)) | (Part::Attribute, 2, Field::Bytes(inner)) => {
                    let start = begin_message(out, number);
                    self.copy(raw, inner, if number == 1 { Part::Attribute } else { Part::Value }, out)?;
                    end_message(out, start);
                }
                (Part::Attribute, 3, Field::Varint(index @ 1..))
                | (Part::Value, 8, Field::Varint(index @ 1..)) => {
                    let text =
                        self.0.get(index as usize).ok_or(wire_error("the dictionary lacks a string", 0))?;
                    put_field(out, 1, &Field::Bytes(0..text.len()), text);
                }
                (_, _, field) => put_field(out, number, &field, raw),
            }
            if out.len() > RESOURCE_BYTES_MAX {
                return Err(wire_error("a resource exceeds 1 MiB", 0));
            }
        }
        Ok(())
    }
}
