//! Splits an encoded request into smaller requests. Each repeats the parents of its items, such as their resource and scope.
//!
//! The split points depend only on the bytes, so a retry is split the same way.

use std::{ops::Range, sync::Arc};

use crate::wire::{Field, Wire, WireError, begin_message, end_message, put_field};

/// A parent that is larger without its children is not split, since each part would repeat it.
const HEADER_BYTES_MAX: usize = 2 << 20;

/// How the requests of a protocol are split.
#[derive(Clone, Copy)]
pub(crate) struct Levels {
    /// The fields that lead to items, in the request and in each message below it.
    pub children: &'static [&'static [u32]],
    /// The size at which a request is split. A larger item gets its own part.
    pub part_bytes: usize,
}

impl Levels {
    /// Splits only the list in the first field of a request, so no part has a parent.
    pub(crate) const FLAT: Self = Self { children: &[&[1]], part_bytes: 1 << 20 };
}

/// A message that is split: its field number, and its fields other than children.
type Parent = (u32, Arc<[u8]>);

/// Some children of one message.
pub(crate) struct Part {
    children: &'static [u32],
    parents: Vec<Parent>,
    fields: Range<usize>,
}

/// The parts of a request, in order.
pub(super) fn split(raw: &[u8], levels: &Levels) -> Result<Vec<Part>, WireError> {
    let mut parts = Vec::new();
    split_message(raw, 0..raw.len(), levels, &[], &mut parts).map(|()| parts)
}

fn split_message(
    raw: &[u8],
    message: Range<usize>,
    levels: &Levels,
    parents: &[Parent],
    parts: &mut Vec<Part>,
) -> Result<(), WireError> {
    let (level, mut wire, mut open) = (parents.len(), Wire::new(raw, message), None::<Range<usize>>);
    let (children, part_bytes) = (levels.children[level], levels.part_bytes);
    let part = |fields| Part { children, parents: parents.to_vec(), fields };
    while let (start, Some((number, field))) = (wire.pos(), wire.next()?) {
        if !children.contains(&number) {
            continue;
        }
        parts.extend(open.take_if(|open| wire.pos() - open.start > part_bytes).map(part));
        if let Field::Bytes(child) = field
            && child.len() > part_bytes
            && level + 1 < levels.children.len()
            && let Some(header) = header(raw, child.clone(), levels, level + 1)?
        {
            split_message(raw, child, levels, &[parents, &[(number, header)]].concat(), parts)?;
        } else {
            open.get_or_insert(start..start).end = wire.pos();
        }
    }
    parts.extend(open.map(part));
    Ok(())
}

fn header(
    raw: &[u8],
    message: Range<usize>,
    levels: &Levels,
    level: usize,
) -> Result<Option<Arc<[u8]>>, WireError> {
    let (mut wire, mut out) = (Wire::new(raw, message), Vec::new());
    while let (start, Some((number, _))) = (wire.pos(), wire.next()?) {
        if levels.children[level].contains(&number) {
            continue;
        }
        if out.len() + wire.pos() - start > HEADER_BYTES_MAX {
            return Ok(None);
        }
        out.extend_from_slice(&raw[start..wire.pos()]);
    }
    Ok(Some(out.into()))
}

impl Part {
    /// Bytes of the parents' own fields, with room for their tags and lengths.
    pub(super) fn header_bytes(&self) -> usize {
        self.parents.iter().map(|(_, header)| header.len() + 8).sum()
    }

    /// An upper bound of the size of [`Self::encode`].
    pub(crate) fn bytes(&self) -> usize {
        self.header_bytes() + self.fields.len()
    }

    /// The part as a request.
    pub(super) fn encode(&self, raw: &[u8]) -> Result<Vec<u8>, WireError> {
        let (mut out, mut starts) = (Vec::with_capacity(self.bytes()), Vec::new());
        for (number, header) in &self.parents {
            starts.push(begin_message(&mut out, *number));
            out.extend_from_slice(header);
        }
        let mut wire = Wire::new(raw, self.fields.clone());
        while let Some((number, field)) = wire.next()? {
            if self.children.contains(&number) {
                put_field(&mut out, number, &field, raw);
            }
        }
        starts.into_iter().rev().for_each(|start| end_message(&mut out, start));
        Ok(out)
    }
}
