//! Says what is unknown, and gives each silence the one alert that covers it. It does no I/O.

use std::collections::BTreeMap;

use sextant_model::{Labels, LabelsBuilder, METRIC_NAME};

use super::{
    record::{Cluster, Silence},
    roster::AgentId,
};

pub(super) const SILENT_SINCE: &str = "sextant_silent_since_seconds";
/// How long a silent agent is expected back, as `SextantClusterSilent` is about a cluster.
pub(super) const EXPECTED_FOR: i64 = 6 * 3_600_000;
/// Silences that begin this close together have one cause.
const AT_ONCE: i64 = 120_000;
/// A cluster agent that died with its node has a successor within this time. After that, it gets a page of its own.
const SUCCESSION: i64 = 900_000;
/// The alerts about a cluster that has left could go on for this long after its last heartbeat.
const LEFT_FOR: i64 = EXPECTED_FOR + 900_000;

const NODE_SILENT: &str = "NodeSilent";
const NODE_NOT_READY: &str = "NodeNotReady";
const CLUSTER_SILENT: &str = "SextantClusterSilent";
const ISOLATED: &str = "SextantIsolated";

struct Verdict {
    series: BTreeMap<Labels, i64>,
    now: i64,
}

/// The series to write, each with its time in milliseconds.
pub(super) fn series(
    clusters: &BTreeMap<String, Cluster>,
    open: &[&Silence],
    heard: &[&AgentId],
    now: i64,
) -> BTreeMap<Labels, i64> {
    let (mut silences, mut heard_nodes) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, usize>::new());
    for silence in open {
        silences.entry(&*silence.agent.cluster).or_default().push(*silence);
    }
    for id in heard.iter().filter(|id| !id.is_replica()) {
        *heard_nodes.entry(&*id.cluster).or_default() += 1;
    }
    let mut verdict = Verdict { series: BTreeMap::new(), now };
    // If several clusters and everything else fall silent at once, the fault is probably at this end.
    let onset = |silences: &[&Silence]| silences.iter().filter(|s| !s.is_stopped).map(|s| s.since).max();
    let mut lost = BTreeMap::from_iter(silences.iter().filter_map(|(name, of)| Some((*name, onset(of)?))));
    let latest = lost.values().copied().max().unwrap_or(0);
    lost.retain(|_, since| latest - *since <= AT_ONCE);
    if heard.is_empty() && lost.len() > 1 {
        verdict.add("", "observer", "", ISOLATED, latest);
    } else {
        lost.clear();
    }
    for (name, cluster) in clusters {
        if !cluster.is_away() {
            let own = silences.remove(&**name).unwrap_or_default();
            let heard_nodes = heard_nodes.get(&**name).copied().unwrap_or(0);
            verdict.add_cluster(name, cluster, &own, heard_nodes, lost.contains_key(&**name));
        } else if now - cluster.heard.max(if cluster.is_retired { cluster.left } else { 0 }) < LEFT_FOR {
            verdict.series.insert(labels(name, "left", "", ""), cluster.heard);
        }
    }
    verdict.series
}

fn labels(cluster: &str, scope: &str, node: &str, alert: &str) -> Labels {
    let mut labels = LabelsBuilder::default();
    labels.set(METRIC_NAME, SILENT_SINCE).set("cluster", cluster).set("scope", scope);
    labels.set("node", node).set("alert", alert).build()
}

impl Verdict {
    fn add(&mut self, cluster: &str, scope: &str, node: &str, alert: &str, since: i64) {
        self.series.insert(labels(cluster, scope, node, alert), since);
    }

    fn add_cluster(
        &mut self,
        name: &str,
        cluster: &Cluster,
        silences: &[&Silence],
        heard_nodes: usize,
        is_backend_isolated: bool,
    ) {
        let unexpected = || silences.iter().filter(|silence| !silence.is_stopped);
        let nodes = || unexpected().filter(|silence| !silence.agent.is_replica());
        let latest = if cluster.is_cut_off {
            unexpected().map(|s| s.since).max()
        } else {
            nodes().map(|s| s.since).max()
        };
        let is_recent = |since: i64| latest.is_some_and(|latest| (latest - since).abs() <= AT_ONCE);
        let lost = nodes().filter(|silence| is_recent(silence.since)).count();
        // The alert for everything that was lost last, if that is more than some nodes.
        let common = match (latest, lost) {
            (None, _) => None,
            _ if is_backend_isolated => Some(ISOLATED),
            (_, 1) if cluster.is_cut_off => Some(NODE_SILENT),
            _ if cluster.is_cut_off => Some(CLUSTER_SILENT),
            (Some(latest), 2..) if heard_nodes <= 1 => {
                self.add(name, "observer", "", ISOLATED, latest);
                Some(ISOLATED)
            }
            _ => None,
        };
        for silence in silences.iter().filter(|silence| !silence.agent.is_replica()) {
            let (scope, alert) = match common.filter(|_| is_recent(silence.since)) {
                _ if silence.is_stopped => ("stopped", ""),
                _ if silence.was_unready => ("node", NODE_NOT_READY),
                common => ("node", common.unwrap_or(NODE_SILENT)),
            };
            self.add(name, scope, &silence.agent.instance, alert, silence.since);
        }
        if cluster.is_cut_off {
            let since = silences.iter().map(|silence| silence.since).max().unwrap_or(cluster.heard);
            self.add(name, "cluster", "", common.unwrap_or(""), since);
        }
        if let Some(since) = cluster.unwatched_since {
            let died_with_node = nodes().any(|node| (node.since - since).abs() <= AT_ONCE);
            let alert = match common.filter(|_| is_recent(since)) {
                Some(common) => common,
                None if died_with_node && self.now - since <= SUCCESSION => NODE_SILENT,
                None if silences.iter().any(|silence| silence.was_leader) => CLUSTER_SILENT,
                // The agents are heard, so their targets' alerts can say what is wrong.
                None => "",
            };
            self.add(name, "objects", "", alert, since);
        }
    }
}
