//! The matchers of a row, with or without a metric's name.

use serde::Deserialize;
use sextant_model::{METRIC_NAME, Matcher, quote::quote};

use crate::text::label_name;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Selector {
    pub metric: Option<String>,
    pub parts: Vec<Matcher>,
}

impl Selector {
    /// Each begins with a comma.
    pub(crate) fn matchers(&self) -> String {
        let text = |one: &Matcher| format!(", {}{}{}", label_name(&one.name), one.op, quote(&one.value));
        self.parts.iter().map(text).collect()
    }
}

impl TryFrom<String> for Selector {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // PromQL rejects a selector that would match any metric.
        let is_named = !text.trim_start().starts_with('{');
        let text = if is_named { text } else { format!("any{text}") };
        let mut selector = Self::default();
        for matcher in
            sextant_promql::parse_metric_selector(&text).map_err(|e| format!("invalid selector: {e}"))?
        {
            if matcher.name != METRIC_NAME {
                selector.parts.push(matcher);
            } else if selector.metric.replace(matcher.value).is_some() {
                return Err(format!("a selector cannot match the label {METRIC_NAME:?}"));
            }
        }
        selector.metric.take_if(|_| !is_named);
        Ok(selector)
    }
}
