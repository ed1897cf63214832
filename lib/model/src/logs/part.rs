//! Decides whether a string can occur in a line when only the line's template is known.
//!
//! Log blocks store values separately from templates. A string can occur in a line in three ways: in the template's
//! literal text, inside one value, or across several parts. The last two depend on the characters that each value can
//! hold.
//!
//! **Architecture Invariant:** only timestamps may start inside a word. The line splitter guarantees this.

/// The character class of a value in a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Holds {
    /// An unsigned integer.
    Digits,
    /// A decimal number.
    Fraction,
    /// 32 hexadecimal digits in lower case.
    Hex,
    /// A UUID in lower case.
    Uuid,
    /// 8 to 15 hexadecimal digits.
    ShortHex,
    /// An IPv4 address.
    Address,
    /// Letters, digits, `_`, `-` and `.`, starting with a letter or digit.
    Name,
    /// A date and time in one of the common formats.
    Time,
    /// A string without spaces, quotes, backslashes or control characters.
    Word,
    /// A string without quotes, backslashes or newlines.
    Quoted,
    /// Any string.
    Any,
}

/// A part of a line template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinePart<'a> {
    /// Literal text.
    Text(&'a str),
    /// A variable value.
    Value(Holds),
}

/// One side of a boundary between two parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Beside {
    /// A byte of literal text.
    Byte(u8),
    /// A value.
    Value(Holds),
}

/// Month names, the only letters in a timestamp besides the `T` before the hour.
const MONTHS: [&[u8; 3]; 12] =
    [b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec"];

/// Timestamp formats and their optional fractions. `0` is a digit, `A` an uppercase letter and `a` a lowercase letter.
const TIMES: [&str; 7] = [
    "0000-00-00A00:00:00",
    "0000-00-00 00:00:00",
    "0000/00/00 00:00:00",
    "00/Aaa/0000:00:00:00",
    "0000 00:00:00",
    "Aaa 00 00:00:00",
    "Aaa  0 00:00:00",
];
const FRACTIONS: [&str; 5] = ["", ".000", ",000", ".000000", ".000000000"];

/// Returns, for each timestamp format, the bytes allowed at each position.
pub fn notations_of_time() -> impl Iterator<Item = Vec<&'static [u8]>> {
    let both =
        TIMES.iter().flat_map(|time| FRACTIONS.iter().map(move |fraction| [*time, *fraction].concat()));
    both.map(|notation| {
        let next = notation.bytes().skip(1).chain(*b" ");
        let may_be = |(shape, next): (u8, u8)| -> &'static [u8] {
            match (shape, next) {
                (b'0', _) => b"0123456789",
                (b'A', b'a') => b"JFMASOND",
                (b'A', _) => b"T",
                (b'a', _) => b"abceglnoprtuvy",
                (b'-', _) => b"-",
                (b':', _) => b":",
                (b'/', _) => b"/",
                (b'.', _) => b".",
                (b',', _) => b",",
                _ => b" ",
            }
        };
        notation.bytes().zip(next).map(may_be).collect()
    })
}

/// Whether `text` may contain the start of a timestamp, at least up to its first space.
pub fn may_have_date(text: &str) -> bool {
    let shape = shape_of(text.as_bytes());
    let has = |all: &[u8], part: &[u8]| all.windows(part.len()).any(|here| here == part);
    // Four bare digits are a date only after klog's severity letter.
    ["0000-00-00", "0000/00/00", "A0000"].iter().any(|date| has(&shape, date.as_bytes()))
        || has(&shape, b"00:00:00")
        || MONTHS.iter().any(|month| has(text.as_bytes(), *month))
}

/// Converts `text` to the notation of [`TIMES`] and [`FRACTIONS`].
fn shape_of(text: &[u8]) -> Vec<u8> {
    let shape = |b: &u8| match b {
        b'0'..=b'9' => b'0',
        b'A'..=b'Z' => b'A',
        b'a'..=b'z' => b'a',
        other => *other,
    };
    text.iter().map(shape).collect()
}

/// Whether a run of letters can be part of a timestamp.
fn is_of_time(letters: &[u8]) -> bool {
    let is_part = |m: &&[u8; 3]| m.windows(letters.len().max(1)).any(|part| part == letters);
    letters.is_empty() || letters == b"T" || MONTHS.iter().any(is_part)
}

impl Holds {
    /// All classes, in discriminant order.
    pub const ALL: [Self; 11] = [
        Self::Digits,
        Self::Fraction,
        Self::Hex,
        Self::Uuid,
        Self::ShortHex,
        Self::Address,
        Self::Name,
        Self::Time,
        Self::Word,
        Self::Quoted,
        Self::Any,
    ];

    /// Whether a value is a number.
    pub fn is_number(self) -> bool {
        matches!(self, Self::Digits | Self::Fraction)
    }

    /// Whether a value is a string rather than a number, ID or timestamp.
    pub fn is_text(self) -> bool {
        matches!(self, Self::Name | Self::Word | Self::Quoted | Self::Any)
    }

    /// Whether a value can contain the byte.
    pub fn has(self, b: u8) -> bool {
        let is_hex = b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
        match self {
            Self::Digits => b.is_ascii_digit(),
            Self::Fraction | Self::Address => b.is_ascii_digit() || b == b'.',
            Self::Hex | Self::ShortHex => is_hex,
            Self::Uuid => is_hex || b == b'-',
            Self::Time => {
                let is_letter = || b == b'T' || MONTHS.iter().any(|m| m.contains(&b));
                b.is_ascii_digit() || matches!(b, b'-' | b':' | b' ' | b'/' | b'.' | b',') || is_letter()
            }
            Self::Name => b.is_ascii_alphanumeric() || b >= 0x80 || matches!(b, b'_' | b'-' | b'.'),
            Self::Word => !matches!(b, 0..=b' ' | b'"' | b'\\'),
            Self::Quoted => !matches!(b, b'"' | b'\\' | b'\n'),
            Self::Any => true,
        }
    }

    /// The maximum length of a value.
    fn longest(self) -> usize {
        match self {
            Self::Digits | Self::Fraction => 20,
            Self::Address | Self::ShortHex => 15,
            Self::Hex => 32,
            Self::Uuid => 36,
            Self::Time => 30,
            Self::Name | Self::Word | Self::Quoted | Self::Any => usize::MAX,
        }
    }
}

/// After this many attempts, a string is assumed to match. Some strings match consecutive names in very many ways.
const TRIES: usize = 1000;

/// The fragment of a search string that one value holds when the string spans several parts. The value starts with the
/// fragment unless the fragment starts the string, and ends with it unless the fragment ends the string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Share {
    /// The value's index among the line's parts.
    pub part: usize,
    /// Start offset in the search string.
    pub from: usize,
    /// End offset in the search string, exclusive.
    pub to: usize,
}

/// The state of [`SoughtInLines::ways`].
struct Ways<'a> {
    line: &'a [LinePart<'a>],
    tries: usize,
    way: Vec<Share>,
    found: &'a mut dyn FnMut(Option<&[Share]>) -> bool,
}

/// A search string, prepared for matching against templates.
#[derive(Clone, Debug)]
pub struct SoughtInLines {
    text: Vec<u8>,
    /// The string in timestamp shape notation.
    shape: Vec<u8>,
    ignores_case: bool,
    /// Whether each byte occurs.
    occurs: [bool; 256],
    /// For each value class and offset in the string, how many consecutive bytes a value can hold from there.
    runs: Vec<Vec<u32>>,
}

impl SoughtInLines {
    /// Prepares a non-empty search string.
    pub fn new(text: &str) -> Self {
        Self::with_case(text, false)
    }

    /// Like [`Self::new`], but ASCII letters match case-insensitively. `text` must be lowercase.
    pub fn ignoring_case(text: &str) -> Self {
        Self::with_case(text, true)
    }

    fn with_case(text: &str, ignores_case: bool) -> Self {
        let text = text.as_bytes().to_vec();
        let mut occurs = [false; 256];
        for &b in &text {
            occurs[usize::from(b)] = true;
            occurs[usize::from(b.to_ascii_uppercase())] |= ignores_case;
        }
        let runs = |holds: &Holds| {
            let mut runs = vec![0u32; text.len()];
            for (i, &b) in text.iter().enumerate().rev() {
                let has = holds.has(b) || ignores_case && holds.has(b.to_ascii_uppercase());
                runs[i] = if has { 1 + runs.get(i + 1).copied().unwrap_or(0) } else { 0 };
            }
            runs
        };
        let shape = shape_of(&text);
        Self { runs: Holds::ALL.iter().map(runs).collect(), ignores_case, occurs, shape, text }
    }

    /// Compares bytes of a line with bytes of the search string.
    fn is_same(&self, line: &[u8], text: &[u8]) -> bool {
        if self.ignores_case { line.eq_ignore_ascii_case(text) } else { line == text }
    }

    /// Whether a literal ends with the first `first` bytes of the search string.
    fn is_end_of(&self, fixed: &str, first: usize) -> bool {
        let from = fixed.len().checked_sub(first);
        from.is_some_and(|from| self.is_same(&fixed.as_bytes()[from..], &self.text[..first]))
    }

    /// Whether a single value can contain the whole string.
    pub fn fits_in(&self, holds: Holds) -> bool {
        !self.text.is_empty() && self.fits(holds, 0, self.text.len())
    }

    /// Whether a value can contain the fragment `from..to`.
    fn fits(&self, holds: Holds, from: usize, to: usize) -> bool {
        let part = &self.text[from..to];
        self.runs[holds as usize][from] as usize >= part.len()
            && part.len() <= holds.longest()
            && match holds {
                Holds::Fraction => part.iter().filter(|&&b| b == b'.').count() <= 1,
                Holds::Uuid => part.split(|&b| b == b'-').all(|run| run.len() <= 12),
                Holds::Time => {
                    let is_known = |letters: &[u8]| self.ignores_case || is_of_time(letters);
                    part.split(|b| !b.is_ascii_alphabetic()).all(is_known) && self.is_shape_of_time(from, to)
                }
                _ => true,
            }
    }

    /// Whether a fragment fits a timestamp format. It must start the timestamp unless it starts the string, and end it
    /// unless it ends the string.
    fn is_shape_of_time(&self, from: usize, to: usize) -> bool {
        let (part, is_first, is_last) = (&self.shape[from..to], from > 0, to < self.text.len());
        let mut time = Vec::with_capacity(30);
        TIMES.iter().flat_map(|date| FRACTIONS.iter().map(move |fraction| [date, fraction])).any(|both| {
            time.clear();
            both.iter().for_each(|text| time.extend_from_slice(text.as_bytes()));
            match (is_first, is_last) {
                (true, true) => self.is_same(&time, part),
                (true, false) => time.get(..part.len()).is_some_and(|time| self.is_same(time, part)),
                (false, true) => {
                    let from = time.len().checked_sub(part.len());
                    from.is_some_and(|from| self.is_same(&time[from..], part))
                }
                (false, false) => time.windows(part.len()).any(|window| self.is_same(window, part)),
            }
        })
    }

    /// Enumerates the ways in which the string can start in part `i` and end in a later part. Calls `found` with each
    /// value's fragment until it returns `true`, and returns its last result. `found` receives `None` if there are too
    /// many ways to enumerate.
    pub fn ways(
        &self,
        line: &[LinePart<'_>],
        i: usize,
        found: &mut dyn FnMut(Option<&[Share]>) -> bool,
    ) -> bool {
        let (n, mut ways) = (self.text.len(), Ways { line, tries: TRIES, way: Vec::new(), found });
        match line[i] {
            LinePart::Text(fixed) => {
                let can_end = fixed.as_bytes().last().is_some_and(|b| self.occurs[usize::from(*b)]);
                can_end && (1..n).any(|k| self.is_end_of(fixed, k) && self.goes_on(&mut ways, i + 1, k))
            }
            LinePart::Value(holds) => {
                // Fast rejection: most search strings do not contain the byte that follows a value.
                let is_near = match line.get(i + 1) {
                    Some(LinePart::Text(fixed)) => {
                        fixed.as_bytes().first().is_some_and(|b| self.occurs[usize::from(*b)])
                    }
                    next => next.is_some(),
                };
                let longest = self.runs[holds as usize].first().map_or(0, |&run| run as usize);
                is_near
                    && (1..=longest.min(n.saturating_sub(1)))
                        .any(|k| self.fits(holds, 0, k) && self.has_share(&mut ways, i, 0, k))
            }
        }
    }

    /// Whether the string may cross a boundary, judging only by its two sides. If so, [`Self::ways`] is more
    /// precise.
    pub fn may_pass(&self, before: Beside, after: Beside) -> bool {
        let fits = |beside: Beside, at: usize| match beside {
            Beside::Byte(b) => self.is_same(&[b], &self.text[at..=at]),
            Beside::Value(holds) => self.runs[holds as usize][at] > 0,
        };
        let begins_anywhere = matches!(after, Beside::Byte(_) | Beside::Value(Holds::Time));
        (1..self.text.len())
            .any(|at| fits(before, at - 1) && fits(after, at) && (begins_anywhere || !self.is_in_word(at)))
    }

    /// Whether offset `at` is inside a word of the string, where only a timestamp can start.
    fn is_in_word(&self, at: usize) -> bool {
        at > 0 && self.text[at - 1..=at].iter().all(u8::is_ascii_alphanumeric)
    }

    /// Enumerates the ways to match the string from offset `from`, starting at part `i`.
    fn goes_on(&self, ways: &mut Ways<'_>, i: usize, from: usize) -> bool {
        let text = &self.text[from..];
        if text.is_empty() {
            return (ways.found)(Some(&ways.way));
        }
        if ways.tries == 0 {
            return (ways.found)(None);
        }
        ways.tries -= 1;
        match ways.line.get(i) {
            None => false,
            Some(LinePart::Text(fixed)) => {
                let both = fixed.len().min(text.len());
                self.is_same(&fixed.as_bytes()[..both], &text[..both])
                    && if both == fixed.len() {
                        self.goes_on(ways, i + 1, from + both)
                    } else {
                        (ways.found)(Some(&ways.way))
                    }
            }
            Some(LinePart::Value(holds)) if *holds != Holds::Time && self.is_in_word(from) => false,
            Some(LinePart::Value(holds)) => {
                // Try the longest fragment first, because the next part usually starts where a word ends.
                let longest = self.runs[*holds as usize][from] as usize;
                (1..=longest)
                    .rev()
                    .any(|k| self.fits(*holds, from, from + k) && self.has_share(ways, i, from, from + k))
            }
        }
    }

    /// Assigns the fragment `from..to` to a value and continues with the next part.
    fn has_share(&self, ways: &mut Ways<'_>, part: usize, from: usize, to: usize) -> bool {
        ways.way.push(Share { part, from, to });
        let is_enough = self.goes_on(ways, part + 1, to);
        ways.way.pop();
        is_enough
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl SoughtInLines {
        /// Whether the string can start in part `i` and end in a later part.
        fn can_cross(&self, line: &[LinePart<'_>], i: usize) -> bool {
            self.ways(line, i, &mut |_| true)
        }
    }

    #[test]
    fn kinds_are_numbered_in_order() {
        assert!(Holds::ALL.iter().enumerate().all(|(i, kind)| *kind as usize == i));
    }

    #[test]
    fn times_are_of_their_notations() {
        let is_one = |time: &str| {
            let fits = |sets: &Vec<&[u8]>| {
                sets.len() == time.len() && sets.iter().zip(time.bytes()).all(|(set, b)| set.contains(&b))
            };
            notations_of_time().any(|sets| fits(&sets))
        };
        for time in
            ["2026-12-17T10:05:00.123", "2026/12/17 10:05:00", "17/Dec/2026:10:05:00", "1217 10:05:00.123456"]
        {
            assert!(is_one(time), "{time}");
        }
        assert!(MONTHS.iter().all(|m| is_one(&format!("{}  7 10:05:00", std::str::from_utf8(*m).unwrap()))));
        assert!(!is_one("2026-12-17X10:05:00") && !is_one("17/dec/2026:10:05:00"));
    }

    #[test]
    fn a_word_is_in_no_time() {
        for text in ["2026-12", "12T07:", "/Nov/2", "ov", "T", "9,0", "Dec  2 1", "17 07:0"] {
            assert!(SoughtInLines::new(text).fits_in(Holds::Time), "{text}");
        }
        for text in ["zephyr", "open", "TT", "Now", "December", " 500 ", "35000 ", "5-0 ", "12345678901"] {
            assert!(!SoughtInLines::new(text).fits_in(Holds::Time), "{text}");
        }
    }

    #[test]
    fn a_text_crosses_where_every_part_can_have_its_share() {
        use LinePart::{Text, Value};
        let line = [Text("user "), Value(Holds::Digits), Text(" took "), Value(Holds::Fraction), Text("ms")];
        let crosses = |text: &str| {
            (0..line.len()).filter(|&i| SoughtInLines::new(text).can_cross(&line, i)).collect::<Vec<_>>()
        };
        assert_eq!(crosses("user 12"), [0]);
        assert_eq!(crosses("r 7 took 1.5ms"), [0]);
        assert_eq!(crosses("7 took"), [1]);
        assert_eq!(crosses("5m"), [3]);
        for text in ["user x", "user", "12", "7  took", "7 took x", "ms "] {
            assert!(crosses(text).is_empty(), "{text}");
        }
    }

    #[test]
    fn case_is_ignored_where_it_does_not_matter() {
        use LinePart::{Text, Value};
        let line = [Text("Status="), Value(Holds::Name), Text(" ERROR at "), Value(Holds::Time)];
        let crosses = |text: &str| {
            let sought = SoughtInLines::ignoring_case(text);
            (0..line.len()).any(|i| sought.can_cross(&line, i))
        };
        for text in ["status=ok", "ok error", "at 2026-12-07t10", "x error at 07/dec/2026"] {
            assert!(crosses(text) && !SoughtInLines::new(text).can_cross(&line, 0), "{text}");
        }
        assert!(!crosses("ok errors") && !crosses("at today"));
        assert!(SoughtInLines::ignoring_case("dec").fits_in(Holds::Time));
    }

    #[test]
    fn no_value_begins_within_a_word() {
        use LinePart::{Text, Value};
        // As paths with a number at their end are stored.
        let line = [Text("GET "), Value(Holds::Word), Value(Holds::Digits), Text(" HTTP")];
        let crosses = |text: &str| {
            let sought = SoughtInLines::new(text);
            (0..line.len()).any(|i| sought.can_cross(&line, i))
        };
        for text in ["/17", "GET /orders/17", "ders/17 H"] {
            assert!(crosses(text), "{text}");
        }
        for text in ["7d5041c7bfab75c2ad74ef8cb8785758", "orders17 H"] {
            assert!(!crosses(text), "{text}");
        }
        let line = [Text("not found"), Value(Holds::Any)];
        let crosses = |text: &str| SoughtInLines::new(text).can_cross(&line, 0);
        assert!(crosses("found\n  at") && !crosses("d7c81ac0"));
    }

    #[test]
    fn what_crosses_passes_the_border() {
        use LinePart::{Text, Value};
        let whole = "GET /orders/17 took 1.5ms at 2026-12-07T10:00:00Z by 7d5041c7bfab75c2ad74ef8cb8785758";
        let parts = [
            Text("GET "),
            Value(Holds::Word),
            Value(Holds::Digits),
            Text(" took "),
            Value(Holds::Fraction),
            Text("ms at "),
            Value(Holds::Time),
            Text("Z by "),
            Value(Holds::Hex),
        ];
        let sides = |part: &LinePart<'_>| match part {
            Text(text) => [0, text.len() - 1].map(|i| Beside::Byte(text.as_bytes()[i])),
            Value(holds) => [Beside::Value(*holds); 2],
        };
        let mut crossing = 0;
        for (from, to) in (0..whole.len()).flat_map(|from| (from + 1..=whole.len()).map(move |to| (from, to)))
        {
            let sought = SoughtInLines::new(&whole[from..to]);
            for i in (0..parts.len() - 1).filter(|&i| sought.can_cross(&parts, i)) {
                crossing += 1;
                assert!(
                    sought.may_pass(sides(&parts[i])[1], sides(&parts[i + 1])[0]),
                    "{}",
                    &whole[from..to]
                );
            }
        }
        assert!(crossing > 1000, "{crossing}");
        assert!(!SoughtInLines::new("zephyr").may_pass(Beside::Byte(b'z'), Beside::Value(Holds::Any)));
    }

    #[test]
    fn a_text_that_fits_in_many_ways_costs_little() {
        let part = |i| if i % 2 == 0 { LinePart::Value(Holds::Name) } else { LinePart::Text("-") };
        let line: Vec<LinePart<'_>> = (0..40).map(part).collect();
        let sought = SoughtInLines::new(&("a-".repeat(200) + "!"));
        assert!((0..line.len()).any(|i| sought.can_cross(&line, i)));
    }
}
