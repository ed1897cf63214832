//! Names profiles as Pyroscope does, whose type ids dashboards rely on.

use crate::{Profile, ValueType};

pub(crate) const CPU: &str = "process_cpu";
pub(crate) const SERVICE_NAME: &str = "service_name";

/// Sets the name that goes with a profile's types, and a period type if there is none.
pub(crate) fn name_of(profile: &mut Profile) {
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
