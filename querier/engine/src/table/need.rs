//! What a row must have to pass a scan's filters, in the terms that indexes and statistics know. A need may be weaker than its
//! filter, but never stronger.

pub(super) mod traceql;

use std::{ops::RangeInclusive, sync::Arc};

use arrow_schema::DataType;
use datafusion::{
    common::ScalarValue,
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr,
        expressions::{self, BinaryExpr, CastExpr, InListExpr, IsNotNullExpr, IsNullExpr, Literal},
    },
};
use parquet::arrow::arrow_reader::RowSelection;
use sextant_model::{Glob, Scope};
use sextant_storage_table::{SpanIndex, SpanPage, TableBlock, Term};
use sextant_tables::{Column, Table, attributes::Value, spans, sql_type, text_type};

use self::traceql::need_of_call;
use super::TableData;
use crate::error::QueryError;

/// Each word of a text costs a lookup in every block.
const WORDS_MAX: usize = 8;

pub(crate) enum Need {
    All(Vec<Need>),
    Any(Vec<Need>),
    /// A value of a stored text column.
    Text(usize, String),
    Term(Term),
    /// A page whose words are not indexed.
    UnknownWords,
    Duration(RangeInclusive<i64>),
    /// A number of an attribute.
    Number(Column, RangeInclusive<f64>),
    /// A null in the stored column of the cluster or the namespace.
    Null(usize),
    /// A pattern of the column `cluster`. Only shards use it.
    Cluster(String),
}

impl Need {
    pub const NOTHING: Self = Self::All(Vec::new());

    /// All of these whole words, in any values of a span.
    pub fn words(words: &[String]) -> Self {
        let terms = Vec::from_iter(
            words.iter().filter_map(|word| Term::word(word.as_bytes())).take(WORDS_MAX).map(Self::Term),
        );
        if terms.is_empty() { Self::NOTHING } else { Self::Any(vec![Self::All(terms), Self::UnknownWords]) }
    }

    /// The need of a DataFusion predicate on `columns`.
    pub(super) fn of(table: Table, columns: &[Column], expr: &Arc<dyn PhysicalExpr>) -> Self {
        Self::of_expr(table, columns, expr).unwrap_or(Self::NOTHING)
    }

    /// What the rows in the scope of any tenant have.
    pub(super) fn of_scopes(data: &TableData) -> Self {
        let of_scope = |scope: &Scope| {
            let Some([cluster, namespace]) = data.table.scope_columns() else { return Self::Any(Vec::new()) };
            // It also shows objects that are in no namespace.
            let scope = if scope.is_for_reading() { &scope.whole_clusters() } else { scope };
            let by_cluster = scope.entries().chunk_by(|a, b| a.cluster == b.cluster).map(|entries| {
                let namespaces = entries.iter().map(|entry| entry.namespace.as_ref());
                Self::All(vec![
                    Self::one_of(cluster, [entries[0].cluster.as_ref()]),
                    Self::one_of(namespace, namespaces),
                ])
            });
            Self::Any(by_cluster.collect())
        };
        Self::Any(data.versions().map(|(tenant, _)| tenant.scope().map_or(Self::NOTHING, of_scope)).collect())
    }

    /// Indexes know only whole names.
    fn one_of<'a>(column: usize, globs: impl IntoIterator<Item = Option<&'a Glob>>) -> Self {
        let names = globs.into_iter().map(|glob| glob.map(Glob::as_str).filter(|name| !name.contains('*')));
        let needs: Option<_> = names.map(|name| Some(Self::Text(column, name?.to_owned()))).collect();
        needs.map_or(Self::NOTHING, Self::Any)
    }

    fn of_expr(table: Table, columns: &[Column], expr: &Arc<dyn PhysicalExpr>) -> Option<Self> {
        let literal = |expr: &Arc<dyn PhysicalExpr>| Some(expr.downcast_ref::<Literal>()?.value().clone());
        let equal = |column, value: ScalarValue| {
            Some(Self::showing(text_column(table, columns, column)?, value.try_as_str()??))
        };
        if let Some(list) = expr.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
            return list
                .list()
                .iter()
                .map(|item| equal(list.expr(), literal(item)?))
                .collect::<Option<_>>()
                .map(Self::Any);
        }
        if let Some(test) = expr.downcast_ref::<IsNotNullExpr>() {
            let Column::Attribute(index, key) = text_column(table, columns, test.arg())? else { return None };
            return Some(Self::Term(Term::key(*index, key)));
        }
        if let Some(test) = expr.downcast_ref::<IsNullExpr>() {
            let Column::Stored(index) = text_column(table, columns, test.arg())? else { return None };
            return table.scope_columns()?.contains(index).then_some(Self::Null(*index));
        }
        let Some(binary) = expr.downcast_ref::<BinaryExpr>() else { return need_of_call(expr) };
        let both = || [binary.left(), binary.right()].map(|side| Self::of(table, columns, side)).into();
        let is_duration = table == spans::table()
            && column(columns, binary.left()) == Some(&Column::Stored(spans::column::DURATION));
        match (binary.op(), literal(binary.right())) {
            (Operator::And, _) => Some(Self::All(both())),
            (Operator::Or, _) => Some(Self::Any(both())),
            (op, Some(ScalarValue::Int64(Some(bound)))) if is_duration => Some(Self::Duration(match op {
                Operator::Gt | Operator::GtEq => bound..=i64::MAX,
                Operator::Lt | Operator::LtEq => i64::MIN..=bound,
                Operator::Eq => bound..=bound,
                _ => return None,
            })),
            (Operator::Eq, value) => equal(binary.left(), value?),
            _ => None,
        }
    }

    /// The values that SQL shows as `text`.
    fn showing(column: &Column, text: &str) -> Self {
        let number = text.parse::<f64>().ok();
        match column {
            Column::Stored(index) => Self::Text(*index, text.to_owned()),
            Column::Frame(..) => Self::NOTHING,
            // An array has only the terms of its elements, and NaN has many forms.
            Column::Attribute(index, key) if text.starts_with('[') || number.is_some_and(f64::is_nan) => {
                Self::Term(Term::key(*index, key))
            }
            Column::Attribute(index, key) => {
                let typed = number.map(Value::Double).or_else(|| text.parse().ok().map(Value::Bool));
                let values = [Value::String(text), Value::Other(&[])].into_iter().chain(typed);
                Self::Any(values.map(|value| Self::Term(Term::attribute(*index, key, value))).collect())
            }
        }
    }

    /// Patterns, one of which the cluster of each row matches, unless it is null. `None` is any cluster.
    pub(super) fn clusters(&self, table: Table) -> Option<Vec<&str>> {
        match self {
            Self::All(needs) => needs.iter().filter_map(|need| need.clusters(table)).min_by_key(Vec::len),
            Self::Any(needs) => needs
                .iter()
                .map(|need| need.clusters(table))
                .collect::<Option<Vec<_>>>()
                .map(|all| all.concat()),
            Self::Text(column, name) => (table.scope_columns()?[0] == *column).then(|| vec![name.as_str()]),
            Self::Null(column) => (table.scope_columns()?[0] == *column).then(Vec::new),
            Self::Cluster(pattern) => Some(vec![pattern.as_str()]),
            Self::Term(_) | Self::UnknownWords | Self::Duration(_) | Self::Number(..) => None,
        }
    }

    pub(super) fn terms(&self) -> Vec<Term> {
        match self {
            Self::All(needs) | Self::Any(needs) => needs.iter().flat_map(Self::terms).collect(),
            Self::Text(column, text) => vec![Term::text(*column, text)],
            Self::Term(term) => vec![*term],
            Self::UnknownWords => Term::word_markers().collect(),
            Self::Duration(_) | Self::Number(..) | Self::Null(_) | Self::Cluster(_) => Vec::new(),
        }
    }

    /// Whether [`Self::pages`] can use the block's footer. The index does not know nulls.
    pub(super) fn uses_footer(&self) -> bool {
        match self {
            Self::All(needs) | Self::Any(needs) => needs.iter().any(Self::uses_footer),
            other => matches!(other, Self::Null(_)),
        }
    }

    /// Whether each page of a span block may meet the need.
    pub(super) async fn pages(
        &self,
        index: &SpanIndex,
        block: Option<&TableBlock>,
    ) -> Result<Vec<bool>, QueryError> {
        Ok(self.test(index.pages(), block, &mut index.pages_with(&self.terms()).await?.into_iter()))
    }

    /// `postings` are those of [`Self::terms`].
    fn test(
        &self,
        pages: &[SpanPage],
        block: Option<&TableBlock>,
        postings: &mut std::vec::IntoIter<Vec<u32>>,
    ) -> Vec<bool> {
        let mut join = |needs: &[Self], neutral: bool| {
            needs.iter().fold(vec![neutral; pages.len()], |so_far, need| {
                so_far
                    .into_iter()
                    .zip(need.test(pages, block, postings))
                    .map(|(a, b)| if a == neutral { b } else { a })
                    .collect()
            })
        };
        match self {
            Self::All(needs) => join(needs, true),
            Self::Any(needs) => join(needs, false),
            Self::Text(..) | Self::Term(_) => marked(pages.len(), postings.next().unwrap_or_default()),
            Self::UnknownWords => {
                let known = join(&Vec::from_iter(Term::word_markers().map(Self::Term)), true);
                known.into_iter().map(|is_known| !is_known).collect()
            }
            Self::Duration(range) => pages
                .iter()
                .map(|page| page.duration.start() <= range.end() && range.start() <= page.duration.end())
                .collect(),
            Self::Null(column) => pages
                .iter()
                .map(|page| {
                    block.is_none_or(|block| block.may_have_null(page.group, &Column::Stored(*column)))
                })
                .collect(),
            Self::Number(..) | Self::Cluster(_) => vec![true; pages.len()],
        }
    }

    /// The rows of a row group that may meet the need, by Parquet's statistics. `None` is all.
    pub(super) fn rows(&self, block: &TableBlock, group: usize) -> Option<RowSelection> {
        let none = || {
            RowSelection::from_consecutive_ranges(
                std::iter::empty(),
                block.footer().row_group(group).num_rows() as usize,
            )
        };
        match self {
            Self::All(needs) => {
                needs.iter().filter_map(|need| need.rows(block, group)).reduce(|a, b| a.intersection(&b))
            }
            Self::Any(needs) => {
                needs.iter().try_fold(none(), |all, need| Some(all.union(&need.rows(block, group)?)))
            }
            Self::Text(column, text) => block.rows_with_text(group, &Column::Stored(*column), text),
            Self::Null(column) => (!block.may_have_null(group, &Column::Stored(*column))).then(none),
            Self::Number(attribute, range) => (!block.may_have_number(group, attribute, range)).then(none),
            Self::Term(_) | Self::UnknownWords | Self::Duration(_) | Self::Cluster(_) => None,
        }
    }
}

/// Whether each of `count` pages is among `numbers`.
pub(super) fn marked(count: usize, numbers: impl IntoIterator<Item = u32>) -> Vec<bool> {
    let mut marks = vec![false; count];
    numbers.into_iter().for_each(|number| marks[number as usize] = true);
    marks
}

fn column<'a>(columns: &'a [Column], expr: &Arc<dyn PhysicalExpr>) -> Option<&'a Column> {
    columns.get(expr.downcast_ref::<expressions::Column>()?.index())
}

/// The column whose text an expression returns.
fn text_column<'a>(table: Table, columns: &'a [Column], expr: &Arc<dyn PhysicalExpr>) -> Option<&'a Column> {
    match expr.downcast_ref::<CastExpr>() {
        Some(cast) if matches!(cast.cast_type(), DataType::Utf8 | DataType::Utf8View) => {
            text_column(table, columns, cast.expr())
        }
        _ => column(columns, expr).filter(|column| sql_type(table, column) == text_type()),
    }
}
