//! Named sets of minutes, during which a route is muted or active.

use chrono::{DateTime, Datelike, Local, Timelike, Utc};
use chrono_tz::Tz;
use serde::{Deserialize, Serialize};

use crate::written::{Scalar, Written};

const WEEKDAYS: [&str; 7] = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// An item of `time_intervals` or `mute_time_intervals`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct NamedInterval {
    pub name: String,
    time_intervals: Vec<Interval>,
}

impl NamedInterval {
    /// `time` is in Unix milliseconds.
    pub fn contains(&self, time: i64) -> bool {
        DateTime::from_timestamp_millis(time)
            .is_some_and(|time| self.time_intervals.iter().any(|interval| interval.contains(time)))
    }
}

/// A time must be in one range of each list that is present.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Interval {
    #[serde(skip_serializing_if = "Option::is_none")]
    times: Option<Vec<Times>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    weekdays: Option<Vec<Written<Weekdays>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    days_of_month: Option<Vec<Written<Days>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    months: Option<Vec<Written<Months>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    years: Option<Vec<Written<Years>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    location: Option<Written<Location>>,
}

impl Interval {
    fn contains(&self, time: DateTime<Utc>) -> bool {
        fn allows<T>(ranges: &Option<Vec<T>>, contains: impl Fn(&T) -> bool) -> bool {
            ranges.as_ref().is_none_or(|ranges| ranges.iter().any(contains))
        }
        let time = match self.location.as_ref().map(|location| &location.value) {
            None => time.naive_utc(),
            Some(Location::Local) => time.with_timezone(&Local).naive_local(),
            Some(Location::Zone(zone)) => time.with_timezone(zone).naive_local(),
        };
        let minute = time.hour() * 60 + time.minute();
        let month_days = i64::from(time.num_days_in_month());
        let day = |day: i64| if day < 0 { month_days + 1 + day } else { day };
        allows(&self.times, |Times(times)| {
            (times.start_time.value.0..times.end_time.value.0).contains(&minute)
        }) && allows(&self.weekdays, |r| r.value.0.contains(time.weekday().num_days_from_sunday().into()))
            && allows(&self.months, |r| r.value.0.contains(time.month().into()))
            && allows(&self.years, |r| r.value.0.contains(time.year().into()))
            && allows(&self.days_of_month, |r| {
                let Range(first, last) = r.value.0;
                Range(day(first), day(last)).contains(time.day().into())
            })
    }
}

/// From a minute of the day until before a later one.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(try_from = "Ends")]
struct Times(Ends);

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Ends {
    start_time: Written<Minute>,
    end_time: Written<Minute>,
}

impl TryFrom<Ends> for Times {
    type Error = &'static str;

    fn try_from(ends: Ends) -> Result<Self, Self::Error> {
        if ends.start_time.value.0 >= ends.end_time.value.0 {
            return Err("start_time must be before end_time; write a range across midnight as two ranges");
        }
        Ok(Self(ends))
    }
}

#[derive(Clone, Debug)]
struct Minute(u32);

impl Scalar for Minute {
    fn parse(text: &str) -> Result<Self, String> {
        let number =
            |part: &str| part.parse::<u32>().ok().filter(|_| part.len() == 2 && !part.starts_with('+'));
        match text.split_once(':').map(|(hour, minute)| (number(hour), number(minute))) {
            Some((Some(hour), Some(minute @ ..60))) if hour * 60 + minute <= 24 * 60 => {
                Ok(Self(hour * 60 + minute))
            }
            _ => Err("expected a time from 00:00 to 24:00, as HH:MM".to_owned()),
        }
    }
}

/// Both ends are included.
#[derive(Clone, Copy, Debug)]
struct Range(i64, i64);

impl Range {
    /// Parses `a` or `a:b`, in any case.
    fn parse(text: &str, example: &str, member: impl Fn(&str) -> Option<i64>) -> Result<Self, String> {
        let text = text.to_lowercase();
        let (first, last) = text.split_once(':').unwrap_or((&text, &text));
        let range = member(first).zip(member(last)).map(|(first, last)| Self(first, last));
        range.ok_or_else(|| format!("expected {example}"))
    }

    fn ascending(self, hint: &str) -> Result<Self, String> {
        if self.0 <= self.1 { Ok(self) } else { Err(format!("the range ends before it starts{hint}")) }
    }

    fn contains(self, value: i64) -> bool {
        (self.0..=self.1).contains(&value)
    }
}

fn position(names: &[&str], name: &str) -> Option<i64> {
    names.iter().position(|known| *known == name).map(|index| index as i64)
}

#[derive(Clone, Debug)]
struct Weekdays(Range);

impl Scalar for Weekdays {
    fn parse(text: &str) -> Result<Self, String> {
        let range =
            Range::parse(text, "a weekday or a range such as monday:friday", |n| position(&WEEKDAYS, n));
        range?.ascending("; the week starts on sunday").map(Self)
    }
}

/// Negative days count from the end of the month.
#[derive(Clone, Debug)]
struct Days(Range);

impl Scalar for Days {
    fn parse(text: &str) -> Result<Self, String> {
        let member = |day: &str| day.parse().ok().filter(|day| matches!(day, -31..=-1 | 1..=31));
        let range = Range::parse(text, "a day from 1 to 31 or -31 to -1, or a range such as 1:5", member)?;
        match range {
            Range(..=-1, 1..) => Err("a range that starts at a negative day must end at one".to_owned()),
            Range(first @ 1.., last @ ..=-1) => {
                Range(first, 28 + last).ascending(" in a short month").map(|_| Self(range))
            }
            _ => range.ascending("").map(Self),
        }
    }
}

#[derive(Clone, Debug)]
struct Months(Range);

impl Scalar for Months {
    fn parse(text: &str) -> Result<Self, String> {
        let member = |month: &str| position(&MONTHS, month).map(|at| at + 1).or_else(|| month.parse().ok());
        Range::parse(text, "a month or a range such as 1:3 or may:august", member)?.ascending("").map(Self)
    }
}

#[derive(Clone, Debug)]
struct Years(Range);

impl Scalar for Years {
    fn parse(text: &str) -> Result<Self, String> {
        let range = Range::parse(text, "a year or a range such as 2030:2035", |year| year.parse().ok());
        range?.ascending("").map(Self)
    }
}

#[derive(Clone, Debug)]
enum Location {
    /// The time zone of the process.
    Local,
    Zone(Tz),
}

impl Scalar for Location {
    fn parse(text: &str) -> Result<Self, String> {
        match text {
            "Local" => Ok(Self::Local),
            "" => Ok(Self::Zone(Tz::UTC)),
            _ => {
                text.parse().map(Self::Zone).map_err(|_| "expected a time zone such as Europe/Berlin".into())
            }
        }
    }
}
