//! Merges the parts of a span. Zipkin's reporters may send tags and annotations apart from their span, before or after it.
//!
//! Merging a part twice changes nothing, so a stored part may repeat what its span and other parts hold.

use std::{collections::BTreeMap, sync::Arc};

use arrow_array::{
    Array, ArrayRef, BinaryArray, BooleanArray, ListArray, RecordBatch, UInt32Array,
    cast::AsArray,
    types::{Int64Type, TimestampNanosecondType, UInt32Type},
};
use arrow_buffer::OffsetBuffer;
use arrow_select::{
    concat::concat_batches,
    filter::filter_record_batch,
    take::{take, take_record_batch},
};
use hashbrown::HashSet;

use super::{KINDS, STATUSES, SpanId, TraceId, column, table};
use crate::{ArrowError, Column, Result, attribute_sets, attributes, row_hashes, text_type, texts};

/// The `flags` of a row that adds to a span, and so does not count as one. OTLP reserves this bit.
pub const PART_FLAGS: u32 = 1 << 31;
/// A part's span is sought among this many with its id.
const CANDIDATES_MAX: usize = 64;

/// The rows of a span and then of its parts.
type Group = Vec<usize>;

fn stored(batch: &RecordBatch, index: usize) -> Result<&ArrayRef> {
    Ok(batch.column(batch.schema_ref().index_of(table().stored.field(index).name())?))
}

/// The trace id and span id of each row.
pub fn row_ids(batch: &RecordBatch) -> Result<impl Iterator<Item = (TraceId, SpanId)>> {
    let traces = stored(batch, column::TRACE_ID)?.as_fixed_size_binary();
    let spans = stored(batch, column::SPAN_ID)?.as_fixed_size_binary();
    Ok((0..batch.num_rows()).map(|row| {
        (traces.value(row).try_into().unwrap_or_default(), spans.value(row).try_into().unwrap_or_default())
    }))
}

fn flags_and_times(batch: &RecordBatch) -> Result<(&[u32], &[i64])> {
    let flags = stored(batch, column::FLAGS)?.as_primitive::<UInt32Type>().values();
    Ok((flags, stored(batch, column::TIME)?.as_primitive::<TimestampNanosecondType>().values()))
}

/// Replaces the parts in `batches`, and their spans, with one row per span.
pub fn merge_parts(batches: &mut Vec<RecordBatch>) -> Result<()> {
    take_merged(batches).map(|merged| batches.extend(merged))
}

/// Removes the parts and their spans from `batches`, and returns one row per span. Parts whose span is missing become one row that
/// keeps [`PART_FLAGS`]. The batches need the ids, `time`, `flags`, `name`, `kind` and `service_name`.
pub fn take_merged(batches: &mut Vec<RecordBatch>) -> Result<Option<RecordBatch>> {
    let mut ids = HashSet::new();
    for batch in &*batches {
        let (flags, times) = flags_and_times(batch)?;
        if flags.contains(&PART_FLAGS) || times.contains(&0) {
            let parts =
                row_ids(batch)?.enumerate().filter(|(row, _)| flags[*row] == PART_FLAGS || times[*row] == 0);
            ids.extend(parts.map(|(_, id)| id));
        }
    }
    if ids.is_empty() {
        return Ok(None);
    }
    let mut related = Vec::new();
    for batch in &mut *batches {
        let mask: BooleanArray = row_ids(batch)?.map(|id| ids.contains(&id)).collect();
        related.push(filter_record_batch(batch, &mask)?);
        *batch = filter_record_batch(batch, &BooleanArray::new(!mask.values(), None))?;
    }
    let rows = concat_batches(related[0].schema_ref(), &related)?;
    let (groups, others) = group(&rows)?;
    batches.push(take_record_batch(&rows, &indexes(others))?);
    batches.retain(|batch| batch.num_rows() > 0);
    let columns = rows.schema_ref().fields().iter().zip(rows.columns()).map(|(field, values)| {
        let unknown = || ArrowError::SchemaError(format!("spans have no column {}", field.name()));
        merge(&Column::parse(table(), field.name()).ok_or_else(unknown)?, values, &groups)
    });
    RecordBatch::try_new(rows.schema(), columns.collect::<Result<_>>()?).map(Some)
}

fn indexes(rows: impl IntoIterator<Item = usize>) -> UInt32Array {
    UInt32Array::from_iter_values(rows.into_iter().map(|row| row as u32))
}

/// Assigns each part to a span with its id, whose kind, service, cluster and namespace do not contradict it. Also returns the spans without parts.
fn group(rows: &RecordBatch) -> Result<(Vec<Group>, Vec<usize>)> {
    let (ids, (flags, times)) = (Vec::from_iter(row_ids(rows)?), flags_and_times(rows)?);
    let text = |index| texts(stored(rows, index)?);
    let (kinds, services, names) = (text(column::KIND)?, text(column::SERVICE_NAME)?, text(column::NAME)?);
    let kind = |row| Some(kinds.value(row)).filter(|kind| *kind != KINDS[0]);
    let service = |row| services.is_valid(row).then(|| services.value(row));
    let sets = stored(rows, column::ATTRIBUTES).and_then(|sets| attribute_sets(sets)).ok();
    let address = |row| attributes::find(sets.as_ref()?(row), "network.local.address");
    let agree = |a: Option<&str>, b: Option<&str>| a.is_none() || b.is_none() || a == b;
    // Otherwise a scoped writer could add to the spans of others, or draw a span without these names into its scope.
    let places = Vec::from_iter([column::CLUSTER, column::NAMESPACE].into_iter().flat_map(text));
    let is_same_place = |span, part| {
        places.iter().all(|names| {
            names.is_null(part) || names.is_valid(span) && names.value(span) == names.value(part)
        })
    };
    // Earlier releases stored parts at time zero, without the flag.
    let is_part = |row: usize| flags[row] == PART_FLAGS || times[row] == 0 && kind(row).is_none();
    let version =
        |row: usize| (ids[row], is_part(row), times[row] == 0, times[row], kind(row), names.value(row));

    let mut order = Vec::from_iter(0..rows.num_rows());
    order.sort_by_key(|&row| version(row));
    let (mut groups, mut others) = (Vec::new(), Vec::new());
    for same_id in order.chunk_by(|&a, &b| ids[a] == ids[b]) {
        let (spans, parts) = same_id.split_at(same_id.partition_point(|&row| !is_part(row)));
        let mut spans = Vec::from_iter(spans.chunk_by(|&a, &b| version(a) == version(b)).map(<[_]>::to_vec));
        for &part in parts {
            let fits = |span| {
                agree(kind(span), kind(part))
                    && agree(service(span), service(part))
                    && is_same_place(span, part)
            };
            let distance = |span: usize| {
                let is_elsewhere = address(part).is_some() && address(span) != address(part);
                (times[span] != times[part], is_elsewhere, kind(span) == Some("server"))
            };
            let candidates = spans.iter_mut().take(CANDIDATES_MAX).filter(|group| fits(group[0]));
            match candidates.min_by_key(|group| distance(group[0])) {
                Some(group) => group.push(part),
                None if flags[part] == PART_FLAGS => spans.push(vec![part]),
                None => others.push(part),
            }
        }
        for group in spans {
            if group.iter().any(|&row| is_part(row)) { groups.push(group) } else { others.extend(group) }
        }
    }
    Ok((groups, others))
}

/// The value of each group's first row with the highest rank. `rank` gets the span's row and the row to rank.
fn best<K: Ord>(values: &ArrayRef, groups: &[Group], rank: impl Fn(usize, usize) -> K) -> Result<ArrayRef> {
    let row = |group: &Group| group.iter().copied().rev().max_by_key(|&row| rank(group[0], row));
    take(values, &indexes(groups.iter().filter_map(row)), None)
}

/// Ranks a part's value above the span's. Parts have no order, so the greatest of theirs wins.
fn overriding<'a>(of_span: &[u8], value: &'a [u8]) -> (bool, bool, &'a [u8]) {
    (!value.is_empty(), value != of_span, value)
}

fn merge(column: &Column, values: &ArrayRef, groups: &[Group]) -> Result<ArrayRef> {
    match *column {
        Column::Attribute(..) => {
            let value = attribute_sets(values)?;
            best(values, groups, |span, row| overriding(value(span), value(row)))
        }
        _ if column.is_attributes(table()) => merge_attributes(values, groups),
        Column::Stored(column::EVENTS) => merge_events(values.as_list(), groups),
        Column::Stored(column::DURATION) => {
            best(values, groups, |_, row| values.as_primitive::<Int64Type>().value(row))
        }
        Column::Stored(index) if *values.data_type() == text_type() => {
            let texts = texts(values)?;
            let text = |row| if texts.is_valid(row) { texts.value(row) } else { "" };
            match index {
                column::STATUS => {
                    best(values, groups, |_, row| STATUSES.iter().position(|name| *name == text(row)))
                }
                column::KIND => best(values, groups, |_, row| text(row) != KINDS[0]),
                column::NAME => best(values, groups, |_, row| !text(row).is_empty()),
                _ => {
                    best(values, groups, |span, row| overriding(text(span).as_bytes(), text(row).as_bytes()))
                }
            }
        }
        Column::Stored(_) | Column::Frame(..) => best(values, groups, |_, row| values.is_valid(row)),
    }
}

fn merge_attributes(values: &ArrayRef, groups: &[Group]) -> Result<ArrayRef> {
    let set = attribute_sets(values)?;
    let merged = groups.iter().map(|group| {
        let of_span: BTreeMap<_, _> = attributes::entries(set(group[0])).collect();
        let (mut all, mut out) = (of_span.clone(), Vec::new());
        for (key, value) in group[1..].iter().flat_map(|&row| attributes::entries(set(row))) {
            let (own, kept) =
                (of_span.get(key).copied().unwrap_or_default(), all.entry(key).or_insert(value));
            *kept = overriding(own, kept).max(overriding(own, value)).2;
        }
        all.into_iter()
            .for_each(|(key, value)| attributes::push(&mut out, key, attributes::Value::Other(value)));
        out
    });
    arrow_cast::cast(&BinaryArray::from_iter_values(merged), values.data_type())
}

/// The distinct events, in order of time.
fn merge_events(lists: &ListArray, groups: &[Group]) -> Result<ArrayRef> {
    let (field, offsets, events, _) = lists.clone().into_parts();
    let fields = RecordBatch::from(events.as_struct());
    let hashes = row_hashes(&fields, &Vec::from_iter(0..fields.num_columns()))?;
    let times = fields.column(super::event::TIME).as_primitive::<TimestampNanosecondType>();
    let merged = Vec::from_iter(groups.iter().map(|group| {
        let all = group.iter().flat_map(|&row| offsets[row] as usize..offsets[row + 1] as usize);
        BTreeMap::from_iter(all.map(|event| ((times.value(event), hashes[event]), event)))
    }));
    let offsets = OffsetBuffer::from_lengths(merged.iter().map(BTreeMap::len));
    let events = take(&events, &indexes(merged.into_iter().flat_map(BTreeMap::into_values)), None)?;
    Ok(Arc::new(ListArray::try_new(field, offsets, events, None)?))
}
