//! The whole input of a diagnosis: a [`Snapshot`], counted requests, and the symptom to explain. Times are Unix nanoseconds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Name, Query, Results, Snapshot};

/// Its JSON is that of the snapshot with further fields, so each can be read as the other.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Case {
    #[serde(flatten)]
    pub snapshot: Snapshot,
    /// They replace the snapshot's series of requests, failures and seconds for the same service or edge.
    pub flows: Results<Flow>,
    pub backlogs: Results<Backlog>,
    pub span_details: Vec<SpanDetail>,
    /// What an alert says about the snapshot's namespace and workload. What it leaves open is searched for.
    pub symptom_query: SymptomQuery,
    /// What further alerts say about single workloads. Unlike `symptom_query`, they neither select nor rank the findings.
    pub alerts: Vec<(Name, SymptomQuery)>,
    /// The recent periods in which agents were not heard.
    pub silences: Results<Silence>,
}

/// A period of which nothing was known at the time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Silence {
    pub scope: SilenceScope,
    /// Empty unless the scope is that of a node.
    pub node: String,
    pub since: i64,
    /// `None` if it still lasts.
    pub until: Option<i64>,
}

/// What has fallen silent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SilenceScope {
    /// The agent of a node.
    #[default]
    Node,
    /// The same after a clean stop, which is no sign of a fault.
    Stopped,
    /// The agent that watches the objects.
    Objects,
    /// All agents of the cluster.
    Cluster,
    /// Nearly all agents at once, as in a network partition of the backend.
    Observer,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct SymptomQuery {
    pub harm: Option<Harm>,
    /// When the alert's condition began to hold, which may be some time after the onset.
    pub since: Option<i64>,
}

/// The measure of a symptom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    /// The share of requests that fail.
    Failures,
    /// The seconds that a request takes.
    Latency,
    /// The seconds that a message waits, or the number of those that wait.
    Backlog,
}

/// The requests of one service, or the calls on one edge, as one source counts them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Flow {
    pub side: Side,
    /// Empty for [`Side::Service`].
    pub client: Name,
    pub server: Name,
    /// Empty for all requests. Otherwise the flow is the part of them with these values, named as in [`SpanDetail::dimensions`].
    pub dimensions: BTreeMap<String, String>,
    /// The finite upper bounds of the buckets in seconds, ascending.
    pub bounds: Vec<f64>,
    /// Oldest first and without overlap. They may have any lengths, and gaps.
    pub intervals: Vec<Interval>,
    /// PromQL for the share of failures, the mean seconds and a high quantile. If one is empty, the group's query is quoted.
    pub failures_query: Query,
    pub latency_query: Query,
    pub tail_query: Query,
}

/// Where a flow is measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// All requests that a service handles.
    #[default]
    Service,
    /// The calls on an edge, as the client sees them.
    Client,
    /// The same as the server sees them.
    Server,
    /// Messages from a producer to a consumer. Their seconds are those spent in the queue.
    Queue,
}

/// What happened after `start` and until `end`. These are counts, not rates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Interval {
    pub start: i64,
    pub end: i64,
    pub requests: f64,
    pub failures: f64,
    /// The requests whose outcome is unknown. They are no sign of health.
    pub unknown: f64,
    /// The sum of the durations, if it is measured.
    pub seconds: Option<f64>,
    /// For each bound, the requests that took longer. Empty if that is not measured.
    pub slower: Vec<f64>,
}

/// The messages that wait for one consumer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Backlog {
    /// The consuming service, or else its consumer group. Empty if only the queue is known.
    pub consumer: Name,
    pub queue: String,
    /// Oldest first.
    pub points: Vec<(i64, f64)>,
}

/// More about a span through which a request enters a service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SpanDetail {
    pub trace_id: String,
    pub span_id: String,
    pub is_consumer: bool,
    /// How many requests it stands for, if a sampler said so.
    pub weight: Option<f64>,
    /// `node`, `zone`, `pod`, `version`, `workload`, `route`, `caller` and `queue`, and any attribute under its own name.
    pub dimensions: BTreeMap<String, String>,
}

impl From<Snapshot> for Case {
    fn from(snapshot: Snapshot) -> Self {
        Self { snapshot, ..Self::default() }
    }
}

impl SymptomQuery {
    pub fn new(harm: Option<Harm>, since: Option<i64>) -> Self {
        Self { harm, since }
    }
}

impl Silence {
    pub fn new(scope: SilenceScope, node: String, since: i64, until: Option<i64>) -> Self {
        Self { scope, node, since, until }
    }
}

impl Flow {
    pub fn new(side: Side, client: Name, server: Name) -> Self {
        Self { side, client, server, ..Self::default() }
    }
}

impl Interval {
    pub fn new(start: i64, end: i64, requests: f64, failures: f64, seconds: Option<f64>) -> Self {
        Self { start, end, requests, failures, unknown: 0.0, seconds, slower: Vec::new() }
    }
}

impl Backlog {
    pub fn new(consumer: Name, queue: String, points: Vec<(i64, f64)>) -> Self {
        Self { consumer, queue, points }
    }
}

impl SpanDetail {
    pub fn new(trace_id: String, span_id: String) -> Self {
        Self { trace_id, span_id, ..Self::default() }
    }
}
