//! Gathers samples into profiles: one for each process, type and window of time.

use std::{
    borrow::Cow,
    collections::{BTreeMap, btree_map::Entry},
};

use sextant_model::Labels;
use sextant_profiles::{
    Limits, Profile, Sample, ValueType,
    decoding::{Builder, SERVICE_NAME, add_time, labelled, malformed, name_of},
};

use crate::{
    Result,
    column::Cell,
    ipc::Records,
    stacks::{Seen, Stacks},
};

/// Each sample has its own time. Those of one window share a profile, so that equal stacks are stored once.
const WINDOW_NS: i64 = 10_000_000_000;
/// These differ within a process.
const SAMPLE_LABELS: [&str; 3] = ["cpu", "thread_id", "thread_name"];
/// The first of these names the service.
const SERVICE_LABELS: [&str; 5] = [SERVICE_NAME, "service.name", "job", "container", "comm"];

/// What the samples of a profile share.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key<'a> {
    labels: Labels,
    sample_type: Measure<'a>,
    period_type: Measure<'a>,
    period: i64,
    window: i64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Measure<'a> {
    name: Cow<'a, str>,
    unit: Cow<'a, str>,
}

struct Gathered<'a> {
    builder: Builder<'a>,
    seen: Seen,
    first_ns: i64,
    last_ns: i64,
    /// The longest that a sample declares.
    duration_ns: i64,
}

/// Reads an Arrow stream of samples. `stacks` is the agent's response to [`crate::request_stacks`], or empty.
pub fn decode(samples: &[u8], stacks: &[u8], limits: &Limits<'_>) -> Result<Vec<Profile>> {
    let samples = Records::read(samples, limits)?;
    let stacks = Records::read(stacks, limits).map_err(|e| e.within("the stacks"))?;
    let stacks = Stacks::new(&stacks, limits)?;
    let mut all = BTreeMap::new();
    for row in samples.rows() {
        let row = row?;
        let (time_ns, duration_ns) = (row.field("timestamp")?.integer()?, row.field("duration")?.integer()?);
        let (labels, sample) = labels_of(&row, limits)?;
        // Snapshots of a heap must not be added up.
        let is_delta = row.field("temporality")?.bytes()? == b"delta";
        let key = Key {
            labels,
            sample_type: Measure::of(&row, "sample_type", "sample_unit", limits)?,
            period_type: Measure::of(&row, "period_type", "period_unit", limits)?,
            period: row.field("period")?.integer()?,
            window: if is_delta { time_ns / WINDOW_NS } else { time_ns },
        };
        if key.sample_type.name.is_empty() {
            return Err(malformed("a sample has no sample_type"));
        }
        let gathered = match all.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                limits.charge(2 * size_of::<(Key<'_>, Gathered<'_>)>())?;
                let builder = Builder::new(vec![entry.key().sample_type.to_type()], limits)?;
                entry.insert(Gathered {
                    builder,
                    seen: Seen::new(),
                    first_ns: time_ns,
                    last_ns: time_ns,
                    duration_ns: 0,
                })
            }
        };
        gathered.first_ns = gathered.first_ns.min(time_ns);
        gathered.last_ns = gathered.last_ns.max(time_ns);
        gathered.duration_ns = gathered.duration_ns.max(duration_ns);
        let stack = stacks.add(&row, &mut gathered.builder, &mut gathered.seen, limits)?;
        gathered.builder.add(Sample { stack, values: vec![row.field("value")?.integer()?], ..sample })?;
    }
    all.into_iter().map(|(key, gathered)| gathered.finish(key, limits)).collect()
}

/// The labels of a row's process, and a sample with its other labels and its ids.
fn labels_of(row: &Cell<'_>, limits: &Limits<'_>) -> Result<(Labels, Sample)> {
    let columns = if row.has("labels") { row.field("labels")?.fields("")? } else { row.fields("labels.")? };
    limits.count_frames(columns.len())?;
    let mut pairs =
        columns.iter().map(|(name, cell)| Ok((*name, cell.text()?))).collect::<Result<Vec<_>>>()?;
    pairs.retain(|(_, value)| !value.is_empty());
    let get = |wanted: &str| pairs.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value.clone());
    if let Some(service) = SERVICE_LABELS.into_iter().find_map(get) {
        pairs.push((SERVICE_NAME, service));
    }
    let (own, shared): (Vec<_>, Vec<_>) =
        pairs.into_iter().partition(|(name, _)| SAMPLE_LABELS.contains(name));
    let mut sample = labelled(shared.into_iter().map(Ok), limits)?;
    let own = labelled(own.into_iter().map(Ok), limits)?.labels;
    Ok((std::mem::replace(&mut sample.labels, own), sample))
}

impl<'a> Measure<'a> {
    fn of(row: &Cell<'a>, name: &str, unit: &str, limits: &Limits<'_>) -> Result<Self> {
        let (name, unit) = (row.field(name)?.text()?, row.field(unit)?.text()?);
        limits.charge(3 * (name.len() + unit.len()))?;
        Ok(Self { name, unit })
    }

    fn to_type(&self) -> ValueType {
        ValueType::new(&self.name, &self.unit)
    }
}

impl Gathered<'_> {
    fn finish(self, key: Key<'_>, limits: &Limits<'_>) -> Result<Profile> {
        let mut profile = Profile {
            labels: key.labels,
            time_ns: self.first_ns,
            duration_ns: self.duration_ns.max(self.last_ns.saturating_sub(self.first_ns)),
            period_type: key.period_type.to_type(),
            period: key.period,
            ..self.builder.finish()
        };
        name_of(&mut profile);
        add_time(&mut profile, limits)?;
        Ok(profile)
    }
}
