//! Describes a mapping of the configuration: its keys, their types and defaults, and the rules between them.

use super::Section;

pub(crate) struct Schema {
    pub keys: &'static [&'static str],
    pub fields: &'static [(&'static str, Kind)],
    pub rules: &'static [Rule],
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    /// With its default.
    Template(&'static str),
    /// The first is the default.
    Choice(&'static [&'static str]),
    Secret,
    /// Names something on the server. `KEY_file` and `KEY_ref` exclude `KEY` and each other.
    File,
    /// A `KEY_file` that takes precedence over `KEY`.
    OverridingFile,
    /// An HTTP or HTTPS URL, with its default.
    Url(&'static str),
    SecretUrl,
    /// A secret URL that may be a template.
    TemplateUrl,
    /// A URL that Alertmanager accepts in any form, and that fails only when used.
    UncheckedUrl,
    HostPort,
    /// With its default.
    Bool(bool),
    Integer,
    Count,
    /// As in Go: `1.5s`.
    GoDuration,
    /// As in Prometheus: `1d`.
    Duration,
    Any,
    List(&'static Kind),
    Map(&'static Kind),
    Nested(&'static Schema),
    TextOrNested(&'static Schema),
}

pub(crate) enum Rule {
    /// At least one of the keys, or its file, is set.
    Required(&'static [&'static str]),
    /// At most one of the keys, or its file, is set.
    Exclusive(&'static [&'static str]),
    /// Unless the first key or its file is set, it takes the value or file of the second key from `global`.
    Inherit(&'static str, &'static str),
    /// Like `Inherit`, and one of them must be set.
    Needs(&'static str, &'static str),
    Check(fn(&Section) -> Result<(), String>),
    /// Changes a section, given `global`.
    Complete(fn(&mut Section, &Section)),
    /// Like `Check`, after inheritance.
    CheckComplete(fn(&Section) -> Result<(), String>),
}

impl Schema {
    pub fn field(&self, key: &str) -> Option<(&'static str, Kind)> {
        self.fields.iter().find(|(name, _)| *name == key).copied()
    }
}

/// Declares a [`Schema`]: `{ key | other_key: Kind, … } Rule, …`.
macro_rules! schema {
    ({ $($($key:ident)|+: $kind:expr,)+ } $($rule:expr),* $(,)?) => {{
        #[allow(unused_imports, reason = "some schemas have no rules")]
        use $crate::config::{Kind::*, Rule::*};
        $crate::config::Schema {
            keys: &[$($(stringify!($key),)+)+],
            fields: &[$($((stringify!($key), $kind),)+)+],
            rules: &[$($rule),*],
        }
    }};
}

pub(crate) use schema;
