//! Runs the source `tracing` on the test's own children, and reads what it reports.

mod backend;

use std::{collections::BTreeMap, net::TcpStream, process::Command, sync::Arc, thread::JoinHandle};

use futures::FutureExt;
use opentelemetry_proto::tonic::{
    common::v1::{KeyValue, any_value::Value},
    trace::v1::{TracesData, span::SpanKind, status::StatusCode},
};
use prost::Message;
use sextant_agent_source::{Checkpoint, Context, Outbox, Pods, Route, Source, testing::Recorder};
use sextant_links::LinkTable;
use sextant_model::METRIC_NAME;
use sextant_runtime::metrics::append_text;
use sextant_testkit::{Process, eventually};
use tokio::sync::watch;

/// A span with the attributes of its resource. Values are strings.
#[derive(Clone, Debug)]
pub struct Span {
    pub name: String,
    pub is_server: bool,
    pub is_error: bool,
    pub trace_id: String,
    pub span_id: String,
    pub parent_id: String,
    pub start_ns: u64,
    pub end_ns: u64,
    pub attributes: BTreeMap<String, String>,
}

impl Span {
    /// Empty if the attribute is absent.
    pub fn get(&self, key: &str) -> &str {
        self.attributes.get(key).map_or("", String::as_str)
    }
}

/// It observes the descendants of the test's process, but not that process itself, which plays the agent.
pub struct Tracer {
    recorder: Arc<Recorder>,
    source: Arc<dyn Source>,
    stop: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

impl Tracer {
    /// Returns when the probes are attached. `flags` are as in `("agent.ebpf.sample-ratio", "0")`, and may replace the filter.
    pub fn start(flags: &[(&str, &str)]) -> Self {
        Self::with_pods(flags, None)
    }

    pub fn with_pods(flags: &[(&str, &str)], pods: Option<Pods>) -> Self {
        Self::with_context(flags, |context| context.pods = pods)
    }

    /// One of several agents that share a link table. Dropping that starts an outage.
    pub fn on_node(flags: &[(&str, &str)], pods: Pods, links: &Arc<LinkTable>) -> Self {
        let links = Arc::downgrade(links);
        Self::with_context(flags, |context| {
            context.pods = Some(pods);
            context.outbox = Arc::new(backend::Backend { outbox: context.outbox.clone(), links });
        })
    }

    /// Waits until the agent next saves its state.
    pub fn await_checkpoint(&self) {
        let removals =
            self.recorder.checkpoints("").into_iter().map(|(key, _)| Checkpoint { key, value: None });
        self.recorder.push(None, removals.collect()).now_or_never().unwrap().unwrap();
        eventually(|| self.recorder.checkpoints("").pop().ok_or("nothing is saved".into()));
    }

    /// The next run of an agent that has stopped, or is killed now.
    pub fn successor(&self) -> Self {
        let saved = self
            .recorder
            .checkpoints("")
            .into_iter()
            .map(|(key, value)| Checkpoint { key, value: Some(value) });
        Self::with_context(&[], |context| {
            context.outbox.push(None, saved.collect()).now_or_never().unwrap().unwrap()
        })
    }

    fn with_context(flags: &[(&str, &str)], prepare: impl FnOnce(&mut Context)) -> Self {
        let (spec, pid) = (sextant_agent_ebpf::SOURCES[0], std::process::id().to_string());
        let mut all = vec![("agent.ebpf.tracing", "true"), ("agent.ebpf.metrics-interval", "200ms")];
        if !flags.iter().any(|(name, _)| matches!(*name, "agent.ebpf.pids" | "agent.ebpf.cgroups")) {
            all.push(("agent.ebpf.pids", &pid));
        }
        let recorder = Arc::new(Recorder::default());
        let mut context = recorder.context(spec.keys, &[&all, flags].concat(), "/".as_ref()).unwrap();
        prepare(&mut context);
        let source = (spec.open)(&context).unwrap().unwrap();
        let (stop, stopping) = watch::channel(false);
        let running = source.clone();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                running.run(stopping.clone()).await.unwrap();
                assert!(*stopping.borrow(), "{:?}", running.check().await);
            });
        });
        let tracer = Self { recorder, source, stop, thread: Some(thread) };
        eventually(|| {
            assert!(!tracer.thread.as_ref().unwrap().is_finished(), "the source has ended");
            if tracer.own_metric("up") == 1 { Ok(()) } else { Err("the probes are not attached".into()) }
        });
        tracer
    }

    /// Stops the source, which first reports all that has happened.
    pub fn stop(&mut self) {
        self.stop.send_replace(true);
        if let Some(thread) = self.thread.take() {
            assert!(thread.join().is_ok() || std::thread::panicking());
        }
    }

    /// The spans so far of the requests to a port, oldest first.
    pub fn spans(&self, server_port: u16) -> Vec<Span> {
        let mut spans = self.all_spans();
        spans.retain(|span| span.get("server.port") == server_port.to_string());
        spans
    }

    pub fn all_spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        for body in self.recorder.bodies(Route::OtlpTraces) {
            for group in TracesData::decode(&*zstd::decode_all(&*body).unwrap()).unwrap().resource_spans {
                let resource = group.resource.unwrap().attributes;
                spans.extend(group.scope_spans.into_iter().flat_map(|scope| scope.spans).map(|span| Span {
                    is_server: span.kind() == SpanKind::Server,
                    is_error: span.status.is_some_and(|status| status.code() == StatusCode::Error),
                    trace_id: hex::encode(span.trace_id),
                    span_id: hex::encode(span.span_id),
                    parent_id: hex::encode(span.parent_span_id),
                    start_ns: span.start_time_unix_nano,
                    end_ns: span.end_time_unix_nano,
                    attributes: resource.iter().chain(&span.attributes).map(strings).collect(),
                    name: span.name,
                }));
            }
        }
        spans.sort_by_key(|span| span.start_ns);
        spans
    }

    /// Waits until the requests to a port have at least `count` spans, of clients and servers together.
    #[track_caller]
    pub fn wait_for(&self, server_port: u16, count: usize) -> Vec<Span> {
        let start = std::time::Instant::now();
        eventually(|| {
            let spans = self.spans(server_port);
            let names: Vec<_> = spans.iter().take(50).map(|span| (&span.name, span.is_server)).collect();
            let problem = format!("{} of {count} spans: {names:?}\n{}", spans.len(), self.own_metrics());
            assert!(spans.len() >= count || start.elapsed().as_secs() < 30, "{problem}");
            if spans.len() >= count { Ok(spans) } else { Err(problem) }
        })
    }

    /// The sum of the latest values of a request metric's series with these labels.
    pub fn total(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let mut latest = BTreeMap::new();
        for series in self.recorder.samples.lock().iter().flat_map(|request| &request.series) {
            let has = |&(name, value): &(&str, &str)| series.labels.get(name).unwrap_or("") == value;
            if has(&(METRIC_NAME, name)) && labels.iter().all(has) {
                latest.insert(series.labels.to_string(), series.samples.last().unwrap().v);
            }
        }
        latest.values().fold(0.0, |sum, value| sum + value)
    }

    /// Such as `up` or `drops_total{reason="ring_full"}`.
    pub fn own_metric(&self, name: &str) -> u64 {
        let prefix = format!("sextant_agent_ebpf_tracing_{name} ");
        self.own_metrics().lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
    }

    pub fn own_metrics(&self) -> String {
        let mut text = String::new();
        append_text(&mut text, |metrics| self.source.collect_metrics(metrics));
        text.lines().filter(|line| !line.starts_with('#')).flat_map(|line| [line, "\n"]).collect()
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        self.stop();
    }
}

fn strings(pair: &KeyValue) -> (String, String) {
    let value = match pair.value.clone().and_then(|value| value.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => format!("{other:?}"),
    };
    (pair.key.clone(), value)
}

/// Starts a server and waits until it accepts connections.
pub fn listening(command: &mut Command, port: u16) -> Process {
    let mut process = Process::spawn(command);
    process.ready(|| TcpStream::connect(("127.0.0.1", port))).unwrap();
    process
}
