//! Groups of series that arrive together. Each row holds one timestamp and the members' values; rows are sealed into
//! chunks.
//!
//! Constraints: rows ascend in time and are strictly after `sealed_until`. A timestamp at or before it never reopens a
//! row, so a sample in side storage ([`super::side`]) at such a time is always the later write. Members keep their
//! slots for the lifetime of the group.
//!
//! Open rows are *plain* or *packed*. The older ones are packed into short chunks, only to save memory: a write to one of
//! them makes them all plain again. So the result of a write does not depend on packing.
//!
//! Format: a plain row holds one `u64` of float bits per member, or [`ABSENT`] if there is no value. It may be
//! shorter than the group; missing slots are absent. Values equal to one of the two marker bit patterns are escaped
//! into a list.

use std::{ops::Range, sync::Arc};

use sextant_shard::chunk::{Chunk, ChunkBuf, Column, HINT_UNKNOWN, ROWS_MAX};

/// Maximum members per group. Above this, finding and widening rows costs more than a second group.
pub(crate) const MEMBERS_MAX: usize = 512;

/// Rows that stay open when the 60 before them are sealed, for connections that lag by a few scrapes.
pub(crate) const ROWS_KEPT: usize = 12;

/// Rows of a packed chunk. With fewer, the header of each column would take as much as its values.
const PACKED_ROWS: usize = 20;

/// Rows that stay plain when those before them are packed. [`Group::trends`] and [`Group::last_times`] see no others.
pub(crate) const PLAIN_ROWS_KEPT: usize = 16;

/// The step by which the room for plain rows grows. Three of them fill it before rows are packed.
const ROWS_GROWTH: usize = (PACKED_ROWS + PLAIN_ROWS_KEPT) / 3;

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
#[derive(Debug, PartialEq, Eq)]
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
    /// The plain rows, which follow all chunks.
    rows: Vec<Row>,
    /// The sealed chunks, then the packed ones.
    chunks: Arc<Vec<Arc<Chunk>>>,
    sealed_until: Option<i64>,
    /// The number of packed chunks, and their last timestamp.
    packed: usize,
    packed_until: Option<i64>,
    /// A packed row was written to. More such writes are likely, so nothing is packed until the next seal.
    has_late_writer: bool,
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
        let has_packed_row = || self.is_packed(t) && self.packed().iter().any(|c| c.times().contains(&t));
        !self.closed
            && (self.rows.is_empty() && self.chunks.is_empty() || self.find(t).is_ok() || has_packed_row())
    }

    /// The number of members.
    pub(crate) fn len(&self) -> usize {
        self.hints.len()
    }

    /// Whether the group was dissolved, so that its members store their samples individually.
    pub(crate) fn is_dissolved(&self) -> bool {
        self.dissolved
    }

    /// The sealed and the packed chunks, oldest first.
    pub(crate) fn chunks(&self) -> &Arc<Vec<Arc<Chunk>>> {
        &self.chunks
    }

    fn packed(&self) -> &[Arc<Chunk>] {
        &self.chunks[self.chunks.len() - self.packed..]
    }

    /// Whether a row at this time would be among the packed ones.
    #[inline]
    fn is_packed(&self, t: i64) -> bool {
        Some(t) <= self.packed_until && Some(t) > self.sealed_until
    }

    fn open_rows(&self) -> usize {
        self.packed * PACKED_ROWS + self.rows.len()
    }

    fn find(&self, t: i64) -> Result<usize, usize> {
        match self.rows.last() {
            Some(r) if r.t == t => Ok(self.rows.len() - 1),
            Some(r) if r.t < t => Err(self.rows.len()),
            _ => self.rows.binary_search_by_key(&t, |r| r.t),
        }
    }

    /// Whether a write would go to plain rows in which these members have no value yet.
    #[inline]
    pub(crate) fn is_vacant(&self, slots: Range<usize>, t: i64) -> bool {
        match self.find(t) {
            Ok(i) => self.rows[i].bits.iter().take(slots.end).skip(slots.start).all(|bits| *bits == ABSENT),
            Err(_) => !self.dissolved && Some(t) > self.sealed_until.max(self.packed_until),
        }
    }

    /// A member's value at a time, in an open or a sealed row.
    pub(crate) fn value_at(&self, slot: usize, t: i64) -> Option<u64> {
        match self.find(t) {
            Ok(i) => self.bits(&self.rows[i], slot),
            Err(_) => {
                self.chunks.get(self.chunks.partition_point(|chunk| chunk.range().1 < t))?.at(slot, t)?
            }
        }
    }

    /// Visits a member's cells in the last `count` rows, and maybe a few more.
    pub(crate) fn last_cells(&self, slot: usize, count: usize, mut visit: impl FnMut(i64, Option<u64>)) {
        let sealed = self.chunks.iter().rev().skip(self.packed);
        for chunk in sealed.take(count.saturating_sub(self.open_rows()).div_ceil(ROWS_MAX)) {
            chunk.rows(slot, &mut ChunkBuf::default(), &mut visit);
        }
        let first = self.open_rows().saturating_sub(count);
        for (index, chunk) in self.packed().iter().enumerate().skip(first / PACKED_ROWS) {
            let mut row = index * PACKED_ROWS;
            chunk.rows(slot, &mut ChunkBuf::default(), |t, bits| {
                if row >= first {
                    visit(t, bits);
                }
                row += 1;
            });
        }
        for row in &self.rows[self.rows.len().saturating_sub(count)..] {
            visit(row.t, self.bits(row, slot));
        }
    }

    /// The timestamps of the last `count` plain rows.
    pub(crate) fn last_times(&self, count: usize) -> Vec<i64> {
        self.rows[self.rows.len().saturating_sub(count)..].iter().map(|row| row.t).collect()
    }

    /// Each member's trend within the last `count` plain rows. Values from the time `since` on are new.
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
        self.reopen_for(t, memory);
        let i = match self.find(t) {
            Ok(i) => i,
            Err(_) if self.dissolved || self.sealed_until.is_some_and(|s| t <= s) => return Written::Late,
            Err(i) => {
                let bits = Vec::with_capacity(self.hints.len().max(slot + values.len()));
                *memory += row_memory(bits.capacity());
                // Doubling would take most of the memory of a series with its own timestamps.
                if self.rows.len() == self.rows.capacity() {
                    self.rows.reserve_exact(ROWS_GROWTH);
                }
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
    pub(crate) fn erase(&mut self, slot: usize, t: i64, memory: &mut usize) -> Erased {
        self.reopen_for(t, memory);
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
        self.open_rows() >= ROWS_MAX + ROWS_KEPT
    }

    /// A member's values in the plain rows within a range, sorted by time.
    pub(crate) fn plain_values(
        &self,
        slot: usize,
        range: (i64, i64),
    ) -> impl Iterator<Item = (i64, u64)> + '_ {
        let first = self.rows.partition_point(|r| r.t < range.0);
        let rows = self.rows[first..].iter().take_while(move |r| r.t <= range.1);
        rows.filter_map(move |r| Some((r.t, self.bits(r, slot)?)))
    }

    /// [`Self::plain_values`] as columns.
    pub(crate) fn plain_columns(&self, slot: usize, range: (i64, i64)) -> (Vec<i64>, Vec<f64>) {
        let rows = &self.rows[self.rows.partition_point(|r| r.t < range.0)..];
        let rows = &rows[..rows.partition_point(|r| r.t <= range.1)];
        // Each value is a cache miss. A short loop that does not look at them lets the misses overlap.
        let values: Vec<f64> =
            rows.iter().map(|r| f64::from_bits(*r.bits.get(slot).unwrap_or(&ABSENT))).collect();
        if values.iter().any(|v| is_marker(v.to_bits())) {
            return self.plain_values(slot, range).map(|(t, bits)| (t, f64::from_bits(bits))).unzip();
        }
        (rows.iter().map(|r| r.t).collect(), values)
    }

    /// For each plain row, whether the member has a value.
    pub(crate) fn plain_mask(&self, slot: usize) -> impl Iterator<Item = bool> + '_ {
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

    /// Packs the oldest plain rows, if there are enough. The group must not be full.
    #[inline]
    pub(crate) fn pack_if_due(&mut self, memory: &mut usize) {
        if self.rows.len() >= PACKED_ROWS + PLAIN_ROWS_KEPT && !self.has_late_writer {
            self.packed_until = Some(self.compress(&[], PACKED_ROWS, memory).range().1);
            self.packed += 1;
        }
    }

    /// Makes the packed rows plain, if a write at this time needs them.
    #[inline]
    fn reopen_for(&mut self, t: i64, memory: &mut usize) {
        if self.is_packed(t) {
            self.has_late_writer = true;
            self.unpack(memory);
        }
    }

    #[cold]
    fn unpack(&mut self, memory: &mut usize) {
        let mut buf = ChunkBuf::default();
        for chunk in self.take_packed(memory).iter().rev() {
            let (times, members) = (chunk.times(), self.len());
            *memory += times.len() * row_memory(members);
            self.rows.splice(..0, times.into_iter().map(|t| Row { t, bits: vec![ABSENT; members] }));
            for slot in 0..members {
                let mut rows = self.rows.iter_mut();
                chunk.rows(slot, &mut buf, |t, bits| {
                    let (Some(row), Some(bits)) = (rows.next(), bits) else { return };
                    row.bits[slot] = bits;
                    if is_marker(bits) {
                        row.bits[slot] = ESCAPED;
                        self.escapes.push((t, slot as u32, bits));
                    }
                });
            }
        }
    }

    /// Removes the packed chunks.
    fn take_packed(&mut self, memory: &mut usize) -> Vec<Arc<Chunk>> {
        let sealed = self.chunks.len() - std::mem::take(&mut self.packed);
        self.packed_until = None;
        let packed = Arc::make_mut(&mut self.chunks).split_off(sealed);
        *memory -= packed.iter().map(|chunk| chunk.memory()).sum::<usize>();
        packed
    }

    /// Seals the oldest 60 rows. If fewer than a third of their cells hold a value, the members do not share
    /// timestamps. The group is then dissolved, and passes every sample in its open rows to `beside` in time order.
    pub(crate) fn seal(&mut self, memory: &mut usize, mut beside: impl FnMut(usize, i64, u64)) {
        let plain = ROWS_MAX - self.packed * PACKED_ROWS;
        let in_row = |row: &Row| row.bits.iter().map(|&b| usize::from(b != ABSENT)).sum::<usize>();
        let in_chunk = |chunk: &Arc<Chunk>| {
            (0..self.len()).map(|slot| chunk.mask(slot).count_ones() as usize).sum::<usize>()
        };
        let present: usize =
            self.packed().iter().map(in_chunk).chain(self.rows[..plain].iter().map(in_row)).sum();
        if present * 3 < ROWS_MAX * self.len() {
            self.unpack(memory);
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
        let packed = self.take_packed(memory);
        let chunk = self.compress(&packed, plain, memory);
        self.sealed_until = Some(chunk.range().1);
        self.has_late_writer = false;
        // Dead members widen every row. Accept no new members, so that the group can die out.
        let dead = (0..self.len()).filter(|slot| chunk.mask(*slot) == 0).count();
        self.closed |= dead * 4 > self.len();
    }

    /// Removes the first `plain` rows, and adds a chunk that holds the rows of `earlier` and those.
    fn compress(&mut self, earlier: &[Arc<Chunk>], plain: usize, memory: &mut usize) -> Arc<Chunk> {
        /// Members processed at a time: eight values are one cache line of a row.
        const BLOCK: usize = 8;
        let rows = &self.rows[..plain];
        let times = earlier.iter().flat_map(|chunk| chunk.times()).chain(rows.iter().map(|row| row.t));
        let mut builder = Chunk::builder(&Vec::from_iter(times), self.len());
        let mut columns: [Column; BLOCK] = std::array::from_fn(|_| Column::default());
        let (mut hints, mut buf) = (std::mem::take(&mut self.hints), ChunkBuf::default());
        for (block, hints) in hints.chunks_mut(BLOCK).enumerate() {
            let columns = &mut columns[..hints.len()];
            for (k, column) in columns.iter_mut().enumerate() {
                column.clear();
                earlier.iter().for_each(|chunk| chunk.append_cells(block * BLOCK + k, &mut buf, column));
            }
            for row in rows {
                let cells = row.bits.get(block * BLOCK..).unwrap_or_default();
                for (k, column) in columns.iter_mut().enumerate() {
                    column.push(match cells.get(k).copied().unwrap_or(ABSENT) {
                        ABSENT => None,
                        ESCAPED => self.bits(row, block * BLOCK + k),
                        bits => Some(bits),
                    });
                }
            }
            for (column, hint) in columns.iter().zip(hints) {
                builder.push(column, hint, false);
            }
        }
        self.hints = hints;
        let chunk = Arc::new(builder.finish());
        *memory += chunk.memory();
        for row in self.rows.drain(..plain) {
            *memory -= row_memory(row.bits.capacity());
        }
        self.escapes.retain(|e| e.0 > chunk.range().1);
        Arc::make_mut(&mut self.chunks).push(chunk.clone());
        chunk
    }
}

/// The outcome of [`Group::erase`].
#[derive(Debug, PartialEq, Eq)]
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
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    fn all(g: &Group, slot: usize) -> Vec<(i64, u64)> {
        let (mut t, mut v) = (Vec::new(), Vec::new());
        let mut buf = ChunkBuf::default();
        let range = (i64::MIN, i64::MAX);
        g.chunks().iter().for_each(|c| c.read(slot, range, &mut buf, &mut t, &mut v));
        let sealed = t.into_iter().zip(v.into_iter().map(f64::to_bits));
        sealed.chain(g.plain_values(slot, range)).collect()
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
        assert_eq!(g.chunks().len(), 1);
        assert_eq!(all(&g, 1)[..3], [(10, ABSENT), (20, 7), (21, 21)]);
        assert_eq!(all(&g, 2)[..2], [(10, ESCAPED), (21, 21)]);
        assert_eq!(all(&g, 0).len(), 80);
        assert!(matches!(g.write(0, 11, &[1], &mut memory), Written::Late));
    }

    /// Applies the same writes to a group that packs its rows and to one that never does.
    #[test]
    fn packing_changes_no_result() {
        let (mut packs, mut reopens, mut dissolutions) = (0, 0, 0);
        for seed in 0..24 {
            let mut random = StdRng::seed_from_u64(seed);
            let [mut packing, mut plain] = [Group::default(), Group::default()];
            let (mut memory, mut plain_memory) = (0, 0);
            let (late_percent, absent_percent) =
                ([0, 2, 20][seed as usize % 3], [0, 30, 0, 85][seed as usize % 4]);
            for now in 0..200 {
                if now == 0 || random.random_ratio(1, 20) {
                    assert_eq!(packing.join(), plain.join());
                }
                let is_late = random.random_ratio(late_percent, 100);
                let t = if is_late { now * 2 - random.random_range(0..160) } else { now * 2 };
                assert_eq!(packing.takes(t), plain.takes(t));
                reopens += usize::from(packing.is_packed(t));
                for slot in 0..packing.len() {
                    assert_eq!(packing.value_at(slot, t), plain.value_at(slot, t));
                    assert!(!packing.is_vacant(slot..slot + 1, t) || plain.is_vacant(slot..slot + 1, t));
                    if is_late && random.random_ratio(1, 4) {
                        let erased =
                            [packing.erase(slot, t, &mut memory), plain.erase(slot, t, &mut plain_memory)];
                        assert_eq!(erased[0], erased[1]);
                    } else if slot == 0 || !random.random_ratio(absent_percent, 100) {
                        let kinds = [ABSENT, ESCAPED, random.random(), (now as f64 / 10.0).to_bits()];
                        let bits = [kinds[random.random_range(0..30).min(3)]];
                        let written = packing.write(slot, t, &bits, &mut memory);
                        assert_eq!(written, plain.write(slot, t, &bits, &mut plain_memory));
                    }
                }
                assert_eq!(packing.is_full(), plain.is_full());
                if packing.is_full() {
                    let (mut beside, mut expected) = (Vec::new(), Vec::new());
                    packing.seal(&mut memory, |slot, t, bits| beside.push((slot, t, bits)));
                    plain.seal(&mut plain_memory, |slot, t, bits| expected.push((slot, t, bits)));
                    assert_eq!(beside, expected);
                } else {
                    packing.pack_if_due(&mut memory);
                }
                packs += packing.packed;
                let (slot, count) = (random.random_range(0..plain.len()), random.random_range(1..100));
                let last = |group: &Group| {
                    let mut cells = Vec::new();
                    group.last_cells(slot, count, |t, bits| cells.extend(bits.map(|bits| (t, bits))));
                    (cells, group.last_times(PLAIN_ROWS_KEPT), all(group, slot))
                };
                assert_eq!(last(&packing), last(&plain), "seed {seed} at {now}");
                let rows = packing.rows.iter().map(|row| row_memory(row.bits.capacity()));
                assert_eq!(memory, rows.chain(packing.chunks.iter().map(|c| c.memory())).sum::<usize>());
            }
            dissolutions += usize::from(packing.is_dissolved());
        }
        assert!(packs > 1000 && reopens > 10 && dissolutions > 0, "{packs} {reopens} {dissolutions}");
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
