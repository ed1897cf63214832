//! Tells node agents which monitors lack their Secrets, and which targets fail with credentials. Only the cluster agent can read those (ADR 63).
//!
//! The leader lists both in its Lease. A node agent reads the list only while it would leave its host or a component to a monitor with credentials.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, ResourceExt};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use xxhash_rust::xxh3::xxh3_64;

use super::ClusterJobs;
use crate::{lease, scrape::Job};

/// Ends the name of a job that only finds targets.
pub(super) const UNSCRAPED: &str = "/unscraped";
const ANNOTATION: &str = "sextant/unusable-jobs";
/// Keeps the Lease small, since each renewal writes it.
const ENTRIES_MAX: usize = 1_000;
/// The pause between two reads, in Lease durations. Every node pays for it.
const REREAD_DURATIONS: u32 = 4;
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// An empty URL stands for all targets.
fn id((job, url): (&Job, &str)) -> String {
    let name = job.config.job_name.trim_end_matches(UNSCRAPED);
    format!("{:016x}", xxh3_64(format!("{name}{UNSCRAPED}{url}").as_bytes()))
}

/// A cluster agent's list, once it has read the monitors.
#[derive(Clone, Default)]
pub(crate) struct UnusableJobs(Arc<Mutex<Option<String>>>);

impl UnusableJobs {
    pub(super) fn set<'a>(&self, targets: impl Iterator<Item = (&'a Job, &'a str)>) {
        *self.0.lock() = Some(Vec::from_iter(targets.take(ENTRIES_MAX).map(id)).join(","));
    }

    pub fn write_to(&self, lease: &mut Lease) {
        match self.0.lock().clone() {
            Some(list) if list.is_empty() => _ = lease.annotations_mut().remove(ANNOTATION),
            Some(list) => _ = lease.annotations_mut().insert(ANNOTATION.to_owned(), list),
            None => {}
        }
    }
}

/// A node agent's copy of the leader's list. It stays as it is while the Lease cannot be read.
#[derive(Default)]
pub(super) struct LeadersList {
    list: String,
    due: Option<Instant>,
    has_warned: bool,
}

impl LeadersList {
    pub async fn has(
        &mut self,
        ClusterJobs { cluster, settings, .. }: &ClusterJobs,
        job: &Job,
        url: &str,
    ) -> bool {
        if self.due.is_none_or(|due| due <= Instant::now())
            && let Some((namespace, name)) = lease::name(&settings.config, cluster)
        {
            self.due =
                Some(Instant::now() + settings.config.duration("agent.lease_duration") * REREAD_DURATIONS);
            let api = Api::<Lease>::namespaced(cluster.client.clone(), namespace);
            match timeout(READ_TIMEOUT, api.get_opt(name)).await {
                Ok(Ok(lease)) => {
                    self.list = lease
                        .and_then(|lease| lease.metadata.annotations?.remove(ANNOTATION))
                        .unwrap_or_default();
                }
                Ok(Err(error)) if !std::mem::replace(&mut self.has_warned, true) => {
                    let error = lease::explain(&error);
                    tracing::warn!(
                        error,
                        "cannot read in the Lease {namespace}/{name} whether a monitor is usable"
                    );
                }
                _ => {}
            }
        }
        ["", url].into_iter().any(|url| self.list.contains(&id((job, url))))
    }
}
