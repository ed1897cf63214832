//! Runs the probe, and turns its samples into named stacks at once, while their processes still exist.

use std::{
    collections::BTreeMap,
    fs, mem,
    path::Path,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use rustix::{
    event::{PollFd, PollFlags, poll},
    thread::{CapabilitySet, capabilities},
};
use sextant_agent_source::Finding;
use sextant_ebpf::{
    Error, Probes,
    aya::{
        maps::{HashMap, MapData, RingBuf},
        programs::{
            PerfEvent,
            perf_event::{PerfEventConfig, PerfEventLinkId, PerfEventScope, SamplePolicy, SoftwareEvent},
        },
        util::online_cpus,
    },
    profiling_object,
};
use sextant_ebpf_symbols::{JitSettings, KernelSymbols, PythonSettings, Symbol, Symbolizer};

use super::{
    metrics::Counters,
    sample::Sample,
    window::{Stacks, Window},
};
use crate::selection::Selection;

const PROGRAM: &str = "take_sample";
const DROP_FILTER_FULL: u32 = 0;
const DROP_BUFFER_FULL: u32 = 1;
const DROP_STACK_SHORTENED: u32 = 2;

pub(super) struct Sampler {
    probes: Probes,
    ring: RingBuf<MapData>,
    pythons: HashMap<MapData, u64, PythonSettings>,
    jits: HashMap<MapData, u64, JitSettings>,
    period: Duration,
    /// By CPU.
    clocks: BTreeMap<u32, PerfEventLinkId>,
    kernel: KernelSymbols,
    symbolizer: Symbolizer,
    window: Window,
    samples: u64,
    stacks_unknown: u64,
}

impl Sampler {
    pub fn start(selection: &Selection, period: Duration) -> Result<Self, Error> {
        let mut probes = selection.load(profiling_object())?;
        probes.program::<PerfEvent>(PROGRAM)?.load().map_err(Error::during("load the CPU profiler"))?;
        let proc = Path::new("/proc");
        let mut sampler = Self {
            ring: probes.take_map("samples")?,
            pythons: probes.take_map("pythons")?,
            jits: probes.take_map("jits")?,
            probes,
            period,
            clocks: BTreeMap::new(),
            kernel: KernelSymbols::read(proc),
            symbolizer: Symbolizer::new(proc),
            window: Window::new(),
            samples: 0,
            stacks_unknown: 0,
        };
        sampler.follow_cpus().map_err(|error| error.with_hint(perf_restriction().as_deref()))?;
        Ok(sampler)
    }

    /// Warnings about what leaves frames without names.
    pub fn check(&self) -> Vec<Finding> {
        let needed = CapabilitySet::SYS_PTRACE;
        let may_trace = capabilities(None).is_ok_and(|held| held.effective.contains(needed));
        let hidden =
            "/proc/kallsyms shows no addresses; grant CAP_SYSLOG, and set kernel.kptr_restrict below 2";
        let finding = |subject, is_fine: bool, problem: &str| {
            Finding::new(subject, is_fine.then_some(()).ok_or(problem.to_owned())).optional()
        };
        vec![
            finding("name kernel frames", !self.kernel.is_empty(), hidden),
            finding("name the frames of other users' processes", may_trace, "the agent lacks CAP_SYS_PTRACE"),
        ]
    }

    /// Follows the cgroups and CPUs that come and go.
    pub fn refresh(&mut self, selection: &Selection) -> Result<(), Error> {
        selection.refresh(&mut self.probes).and(self.follow_cpus())
    }

    fn follow_cpus(&mut self) -> Result<(), Error> {
        let cpus = online_cpus().map_err(|(path, error)| Error::during(format!("read {path}"))(error))?;
        self.sample_on(&cpus)
    }

    fn sample_on(&mut self, cpus: &[u32]) -> Result<(), Error> {
        let program = self.probes.program::<PerfEvent>(PROGRAM)?;
        for (_, clock) in self.clocks.extract_if(.., |cpu, _| cpus.binary_search(cpu).is_err()) {
            let _ = program.detach(clock);
        }
        for &cpu in cpus {
            if self.clocks.contains_key(&cpu) {
                continue;
            }
            let clock = program.attach(
                PerfEventConfig::Software(SoftwareEvent::CpuClock),
                PerfEventScope::AllProcessesOneCpu { cpu },
                SamplePolicy::Period(self.period.as_nanos() as u64),
                false,
            );
            self.clocks.insert(cpu, clock.map_err(Error::during(format!("sample CPU {cpu}")))?);
        }
        Ok(())
    }

    /// Takes no more samples. The next [`Self::read`] returns when it has read the remaining ones.
    pub fn stop(&mut self) {
        let _ = self.sample_on(&[]);
    }

    /// Adds samples to the window until `deadline`, or until the window is full.
    pub fn read(&mut self, deadline: Instant) {
        let (mut frames, unknown) = (Vec::new(), Symbol::unknown());
        let is_stopped = self.clocks.is_empty();
        loop {
            while let Some(bytes) = self.ring.next() {
                let Some(sample) = Sample::parse(&bytes) else { continue };
                frames.clear();
                self.kernel.resolve(sample.kernel_frames(), &mut frames);
                let Sample { process, code_pages, python, jit, .. } = sample;
                if let Some(stack) = &sample.user_stack {
                    let (python, jit) = self.symbolizer.resolve_with_runtimes(
                        process,
                        code_pages,
                        stack,
                        python,
                        jit,
                        &mut frames,
                    );
                    // If these fail, the next sample tries again.
                    let _ = python.map(|settings| self.pythons.insert(&process.stack_start, &settings, 0));
                    let _ = jit.map(|settings| {
                        self.jits.insert(&(process.start_time ^ process.stack_start), &settings, 0)
                    });
                }
                if frames.is_empty() {
                    frames.push(unknown.clone());
                }
                self.samples += 1;
                self.stacks_unknown += u64::from(frames.last() == Some(&unknown));
                self.window.add(&sample, &frames);
                if !is_stopped && (self.window.is_full() || Instant::now() >= deadline) {
                    return;
                }
            }
            let Some(left) = deadline.checked_duration_since(Instant::now()).filter(|_| !is_stopped) else {
                return;
            };
            let _ = poll(&mut [PollFd::new(&self.ring, PollFlags::IN)], left.try_into().ok().as_ref());
        }
    }

    pub fn is_full(&self) -> bool {
        self.window.is_full()
    }

    pub fn finish_window(&mut self) -> Vec<Stacks> {
        self.symbolizer.expire();
        mem::replace(&mut self.window, Window::new()).finish()
    }

    pub fn report(&mut self, counters: &Counters) {
        counters.samples.store(self.samples, Relaxed);
        counters.stacks_unknown.store(self.stacks_unknown, Relaxed);
        counters.filter_full.store(self.probes.drops(DROP_FILTER_FULL), Relaxed);
        counters.ring_buffer_full.store(self.probes.drops(DROP_BUFFER_FULL), Relaxed);
        counters.stacks_shortened.store(self.probes.drops(DROP_STACK_SHORTENED), Relaxed);
    }
}

/// Debian's kernels have a level above 2, at which `CAP_PERFMON` is not enough.
fn perf_restriction() -> Option<String> {
    let level: i32 = fs::read_to_string("/proc/sys/kernel/perf_event_paranoid").ok()?.trim().parse().ok()?;
    let is_admin = capabilities(None).ok()?.effective.contains(CapabilitySet::SYS_ADMIN);
    let cure = "set it to 2, or grant CAP_SYS_ADMIN (ebpf.sysAdmin=true in the chart)";
    (level > 2 && !is_admin).then(|| format!("the sysctl kernel.perf_event_paranoid is {level}: {cure}"))
}
