//! Timestamps inside a line's text. The first is stored as its offset from the line's own timestamp, which is usually
//! 0.
//!
//! Calendar arithmetic: Howard Hinnant, "chrono-Compatible Low-Level Date Algorithms" (proleptic Gregorian, UTC).

use sextant_model::calendar::{civil_from_days, days_from_civil};

/// Microseconds per day.
const DAY_US: i64 = 86_400_000_000;

/// Date and time formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Date {
    /// `2006-01-02T15:04:05`
    Iso,
    /// `2006-01-02 15:04:05`
    IsoSpace,
    /// `2006/01/02 15:04:05`
    Slashes,
    /// `02/Jan/2006:15:04:05`
    Access,
    /// `0102 15:04:05`
    Klog,
    /// `Jan _2 15:04:05`
    Syslog,
}

/// Fractional-second formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Fraction {
    /// None.
    None,
    /// `.000`
    Millis,
    /// `,000`
    CommaMillis,
    /// `.000000`
    Micros,
    /// `.000000000`. Used only if the text equals the line's timestamp to the nanosecond.
    Nanos,
}

const DATES: [Date; 6] = [Date::Iso, Date::IsoSpace, Date::Slashes, Date::Access, Date::Klog, Date::Syslog];
const FRACTIONS: [Fraction; 5] =
    [Fraction::None, Fraction::Millis, Fraction::CommaMillis, Fraction::Micros, Fraction::Nanos];

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// The format of a timestamp in a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Style {
    pub date: Date,
    pub fraction: Fraction,
}

impl Style {
    /// Returns the byte that identifies the style in a template.
    pub fn code(self) -> u8 {
        (self.date as u8) * FRACTIONS.len() as u8 + self.fraction as u8
    }

    /// Returns the style for a code.
    pub fn of(code: u8) -> Option<Self> {
        let n = FRACTIONS.len() as u8;
        Some(Self { date: *DATES.get(usize::from(code / n))?, fraction: FRACTIONS[usize::from(code % n)] })
    }

    /// Returns the length of the text.
    pub fn length(self) -> usize {
        let date = match self.date {
            Date::Iso | Date::IsoSpace | Date::Slashes => 19,
            Date::Access => 20,
            Date::Klog => 13,
            Date::Syslog => 15,
        };
        date + match self.fraction {
            Fraction::None => 0,
            Fraction::Millis | Fraction::CommaMillis => 4,
            Fraction::Micros => 7,
            Fraction::Nanos => 10,
        }
    }

    /// Returns the length of the longest run of digits.
    pub fn digits_max(self) -> usize {
        match self.fraction {
            Fraction::Micros => 6,
            Fraction::Nanos => 9,
            _ => 4,
        }
    }

    /// Returns the style as a DuckDB/Python format string over [`ARGUMENTS`].
    pub fn format(self) -> String {
        let date = match self.date {
            Date::Iso => "{0:04}-{1:02}-{2:02}T{3:02}:{4:02}:{5:02}",
            Date::IsoSpace => "{0:04}-{1:02}-{2:02} {3:02}:{4:02}:{5:02}",
            Date::Slashes => "{0:04}/{1:02}/{2:02} {3:02}:{4:02}:{5:02}",
            Date::Access => "{2:02}/{8}/{0:04}:{3:02}:{4:02}:{5:02}",
            Date::Klog => "{1:02}{2:02} {3:02}:{4:02}:{5:02}",
            Date::Syslog => "{8} {2:2} {3:02}:{4:02}:{5:02}",
        };
        let fraction = match self.fraction {
            Fraction::None => "",
            Fraction::Millis => ".{7:03}",
            Fraction::CommaMillis => ",{7:03}",
            Fraction::Micros => ".{6:06}",
            Fraction::Nanos => ".{9:09}",
        };
        format!("{date}{fraction}")
    }
}

/// Returns all styles, for lookup by format string.
pub(crate) fn styles() -> impl Iterator<Item = Style> {
    DATES.into_iter().flat_map(|date| FRACTIONS.into_iter().map(move |fraction| Style { date, fraction }))
}

/// The first arguments of every template: SQL expressions over `clock`, a timestamp, and `ts`.
pub(crate) const ARGUMENTS: [&str; 10] = [
    "year(clock)",
    "month(clock)",
    "day(clock)",
    "hour(clock)",
    "minute(clock)",
    "second(clock)",
    "microsecond(clock) % 1000000",
    "millisecond(clock) % 1000",
    "strftime(clock, '%b')",
    "epoch_ns(ts) % 1000000000",
];

/// A timestamp found in a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub style: Style,
    /// The offset just past its text.
    pub end: usize,
    /// Its offset from the line's timestamp, in microseconds.
    pub dt: i64,
}

/// Parses a timestamp at byte `at`. `ts` is the line's timestamp in nanoseconds. Returns `None` if there is none or its
/// text would not round-trip.
pub(crate) fn read(b: &[u8], at: usize, ts: i64) -> Option<Found> {
    let ts_us = ts.div_euclid(1000);
    if !(0..SPAN_US).contains(&ts_us) {
        return None;
    }
    let (date, year, month, day, time) = read_date(b, at, ts_us)?;
    let (hour, minute, second) = (two(b, time)?, two(b, time + 3)?, two(b, time + 6)?);
    let colons = b.get(time + 2) == Some(&b':') && b.get(time + 5) == Some(&b':');
    let valid =
        (1970..2200).contains(&year) && (1..=12).contains(&month) && hour < 24 && minute < 60 && second < 60;
    if !colons || !valid {
        return None;
    }
    let seconds_us = days_from_civil(year, month, day)? * DAY_US
        + (i64::from(hour) * 3600 + i64::from(minute) * 60 + i64::from(second)) * 1_000_000;
    let end = time + 8;
    if b.get(end).is_some_and(u8::is_ascii_digit) {
        return None;
    }
    let (fraction, end, unit_us, us) = read_fraction(b, end, seconds_us, ts);
    // Truncate the line's timestamp to the precision of the text before subtracting.
    let dt = (seconds_us + us) - (ts_us - ts_us.rem_euclid(unit_us));
    Some(Found { style: Style { date, fraction }, end, dt })
}

/// 230 years after 1970.
const SPAN_US: i64 = 84_000 * DAY_US;

/// Returns the format, year, month, day and the offset of the time of day.
fn read_date(b: &[u8], at: usize, ts_us: i64) -> Option<(Date, i64, u32, u32, usize)> {
    let four = |i| Some(i64::from(two(b, i)?) * 100 + i64::from(two(b, i + 2)?));
    let is = |i: usize, c: u8| b.get(at + i) == Some(&c);
    if is(4, b'-') && is(7, b'-') && (is(10, b'T') || is(10, b' ')) {
        let date = if is(10, b'T') { Date::Iso } else { Date::IsoSpace };
        return Some((date, four(at)?, two(b, at + 5)?, two(b, at + 8)?, at + 11));
    }
    if is(4, b'/') && is(7, b'/') && is(10, b' ') {
        return Some((Date::Slashes, four(at)?, two(b, at + 5)?, two(b, at + 8)?, at + 11));
    }
    if is(2, b'/') && is(6, b'/') && is(11, b':') {
        return Some((Date::Access, four(at + 7)?, month(b, at + 3)?, two(b, at)?, at + 12));
    }
    // The remaining formats have no year, so use that of the line's timestamp.
    let year = civil_from_days(ts_us.div_euclid(DAY_US)).0;
    if is(4, b' ') && is(7, b':') {
        return Some((Date::Klog, year, two(b, at)?, two(b, at + 2)?, at + 5));
    }
    if is(3, b' ') && is(6, b' ') && is(9, b':') {
        let day = if is(4, b' ') { digit(b, at + 5)? } else { two(b, at + 4).filter(|d| *d > 9)? };
        return Some((Date::Syslog, year, month(b, at)?, day, at + 7));
    }
    None
}

/// Returns the format, the end offset, and the unit and value in microseconds.
fn read_fraction(b: &[u8], at: usize, seconds_us: i64, ts: i64) -> (Fraction, usize, i64, i64) {
    let none = (Fraction::None, at, 1_000_000, 0);
    let digits =
        b.get(at + 1..).unwrap_or_default().iter().take(10).take_while(|c| c.is_ascii_digit()).count();
    let value = |n: usize| b[at + 1..at + 1 + n].iter().fold(0i64, |v, c| v * 10 + i64::from(c - b'0'));
    match (b.get(at), digits) {
        (Some(b'.'), 3) => (Fraction::Millis, at + 4, 1000, value(3) * 1000),
        (Some(b','), 3) => (Fraction::CommaMillis, at + 4, 1000, value(3) * 1000),
        (Some(b'.'), 6) => (Fraction::Micros, at + 7, 1, value(6)),
        (Some(b'.'), 9) if seconds_us.checked_mul(1000).and_then(|s| s.checked_add(value(9))) == Some(ts) => {
            (Fraction::Nanos, at + 10, 1, value(9) / 1000)
        }
        _ => none,
    }
}

fn digit(b: &[u8], at: usize) -> Option<u32> {
    b.get(at).filter(|c| c.is_ascii_digit()).map(|c| u32::from(c - b'0'))
}

fn two(b: &[u8], at: usize) -> Option<u32> {
    Some(digit(b, at)? * 10 + digit(b, at + 1)?)
}

fn month(b: &[u8], at: usize) -> Option<u32> {
    let name = b.get(at..at + 3)?;
    MONTHS.iter().position(|m| m.as_bytes() == name).map(|m| m as u32 + 1)
}

/// Appends a formatted timestamp. `ts` is in nanoseconds and `dt` is the stored offset.
pub(crate) fn write(style: Style, ts: i64, dt: i64, out: &mut String) {
    let clock_us = ts.div_euclid(1000).saturating_add(dt);
    let (year, month, day) = civil_from_days(clock_us.div_euclid(DAY_US));
    let of_day = clock_us.rem_euclid(DAY_US);
    let seconds = of_day / 1_000_000;
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let (month_number, day) = (i64::from(month), i64::from(day));
    let month_name = MONTHS[(month as usize + 11) % 12];
    let mut two = |n: i64, after: char| {
        digits(out, n, 2);
        if after != '\0' {
            out.push(after);
        }
    };
    match style.date {
        Date::Iso | Date::IsoSpace | Date::Slashes => {
            let (between, last) = match style.date {
                Date::Iso => ('-', 'T'),
                Date::IsoSpace => ('-', ' '),
                _ => ('/', ' '),
            };
            two(year / 100, '\0');
            two(year % 100, between);
            two(month_number, between);
            two(day, last);
        }
        Date::Access => {
            two(day, '/');
            out.push_str(month_name);
            out.push('/');
            digits(out, year, 4);
            out.push(':');
        }
        Date::Klog => {
            two(month_number, '\0');
            two(day, ' ');
        }
        Date::Syslog => {
            out.push_str(month_name);
            out.push(' ');
            if day < 10 {
                out.push(' ');
            }
            digits(out, day, 1);
            out.push(' ');
        }
    }
    digits(out, hour, 2);
    out.push(':');
    digits(out, minute, 2);
    out.push(':');
    digits(out, second, 2);
    let us = of_day % 1_000_000;
    match style.fraction {
        Fraction::None => {}
        Fraction::Millis | Fraction::CommaMillis => {
            out.push(if style.fraction == Fraction::Millis { '.' } else { ',' });
            digits(out, us / 1000, 3);
        }
        Fraction::Micros => {
            out.push('.');
            digits(out, us, 6);
        }
        Fraction::Nanos => {
            out.push('.');
            digits(out, ts.rem_euclid(1_000_000_000), 9);
        }
    }
}

/// Appends a non-negative number, zero-padded to `width` digits.
pub(crate) fn digits(out: &mut String, n: i64, width: usize) {
    let mut text = [b'0'; 20];
    let mut at = text.len();
    let mut rest = n.unsigned_abs();
    while rest > 0 || at == text.len() {
        at -= 1;
        text[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    let at = at.min(text.len() - width.min(text.len()));
    out.extend(text[at..].iter().map(|b| char::from(b & 0x7f)));
}

#[cfg(test)]
mod tests {
    use sextant_model::{Holds, SoughtInLines};

    use super::*;

    #[test]
    fn each_style_has_one_length() {
        for (style, ts) in styles().flat_map(|style| [(style, 0), (style, 1_798_423_199_987_654_321)]) {
            let mut text = String::new();
            write(style, ts, 0, &mut text);
            assert_eq!(style.length(), text.len(), "{text}");
        }
    }

    #[test]
    fn times_come_back_from_their_distance() {
        const TS: i64 = 1_700_000_000_123_456_789;
        let table = [
            ("2023-11-14T22:13:20.123Z", 23, 0),
            ("2023-11-14T22:13:20.123456+01:00", 26, 0),
            ("2023-11-14T22:13:20.123456789Z", 29, 0),
            ("2023-11-14T22:13:20.123456788Z", 19, 0),
            ("2023-11-14 22:13:21,000 x", 23, 877_000),
            ("2023/11/14 22:13:19", 19, -1_000_000),
            ("14/Nov/2023:22:13:20 +0000", 20, 0),
            ("1114 22:13:20.000000", 20, -123_456),
            ("Nov 14 22:13:20", 15, 0),
            ("Nov  4 22:13:20", 15, -10 * DAY_US),
            ("1970-01-01T00:00:00", 19, -1_700_000_000_000_000),
        ];
        for (text, end, dt) in table {
            let found = read(text.as_bytes(), 0, TS).unwrap_or_else(|| panic!("{text}"));
            assert_eq!((found.end, found.dt), (end, dt), "{text}");
            let mut out = String::new();
            write(found.style, TS, found.dt, &mut out);
            assert_eq!(out, text[..end]);
            assert_eq!(Style::of(found.style.code()), Some(found.style));
        }
        for text in [
            "2023-02-29T00:00:00",
            "2023-11-14T24:00:00",
            "2023-11-14",
            "1969-12-31T23:59:59",
            "Nov 04 22:13:20",
        ] {
            assert_eq!(read(text.as_bytes(), 0, TS), None, "{text}");
        }
        assert_eq!(styles().count(), 30);
    }

    /// An unknown time format would hide lines.
    #[test]
    fn a_search_knows_how_every_time_is_written() {
        for (style, dt) in styles().flat_map(|style| [(style, 0), (style, -10 * DAY_US)]) {
            let mut text = String::new();
            write(style, 1_700_000_000_123_456_789, dt, &mut text);
            assert!(SoughtInLines::new(&text).fits_in(Holds::Time), "{text}");
        }
    }
}
