//! Recognizes SQL's tests of a text, and writes them as the regular expressions of matchers and line filters.

use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator, utils::split_binary};
use regex_syntax::escape;
use sextant_model::translate_regex;

/// A longer `LIKE` pattern may not compile as a regex, and is left to DataFusion.
const LIKE_BYTES_MAX: usize = 4 << 10;
/// The same for a regex with its classes written out. `\w` takes about 6 KiB.
pub(super) const WRITTEN_BYTES_MAX: usize = 32 << 10;

/// A condition that is NULL if its subject is.
pub(super) struct TextTest<'a> {
    pub subject: &'a Expr,
    /// Never empty.
    pub any_of: Vec<Pattern<'a>>,
    pub is_negated: bool,
}

pub(super) enum Pattern<'a> {
    Equal(&'a str),
    Contains(String),
    /// In RE2's syntax. It may match anywhere.
    Regex(String),
}

impl<'a> TextTest<'a> {
    pub fn of(condition: &'a Expr) -> Option<Self> {
        use Operator as Op;
        let (subject, pattern, is_negated) = match condition {
            Expr::Not(inner) => {
                return Self::of(inner).map(|test| Self { is_negated: !test.is_negated, ..test });
            }
            Expr::BinaryExpr(BinaryExpr { op: Op::Or, .. }) => {
                return Self::either(&split_binary(condition, Op::Or));
            }
            Expr::InList(list) if !list.list.is_empty() => {
                let any_of =
                    list.list.iter().map(|item| text(item).map(Pattern::Equal)).collect::<Option<_>>()?;
                return Some(Self { subject: &list.expr, any_of, is_negated: list.negated });
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let is_swapped = matches!(op, Op::Eq | Op::NotEq) && text(left).is_some();
                let (subject, value) = if is_swapped { (right, text(left)?) } else { (left, text(right)?) };
                let pattern = match op {
                    Op::Eq | Op::NotEq => Pattern::Equal(value),
                    Op::RegexMatch | Op::RegexNotMatch => Pattern::of_regex(value)?,
                    Op::RegexIMatch | Op::RegexNotIMatch => Pattern::of_regex(&format!("(?i){value}"))?,
                    _ => return None,
                };
                (&**subject, pattern, matches!(op, Op::NotEq | Op::RegexNotMatch | Op::RegexNotIMatch))
            }
            Expr::Like(like) => (&*like.expr, Pattern::of_like(like)?, like.negated),
            Expr::ScalarFunction(call) => {
                let [subject, part] = &call.args[..] else { return None };
                let pattern = match call.name() {
                    "contains" => Pattern::Contains(text(part)?.to_owned()),
                    "ends_with" => Pattern::Regex(format!("{}$", escape(text(part)?))),
                    _ => return None,
                };
                (subject, pattern, false)
            }
            _ => return None,
        };
        Some(Self { subject, any_of: vec![pattern], is_negated })
    }

    fn either(cases: &[&'a Expr]) -> Option<Self> {
        let mut tests = cases.iter().map(|case| Self::of(case).filter(|test| !test.is_negated));
        let mut all = tests.next()??;
        for test in tests {
            let test = test.filter(|test| uncast(test.subject) == uncast(all.subject))?;
            all.any_of.extend(test.any_of);
        }
        Some(all)
    }
}

impl Pattern<'_> {
    /// SQL has the syntax of the `regex` crate, whose `\d` and `\w` also match beyond ASCII. Those are written out, but its
    /// `\b` has no equivalent.
    pub fn of_regex(regex: &str) -> Option<Self> {
        let meaning = regex_syntax::parse(regex).ok()?;
        let is_same = |text: &String| {
            translate_regex(text).is_ok_and(|own| regex_syntax::parse(&own).is_ok_and(|own| own == meaning))
        };
        let written =
            || Some(meaning.to_string()).filter(|text| text.len() <= WRITTEN_BYTES_MAX && is_same(text));
        Some(regex.to_owned()).filter(is_same).or_else(written).map(Self::Regex)
    }

    fn of_like(like: &Like) -> Option<Self> {
        let pattern = text(&like.pattern)?;
        if pattern.len() > LIKE_BYTES_MAX || like.escape_char.is_some_and(|escape| escape != '\\') {
            return None;
        }
        // The text between two `%`. `None` is any character.
        let (mut parts, mut chars) = (vec![Vec::new()], pattern.chars());
        while let Some(c) = chars.next() {
            match c {
                '%' => parts.push(Vec::new()),
                '_' => parts.last_mut()?.push(None),
                '\\' => parts.last_mut()?.push(Some(chars.next().unwrap_or('\\'))),
                c => parts.last_mut()?.push(Some(c)),
            }
        }
        let is_open = |part: Option<&Vec<_>>| parts.len() > 1 && part.is_some_and(Vec::is_empty);
        let (start, end) =
            (if is_open(parts.first()) { "" } else { "^" }, if is_open(parts.last()) { "" } else { "$" });
        parts.retain(|part| !part.is_empty());
        if let ([part], "", "", false) = (&parts[..], start, end, like.case_insensitive)
            && let Some(part) = part.iter().copied().collect::<Option<String>>()
        {
            return Some(Self::Contains(part));
        }
        let one = |c: &Option<char>| c.map_or_else(|| "(?s:.)".to_owned(), |c| escape(&c.to_string()));
        let parts = Vec::from_iter(parts.iter().map(|part| part.iter().map(one).collect::<String>()));
        let flags = if like.case_insensitive { "(?i)" } else { "" };
        Some(Self::Regex(format!("{flags}{start}{}{end}", parts.join("(?s:.*)"))))
    }

    /// As the regex of a line filter.
    pub fn regex(&self) -> String {
        match self {
            Self::Equal(value) => format!("^{}$", escape(value)),
            Self::Contains(part) => escape(part),
            Self::Regex(regex) => regex.clone(),
        }
    }

    /// As the regex of a matcher, which covers the whole value.
    pub fn anchored(&self) -> String {
        match self {
            Self::Equal(value) => escape(value),
            _ => format!(".*(?-s:{}).*", self.regex()),
        }
    }
}

/// Removes the casts to text. The caller must check that the result is text too.
pub(super) fn uncast(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast(cast) if cast.field.data_type().is_string() => uncast(&cast.expr),
        other => other,
    }
}

pub(super) fn text(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}
