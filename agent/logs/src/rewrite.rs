//! Applies all kinds of rules to a line. Each selector sees the labels that the rules before it have left.

use std::{borrow::Cow, sync::atomic::Ordering::Relaxed};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use sextant_model::{Labels, is_valid_label_name};
use sextant_relabel::{Fate, Hints, Line, NameScheme, RelabelRule, RelabelSection, TextRule, relabel};

use crate::{
    Rules,
    clock::scattered,
    rules::{Action, Counts, RuleSet},
};

/// A line as the rules leave it.
pub struct Rewritten<'t> {
    pub labels: Labels,
    pub text: Cow<'t, str>,
    pub metadata: Vec<(String, String)>,
    /// The timestamp that it came with.
    pub(crate) read_ns: i64,
    pub(crate) stated_ns: Option<i64>,
}

impl<'t> Rewritten<'t> {
    pub fn new(labels: Labels, time_ns: i64, text: &'t str, metadata: Vec<(String, String)>) -> Self {
        Self { labels, text: text.into(), metadata, read_ns: time_ns, stated_ns: None }
    }

    /// The time that a rule has parsed, or else the original one.
    pub fn time_ns(&self) -> i64 {
        self.stated_ns.unwrap_or(self.read_ns)
    }

    pub(crate) fn distinct_time_ns(&self) -> i64 {
        self.stated_ns.map_or(self.read_ns, |ns| scattered(ns, self.read_ns))
    }

    /// Redacts the labels that differ from `original`, since they may be from the text. Returns whether anything matched.
    fn redact_labels(&mut self, rule: &TextRule, original: &Labels) -> bool {
        let mut has_matched = false;
        for (name, value) in
            self.labels.clone().iter().filter(|(name, value)| original.get(name) != Some(value))
        {
            if let Some(text) = rule.redacted_field(name, value, &Hints::default()) {
                has_matched = true;
                self.labels = self.labels.to_builder().set(name, &text).build();
            }
        }
        has_matched
    }
}

impl Rules {
    /// For a line that does not go through a [`Batch`](crate::Batch). `None` if a rule drops it.
    pub fn rewrite<'t>(&self, line: Rewritten<'t>) -> Option<Rewritten<'t>> {
        self.current().rewrite(line, &self.0.counts)
    }
}

impl RuleSet {
    pub fn rewrite<'t>(&self, mut line: Rewritten<'t>, counts: &Counts) -> Option<Rewritten<'t>> {
        let (original, mut is_redacted, mut is_unparsed) = (line.labels.clone(), false, false);
        let (hints, mut buffer) = (Hints::default(), Vec::new());
        for rule in &self.rules {
            let mut is_dropped = false;
            match &rule.action {
                Action::Text(text) => {
                    // The labels that a line has given itself must not exempt it from redaction.
                    let streams = [Some(&line.labels), text.redacts().then_some(&original)];
                    let fate = streams.into_iter().flatten().find_map(|labels| {
                        let seen = Line::new(labels.as_bytes(), &line.text, &line.metadata, &hints);
                        let choice = text
                            .choose(labels.as_bytes())
                            .filter(|choice| seen.is_selected(text, *choice))?;
                        Some(seen.fate([(text, choice)], &mut buffer))
                    });
                    let Some(fate) = fate else { continue };
                    is_dropped = matches!(fate, Fate::Dropped);
                    if let Fate::Masked(masked) = fate {
                        masked.apply(&mut line.text, line.metadata.iter_mut().map(|(_, value)| value));
                        is_redacted = true;
                    }
                    is_redacted |= text.redacts() && line.redact_labels(text, &original);
                }
                Action::Multiline(_) => {}
                _ if !rule.selects(&line.labels) => {}
                Action::Parse(parser, regex) => is_unparsed |= !parser.apply(regex, &mut line),
                Action::Relabel(relabeler) => match relabeler.apply(&line.labels) {
                    Some(labels) => line.labels = labels,
                    None => is_dropped = true,
                },
            }
            if is_dropped {
                counts.dropped.fetch_add(1, Relaxed);
                return None;
            }
        }
        counts.redacted.fetch_add(is_redacted.into(), Relaxed);
        counts.unparsed.fetch_add(is_unparsed.into(), Relaxed);
        Some(line)
    }
}

/// The rule `relabel`.
pub(crate) struct Relabeler {
    rules: Vec<RelabelRule>,
    /// The last labels and their result. Lines come in runs of one stream.
    last: Mutex<Option<(Labels, Option<Labels>)>>,
}

impl Relabeler {
    pub fn new(sections: &[RelabelSection]) -> Result<Self> {
        ensure!(!sections.is_empty(), "`relabel` needs relabel_configs");
        let compile = |(index, section): (usize, &RelabelSection)| {
            section.compile(NameScheme::Legacy).with_context(|| format!("relabel_configs[{index}]"))
        };
        let rules: Vec<_> = sections.iter().enumerate().map(compile).collect::<Result<_>>()?;
        // A `keep` that was copied from another shipper would drop every line.
        ensure!(
            !serde_json::to_string(&rules)?.contains("__meta_"),
            "streams have no __meta_ labels; use namespace, pod, container, node and those of agent.logs.pod_labels"
        );
        Ok(Self { rules, last: Mutex::default() })
    }

    /// `None` drops the line.
    fn apply(&self, labels: &Labels) -> Option<Labels> {
        let mut last = self.last.lock();
        last.take_if(|(known, _)| known != labels);
        last.get_or_insert_with(|| (labels.clone(), self.relabel(labels))).1.clone()
    }

    fn relabel(&self, labels: &Labels) -> Option<Labels> {
        let mut builder = labels.to_builder();
        relabel(&self.rules, &mut builder).then_some(())?;
        let result = builder.build().filter(|name| is_valid_label_name(name) && !name.starts_with("__"));
        // The backend would reject a stream without labels.
        Some(if result.is_empty() { labels.clone() } else { result })
    }
}
