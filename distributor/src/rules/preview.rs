//! Shows what rules would drop and change, by running the write path's code on stored rows.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use arrow_array::RecordBatch;
use hashbrown::HashSet;
use serde::{Deserialize, Serialize};
use sextant_limits::{IngestRule, MetricRelabelRule, TenantNaming};
use sextant_model::{Labels, Matcher, TenantId, with_regex_budget};
use sextant_relabel::{Fate, Line};
use sextant_shard::volume::{place_of, place_runs};
use sextant_tables::{
    ArrowError, Signal,
    spans::{self, column, to_otlp},
    texts,
};

use super::{
    LineRules,
    lines::widened,
    spans::{has_value, redact, verdicts},
};
use crate::logs::{Pair, beginning};

/// Any reader may send rules.
const RULES_MAX: usize = 100;
const REGEX_BYTES_MAX: usize = 16 << 20;
const GROWN_BYTES_MAX: usize = 128 << 10;
/// Of dropped rows, and of changed ones.
const EXAMPLES_MAX: u64 = 10;
const EXAMPLE_BYTES_MAX: usize = 2048;
/// How many of the last underscores of a name are each tried as the start of a nested key.
const KEY_WORDS_MAX: usize = 4;
/// No rule applies to the series that Sextant generates. Collectors and agents send some of the same names, but with one of these labels.
const GENERATED_PREFIXES: [&str; 4] =
    ["traces_spanmetrics_", "traces_service_graph_", "sextant_usage_", "sextant:"];
const SENDER_LABELS: [&str; 4] = ["job", "instance", "source", "__metrics_gen_instance"];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Request {
    metric_relabel_configs: Vec<MetricRelabelRule>,
    drop_labels: Vec<String>,
    log_rules: Vec<IngestRule>,
    span_rules: Vec<IngestRule>,
}

#[derive(Clone, Debug, Default, Serialize)]
struct Outcome {
    signal: &'static str,
    examined: u64,
    dropped: u64,
    changed: u64,
    /// Series that would get the labels of another, and overwrite its samples.
    merged: u64,
    /// Series that the rules would affect if Sextant did not generate them itself.
    generated: u64,
    examples: Vec<Example>,
}

#[derive(Clone, Debug, Serialize)]
struct Example {
    cluster: String,
    namespace: String,
    before: String,
    /// `None` if the row is dropped.
    after: Option<String>,
}

/// The effect of some rules on the rows of one signal. It serializes as its counts and examples.
#[derive(Clone, Debug, Serialize)]
pub struct RulePreview {
    #[serde(skip)]
    signal: Signal,
    #[serde(skip)]
    rules: Arc<TenantNaming>,
    #[serde(skip)]
    relabelled: HashSet<sextant_model::SeriesId>,
    /// The names in selectors that no row has had yet.
    #[serde(skip)]
    unseen: BTreeSet<String>,
    /// Affected series that are named like the results of rules.
    #[serde(skip)]
    recorded: u64,
    /// Lines that are affected only if their metadata was sent nested.
    #[serde(skip)]
    nested: u64,
    #[serde(flatten)]
    outcome: Outcome,
    /// Whether there are more rows than were examined.
    pub truncated: bool,
}

impl RulePreview {
    /// Reads rules in the form of the limits file. Returns a preview for each signal that has any.
    pub fn parse(text: &str) -> Result<Vec<Self>, String> {
        let (request, _) = with_regex_budget(REGEX_BYTES_MAX, || sextant_config::yaml::from_str(text));
        let Request { metric_relabel_configs, drop_labels, log_rules, span_rules } =
            request.map_err(|e| e.to_string())?;
        let counts = [
            (Signal::Metrics, metric_relabel_configs.len() + drop_labels.len()),
            (Signal::Logs, log_rules.len()),
            (Signal::Table(spans::table()), span_rules.len()),
        ];
        if !(1..=RULES_MAX).contains(&counts.iter().map(|(_, count)| count).sum()) {
            return Err(format!(
                "expected 1 to {RULES_MAX} rules in metric_relabel_configs, drop_labels, log_rules and span_rules"
            ));
        }
        let mut rules = TenantNaming::default();
        (rules.metric_relabel_configs, rules.drop_labels) = (metric_relabel_configs, drop_labels);
        (rules.log_rules, rules.span_rules) = (log_rules, span_rules);
        let signals = counts.into_iter().filter(|(_, count)| *count > 0);
        Ok(signals.map(|(signal, _)| Self::new(signal, rules.clone())).collect())
    }

    /// A preview that has seen no row.
    pub fn new(signal: Signal, mut rules: TenantNaming) -> Self {
        for rule in rules.log_rules.iter_mut().chain(&mut rules.span_rules) {
            rule.text.limit_growth(GROWN_BYTES_MAX);
        }
        let outcome = Outcome { signal: signal.name(), ..Outcome::default() };
        let own: &[IngestRule] = match signal {
            Signal::Metrics => &[],
            Signal::Logs => &rules.log_rules,
            Signal::Table(_) => &rules.span_rules,
        };
        let unseen = own.iter().flat_map(|rule| &rule.selector).map(|matcher| matcher.name.clone()).collect();
        Self {
            signal,
            rules: Arc::new(rules),
            relabelled: HashSet::new(),
            unseen,
            recorded: 0,
            nested: 0,
            outcome,
            truncated: false,
        }
    }

    /// Sentences about where the rules do less, or more, than their author may think.
    pub fn warnings(&self) -> Vec<String> {
        let mut all = self.rules.report(self.signal).unresolved;
        if self.examined() > 0 {
            let is_reported =
                |name: &str| all.iter().any(|known| known.contains(&format!("{name:?} cannot be resolved")));
            let unseen = Vec::from_iter(self.unseen.iter().filter(|name| !is_reported(name)));
            all.extend(unseen.iter().map(|name| format!("no examined row has a value for {name:?}")));
        }
        if let count @ 1.. = self.outcome.generated {
            all.push(format!("{count} matching series stay as they are, because Sextant generates them; use span_rules or retention_series"));
        }
        if let count @ 1.. = self.recorded {
            all.push(format!("{count} of the counted series look like results of rules, and stay as they are if Sextant evaluates those"));
        }
        if let count @ 1.. = self.nested {
            all.push(format!("{count} of the counted lines stay as they are unless their metadata is sent nested, as a.b for a_b; to cover both, write the name with underscores"));
        }
        all
    }

    /// The rules of all signals.
    pub fn rules(&self) -> &TenantNaming {
        &self.rules
    }

    pub fn signal(&self) -> Signal {
        self.signal
    }

    /// The number of rows added so far.
    pub fn examined(&self) -> u64 {
        self.outcome.examined
    }

    /// The matchers that all rules for lines have. Other streams need not be read.
    pub fn stream_matchers(&self) -> Vec<Matcher> {
        let rules = &self.rules.log_rules;
        let first = rules.iter().take(1).flat_map(|rule| &rule.selector);
        first
            .filter(|matcher| rules.iter().all(|rule| rule.selector.contains(matcher)))
            .filter_map(widened)
            .collect()
    }

    /// Fails if the rules could make the labels too long to hold.
    pub fn add_series(&mut self, tenant: &TenantId, labels: &Labels) -> Result<(), String> {
        self.outcome.examined += 1;
        let mut builder = labels.to_builder();
        let is_kept = self.rules.relabel_within(tenant, &mut builder, GROWN_BYTES_MAX);
        let is_kept = is_kept.ok_or_else(|| {
            format!("the rules may give a series more than {GROWN_BYTES_MAX} bytes of labels")
        })?;
        let after = is_kept.then(|| builder.build());
        let name = labels.get(sextant_model::METRIC_NAME).unwrap_or("");
        let is_affected = after.as_ref() != Some(labels);
        if GENERATED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            && SENDER_LABELS.iter().all(|name| labels.get(name).is_none())
        {
            self.outcome.generated += u64::from(is_affected);
            return Ok(());
        }
        self.recorded += u64::from(is_affected && (name.contains(':') || name.starts_with("ALERTS")));
        self.outcome.merged +=
            u64::from(after.as_ref().is_some_and(|after| !self.relabelled.insert(after.series_id())));
        if is_affected {
            self.note(place_of(labels.as_bytes()), &labels.to_string(), after.map(|after| after.to_string()));
        }
        Ok(())
    }

    pub fn add_line<'a>(
        &mut self,
        stream: &Labels,
        line: &'a str,
        metadata: impl Iterator<Item = (&'a str, &'a str)>,
    ) {
        self.outcome.examined += 1;
        let sent: Vec<Pair<'_>> = metadata.map(|(name, value)| (name.into(), value.into())).collect();
        let (mut rules, mut text, mut metadata) =
            (LineRules::new(self.rules.clone()), Cow::Borrowed(line), sent.clone());
        rules.select(stream.as_bytes());
        let place = place_of(stream.as_bytes());
        let stored = Line::new(stream.as_bytes(), line, &sent, &rules.hints);
        self.unseen.retain(|name| stored.matches(&Matcher::equal(name, "")));
        match rules.fate(line, &sent, false).or_else(|| self.fate_if_nested(&mut rules, line, &sent)) {
            Some(Fate::Dropped) => return self.note(place, line, None),
            Some(Fate::Masked(masked)) => {
                masked.apply(&mut text, metadata.iter_mut().map(|(_, value)| value))
            }
            _ => {}
        }
        if text != line {
            self.note(place, line, Some(text.into_owned()));
        } else if let Some(((name, before), (_, after))) =
            sent.iter().zip(&metadata).find(|(before, after)| before != after)
        {
            self.note(place, &format!("{name}={before}"), Some(format!("{name}={after}")));
        } else if let Some(after) =
            rules.redacted_labels(stream.as_bytes()).filter(|after| after != stream.as_bytes())
        {
            self.note(place, &stream.to_string(), Some(Labels::from_trusted_bytes(&after).to_string()));
        }
    }

    /// Stored metadata has `user_password` for `user.password`, so this tries the names that it may have been sent with.
    fn fate_if_nested(&mut self, rules: &mut LineRules, line: &str, metadata: &[Pair<'_>]) -> Option<Fate> {
        let is_sought = |text: &str| {
            self.rules
                .log_rules
                .iter()
                .any(|rule| rule.text.names_field() && rule.text.may_match(text.as_bytes()))
        };
        let flat = metadata
            .iter()
            .filter(|(name, value)| name.contains('_') && (is_sought(name) || is_sought(value)));
        let names = Vec::from_iter(flat.map(|(name, _)| (&**name, name.matches('_').count())));
        let words_max = names.iter().map(|(_, underscores)| *underscores).max()?.min(KEY_WORDS_MAX);
        let fate = (0..words_max).find_map(|kept| {
            for &(name, underscores) in &names {
                rules
                    .hints
                    .paths
                    .insert(name.to_owned(), name.replacen('_', ".", underscores.saturating_sub(kept)));
            }
            rules.fate(line, metadata, false)
        })?;
        self.nested += 1;
        Some(fate)
    }

    /// The batch must have the columns of the table `spans`.
    pub fn add_spans(&mut self, batch: &RecordBatch) -> Result<(), ArrowError> {
        self.outcome.examined += batch.num_rows() as u64;
        let rules = &self.rules.clone().span_rules;
        for resolved in rules.iter().flat_map(IngestRule::span_matchers).flatten() {
            if self.unseen.contains(&resolved.matcher.name) && has_value(&resolved, batch)? {
                self.unseen.remove(&resolved.matcher.name);
            }
        }
        let (verdicts, names) = (verdicts(rules, batch)?, texts(batch.column(column::NAME))?);
        for (place, row) in place_runs(batch).flat_map(|(place, rows)| rows.map(move |row| (place, row))) {
            let Some(redacting) = &verdicts[row] else {
                self.note(place, names.value(row), None);
                continue;
            };
            let (mut span, mut first) = (None, None::<(String, String)>);
            // Follows the first value that changes through the later rules.
            let mut changed = |name: &str, before: &str, after: &str| {
                let (before, after) = (format!("{name}={before}"), format!("{name}={after}"));
                match &mut first {
                    None if before != after => first = Some((before, after)),
                    Some((_, last)) if *last == before => *last = after,
                    _ => {}
                }
            };
            for index in redacting {
                redact(
                    &rules[*index].text,
                    span.get_or_insert_with(|| to_otlp([(batch, row)].into_iter())),
                    &mut changed,
                );
            }
            if let Some((before, after)) = first {
                self.note(place, &before, Some(after));
            }
        }
        Ok(())
    }

    fn note(&mut self, place: [&str; 2], before: &str, after: Option<String>) {
        let count = if after.is_some() { &mut self.outcome.changed } else { &mut self.outcome.dropped };
        *count += 1;
        if *count <= EXAMPLES_MAX {
            let shown = |text: &str| beginning(text, EXAMPLE_BYTES_MAX).to_owned();
            let [cluster, namespace] = place.map(shown);
            self.outcome.examples.push(Example {
                cluster,
                namespace,
                before: shown(before),
                after: after.as_deref().map(shown),
            });
        }
    }
}
