//! Computes complete results from scans, using a single partition.

use sextant_logql::{LogExpr, SampleExpr};
use sextant_logql_engine::{FoundLines, LinePages, LinesOptions, LogError, LogView, SampleScan};
use sextant_logql_eval::{EvalOptions, plan};
use sextant_promql_eval::{EvalContext, QueryResult};

pub trait Answers {
    async fn lines(&self, expr: &LogExpr, options: &LinesOptions) -> Result<FoundLines, LogError>;

    async fn samples(
        &self,
        expr: &SampleExpr,
        at: &EvalOptions,
        of: &EvalContext,
    ) -> Result<QueryResult, LogError>;
}

impl Answers for LogView {
    async fn lines(&self, expr: &LogExpr, options: &LinesOptions) -> Result<FoundLines, LogError> {
        let mut pages = LinePages::new(*options);
        while let Some(options) = pages.wanted() {
            pages.add(self.scan_lines(expr, &options).await?.search().await?);
        }
        Ok(pages.finish())
    }

    async fn samples(
        &self,
        expr: &SampleExpr,
        options: &EvalOptions,
        context: &EvalContext,
    ) -> Result<QueryResult, LogError> {
        let (plan, mut results) = (plan(expr, options)?, Vec::new());
        let scans =
            plan.leaves().iter().map(|leaf| self.scan_samples(leaf)).collect::<Result<Vec<_>, _>>()?;
        let _held = SampleScan::read_ahead(&Vec::from_iter(&scans)).await?;
        for scan in scans {
            results.push(scan.add_up().await?.finish()?);
        }
        Ok(plan.finish(results, context)?)
    }
}
