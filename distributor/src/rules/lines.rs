//! Drops and redacts log lines.

use std::{borrow::Cow, sync::Arc};

use hashbrown::HashMap;
use sextant_model::{CLUSTER_LABELS, LabelIter, MatchOp, Matcher, NAMESPACE_LABELS};
use sextant_proto::{TenantNaming, volume::place_of};
use sextant_relabel::{TextRule, apply_to_line};

use crate::logs::{Pair, canonical_labels};

/// In a selector, these also stand for OpenTelemetry's labels, or a team's mask would miss its OTLP logs.
const PLACE_NAMES: [&str; 2] = ["cluster", "namespace"];

/// A matcher for storage that selects at least the streams that a rule's matcher does.
pub(super) fn widened(matcher: &Matcher) -> Option<Matcher> {
    if !PLACE_NAMES.contains(&matcher.name.as_str()) || matcher.matches_empty() {
        return Some(matcher.clone());
    }
    let is_plain = matcher.value.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c));
    let is_pattern = matcher.op == MatchOp::Regex || matcher.op == MatchOp::Equal && is_plain;
    is_pattern.then(|| Matcher::new(&matcher.name, MatchOp::Regex, format!("|{}", matcher.value)).ok())?
}

/// A tenant's `log_rules` during one request.
#[derive(Debug, Default)]
pub(crate) struct LineRules {
    naming: Option<Arc<TenantNaming>>,
    /// The indexes of the rules that select the current stream.
    selected: Vec<usize>,
    /// By the hash of a redacted row, how many different rows have become it.
    variants: HashMap<u64, u64>,
    /// By the hash of such a row as it was sent, its number among them.
    numbers: HashMap<u64, u64>,
}

impl LineRules {
    pub(crate) fn new(naming: Arc<TenantNaming>) -> Self {
        Self { naming: Some(naming), ..Self::default() }
    }

    /// Starts a stream with these canonical labels.
    pub(crate) fn select(&mut self, labels: &[u8]) {
        let value = |wanted: &str| match PLACE_NAMES.iter().position(|name| *name == wanted) {
            Some(index) => place_of(labels)[index],
            None => LabelIter::over(labels).find(|(name, _)| *name == wanted).map_or("", |(_, value)| value),
        };
        let rules = self.naming.iter().flat_map(|naming| &naming.log_rules).enumerate();
        let selected = rules
            .filter(|(_, rule)| rule.selector.iter().all(|matcher| matcher.matches(value(&matcher.name))));
        self.selected = selected.map(|(index, _)| index).collect();
    }

    #[inline]
    pub(crate) fn selects_stream(&self) -> bool {
        !self.selected.is_empty()
    }

    /// Returns whether anything was redacted, or `None` if the line is dropped.
    pub(crate) fn apply(&self, line: &mut Cow<'_, str>, metadata: &mut [Pair<'_>]) -> Option<bool> {
        apply_to_line(self.selected(), line, metadata, |(_, value)| value)
    }

    fn selected(&self) -> impl Iterator<Item = &TextRule> {
        self.naming.iter().flat_map(|naming| self.selected.iter().map(|index| &naming.log_rules[*index].text))
    }

    /// Applies only the `redact` rules, and returns whether any matched.
    pub(crate) fn redact<T: AsRef<str> + From<String>>(&self, text: &mut T) -> bool {
        self.selected().fold(false, |has_matched, rule| rule.redact(text) | has_matched)
    }

    /// The canonical labels with redacted values, if any matches. The cluster and the namespace stay, since they say who owns a line.
    pub(crate) fn redacted_labels(&self, labels: &[u8]) -> Option<Vec<u8>> {
        if !self.selects_stream() {
            return None;
        }
        let mut pairs: Vec<Pair<'_>> =
            LabelIter::over(labels).map(|(name, value)| (name.into(), value.into())).collect();
        let mut has_matched = false;
        for (name, value) in &mut pairs {
            if !CLUSTER_LABELS.contains(&&**name) && !NAMESPACE_LABELS.contains(&&**name) {
                has_matched |= self.redact(value);
            }
        }
        has_matched.then(|| {
            let mut redacted = Vec::new();
            canonical_labels(&mut pairs, &mut redacted);
            redacted
        })
    }

    /// Numbers the rows that redaction has made equal, from 0. Unlike a hash of a row as it was sent, the number reveals nothing.
    pub(crate) fn variant(&mut self, sent: u64, redacted: u64) -> u64 {
        *self
            .numbers
            .entry(sent)
            .or_insert_with(|| *self.variants.entry(redacted).and_modify(|count| *count += 1).or_default())
    }

    pub(crate) fn memory(&self) -> usize {
        self.variants.allocation_size() + self.numbers.allocation_size()
    }
}
