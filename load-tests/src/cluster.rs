//! A cluster run by `cargo xtask cluster`: the contents of `cluster.json`, and common operations on its processes.

pub mod running;
pub mod usage;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use rustix::process::Pid;
use serde::Deserialize;
use sextant_testkit::within;

use crate::client::Client;

/// The contents of `cluster.json`.
#[derive(Clone, Debug, Deserialize)]
pub struct Cluster {
    /// Replicas per shard.
    pub replication: u32,
    /// Number of shards.
    pub shards: u32,
    /// Whether every process has been ready at least once.
    #[serde(default)]
    pub ready: bool,
    /// The object store that holds the blocks.
    pub object_store: ObjectStore,
    /// Every process.
    pub processes: Vec<Process>,
}

/// The object store that holds the blocks.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct ObjectStore {
    /// `s3://bucket/prefix` or `file:///directory`.
    pub url: String,
    /// The endpoint that the processes use.
    #[serde(default)]
    pub endpoint: Option<String>,
    /// The server behind the proxy, if there is a proxy.
    #[serde(default)]
    pub direct: Option<String>,
    /// The proxy's control endpoint.
    #[serde(default)]
    pub control: Option<String>,
    /// The access key ID.
    #[serde(default)]
    pub access_key_id: Option<String>,
    /// The secret access key.
    #[serde(default)]
    pub secret_access_key: Option<String>,
}

/// A process.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Process {
    /// A unique name.
    pub name: String,
    /// `all`, `ingester`, `distributor`, `querier`, `compactor`, `ruler`, `object_store` and others.
    pub role: String,
    /// Null while the process is not running.
    pub pid: Option<u32>,
    /// The process's directory. A file named `stopped` in it prevents restarts.
    pub folder: PathBuf,
    /// `host:port` by listener name.
    pub listeners: BTreeMap<String, String>,
    /// Its `cluster.zone`.
    #[serde(default)]
    pub zone: String,
    /// Its network namespace.
    #[serde(default)]
    pub netns: Option<String>,
    /// A dedicated file system, which may be filled.
    #[serde(default)]
    pub disk: Option<PathBuf>,
    /// A file that holds the process's clock offset in seconds.
    #[serde(default)]
    pub clock_file: Option<PathBuf>,
}

impl Process {
    /// Returns the `host:port` of the HTTP listener.
    pub fn http(&self) -> &str {
        self.listeners.get("http").map_or("", String::as_str)
    }

    /// Its address in the cluster's network.
    pub fn host(&self) -> &str {
        self.http().rsplit_once(':').map_or("", |(host, _)| host)
    }

    /// Returns whether this is a sextant process.
    pub fn is_sextant(&self) -> bool {
        ["all", "ingester", "distributor", "querier", "compactor", "ruler"].contains(&self.role.as_str())
    }

    /// Returns whether the process runs the given role.
    pub fn plays(&self, role: &str) -> bool {
        self.role == role || self.role == "all"
    }

    /// Returns the path of the file that prevents restarts while it exists.
    pub fn stopped(&self) -> PathBuf {
        self.folder.join("stopped")
    }

    /// Returns the path of the file that excuses the process's failed reads and flushes while it exists.
    pub fn excused(&self) -> PathBuf {
        self.folder.join("excused")
    }

    /// Returns the path of the file with which the process starts under another name, at the cluster address in the file.
    pub fn moved(&self) -> PathBuf {
        self.folder.join("moved")
    }

    /// Its current `cluster.node_name`.
    pub fn member(&self) -> String {
        if self.moved().exists() { format!("moved-{}", self.name) } else { self.name.clone() }
    }

    /// Waits until the process reports ready.
    pub fn wait_ready(&self, until: Instant) -> Result<()> {
        within(until.saturating_duration_since(Instant::now()), || is_ready(self.http(), "/ready"))
            .with_context(|| format!("{} is not ready", self.name))
    }
}

impl Cluster {
    /// Reads the file.
    pub fn read(path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
        serde_json::from_str(&text).with_context(|| path.display().to_string())
    }

    pub fn process(&self, name: &str) -> Result<&Process> {
        self.processes.iter().find(|p| p.name == name).with_context(|| format!("no process {name}"))
    }

    pub fn ingesters(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(|p| p.plays("ingester"))
    }

    /// Returns the HTTP address of a distributor, if possible of one that is not excused.
    pub fn in_service(&self) -> Result<&str> {
        let found =
            self.processes.iter().filter(|p| p.plays("distributor")).min_by_key(|p| p.excused().exists());
        found.map(Process::http).context("there is no distributor")
    }

    /// Returns the HTTP addresses of the processes that run a role.
    pub fn http_of(&self, role: &str) -> Vec<String> {
        self.processes.iter().filter(|p| p.plays(role)).map(|p| p.http().to_owned()).collect()
    }

    /// Waits until every sextant process reports ready.
    pub fn wait_ready(&self, timeout: Duration) -> Result<()> {
        let until = Instant::now() + timeout;
        self.processes.iter().filter(|p| p.is_sextant()).try_for_each(|p| p.wait_ready(until))
    }
}

/// Returns the current PID of the named process. Waits for it, because a process that just restarted may not have one
/// yet.
pub fn running(file: &Path, name: &str) -> Result<Pid> {
    within(Duration::from_secs(30), || {
        let pid = Cluster::read(file)?.processes.iter().find(|p| p.name == name).and_then(|p| p.pid);
        pid.and_then(|p| Pid::from_raw(p as i32)).with_context(|| format!("{name} is not running"))
    })
}

/// Succeeds if `path` returns 200.
pub fn is_ready(address: &str, path: &str) -> Result<()> {
    let answer = Client::with_timeout(address, Duration::from_secs(5)).request("GET", path, &[], b"")?;
    anyhow::ensure!(answer.status == 200, "{}", String::from_utf8_lossy(&answer.body).trim());
    Ok(())
}

/// Requests a full flush from a process. With `compact`, the blocks are also compacted.
pub fn flush(address: &str, compact: bool, timeout: Duration) -> Result<()> {
    let path = if compact { "/api/v1/admin/flush?compact=true" } else { "/api/v1/admin/flush" };
    let answer = Client::with_timeout(address, timeout).request("POST", path, &[], b"")?;
    if answer.status >= 300 {
        bail!("{}: {}", answer.status, String::from_utf8_lossy(&answer.body).trim());
    }
    Ok(())
}

/// Returns a cluster description for tests: three ingesters, two distributors, two queriers and one compactor in
/// network namespaces. No process is running.
#[cfg(test)]
pub fn example(folder: &Path) -> Cluster {
    let roles = [("object_store", 1), ("ingester", 3), ("distributor", 2), ("querier", 2), ("compactor", 1)];
    example_with(folder, &roles)
}

/// Like [`example`], with this many processes of each role.
#[cfg(test)]
pub fn example_with(folder: &Path, roles: &[(&str, usize)]) -> Cluster {
    let mut processes = Vec::new();
    for &(role, count) in roles {
        for i in 1..=count {
            let name = format!("{role}-{i}");
            let host = format!("10.1.1.{}", processes.len() + 2);
            processes.push(Process {
                role: role.to_owned(),
                pid: None,
                zone: ["a", "b", "c"][(i - 1) % 3].to_owned(),
                folder: folder.join(&name),
                listeners: BTreeMap::from([("http".to_owned(), format!("{host}:9009"))]),
                netns: Some(format!("ns-{name}")),
                disk: (role == "ingester").then(|| folder.join(&name).join("data")),
                clock_file: (role != "object_store").then(|| folder.join(&name).join("clock")),
                name,
            });
        }
    }
    Cluster {
        replication: 3,
        shards: 4,
        ready: true,
        object_store: ObjectStore { control: Some("http://10.1.1.2:1".to_owned()), ..ObjectStore::default() },
        processes,
    }
}
