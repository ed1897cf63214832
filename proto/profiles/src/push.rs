//! Requests that carry labelled files: Pyroscope's `push.v1` and Parca's `WriteRaw`.

use bytes::Bytes;
use prost::Message;
use serde::de::DeserializeOwned;
use sextant_model::METRIC_NAME;

use crate::{
    Batch, Limits, Profile,
    builder::{cut, label_profile, labelled},
    error::{Result, malformed},
    fields, json,
    names::SERVICE_NAME,
    pprof,
    wire::{
        parca::WriteRawRequest,
        push::{PushRequest, RawProfileSeries, RawSample},
        types::LabelPair,
    },
};

/// Covers the largest message of a request, in a vector that has just doubled.
const ELEMENT_BYTES: usize = 128;
/// For a speedscope file that only counts samples.
const PERIOD_NS: i64 = 10_000_000;

/// A `push.v1` request in protobuf, without compression.
pub fn encode(profiles: &[Profile]) -> Vec<u8> {
    let series = |profile: &Profile| {
        let labels = [(METRIC_NAME, profile.name.as_str())].into_iter().chain(profile.labels.iter());
        let raw_profile = pprof::to_message(profile).encode_to_vec().into();
        RawProfileSeries {
            labels: labels
                .map(|(name, value)| LabelPair { name: name.into(), value: value.into() })
                .collect(),
            samples: vec![RawSample { raw_profile, id: profile.id.clone() }],
        }
    };
    PushRequest { series: profiles.iter().map(series).collect() }.encode_to_vec()
}

/// Reads a `push.v1` request, and fails if any of its profiles is malformed.
pub fn decode(message: Bytes, is_json: bool, limits: &Limits<'_>) -> Result<Vec<Profile>> {
    let batch = decode_batch(message, is_json, limits)?;
    batch.reason.map_or(Ok(batch.profiles), Err)
}

/// Reads a `push.v1` request.
pub fn decode_batch(message: Bytes, is_json: bool, limits: &Limits<'_>) -> Result<Batch> {
    let request: PushRequest =
        parse(message, is_json, &[1], limits).map_err(|e| e.within("cannot read the push request"))?;
    let mut batch = Batch::default();
    for (series, number) in request.series.iter().zip(1..) {
        let files = series.samples.iter().map(|sample| (&*sample.raw_profile, sample.id.as_str()));
        read_series(&series.labels, files, false, limits, number, &mut batch)?;
    }
    Ok(batch)
}

/// Reads a request of Parca's `WriteRaw`.
pub fn decode_parca(message: Bytes, is_json: bool, limits: &Limits<'_>) -> Result<Batch> {
    let request: WriteRawRequest =
        parse(message, is_json, &[2, 1], limits).map_err(|e| e.within("cannot read the WriteRaw request"))?;
    let mut batch = Batch::default();
    for (series, number) in request.series.iter().zip(1..) {
        let labels = series.labels.as_ref().map_or(&[][..], |set| &set.labels);
        let files = series.samples.iter().map(|sample| (&*sample.raw_profile, ""));
        read_series(labels, files, request.normalized, limits, number, &mut batch)?;
    }
    Ok(batch)
}

/// `path` leads to the messages that have repeated fields.
fn parse<M: Message + Default + DeserializeOwned>(
    message: Bytes,
    is_json: bool,
    path: &[u32],
    limits: &Limits<'_>,
) -> Result<M> {
    if is_json {
        let objects = message.iter().filter(|byte| **byte == b'{').count();
        limits.charge(2 * message.len() + objects * ELEMENT_BYTES)?;
        return serde_json::from_str(&crate::folded::text_of(&message, limits)?).map_err(malformed);
    }
    limits.charge(message.len() + fields::count(&message, path)? * ELEMENT_BYTES)?;
    Ok(M::decode(message)?)
}

fn read_series<'a>(
    pairs: &[LabelPair],
    files: impl Iterator<Item = (&'a [u8], &'a str)>,
    is_normalized: bool,
    limits: &Limits<'_>,
    number: usize,
    batch: &mut Batch,
) -> Result<()> {
    let get = |name: &str| pairs.iter().rfind(|p| p.name == name && !p.value.is_empty()).map(|p| &*p.value);
    let service = [SERVICE_NAME, "service.name", "job"].into_iter().find_map(get);
    let all = pairs.iter().map(|pair| (&*pair.name, &*pair.value));
    let series = match labelled(all.chain(service.map(|service| (SERVICE_NAME, service))).map(Ok), limits) {
        Ok(series) => series,
        Err(error) => {
            // `add` counts the first file.
            batch.rejected += files.skip(1).count();
            return batch.add(Err(error.within(format_args!("series {number}"))), limits);
        }
    };
    // The session tells processes apart that have the same labels.
    let (name, session) = (get(METRIC_NAME).map(cut), cut(get("__session_id__").unwrap_or_default()));
    for (file, id) in files {
        let profile = read_file(file, name.as_deref(), is_normalized, limits).and_then(|mut profile| {
            label_profile(&mut profile, &series);
            let (name, id) = (name.clone().unwrap_or(profile.name), cut(id) + &session);
            limits.charge(name.len() + id.len())?;
            Ok(Profile { name, id, ..profile })
        });
        batch.add(profile.map_err(|e| e.within(format_args!("series {number}"))), limits)?;
    }
    Ok(())
}

fn read_file(file: &[u8], name: Option<&str>, is_normalized: bool, limits: &Limits<'_>) -> Result<Profile> {
    let file = limits.inflate(file)?;
    if !json::is_json(&file) {
        return pprof::decode_with(&file, is_normalized, limits);
    }
    let profiles =
        json::decode(&file, name.filter(|name| *name == "wall").unwrap_or("cpu"), PERIOD_NS, limits)?;
    let [profile] = profiles
        .try_into()
        .map_err(|_| malformed("a pushed speedscope file must have either times or bytes"))?;
    Ok(profile)
}
