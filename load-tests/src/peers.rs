//! The servers under test: how to start, write to, query and flush each one.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use sextant_testkit::{
    Process, free_address,
    usage::{CpuMark, folder_bytes, memory},
};

use crate::client::Client;

/// A server.
pub struct Peer {
    /// Its name in the table.
    pub name: String,
    /// `host:port` for queries.
    pub address: String,
    /// The URL path for writes.
    pub write_path: String,
    /// The prefix of the query API paths.
    pub api_prefix: String,
    /// The calls that make it flush all its data. Empty if it was started externally.
    flushes: Vec<Call>,
    /// The directory whose size counts as stored, if known.
    data: Option<PathBuf>,
    /// Its process IDs. Empty if unknown.
    pids: Vec<u32>,
    server: Option<Process>,
}

type Call = (&'static str, &'static str);

/// The cost of flushing and compacting.
#[derive(Clone, Copy, Debug)]
pub struct Settled {
    /// CPU seconds for flush, compaction and background work after the last request. NaN if the process is unknown.
    pub cpu_s: f64,
    /// Seconds until the server reported completion.
    pub wall_s: f64,
    /// The size of its data afterwards, in bytes. NaN if its directory is unknown.
    pub bytes: f64,
}

/// Returns the flags for a sextant that only accepts remote write and serves queries.
pub fn sextant_flags(folder: &Path, address: &str) -> Vec<String> {
    let mut flags = vec![format!("--data-dir={}", folder.display()), format!("--http.listen={address}")];
    flags.extend(["grpc", "otlp.grpc", "otlp.http", "postgres"].map(|l| format!("--{l}.listen=off")));
    flags.push("--agent.host-metrics=false".to_owned());
    flags
}

/// Starts a server of a known kind in a new directory, with `more` added to its default flags.
pub fn start(kind: &str, program: &Path, folder: &Path, more: &[String]) -> Result<Peer> {
    let address = free_address();
    let mut peer = Peer::new(kind, &address);
    let (mut args, ready) = match kind {
        "sextant" => {
            peer.write_path = SEXTANT_WRITE_PATH.to_owned();
            peer.flushes = vec![("POST", "/api/v1/admin/flush?compact=true")];
            peer.data = Some(folder.join("objects"));
            (sextant_flags(folder, &address), "/ready")
        }
        "victoria-metrics" => {
            peer.flushes = vec![("GET", "/internal/force_flush"), ("GET", "/internal/force_merge")];
            peer.stores_in(folder);
            let flags = vec![
                format!("-storageDataPath={}", folder.display()),
                format!("-httpListenAddr={address}"),
                "-retentionPeriod=10y".into(),
                "-search.maxSeries=1000000".into(),
            ];
            (flags, "/health")
        }
        other => bail!("unknown server kind {other:?}: expected sextant or victoria-metrics"),
    };
    args.extend_from_slice(more);
    peer.run(program, &args, folder, ready)?;
    Ok(peer)
}

/// A server counts as idle after this many seconds without work. Some poll for work every two seconds.
const QUIET_S: u32 = 4;

/// Disables result caching. Servers without a result cache ignore it.
pub const NO_CACHE: &str = "&nocache=1";
const SEXTANT_WRITE_PATH: &str = "/api/v1/push";

impl Peer {
    /// Creates a peer with only a name and an address.
    pub fn new(name: &str, address: &str) -> Self {
        Self {
            name: name.to_owned(),
            address: address.to_owned(),
            write_path: "/api/v1/write".to_owned(),
            api_prefix: String::new(),
            flushes: Vec::new(),
            data: None,
            pids: Vec::new(),
            server: None,
        }
    }

    fn run(&mut self, program: &Path, args: &[String], folder: &Path, ready: &str) -> Result<()> {
        std::fs::create_dir_all(folder)?;
        let mut server =
            Process::logged(std::process::Command::new(program).args(args), &folder.with_extension("log"))?;
        server.ready(|| crate::cluster::is_ready(&self.address, ready))?;
        self.pids = vec![server.id()];
        self.server = Some(server);
        Ok(())
    }

    /// Registers one of the server's processes.
    pub fn runs_as(&mut self, pid: u32) {
        self.pids.push(pid);
    }

    /// Registers the data directory of a server that flushes automatically.
    pub fn stores_in(&mut self, folder: &Path) {
        self.data = Some(folder.to_owned());
    }

    /// Returns the process ID, if exactly one is known.
    pub fn pid(&self) -> Option<u32> {
        self.pids.first().copied().filter(|_| self.pids.len() == 1)
    }

    /// Takes a CPU time snapshot of each process. Empty if the processes are unknown.
    pub fn cpu_mark(&self) -> Vec<CpuMark> {
        self.pids.iter().map(|p| CpuMark::now(*p)).collect::<Result<_, _>>().unwrap_or_default()
    }

    /// Returns the CPU seconds of all processes since `mark`, or NaN if they are unknown.
    pub fn cpu_since(&self, mark: &[CpuMark]) -> f64 {
        if mark.is_empty() {
            return f64::NAN;
        }
        mark.iter().map(|m| m.seconds_since().unwrap_or(f64::NAN)).sum()
    }

    /// Returns the peak memory so far in MiB, or NaN if the process is unknown.
    pub fn peak_mib(&self) -> f64 {
        let peak = self.pid().and_then(|p| memory(p).ok());
        peak.map_or(f64::NAN, |m| m.peak as f64 / f64::from(1 << 20))
    }

    /// Makes the server flush and compact all its data.
    pub fn settle(&self) -> Result<Settled> {
        let (mark, begin) = (self.cpu_mark(), Instant::now());
        for call in &self.flushes {
            self.call(call)?;
        }
        let wall_s = begin.elapsed().as_secs_f64();
        self.wait_until_idle();
        let bytes = self.data.as_ref().map_or(f64::NAN, |d| folder_bytes(d) as f64);
        Ok(Settled { cpu_s: self.cpu_since(&mark), wall_s, bytes })
    }

    fn call(&self, (method, path): &Call) -> Result<Vec<u8>> {
        let answer = Client::new(&self.address).request(method, path, &[], b"")?;
        if answer.status >= 300 {
            bail!("{path} returned {}: {}", answer.status, String::from_utf8_lossy(&answer.body));
        }
        Ok(answer.body)
    }

    /// Waits until the server has been idle for a few seconds, because servers compact and clean up in the background.
    fn wait_until_idle(&self) {
        let (begin, mut quiet) = (Instant::now(), 0);
        while !self.pids.is_empty() && quiet < QUIET_S && begin.elapsed() < Duration::from_secs(120) {
            let mark = self.cpu_mark();
            std::thread::sleep(Duration::from_secs(1));
            quiet = if self.cpu_since(&mark) < 0.03 { quiet + 1 } else { 0 };
        }
    }
}
