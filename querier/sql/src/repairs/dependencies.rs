//! Hides functional dependencies from DataFusion.
//!
//! It derives false ones after joins, `unnest` and casts, and then adds or drops keys of `GROUP BY`, `ORDER BY` and `DISTINCT`.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use datafusion::{
    common::{
        DFSchema, FunctionalDependencies, Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{
        LogicalPlan,
        planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning},
        sqlparser::ast::TableFactor,
    },
};

use super::{overflow::check_argument, unions::with_common_types};
use crate::{
    names::fold_function_name,
    rewrite::using::tables::{Schemas, place_of},
};

pub(super) fn forget(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    use LogicalPlan as P;
    if !has_dependencies(&plan) {
        return Ok(Transformed::no(plan));
    }
    let schema = match &mut plan {
        P::Aggregate(node) => &mut node.schema,
        P::EmptyRelation(node) => &mut node.schema,
        P::Join(node) => &mut node.schema,
        P::Projection(node) => &mut node.schema,
        P::SubqueryAlias(node) => &mut node.schema,
        P::Union(node) => &mut node.schema,
        P::Unnest(node) => &mut node.schema,
        P::Window(node) => &mut node.schema,
        _ => return Ok(Transformed::no(plan)),
    };
    *schema =
        Arc::new(DFSchema::clone(schema).with_functional_dependencies(FunctionalDependencies::empty())?);
    Ok(Transformed::yes(plan))
}

fn has_dependencies(plan: &LogicalPlan) -> bool {
    !plan.schema().functional_dependencies().is_empty()
}

/// Hides the dependencies of subqueries and CTEs while one statement is planned, and notes the columns of each relation.
#[derive(Debug, Default)]
pub(crate) struct Relations {
    /// The next call is for the relation that this planner has just passed on.
    is_delegating: AtomicBool,
    has_hidden: AtomicBool,
    shows_keys: AtomicBool,
    schemas: Mutex<Schemas>,
}

impl Relations {
    pub fn schemas(&self) -> Schemas {
        self.schemas.lock().map(|schemas| schemas.clone()).unwrap_or_default()
    }

    /// From now on, grouping by the keys of a grouped subquery allows its other columns. Returns whether that may help.
    pub fn reveal_keys(&self) -> bool {
        self.shows_keys.store(true, Relaxed);
        self.has_hidden.load(Relaxed)
    }
}

impl RelationPlanner for Relations {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        if self.is_delegating.fetch_not(Relaxed) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        fold_function_name(&mut relation);
        let place = place_of(&relation);
        let arguments = match &relation {
            TableFactor::Table { args: Some(call), .. } => call.args.clone(),
            _ => Vec::new(),
        };
        let mut plan = context.plan(relation)?;
        arguments.into_iter().try_for_each(|argument| check_argument(argument, context))?;
        if let (Some(place), Ok(mut schemas)) = (place, self.schemas.lock()) {
            schemas.insert(place, plan.schema().clone());
        }
        if has_dependencies(&plan) && !(self.shows_keys.load(Relaxed) && has_true_keys(&plan)) {
            self.has_hidden.store(true, Relaxed);
            plan = plan.transform_up(forget)?.data;
        }
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(with_common_types(plan)?, None))))
    }
}

fn has_true_keys(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(groups) => !has_dependencies(&groups.input),
        LogicalPlan::Unnest(_) => false,
        _ => matches!(plan.inputs()[..], [input] if has_true_keys(input)),
    }
}
