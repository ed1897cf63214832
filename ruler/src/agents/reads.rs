//! The samples that a round reads: heartbeats, the targets of agents that have fallen silent, and what Kubernetes says of their nodes.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use sextant_model::{ErrorClass, Labels, METRIC_NAME, MatchOp, Matcher, SeriesSet, is_stale_nan};
use sextant_proto::{QueryFailure, SelectLimits};

use super::{
    details::DetailsRequest,
    missing::Objects,
    record::Target,
    roster::{Agent, AgentId},
    round::Round,
    verdict::{EXPECTED_FOR, SILENT_SINCE},
};

pub(super) const HEARTBEAT: &str = "sextant_agent_leader";
const OWN_TARGETS: &str = "sextant_agent_target_interval_seconds";
const SCRAPE_DURATION: &str = "scrape_duration_seconds";
pub(super) const LOOKBACK: i64 = 300_000;
/// A heartbeat from a clock that is further ahead counts once its time has come, so it cannot hide the ones that follow it.
const AHEAD_MAX: i64 = 60_000;
/// Above this, all series are read instead of those with the names.
const NAMES_MAX: usize = 1_000;

/// Whether a node is ready now, and whether it has been at all for as long as `NodeNotReady` waits.
#[derive(Clone, Copy)]
pub(super) struct Node {
    pub is_ready: bool,
    pub was_unready: bool,
}

pub(super) fn label<'a>(labels: &'a Labels, name: &str) -> &'a str {
    labels.get(name).unwrap_or("")
}

pub(super) fn agent_of(labels: &Labels) -> AgentId {
    let [cluster, instance, mode] =
        ["cluster", "instance", "mode"].map(|name| label(labels, name).to_owned());
    AgentId { cluster, instance, mode }
}

/// What agents write about themselves. A scrape of an agent gives the same metrics without a mode.
fn own_series() -> Result<Vec<Matcher>> {
    Ok(vec![Matcher::equal("job", "sextant-agent"), Matcher::new("mode", MatchOp::NotEqual, "")?])
}

pub(super) fn one_of<'a>(name: &str, values: impl Iterator<Item = &'a str>) -> Result<Matcher> {
    let values = Vec::from_iter(BTreeSet::from_iter(values).into_iter().map(regex::escape));
    let pattern = if values.len() > NAMES_MAX { ".*".to_owned() } else { values.join("|") };
    Ok(Matcher::new(name, MatchOp::Regex, pattern)?)
}

/// The series whose last sample is no staleness marker, each with its samples.
fn current(set: &SeriesSet) -> impl Iterator<Item = (&Labels, &[i64], &[f64])> {
    let all = set.labels.iter().enumerate().map(|(i, labels)| (labels, set.floats(i).0, set.floats(i).1));
    all.filter(|(.., values)| values.last().is_some_and(|value| !is_stale_nan(*value)))
}

pub(super) fn exporter(labels: &Labels) -> [&str; 2] {
    ["job", "instance"].map(|name| label(labels, name))
}

/// The current series of objects, without those that their exporter's last two scrapes lack. An object that is deleted while its
/// exporter changes agents, as in a drain, gets no marker.
pub(super) fn existing(set: &SeriesSet) -> impl Iterator<Item = (&Labels, &[i64], &[f64])> {
    let mut previous_scrapes = HashMap::new();
    for (labels, times, _) in current(set) {
        let previous = previous_scrapes.entry(exporter(labels)).or_insert(None);
        *previous = times.iter().nth_back(1).max(*previous);
    }
    current(set).filter(move |(labels, times, _)| times.last() >= previous_scrapes[&exporter(labels)])
}

impl Round<'_> {
    async fn try_select(
        &self,
        metric: &str,
        mut matchers: Vec<Matcher>,
        start: i64,
    ) -> Result<SeriesSet, QueryFailure> {
        matchers.push(Matcher::equal(METRIC_NAME, metric));
        self.queries
            .select(self.tenant, matchers, start..=self.now + AHEAD_MAX, SelectLimits::default())
            .await
    }

    /// Finds nothing beyond the tenant's limits, since a silent agent must be noticed even without the details.
    pub(super) async fn select(&self, metric: &str, matchers: Vec<Matcher>, start: i64) -> Result<SeriesSet> {
        match self.try_select(metric, matchers, start).await {
            Err(error) if error.class == ErrorClass::Unprocessable => Ok(SeriesSet::new()),
            found => found.map_err(|error| anyhow!("cannot read {metric}: {}", error.message)),
        }
    }

    /// The heartbeats of all agents since a time.
    pub(super) async fn heartbeats(&self, start: i64) -> Result<SeriesSet> {
        let found = self.try_select(HEARTBEAT, own_series()?, start).await;
        found.map_err(|error| anyhow!("cannot read the heartbeats: {}", error.message))
    }

    /// The same for a longer time, of all agents or at least of these.
    pub(super) async fn earlier_heartbeats(
        &self,
        only: Option<&[&AgentId]>,
        start: i64,
    ) -> Result<SeriesSet> {
        let mut matchers = own_series()?;
        if let Some(agents) = only {
            matchers.push(one_of("cluster", agents.iter().map(|id| &*id.cluster))?);
            matchers.push(one_of("instance", agents.iter().map(|id| &*id.instance))?);
        }
        self.select(HEARTBEAT, matchers, start.max(self.now - EXPECTED_FOR)).await
    }

    /// The series that an earlier holder of the lease has left without a marker.
    pub(super) async fn published(&self) -> Result<BTreeSet<Labels>> {
        let found = self.select(SILENT_SINCE, Vec::new(), self.now - LOOKBACK).await?;
        Ok(current(&found).map(|(labels, ..)| labels.clone()).collect())
    }

    /// A cluster's nodes by name. There are none if its objects are unknown. A silent one whose exporter is lost is not ready.
    pub(super) async fn nodes(&self, request: &DetailsRequest<'_>) -> Result<BTreeMap<String, Node>> {
        let cluster = request.cluster;
        let matchers = [("cluster", cluster), ("condition", "Ready"), ("status", "true")];
        let matchers = matchers.map(|(name, value)| Matcher::equal(name, value)).to_vec();
        let objects =
            Objects { metric: "kube_node_status_condition", matchers, identity: ["cluster", "node"] };
        let found = self.select(objects.metric, objects.matchers.clone(), self.now - LOOKBACK).await?;
        let node = |(labels, times, values): (&Labels, &[i64], &[f64])| {
            let was_unready = !values.contains(&1.0) && self.now - times[0] > LOOKBACK * 3 / 4;
            (label(labels, "node").to_owned(), Node { is_ready: values.last() == Some(&1.0), was_unready })
        };
        let mut nodes = BTreeMap::from_iter(existing(&found).map(node));
        let silent = request.nodes.iter().map(|node| [cluster, *node]).collect();
        for labels in self.unreported(request, &objects, &found, silent).await? {
            nodes.insert(label(&labels, "node").to_owned(), Node { is_ready: false, was_unready: false });
        }
        Ok(nodes)
    }

    /// For each silent node, the namespaces and names of its pods, including those whose exporter is lost.
    pub(super) async fn pods(
        &self,
        request: &DetailsRequest<'_>,
    ) -> Result<HashMap<String, BTreeSet<[String; 2]>>> {
        let DetailsRequest { cluster, nodes, .. } = request;
        let matchers = vec![Matcher::equal("cluster", *cluster), one_of("node", nodes.iter().copied())?];
        let objects = Objects { metric: "kube_pod_info", matchers, identity: ["namespace", "pod"] };
        let found = self.select(objects.metric, objects.matchers.clone(), self.now - LOOKBACK).await?;
        let mut pods = HashMap::<_, BTreeSet<_>>::new();
        for (labels, ..) in existing(&found) {
            let pod = objects.key(labels).map(str::to_owned);
            pods.entry(label(labels, "node").to_owned()).or_default().insert(pod);
        }
        // The targets of a new silence are not known yet, so all recent pods are checked too.
        let mut wanted = BTreeSet::from_iter(found.labels.iter().map(|labels| objects.key(labels)));
        wanted.extend(request.pods.iter().map(|pod| pod.each_ref().map(String::as_str)));
        for labels in self.unreported(request, &objects, &found, wanted).await? {
            if let Some(of_node) = pods.get_mut(label(&labels, "node")) {
                of_node.insert(objects.key(&labels).map(str::to_owned));
            }
        }
        Ok(pods)
    }

    /// Whether any of a cluster's targets has been up since a time, as when a Prometheus sends them.
    pub(super) async fn has_senders(&self, cluster: &str, since: i64) -> Result<bool> {
        let start = since.max(self.now - LOOKBACK);
        match self.try_select("up", vec![Matcher::equal("cluster", cluster)], start).await {
            Ok(found) => Ok(found.v.contains(&1.0)),
            // More than the tenant's limits allow is not nothing.
            Err(error) if error.class == ErrorClass::Unprocessable => Ok(true),
            Err(error) => Err(anyhow!("cannot read up: {}", error.message)),
        }
    }

    /// For each of a cluster's agents, the targets that have fallen silent with it.
    pub(super) async fn targets(
        &self,
        cluster: &str,
        agents: &[(&AgentId, &Agent)],
    ) -> Result<Vec<Vec<Target>>> {
        let since = agents.iter().map(|(_, agent)| agent.last.time).min().unwrap_or(self.now);
        let of_cluster = Matcher::equal("cluster", cluster);
        let named = vec![of_cluster.clone(), one_of("instance", agents.iter().map(|(id, _)| &*id.instance))?];
        let listed = self.select(OWN_TARGETS, named, since - LOOKBACK).await?;
        let positions =
            BTreeMap::from_iter(agents.iter().enumerate().map(|(position, (id, _))| (*id, position)));
        let mut owners = HashMap::<_, Vec<_>>::new();
        for (i, labels) in listed.labels.iter().enumerate() {
            let Some(&position) = positions.get(&agent_of(labels)) else { continue };
            let (agent, (times, values)) = (agents[position].1, listed.floats(i));
            // A heartbeat and the list of targets share their time.
            if let Some(at) = times.iter().position(|time| *time == agent.last.time)
                && values[at].is_finite()
            {
                let target = [label(labels, "scrape_job"), label(labels, "scrape_instance")];
                owners.entry(target).or_default().push((position, (values[at] * 1000.0) as i64));
            }
        }

        let scraped = self.select(SCRAPE_DURATION, vec![of_cluster.clone()], since - LOOKBACK).await?.labels;
        let ups = self.select("up", vec![of_cluster], since - LOOKBACK).await?;
        let mut targets = vec![Vec::new(); agents.len()];
        for (i, labels) in ups.labels.iter().enumerate() {
            let (times, values) = ups.floats(i);
            for &(position, interval) in owners.get(&exporter(labels)).into_iter().flatten() {
                let (id, agent) = agents[position];
                let ended = agent.stopped.unwrap_or(agent.last.time + agent.interval());
                let mut at = times.len() - 1;
                let has_moved = times[at] > ended + agent.interval() / 2 || is_stale_nan(values[at]);
                if has_moved {
                    // A replica that takes a target over does not know its series, so it cannot end those that vanished meanwhile.
                    let own = &values[..times.partition_point(|time| *time <= ended)];
                    let Some(scraped) = own.iter().rposition(|up| *up == 1.0).filter(|_| id.is_replica())
                    else {
                        continue;
                    };
                    at = scraped;
                }
                let last = times[at];
                // One that ended earlier was not its target.
                if last >= agent.last.time - 2 * interval {
                    let up = Bytes::copy_from_slice(labels.as_bytes());
                    let until = (has_moved || agent.stopped.is_some()).then_some(last);
                    let duration = labels.to_builder().set(METRIC_NAME, SCRAPE_DURATION).build();
                    let is_scraped = scraped.binary_search(&duration).is_ok();
                    targets[position].push(Target { up, last, interval, until, is_scraped, has_moved });
                    break;
                }
            }
        }
        Ok(targets)
    }
}
