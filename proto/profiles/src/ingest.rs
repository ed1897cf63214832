//! Pyroscope's `/ingest`: a file in one of several formats, which the query string describes.

mod options;

use std::collections::BTreeMap;

use serde::Deserialize;

use self::options::Format;
pub use self::options::Options;
use crate::{
    Limits, Profile,
    builder::{cut, label_profile},
    delta::{self, Totals},
    error::{Result, malformed},
    folded, jfr, json,
    limits::at_most,
    names::{self, add_time},
    pprof,
    time::EARLIEST_NS,
};

const CONFIG_BYTES_MAX: usize = 64 << 10;

/// The parts of a form, or just a body. A missing part is empty, and files may be gzipped.
#[derive(Clone, Copy, Default)]
pub struct Upload<'a> {
    pub profile: &'a [u8],
    /// The pprof file that cumulative types are counted from.
    pub prev_profile: &'a [u8],
    pub sample_type_config: &'a [u8],
    /// The labels of a JFR recording's events.
    pub labels: &'a [u8],
}

#[derive(Deserialize)]
struct TypeConfig {
    #[serde(default, rename = "display-name")]
    display_name: String,
    #[serde(default)]
    cumulative: bool,
}

/// Reads an upload. A profile's time is 0 if neither the options nor the file have one.
pub fn decode(options: &Options, upload: Upload<'_>, limits: &Limits<'_>) -> Result<Vec<Profile>> {
    let file = limits.inflate(upload.profile)?;
    let format = options.format.unwrap_or_else(|| match &*file {
        file if file.starts_with(jfr::MAGIC) => Format::Jfr,
        // The first string of every pprof file has the length 0.
        file if file.contains(&0) && encoding_rs::Encoding::for_bom(file).is_none() => Format::Pprof,
        file if json::is_json(file) => Format::Json,
        _ => Format::Folded,
    });
    let mut profiles = match format {
        Format::Pprof => vec![read_pprof(&file, options, upload, limits)?],
        Format::Jfr => jfr::decode(&file, upload.labels, options.period_ns, limits)
            .map_err(|e| e.within("cannot read the JFR recording"))?,
        Format::Json => {
            json::decode(&file, options.suffix.unwrap_or(options.suffix_of_units), options.period_ns, limits)?
        }
        Format::Folded | Format::Lines => vec![
            read_text(&file, format == Format::Folded, options, limits)
                .map_err(|e| e.within("cannot read the folded stacks"))?,
        ],
    };
    for profile in &mut profiles {
        // `from` is too coarse to tell uploads apart.
        profile.id = format!("{}/{}", options.session, profile.time_ns);
        label_profile(profile, &options.series);
        let recorded = Some(profile.time_ns).filter(|ns| *ns >= EARLIEST_NS);
        // `from` wins, because the time in Node's files is the end of the interval.
        profile.time_ns = options.from_ns.or(recorded).or(options.until_ns).unwrap_or(profile.time_ns);
        if let (0, Some(from), Some(until)) = (profile.duration_ns, options.from_ns, options.until_ns) {
            profile.duration_ns = until - from;
        }
    }
    Ok(profiles)
}

fn read_text(file: &[u8], has_counts: bool, options: &Options, limits: &Limits<'_>) -> Result<Profile> {
    let (name, sample_type, period_type) =
        names::of_suffix(options.suffix.unwrap_or(options.suffix_of_units));
    let period_ns = (period_type.unit == "nanoseconds").then_some(options.period_ns);
    let types = [sample_type].into_iter().chain(period_ns.map(|_| period_type.clone())).collect();
    let profile = folded::decode(file, has_counts, types, period_ns, limits)?;
    Ok(Profile { name: name.to_owned(), period_type, period: period_ns.unwrap_or(1), ..profile })
}

fn read_pprof(file: &[u8], options: &Options, upload: Upload<'_>, limits: &Limits<'_>) -> Result<Profile> {
    at_most(CONFIG_BYTES_MAX, upload.sample_type_config.len(), "bytes of sample_type_config")?;
    let config: Option<BTreeMap<String, TypeConfig>> = match upload.sample_type_config.trim_ascii() {
        [] => None,
        json => {
            serde_json::from_slice(json).map_err(|e| malformed(e).within("invalid sample_type_config"))?
        }
    };
    let config = config.unwrap_or_default();
    let mut profile = pprof::decode(file, limits)?;
    // Go's block and mutex profiles have the same types.
    let shown_as = profile.sample_types.iter().filter_map(|t| Some(&*config.get(&t.name)?.display_name));
    let named = shown_as.chain(options.suffix).map(|suffix| names::of_suffix(suffix).0).find(|name| {
        matches!((*name, &*profile.name), ("mutex" | "block", "block") | ("goroutines", "goroutine"))
    });
    if let Some(name) = named {
        profile.name = name.to_owned();
    }
    if !upload.prev_profile.is_empty() {
        let previous = pprof::decode(upload.prev_profile, limits).map_err(|e| e.within("prev_profile"))?;
        if previous.sample_types != profile.sample_types {
            return Err(malformed("prev_profile has other sample types than profile"));
        }
        let is_cumulative =
            |name: &str| config.get(name).map_or(delta::is_cumulative(name), |c| c.cumulative);
        let cumulative: Vec<_> = profile.sample_types.iter().map(|t| is_cumulative(&t.name)).collect();
        limits.charge((previous.samples.len() + profile.samples.len()) * (128 + 8 * cumulative.len()))?;
        Totals::of(&previous).subtract_from(&mut profile, &cumulative);
    }
    if profile.period <= 0 && profile.period_type.unit == "nanoseconds" {
        profile.period = options.period_ns;
    }
    // A flame graph merges frames by name.
    for frame in profile.frames.iter_mut().filter(|frame| options.has_bare_names && !frame.file.is_empty()) {
        limits.charge(frame.file.len())?;
        frame.function = cut(&format!("{} {}", frame.file, frame.function));
    }
    add_time(&mut profile, limits).map(|()| profile)
}
