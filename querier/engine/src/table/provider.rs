//! One `TableProvider` for all tables, in SQL and in the plans of other languages.

use std::{collections::BTreeSet, fmt, sync::Arc};

use arrow_schema::SchemaRef;
use datafusion::{
    catalog::{Session, TableProvider},
    common::{self, DFSchema, Result},
    datasource::{ViewTable, provider_as_source},
    functions_window::expr_fn::row_number,
    logical_expr::{
        Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, TableProviderFilterPushDown, TableType,
        Union, lit,
    },
    physical_plan::ExecutionPlan,
};
use sextant_incidents::{CHECKPOINT, DIAGNOSED};
use sextant_tables::{Column, Selection, Table, alerts};

use super::{
    Data, Predicate, Scan, TableData, TableScanExec, Unit, predicate::schema_of, pushdown,
    task::split_large_blocks,
};
use crate::distribute::Sharing;

pub(crate) struct Provider {
    data: Arc<TableData>,
    columns: Vec<Column>,
    schema: SchemaRef,
    is_sql: bool,
    selection: Selection,
    /// `None` is all that overlap the selection.
    units: Option<Vec<Unit>>,
}

/// The columns of a table in SQL.
pub(crate) fn sql_columns(table: Table) -> Vec<Column> {
    (0..table.position).map(Column::Stored).collect()
}

/// A table for SQL. If it has a unique key, copies of a row that no merge has met yet are dropped here.
pub(crate) fn sql_table(data: Arc<TableData>) -> Result<Arc<dyn TableProvider>> {
    let table = data.table;
    let rows = |data| Provider::sql(data, Selection::default());
    if table.spec.unique_key.is_empty() {
        return Ok(rows(data));
    }
    let column = |name: &str| Expr::Column(common::Column::new_unqualified(name));
    // Merges compare rows with equal sort keys too. Only filters on the columns of the window reach the scan.
    let key = BTreeSet::from_iter(table.spec.unique_key.iter().chain(table.spec.sort_key).copied());
    // `DISTINCT ON` would keep an accumulator for each key and column, which takes kilobytes per row.
    let by_time = vec![column(table.spec.time).sort(true, false)];
    let copy = row_number()
        .partition_by(key.into_iter().map(column).collect())
        .order_by(by_time)
        .build()?
        .alias("$copy");
    let mut tenants = Vec::new();
    for data in data.by_tenant() {
        let mut scan = LogicalPlanBuilder::scan(table.name(), provider_as_source(rows(data)), None)?;
        if table == alerts::table() {
            // These rows are no changes of state. Only incidents read them.
            scan = scan.filter(column("state").in_list(vec![lit(CHECKPOINT), lit(DIAGNOSED)], true))?;
        }
        let distinct = scan
            .window([copy.clone()])?
            .filter(column("$copy").eq(lit(1u64)))?
            .project(table.spec.schema.fields().iter().map(|field| column(field.name())))?;
        tenants.push(Arc::new(distinct.build()?));
    }
    Ok(match &tenants[..] {
        [] => rows(data),
        [only] => Arc::new(ViewTable::new(LogicalPlan::clone(only), None)),
        _ => Arc::new(ViewTable::new(LogicalPlan::Union(Union::try_new(tenants)?), None)),
    })
}

impl Provider {
    /// The selected rows, with the columns that SQL shows.
    pub fn sql(data: Arc<TableData>, selection: Selection) -> Arc<Self> {
        let columns = sql_columns(data.table);
        let schema = schema_of(data.table, &columns, true);
        Arc::new(Self { data, columns, schema, is_sql: true, selection, units: None })
    }

    /// Some units of a table, with columns in their stored types.
    pub fn stored(
        data: Arc<TableData>,
        columns: Vec<Column>,
        selection: Selection,
        units: Vec<Unit>,
    ) -> Self {
        let schema = schema_of(data.table, &columns, false);
        Self { data, columns, schema, is_sql: false, selection, units: Some(units) }
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.data.table.fmt(f)
    }
}

impl TableProvider for Provider {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match filter.any_column_refs()
            && (!self.is_sql || pushdown::is_simple(self.data.table, filter, self.data.is_scoped()))
        {
            true => TableProviderFilterPushDown::Exact,
            false if pushdown::precondition(self.data.table, filter).is_some() => {
                TableProviderFilterPushDown::Inexact
            }
            false => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    crate::operator::forward_scan!(Provider);
}

impl Provider {
    async fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (table, mut selection, mut predicates) = (self.data.table, self.selection.clone(), Vec::new());
        for filter in filters {
            pushdown::narrow(table, &mut selection, filter);
            let weaker = pushdown::precondition(table, filter).filter(|_| self.is_sql);
            let (filter, mut columns) =
                pushdown::with_columns(table, weaker.unwrap_or_else(|| filter.clone()))?;
            // A later pass may have folded the filter to a constant.
            columns.extend(columns.is_empty().then_some(Column::Stored(table.time)));
            let schema = DFSchema::try_from(schema_of(table, &columns, self.is_sql))?;
            predicates.push(Predicate { expr: session.create_physical_expr(filter, &schema)?, columns });
        }
        let projected =
            projection.map(|indexes| indexes.iter().map(|&index| self.columns[index].clone()).collect());
        let mut scan = Scan {
            data: Data::Here(self.data.clone()),
            table,
            units: self.units.clone().map_or_else(|| self.data.units(&selection), Ok)?,
            columns: projected.unwrap_or_else(|| self.columns.clone()),
            is_sql: self.is_sql,
            selection,
            predicates,
            limit,
            partitions: session.config().target_partitions(),
        };
        if let Some(sharing) = Sharing::of(session.config()) {
            split_large_blocks(&sharing, &mut scan);
        }
        Ok(Arc::new(TableScanExec::new(scan)))
    }
}
