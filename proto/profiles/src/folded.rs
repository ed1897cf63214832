//! Stacks as text, one to a line: `main;work;fib 12`. In the format `lines`, they have no count.

use std::{borrow::Cow, sync::LazyLock};

use regex::{Captures, Regex};

use crate::{
    Limits, Profile, Sample, ValueType,
    builder::Builder,
    error::{Result, malformed, shown},
};

/// Parts of names that hold a semicolon: a JVM method's parameters, a JVM class before its method, and a Rust array's length.
static WITH_SEMICOLON: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?-u)\((?:[\[BCDFIJSZ]*L[\w/$.]+;)+[\[BCDFIJSZ]*\)|(?:/|\bL)[\w$.]+;::|; \w+\]")
        .expect("the pattern is valid")
});
/// The share of a profile that may be in stacks whose fractions round to 0.
const LOST_SHARE_MAX: f64 = 0.01;

/// With `period_ns`, the second of the `types` is the time that a count stands for.
pub(crate) fn decode(
    file: &[u8],
    has_counts: bool,
    types: Vec<ValueType>,
    period_ns: Option<i64>,
    limits: &Limits<'_>,
) -> Result<Profile> {
    let text = text_of(file, limits)?;
    if text.contains('\0') {
        return Err(malformed("the body is not text; for other formats, set format=pprof or format=jfr"));
    }
    // A line may be copied.
    limits.charge(3 * text.lines().map(str::len).max().unwrap_or(0))?;
    let (mut builder, mut total, mut lost) = (Builder::new(types, limits)?, 0.0, 0.0);
    for (line, number) in text.lines().zip(1..).flat_map(|(line, n)| line.split('\r').map(move |l| (l, n))) {
        let line = line.trim();
        let (stack, count) = match has_counts {
            true => line.rsplit_once([' ', '\t']).unwrap_or(("", line)),
            false => (line, "1"),
        };
        let (count, rest) = match count_of(count) {
            _ if line.is_empty() => continue,
            Some(count) => count,
            None if line.starts_with('#') => continue,
            None => {
                let line = shown(line);
                return Err(malformed(format_args!(
                    "line {number} does not end in a count of 0 or more: {line}"
                )));
            }
        };
        let mut values = vec![count];
        if let Some(period) = period_ns {
            let time = count
                .checked_mul(period)
                .and_then(|ns| ns.checked_add((rest * period as f64).round() as i64));
            values.push(time.ok_or_else(|| malformed(format_args!("the time of line {number} overflows")))?);
        }
        total += count as f64 + rest;
        lost += if values.iter().all(|value| *value == 0) { rest } else { 0.0 };
        let stack = stack_of(stack, &mut builder)?;
        builder.add(Sample { stack, values, ..Sample::default() })?;
    }
    if lost > LOST_SHARE_MAX * total {
        return Err(malformed("more than 1% of the profile is in fractions that round to 0; send integers"));
    }
    Ok(builder.finish())
}

fn stack_of(text: &str, builder: &mut Builder<'_>) -> Result<Vec<u32>> {
    // The text has no NUL, so that stands for a semicolon within a name.
    let text = WITH_SEMICOLON.replace_all(text, |part: &Captures<'_>| part[0].replace(';', "\0"));
    let names = text.rsplit(';').map(str::trim).filter(|name| !name.is_empty());
    builder.stack(names, |builder, name| match text {
        Cow::Borrowed(_) => builder.frame(name, "", 0),
        Cow::Owned(_) => builder.frame(&name.replace('\0', ";"), "", 0),
    })
}

/// The nearest integer and the rest, since some tools write fractions.
fn count_of(text: &str) -> Option<(i64, f64)> {
    let split = |n: f64| (n.round() as i64, n - n.round());
    let fraction = || text.parse().ok().filter(|n| (0.0..9e18).contains(n)).map(split);
    text.parse().ok().filter(|count| *count >= 0).map(|count| (count, 0.0)).or_else(fraction)
}

/// UTF-8, or the encoding that a byte-order mark names, since PowerShell redirects output to UTF-16.
pub(crate) fn text_of<'a>(file: &'a [u8], limits: &Limits<'_>) -> Result<Cow<'a, str>> {
    if str::from_utf8(file).is_err() {
        limits.charge(6 * file.len())?;
    }
    Ok(encoding_rs::UTF_8.decode(file).0)
}
