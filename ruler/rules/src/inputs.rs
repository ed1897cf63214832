//! Which metrics a rule reads.

use sextant_model::{METRIC_NAME, Matcher};
use sextant_promql::{extract_selectors, parse_expr};
use sextant_proto::QueryLanguage;

/// The metrics that an expression may read: for each selector, its matchers on the name.
#[derive(Clone, Debug)]
pub struct Inputs(Vec<Vec<Matcher>>);

impl Inputs {
    pub fn of(expr: &str, language: QueryLanguage) -> Self {
        let names =
            |selector: &[Matcher]| selector.iter().filter(|m| m.name == METRIC_NAME).cloned().collect();
        match language {
            QueryLanguage::PromQl => parse_expr(expr).map_or_else(
                |_| Self::all(),
                |expr| Self(extract_selectors(&expr).into_iter().map(names).collect()),
            ),
            QueryLanguage::LogQl | QueryLanguage::TraceQl => Self(Vec::new()),
            _ => Self::all(),
        }
    }

    pub(crate) fn all() -> Self {
        Self(vec![Vec::new()])
    }

    pub fn includes(&self, metric: &str) -> bool {
        self.0.iter().any(|selector| selector.iter().all(|matcher| matcher.matches(metric)))
    }
}
