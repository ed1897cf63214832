//! Groups log lines by the patterns that blocks also use.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;
use sextant_kubernetes::text;

use super::{Arguments, Output, applies};
use crate::{
    output::{place, shorten_text},
    tools::without,
};

/// Of the other values of a label or placeholder.
const SAMPLES_MAX: usize = 3;
const SAMPLE_BYTES_MAX: usize = 200;
const PLACEHOLDER: &str = "<_>";
const NOTE: &str = "A result with `count` is the newest of that many returned lines with its `pattern`, back to `first_time`. \
    `others` has the rarest other values of their labels, and of each numbered <_>. For every line, set `detail` to full.";

/// The results must be lines, the newest first.
pub fn lines(given: &Arguments, mut output: Output) -> Output {
    if !applies(given, &output) {
        return output;
    }
    let read = &output.results[..output.results.len().min(given.limit)];
    let (mut groups, mut index) = (Vec::<(String, Vec<&Value>)>::new(), HashMap::new());
    for line in read {
        let pattern = (given.pattern_of)(text(line, "/line"));
        let level = text(line, "/metadata/detected_level");
        let key = (pattern.clone(), wording(&pattern, line), place(&line["labels"]), level);
        let at = *index.entry(key).or_insert_with(|| {
            groups.push((pattern, Vec::new()));
            groups.len() - 1
        });
        groups[at].1.push(line);
    }
    if groups.len() == read.len() {
        return output;
    }
    output.facts["note"] = NOTE.into();
    if read.len() < output.results.len() {
        let (count, oldest) = (read.len(), text(&read[read.len() - 1], "/time"));
        output.notes.push(format!(
            "Only the newest {count} lines are counted, because of the limit. The last is from {oldest}."
        ));
    }
    output.results = groups.iter().map(|(pattern, lines)| summarize(pattern, lines)).collect();
    output
}

fn summarize(pattern: &str, lines: &[&Value]) -> Value {
    let [newest, .., oldest] = lines else { return lines[0].clone() };
    let shown = BTreeMap::from_iter(fields(pattern, newest));
    let mut others = BTreeMap::<_, Vec<_>>::new();
    for (name, value) in lines.iter().flat_map(|line| fields(pattern, line)) {
        if shown.get(&name) != Some(&value) {
            others.entry(name).or_default().push(value);
        }
    }
    let mut group = (*newest).clone();
    group["count"] = lines.len().into();
    group["pattern"] = pattern.into();
    group["first_time"] = oldest["time"].clone();
    group["others"] = others.into_iter().map(|(name, values)| (name, samples(values))).collect();
    without(group, &[])
}

/// The rarest values come first, because a single 500 among many 200s is what a reader looks for.
fn samples(mut values: Vec<&str>) -> Vec<String> {
    let mut counts = HashMap::<_, usize>::new();
    values.retain(|value| *counts.entry(*value).and_modify(|count| *count += 1).or_insert(1) == 1);
    values.sort_by_key(|value| counts[value]);
    let more = (values.len() > SAMPLES_MAX).then(|| format!("… {} more", values.len() - SAMPLES_MAX));
    values.iter().take(SAMPLES_MAX).map(|value| shorten_text(value, SAMPLE_BYTES_MAX)).chain(more).collect()
}

/// One placeholder can hold an error's message or a whole stack trace. Their words without digits tell different errors apart.
fn wording<'a>(pattern: &str, line: &'a Value) -> Vec<&'a str> {
    let phrases = placeholders(pattern, line).into_iter().filter(|value| value.contains(char::is_whitespace));
    let words = phrases.flat_map(|phrase| phrase.split(|c: char| c.is_whitespace() || "\\\"(:".contains(c)));
    words.filter(|word| !word.is_empty() && !word.contains(|c: char| c.is_ascii_digit())).collect()
}

/// A line's labels, and the values of its placeholders by their number.
fn fields<'a>(pattern: &str, line: &'a Value) -> Vec<(String, &'a str)> {
    let labels =
        ["labels", "metadata", "parsed"].into_iter().filter_map(|name| line[name].as_object()).flatten();
    let numbered = (1..).map(|number| format!("<{number}>")).zip(placeholders(pattern, line));
    labels.map(|(name, value)| (name.clone(), text(value, ""))).chain(numbered).collect()
}

fn placeholders<'a>(pattern: &str, line: &'a Value) -> Vec<&'a str> {
    let mut literals = pattern.split(PLACEHOLDER);
    let mut rest = text(line, "/line").strip_prefix(literals.next().unwrap_or("")).unwrap_or("");
    let mut values = Vec::new();
    for literal in literals {
        let (value, after) = rest.split_once(literal).filter(|_| !literal.is_empty()).unwrap_or((rest, ""));
        values.push(value);
        rest = after;
    }
    // A value that contains the text after it ends too early.
    values.extend(Some(rest).filter(|rest| !rest.is_empty()));
    values
}
