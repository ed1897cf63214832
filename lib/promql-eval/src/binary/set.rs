//! `and`, `or` and `unless`.

use sextant_promql::{BinaryExpr, BinaryOp, VectorMatching};

use super::matching::Signatures;
use crate::{bits, block::StepBlock, context::EvalContext, error::EvalError, names};

/// A set operator between two vectors.
#[derive(Clone, Debug)]
pub struct SetOperation {
    /// The operator.
    pub op: BinaryOp,
    /// How series are matched.
    pub matching: VectorMatching,
}

impl SetOperation {
    pub(crate) fn new(b: &BinaryExpr) -> Self {
        Self { op: b.op, matching: b.matching.clone().unwrap_or_default() }
    }

    /// Applies the operator to the presence bits of both sides.
    pub fn apply(
        &self,
        mut lhs: StepBlock,
        mut rhs: StepBlock,
        ctx: &EvalContext,
    ) -> Result<StepBlock, EvalError> {
        if self.op == BinaryOp::Or {
            self.filter(&mut rhs, &lhs, ctx)?;
            lhs.append(rhs);
            // A series may come from the left at one step and from the right at another.
            return if lhs.steps.count > 1 { names::merge_same_labels(lhs, ctx) } else { Ok(lhs) };
        }
        self.filter(&mut lhs, &rhs, ctx)?;
        Ok(lhs)
    }

    /// Keeps the samples that have a match in `other` for `and`, and otherwise those that have none.
    fn filter(&self, block: &mut StepBlock, other: &StepBlock, ctx: &EvalContext) -> Result<(), EvalError> {
        let needs_match = self.op == BinaryOp::And;
        // One side is often empty, such as a fallback for another exporter's metric. Then no labels need to be compared.
        if !block.labels.is_empty() && (needs_match || !other.labels.is_empty()) {
            let signatures = Signatures::new(&self.matching, &block.labels, &other.labels, ctx)?;
            ctx.cancel.check()?;
            let pace = ctx.cancel.pace();
            let matches = present_by_signature(other, &signatures.rhs, signatures.count);
            let w = block.steps.words();
            let mut keep = block.present.clone();
            for (i, &s) in signatures.lhs.iter().enumerate() {
                pace.spend(w)?;
                let row = &mut keep[i * w..(i + 1) * w];
                for (k, m) in row.iter_mut().zip(&matches[s * w..(s + 1) * w]) {
                    *k &= if needs_match { *m } else { !m };
                }
            }
            block.keep_only(&keep);
        }
        block.drop_empty_rows();
        Ok(())
    }
}

fn present_by_signature(block: &StepBlock, of: &[usize], count: usize) -> Vec<u64> {
    let w = block.steps.words();
    let mut present = vec![0; count * w];
    for (i, &s) in of.iter().enumerate() {
        bits::or_into(&mut present[s * w..(s + 1) * w], block.present_row(i));
    }
    present
}
