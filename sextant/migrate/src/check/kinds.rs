//! The kinds of objects that concern monitoring, and what becomes of each. Files and clusters are both read by this table.

use serde_json::Value;
use sextant_kubernetes::{RULE_KINDS, api_group, text};

use self::Fate::*;

pub const OPERATOR: &str = "monitoring.coreos.com";
/// Stands for the other kinds of a group.
const ANY: &str = "*";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// Agents scrape its targets.
    Monitor,
    /// The ruler evaluates it.
    Rules,
    /// Agents upload it to the Alertmanager.
    Routes,
    /// Nothing reads it, but its fields have counterparts.
    Server,
    /// It may hold dashboards or configuration files.
    ConfigMap,
    /// It may be kube-state-metrics, or query Prometheus.
    Workload,
    /// Its controller may query Prometheus.
    Reader,
    /// It is lost unless it refers to a ConfigMap that Sextant reads.
    Dashboard,
    /// It keeps working after this step.
    Kept(&'static str),
    /// Sextant does not read it, and this helps.
    Lost(&'static str),
    /// It stands for manifests that only a cluster has.
    Installer,
    /// Other objects select it.
    Namespace,
}

pub struct Kind {
    pub group: &'static str,
    /// The version that the product reads, or else the usual one.
    pub version: &'static str,
    names: &'static [&'static str],
    pub fate: Fate,
}

const fn row(group: &'static str, version: &'static str, names: &'static [&'static str], fate: Fate) -> Kind {
    Kind { group, version, names, fate }
}

const FOREIGN: Fate = Lost("only the objects of monitoring.coreos.com are read; convert it");
const OBJECTIVES: Fate = Lost(
    "only Sloth's objectives are read; convert it, or keep the program that makes a PrometheusRule of it",
);
const SILENCES: Fate = Kept("point its operator at Sextant's /alertmanager, or the silence ends");

/// The first row that fits applies.
pub const KINDS: &[Kind] = &[
    row(OPERATOR, "v1", &["ServiceMonitor", "PodMonitor", "Probe"], Monitor),
    row(OPERATOR, "v1alpha1", &["ScrapeConfig"], Monitor),
    row(OPERATOR, "v1", &[RULE_KINDS[0]], Rules),
    row("sloth.slok.dev", "v1", &[RULE_KINDS[1]], Rules),
    row(OPERATOR, "v1alpha1", &["AlertmanagerConfig"], Routes),
    row(OPERATOR, "v1", &["Prometheus", "Alertmanager"], Server),
    row(OPERATOR, "v1alpha1", &["PrometheusAgent"], Server),
    row(
        OPERATOR,
        "v1",
        &["ThanosRuler"],
        Lost(
            "a PrometheusRule reads only its own cluster; move rules over several clusters to alerting.ruleFiles",
        ),
    ),
    row(OPERATOR, "v1", &[ANY], Lost("this release does not know the kind")),
    row("", "v1", &["Namespace"], Namespace),
    row("", "v1", &["ConfigMap"], ConfigMap),
    row("apps", "v1", &["Deployment", "StatefulSet"], Workload),
    row(
        "operator.victoriametrics.com",
        "v1beta1",
        &[
            "VMRule",
            "VMServiceScrape",
            "VMPodScrape",
            "VMNodeScrape",
            "VMStaticScrape",
            "VMScrapeConfig",
            "VMProbe",
            "VMAlertmanagerConfig",
            "VMAgent",
            "VMAlert",
            "VMAlertmanager",
            "VMSingle",
            "VMCluster",
            ANY,
        ],
        FOREIGN,
    ),
    row(
        "monitoring.googleapis.com",
        "v1",
        &[
            "PodMonitoring",
            "ClusterPodMonitoring",
            "ClusterNodeMonitoring",
            "Rules",
            "ClusterRules",
            "GlobalRules",
            ANY,
        ],
        FOREIGN,
    ),
    row("azmonitoring.coreos.com", "v1", &["ServiceMonitor", "PodMonitor", ANY], FOREIGN),
    row("monitoring.rhobs", "v1", &["ServiceMonitor", "PodMonitor", "PrometheusRule", ANY], FOREIGN),
    row("monitoring.openshift.io", "v1", &["AlertingRule", "AlertRelabelConfig"], FOREIGN),
    row(
        "loki.grafana.com",
        "v1",
        &["AlertingRule", "RecordingRule"],
        Lost("Loki's objects are not read; move the groups to a PrometheusRule or to alerting.ruleFiles"),
    ),
    row(
        "monitoring.grafana.com",
        "v1alpha2",
        &["PodLogs"],
        Lost("agents read the logs of all pods; move its relabelings to agents.node.logs.rules"),
    ),
    row("monitoring.grafana.com", "v1alpha1", &["GrafanaAgent", "MetricsInstance", "Integration"], FOREIGN),
    row(
        "perses.dev",
        "v1alpha1",
        &["PersesDashboard"],
        Lost("only Grafana's format is read; keep Perses, with Sextant as its data source"),
    ),
    row("pyrra.dev", "v1alpha1", &["ServiceLevelObjective"], OBJECTIVES),
    row("openslo", "v1", &["SLO"], OBJECTIVES),
    row("openslo.com", "v1", &["SLO"], OBJECTIVES),
    row("grafana.integreatly.org", "v1beta1", &["GrafanaDashboard"], Dashboard),
    row("integreatly.org", "v1alpha1", &["GrafanaDashboard"], Dashboard),
    row(
        "grafana.integreatly.org",
        "v1beta1",
        &[
            "GrafanaAlertRuleGroup",
            "GrafanaContactPoint",
            "GrafanaNotificationPolicy",
            "GrafanaNotificationPolicyRoute",
            "GrafanaNotificationTemplate",
            "GrafanaMuteTiming",
        ],
        Lost("Grafana-managed alerts are not converted; keep Grafana, with Sextant as its data source"),
    ),
    row("observability.giantswarm.io", "v1alpha2", &["Silence"], SILENCES),
    row("monitoring.giantswarm.io", "v1alpha1", &["Silence"], SILENCES),
    row("keda.sh", "v1alpha1", &["ScaledObject", "ScaledJob"], Reader),
    row("argoproj.io", "v1alpha1", &["AnalysisTemplate", "ClusterAnalysisTemplate"], Reader),
    row("flagger.app", "v1beta1", &["MetricTemplate"], Reader),
    row("argoproj.io", "v1alpha1", &["Application", "ApplicationSet"], Installer),
    row("helm.toolkit.fluxcd.io", "v2", &["HelmRelease"], Installer),
    row("helm.fluxcd.io", "v1", &["HelmRelease"], Installer),
    row("helm.cattle.io", "v1", &["HelmChart"], Installer),
];

impl Kind {
    pub fn find(group: &str, name: &str) -> Option<&'static Self> {
        KINDS
            .iter()
            .find(|kind| kind.group == group && (kind.names.contains(&name) || kind.names.contains(&ANY)))
    }

    pub fn of(object: &Value) -> Option<&'static Self> {
        Self::find(api_group(text(object, "/apiVersion")), text(object, "/kind"))
    }

    /// The row of a monitoring object whose `apiVersion` lacks its group.
    pub fn meant_by(object: &Value) -> Option<&'static Self> {
        let has_name = |row: &&Self| {
            matches!(row.fate, Monitor | Rules | Routes) && row.names().any(|name| object["kind"] == name)
        };
        KINDS.iter().find(has_name).filter(|_| api_group(text(object, "/apiVersion")).is_empty())
    }

    /// The kinds that the row names.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.names.iter().copied().filter(|name| *name != ANY)
    }

    /// Whether to list the named kinds in this version, without asking which the cluster serves.
    pub fn is_exact(&self) -> bool {
        matches!(self.fate, ConfigMap | Workload | Namespace) || self.group == OPERATOR && self.names != [ANY]
    }

    /// Whether every object of the kind gets a verdict.
    pub fn is_monitoring(&self) -> bool {
        !matches!(self.fate, ConfigMap | Workload | Reader | Installer | Namespace)
    }
}

/// The usual name of a kind's resource.
pub fn plural(kind: &str) -> String {
    let name = kind.to_lowercase();
    match name.strip_suffix('y') {
        Some(stem) => format!("{stem}ies"),
        None if name.ends_with("us") => format!("{name}es"),
        None if name.ends_with('s') => name,
        None => format!("{name}s"),
    }
}
