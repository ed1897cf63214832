//! Encodes the sampled requests as OTLP spans.

use std::{mem, rc::Rc, sync::atomic::Ordering::Relaxed};

use hashbrown::HashMap;
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans, Span, Status, TracesData, span::SpanKind, status::StatusCode},
};
use prost::Message;
use sextant_agent_source::{Context, Route, now_ns};
use sextant_ebpf_linking::{Dropped, Place, SpanIds};
use sextant_ebpf_protocols::{Request, Role, Value};

use super::{
    Tracing,
    attribution::{Link, Names},
    hops::Counts,
    reader::monotonic_ns,
    stats::Loss,
};
use crate::identity::{Identity, Process};

/// With queries of the greatest length, a request stays below 4 MiB.
const BATCH_SPANS: u64 = 1000;
/// Tells the backend's generator that the agent has counted a span in the metrics.
const COUNTED: &str = "sextant.metrics.counted";

/// How a request has counted in the metrics.
#[derive(Clone, Copy)]
pub(super) struct Counted<'a> {
    pub name: &'a str,
    pub is_probe: bool,
    pub has_edge: bool,
    pub is_forwarded: bool,
}

pub(super) struct Spans<'a> {
    tracing: &'a Tracing,
    /// From the probes' clock to Unix time.
    offset_ns: u64,
    /// By the address of the identity, which each entry keeps in use.
    batch: HashMap<*const Identity, (Rc<Identity>, Resource, Vec<Span>)>,
    count: u64,
}

impl<'a> Spans<'a> {
    pub fn new(tracing: &'a Tracing) -> Self {
        Self { tracing, offset_ns: clock_offset_ns(), batch: HashMap::new(), count: 0 }
    }

    /// Returns the trace id if the request is sampled.
    pub fn add(
        &mut self,
        link: &Link,
        names: &Names,
        request: &Request,
        counted: Counted<'_>,
        place: Place,
    ) -> Option<[u8; 16]> {
        let count = |dropped: &Dropped| {
            self.tracing.stats.lose(Loss::SpanRate, (*dropped == Dropped::SpanRate).into())
        };
        let SpanIds { trace_id, span_id, parent_id } = place.settle().inspect_err(count).ok()?;
        let span = Span {
            trace_id: trace_id.into(),
            span_id: span_id.into(),
            parent_span_id: parent_id.map(Vec::from).unwrap_or_default(),
            name: counted.name.to_owned(),
            kind: if request.role == Role::Server { SpanKind::Server } else { SpanKind::Client }.into(),
            start_time_unix_nano: request.start_ns.wrapping_add(self.offset_ns),
            end_time_unix_nano: request.end_ns.wrapping_add(self.offset_ns),
            attributes: attributes(link, names, request, counted),
            status: request
                .is_error()
                .then(|| Status { code: StatusCode::Error.into(), ..Status::default() }),
            ..Span::default()
        };
        let (_, _, spans) = self.batch.entry(Rc::as_ptr(&names.own)).or_insert_with(|| {
            (names.own.clone(), resource(&self.tracing.context, &link.owner.process, &names.own), Vec::new())
        });
        spans.push(span);
        self.count += 1;
        Some(trace_id)
    }

    pub fn is_full(&self) -> bool {
        self.count >= BATCH_SPANS
    }

    /// Encodes the spans since the last call, if there are any.
    pub fn take(&mut self) -> Option<sextant_agent_source::Request> {
        self.offset_ns = clock_offset_ns();
        let items = Some(mem::take(&mut self.count)).filter(|&count| count > 0)?;
        self.tracing.stats.spans.fetch_add(items, Relaxed);
        let scope = InstrumentationScope { name: "sextant-ebpf".into(), ..InstrumentationScope::default() };
        let resource_spans = self.batch.drain().map(|(_, (_, resource, spans))| ResourceSpans {
            resource: Some(resource),
            scope_spans: vec![ScopeSpans { scope: Some(scope.clone()), spans, ..ScopeSpans::default() }],
            ..ResourceSpans::default()
        });
        // An export request has the same encoding.
        let encoded = TracesData { resource_spans: resource_spans.collect() }.encode_to_vec();
        let body =
            zstd::bulk::compress(&encoded, 1).inspect_err(|_| self.tracing.stats.lose(Loss::Buffer, items));
        Some(sextant_agent_source::Request { route: Route::OtlpTraces, body: body.ok()?.into(), items })
    }
}

/// A pause between the reads of the two clocks lowers the difference, so the largest of a few is the best.
fn clock_offset_ns() -> u64 {
    const READINGS: usize = 3;
    (0..READINGS).map(|_| (now_ns() as u64).wrapping_sub(monotonic_ns())).fold(0, u64::max)
}

fn pair(key: &str, value: any_value::Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

/// Skips an empty string.
fn push(attributes: &mut Vec<KeyValue>, key: &str, value: Value<'_>) {
    match value {
        Value::Text("") => {}
        Value::Text(text) => attributes.push(pair(key, any_value::Value::StringValue(text.to_owned()))),
        Value::Integer(number) => attributes.push(pair(key, any_value::Value::IntValue(number))),
    }
}

fn attributes(link: &Link, names: &Names, request: &Request, counted: Counted<'_>) -> Vec<KeyValue> {
    let mut attributes = Vec::with_capacity(20);
    attributes.push(pair(COUNTED, any_value::Value::BoolValue(true)));
    let marks = [
        ("sextant.probe", counted.is_probe),
        ("sextant.edge.forwarded", counted.has_edge && counted.is_forwarded),
        ("sextant.hop", names.counts == Counts::Nowhere),
    ];
    attributes.extend(
        marks.iter().filter(|(_, is)| *is).map(|(key, _)| pair(key, any_value::Value::BoolValue(true))),
    );
    let mut add = |key: &str, value: Value<'_>| push(&mut attributes, key, value);
    request.attributes(&mut add);
    let (endpoints, is_server) = (link.endpoints, request.role == Role::Server);
    let (server, remote) =
        (if is_server { endpoints.local } else { endpoints.remote }, endpoints.remote.ip().to_string());
    if let Some(host) = &names.host {
        add("server.address", Value::Text(host));
    } else if !server.ip().is_unspecified() {
        add("server.address", Value::Text(&server.ip().to_string()));
    }
    add("server.port", Value::Integer(server.port().into()));
    if is_server {
        add("client.address", Value::Text(&remote));
    } else if counted.has_edge && !endpoints.is_datagram {
        // The generator then adds no edge for an instrumented server's spans from this address.
        add("sextant.edge.source", Value::Text(&endpoints.local.ip().to_string()));
        // By it, a querier finds the trace that such a server starts.
        add("network.local.port", Value::Integer(endpoints.local.port().into()));
    }
    add("network.peer.address", Value::Text(&remote));
    add("network.peer.port", Value::Integer(endpoints.remote.port().into()));
    add("network.transport", Value::Text(if endpoints.is_datagram { "udp" } else { "tcp" }));
    // A failed connection has no method.
    if request.protocol.has_http_semantics() && !request.operation.is_empty() {
        add("url.scheme", Value::Text(if link.is_tls { "https" } else { "http" }));
    }
    if link.is_tls {
        add("tls.protocol.name", Value::Text("tls"));
    }
    if let Some(peer) = &names.peer {
        add("peer.service", Value::Text(&peer.service));
        add("peer.namespace", Value::Text(&peer.namespace));
    }
    attributes
}

fn resource(context: &Context, process: &Process, identity: &Identity) -> Resource {
    let mut attributes = Vec::new();
    push(&mut attributes, "process.pid", Value::Integer(process.pid.into()));
    let mut add = |key: &str, value: &str| push(&mut attributes, key, Value::Text(value));
    add("service.name", &identity.service);
    add("process.executable.name", &process.executable);
    add("container.id", process.container_id.as_deref().unwrap_or(""));
    add("host.name", &context.node_name);
    add("k8s.cluster.name", &context.cluster_name);
    add("k8s.node.name", &context.node_name);
    if let Some(pod) = &identity.pod {
        add("k8s.namespace.name", &pod.namespace);
        add("k8s.pod.name", &pod.name);
        add("k8s.pod.uid", &pod.uid);
        add("k8s.container.name", &identity.container);
        if !matches!(&*pod.workload_kind, "" | "Pod" | "Node") {
            add(&format!("k8s.{}.name", pod.workload_kind.to_lowercase()), &pod.workload);
        }
        let instance = format!("{}.{}.{}", pod.namespace, pod.name, identity.container);
        add("service.instance.id", instance.trim_end_matches('.'));
    }
    Resource { attributes, ..Resource::default() }
}
