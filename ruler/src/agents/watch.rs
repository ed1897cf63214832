//! What is known of a tenant between rounds. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use sextant_model::{Labels, SeriesSet};

use super::{
    Uploaded,
    reads::agent_of,
    record::{Cluster, Silence},
    roster::{Agent, AgentId},
};

const PAUSE_MIN: i64 = 1_000;
const PAUSE_MAX: i64 = 10_000;
/// Of one tenant. Further agents are not followed.
const AGENTS_MAX: usize = 50_000;

#[derive(Default)]
pub(super) struct Watch {
    /// Whether heartbeats are read.
    pub has_agents: bool,
    /// The objects that the record does not reflect yet.
    pub uploaded: Uploaded,
    /// Whether there is nothing to watch.
    pub is_idle: bool,
    pub agents: BTreeMap<AgentId, Agent>,
    /// By key. Only the holder of the lease writes them.
    pub silences: BTreeMap<String, Silence>,
    /// The keys of the silences that differ from the stored ones.
    pub unsaved: BTreeSet<String>,
    pub is_loaded: bool,
    pub listening_since: i64,
    /// When heartbeats were last read.
    pub read_at: i64,
    /// The start of the heartbeats that were missed, and have yet to be read.
    pub unread_since: Option<i64>,
    /// When older heartbeats were last searched for unknown agents.
    pub searched_at: i64,
    /// When the details of each cluster were last requested.
    pub requested_at: BTreeMap<String, i64>,
    /// Whether `published` lacks the series of the last holder of the lease.
    pub lacks_published: bool,
    pub published: BTreeSet<Labels>,
    pub published_at: i64,
}

impl Watch {
    pub fn pause_ms(&self) -> i64 {
        let shortest = self.agents.values().map(Agent::interval).min();
        shortest.map_or(PAUSE_MAX, |interval| (interval / 2).clamp(PAUSE_MIN, PAUSE_MAX))
    }

    pub fn of_cluster<'a>(&'a self, cluster: &'a str) -> impl Iterator<Item = (&'a AgentId, &'a Agent)> {
        let first = AgentId { cluster: cluster.to_owned(), ..AgentId::default() };
        self.agents.range(first..).take_while(move |(id, _)| id.cluster == cluster)
    }

    pub fn silence_of(&self, agent: &Agent) -> Option<&Silence> {
        self.silences.get(agent.silence.as_ref()?)
    }

    /// The time after which no sample of a cluster can be from its silent agents.
    pub fn ended(&self, cluster: &str) -> i64 {
        self.of_cluster(cluster).map(|(_, agent)| agent.last.time + agent.patience()).max().unwrap_or(0)
    }

    pub fn silences_bytes(&self) -> usize {
        self.silences.values().map(Message::encoded_len).sum()
    }

    /// Ends a silence. The agent is gone, unless it has returned.
    pub fn close(&mut self, key: &str, until: i64, has_returned: bool) {
        let Some(silence) = self.silences.get_mut(key) else { return };
        silence.until = Some(until);
        for target in &mut silence.targets {
            // A new agent takes up to an interval to scrape it.
            target.until.get_or_insert(if has_returned { until + target.interval } else { until });
        }
        if let Some(agent) = self.agents.get_mut(&silence.agent) {
            agent.silence = None;
            agent.is_gone = !has_returned;
        }
        if silence.targets.is_empty() {
            self.silences.remove(key);
        }
        self.unsaved.insert(key.to_owned());
    }

    /// With `is_old`, the heartbeats of unknown agents may have arrived long ago.
    pub fn hear(
        &mut self,
        heartbeats: &SeriesSet,
        clusters: &BTreeMap<String, Cluster>,
        is_old: bool,
        now: i64,
    ) {
        for (i, labels) in heartbeats.labels.iter().enumerate() {
            let (id, (times, values)) = (agent_of(labels), heartbeats.floats(i));
            let left = clusters.get(&id.cluster).map_or(i64::MIN, |cluster| cluster.left);
            let skipped = times.partition_point(|time| *time <= left);
            let (times, values, is_new) =
                (&times[skipped..], &values[skipped..], !self.agents.contains_key(&id));
            let Some(&latest) = times.last() else { continue };
            if is_new && (self.agents.len() >= AGENTS_MAX || values.iter().all(|value| value.is_nan())) {
                continue;
            }
            // A cluster that is cut off has a silence for each agent, so this one was gone before.
            if is_new && clusters.get(&id.cluster).is_some_and(|of| of.is_cut_off && latest <= of.heard) {
                continue;
            }
            let agent = self.agents.entry(id).or_default();
            let (since, heard) = (agent.last.time, if is_new && is_old { latest.min(now) } else { now });
            let Some(first) = agent.hear((times, values), heard) else { continue };
            agent.is_gone = false;
            let Some(key) = agent.silence.take() else { continue };
            if first - since <= agent.patience() {
                // It was only cut off, and its buffer has what it measured.
                self.silences.remove(&key);
                self.unsaved.insert(key);
            } else {
                self.close(&key, first, true);
            }
        }
    }
}
