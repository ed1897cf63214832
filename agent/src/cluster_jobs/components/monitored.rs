//! Relates the targets of monitors to the sites of components.

use std::collections::BTreeMap;

use super::{
    paths,
    site::{Access, Site},
};
use crate::{
    cluster_jobs::{
        ClusterJobs, Side,
        coverage::Claim,
        delegation::{has_discovered_address, is_of_kubelet_service},
        trials::Trials,
        unusable::LeadersList,
    },
    scrape::{JobConfig, StaticGroup, format_duration},
};
use sextant_client_config::TlsConfig;

/// A site, and the address at which it is scraped unless a monitor has it.
pub(super) type Reached = (Site, Option<String>);

/// A job that scrapes a monitor's targets with the agent's credentials.
pub(super) struct StandIn<'a> {
    pub config: JobConfig,
    pub access: Access,
    pub claim: &'a Claim,
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']))
}

/// Whether this agent scrapes the claim's target at this site.
fn stands_in(site: &Site, claim: &Claim) -> bool {
    claim.delegated == Some(site.job)
        && match site.job {
            // Outside the cluster, the kubeconfig's server is the only one that is known to be reachable.
            "apiserver" if site.is_from_kubeconfig => true,
            // Anyone can create a Service that names another port of the node.
            "apiserver" | "kubelet" => claim.target.address() == site.instance,
            _ => claim.target.host() == host(&site.instance),
        }
}

/// Whether a monitor collects a path of a site that answers at `address`.
pub(super) fn is_covered(claims: &[Claim], site: &Site, address: &str, path: &str) -> bool {
    // What it adds to cAdvisor's series is too little for a target that the monitor has left out.
    let paths = [path, if path == "/metrics/resource" { "/metrics/cadvisor" } else { path }];
    claims.iter().any(|claim| {
        let (target, own_path) = (&claim.target, claim.target.url.path());
        if claim.delegated.is_some() {
            stands_in(site, claim) && paths.contains(&own_path)
        } else if site.job == "kubelet" {
            // The read-only port, or the API server's proxy.
            let is_plain = is_of_kubelet_service(target) && has_discovered_address(target);
            let proxied = own_path.split_once("/proxy").map(|(_, path)| path);
            let own_path = proxied.or(is_plain.then_some(own_path));
            target.node() == Some(&site.node) && own_path.is_some_and(|own| paths.contains(&own))
        } else {
            // A component that answers only on the loopback address is out of the monitor's reach, unless it has a second port for TLS.
            let is_second = target.url.scheme() == "https" && site.addresses.contains(&target.address());
            site.access == Access::Plain && own_path == path && (target.address() == address || is_second)
        }
    })
}

/// Tells which claims work.
#[derive(Default)]
pub(super) struct Proofs {
    trials: Trials,
    unusable: LeadersList,
}

impl Proofs {
    /// The claims that are delegated, and those that cover a site and have answered.
    pub async fn working(&mut self, jobs: &ClusterJobs, claims: Vec<Claim>, sites: &[Reached]) -> Vec<Claim> {
        let (mut working, mut tried) = (Vec::new(), Vec::new());
        for claim in claims {
            let covers = |(site, address): &Reached| {
                let is_covered =
                    |address, path| is_covered(std::slice::from_ref(&claim), site, address, path);
                address
                    .as_ref()
                    .is_some_and(|address| paths(site).iter().any(|(path, _)| is_covered(address, path)))
            };
            // A node agent's token may allow less than that of the agent that scrapes.
            let has_other_token =
                jobs.settings.side == Side::Node && claim.job.config.authorization.is_some();
            if claim.delegated.is_some() {
                working.push(claim);
            } else if !sites.iter().any(covers) {
                continue;
            } else if !claim.is_untried && !has_other_token {
                tried.push(claim);
            } else if !self.unusable.has(jobs, &claim.job, claim.target.url.as_str()).await {
                working.push(claim);
            }
        }
        let answered =
            self.trials.answered(&Vec::from_iter(tried.iter().map(|claim| claim.candidate(None)))).await;
        working.extend(tried.into_iter().zip(answered).filter_map(|(claim, has)| has.then_some(claim)));
        working
    }
}

pub(super) fn stand_ins<'a>(claims: &'a [Claim], sites: &'a [Reached], side: &str) -> Vec<StandIn<'a>> {
    let mut jobs = BTreeMap::new();
    for claim in claims.iter().filter(|claim| claim.delegated.is_some()) {
        let Some((site, reached)) = sites.iter().find(|(site, _)| stands_in(site, claim)) else { continue };
        let Claim { job, target, .. } = claim;
        let is_insecure = job.config.tls.insecure_skip_verify && site.access == Access::Verified;
        let access = if is_insecure { Access::Unverified } else { site.access };
        let name = format!("{side}/{}/{}", site.job, job.config.job_name.trim_end_matches("/unscraped"));
        let stand_in = jobs.entry((name.clone(), access)).or_insert_with(|| {
            let config = JobConfig {
                job_name: name,
                authorization: None,
                tls: TlsConfig { insecure_skip_verify: is_insecure, ..TlsConfig::default() },
                static_configs: Vec::new(),
                relabel_configs: Vec::new(),
                ..JobConfig::clone(&job.config)
            };
            StandIn { config, access, claim }
        });
        // One server must not appear as several.
        if site.is_from_kubeconfig && !stand_in.config.static_configs.is_empty() {
            continue;
        }
        let is_elsewhere = |address: &String| site.is_from_kubeconfig || host(address) != target.host();
        let address = reached.clone().filter(is_elsewhere).unwrap_or_else(|| target.address());
        let mut labels =
            Vec::from_iter(target.labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        labels.extend([
            ("__metrics_path__".to_owned(), target.url.path().to_owned()),
            ("__scrape_interval__".to_owned(), format_duration(target.interval)),
            ("__scrape_timeout__".to_owned(), format_duration(target.timeout)),
        ]);
        stand_in.config.static_configs.push(StaticGroup { targets: vec![address], labels });
    }
    jobs.into_values().collect()
}
