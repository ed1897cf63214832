//! The section `otlp` of a `prometheus.yml`, which says how OpenTelemetry's metrics are named.

use serde::Deserialize;

/// A `prometheus.yml`, without its other sections.
#[derive(Deserialize)]
pub struct File {
    pub otlp: Option<Section>,
}

/// Prometheus' manual describes the keys.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Section {
    pub promote_resource_attributes: Vec<String>,
    pub promote_all_resource_attributes: bool,
    pub ignore_resource_attributes: Vec<String>,
    translation_strategy: String,
    pub keep_identifying_resource_attributes: bool,
    pub convert_histograms_to_nhcb: bool,
    pub promote_scope_metadata: bool,
    pub label_name_underscore_sanitization: bool,
    pub label_name_preserve_multiple_underscores: bool,
}

impl Section {
    /// Checks that the keys agree with each other, and returns the strategy that it names.
    pub fn validate(&self) -> Result<Strategy, String> {
        if self.promote_all_resource_attributes && !self.promote_resource_attributes.is_empty() {
            return Err(
                "set only one of promote_all_resource_attributes and promote_resource_attributes".into()
            );
        }
        if !self.promote_all_resource_attributes && !self.ignore_resource_attributes.is_empty() {
            return Err("ignore_resource_attributes needs promote_all_resource_attributes".into());
        }
        match self.translation_strategy.as_str() {
            "" => Ok(Strategy::default()),
            name => Strategy::named(name).ok_or_else(|| format!("unknown translation_strategy {name:?}")),
        }
    }
}

/// How names are translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Strategy {
    /// Invalid characters become `_`; unit and type suffixes are added. Prometheus' default.
    #[default]
    UnderscoreEscapingWithSuffixes,
    /// Invalid characters become `_`; no suffixes.
    UnderscoreEscapingWithoutSuffixes,
    /// Names are not escaped; suffixes are added.
    NoUtf8EscapingWithSuffixes,
    /// Names are unchanged.
    NoTranslation,
}

impl Strategy {
    /// Parses Prometheus' name of a strategy.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "UnderscoreEscapingWithSuffixes" => Some(Self::UnderscoreEscapingWithSuffixes),
            "UnderscoreEscapingWithoutSuffixes" => Some(Self::UnderscoreEscapingWithoutSuffixes),
            "NoUTF8EscapingWithSuffixes" => Some(Self::NoUtf8EscapingWithSuffixes),
            "NoTranslation" => Some(Self::NoTranslation),
            _ => None,
        }
    }

    #[must_use]
    pub fn with_suffixes(self, adds_suffixes: bool) -> Self {
        match (self.keeps_utf8(), adds_suffixes) {
            (false, true) => Self::UnderscoreEscapingWithSuffixes,
            (false, false) => Self::UnderscoreEscapingWithoutSuffixes,
            (true, true) => Self::NoUtf8EscapingWithSuffixes,
            (true, false) => Self::NoTranslation,
        }
    }

    pub fn keeps_utf8(self) -> bool {
        matches!(self, Self::NoUtf8EscapingWithSuffixes | Self::NoTranslation)
    }

    pub fn adds_suffixes(self) -> bool {
        matches!(self, Self::UnderscoreEscapingWithSuffixes | Self::NoUtf8EscapingWithSuffixes)
    }
}
