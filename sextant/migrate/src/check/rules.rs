//! Loads rules, and names those whose series will have other labels or will end.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use sextant_kubernetes::Verdict;
use sextant_promql::{VectorSelector, selectors};
use sextant_proto::QueryLanguage;
use sextant_rules::{RuleGroup, parse_file};

use super::Settings;

/// Rules that one remark names.
const NAMES_MAX: usize = 5;

/// The start of a metric's name, the job under which agents write it, and the setting that lists that job.
const JOBS: [(&str, &str, &str); 7] = [
    ("node_", "node-exporter", EXPORTERS),
    ("kube_", "kube-state-metrics", EXPORTERS),
    ("kubelet_", "kubelet", COMPONENTS),
    ("container_", "kubelet", COMPONENTS),
    ("apiserver_", "apiserver", COMPONENTS),
    ("coredns_", "coredns", COMPONENTS),
    ("etcd_", "etcd", COMPONENTS),
];
const EXPORTERS: &str = "agent.scrape.replaced_jobs";
const COMPONENTS: &str = "agent.scrape.components";

pub fn judge_file(settings: &Settings<'_>, name: &str, text: &str) -> Verdict {
    judge(settings, parse_file(name, text, QueryLanguage::PromQl).map_err(|errors| errors.to_string()), false)
}

pub fn judge_object(settings: &Settings<'_>, name: &str, object: &Value) -> Verdict {
    judge(settings, sextant_rule_scheduler::load_object(name, &object.to_string(), &settings.limits), true)
}

fn judge(settings: &Settings<'_>, loaded: Result<Vec<RuleGroup>, String>, is_object: bool) -> Verdict {
    let groups = match loaded {
        Ok(groups) => groups,
        Err(errors) => return Verdict::new(false, errors.lines().map(str::to_owned).collect()),
    };
    let mut remarks = BTreeMap::<String, BTreeSet<&str>>::new();
    for (group, rule) in groups.iter().flat_map(|group| std::iter::repeat(group).zip(&group.rules)) {
        let parsed = sextant_promql::parse_expr(&rule.expr).ok();
        let changes = parsed.iter().flat_map(selectors).filter_map(|selector| change(settings, selector));
        let of_object = if is_object { rule.object_warnings() } else { BTreeSet::new() };
        let warnings = of_object.iter().map(String::as_str).chain(group.warning(rule));
        for remark in changes.chain(warnings.map(|warning| format!("this {warning}"))) {
            remarks.entry(remark).or_default().insert(&rule.name);
        }
    }
    Verdict::default().with_remarks(remarks.into_iter().map(|(remark, names)| {
        let more = if names.len() > NAMES_MAX {
            format!(" and {} more", names.len() - NAMES_MAX)
        } else {
            String::new()
        };
        format!("{}{more}: {remark}", Vec::from_iter(names.into_iter().take(NAMES_MAX)).join(", "))
    }))
}

/// Why a selector may find other series than it did.
fn change(settings: &Settings<'_>, selector: &VectorSelector) -> Option<String> {
    let name = selector.name.as_deref().filter(|name| !name.contains(':'))?;
    if ["prometheus_", "alertmanager_", "reloader_"].iter().any(|prefix| name.starts_with(prefix)) {
        return Some("these series end when you remove Prometheus, its operator and Alertmanager".to_owned());
    }
    let selects =
        |job: &str| selector.matchers.iter().all(|matcher| matcher.name != "job" || matcher.matches(job));
    let is_listed = |job: &str, key| settings.config.list(key).iter().any(|listed| listed == job);
    let (_, job, _) = JOBS.into_iter().find(|(prefix, job, key)| {
        let is_renamed = matches!(*job, "coredns" if selects("kube-dns"))
            || matches!(*job, "etcd" if selects("kube-etcd"));
        (name.starts_with(prefix) || is_renamed) && is_listed(job, key)
    })?;
    // Components share families, such as the API server's `etcd_*`.
    let is_found = selects(job) || settings.config.list(COMPONENTS).iter().any(|job| selects(job));
    (!is_found)
        .then(|| format!("in a cluster, agents write these series with job=\"{job}\", which is not selected"))
}
