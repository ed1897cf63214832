//! Injects and heals faults.

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use sextant_testkit::{free_address, within};

use super::faults::{Action, Fault};
use crate::{
    client::Client,
    cluster::{Cluster, Process, running},
};

/// An unused MAC address. Packets sent to it are silently dropped.
const NOWHERE: &str = "02:00:00:00:00:01";
/// The name of the file that fills a disk.
const FILLER: &str = "checker-filler";

/// An attempt to inject or heal a fault.
pub struct Event {
    /// The time since the start of the run.
    pub at: Duration,
    /// The description.
    pub what: String,
    /// Whether it succeeded.
    pub done: bool,
}

impl Event {
    /// An event that happens now. It is also printed.
    pub fn logged(began: Instant, what: String, done: bool) -> Self {
        let at = began.elapsed();
        eprintln!("{:7.1} s  {what}", at.as_secs_f64());
        Self { at, what, done }
    }
}

/// Injects faults into a cluster. Heals all faults on drop.
pub struct Injector {
    file: PathBuf,
    cluster: Cluster,
    /// How far the right time is ahead of the machine's.
    skipped_seconds: AtomicI64,
}

impl Injector {
    /// Creates an injector for the cluster in a `cluster.json`. Heals the cluster first, in case an earlier run was
    /// interrupted.
    pub fn new(file: &Path) -> Result<Self> {
        let injector =
            Self { file: file.to_owned(), cluster: Cluster::read(file)?, skipped_seconds: AtomicI64::new(0) };
        injector.heal();
        Ok(injector)
    }

    /// Injects the faults on schedule until the run stops. Returns the events.
    pub fn run(&self, faults: &[Fault], began: Instant, stop: &AtomicBool) -> Vec<Event> {
        let mut events = Vec::new();
        let mut note = |what: String, outcome: Result<()>| {
            let done = outcome.is_ok();
            let what = outcome.map_or_else(|e| format!("{what}: failed: {e:#}"), |()| what.clone());
            events.push(Event::logged(began, what, done));
        };
        let wait = |until: Duration| {
            while !stop.load(Relaxed) && began.elapsed() < until {
                std::thread::sleep(Duration::from_millis(20));
            }
        };
        for fault in faults {
            wait(fault.at);
            if stop.load(Relaxed) {
                break;
            }
            note(fault.action.to_string(), self.begin(&fault.action));
            wait(fault.at + fault.lasts);
            note(format!("end of: {}", fault.action), self.end(&fault.action));
        }
        events
    }

    pub fn begin(&self, action: &Action) -> Result<()> {
        match action {
            Action::Kill(name) => {
                let pid = running(&self.file, name)?;
                std::fs::write(self.cluster.process(name)?.stopped(), "")?;
                Ok(kill_process(pid, Signal::KILL)?)
            }
            Action::Stop(name) => Ok(kill_process(running(&self.file, name)?, Signal::STOP)?),
            Action::Cut(pairs) => {
                for (from, to) in pairs {
                    let line = cut_command(self.cluster.process(from)?, self.cluster.process(to)?)?;
                    let done = Command::new("ip").args(&line).output().context("ip")?;
                    if !done.status.success() {
                        bail!("ip {}: {}", line.join(" "), String::from_utf8_lossy(&done.stderr).trim());
                    }
                }
                Ok(())
            }
            Action::DiskFull(name) => fill(self.cluster.process(name)?.disk.as_deref().context("no disk")?),
            Action::Store(mode) => self.store(mode),
            Action::Clock(name, seconds) => self.clock(name, *seconds),
        }
    }

    pub fn end(&self, action: &Action) -> Result<()> {
        match action {
            Action::Kill(name) => Ok(std::fs::remove_file(self.cluster.process(name)?.stopped())?),
            Action::Stop(name) => Ok(kill_process(running(&self.file, name)?, Signal::CONT)?),
            Action::Cut(pairs) => {
                for (from, to) in pairs {
                    mend(self.cluster.process(from)?, self.cluster.process(to)?);
                }
                Ok(())
            }
            Action::DiskFull(name) => Ok(std::fs::remove_file(
                self.cluster.process(name)?.disk.as_deref().context("no disk")?.join(FILLER),
            )?),
            Action::Store(_) => self.store("pass"),
            Action::Clock(name, _) => self.clock(name, 0),
        }
    }

    /// Sends SIGTERM, and waits for the exit. The supervisor then starts the process again.
    pub fn terminate(&self, name: &str, patience: Duration) -> Result<()> {
        let pid = running(&self.file, name)?;
        kill_process(pid, Signal::TERM)?;
        within(patience, || {
            ensure!(test_kill_process(pid).is_err(), "{name} still runs");
            Ok(())
        })
    }

    /// Waits until a killed process is gone.
    pub fn await_exit(&self, name: &str, patience: Duration) -> Result<()> {
        within(patience, || {
            ensure!(Cluster::read(&self.file)?.process(name)?.pid.is_none(), "{name} still runs");
            Ok(())
        })
    }

    /// Empties the data directory of a killed process. The directory itself may be a mount point.
    pub fn wipe(&self, name: &str, patience: Duration) -> Result<()> {
        self.await_exit(name, patience)?;
        for entry in std::fs::read_dir(self.cluster.process(name)?.folder.join("data"))? {
            let path = entry?.path();
            if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) }?;
        }
        Ok(())
    }

    /// Gives a killed process another name and cluster address, or its first ones back.
    pub fn relocate(&self, name: &str) -> Result<()> {
        let process = self.cluster.process(name)?;
        if std::fs::remove_file(process.moved()).is_err() {
            std::fs::write(process.moved(), free_address().replace("127.0.0.1", process.host()))?;
        }
        Ok(())
    }

    /// Lets time pass at once, for every process and for [`Self::now_ms`]. Healing does not undo it.
    pub fn skip(&self, seconds: i64) -> Result<()> {
        self.skipped_seconds.fetch_add(seconds, Relaxed);
        self.reset_clocks()
    }

    /// The right time, in Unix milliseconds.
    pub fn now_ms(&self) -> i64 {
        chrono::Utc::now().timestamp_millis() + self.skipped_seconds.load(Relaxed) * 1000
    }

    fn reset_clocks(&self) -> Result<()> {
        self.cluster
            .processes
            .iter()
            .filter(|p| p.clock_file.is_some())
            .try_for_each(|p| self.clock(&p.name, 0))
    }

    fn store(&self, mode: &str) -> Result<()> {
        let control = self.cluster.object_store.control.as_deref().context("no proxy")?;
        let address = control.trim_start_matches("http://");
        let answer = Client::with_timeout(address, Duration::from_secs(5)).request(
            "POST",
            "/mode",
            &[],
            mode.as_bytes(),
        )?;
        if answer.status != 200 {
            bail!("mode {mode}: {}", String::from_utf8_lossy(&answer.body));
        }
        Ok(())
    }

    fn clock(&self, name: &str, seconds: i64) -> Result<()> {
        let file = self.cluster.process(name)?.clock_file.as_deref().context("no clock")?;
        // Replace the file atomically, because the process may read it at any time.
        let new = file.with_extension("new");
        std::fs::write(&new, format!("{:+}\n", seconds + self.skipped_seconds.load(Relaxed)))?;
        Ok(std::fs::rename(&new, file)?)
    }

    /// Heals every possible fault.
    pub fn heal(&self) {
        // Ignore errors, because there may be nothing to undo.
        for p in self.cluster.processes.iter().filter(|p| p.is_sextant()) {
            let _ = std::fs::remove_file(p.stopped());
            if let Some(disk) = &p.disk {
                let _ = std::fs::remove_file(disk.join(FILLER));
            }
        }
        let _ = self.reset_clocks();
        for p in Cluster::read(&self.file).iter().flat_map(|c| &c.processes).filter(|p| p.is_sextant()) {
            if let Some(pid) = p.pid.and_then(|pid| Pid::from_raw(pid as i32)) {
                let _ = kill_process(pid, Signal::CONT);
            }
        }
        for from in &self.cluster.processes {
            for to in self.cluster.processes.iter().filter(|to| to.netns != from.netns) {
                mend(from, to);
            }
        }
        if self.cluster.object_store.control.is_some() {
            let _ = self.store("pass");
        }
    }
}

impl Drop for Injector {
    fn drop(&mut self) {
        self.heal();
    }
}

/// Returns the `ip` arguments that drop traffic from `from` to `to`, on both open and new connections.
fn cut_command(from: &Process, to: &Process) -> Result<Vec<String>> {
    let netns = from.netns.as_deref().with_context(|| format!("{} has no network namespace", from.name))?;
    let line = format!("-n {netns} neigh replace {} lladdr {NOWHERE} dev eth0 nud permanent", to.host());
    Ok(line.split(' ').map(str::to_owned).collect())
}

fn mend(from: &Process, to: &Process) {
    if let Some(netns) = &from.netns {
        // This fails if the link was not cut.
        let line = format!("-n {netns} neigh del {} dev eth0", to.host());
        let _ = Command::new("ip").args(line.split(' ')).output();
    }
}

/// Fills a file system.
fn fill(disk: &Path) -> Result<()> {
    let path = disk.join(FILLER);
    let mut file = std::fs::File::options()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| path.display().to_string())?;
    let full = |e: &std::io::Error| e.kind() == std::io::ErrorKind::StorageFull;
    for size in [1 << 20, 4096, 1] {
        let block = vec![1u8; size];
        loop {
            match file.write_all(&block) {
                Ok(()) => {}
                Err(e) if full(&e) => break,
                Err(e) => {
                    drop(std::fs::remove_file(&path));
                    bail!("{}: cannot fill the disk: {e}", path.display());
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{os::unix::process::ExitStatusExt, process::Child};

    use super::*;
    use crate::cluster::example;

    fn sleeper() -> sextant_testkit::Process {
        sextant_testkit::Process::spawn(Command::new("sleep").arg("600"))
    }

    fn state(pid: u32) -> char {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
        stat.rsplit_once(") ").unwrap().1.chars().next().unwrap()
    }

    #[test]
    fn processes_are_killed_and_stopped_and_everything_is_undone() {
        let dir = tempfile::tempdir().unwrap();
        let (mut killed, stopped) = (sleeper(), sleeper());
        let [a, b] = ["ingester-1", "querier-1"].map(|n| dir.path().join(n));
        let json = serde_json::json!({"name": "x", "replication": 1, "shards": 1, "object_store": {"url": "file:///x"},
            "processes": [
                {"name": "ingester-1", "role": "ingester", "pid": killed.id(), "folder": a, "listeners": {},
                 "clock_file": a.join("clock")},
                {"name": "querier-1", "role": "querier", "pid": stopped.id(), "folder": b, "listeners": {}}]});
        let file = dir.path().join("cluster.json");
        for folder in [&a, &b] {
            std::fs::create_dir(folder).unwrap();
        }
        std::fs::write(&file, json.to_string()).unwrap();
        let injector = Injector::new(&file).unwrap();
        injector.begin(&Action::Kill("ingester-1".to_owned())).unwrap();
        assert!(a.join("stopped").exists());
        assert_eq!(killed.wait().unwrap().signal(), Some(9));
        injector.begin(&Action::Stop("querier-1".to_owned())).unwrap();
        sextant_testkit::until("it stops", || state(stopped.id()) == 'T');
        injector.begin(&Action::Clock("ingester-1".to_owned(), -90)).unwrap();
        assert_eq!(std::fs::read_to_string(a.join("clock")).unwrap(), "-90\n");
        assert!(injector.begin(&Action::Store("refuse".to_owned())).is_err());
        drop(injector);
        assert!(!a.join("stopped").exists());
        assert_eq!(std::fs::read_to_string(a.join("clock")).unwrap(), "+0\n");
        sextant_testkit::until("it continues", || state(stopped.id()) != 'T');
    }

    #[test]
    fn a_cut_is_one_way_and_by_address() {
        let cluster = example(Path::new("/x"));
        let line = cut_command(&cluster.processes[1], &cluster.processes[2]).unwrap().join(" ");
        assert_eq!(
            line,
            "-n ns-ingester-1 neigh replace 10.1.1.4 lladdr 02:00:00:00:00:01 dev eth0 nud permanent"
        );
        assert!(cut_command(&Process::default(), &cluster.processes[2]).is_err());
    }

    /// A network namespace linked to this one. Removed on drop.
    struct Namespace(String);

    impl Namespace {
        fn create(subnet: &str) -> Self {
            let name = format!("sxt{}", std::process::id());
            let namespace = Self(name.clone());
            for line in [
                format!("netns add {name}"),
                format!("link add {name} type veth peer name eth0 netns {name}"),
                format!("addr add {subnet}.1/24 dev {name}"),
                format!("link set {name} up"),
                format!("-n {name} addr add {subnet}.2/24 dev eth0"),
                format!("-n {name} link set eth0 up"),
            ] {
                let done = Command::new("ip").args(line.split(' ')).output().unwrap();
                assert!(done.status.success(), "ip {line}: {}", String::from_utf8_lossy(&done.stderr));
            }
            namespace
        }

        /// A process in it that connects to an address and sends what it reads.
        fn sender(&self, address: std::net::SocketAddr) -> Child {
            let script = format!("exec cat >/dev/tcp/{}/{}", address.ip(), address.port());
            Command::new("nsenter")
                .args([&format!("--net=/run/netns/{}", self.0), "bash", "-c", &script])
                .stdin(std::process::Stdio::piped())
                .spawn()
                .unwrap()
        }
    }

    impl Drop for Namespace {
        fn drop(&mut self) {
            for what in ["link", "netns"] {
                let _ = Command::new("ip").args([what, "del", &self.0]).output();
            }
        }
    }

    #[sextant_testkit::needs(program = "ip", privilege = "netns")]
    #[test]
    fn a_cut_link_carries_nothing_on_open_and_on_new_connections_until_it_is_mended() {
        use std::io::Read;
        let subnet = format!("10.250.{}", std::process::id() % 250);
        let namespace = Namespace::create(&subnet);
        let listener = std::net::TcpListener::bind(format!("{subnet}.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let process = |host: u8, netns| Process {
            netns,
            listeners: [("http".to_owned(), format!("{subnet}.{host}:1"))].into(),
            ..Process::default()
        };
        let (from, to) = (process(2, Some(namespace.0.clone())), process(1, None));
        let mut letter = [0];
        let mut old = namespace.sender(address);
        let (mut open, _) = listener.accept().unwrap();
        old.stdin.as_mut().unwrap().write_all(b"a").unwrap();
        open.read_exact(&mut letter).unwrap();

        let line = cut_command(&from, &to).unwrap();
        assert!(Command::new("ip").args(line).status().unwrap().success());
        old.stdin.as_mut().unwrap().write_all(b"b").unwrap();
        let new = namespace.sender(address);
        listener.set_nonblocking(true).unwrap();
        open.set_read_timeout(Some(Duration::from_millis(700))).unwrap();
        assert!(open.read_exact(&mut letter).is_err(), "cut");
        assert!(listener.accept().is_err(), "cut");

        mend(&from, &to);
        open.set_read_timeout(None).unwrap();
        open.read_exact(&mut letter).unwrap();
        assert_eq!(letter, *b"b");
        listener.set_nonblocking(false).unwrap();
        drop(listener.accept().unwrap());
        for mut sender in [old, new] {
            drop(sender.stdin.take());
            sender.wait().unwrap();
        }
    }
}
