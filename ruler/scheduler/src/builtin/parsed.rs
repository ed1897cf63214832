//! Parses each built-in rule once for all tenants.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use sextant_model::{METRIC_NAME, MatchOp};
use sextant_promql::{Expr, parse_expr};
use sextant_promql_eval::{EvalParams, plan};
use sextant_rules::{GroupEvaluator, RuleGroup};

/// Evaluators and expressions that no group uses are dropped before their cache grows.
#[derive(Default)]
pub(crate) struct Parsed {
    /// An evaluator that never runs, for each shared group.
    evaluators: Mutex<Vec<GroupEvaluator>>,
    expressions: Mutex<HashMap<Arc<str>, Arc<Expression>>>,
}

/// What follows from the text of a query.
pub(super) struct Expression {
    pub text: Arc<str>,
    /// `None` if the text is invalid.
    pub tree: Option<Expr>,
    /// `None` if it reads metrics by a pattern, or at a fixed or future time.
    pub reads: Option<Reads>,
}

/// The samples that an expression may read.
pub(super) struct Reads {
    pub metrics: Vec<String>,
    /// How long before the time of the query they begin, in milliseconds.
    pub age_max: i64,
}

impl Parsed {
    /// A new evaluator of a group that tenants share.
    pub fn evaluator(&self, group: &Arc<RuleGroup>) -> GroupEvaluator {
        let mut all = self.evaluators.lock();
        if let Some(known) = all.iter().find(|known| Arc::ptr_eq(known.group(), group)) {
            return known.fresh();
        }
        all.retain(|known| Arc::strong_count(known.group()) > 1);
        let evaluator = GroupEvaluator::new(group.clone());
        all.push(evaluator.fresh());
        evaluator
    }

    /// `lookback` is the querier's, and must be the same in all calls.
    pub(super) fn expression(&self, text: &str, lookback: i64) -> Arc<Expression> {
        let mut all = self.expressions.lock();
        if let Some(known) = all.get(text) {
            return known.clone();
        }
        if all.len() == all.capacity() {
            all.retain(|_, known| Arc::strong_count(known) > 1);
        }
        let tree = parse_expr(text).ok();
        let reads = tree.as_ref().filter(|_| !text.contains('@')).and_then(|tree| Reads::of(tree, lookback));
        let new = Arc::new(Expression { text: text.into(), tree, reads });
        all.insert(new.text.clone(), new.clone());
        new
    }
}

impl Reads {
    fn of(tree: &Expr, lookback: i64) -> Option<Self> {
        let params = EvalParams { lookback_ms: lookback, ..EvalParams::instant(0) };
        let mut reads = Self { metrics: Vec::new(), age_max: 0 };
        for selector in plan(tree, &params).ok()?.selector_ranges {
            let name =
                selector.matchers.iter().find(|one| one.name == METRIC_NAME && one.op == MatchOp::Equal);
            reads.metrics.push(name.filter(|_| selector.end_ms <= 0)?.value.clone());
            reads.age_max = reads.age_max.max(-selector.start_ms);
        }
        Some(reads).filter(|reads| !reads.metrics.is_empty())
    }
}
