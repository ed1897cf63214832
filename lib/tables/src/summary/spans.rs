//! The summary of spans lists the services, and the operations and attribute keys of each, with their first and last start.

use std::sync::Arc;

use arrow_array::{
    Array, ArrayRef, BinaryArray, BooleanArray, Int32Array, Int64Array, ListArray, RecordBatch, StringArray,
    StructArray, TimestampNanosecondArray,
    builder::{BinaryDictionaryBuilder, StringDictionaryBuilder},
    cast::AsArray,
    make_array, new_null_array,
    types::{Int32Type, Int64Type, TimestampNanosecondType},
};
use arrow_buffer::OffsetBuffer;
use arrow_schema::DataType;
use arrow_select::filter::filter_record_batch;
use hashbrown::HashMap;

use super::{SummaryScan, invalid};
use crate::{
    Column, Detail, Dictionary, Result, attribute_sets,
    attributes::{self, Value},
    new_batch,
    spans::{column::*, event, link, table},
    time_type,
};

/// The attributes of resources that tell services apart, besides these columns. Both are part of the stored format.
const SERVICE_KEYS: [&str; 7] = [
    "deployment.environment",
    "deployment.environment.name",
    "k8s.cluster.name",
    "k8s.deployment.name",
    "k8s.namespace.name",
    "service.name",
    "service.namespace",
];
const SERVICE_COLUMNS: [usize; 3] = [CLUSTER, NAMESPACE, SERVICE_NAME];
const KEY_COLUMNS: [usize; 5] = [ATTRIBUTES, RESOURCE, SCOPE_ATTRIBUTES, EVENTS, LINKS];

/// What an entry lists: [`SERVICE_NAME`] for a service itself, [`NAME`] for an operation, or the column that has a key.
const LISTED: &str = "listed";
/// The time from an entry's first start, which is its `time`, to its last.
const LASTING: &str = "lasting";

/// Names may contain ids. So operations are omitted if there are more than this many, and more than a third of the spans.
const OPERATIONS_MIN: usize = 1024;
const OPERATION_SPANS: usize = 3;
/// A row group with more services and keys, or larger ones, has no summary. The same bound applies to the operations.
const BYTES_MAX: usize = 4 << 20;
const ENTRY_BYTES: usize = 48;

/// The values of [`SERVICE_COLUMNS`], and the set of [`SERVICE_KEYS`].
type Service<'a> = ([Option<&'a str>; 3], Vec<u8>);
/// The first and the last start.
type Extent = [i64; 2];

/// Extents by what is listed, the service, the name or key, and the kind of an operation.
#[derive(Default)]
struct Entries<'a> {
    extents: HashMap<(usize, u32, &'a [u8], &'a str), Extent>,
    bytes: usize,
}

impl<'a> Entries<'a> {
    #[inline]
    fn add(&mut self, entry: (usize, u32, &'a [u8], &'a str), extent: Extent) {
        if self.bytes <= BYTES_MAX {
            let known = self.extents.entry(entry).or_insert_with(|| {
                self.bytes += ENTRY_BYTES + entry.2.len();
                extent
            });
            widen(known, extent);
        }
    }

    #[inline]
    fn add_keys(&mut self, column: usize, service: u32, set: &'a [u8], extent: Extent) {
        attributes::entries(set).for_each(|(key, _)| self.add((column, service, key, ""), extent));
    }
}

#[inline]
fn widen(known: &mut Extent, [first, last]: Extent) {
    *known = [known[0].min(first), known[1].max(last)];
}

#[inline]
fn text(column: &Dictionary, row: usize) -> Option<&str> {
    let (key, texts) = (column.key(row)?, column.values().as_string::<i32>());
    texts.is_valid(key).then(|| texts.value(key))
}

fn attributes_field(column: usize) -> usize {
    if column == EVENTS { event::ATTRIBUTES } else { link::ATTRIBUTES }
}

/// Summarises stored spans, each given by its batch and row. Also returns a number for the service of each.
pub fn of_spans(batches: &[RecordBatch], rows: &[(usize, usize)]) -> Result<(Option<RecordBatch>, Vec<u32>)> {
    let mut sources = Vec::new();
    for batch in batches {
        let dictionaries = |index: usize| batch.column(index).as_dictionary::<Int32Type>();
        let sets = |index: usize| attribute_sets(batch.column(index));
        sources.push((
            batch.column(TIME).as_primitive::<TimestampNanosecondType>().values(),
            [CLUSTER, NAMESPACE, SERVICE_NAME, RESOURCE, SCOPE_ATTRIBUTES, NAME, KIND].map(dictionaries),
            [sets(ATTRIBUTES)?, sets(RESOURCE)?, sets(SCOPE_ATTRIBUTES)?],
            [EVENTS, LINKS].map(|index| (index, batch.column(index).as_list::<i32>())),
        ));
    }
    // A sender has a service, a resource and a scope. Each batch has other keys for these.
    let (mut by_keys, mut by_content, mut senders) = (HashMap::new(), HashMap::new(), Vec::new());
    let (mut services, mut numbers) = (HashMap::<Service<'_>, u32>::new(), Vec::with_capacity(rows.len()));
    let (mut entries, mut operations) = (Entries::default(), Entries::default());
    for &(batch, row) in rows {
        let (times, [of_sender @ .., names, kinds], [own, resource, scope], lists) = &sources[batch];
        let (keys, extent) = (of_sender.map(|column| column.key(row).map(|key| key as u32)), [times[row]; 2]);
        let sender: usize = *by_keys.entry((batch, keys)).or_insert_with(|| {
            let (place, sets) =
                (std::array::from_fn(|at| text(of_sender[at], row)), [resource(row), scope(row)]);
            *by_content.entry((place, sets)).or_insert_with(|| {
                let is_kept =
                    |entry: &&[u8]| attributes::iter(entry).any(|(key, _)| SERVICE_KEYS.contains(&key));
                let kept = Vec::from_iter(attributes::singletons(sets[0]).filter(is_kept)).concat();
                let next = services.len() as u32;
                senders.push((*services.entry((place, kept)).or_insert(next), sets, extent));
                senders.len() - 1
            })
        });
        let service = senders[sender].0;
        widen(&mut senders[sender].2, extent);
        numbers.push(service);
        let [name, kind] = [names, kinds].map(|column| text(column, row).unwrap_or_default());
        operations.add((NAME, service, name.as_bytes(), kind), extent);
        entries.add_keys(ATTRIBUTES, service, own(row), extent);
        for &(column, list) in lists {
            for item in list.value_offsets()[row] as usize..list.value_offsets()[row + 1] as usize {
                let sets = list.values().as_struct().column(attributes_field(column)).as_binary::<i32>();
                entries.add_keys(column, service, sets.value(item), extent);
            }
        }
    }
    for (service, [resource, scope], extent) in senders {
        entries.add((SERVICE_NAME, service, &[], ""), extent);
        entries.add_keys(RESOURCE, service, resource, extent);
        entries.add_keys(SCOPE_ATTRIBUTES, service, scope, extent);
    }
    if entries.bytes + services.keys().map(|(_, set)| set.len()).sum::<usize>() > BYTES_MAX {
        return Ok((None, numbers));
    }
    if operations.bytes <= BYTES_MAX
        && operations.extents.len() <= OPERATIONS_MIN.max(rows.len() / OPERATION_SPANS)
    {
        entries.extents.extend(operations.extents);
    }
    let mut services = Vec::from_iter(services);
    services.sort_unstable_by_key(|(_, number)| *number);
    Ok((Some(batch_of(entries, &Vec::from_iter(services.into_iter().map(|(service, _)| service)))?), numbers))
}

fn batch_of(entries: Entries<'_>, services: &[Service<'_>]) -> Result<RecordBatch> {
    let mut entries = Vec::from_iter(entries.extents);
    entries.sort_unstable();
    let mut texts: [StringDictionaryBuilder<Int32Type>; 5] = Default::default();
    let (mut resources, mut listed) = (BinaryDictionaryBuilder::<Int32Type>::new(), Vec::new());
    let (mut firsts, mut lasting) = (Vec::new(), Vec::new());
    for ((column, service, name, kind), [first, last]) in entries {
        // Readers skip such keys.
        let Ok(name) = str::from_utf8(name) else { continue };
        let (place, resource) = &services[service as usize];
        for (builder, text) in texts.iter_mut().zip(place.iter().copied().chain([Some(name), Some(kind)])) {
            builder.append_option(text);
        }
        resources.append_value(resource);
        listed.push(column as i32);
        firsts.push(first);
        lasting.push(last.wrapping_sub(first));
    }
    let stored = &table().stored;
    let name = |index: usize| stored.field(index).name().as_str();
    let columns: [(&str, ArrayRef); 4] = [
        (name(TIME), Arc::new(TimestampNanosecondArray::from(firsts).with_data_type(time_type()))),
        (LASTING, Arc::new(Int64Array::from(lasting))),
        (LISTED, Arc::new(Int32Array::from(listed))),
        (name(RESOURCE), Arc::new(resources.finish())),
    ];
    let texts = SERVICE_COLUMNS.into_iter().chain([NAME, KIND]).zip(texts);
    RecordBatch::try_from_iter(
        columns
            .into_iter()
            .chain(texts.map(|(index, mut texts)| (name(index), Arc::new(texts.finish()) as _))),
    )
}

fn is_of_service(column: &Column) -> bool {
    match column {
        Column::Stored(index) => SERVICE_COLUMNS.contains(index),
        Column::Attribute(index, key) => *index == RESOURCE && SERVICE_KEYS.contains(&&**key),
        Column::Frame(..) => false,
    }
}

fn is_of_operation(column: &Column) -> bool {
    matches!(column, Column::Stored(NAME | KIND))
}

/// Whether it is a column of spans that [`keys_row`] can build.
pub fn has_keys(column: &Column) -> bool {
    matches!(column, Column::Stored(index) if KEY_COLUMNS.contains(index))
}

pub(super) fn covers(scan: &SummaryScan) -> bool {
    let mut tested = scan.tested().filter(|column| **column != Column::Stored(TIME));
    match scan.detail {
        Detail::Distinct => {
            let outputs = scan.columns.iter().filter(|column| !scan.absent.contains(column));
            outputs.chain(tested).all(|column| is_of_service(column) || is_of_operation(column))
        }
        Detail::Keys => scan.columns.iter().all(has_keys) && tested.all(is_of_service),
        _ => false,
    }
}

fn listed(entries: &RecordBatch) -> Result<&[i32]> {
    let listed = entries.column_by_name(LISTED).and_then(|column| column.as_primitive_opt::<Int32Type>());
    Ok(listed.ok_or_else(|| invalid(LISTED))?.values())
}

pub(super) fn read(scan: &SummaryScan, summary: &RecordBatch) -> Result<Option<RecordBatch>> {
    let has_operations = scan.columns.iter().chain(scan.tested()).any(is_of_operation);
    let is_wanted = |&listed: &i32| match scan.detail {
        Detail::Keys => scan.columns.contains(&Column::Stored(listed as usize)),
        _ => listed as usize == if has_operations { NAME } else { SERVICE_NAME },
    };
    let wanted = BooleanArray::from(Vec::from_iter(listed(summary)?.iter().map(is_wanted)));
    if has_operations && wanted.true_count() == 0 {
        return Ok(None);
    }
    let time = Column::Stored(TIME);
    let (bounds, others): (Vec<_>, Vec<_>) =
        scan.filters.iter().cloned().partition(|filter| filter.columns.contains(&time));
    let entries = scan.passing(&filter_record_batch(summary, &wanted)?, &others)?;

    // If the range has one of an entry's spans, it has the first or the last, unless it lies between them.
    let ((start, end), firsts) = (scan.selection.time.clone().into_inner(), scan.column(&entries, &time)?);
    let lasting = entries.column_by_name(LASTING).and_then(|column| column.as_primitive_opt::<Int64Type>());
    let extents = firsts
        .as_primitive::<TimestampNanosecondType>()
        .values()
        .iter()
        .zip(lasting.ok_or_else(|| invalid(LASTING))?.values());
    let deciding = |(&first, &lasting): (&i64, &i64)| match first.wrapping_add(lasting) {
        _ if first > start => Some(first),
        last => (last < end).then_some(last),
    };
    let Some(times) = extents.map(deciding).collect::<Option<Vec<_>>>() else { return Ok(None) };
    let (schema, mut arrays, _) = entries.into_parts();
    arrays[schema.index_of(table().spec.time)?] =
        Arc::new(TimestampNanosecondArray::from(times).with_data_type(time_type()));
    let entries = scan.passing(&RecordBatch::try_new(schema, arrays)?, &bounds)?;
    if scan.detail != Detail::Keys {
        return scan.project(&entries).map(Some);
    }
    let (listed, keys) = (listed(&entries)?, scan.column(&entries, &Column::Stored(NAME))?);
    let keys = keys.as_dictionary::<Int32Type>();
    let texts: &StringArray = keys.values().as_string();
    let keys_of = |index: usize| {
        let mut is_new = vec![true; texts.len()];
        let own = listed.iter().zip(keys.keys_iter()).filter(|(listed, _)| **listed as usize == index);
        own.filter_map(|(_, key)| key.filter(|&key| std::mem::take(&mut is_new[key])))
            .map(|key| texts.value(key))
            .collect()
    };
    keys_row(&scan.columns, keys_of).map(Some)
}

/// One row of some columns of spans, each of which has the keys that `keys_of` gives for its index.
pub fn keys_row<'a>(columns: &[Column], keys_of: impl Fn(usize) -> Vec<&'a str>) -> Result<RecordBatch> {
    let column = |column: &Column| -> Result<ArrayRef> {
        let (index, mut set) = (column.index(), Vec::new());
        keys_of(index)
            .into_iter()
            .for_each(|key| attributes::push(&mut set, key.as_bytes(), Value::Bool(true)));
        let set: ArrayRef = Arc::new(BinaryArray::from_iter_values([set]));
        Ok(match table().stored.field(index).data_type() {
            DataType::List(item) if let DataType::Struct(fields) = item.data_type() => {
                let blank = |data_type| {
                    new_null_array(data_type, 1).to_data().into_builder().nulls(None).build().map(make_array)
                };
                let mut arrays =
                    fields.iter().map(|field| blank(field.data_type())).collect::<Result<Vec<_>>>()?;
                arrays[attributes_field(index)] = set;
                let items = Arc::new(StructArray::try_new(fields.clone(), arrays, None)?);
                Arc::new(ListArray::try_new(item.clone(), OffsetBuffer::from_lengths([1]), items, None)?)
            }
            DataType::Binary => set,
            _ => Arc::new(Dictionary::try_new(vec![0].into(), set)?),
        })
    };
    new_batch(&Column::schema(table(), columns), columns.iter().map(column).collect::<Result<_>>()?, 1)
}
