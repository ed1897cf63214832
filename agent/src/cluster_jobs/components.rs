//! Scrapes Kubernetes' own processes, under the labels that kube-prometheus's dashboards select.
//!
//! A component may be a static pod, a plain process or absent, so it becomes a target only after it has answered. Credentials go
//! only to a verified server, to a kubelet if the operator or its monitor says so, or to where a static pod of this node or an endpoint
//! of `kube-system` listens.

mod monitored;
mod site;
mod trim;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::json;
use sextant_agent_source::Finding;
use tokio::{sync::Semaphore, time::Instant};

use self::{
    monitored::{Proofs, Reached, StandIn, is_covered, stand_ins},
    site::{Access, COMPONENTS, Site, Sites},
};
use super::{CHECK_TIMEOUT, ClusterJobs, PAUSE, coverage::Claim, rules::discard};
use crate::{
    scrape::{Direct, Discovered, Fetcher, Job, JobSpec, Target, format_duration},
    target_errors::{Denial, kubelet_hint},
};

/// How often an absent component is looked for.
const RETRY: Duration = Duration::from_secs(30);
/// How often a component that has answered is tried again.
const RECHECK: Duration = Duration::from_secs(600);
/// A silent component is down for this long, so that alerts fire. It then counts as removed.
const GONE_AFTER: Duration = Duration::from_secs(3600);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Sites that are tried at once.
const ATTEMPTS_MAX: usize = 64;

/// The kubelet's paths, each with the metrics to drop.
const KUBELET_PATHS: [(&str, &str); 4] = [
    ("/metrics", ""),
    // These are always zero.
    ("/metrics/cadvisor", "container_(tasks_state|cpu_load_average_10s|network_(tcp|udp)_usage_total)"),
    ("/metrics/probes", ""),
    // cAdvisor has these.
    ("/metrics/resource", "container_(cpu_usage_seconds_total|memory_working_set_bytes|start_time_seconds)"),
];

fn paths(site: &Site) -> &'static [(&'static str, &'static str)] {
    if site.job == "kubelet" { &KUBELET_PATHS } else { &[("/metrics", "")] }
}

/// Validates `agent.scrape.components`.
pub(crate) fn check_names(list: &str) -> Result<(), String> {
    let unknown = list.split(',').map(str::trim).find(|name| !name.is_empty() && !COMPONENTS.contains(name));
    unknown.map_or(Ok(()), |name| Err(format!("{name:?} is not one of {}", COMPONENTS.join(", "))))
}

/// What is known about a site.
struct Reach {
    /// The address that answered last, and when.
    answer: Option<(String, Instant)>,
    due: Instant,
    is_reported: bool,
}

pub(super) struct Components<'a> {
    jobs: &'a ClusterJobs,
    sites: Sites<'a>,
    /// Created when needed, since each may run a kubeconfig's credential plugin.
    clients: Mutex<HashMap<Access, Direct>>,
}

impl<'a> Components<'a> {
    pub fn new(jobs: &'a ClusterJobs) -> Self {
        Self { jobs, sites: Sites::new(jobs), clients: Mutex::default() }
    }

    fn client(&self, access: Access) -> Result<Direct, String> {
        let (cluster, mut clients) = (&self.jobs.cluster, self.clients.lock());
        if let Some(client) = clients.get(&access) {
            return Ok(client.clone());
        }
        let mut config = cluster.config.clone();
        config.accept_invalid_certs = access == Access::Unverified;
        config.tls_server_name = None;
        match access {
            Access::ApiServer if !cluster.is_inside => return Ok(Direct(cluster.client.clone())),
            Access::ApiServer => config.tls_server_name = Some("kubernetes.default.svc".to_owned()),
            Access::Plain => {
                config = kube::Config::new(http::Uri::default());
                config.root_cert = Some(Vec::new());
            }
            Access::Verified | Access::Unverified => {}
        }
        let client = Direct::new(&config)?;
        clients.insert(access, client.clone());
        Ok(client)
    }

    pub async fn run(self) -> Result<(), String> {
        let mut changes = self.jobs.agent.discoverer().changes();
        let mut known: BTreeMap<Site, Reach> = BTreeMap::new();
        let ClusterJobs { agent, settings, .. } = self.jobs;
        let (mut published, mut proofs) = (None, Proofs::default());
        agent.covered.known(settings.side).await;
        loop {
            let changed = agent.covered.changed();
            let now = Instant::now();
            let with_reach = |site: Site| {
                let reach =
                    known.remove(&site).unwrap_or(Reach { answer: None, due: now, is_reported: false });
                (site, reach)
            };
            known = self.sites.all().into_iter().map(with_reach).collect();
            let address = |(site, reach): (&Site, &Reach)| {
                let answered = reach.answer.as_ref().map(|(address, _)| address);
                let address = if site.is_certain { site.addresses.first() } else { answered };
                // Without agents, most nodes may be out of reach.
                (address.is_some() || !settings.is_alone).then(|| (site.clone(), address.cloned()))
            };
            let sites: Vec<_> = known.iter().filter_map(address).collect();
            let claims = agent.covered.claims((!settings.is_alone).then_some(settings.side));
            let claims = proofs.working(self.jobs, claims, &sites).await;
            let input = (sites, claims);
            if published.as_ref() != Some(&input) {
                self.jobs.publish("components", self.scrape_jobs(&input.0, &input.1)?);
                published = Some(input);
            }
            let due = known.iter_mut().filter(|(site, reach)| !site.is_certain && reach.due <= now);
            let attempts = due.take(ATTEMPTS_MAX).map(|(site, reach)| self.update(site, reach));
            if join_all(attempts).await.is_empty() {
                tokio::select! {
                    _ = tokio::time::timeout(RETRY / 3, changes.changed()) => {}
                    () = changed => {}
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn update(&self, site: &Site, reach: &mut Reach) {
        match self.attempt(site).await {
            Ok(address) => reach.answer = Some((address, Instant::now())),
            Err((error, denial)) => {
                // A kubelet that refuses the agent exists, but never becomes a target that could report it.
                match kubelet_hint(site.job, denial) {
                    Some(hint) if !std::mem::replace(&mut reach.is_reported, true) => {
                        tracing::warn!(site.instance, error, hint, "cannot scrape a kubelet");
                    }
                    _ => tracing::debug!(site.job, site.instance, error, "a component does not answer"),
                }
                reach.answer.take_if(|(_, at)| at.elapsed() > GONE_AFTER);
            }
        }
        reach.due = Instant::now() + if reach.answer.is_some() { RECHECK } else { RETRY };
    }

    /// The first address of a site that serves metrics, or what each attempt gave.
    async fn attempt(&self, site: &Site) -> Result<String, (String, Option<Denial>)> {
        let (mut errors, mut denial) = (Vec::new(), None);
        for address in &site.addresses {
            let job = self.scrape_job(site, ("/metrics", ""), &[(site, address)]).map_err(|e| (e, None))?;
            for labels in job.static_targets() {
                let discovered = Target::discover(&job.config, labels).map_err(|e| (e, None))?;
                let Discovered::Kept(mut target) = discovered else { continue };
                target.timeout = if site.is_certain { CHECK_TIMEOUT } else { ATTEMPT_TIMEOUT };
                match job.fetcher.fetch_or_explain(&target, &Arc::new(Semaphore::new(1))).await {
                    Ok(_) => return Ok(address.clone()),
                    Err(failure) => {
                        errors.push(format!("{address}: {}", failure.0));
                        denial = denial.or(failure.1);
                    }
                }
            }
        }
        Err((errors.join("; "), denial))
    }

    fn scrape_jobs(&self, sites: &[Reached], claims: &[Claim]) -> Result<Vec<Arc<Job>>, String> {
        let stand_ins = stand_ins(claims, sites, &self.side()).into_iter();
        let mut jobs: Vec<_> = stand_ins.map(|stand_in| self.stand_in(stand_in)).collect::<Result<_, _>>()?;
        let targets =
            Vec::from_iter(sites.iter().filter_map(|(site, address)| Some((site, address.as_ref()?))));
        for same in targets.chunk_by(|(a, _), (b, _)| (a.job, a.access) == (b.job, b.access)) {
            let Some((first, _)) = same.first() else { continue };
            for path in paths(first) {
                let mut free = same.to_vec();
                free.retain(|(site, address)| !is_covered(claims, site, address, path.0));
                if !free.is_empty() {
                    jobs.push(self.scrape_job(first, *path, &free)?);
                }
            }
        }
        Ok(jobs)
    }

    fn side(&self) -> String {
        format!("{:?}", self.jobs.settings.side).to_lowercase()
    }

    fn scheme(&self, access: Access) -> &str {
        match access {
            Access::Plain => "http",
            Access::ApiServer => self.jobs.cluster.config.cluster_url.scheme_str().unwrap_or("https"),
            Access::Verified | Access::Unverified => "https",
        }
    }

    /// It is never trimmed, because the monitor says what to keep.
    fn stand_in(&self, StandIn { mut config, access, claim }: StandIn<'_>) -> Result<Arc<Job>, String> {
        self.scheme(access).clone_into(&mut config.scheme);
        let fetcher = Fetcher::direct(&config, self.client(access)?).map_err(|e| e.to_string())?;
        let spec = JobSpec { exported_clusters: claim.job.exported_clusters, ..config.into() };
        Ok(Job::new(spec, fetcher, Arc::default()))
    }

    /// The job for one path of targets that are `like` a site.
    fn scrape_job(
        &self,
        like: &Site,
        (path, dropped): (&str, &str),
        targets: &[(&Site, &String)],
    ) -> Result<Arc<Job>, String> {
        let group = |(site, address): &(&Site, &String)| {
            let metrics_path = if site.job == "kubelet" { path } else { "" };
            let labels = json!({"job": site.job, "instance": site.instance, "node": site.node, "pod": site.pod,
                "metrics_path": metrics_path});
            json!({"targets": [address], "labels": labels})
        };
        let mut rules = Vec::from_iter((!dropped.is_empty()).then(|| discard(&["__name__"], dropped)));
        if self.jobs.agent.placement.trims {
            rules.extend(trim::rules(like.job, path));
        }
        let job = json!({
            "job_name": format!("{}/{}{}", self.side(), like.job, path.trim_start_matches("/metrics")),
            "scheme": self.scheme(like.access),
            "metrics_path": path,
            // A busy API server takes longer than the usual 10 s.
            "scrape_timeout": format_duration(self.jobs.settings.config.duration("agent.scrape.interval")),
            "honor_labels": true,
            // cAdvisor's samples have timestamps, and must end with their container.
            "track_timestamps_staleness": true,
            "static_configs": targets.iter().map(group).collect::<Vec<_>>(),
            "metric_relabel_configs": rules,
        });
        let mut spec = self.jobs.settings.spec(job, None)?;
        spec.trusted = crate::scrape::Trusted::All;
        let client = self.client(like.access)?;
        let fetcher = Fetcher::direct(&spec.config, client).map_err(|e| e.to_string())?;
        Ok(Job::new(spec, fetcher, Arc::default()))
    }

    pub async fn check(self) -> Vec<Finding> {
        let settled = self.jobs.agent.discoverer().settled(|| self.sites.statuses());
        let _ = tokio::time::timeout(CHECK_TIMEOUT, settled).await;
        let mut findings: Vec<_> = self.sites.statuses().iter().map(|status| status.finding()).collect();
        let sites = self.sites.all();
        let attempts = sites.iter().take(ATTEMPTS_MAX).map(async |site| {
            let result =
                self.attempt(site).await.map(drop).map_err(|(error, denial)| site.explain(error, denial));
            Finding {
                is_optional: !site.is_certain,
                ..Finding::new(format!("scrape {} at {}", site.job, site.instance), result)
            }
        });
        findings.extend(join_all(attempts).await);
        findings
    }
}
