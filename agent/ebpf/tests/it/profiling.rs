//! The CPU profiler. A stack is written as its functions, the outermost first, each followed by `;`.

pub mod containers;
mod jit;
mod native;
mod python;
mod runtimes;

use std::{
    collections::BTreeMap,
    fs,
    os::unix::process::CommandExt,
    path::Path,
    process::{Command, Stdio},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
use sextant_agent_ebpf::SOURCES;
use sextant_agent_source::{Pods, Source, testing::Recorder};
use sextant_profiles::Profile;
use sextant_runtime::metrics::append_text;
use sextant_testkit::{Process, eventually, needs};
use tempfile::TempDir;
use tokio::sync::watch;

/// Shell commands that run in a directory of their own until the test ends.
struct Workload {
    child: Process,
    dir: TempDir,
}

impl Workload {
    /// Runs `prepare` to its end, then starts `run`. In both, `build NAME FLAG...` compiles `workload.c`.
    fn start(prepare: &str, run: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("workload.c"), include_str!("profiling/workload.c")).unwrap();
        fs::write(dir.path().join("workload.go"), include_str!("profiling/workload.go")).unwrap();
        let shell = |script: &str| {
            let mut command = Command::new("sh");
            let script = format!("build() {{ cc -O2 workload.c -o \"$@\"; }}\n{script}");
            command.args(["-ec", &script]).current_dir(dir.path()).stdout(Stdio::null());
            command
        };
        assert!(shell(prepare).status().unwrap().success(), "{prepare}");
        let child = Process::spawn(shell(run).process_group(0));
        Self { dir, child }
    }

    fn touch(&self, name: &str) {
        fs::write(self.dir.path().join(name), "").unwrap();
    }

    fn profile(&self) -> Profiler {
        Profiler::start(&[("agent.ebpf.pids", &self.child.id().to_string())], None)
    }
}

fn open(
    recorder: &Arc<Recorder>,
    flags: &[(&str, &str)],
    pods: Option<Pods>,
) -> anyhow::Result<Option<Arc<dyn Source>>> {
    let spec = SOURCES.iter().find(|spec| spec.name == "profiling").unwrap();
    let mut context = recorder.context(spec.keys, flags, Path::new("/"))?;
    context.pods = pods;
    (spec.open)(&context)
}

struct Profiler {
    recorder: Arc<Recorder>,
    source: Arc<dyn Source>,
    stop: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

impl Profiler {
    fn start(flags: &[(&str, &str)], pods: Option<Pods>) -> Self {
        let mut all = BTreeMap::from([
            ("agent.ebpf.profiling", "true"),
            ("agent.ebpf.profiling-frequency", "499"),
            ("agent.ebpf.profiling-interval", "200ms"),
        ]);
        all.extend(flags.iter().copied());
        let recorder = Arc::new(Recorder::default());
        let source = open(&recorder, &Vec::from_iter(all), pods).unwrap().unwrap();
        let (stop, stopped) = watch::channel(false);
        let running = source.clone();
        let thread = thread::spawn(move || block_on(running.run(stopped)).unwrap());
        Self { recorder, source, stop, thread: Some(thread) }
    }

    fn profiles(&self) -> Vec<Profile> {
        self.recorder.profiles().unwrap()
    }

    /// Waits until `count` samples of a service have `part` in their stack, and returns all of its stacks.
    #[track_caller]
    fn wait_for(&self, service: &str, part: &str, count: i64) -> Stacks {
        eventually(|| {
            // Decoding the profiles in a tight loop would take the CPU from the workload.
            thread::sleep(Duration::from_millis(count as u64));
            let stacks = Stacks::of(&self.profiles(), service);
            if stacks.count(part) >= count {
                return Ok(stacks);
            }
            assert!(stacks.count("") < 5000, "{part} is rare in {stacks:#?}");
            let problems: Vec<_> =
                self.metrics().lines().filter(|l| !l.starts_with('#')).map(String::from).collect();
            Err(format!("too few samples of {service} in {part}: {stacks:#?} {problems:#?}"))
        })
    }

    fn metrics(&self) -> String {
        let mut text = String::new();
        append_text(&mut text, |metrics| self.source.collect_metrics(metrics));
        text
    }

    fn metric(&self, name: &str) -> i64 {
        let prefix = format!("sextant_agent_profiling_{name} ");
        self.metrics().lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse::<f64>().unwrap()
            as i64
    }

    fn stop(&mut self) {
        self.stop.send_replace(true);
        self.thread.take().unwrap().join().unwrap();
    }
}

/// Capabilities belong to a thread, and the threads that it starts inherit them.
fn keep_capabilities(effective: CapabilitySet) {
    set_capabilities(None, CapabilitySets { effective, ..capabilities(None).unwrap() }).unwrap();
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// The number of samples of each stack.
#[derive(Debug)]
struct Stacks(BTreeMap<String, i64>);

impl Stacks {
    fn of(profiles: &[Profile], service: &str) -> Self {
        let mut stacks = BTreeMap::new();
        for profile in profiles.iter().filter(|profile| profile.labels.get("service_name") == Some(service)) {
            for sample in &profile.samples {
                let names =
                    sample.stack.iter().flat_map(|&index| [&profile.frames[index as usize].function, ";"]);
                *stacks.entry(names.collect()).or_default() += sample.values[0] / profile.period;
            }
        }
        Self(stacks)
    }

    fn count(&self, part: &str) -> i64 {
        self.0.iter().filter(|(stack, _)| stack.contains(part)).map(|(_, count)| count).sum()
    }

    /// Asserts that nine in ten of the samples with `among` in their stack also have `part`.
    #[track_caller]
    fn assert_most(&self, among: &str, part: &str) {
        let both = self.0.iter().filter(|(stack, _)| stack.contains(among) && stack.contains(part));
        let count: i64 = both.map(|(_, count)| count).sum();
        assert!(count > 0 && count * 10 >= self.count(among) * 9, "{part} is rare in {self:#?}");
    }
}

#[test]
fn is_off_by_default_and_rejects_values_out_of_range() {
    let recorder = Arc::default();
    assert!(open(&recorder, &[], None).unwrap().is_none());
    for (flag, value) in [("frequency", "0"), ("frequency", "1001"), ("interval", "0s"), ("interval", "1h")] {
        let error = open(&recorder, &[(&format!("agent.ebpf.profiling-{flag}"), value)], None).err().unwrap();
        assert!(error.to_string().contains("must be from"), "{error}");
    }
}

#[needs(privilege = "bpf", program = "cc")]
#[test]
fn sends_every_sample_of_selected_processes_at_shutdown() {
    let observed = Workload::start("build shop", "exec ./shop split");
    let _other = Workload::start("build other", "exec ./other split");
    let pid = observed.child.id().to_string();
    let mut profiler =
        Profiler::start(&[("agent.ebpf.pids", &pid), ("agent.ebpf.profiling-interval", "5m")], None);
    assert!(block_on(profiler.source.check()).iter().all(|finding| finding.problem.is_none()));
    eventually(|| (profiler.metric("samples_total") >= 100).then_some(()).ok_or(profiler.metrics()));
    assert_eq!((profiler.metric("up"), profiler.profiles().len()), (1, 0));
    profiler.stop();

    let profiles = profiler.profiles();
    let [profile] = &profiles[..] else { panic!("{profiles:?}") };
    assert_eq!(profile.type_id(&profile.sample_types[0]), "process_cpu:cpu:nanoseconds:cpu:nanoseconds");
    let labels: Vec<_> = profile.labels.iter().collect();
    assert_eq!(labels, [("cluster", "test"), ("node", "node-1"), ("service_name", "shop")]);
    assert_eq!(profile.period, 1_000_000_000 / 499);
    assert!((profile.time_ns..profile.time_ns + 600_000_000_000).contains(&sextant_agent_source::now_ns()));
    assert_eq!(Stacks::of(&profiles, "shop").count(""), profiler.metric("samples_total"));
}

#[test]
fn without_privilege_it_says_why_and_does_not_fail() {
    keep_capabilities(CapabilitySet::empty());
    let mut profiler = Profiler::start(&[("agent.ebpf.pids", &std::process::id().to_string())], None);
    let problem = block_on(profiler.source.check()).remove(0).problem.unwrap();
    assert!(problem.contains("lacks CAP_BPF"), "{problem}");
    assert_eq!(profiler.metric("up"), 0);
    assert!(!profiler.thread.as_ref().unwrap().is_finished());
    profiler.stop();
}

#[needs(privilege = "bpf", program = "cc", program = "setpriv")]
#[test]
fn needs_no_cap_sys_admin() {
    let workload = Workload::start(
        "build shop; chmod 755 .",
        "exec 3<shop; rm shop; exec setpriv --reuid=65534 /proc/self/fd/3 kernel",
    );
    // This thread must still be able to kill the workload.
    thread::scope(|scope| {
        scope.spawn(|| {
            keep_capabilities(CapabilitySet::BPF | CapabilitySet::PERFMON | CapabilitySet::SYS_PTRACE);
            let profiler = workload.profile();
            profiler.wait_for("shop", "main;read_zeros;read;", 50);
        });
    });
}

#[needs(privilege = "bpf", program = "cc")]
#[test]
fn counts_what_it_drops_while_the_outbox_is_blocked() {
    let workload = Workload::start("build shop", "exec ./shop deep");
    let profiler = workload.profile();
    let requests = profiler.recorder.requests.lock();
    let dropped = || profiler.metric(r#"dropped_samples_total{reason="ring_buffer"}"#);
    // The ring buffer holds some 300 samples, which is 0.6 s of CPU time.
    let ticks = || {
        let stat = fs::read_to_string(format!("/proc/{}/stat", workload.child.id())).unwrap();
        stat.split(' ').nth(13).unwrap().parse::<u64>().unwrap()
    };
    eventually(|| (profiler.metric("samples_total") > 0).then_some(()).ok_or(profiler.metrics()));
    let start = ticks();
    eventually(|| (ticks() > start + 200).then_some(()).ok_or(String::from("too little CPU time")));
    drop(requests);
    eventually(|| (dropped() > 0).then_some(()).ok_or(profiler.metrics()));
    assert!(profiler.metric(r#"incomplete_stacks_total{reason="shortened"}"#) > 0);
}
