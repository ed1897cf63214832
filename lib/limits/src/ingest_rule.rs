//! Reads `log_rules` and `span_rules`, which have the form of the agent's rules `drop` and `redact`.

use serde::{Deserialize, Deserializer, Serialize, de::Error};
use sextant_model::Matcher;
use sextant_promql::parse_metric_selector;
use sextant_relabel::TextRule;
use sextant_tables::{Signal, spans};

use crate::{ResolvedMatcher, resolve::attribute_key};

/// Each rule may search every row.
const RULES_MAX: usize = 1000;

/// An item of `log_rules` or `span_rules`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Section")]
pub struct IngestRule {
    /// Empty if the rule applies to all rows.
    pub selector: Vec<Matcher>,
    pub text: TextRule,
    pub(crate) section: Section,
}

impl IngestRule {
    /// Whether a matcher of spans that cannot be resolved still selects an attribute of its very name, such as `event.type`.
    pub fn names_attribute(matcher: &Matcher) -> bool {
        !matcher.matches_empty() && (matcher.name.contains('.') || matcher.name == "duration")
    }

    /// What each matcher means for spans, or why it means nothing.
    pub fn span_matchers(&self) -> impl Iterator<Item = Result<ResolvedMatcher, String>> {
        self.selector.iter().map(|matcher| ResolvedMatcher::new(Signal::Table(spans::table()), matcher))
    }

    /// The regex as it was written.
    pub fn regex(&self) -> Option<&str> {
        self.section.regex.as_deref()
    }

    pub(crate) fn name(&self) -> Option<&str> {
        self.section.name.as_deref()
    }
}

/// Rules are equal if they do the same, whatever their names.
impl PartialEq for IngestRule {
    fn eq(&self, other: &Self) -> bool {
        self.selector == other.selector && self.text == other.text
    }
}

/// A rule as it was written.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Section {
    action: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    selector: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    regex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    replacement: Option<String>,
}

impl TryFrom<Section> for IngestRule {
    type Error = String;

    fn try_from(section: Section) -> Result<Self, String> {
        let Section { action, selector, field, regex, replacement, .. } = section.clone();
        let selector = selector.as_deref().map(parse_metric_selector).transpose();
        let selector = selector.map_err(|e| format!("selector: {e}"))?.unwrap_or_default();
        Ok(Self {
            text: TextRule::new(
                &action,
                &selector,
                field.as_deref().map(field_name),
                &regex.unwrap_or_default(),
                replacement,
            )?,
            selector,
            section,
        })
    }
}

/// A field may be written as in a selector of spans. But `resource.id` is a field of its own, and must not mask every id.
fn field_name(written: &str) -> &str {
    match attribute_key(written) {
        "id" | "name" | "type" => written,
        key => key,
    }
}

/// An empty value is an empty list.
pub(super) fn ingest_rules<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Vec<IngestRule>>, D::Error> {
    let rules = Vec::deserialize(d)?;
    if rules.len() > RULES_MAX {
        Err(Error::custom(format!("more than {RULES_MAX} rules")))
    } else {
        Ok(Some(rules))
    }
}
