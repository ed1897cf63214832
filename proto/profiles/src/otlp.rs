//! OTLP profiles (`v1development`), which refer to the tables of their request's dictionary.

use std::borrow::Cow;

use hashbrown::{HashMap, HashSet};
use opentelemetry_proto::tonic::{
    collector::profiles::v1development::ExportProfilesServiceRequest,
    common::v1::{AnyValue, KeyValue, any_value::Value},
    profiles::v1development::{self as otlp, ProfilesDictionary},
};
use sextant_model::Labels;

use crate::{
    Batch, Limits, Profile, Sample, ValueType,
    builder::{Builder, address_name, cut, labelled, labels_of},
    error::{Result, malformed},
    limits::{LABELS_MAX, at_most},
    names::{SERVICE_NAME, add_time, name_of},
};

/// The agent asks for a label with an attribute of this prefix.
const LABEL_PREFIX: &str = "sextant.label.";

/// Converts a request. Attributes become labels, except for lists, maps and bytes, and for the numbers of samples.
pub fn decode(request: &ExportProfilesServiceRequest, limits: &Limits<'_>) -> Result<Batch> {
    let empty = ProfilesDictionary::default();
    let dictionary = Dictionary(request.dictionary.as_ref().unwrap_or(&empty));
    let mut batch = Batch::default();
    for group in &request.resource_profiles {
        let resource = group.resource.as_ref().map_or(&[][..], |resource| &resource.attributes);
        for scope in &group.scope_profiles {
            let first = batch.profiles.len();
            for profile in &scope.profiles {
                let place = format!("profile {}", batch.profiles.len() + batch.rejected + 1);
                batch.add(
                    dictionary.profile(profile, resource, limits).map_err(|e| e.within(place)),
                    limits,
                )?;
            }
            // A pprof file becomes a profile for each sample type, and one of them may have the time already.
            let profiles = &mut batch.profiles[first..];
            let sent: HashSet<_> = profiles.iter().flat_map(|profile| profile.sample_types.clone()).collect();
            for profile in profiles.iter_mut().filter(|profile| !sent.contains(&profile.period_type)) {
                add_time(profile, limits)?;
            }
        }
    }
    Ok(batch)
}

struct Dictionary<'a>(&'a ProfilesDictionary);

/// The index 0 means "none", even if the table is empty.
fn entry<'a, T>(table: &'a [T], index: i32, what: &str) -> Result<Option<&'a T>> {
    match usize::try_from(index).ok().and_then(|index| table.get(index)) {
        None if index != 0 => Err(malformed(format_args!("the dictionary lacks {what} {index}"))),
        found => Ok(found),
    }
}

impl<'a> Dictionary<'a> {
    fn text(&self, index: i32) -> Result<&'a str> {
        Ok(entry(&self.0.string_table, index, "string")?.map_or("", |text| text))
    }

    fn value_type(&self, value: Option<otlp::ValueType>) -> Result<ValueType> {
        let value = value.unwrap_or_default();
        Ok(ValueType {
            name: cut(self.text(value.type_strindex)?),
            unit: cut(self.text(value.unit_strindex)?),
        })
    }

    /// Empty if the value makes no label.
    fn value(&self, value: Option<&'a AnyValue>, with_numbers: bool) -> Result<String> {
        Ok(match value.and_then(|any| any.value.as_ref()) {
            Some(Value::StringValue(text)) => cut(text),
            Some(Value::StringValueStrindex(index)) => cut(self.text(*index)?),
            Some(Value::BoolValue(value)) => value.to_string(),
            Some(Value::IntValue(value)) if with_numbers => value.to_string(),
            Some(Value::DoubleValue(value)) if with_numbers => value.to_string(),
            _ => String::new(),
        })
    }

    fn attribute(&self, index: i32, with_numbers: bool) -> Result<(&'a str, String)> {
        match entry(&self.0.attribute_table, index, "attribute")? {
            Some(found) => {
                Ok((self.text(found.key_strindex)?, self.value(found.value.as_ref(), with_numbers)?))
            }
            None => Ok(Default::default()),
        }
    }

    fn labels(&self, resource: &'a [KeyValue], own: &[i32], limits: &Limits<'_>) -> Result<Labels> {
        at_most(LABELS_MAX, resource.len() + own.len(), "attributes")?;
        limits.count_frames(resource.len())?;
        let own = own.iter().map(|index| self.attribute(*index, true));
        let resource = resource.iter().map(|pair| {
            let key = if pair.key.is_empty() { self.text(pair.key_strindex)? } else { &pair.key };
            Ok((key.strip_prefix(LABEL_PREFIX).unwrap_or(key), self.value(pair.value.as_ref(), true)?))
        });
        let mut pairs = own.chain(resource).collect::<Result<Vec<_>>>()?;
        pairs.retain(|(_, value)| !value.is_empty());
        let get = |name: &str| pairs.iter().rfind(|(key, _)| *key == name).map(|(_, value)| value.clone());
        let program = || Some(cut(&format!("unknown_service:{}", get("process.executable.name")?)));
        let service = get(SERVICE_NAME).or_else(|| get("service.name")).or_else(program);
        pairs.retain(|(name, _)| *name != "service.name");
        labels_of(pairs.into_iter().chain(service.map(|service| (SERVICE_NAME, service))), limits)
    }

    fn profile(
        &self,
        sent: &otlp::Profile,
        resource: &'a [KeyValue],
        limits: &Limits<'_>,
    ) -> Result<Profile> {
        let sample_type = self.value_type(sent.sample_type)?;
        if sample_type.name.is_empty() {
            return Err(malformed("it has no sample type"));
        }
        let mut builder = Builder::new(vec![sample_type], limits)?;
        let mut frames = HashMap::new();
        let mut label_sets: HashMap<&[i32], Sample> = HashMap::new();
        for sample in &sent.samples {
            let stack = entry(&self.0.stack_table, sample.stack_index, "stack")?;
            // A location stands for each of its lines, or for its address.
            let lines = stack.iter().flat_map(|stack| &stack.location_indices).flat_map(|index| {
                let location = self.0.location_table.get(*index as usize);
                (0..location.map_or(0, |location| location.lines.len()).max(1))
                    .map(move |line| (*index, line))
            });
            let stack = builder.stack(lines, |builder, key| match frames.get(&key) {
                Some(frame) => Ok(*frame),
                None => {
                    limits.charge(64)?;
                    self.frame(key, builder).inspect(|frame| _ = frames.insert(key, *frame))
                }
            })?;
            let indices = &sample.attribute_indices[..];
            if !label_sets.contains_key(indices) {
                limits.charge(4 * size_of::<Sample>())?;
                label_sets
                    .insert(indices, labelled(indices.iter().map(|i| self.attribute(*i, false)), limits)?);
            }
            let mut stored = Sample { stack, values: vec![value_of(sample)?], ..label_sets[indices].clone() };
            if let Some(link) = entry(&self.0.link_table, sample.link_index, "link")? {
                stored.span_id = id_of(&link.span_id).or(stored.span_id);
                stored.trace_id = id_of(&link.trace_id).or(stored.trace_id);
            }
            builder.add(stored)?;
        }
        let nanoseconds =
            |ns: u64| i64::try_from(ns).map_err(|_| malformed(format_args!("the time {ns} is out of range")));
        let first_sample =
            || sent.samples.iter().flat_map(|sample| &sample.timestamps_unix_nano).min().copied();
        let mut profile = Profile {
            labels: self.labels(resource, &sent.attribute_indices, limits)?,
            id: id_of(&sent.profile_id)
                .map_or_else(String::new, |id| format!("{:032x}", u128::from_be_bytes(id))),
            time_ns: nanoseconds(
                Some(sent.time_unix_nano).filter(|ns| *ns != 0).or_else(first_sample).unwrap_or(0),
            )?,
            duration_ns: nanoseconds(sent.duration_nano)?,
            period_type: self.value_type(sent.period_type)?,
            period: sent.period,
            ..builder.finish()
        };
        limits.charge(3 * (profile.period_type.name.len() + profile.period_type.unit.len()))?;
        name_of(&mut profile);
        Ok(profile)
    }

    fn frame(&self, (index, line): (i32, usize), builder: &mut Builder<'_>) -> Result<u32> {
        let Some(location) = entry(&self.0.location_table, index, "location")? else {
            return builder.frame("", "", 0);
        };
        let line = location.lines.get(line).copied().unwrap_or_default();
        let function = entry(&self.0.function_table, line.function_index, "function")?;
        let function = function.copied().filter(|_| !location.lines.is_empty()).unwrap_or_default();
        let name: Cow<'_, str> =
            match (self.text(function.name_strindex)?, self.text(function.system_name_strindex)?) {
                ("", "") => {
                    let mapping = entry(&self.0.mapping_table, location.mapping_index, "mapping")?;
                    let (path, start, offset) =
                        mapping.map_or((0, 0, 0), |m| (m.filename_strindex, m.memory_start, m.file_offset));
                    let offset = location
                        .address
                        .checked_sub(start)
                        .map_or(location.address, |at| at.wrapping_add(offset));
                    address_name(self.text(path)?, offset).into()
                }
                ("", name) | (name, _) => name.into(),
            };
        builder.frame(&name, self.text(function.filename_strindex)?, line.line)
    }
}

/// A timestamp without a value counts as 1.
fn value_of(sample: &otlp::Sample) -> Result<i64> {
    if sample.values.is_empty() {
        return match sample.timestamps_unix_nano.len() {
            0 => Err(malformed("a sample has neither values nor timestamps in the fields of OTLP 1.10")),
            count => Ok(count as i64),
        };
    }
    let sum = sample.values.iter().try_fold(0, |sum: i64, value| sum.checked_add(*value));
    sum.ok_or_else(|| malformed("the values of a sample overflow"))
}

fn id_of<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    bytes.try_into().ok().filter(|id| *id != [0; N])
}
