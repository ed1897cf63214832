//! Passes configuration files to their loaders.

use std::path::Path;

use serde_json::{Value, json};
use sextant_agent::{AlertmanagerDiscovery, preview};
use sextant_alert_templates::Templates;
use sextant_config::yaml;
use sextant_kubernetes::{Usage, Verdict, items};
use sextant_limits::{Limits, TenantLimits};
use sextant_rule_tools::manifests::value_of;

use super::{
    formats::{Format, LIMIT_SECTIONS},
    objects::id,
    report::merge,
    rules,
};

pub struct File {
    pub format: Format,
    pub name: String,
    pub text: String,
    pub value: Value,
    /// The names and texts of an `alertmanager.yml`'s templates.
    pub templates: Vec<(String, String)>,
    /// Whether it is in a Secret or a ConfigMap.
    is_embedded: bool,
}

impl File {
    pub fn new(format: Format, name: String, text: String, value: Value) -> Self {
        Self { format, name, text, value, templates: Vec::new(), is_embedded: false }
    }

    pub fn judge(&self) -> Verdict {
        match self.format {
            Format::Prometheus => self.prometheus(),
            Format::Jobs => {
                let jobs =
                    Vec::from_iter(self.text.lines().filter(|line| !line.starts_with("---"))).join("\n ");
                preview::judge_scrape_file(&format!("scrape_configs:\n {jobs}"), None)
            }
            Format::Alertmanager => {
                self.alertmanager().unwrap_or_else(|error| Verdict::rejected(error.to_string()))
            }
            Format::Rules => rules::judge_file(&self.name, &self.text).with_remarks(self.is_embedded.then(|| {
                "rules in a ConfigMap or a Secret are not found; copy them to alerting.ruleFiles in the chart".to_owned()
            })),
            Format::Dashboard => sextant_dashboards::judge_file(self.text.as_bytes()),
            Format::Limits => self.limits(),
        }
    }

    fn prometheus(&self) -> Verdict {
        let (text, path) = (&self.text, Path::new(&self.name));
        let scraping = preview::judge_scrape_file(text, Some(path).filter(|path| path.is_file()));
        if scraping.status == Usage::Rejected {
            return scraping;
        }
        if let Err(error) = check_otlp_section(text) {
            return Verdict::rejected(error).with_remarks(scraping.reasons);
        }
        let discovery =
            |index| AlertmanagerDiscovery::check(text, path, index).map_err(|error| error.to_string());
        let alerting =
            Verdict::new(true, sextant_rule_scheduler::check_prometheus_file(text, path, discovery));
        let is_in_cluster =
            items(&self.value, "/scrape_configs").iter().any(|job| job["kubernetes_sd_configs"].is_array());
        let otlp = self.value["otlp"]
            .is_object()
            .then(|| "otlp applies only if the backend has this file".to_owned());
        merge(scraping, alerting).with_remarks(otlp).with_remarks(is_in_cluster.then(|| {
            "agents scrape Kubernetes' components and annotated pods and Services themselves; remove such jobs, or totals double".to_owned()
        }))
    }

    fn alertmanager(&self) -> anyhow::Result<Verdict> {
        let config = sextant_alert_routing::Config::parse(&self.text)?;
        Templates::parse(self.templates.iter().cloned())?;
        Ok(Verdict::new(true, config.warnings))
    }

    /// The loader stops at its first error, so it gets one key at a time.
    fn limits(&self) -> Verdict {
        let load = |text: &str| {
            Limits::from_yaml(text, &TenantLimits::default()).err().map(|error| error.to_string())
        };
        let Some(first) = load(&self.text) else { return Verdict::default() };
        let entries = |value: &Value| value.as_object().cloned().unwrap_or_default().into_iter();
        let (mut parts, mut others) = (Vec::new(), Vec::new());
        for (section, content) in entries(&self.value) {
            if section == "overrides" {
                for (tenant, limits) in entries(&content) {
                    parts.extend(
                        entries(&limits).map(|(key, value)| json!({&section: {&tenant: {key: value}}})),
                    );
                }
            } else if LIMIT_SECTIONS.contains(&section.as_str()) {
                parts.extend(entries(&content).map(|(key, value)| json!({&section: {key: value}})));
            } else {
                others.push(section);
            }
        }
        let errors = parts.iter().filter_map(|part| load(&part.to_string()));
        let mut problems = Vec::from_iter(errors.map(|error| error.replacen("line 1: ", "", 1)));
        problems.extend(
            (!others.is_empty())
                .then(|| format!("a limits file has only limits; remove {}", others.join(", "))),
        );
        problems.extend(problems.is_empty().then_some(first));
        Verdict::new(false, problems)
    }
}

/// Whether a text that does not parse was meant as a rule file.
fn is_broken_rule_file(name: &str, text: &str) -> bool {
    ["yaml", "yml", "rules"].iter().any(|end| name.ends_with(end))
        && text.lines().any(|line| line.starts_with("groups:"))
        && text.contains("expr:")
}

/// The configuration files in a Secret or a ConfigMap.
pub fn embedded(object: &Value) -> Vec<File> {
    let [kind @ ("Secret" | "ConfigMap"), namespace, name] = id(object) else { return Vec::new() };
    // The operator generates these from the objects that are checked. Sextant's own need no migration.
    if object["metadata"]["labels"]["app.kubernetes.io/name"] == "sextant"
        || ["managed-by", "app.kubernetes.io/managed-by"]
            .iter()
            .any(|key| object["metadata"]["labels"][key] == "prometheus-operator")
    {
        return Vec::new();
    }
    let keys = ["data", "stringData"]
        .into_iter()
        .filter_map(|field| object[field].as_object())
        .flat_map(|map| map.keys());
    let texts = keys.filter_map(|key| {
        Some((key.clone(), sextant_config::text::decode(&preview::value_of(object, key)?).ok()?.into_owned()))
    });
    let (templates, others): (Vec<_>, Vec<_>) = texts.partition(|(key, _)| key.ends_with(".tmpl"));
    let file = |(key, text): (String, String)| {
        let value = value_of(&text).unwrap_or_default();
        let format = match (key.trim_end_matches(".yml").trim_end_matches(".yaml"), Format::recognise(&value))
        {
            ("alertmanager", _) if key.contains('.') => Format::Alertmanager,
            ("prometheus", None) if key.contains('.') && value.is_null() => Format::Prometheus,
            (_, Some(Format::Alertmanager)) if value["receivers"].is_array() => Format::Alertmanager,
            (_, Some(format @ (Format::Prometheus | Format::Jobs | Format::Rules))) => format,
            _ if value.is_null() && is_broken_rule_file(&key, &text) => Format::Rules,
            _ => return None,
        };
        let file = File::new(format, format!("{key} in the {kind} {namespace}/{name}"), text, value);
        Some(File { templates: templates.clone(), is_embedded: true, ..file })
    };
    others.into_iter().filter_map(file).collect()
}

fn check_otlp_section(text: &str) -> Result<(), String> {
    let file: sextant_otlp::config::File = yaml::from_str(text).map_err(|error| error.to_string())?;
    file.otlp.unwrap_or_default().validate().map(drop).map_err(|error| format!("otlp: {error}"))
}
