//! The columns of one block: the stored columns, then the frequent attributes as typed columns of their own.
//!
//! A promoted column is named `<column>.<key>:<type>`. The attribute column keeps the rest, the *residual*.

mod assemble;
mod split;
mod symbols;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow_array::{RecordBatch, StringArray};
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use hashbrown::HashMap;

use self::symbols::{NewSymbols, NewTree};
use crate::{
    Column, Result, Stacks, Table, attribute_sets,
    attributes::{self, Value},
    symbols_type, text_type,
};

/// Promoted columns per attribute column. Each costs every row a little time, and every reader some metadata.
const PROMOTED_MAX: usize = 128;
/// An attribute is promoted if this many sampled rows have it, and at least one in `SHARE_MIN`.
const COUNT_MIN: usize = 16;
const SHARE_MIN: usize = 2000;
/// Longer keys are not promoted, and [`Layout::split`] leaves longer values in the residual.
const KEY_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 4096;

/// The file's column with the number of a row's first tree of stacks. Its other lists of symbols are in the following trees.
pub const TREE_COLUMN: &str = "tree";

/// For each attribute column, the keys that occur in its residual. A column with too many keys has no entry.
pub type ResidualKeys = BTreeMap<String, BTreeSet<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Kind {
    String,
    Int,
    Double,
    Bool,
    Other,
}

impl Kind {
    const ALL: [Self; 5] = [Self::String, Self::Int, Self::Double, Self::Bool, Self::Other];

    fn of(value: Value<'_>) -> Self {
        match value {
            Value::String(_) => Self::String,
            Value::Int(_) => Self::Int,
            Value::Double(_) => Self::Double,
            Value::Bool(_) => Self::Bool,
            Value::Other(_) => Self::Other,
        }
    }

    fn name(self) -> &'static str {
        ["string", "int", "double", "bool", "other"][self as usize]
    }

    fn data_type(self) -> DataType {
        [DataType::Utf8, DataType::Int64, DataType::Float64, DataType::Boolean, DataType::Binary]
            [self as usize]
            .clone()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Promoted {
    /// The attribute column.
    column: usize,
    key: Box<str>,
    kind: Kind,
    /// The index in the file.
    index: usize,
}

/// How the columns of a table map to those of a block's file.
#[derive(Clone, Debug)]
pub struct Layout {
    table: Table,
    schema: SchemaRef,
    /// The file index of each stored column. `None` if the block is older than the column.
    stored: Vec<Option<usize>>,
    /// Sorted.
    promoted: Vec<Promoted>,
    residual_keys: ResidualKeys,
    lists: Lists,
}

/// What a block's lists of symbols refer to.
#[derive(Clone, Debug)]
enum Lists {
    Unloaded,
    /// The trees of a row group, each with its column, and whether readers get them instead of lists.
    Trees(Vec<(usize, Stacks)>, bool),
    /// The number of the first tree, and one for each column.
    NewTrees(i32, Vec<NewTree>),
    /// Version 1.
    Symbols(Arc<StringArray>),
    NewSymbols(NewSymbols),
}

/// A stored column as the file has it.
fn in_file(field: &Arc<Field>, has_trees: bool) -> Arc<Field> {
    match *field.data_type() == symbols_type() {
        true => Arc::new(Field::clone(field).with_data_type(if has_trees {
            DataType::Int32
        } else {
            text_type()
        })),
        false => field.clone(),
    }
}

/// The columns that are lists of symbols.
fn list_columns(table: Table) -> impl Iterator<Item = usize> {
    (0..table.position).filter(move |&index| *table.stored.field(index).data_type() == symbols_type())
}

/// The columns whose attributes are promoted.
fn attribute_columns(table: Table) -> impl Iterator<Item = usize> {
    (0..table.position).filter(move |&index| *table.stored.field(index).data_type() == DataType::Binary)
}

impl Layout {
    /// Chooses the layout of a new block from a sample of its rows. Without `allows_trees`, it has version 1.
    pub fn choose(table: Table, sample: &[RecordBatch], allows_trees: bool) -> Result<Self> {
        let trees = Vec::from_iter(list_columns(table).filter(|_| allows_trees).map(|_| NewTree::default()));
        let rows: usize = sample.iter().map(RecordBatch::num_rows).sum();
        let (mut fields, mut promoted) = (
            Vec::from_iter(table.stored.fields().iter().map(|field| in_file(field, allows_trees))),
            Vec::new(),
        );
        for column in attribute_columns(table) {
            let mut counts: HashMap<(&str, Kind), usize> = HashMap::new();
            for batch in sample {
                let set = attribute_sets(batch.column(column))?;
                for (key, value) in (0..batch.num_rows()).flat_map(|row| attributes::iter(set(row))) {
                    *counts.entry((key, Kind::of(value))).or_default() += 1;
                }
            }
            let least = COUNT_MIN.max(rows / SHARE_MIN);
            let mut frequent: Vec<_> = counts.into_iter().collect();
            frequent.retain(|((key, _), count)| *count >= least && key.len() <= KEY_BYTES_MAX);
            frequent.sort_unstable_by_key(|(attribute, count)| (std::cmp::Reverse(*count), *attribute));
            frequent.truncate(PROMOTED_MAX);
            frequent.sort_unstable();
            for ((key, kind), _) in frequent {
                let name = format!("{}.{key}:{}", table.stored.field(column).name(), kind.name());
                promoted.push(Promoted { column, key: key.into(), kind, index: fields.len() });
                fields.push(Arc::new(Field::new(name, kind.data_type(), true)));
            }
        }
        fields.extend((!trees.is_empty()).then(|| Arc::new(Field::new(TREE_COLUMN, DataType::Int32, false))));
        let names = attribute_columns(table).map(|column| table.stored.field(column).name().clone());
        Ok(Self {
            table,
            schema: Arc::new(Schema::new(fields)),
            stored: (0..=table.position).map(Some).collect(),
            promoted,
            residual_keys: names.map(|name| (name, BTreeSet::new())).collect(),
            lists: if trees.is_empty() {
                Lists::NewSymbols(NewSymbols::default())
            } else {
                Lists::NewTrees(0, trees)
            },
        })
    }

    /// The layout of an existing block. [`Self::schema`] then has the types that its reader must produce.
    pub fn of_file(table: Table, file: &Schema, residual_keys: ResidualKeys) -> Self {
        let (mut fields, mut promoted) = (file.fields().to_vec(), Vec::new());
        let mut stored = vec![None; table.stored.fields().len()];
        for (index, field) in fields.iter_mut().enumerate() {
            let (name, kind) = field.name().rsplit_once(':').unwrap_or((field.name(), ""));
            match (Column::parse(table, name), Kind::ALL.into_iter().find(|known| known.name() == kind)) {
                (Some(Column::Stored(column)), None) => {
                    stored[column] = Some(index);
                    *field = in_file(&table.stored.fields()[column], *field.data_type() == DataType::Int32);
                }
                (Some(Column::Attribute(column, key)), Some(kind)) => {
                    promoted.push(Promoted { column, key: (*key).into(), kind, index });
                    let read_as = if kind == Kind::String { text_type() } else { kind.data_type() };
                    *field = Arc::new(Field::new(field.name(), read_as, true));
                }
                // A column of a newer release.
                _ => {}
            }
        }
        promoted.sort_unstable();
        Self {
            table,
            schema: Arc::new(Schema::new(fields)),
            stored,
            promoted,
            residual_keys,
            lists: Lists::Unloaded,
        }
    }

    /// The symbols that [`Self::split`] has numbered for a file of version 1, if its table has lists of them.
    pub fn new_symbols(&self) -> Option<Vec<&str>> {
        let Lists::NewSymbols(symbols) = &self.lists else { return None };
        list_columns(self.table).next().map(|_| symbols.in_order())
    }

    /// Ends the trees that [`Self::split`] has built. Later rows refer to new ones.
    pub fn take_trees(&mut self) -> Result<Vec<Stacks>> {
        let Lists::NewTrees(first, trees) = &mut self.lists else { return Ok(Vec::new()) };
        *first += trees.len() as i32;
        trees.iter_mut().map(|tree| std::mem::take(tree).finish()).collect()
    }

    /// The size of the largest new tree, or of the new symbols.
    pub fn new_list_bytes(&self) -> usize {
        match &self.lists {
            Lists::NewTrees(_, trees) => trees.iter().map(NewTree::bytes).max().unwrap_or(0),
            Lists::NewSymbols(symbols) => symbols.bytes,
            _ => 0,
        }
    }

    /// For each of some columns that is a list of symbols, its index and its place among all such columns.
    pub fn lists_among<'a>(&'a self, columns: &'a [Column]) -> impl Iterator<Item = (usize, usize)> + 'a {
        let is_read = |(index, _): &(usize, usize)| {
            columns.iter().any(|column| column.index() == *index) && self.stored[*index].is_some()
        };
        list_columns(self.table).zip(0..).filter(is_read)
    }

    /// The layout that reads the lists of a file of version 1.
    pub fn with_symbols(&self, symbols: Arc<StringArray>) -> Self {
        Self { lists: Lists::Symbols(symbols), ..self.clone() }
    }

    /// The layout that reads the lists of some columns in one row group. With `gives_trees`, they come as [`Stacks::column`].
    pub fn with_trees(&self, trees: Vec<(usize, Stacks)>, gives_trees: bool) -> Self {
        Self { lists: Lists::Trees(trees, gives_trees), ..self.clone() }
    }

    /// The layout that reads only the residuals of attribute columns.
    pub fn without_promoted(&self) -> Self {
        Self { promoted: Vec::new(), ..self.clone() }
    }

    /// The key of each promoted column of an attribute column, with its index in the file.
    pub fn promoted_keys(&self, column: &Column) -> impl Iterator<Item = (&str, usize)> {
        self.promoted_for(column).iter().map(|promoted| (&*promoted.key, promoted.index))
    }

    fn holds_symbols(&self, column: usize) -> bool {
        self.stored[column].is_some() && *self.table.stored.field(column).data_type() == symbols_type()
    }

    /// The columns of the file.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    pub fn residual_keys(&self) -> &ResidualKeys {
        &self.residual_keys
    }

    /// The index in the file of a column that is read as it is.
    pub fn plain(&self, column: &Column) -> Option<usize> {
        let Column::Stored(index) = column else { return None };
        self.stored[*index].filter(|_| self.promoted_for(column).is_empty() && !self.holds_symbols(*index))
    }

    /// The index in the file of the promoted column that takes an attribute's encoded value.
    pub fn promoted_index(&self, column: usize, key: &[u8], encoded: &[u8]) -> Option<usize> {
        let wanted = (column, key, Kind::of(Value::decode(encoded)));
        let found = self.promoted.binary_search_by(|p| (p.column, p.key.as_bytes(), p.kind).cmp(&wanted));
        found.ok().map(|at| self.promoted[at].index)
    }

    fn promoted_for(&self, column: &Column) -> &[Promoted] {
        let order = |promoted: &Promoted| match column {
            Column::Stored(index) | Column::Frame(index, _) => promoted.column.cmp(index),
            Column::Attribute(index, key) => (promoted.column, &*promoted.key).cmp(&(*index, key)),
        };
        let first = self.promoted.partition_point(|promoted| order(promoted).is_lt());
        &self.promoted[first..self.promoted.partition_point(|promoted| order(promoted).is_le())]
    }
}
