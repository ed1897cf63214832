//! EXPLAIN for LogQL.

use datafusion::physical_plan::{ExecutionPlan, display::DisplayableExecutionPlan};
use datafusion_distributed::{DistributedMetricsFormat, display_plan_ascii, explain_analyze};
use sextant_logql_engine::LogView;
use sextant_promql_eval::CancelFlag;

use super::{LogQuery, lines::LinePlan, samples::SamplePlan};
use crate::{
    engine::{Engine, Share},
    error::QueryError,
};

/// The plan of a query as text. With `run`, it is executed too.
pub(crate) async fn explain_view(
    engine: &Engine,
    view: &LogView,
    query: &LogQuery,
    cancel: CancelFlag,
    run: bool,
) -> Result<String, QueryError> {
    let (root, is_shared) = match query {
        LogQuery::Lines(expr, options) => {
            let plan = LinePlan::new(engine, view, expr, options, Share::WithOthers).await?;
            if run {
                plan.run().await?;
            }
            (plan.root, plan.is_shared)
        }
        LogQuery::Samples(expr, options) => {
            let plan = SamplePlan::new(engine, view, (expr, options), cancel, Share::WithOthers).await?;
            if run {
                plan.run().await?;
            }
            (plan.root, plan.is_shared)
        }
    };
    Ok(match (is_shared, run) {
        (false, _) => text(&*root, run),
        (true, false) => display_plan_ascii(&*root, false),
        (true, true) => explain_analyze(root, DistributedMetricsFormat::PerTask).await?,
    })
}

fn text(plan: &dyn ExecutionPlan, has_run: bool) -> String {
    let shown = if has_run { DisplayableExecutionPlan::with_metrics } else { DisplayableExecutionPlan::new };
    shown(plan).indent(true).to_string()
}
