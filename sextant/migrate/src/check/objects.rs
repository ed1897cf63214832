//! Passes each Kubernetes object to its loader.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::Value;
use sextant_agent::preview::{self, Objects};
use sextant_kubernetes::{Usage, Verdict, items, text, unselected};

use super::{
    Settings,
    files::File,
    formats::{Format, has_variable},
    kinds::{Fate, Kind, OPERATOR},
    report::{Report, merge},
    rules, servers,
    values::{CLUSTER_WIDE, ROUTES_ENABLED, TRUSTED, Values},
};

const DASHBOARD_LABEL: &str = "grafana_dashboard";
const READER: &str =
    "it queries Prometheus; point it at Sextant, with a credential whose scope is its cluster";

/// Flags of kube-state-metrics, and the settings that replace them.
const STATE_FLAGS: [(&str, &str); 2] = [
    ("--metric-labels-allowlist=", "agent.state.labels"),
    ("--metric-annotations-allowlist=", "agent.state.annotations"),
];

/// What differs from the operator in every cluster.
const NOTES: [&str; 5] = [
    "Alerts gain the label `cluster`, and lack the operator's `prometheus`. Check the routes, inhibit rules and silences that use them.",
    "With scopes, or auth.enabled in the chart, an exporter's own label `cluster` is `exported_cluster` in alerts.",
    "The built-in rules raise alerts of their own. To avoid duplicates, set alerting.builtinRules=agents in the chart, which keeps the alerts about silent nodes.",
    "Agents also scrape what has the annotation prometheus.io/scrape and no monitor; see agent.scrape.pod_annotations and service_annotations.",
    "A new installation drops the components' series that kube-prometheus does not read. If your rules do, set agents.trimMetrics=false.",
];

/// The kind, namespace and name.
pub fn id(object: &Value) -> [&str; 3] {
    ["/kind", "/metadata/namespace", "/metadata/name"].map(|pointer| text(object, pointer))
}

pub async fn judge_all(
    settings: &Settings<'_>,
    objects: &Objects,
    files: &[File],
    report: &mut Report,
) -> Result<()> {
    let is_main = |file: &&File| {
        file.format == Format::Alertmanager && sextant_alert_routing::Config::parse(&file.text).is_ok()
    };
    let main = files.iter().find(is_main).map(|file| file.text.as_str());
    let (config, mut groups) = (settings.config, 0);
    let labelled = BTreeSet::from_iter(objects.all.iter().filter(|object| is_labelled(object)).map(id));
    // Each monitor and rule object is held against these.
    let selects = |object: &&Value| {
        ["Prometheus", "PrometheusAgent", "ThanosRuler", "Alertmanager", "Namespace"].contains(&id(object)[0])
    };
    let selecting = Vec::from_iter(objects.all.iter().filter(selects).cloned());
    for object in &objects.all {
        let (Some(row), [kind, namespace, name]) = (Kind::of(object), id(object)) else { continue };
        let verdict = match row.fate {
            Fate::Monitor => objects.judge_monitor(config, object).await,
            Fate::Rules => {
                let (verdict, count) =
                    rules::judge_object(settings, name, &preview::redacted(config, object)?);
                groups += count;
                Some(verdict)
            }
            Fate::Routes => Some(routes(settings, object, &objects.all, main, &mut report.values)),
            Fate::Server => Some(servers::judge(settings, object, &mut report.values)),
            Fate::ConfigMap if is_labelled(object) => {
                sextant_dashboards::judge_config_map(&preview::redacted(config, object)?)
            }
            Fate::ConfigMap if holds_dashboard(object) => Some(Verdict::rejected(format!(
                "its dashboards are read only with the label {DASHBOARD_LABEL}"
            ))),
            Fate::Workload => workload(settings, object, &mut report.values),
            // Their triggers and providers have this type, or this key.
            Fate::Reader if object["spec"].to_string().contains("\"prometheus\"") => Some(remark(READER)),
            Fate::Dashboard => Some(dashboard(object, &labelled)),
            Fate::Kept(step) => Some(remark(step)),
            Fate::Lost(advice) => Some(Verdict::rejected(advice)),
            Fate::Installer => {
                report.note(format!(
                    "What each {kind} installs was not checked. Render it, or use --kubeconfig."
                ));
                report.skipped.installers.push(format!("{kind} {namespace}/{name}"));
                None
            }
            Fate::ConfigMap | Fate::Reader | Fate::Namespace => None,
        };
        let Some(mut verdict) = verdict else { continue };
        // The loaders name the setting that would help.
        for key in [TRUSTED, CLUSTER_WIDE] {
            let is_needed =
                verdict.status != Usage::Used && verdict.reasons.iter().any(|reason| reason.contains(key));
            if is_needed || config.list(key).iter().any(|listed| listed == namespace) {
                report.values.append(config, key, namespace);
            }
        }
        let is_loaded = matches!(row.fate, Fate::Monitor | Fate::Rules | Fate::Routes);
        if is_loaded && verdict.status != Usage::Used && has_variable(&object["spec"].to_string()) {
            verdict.reasons.push("if its ${VARIABLES} are the cause, substitute them first".to_owned());
        }
        if row.group == OPERATOR {
            verdict.reasons.extend(unselected(object, &selecting));
            NOTES.into_iter().for_each(|note| report.note(note.to_owned()));
            // With these, the series and alerts are those of the operator's Prometheus, and a dead node still pages.
            report.values.set("agents.preferMonitors", true);
            report.values.set("agents.trimMetrics", false);
            report.values.set("alerting.builtinRules", "agents");
        }
        report.add(kind, namespace, name, verdict);
    }
    let max = settings.limits.max_rule_groups;
    if max > 0 && groups > max {
        let reason = format!("the {groups} groups exceed the limit max_rule_groups ({max}); raise it");
        report.add("PrometheusRule", "", "*", Verdict::new(true, vec![reason]));
        report.values.set("limits.defaults.max_rule_groups", groups.next_power_of_two());
    }
    Ok(())
}

fn remark(text: &str) -> Verdict {
    Verdict::default().with_remarks([text.to_owned()])
}

fn routes(
    settings: &Settings<'_>,
    object: &Value,
    all: &[Value],
    main: Option<&str>,
    values: &mut Values,
) -> Verdict {
    let config = settings.config;
    let (text, mut converted) = sextant_agent::convert_alertmanager_config(config, object, all);
    // The last reason says so. The others are what would remain with the setting.
    if !config.flag(ROUTES_ENABLED) && !converted.reasons.is_empty() {
        converted.status = Usage::Rejected;
        converted.reasons.rotate_right(1);
    }
    values.configure(config, ROUTES_ENABLED, "true");
    let loaded = text.map(|text| sextant_alertmanager::judge_team_config(config, &text, main));
    merge(converted, loaded.unwrap_or_default())
}

fn is_labelled(config_map: &Value) -> bool {
    config_map["metadata"]["labels"].get(DASHBOARD_LABEL).is_some()
}

fn holds_dashboard(config_map: &Value) -> bool {
    let texts = config_map["data"].as_object().into_iter().flatten().filter_map(|(_, text)| text.as_str());
    let mut documents = texts.filter_map(|text| serde_json::from_str::<Value>(text).ok());
    documents.any(|document| Format::recognise(&document) == Some(Format::Dashboard))
}

/// A ConfigMap that a GrafanaDashboard refers to has its own verdict.
fn dashboard(object: &Value, labelled: &BTreeSet<[&str; 3]>) -> Verdict {
    let wanted = ["ConfigMap", id(object)[1], text(object, "/spec/configMapRef/name")];
    if wanted[2].is_empty() {
        Verdict::rejected(format!(
            "put its JSON in a ConfigMap labelled {DASHBOARD_LABEL}, or keep Grafana with Sextant as its data source"
        ))
    } else if labelled.contains(&wanted) {
        Verdict::default()
    } else {
        Verdict::rejected(format!("give the ConfigMap that it refers to the label {DASHBOARD_LABEL}"))
    }
}

/// Finds the flags of a kube-state-metrics that agents need as settings, and the programs that query Prometheus.
fn workload(settings: &Settings<'_>, workload: &Value, values: &mut Values) -> Option<Verdict> {
    let (config, containers) = (settings.config, items(workload, "/spec/template/spec/containers"));
    let of_containers = |field| containers.iter().flat_map(move |container| items(container, field));
    let (mut problems, mut is_reader) = (Vec::new(), false);
    for argument in of_containers("/command").chain(of_containers("/args")).filter_map(Value::as_str) {
        // prometheus-adapter and KRR.
        is_reader |= argument.starts_with("--prometheus-url");
        let flag = STATE_FLAGS.iter().find_map(|(flag, key)| Some((argument.strip_prefix(flag)?, *key)));
        let Some((list, key)) =
            flag.filter(|(list, _)| !list.is_empty() && config.flag("agent.state.enabled"))
        else {
            continue;
        };
        if !config.text(key).contains(list) {
            problems.push(format!(
                "{argument}: agents write these families unless a monitor scrapes it; add the list to {key}"
            ));
        }
        values.append(config, key, list);
    }
    // OpenCost and Kubecost.
    is_reader |= of_containers("/env").any(|variable| variable["name"] == "PROMETHEUS_SERVER_ENDPOINT");
    (is_reader || !problems.is_empty())
        .then(|| Verdict::new(true, problems).with_remarks(is_reader.then(|| READER.to_owned())))
}
