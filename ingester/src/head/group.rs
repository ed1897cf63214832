//! Groups of series that arrive together. Each row holds one timestamp and the members' values; rows are sealed into
//! chunks.
//!
//! Constraints: rows ascend in time and are strictly after `sealed_until`. A timestamp at or before it never reopens a
//! row, so a sample in side storage ([`super::side`]) at such a time is always the later write. Members keep their
//! slots for the lifetime of the group.
//!
//! Format: a row holds one `u64` of float bits per member, or [`ABSENT`] if there is no value. A row may be shorter
//! than the group; missing slots are absent. Values equal to one of the two marker bit patterns are escaped into a
//! list.

use std::{ops::Range, sync::Arc};

use super::{
    chunk::{Chunk, ChunkBuf},
    column::{Column, HINT_UNKNOWN, ROWS_MAX},
};

/// Maximum members per group. Above this, finding and widening rows costs more than a second group.
pub(crate) const MEMBERS_MAX: usize = 512;

/// Rows that stay open when the 60 before them are sealed, for connections that lag by a few scrapes.
pub(crate) const ROWS_KEPT: usize = 12;

/// Marks a missing value. This NaN is unlikely in real data, and is escaped if it occurs.
const ABSENT: u64 = 0x7ff4_5e78_7461_6e74;

/// Marks a value whose bits equal a marker. The cell's last entry in `escapes` holds the real bits.
const ESCAPED: u64 = ABSENT | 1;

const fn is_marker(bits: u64) -> bool {
    bits | 1 == ESCAPED
}

struct Row {
    t: i64,
    bits: Vec<u64>,
}

/// Where a run was written.
pub(crate) enum Written {
    /// Written to rows. Holds the number of cells that were empty before.
    Rows(usize),
    /// The rows at this time are sealed, or the group is dissolved. The caller must write each sample to side storage.
    Late,
}

/// What the last rows show of a member's values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trend {
    NeverFell,
    Fell,
    /// The member has gaps in these rows, and may have new values before them.
    Unknown,
}

/// Series that share timestamps, stored as open rows and sealed chunks.
#[derive(Default)]
pub(crate) struct Group {
    rows: Vec<Row>,
    sealed: Arc<Vec<Arc<Chunk>>>,
    sealed_until: Option<i64>,
    hints: Vec<u8>,
    escapes: Vec<(i64, u32, u64)>,
    closed: bool,
    dissolved: bool,
    /// A member is a delta series or has histograms, so runs are processed sample by sample.
    pub(crate) special: bool,
    /// A member has start timestamps.
    pub(crate) has_starts: bool,
}

impl Group {
    /// Adds a member and returns its slot.
    pub(crate) fn join(&mut self) -> u16 {
        self.hints.push(HINT_UNKNOWN);
        if self.hints.len() == MEMBERS_MAX {
            self.closed = true;
        }
        (self.hints.len() - 1) as u16
    }

    /// Whether a series whose first sample is at `t` should join.
    pub(crate) fn takes(&self, t: i64) -> bool {
        !self.closed && (self.rows.is_empty() && self.sealed.is_empty() || self.find(t).is_ok())
    }

    /// The number of members.
    pub(crate) fn len(&self) -> usize {
        self.hints.len()
    }

    /// Whether the group was dissolved, so that its members store their samples individually.
    pub(crate) fn is_dissolved(&self) -> bool {
        self.dissolved
    }

    /// The sealed chunks, oldest first.
    pub(crate) fn sealed(&self) -> &Arc<Vec<Arc<Chunk>>> {
        &self.sealed
    }

    fn find(&self, t: i64) -> Result<usize, usize> {
        match self.rows.last() {
            Some(r) if r.t == t => Ok(self.rows.len() - 1),
            Some(r) if r.t < t => Err(self.rows.len()),
            _ => self.rows.binary_search_by_key(&t, |r| r.t),
        }
    }

    /// Whether a write would go to open rows in which these members have no value yet.
    #[inline]
    pub(crate) fn is_vacant(&self, slots: Range<usize>, t: i64) -> bool {
        match self.find(t) {
            Ok(i) => self.rows[i].bits.iter().take(slots.end).skip(slots.start).all(|bits| *bits == ABSENT),
            Err(_) => !self.dissolved && self.sealed_until.is_none_or(|sealed| t > sealed),
        }
    }

    /// A member's value at a time, in an open or a sealed row.
    pub(crate) fn value_at(&self, slot: usize, t: i64) -> Option<u64> {
        match self.find(t) {
            Ok(i) => self.bits(&self.rows[i], slot),
            Err(_) => {
                self.sealed.get(self.sealed.partition_point(|chunk| chunk.range().1 < t))?.at(slot, t)?
            }
        }
    }

    /// Visits a member's cells in the last `count` rows, and maybe a few more.
    pub(crate) fn last_cells(&self, slot: usize, count: usize, mut visit: impl FnMut(i64, Option<u64>)) {
        for chunk in self.sealed.iter().rev().take(count.saturating_sub(self.rows.len()).div_ceil(ROWS_MAX)) {
            chunk.rows(slot, &mut ChunkBuf::default(), &mut visit);
        }
        for row in &self.rows[self.rows.len().saturating_sub(count)..] {
            visit(row.t, self.bits(row, slot));
        }
    }

    /// The timestamps of the last `count` open rows.
    pub(crate) fn last_times(&self, count: usize) -> Vec<i64> {
        self.rows[self.rows.len().saturating_sub(count)..].iter().map(|row| row.t).collect()
    }

    /// Each member's trend within the last `count` open rows. Values from the time `since` on are new.
    pub(crate) fn trends(&self, count: usize, since: i64) -> Vec<Trend> {
        let rows = &self.rows[self.rows.len().saturating_sub(count)..];
        let mut highest = vec![f64::NEG_INFINITY; self.len()];
        let (mut falls, mut rises) = (vec![0; self.len()], vec![0; self.len()]);
        for row in rows {
            // Markers are NaN, and fail each comparison. The loop has no branches, so that it can be vectorised.
            for (((highest, falls), rises), bits) in
                highest.iter_mut().zip(&mut falls).zip(&mut rises).zip(&row.bits)
            {
                let value = f64::from_bits(*bits);
                *falls += usize::from(value < *highest);
                *rises += usize::from(value >= *highest);
                *highest = if value > *highest { value } else { *highest };
            }
        }
        let is_partial = rows.first().is_some_and(|first| since < first.t);
        falls
            .into_iter()
            .zip(rises)
            .map(|(falls, rises)| match falls {
                _ if is_partial && falls + rises < rows.len() => Trend::Unknown,
                0 => Trend::NeverFell,
                _ => Trend::Fell,
            })
            .collect()
    }

    /// Writes the float bits of consecutive members at one timestamp, and updates `memory`.
    #[inline]
    pub(crate) fn write(&mut self, slot: usize, t: i64, values: &[u64], memory: &mut usize) -> Written {
        let i = match self.find(t) {
            Ok(i) => i,
            Err(_) if self.dissolved || self.sealed_until.is_some_and(|s| t <= s) => return Written::Late,
            Err(i) => {
                let bits = Vec::with_capacity(self.hints.len().max(slot + values.len()));
                *memory += row_memory(bits.capacity());
                self.rows.insert(i, Row { t, bits });
                i
            }
        };
        let row = &mut self.rows[i].bits;
        let capacity = row.capacity();
        let mut written = 0;
        let mut rest = values;
        if row.len() < slot {
            row.resize(slot, ABSENT);
        }
        let overlap = (row.len() - slot).min(values.len());
        if overlap > 0 {
            let (over, tail) = values.split_at(overlap);
            rest = tail;
            for (k, &bits) in over.iter().enumerate() {
                let old = &mut row[slot + k];
                written += usize::from(*old == ABSENT);
                *old = bits;
                if is_marker(bits) {
                    *old = ESCAPED;
                    self.escapes.push((t, (slot + k) as u32, bits));
                }
            }
        }
        if !rest.is_empty() {
            let first = row.len();
            row.extend_from_slice(rest);
            written += rest.len();
            let odd = row[first..].iter().fold(false, |odd, &b| odd | is_marker(b));
            if odd {
                for (k, bits) in row.iter_mut().enumerate().skip(first).filter(|(_, b)| is_marker(**b)) {
                    self.escapes.push((t, k as u32, *bits));
                    *bits = ESCAPED;
                }
            }
        }
        if row.capacity() != capacity {
            *memory += (row.capacity() - capacity) * 8;
        }
        Written::Rows(written)
    }

    /// Erases a value, if the rows at that time are still open.
    pub(crate) fn erase(&mut self, slot: usize, t: i64) -> Erased {
        if self.dissolved || self.sealed_until.is_some_and(|s| t <= s) {
            return Erased::Late;
        }
        match self.find(t).ok().and_then(|i| self.rows[i].bits.get_mut(slot)) {
            Some(bits) if *bits != ABSENT => {
                *bits = ABSENT;
                Erased::Gone
            }
            _ => Erased::Nothing,
        }
    }

    /// Whether there are enough open rows to seal.
    pub(crate) fn is_full(&self) -> bool {
        self.rows.len() >= ROWS_MAX + ROWS_KEPT
    }

    /// A member's values in the open rows within a range, sorted by time.
    pub(crate) fn open_values(
        &self,
        slot: usize,
        range: (i64, i64),
    ) -> impl Iterator<Item = (i64, u64)> + '_ {
        let first = self.rows.partition_point(|r| r.t < range.0);
        let rows = self.rows[first..].iter().take_while(move |r| r.t <= range.1);
        rows.filter_map(move |r| Some((r.t, self.bits(r, slot)?)))
    }

    /// [`Self::open_values`] as columns.
    pub(crate) fn open_columns(&self, slot: usize, range: (i64, i64)) -> (Vec<i64>, Vec<f64>) {
        let rows = &self.rows[self.rows.partition_point(|r| r.t < range.0)..];
        let rows = &rows[..rows.partition_point(|r| r.t <= range.1)];
        // Each value is a cache miss. A short loop that does not look at them lets the misses overlap.
        let values: Vec<f64> =
            rows.iter().map(|r| f64::from_bits(*r.bits.get(slot).unwrap_or(&ABSENT))).collect();
        if values.iter().any(|v| is_marker(v.to_bits())) {
            return self.open_values(slot, range).map(|(t, bits)| (t, f64::from_bits(bits))).unzip();
        }
        (rows.iter().map(|r| r.t).collect(), values)
    }

    /// For each open row, whether the member has a value.
    pub(crate) fn open_mask(&self, slot: usize) -> impl Iterator<Item = bool> + '_ {
        self.rows.iter().map(move |r| self.bits(r, slot).is_some())
    }

    fn bits(&self, row: &Row, slot: usize) -> Option<u64> {
        match row.bits.get(slot).copied() {
            None | Some(ABSENT) => None,
            Some(ESCAPED) => {
                let mine = |e: &&(i64, u32, u64)| e.0 == row.t && e.1 as usize == slot;
                Some(self.escapes.iter().rev().find(mine).map_or(ESCAPED, |e| e.2))
            }
            Some(bits) => Some(bits),
        }
    }

    /// Seals the oldest 60 rows. If fewer than a third of their cells hold a value, the members do not share
    /// timestamps. The group is then dissolved, and passes every sample in its open rows to `beside` in time order.
    pub(crate) fn seal(&mut self, memory: &mut usize, mut beside: impl FnMut(usize, i64, u64)) {
        let rows = &self.rows[..ROWS_MAX];
        let present: usize =
            rows.iter().map(|r| r.bits.iter().map(|&b| usize::from(b != ABSENT)).sum::<usize>()).sum();
        if present * 3 < ROWS_MAX * self.len() {
            for row in &self.rows {
                for slot in 0..row.bits.len() {
                    if let Some(bits) = self.bits(row, slot) {
                        beside(slot, row.t, bits);
                    }
                }
                *memory -= row_memory(row.bits.capacity());
            }
            self.rows = Vec::new();
            self.escapes = Vec::new();
            (self.dissolved, self.closed) = (true, true);
            return;
        }
        let chunk = self.seal_rows();
        *memory += chunk.memory();
        self.sealed_until = Some(chunk.range().1);
        Arc::make_mut(&mut self.sealed).push(Arc::new(chunk));
        for row in self.rows.drain(..ROWS_MAX) {
            *memory -= row_memory(row.bits.capacity());
        }
        self.escapes.retain(|e| self.sealed_until.is_some_and(|s| e.0 > s));
    }

    fn seal_rows(&mut self) -> Chunk {
        /// Members processed at a time: eight values are one cache line of a row.
        const BLOCK: usize = 8;
        let rows = &self.rows[..ROWS_MAX];
        let mut times = [0; ROWS_MAX];
        times.iter_mut().zip(rows).for_each(|(t, r)| *t = r.t);
        let mut builder = Chunk::builder(&times, self.len());
        let mut columns: [Column; BLOCK] = std::array::from_fn(|_| Column::default());
        let mut hints = std::mem::take(&mut self.hints);
        let mut dead = 0;
        for (block, hints) in hints.chunks_mut(BLOCK).enumerate() {
            columns.iter_mut().for_each(Column::clear);
            for row in rows {
                let cells = row.bits.get(block * BLOCK..).unwrap_or_default();
                for (k, column) in columns[..hints.len()].iter_mut().enumerate() {
                    column.push(match cells.get(k).copied().unwrap_or(ABSENT) {
                        ABSENT => None,
                        ESCAPED => self.bits(row, block * BLOCK + k),
                        bits => Some(bits),
                    });
                }
            }
            for (column, hint) in columns.iter().zip(hints) {
                dead += usize::from(column.values().is_empty());
                builder.push(column, hint, false);
            }
        }
        // Dead members widen every row. Accept no new members, so that the group can die out.
        self.closed |= dead * 4 > hints.len();
        self.hints = hints;
        builder.finish()
    }
}

/// The outcome of [`Group::erase`].
pub(crate) enum Erased {
    /// The value was erased.
    Gone,
    /// There was no value.
    Nothing,
    /// The rows at that time are sealed. They were not checked for a value.
    Late,
}

fn row_memory(capacity: usize) -> usize {
    size_of::<Row>() + 16 + capacity * 8
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::head::chunk::ChunkBuf;

    fn all(g: &Group, slot: usize) -> Vec<(i64, u64)> {
        let (mut t, mut v) = (Vec::new(), Vec::new());
        let mut buf = ChunkBuf::default();
        let range = (i64::MIN, i64::MAX);
        g.sealed().iter().for_each(|c| c.read(slot, range, &mut buf, &mut t, &mut v));
        let sealed = t.into_iter().zip(v.into_iter().map(f64::to_bits));
        sealed.chain(g.open_values(slot, range)).collect()
    }

    #[test]
    fn markers_are_values_too() {
        let (mut g, mut memory) = (Group::default(), 0);
        for _ in 0..3 {
            g.join();
        }
        g.write(0, 10, &[1, ABSENT, ESCAPED], &mut memory);
        g.write(0, 10, &[ABSENT], &mut memory);
        g.write(1, 20, &[7], &mut memory);
        assert_eq!(all(&g, 0), [(10, ABSENT)]);
        assert_eq!(all(&g, 1), [(10, ABSENT), (20, 7)]);
        assert_eq!(all(&g, 2), [(10, ESCAPED)]);
        for t in 21..100 {
            g.write(0, t, &[t as u64, t as u64, t as u64], &mut memory);
            if g.is_full() {
                g.seal(&mut memory, |_, _, _| unreachable!("rows are full"));
            }
        }
        assert_eq!(g.sealed().len(), 1);
        assert_eq!(all(&g, 1)[..3], [(10, ABSENT), (20, 7), (21, 21)]);
        assert_eq!(all(&g, 2)[..2], [(10, ESCAPED), (21, 21)]);
        assert_eq!(all(&g, 0).len(), 80);
        assert!(matches!(g.write(0, 11, &[1], &mut memory), Written::Late));
    }

    #[test]
    fn rows_of_single_values_are_given_up() {
        let (mut g, mut memory) = (Group::default(), 0);
        for _ in 0..100 {
            g.join();
        }
        let mut beside = 0;
        for t in 0..100i64 {
            if let Written::Late = g.write(t as usize, t, &[1], &mut memory) {
                beside += 1;
            }
            if g.is_full() {
                g.seal(&mut memory, |_, _, _| beside += 1);
            }
        }
        assert!(g.is_dissolved());
        assert_eq!((beside, memory), (100, 0));
    }
}
