//! Reads the values of the limits file that change the labels of series, and relabels with them.

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{Error, SeqAccess, Visitor, value::SeqAccessDeserializer},
};
use sextant_model::{LabelsBuilder, TenantId};
use sextant_relabel::{NameScheme, RelabelError, RelabelRule, RelabelSection};

use crate::TenantNaming;

/// Holds the tenant while the rules run.
const TENANT_LABEL: &str = "__meta_tenant_id";
const STRATEGIES: [&str; 4] = [
    "UnderscoreEscapingWithSuffixes",
    "UnderscoreEscapingWithoutSuffixes",
    "NoUTF8EscapingWithSuffixes",
    "NoTranslation",
];
/// Each adds two columns to every read of spans.
const DIMENSIONS_MAX: usize = 16;
const SPAN_METRIC_LABELS: [&str; 8] =
    ["service", "span_name", "span_kind", "status_code", "cluster", "namespace", "le", "metric_overflow"];

impl TenantNaming {
    /// Whether [`Self::relabel`] can change a series.
    pub fn relabels(&self) -> bool {
        !self.rules().is_empty() || !self.drop_labels.is_empty()
    }

    /// Applies `metric_relabel_configs` and `drop_labels`. `false` drops the series.
    pub fn relabel(&self, tenant: &TenantId, labels: &mut LabelsBuilder) -> bool {
        self.relabel_by(tenant, labels, RelabelRule::apply)
    }

    /// Like [`Self::relabel`], for rules that are not trusted. `None` if the labels may grow beyond `bytes_max`.
    pub fn relabel_within(
        &self,
        tenant: &TenantId,
        labels: &mut LabelsBuilder,
        bytes_max: usize,
    ) -> Option<bool> {
        let mut fits = true;
        let is_kept = self.relabel_by(tenant, labels, |rule, labels| {
            fits = rule.bytes_after(labels) <= bytes_max;
            fits && rule.apply(labels)
        });
        fits.then_some(is_kept)
    }

    fn relabel_by(
        &self,
        tenant: &TenantId,
        labels: &mut LabelsBuilder,
        mut apply: impl FnMut(&RelabelRule, &mut LabelsBuilder) -> bool,
    ) -> bool {
        labels.set(TENANT_LABEL, tenant.as_str());
        let is_kept = self.rules().iter().all(|rule| apply(&rule.compiled, labels));
        for name in self.drop_labels.iter().map(String::as_str).chain([TENANT_LABEL]) {
            labels.remove(name);
        }
        is_kept && labels.iter().next().is_some()
    }

    fn rules(&self) -> &[MetricRelabelRule] {
        if self.metric_relabeling_enabled == Some(false) { &[] } else { &self.metric_relabel_configs }
    }
}

/// An item of `metric_relabel_configs`.
#[derive(Clone, Deserialize)]
#[serde(try_from = "RelabelSection")]
pub struct MetricRelabelRule {
    /// The rule as it was written.
    pub section: RelabelSection,
    compiled: RelabelRule,
}

impl MetricRelabelRule {
    /// Whether what it does depends on the value of this label.
    pub fn reads(&self, label: &str) -> bool {
        self.compiled.reads(label)
    }
}

impl TryFrom<RelabelSection> for MetricRelabelRule {
    type Error = RelabelError;

    fn try_from(section: RelabelSection) -> Result<Self, RelabelError> {
        Ok(Self { compiled: section.compile(NameScheme::Utf8)?, section })
    }
}

impl PartialEq for MetricRelabelRule {
    fn eq(&self, other: &Self) -> bool {
        self.section == other.section
    }
}

impl fmt::Debug for MetricRelabelRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.compiled.fmt(f)
    }
}

/// An item of `span_metrics_dimensions`.
#[derive(Clone, Debug, PartialEq)]
pub struct SpanDimension {
    pub attribute: String,
    pub label: String,
}

/// Sorted by label, so that the order in the file does not tell series apart.
pub(super) fn dimensions<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Vec<SpanDimension>>, D::Error> {
    let mut all: Vec<SpanDimension> = Vec::new();
    for attribute in names(d)?.unwrap_or_default() {
        let mut label = attribute.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        if label.starts_with(|c: char| c.is_ascii_digit()) {
            label.insert(0, '_');
        }
        if label.starts_with("__")
            || SPAN_METRIC_LABELS.contains(&&*label)
            || all.iter().any(|other| other.label == label)
        {
            return Err(Error::custom(format!("the label {label} is reserved or already in use")));
        } else if all.len() == DIMENSIONS_MAX {
            return Err(Error::custom(format!("more than {DIMENSIONS_MAX} dimensions")));
        }
        all.push(SpanDimension { attribute, label });
    }
    all.sort_by(|a, b| a.label.cmp(&b.label));
    Ok(Some(all))
}

/// A list, or names joined by commas or spaces. An empty value replaces the inherited list.
pub(super) fn names<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Vec<String>>, D::Error> {
    struct Names;
    impl<'de> Visitor<'de> for Names {
        type Value = Vec<String>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of names")
        }

        fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
            Ok(Vec::new())
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
            Ok(text.split_whitespace().map(str::to_owned).collect())
        }

        fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(items))
        }
    }
    let items = d.deserialize_any(Names)?;
    let names = items.iter().flat_map(|item| item.split(',')).map(str::trim).filter(|name| !name.is_empty());
    Ok(Some(names.map(str::to_owned).collect()))
}

pub(super) fn strategy<'de, D: Deserializer<'de>>(d: D) -> Result<Option<String>, D::Error> {
    match Option::<String>::deserialize(d)? {
        Some(name) if !name.is_empty() && !STRATEGIES.contains(&&*name) => {
            Err(Error::custom(format!("expected one of {}", STRATEGIES.join(", "))))
        }
        name => Ok(name),
    }
}
