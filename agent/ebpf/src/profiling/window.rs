//! Counts the stacks of one interval, and turns them into profiles.

use std::time::{Duration, Instant};

use foldhash::HashMap;
use sextant_agent_source::{Context, now_ns};
use sextant_ebpf_symbols::{ProcessId, Symbol};
use sextant_model::{Labels, LabelsBuilder};
use sextant_profiles::{Frame, Profile, ValueType};

use super::sample::Sample;
use crate::identity::{Identity, Process};

/// A window of this size ends early, which also limits the size of a request.
const SIZE_MAX: usize = 3 << 20;
/// An estimate of what a map needs for an entry, besides the contents of its key.
const ENTRY_SIZE: usize = 96;

pub(super) struct Window {
    start_ns: i64,
    started_at: Instant,
    /// Indexes into `stacks`.
    processes: HashMap<ProcessId, usize>,
    stacks: Vec<Stacks>,
    size: usize,
}

/// The samples of all processes with the same executable, service and container.
pub(super) struct Stacks {
    /// With the pid 0.
    owner: Process,
    start_ns: i64,
    started_at: Instant,
    duration: Duration,
    frames: HashMap<Symbol, u32>,
    /// The outermost frame comes first.
    counts: HashMap<Vec<u32>, u64>,
    size: usize,
}

impl Window {
    pub fn new() -> Self {
        let (processes, stacks, size) = Default::default();
        Self { start_ns: now_ns(), started_at: Instant::now(), processes, stacks, size }
    }

    /// The innermost frame comes first.
    pub fn add(&mut self, sample: &Sample<'_>, frames: &[Symbol]) {
        let index = *self.processes.entry(sample.process).or_insert_with(|| {
            let owner = owner_of(sample);
            self.size += ENTRY_SIZE;
            self.stacks.iter().position(|stacks| stacks.owner == owner).unwrap_or_else(|| {
                self.size += 1024 + owner.service.as_ref().map_or(0, String::len);
                let (duration, frames, counts, size) = Default::default();
                let (start_ns, started_at) = (self.start_ns, self.started_at);
                self.stacks.push(Stacks { owner, start_ns, started_at, duration, frames, counts, size });
                self.stacks.len() - 1
            })
        });
        self.size += self.stacks[index].add(frames);
    }

    pub fn is_full(&self) -> bool {
        self.size >= SIZE_MAX
    }

    pub fn finish(mut self) -> Vec<Stacks> {
        let duration = self.started_at.elapsed();
        self.stacks.iter_mut().for_each(|stacks| stacks.duration = duration);
        self.stacks
    }
}

fn owner_of(sample: &Sample<'_>) -> Process {
    if sample.is_kernel_thread {
        return Process::new(0, "kernel".to_owned(), "");
    }
    Process {
        pid: 0,
        ..Process::observed(sample.process.pid, sample.executable(), &sample.cgroup(), sample.origin)
    }
}

impl Stacks {
    /// Returns by how much it grew.
    fn add(&mut self, frames: &[Symbol]) -> usize {
        let before = self.size;
        let index_of = |symbol: &Symbol| {
            self.frames.get(symbol).copied().unwrap_or_else(|| {
                let index = self.frames.len() as u32;
                self.frames.insert(symbol.clone(), index);
                self.size += ENTRY_SIZE + symbol.function.len() + symbol.module.len();
                index
            })
        };
        let stack = frames.iter().rev().map(index_of).collect();
        *self.counts.entry(stack).or_insert_with(|| {
            self.size += ENTRY_SIZE + frames.len() * size_of::<u32>();
            0
        }) += 1;
        self.size - before
    }

    pub fn size(&self) -> usize {
        self.size
    }

    pub fn sample_count(&self) -> u64 {
        self.counts.values().sum()
    }

    /// The time since the end of the window.
    pub fn age(&self) -> Duration {
        self.started_at.elapsed().saturating_sub(self.duration)
    }

    pub fn identify(&self, context: &Context) -> Identity {
        self.owner.identify(context.pods.as_ref())
    }

    fn labels(&self, context: &Context) -> Labels {
        let identity = self.identify(context);
        let mut labels = LabelsBuilder::default();
        labels.set("service_name", &identity.service).set("container", &identity.container);
        labels.set("cluster", &context.cluster_name).set("node", &context.node_name);
        if let Some(pod) = &identity.pod {
            labels.set("namespace", &pod.namespace).set("pod", &pod.name);
        }
        labels.build()
    }
}

/// One profile for each window and set of labels.
pub(super) fn into_profiles(all: Vec<Stacks>, context: &Context, period: Duration) -> Vec<Profile> {
    let (cpu, period) = (ValueType::new("cpu", "nanoseconds"), period.as_nanos() as i64);
    let mut profiles: HashMap<(i64, Labels), Profile> = HashMap::default();
    for stacks in all {
        let key = (stacks.start_ns, stacks.labels(context));
        let profile = profiles.entry(key).or_insert_with_key(|(time_ns, labels)| Profile {
            name: "process_cpu".to_owned(),
            labels: labels.clone(),
            time_ns: *time_ns,
            duration_ns: stacks.duration.as_nanos() as i64,
            period_type: cpu.clone(),
            period,
            sample_types: vec![cpu.clone()],
            ..Profile::default()
        });
        let first = profile.frames.len();
        profile.frames.resize(first + stacks.frames.len(), Frame::default());
        for (symbol, index) in stacks.frames {
            let (function, file) = (symbol.function.to_string(), symbol.module.to_string());
            profile.frames[first + index as usize] = Frame { function, file, line: 0 };
        }
        profile.samples.extend(stacks.counts.into_iter().map(|(stack, count)| sextant_profiles::Sample {
            stack: stack.into_iter().map(|index| index + first as u32).collect(),
            values: vec![count as i64 * period],
            ..Default::default()
        }));
    }
    profiles.into_values().collect()
}
