//! The columns that a scan can ask for, and their types.

use std::sync::Arc;

use arrow_array::{
    Array, ArrayRef, BinaryArray, BooleanArray, DictionaryArray, Int32Array, ListArray, RecordBatch,
    RecordBatchOptions, StringArray, cast::AsArray, types::Int32Type,
};
use arrow_buffer::{BooleanBuffer, NullBuffer, OffsetBuffer, ScalarBuffer, bit_util::set_bit};
use arrow_schema::{ArrowError, DataType, Field, Schema, SchemaRef, TimeUnit};
use arrow_select::dictionary::garbage_collect_any_dictionary;

use crate::{Frame, Result, Table, attributes};

/// An array of [`text_type`] or [`shared_type`]. Its values may repeat, and some may be unused.
pub type Dictionary = DictionaryArray<Int32Type>;

pub fn time_type() -> DataType {
    DataType::Timestamp(TimeUnit::Nanosecond, Some("UTC".into()))
}

/// Text that repeats.
pub fn text_type() -> DataType {
    DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8))
}

/// Bytes that repeat: shared attribute sets, or the values of one attribute.
pub fn shared_type() -> DataType {
    DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Binary))
}

/// Lists of texts, where both the texts and the lists repeat, such as stacks. Neither may be null.
pub fn symbols_type() -> DataType {
    DataType::new_list(text_type(), false)
}

/// An array of [`symbols_type`]. `keys` are indexes into `symbols`.
pub fn symbols_array(
    offsets: OffsetBuffer<i32>,
    keys: impl Into<ScalarBuffer<i32>>,
    symbols: StringArray,
) -> Result<ListArray> {
    let items = Dictionary::try_new(Int32Array::new(keys.into(), None), Arc::new(symbols))?;
    ListArray::try_new(Arc::new(Field::new_list_field(text_type(), false)), offsets, Arc::new(items), None)
}

/// The symbols of an array of [`symbols_type`], and a function from a row to its indexes into them.
pub fn symbol_lists<'a>(column: &'a dyn Array) -> Result<(&'a StringArray, impl Fn(usize) -> &'a [i32])> {
    if *column.data_type() != symbols_type() {
        return Err(ArrowError::CastError(format!("{} is not lists of symbols", column.data_type())));
    }
    let lists = column.as_list::<i32>();
    let (items, ends) = (lists.values().as_dictionary::<Int32Type>(), lists.value_offsets());
    let keys = items.keys().values();
    Ok((items.values().as_string(), move |row: usize| &keys[ends[row] as usize..ends[row + 1] as usize]))
}

/// Drops the values that no row uses from a dictionary, or from lists of symbols.
pub(crate) fn without_unused(column: &ArrayRef) -> Result<ArrayRef> {
    if let Some(dictionary) = column.as_any_dictionary_opt() {
        // In a small batch, most columns have one value or none.
        let is_used = dictionary.values().len() <= usize::from(column.null_count() < column.len());
        return if is_used { Ok(column.clone()) } else { garbage_collect_any_dictionary(dictionary) };
    }
    if column.as_list_opt::<i32>().is_none() || *column.data_type() != symbols_type() {
        return Ok(column.clone());
    }
    let (item, offsets, items, nulls) = column.as_list::<i32>().clone().into_parts();
    let (first, end) = (offsets[0] as usize, offsets[offsets.len() - 1] as usize);
    let items = without_unused(&items.slice(first, end - first))?;
    Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(offsets.lengths()), items, nulls)?))
}

/// A batch without the dictionary values that none of its rows uses.
pub fn compacted(batch: &RecordBatch) -> Result<RecordBatch> {
    let columns = batch.columns().iter().map(without_unused).collect::<Result<_>>()?;
    new_batch(batch.schema_ref(), columns, batch.num_rows())
}

/// What a scan returns for each row. Indexes refer to [`Resolved::stored`](crate::spec::Resolved::stored).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Column {
    Stored(usize),
    /// The encoded values of one key of an attribute column, as [`shared_type`]. Null where the key is absent.
    Attribute(usize, Arc<str>),
    /// One symbol of a column of [`symbols_type`], as [`text_type`]. Null where the list lacks it.
    Frame(usize, Frame),
}

impl Column {
    /// Resolves `name`, `name.key` or `name[frame]`.
    pub fn parse(table: Table, name: &str) -> Option<Self> {
        let (column, part) = name.split_at(name.find(['.', '[']).unwrap_or(name.len()));
        let (index, field) = table.stored.column_with_name(column)?;
        if part.is_empty() {
            Some(Self::Stored(index))
        } else if let Some(key) = part.strip_prefix('.') {
            Self::Stored(index).is_attributes(table).then(|| Self::Attribute(index, key.into()))
        } else {
            let frame = Frame::parse(part.strip_prefix('[')?.strip_suffix(']')?)?;
            (*field.data_type() == symbols_type()).then_some(Self::Frame(index, frame))
        }
    }

    /// The stored column that it is, or that it is a part of.
    pub fn index(&self) -> usize {
        let (Self::Stored(index) | Self::Attribute(index, _) | Self::Frame(index, _)) = self;
        *index
    }

    /// The inverse of [`Self::parse`].
    pub fn name(&self, table: Table) -> String {
        match self {
            Self::Stored(index) => table.stored.field(*index).name().clone(),
            Self::Attribute(index, key) => format!("{}.{key}", table.stored.field(*index).name()),
            Self::Frame(index, frame) => format!("{}[{frame}]", table.stored.field(*index).name()),
        }
    }

    pub fn field(&self, table: Table) -> Field {
        match self {
            Self::Stored(index) => table.stored.field(*index).clone(),
            Self::Attribute(..) => Field::new(self.name(table), shared_type(), true),
            Self::Frame(..) => Field::new(self.name(table), text_type(), true),
        }
    }

    pub fn schema(table: Table, columns: &[Self]) -> SchemaRef {
        Arc::new(Schema::new(columns.iter().map(|column| column.field(table)).collect::<Vec<_>>()))
    }

    /// Whether the column holds attribute sets.
    pub fn is_attributes(&self, table: Table) -> bool {
        let Self::Stored(index) = self else { return false };
        [DataType::Binary, shared_type()].contains(table.stored.field(*index).data_type())
    }

    /// Reads the column from a batch with all stored columns.
    pub fn read(&self, stored: &RecordBatch) -> Result<ArrayRef> {
        self.read_where(stored, None)
    }

    /// Like [`Self::read`], for the rows that are `kept`.
    pub fn read_where(&self, stored: &RecordBatch, kept: Option<&BooleanArray>) -> Result<ArrayRef> {
        let column = stored.column(self.index());
        let column =
            kept.map_or_else(|| Ok(column.clone()), |kept| arrow_select::filter::filter(column, kept))?;
        self.of_stored(&column)
    }

    /// Computes it from the array of its [stored column](Self::index).
    pub(crate) fn of_stored(&self, stored: &ArrayRef) -> Result<ArrayRef> {
        match self {
            Self::Stored(_) => Ok(stored.clone()),
            Self::Attribute(_, key) => attribute_values(stored, key),
            Self::Frame(_, frame) => frame.of_lists(stored),
        }
    }
}

/// The values of a text column of either type.
pub fn texts(column: &dyn Array) -> Result<StringArray> {
    Ok(arrow_cast::cast(column, &DataType::Utf8)?.as_string().clone())
}

/// Returns a function from a row to its attribute set, for a column of either attribute type.
pub fn attribute_sets<'a>(column: &'a dyn Array) -> Result<impl Fn(usize) -> &'a [u8]> {
    let shared = column.as_dictionary_opt::<Int32Type>();
    let sets = shared.map_or(column, |shared| shared.values()).as_binary_opt::<i32>();
    let sets =
        sets.ok_or_else(|| ArrowError::CastError(format!("{} is not attributes", column.data_type())))?;
    Ok(move |row| match shared {
        Some(shared) => shared.key(row).map_or(&[][..], |index| sets.value(index)),
        None => sets.value(row),
    })
}

/// The [`Column::Attribute`] of a column of sets.
pub(crate) fn attribute_values(column: &ArrayRef, key: &str) -> Result<ArrayRef> {
    // If every shared set has the key, the rows keep their dictionary keys.
    if let Some(shared) =
        column.as_dictionary_opt::<Int32Type>().filter(|shared| shared.values().len() <= shared.len())
    {
        let set = attribute_sets(shared.values())?;
        let values: Option<Vec<_>> =
            (0..shared.values().len()).map(|entry| attributes::find(set(entry), key)).collect();
        if let Some(values) = values {
            return Ok(Arc::new(shared.with_values(Arc::new(BinaryArray::from_vec(values)))));
        }
    }
    let mut values = ValuesBuilder::new(column.len());
    values.add_sets(column, key)?;
    values.finish()
}

/// Builds a [`Column::Attribute`] from sources that each hold the values of some rows.
pub(crate) struct ValuesBuilder {
    keys: Vec<i32>,
    /// A bit for each row that has a value.
    valid: Vec<u8>,
    offsets: Vec<i32>,
    bytes: Vec<u8>,
}

impl ValuesBuilder {
    pub(crate) fn new(rows: usize) -> Self {
        Self { keys: vec![0; rows], valid: vec![0; rows.div_ceil(8)], offsets: vec![0], bytes: Vec::new() }
    }

    #[inline]
    fn intern(&mut self, value: attributes::Value<'_>) -> i32 {
        value.encode(&mut self.bytes);
        self.offsets.push(self.bytes.len() as i32);
        self.offsets.len() as i32 - 2
    }

    #[inline]
    fn set_key(&mut self, row: usize, key: i32) {
        self.keys[row] = key;
        set_bit(&mut self.valid, row);
    }

    #[inline]
    pub(crate) fn set(&mut self, row: usize, value: attributes::Value<'_>) {
        let key = self.intern(value);
        self.set_key(row, key);
    }

    /// Calls `value` once for each dictionary entry that a row uses.
    pub(crate) fn add_dictionary<'a>(
        &mut self,
        column: &Dictionary,
        value: impl Fn(usize) -> Option<attributes::Value<'a>>,
    ) {
        const UNSEEN: i32 = -2;
        const ABSENT: i32 = -1;
        let mut known = vec![UNSEEN; column.values().len()];
        let entries = column.keys().values();
        for_each_valid(column.keys(), |row| {
            let entry = entries[row] as usize;
            if known[entry] == UNSEEN {
                known[entry] = value(entry).map_or(ABSENT, |value| self.intern(value));
            }
            if known[entry] != ABSENT {
                self.set_key(row, known[entry]);
            }
        });
    }

    pub(crate) fn add_sets(&mut self, column: &dyn Array, key: &str) -> Result<()> {
        let find = |set| attributes::find(set, key).map(attributes::Value::Other);
        if let Some(shared) = column.as_dictionary_opt::<Int32Type>() {
            let set = attribute_sets(shared.values())?;
            self.add_dictionary(shared, |entry| find(set(entry)));
            return Ok(());
        }
        let set = attribute_sets(column)?;
        for row in 0..column.len() {
            if let Some(value) = find(set(row)) {
                self.set(row, value);
            }
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<ArrayRef> {
        let nulls = NullBuffer::new(BooleanBuffer::new(self.valid.into(), 0, self.keys.len()));
        let keys = Int32Array::new(self.keys.into(), Some(nulls).filter(|nulls| nulls.null_count() > 0));
        Ok(Arc::new(Dictionary::try_new(keys, binary_array(self.offsets, self.bytes)?)?))
    }
}

/// `offsets` start with 0, and may have wrapped around if there are too many bytes.
pub(crate) fn binary_array(offsets: Vec<i32>, bytes: Vec<u8>) -> Result<ArrayRef> {
    if i32::try_from(bytes.len()).is_err() {
        return Err(ArrowError::OffsetOverflowError(bytes.len()));
    }
    Ok(Arc::new(BinaryArray::try_new(OffsetBuffer::new(offsets.into()), bytes.into(), None)?))
}

#[inline]
pub(crate) fn for_each_valid(column: &dyn Array, visit: impl FnMut(usize)) {
    match column.nulls() {
        Some(nulls) => nulls.valid_indices().for_each(visit),
        None => (0..column.len()).for_each(visit),
    }
}

/// A batch that may have no columns.
pub fn new_batch(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(schema.clone(), columns, &options)
}

/// The size of a batch's rows in bytes. Unlike Arrow's own figure, it does not count a shared buffer once per column.
pub fn batch_bytes(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| crate::size::held(column)).sum()
}
