//! The time ranges whose labels a statement needs as columns.

use std::collections::{BTreeSet, HashMap};

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    datasource::source_as_provider,
    logical_expr::{
        Expr, LogicalPlan, TableScan,
        utils::{find_out_reference_exprs, split_conjunction},
    },
};

use super::{LOGS, METRICS, TABLES};
use crate::{
    sql::{
        SqlPlan,
        function::PromqlTable,
        guard::statement::{Parameters, Shape},
        logql::LogqlTable,
        logs::LogsTable,
        tables::SeriesTable,
    },
    table::equal_to,
};

/// Inclusive, in milliseconds for metrics and in nanoseconds for logs.
pub(super) type Range = (i64, i64);
/// By signal.
type Ranges = [Vec<Range>; 2];

const ALL_TIME: Range = (i64::MIN, i64::MAX);

/// All time, for the signals that a statement names.
pub(super) fn everything(shape: &Shape) -> Ranges {
    TABLES.map(|tables| Vec::from_iter(shape.names_any(tables).then_some(ALL_TIME)))
}

pub(super) fn of(draft: &SqlPlan, shape: &Shape) -> Result<Ranges> {
    if draft.outer_names.iter().any(|name| shape.inner_names.contains(name)) {
        return Ok(everything(shape));
    }
    let mut unfiltered = scanned(&draft.plan)?;
    match (&draft.plan, shape.parameters) {
        (LogicalPlan::DescribeTable(_), _) => return Ok(everything(shape)),
        // The columns of a prepared statement must not depend on its parameters.
        (_, Parameters::Unbound | Parameters::Bound) if shape.has_wildcard && !shape.reads_catalog() => {
            return Ok(everything(shape));
        }
        (_, Parameters::Unbound) if !shape.has_wildcard => return Ok(Ranges::default()),
        // A label that the draft lacks would be NULL, and a condition on it could narrow the range.
        _ if shape.has_wildcard && shape.has_padded_columns => return Ok(unfiltered),
        _ if unfiltered.iter().all(Vec::is_empty) => return Ok(unfiltered),
        _ => {}
    }
    let mut ranges = scanned(&crate::sql::state_of(&draft.context).optimize(&draft.plan)?)?;
    for signal in [METRICS, LOGS] {
        // A scan may be gone only because the draft lacks a label. Clients also ask for a table's columns with `LIMIT 0`.
        if ranges[signal].len() < unfiltered[signal].len() && shape.names_any(TABLES[signal]) {
            ranges[signal] = std::mem::take(&mut unfiltered[signal]);
        }
        ranges[signal].sort_unstable();
        ranges[signal].dedup();
    }
    Ok(ranges)
}

/// The columns that subqueries read from enclosing queries, and that a label of their own tables would hide. In lower case.
pub(in crate::sql) fn outer_names(plan: &LogicalPlan) -> Result<Vec<String>> {
    let mut found = Vec::new();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Subquery(inner) = node {
            found.extend(outer_names_of_subquery(&inner.subquery)?);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn outer_names_of_subquery(subquery: &LogicalPlan) -> Result<Vec<String>> {
    let (mut names, mut labelled) = (BTreeSet::new(), Vec::new());
    subquery.apply_with_subqueries(|node| {
        if matches!(node, LogicalPlan::TableScan(_)) && scanned(node)? != Ranges::default() {
            labelled.push(node.schema().clone());
        }
        node.apply_expressions(|root| {
            for expr in find_out_reference_exprs(root) {
                if let Expr::OuterReferenceColumn(_, column) = expr {
                    names.insert(column.name);
                }
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    names.retain(|name| labelled.iter().any(|table| !table.has_column_with_unqualified_name(name)));
    Ok(names.iter().map(|name| name.to_lowercase()).collect())
}

fn scanned(plan: &LogicalPlan) -> Result<Ranges> {
    let mut ranges = Ranges::default();
    // The values of `table_name` that a filter allows for its input.
    let mut listed = HashMap::<*const LogicalPlan, Vec<String>>::new();
    plan.apply_with_subqueries(|node| {
        match node {
            LogicalPlan::Filter(filter) => {
                let is_name =
                    |expr: &Expr| expr.try_as_col().is_some_and(|column| column.name == "table_name");
                let conditions = split_conjunction(&filter.predicate);
                if let Some(names) = conditions.into_iter().find_map(|part| equal_to(part, &is_name)) {
                    listed.insert(&raw const *filter.input, names.into_iter().map(str::to_owned).collect());
                }
            }
            LogicalPlan::TableScan(scan) if lists_columns(scan) => {
                let names = listed.get(&std::ptr::from_ref(node));
                for (ranges, tables) in ranges.iter_mut().zip(TABLES) {
                    if names.is_none_or(|names| names.iter().any(|name| tables.contains(&name.as_str()))) {
                        ranges.push(ALL_TIME);
                    }
                }
            }
            LogicalPlan::TableScan(scan) => add_scan(&mut ranges, scan),
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(ranges)
}

/// Whether a scan reads the part of a catalog that depends on the columns of tables.
fn lists_columns(scan: &TableScan) -> bool {
    match scan.table_name.table() {
        "columns" | "pg_attribute" => true,
        "pg_class" => scan.projected_schema.has_column_with_unqualified_name("relnatts"),
        _ => false,
    }
}

fn add_scan(ranges: &mut Ranges, scan: &TableScan) {
    let Ok(provider) = source_as_provider(&scan.source) else { return };
    ranges[METRICS].extend(provider.downcast_ref::<SeriesTable>().map(|table| table.range(&scan.filters)));
    ranges[METRICS]
        .extend(provider.downcast_ref::<PromqlTable>().and_then(PromqlTable::ranges).into_iter().flatten());
    ranges[LOGS].extend(provider.downcast_ref::<LogsTable>().map(|table| table.range(&scan.filters)));
    ranges[LOGS].extend(provider.downcast_ref::<LogqlTable>().map(LogqlTable::ranges).into_iter().flatten());
}
