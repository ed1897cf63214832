//! Times as people type and read them.

use chrono::{DateTime, SecondsFormat};
use sextant_model::clock::now_ms;
use sextant_server::params::{parse_ago, parse_time};

pub const FORMS: &str =
    "A TIME is 30m or now-30m for half an hour ago, 2026-01-31T12:00:00Z, or Unix seconds.";

/// The API's form of a time. An absolute one stays as it is, to keep its nanoseconds.
pub fn absolute(text: &str) -> Result<String, String> {
    // The API reads these by its own clock.
    if matches!(text, "" | "now") {
        return Ok(text.to_owned());
    }
    match parse_ago(text).and_then(|ago| DateTime::from_timestamp_millis(now_ms() - ago)) {
        Some(time) => Ok(time.to_rfc3339_opts(SecondsFormat::Millis, true)),
        None => fixed(text).map(|(spelling, _)| spelling),
    }
}

/// The duration from a time until now.
pub fn elapsed(text: &str) -> Result<String, String> {
    let ago = match parse_ago(text) {
        Some(ago) => ago,
        None => now_ms().saturating_sub(fixed(text)?.1),
    };
    if ago > 0 { Ok(format!("{ago}ms")) } else { Err("it must be in the past".to_owned()) }
}

/// A spelling that the API takes, and its Unix milliseconds. A space may stand for the `+` of an offset, and a date begins in UTC.
fn fixed(text: &str) -> Result<(String, i64), String> {
    let spellings = [text.to_owned(), text.replace(' ', "+"), format!("{text}T00:00:00Z")];
    let parse = |spelling: String| parse_time(&spelling).ok().map(|ms| (spelling, ms));
    spellings.into_iter().find_map(parse).ok_or_else(|| FORMS.to_owned())
}

/// Drops the fraction of a second from a time of the API.
pub fn in_seconds(time: &str) -> String {
    time.split_once('.').map_or_else(|| time.to_owned(), |(seconds, _)| format!("{seconds}Z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_times_are_resolved_and_absolute_ones_are_kept() {
        for text in ["30m", "now-30m", "29m60s"] {
            let before = now_ms();
            let resolved = parse_time(&absolute(text).unwrap()).unwrap();
            assert!((before..=now_ms()).contains(&(resolved + 1_800_000)), "{text}");
            assert_eq!(elapsed(text).unwrap(), "1800000ms");
        }
        for text in
            ["", "now", "0", "1790000000.5", "2026-01-31T12:00:00.123456789+01:00", "2026-01-31 12:00:00Z"]
        {
            assert_eq!(absolute(text).unwrap(), text);
        }
        for text in ["yesterday", "30 m", "now-", "12:00"] {
            assert_eq!([absolute(text).unwrap_err(), elapsed(text).unwrap_err()], [FORMS; 2]);
        }
        assert_eq!(absolute("2026-01-31").unwrap(), "2026-01-31T00:00:00Z");
        assert!(elapsed("2200-01-01T00:00:00Z").is_err());
    }
}
