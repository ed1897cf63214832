//! Pairs the calls that eBPF saw with the requests that SDKs recorded, by their connection and times.

use std::{
    net::{IpAddr, SocketAddr},
    sync::LazyLock,
};

use arrow_array::RecordBatch;
use sextant_tables::{
    Column,
    attributes::Value,
    spans::{SpanId, TraceId, column},
};
use sextant_traceql::{Expr, FieldExpr, parse_query};

use crate::{Spans, reader::TimeRange, span_filter};

const MS: i64 = 1_000_000;
/// How long a request may wait in its server's backlog.
const WAIT_NS_MAX: i64 = 5000 * MS;
/// How long before its call a request may seem to start.
const SKEW_NS_MAX: i64 = 100 * MS;
/// The clocks of nodes rarely differ by more.
const USUAL_SKEW_NS: i64 = 10 * MS;
/// Only thousands of concurrent requests on one connection need more.
const COMPARISONS_MAX: usize = 1 << 24;

const STORED: [usize; 7] = [
    column::TRACE_ID,
    column::SPAN_ID,
    column::TIME,
    column::DURATION,
    column::CLUSTER,
    column::NODE,
    column::POD,
];
/// The first that a span has counts.
const METHOD_KEYS: [&str; 2] = ["http.request.method", "http.method"];
/// The client's address and port, in each version of OpenTelemetry's conventions.
pub(super) const REQUEST_KEYS: [[&str; 2]; 4] = [
    ["network.peer.address", "network.peer.port"],
    ["net.sock.peer.addr", "net.sock.peer.port"],
    ["net.peer.ip", "net.peer.port"],
    ["client.address", "client.port"],
];
pub(super) const CALL_KEYS: [[&str; 2]; 1] = [["sextant.edge.source", "network.local.port"]];

/// Which end of a connection a span describes.
#[derive(Clone, Copy)]
pub enum Side {
    /// A client span of eBPF.
    Call,
    /// A server span with which an SDK has started a trace.
    Request,
}

/// A span at which a trace may continue under another id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct End {
    client: SocketAddr,
    pub(super) start: i64,
    pub(super) trace: TraceId,
    pub(super) span: SpanId,
    duration: i64,
    /// The method, the cluster, and for a loopback address the node and the pod. Those that both ends know must be equal.
    facts: [Option<Box<str>>; 4],
}

impl Side {
    /// It reads no attribute, so it is cheap on spans that have nothing to stitch.
    pub fn filter(self) -> &'static FieldExpr {
        static FILTERS: LazyLock<[FieldExpr; 2]> = LazyLock::new(|| {
            let filter = |text| match parse_query(text).ok()?.expr {
                Expr::Search(pipeline) => span_filter(&pipeline),
                _ => None,
            };
            [
                r#"{ instrumentation:name = "sextant-ebpf" && kind = client }"#,
                r#"{ instrumentation:name != "sextant-ebpf" && kind = server && nestedSetParent < 0 }"#,
            ]
            .map(|text| filter(text).expect("it is a condition on one span"))
        });
        &FILTERS[self as usize]
    }

    pub fn columns(self) -> Vec<Column> {
        let client = match self {
            Self::Call => CALL_KEYS.as_flattened(),
            Self::Request => REQUEST_KEYS.as_flattened(),
        };
        let keys = METHOD_KEYS.iter().chain(client);
        let attributes = keys.map(|&key| Column::Attribute(column::ATTRIBUTES, key.into()));
        STORED.into_iter().map(Column::Stored).chain(attributes).collect()
    }
}

impl End {
    /// The spans in a batch of [`Side::columns`] that name their client.
    pub fn all_in(batch: &RecordBatch) -> impl Iterator<Item = Self> {
        let spans = Spans::new(batch.columns(), batch.num_rows());
        (0..spans.rows).filter_map(move |row| Self::read(&spans, row))
    }

    fn read(spans: &Spans, row: usize) -> Option<Self> {
        let ([trace, span, start, duration, cluster, node, pod], rest) = spans.views.split_first_chunk()?;
        let (methods, clients) = rest.split_at(METHOD_KEYS.len());
        let client = clients.as_chunks().0.iter().find_map(|[address, port]| {
            let address: IpAddr = text(address.bytes(row)?)?.parse().ok()?;
            let port = match Value::decode(port.bytes(row)?) {
                Value::Int(port) => port.try_into().ok()?,
                Value::String(port) => port.parse().ok()?,
                _ => return None,
            };
            Some(SocketAddr::new(address.to_canonical(), port))
        })?;
        let method = methods.iter().find_map(|method| text(method.bytes(row)?));
        let [node, pod] = [node, pod].map(|name| name.text(row).filter(|_| client.ip().is_loopback()));
        Some(Self {
            client,
            // Times in this range can be added without overflow.
            start: start.int(row).clamp(0, i64::MAX / 2),
            duration: duration.int(row).clamp(0, i64::MAX / 4),
            trace: trace.id(row),
            span: span.id(row),
            facts: [method, cluster.text(row), node, pod].map(|fact| fact.map(Box::from)),
        })
    }

    pub fn client(&self) -> SocketAddr {
        self.client
    }

    pub fn trace(&self) -> TraceId {
        self.trace
    }

    pub fn start(&self) -> i64 {
        self.start
    }

    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.facts.iter().flatten().map(|fact| fact.len()).sum::<usize>()
    }

    /// When the partners of the ends in a range start, and all rivals for those partners.
    pub fn reach(starts: &TimeRange) -> TimeRange {
        let radius = WAIT_NS_MAX + SKEW_NS_MAX;
        starts.start().saturating_sub(radius)..=starts.end().saturating_add(radius)
    }

    /// Each call and request that fit each other and nothing else, since a wrong parent is worse than none.
    /// Both lists must be sorted and distinct. `None` if that takes too many comparisons.
    pub fn pairs<'a>(calls: &'a [Self], requests: &'a [Self]) -> Option<Vec<[&'a Self; 2]>> {
        let (mut callers, mut pairs, mut budget) = (vec![0_u32; requests.len()], Vec::new(), COMPARISONS_MAX);
        for call in calls {
            let [from, to] = [-(call.duration + 2 * MS).min(SKEW_NS_MAX), call.duration.min(WAIT_NS_MAX)]
                .map(|offset| (call.client, call.start + offset))
                .map(|bound| requests.partition_point(|request| (request.client, request.start) < bound));
            budget = budget.checked_sub(to - from)?;
            let fitting = Vec::from_iter((from..to).filter(|&index| call.may_have_caused(&requests[index])));
            fitting.iter().for_each(|&index| callers[index] += 1);
            if let [index] = fitting[..] {
                pairs.push((call, index));
            }
        }
        pairs.retain(|&(_, index)| callers[index] == 1);
        Some(pairs.into_iter().map(|(call, index)| [call, &requests[index]]).collect())
    }

    fn may_have_caused(&self, request: &Self) -> bool {
        let end = self.start + self.duration;
        let overlap = |start: i64, duration: i64| end.min(start + duration) - self.start.max(start);
        // Node.js rounds the start of a span down to a millisecond.
        let rounding = if request.start % MS == 0 { MS } else { 0 };
        let is_mostly_within = if request.duration <= rounding {
            overlap(request.start, request.duration + rounding) >= 0
        } else {
            overlap(request.start + rounding / 2, request.duration) > request.duration / 2
        };
        // A server may go on long after its client has the response, or has given up.
        let starts_within = (self.start - rounding..end - USUAL_SKEW_NS).contains(&request.start);
        (is_mostly_within || starts_within)
            && self.facts.iter().zip(&request.facts).all(|(a, b)| a.is_none() || b.is_none() || a == b)
    }
}

fn text(attribute: &[u8]) -> Option<&str> {
    if let Value::String(text) = Value::decode(attribute) { Some(text) } else { None }
}
