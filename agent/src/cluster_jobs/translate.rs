//! Turns a monitor into validated jobs and a verdict. An endpoint with an error is reported and skipped.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde_json::Value;
use sextant_config::Config;
use sextant_kubernetes::{Verdict, items, text};
use sextant_model::with_regex_budget;

use super::{
    convert::Converter,
    credentials::{Credentials, Origin, Unresolved, is_name},
    duplicates, exporters, fields,
    operator::Monitor,
    settings::{MONITORS, Settings},
};
use crate::{
    discovery::{Discovery, kubernetes::Kind},
    scrape::JobSpec,
};

const INTERVAL_MIN: Duration = Duration::from_secs(1);
const ENDPOINTS_MAX: usize = 100;
/// Of one ScrapeConfig. Each namespace of a Kubernetes discovery counts.
const DISCOVERIES_MAX: usize = 100;
/// For the regular expressions of one endpoint.
const REGEX_BYTES_MAX: usize = 16 << 20;

/// By endpoint, each with the input that it was built from.
pub(super) type Built<T> = BTreeMap<usize, (Value, T)>;

pub(super) struct Translation<T> {
    pub jobs: Built<T>,
    pub verdict: Verdict,
    /// The kind and name of each Secret and ConfigMap that the monitor refers to, and whether it was found.
    pub references: BTreeMap<(&'static str, String), bool>,
}

impl Monitor<'_> {
    /// Passes each endpoint to `build`, unless `earlier` has a job for the same input.
    pub async fn translate<T>(
        &self,
        settings: &Settings,
        origin: Origin<'_>,
        mut earlier: Built<T>,
        mut build: impl FnMut(JobSpec) -> Result<T, String>,
    ) -> Translation<T> {
        let (component, is_preferred) =
            (duplicates::component(settings, self), settings.prefers(self.namespace));
        let mut credentials = Credentials::new(&settings.config, origin, self.namespace);
        credentials.is_of_component = is_preferred && component.is_some();
        let mut converter = Converter { credentials, problems: Vec::new(), remarks: Vec::new() };
        let (mut jobs, mut errors) = (Built::new(), Vec::new());
        for (index, (endpoint, keys)) in self.convert(&mut converter).await.into_iter().enumerate() {
            let (earlier, keys) = match (earlier.remove(&index), keys) {
                (earlier, Ok(keys)) => (earlier, keys),
                (earlier, Err(error)) => {
                    let is_kept = matches!(error, Unresolved::Unavailable(_));
                    jobs.extend(earlier.filter(|_| is_kept).map(|earlier| (index, earlier)));
                    let (Unresolved::Refused(problem) | Unresolved::Unavailable(problem)) = error;
                    errors.push(problem);
                    continue;
                }
            };
            // Certificates in files may have been renewed.
            let has_files =
                ["ca_file", "cert_file", "key_file"].iter().any(|key| keys["tls_config"][key].is_string());
            let input = Value::Array(vec![self.spec.clone(), keys.clone()]);
            let built = match earlier.filter(|(known, _)| *known == input && !has_files) {
                Some((_, same)) => Ok(same),
                None => self.validate(settings, index, endpoint, keys).and_then(&mut build),
            };
            match (built, fields::of(self.kind).1) {
                (Ok(job), _) => drop(jobs.insert(index, (input, job))),
                (Err(problem), Some((list, _))) => errors.push(format!("{list}[{index}]: {problem}")),
                (Err(problem), None) => errors.push(problem),
            }
        }
        let Converter { credentials, mut problems, mut remarks } = converter;
        let is_replaced = component.is_some() && !is_preferred;
        errors.dedup();
        // The targets of a component's monitor are dropped, so it needs no credentials.
        problems.extend(errors.into_iter().filter(|_| !is_replaced));
        let has_identity = |endpoint: &Value| {
            ["keySecret", "keyFile"].iter().any(|key| !endpoint["tlsConfig"][key].is_null())
        };
        if is_replaced && items(self.spec, "/endpoints").iter().any(has_identity) {
            problems.push(
                "tlsConfig: agents show no client certificate to a component, so it may not be scraped"
                    .to_owned(),
            );
        }
        let is_used = !jobs.is_empty() || is_replaced;
        remarks.extend(match component {
            Some(component) => duplicates::remark(&component, is_preferred, credentials.lacks_account),
            None => exporters::remark(settings, self),
        });
        let references =
            credentials.objects.into_iter().map(|(id, object)| (id, !object.is_null())).collect();
        Translation { jobs, verdict: Verdict::new(is_used, problems).with_remarks(remarks), references }
    }

    /// Each endpoint, with the keys of its job. A Probe or a ScrapeConfig is its own only endpoint.
    async fn convert(&self, converter: &mut Converter<'_>) -> Vec<(&Value, Result<Value, Unresolved>)> {
        let (of_spec, of_endpoint) = fields::of(self.kind);
        let (shared, (list, fields)) =
            match (converter.mapping("spec", self.spec, of_spec).await, of_endpoint) {
                (Ok(shared), Some(of_endpoint)) => (shared, of_endpoint),
                (keys, _) => return vec![(self.spec, keys.map(Value::Object))],
            };
        let endpoints = self.spec[list].as_array().map_or(&[][..], Vec::as_slice);
        if endpoints.is_empty() {
            converter.problems.push(format!("{list} must list an endpoint"));
        } else if endpoints.len() > ENDPOINTS_MAX {
            converter.problems.push(format!("only the first {ENDPOINTS_MAX} endpoints are scraped"));
        }
        let mut all = Vec::new();
        for (index, endpoint) in endpoints.iter().take(ENDPOINTS_MAX).enumerate() {
            let keys = converter.mapping(&format!("{list}[{index}]"), endpoint, fields).await;
            all.push((endpoint, keys.map(|keys| shared.clone().into_iter().chain(keys).collect())));
        }
        all
    }

    fn validate(
        &self,
        settings: &Settings,
        index: usize,
        endpoint: &Value,
        keys: Value,
    ) -> Result<JobSpec, String> {
        let (job, sd) = self.job(settings, index, endpoint, keys)?;
        let spec = with_regex_budget(REGEX_BYTES_MAX, || settings.spec(job, sd)).0?;
        let (mut shortest, mut count) = (spec.config.scrape_interval, spec.discoveries.len());
        for discovery in &spec.discoveries {
            match discovery {
                Discovery::File(sd) => shortest = shortest.min(sd.refresh),
                Discovery::Dns(sd) => shortest = shortest.min(sd.refresh),
                Discovery::Http(sd) => shortest = shortest.min(sd.refresh),
                Discovery::Kubernetes(sd) => match sd.namespaces.iter().find(|name| !is_name(name)) {
                    Some(name) => return Err(format!("namespaces: {name:?} is not a valid name")),
                    None => count += sd.namespaces.len().saturating_sub(1),
                },
            }
        }
        match count {
            _ if shortest < INTERVAL_MIN => Err(format!("an interval must be at least {INTERVAL_MIN:?}")),
            0 if spec.config.static_configs.is_empty() => Err("it has no source of targets".to_owned()),
            0..=DISCOVERIES_MAX => Ok(spec),
            _ => Err(format!("it has more than {DISCOVERIES_MAX} discoveries")),
        }
    }
}

/// The verdict that agents with this configuration would give, or `None` for another kind. It contacts no target.
pub(crate) async fn judge(config: &Config, origin: Origin<'_>, object: &Value) -> Option<Verdict> {
    let (kind, side, switch) =
        MONITORS.into_iter().find(|(kind, ..)| object["kind"] == format!("{kind:?}"))?;
    if !config.flag(switch) {
        return Some(Verdict::rejected(format!("{switch} is off")));
    }
    let settings = Settings { config: Arc::new(config.clone()), side, node: None, is_alone: false };
    let [namespace, name] = ["/metadata/namespace", "/metadata/name"].map(|at| text(object, at));
    let monitor = Monitor { kind, namespace, name, spec: &object["spec"] };
    let Translation { verdict, references, .. } =
        monitor.translate(&settings, origin, Built::new(), |_| Ok(())).await;
    let assumed =
        references.iter().filter(|(_, is_found)| !**is_found && matches!(origin, Origin::Manifests(_)));
    let assumed = assumed
        .map(|((kind, name), _)| format!("the {kind} {name} is not in the input, and was not checked"));
    let permission = (kind == Kind::PodMonitor && !references.is_empty()).then(|| {
        "node agents reject it unless they may `get` its Secrets and ConfigMaps; see agents.node.extraRules".to_owned()
    });
    Some(verdict.with_remarks(assumed.chain(permission)))
}
