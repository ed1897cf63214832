//! Collects the frames and samples of a profile, within the limits.

use hashbrown::HashMap;
use sextant_model::{Labels, LabelsBuilder};

use crate::{
    Frame, Limits, Profile, Sample, ValueType,
    error::{Result, malformed},
    generated::remove_ids,
    limits::{DEPTH_MAX, LABELS_MAX, NAME_BYTES_MAX, TYPES_MAX, at_most},
};

/// The outermost frame of a stack that was too deep.
const TRUNCATED: &str = "[truncated]";
const UNKNOWN: &str = "[unknown]";

pub struct Builder<'a> {
    limits: &'a Limits<'a>,
    sample_types: Vec<ValueType>,
    frames: HashMap<Frame, u32>,
    samples: Vec<Sample>,
}

impl<'a> Builder<'a> {
    pub fn new(sample_types: Vec<ValueType>, limits: &'a Limits<'a>) -> Result<Self> {
        at_most(TYPES_MAX, sample_types.len(), "sample types")?;
        let names: usize =
            sample_types.iter().map(|t| size_of::<ValueType>() + t.name.len() + t.unit.len()).sum();
        limits.charge(2 * size_of::<Profile>() + names)?;
        Ok(Self { limits, sample_types, frames: HashMap::new(), samples: Vec::new() })
    }

    /// The index of a frame.
    pub fn frame(&mut self, function: &str, file: &str, line: i64) -> Result<u32> {
        let function = if function.is_empty() { UNKNOWN } else { function };
        let frame = Frame { function: cut(function), file: cut(file), line: line.try_into().unwrap_or(0) };
        let bytes = frame.function.len() + frame.file.len();
        // Hashing a long name again and again is work too.
        self.limits.count_frames(bytes / 64)?;
        if let Some(index) = self.frames.get(&frame) {
            return Ok(*index);
        }
        self.limits.charge(4 * size_of::<Frame>() + bytes)?;
        let index = self.frames.len() as u32;
        self.frames.insert(frame, index);
        Ok(index)
    }

    /// Makes a stack of places that come innermost first. `frame` gives the index of each.
    pub fn stack<T>(
        &mut self,
        places: impl IntoIterator<Item = T>,
        mut frame: impl FnMut(&mut Self, T) -> Result<u32>,
    ) -> Result<Vec<u32>> {
        let mut stack = Vec::new();
        for place in places.into_iter().take(DEPTH_MAX + 1) {
            // Here, so that a stack counts even if it turns out to be malformed.
            self.limits.count_frames(self.sample_types.len())?;
            stack.push(frame(self, place)?);
        }
        if stack.len() > DEPTH_MAX {
            stack.truncate(DEPTH_MAX - 1);
            stack.push(self.frame(TRUNCATED, "", 0)?);
        }
        stack.reverse();
        stack.shrink_to_fit();
        Ok(stack)
    }

    pub fn add(&mut self, sample: Sample) -> Result<()> {
        let (values, types) = (sample.values.len(), self.sample_types.len());
        if values != types {
            return Err(malformed(format_args!("a sample has {values} values for {types} sample types")));
        }
        self.limits.count_frames(types)?;
        self.limits
            .charge(2 * size_of::<Sample>() + 4 * sample.stack.len() + 8 * sample.values.capacity())?;
        self.samples.push(sample);
        Ok(())
    }

    /// A profile without name, labels, time and period.
    pub fn finish(self) -> Profile {
        let mut frames = vec![Frame::default(); self.frames.len()];
        for (mut frame, index) in self.frames {
            remove_ids(&mut frame.function);
            frames[index as usize] = frame;
        }
        Profile { sample_types: self.sample_types, frames, samples: self.samples, ..Profile::default() }
    }
}

pub(crate) fn cut(name: &str) -> String {
    name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned()
}

/// The name of code without symbols, such as `libc.so.6+0x2a1c0`.
pub fn address_name(path: &str, offset: u64) -> String {
    match cut(path).rsplit('/').next() {
        Some("") | None => format!("{offset:#x}"),
        Some(file) => format!("{file}+{offset:#x}"),
    }
}

/// A sample with only these labels. Those that hold the id of a span or a trace fill its fields instead.
pub fn labelled<N: AsRef<str>, V: AsRef<str>>(
    pairs: impl IntoIterator<Item = Result<(N, V)>>,
    limits: &Limits<'_>,
) -> Result<Sample> {
    let (mut sample, mut labels) = (Sample::default(), LabelsBuilder::default());
    for (index, pair) in pairs.into_iter().enumerate() {
        at_most(LABELS_MAX, index + 1, "labels")?;
        let (name, value) = pair?;
        let (name, value) = (name.as_ref(), value.as_ref());
        limits.charge(16 + name.len() + value.len())?;
        let id = |digits| u128::from_str_radix(value, 16).ok().filter(|_| value.len() == digits);
        match (name, id(16), id(32)) {
            // Pyroscope's tracing integrations first called it `profile_id`.
            ("span_id" | "profile_id" | "spanID" | "span.id", Some(id), _) => {
                sample.span_id = (id != 0).then_some((id as u64).to_be_bytes());
            }
            ("trace_id" | "traceID" | "trace.id", Some(id), _)
            | ("trace_id" | "traceID" | "trace.id", _, Some(id)) => {
                sample.trace_id = (id != 0).then_some(id.to_be_bytes());
            }
            _ if is_internal(name) => {}
            _ => _ = labels.set(name, value),
        }
    }
    sample.labels = labels.build();
    Ok(sample)
}

/// Gives a profile the labels of `series`, which is [`labelled`], and its ids to the samples that have none.
pub(crate) fn label_profile(profile: &mut Profile, series: &Sample) {
    profile.labels = series.labels.clone();
    for sample in &mut profile.samples {
        sample.span_id = sample.span_id.or(series.span_id);
        sample.trace_id = sample.trace_id.or(series.trace_id);
    }
}

/// The labels of a profile. The last of equal names wins.
pub(crate) fn labels_of<N: AsRef<str>, V: AsRef<str>>(
    pairs: impl IntoIterator<Item = (N, V)>,
    limits: &Limits<'_>,
) -> Result<Labels> {
    let mut labels = LabelsBuilder::default();
    for (index, (name, value)) in pairs.into_iter().enumerate() {
        at_most(LABELS_MAX, index + 1, "labels")?;
        limits.charge(16 + name.as_ref().len() + value.as_ref().len())?;
        if !is_internal(name.as_ref()) {
            labels.set(name.as_ref(), value.as_ref());
        }
    }
    Ok(labels.build())
}

/// Names such as `__name__` and `__delta__` instruct the receiver.
fn is_internal(name: &str) -> bool {
    name.is_empty() || name.starts_with("__")
}
