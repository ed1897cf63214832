//! The keys of a rule file. Reading never fails, so that every fault can be reported.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, de::IgnoredAny};

/// The value of a key, if it is present, or why it has the wrong type.
pub(super) struct Field<T>(pub Option<Result<T, String>>);

impl<T> Default for Field<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Field<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The loader reads from a tree, so it can go on after an error.
        Ok(Self(Option::deserialize(deserializer).map_err(|e| without_line(&e.to_string())).transpose()))
    }
}

/// The reader adds the line, counted from the start of the file.
fn without_line(error: &str) -> String {
    error
        .strip_prefix("line ")
        .and_then(|rest| rest.split_once(": "))
        .map_or(error, |(_, rest)| rest)
        .to_owned()
}

/// Declares a mapping with its known keys, and collects the others.
macro_rules! mapping {
    ($name:ident { $($field:ident $key:literal: $type:ty,)+ }) => {
        #[derive(Default, Deserialize)]
        #[serde(default, expecting = "a mapping of keys to values")]
        pub(super) struct $name {
            $(#[serde(rename = $key)] pub $field: Field<$type>,)+
            #[serde(flatten)]
            pub unknown: BTreeMap<String, IgnoredAny>,
        }

        impl $name {
            pub const KEYS: &'static [&'static str] = &[$($key),+];
        }
    };
}

mapping!(File {
    groups "groups": Vec<Field<Group>>,
    kind "kind": String,
    spec "spec": Box<File>,
});

mapping!(Group {
    name "name": String,
    interval "interval": String,
    query_offset "query_offset": String,
    evaluation_delay "evaluation_delay": String,
    limit "limit": i64,
    aligned "align_evaluation_time_on_interval": bool,
    source_tenants "source_tenants": Vec<String>,
    partial_response "partial_response_strategy": String,
    language "language": String,
    language_alias "type": String,
    labels "labels": BTreeMap<String, String>,
    scope "scope": String,
    cluster "cluster": String,
    rules "rules": Vec<Field<Rule>>,
});

mapping!(Rule {
    record "record": String,
    alert "alert": String,
    expr "expr": String,
    language "language": String,
    language_alias "type": String,
    hold "for": String,
    keep_firing_for "keep_firing_for": String,
    labels "labels": BTreeMap<String, String>,
    annotations "annotations": BTreeMap<String, String>,
});
