//! What the alerting state keeps of clusters and of silent agents.
//!
//! | key | value |
//! |---|---|
//! | `TENANT/clusters/CLUSTER` | [`Cluster`]; the empty name stands for agents outside any cluster |
//! | `/silent/TENANT/HASH` | [`Silence`]; outside the tenant's scope, so that queriers can copy these keys alone |

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::{Enumeration, Message};
use sextant_kv::Table;
use sextant_model::{Labels, TenantId};
use xxhash_rust::xxh3::xxh3_128;

use super::{SILENCES_PREFIX, roster::AgentId};

const CLUSTERS: &str = "clusters/";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(super) enum Presence {
    Present = 0,
    /// Its objects are being ended.
    Leaving = 1,
    Left = 2,
    /// Its objects are being restored.
    Returning = 3,
}

/// Times are in Unix milliseconds, unless their name says otherwise.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Cluster {
    #[prost(enumeration = "Presence", tag = "1")]
    pub presence: i32,
    /// While agents are heard, it is updated only now and then.
    #[prost(int64, tag = "2")]
    pub heard: i64,
    #[prost(bool, tag = "3")]
    pub has_agents: bool,
    /// Whether an agent has ever watched its objects.
    #[prost(bool, tag = "4")]
    pub had_leader: bool,
    #[prost(int64, optional, tag = "5")]
    pub unwatched_since: Option<i64>,
    /// Whether all its agents are silent.
    #[prost(bool, tag = "6")]
    pub is_cut_off: bool,
    /// Whether its PrometheusRules do not run.
    #[prost(bool, tag = "7")]
    pub is_paused: bool,
    /// When it left. Only later data brings it back.
    #[prost(int64, tag = "8")]
    pub left: i64,
    /// The time of the versions that end its objects, once it is chosen.
    #[prost(int64, optional, tag = "9")]
    pub ended_ns: Option<i64>,
    /// Whether it left by a command.
    #[prost(bool, tag = "10")]
    pub is_retired: bool,
}

impl Cluster {
    pub fn is_away(&self) -> bool {
        matches!(self.presence(), Presence::Leaving | Presence::Left)
    }

    pub fn leave(&mut self, now: i64, is_retired: bool) {
        *self = Self { heard: self.heard, left: now, is_retired, is_paused: true, ..Self::default() };
        self.set_presence(Presence::Leaving);
    }
}

/// A time in which one agent was not heard.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Silence {
    #[prost(message, required, tag = "1")]
    pub agent: AgentId,
    /// The time of its last heartbeat.
    #[prost(int64, tag = "2")]
    pub since: i64,
    /// When it returned or was found to be gone.
    #[prost(int64, optional, tag = "3")]
    pub until: Option<i64>,
    /// Whether it stopped on purpose.
    #[prost(bool, tag = "4")]
    pub is_stopped: bool,
    #[prost(bool, tag = "5")]
    pub was_leader: bool,
    /// Whether its node had been unready for so long that this has paged.
    #[prost(bool, tag = "6")]
    pub was_unready: bool,
    #[prost(message, repeated, tag = "7")]
    pub targets: Vec<Target>,
    /// Whether its targets have yet to be read.
    #[prost(bool, tag = "8")]
    pub lacks_targets: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Target {
    /// The canonical labels of its series `up`.
    #[prost(bytes = "bytes", tag = "1")]
    pub up: Bytes,
    #[prost(int64, tag = "2")]
    pub last: i64,
    #[prost(int64, tag = "3")]
    pub interval: i64,
    /// When it ceased to be down.
    #[prost(int64, optional, tag = "4")]
    pub until: Option<i64>,
    /// Whether it has the `scrape_*` series.
    #[prost(bool, tag = "5")]
    pub is_scraped: bool,
    /// Whether another agent has continued it.
    #[prost(bool, tag = "6")]
    pub has_moved: bool,
}

impl Target {
    /// The namespace and name of its pod.
    pub fn pod(&self) -> Option<[String; 2]> {
        let up = Labels::from_canonical(self.up.clone()).ok()?;
        Some([up.get("namespace")?, up.get("pod")?].map(str::to_owned))
    }
}

impl Silence {
    pub fn key(&self, tenant: &TenantId) -> String {
        let identity = [self.agent.encode_to_vec(), self.since.to_le_bytes().to_vec()].concat();
        format!("{}{:032x}", silences_prefix(tenant), xxh3_128(&identity))
    }
}

pub(super) fn silences_prefix(tenant: &TenantId) -> String {
    format!("{SILENCES_PREFIX}{tenant}/")
}

pub(super) fn tenant_of_silence(key: &str) -> Option<TenantId> {
    TenantId::new(key.strip_prefix(SILENCES_PREFIX)?.split_once('/')?.0).ok()
}

/// A tenant's silences by key.
pub(super) fn silences(table: &Table, tenant: &TenantId) -> BTreeMap<String, Silence> {
    let decode = |(key, value): (&str, &Bytes)| Some((key.to_owned(), Silence::decode(value.clone()).ok()?));
    table.scan(&silences_prefix(tenant)).filter_map(decode).collect()
}

pub(super) fn cluster_key(tenant: &TenantId, cluster: &str) -> String {
    format!("{tenant}/{CLUSTERS}{cluster}")
}

pub(crate) fn is_cluster_key(key: &str) -> bool {
    key.split_once('/').is_some_and(|(_, rest)| rest.starts_with(CLUSTERS))
}

pub(super) fn cluster(table: &Table, tenant: &TenantId, name: &str) -> Option<Cluster> {
    Cluster::decode(table.get(&cluster_key(tenant, name))?.clone()).ok()
}

/// A tenant's clusters by name.
pub(super) fn clusters(table: &Table, tenant: &TenantId) -> BTreeMap<String, Cluster> {
    let prefix = cluster_key(tenant, "");
    let decode = |(key, value): (&str, &Bytes)| {
        Some((key[prefix.len()..].to_owned(), Cluster::decode(value.clone()).ok()?))
    };
    table.scan(&prefix).filter_map(decode).collect()
}

pub(crate) fn has_agents(table: &Table, tenant: &TenantId) -> bool {
    clusters(table, tenant).values().any(|cluster| cluster.has_agents)
}

/// The clusters whose PrometheusRules do not run.
pub(crate) fn paused_clusters(table: &Table, tenant: &TenantId) -> BTreeSet<String> {
    clusters(table, tenant)
        .into_iter()
        .filter(|(_, cluster)| cluster.is_paused)
        .map(|(name, _)| name)
        .collect()
}
