//! The language of the tables in `kinds`, and its evaluation. A path names nested fields, as in `status.phase`. The empty path is the
//! current value.

use std::{collections::BTreeMap, slice};

use serde_json::Value;
use sextant_kubernetes::parse_time;
use sextant_model::{Labels, LabelsBuilder};

use crate::{
    allow::{AllowList, sanitize},
    quantity,
    series::{ObjectSeries, shard_key},
};

/// A longer value is cut. An annotation can hold a whole manifest.
const LABEL_VALUE_BYTES_MAX: usize = 4096;

type Path = &'static str;
/// Label names, and the paths of their values. A missing field gives no label.
pub type LabelPaths = &'static [(&'static str, Path)];

/// A kind of object and its metrics.
pub struct Kind {
    pub api_version: &'static str,
    pub kind: &'static str,
    pub plural: &'static str,
    /// The start of its metrics' names.
    pub prefix: &'static str,
    /// The labels of all its series, besides `namespace`.
    pub identity: LabelPaths,
    pub families: &'static [Family],
}

/// The end of a metric's name, its rule and its help text.
pub struct Family(pub &'static str, pub Rule, pub &'static str);

/// How a value becomes series.
pub enum Rule {
    /// One series with the value 1.
    One,
    /// A number, a boolean or the length of a list. The API omits such a field if it is 0.
    Count(Path),
    /// A number or a boolean, if it is set.
    Optional(Path),
    /// A timestamp in Unix seconds, if it is set.
    Time(Path),
    /// A quantity, if it is set.
    Quantity(Path),
    /// Whether a field is set.
    Has(Path),
    /// The value 1 with these labels, for each item of a list, or for any other field if it is set.
    Info(Path, LabelPaths),
    /// Like `Info`, but applies a rule to each item.
    Each(Path, LabelPaths, &'static Rule),
    /// If the field is set, a series for each state in this label. The current state has the value 1.
    States(&'static str, Path, &'static [&'static str]),
    /// Applies a rule to the condition of this type.
    Condition(&'static str, &'static Rule),
    /// The status of a condition, as the states `true`, `false` and `unknown` of this label.
    Status(&'static str),
    /// A series for each entry of a resource list, with its `resource` and `unit`.
    Resources(Path),
    AllowedLabels,
    AllowedAnnotations,
    /// The value of the label that names a team, as `team`.
    Team,
    Custom(fn(&Value, &mut Output<'_>)),
}

/// The allow-lists of labels and annotations.
#[derive(Default)]
pub struct Allowed {
    pub labels: AllowList,
    pub annotations: AllowList,
    /// The label that names a team.
    pub team: String,
}

impl Kind {
    pub fn series(&self, object: &Value, allowed: &Allowed) -> ObjectSeries {
        let (labels, series) = Default::default();
        let mut out = Output { resource: self.plural, allowed, family: 0, labels, series };
        for (index, Family(_, rule, _)) in (0..=u8::MAX).zip(self.families) {
            out.family = index;
            out.apply(rule, object);
        }
        out.set("namespace", &text(object, "metadata.namespace"));
        self.identity.iter().for_each(|(name, path)| out.set(name, &text(object, path)));
        let series = out.series.iter().map(|((family, labels), value)| (*family, labels, *value));
        ObjectSeries::new(shard_key(&text(object, "metadata.uid")), &out.labels.build(), series)
    }
}

/// Collects the series of one object.
pub struct Output<'a> {
    resource: &'static str,
    allowed: &'a Allowed,
    family: u8,
    /// Those of the enclosing rules.
    labels: LabelsBuilder,
    series: BTreeMap<(u8, Labels), f64>,
}

impl Output<'_> {
    /// Adds a series if there is a value. Of several with equal labels, the first stays.
    pub fn add(&mut self, labels: &[(&str, &str)], value: impl Into<Option<f64>>) {
        if let Some(value) = value.into() {
            self.with(labels, |out| {
                out.series.entry((out.family, out.labels.build())).or_insert(value);
            });
        }
    }

    /// Gives labels to the series that `add` adds.
    pub fn with(&mut self, labels: &[(impl AsRef<str>, impl AsRef<str>)], add: impl FnOnce(&mut Self)) {
        labels.iter().for_each(|(name, value)| self.set(name.as_ref(), value.as_ref()));
        add(self);
        labels.iter().for_each(|(name, _)| self.set(name.as_ref(), ""));
    }

    fn set(&mut self, name: &str, value: &str) {
        self.labels.set(name, &value[..value.floor_char_boundary(LABEL_VALUE_BYTES_MAX)]);
    }

    pub fn apply(&mut self, rule: &Rule, value: &Value) {
        match *rule {
            Rule::One => self.add(&[], 1.0),
            Rule::Count(path) => self.add(&[], number(at(value, path)).unwrap_or(0.0)),
            Rule::Optional(path) => self.add(&[], number(at(value, path))),
            Rule::Time(path) => self.add(&[], seconds(value, path).map(|seconds| seconds as f64)),
            Rule::Quantity(path) => self.add(&[], quantity::parse(&text(value, path))),
            Rule::Has(path) => self.add(&[], f64::from(!at(value, path).is_null())),
            Rule::Info(path, labels) => self.apply(&Rule::Each(path, labels, &Rule::One), value),
            Rule::Each(path, labels, rule) => {
                for item in each(value, path) {
                    let labels: Vec<_> = labels.iter().map(|(name, path)| (name, text(item, path))).collect();
                    self.with(&labels, |out| out.apply(rule, item));
                }
            }
            Rule::States(label, path, states) => self.states(label, &text(value, path), states),
            Rule::Condition(name, rule) => {
                condition(value, name).into_iter().for_each(|c| self.apply(rule, c))
            }
            Rule::Status(label) => {
                self.states(label, &text(value, "status").to_lowercase(), &["true", "false", "unknown"])
            }
            Rule::Resources(path) => {
                for (name, amount) in quantities(value, path) {
                    self.add(
                        &[("resource", &sanitize(name)), ("unit", unit(name).unwrap_or(""))],
                        unit(name).and(amount),
                    );
                }
            }
            Rule::AllowedLabels => self.allowed(&self.allowed.labels, "label", at(value, "metadata.labels")),
            Rule::AllowedAnnotations => {
                self.allowed(&self.allowed.annotations, "annotation", at(value, "metadata.annotations"))
            }
            Rule::Team => {
                let team = at(value, "metadata.labels")[&self.allowed.team].as_str().unwrap_or_default();
                self.add(&[("team", team)], (!team.is_empty()).then_some(1.0));
            }
            Rule::Custom(add) => add(value, self),
        }
    }

    fn states(&mut self, label: &str, current: &str, states: &[&str]) {
        for state in states.iter().filter(|_| !current.is_empty()) {
            self.add(&[(label, state)], f64::from(*state == current));
        }
    }

    fn allowed(&mut self, list: &AllowList, prefix: &str, map: &Value) {
        if let Some(labels) = list.select(self.resource, prefix, map) {
            self.with(&labels, |out| out.add(&[], 1.0));
        }
    }
}

/// `None` for a resource that has no series.
fn unit(resource: &str) -> Option<&'static str> {
    match resource {
        "cpu" => Some("core"),
        "memory" | "storage" | "ephemeral-storage" => Some("byte"),
        "pods" => Some("integer"),
        _ if resource.starts_with("hugepages-") || resource.starts_with("attachable-volumes-") => {
            Some("byte")
        }
        _ => (resource.contains('/') && !resource.contains("kubernetes.io/")).then_some("integer"),
    }
}

/// Null if the field is missing.
pub fn at<'a>(value: &'a Value, path: &str) -> &'a Value {
    path.split_terminator('.').fold(value, |value, name| &value[name])
}

/// The items of a list, or any other field if it is set.
pub fn each<'a>(value: &'a Value, path: &str) -> &'a [Value] {
    match at(value, path) {
        Value::Null => &[],
        Value::Array(items) => items,
        other => slice::from_ref(other),
    }
}

/// A field as a label value. The items of a list are joined by commas.
pub fn text(value: &Value, path: &str) -> String {
    match at(value, path) {
        Value::Null | Value::Object(_) => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

pub fn seconds(value: &Value, path: &str) -> Option<i64> {
    Some(parse_time(at(value, path).as_str()?)?.div_euclid(1_000_000_000))
}

/// The names and amounts in a map of quantities.
pub fn quantities<'a>(
    value: &'a Value,
    path: &str,
) -> impl Iterator<Item = (&'a str, Option<f64>)> + use<'a> {
    let entries = at(value, path).as_object().into_iter().flatten();
    entries.map(|(name, amount)| (name.as_str(), quantity::parse(&text(amount, ""))))
}

pub fn condition<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    each(object, "status.conditions").iter().find(|condition| condition["type"] == name)
}

fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Bool(flag) => Some(f64::from(*flag)),
        Value::Array(items) => Some(items.len() as f64),
        Value::String(text) => text.parse::<u64>().ok().map(|number| number as f64),
        other => other.as_f64(),
    }
}
