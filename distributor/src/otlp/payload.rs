//! A request body of either transport, and its conversion to protobuf.

use std::fmt::Display;

use bytes::Bytes;
use prost::Message;
use sextant_model::ErrorClass;
use sextant_otlp::legacy;
use sextant_proto::WriteError;

use super::{
    json::transcode,
    scan::{Measure, repair},
    schema::{LOGS_REQUEST, METRICS_REQUEST, PROFILES_REQUEST, Schema, TRACES_REQUEST},
    split::{Levels, Part, split},
};
use crate::{
    body::{Encoding, decompress_within},
    memory::{Budget, Buffer},
    traces,
    wire::WireError,
};

/// A kind of protobuf request: an OTLP signal, or the spans of another protocol.
#[derive(Clone, Copy)]
pub(crate) struct Signal {
    pub name: &'static str,
    pub schema: &'static Schema,
    pub levels: Levels,
}

pub(super) static METRICS: Signal = Signal {
    name: "OTLP metrics",
    schema: &METRICS_REQUEST,
    levels: Levels { children: &[&[1], &[2], &[2], &[5, 7, 9, 10, 11], &[1]], part_bytes: 512 << 10 },
};
pub(super) static LOGS: Signal = Signal { name: "OTLP logs", schema: &LOGS_REQUEST, levels: Levels::FLAT };
pub(crate) static TRACES: Signal = Signal {
    name: "OTLP traces",
    schema: &TRACES_REQUEST,
    levels: Levels { children: &[&[1], &[2], &[2]], part_bytes: traces::PART_BYTES },
};

pub(super) static PROFILES: Signal =
    Signal { name: "OTLP profiles", schema: &PROFILES_REQUEST, levels: Levels::FLAT };

impl Signal {
    pub(crate) fn malformed(self, reason: impl Display) -> WriteError {
        WriteError::new(ErrorClass::BadRequest, format!("malformed {} request: {reason}", self.name))
    }

    pub(super) fn unreadable(self, WireError { reason, at }: WireError) -> WriteError {
        self.malformed(format_args!("{reason} at byte {at}"))
    }

    pub(crate) fn split(self, raw: &[u8]) -> Result<Vec<Part>, WriteError> {
        split(raw, &self.levels).map_err(|e| self.unreadable(e))
    }

    /// A part as a request of its own. Charges [`Part::bytes`].
    pub(crate) fn message(self, raw: &[u8], part: &Part, budget: &Budget) -> Result<Vec<u8>, WriteError> {
        budget.charge(part.bytes())?;
        part.encode(raw).map_err(|e| self.unreadable(e))
    }

    /// Decodes a part, with U+FFFD in place of invalid UTF-8. Also returns the bytes that it charged.
    pub(crate) fn decode<M: Message + Default>(
        self,
        raw: &[u8],
        part: &Part,
        budget: &Budget,
    ) -> Result<(M, usize), WriteError> {
        let message = self.message(raw, part, budget)?;
        self.decode_whole(&message, budget).map(|(decoded, bytes)| (decoded, part.bytes() + bytes))
    }

    /// Like [`Self::decode`], for a request that cannot be split.
    pub(crate) fn decode_whole<M: Message + Default>(
        self,
        message: &[u8],
        budget: &Budget,
    ) -> Result<(M, usize), WriteError> {
        let bytes = Measure::of(message, self.schema).map_err(|e| self.unreadable(e))?.bytes;
        budget.charge(bytes)?;
        if let Ok(decoded) = M::decode(message) {
            return Ok((decoded, bytes));
        }
        budget.charge(bytes)?;
        let mut repaired = Vec::new();
        repair(message, self.schema, &mut repaired).map_err(|e| self.unreadable(e))?;
        Ok((M::decode(&*repaired).map_err(|e| self.malformed(e))?, 2 * bytes))
    }
}

/// A request as it was sent.
pub(crate) struct Payload {
    pub signal: Signal,
    pub body: Bytes,
    pub compression: Encoding,
    /// Whether the body is OTLP's JSON.
    pub is_json: bool,
    /// The tenant's `max_request_bytes`.
    pub bytes_max: usize,
}

impl Payload {
    /// For fuzzing.
    pub(crate) fn uncompressed(signal: Signal, body: Bytes, is_json: bool) -> Self {
        Self { signal, body, compression: Encoding::Identity, is_json, bytes_max: 4 << 20 }
    }

    /// The decompressed request, as protobuf of the current version. It is charged to the budget until it is dropped.
    pub(crate) fn message(&self, budget: &Budget) -> Result<Bytes, WriteError> {
        let raw = decompress_within(self.compression, self.body.clone(), self.bytes_max, budget)
            .map_err(|e| if e.class == ErrorClass::BadRequest { self.signal.malformed(e) } else { e })?;
        let signal = self.signal;
        let raw = match self.is_json {
            true => transcode(&raw, signal.schema, budget).map_err(|reason| signal.malformed(reason))?,
            false => raw,
        };
        if !legacy::is_legacy(&raw, signal.schema) {
            return Ok(raw);
        }
        let mut upgraded = Buffer::new(budget);
        upgraded.grow_to(raw.len())?;
        legacy::upgrade(&raw, &mut upgraded.bytes).map_err(|e| signal.unreadable(e))?;
        Ok(upgraded.freeze())
    }
}
