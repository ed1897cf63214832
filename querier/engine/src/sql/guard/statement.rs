//! Measures a parsed statement as it will be after expansion, and finds what it reads.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    ops::ControlFlow,
};

use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, DataType, Expr, GroupByExpr, Ident, ObjectName, OrderByKind, Query, Select, SelectItem,
    SetExpr, SetQuantifier, Statement, TableFactor, Value, ValueWithSpan, Visit, Visitor, WindowType,
};
use sextant_querier_sql::walk::{visit, visit_expressions};

use crate::session::{
    DEPTH_MAX, NODES_MAX, TEXT_BYTES_PER_NODE, TYPE_SIZE_MAX, TYPE_TEXT_MAX, TooComplex, at_most, json,
};

/// `SELECT`s, `VALUES` lists and table references, after CTEs are expanded. Each may be a level of the plan.
const RELATIONS_MAX: usize = 600;
const JOINED_MAX: usize = 64;
/// As in PostgreSQL.
const COLUMNS_MAX: usize = 1664;
const CUBE_MAX: usize = 12;

/// The expanded size of a part of a statement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    pub nodes: usize,
    pub relations: usize,
    pub calls: usize,
}

impl Size {
    fn add(&mut self, other: Size, times: usize) {
        self.nodes += other.nodes * times;
        self.relations += other.relations * times;
        self.calls += other.calls * times;
    }
}

/// The state of a statement's parameters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Parameters {
    /// It has none.
    #[default]
    None,
    /// It is planned only to describe it.
    Unbound,
    Bound,
}

/// What is known about a statement before it is planned.
#[derive(Clone, Debug, Default)]
pub struct Shape {
    pub size: Size,
    /// The longest select list.
    pub columns: usize,
    /// The most tables that one `SELECT` joins.
    pub joined: usize,
    /// A clause that DataFusion would silently ignore.
    pub unsupported: Option<&'static str>,
    /// Whether a select list has a `*`.
    pub has_wildcard: bool,
    /// Set by a protocol that has parameters.
    pub parameters: Parameters,
    /// The column names without a table in nested queries, in lower case.
    pub(in crate::sql) inner_names: BTreeSet<String>,
    /// Whether a name that the tables lack can mean an alias, or a column of an enclosing query.
    pub(in crate::sql) has_other_scope: bool,
    /// Whether a set operation has `BY NAME`, which pads a column that one side lacks.
    pub(in crate::sql) has_padded_columns: bool,
    /// The names that may mean a column of a table.
    column_names: BTreeSet<String>,
    tables: BTreeSet<String>,
    reads_catalog: bool,
}

impl Shape {
    /// Measures a statement or an expression.
    pub fn of(tree: &impl Visit) -> Result<Self, TooComplex> {
        let mut measure = Measure { open: vec![Vec::new()], ..Measure::default() };
        let _ = visit(tree, &mut measure);
        if let Some(error) = measure.error {
            return Err(error);
        }
        measure.shape.size = measure.close(Size::default(), |_, _| 1)?;
        Ok(measure.shape)
    }

    /// Whether the statement needs the columns of a table or table function.
    pub fn reads(&self, table: &str) -> bool {
        self.reads_catalog || self.tables.contains(table)
    }

    /// Whether the statement may read rows of one of the tables or table functions.
    pub fn names_any(&self, tables: &[&str]) -> bool {
        tables.iter().any(|table| self.tables.contains(*table))
    }

    /// If the statement reads only this table, and depends only on the columns that it names: those names.
    pub(in crate::sql) fn columns_of(&self, table: &str) -> Option<&BTreeSet<String>> {
        let is_alone = self.joined == 1 && self.tables.iter().eq([table]);
        (is_alone && !self.has_wildcard && !self.reads_catalog).then_some(&self.column_names)
    }

    /// Whether the statement may list tables or their columns.
    pub fn reads_catalog(&self) -> bool {
        self.reads_catalog
    }
}

#[derive(Default)]
struct Measure {
    shape: Shape,
    /// For each open node, the sizes of its children so far.
    open: Vec<Vec<Size>>,
    queries: Vec<Scope>,
    /// The weighted depth of each open node.
    depths: Vec<usize>,
    /// Kept here because the visitor's stack frames grow with the size of its result.
    error: Option<TooComplex>,
}

/// The names that a query defines. Definitions are recognized by address when the visitor leaves them.
#[derive(Default)]
struct Scope {
    pending_ctes: HashMap<*const Query, String>,
    ctes: HashMap<String, Size>,
    pending_items: HashMap<*const Expr, Vec<String>>,
    /// The keys of `ORDER BY`, where an alias precedes a column of its name.
    sort_keys: HashSet<*const Expr>,
    /// Select items by alias and by position.
    items: HashMap<String, Size>,
    /// The length of `open` at the query's clauses.
    level: usize,
    window_uses: usize,
}

type Flow = ControlFlow<()>;

fn literal_nodes(value: &ValueWithSpan) -> usize {
    value.value.clone().into_string().map_or(0, |text| text.len() / TEXT_BYTES_PER_NODE)
}

fn last_part(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map_or_else(String::new, |i| i.value.to_lowercase())
}

/// Names are compared without case, so of two that collide the larger counts.
fn define(names: &mut HashMap<String, Size>, name: String, size: Size) {
    let known = names.entry(name).or_default();
    known.nodes = known.nodes.max(size.nodes);
    known.relations = known.relations.max(size.relations);
    known.calls = known.calls.max(size.calls);
}

impl Measure {
    fn push(&mut self, size: Size) {
        if let Some(siblings) = self.open.last_mut() {
            siblings.push(size);
        }
    }

    fn check(&mut self, step: impl FnOnce(&mut Self) -> Result<(), TooComplex>) -> Flow {
        self.error = step(self).err();
        if self.error.is_some() { Flow::Break(()) } else { Flow::Continue(()) }
    }

    /// Opens a node that takes as much stack as `levels` binary operators.
    fn enter(&mut self, levels: usize) -> Result<(), TooComplex> {
        let depth = self.depths.last().unwrap_or(&0) + levels;
        self.depths.push(depth);
        self.open.push(Vec::new());
        at_most(
            depth,
            DEPTH_MAX,
            "levels (a binary operator is 1, a set operation 3, any other expression 4)",
        )
    }

    /// Ends a node; `copies(i, n)` says how often planning copies child `i` of `n`.
    fn close(&mut self, mut size: Size, copies: impl Fn(usize, usize) -> usize) -> Result<Size, TooComplex> {
        self.depths.pop();
        let children = self.open.pop().unwrap_or_default();
        for (i, child) in children.iter().enumerate() {
            size.add(*child, copies(i, children.len()));
        }
        at_most(size.relations, RELATIONS_MAX, "SELECTs and table references, counting each use of a CTE")?;
        at_most(size.nodes, NODES_MAX, "plan nodes")?;
        self.push(size);
        Ok(size)
    }

    fn reject(&mut self, clauses: &[(bool, &'static str)]) {
        let found = clauses.iter().find(|(present, _)| *present).map(|(_, name)| *name);
        self.shape.unsupported = self.shape.unsupported.or(found);
    }

    fn note_columns(&mut self, columns: usize) -> Result<(), TooComplex> {
        self.shape.columns = self.shape.columns.max(columns);
        at_most(columns, COLUMNS_MAX, "columns")
    }

    fn enter_query(&mut self, query: &Query) -> Result<(), TooComplex> {
        self.reject(&[
            (!query.locks.is_empty(), "FOR UPDATE or FOR SHARE"),
            (query.for_clause.is_some(), "FOR JSON, XML or BROWSE"),
            (query.settings.is_some(), "SETTINGS"),
            (query.format_clause.is_some(), "FORMAT"),
        ]);
        // Set operations have no visitor callback, so they are counted before the visitor descends into them.
        let (mut relations, mut open) = (query.pipe_operators.len(), vec![&*query.body]);
        while let Some(body) = open.pop() {
            match body {
                SetExpr::SetOperation { left, right, set_quantifier, .. } => {
                    self.shape.has_padded_columns |= matches!(
                        set_quantifier,
                        SetQuantifier::ByName | SetQuantifier::AllByName | SetQuantifier::DistinctByName
                    );
                    open.extend([&**left, &**right]);
                }
                SetExpr::Values(values) => {
                    relations += 1;
                    self.note_columns(values.rows.first().map_or(0, |row| row.len()))?;
                }
                _ => relations += 1,
            }
        }
        self.enter(3 * relations)?;
        self.push(Size { relations, ..Size::default() });
        let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        let pending_ctes =
            ctes.map(|cte| (&raw const *cte.query, cte.alias.name.value.to_lowercase())).collect();
        let sort_keys = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(OrderByKind::Expressions(keys)) => keys.iter().map(|key| &raw const key.expr).collect(),
            _ => HashSet::new(),
        };
        self.queries.push(Scope { pending_ctes, sort_keys, level: self.open.len(), ..Scope::default() });
        Ok(())
    }

    fn leave_query(&mut self, query: &Query) -> Result<(), TooComplex> {
        self.queries.pop();
        let size = self.close(Size::default(), |_, _| 1)?;
        if let Some(outer) = self.queries.last_mut()
            && let Some(name) = outer.pending_ctes.remove(&(&raw const *query))
        {
            define(&mut outer.ctes, name, size);
            // It counts where it is used. The definition is planned once, sharing the CTEs that it reads.
            self.open.last_mut().and_then(Vec::pop);
            self.push(Size { nodes: size.nodes / 8, ..Size::default() });
        }
        Ok(())
    }

    fn enter_select(&mut self, select: &Select) -> Result<(), TooComplex> {
        let (GroupByExpr::All(modifiers) | GroupByExpr::Expressions(_, modifiers)) = &select.group_by;
        self.reject(&[
            (select.prewhere.is_some(), "PREWHERE"),
            (!select.connect_by.is_empty(), "CONNECT BY"),
            (select.exclude.is_some(), "EXCLUDE after the select list"),
            (!modifiers.is_empty(), "a modifier after GROUP BY"),
        ]);
        self.note_columns(select.projection.len())?;
        self.shape.has_other_scope |= select.having.is_some() || select.qualify.is_some();
        let joined = select.from.iter().map(|table| 1 + table.joins.len()).sum();
        self.shape.joined = self.shape.joined.max(joined);
        at_most(joined, JOINED_MAX, "tables in a join")?;
        let Some(scope) = self.queries.last_mut() else { return Ok(()) };
        let (mut wildcards, mut nodes) = (0, 0);
        scope.items.clear();
        for (i, item) in select.projection.iter().enumerate() {
            let position = (i + 1).to_string();
            match item {
                SelectItem::UnnamedExpr(expr) => drop(scope.pending_items.insert(expr, vec![position])),
                SelectItem::ExprWithAlias { expr, alias } => {
                    nodes += alias.value.len() / TEXT_BYTES_PER_NODE;
                    scope.pending_items.insert(expr, vec![position, alias.value.to_lowercase()]);
                }
                _ => wildcards += 1,
            }
        }
        self.push(Size { nodes, ..Size::default() });
        self.shape.has_wildcard |= wildcards > 0 || select.projection.is_empty();
        at_most(wildcards, joined + 1, "wildcards for these tables")
    }

    /// The select item that `expr` names in `GROUP BY`, `HAVING` or `ORDER BY`.
    fn named_item(&self, expr: &Expr) -> Option<Size> {
        let scope = self.queries.last().filter(|scope| scope.pending_items.is_empty())?;
        match expr {
            Expr::Identifier(name) => scope.items.get(&name.value.to_lowercase()).copied(),
            Expr::Value(ValueWithSpan { value: Value::Number(n, _), .. })
                if self.open.len() == scope.level + 1 =>
            {
                scope.items.get(n.trim_start_matches('0')).copied()
            }
            _ => None,
        }
    }

    fn note_column_names(&mut self, expr: &Expr) {
        let is_sort_key = |scope: &Scope| scope.sort_keys.contains(&(&raw const *expr));
        let names = match expr {
            Expr::Identifier(_)
                if self.queries.last().is_some_and(is_sort_key) && self.named_item(expr).is_some() =>
            {
                return;
            }
            Expr::Identifier(name) => std::slice::from_ref(name),
            Expr::CompoundIdentifier(names) => &names[..],
            _ => return,
        };
        let normalized = |name: &Ident| {
            if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
        };
        self.shape.column_names.extend(names.iter().map(normalized));
    }

    fn leave_expr(&mut self, expr: &Expr) -> Result<(), TooComplex> {
        self.note_column_names(expr);
        let mut own = self.named_item(expr).unwrap_or(Size { nodes: 1, ..Size::default() });
        match expr {
            Expr::Function(function) => {
                own.calls += 1;
                let names_window = match &function.over {
                    Some(WindowType::WindowSpec(spec)) => spec.window_name.is_some(),
                    over => over.is_some(),
                };
                if let Some(scope) = self.queries.last_mut() {
                    scope.window_uses += usize::from(names_window);
                }
            }
            Expr::Identifier(name) if self.queries.len() > 1 => {
                self.shape.inner_names.insert(name.value.to_lowercase());
            }
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => {
                self.shape.has_other_scope = true
            }
            Expr::Cube(sets) => at_most(sets.len(), CUBE_MAX, "elements in a CUBE")?,
            Expr::Cast { data_type, .. } => check_type(data_type)?,
            Expr::TypedString(typed) => check_type(&typed.data_type)?,
            _ => {}
        }
        let size = self.close(own, |i, n| copies(expr, i, n))?;
        if let Some(scope) = self.queries.last_mut() {
            for name in scope.pending_items.remove(&(&raw const *expr)).unwrap_or_default() {
                define(&mut scope.items, name, size);
            }
        }
        Ok(())
    }

    fn read(&mut self, name: &ObjectName) {
        let table = last_part(name);
        let ctes = self.queries.iter().filter_map(|scope| scope.ctes.get(&table));
        let cte = ctes.max_by_key(|size| size.nodes + size.relations).copied();
        self.push(cte.unwrap_or_default());
        let full = name.to_string().to_lowercase();
        self.shape.reads_catalog |= full.contains("information_schema") || full.contains("pg_");
        self.shape.tables.insert(table);
    }
}

/// How often DataFusion copies operand `i` of `n` when it rewrites `expr`. Nested, such copies multiply.
fn copies(expr: &Expr, i: usize, n: usize) -> usize {
    use BinaryOperator as Op;
    match expr {
        Expr::Cube(sets) => 1 << sets.len(),
        Expr::Rollup(sets) => sets.len(),
        Expr::AnyOp { compare_op: Op::Eq, left, right, .. }
            if i > 0
                && (matches!(**right, Expr::Subquery(_))
                    || sextant_querier_sql::syntax::becomes_list(left, right)) =>
        {
            1
        }
        Expr::Between { .. } if i > 0 => 1,
        Expr::AnyOp { .. } | Expr::AllOp { .. } => 6,
        Expr::Between { .. } | Expr::Floor { .. } | Expr::Extract { .. } => 2,
        Expr::BinaryOp {
            op: Op::PGRegexMatch | Op::PGRegexIMatch | Op::PGRegexNotMatch | Op::PGRegexNotIMatch,
            ..
        } if i == 0 => 4,
        Expr::Case { operand: None, conditions, .. } if i.is_multiple_of(2) && i + 1 < n => {
            // With constant boolean results, each condition is repeated in all later branches.
            let may_be_boolean = |result: &Expr| match result {
                Expr::Value(value) => matches!(value.value, Value::Boolean(_) | Value::Null),
                other => !matches!(other, Expr::Identifier(_) | Expr::CompoundIdentifier(_)),
            };
            if conditions.iter().all(|when| may_be_boolean(&when.result)) { (n - i) / 2 + 1 } else { 3 }
        }
        Expr::Function(function) => match last_part(&function.name).as_str() {
            "coalesce" | "nvl" | "ifnull" if i + 1 < n => 2,
            "regexp_replace" if i == 1 => 2,
            "regexp_like" if i == 0 => 4,
            "date_part" | "datepart" | "max_by" | "min_by" | "arg_max" | "arg_min" => 2,
            _ => 1,
        },
        _ => 1,
    }
}

/// Even a NULL of `int[n]` allocates `n` elements.
fn check_type(data_type: &DataType) -> Result<(), TooComplex> {
    let text = data_type.to_string();
    at_most(text.len(), TYPE_TEXT_MAX, "bytes in a type")?;
    let lengths = text.split(['[', ']']).filter_map(|part| part.parse::<usize>().ok());
    at_most(lengths.fold(1, |all, n| all.saturating_mul(n.max(1))), TYPE_SIZE_MAX, "elements in a type")
}

impl Visitor for Measure {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> Flow {
        self.shape.reads_catalog |= !matches!(statement, Statement::Query(_) | Statement::Explain { .. });
        if let Statement::ExplainTable { table_name, .. } = statement {
            self.shape.tables.insert(last_part(table_name));
        }
        Flow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &Query) -> Flow {
        self.check(|this| this.enter_query(query))
    }

    fn post_visit_query(&mut self, query: &Query) -> Flow {
        self.check(|this| this.leave_query(query))
    }

    fn pre_visit_select(&mut self, select: &Select) -> Flow {
        self.check(|this| this.enter_select(select))
    }

    fn post_visit_select(&mut self, select: &Select) -> Flow {
        // Each use of a named window copies its definition.
        let uses = self.queries.last().map_or(0, |scope| scope.window_uses) + select.named_window.len();
        let mut nodes = 0;
        let _ = visit_expressions(&select.named_window, |expr| {
            nodes += 1 + if let Expr::Value(value) = expr { literal_nodes(value) } else { 0 };
            Flow::Continue(())
        });
        self.push(Size { nodes: uses * nodes, ..Size::default() });
        Flow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> Flow {
        match factor {
            TableFactor::Table { name, with_hints, with_ordinality, partitions, sample, version, .. } => {
                self.reject(&[
                    (sample.is_some(), "TABLESAMPLE"),
                    (*with_ordinality, "WITH ORDINALITY"),
                    (!partitions.is_empty(), "PARTITION"),
                    (!with_hints.is_empty() || version.is_some(), "a table hint or version"),
                ]);
                self.read(name);
            }
            TableFactor::Function { name, .. } => self.read(name),
            TableFactor::Derived { sample, lateral, .. } => {
                self.shape.has_other_scope |= lateral;
                self.reject(&[(sample.is_some(), "TABLESAMPLE")]);
            }
            TableFactor::NestedJoin { table_with_joins, .. } => {
                self.shape.joined += table_with_joins.joins.len();
                self.check(|this| at_most(this.shape.joined, JOINED_MAX, "tables in a join"))?;
            }
            _ => {}
        }
        self.push(Size { nodes: 1, relations: 1, calls: 0 });
        Flow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> Flow {
        let levels = match expr {
            // Each access becomes a function call around the previous one.
            Expr::CompoundFieldAccess { access_chain, .. } => 4 * access_chain.len(),
            Expr::BinaryOp { op, .. } if json::is_operator(op) => 4,
            // DataFusion plans these without recursion.
            Expr::BinaryOp { .. } => 1,
            _ => 4,
        };
        self.check(|this| this.enter(levels))
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> Flow {
        self.check(|this| this.leave_expr(expr))
    }

    fn pre_visit_value(&mut self, value: &ValueWithSpan) -> Flow {
        if let Value::Placeholder(name) = &value.value {
            let number = name.trim_start_matches('$').parse().unwrap_or(0);
            return self.check(|_| at_most(number, u16::MAX.into(), "parameters"));
        }
        self.push(Size { nodes: literal_nodes(value), ..Size::default() });
        Flow::Continue(())
    }
}
