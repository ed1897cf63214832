//! Checkpoint state, which outlives a generation: recent write ids, log lines and rows, running totals, and each tenant's
//! newest timestamp.
//!
//! Constraint: this state is a deterministic function of the WAL. It is serialized at a seal and kept with the sealed
//! generation. Those bytes are the checkpoint at that position, and replay from it reproduces the same state.
//!
//! Format (little-endian; `v` varint, `z` zigzag varint):
//! ```text
//! u8 version=8, or 7 without counters, or 6 without rows of tables, or 5 without series state, or 4 without deletions of lines, or 3 without lines | u64 epoch of the next generation | u64 position of log index 0
//! z newest clock | v ids { z clock, u128 id }
//! v tenants { v length, id; u8 has newest, z newest; z touched; u128 salt (not in version 1); u64 end (since version 3);
//!             v totals { u128 series, z start, z newest, z touched, u8 has before, f64 before?, f64 total }
//!             v totals { u128 series, z start, z newest, z touched, u8 has before, histogram before?, histogram total } }
//! v generations { z clock, v streams { u64 hash, z newest }, v lines { u64 hash } (since version 4)
//!                 v deletions { v length, entry } } (since version 5)
//! v deltas since the last trim | for each tenant { see `series_state` } (since version 6)
//! rows of tables, see `table::seen` (since version 7)
//! counters by namespace, see `volume` (since version 8)
//! ```

use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_model::Histogram;
use sextant_proto::FormatVersion;
use sextant_shard::DeleteRequest;
use sextant_tables::Signal;

use super::{
    accumulator::Value,
    bits::{array, put_varint, put_zigzag, take, varint, zigzag},
    delete::{decode_delete, encode_delete},
    logs::{Sealed, SealedLines, seed_of},
    recent::RecentWrites,
    series_state::{self, SeriesState},
    table::SeenRows,
    tenant::TenantHead,
    totals::{Total, Totals},
    volume::Volume,
};

const VERSION: u8 = 8;

/// The delta history is trimmed after this many deltas, and at checkpoints.
const TRIM_EVERY_DELTAS: u64 = 1 << 17;

/// A tenant's state is dropped after this long without writes.
const TENANT_IDLE_MS_MAX: i64 = 24 * 3_600_000;

/// The checkpoint state of one tenant.
#[derive(Clone, Debug, Default)]
pub(crate) struct TenantCarry {
    /// The newest sample timestamp. In format 1, the out-of-order window ends here.
    pub(crate) t_max: Option<i64>,
    pub(crate) touched_ms: i64,
    /// The id of the last deletion, or 0. Mixed into write ids for deduplication.
    pub(crate) salt: u128,
    /// Position of the last seal that included rows of the tenant, or 0.
    pub(crate) end: u64,
    pub(crate) floats: Totals<f64>,
    pub(crate) histograms: Totals<Histogram>,
    /// Replaces `t_max`, `floats` and `histograms` in format 2.
    pub(crate) series: SeriesState,
}

impl TenantCarry {
    /// Moves the totals of format 1 to `series`.
    pub(crate) fn upgrade(&mut self) {
        self.series.adopt(&mut self.floats, Value::Float);
        self.series.adopt(&mut self.histograms, Value::from);
    }

    /// Applies a deletion to the state of the series.
    pub(crate) fn delete_series(&mut self, request: &DeleteRequest, format: FormatVersion) {
        if !super::old_formats::lacks_series_state(format) {
            self.upgrade();
        }
        self.series.delete(request);
    }

    pub(crate) fn saw(&mut self, t: i64) {
        self.t_max = self.t_max.max(Some(t));
    }
}

/// The checkpoint state of a shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Carry {
    pub(crate) recent: RecentWrites,
    pub(crate) lines: SealedLines,
    pub(crate) rows: SeenRows,
    pub(crate) volume: Volume,
    pub(crate) tenants: HashMap<Box<str>, TenantCarry, RandomState>,
    untrimmed_deltas: u64,
}

/// An error decoding a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CarryError {
    /// Written by a newer version.
    #[error("the checkpoint has version {0}, this program reads version {VERSION}")]
    Version(u8),
    /// Truncated or corrupt.
    #[error("the checkpoint is truncated or corrupt")]
    Damaged,
}

impl Carry {
    pub(crate) fn tenant(&mut self, id: &str) -> &mut TenantCarry {
        self.tenants.entry(id.into()).or_default()
    }

    /// The deduplication key of a write. A deletion changes it, so that a resent batch is stored again. The exception
    /// is a format 1 batch with increments, which would be counted twice.
    pub(crate) fn write_id(&self, tenant: &str, id: u128, has_increments: impl FnOnce() -> bool) -> u128 {
        match self.tenants.get(tenant) {
            Some(t) if t.salt != 0 && !has_increments() => id ^ t.salt,
            _ => id,
        }
    }

    /// Remembers the last log lines of a generation that is being sealed.
    pub(crate) fn keep_lines(&mut self, tenants: &[Arc<TenantHead>]) {
        let logs = tenants.iter().filter(|t| t.signal == Signal::Logs);
        let kept: Vec<_> = logs.map(|t| (t.key(), t.logs.read())).collect();
        let seeded: Vec<_> = kept.iter().map(|(key, rows)| (seed_of(key), &**rows)).collect();
        self.lines.add(self.recent.newest_ms(), &seeded);
    }

    /// Counts applied deltas and trims their history when it is due. Returns whether it did.
    pub(crate) fn count_deltas(&mut self, count: usize, now_ms: i64) -> bool {
        self.untrimmed_deltas = self.untrimmed_deltas.saturating_add(count as u64);
        let is_due = self.untrimmed_deltas >= TRIM_EVERY_DELTAS;
        if is_due {
            self.trim_deltas(now_ms);
        }
        is_due
    }

    fn trim_deltas(&mut self, now_ms: i64) {
        self.untrimmed_deltas = 0;
        series_state::trim(self.tenants.values_mut().map(|t| &mut t.series), now_ms);
    }

    /// Drops expired state. Uses the batches' clocks, so that every replica drops the same state.
    pub(crate) fn expire(&mut self) {
        let now_ms = self.recent.newest_ms();
        self.lines.expire(now_ms);
        self.rows.expire(now_ms);
        self.volume.expire(now_ms);
        let oldest = now_ms.saturating_sub(TENANT_IDLE_MS_MAX);
        self.tenants.retain(|_, t| {
            t.series.expire(now_ms);
            t.floats.expire(now_ms);
            t.histograms.expire(now_ms);
            t.touched_ms >= oldest || !t.floats.by_series.is_empty() || !t.histograms.by_series.is_empty()
        });
        self.trim_deltas(now_ms);
    }

    /// Estimated memory use in bytes.
    pub(crate) fn memory(&self) -> usize {
        let totals = |t: &TenantCarry| {
            256 + t.series.memory()
                + t.floats.by_series.allocation_size()
                + t.histograms.by_series.len() * 1024
        };
        self.recent.memory()
            + self.lines.memory()
            + self.volume.memory()
            + self.tenants.values().map(totals).sum::<usize>()
    }

    /// Serializes the checkpoint. The encoding is deterministic.
    pub(crate) fn encode(&self, next_epoch: u64, base: u64) -> Vec<u8> {
        let version = match (self.lines.is_empty(), self.lines.has_deletions()) {
            _ if !self.volume.is_empty() => VERSION,
            _ if !self.rows.is_empty() => 7,
            _ if self.untrimmed_deltas > 0 || self.tenants.values().any(|t| !t.series.is_empty()) => 6,
            (true, _) => 3,
            (false, false) => 4,
            (false, true) => 5,
        };
        let mut out = vec![version];
        out.extend_from_slice(&next_epoch.to_le_bytes());
        out.extend_from_slice(&base.to_le_bytes());
        put_zigzag(&mut out, self.recent.newest_ms());
        put_varint(&mut out, self.recent.iter().len() as u64);
        for (at, id) in self.recent.iter() {
            put_zigzag(&mut out, at);
            out.extend_from_slice(&id.to_le_bytes());
        }
        let mut tenants: Vec<_> = self.tenants.iter().collect();
        tenants.sort_by_key(|(id, _)| *id);
        put_varint(&mut out, tenants.len() as u64);
        for (id, t) in &tenants {
            put_varint(&mut out, id.len() as u64);
            out.extend_from_slice(id.as_bytes());
            out.push(u8::from(t.t_max.is_some()));
            put_zigzag(&mut out, t.t_max.unwrap_or_default());
            put_zigzag(&mut out, t.touched_ms);
            out.extend_from_slice(&t.salt.to_le_bytes());
            out.extend_from_slice(&t.end.to_le_bytes());
            encode_totals(&t.floats, &mut out, |v, out| out.extend_from_slice(&v.to_le_bytes()));
            encode_totals(&t.histograms, &mut out, Histogram::encode);
        }
        if version >= 4 {
            put_varint(&mut out, self.lines.iter().len() as u64);
            for Sealed { at_ms, streams, hashes, deletions } in self.lines.iter() {
                put_zigzag(&mut out, *at_ms);
                put_varint(&mut out, streams.len() as u64);
                for (stream, newest) in streams {
                    out.extend_from_slice(&stream.to_le_bytes());
                    put_zigzag(&mut out, *newest);
                }
                put_varint(&mut out, hashes.len() as u64);
                out.extend(hashes.iter().flat_map(|hash| hash.to_le_bytes()));
                if version < 5 {
                    continue;
                }
                put_varint(&mut out, deletions.len() as u64);
                for entry in deletions.iter().map(encode_delete) {
                    put_varint(&mut out, entry.len() as u64);
                    out.extend_from_slice(&entry);
                }
            }
        }
        if version >= 6 {
            put_varint(&mut out, self.untrimmed_deltas);
            tenants.iter().for_each(|(_, t)| t.series.encode(&mut out));
        }
        if version >= 7 {
            self.rows.encode(&mut out);
        }
        if version >= 8 {
            self.volume.encode(&mut out);
        }
        out
    }

    /// Decodes a checkpoint. Returns the state, the next epoch, and the position of Raft log index 0.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(Self, u64, u64), CarryError> {
        let version = match bytes.first() {
            Some(&v @ 1..=VERSION) => v,
            Some(&v) => return Err(CarryError::Version(v)),
            None => return Err(CarryError::Damaged),
        };
        let mut rest = &bytes[1..];
        let decoded = Self::decode_body(version, &mut rest).ok_or(CarryError::Damaged)?;
        if rest.is_empty() { Ok(decoded) } else { Err(CarryError::Damaged) }
    }

    fn decode_body(version: u8, rest: &mut &[u8]) -> Option<(Self, u64, u64)> {
        let epoch = u64::from_le_bytes(array(rest)?);
        let base = u64::from_le_bytes(array(rest)?);
        let mut carry = Self::default();
        let newest_ms = zigzag(rest)?;
        for _ in 0..varint(rest)? {
            let at = zigzag(rest)?;
            carry.recent.insert(u128::from_le_bytes(array(rest)?), at);
        }
        carry.recent.set_newest(newest_ms);
        let mut ids = Vec::new();
        for _ in 0..varint(rest)? {
            let len = usize::try_from(varint(rest)?).ok()?;
            let id = std::str::from_utf8(take(rest, len)?).ok()?;
            let has_newest = array::<1>(rest)? != [0];
            let newest = zigzag(rest)?;
            let t_max = has_newest.then_some(newest);
            let touched_ms = zigzag(rest)?;
            let salt = if version == 1 { 0 } else { u128::from_le_bytes(array(rest)?) };
            let end = if version < 3 { 0 } else { u64::from_le_bytes(array(rest)?) };
            let floats = decode_totals(rest, |rest| array(rest).map(f64::from_le_bytes))?;
            let histograms = decode_totals(rest, |rest| Histogram::decode(rest).ok())?;
            let series = SeriesState::default();
            *carry.tenant(id) = TenantCarry { t_max, touched_ms, salt, end, floats, histograms, series };
            ids.push(id);
        }
        for _ in 0..if version < 4 { 0 } else { varint(rest)? } {
            let (at_ms, mut streams) = (zigzag(rest)?, Vec::new());
            for _ in 0..varint(rest)? {
                streams.push((u64::from_le_bytes(array(rest)?), zigzag(rest)?));
            }
            let bytes = usize::try_from(varint(rest)?).ok()?.checked_mul(size_of::<u64>())?;
            let (hashes, _) = take(rest, bytes)?.as_chunks();
            let hashes = hashes.iter().map(|hash| u64::from_le_bytes(*hash)).collect();
            let mut deletions = Vec::new();
            for _ in 0..if version < 5 { 0 } else { varint(rest)? } {
                let len = usize::try_from(varint(rest)?).ok()?;
                deletions.push(decode_delete(take(rest, len)?)?);
            }
            carry.lines.put(Sealed { at_ms, streams, hashes, deletions });
        }
        if version >= 6 {
            carry.untrimmed_deltas = varint(rest)?;
            for id in ids {
                carry.tenant(id).series = SeriesState::decode(rest)?;
            }
        }
        if version >= 7 {
            carry.rows = SeenRows::decode(rest)?;
        }
        if version >= 8 {
            carry.volume = Volume::decode(rest)?;
        }
        Some((carry, epoch, base))
    }
}

fn encode_totals<V>(totals: &Totals<V>, out: &mut Vec<u8>, value: impl Fn(&V, &mut Vec<u8>)) {
    let mut sorted: Vec<_> = totals.by_series.iter().collect();
    sorted.sort_by_key(|(id, _)| **id);
    put_varint(out, sorted.len() as u64);
    for (id, x) in sorted {
        out.extend_from_slice(&id.to_le_bytes());
        put_zigzag(out, x.start);
        put_zigzag(out, x.t);
        put_zigzag(out, x.touched_ms);
        out.push(u8::from(x.before.is_some()));
        if let Some(before) = &x.before {
            value(before, out);
        }
        value(&x.total, out);
    }
}

fn decode_totals<V>(rest: &mut &[u8], value: impl Fn(&mut &[u8]) -> Option<V>) -> Option<Totals<V>> {
    let mut totals = Totals { by_series: HashMap::default() };
    for _ in 0..varint(rest)? {
        let id = u128::from_le_bytes(array(rest)?);
        let (start, t, touched_ms) = (zigzag(rest)?, zigzag(rest)?, zigzag(rest)?);
        let before = match array::<1>(rest)? {
            [0] => None,
            _ => Some(value(rest)?),
        };
        let total = value(rest)?;
        totals.by_series.insert(id, Total { start, t, before, total, touched_ms });
    }
    Some(totals)
}

#[cfg(test)]
mod tests {
    use sextant_model::{MatchOp, Matcher, TenantId};

    use super::*;

    fn example() -> Carry {
        let mut c = Carry::default();
        c.tenant("a").end = 12;
        for i in 0..100 {
            c.recent.insert(i * 7, i as i64);
        }
        c.tenant("a").saw(-5);
        c.tenant("b").floats.add(9, 10, 1.5, 3, 0);
        c.tenant("b").floats.add(9, 11, 2.5, 3, 0);
        let h = Histogram { count: 3.0, ..Histogram::default() };
        c.tenant("b").histograms.add(8, 10, h, 3, 0);
        c.tenant("c").floats.add(9, 10, 1.5, 3, 0);
        c.tenant("c").upgrade();
        let sealed = |at_ms, streams, hashes| Sealed { at_ms, streams, hashes, deletions: Vec::new() };
        c.lines.put(sealed(3, vec![(7, 10), (8, -1)], vec![1, 2]));
        c.lines.delete(&DeleteRequest {
            tenant: TenantId::new("a").unwrap(),
            id: 4,
            now_ms: 3,
            lines: true,
            selectors: vec![vec![Matcher::new("b", MatchOp::Equal, "c").unwrap()]],
            start: 0,
            end: 9,
        });
        c.lines.put(sealed(4, vec![(7, 9)], vec![3]));
        c
    }

    #[test]
    fn checkpoints_of_earlier_versions_are_read() {
        let mut c = Carry::default();
        c.tenant("a").saw(-5);
        let now = c.encode(7, 5);
        let mut bytes = now.clone();
        assert_eq!(now[0], 3);
        for (version, added) in [(2, 8), (1, 16)] {
            bytes.drain(bytes.len() - 2 - added..bytes.len() - 2);
            bytes[0] = version;
            let (back, epoch, base) = Carry::decode(&bytes).unwrap();
            assert_eq!((epoch, base, back.encode(7, 5)), (7, 5, now.clone()));
        }
        let back = Carry::decode(&bytes).unwrap().0;
        bytes[0] = VERSION + 1;
        assert!(matches!(Carry::decode(&bytes), Err(CarryError::Version(_))));
        assert_eq!(back.write_id("a", 9, || true), 9);
        c.tenant("a").salt = 6;
        assert_eq!((c.write_id("a", 9, || true), c.write_id("a", 9, || false)), (9, 15));
    }

    #[test]
    fn the_state_comes_back_and_every_cut_is_an_error() {
        let bytes = example().encode(7, 5);
        let (back, epoch, base) = Carry::decode(&bytes).unwrap();
        assert_eq!((epoch, base, back.encode(7, 5)), (7, 5, bytes.clone()));
        assert!(back.recent.contains(7));
        for n in 0..bytes.len() {
            assert!(Carry::decode(&bytes[..n]).is_err(), "cut at {n}");
        }
        for i in 0..bytes.len() {
            let mut b = bytes.clone();
            b[i] ^= 0x81;
            let _ = Carry::decode(&b);
        }
    }
}
