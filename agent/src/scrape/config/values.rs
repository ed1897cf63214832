//! Values in Prometheus' notation: durations and sizes.

use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

/// A duration such as `1m30s`.
#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "String")]
pub(in crate::scrape) struct Interval(pub Duration);

impl Interval {
    /// The duration, unless it is zero, which stands for the default.
    pub fn nonzero(self) -> Option<Duration> {
        Some(self.0).filter(|duration| !duration.is_zero())
    }
}

impl TryFrom<String> for Interval {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let ms = sextant_promql::parse_duration(&text)
            .map_err(|_| format!("{text:?} is not a duration such as 15s or 1m30s"))?;
        Ok(Self(Duration::from_millis(ms.unsigned_abs())))
    }
}

pub(crate) fn format_duration(duration: Duration) -> String {
    sextant_promql::format_duration(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX))
}

/// A size such as `10MB`, `1.5GiB` or `1MB512KB`. All units are powers of 1024.
#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Bytes(pub u64);

impl TryFrom<String> for Bytes {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let term = |term: &str| {
            let term = term.trim_end_matches('B').trim_end_matches('i');
            let (number, power) = match "KMGTPE".find(|unit| term.ends_with(unit)) {
                Some(unit) => (&term[..term.len() - 1], unit as i32 + 1),
                None => (term, 0),
            };
            number.parse::<f64>().ok().filter(|n| *n >= 0.0).map(|n| n * 1024_f64.powi(power))
        };
        let total: Option<f64> = text.split_inclusive('B').map(term).sum();
        let total = total.filter(|total| !text.is_empty() && *total < u64::MAX as f64);
        total.map(|total| Self(total as u64)).ok_or_else(|| format!("{text:?} is not a number of bytes"))
    }
}

/// The value of a key whose feature is not implemented, and that would change what is scraped.
#[derive(Default, PartialEq, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct Unsupported;

impl Unsupported {
    pub const REASON: &str = "not supported";
}

impl TryFrom<Value> for Unsupported {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, &'static str> {
        // Even an empty item in a list of service discoveries asks for one, with its defaults.
        let has_items = value.as_array().is_some_and(|items| !items.is_empty());
        if has_items || is_filled(&value) { Err(Self::REASON) } else { Ok(Self) }
    }
}

/// Whether a value holds anything but zeros and empty strings, lists and mappings.
pub(super) fn is_filled(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => items.iter().any(is_filled),
        Value::Object(entries) => entries.values().any(is_filled),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        let parse = |text: &str| Bytes::try_from(text.to_owned()).ok().map(|bytes| bytes.0);
        for (text, n) in [("10MB", 10 << 20), ("1GiB", 1 << 30), ("7", 7), ("2K", 2048), ("1.5KB1B", 1537)] {
            assert_eq!(parse(text), Some(n), "{text}");
        }
        for bad in ["", "MB", "1X", "-1KB", "99999999999EB", "1é", "nan", "inf"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
