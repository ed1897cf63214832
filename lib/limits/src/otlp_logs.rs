//! `otlp_config`: what becomes of the attributes of OTLP logs. The first rule that matches an attribute applies.

use regex::Regex;
use serde::{Deserialize, Deserializer, de::Error};

/// The value of `otlp_config`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct OtlpLogs {
    resource_attributes: ResourceRules,
    #[serde(deserialize_with = "without_labels")]
    scope_attributes: Vec<Rule>,
    log_attributes: Vec<Rule>,
    /// Whether a record's `severity_text` is also a label.
    pub severity_text_as_label: bool,
}

/// What becomes of an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AttributeAction {
    IndexLabel,
    StructuredMetadata,
    Drop,
}

impl OtlpLogs {
    /// A default label stays one unless a rule names it, so that dropping `.*` does not merge all streams.
    pub fn of_resource(&self, name: &str, is_default_label: bool) -> AttributeAction {
        let ResourceRules { ignore_defaults, attributes_config: rules } = &self.resource_attributes;
        if is_default_label && !ignore_defaults {
            return rules
                .iter()
                .find(|rule| rule.names(name))
                .map_or(AttributeAction::IndexLabel, |rule| rule.0.action);
        }
        action(rules, name)
    }

    pub fn of_scope(&self, name: &str) -> AttributeAction {
        action(&self.scope_attributes, name)
    }

    #[inline]
    pub fn of_record(&self, name: &str) -> AttributeAction {
        action(&self.log_attributes, name)
    }
}

#[inline]
fn action(rules: &[Rule], name: &str) -> AttributeAction {
    let matches =
        |rule: &&Rule| rule.names(name) || rule.1.as_ref().is_some_and(|regex| regex.is_match(name));
    rules.iter().find(matches).map_or(AttributeAction::StructuredMetadata, |rule| rule.0.action)
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ResourceRules {
    ignore_defaults: bool,
    attributes_config: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Section {
    action: AttributeAction,
    #[serde(default)]
    attributes: Vec<String>,
    #[serde(default)]
    regex: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Section")]
struct Rule(Section, Option<Regex>);

impl Rule {
    fn names(&self, name: &str) -> bool {
        self.0.attributes.iter().any(|attribute| attribute == name)
    }
}

impl TryFrom<Section> for Rule {
    type Error = String;

    fn try_from(section: Section) -> Result<Self, String> {
        let regex = match section.regex.as_str() {
            "" if section.attributes.is_empty() => return Err("expected attributes or regex".to_owned()),
            "" => None,
            pattern => Some(sextant_model::anchored_regex(pattern)?),
        };
        Ok(Self(section, regex))
    }
}

impl PartialEq for Rule {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

fn without_labels<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<Rule>, D::Error> {
    let rules = Vec::<Rule>::deserialize(d)?;
    if rules.iter().any(|rule| rule.0.action == AttributeAction::IndexLabel) {
        return Err(Error::custom("index_label applies only to resource and log attributes"));
    }
    Ok(rules)
}
