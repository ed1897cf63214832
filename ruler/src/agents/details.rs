//! Reads what else is known of the clusters with silent agents.
//!
//! No page depends on these reads. They may be many, or need a bucket that is down, so a later round repeats what this one lacks.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    future::ready,
    time::Duration,
};

use anyhow::Result;
use futures::{StreamExt, stream};
use tokio::time::{Instant, timeout_at};

use super::{
    reads::Node,
    record::Target,
    roster::{Agent, AgentId},
    round::Round,
};

/// Clusters that are read at a time.
const CLUSTERS_MAX: usize = 4;
/// After this, a round begins no further cluster.
const START_WAIT: Duration = Duration::from_secs(3);

/// What a round needs to know of one cluster.
pub(super) struct DetailsRequest<'a> {
    pub cluster: &'a str,
    /// The Kubernetes nodes whose agents are silent.
    pub nodes: Vec<&'a str>,
    /// When the first of those agents fell silent.
    pub silent_since: i64,
    /// The namespaces and names of the pods whose targets are down with them.
    pub pods: Vec<[String; 2]>,
    /// The silent agents whose targets are not recorded yet.
    pub agents: Vec<(&'a AgentId, &'a Agent)>,
    /// The time from which samples must have another sender, if that matters.
    pub senders_since: Option<i64>,
}

/// `None` is unknown.
#[derive(Default)]
pub(super) struct Details {
    pub nodes: Option<BTreeMap<String, Node>>,
    /// By node.
    pub pods: Option<HashMap<String, BTreeSet<[String; 2]>>>,
    pub targets: BTreeMap<AgentId, Vec<Target>>,
    pub has_senders: Option<bool>,
}

impl Round<'_> {
    /// The result of a read that the round can do without.
    pub(super) async fn optional<T>(
        &self,
        deadline: Instant,
        read: Option<impl Future<Output = Result<T>>>,
    ) -> Option<T> {
        let result = timeout_at(deadline, read?).await.map_err(Into::into).flatten();
        result
            .inspect_err(
                |error| tracing::debug!(tenant = %self.tenant.id(), %error, "a read about agents failed"),
            )
            .ok()
    }

    /// Answers as many of the first requests as time allows, by cluster.
    pub(super) async fn details(
        &self,
        requests: &[DetailsRequest<'_>],
        deadline: Instant,
    ) -> BTreeMap<String, Details> {
        let last_start = Instant::now() + START_WAIT;
        let started = stream::iter(0..requests.len()).take_while(|_| ready(Instant::now() < last_start));
        started.map(|i| self.answer(&requests[i], deadline)).buffer_unordered(CLUSTERS_MAX).collect().await
    }

    async fn answer(&self, request: &DetailsRequest<'_>, deadline: Instant) -> (String, Details) {
        let DetailsRequest { cluster, nodes, agents, senders_since, .. } = request;
        let (nodes, pods, targets, has_senders) = tokio::join!(
            self.optional(deadline, (!nodes.is_empty()).then(|| self.nodes(request))),
            self.optional(deadline, (!nodes.is_empty()).then(|| self.pods(request))),
            self.optional(deadline, (!agents.is_empty()).then(|| self.targets(cluster, agents))),
            self.optional(deadline, senders_since.map(|since| self.has_senders(cluster, since))),
        );
        let targets = agents.iter().map(|(id, _)| (*id).clone()).zip(targets.unwrap_or_default()).collect();
        ((*cluster).to_owned(), Details { nodes, pods, targets, has_senders })
    }
}
