//! Pauses the PrometheusRules of clusters that are cut off.

use std::collections::BTreeSet;

use sextant_rule_scheduler::{Namespace, is_heartbeat};
use sextant_rules::RuleKind;

use crate::{builtin::Pack, sources::Builtin};

/// Removes the rules of the `paused` clusters. If no built-in alert pages about them, their own must, so only their heartbeats end.
pub(crate) fn pause(
    namespaces: &mut Vec<Namespace>,
    paused: &BTreeSet<String>,
    builtin: &Builtin,
    pack: &Pack,
) {
    let is_paused =
        |namespace: &Namespace| namespace.cluster.as_ref().is_some_and(|name| paused.contains(name));
    if !matches!(builtin, Builtin::Nobody) && pack.has_agent_rules() {
        namespaces.retain(|namespace| !is_paused(namespace));
    }
    for groups in namespaces.iter_mut().filter(|one| is_paused(one)).flat_map(|one| &mut one.groups) {
        groups.retain_mut(|group| {
            group.rules.retain(|rule| rule.kind != RuleKind::Alerting || !is_heartbeat(rule));
            !group.rules.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use sextant_proto::QueryLanguage;
    use sextant_rules::parse_file;

    use super::*;

    #[test]
    fn a_cluster_keeps_its_own_alerts_unless_a_built_in_one_pages() {
        let text = "groups: [{name: own, rules: [{alert: Watchdog, expr: vector(1)}, {alert: Down, expr: up == 0}]}]";
        for (builtin, disabled, expected) in [
            (Builtin::Kubernetes(None), "NodeNotReady", &[][..]),
            (Builtin::OnlyAgents, "NodeNotReady", &[]),
            (Builtin::Nobody, "NodeNotReady", &["Down"]),
            (Builtin::OnlyAgents, "SextantClusterSilent", &["Down"]),
            (Builtin::Kubernetes(None), "sextant", &["Down"]),
        ] {
            let mut namespaces = Vec::from(["heard", "silent"].map(|name| Namespace {
                name: name.to_owned(),
                cluster: Some(name.to_owned()),
                groups: Ok(parse_file(name, text, QueryLanguage::PromQl).unwrap()),
            }));
            let pack = Pack::load(
                Default::default(),
                sextant_rule_pack::Tuning::default().without(disabled).unwrap(),
            )
            .unwrap();
            pause(&mut namespaces, &["silent".to_owned()].into(), &builtin, &pack);
            let rules =
                namespaces.into_iter().flat_map(|one| one.groups.unwrap()).flat_map(|group| group.rules);
            assert_eq!(
                Vec::from_iter(rules.map(|rule| rule.name)),
                [&["Watchdog", "Down"], expected].concat()
            );
        }
    }
}
