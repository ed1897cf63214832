//! Converts profiles to rows. Equal profiles give equal rows, in whatever order their samples and frames come.

use std::{collections::BTreeMap, sync::Arc};

use arrow_array::{
    ArrayRef, BinaryArray, FixedSizeBinaryArray, Int32Array, Int64Array, RecordBatch, StringArray,
    TimestampNanosecondArray,
};
use arrow_buffer::OffsetBuffer;
use hashbrown::HashMap;
use sextant_limits::TenantLimits;
use sextant_model::Labels;
use sextant_profiles::{Frame, Part, Profile};
use sextant_tables::{
    ArrowError, Dictionary, IDENTITY_COLUMNS,
    attributes::{self, Value},
    profiles::table,
    symbols_array,
};
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::usage::Reason;

const SERVICE_NAME: &str = "service_name";
const UNKNOWN_SERVICE: &str = "unknown_service";
/// A row without its stack, while it is built.
const ROW_BYTES: usize = 256;

type Invalid = (Reason, String);

/// Names a profile's service in an error.
pub(super) fn sender(profile: &Profile) -> String {
    format!("{:.100}", profile.labels.get(SERVICE_NAME).unwrap_or(UNKNOWN_SERVICE))
}

/// What tells the samples of a profile apart. Frames are ranks.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SampleKey<'a> {
    labels: &'a Labels,
    stack: Vec<u32>,
    span_id: Option<[u8; 8]>,
    trace_id: Option<[u8; 16]>,
}

struct Row {
    time_ns: i64,
    duration_ns: i64,
    period: i64,
    profile_id: [u8; 8],
    profile_type: i32,
    labels: i32,
    index: i64,
    value: i64,
    span_id: Option<[u8; 8]>,
    trace_id: Option<[u8; 16]>,
}

#[derive(Default)]
struct Texts(HashMap<String, i32>);

impl Texts {
    fn key(&mut self, text: &str) -> i32 {
        let next = self.0.len() as i32;
        *self.0.entry_ref(text).or_insert(next)
    }

    fn finish(&self) -> StringArray {
        let mut texts = vec![""; self.0.len()];
        self.0.iter().for_each(|(text, &key)| texts[key as usize] = text);
        texts.into()
    }
}

#[derive(Default)]
struct Lists {
    symbols: Texts,
    keys: Vec<i32>,
    lengths: Vec<usize>,
}

impl Lists {
    fn push(&mut self, keys: impl Iterator<Item = i32>) {
        let start = self.keys.len();
        self.keys.extend(keys);
        self.lengths.push(self.keys.len() - start);
    }

    fn finish(self) -> Result<ArrayRef, ArrowError> {
        i32::try_from(self.keys.len()).map_err(|_| ArrowError::OffsetOverflowError(self.keys.len()))?;
        let offsets = OffsetBuffer::from_lengths(self.lengths);
        Ok(Arc::new(symbols_array(offsets, self.keys, self.symbols.finish())?))
    }
}

#[derive(Default)]
pub(super) struct Rows {
    rows: Vec<Row>,
    types: Texts,
    label_sets: Vec<Labels>,
    stacks: Lists,
    sources: Lists,
}

impl Rows {
    /// An upper bound of the memory that adding a profile takes.
    pub(super) fn memory_for(profile: &Profile) -> usize {
        let symbols = profile.frames.iter().map(|frame| 2 * (frame.function.len() + frame.file.len()) + 128);
        let mut previous = None;
        let samples = profile.samples.iter().map(|sample| {
            let rows = sample.values.iter().filter(|value| **value != 0).count();
            let is_new = previous.replace(&sample.labels) != Some(&sample.labels);
            let labels = profile.labels.as_bytes().len() + sample.labels.as_bytes().len();
            (rows + 1) * (ROW_BYTES + 8 * sample.stack.len()) + if is_new { 3 * labels } else { 0 }
        });
        symbols.chain(samples).fold(0, usize::saturating_add)
    }

    /// Adds all rows of a profile, or none.
    pub(super) fn add(&mut self, profile: &Profile, limits: &TenantLimits) -> Result<(), Invalid> {
        let (frames, ranks) = ranked(&profile.frames);
        let samples = summed(profile, &ranks)?;
        let (mut label_sets, mut label_keys) = (Vec::new(), HashMap::new());
        for key in samples.keys() {
            if !label_keys.contains_key(key.labels) {
                label_keys.insert(key.labels, (self.label_sets.len() + label_sets.len()) as i32);
                label_sets.push(all_labels(profile, key.labels, limits)?);
            }
        }
        self.label_sets.append(&mut label_sets);

        let (profile_id, offset) = match Part::of(profile) {
            Some(part) => {
                (xxh3_64_with_seed(&profile.time_ns.to_le_bytes(), part.whole).to_be_bytes(), part.offset)
            }
            None => (hash(profile, &frames, &samples), 0),
        };
        let functions: Vec<_> = frames.iter().map(|frame| self.stacks.symbols.key(&frame.function)).collect();
        let has_sources = frames.iter().any(|frame| !source(frame).is_empty());
        let sources: Vec<_> = frames.iter().map(|frame| self.sources.symbols.key(&source(frame))).collect();
        for (column, sample_type) in profile.sample_types.iter().enumerate() {
            let profile_type = self.types.key(&profile.type_id(sample_type));
            // A type that is listed twice must not repeat an index.
            let first =
                if profile.sample_types[..column].contains(sample_type) { (column as i64) << 32 } else { 0 };
            for (index, (key, values)) in
                (first + i64::from(offset)..).zip(samples.iter().filter(|(_, values)| values[column] != 0))
            {
                self.stacks.push(key.stack.iter().map(|&rank| functions[rank as usize]));
                self.sources
                    .push(key.stack.iter().filter(|_| has_sources).map(|&rank| sources[rank as usize]));
                self.rows.push(Row {
                    time_ns: profile.time_ns,
                    duration_ns: profile.duration_ns,
                    period: profile.period,
                    profile_id,
                    profile_type,
                    labels: label_keys[key.labels],
                    index,
                    value: values[column],
                    span_id: key.span_id,
                    trace_id: key.trace_id,
                });
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<RecordBatch, ArrowError> {
        let Self { rows, types, label_sets, stacks, sources } = self;
        let numbers =
            |of: fn(&Row) -> i64| Arc::new(Int64Array::from_iter_values(rows.iter().map(of))) as ArrayRef;
        let keys = |of: fn(&Row) -> i32| Int32Array::from_iter_values(rows.iter().map(of));
        let times = TimestampNanosecondArray::from_iter_values(rows.iter().map(|row| row.time_ns));
        let mut columns: Vec<ArrayRef> = vec![Arc::new(times.with_timezone("UTC"))];
        for (name, other_names) in IDENTITY_COLUMNS {
            let mut values = Texts::default();
            // Clients with Prometheus' label syntax spell OpenTelemetry's name with underscores.
            let underscored = other_names[0].replace('.', "_");
            let names = [&[name], other_names, &[&underscored]].concat();
            let key = |labels: &Labels| Some(values.key(names.iter().find_map(|name| labels.get(name))?));
            let key_of_set: Vec<_> = label_sets.iter().map(key).collect();
            let keys = rows.iter().map(|row| key_of_set[row.labels as usize]).collect();
            columns.push(Arc::new(Dictionary::try_new(keys, Arc::new(values.finish()))?));
        }
        let sets = BinaryArray::from_iter_values(label_sets.iter().map(attribute_set));
        columns.extend([
            Arc::new(Dictionary::try_new(keys(|row| row.profile_type), Arc::new(types.finish()))?)
                as ArrayRef,
            Arc::new(Dictionary::try_new(keys(|row| row.labels), Arc::new(sets))?),
            numbers(|row| row.value),
            stacks.finish()?,
            sources.finish()?,
            ids(&rows, |row| row.span_id)?,
            ids(&rows, |row| row.trace_id)?,
            numbers(|row| row.duration_ns),
            numbers(|row| row.period),
            ids(&rows, |row| Some(row.profile_id))?,
            numbers(|row| row.index),
        ]);
        RecordBatch::try_new(table().spec.schema.clone(), columns)
    }
}

fn ids<const N: usize>(rows: &[Row], of: fn(&Row) -> Option<[u8; N]>) -> Result<ArrayRef, ArrowError> {
    Ok(Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(rows.iter().map(of), N as i32)?))
}

fn source(frame: &Frame) -> String {
    if frame.file.is_empty() && frame.line == 0 {
        String::new()
    } else {
        format!("{}:{}", frame.file, frame.line)
    }
}

fn attribute_set(labels: &Labels) -> Vec<u8> {
    let mut set = Vec::new();
    labels.iter().for_each(|(name, value)| attributes::push(&mut set, name.as_bytes(), Value::String(value)));
    set
}

/// The distinct frames in order, and the rank of each given frame among them.
fn ranked(frames: &[Frame]) -> (Vec<&Frame>, Vec<u32>) {
    let mut order: Vec<_> = frames.iter().enumerate().collect();
    order.sort_unstable_by_key(|(_, frame)| (&frame.function, &frame.file, frame.line));
    let (mut distinct, mut ranks) = (Vec::new(), vec![0; frames.len()]);
    for (index, frame) in order {
        distinct.extend((distinct.last() != Some(&frame)).then_some(frame));
        ranks[index] = distinct.len() as u32 - 1;
    }
    (distinct, ranks)
}

/// The values of each distinct sample that has any.
fn summed<'a>(profile: &'a Profile, ranks: &[u32]) -> Result<BTreeMap<SampleKey<'a>, Vec<i64>>, Invalid> {
    let (types, mut sums) = (profile.sample_types.len(), BTreeMap::new());
    for sample in &profile.samples {
        if sample.values.len() != types {
            let problem = format!("a sample has {} values for {types} sample types", sample.values.len());
            return Err((Reason::Invalid, problem));
        }
        if sample.values.iter().all(|value| *value == 0) {
            continue;
        }
        let stack =
            sample.stack.iter().map(|&frame| ranks.get(frame as usize).copied()).collect::<Option<_>>();
        let stack =
            stack.ok_or((Reason::Invalid, "a sample names a frame that does not exist".to_owned()))?;
        let key =
            SampleKey { labels: &sample.labels, stack, span_id: sample.span_id, trace_id: sample.trace_id };
        for (sum, value) in
            sums.entry(key).or_insert_with(|| vec![0i64; types]).iter_mut().zip(&sample.values)
        {
            *sum = sum.saturating_add(*value);
        }
    }
    Ok(sums)
}

fn all_labels(profile: &Profile, of_sample: &Labels, limits: &TenantLimits) -> Result<Labels, Invalid> {
    let mut labels = of_sample.to_builder();
    profile.labels.iter().for_each(|(name, value)| _ = labels.set(name, value));
    if labels.get(SERVICE_NAME).is_none() {
        let service = labels.get("service.name").unwrap_or(UNKNOWN_SERVICE).to_owned();
        labels.set(SERVICE_NAME, &service);
    }
    let labels = labels.build();
    let (name_bytes, value_bytes) = labels
        .iter()
        .fold((0, 0), |(names, values), (name, value)| (name.len().max(names), value.len().max(values)));
    for (key, limit, found) in [
        ("max_label_names_per_series", limits.max_label_names_per_series, labels.len()),
        ("max_label_name_length", limits.max_label_name_length, name_bytes),
        ("max_label_value_length", limits.max_label_value_length, value_bytes),
    ] {
        if limit != 0 && found > limit {
            let problem =
                format!("limit {key} ({limit}) exceeded with {found}; raise it with limits key {key}");
            return Err((Reason::InvalidLabels, problem));
        }
    }
    Ok(labels)
}

fn hash(profile: &Profile, frames: &[&Frame], samples: &BTreeMap<SampleKey<'_>, Vec<i64>>) -> [u8; 8] {
    let mut state = Xxh3::new();
    let mut add = |bytes: &[u8]| {
        state.update(&(bytes.len() as u32).to_le_bytes());
        state.update(bytes);
    };
    [profile.id.as_bytes(), profile.labels.as_bytes(), &profile.time_ns.to_le_bytes()]
        .into_iter()
        .for_each(&mut add);
    for frame in frames {
        [frame.function.as_bytes(), frame.file.as_bytes(), &frame.line.to_le_bytes()]
            .into_iter()
            .for_each(&mut add);
    }
    let mut numbers = Vec::new();
    for (key, values) in samples {
        numbers.clear();
        numbers.extend(key.stack.iter().flat_map(|rank| rank.to_le_bytes()));
        numbers.extend(values.iter().flat_map(|value| value.to_le_bytes()));
        [key.labels.as_bytes(), &key.span_id.unwrap_or_default(), &numbers].into_iter().for_each(&mut add);
    }
    state.digest().to_be_bytes()
}
