//! Runs one test in simulated time.

use std::{collections::BTreeMap, iter::Peekable, sync::Arc, vec};

use sextant_config::yaml::Document;
use sextant_model::{Labels, TenantId};
use sextant_promql::{SequenceValue, format_duration, parse_series_prefix};
use sextant_proto::QueryLanguage;
use sextant_rules::{AlertState, Environment, GroupEvaluator, RuleGroup, RuleKind, language_name};

use super::{
    TestOptions, compare,
    format::{AlertCase, Test, TestFile},
    memory::Memory,
};

const DEFAULT_INTERVAL: i64 = 60_000;
const EVALUATIONS_MAX: i64 = 1_000_000;
const INPUT_SAMPLES_MAX: usize = 20_000_000;

/// The samples of each input series that are not stored yet, by their number.
type Inputs = BTreeMap<Labels, Peekable<std::iter::Enumerate<vec::IntoIter<SequenceValue>>>>;

pub struct Scenario<'a> {
    pub document: &'a Document,
    pub file: &'a TestFile,
    pub test: &'a Test,
    /// Of the test in its file.
    pub index: usize,
    pub options: &'a TestOptions,
}

impl Scenario<'_> {
    /// Returns the failures.
    pub async fn run(&self, groups: &[Arc<RuleGroup>]) -> Vec<String> {
        let mut failures = Vec::new();
        let stopped = self.simulate(groups, &mut failures).await;
        failures.extend(stopped.err());
        failures
    }

    async fn simulate(&self, groups: &[Arc<RuleGroup>], failures: &mut Vec<String>) -> Result<(), String> {
        let (test, step) = (self.test, self.file.evaluation_interval.or(DEFAULT_INTERVAL));
        let (start, input_step) = (test.start_timestamp.0, test.interval.or(step));
        let alert_times = test.alert_rule_test.iter().map(|case| case.eval_time.0);
        let last =
            alert_times.chain(test.promql_expr_test.iter().map(|case| case.eval_time.0)).max().unwrap_or(0)
                / step;
        if last >= EVALUATIONS_MAX {
            return Err(
                self.at("", format!("more than {EVALUATIONS_MAX} evaluations; raise evaluation_interval"))
            );
        }
        let mut inputs = self.inputs((last * step / input_step) as usize + 1)?;
        let memory = Arc::new(Memory::new(step, self.options));
        let environment = self.environment(&memory, step)?;
        let mut groups: Vec<_> = groups.iter().cloned().map(GroupEvaluator::new).collect();
        for round in 0..=last {
            let elapsed = round * step;
            // Rules must not see later samples, even with a negative offset.
            for (labels, samples) in &mut inputs {
                while let Some((at, value)) = samples.next_if(|(at, _)| *at as i64 <= elapsed / input_step) {
                    memory.append(labels, start + at as i64 * input_step, value);
                }
            }
            for group in &mut groups {
                group.evaluate(&environment, start + elapsed).await;
            }
            check_health(&groups, elapsed)?;
            for (index, case) in test.alert_rule_test.iter().enumerate() {
                if case.eval_time.0 / step == round
                    && let Err(reason) = self.check_alerts(case, &groups)
                {
                    let text =
                        format!("{} at {}: {reason}", case.alertname, format_duration(case.eval_time.0));
                    failures.push(self.at(&format!(".alert_rule_test[{index}]"), text));
                }
            }
        }
        for (index, case) in test.promql_expr_test.iter().enumerate() {
            let compare = |got| compare::samples(case, got, self.file.fuzzy_compare, self.options.diff);
            if let Err(reason) = memory.promql(&case.expr, start + case.eval_time.0).and_then(compare) {
                let text = format!("{} at {}: {reason}", case.expr.trim(), format_duration(case.eval_time.0));
                failures.push(self.at(&format!(".promql_expr_test[{index}]"), text));
            }
        }
        Ok(())
    }

    /// The first `count` values of each input series.
    fn inputs(&self, count: usize) -> Result<Inputs, String> {
        let (mut inputs, mut samples) = (Inputs::new(), 0);
        for (index, input) in self.test.input_series.iter().enumerate() {
            let invalid = |reason| self.at(&format!(".input_series[{index}]"), reason);
            let line = format!("{} {}", input.series.trim(), input.values.trim().replace('\n', " "));
            let (labels, values) = parse_series_prefix(&line, count.min(INPUT_SAMPLES_MAX + 1 - samples))
                .map_err(|e| invalid(format!("invalid series: {e}")))?;
            samples += values.len();
            if samples > INPUT_SAMPLES_MAX {
                return Err(invalid(format!("more than {INPUT_SAMPLES_MAX} input samples")));
            }
            inputs.insert(labels, values.into_iter().enumerate().peekable());
        }
        Ok(inputs)
    }

    fn environment(&self, memory: &Arc<Memory>, interval: i64) -> Result<Environment, String> {
        let external_labels = Labels::from_pairs(&self.test.external_labels);
        Ok(Environment {
            tenant: TenantId::anonymous().unrestricted(),
            queries: memory.clone(),
            writes: memory.clone(),
            external_labels: external_labels.map_err(|e| self.at(".external_labels", e.to_string()))?,
            external_url: self.test.external_url.clone(),
            interval,
            default_query_offset: 0,
            max_alerts_per_rule: usize::MAX,
            alert_memory: Default::default(),
        })
    }

    fn check_alerts(&self, case: &AlertCase, groups: &[GroupEvaluator]) -> Result<(), String> {
        if case.alertname.is_empty() {
            return Err("alertname is missing".to_owned());
        }
        let rules = groups.iter().flat_map(GroupEvaluator::rules);
        let rules: Vec<_> = rules
            .filter(|(rule, _)| rule.kind == RuleKind::Alerting && rule.name == case.alertname)
            .collect();
        if let Some((rule, _)) = rules.iter().find(|(rule, _)| rule.language != QueryLanguage::PromQl) {
            return Err(format!("a rule in {} cannot be tested", language_name(rule.language)));
        }
        let alerts = rules.iter().flat_map(|(_, state)| state.alerts());
        compare::alerts(case, alerts.filter(|alert| alert.state() == AlertState::Firing), self.options.diff)
    }

    /// Prepends the line of a key of the test.
    fn at(&self, path: &str, text: String) -> String {
        let line = self.document.place(&format!("tests[{}]{path}", self.index)).line.unwrap_or(1);
        format!("line {line}: {text}")
    }
}

fn check_health(groups: &[GroupEvaluator], elapsed: i64) -> Result<(), String> {
    let errors = groups.iter().flat_map(GroupEvaluator::rules).filter_map(|(rule, state)| {
        let error = state.health.error()?;
        Some(format!("rule {:?} failed at {}: {error}", rule.name, format_duration(elapsed)))
    });
    let errors: Vec<_> = errors.collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}
