//! Fits a tool's results into a bounded JSON text, and says what is missing.

use serde_json::{Value, json};
use sextant_changes::sort_fairly;
use sextant_model::{CLUSTER_LABELS, NAMESPACE_LABELS};

use crate::{arguments::Arguments, call::Failure, detail::Detail};

pub const BYTES_MAX: usize = 32 << 10;
/// Kept free for the note about truncation.
const NOTE_BYTES: usize = 512;
/// Of the warnings and whatever else is not a result.
const FACTS_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub struct Output {
    /// The most relevant first.
    pub results: Vec<Value>,
    /// Further fields, if any.
    pub facts: Value,
    pub warnings: Vec<Value>,
    /// Whether there may be further results.
    pub is_cut: bool,
    /// What a tool has left out itself.
    pub notes: Vec<String>,
    /// If the order means nothing, the JSON pointer of each result's labels. Clusters and namespaces then take turns in a cut list.
    pub labels_at: Option<&'static str>,
}

impl FromIterator<Value> for Output {
    fn from_iter<I: IntoIterator<Item = Value>>(results: I) -> Self {
        Self { results: results.into_iter().collect(), ..Self::default() }
    }
}

impl Output {
    pub fn render(self, given: &Arguments, narrowing: &str) -> Result<String, Failure> {
        let &Arguments { limit, detail, .. } = given;
        let fit = |value: &Value, bytes_max| match detail {
            Detail::Exact => (value.clone(), value.to_string().len()),
            _ => fit(value, bytes_max),
        };
        let too_large = || {
            let advice = "Or set `detail` to full, which shortens long values.";
            Failure::new(422, format!("No whole result fits in {BYTES_MAX} bytes. {narrowing} {advice}"))
        };
        let Self { mut results, mut facts, warnings, is_cut, mut notes, labels_at } = self;
        if !warnings.is_empty() {
            facts["warnings"] = warnings.into();
        }
        let (mut whole, bytes) = fit(&facts, FACTS_BYTES_MAX);
        let mut room = (BYTES_MAX - NOTE_BYTES).checked_sub(bytes).ok_or_else(too_large)?;
        let is_long =
            results.len() > limit || results.iter().map(|r| r.to_string().len() + 1).sum::<usize>() > room;
        let labels_at = labels_at.filter(|_| is_long && detail.reorders_cut_lists());
        if let Some(pointer) = labels_at {
            sort_fairly(&mut results, 0, |_, result| {
                (0, result.pointer(pointer).map(place).unwrap_or_default())
            });
        }
        // One large result must not displace all others.
        let share = (room / results.len().min(limit).clamp(1, 4)).saturating_sub(1);
        let mut shown = Vec::new();
        for (result, bytes) in results.iter().take(limit).map(|result| fit(result, share)) {
            let Some(left) = room.checked_sub(bytes + 1) else { break };
            room = left;
            shown.push(result);
        }
        if shown.is_empty() && !results.is_empty() {
            return Err(too_large());
        }
        if shown.len() < results.len() || is_cut {
            let bound = if shown.len() == limit { "the limit" } else { "their size" };
            notes.push(format!("Only the first {} results are shown, because of {bound}.", shown.len()));
            if is_cut && labels_at.is_some() {
                notes.push("Whole clusters may be missing.".to_owned());
            } else if labels_at.is_some() {
                notes.push(format!("There are {}, and clusters and namespaces take turns.", results.len()));
            }
        }
        if !results.starts_with(&shown) {
            notes.push("Long values are cut at \"…\".".to_owned());
        }
        if !notes.is_empty() {
            whole["truncated"] = format!("{} {narrowing}", notes.join(" ")).into();
        }
        whole["results"] = shown.into();
        Ok(whole.to_string())
    }
}

/// The cluster and the namespace.
pub fn place(labels: &Value) -> [&str; 2] {
    [CLUSTER_LABELS, NAMESPACE_LABELS]
        .map(|names| names.iter().find_map(|name| labels[name].as_str()).unwrap_or(""))
}

/// The value, shortened as far as necessary, and its size as JSON.
fn fit(value: &Value, bytes_max: usize) -> (Value, usize) {
    let lengths =
        std::iter::successors(Some(16 * bytes_max), |length| (*length > 0).then_some(length * 2 / 3));
    let mut attempts = lengths.map(|length| {
        let shorter = shorten(value, length);
        let bytes = shorter.to_string().len();
        (shorter, bytes)
    });
    attempts.find(|(_, bytes)| *bytes <= bytes_max).unwrap_or_default()
}

/// Keeps `length` bytes of each string, and a proportional number of items and fields.
fn shorten(value: &Value, length: usize) -> Value {
    let more = |all: usize, kept: usize| (all > kept).then(|| json!(format!("… {} more", all - kept)));
    match value {
        Value::String(text) => shorten_text(text, length).into(),
        Value::Array(items) => {
            // A series ends with its newest points, and a stack with the running function.
            let kept = items.len().min(length / 32);
            let ends = [&items[..kept.div_ceil(2)], &items[items.len() - kept / 2..]];
            let [first, last] = ends.map(|end| end.iter().map(move |item| shorten(item, length)));
            first.chain(more(items.len(), kept)).chain(last).collect()
        }
        Value::Object(fields) => {
            let kept = fields.iter().take(length / 4);
            let kept = kept.map(|(name, field)| (shorten_text(name, length), shorten(field, length)));
            kept.chain(more(fields.len(), length / 4).map(|more| ("…".to_owned(), more))).collect()
        }
        _ => value.clone(),
    }
}

pub fn shorten_text(text: &str, bytes_max: usize) -> String {
    match text.split_at(text.floor_char_boundary(bytes_max)) {
        (all, "") => all.to_owned(),
        (kept, rest) => format!("{kept}… {} more bytes", rest.len()),
    }
}
