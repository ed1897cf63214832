//! Parses times and intervals in the forms that PostgreSQL and its drivers use.

use arrow_array::timezone::Tz;
use chrono::{DateTime, NaiveDate, NaiveTime, TimeZone};

/// Parses a date with an optional time and zone, such as `2026-01-01 10:00+02`. The default zone is UTC.
pub fn parse(text: &str) -> Option<DateTime<Tz>> {
    let text = text.trim();
    // chrono would read `26-01-02` as a date in the year 26.
    text.get(..4).filter(|year| year.bytes().all(|b| b.is_ascii_digit()))?;
    let date =
        ["%Y-%m-%d", "%Y/%m/%d"].iter().find_map(|form| NaiveDate::parse_and_remainder(text, form).ok());
    let (date, rest) = date?;
    let clock = rest.strip_prefix(['T', 't']).unwrap_or(rest).trim_start();
    let time =
        ["%H:%M:%S%.f", "%H:%M"].iter().find_map(|form| NaiveTime::parse_and_remainder(clock, form).ok());
    let (time, zone) = time.unwrap_or((NaiveTime::MIN, rest));
    let zone = match zone.trim() {
        "" => named_zone("UTC")?,
        offset if offset.starts_with(['+', '-']) => {
            let has_one_digit = offset.split(':').next()?.len() == 2;
            format!("{}{}{}", &offset[..1], if has_one_digit { "0" } else { "" }, &offset[1..])
                .parse()
                .ok()?
        }
        name => named_zone(name)?,
    };
    zone.from_local_datetime(&date.and_time(time)).latest()
}

/// Looks up UTC or a zone such as `Europe/Berlin`. Abbreviations are refused: PostgreSQL gives them no daylight saving time.
pub fn named_zone(name: &str) -> Option<Tz> {
    if ["z", "utc", "gmt"].iter().any(|utc| utc.eq_ignore_ascii_case(name)) {
        return "+00:00".parse().ok();
    }
    name.parse().ok().filter(|_| name.contains('/'))
}

/// Spells out the `1:30:00` in an interval as hours, minutes and seconds, which Arrow can parse. A lone number gets seconds,
/// where Arrow would read months.
pub fn interval_with_units(text: &str) -> String {
    let spell = |word: &str| {
        if !word.contains(':') || word.matches(':').count() > 2 {
            return word.to_owned();
        }
        let sign = if word.starts_with('-') { "-" } else { "" };
        let mut numbers = word.trim_start_matches(['+', '-']).split(':');
        // `1:30.5` has minutes and seconds.
        let skipped = usize::from(word.contains('.') && word.matches(':').count() == 1);
        let units = ["hours", "minutes", "seconds"].into_iter().skip(skipped);
        units
            .filter_map(|unit| Some(format!("{sign}{} {unit}", numbers.next()?)))
            .collect::<Vec<_>>()
            .join(" ")
    };
    // No valid interval is this long, and the result could be many times longer.
    if text.len() > 256 {
        return text.to_owned();
    }
    if text.trim().parse::<f64>().is_ok() {
        return format!("{text} seconds");
    }
    text.split_whitespace().map(spell).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times() {
        for text in [
            "2026-01-02",
            " 2026/1/2 0:00 ",
            "2026-01-02 +00",
            "2026-01-02T00:00:00.000z",
            "2026-01-02 02:00+2",
            "2026-01-02 05:30:00 +0530",
            "2026-01-01 20:30-3:30",
            "2026-01-02 01:00 Europe/Berlin",
        ] {
            assert_eq!(parse(text).map(|time| time.timestamp()), Some(1_767_312_000), "{text}");
        }
        for text in [
            "",
            "26-01-02",
            "2026-02-30",
            "2026-01-02 10",
            "2026-01-02 10:00 PM",
            "2026-01-02 10:00:99",
            "2026-01-02 +é",
        ] {
            assert!(parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn intervals() {
        assert_eq!(interval_with_units("1 day -2:03:04.5"), "1 day -2 hours -03 minutes -04.5 seconds");
        assert_eq!(interval_with_units("1:30"), "1 hours 30 minutes");
    }
}
