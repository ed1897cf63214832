//! Metrics of an ingester's Raft groups, and the reasons why it is not ready.

use std::time::Instant;

use sextant_links::LinkTable;
use sextant_replication::GroupMetrics;
use sextant_runtime::metrics::Metrics;
use sextant_shard::ShardId;

use crate::IngesterNode;

/// A group is stalled if writes wait this long while nothing is committed.
const STALLED_MS_MAX: u64 = 5_000;
/// A slower WAL sync delays every group of the node.
const SYNC_US_MAX: u64 = 2_000_000;

/// Why a node is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// It is not a member of the cluster.
    Membership,
    /// A shard that it should hold is not open.
    ShardNotOpen,
    /// A group has no leader.
    NoLeader,
    /// A group commits nothing although writes are waiting.
    Stalled,
    /// Its WAL is slow.
    SlowWal,
}

impl Obstacle {
    const LABELS: [(&'static str, Self); 5] = [
        ("membership", Self::Membership),
        ("shard_not_open", Self::ShardNotOpen),
        ("no_leader", Self::NoLeader),
        ("stalled", Self::Stalled),
        ("slow_wal", Self::SlowWal),
    ];
}

pub(crate) fn of_group(name: &str, m: &GroupMetrics, into: &mut Vec<(Obstacle, String)>) {
    if m.leader.is_none() {
        into.push((Obstacle::NoLeader, format!("{name} has no leader")));
    }
    if m.stalled_ms > STALLED_MS_MAX {
        let text = format!("{name}: nothing was committed for {} ms while writes waited", m.stalled_ms);
        into.push((Obstacle::Stalled, text));
    }
}

pub(crate) fn of_log(sync_us_max: u64, into: &mut Vec<(Obstacle, String)>) {
    if sync_us_max > SYNC_US_MAX {
        let text = format!("the WAL is slow: a sync took {} ms within the last 10 s", sync_us_max / 1000);
        into.push((Obstacle::SlowWal, text));
    }
}

impl IngesterNode {
    /// Adds the metrics of the node and its groups to `metrics`.
    pub fn collect_metrics(&self, metrics: &mut Metrics) {
        let metadata = self.metadata_metrics().map(|m| ("metadata".to_owned(), m));
        let shards = self.shard_metrics().into_iter().map(|(ShardId(s), m)| (s.to_string(), m));
        let alerting = self.alerting_metrics().map(|m| ("alerting".to_owned(), m));
        let groups: Vec<_> = metadata.into_iter().chain(alerting).chain(shards).collect();
        let me = self.identity().node;
        collect(&groups, |m| m.leader == Some(me), &self.obstacles(), metrics);
        collect_links(&self.links, metrics);
    }
}

/// Adds the metrics of an idle node with one group to `metrics`, for the reference.
pub fn collect_example(metrics: &mut Metrics) {
    let idle = GroupMetrics {
        term: 0,
        leader: None,
        last_log: None,
        last_applied: 0,
        purged: None,
        checkpoint: None,
        voters: Vec::new(),
        learners: Vec::new(),
        queued_bytes: 0,
        followers: Vec::new(),
        quorum_ack_ms: None,
        stalled_ms: 0,
        stopped: None,
    };
    collect(&[("metadata".to_owned(), idle)], |_| false, &[], metrics);
    collect_links(&LinkTable::new(0), metrics);
}

/// Adds the metrics of a link table to `metrics`.
pub fn collect_links(table: &LinkTable, metrics: &mut Metrics) {
    let mut m = metrics.group("sextant_links");
    let help = "How far the slowest agent that trace linking waits for is behind, up to 8 s.";
    m.add("lag_seconds", help, table.lag(Instant::now()).as_secs_f64());
    m.add(
        "evicted_total",
        "Recent calls that the full link table dropped, which may cut eBPF traces.",
        table.evicted(),
    );
}

fn collect(
    groups: &[(String, GroupMetrics)],
    leads: impl Fn(&GroupMetrics) -> bool,
    obstacles: &[(Obstacle, String)],
    metrics: &mut Metrics,
) {
    let mut m = metrics.group("sextant_group");
    let mut add = |name: &str, help: &str, value: &dyn Fn(&GroupMetrics) -> u64| {
        m.add_by(name, help, "group", groups.iter().map(|(group, g)| (group, value(g))));
    };
    add("leads", "Whether this process leads the Raft group.", &|g| leads(g).into());
    add("has_leader", "Whether the group has a leader.", &|g| g.leader.is_some().into());
    add("term", "Current Raft term.", &|g| g.term);
    add("applied_index", "Index of the last entry committed and applied.", &|g| g.last_applied);
    let lag = |g: &GroupMetrics| g.followers.iter().map(|f| f.lag).max().unwrap_or(0);
    add("lag_entries", "Entries that the slowest follower lacks, reported by the leader.", &lag);
    add("queued_bytes", "Bytes of queued and in-flight writes.", &|g| g.queued_bytes);
    add("stalled_milliseconds", "How long writes have waited without a commit.", &|g| g.stalled_ms);
    add("last_wal_index", "Index of the group's last WAL entry.", &|g| g.last_log.unwrap_or(0));

    let count = |kind| obstacles.iter().filter(|(k, _)| *k == kind).count() as u64;
    let help = "Reasons why the ingester is not ready.";
    let counts = Obstacle::LABELS.map(|(label, kind)| (label, count(kind)));
    metrics.group("sextant_node").add_by("obstacles", help, "reason", counts);
}
