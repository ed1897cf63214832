//! Builds the columns of spans whose fields are borrowed from a request.

use std::{borrow::Cow, hash::Hash, sync::Arc};

use arrow_array::{
    ArrayRef, BinaryArray, FixedSizeBinaryArray, Int32Array, Int64Array, ListArray, RecordBatch, StringArray,
    StructArray, TimestampNanosecondArray, UInt32Array, cast::AsArray,
};
use arrow_buffer::OffsetBuffer;
use arrow_schema::Fields;
use hashbrown::HashMap;

use super::{KINDS, Origin, STATUSES, event, item, link, table};
use crate::{Dictionary, IDENTITY_COLUMNS, Result, attributes, column::binary_array};

#[derive(Default)]
pub(super) struct Span<'a> {
    pub trace_id: &'a [u8],
    pub id: &'a [u8],
    pub parent_id: &'a [u8],
    pub trace_state: &'a str,
    pub name: &'a str,
    pub status_message: &'a str,
    pub start: u64,
    pub end: u64,
    pub kind: i32,
    pub status: i32,
    pub flags: u32,
    pub dropped_attributes: u32,
    pub dropped_events: u32,
    pub dropped_links: u32,
    /// How many it has.
    pub events: usize,
    pub links: usize,
}

#[derive(Default)]
pub(super) struct Event<'a> {
    pub time: u64,
    pub name: &'a str,
    pub dropped_attributes: u32,
}

#[derive(Default)]
pub(super) struct Link<'a> {
    pub trace_id: &'a [u8],
    pub span_id: &'a [u8],
    pub trace_state: &'a str,
    pub dropped_attributes: u32,
    pub flags: u32,
}

#[derive(Default)]
pub(super) struct Scope<'a> {
    pub name: &'a str,
    pub version: &'a str,
    pub origin: Option<String>,
}

/// Items that each have a set of attributes.
#[derive(Default)]
pub(super) struct Items<T> {
    pub all: Vec<T>,
    pub sets: Vec<u8>,
    ends: Vec<i32>,
}

impl<T> Items<T> {
    /// `write` appends the item's set.
    pub fn push(&mut self, item: T, write: impl FnOnce(&mut Vec<u8>)) {
        self.all.push(item);
        write(&mut self.sets);
        self.ends.push(self.sets.len() as i32);
    }

    fn finish(mut self) -> Result<(Vec<T>, ArrayRef)> {
        self.ends.insert(0, 0);
        Ok((self.all, binary_array(self.ends, self.sets)?))
    }
}

/// Valid spans. A scope and a resource are added after their spans.
#[derive(Default)]
pub(super) struct Rows<'a> {
    pub spans: Items<Span<'a>>,
    pub events: Items<Event<'a>>,
    pub links: Items<Link<'a>>,
    scopes: Items<Scope<'a>>,
    resources: Items<()>,
    /// For each span, the index of its scope and of its resource.
    scope_keys: Vec<i32>,
    resource_keys: Vec<i32>,
}

fn is_zero(id: &[u8]) -> bool {
    id.iter().all(|byte| *byte == 0)
}

impl Span<'_> {
    /// Returns the reason if the span cannot be stored.
    pub fn check(&self, events: &[Event<'_>], links: &[Link<'_>]) -> std::result::Result<(), String> {
        let length = |what: &str, id: &[u8], allowed: &[usize]| match allowed.contains(&id.len()) {
            true => Ok(()),
            false => Err(format!("the {what} has {} bytes, expected {}", id.len(), allowed[0])),
        };
        length("trace id", self.trace_id, &[16])?;
        length("span id", self.id, &[8])?;
        length("parent span id", self.parent_id, &[8, 0])?;
        for link in links {
            length("trace id of a link", link.trace_id, &[16, 0])?;
            length("span id of a link", link.span_id, &[8, 0])?;
        }
        if is_zero(self.trace_id) || is_zero(self.id) {
            return Err("the trace id and the span id must not be all zeros".to_owned());
        }
        let mut times = events.iter().map(|event| event.time).chain([self.start, self.end]);
        if let Some(time) = times.find(|time| i64::try_from(*time).is_err()) {
            return Err(format!("the timestamp {time} is after the year 2262"));
        }
        Ok(())
    }
}

impl<'a> Rows<'a> {
    /// Sets the scope of the spans that have none yet.
    pub fn end_scope(
        &mut self,
        name: &'a str,
        version: &'a str,
        origin: &Origin,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        if self.scope_keys.len() < self.spans.all.len() {
            self.scope_keys.resize(self.spans.all.len(), self.scopes.all.len() as i32);
            let origin = (*origin != Origin::default()).then(|| serde_json::to_string(origin).ok()).flatten();
            self.scopes.push(Scope { name, version, origin }, write);
        }
    }

    /// Sets the resource of the spans that have none yet.
    pub fn end_resource(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        if self.resource_keys.len() < self.spans.all.len() {
            self.resource_keys.resize(self.spans.all.len(), self.resources.all.len() as i32);
            self.resources.push((), write);
        }
    }

    /// The rows, with the schema of the table's specification.
    pub fn finish(self) -> Result<RecordBatch> {
        let [resource_keys, scope_keys] = [self.resource_keys, self.scope_keys].map(Int32Array::from);
        let ((rows, span_sets), (scopes, scope_sets)) = (self.spans.finish()?, self.scopes.finish()?);
        let (_, resource_sets) = self.resources.finish()?;
        let spans = || rows.iter();
        let mut columns = vec![times(spans().map(|span| span.start))];
        for (_, keys) in IDENTITY_COLUMNS {
            let sets: &BinaryArray = resource_sets.as_binary();
            let value =
                |set| keys.iter().find_map(|key| attributes::get(set, key)).map(attributes::Value::text);
            columns.push(shared_texts(sets.iter().map(|set| set.and_then(value)), &resource_keys)?);
        }
        columns.extend([
            ids(spans().map(|span| span.trace_id), 16)?,
            ids(spans().map(|span| span.id), 8)?,
            ids(spans().map(|span| if is_zero(span.parent_id) { &[] } else { span.parent_id }), 8)?,
            strings(spans().map(|span| span.name))?,
            texts(spans().map(|span| span.kind), |code| code_name(&KINDS, code))?,
            Arc::new(Int64Array::from_iter_values(spans().map(|span| span.end as i64 - span.start as i64))),
            texts(spans().map(|span| span.status), |code| code_name(&STATUSES, code))?,
            strings(spans().map(|span| span.status_message))?,
            span_sets,
            Arc::new(Dictionary::try_new(resource_keys, resource_sets)?),
            list(event::fields(), spans().map(|span| span.events), events(self.events)?)?,
            list(link::fields(), spans().map(|span| span.links), links(self.links)?)?,
            strings(spans().map(|span| span.trace_state))?,
            counts(spans().map(|span| span.flags)),
            counts(spans().map(|span| span.dropped_attributes)),
            counts(spans().map(|span| span.dropped_events)),
            counts(spans().map(|span| span.dropped_links)),
            shared_texts(scopes.iter().map(|scope| Some(scope.name)), &scope_keys)?,
            shared_texts(scopes.iter().map(|scope| Some(scope.version)), &scope_keys)?,
            Arc::new(Dictionary::try_new(scope_keys.clone(), scope_sets)?),
            shared_texts(scopes.iter().map(|scope| scope.origin.as_ref()), &scope_keys)?,
        ]);
        RecordBatch::try_new(table().spec.schema.clone(), columns)
    }
}

/// Empty strings are not compared: glibc's `memcmp` is very slow on their dangling pointer.
fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

fn strings<'a>(values: impl Iterator<Item = &'a str>) -> Result<ArrayRef> {
    texts(values.map(non_empty), |text| text.unwrap_or_default().into())
}

fn texts<'a, V: Copy + Default + Eq + Hash>(
    values: impl Iterator<Item = V>,
    text: impl Fn(V) -> Cow<'a, str>,
) -> Result<ArrayRef> {
    let mut distinct = Distinct::default();
    let keys = Vec::from_iter(values.map(|value| distinct.key(value)));
    dictionary(keys.into(), distinct.values.into_iter().map(text))
}

/// Numbers values in the order of their first use.
#[derive(Default)]
struct Distinct<V> {
    values: Vec<V>,
    /// Without the first value, which is often the only one.
    later: HashMap<V, i32>,
}

impl<V: Copy + Eq + Hash> Distinct<V> {
    fn key(&mut self, value: V) -> i32 {
        if self.values.is_empty() {
            self.values.push(value);
        }
        if self.values[0] == value {
            return 0;
        }
        *self.later.entry(value).or_insert_with(|| {
            self.values.push(value);
            self.values.len() as i32 - 1
        })
    }
}

fn dictionary(keys: Int32Array, values: impl Iterator<Item = impl AsRef<str>>) -> Result<ArrayRef> {
    Ok(Arc::new(Dictionary::try_new(keys, Arc::new(StringArray::from_iter_values(values)))?))
}

fn events(events: Items<Event<'_>>) -> Result<Vec<ArrayRef>> {
    let (all, sets) = events.finish()?;
    Ok(vec![
        times(all.iter().map(|event| event.time)),
        Arc::new(StringArray::from_iter_values(all.iter().map(|event| event.name))),
        sets,
        counts(all.iter().map(|event| event.dropped_attributes)),
    ])
}

fn links(links: Items<Link<'_>>) -> Result<Vec<ArrayRef>> {
    let (all, sets) = links.finish()?;
    Ok(vec![
        ids(all.iter().map(|link| link.trace_id), 16)?,
        ids(all.iter().map(|link| link.span_id), 8)?,
        Arc::new(StringArray::from_iter_values(all.iter().map(|link| link.trace_state))),
        sets,
        counts(all.iter().map(|link| link.dropped_attributes)),
        counts(all.iter().map(|link| link.flags)),
    ])
}

fn code_name(names: &[&'static str], code: i32) -> Cow<'static, str> {
    let name = usize::try_from(code).ok().and_then(|code| names.get(code));
    name.map_or_else(|| code.to_string().into(), |name| (*name).into())
}

fn times(values: impl Iterator<Item = u64>) -> ArrayRef {
    Arc::new(TimestampNanosecondArray::from_iter_values(values.map(|time| time as i64)).with_timezone("UTC"))
}

fn counts(values: impl Iterator<Item = u32>) -> ArrayRef {
    Arc::new(UInt32Array::from_iter_values(values))
}

/// An empty id is null.
fn ids<'a>(values: impl Iterator<Item = &'a [u8]>, size: i32) -> Result<ArrayRef> {
    let values = values.map(|id| (!id.is_empty()).then_some(id));
    Ok(Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(values, size)?))
}

/// A column that gives each row the value at its index.
fn shared_texts(
    values: impl Iterator<Item = Option<impl AsRef<str>>>,
    indexes: &Int32Array,
) -> Result<ArrayRef> {
    let (values, mut distinct) = (Vec::from_iter(values), Distinct::default());
    let keys =
        Vec::from_iter(values.iter().map(|value| Some(distinct.key(non_empty(value.as_ref()?.as_ref())))));
    let keys_of_rows = || indexes.values().iter().map(|&index| keys[index as usize]);
    let nulls = keys.contains(&None).then(|| keys_of_rows().map(|key| key.is_some()).collect());
    let keys = Int32Array::new(keys_of_rows().map(Option::unwrap_or_default).collect(), nulls);
    dictionary(keys, distinct.values.into_iter().map(Option::unwrap_or_default))
}

fn list(fields: Fields, lengths: impl Iterator<Item = usize>, columns: Vec<ArrayRef>) -> Result<ArrayRef> {
    let items = Arc::new(StructArray::try_new(fields.clone(), columns, None)?);
    Ok(Arc::new(ListArray::try_new(item(fields), OffsetBuffer::from_lengths(lengths), items, None)?))
}
