//! Where stored rows have the value that a name in a selector stands for (ADR 51).
//!
//! A single log line, with its level and its fields, is resolved by [`sextant_relabel::Line`], which agents use too.

mod deletion;
mod tables;

use sextant_model::{
    Matcher,
    place::{End, Part},
};
use sextant_relabel::{Condition, RESOLVED_PREFIX, check_line_name, check_spelling, negated};
use sextant_tables::Signal;

pub(crate) use self::tables::{attribute_key, check_deletable};

/// A matcher with the stored names that it tests.
#[derive(Clone, Debug)]
pub struct ResolvedMatcher {
    /// Labels, columns, or `column.key`. The first that a row has applies.
    pub names: Vec<String>,
    /// It accepts values as they are stored.
    pub matcher: Matcher,
    /// Whether the last two names are the ends of a service graph's edge, which rank alike.
    has_ends: bool,
}

impl ResolvedMatcher {
    /// Fails if the name, or the value of a column with few values, stands for nothing.
    pub fn new(signal: Signal, matcher: &Matcher) -> Result<Self, String> {
        let name = matcher.name.as_str();
        let mut resolved = Self { names: vec![name.to_owned()], matcher: matcher.clone(), has_ends: false };
        match (signal, Part::named(name)) {
            (Signal::Table(table), _) => {
                resolved.names = tables::columns(table, name)?;
                resolved.matcher = tables::with_stored_values(table, &resolved.names[0], matcher)?;
            }
            (Signal::Metrics, Some(part)) => {
                resolved.names = part.labels_at(End::Client).map(str::to_owned).collect();
                resolved.has_ends = resolved.names.len() > part.labels().len();
            }
            (Signal::Logs, Some(part)) => resolved.names = part.labels().map(str::to_owned).into(),
            (Signal::Metrics, None) => check_spelling(name)?,
            // Distributors give every stream this label.
            (Signal::Logs, None) if name == "service_name" => {}
            (Signal::Logs, None) => {
                check_line_name(name)?;
                resolved.names = vec![format!("{RESOLVED_PREFIX}{name}")];
            }
        }
        Ok(resolved)
    }

    /// The rows whose first present name has a value that it accepts. Of an edge's two names, that of `end` goes first.
    pub(crate) fn condition(&self, end: End) -> Condition {
        if let [name] = &self.names[..] {
            return self.on(name).into();
        }
        let mut names = Vec::from_iter(&self.names);
        if self.has_ends && end == End::Server {
            names.swap(self.names.len() - 2, self.names.len() - 1);
        }
        let if_missing = self.matcher.matches_empty();
        let mut rules = Vec::<(Condition, bool)>::new();
        for name in names {
            // Only a present value can give the other outcome than a missing one.
            let other_outcome = if if_missing { negated(&self.on(name)) } else { self.on(name) };
            rules.push((other_outcome.into(), !if_missing));
            rules.push((present(name).into(), if_missing));
        }
        Condition::first(rules, if_missing)
    }

    /// The matcher for one of its names.
    pub(crate) fn on(&self, name: &str) -> Matcher {
        let mut matcher = self.matcher.clone();
        name.clone_into(&mut matcher.name);
        matcher
    }
}

pub(crate) fn absent(name: &str) -> Matcher {
    Matcher::equal(name, "")
}

pub(crate) fn present(name: &str) -> Matcher {
    negated(&absent(name))
}
