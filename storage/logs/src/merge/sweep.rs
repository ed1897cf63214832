//! Plans the order in which a merge reads its inputs (ADR 53).
//!
//! The places are divided among the outputs, and an output's places into *sections* whose rewritten rows fit in memory. A section
//! reads its rows from every input, in order of arrival. A stream is in one section, so its rows with equal times keep their order.

use std::{collections::VecDeque, ops::Range};

use sextant_storage::Result;

use super::loose::ROW_BYTES;
use crate::{
    LogBlockReader, Run,
    encode::PAGE_BYTES,
    place::{FULL_ROWS, SLICE_ROWS_MIN, StreamPlace},
    write::GROUP_BYTES,
};

/// With more places, the average one has under a quarter of a page, so a query mostly decodes its neighbours' rows.
/// Long text has smaller pages, and may have as many places.
const GROUP_PLACES_MAX: usize = 16;
/// A row group that covers this long is cut by time.
const LONG_RUN_NS: u64 = 3600 * 1_000_000_000;
/// How often the average row group may be decoded. One that is cut by time has rows for every section.
const DECODES_MAX: usize = 8;

/// What a merge reads of one input at a time.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// The positions of the output's places.
    pub output: Range<usize>,
    /// The positions of the section's places.
    pub section: Range<usize>,
    pub block: usize,
    /// The row group to begin with.
    pub group: usize,
}

pub(super) struct Sweep {
    /// The position of each stream's place, by input. Empty unless the merge lays out by place.
    positions: Vec<Vec<usize>>,
    group_bytes: usize,
    pub steps: VecDeque<Step>,
    /// Whether the outputs have different places.
    pub is_divided: bool,
}

impl Sweep {
    /// Reads each input once, and copies all full row groups. `group_bytes` is the memory for rewritten rows.
    pub fn in_order(blocks: usize, group_bytes: usize) -> Self {
        let steps = (0..blocks).map(|block| Step { output: 0..1, section: 0..1, block, group: 0 }).collect();
        Self { positions: Vec::new(), group_bytes, steps, is_divided: false }
    }

    /// Brings the rows of each place together, in outputs of up to about `block_bytes`.
    pub fn by_place(blocks: &[&LogBlockReader], group_bytes: usize, block_bytes: u64) -> Result<Self> {
        let places =
            |block: &&LogBlockReader| Ok(Vec::from_iter(block.streams()?.into_iter().map(StreamPlace::of)));
        let places: Vec<_> = blocks.iter().map(places).collect::<Result<_>>()?;
        let mut all = places.concat();
        all.sort_unstable();
        all.dedup();
        let position = |place: &StreamPlace| all.partition_point(|other| other < place);
        let positions = places.iter().map(|places| places.iter().map(position).collect()).collect();
        let mut sweep = Self { positions, group_bytes, steps: VecDeque::new(), is_divided: false };

        let (stored, rewritten) = sweep.sizes(blocks, all.len());
        let total: u64 = stored.iter().sum();
        let mut outputs =
            cut(&stored, 0..all.len(), total.div_ceil(total.div_ceil(block_bytes.max(1)).max(1)));
        if sweep.divides_long_text(blocks, &outputs) {
            outputs.truncate(1);
            outputs[0].end = all.len();
        }
        let groups: usize = blocks.iter().map(|block| block.groups().len()).sum();
        // The margin is for metadata, which the index does not measure.
        let mut section_bytes = group_bytes as u64 / 4 * 3 + 1;
        let sections = loop {
            let sections = outputs.iter().map(|output| cut(&rewritten, output.clone(), section_bytes));
            let sections = Vec::from_iter(sections);
            let flat = sections.concat();
            if flat.len() == outputs.len() || sweep.decodes(blocks, &flat) <= groups * DECODES_MAX {
                break sections;
            }
            section_bytes *= 2;
        };
        sweep.is_divided = outputs.len() > 1;
        for (output, sections) in outputs.iter().zip(sections) {
            for section in sections {
                let step = |block| Step { output: output.clone(), section: section.clone(), block, group: 0 };
                sweep.steps.extend((0..blocks.len()).map(step));
            }
        }
        Ok(sweep)
    }

    /// The position of a run's place.
    pub fn position(&self, block: usize, run: &Run) -> usize {
        self.positions.get(block).map_or(0, |streams| streams[run.stream as usize])
    }

    /// Whether a row group of an input is good as it is. `number` is the position of that input.
    pub fn is_worth_copying(&self, number: usize, block: &LogBlockReader, g: usize) -> bool {
        let group = &block.groups()[g];
        let rows_min = if block.meta().is_laid_out() { SLICE_ROWS_MIN } else { FULL_ROWS };
        let bytes: u64 = group.runs.iter().map(|run| run.bytes).sum();
        let is_full =
            group.rows as usize >= rows_min || bytes as usize >= self.group_bytes.min(GROUP_BYTES) / 4;
        if !is_full || self.positions.is_empty() {
            return is_full;
        }
        // Most runs decide, because some senders have wrong clocks.
        let long = group.runs.iter().filter(|run| run.min_ns.abs_diff(run.max_ns) >= LONG_RUN_NS);
        let pages = if block.has_small_pages(g) { bytes as usize / PAGE_BYTES } else { 0 };
        long.count() * 2 <= group.runs.len()
            && distinct(group.runs.iter().map(|run| self.position(number, run)))
                <= GROUP_PLACES_MAX.max(pages)
    }

    /// Whether most rows are in row groups of long text that only a division among the outputs would rewrite. Their places have pages of
    /// their own, so that would double the CPU of ingestion for little.
    fn divides_long_text(&self, blocks: &[&LogBlockReader], outputs: &[Range<usize>]) -> bool {
        let (mut divided, mut all) = (0, 0);
        for (number, block) in blocks.iter().enumerate() {
            let output =
                |run: &Run| outputs.partition_point(|places| places.end <= self.position(number, run));
            for (g, group) in block.groups().iter().enumerate() {
                let size: u64 = group.runs.iter().map(memory).sum();
                all += size;
                if block.has_small_pages(g)
                    && self.is_worth_copying(number, block, g)
                    && distinct(group.runs.iter().map(output)) > 1
                {
                    divided += size;
                }
            }
        }
        divided * 2 > all
    }

    /// For each place, its share of the inputs' bytes, and the memory of its rows that are rewritten.
    fn sizes(&self, blocks: &[&LogBlockReader], places: usize) -> (Vec<u64>, Vec<u64>) {
        let (mut stored, mut rewritten) = (vec![0; places], vec![0; places]);
        for (number, block) in blocks.iter().enumerate() {
            let all: u64 = block.groups().iter().flat_map(|group| &group.runs).map(memory).sum();
            let share = block.meta().bytes() as f64 / all.max(1) as f64;
            for (g, group) in block.groups().iter().enumerate() {
                let is_rewritten = !self.is_worth_copying(number, block, g);
                for run in &group.runs {
                    let place = self.position(number, run);
                    stored[place] += (memory(run) as f64 * share) as u64;
                    if is_rewritten {
                        rewritten[place] += memory(run);
                    }
                }
            }
        }
        (stored, rewritten)
    }

    /// How many pairs of a row group and a section have rows.
    fn decodes(&self, blocks: &[&LogBlockReader], sections: &[Range<usize>]) -> usize {
        let of_block = |(number, block): (usize, &&LogBlockReader)| -> usize {
            let section = |run: &Run| sections.partition_point(|s| s.end <= self.position(number, run));
            block.groups().iter().map(|group| distinct(group.runs.iter().map(section))).sum()
        };
        blocks.iter().enumerate().map(of_block).sum()
    }
}

/// What a run takes while it is rewritten, without its metadata.
pub(super) fn memory(run: &Run) -> u64 {
    run.bytes + u64::from(run.rows) * ROW_BYTES as u64
}

fn distinct(numbers: impl Iterator<Item = usize>) -> usize {
    numbers.collect::<hashbrown::HashSet<_>>().len()
}

/// Divides a range of places into parts whose sizes add up to about `size`. A place is never divided.
fn cut(sizes: &[u64], places: Range<usize>, size: u64) -> Vec<Range<usize>> {
    let (mut parts, mut before, mut last) = (Vec::<Range<usize>>::new(), 0, 0);
    let total: u64 = sizes[places.clone()].iter().sum();
    for place in places {
        // Places without size must not begin a part at the very end.
        let number = (before + sizes[place] / 2).min(total.saturating_sub(1)) / size.max(1);
        match parts.last_mut() {
            Some(part) if number == last => part.end = place + 1,
            _ => parts.push(place..place + 1),
        }
        before += sizes[place];
        last = number;
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_even_and_a_large_place_is_alone() {
        assert_eq!(cut(&[9, 1, 1, 1, 1, 0], 1..6, 2), [1..3, 3..6]);
        assert_eq!(cut(&[1, 50, 1, 1], 0..4, 10), [0..1, 1..2, 2..4]);
        assert_eq!(cut(&[0, 0], 0..2, 0), vec![0..2; 1]);
    }
}
