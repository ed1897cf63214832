//! The history of a WAL: its format and layout versions, and the run that wrote each position.
//!
//! Every process starts a run with a random id before it writes. Two copies of a WAL therefore have the same run at a position only
//! if they have the same entries up to it.
//!
//! From format 2 on, a checkpoint starts with `u8 128 | u32 format | varint layout version | varint runs { u64 first position, u64 id }`.

use std::collections::VecDeque;

use sextant_proto::FormatVersion;

use super::{
    CarryError,
    bits::{array, put_varint, varint},
    old_formats,
};

/// Differs from every version of the state that follows.
const MARKER: u8 = 128;

/// Bounds the history to 16 KiB of a checkpoint. Positions of older runs cannot be checked.
const RUNS_MAX: usize = 1024;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    pub(super) format: FormatVersion,
    pub(super) layout: u64,
    /// First position and id, oldest first.
    runs: VecDeque<(u64, u64)>,
}

impl History {
    pub(super) fn start_run(&mut self, format: FormatVersion, position: u64, run: u64) {
        self.format = self.format.max(format);
        if self.runs.len() >= RUNS_MAX {
            self.runs.pop_front();
        }
        self.runs.push_back((position, run));
    }

    pub(super) fn run_at(&self, position: u64) -> Option<u64> {
        self.runs.iter().rfind(|(first, _)| *first <= position).map(|(_, run)| *run)
    }

    /// Whether `run` may have written the entry at a position.
    pub(super) fn matches(&self, position: u64, run: u64) -> bool {
        self.run_at(position).map_or(self.runs.len() >= RUNS_MAX, |ours| ours == run)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        if old_formats::lacks_history(self.format) {
            return Vec::new();
        }
        let mut out = vec![MARKER];
        out.extend(self.format.0.to_le_bytes());
        put_varint(&mut out, self.layout);
        put_varint(&mut out, self.runs.len() as u64);
        out.extend(self.runs.iter().flat_map(|&(first, run)| [first, run]).flat_map(u64::to_le_bytes));
        out
    }

    /// Reads the history, and returns it with the rest of the checkpoint.
    pub(super) fn decode(checkpoint: &[u8]) -> Result<(Self, &[u8]), CarryError> {
        let Some((&MARKER, mut rest)) = checkpoint.split_first() else {
            return Ok((Self::default(), checkpoint));
        };
        let format = FormatVersion(u32::from_le_bytes(array(&mut rest).ok_or(CarryError::Damaged)?));
        if format > FormatVersion::CURRENT {
            return Err(CarryError::Version(MARKER));
        }
        let layout = varint(&mut rest).ok_or(CarryError::Damaged)?;
        let count = varint(&mut rest).ok_or(CarryError::Damaged)?;
        let mut number = || array(&mut rest).map(u64::from_le_bytes).ok_or(CarryError::Damaged);
        let runs = (0..count).map(|_| Ok((number()?, number()?))).collect::<Result<_, _>>()?;
        Ok((Self { format, layout, runs }, rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_forgotten_runs_match_any_id() {
        let mut history = History { layout: 3, ..History::default() };
        history.start_run(FormatVersion::V2, 5, 50);
        assert!(history.matches(5, 50) && !history.matches(6, 51) && !history.matches(4, 50));
        (10..2000).for_each(|i| history.start_run(FormatVersion::V2, i, i));
        assert!(history.matches(5, 1) && !history.matches(1500, 1));
        let bytes = history.encode();
        assert_eq!(History::decode(&bytes), Ok((history, &[][..])));
        assert!((1..64).all(|cut| History::decode(&bytes[..cut]).is_err()));
    }
}
