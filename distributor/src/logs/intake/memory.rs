//! Reserves the memory of a request while it is decoded, in steps, so that a row costs one comparison.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};
use sextant_model::ErrorClass;
use sextant_proto::WriteError;

use super::Intake;
use crate::{logs::part::Part, memory::Budget};

/// The maximum size of a request's rows, as a multiple of `max_request_bytes`. Each row repeats the metadata of its
/// resource.
const GROWTH_MAX: usize = 4;

/// Bytes decoded between two reservations.
const STEP_BYTES: usize = 64 << 10;

/// Decoding a record up to this size needs no reservation.
const SMALL_RECORD_BYTES: usize = 16 << 10;

/// The maximum memory for the fields of one record, excluding their values.
const FIELD_BYTES_MAX: usize = 16 << 20;

/// The memory of one request.
pub(crate) struct Memory {
    pub budget: Budget,
    pub request_bytes_max: usize,
    /// Whether lines repeat much metadata of their resource or scope, and whether that is cut.
    pub can_shrink: bool,
    pub shrinks: bool,
    /// Bytes of all rows, each with its own copy of the metadata.
    pub(super) row_bytes: usize,
    /// The value of `row_bytes` at which the reservation is updated next.
    next_update: usize,
    /// Memory that the decoder holds until the response, and scratch space for its largest record.
    held: usize,
    scratch: usize,
    reserved: usize,
    /// Fails the whole request. No more rows are added.
    pub(super) error: Option<WriteError>,
}

impl Memory {
    pub(super) fn unlimited() -> Self {
        Self {
            budget: Budget::unlimited(),
            request_bytes_max: usize::MAX,
            can_shrink: false,
            shrinks: false,
            row_bytes: 0,
            next_update: STEP_BYTES,
            held: 0,
            scratch: 0,
            reserved: 0,
            error: None,
        }
    }

    fn resize(&mut self, needed: usize) -> Result<(), WriteError> {
        let limit = self.request_bytes_max;
        if self.row_bytes > limit.saturating_mul(GROWTH_MAX) {
            let reason = format!(
                "limit max_request_bytes ({limit}) exceeded more than {GROWTH_MAX} times by a request's lines, each with \
                 its metadata; send smaller requests or raise it with limits key max_request_bytes"
            );
            return Err(WriteError::new(ErrorClass::TooLarge, reason));
        }
        match needed.checked_sub(self.reserved) {
            Some(more) => self.budget.charge(more)?,
            None => self.budget.release(self.reserved - needed),
        }
        self.reserved = needed;
        Ok(())
    }
}

impl Intake {
    /// Whether there is memory for a row.
    #[inline]
    pub(super) fn reserve_row(&mut self, bytes: usize) -> bool {
        self.memory.row_bytes += bytes;
        self.memory.row_bytes < self.memory.next_update || self.update(3 * (bytes + STEP_BYTES))
    }

    /// Whether there is memory to decode a record: unescaping and U+FFFD enlarge strings, and each field takes a list entry.
    #[inline]
    pub(crate) fn reserve_record(&mut self, bytes: usize) -> bool {
        if bytes <= SMALL_RECORD_BYTES {
            return self.memory.error.is_none();
        }
        self.memory.scratch = self.memory.scratch.max(4 * bytes + FIELD_BYTES_MAX.min(32 * bytes));
        self.update(0)
    }

    /// Reserves bytes that the decoder keeps.
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), WriteError> {
        self.memory.held += bytes;
        self.memory.next_update = self.memory.next_update.saturating_sub(bytes);
        self.reserve_row(0);
        self.memory.error.clone().map_or(Ok(()), Err)
    }

    /// A body as text without a byte order mark. Invalid UTF-8 becomes U+FFFD.
    pub(crate) fn body_text<'b>(&mut self, body: &'b [u8]) -> Result<Cow<'b, str>, WriteError> {
        let (encoding, mark_len) = Encoding::for_bom(body).unwrap_or((UTF_8, 0));
        if encoding != UTF_8 {
            return Err(WriteError::new(ErrorClass::BadRequest, "the body is UTF-16; send UTF-8"));
        }
        let body = &body[mark_len..];
        if let Ok(text) = simdutf8::basic::from_utf8(body) {
            return Ok(text.into());
        }
        let pieces = || {
            body.utf8_chunks().flat_map(|c| [c.valid(), if c.invalid().is_empty() { "" } else { "\u{fffd}" }])
        };
        let len = pieces().map(str::len).sum();
        self.reserve(len)?;
        let mut text = String::with_capacity(len);
        text.extend(pieces());
        Ok(text.into())
    }

    /// Shrinks the reservation to the finished batches.
    pub(super) fn release_scratch(&mut self) {
        self.memory.scratch = 0;
        self.update(0);
    }

    #[cold]
    fn update(&mut self, ahead: usize) -> bool {
        let memory = &mut self.memory;
        if memory.error.is_none() {
            let rows = self.parts.iter().map(Part::memory).sum::<usize>()
                + 2 * (self.identity.memory() + self.rules.memory());
            memory.error = memory.resize(rows + memory.held + memory.scratch + ahead).err();
        }
        memory.next_update = if memory.error.is_none() { memory.row_bytes + STEP_BYTES } else { 0 };
        memory.error.is_none()
    }
}
