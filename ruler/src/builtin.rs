//! Chooses the built-in rules that a tenant gets.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use sextant_diagnosis::Sources;
use sextant_model::{MatchOp, Matcher};
use sextant_rule_pack::{MARKERS, REQUEST_GROUPS, TEAMS_GROUP, Tuning};
use sextant_rule_scheduler::{Namespace, Source, StoredGroup};
use sextant_rules::{CLUSTER_LABEL, RuleGroup, restrict_query};
use sextant_sources::COLLECTOR;

/// Disabling this rule disables the Collector's rows.
const COLLECTOR_SWITCH: &str = "sextant:collector_calls:irate";
/// The rules about silent agents. They need no other rule.
const AGENT_RULES: [&str; 4] =
    ["NodeSilent", "SextantIsolated", "sextant:cluster_silent:info", "SextantClusterSilent"];
/// The parsed variants that are kept. Most tenants have one of a few sets of metrics.
const VARIANTS_MAX: usize = 16;

type Files = Vec<(String, Vec<RuleGroup>)>;

/// The built-in rule files, and what the operator has changed in them.
pub(crate) struct Pack {
    sources: Sources,
    tuning: Tuning,
    /// The metrics that turn on a row of the table of sources.
    pub markers: BTreeSet<String>,
    /// Every rule that a tenant can get, or its outline.
    pub outline: Vec<RuleGroup>,
    variants: Mutex<HashMap<BTreeSet<String>, Arc<Files>>>,
}

/// The built-in rules that users define themselves, with the clusters for which they do. `None` is all clusters.
pub(crate) type Overrides = BTreeMap<String, BTreeSet<Option<String>>>;

/// Which groups a tenant gets.
#[derive(PartialEq)]
pub(crate) struct Wanted {
    /// All that are not in [`MARKERS`].
    pub kubernetes: bool,
    /// At least [`AGENT_RULES`].
    pub agents: bool,
    pub exporters: BTreeSet<&'static str>,
    /// Those of [`Pack::markers`] that it has.
    pub request_metrics: BTreeSet<String>,
}

impl Wanted {
    pub(crate) fn only_agents(agents: bool) -> Self {
        let (exporters, request_metrics) = Default::default();
        Self { kubernetes: false, agents, exporters, request_metrics }
    }

    pub(crate) fn is_nothing(&self) -> bool {
        !self.kubernetes && !self.agents && self.exporters.is_empty() && !self.has_requests()
    }

    fn has_requests(&self) -> bool {
        !self.request_metrics.is_empty()
    }

    fn includes(&self, group: &str) -> bool {
        self.exporters.contains(group)
            || self.kubernetes && self.allows(group)
            || self.has_requests() && REQUEST_GROUPS.contains(&group)
    }

    /// Whether a group or rule has its marker, or needs none.
    fn allows(&self, name: &str) -> bool {
        self.exporters.contains(name) || MARKERS.iter().all(|(marked, _)| *marked != name)
    }
}

fn parse(files: Vec<(&str, String)>) -> Result<Files, String> {
    let parse = |(name, text): (&str, String)| {
        let groups = sextant_rule_pack::parse(name, &text).map_err(|e| e.to_string())?;
        Ok((format!("builtin/{name}"), groups))
    };
    files.into_iter().map(parse).collect()
}

impl Pack {
    pub(crate) fn load(sources: Sources, tuning: Tuning) -> Result<Self, String> {
        let outline = parse(sextant_rule_pack::outlined_files(&sources))?;
        let outline = Vec::from_iter(outline.into_iter().flat_map(|(_, groups)| groups));
        let mut this =
            Self { markers: sources.markers(), sources, tuning, outline, variants: Mutex::default() };
        if this.is_removed(COLLECTOR_SWITCH) {
            for row in this.sources.rows().iter().filter(|row| row.name == COLLECTOR) {
                this.markers = &this.markers - &row.metrics();
            }
        }
        Ok(this)
    }

    fn is_removed(&self, name: &str) -> bool {
        let is_in = |group: &RuleGroup| {
            group.rules.iter().any(|rule| rule.name == name && self.tuning.removes(group, rule))
        };
        self.outline.iter().any(is_in)
    }

    fn files(&self, wanted: &Wanted) -> Result<Arc<Files>, String> {
        let (mut variants, metrics) = (self.variants.lock(), &wanted.request_metrics);
        if let Some(known) = variants.get(metrics) {
            return Ok(known.clone());
        }
        let files = parse(sextant_rule_pack::files(&self.sources, metrics))?;
        if variants.len() >= VARIANTS_MAX {
            variants.clear();
        }
        Ok(variants.entry(metrics.clone()).or_insert(Arc::new(files)).clone())
    }

    /// Whether none of the rules about silent agents is disabled.
    pub(crate) fn has_agent_rules(&self) -> bool {
        !AGENT_RULES.iter().any(|name| self.is_removed(name))
    }

    pub(crate) fn overrides(&self, stored: &[StoredGroup]) -> Overrides {
        let rules = self.outline.iter().flat_map(|group| &group.rules);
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
    pub(crate) fn namespaces(
        &self,
        wanted: &Wanted,
        overrides: &Overrides,
    ) -> Result<Vec<Namespace>, String> {
        let adapt = |group: &RuleGroup| {
            let mut group = group.clone();
            if !wanted.includes(&group.name) {
                group.rules.retain(|rule| AGENT_RULES.contains(&&*rule.name));
            }
            group.rules.retain(|rule| wanted.allows(&rule.name));
            group
                .rules
                .retain(|rule| overrides.get(&rule.name).is_none_or(|clusters| !clusters.contains(&None)));
            if wanted.kubernetes {
                group.rules.iter_mut().for_each(sextant_rule_pack::add_team);
                group
                    .rules
                    .extend((group.name == TEAMS_GROUP).then(|| self.tuning.muted_workloads()).flatten());
            }
            group.rules = group.rules.iter().flat_map(|rule| self.tuning.apply(&group, rule)).collect();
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
                .filter(|group| wanted.includes(&group.name) || wanted.agents)
                .map(adapt)
                .filter_map(Result::transpose)
                .collect(),
        };
        let files = self.files(wanted)?;
        Ok(files.iter().map(namespace).filter(|one| !one.groups.as_ref().is_ok_and(Vec::is_empty)).collect())
    }
}

#[cfg(test)]
mod tests {
    use sextant_proto::QueryLanguage;
    use sextant_rules::{Rule, RuleKind, parse_file};

    use super::*;

    const RECORDED: &str = "namespace_workload_pod:kube_pod_owner:relabel";

    fn wanted(kubernetes: bool, metrics: &[&str]) -> Wanted {
        let request_metrics = metrics.iter().map(|name| (*name).to_owned()).collect();
        Wanted { kubernetes, agents: false, exporters: BTreeSet::new(), request_metrics }
    }

    fn rules(pack: &Pack, wanted: &Wanted, stored: &[StoredGroup]) -> Vec<Rule> {
        let namespaces = pack.namespaces(wanted, &pack.overrides(stored)).unwrap();
        namespaces.into_iter().flat_map(|one| one.groups.unwrap()).flat_map(|group| group.rules).collect()
    }

    fn expressions(pack: &Pack, cluster: Option<&str>) -> Vec<String> {
        let text = format!("groups: [{{name: own, rules: [{{record: '{RECORDED}', expr: up}}]}}]");
        let mut group = parse_file("own", &text, QueryLanguage::PromQl).unwrap().remove(0);
        group.cluster = cluster.map(str::to_owned);
        let stored =
            StoredGroup { source: Source::Kubernetes, namespace: String::new(), group: Arc::new(group) };
        let all = rules(pack, &wanted(true, &[]), &[stored]);
        all.into_iter().filter(|rule| rule.name == RECORDED).map(|rule| rule.expr).collect()
    }

    #[test]
    fn a_rule_gives_way_where_users_define_its_name() {
        let pack = Pack::load(Sources::default(), Tuning::default()).unwrap();
        assert!(expressions(&pack, None).is_empty());
        let scoped = expressions(&pack, Some("prod"));
        assert!(
            !scoped.is_empty() && scoped.iter().all(|expr| expr.contains("cluster!=\"prod\"")),
            "{scoped:?}"
        );
    }

    #[test]
    fn agents_alone_get_only_the_rules_about_their_silence() {
        let all = rules(
            &Pack::load(Sources::default(), Tuning::default()).unwrap(),
            &Wanted::only_agents(true),
            &[],
        );
        assert_eq!(BTreeSet::from_iter(all.iter().map(|rule| &*rule.name)), AGENT_RULES.into());
    }

    #[test]
    fn rules_and_groups_can_be_disabled() {
        let disabled = [RECORDED, "objectives-hourly", "ServiceFailing", COLLECTOR_SWITCH].join(", ");
        let pack = Pack::load(Sources::default(), Tuning::default().without(&disabled).unwrap()).unwrap();
        let all = rules(&pack, &wanted(true, &[]), &[]);
        let has = |name: &str| all.iter().any(|rule| rule.name == name);
        assert!(!has(RECORDED) && !has("sextant:slo_total:increase1h") && !has("ServiceFailing"));
        assert!(has("sextant:requests:rate5m") && !pack.markers.contains("traces_span_metrics_calls_total"));
    }

    #[test]
    fn a_tenant_without_kubernetes_gets_its_rows_and_their_alerts() {
        let sources = Sources::with_yaml("[{name: own, side: service, count: own_total}]").unwrap();
        let pack = Pack::load(sources, Tuning::default()).unwrap();
        assert!(pack.markers.contains("own_total"));
        let all = rules(&pack, &wanted(false, &["own_total"]), &[]);
        let reads = |metric: &str| all.iter().any(|rule| rule.expr.contains(metric));
        assert!(reads("own_total") && !reads("istio_") && !reads("kube_"));
        assert!(all.iter().any(|rule| rule.kind == RuleKind::Alerting));
    }
}
