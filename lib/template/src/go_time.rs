//! Go-style times and durations. A time is an instant with a zone, formatted and parsed with reference layouts
//! (`2006-01-02 15:04:05`).

mod calendar;
mod duration;
mod element;
mod local;
mod parse;
mod write;
mod zone;

use std::fmt;

use chrono::{DateTime, Datelike, Days, Months, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Utc};

pub use duration::{format_duration, parse_duration};
pub use zone::Zone;

const NANOS: i64 = 1_000_000_000;

/// An instant and its display time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Time {
    utc: NaiveDateTime,
    zone: Zone,
}

impl Time {
    /// Returns Go's zero time, the start of year 1.
    pub fn zero() -> Self {
        Self::utc(NaiveDate::from_ymd_opt(1, 1, 1).unwrap_or_default().and_time(NaiveTime::MIN))
    }

    /// Returns the current system time.
    pub fn now() -> Self {
        Self::utc(DateTime::<Utc>::from(sextant_model::clock::now()).naive_utc())
    }

    /// Creates a time from Unix seconds and subsecond nanoseconds. Returns `None` if it is more than a few hundred
    /// thousand years from today.
    pub fn from_unix(seconds: i64, nanos: u32) -> Option<Self> {
        DateTime::from_timestamp(seconds, nanos).map(|time| Self::utc(time.naive_utc()))
    }

    /// Creates a time from Unix nanoseconds.
    pub fn from_unix_nanos(ns: i64) -> Self {
        Self::utc(DateTime::from_timestamp_nanos(ns).naive_utc())
    }

    fn utc(utc: NaiveDateTime) -> Self {
        Self { utc, zone: Zone::Utc }
    }

    /// Returns the same instant in another zone.
    pub fn in_zone(&self, zone: Zone) -> Self {
        Self { utc: self.utc, zone }
    }

    /// Returns the zone's name. In notifications, only the local zone has a fixed offset.
    pub(crate) fn zone_name(&self) -> &str {
        match &self.zone {
            Zone::Utc => "UTC",
            Zone::Named(zone) => zone.name(),
            Zone::Fixed(_) => "Local",
        }
    }

    /// Returns the Unix time in seconds.
    pub fn unix(&self) -> i64 {
        self.utc.and_utc().timestamp()
    }

    /// Returns the Unix time in milliseconds.
    pub fn unix_millis(&self) -> i64 {
        self.utc.and_utc().timestamp_millis()
    }

    /// Returns the Unix time in nanoseconds. Wraps on overflow, as in Go.
    pub fn unix_nanos(&self) -> i64 {
        self.unix().wrapping_mul(NANOS).wrapping_add(i64::from(self.nanosecond()))
    }

    /// Returns the nanoseconds within the second.
    pub fn nanosecond(&self) -> u32 {
        self.utc.and_utc().timestamp_subsec_nanos()
    }

    /// Adds nanoseconds. Returns `None` on overflow.
    pub fn add(&self, ns: i64) -> Option<Self> {
        let utc = self.utc.checked_add_signed(TimeDelta::nanoseconds(ns))?;
        Some(Self { utc, zone: self.zone.clone() })
    }

    /// Adds years, months and days, keeping the time of day. A day past the end of the month rolls over into the next
    /// month.
    pub fn add_date(&self, years: i64, months: i64, days: i64) -> Option<Self> {
        let (local, _) = self.zone.local(self.utc);
        let first = local.date().with_day(1)?;
        let months = years.checked_mul(12)?.checked_add(months)?;
        let count = Months::new(u32::try_from(months.unsigned_abs()).ok()?);
        let first =
            if months < 0 { first.checked_sub_months(count) } else { first.checked_add_months(count) }?;
        let days = days.checked_add(i64::from(local.day()) - 1)?;
        let count = Days::new(days.unsigned_abs());
        let date = if days < 0 { first.checked_sub_days(count) } else { first.checked_add_days(count) }?;
        Some(Self { utc: self.zone.to_utc(date.and_time(local.time()))?, zone: self.zone.clone() })
    }

    /// Returns the nanoseconds since `other`, saturating on overflow.
    pub fn since(&self, other: &Self) -> i64 {
        let delta = self.utc - other.utc;
        let most = if delta < TimeDelta::zero() { i64::MIN } else { i64::MAX };
        delta.num_nanoseconds().unwrap_or(most)
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format("2006-01-02 15:04:05.999999999 -0700 MST"))
    }
}
