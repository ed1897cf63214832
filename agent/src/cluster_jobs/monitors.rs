//! Keeps the jobs and verdicts of monitors current, and publishes them together with the job of annotations, which they override.
//!
//! A side also follows the other side's monitors where it has annotations. It discovers their targets, but does not scrape them.
//! It cannot know whether the other side can read a monitor's Secrets. A side that cannot scrapes the annotations that have yielded.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use serde_json::Value;
use sextant_agent_source::{Finding, Permission};
use sextant_kubernetes::{Usage, Verdict};
use tokio::time::Instant;

use super::{
    ClusterJobs, PAUSE, Side,
    annotations::{Annotations, StandIn},
    coverage::{Coverage, Survey},
    credentials::Origin,
    delegation::Delegation,
    exporters::Exporters,
    local::{Places, Services, confine},
    operator::{Monitor, filter},
    settings::MONITORS,
    translate::{Built, Translation},
    unusable::UNSCRAPED,
};
use crate::{
    discovery::{
        Discovery, Provider, Status,
        kubernetes::{Connection, Kind, KubernetesSd, Store, Watch},
    },
    scrape::{Fetcher, Job, JobSpec, Precedence},
    verdicts,
};
use sextant_client_config::TlsConfig;

/// How often the Secrets and ConfigMaps of a monitor are read again. Watching them would need access to all.
const REREAD: Duration = Duration::from_secs(60);
/// The same for a monitor with an error, whose Secret may follow it shortly.
const RETRY: Duration = Duration::from_secs(15);

/// A monitor's kind, namespace and name.
type Id = (Kind, String, String);

/// A monitor's `spec`, and the places to which a node agent limits one of the cluster agent.
type Input = (Value, Places);

struct Known {
    input: Input,
    translation: Translation<Arc<Job>>,
    /// The endpoints that only this side knows to be unusable.
    unserved: Built<Arc<Job>>,
    /// The discoveries of the jobs that this side scrapes.
    providers: Vec<Provider>,
    due: Instant,
}

pub(super) struct Monitors<'a> {
    jobs: &'a ClusterJobs,
    stores: HashMap<Kind, Store>,
    known: BTreeMap<Id, Known>,
    services: Services,
    exporters: Arc<Exporters>,
    delegation: Arc<Delegation>,
    shared_client: Option<Fetcher>,
}

fn joins_pods(sd: &KubernetesSd) -> bool {
    sd.connection == Connection::Own && (sd.role == Kind::Pod || sd.role.is_endpoints())
}

/// Those of `namespaces` in which a monitor of the cluster agent may select pods.
fn reach(monitor: &Monitor<'_>, namespaces: &BTreeSet<String>, is_preferred: bool) -> BTreeSet<String> {
    let chosen = match monitor.kind {
        // A static target may be this node.
        Kind::ScrapeConfig if is_preferred && !monitor.spec["staticConfigs"].is_null() => None,
        Kind::ScrapeConfig => monitor.spec["kubernetesSDConfigs"].is_null().then(Vec::new),
        _ => monitor.namespaces(monitor.spec),
    };
    namespaces
        .iter()
        .filter(|name| chosen.as_ref().is_none_or(|chosen| chosen.contains(name)))
        .cloned()
        .collect()
}

impl Known {
    fn jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.translation.jobs.values().chain(self.unserved.values()).map(|(_, job)| job)
    }

    fn statuses(&self) -> impl Iterator<Item = Status> {
        self.providers.iter().flat_map(Provider::statuses)
    }

    /// Those in the agent's own cluster.
    fn discoveries(&self) -> impl Iterator<Item = &KubernetesSd> {
        self.jobs().flat_map(|job| &job.discoveries).filter_map(|discovery| match discovery {
            Discovery::Kubernetes(sd) if sd.connection == Connection::Own => Some(&**sd),
            _ => None,
        })
    }

    fn verdict(&self) -> Verdict {
        let failure = |Status { subject, problem, .. }| Some(format!("cannot {subject}: {}", problem?));
        let failures = BTreeSet::from_iter(self.statuses().filter_map(failure));
        let mut verdict = self.translation.verdict.clone();
        if !failures.is_empty() {
            verdict.status = Usage::PartlyUsed;
        }
        verdict.with_remarks(failures)
    }
}

impl<'a> Monitors<'a> {
    pub fn new(jobs: &'a ClusterJobs) -> Self {
        let exporters = Arc::new(Exporters::new(&jobs.settings));
        Self {
            jobs,
            stores: HashMap::new(),
            known: BTreeMap::new(),
            services: Services::default(),
            exporters,
            delegation: Arc::new(Delegation::new(&jobs.settings)),
            shared_client: None,
        }
    }

    pub async fn run(mut self) -> Result<(), String> {
        let ClusterJobs { agent, settings, .. } = self.jobs;
        let mut changes = agent.discoverer().changes();
        let annotations = Annotations::new(self.jobs, &self.exporters)?;
        let (mut pods, mut stand_in, mut unserved) = (None, None, BTreeSet::new());
        let mut survey = settings.prefers_monitors().then(|| Survey::new(self.jobs)).transpose()?;
        let mut others_annotations = None;
        if survey.is_none() {
            agent.covered.set(settings.side, Some(Coverage::default()));
        }
        loop {
            let mut surveyed = BTreeSet::new();
            if let Some(survey) = &survey {
                surveyed = survey.namespaces().await;
                if self.delegation.find_agents(&survey.pods.value()) {
                    agent.work().send_modify(|_| {});
                }
            }
            let mut annotated = annotations.as_ref().map(Annotations::namespaces).unwrap_or_default();
            annotated.extend(unserved.iter().cloned());
            self.refresh(&(&annotated | &surveyed), &(&unserved | &surveyed)).await;
            // These jobs watch all pods, so they exist only while an annotation needs them.
            let is_needed = |kind| settings.scrapes(kind) || (!annotated.is_empty() && !settings.is_alone);
            let monitors =
                || self.known.iter().filter(|((kind, ..), _)| is_needed(*kind)).map(|(_, known)| known);
            let mut jobs = Vec::from_iter(monitors().flat_map(Known::jobs).cloned());
            jobs.extend(annotations.iter().filter(|_| !annotated.is_empty()).map(|found| found.job.clone()));
            let has_pods = !annotated.is_empty() || monitors().flat_map(Known::discoveries).any(joins_pods);
            let watch = || agent.discoverer().watch(Watch::all(Kind::Pod).on_node(settings.own_node()));
            pods = has_pods.then(|| pods.unwrap_or_else(watch));
            if pods.as_ref().is_some_and(|pods| self.exporters.find_agents(&pods.value())) {
                agent.work().send_modify(|_| {});
            }
            if std::mem::replace(&mut unserved, self.unserved(pods.as_ref())) != unserved {
                continue;
            }
            stand_in = StandIn::new(self.jobs, &self.exporters, &self.services, &unserved, stand_in)?;
            jobs.extend(stand_in.iter().map(|stand_in| stand_in.job.clone()));
            self.jobs.publish("monitors", jobs);
            self.report(pods.as_ref());
            if settings.side == Side::Cluster {
                let failing = agent.failing_targets();
                let unserved = self.known.values().flat_map(|known| known.unserved.values());
                let with_credentials = self.known.values().flat_map(|known| {
                    let has_secrets = !known.translation.references.is_empty();
                    let jobs = known.translation.jobs.values();
                    jobs.filter(move |(_, job)| has_secrets || job.config.authorization.is_some())
                });
                let down = with_credentials.flat_map(|(_, job)| {
                    failing.get(&job.config.job_name).into_iter().flatten().map(move |url| (&**job, &**url))
                });
                agent.unusable.set(unserved.map(|(_, job)| (&**job, "")).chain(down));
            }
            let start = Instant::now();
            if let Some(survey) = &mut survey {
                let preferred = self
                    .known
                    .iter()
                    .filter(|((kind, namespace, _), _)| *kind != Kind::Probe && settings.prefers(namespace));
                let assumed = preferred.clone().filter(|((kind, ..), known)| {
                    !settings.scrapes(*kind) && !known.translation.references.is_empty()
                });
                let assumed = Vec::from_iter(assumed.flat_map(|(_, known)| known.jobs()));
                let built = preferred.flat_map(|(_, known)| known.translation.jobs.values());
                let mut jobs = Vec::from_iter(built.map(|(_, job)| job.clone()));
                jobs.extend(
                    annotations.iter().filter(|_| !annotated.is_empty()).map(|found| found.job.clone()),
                );
                if settings.has_other_side() {
                    others_annotations = StandIn::new(
                        self.jobs,
                        &self.exporters,
                        &self.services,
                        &surveyed,
                        others_annotations,
                    )?;
                    jobs.extend(others_annotations.iter().map(|found| found.job.clone()));
                }
                let coverage = survey.coverage(&jobs, &assumed, &surveyed, &self.delegation).await;
                agent.covered.set(settings.side, Some(coverage));
            }
            // In a large, busy cluster, surveys take about a tenth of a core.
            let pause = (start.elapsed() * 9).clamp(PAUSE, RETRY / 3);
            let _ = tokio::time::timeout(RETRY / 3, changes.changed()).await;
            tokio::time::sleep(pause).await;
        }
    }

    pub async fn check(mut self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (kind, ..) in MONITORS {
            if self.follows(kind, self.jobs.settings.has_annotations(self.jobs.settings.side)) {
                findings.push(self.jobs.may_watch(kind).await.optional());
            }
        }
        self.refresh(&BTreeSet::new(), &BTreeSet::new()).await;
        self.jobs.settled(|| self.known.values().flat_map(Known::statuses).collect()).await;
        if self.known.keys().any(|(kind, ..)| *kind == Kind::Probe) {
            let ingresses =
                Permission { verbs: &["list", "watch"], group: "networking.k8s.io", resource: "ingresses" };
            findings.push(self.jobs.cluster.check(ingresses).await.optional());
        }
        for ((kind, namespace, name), known) in
            self.known.iter().filter(|((kind, ..), _)| self.reports(*kind))
        {
            findings.push(verdicts::finding(&format!("{kind:?}"), namespace, name, &known.verdict()));
        }
        findings
    }

    fn follows(&self, kind: Kind, has_annotated: bool) -> bool {
        let settings = &self.jobs.settings;
        let is_enabled = MONITORS.iter().any(|(of, _, switch)| *of == kind && settings.config.flag(switch));
        let overrides = kind != Kind::Probe && has_annotated && !settings.is_alone;
        is_enabled && (settings.scrapes(kind) || kind == Kind::PodMonitor || overrides)
    }

    /// The cluster agent also reports PodMonitors, since one may have no pod on any node.
    fn reports(&self, kind: Kind) -> bool {
        self.jobs.settings.scrapes(kind) || self.jobs.settings.node.is_none()
    }

    /// The namespaces of the pods that monitors with an unusable endpoint may select.
    fn unserved(&self, pods: Option<&Store>) -> BTreeSet<String> {
        let broken = self.known.values().filter(|known| !known.unserved.is_empty());
        let discoveries = Vec::from_iter(broken.flat_map(Known::discoveries));
        let Some(pods) = pods.filter(|_| !discoveries.is_empty()).map(|pods| pods.value()) else {
            return BTreeSet::new();
        };
        let selected = pods.iter().filter(|(_, pod)| {
            discoveries.iter().any(|sd| sd.role != Kind::Pod || sd.filter.matches(&pod.labels))
        });
        selected.map(|((namespace, _), _)| namespace.clone()).collect()
    }

    /// Translates the monitors that are new, changed or due. The other side's monitors matter in the namespaces `annotated`, and its
    /// annotations in `borrowed`.
    async fn refresh(&mut self, annotated: &BTreeSet<String>, borrowed: &BTreeSet<String>) {
        let ClusterJobs { agent, settings, .. } = self.jobs;
        let kinds = MONITORS
            .map(|(kind, ..)| kind)
            .into_iter()
            .filter(|kind| self.follows(*kind, !annotated.is_empty()));
        self.stores = kinds.map(|kind| (kind, agent.discoverer().watch(Watch::all(kind)))).collect();
        self.jobs.settled(|| self.stores.values().map(|store| store.status()).collect()).await;
        let is_limited = |kind| settings.side == Side::Node && !settings.scrapes(kind);
        let mut reached = BTreeMap::new();
        for (&kind, store) in self.stores.iter().filter(|(kind, _)| is_limited(**kind)) {
            for ((namespace, name), object) in store.value().iter() {
                let namespaces = reach(
                    &Monitor { kind, namespace, name, spec: &object.detail },
                    annotated,
                    settings.prefers(namespace),
                );
                reached.extend(
                    (!namespaces.is_empty()).then(|| ((kind, namespace.clone(), name.clone()), namespaces)),
                );
            }
        }
        let namespaces = reached.values().flatten().chain(borrowed).collect();
        self.services = Services::find(self.jobs, namespaces).await;
        let mut before = std::mem::take(&mut self.known);
        let mut due = Vec::new();
        for (&kind, store) in &self.stores {
            for ((namespace, name), object) in store.value().iter() {
                let (id, spec) = ((kind, namespace.clone(), name.clone()), &object.detail);
                let places = match reached.get(&id) {
                    Some(namespaces) => self
                        .services
                        .places(namespaces, &filter(&spec["selector"], "service").unwrap_or_default()),
                    None if is_limited(kind) => continue,
                    None => Places::new(),
                };
                match before.remove(&id).filter(|known| known.input.1 == places) {
                    // Every node would pay for the compiled rules of every monitor.
                    _ if is_limited(kind) && kind == Kind::ServiceMonitor && places.is_empty() => {}
                    Some(same) if same.input.0 == *spec && same.due > Instant::now() => {
                        self.known.insert(id, same);
                    }
                    other => due.push((id, (spec.clone(), places), other)),
                }
            }
        }
        for (id, input, before) in due {
            let known = self.translate(&id, input, before).await;
            self.known.insert(id, known);
        }
    }

    async fn translate(
        &mut self,
        (kind, namespace, name): &Id,
        input: Input,
        before: Option<Known>,
    ) -> Known {
        let ClusterJobs { agent, cluster, settings } = self.jobs;
        let (is_own, assumed) = (settings.scrapes(*kind), Origin::Manifests(&[]));
        let (origin, precedence) = if is_own {
            (Origin::Cluster(&cluster.client), Precedence::Monitor)
        } else {
            (assumed, Precedence::Elsewhere)
        };
        let (earlier, earlier_unserved) =
            before.map(|known| (known.translation.jobs, known.unserved)).unwrap_or_default();
        let monitor = Monitor { kind: *kind, namespace, name, spec: &input.0 };
        let build = |spec| self.build(&monitor, spec, precedence, &input.1);
        let translation = monitor.translate(settings, origin, earlier, build).await;
        let (is_used, mut unserved) = (translation.verdict.status == Usage::Used, Built::new());
        if is_own && !is_used {
            let build = |spec| self.build(&monitor, spec, Precedence::Unserved, &input.1);
            unserved = monitor.translate(settings, assumed, earlier_unserved, build).await.jobs;
            unserved.retain(|index, _| !translation.jobs.contains_key(index));
        }
        let discoveries = translation.jobs.values().filter(|_| is_own).flat_map(|(_, job)| &job.discoveries);
        let providers = discoveries.flat_map(|discovery| agent.discoverer().start(discovery)).collect();
        let due = Instant::now() + if is_used { REREAD } else { RETRY };
        Known { input, translation, unserved, providers, due }
    }

    fn build(
        &mut self,
        monitor: &Monitor<'_>,
        mut spec: JobSpec,
        precedence: Precedence,
        places: &Places,
    ) -> Result<Arc<Job>, String> {
        spec.overlap.precedence = precedence;
        let is_preferred = self.jobs.settings.prefers(monitor.namespace);
        for discovery in &mut spec.discoveries {
            if let Discovery::Kubernetes(sd) = discovery {
                sd.lists_kubelets = is_preferred && sd.connection == Connection::Own;
            }
        }
        if precedence == Precedence::Monitor {
            let is_remote = |found: &Discovery| matches!(found, Discovery::Kubernetes(sd) if sd.connection != Connection::Own);
            let is_local = monitor.kind != Kind::Probe && !spec.discoveries.iter().any(is_remote);
            let narrow = self.exporters.narrow();
            let narrow = if is_preferred { self.delegation.narrow(narrow) } else { narrow };
            spec.overlap.narrow = is_local.then_some(narrow);
        } else if self.jobs.settings.is_alone {
            return Err("only node agents scrape pods; run them, or set agent.node_name".to_owned());
        } else {
            // It only finds and tries targets, and its certificates are not known here.
            let insecure_skip_verify = is_preferred && spec.config.tls.insecure_skip_verify;
            spec.config.tls = TlsConfig { insecure_skip_verify, ..TlsConfig::default() };
            (spec.server_name, spec.options) = Default::default();
            let finds_node = is_preferred && precedence == Precedence::Elsewhere;
            spec.config.static_configs.retain(|_| finds_node);
            let is_useful = |sd: &KubernetesSd| {
                joins_pods(sd) || (finds_node && sd.role == Kind::Node && sd.connection == Connection::Own)
            };
            spec.discoveries.retain(|found| matches!(found, Discovery::Kubernetes(sd) if is_useful(sd)));
            spec.config.job_name += UNSCRAPED;
            confine(self.jobs, &mut spec, places);
        }
        let fetcher = Fetcher::sharing(&spec, &mut self.shared_client).map_err(|e| e.to_string())?;
        Ok(Job::new(spec, fetcher, Arc::default()))
    }

    /// Replaces this side's verdicts. A node agent omits the good monitors that have no pod here, or each would cost a series per node.
    fn report(&self, pods: Option<&Store>) {
        let is_one_of_many = self.jobs.settings.config.text("agent.mode") == "node";
        let has_pod = |sd: &KubernetesSd| {
            pods.is_some_and(|pods| pods.value().values().any(|pod| sd.filter.matches(&pod.labels)))
        };
        for &kind in self.stores.keys().filter(|kind| self.reports(**kind)) {
            let all = self.known.iter().filter(|((of, ..), _)| *of == kind);
            let verdicts = all.filter_map(|((_, namespace, name), known)| {
                let verdict = known.verdict();
                let is_shown =
                    !is_one_of_many || verdict.status != Usage::Used || known.discoveries().any(has_pod);
                is_shown.then(|| ((namespace.clone(), name.clone()), verdict))
            });
            self.jobs.agent.metrics().verdicts.set(&format!("{kind:?}"), verdicts);
        }
    }
}

impl Drop for Monitors<'_> {
    fn drop(&mut self) {
        self.known.clear();
        self.report(None);
    }
}
