//! The time ranges of requests, in Unix nanoseconds.

use std::ops::RangeInclusive;

use chrono::{DateTime, NaiveDate};
use sextant_promql::parse_duration;

use crate::call::{Error, Result};

pub const MILLISECOND: i64 = 1_000_000;
pub const SECOND: i64 = 1000 * MILLISECOND;

/// The range of an RPC, which includes its last millisecond. An `end` of 0 is no bound.
pub fn range_ms(start: i64, end: i64) -> Result<RangeInclusive<i64>> {
    let end =
        if end == 0 { i64::MAX } else { end.saturating_mul(MILLISECOND).saturating_add(MILLISECOND - 1) };
    range(start.saturating_mul(MILLISECOND), end)
}

/// Times before 1970 are cut off, so that a range's length cannot overflow.
pub fn range(start: i64, end: i64) -> Result<RangeInclusive<i64>> {
    if end < start {
        return Err(Error::bad("the time range ends before it starts"));
    }
    Ok(start.max(0)..=end.max(0))
}

/// Parses `now`, `now-1h`, a date as `YYYYMMDD`, RFC 3339, or a Unix time whose unit follows from its size.
pub fn parse(text: &str, now_ns: i64) -> Option<i64> {
    if let Some(offset) = text.strip_prefix("now") {
        // An unescaped plus in a URL arrives as a space.
        let (sign, duration) = match offset.split_at_checked(1) {
            Some(("-", duration)) => (-1, duration),
            Some(("+" | " ", duration)) => (1, duration),
            _ => return offset.is_empty().then_some(now_ns),
        };
        return Some(
            now_ns.saturating_add(parse_duration(duration).ok()?.saturating_mul(sign * MILLISECOND)),
        );
    }
    let Ok(number) = text.parse::<i64>() else {
        return DateTime::parse_from_rfc3339(text).ok()?.timestamp_nanos_opt();
    };
    if text.len() == 8
        && (1970..2200).contains(&(number / 10_000))
        && let Ok(date) = NaiveDate::parse_from_str(text, "%Y%m%d")
    {
        return date.and_hms_opt(0, 0, 0)?.and_utc().timestamp_nanos_opt();
    }
    let unit = match number.checked_ilog10() {
        None | Some(..=10) => SECOND,
        Some(11..=13) => MILLISECOND,
        Some(14..=16) => 1000,
        Some(_) => 1,
    };
    Some(number.saturating_mul(unit))
}
