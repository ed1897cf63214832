//! Loads an object that includes `filter.h`, and maintains its filter.

use std::{collections::BTreeSet, fs, io, os::unix::fs::MetadataExt, path::Path};

use aya::{
    Btf, Ebpf, EbpfLoader,
    maps::{HashMap, Map, MapError, PerCpuArray},
    programs::{BtfTracePoint, Program, ProgramError, RawTracePoint},
    util::KernelVersion,
};
use rustix::{
    thread::{CapabilitySet, capabilities},
    time::{ClockId, clock_getres},
};

use crate::{Cgroup, Error};

const BTF: &str = "/sys/kernel/btf/vmlinux";
/// As in `filter.h`.
const EXCLUDED: u64 = 1 << 63;

/// Which processes are observed. Those outside the agent's PID namespace never are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Filter {
    Everything,
    /// These processes and their descendants, and the cgroups of [`Probes::set_cgroups`].
    Only {
        pids: Vec<u32>,
    },
}

/// Says why this process cannot load probes, as far as that is known without trying.
pub fn check_support() -> Result<(), Error> {
    if !matches!(std::env::consts::ARCH, "x86_64" | "aarch64") {
        return Err(Error::Architecture);
    }
    let held = capabilities(None).map_err(Error::during("read the agent's capabilities"))?.effective;
    for (needed, name) in [(CapabilitySet::BPF, "CAP_BPF"), (CapabilitySet::PERFMON, "CAP_PERFMON")] {
        if !held.intersects(needed | CapabilitySet::SYS_ADMIN) {
            return Err(Error::NoPrivilege(name));
        }
    }
    // Kernels from 5.13 to 6.0 are not tested, but have every helper in use, so their verifier decides.
    match KernelVersion::current() {
        Ok(version) if version < KernelVersion::new(5, 13, 0) => Err(Error::OldKernel(version.to_string())),
        _ if !Path::new(BTF).exists() => Err(Error::NoBtf(BTF)),
        _ => Ok(()),
    }
}

/// The processes that exist now.
pub fn process_ids() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// A loaded object. Dropping it detaches its programs.
pub struct Probes {
    ebpf: Ebpf,
    cgroup_keys: BTreeSet<u64>,
}

impl Probes {
    /// Creates the maps and starts the filter. The caller attaches the object's own programs. It blocks for up to a second.
    pub fn load(object: &[u8], filter: &Filter) -> Result<Self, Error> {
        check_support()?;
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        crate::allocator::limit_free_memory();
        let namespace = fs::metadata("/proc/self/ns/pid").map_err(Error::during("read /proc/self/ns/pid"))?;
        let ebpf = EbpfLoader::new()
            .override_global("agent_pid_namespace", &(namespace.ino() as u32), true)
            .override_global("agent_pid", &std::process::id(), true)
            .override_global("observes_everything", &u32::from(*filter == Filter::Everything), true)
            .override_global("tick_ns", &(clock_getres(ClockId::MonotonicCoarse).tv_nsec as u32), false)
            .load(object)
            .map_err(Error::during("load the probes"))?;
        let mut probes = Self { ebpf, cgroup_keys: BTreeSet::new() };
        if let Filter::Only { pids } = filter
            && !pids.is_empty()
        {
            probes.attach_raw_tracepoint("filter_exit", "sched_process_exit")?;
            probes.attach_raw_tracepoint("filter_fork", "sched_process_fork")?;
            probes.add_families(pids)?;
        }
        Ok(probes)
    }

    /// The kernel adds the children that a process starts once it is in the map. So each round looks for earlier ones.
    fn add_families(&mut self, pids: &[u32]) -> Result<(), Error> {
        let mut map: HashMap<_, u32, u8> = self.map("observed_pids")?;
        let mut known = BTreeSet::new();
        let mut new: Vec<u32> = pids.iter().filter_map(|&pid| status_field(pid, "Tgid:")).collect();
        while !new.is_empty() {
            for pid in new {
                map.insert(&pid, &1, 0).map_err(Error::during("add a process to the filter"))?;
                known.insert(pid);
            }
            let is_child = |pid| status_field(pid, "PPid:").is_some_and(|parent| known.contains(&parent));
            new = process_ids().filter(|&pid| !known.contains(&pid) && is_child(pid)).collect();
        }
        Ok(())
    }

    /// Replaces the observed cgroups. Their descendants are observed too.
    pub fn set_cgroups(&mut self, cgroups: impl IntoIterator<Item = Cgroup>) -> Result<(), Error> {
        self.set_list(0, cgroups)
    }

    /// Replaces the cgroups that are not observed, with their descendants, whatever else selects them.
    pub fn set_excluded_cgroups(&mut self, cgroups: impl IntoIterator<Item = Cgroup>) -> Result<(), Error> {
        self.set_list(EXCLUDED, cgroups)
    }

    fn set_list(&mut self, list: u64, cgroups: impl IntoIterator<Item = Cgroup>) -> Result<(), Error> {
        let old = self.cgroup_keys.clone();
        let mut keys: BTreeSet<u64> = old.iter().copied().filter(|key| key & EXCLUDED != list).collect();
        keys.extend(cgroups.into_iter().flat_map(Cgroup::keys).map(|key| key | list));
        self.cgroup_keys.retain(|key| keys.contains(key));
        let mut map: HashMap<_, u64, u8> = self.map("observed_cgroups")?;
        old.difference(&keys).for_each(|key| _ = map.remove(key));
        for key in keys.difference(&old) {
            map.insert(key, &1, 0).map_err(Error::during("add a cgroup to the filter"))?;
        }
        self.cgroup_keys = keys;
        Ok(())
    }

    /// The processes that the filter selects by pid.
    pub fn observed_pids(&mut self) -> Result<Vec<u32>, Error> {
        Ok(self.map::<HashMap<_, u32, u8>>("observed_pids")?.keys().flatten().collect())
    }

    /// The total of `count_drop(reason)`. Reason 0 is a child that did not fit in the filter.
    pub fn drops(&mut self, reason: u32) -> u64 {
        let map = self.map::<PerCpuArray<_, u64>>("drops");
        map.ok().and_then(|map| map.get(&reason, 0).ok()).map_or(0, |counts| counts.iter().sum())
    }

    pub fn attach_raw_tracepoint(&mut self, program: &str, tracepoint: &str) -> Result<(), Error> {
        let found: &mut RawTracePoint = self.program(program)?;
        found.load().map_err(Error::during(format!("load the program {program}")))?;
        found.attach(tracepoint).map(drop).map_err(Error::during(format!("attach to {tracepoint}")))
    }

    /// For programs that know the types of their arguments. All are loaded before the first starts.
    pub(crate) fn attach_typed_tracepoints(
        &mut self,
        types: &Btf,
        pairs: &[(&str, &str)],
    ) -> Result<(), Error> {
        for (program, tracepoint) in pairs {
            let found: &mut BtfTracePoint = self.program(program)?;
            found.load(tracepoint, types).map_err(Error::during(format!("load the program {program}")))?;
        }
        for (program, tracepoint) in pairs {
            let found: &mut BtfTracePoint = self.program(program)?;
            found.attach().map_err(Error::during(format!("attach to {tracepoint}")))?;
        }
        Ok(())
    }

    /// A program by its function's name, such as a `&mut PerfEvent`.
    pub fn program<'a, P>(&'a mut self, name: &str) -> Result<&'a mut P, Error>
    where
        &'a mut P: TryFrom<&'a mut Program, Error = ProgramError>,
    {
        let program = self.ebpf.program_mut(name).ok_or_else(|| missing(name))?;
        program.try_into().map_err(Error::during(format!("use the program {name}")))
    }

    /// Borrows a map.
    pub fn map<'a, M: TryFrom<&'a mut Map, Error = MapError>>(&'a mut self, name: &str) -> Result<M, Error> {
        let map = self.ebpf.map_mut(name).ok_or_else(|| missing(name))?;
        map.try_into().map_err(Error::during(format!("use the map {name}")))
    }

    /// Takes a map, such as a `RingBuf<MapData>`. Keep it until the programs that use it are loaded.
    pub fn take_map<M: TryFrom<Map, Error = MapError>>(&mut self, name: &str) -> Result<M, Error> {
        let map = self.ebpf.take_map(name).ok_or_else(|| missing(name))?;
        map.try_into().map_err(Error::during(format!("use the map {name}")))
    }
}

pub(crate) fn kernel_types() -> Result<Btf, Error> {
    Btf::from_sys_fs().map_err(Error::during("read the kernel's BTF"))
}

fn missing(name: &str) -> Error {
    Error::during(format!("find {name} in the probes"))(io::Error::from(io::ErrorKind::NotFound))
}

fn status_field(pid: u32, name: &str) -> Option<u32> {
    let status = fs::read(format!("/proc/{pid}/status")).ok()?;
    String::from_utf8_lossy(&status).lines().find_map(|line| line.strip_prefix(name))?.trim().parse().ok()
}
