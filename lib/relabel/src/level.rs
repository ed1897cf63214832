//! Detects a line's log level from its labels, metadata or text, without parsing the line.
//!
//! This runs on every line, so it scans only the start of the text, two characters at a time. A level field takes
//! precedence over a word in the text.

mod pairs;

use self::pairs::Pairs;

/// The name of the metadata that holds the level.
pub const DETECTED_LEVEL: &str = "detected_level";

/// How many bytes are searched in a structured line (JSON, logfmt) and in any other line.
const FIELDS_SEARCHED_BYTES: usize = 1024;
const WORDS_SEARCHED_BYTES: usize = 128;

/// A log level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Trace,
    Debug,
    Info,
    Warn,
    Error,
    Critical,
    Fatal,
    Unknown,
}

use Level as L;

/// Level words grouped by first letter: logger level names, their abbreviations, and syslog severities.
const T: &[(&str, Level)] = &[("trace", L::Trace), ("trc", L::Trace), ("t", L::Trace)];
const D: &[(&str, Level)] = &[("debug", L::Debug), ("dbg", L::Debug), ("dbug", L::Debug), ("d", L::Debug)];
const I: &[(&str, Level)] = &[
    ("info", L::Info),
    ("inf", L::Info),
    ("information", L::Info),
    ("informational", L::Info),
    ("i", L::Info),
];
const W: &[(&str, Level)] = &[("warn", L::Warn), ("warning", L::Warn), ("wrn", L::Warn), ("w", L::Warn)];
const E: &[(&str, Level)] =
    &[("error", L::Error), ("err", L::Error), ("e", L::Error), ("emerg", L::Fatal), ("emergency", L::Fatal)];
const C: &[(&str, Level)] = &[("critical", L::Critical), ("crit", L::Critical)];
const F: &[(&str, Level)] = &[("fatal", L::Fatal), ("ftl", L::Fatal), ("f", L::Fatal)];
const OTHERS: &[(&str, Level)] = &[
    ("notice", L::Info),
    ("panic", L::Fatal),
    ("alert", L::Critical),
    ("severe", L::Error),
    ("verbose", L::Debug),
    ("fine", L::Debug),
];

impl Level {
    /// The value that is stored.
    #[inline]
    pub fn name(self) -> &'static str {
        ["trace", "debug", "info", "warn", "error", "critical", "fatal", "unknown"][self as usize]
    }

    /// Parses a field's value as a level: a word, a pino number (10 to 60) or a syslog number (0 to 7).
    pub(crate) fn of_value(value: &[u8]) -> Option<Self> {
        match value {
            [b'0' | b'1'] => return Some(L::Fatal),
            [b'2'] => return Some(L::Critical),
            [b'3'] | b"50" => return Some(L::Error),
            [b'4'] | b"40" => return Some(L::Warn),
            [b'5' | b'6'] | b"30" => return Some(L::Info),
            [b'7'] | b"20" => return Some(L::Debug),
            b"10" => return Some(L::Trace),
            b"60" => return Some(L::Fatal),
            _ => {}
        }
        let words = match value.first()? | 0x20 {
            b't' => T,
            b'd' => D,
            b'i' => I,
            b'w' => W,
            b'e' => E,
            b'c' => C,
            b'f' if value.len() != 4 => F,
            _ => OTHERS,
        };
        let found = words.iter().find(|(word, _)| value.eq_ignore_ascii_case(word.as_bytes()));
        found.map(|(_, level)| *level)
    }

    /// Matches the start of a field's value against the most common level words.
    fn of_beginning(value: &[u8]) -> Option<Self> {
        match &value.first_chunk::<4>()?.map(|b| b | 0x20) {
            b"info" => Some(L::Info),
            b"debu" => Some(L::Debug),
            b"warn" => Some(L::Warn),
            b"erro" => Some(L::Error),
            _ => None,
        }
    }

    /// Maps an OpenTelemetry severity number to a level.
    fn of_severity_number(text: &str) -> Option<Self> {
        match text.parse::<u8>().ok()? {
            1..=4 => Some(L::Trace),
            5..=8 => Some(L::Debug),
            9..=12 => Some(L::Info),
            13..=16 => Some(L::Warn),
            17..=20 => Some(L::Error),
            21..=24 => Some(L::Fatal),
            _ => None,
        }
    }

    /// Detects the level from labels or metadata. A level name takes precedence over OpenTelemetry's severity number.
    pub fn of_pairs<'p>(pairs: impl Iterator<Item = (&'p str, &'p str)>) -> Option<Self> {
        let mut by_number = None;
        for (name, value) in pairs {
            if !matches!(name.as_bytes().first(), Some(b'l' | b'L' | b's' | b'S' | b'd')) {
                continue;
            }
            if is_level_name(name)
                && let Some(level) = Self::of_value(value.as_bytes())
            {
                return Some(level);
            }
            if name == "severity_number" {
                by_number = Self::of_severity_number(value);
            }
        }
        by_number
    }

    /// Detects the level from a line's text.
    pub fn of_line(line: &str) -> Self {
        let text = line.as_bytes();
        if let Some(level) = of_klog(text) {
            return level;
        }
        let has_fields = has_fields(text);
        let searched = if has_fields { FIELDS_SEARCHED_BYTES } else { WORDS_SEARCHED_BYTES };
        let text = &text[..text.len().min(searched)];
        let mut by_word = None;
        let by_field = PLACES.search(text, |at, mut places| {
            while places != 0 {
                let bit = places.trailing_zeros() as usize;
                places &= places - 1;
                let start = at.wrapping_sub(bit % 2);
                let word = text.get(start..start.wrapping_add(3));
                if !word.is_some_and(|w| w.eq_ignore_ascii_case(BEGINNINGS[bit / 2]))
                    || !is_word_start(text, start)
                {
                    continue;
                }
                match token(text, start) {
                    Some((level, is_field)) if is_field || !has_fields => return Some(level),
                    Some((level, _)) => _ = by_word.get_or_insert(level),
                    None => {}
                }
            }
            None
        });
        by_field.or_else(|| of_late_field(line.as_bytes())).or(by_word).unwrap_or(L::Unknown)
    }
}

/// Loggers that sort their keys put the level of a JSON line after its stack trace.
fn of_late_field(text: &[u8]) -> Option<Level> {
    if text.len() <= FIELDS_SEARCHED_BYTES || text[0] != b'{' {
        return None;
    }
    ["\"level", "\"severity"].into_iter().find_map(|key| {
        memchr::memmem::find_iter(text, key).find_map(|at| token(text, at + 1)).map(|(level, _)| level)
    })
}

/// Whether a field with this name holds a level.
fn is_level_name(name: &str) -> bool {
    const NAMES: [&str; 9] = [
        "level",
        "severity",
        "severity_text",
        "lvl",
        "log_level",
        "log.level",
        "loglevel",
        "severitytext",
        DETECTED_LEVEL,
    ];
    NAMES.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Detects the level of a Kubernetes klog line: `E0102 15:04:05.000000 …`.
fn of_klog(text: &[u8]) -> Option<Level> {
    let [letter, a, b, c, d, b' ', ..] = text else { return None };
    let level = match letter {
        b'I' => L::Info,
        b'W' => L::Warn,
        b'E' => L::Error,
        b'F' => L::Fatal,
        _ => return None,
    };
    [a, b, c, d].iter().all(|b| b.is_ascii_digit()).then_some(level)
}

/// Whether a line is structured: JSON, or logfmt, which starts with a name and `=`.
fn has_fields(text: &[u8]) -> bool {
    text.first() == Some(&b'{') || text.iter().take(40).find(|b| matches!(b, b'=' | b' ')) == Some(&b'=')
}

/// Prefixes of level words and of level field names.
static BEGINNINGS: [&[u8; 3]; 18] = [
    b"lev", b"lvl", b"sev", b"log", b"tra", b"trc", b"deb", b"dbg", b"dbu", b"inf", b"war", b"wrn", b"err",
    b"cri", b"fat", b"ftl", b"pan", b"eme",
];

/// Maps the first two characters of each prefix to an even bit and the last two to the following odd bit. A scan in
/// steps of two characters always hits one of the two pairs.
static PLACES: Pairs = {
    let mut out = Pairs::new();
    let mut i = 0;
    while i < BEGINNINGS.len() {
        let [a, b, c] = *BEGINNINGS[i];
        out.add(i * 2, [a, b]);
        out.add(i * 2 + 1, [b, c]);
        i += 1;
    }
    out
};
/// Whether a word can start here: after a non-letter other than `/`, or at an uppercase letter after a lowercase one
/// (`ValueError`).
fn is_word_start(text: &[u8], start: usize) -> bool {
    let Some(first) = text.get(start) else { return false };
    match start.checked_sub(1).and_then(|before| text.get(before)) {
        None => true,
        Some(b'/') => false,
        Some(before) => {
            !before.is_ascii_alphabetic() || before.is_ascii_lowercase() && first.is_ascii_uppercase()
        }
    }
}

/// The level given by the word at `start`, and whether it came from a field's value.
fn token(text: &[u8], start: usize) -> Option<(Level, bool)> {
    let rest = &text[start..];
    // Fast path for most structured lines, which need no search for word boundaries.
    if let Some((name, [b'"', b':', b'"', value @ ..] | [b'=', value @ ..])) = rest.split_at_checked(5)
        && name.eq_ignore_ascii_case(b"level")
        && let Some(level) = Level::of_beginning(value)
    {
        return Some((level, true));
    }
    let word = &rest[..rest.iter().take(14).take_while(|b| b.is_ascii_alphabetic()).count()];
    let after = &rest[word.len()..];
    if word.len() >= 3 && is_field_name(word) {
        return value_after(after).and_then(Level::of_value).map(|level| (level, true));
    }
    // A single letter is a level only as a field's value. `error=` and `"error":` are field names.
    let is_name = matches!(after, [b'=' | b'_' | b'0'..=b'9', ..])
        || matches!(after, [b'"' | b'\\', b':' | b'"', ..] | [b'"', b' ', b':', ..]);
    let level = if word.len() < 3 || is_name { None } else { Level::of_value(word) };
    level.map(|level| (level, false))
}

fn is_field_name(word: &[u8]) -> bool {
    let starts = |name: &[u8]| word.get(..name.len()).is_some_and(|w| w.eq_ignore_ascii_case(name));
    starts(b"level") || starts(b"severity") || starts(b"lvl") || starts(b"loglevel")
}

/// The value after a field's name: `":"info"`, `=info`, `_name": "info"`.
fn value_after(after: &[u8]) -> Option<&[u8]> {
    let skip = |text: &[u8], any_of: &[u8]| text.iter().take(8).take_while(|b| any_of.contains(b)).count();
    let name_end = after.iter().take(8).take_while(|b| b.is_ascii_alphabetic() || **b == b'_').count();
    let after = &after[name_end..];
    let after = &after[skip(after, b"\\\" ")..];
    let [b':' | b'=', after @ ..] = after else { return None };
    let value = &after[skip(after, b"\\\"' [")..];
    let len = value.iter().take(16).take_while(|b| b.is_ascii_alphanumeric()).count();
    Some(&value[..len])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines() {
        for (line, expected) in [
            ("", "unknown"),
            ("x", "unknown"),
            (r#"{"ts":"2024-01-01T00:00:00Z","level":"info","msg":"an error"}"#, "info"),
            (r#"{"msg":"warn of error","Level" : "ERROR"}"#, "error"),
            (r#"{"time":1700000000,"severity":"WARNING"}"#, "warn"),
            (r#"{"log.level":"debug"}"#, "debug"),
            (r#"{"@timestamp":"x","levelname":"CRITICAL"}"#, "critical"),
            (r#"{"level_name":"NOTICE","level":250}"#, "info"),
            (r#"{"level":30,"time":1531171074631,"msg":"hello"}"#, "info"),
            (r#"{"log":"{\"level\":\"fatal\"}"}"#, "fatal"),
            (r#"{"error":null,"msg":"fine all over"}"#, "unknown"),
            (r#"{"msg":"request failed: error 5"}"#, "error"),
            ("ts=2024-01-01T00:00:00Z caller=a.go:1 level=warn msg=\"error\"", "warn"),
            ("msg=\"debug output\" lvl=eror", "debug"),
            ("lvl=dbg msg=x", "debug"),
            ("time=x severity=ERR", "error"),
            ("2024-01-01 12:00:00.123  INFO 1 --- [main] o.s.b.SpringApplication : error", "info"),
            ("[12:00:00 INF] started", "info"),
            ("3:04PM WRN slow", "warn"),
            ("\u{1b}[31mERROR\u{1b}[0m no", "error"),
            ("E0102 15:04:05.000000       1 file.go:12] x", "error"),
            ("I0102 15:04:05.000000       1 file.go:12] error", "info"),
            ("ValueError: bad", "error"),
            ("panic: runtime error", "fatal"),
            ("this reinforces information and terror", "info"),
            ("10.0.0.1 - - [1/Jan/2024] \"GET /error HTTP/1.1\" 200 612", "unknown"),
            ("log level: warning", "warn"),
            ("errors=0 warned", "unknown"),
            ("ü trace ü", "trace"),
        ] {
            assert_eq!(Level::of_line(line).name(), expected, "{line}");
        }
        let late = format!(r#"{{"a":"{}","level":"error"}}"#, "x".repeat(FIELDS_SEARCHED_BYTES));
        assert_eq!(Level::of_line(&late), L::Error);
        let far = format!("{} error", "x".repeat(WORDS_SEARCHED_BYTES));
        assert_eq!(Level::of_line(&far), L::Unknown);
    }

    #[test]
    fn labels_and_metadata() {
        let table: [(&[(&str, &str)], Option<Level>); 7] = [
            (&[], None),
            (&[("level", "WARN")], Some(L::Warn)),
            (&[("severity_number", "17"), ("severity_text", "Information")], Some(L::Info)),
            (&[("severity_number", "17"), ("severity_text", "odd")], Some(L::Error)),
            (&[("severity_number", "99")], None),
            (&[("LogLevel", "verbose")], Some(L::Debug)),
            (&[("app", "error"), ("stream", "error")], None),
        ];
        for (pairs, expected) in table {
            assert_eq!(Level::of_pairs(pairs.iter().copied()), expected, "{pairs:?}");
        }
    }
}
