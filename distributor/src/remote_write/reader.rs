//! Reads a request in parts, so that its rows take bounded memory.
//!
//! A part is a run of series messages. A very long message is split into pieces: its labels and some of its items are
//! copied after the body, where they form a separate message.

use std::ops::Range;

use super::{Context, Version, v1, v2};
use crate::{
    RequestError,
    refusal::REJECTED_ROWS,
    usage::Reason,
    wire::{Field, Wire, WireError, put_field, wire_error},
    workspace::Workspace,
};

/// A series message above this size is read in pieces.
pub(super) const PIECE_BYTES: usize = 512 << 10;
/// The maximum combined size of a series' labels and one of its items.
pub(super) const PIECE_BYTES_MAX: usize = 2 << 20;

/// A position in a request.
#[derive(Clone)]
pub(crate) struct Reader {
    version: Version,
    rest: Range<usize>,
    long: Option<LongSeries>,
}

#[derive(Clone)]
struct LongSeries {
    /// The fields that every piece needs, unless they are too large.
    shared: Option<Vec<u8>>,
    rest: Range<usize>,
}

/// Whether a field is a sample, exemplar or histogram. Both versions use field numbers 2 to 4 for these.
fn is_item(number: u32) -> bool {
    (2..=4).contains(&number)
}

impl Reader {
    /// Starts at the beginning of the workspace's body. `reserve` returns whether the symbol table may grow by that
    /// many bytes.
    pub(crate) fn new(
        version: Version,
        workspace: &mut Workspace,
        reserve: impl FnMut(usize) -> bool,
    ) -> Result<Self, RequestError> {
        let Workspace { raw, size, rows, .. } = workspace;
        if version == Version::V2 {
            v2::read_symbols(&raw[..*size], rows, reserve).map_err(|e| version.malformed(e))?;
        }
        Ok(Self { version, rest: 0..*size, long: None })
    }

    pub(super) fn is_done(&self) -> bool {
        self.rest.is_empty() && self.long.is_none()
    }

    /// The offset in the body up to which items were read.
    pub(super) fn offset(&self) -> u64 {
        self.long.as_ref().map_or(self.rest.start, |long| long.rest.start) as u64
    }

    /// Reads the next part into the workspace's empty rows.
    pub(super) fn read(
        &mut self,
        context: &Context<'_>,
        workspace: &mut Workspace,
    ) -> Result<(), RequestError> {
        self.try_read(context, workspace).map_err(|e| self.version.malformed(e))
    }

    fn try_read(&mut self, context: &Context<'_>, workspace: &mut Workspace) -> Result<(), WireError> {
        let Workspace { raw, size, rows, .. } = workspace;
        let series_field = if self.version == Version::V1 { 1 } else { 5 };
        let walk = if self.version == Version::V1 { v1::walk } else { v2::walk };
        let mut wire = Wire::new(raw, self.rest.clone());
        if self.long.is_none()
            && let Ok(Some((number, Field::Bytes(message)))) = wire.next()
            && number == series_field
            && message.len() > PIECE_BYTES
        {
            self.rest.start = message.end;
            self.long = Some(LongSeries::new(raw, message)?);
        }
        let Some(long) = &mut self.long else {
            self.rest.start = walk(&raw[..*size], self.rest.start, context, rows, false)?;
            return Ok(());
        };
        let at = long.rest.start;
        let (piece, oversized) = long.next_piece(raw)?;
        self.long.take_if(|long| long.rest.is_empty());
        if oversized > 0 {
            rows.refused.items += oversized;
            rows.refused.by_reason.add(Reason::TooLarge, oversized);
            rows.refused.push(REJECTED_ROWS, || (format!("at byte {at}"), SERIES_TOO_LARGE.to_owned()));
        }
        let Some(piece) = piece else { return Ok(()) };
        raw.truncate(*size);
        put_field(raw, series_field, &Field::Bytes(0..piece.len()), &piece);
        walk(&raw[..], *size, context, rows, true).map(drop).map_err(|e| wire_error(e.reason, at))
    }
}

impl LongSeries {
    fn new(raw: &[u8], message: Range<usize>) -> Result<Self, WireError> {
        let (mut wire, mut shared) = (Wire::new(raw, message.clone()), Vec::new());
        while let (start, Some((number, _))) = (wire.pos(), wire.next()?) {
            if !is_item(number) && !append(&mut shared, &raw[start..wire.pos()]) {
                return Ok(Self { shared: None, rest: message });
            }
        }
        Ok(Self { shared: Some(shared), rest: message })
    }

    /// Also returns how many items it skipped because they fit no piece.
    fn next_piece(&mut self, raw: &[u8]) -> Result<(Option<Vec<u8>>, u64), WireError> {
        let (mut wire, mut piece) = (Wire::new(raw, self.rest.clone()), self.shared.clone());
        let (mut taken, mut oversized) = (0, 0);
        while let (start, Some((number, _))) = (wire.pos(), wire.next()?) {
            if is_item(number) {
                let item = &raw[start..wire.pos()];
                if taken > 0 && taken + item.len() > PIECE_BYTES {
                    break;
                }
                if piece.as_mut().is_some_and(|piece| append(piece, item)) {
                    taken += item.len();
                } else {
                    oversized += 1;
                }
            }
            self.rest.start = wire.pos();
        }
        Ok((piece.filter(|_| taken > 0 || oversized == 0), oversized))
    }
}

/// Returns false if the field does not fit.
fn append(piece: &mut Vec<u8>, field: &[u8]) -> bool {
    let fits = piece.len() + field.len() <= PIECE_BYTES_MAX;
    if fits {
        piece.extend_from_slice(field);
    }
    fits
}

/// Why the items of a series that cannot be split small enough are rejected.
pub(super) const SERIES_TOO_LARGE: &str =
    "the labels of a series and one of its histograms or exemplars exceed 2 MiB";
