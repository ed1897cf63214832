//! Decides which samples a query reads.

use arrow_array::{Array, ArrayRef, BooleanArray, StringArray, cast::AsArray, types::Int32Type};
use hashbrown::{HashMap, HashSet};
use serde::{Deserialize, Serialize};
use sextant_model::{MatchOp, Matcher};
use sextant_tables::{ArrowError, Result, attribute_sets, attributes, profiles::column, symbol_lists};

use crate::ProfileQuery;

const PROFILE_TYPE: &str = "__profile_type__";
/// The labels for the parts of a profile type's id.
const TYPE_PARTS: [&str; 5] = ["__name__", "__type__", "__unit__", "__period_type__", "__period_unit__"];
const OPS: [MatchOp; 4] = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];

/// The labels of a sample: those that are stored, and those that follow from them.
#[derive(Clone, Copy)]
pub(crate) struct SampleLabels<'a> {
    profile_type: &'a str,
    stored: &'a [u8],
}

impl<'a> SampleLabels<'a> {
    fn derived(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let service = std::iter::once_with(move || ("__service_name__", self.stored("service_name")));
        [(PROFILE_TYPE, self.profile_type)]
            .into_iter()
            .chain(TYPE_PARTS.into_iter().zip(self.profile_type.split(':')))
            .chain(service)
    }

    fn stored(self, name: &str) -> &'a str {
        match attributes::get(self.stored, name) {
            Some(attributes::Value::String(value)) => value,
            _ => "",
        }
    }

    pub(crate) fn get(self, name: &str) -> &'a str {
        let derived = name.starts_with("__").then(|| self.derived().find(|(known, _)| *known == name));
        derived.flatten().map_or_else(|| self.stored(name), |(_, value)| value)
    }

    /// A name may come twice, and [`Self::get`] has its value.
    pub(crate) fn names(self) -> impl Iterator<Item = &'a str> {
        self.derived().map(|(name, _)| name).chain(attributes::iter(self.stored).map(|(name, _)| name))
    }
}

/// Maps the labels of each row, given the columns `profile_type` and `labels`. Calls `map` once for equal rows.
pub(crate) fn map_labels<T: Copy>(
    types: &dyn Array,
    sets: &dyn Array,
    mut map: impl FnMut(SampleLabels<'_>) -> T,
) -> Result<Vec<T>> {
    let (Some(types), Some(sets)) =
        (types.as_dictionary_opt::<Int32Type>(), sets.as_dictionary_opt::<Int32Type>())
    else {
        return Err(ArrowError::CastError("profile types and labels must be dictionaries".to_owned()));
    };
    let (type_ids, set): (&StringArray, _) = (types.values().as_string(), attribute_sets(sets.values())?);
    let (mut known, mut last) = (HashMap::new(), None);
    let of_row = |keys: (&i32, &i32)| match last {
        Some((last_keys, mapped)) if last_keys == (*keys.0, *keys.1) => mapped,
        _ => {
            let (profile_type, stored) = (type_ids.value(*keys.0 as usize), set(*keys.1 as usize));
            let keys = (*keys.0, *keys.1);
            let mapped = *known.entry(keys).or_insert_with(|| map(SampleLabels { profile_type, stored }));
            last = Some((keys, mapped));
            mapped
        }
    };
    Ok(types.keys().values().iter().zip(sets.keys().values().iter()).map(of_row).collect())
}

/// A condition on rows, in a form that can be sent to another querier.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Condition {
    /// Any of these selectors. A matcher is a name, an operator's index and a value.
    Labels(Vec<Vec<(String, usize, String)>>),
    /// The id in a column is one of these.
    Ids(usize, Vec<Vec<u8>>),
    CallSite(Vec<String>),
}

impl ProfileQuery {
    /// What a row must satisfy besides its time, the cheapest first.
    pub fn conditions(&self) -> Vec<Condition> {
        let op = |matcher: &Matcher| OPS.iter().position(|op| *op == matcher.op).unwrap_or_default();
        let selector =
            |all: &Vec<Matcher>| all.iter().map(|m| (m.name.clone(), op(m), m.value.clone())).collect();
        let selects_all = self.selectors.is_empty() || self.selectors.iter().any(Vec::is_empty);
        let ids = |column, ids: Vec<Vec<u8>>| (!ids.is_empty()).then_some(Condition::Ids(column, ids));
        [
            (!selects_all).then(|| Condition::Labels(self.selectors.iter().map(selector).collect())),
            ids(column::SPAN_ID, self.span_ids.iter().map(Vec::from).collect()),
            ids(column::TRACE_ID, self.trace_ids.iter().map(Vec::from).collect()),
            (!self.call_site.is_empty()).then(|| Condition::CallSite(self.call_site.clone())),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    /// The columns by which blocks are pruned that can have only one value, with that value.
    pub fn fixed_columns(&self) -> Vec<(usize, &str)> {
        let [selector, others @ ..] = &self.selectors[..] else { return Vec::new() };
        let is_in_all = |a: &Matcher| {
            others
                .iter()
                .all(|other| other.iter().any(|b| (&a.name, a.op, &a.value) == (&b.name, b.op, &b.value)))
        };
        let fixed = selector.iter().filter(|matcher| matcher.op == MatchOp::Equal && is_in_all(matcher));
        let columns = fixed.filter_map(|matcher| match matcher.name.as_str() {
            PROFILE_TYPE => Some((column::PROFILE_TYPE, matcher.value.as_str())),
            "service_name" => Some((column::SERVICE_NAME, matcher.value.as_str())),
            // A row without the plain label may have its place under another name.
            _ if matcher.value.is_empty() => None,
            "cluster" => Some((column::CLUSTER, matcher.value.as_str())),
            "namespace" => Some((column::NAMESPACE, matcher.value.as_str())),
            "pod" => Some((column::POD, matcher.value.as_str())),
            _ => None,
        });
        columns.collect()
    }
}

/// Tells which rows satisfy a condition, given its columns.
pub type Test = Box<dyn Fn(&[ArrayRef]) -> Result<BooleanArray> + Send + Sync>;

impl Condition {
    pub fn columns(&self) -> Vec<usize> {
        match self {
            Self::Labels(_) => vec![column::PROFILE_TYPE, column::LABELS],
            Self::Ids(column, _) => vec![*column],
            Self::CallSite(_) => vec![column::STACK],
        }
    }

    /// `None` if a matcher is invalid.
    pub fn compile(self) -> Option<Test> {
        Some(match self {
            Self::Labels(selectors) => {
                let matcher = |(name, op, value): (String, usize, String)| {
                    Matcher::new(name, *OPS.get(op)?, value).ok()
                };
                let selector = |all: Vec<_>| all.into_iter().map(matcher).collect::<Option<Vec<_>>>();
                let selectors = selectors.into_iter().map(selector).collect::<Option<Vec<_>>>()?;
                Box::new(move |columns| {
                    let matches = |labels: SampleLabels<'_>| {
                        selectors
                            .iter()
                            .any(|all| all.iter().all(|matcher| matcher.matches(labels.get(&matcher.name))))
                    };
                    Ok(map_labels(&columns[0], &columns[1], matches)?.into())
                })
            }
            Self::Ids(_, ids) => {
                let ids: HashSet<_> = ids.into_iter().collect();
                Box::new(move |columns| {
                    let is_listed = |id: Option<&[u8]>| id.is_some_and(|id| ids.contains(id));
                    Ok(Vec::from_iter(columns[0].as_fixed_size_binary().iter().map(is_listed)).into())
                })
            }
            Self::CallSite(functions) => Box::new(move |columns| {
                let (symbols, stack) = symbol_lists(&columns[0])?;
                let starts = |row| {
                    let outermost = stack(row).iter().take(functions.len());
                    outermost.map(|&key| symbols.value(key as usize)).eq(functions.iter().map(String::as_str))
                };
                Ok(Vec::from_iter((0..columns[0].len()).map(starts)).into())
            }),
        })
    }
}
