//! Turns a merged profile into a list of stacks: for pprof, or as folded text.

use std::{collections::HashMap, fmt::Write};

use sextant_model::ErrorClass;
use sextant_profiles::{Frame, Profile, Sample};

use crate::{
    call::{Error, Result},
    flame::Flame,
    mean::Combined,
    selector::ProfileType,
};

/// Stacks repeat their callers, so a list can be far larger than its tree.
const EXPORT_BYTES_MAX: usize = 1 << 30;
/// A frame in a sample, in its message and encoded.
const FRAME_BYTES: usize = 16;

/// Calls `encode` with the profile, while its memory is reserved.
pub fn pprof<T>(kind: ProfileType, merged: &Combined, limit: usize, encode: fn(&Profile) -> T) -> Result<T> {
    let flame = Flame::of([merged], limit)?;
    reserve(&flame, |_| FRAME_BYTES)?;
    let (mut frames, mut indexes) = (Vec::new(), HashMap::new());
    let mut frame_of = vec![0; flame.nodes.len()];
    for (id, node) in flame.nodes.iter().enumerate().skip(1) {
        let place = node.place;
        frame_of[id] = *indexes.entry(place).or_insert_with(|| {
            frames.push(Frame { function: place.function.into(), file: place.file.into(), line: place.line });
            frames.len() as u32 - 1
        });
    }
    let samples = stacks(&flame).map(|(stack, value)| Sample {
        stack: stack.into_iter().map(|id| frame_of[id]).collect(),
        values: vec![value],
        ..Sample::default()
    });
    let (start, end) = merged.sum.time.clone().map(|time| time.into_inner()).unwrap_or_default();
    Ok(encode(&Profile {
        name: kind.name,
        time_ns: start,
        duration_ns: end.saturating_sub(start),
        period_type: kind.period,
        period: merged.sum.period,
        sample_types: vec![kind.sample],
        frames,
        samples: samples.collect(),
        ..Profile::default()
    }))
}

/// A line such as `main;work 12` for each stack, sorted.
pub fn folded(merged: &Combined, limit: usize) -> Result<String> {
    let flame = Flame::of([merged], limit)?;
    reserve(&flame, |function| 2 * (function.len() + 1))?;
    let line = |(stack, value): (Vec<usize>, i64)| {
        let mut line = String::new();
        for id in stack {
            // The format has no escapes.
            line.extend(flame.nodes[id].place.function.chars().map(|c| match c {
                ';' => ':',
                '\n' | '\r' => ' ',
                c => c,
            }));
            line.push(';');
        }
        line.pop();
        let _ = writeln!(line, " {value}");
        line
    };
    let mut lines: Vec<_> = stacks(&flame).map(line).collect();
    lines.sort_unstable();
    Ok(lines.concat())
}

/// The nodes of each stack that has a value, the outermost first.
fn stacks(flame: &Flame<'_, 1>) -> impl Iterator<Item = (Vec<usize>, i64)> {
    flame.nodes.iter().enumerate().filter(|(_, node)| node.own != [0]).map(|(mut id, node)| {
        let mut stack = vec![0; node.depth];
        for frame in stack.iter_mut().rev() {
            (*frame, id) = (id, flame.nodes[id].parent);
        }
        (stack, node.own[0])
    })
}

fn reserve(flame: &Flame<'_, 1>, frame_bytes: fn(&str) -> usize) -> Result<()> {
    let (mut stack_bytes, mut bytes) = (vec![0], 0_usize);
    for node in &flame.nodes[1..] {
        let size = stack_bytes[node.parent] + frame_bytes(node.place.function);
        stack_bytes.push(size);
        bytes = bytes.saturating_add(if node.own == [0] { 0 } else { size });
    }
    if bytes > EXPORT_BYTES_MAX {
        let message = "the stacks take more than 1 GiB; lower maxNodes or select fewer profiles";
        return Err(Error::new(ErrorClass::Unprocessable, message));
    }
    flame.reserve(bytes)
}
