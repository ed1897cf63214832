//! The agent's metrics about itself. It writes them to the backend too, since nothing else may scrape it.
//!
//! The backend takes `sextant_agent_leader` as the agent's heartbeat, and a staleness marker on it as a clean stop (ADR 60).

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use sextant_agent_buffer::Buffer;
use sextant_agent_source::Context;
use sextant_model::{Labels, LabelsBuilder, METRIC_NAME, TenantId, clock, stale_nan};
use sextant_proto::WriteRequest;
use sextant_runtime::metrics::{Metrics, append_text};
use tokio::time::{MissedTickBehavior, interval};

use crate::{
    active::float_write,
    exposition::{Entry, ParseError, TextParser},
    host::host_name,
    plan::sources,
};

/// Adds the metrics of an agent that has done nothing, for the reference.
pub fn describe_metrics(metrics: &mut Metrics) {
    collect_role(metrics, false);
    collect_targets(metrics, Vec::new());
    Buffer::describe_metrics(metrics);
    sources().for_each(|spec| (spec.describe_metrics)(metrics));
}

pub(crate) fn collect_role(metrics: &mut Metrics, is_leader: bool) {
    let mut m = metrics.group("sextant_agent");
    m.add_by("build_info", "Version of this agent.", "version", [(env!("CARGO_PKG_VERSION"), 1_u64)]);
    m.add("leader", "Whether this agent does the work that is done once per cluster.", is_leader);
}

/// A `job` and an `instance` whose series only this agent writes, and how often it does.
pub(crate) type OwnTarget = ([String; 2], Duration);

pub(crate) fn collect_targets(metrics: &mut Metrics, targets: Vec<OwnTarget>) {
    // The endpoints of a kubelet share both labels.
    let mut longest = BTreeMap::new();
    for (target, interval) in targets {
        let known = longest.entry(target).or_insert(interval);
        *known = interval.max(*known);
    }
    metrics.group("sextant_agent").add_series(
        "target_interval_seconds",
        "How often this agent collects a target, so that the backend knows which ones fall silent with it. It is written, but not served.",
        ["scrape_job", "scrape_instance"],
        longest.into_iter().map(|(target, interval)| (target, interval.as_secs_f64())),
    );
}

/// Adds the standard `process_*` metrics, from `/proc/self`.
pub fn collect_process_metrics(metrics: &mut Metrics, started_s: f64) {
    let mut m = metrics.group("process");
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The second field, the command name, may contain spaces. Numbers are those of proc(5).
    let field = |number: usize| -> Option<u64> {
        stat.rsplit_once(')')?.1.split_whitespace().nth(number - 3)?.parse().ok()
    };
    if let [Some(user), Some(system), Some(mapped), Some(pages)] = [14, 15, 23, 24].map(field) {
        let seconds = (user + system) as f64 / rustix::param::clock_ticks_per_second() as f64;
        m.add("cpu_seconds_total", "User and system CPU time.", seconds);
        m.add("virtual_memory_bytes", "Virtual memory size.", mapped);
        m.add("resident_memory_bytes", "Resident memory size.", pages * rustix::param::page_size() as u64);
    }
    if let Ok(fds) = std::fs::read_dir("/proc/self/fd") {
        m.add("open_fds", "Open file descriptors.", fds.count() as u64);
    }
    m.add("max_fds", "Limit of open file descriptors.", sextant_config::sockets::open_files_max() as u64);
    m.add("start_time_seconds", "Unix time at which the process started.", started_s);
}

/// Writes the agent's own metrics to the backend.
pub(crate) struct Reporter<'a> {
    context: &'a Context,
    written: HashSet<Labels>,
    last_ms: i64,
}

impl<'a> Reporter<'a> {
    pub fn new(context: &'a Context) -> Self {
        Self { context, written: HashSet::new(), last_ms: 0 }
    }

    /// Writes what `collect` adds, every `agent.host_interval`. It never returns.
    pub async fn run(&mut self, collect: impl Fn(&mut Metrics)) {
        let context = self.context;
        let mode = context.config.text("agent.mode");
        // Several cluster agents may share a node.
        let instance = if mode == "cluster" { host_name() } else { context.node_name.clone() };
        let mut target = LabelsBuilder::default();
        target.set("job", "sextant-agent").set("instance", &instance).set("mode", mode);
        let mut ticks = interval(context.config.duration("agent.host_interval").max(Duration::from_secs(1)));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            let mut text = String::new();
            append_text(&mut text, &collect);
            match samples(&text, &target) {
                Ok(request) => self.write(request).await,
                Err(error) => tracing::error!(%error, "cannot read the agent's own metrics"),
            }
        }
    }

    /// Ends all series, which tells the backend that the agent has stopped on purpose.
    pub async fn end(&mut self) {
        self.write(WriteRequest::default()).await;
    }

    async fn write(&mut self, mut request: WriteRequest) {
        // A marker must not replace the last sample.
        self.last_ms = clock::now_ms().max(self.last_ms + 1);
        // A verdict or an error must end with its cause.
        let current = request.series.iter().map(|series| series.labels.clone()).collect();
        let ended = self.written.difference(&current).cloned();
        request.series.extend(ended.map(|labels| float_write(labels, self.last_ms, stale_nan())));
        self.written = current;
        // The buffer logs its errors.
        drop(self.context.samples.write(&TenantId::anonymous().unrestricted(), request).await);
    }
}

pub(crate) fn samples(text: &str, target: &LabelsBuilder) -> Result<WriteRequest, ParseError> {
    let (mut parser, mut request, now) =
        (TextParser::new(text.as_bytes())?, WriteRequest::default(), clock::now_ms());
    while let Some(entry) = parser.next_entry()? {
        if let Entry::Sample(line) = entry {
            let (parsed, mut labels) = (line.labels()?, target.clone());
            labels.set(METRIC_NAME, &parsed.name);
            for (name, value) in &parsed.labels {
                labels.set(name, value);
            }
            request.series.push(float_write(labels.build(), now, line.value));
        }
    }
    Ok(request)
}
