//! Chooses the built-in rules that a tenant gets.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use sextant_diagnosis::Sources;
use sextant_model::{MatchOp, Matcher};
use sextant_proto::QueryLanguage;
use sextant_rule_pack::{ALIGNED_GROUPS, MARKERS, REQUEST_GROUPS};
use sextant_rule_scheduler::{Namespace, Source, StoredGroup};
use sextant_rules::{CLUSTER_LABEL, RuleGroup, parse_file, restrict_query};
use sextant_sources::COLLECTOR;

/// Disabling this rule disables the Collector's rows.
const COLLECTOR_SWITCH: &str = "sextant:collector_calls:irate";
/// The rules about silent agents. They need no other rule.
const AGENT_RULES: [&str; 4] =
    ["NodeSilent", "SextantIsolated", "sextant:cluster_silent:info", "SextantClusterSilent"];
/// The parsed variants that are kept. Most tenants have one of a few sets of metrics.
const VARIANTS_MAX: usize = 16;

type Files = Vec<(String, Vec<RuleGroup>)>;

/// The built-in rule files, without the disabled rules.
pub(crate) struct Pack {
    sources: Sources,
    disabled: Vec<String>,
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
        let mut groups = parse_file(name, &text, QueryLanguage::PromQl).map_err(|e| e.to_string())?;
        for group in &mut groups {
            group.aligned |= ALIGNED_GROUPS.contains(&&*group.name);
        }
        Ok((format!("builtin/{name}"), groups))
    };
    files.into_iter().map(parse).collect()
}

impl Pack {
    /// `disabled` has names of rules and groups.
    pub(crate) fn load(sources: Sources, disabled: &[String]) -> Result<Self, String> {
        let outline = parse(sextant_rule_pack::outlined_files(&sources))?;
        let outline = Vec::from_iter(outline.into_iter().flat_map(|(_, groups)| groups));
        let is_known = |name: &str| {
            outline.iter().any(|group| group.name == name || group.rules.iter().any(|rule| rule.name == name))
        };
        if let Some(name) = disabled.iter().find(|name| !is_known(name)) {
            return Err(format!(
                "no built-in rule or group is named {name:?}; see docs/alert/built-in-rules.md"
            ));
        }
        let mut markers = sources.markers();
        if disabled.iter().any(|name| name == COLLECTOR_SWITCH) {
            for row in sources.rows().iter().filter(|row| row.name == COLLECTOR) {
                markers = &markers - &row.metrics();
            }
        }
        Ok(Self { sources, disabled: disabled.to_vec(), markers, outline, variants: Mutex::default() })
    }

    fn files(&self, wanted: &Wanted) -> Result<Arc<Files>, String> {
        let (mut variants, metrics) = (self.variants.lock(), &wanted.request_metrics);
        if let Some(known) = variants.get(metrics) {
            return Ok(known.clone());
        }
        let mut files = parse(sextant_rule_pack::files(&self.sources, metrics))?;
        for RuleGroup { name, rules, .. } in files.iter_mut().flat_map(|(_, groups)| groups) {
            rules.retain(|rule| !self.disabled.contains(&rule.name) && !self.disabled.contains(name));
        }
        if variants.len() >= VARIANTS_MAX {
            variants.clear();
        }
        Ok(variants.entry(metrics.clone()).or_insert(Arc::new(files)).clone())
    }

    /// Whether none of the rules about silent agents is disabled.
    pub(crate) fn has_agent_rules(&self) -> bool {
        self.outline.iter().all(|group| {
            let mut rules = group.rules.iter().filter(|rule| AGENT_RULES.contains(&&*rule.name));
            rules.all(|rule| !self.disabled.contains(&rule.name) && !self.disabled.contains(&group.name))
        })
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
    use sextant_rules::{Rule, RuleKind};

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
        let pack = Pack::load(Sources::default(), &[]).unwrap();
        assert!(expressions(&pack, None).is_empty());
        let scoped = expressions(&pack, Some("prod"));
        assert!(
            !scoped.is_empty() && scoped.iter().all(|expr| expr.contains("cluster!=\"prod\"")),
            "{scoped:?}"
        );
    }

    #[test]
    fn agents_alone_get_only_the_rules_about_their_silence() {
        let all = rules(&Pack::load(Sources::default(), &[]).unwrap(), &Wanted::only_agents(true), &[]);
        assert_eq!(BTreeSet::from_iter(all.iter().map(|rule| &*rule.name)), AGENT_RULES.into());
    }

    #[test]
    fn only_existing_rules_can_be_disabled() {
        assert!(Pack::load(Sources::default(), &["Typo".to_owned()]).err().unwrap().contains("\"Typo\""));
        let disabled = [RECORDED, "objectives-hourly", "ServiceFailing", COLLECTOR_SWITCH].map(str::to_owned);
        let pack = Pack::load(Sources::default(), &disabled).unwrap();
        let all = rules(&pack, &wanted(true, &[]), &[]);
        let has = |name: &str| all.iter().any(|rule| rule.name == name);
        assert!(!has(RECORDED) && !has("sextant:slo_total:increase1h") && !has("ServiceFailing"));
        assert!(has("sextant:requests:rate5m") && !pack.markers.contains("traces_span_metrics_calls_total"));
    }

    #[test]
    fn a_tenant_without_kubernetes_gets_its_rows_and_their_alerts() {
        let sources = Sources::with_yaml("[{name: own, side: service, count: own_total}]").unwrap();
        let pack = Pack::load(sources, &[]).unwrap();
        assert!(pack.markers.contains("own_total"));
        let all = rules(&pack, &wanted(false, &["own_total"]), &[]);
        let reads = |metric: &str| all.iter().any(|rule| rule.expr.contains(metric));
        assert!(reads("own_total") && !reads("istio_") && !reads("kube_"));
        assert!(all.iter().any(|rule| rule.kind == RuleKind::Alerting));
    }
}
