//! The sparse table of an aggregation: a count, sum, minimum and maximum for each series, step and bucket.
//!
//! Encoded state (little-endian): `u32 series { u32 length, key } u32 cells { place, cell } { u32 series, u32 step, exemplar }`.

use std::hash::{Hash, Hasher};

use bytes::{Buf, BufMut};
use hashbrown::HashMap;
use sextant_tables::spans::TraceId;

use crate::scalar::Scalar;

/// Size of an encoded place and cell.
const CELL_BYTES: usize = 44;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) series: u32,
    pub(super) step: u32,
    pub(super) bucket: i32,
}

/// One word hashes faster than three.
impl Hash for Place {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64((u64::from(self.series) << 32 | u64::from(self.step)) ^ (self.bucket as u64) << 16);
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Cell {
    pub(super) count: u64,
    pub(super) sum: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Cell {
    pub(super) fn of(value: f64) -> Self {
        Self { count: 1, sum: value, min: value, max: value }
    }

    #[inline]
    pub(super) fn add(&mut self, more: Self) {
        *self = Self {
            count: self.count + more.count,
            sum: self.sum + more.sum,
            min: self.min.min(more.min),
            max: self.max.max(more.max),
        };
    }
}

/// A span that may become the exemplar of its sample. The greatest wins.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(super) struct Candidate {
    pub(super) rank: f64,
    pub(super) trace_id: TraceId,
    pub(super) time: i64,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Sample {
    pub(super) bucket: i32,
    pub(super) value: f64,
    pub(super) exemplar: Option<Candidate>,
}

#[derive(Default)]
pub(super) struct Cells {
    /// Keys of label values, numbered from 0.
    pub(super) series: HashMap<Vec<u8>, u32>,
    pub(super) cells: HashMap<Place, Cell>,
    /// By series and step.
    pub(super) exemplars: HashMap<(u32, u32), Candidate>,
    key: Vec<u8>,
    key_bytes: usize,
}

impl Cells {
    pub(super) fn series<'a>(&mut self, labels: impl IntoIterator<Item = Scalar<'a>>) -> u32 {
        self.key.clear();
        labels.into_iter().for_each(|value| value.write_key(&mut self.key));
        self.intern()
    }

    fn intern(&mut self) -> u32 {
        let next = self.series.len() as u32;
        let series = *self.series.entry_ref(&self.key[..]).or_insert(next);
        self.key_bytes += if series == next { self.key.len() + 16 } else { 0 };
        series
    }

    pub(super) fn series_count(&self) -> usize {
        self.series.len()
    }

    #[inline(always)]
    pub(super) fn add(&mut self, series: u32, step: u32, Sample { bucket, value, exemplar }: Sample) {
        self.add_cell(Place { series, step, bucket }, Cell::of(value));
        if let Some(exemplar) = exemplar {
            self.add_exemplar((series, step), exemplar);
        }
    }

    #[inline]
    pub(super) fn add_cell(&mut self, place: Place, more: Cell) {
        self.cells.entry(place).and_modify(|cell| cell.add(more)).or_insert(more);
    }

    pub(super) fn add_exemplar(&mut self, sample: (u32, u32), candidate: Candidate) {
        let best = self.exemplars.entry(sample).or_insert(candidate);
        if candidate > *best {
            *best = candidate;
        }
    }

    pub(super) fn memory(&self) -> usize {
        self.series.allocation_size()
            + self.key_bytes
            + self.cells.allocation_size()
            + self.exemplars.allocation_size()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut keys = vec![&[][..]; self.series.len()];
        self.series.iter().for_each(|(key, &series)| keys[series as usize] = key);
        let mut out = Vec::with_capacity(
            self.key_bytes + CELL_BYTES * self.cells.len() + 40 * self.exemplars.len() + 8,
        );
        out.put_u32_le(keys.len() as u32);
        for key in keys {
            out.put_u32_le(key.len() as u32);
            out.put_slice(key);
        }
        out.put_u32_le(self.cells.len() as u32);
        for (place, cell) in &self.cells {
            [place.series, place.step, place.bucket as u32].into_iter().for_each(|n| out.put_u32_le(n));
            out.put_u64_le(cell.count);
            [cell.sum, cell.min, cell.max].into_iter().for_each(|n| out.put_f64_le(n));
        }
        for (&(series, step), exemplar) in &self.exemplars {
            [series, step].into_iter().for_each(|n| out.put_u32_le(n));
            out.put_f64_le(exemplar.rank);
            out.put_slice(&exemplar.trace_id);
            out.put_i64_le(exemplar.time);
        }
        out
    }

    pub(super) fn merge(&mut self, mut state: &[u8]) -> Option<()> {
        let mut renumbered = Vec::new();
        for _ in 0..state.try_get_u32_le().ok()? {
            let len = state.try_get_u32_le().ok()? as usize;
            state.split_off(..len)?.clone_into(&mut self.key);
            renumbered.push(self.intern());
        }
        let sample = |state: &mut &[u8]| {
            Some((*renumbered.get(state.try_get_u32_le().ok()? as usize)?, state.try_get_u32_le().ok()?))
        };
        let float = |state: &mut &[u8]| state.try_get_f64_le().ok();
        let state = &mut state;
        let cells = state.try_get_u32_le().ok()? as usize;
        self.cells.reserve(cells.min(state.len() / CELL_BYTES).saturating_sub(self.cells.len()));
        for _ in 0..cells {
            let (series, step) = sample(state)?;
            let place = Place { series, step, bucket: state.try_get_i32_le().ok()? };
            self.add_cell(
                place,
                Cell {
                    count: state.try_get_u64_le().ok()?,
                    sum: float(state)?,
                    min: float(state)?,
                    max: float(state)?,
                },
            );
        }
        while !state.is_empty() {
            let (sample, rank) = (sample(state)?, float(state)?);
            let (trace_id, time) = (state.try_get_u128().ok()?.to_be_bytes(), state.try_get_i64_le().ok()?);
            self.add_exemplar(sample, Candidate { rank, trace_id, time });
        }
        Some(())
    }
}
