//! Turns built-in rules off, or gives their alerts another threshold, wait or severity, for a selector.
//!
//! An entry that changes some alerts becomes a copy of their rule, and the original leaves those alerts out. So the result is plain rules.

use std::sync::LazyLock;

use regex::Regex;
use serde::Deserialize;
use sextant_model::{METRIC_NAME, MatchOp, Matcher, quote::quote};
use sextant_rules::{Rule, RuleGroup, RuleKind};
use sextant_sources::{MUTED_WORKLOADS, POD_WORKLOADS, labelled};

const ENTRIES_MAX: usize = 1000;
/// In all entries that apply to one rule. Each makes its expression deeper.
const MATCHERS_MAX: usize = 48;
/// A workload is muted if an entry turns off both of these for it.
const PAGES: [&str; 2] = ["WorkloadCrashLooping", "ServiceOutage"];
const WORKLOAD_LABELS: [&str; 4] = ["cluster", "namespace", "workload", "team"];
/// In an expression, it selects the alerts that may hide a critical one.
const CRITICAL: &str = r#"severity="critical""#;
/// The longest wait.
const HOLD_MAX: i64 = 7 * 86_400_000;

/// The number that an entry's `threshold` replaces.
static THRESHOLD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("[0-9.e]+ # threshold").expect("it is a valid constant"));

/// The entries of `ruler.tuning`, in their order.
#[derive(Clone, Debug, Default)]
pub struct Tuning(Vec<Entry>);

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a mapping such as {match: ServiceErrors, threshold: 0.01}")]
struct Entry {
    #[serde(rename = "match")]
    selector: Selector,
    enabled: Option<bool>,
    threshold: Option<f64>,
    #[serde(rename = "for")]
    hold: Option<Hold>,
    severity: Option<String>,
}

/// The name of a rule or group, matchers on the labels of alerts, or both.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Selector {
    name: String,
    matchers: Vec<Matcher>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Hold(i64);

impl TryFrom<String> for Selector {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // A group's name may have hyphens, and PromQL rejects a selector that would match any metric.
        let (name, braces) = text.split_at(text.find('{').unwrap_or(text.len()));
        let mut matchers = sextant_promql::parse_metric_selector(&format!("any{braces}"))
            .map_err(|error| format!("invalid selector {text:?}: {error}"))?;
        matchers.retain(|matcher| matcher.name != METRIC_NAME);
        match name.trim() {
            "" if matchers.is_empty() => Err("a selector needs a name or a label".to_owned()),
            name => Ok(Self { name: name.to_owned(), matchers }),
        }
    }
}

impl TryFrom<String> for Hold {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match sextant_promql::parse_duration(&text).map_err(|error| error.to_string())? {
            hold @ ..=HOLD_MAX => Ok(Self(hold)),
            _ => Err("`for` may be at most 7d".to_owned()),
        }
    }
}

impl Tuning {
    /// Reads a YAML list. The error names the entry and its mistake.
    pub fn parse(text: &str) -> Result<Self, String> {
        let entries: Option<Vec<Entry>> =
            sextant_config::yaml::from_str(text).map_err(|error| error.to_string())?;
        let this = Self(entries.unwrap_or_default());
        for (number, entry) in (1..).zip(&this.0) {
            entry.validate().map_err(|mistake| format!("entry {number}: {mistake}"))?;
        }
        this.checked()
    }

    /// Adds an entry that turns off each of some comma-separated selectors.
    pub fn without(mut self, list: &str) -> Result<Self, String> {
        static ITEM: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r#"[^,\s{]*\s*\{(?:"(?:\\.|[^"\\])*"|[^"}])*\}?|[^,\s]+"#)
                .expect("it is a valid constant")
        });
        for item in ITEM.find_iter(list) {
            let selector = Selector::try_from(item.as_str().to_owned())?;
            self.0.push(Entry {
                selector,
                enabled: Some(false),
                threshold: None,
                hold: None,
                severity: None,
            });
        }
        self.checked()
    }

    fn checked(self) -> Result<Self, String> {
        if self.0.len() > ENTRIES_MAX {
            return Err(format!("there are {} entries, but the limit is {ENTRIES_MAX}", self.0.len()));
        }
        // Without this test, every process would parse the rules at its start.
        let may_exceed =
            self.0.iter().map(|entry| entry.selector.matchers.len()).sum::<usize>() > MATCHERS_MAX;
        for group in may_exceed.then(|| crate::OUTLINE.iter()).into_iter().flatten() {
            for rule in &group.rules {
                let count =
                    self.0.iter().filter_map(|entry| entry.matchers_for(group, rule)).flatten().count();
                if count > MATCHERS_MAX {
                    return Err(format!(
                        "{count} matchers apply to {}, but the limit is {MATCHERS_MAX}",
                        rule.name
                    ));
                }
            }
        }
        Ok(self)
    }

    /// The names in the entries that select no built-in rule. A later release may have removed it.
    pub fn unused(&self) -> impl Iterator<Item = &str> {
        let unused = self.0.iter().filter(|entry| entry.selected().next().is_none());
        unused.map(|entry| {
            entry
                .selector
                .matchers
                .iter()
                .find(|one| one.name == "alertname")
                .map_or(&*entry.selector.name, |one| &one.value)
        })
    }

    /// Whether a rule is off for all labels.
    pub fn removes(&self, group: &RuleGroup, rule: &Rule) -> bool {
        self.0.iter().any(|entry| {
            entry.is_off() && entry.matchers_for(group, rule).is_some_and(|left| left.is_empty())
        })
    }

    /// The rule that records the workloads whose pages are off, if there can be any.
    pub fn muted_workloads(&self) -> Option<Rule> {
        let workloads =
            crate::with_team(&format!("group by (cluster, namespace, workload) ({POD_WORKLOADS})"));
        let off = self.0.iter().filter(|entry| entry.is_off()).filter_map(|entry| {
            let mut pages = entry.selected().filter(|(_, rule)| PAGES.contains(&&*rule.name));
            let (group, rule) = pages.nth(PAGES.len() - 1)?;
            let left = entry.matchers_for(group, rule)?;
            (!left.is_empty() && left.iter().all(|one| WORKLOAD_LABELS.contains(&&*one.name))).then_some(left)
        });
        let each = Vec::from_iter(off.map(|matchers| filtered(&workloads, Some(&matchers), &[])));
        (!each.is_empty()).then(|| Rule {
            name: MUTED_WORKLOADS.to_owned(),
            expr: each.join(" or "),
            ..Rule::default()
        })
    }

    /// The rules that stand for one. An entry that turns alerts off wins, and otherwise the first that matches.
    pub fn apply(&self, group: &RuleGroup, rule: &Rule) -> Vec<Rule> {
        if self.removes(group, rule) {
            return Vec::new();
        }
        let entries = self.0.iter().filter_map(|entry| Some((entry, entry.matchers_for(group, rule)?)));
        let (off, changes): (Vec<_>, Vec<_>) = entries.partition(|(entry, _)| entry.is_off());
        let mut taken = Vec::from_iter(off.into_iter().map(|(_, matchers)| matchers));
        let (mut rest, mut copies) = (rule.clone(), Vec::new());
        for (entry, matchers) in changes {
            let changed = entry.changed(rule);
            if matchers.is_empty() {
                rest = changed;
                break;
            }
            copies.push(Rule { expr: filtered(&changed.expr, Some(&matchers), &taken), ..changed });
            taken.push(matchers);
        }
        rest.expr = filtered(&rest.expr, None, &taken);
        // The first rule keeps the original's identity, and so its alerts.
        [vec![rest], copies].concat()
    }
}

impl Entry {
    fn is_off(&self) -> bool {
        self.enabled == Some(false)
    }

    /// `None` unless it applies to a rule. Otherwise, the matchers that the rule's own labels do not decide.
    fn matchers_for(&self, group: &RuleGroup, rule: &Rule) -> Option<Vec<&Matcher>> {
        let Selector { name, matchers } = &self.selector;
        let can_apply = rule.kind == RuleKind::Alerting || (self.is_off() && matchers.is_empty());
        if !can_apply || !["", &group.name, &rule.name].contains(&&**name) {
            return None;
        }
        let own = |label: &str| if label == "alertname" { Some(&rule.name) } else { rule.labels.get(label) };
        let is_possible = matchers.iter().all(|one| own(&one.name).is_none_or(|value| one.matches(value)));
        is_possible.then(|| matchers.iter().filter(|one| own(&one.name).is_none()).collect())
    }

    fn selected(&self) -> impl Iterator<Item = (&'static RuleGroup, &'static Rule)> {
        let all = crate::OUTLINE.iter().flat_map(|group| std::iter::repeat(group).zip(&group.rules));
        all.filter(|(group, rule)| self.matchers_for(group, rule).is_some())
    }

    fn validate(&self) -> Result<(), String> {
        let has_change = self.threshold.is_some() || self.hold.is_some() || self.severity.is_some();
        if has_change == self.is_off() {
            return Err(
                "it needs either `enabled: false`, or some of `threshold`, `for` and `severity`".to_owned()
            );
        }
        if self.threshold.is_some_and(|number| !number.is_finite() || number < 0.0) {
            return Err("`threshold` must be a number from 0 on".to_owned());
        }
        let is_word =
            |text: &str| !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));
        if self.severity.as_deref().is_some_and(|severity| !is_word(severity)) {
            return Err("`severity` must be one word, such as warning".to_owned());
        }
        match self.selected().find(|(_, rule)| self.threshold.is_some() && !has_threshold(rule)) {
            Some((_, rule)) => Err(format!("{} has no threshold; see docs/alert/tuning.md", rule.name)),
            None => Ok(()),
        }
    }

    fn changed(&self, rule: &Rule) -> Rule {
        let mut rule = rule.clone();
        if let Some(threshold) = self.threshold {
            rule.expr = THRESHOLD.replace_all(&rule.expr, threshold.to_string()).into_owned();
        }
        rule.hold = self.hold.map_or(rule.hold, |Hold(hold)| hold);
        if let Some(severity) = &self.severity {
            rule.expr = rule.expr.replace(CRITICAL, &format!(r#"severity=~"critical|{severity}""#));
            rule.labels.insert("severity".to_owned(), severity.clone());
        }
        rule
    }
}

pub fn has_threshold(rule: &Rule) -> bool {
    THRESHOLD.is_match(&rule.expr)
}

/// The results that pass all matchers of `only`, and not all of any list in `except`.
///
/// PromQL has matchers only in selectors. So each becomes a label, which `vector(1)` must have or lack likewise.
fn filtered(expr: &str, only: Option<&Vec<&Matcher>>, except: &[Vec<&Matcher>]) -> String {
    let mut expr = expr.to_owned();
    let steps = only.into_iter().map(|list| ("and", list)).chain(except.iter().map(|list| ("unless", list)));
    for (operator, matchers) in steps {
        // It may end in a comment.
        let (mut marked, mut wanted, mut marks) = (format!("{expr}\n"), "vector(1)".to_owned(), Vec::new());
        for (position, matcher) in matchers.iter().enumerate() {
            let is_literal = matches!(matcher.op, MatchOp::Equal | MatchOp::NotEqual);
            let pattern = if is_literal { regex::escape(&matcher.value) } else { matcher.value.clone() };
            let mark = format!("tuning_{position}");
            marked = format!(
                r#"label_replace({marked}, "{mark}", "1", {}, {})"#,
                quote(&matcher.name),
                quote(&pattern)
            );
            if !matcher.is_negative() {
                wanted = labelled(&wanted, &mark, "1");
            }
            marks.push(mark);
        }
        let marks = marks.join(", ");
        expr = format!("sum without ({marks}) ({marked} {operator} on ({marks}) {wanted})");
    }
    expr
}

/// Checks that a list which is accepted gives valid rules.
#[doc(hidden)]
pub fn fuzz_tuning(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let Ok(tuning) = Tuning::parse(&text).or_else(|_| Tuning::default().without(&text)) else { return };
    let group = crate::OUTLINE.iter().find(|group| group.name == "saturation").expect("the group exists");
    for rule in group.rules.iter().flat_map(|rule| tuning.apply(group, rule)).chain(tuning.muted_workloads())
    {
        assert!(sextant_promql::parse_expr(&rule.expr).is_ok(), "{}", rule.expr);
    }
}
