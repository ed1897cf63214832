//! The columns that the generator reads, and typed access to them.

use std::{
    array::from_fn,
    borrow::Cow,
    cell::{LazyCell, RefCell},
    net::IpAddr,
};

use arrow_array::{
    Array, ArrayAccessor, BinaryArray, FixedSizeBinaryArray, RecordBatch, StringArray, TypedDictionaryArray,
    cast::AsArray,
    types::{Int32Type, Int64Type, TimestampNanosecondType, UInt32Type, UInt64Type},
};
use serde::{Deserialize, Serialize};
use sextant_span_metrics::{Node, Threshold};
use sextant_tables::{
    Column,
    attributes::Value,
    spans::{self, PART_FLAGS, PEER_SERVICE, SpanId, TraceId, column},
};

use crate::{
    dimensions::{DimensionColumns, Dimensions},
    observed::client_key,
    reason,
};

/// Longer label values are truncated.
const VALUE_BYTES_MAX: usize = 256;
/// The attributes that name a database. The first present one applies.
const DATABASE_KEYS: [&str; 4] = ["db.namespace", "db.name", "db.system.name", "db.system"];
const AGENT_KEYS: [&str; 2] = ["user_agent.original", "http.user_agent"];
const CODE_KEYS: [&str; 3] = ["http.response.status_code", "http.status_code", "error.type"];
const HOST_KEYS: [&str; 3] = ["server.address", "net.peer.name", "http.url"];
/// Marks a Zipkin server span that has the id of its client span.
const SHARED_KEY: &str = "zipkin.shared";
/// Marks a span that an agent has counted, together with the requests that it did not sample.
const COUNTED_KEY: &str = "sextant.metrics.counted";
/// The address of a client whose edge an agent has counted.
const SOURCE_KEY: &str = "sextant.edge.source";
/// Marks such a client's span if it has passed on the `traceparent` of its own caller.
const FORWARDED_KEY: &str = "sextant.edge.forwarded";
/// Where a server's request came from. The last may be from before a proxy.
const CLIENT_KEYS: [&str; 4] =
    ["network.peer.address", "net.sock.peer.addr", "net.peer.ip", "client.address"];

/// The index of the trace id in [`Spans::columns`].
const TRACE_ID: usize = 1;
/// The number of leading [`Spans::columns`] that determine a span's shard.
pub(crate) const ROUTING_WIDTH: usize = 5;
/// The number of [`Spans::columns`] before the attributes.
const STORED_WIDTH: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Kind {
    Unspecified,
    Internal,
    Server,
    Client,
    Producer,
    Consumer,
}

impl Kind {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Unspecified => "SPAN_KIND_UNSPECIFIED",
            Self::Internal => "SPAN_KIND_INTERNAL",
            Self::Server => "SPAN_KIND_SERVER",
            Self::Client => "SPAN_KIND_CLIENT",
            Self::Producer => "SPAN_KIND_PRODUCER",
            Self::Consumer => "SPAN_KIND_CONSUMER",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Status {
    Unset,
    Ok,
    Error,
}

impl Status {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Unset => "STATUS_CODE_UNSET",
            Self::Ok => "STATUS_CODE_OK",
            Self::Error => "STATUS_CODE_ERROR",
        }
    }
}

/// What an edge needs of a span.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Span {
    pub trace: TraceId,
    pub id: SpanId,
    pub parent: Option<SpanId>,
    pub start_ns: i64,
    duration_ns: i64,
    pub kind: Kind,
    pub status: Status,
    #[serde(default, skip_serializing_if = "Threshold::keeps_all")]
    pub threshold: Threshold,
}

impl Span {
    pub(crate) fn key(&self) -> (TraceId, SpanId) {
        (self.trace, self.id)
    }

    /// `None` if the span has no start. One that ends before its start ends there.
    pub(crate) fn end_ms(&self) -> Option<i64> {
        (self.start_ns > 0).then(|| self.start_ns.saturating_add(self.duration_ns.max(0)) / 1_000_000)
    }

    /// `None` if the span has no start or ends before it.
    pub(crate) fn duration_ns(&self) -> Option<u64> {
        u64::try_from(self.duration_ns).ok().filter(|_| self.start_ns > 0)
    }
}

type Texts<'a> = TypedDictionaryArray<'a, Int32Type, StringArray>;
pub(crate) type Values<'a> = TypedDictionaryArray<'a, Int32Type, BinaryArray>;

fn dictionary<V: 'static>(batch: &RecordBatch, index: usize) -> TypedDictionaryArray<'_, Int32Type, V> {
    batch.column(index).as_dictionary().downcast_dict().expect("a scan returns the types of its columns")
}

pub(crate) fn truncated(value: &str) -> &str {
    &value[..value.floor_char_boundary(VALUE_BYTES_MAX)]
}

/// A null is empty.
fn text<'a>(column: &Texts<'a>, row: usize) -> &'a str {
    if column.is_valid(row) { truncated(column.value(row)) } else { "" }
}

/// The value of an attribute, if it is a string that is not empty.
pub(crate) fn name<'a>(column: &Values<'a>, row: usize) -> Option<&'a str> {
    match column.is_valid(row).then(|| Value::decode(column.value(row)))? {
        Value::String(name) if !name.is_empty() => Some(truncated(name)),
        _ => None,
    }
}

/// A column whose values become labels.
#[derive(Clone, Copy)]
pub(crate) enum Label {
    Cluster,
    Namespace,
    Service,
    Name,
    Pod,
}

/// A batch with [`Spans::columns`].
pub(crate) struct Spans<'a> {
    pub positions: &'a [u64],
    ids: [&'a FixedSizeBinaryArray; 3],
    pub starts: &'a [i64],
    durations: &'a [i64],
    kinds: Texts<'a>,
    statuses: Texts<'a>,
    services: Texts<'a>,
    flags: &'a [u32],
    names: Texts<'a>,
    clusters: Texts<'a>,
    namespaces: Texts<'a>,
    pods: Texts<'a>,
    messages: Texts<'a>,
    trace_states: Texts<'a>,
    counted: Values<'a>,
    peers: Values<'a>,
    shared: Values<'a>,
    sources: Values<'a>,
    forwarded: Values<'a>,
    clients: [Values<'a>; CLIENT_KEYS.len()],
    databases: [Values<'a>; DATABASE_KEYS.len()],
    agents: [Values<'a>; AGENT_KEYS.len()],
    codes: [Values<'a>; CODE_KEYS.len()],
    hosts: [Values<'a>; HOST_KEYS.len()],
    dimensions: DimensionColumns<'a>,
    /// For each [`Label`], the number of null and of each dictionary key.
    interned: RefCell<[Vec<Option<u32>>; 5]>,
}

impl<'a> Spans<'a> {
    pub(crate) fn columns(dimensions: Dimensions<'_>) -> Vec<Column> {
        use column::*;
        let position = spans::table().position;
        let stored: [usize; STORED_WIDTH] = [
            position,
            column::TRACE_ID,
            SPAN_ID,
            PARENT_SPAN_ID,
            TIME,
            DURATION,
            KIND,
            STATUS,
            SERVICE_NAME,
            FLAGS,
            NAME,
            CLUSTER,
            NAMESPACE,
            POD,
            STATUS_MESSAGE,
            TRACE_STATE,
        ];
        let keys = [
            &[COUNTED_KEY, PEER_SERVICE, SHARED_KEY, SOURCE_KEY, FORWARDED_KEY][..],
            &CLIENT_KEYS,
            &DATABASE_KEYS,
            &AGENT_KEYS,
            &CODE_KEYS,
            &HOST_KEYS,
        ];
        let attributes = keys.concat().into_iter().map(|key| Column::Attribute(ATTRIBUTES, key.into()));
        let mut columns = Vec::from_iter(stored.map(Column::Stored).into_iter().chain(attributes));
        for column in dimensions.columns() {
            if !columns.contains(&column) {
                columns.push(column);
            }
        }
        columns
    }

    pub(crate) fn new(batch: &'a RecordBatch, dimensions: Dimensions<'a>) -> Self {
        let columns = LazyCell::new(|| Self::columns(dimensions));
        let find = |wanted| dictionary(batch, columns.iter().take_while(|column| **column != wanted).count());
        let mut index = STORED_WIDTH;
        let mut attribute = || {
            index += 1;
            dictionary(batch, index - 1)
        };
        Self {
            positions: batch.column(0).as_primitive::<UInt64Type>().values(),
            ids: [TRACE_ID, 2, 3].map(|index| batch.column(index).as_fixed_size_binary()),
            starts: batch.column(4).as_primitive::<TimestampNanosecondType>().values(),
            durations: batch.column(5).as_primitive::<Int64Type>().values(),
            kinds: dictionary(batch, 6),
            statuses: dictionary(batch, 7),
            services: dictionary(batch, 8),
            flags: batch.column(9).as_primitive::<UInt32Type>().values(),
            names: dictionary(batch, 10),
            clusters: dictionary(batch, 11),
            namespaces: dictionary(batch, 12),
            pods: dictionary(batch, 13),
            messages: dictionary(batch, 14),
            trace_states: dictionary(batch, 15),
            counted: attribute(),
            peers: attribute(),
            shared: attribute(),
            sources: attribute(),
            forwarded: attribute(),
            clients: from_fn(|_| attribute()),
            databases: from_fn(|_| attribute()),
            agents: from_fn(|_| attribute()),
            codes: from_fn(|_| attribute()),
            hosts: from_fn(|_| attribute()),
            dimensions: dimensions.read(find),
            interned: RefCell::default(),
        }
    }

    /// The rows up to a position.
    pub(crate) fn rows(&self, last: u64) -> impl Iterator<Item = usize> {
        (0..self.positions.len()).filter(move |&row| self.positions[row] <= last)
    }

    pub(crate) fn is_part(&self, row: usize) -> bool {
        self.flags[row] == PART_FLAGS
    }

    /// Whether an agent has counted the span.
    pub(crate) fn is_counted(&self, row: usize) -> bool {
        self.counted.is_valid(row)
    }

    pub(crate) fn is_forwarded(&self, row: usize) -> bool {
        self.forwarded.is_valid(row)
    }

    /// The [`client_key`] of a call whose edge an agent has counted.
    pub(crate) fn observed_client(&self, row: usize) -> Option<String> {
        let address = name(&self.sources, row)?.parse::<IpAddr>().ok()?.to_canonical();
        let (server, is_forwarded) = (self.peer(row)?, self.is_forwarded(row));
        // A proxy shares the loopback address with instrumented clients.
        (!is_forwarded || !address.is_loopback())
            .then(|| client_key(address, self.service(row), server, is_forwarded))
    }

    pub(crate) fn client_address(&self, row: usize) -> Option<IpAddr> {
        self.clients.iter().find_map(|column| Some(name(column, row)?.parse::<IpAddr>().ok()?.to_canonical()))
    }

    pub(crate) fn peer(&self, row: usize) -> Option<&'a str> {
        name(&self.peers, row)
    }

    pub(crate) fn trace(&self, row: usize) -> TraceId {
        self.ids[0].value(row).try_into().unwrap_or_default()
    }

    pub(crate) fn span(&self, row: usize) -> Span {
        let [_, ids, parents] = self.ids;
        Span {
            trace: self.trace(row),
            id: ids.value(row).try_into().unwrap_or_default(),
            parent: parents.value(row).try_into().ok().filter(|_| parents.is_valid(row)),
            start_ns: self.starts[row],
            // A part need not know the duration.
            duration_ns: if self.durations[row] == 0 && self.is_part(row) { -1 } else { self.durations[row] },
            kind: match text(&self.kinds, row) {
                "internal" => Kind::Internal,
                "server" => Kind::Server,
                "client" => Kind::Client,
                "producer" => Kind::Producer,
                "consumer" => Kind::Consumer,
                _ => Kind::Unspecified,
            },
            status: match text(&self.statuses, row) {
                "ok" => Status::Ok,
                "error" => Status::Error,
                _ => Status::Unset,
            },
            threshold: Threshold::of_trace_state(self.trace_states.value(row)),
        }
    }

    pub(crate) fn service(&self, row: usize) -> Node<'a> {
        let name =
            Some(text(&self.services, row)).filter(|name| !name.is_empty()).unwrap_or("unknown_service");
        Node { cluster: text(&self.clusters, row), namespace: text(&self.namespaces, row), name }
    }

    /// The number that `intern` gives a value. It is called once for each distinct value of the batch.
    pub(crate) fn interned(&self, label: Label, row: usize, intern: impl FnOnce(&str) -> u32) -> u32 {
        let column =
            [&self.clusters, &self.namespaces, &self.services, &self.names, &self.pods][label as usize];
        let key = if column.is_valid(row) { column.keys().value(row) as usize + 1 } else { 0 };
        let known = &mut self.interned.borrow_mut()[label as usize];
        known.resize(known.len().max(key + 1), None);
        *known[key].get_or_insert_with(|| match label {
            Label::Service => intern(self.service(row).name),
            _ => intern(text(column, row)),
        })
    }

    /// The labels beyond the fixed ones, as one value of a label set.
    pub(crate) fn dimensions(&self, row: usize) -> Option<String> {
        self.dimensions.joined(row, self.service(row), self.pod(row))
    }

    pub(crate) fn name(&self, row: usize) -> &'a str {
        text(&self.names, row)
    }

    pub(crate) fn pod(&self, row: usize) -> &'a str {
        text(&self.pods, row)
    }

    /// Whether it is the kubelet's HTTP probe, or a gRPC health check.
    pub(crate) fn is_probe(&self, row: usize) -> bool {
        self.agents
            .iter()
            .filter_map(|column| name(column, row))
            .any(|agent| agent.starts_with("kube-probe/"))
            || self.name(row).ends_with("grpc.health.v1.Health/Check")
    }

    /// Why a span has failed.
    pub(crate) fn reason(&self, row: usize, kind: Kind) -> Cow<'a, str> {
        let code =
            |column: &Values<'a>| match column.is_valid(row).then(|| Value::decode(column.value(row)))? {
                Value::Int(code) => Some(Cow::Owned(code.to_string())),
                _ => name(column, row).map(Cow::Borrowed),
            };
        let code = self.codes.iter().filter_map(code).find(|code| !matches!(code.parse::<u16>(), Ok(..400)));
        match kind {
            Kind::Client | Kind::Producer => reason::of(code, self.messages.value(row)),
            // A server's exception is about its own calls, not about the connection from its client.
            _ => code.filter(|code| code.parse::<u16>().is_ok()).unwrap_or(reason::UNKNOWN.into()),
        }
    }

    /// The host that a client has called.
    pub(crate) fn host(&self, row: usize) -> Option<&'a str> {
        let value = self.hosts.iter().find_map(|column| name(column, row))?;
        let Some((_, rest)) = value.split_once("://") else { return Some(value) };
        // An authority that was truncated might end within its credentials.
        let whole = (value.len() + 4 < VALUE_BYTES_MAX).then_some(rest);
        let authority = rest.split_once(['/', '?', '#']).map(|(authority, _)| authority).or(whole)?;
        authority.rsplit('@').next()?.split(':').next()
    }

    pub(crate) fn is_shared(&self, row: usize) -> bool {
        self.shared.is_valid(row)
    }

    pub(crate) fn database(&self, row: usize) -> Option<&'a str> {
        self.databases.iter().find_map(|column| name(column, row))
    }
}
