//! Chooses the built-in rules that a tenant gets.

use std::collections::{BTreeMap, BTreeSet};

use sextant_model::{MatchOp, Matcher};
use sextant_rule_pack::{HOURLY_OBJECTIVES, MARKERS};
use sextant_rule_scheduler::{Namespace, Source, StoredGroup};
use sextant_rules::{CLUSTER_LABEL, QueryLanguage, RuleGroup, parse_file, restrict_query};

/// The built-in rule files, without the disabled rules.
pub(crate) struct Pack(Vec<(String, Vec<RuleGroup>)>);

/// The built-in rules that users define themselves, with the clusters for which they do. `None` is all clusters.
pub(crate) type Overrides = BTreeMap<String, BTreeSet<Option<String>>>;

/// Which groups a tenant gets.
#[derive(Default, PartialEq)]
pub(crate) struct Wanted {
    /// All that are not in [`MARKERS`].
    pub kubernetes: bool,
    pub exporters: BTreeSet<&'static str>,
}

impl Wanted {
    fn includes(&self, group: &str) -> bool {
        self.exporters.contains(group) || self.kubernetes && self.allows(group)
    }

    /// Whether a group or rule has its marker, or needs none.
    fn allows(&self, name: &str) -> bool {
        self.exporters.contains(name) || MARKERS.iter().all(|(marked, _)| *marked != name)
    }
}

impl Pack {
    /// `disabled` has names of rules and groups.
    pub(crate) fn load(disabled: &[String]) -> Result<Self, String> {
        let (mut files, mut unknown) = (Vec::new(), BTreeSet::from_iter(disabled));
        for (name, text) in sextant_rule_pack::evaluated_files() {
            let mut groups = parse_file(name, &text, QueryLanguage::PromQl).map_err(|e| e.to_string())?;
            for group in &mut groups {
                // Its hours must not overlap, and Prometheus' format has no key for that.
                group.aligned |= group.name == HOURLY_OBJECTIVES;
                unknown.retain(|name| {
                    **name != group.name && group.rules.iter().all(|rule| rule.name != **name)
                });
                group.rules.retain(|rule| !disabled.contains(&rule.name) && !disabled.contains(&group.name));
            }
            files.push((format!("builtin/{name}"), groups));
        }
        match unknown.first() {
            Some(name) => {
                Err(format!("no built-in rule or group is named {name:?}; see docs/alert/built-in-rules.md"))
            }
            None => Ok(Self(files)),
        }
    }

    pub(crate) fn overrides(&self, stored: &[StoredGroup]) -> Overrides {
        let rules = self.0.iter().flat_map(|(_, groups)| groups).flat_map(|group| &group.rules);
        let names: BTreeSet<_> = rules.map(|rule| &rule.name).collect();
        let mut overrides = Overrides::new();
        for StoredGroup { group, .. } in stored.iter().filter(|stored| stored.source != Source::Builtin) {
            for rule in group.rules.iter().filter(|rule| names.contains(&rule.name)) {
                overrides.entry(rule.name.clone()).or_default().insert(group.cluster.clone());
            }
        }
        overrides
    }

    /// Leaves out what users define, since two rules that record one name would count double in dashboards.
    pub(crate) fn namespaces(&self, wanted: &Wanted, overrides: &Overrides) -> Vec<Namespace> {
        let adapt = |group: &RuleGroup| {
            let mut group = group.clone();
            group.rules.retain(|rule| wanted.allows(&rule.name));
            group
                .rules
                .retain(|rule| overrides.get(&rule.name).is_none_or(|clusters| !clusters.contains(&None)));
            for rule in &mut group.rules {
                let Some(clusters) = overrides.get(&rule.name) else { continue };
                let others = clusters
                    .iter()
                    .flatten()
                    .map(|cluster| Matcher::new(CLUSTER_LABEL, MatchOp::NotEqual, cluster));
                let others: Vec<_> = others.collect::<Result<_, _>>().map_err(|e| e.to_string())?;
                rule.expr = restrict_query(&rule.expr, rule.language, &others)?;
            }
            Ok(Some(group).filter(|group| !group.rules.is_empty()))
        };
        let namespace = |(name, groups): &(String, Vec<RuleGroup>)| Namespace {
            name: name.clone(),
            cluster: None,
            groups: groups
                .iter()
                .filter(|group| wanted.includes(&group.name))
                .map(adapt)
                .filter_map(Result::transpose)
                .collect(),
        };
        self.0.iter().map(namespace).filter(|one| !one.groups.as_ref().is_ok_and(Vec::is_empty)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const RECORDED: &str = "namespace_workload_pod:kube_pod_owner:relabel";

    fn expressions(cluster: Option<&str>) -> Vec<String> {
        let text = format!("groups: [{{name: own, rules: [{{record: '{RECORDED}', expr: up}}]}}]");
        let mut group = parse_file("own", &text, QueryLanguage::PromQl).unwrap().remove(0);
        group.cluster = cluster.map(str::to_owned);
        let stored =
            StoredGroup { source: Source::Kubernetes, namespace: String::new(), group: Arc::new(group) };
        let pack = Pack::load(&[]).unwrap();
        let wanted = Wanted { kubernetes: true, ..Wanted::default() };
        let groups =
            pack.namespaces(&wanted, &pack.overrides(&[stored])).into_iter().flat_map(|n| n.groups.unwrap());
        groups
            .flat_map(|group| group.rules)
            .filter(|rule| rule.name == RECORDED)
            .map(|rule| rule.expr)
            .collect()
    }

    #[test]
    fn a_rule_gives_way_where_users_define_its_name() {
        assert!(expressions(None).is_empty());
        let scoped = expressions(Some("prod"));
        assert!(
            !scoped.is_empty() && scoped.iter().all(|expr| expr.contains("cluster!=\"prod\"")),
            "{scoped:?}"
        );
    }

    #[test]
    fn only_existing_rules_can_be_disabled() {
        assert!(Pack::load(&["Typo".to_owned()]).err().unwrap().contains("\"Typo\""));
        let pack = Pack::load(&[RECORDED.to_owned()]).unwrap();
        assert!(
            pack.0
                .iter()
                .flat_map(|(_, groups)| groups)
                .flat_map(|g| &g.rules)
                .all(|rule| rule.name != RECORDED)
        );
    }
}
