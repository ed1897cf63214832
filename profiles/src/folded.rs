//! Stacks as text, one to a line: `main;work;fib 12`. In the format `lines`, they have no count.

use std::borrow::Cow;

use crate::{
    Limits, Profile, Sample, ValueType,
    builder::Builder,
    error::{Result, malformed, shown},
};

pub(crate) fn decode(file: &[u8], has_counts: bool, kind: ValueType, limits: &Limits<'_>) -> Result<Profile> {
    let text = text_of(file, limits)?;
    if text.contains('\0') {
        return Err(malformed("the body is not text; for other formats, set format=pprof or format=jfr"));
    }
    let mut builder = Builder::new(vec![kind], limits)?;
    for (line, number) in text.lines().zip(1..).flat_map(|(line, n)| line.split('\r').map(move |l| (l, n))) {
        // Files that were joined have a byte order mark each.
        let line = line.trim_start_matches('\u{feff}').trim();
        let (stack, count) = match has_counts {
            true => line.rsplit_once([' ', '\t']).unwrap_or(("", line)),
            false => (line, "1"),
        };
        let count = match count_of(count) {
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
        let names = stack.rsplit(';').map(str::trim).filter(|name| !name.is_empty());
        let stack = builder.stack(names, |builder, name| builder.frame(name, "", 0))?;
        builder.add(Sample { stack, values: vec![count], ..Sample::default() })?;
    }
    Ok(builder.finish())
}

/// Some tools write fractions, which are rounded.
fn count_of(text: &str) -> Option<i64> {
    let fraction = || text.parse().ok().filter(|n| (0.0..9e18).contains(n)).map(|n: f64| n.round() as i64);
    text.parse().ok().filter(|count| *count >= 0).or_else(fraction)
}

/// PowerShell redirects output to UTF-16.
pub(crate) fn is_utf16(file: &[u8]) -> bool {
    matches!(file, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

fn text_of<'a>(file: &'a [u8], limits: &Limits<'_>) -> Result<Cow<'a, str>> {
    if let Ok(text) = str::from_utf8(file) {
        return Ok(text.into());
    }
    limits.charge(6 * file.len())?;
    if !is_utf16(file) {
        return Ok(String::from_utf8_lossy(file));
    }
    let unit = if file[0] == 0xff { u16::from_le_bytes } else { u16::from_be_bytes };
    let units = file.as_chunks().0.iter().map(|pair| unit(*pair));
    Ok(char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect())
}
