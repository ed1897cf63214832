//! Measures each cluster process's CPU time and memory.

use anyhow::{Context, Result};
use sextant_testkit::usage::{CpuMark, memory};

use crate::cluster::{Cluster, Process};

/// A snapshot of the usage counters of the running processes.
pub struct Meter {
    processes: Vec<(Process, Counters)>,
}

struct Counters {
    pid: u32,
    cpu: CpuMark,
}

/// The resource usage of a process.
#[derive(Clone, Debug, PartialEq)]
pub struct Used {
    /// The process.
    pub name: String,
    /// Its role.
    pub role: String,
    /// User and system time in seconds.
    pub cpu_s: f64,
    /// Peak memory since the process started, in MiB.
    pub peak_mib: f64,
}

impl Meter {
    /// Takes a snapshot.
    pub fn now(cluster: &Cluster) -> Result<Self> {
        let mut processes = Vec::new();
        for p in &cluster.processes {
            let Some(pid) = p.pid else { continue };
            let counters = Counters { pid, cpu: CpuMark::now(pid)? };
            processes.push((p.clone(), counters));
        }
        Ok(Self { processes })
    }

    /// Returns the usage since the snapshot.
    pub fn used(&self, cluster: &Cluster) -> Result<Vec<Used>> {
        let now = Self::now(cluster)?;
        let mut used = Vec::new();
        for (p, before) in &self.processes {
            now.processes.iter().find(|(_, c)| c.pid == before.pid).with_context(|| {
                format!(
                    "{} exited during the measurement; see {}",
                    p.name,
                    p.folder.join("log.txt").display()
                )
            })?;
            used.push(Used {
                name: p.name.clone(),
                role: p.role.clone(),
                cpu_s: before.cpu.seconds_since()?,
                peak_mib: memory(before.pid)?.peak as f64 / f64::from(1 << 20),
            });
        }
        Ok(used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::example;

    #[test]
    fn running_processes_are_metered_and_one_that_ended_is_an_error() {
        let mut cluster = example(std::path::Path::new("/x"));
        let mut child = sextant_testkit::Process::spawn(std::process::Command::new("sleep").arg("600"));
        cluster.processes[1].pid = Some(std::process::id());
        let meter = Meter::now(&cluster).unwrap();
        let mine = meter.used(&cluster).unwrap();
        assert_eq!((mine.len(), mine[0].name.as_str()), (1, "ingester-1"));
        assert!(mine[0].peak_mib > 0.0);
        cluster.processes[2].pid = Some(child.id());
        let meter = Meter::now(&cluster).unwrap();
        child.kill();
        assert!(meter.used(&cluster).is_err());
        cluster.processes[2].pid = None;
        let why = meter.used(&cluster).unwrap_err().to_string();
        assert!(why.contains("ingester-2 exited"), "{why}");
    }
}
