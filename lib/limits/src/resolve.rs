//! Where stored rows have the value that a name in a selector stands for (ADR 51).
//!
//! A single log line, with its level and its fields, is resolved by [`sextant_relabel::Line`], which agents use too.

mod tables;

use sextant_model::{
    Matcher,
    place::{End, Part},
};
use sextant_relabel::{RESOLVED_PREFIX, check_line_name, check_spelling};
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
    pub(crate) has_ends: bool,
}

impl ResolvedMatcher {
    /// Fails if the name, or the value of a column with few values, stands for nothing.
    pub(crate) fn new(signal: Signal, matcher: &Matcher) -> Result<Self, String> {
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
}
