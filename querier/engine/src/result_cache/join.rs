//! Joins the results of one query over different steps.

use std::ops::Range;

use sextant_model::Labels;
use sextant_promql_eval::{MemoryCharge, StepBlock, Steps};

use super::shared_steps;

/// Memory per series, apart from its cells and label bytes.
const ROW_BYTES: usize = 64;

/// A response lists this many warnings or infos, and only counts the others.
const NOTES_LISTED_MAX: usize = 10;

/// The result of a query over some steps.
pub(super) struct Part {
    /// Sorted by labels.
    pub block: StepBlock,
    pub warnings: Vec<String>,
    pub infos: Vec<String>,
}

impl Part {
    /// Whether all its annotations are known.
    pub fn is_reusable(&self) -> bool {
        self.warnings.len().max(self.infos.len()) <= NOTES_LISTED_MAX
    }

    /// A copy whose labels do not keep the buffers of heads and blocks alive.
    pub fn detached(&self) -> Self {
        let mut block = self.block.clone();
        block.labels.iter_mut().for_each(|labels| *labels = Labels::from_trusted_bytes(labels.as_bytes()));
        Self { block, warnings: self.warnings.clone(), infos: self.infos.clone() }
    }

    pub fn bytes(&self) -> usize {
        block_bytes(&self.block) + self.warnings.iter().chain(&self.infos).map(String::len).sum::<usize>()
    }

    fn has_notes_of(&self, other: &Self) -> bool {
        other.is_reusable()
            && other.warnings.iter().all(|note| self.warnings.contains(note))
            && other.infos.iter().all(|note| self.infos.contains(note))
    }
}

pub(super) fn block_bytes(block: &StepBlock) -> usize {
    let cells = block.values.len() + block.present.len() + block.histograms.as_ref().map_or(0, Vec::len);
    let labels: usize = block.labels.iter().map(|labels| ROW_BYTES + labels.as_bytes().len()).sum();
    8 * cells + 16 * (block.held_samples() - block.sample_count()) + labels
}

/// The result over `steps`: that of the `fresh` parts, which are sorted and disjoint, and elsewhere the old one.
///
/// Annotations do not say which step caused them, so those of the whole are known only if a part that is used in full
/// has those of all others. Returns `None` if none has, or if the result does not fit into `charge`.
pub(super) fn join(steps: Steps, old: &Part, fresh: &[Part], charge: &MemoryCharge) -> Option<Part> {
    let mut pieces = Vec::new();
    let mut next = 0;
    for part in fresh {
        let span = shared_steps(steps, part.block.steps);
        pieces.extend([(old, next..span.start), (part, span.clone())]);
        next = span.end;
    }
    pieces.push((old, next..steps.count));
    pieces.retain(|(_, span)| !span.is_empty());
    let parts = || fresh.iter().chain([old]);
    let mut whole = pieces.iter().filter(|(part, span)| span.len() == part.block.steps.count);
    let (warnings, infos) = match whole.find(|(part, _)| parts().all(|other| part.has_notes_of(other))) {
        Some((part, _)) => (part.warnings.clone(), part.infos.clone()),
        None if parts().all(|part| part.warnings.is_empty() && part.infos.is_empty()) => Default::default(),
        None => return None,
    };
    let mut labels: Vec<&Labels> = parts().flat_map(|part| &part.block.labels).collect();
    labels.sort();
    labels.dedup();
    let columns = 1 + usize::from(parts().any(|part| part.block.histograms.is_some()));
    charge.grow(labels.len() * (ROW_BYTES + 8 * (columns * steps.count + steps.words()))).ok()?;
    let mut block = StepBlock::with_capacity(steps, labels.len());
    labels.into_iter().for_each(|labels| block.push_empty(labels.clone(), false));
    pieces.into_iter().for_each(|(part, span)| copy(&part.block, span, &mut block));
    block.drop_empty_rows();
    Some(Part { block, warnings, infos })
}

/// Fills some steps of `to`, which has a row for each series of `from`.
fn copy(from: &StepBlock, span: Range<usize>, to: &mut StepBlock) {
    let first = ((to.steps.at(span.start) - from.steps.start_ms) / from.steps.step_ms) as usize;
    let mut target = 0;
    for (i, labels) in from.labels.iter().enumerate() {
        while to.labels[target] != *labels {
            target += 1;
        }
        let row = from.row(i);
        for (step, source) in span.clone().zip(first..) {
            if let Some(cell) = row.get(source) {
                to.set(target, step, cell);
            }
        }
    }
}
