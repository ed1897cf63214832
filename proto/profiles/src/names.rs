//! Names profiles as Pyroscope does, whose type ids dashboards rely on.

use crate::{
    Limits, Profile, ValueType,
    error::{Result, malformed},
};

pub(crate) const CPU: &str = "process_cpu";
pub const SERVICE_NAME: &str = "service_name";

/// Sets the name that goes with a profile's types, and a period type if there is none.
pub fn name_of(profile: &mut Profile) {
    let types = || profile.sample_types.iter().map(|t| t.name.as_str());
    let known = |name: &str| match name {
        "cpu" => Some(CPU),
        "wall" => Some("wall"),
        "space" | "objects" | "heap" => Some("memory"),
        _ if name.starts_with("alloc_") || name.starts_with("inuse_") => Some("memory"),
        "contentions" | "delay" => Some("block"),
        "lock_count" | "lock_time" => Some("mutex"),
        _ => None,
    };
    let period = profile.period_type.name.as_str();
    let first = types().find(|name| !name.is_empty());
    let name = known(period).or_else(|| types().find_map(known));
    let name = name.or(first.map(|name| if name == "samples" && period.is_empty() { CPU } else { name }));
    profile.name = name.unwrap_or("unknown").to_owned();
    if period.is_empty() {
        profile.period_type = match profile.name.as_str() {
            CPU => ValueType::new("cpu", "nanoseconds"),
            "memory" => ValueType::new("space", "bytes"),
            _ => profile.sample_types.last().cloned().unwrap_or_default(),
        };
    }
}

/// A name and a unit.
type Pair = (&'static str, &'static str);

const SAMPLES: Pair = ("samples", "count");
const CPU_TIME: Pair = ("cpu", "nanoseconds");
const SPACE: Pair = ("space", "bytes");
const CONTENTIONS: Pair = ("contentions", "count");
const DELAY: Pair = ("delay", "nanoseconds");

/// The endings of application names at `/ingest`, each with its profile name, sample type and period type.
pub(crate) const SUFFIXES: [(&str, &str, Pair, Pair); 18] = [
    ("cpu", CPU, SAMPLES, CPU_TIME),
    ("itimer", CPU, SAMPLES, CPU_TIME),
    ("wall", "wall", SAMPLES, ("wall", "nanoseconds")),
    ("alloc_objects", "memory", ("alloc_objects", "count"), SPACE),
    ("alloc_space", "memory", ("alloc_space", "bytes"), SPACE),
    ("inuse_objects", "memory", ("inuse_objects", "count"), SPACE),
    ("inuse_space", "memory", ("inuse_space", "bytes"), SPACE),
    ("alloc_in_new_tlab_objects", "memory", ("alloc_in_new_tlab_objects", "count"), SPACE),
    ("alloc_in_new_tlab_bytes", "memory", ("alloc_in_new_tlab_bytes", "bytes"), SPACE),
    ("alloc_outside_tlab_objects", "memory", ("alloc_outside_tlab_objects", "count"), SPACE),
    ("alloc_outside_tlab_bytes", "memory", ("alloc_outside_tlab_bytes", "bytes"), SPACE),
    ("goroutines", "goroutines", ("goroutine", "count"), ("goroutine", "count")),
    ("mutex_count", "mutex", CONTENTIONS, CONTENTIONS),
    ("mutex_duration", "mutex", DELAY, CONTENTIONS),
    ("lock_count", "mutex", CONTENTIONS, CONTENTIONS),
    ("lock_duration", "mutex", DELAY, CONTENTIONS),
    ("block_count", "block", CONTENTIONS, CONTENTIONS),
    ("block_duration", "block", DELAY, CONTENTIONS),
];

/// The profile name, sample type and period type of a suffix. An unknown one means CPU.
pub(crate) fn of_suffix(suffix: &str) -> (&'static str, ValueType, ValueType) {
    let (_, name, sample, period) = *SUFFIXES.iter().find(|known| known.0 == suffix).unwrap_or(&SUFFIXES[0]);
    (name, ValueType::new(sample.0, sample.1), ValueType::new(period.0, period.1))
}

/// Adds the time that the samples stand for, if a profile only counts them. Dashboards ask for the time.
pub fn add_time(profile: &mut Profile, limits: &Limits<'_>) -> Result<()> {
    let only_counts = matches!(&profile.sample_types[..], [only] if only.name == SAMPLES.0);
    if !only_counts || profile.period <= 0 || profile.period_type.unit != "nanoseconds" {
        return Ok(());
    }
    limits.charge(8 * profile.samples.len())?;
    profile.sample_types.push(profile.period_type.clone());
    for sample in &mut profile.samples {
        limits.count_frames(1 + sample.stack.len())?;
        let count = sample.values[0];
        let time = count.checked_mul(profile.period);
        let time = time.ok_or_else(|| {
            malformed(format_args!("{count} samples overflow when converted to nanoseconds"))
        })?;
        sample.values = vec![count, time];
    }
    Ok(())
}
