//! Timestamps, stored once for all series that were scraped together.
//!
//! A *target* is a set of series whose timestamps come from one list. The grid table stores the list in windows:
//! position `p0 + i` has time `t0 + i * dt + jitter[i]`. A series uses positions `g0, g0 + 1, …`, or the explicit
//! positions `idx` if it has gaps.

use std::collections::HashMap;

use arrow_buffer::ToByteSlice;
use sextant_model::varint;
use xxhash_rust::xxh3::xxh3_128;

/// A reference to a series' timestamps.
#[derive(Clone, Copy, Debug)]
pub struct TimeRef {
    pub target: u32,
    pub pattern: u32,
    pub start: u32,
}

/// A run of positions of a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    /// The target.
    pub target: u32,
    /// First position.
    pub p0: u32,
    /// Time of the first position without its jitter.
    pub t0: i64,
    /// The regular interval.
    pub dt: i64,
    /// Each timestamp's offset from its regular time.
    pub jitter: Vec<i32>,
}

impl Window {
    pub fn last_time(&self) -> i64 {
        let regular = self.t0.wrapping_add((self.jitter.len() as i64 - 1).wrapping_mul(self.dt));
        regular.wrapping_add(self.jitter.last().copied().unwrap_or(0).into())
    }
}

/// The most positions of a window. A read of a short time range decodes only the windows that it overlaps.
pub const WINDOW_TIMES: usize = 1024;

/// Maximum number of distinct lists kept per target until the block is finished. Further series get their own target,
/// which bounds search time and memory if a key is wrong.
const PATTERNS_MAX: usize = 32;

/// What a list takes besides its timestamps.
const LIST_BYTES: usize = 256;
/// An entry of [`TimeTable::by_content`], while the map grows.
const CONTENT_BYTES: usize = 96;

/// Ascending timestamps, as varints of the change of their interval. Those of a backfill or of irregular series are rarely shared,
/// and would take more memory than the values.
struct List(Box<[u8]>);

impl List {
    fn of(t: &[i64]) -> Self {
        let (mut bytes, mut last, mut step) = (Vec::with_capacity(t.len() + 16), 0i64, 0i64);
        for &time in t {
            let new_step = time.wrapping_sub(std::mem::replace(&mut last, time));
            varint::put_zigzag(&mut bytes, new_step.wrapping_sub(std::mem::replace(&mut step, new_step)));
        }
        Self(bytes.into())
    }

    fn times(&self) -> impl Iterator<Item = i64> {
        let (mut rest, mut last, mut step) = (&self.0[..], 0i64, 0i64);
        std::iter::from_fn(move || {
            step = step.wrapping_add(varint::get_zigzag(&mut rest)?);
            last = last.wrapping_add(step);
            Some(last)
        })
    }

    /// Returns the offset at which `t` occurs contiguously.
    fn position(&self, t: &[i64]) -> Option<u32> {
        let mut times = self.times().enumerate();
        let (start, first) = times.find(|(_, time)| *time >= t[0])?;
        let rest = times.map(|(_, time)| time).take(t.len() - 1);
        (first == t[0] && rest.eq(t[1..].iter().copied())).then_some(start as u32)
    }
}

/// Collects the timestamps of the series of a block.
#[derive(Default)]
pub struct TimeTable {
    /// The distinct lists of each target.
    targets: Vec<Vec<List>>,
    by_key: HashMap<u64, u32>,
    /// By the hash of a series' timestamps.
    by_content: HashMap<u128, TimeRef>,
    memory: usize,
    /// Whether a list has several windows' worth of timestamps.
    pub is_long: bool,
}

impl TimeTable {
    /// Adds the timestamps of a series, which must be ascending and non-empty. `key` is as in
    /// [`crate::SeriesSource::time_key`].
    pub fn add(&mut self, key: Option<u64>, t: &[i64]) -> TimeRef {
        let hash = xxh3_128(t.to_byte_slice());
        if let Some(known) = self.by_content.get(&hash) {
            return *known;
        }
        let added = self.add_new(key, t);
        self.by_content.insert(hash, added);
        self.memory += CONTENT_BYTES;
        added
    }

    fn add_new(&mut self, key: Option<u64>, t: &[i64]) -> TimeRef {
        let new = self.targets.len() as u32;
        let mut target = key.map_or(new, |key| *self.by_key.entry(key).or_insert(new));
        if let Some(lists) = self.targets.get(target as usize) {
            for (pattern, list) in (0..).zip(lists) {
                if let Some(start) = list.position(t) {
                    return TimeRef { target, pattern, start };
                }
            }
            target = if lists.len() < PATTERNS_MAX { target } else { new };
        }
        if target == new {
            self.targets.push(Vec::new());
        }
        let (lists, list) = (&mut self.targets[target as usize], List::of(t));
        // The file is about as large, and its buffer grows by doubling.
        self.memory += LIST_BYTES + 3 * list.0.len();
        // Several lists of a target become positions.
        self.memory += if lists.is_empty() { 0 } else { size_of::<i32>() * t.len() };
        self.is_long |= t.len() > WINDOW_TIMES;
        lists.push(list);
        TimeRef { target, pattern: lists.len() as u32 - 1, start: 0 }
    }

    /// Peak memory usage in bytes.
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// Passes on the windows of one target after the other, and returns the series' positions in them.
    pub fn finish<E>(self, mut add: impl FnMut(Vec<Window>) -> Result<(), E>) -> Result<Places, E> {
        let mut patterns = Vec::with_capacity(self.targets.len());
        for (target, lists) in self.targets.into_iter().enumerate() {
            let lists = Vec::from_iter(lists.iter().map(|list| Vec::from_iter(list.times())));
            let mut union = lists.concat();
            if lists.len() > 1 {
                union.sort();
                union.dedup();
            }
            patterns.push(lists.iter().map(|list| Pattern::of(list, &union)).collect());
            let mut windows = Vec::new();
            split(target as u32, &union, &mut windows);
            add(windows)?;
        }
        Ok(Places { patterns })
    }
}

enum Pattern {
    Run(u32),
    Some(Vec<i32>),
}

impl Pattern {
    /// `union` has all times of `list`.
    fn of(list: &[i64], union: &[i64]) -> Self {
        let start = union.partition_point(|time| *time < list[0]);
        if union[start + list.len() - 1] == list[list.len() - 1] {
            return Self::Run(start as u32);
        }
        let mut positions = (start as i32..).zip(&union[start..]);
        Self::Some(
            list.iter().map(|time| positions.find(|(_, t)| *t == time).map_or(0, |(at, _)| at)).collect(),
        )
    }
}

/// Resolves [`TimeRef`]s.
pub struct Places {
    patterns: Vec<Vec<Pattern>>,
}

impl Places {
    /// Returns the target, the first position and, if they are not contiguous, the explicit positions of `n` samples.
    pub fn place(&self, r: TimeRef, n: usize) -> (u32, u32, Option<&[i32]>) {
        match &self.patterns[r.target as usize][r.pattern as usize] {
            Pattern::Run(at) => (r.target, at + r.start, None),
            Pattern::Some(idx) => {
                let idx = &idx[r.start as usize..r.start as usize + n];
                match idx {
                    [first, .., last] if (last - first) as usize + 1 == n => (r.target, *first as u32, None),
                    [only] => (r.target, *only as u32, None),
                    _ => (r.target, 0, Some(idx)),
                }
            }
        }
    }
}

fn split(target: u32, t: &[i64], out: &mut Vec<Window>) {
    let dt = usual_distance(t);
    let before = out.len();
    windows(target, t, dt, i128::from(dt / 2).max(1), out);
    // A gap starts a new window, which keeps jitter small. Irregular timestamps would start too many, so allow more
    // jitter for them.
    if (out.len() - before) * 16 > t.len() {
        out.truncate(before);
        windows(target, t, dt, i128::from(i32::MAX) / 2, out);
    }
}

fn windows(target: u32, t: &[i64], dt: i64, off_max: i128, out: &mut Vec<Window>) {
    let mut start = 0;
    while start < t.len() {
        let regular = |i: usize| i128::from(t[start]) + (i - start) as i128 * i128::from(dt);
        let full = t.len().min(start + WINDOW_TIMES);
        let end = (start..full).find(|&i| (i128::from(t[i]) - regular(i)).abs() > off_max).unwrap_or(full);
        let off = |i: usize| (i128::from(t[i]) - regular(i)) as i64;
        // The first offset is 0, so the minimum is at most 0 and jitter is at most twice `off_max`.
        let low = (start..end).map(off).min().unwrap_or(0);
        out.push(Window {
            target,
            p0: start as u32,
            t0: t[start].wrapping_add(low),
            dt,
            jitter: (start..end).map(|i| (off(i) - low) as i32).collect(),
        });
        start = end;
    }
}

/// Returns the median interval of the first timestamps, or 0 if there is none or it is implausibly large.
fn usual_distance(t: &[i64]) -> i64 {
    let mut d: Vec<i64> = t.windows(2).take(65).map(|p| p[1].saturating_sub(p[0])).collect();
    d.sort_unstable();
    d.get(d.len() / 2).copied().filter(|d| *d < 1 << 40).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(windows: &[Window], target: u32) -> Vec<i64> {
        let of = windows.iter().filter(|w| w.target == target);
        of.flat_map(|w| (0..).zip(&w.jitter).map(|(i, j)| w.t0 + i * w.dt + i64::from(*j))).collect()
    }

    #[test]
    fn series_of_a_target_share_a_grid() {
        let full: Vec<i64> = (0..100).map(|i| 1_000_000 + i * 15_000 + i % 3).collect();
        let gap: Vec<i64> = full.iter().copied().filter(|t| t % 7 != 0).collect();
        let mut table = TimeTable::default();
        let a = table.add(Some(1), &full[10..20]);
        let b = table.add(Some(1), &full);
        let c = table.add(Some(1), &gap);
        let d = table.add(Some(1), &full[50..]);
        let e = table.add(None, &[5, 9, 100_000_000_000, i64::MAX]);
        let f = table.add(None, &[5, 9, 100_000_000_000, i64::MAX]);
        let mut windows = Vec::new();
        let add = |own| {
            windows.extend(own);
            Ok::<_, ()>(())
        };
        let places = table.finish(add).unwrap();
        for (r, want) in [(a, &full[10..20]), (b, &full[..]), (c, &gap[..]), (d, &full[50..])] {
            let (target, g0, idx) = places.place(r, want.len());
            let grid = times(&windows, target);
            let got: Vec<i64> = match idx {
                Some(idx) => idx.iter().map(|&p| grid[p as usize]).collect(),
                None => grid[g0 as usize..g0 as usize + want.len()].to_vec(),
            };
            assert_eq!(got, want);
        }
        assert_eq!(places.place(e, 4), places.place(f, 4));
        assert_eq!(times(&windows, 1), [5, 9, 100_000_000_000, i64::MAX]);
        assert_eq!(windows.iter().filter(|w| w.target == 0).count(), 1);
    }

    #[test]
    fn a_pause_begins_a_window_and_chaos_does_not() {
        let mut out = Vec::new();
        let mut t: Vec<i64> = (0..100).map(|i| i * 1000).collect();
        t.extend((0..100).map(|i| 500_000 + i * 1000));
        split(0, &t, &mut out);
        assert_eq!((out.len(), times(&out, 0)), (2, t));
        let t: Vec<i64> = (0..200).map(|i| i * i * 37).collect();
        out.clear();
        split(0, &t, &mut out);
        assert_eq!((out.len(), times(&out, 0)), (1, t));
    }
}
