//! The endpoints of a file in Prometheus' format. `metrics_path` is the directory of the profiles.

use std::{collections::HashMap, sync::Arc, time::Duration};

use sextant_agent_source::Context;

use super::{
    endpoint::{Endpoint, KINDS, for_profiles},
    scraper::Scraper,
};
use crate::{
    AgentError,
    discovery::Discoverer,
    scrape::{Job, JobTargets, Plan, ScrapeFile, Target},
};

const POLL: Duration = Duration::from_secs(1);
/// A target label that lists the kinds to scrape, separated by commas.
const KINDS_LABEL: &str = "__profiles__";
const DEFAULT_KINDS: &str = "cpu,memory,goroutine";

/// Fails if the file is invalid.
pub(super) fn check(path: &str) -> Result<(), AgentError> {
    ScrapeFile::new(path.into()).read_now().and_then(jobs_of).map(drop)
}

fn jobs_of(mut plan: Plan) -> Result<Vec<Arc<Job>>, AgentError> {
    for job in &mut plan.jobs {
        job.config = for_profiles(job.config.clone());
        if job.config.metrics_path == "/metrics" {
            job.config.metrics_path = "/debug/pprof".to_owned();
        }
        let labels = job.config.static_configs.iter().flat_map(|group| &group.labels);
        let mut named = labels.filter(|(name, _)| name == KINDS_LABEL).flat_map(|(_, list)| list.split(','));
        if let Some(name) = named.find(|name| KINDS.iter().all(|kind| kind.name != name.trim())) {
            let reason = format!("{KINDS_LABEL}: {name:?} is not cpu, memory, goroutine, block or mutex");
            return Err(AgentError::Client { job: job.config.job_name.clone(), reason });
        }
    }
    let jobs = Job::all(plan)?;
    jobs.iter().try_for_each(|job| job.check_limit()).map(|()| jobs)
}

/// Never returns.
pub(super) async fn run(context: &Context, path: &str, mut scraper: Scraper) {
    let discoverer = Discoverer::new(context.cluster.clone(), &Arc::default());
    let (mut file, mut jobs) = (ScrapeFile::new(path.into()), HashMap::<String, JobTargets>::new());
    loop {
        let mut is_changed = false;
        match file.look().await.map(|plan| plan.and_then(jobs_of)) {
            Some(Ok(loaded)) => {
                let follow = |job: Arc<Job>| {
                    let name = job.config.job_name.clone();
                    let before = jobs.remove(&name);
                    (name, JobTargets::new(job, before, &discoverer))
                };
                (jobs, is_changed) = (loaded.into_iter().map(follow).collect(), true);
            }
            Some(Err(error)) => {
                tracing::warn!(%error, "cannot reload the profile targets; keeping the previous ones")
            }
            None => {}
        }
        for job in jobs.values_mut() {
            is_changed |= job.refresh();
        }
        if is_changed {
            let mut all = Vec::new();
            for found in jobs.values().filter_map(|job| job.found.as_ref()) {
                match found.job.excess(found.active.len()) {
                    Some(reason) => {
                        tracing::warn!(job = found.job.config.job_name, reason, "cannot scrape profiles")
                    }
                    None => all.extend(found.active.values().flat_map(|t| endpoints(context, &found.job, t))),
                }
            }
            scraper.set(all);
        }
        tokio::time::sleep(POLL).await;
    }
}

fn endpoints(context: &Context, job: &Job, target: &Target) -> Vec<Endpoint> {
    let mut labels = target.labels.to_builder();
    let defaults =
        [("cluster", &*context.cluster_name), ("service_name", target.labels.get("job").unwrap_or(""))];
    for (name, value) in job.external.iter().map(|(name, value)| (&**name, &**value)).chain(defaults) {
        if labels.get(name).is_none() {
            labels.set(name, value);
        }
    }
    let wanted = target.discovered.get(KINDS_LABEL).unwrap_or(DEFAULT_KINDS);
    let kinds = KINDS.into_iter().filter(|kind| wanted.split(',').any(|name| name.trim() == kind.name));
    let endpoints = kinds.map(|kind| {
        let mut url = target.url.clone();
        url.set_path(&format!("{}/{}", target.url.path().trim_end_matches('/'), kind.file));
        let target = Target { url, labels: labels.build(), ..target.clone() };
        Endpoint::new(kind, target, job.fetcher.clone(), job.generation)
    });
    endpoints.collect()
}
