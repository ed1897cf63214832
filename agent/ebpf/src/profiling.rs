//! The source `profiling`: samples stacks on every CPU, and sends a CPU profile for each container or service.

mod metrics;
mod sample;
mod sampler;
mod window;

use std::{
    mem,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::Result;
use async_trait::async_trait;
use sextant_agent_source::{Context, Finding, Request, Scope, Source, SourceSpec, Stop, stopped};
use sextant_config::{Key, Kind, parse_duration};
use sextant_ebpf::Error;
use sextant_runtime::metrics::Metrics;
use tokio::{sync::mpsc, task::spawn_blocking};

use self::{
    metrics::Counters,
    sampler::Sampler,
    window::{Stacks, into_profiles},
};
use crate::{
    feature::Feature,
    selection::{self, REFRESH_INTERVAL, Selection},
};

const ENABLED: Key =
    Key::new("agent.ebpf.profiling", Kind::Bool, "false", "Profile the CPU of processes with eBPF.");

const FREQUENCY: Key = Key::new(
    "agent.ebpf.profiling_frequency",
    Kind::Integer,
    "19",
    "Samples per second on each CPU, from 1 to 1000. A prime avoids running in step with periodic work.",
)
.checked_by(|text| match text.parse() {
    Ok(1..=1000) => Ok(()),
    _ => Err("must be from 1 to 1000".to_owned()),
});

const INTERVAL: Key = Key::new(
    "agent.ebpf.profiling_interval",
    Kind::Duration,
    "10s",
    "How much time one CPU profile covers, from 100ms to 5m.",
)
.checked_by(|text| match parse_duration(text)?.as_millis() {
    100..=300_000 => Ok(()),
    _ => Err("must be from 100ms to 5m".to_owned()),
});

pub(crate) const SOURCE: SourceSpec = SourceSpec {
    name: "profiling",
    scope: Scope::Node,
    keys: &[ENABLED, FREQUENCY, INTERVAL, selection::PIDS, selection::CGROUPS, selection::NAMESPACES],
    open,
    describe_metrics: |metrics| Counters::default().collect(metrics),
};

/// How long stacks wait for Kubernetes to report their pod or container.
const POD_WAIT: Duration = Duration::from_secs(5);
/// Limits the memory of waiting stacks.
const WAITING_SIZE_MAX: usize = 2 << 20;

fn open(context: &Context) -> Result<Option<Arc<dyn Source>>> {
    if !context.config.flag(ENABLED.path) {
        return Ok(None);
    }
    Ok(Some(Arc::new(Profiler {
        selection: Selection::of(context)?,
        period: Duration::from_secs(1) / context.config.integer(FREQUENCY.path) as u32,
        interval: context.config.duration(INTERVAL.path),
        context: context.clone(),
        counters: Arc::default(),
        feature: Arc::new(Feature::new("profiling")),
    })))
}

#[derive(Clone)]
struct Profiler {
    context: Context,
    selection: Selection,
    period: Duration,
    interval: Duration,
    counters: Arc<Counters>,
    feature: Arc<Feature>,
}

#[async_trait]
impl Source for Profiler {
    async fn run(&self, stop: Stop) -> Result<()> {
        let (sender, mut windows) = mpsc::channel(1);
        let (profiler, thread_stop) = (self.clone(), stop.clone());
        let thread = spawn_blocking(move || profiler.sample(&thread_stop, &sender));
        let mut waiting = Vec::new();
        while let Some(window) = windows.recv().await {
            waiting.extend(window);
            let mut size = 0;
            let may_wait = |stacks: &Stacks| {
                let is_pending = stacks.age() < POD_WAIT && !stacks.identify(&self.context).is_complete;
                size += if is_pending { stacks.size() } else { 0 };
                is_pending && size <= WAITING_SIZE_MAX
            };
            let ready;
            (waiting, ready) = waiting.into_iter().partition(may_wait);
            self.send(ready).await;
        }
        self.send(waiting).await;
        self.counters.is_running.store(false, Relaxed);
        if let Err(error) = thread.await? {
            self.feature.fail(&error);
            stopped(stop).await;
        }
        Ok(())
    }

    async fn check(&self) -> Vec<Finding> {
        const LOAD: &str = "load the CPU profiler";
        let profiler = self.clone();
        let check = move || {
            let mut findings = match Sampler::start(&profiler.selection, profiler.period) {
                Ok(sampler) => [vec![Finding::new(LOAD, Ok(()))], sampler.check()].concat(),
                Err(error) => vec![Finding::new(LOAD, Err(error.to_string()))],
            };
            findings.extend(profiler.selection.check());
            findings
        };
        let failed = |error| vec![Finding::new(LOAD, Err(format!("{error}")))];
        spawn_blocking(check).await.unwrap_or_else(failed)
    }

    fn collect_metrics(&self, metrics: &mut Metrics) {
        self.feature.collect(metrics);
        self.counters.collect(metrics);
    }
}

impl Profiler {
    /// Blocks until `stop`, and sends the stacks of each interval.
    fn sample(&self, stop: &Stop, windows: &mpsc::Sender<Vec<Stacks>>) -> Result<(), Error> {
        let mut sampler = Sampler::start(&self.selection, self.period)?;
        for Finding { subject, problem, .. } in [sampler.check(), self.selection.check()].concat() {
            if let Some(problem) = problem {
                tracing::warn!("the CPU profiler cannot {subject}: {problem}");
            }
        }
        self.counters.is_running.store(true, Relaxed);
        let (mut window_start, mut refreshed_at) = (Instant::now(), Instant::now());
        let mut was_refreshed = true;
        loop {
            let is_last = *stop.borrow() || stop.has_changed().is_err() || windows.is_closed();
            if is_last {
                sampler.stop();
            }
            sampler.read((window_start + self.interval).min(refreshed_at + REFRESH_INTERVAL));
            if is_last || sampler.is_full() || window_start.elapsed() >= self.interval {
                window_start = Instant::now();
                let _ = windows.blocking_send(sampler.finish_window());
            }
            sampler.report(&self.counters);
            if is_last {
                return Ok(());
            }
            if refreshed_at.elapsed() >= REFRESH_INTERVAL {
                refreshed_at = Instant::now();
                let result = sampler.refresh(&self.selection);
                if mem::replace(&mut was_refreshed, result.is_ok())
                    && let Err(error) = result
                {
                    tracing::warn!("some processes are not profiled: {error}");
                }
            }
        }
    }

    async fn send(&self, stacks: Vec<Stacks>) {
        if stacks.is_empty() {
            return;
        }
        let samples = stacks.iter().map(Stacks::sample_count).sum();
        let profiles = into_profiles(stacks, &self.context, self.period);
        let push = async { self.context.outbox.push(Some(Request::profiles(&profiles)?), Vec::new()).await };
        if let Err(error) = push.await {
            self.counters.unbuffered.fetch_add(samples, Relaxed);
            tracing::warn!("cannot buffer CPU profiles: {error}");
        }
    }
}
