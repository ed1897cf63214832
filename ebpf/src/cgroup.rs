//! Finds cgroups by path and by pod, with cgroup v1, v2 or both, and with either of the kubelet's drivers.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::{DirEntryExt, MetadataExt},
    path::{Path, PathBuf},
};

/// The kubelet of kind nests a pod's cgroup four levels deep.
const POD_DEPTH_MAX: usize = 5;

/// `enum hierarchy` of `filter.h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Hierarchy {
    V2,
    Memory,
    Cpu,
    Pids,
}

/// A cgroup as the kernel identifies it. A new one with the same path differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cgroup {
    hierarchy: Hierarchy,
    id: u64,
}

impl Cgroup {
    /// Its key in `observed_cgroups`, and the key that marks its hierarchy.
    pub(crate) fn keys(self) -> [u64; 2] {
        [self.id << 2 | self.hierarchy as u64, self.hierarchy as u64]
    }
}

/// The mounted hierarchies.
#[derive(Clone, Debug)]
pub struct Cgroups {
    host_root: PathBuf,
    /// The first has the pods.
    mounts: Vec<(Hierarchy, PathBuf)>,
}

impl Cgroups {
    /// `host_root` is where the host's root directory is mounted.
    pub fn new(host_root: &Path) -> Self {
        let root = host_root.join("sys/fs/cgroup");
        let candidates = [
            (Hierarchy::V2, ""),
            (Hierarchy::Memory, "memory"),
            (Hierarchy::V2, "unified"),
            (Hierarchy::Cpu, "cpu"),
            (Hierarchy::Cpu, "cpu,cpuacct"),
            (Hierarchy::Pids, "pids"),
        ];
        let mut mounts: Vec<_> = candidates.map(|(hierarchy, name)| (hierarchy, root.join(name))).into();
        mounts.retain(|(_, path)| path.join("cgroup.procs").exists());
        if root.join("cgroup.procs").exists() {
            mounts.truncate(1);
        }
        Self { host_root: host_root.to_owned(), mounts }
    }

    /// The cgroups at a directory below `/sys/fs/cgroup`, or at a path as in `/proc/PID/cgroup` in each hierarchy.
    pub fn at(&self, path: &str) -> Vec<Cgroup> {
        let relative = path.trim_start_matches('/');
        let find = |(hierarchy, mount): &(Hierarchy, PathBuf)| {
            let dir = match relative.starts_with("sys/fs/cgroup") {
                true => Some(self.host_root.join(relative)).filter(|dir| dir.starts_with(mount))?,
                false => mount.join(relative),
            };
            let id = fs::metadata(dir).ok().filter(fs::Metadata::is_dir)?.ino();
            Some(Cgroup { hierarchy: *hierarchy, id })
        };
        self.mounts.iter().filter_map(find).collect()
    }

    /// The processes in and below some cgroups.
    pub fn processes_in(&self, cgroups: &BTreeSet<Cgroup>) -> Vec<u32> {
        let mounts = self.mounts.iter().filter(|(used, _)| cgroups.iter().any(|c| c.hierarchy == *used));
        let mut dirs: Vec<_> = mounts.map(|(hierarchy, mount)| (*hierarchy, mount.clone(), false)).collect();
        let mut pids = Vec::new();
        while let Some((hierarchy, dir, is_below)) = dirs.pop() {
            let is_selected = is_below
                || fs::metadata(&dir).is_ok_and(|dir| cgroups.contains(&Cgroup { hierarchy, id: dir.ino() }));
            if is_selected {
                let listed = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
                pids.extend(listed.lines().filter_map(|pid| pid.parse::<u32>().ok()));
            }
            dirs.extend(subdirectories(&dir).map(|entry| (hierarchy, entry.path(), is_selected)));
        }
        pids
    }

    /// The UID and cgroup of each pod.
    pub fn pods(&self) -> Vec<(String, Cgroup)> {
        let Some((hierarchy, mount)) = self.mounts.first() else { return Vec::new() };
        let (mut pods, mut dirs) = (Vec::new(), vec![(mount.clone(), 1)]);
        while let Some((dir, depth)) = dirs.pop() {
            for entry in subdirectories(&dir) {
                let name = entry.file_name().to_string_lossy().into_owned();
                if let Some(uid) = pod_uid(&name) {
                    pods.push((uid, Cgroup { hierarchy: *hierarchy, id: entry.ino() }));
                } else if depth < POD_DEPTH_MAX && name != "system.slice" && name != "user.slice" {
                    dirs.push((entry.path(), depth + 1));
                }
            }
        }
        pods
    }
}

fn subdirectories(dir: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
}

/// The UID in the name of a pod's cgroup: `podUID`, or `kubepods-burstable-podUID.slice` with `_` for `-`.
pub fn pod_uid(name: &str) -> Option<String> {
    let (_, uid) = name.trim_end_matches(".slice").rsplit_once("pod")?;
    let is_uid = uid.len() >= 32 && uid.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-' || b == b'_');
    is_uid.then(|| uid.replace('_', "-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const UID: &str = "0b1e5c52-7d0c-4c5e-9d5e-3f6a1b2c3d4e";

    fn host(mounts: &[&str], dirs: &[&str]) -> (tempfile::TempDir, Cgroups) {
        let host = tempfile::tempdir().unwrap();
        let root = host.path().join("sys/fs/cgroup");
        mounts.iter().chain(dirs).for_each(|dir| fs::create_dir_all(root.join(dir)).unwrap());
        mounts.iter().for_each(|dir| fs::write(root.join(dir).join("cgroup.procs"), "").unwrap());
        let cgroups = Cgroups::new(host.path());
        (host, cgroups)
    }

    #[test]
    fn v2_with_systemd() {
        let slice = format!("kubepods-burstable-pod{}.slice", UID.replace('-', "_"));
        let pod = format!("kubepods.slice/kubepods-burstable.slice/{slice}");
        let (_host, cgroups) = host(&[""], &[&format!("{pod}/cri-containerd-1.scope"), "memory"]);
        let [cgroup] = cgroups.at(&pod)[..] else { panic!("not one cgroup") };
        assert_eq!(cgroup.hierarchy, Hierarchy::V2);
        assert_eq!(cgroups.pods(), [(UID.to_owned(), cgroup)]);
        assert_eq!(cgroups.at(&format!("/sys/fs/cgroup/{pod}")), [cgroup]);
        assert_eq!(cgroups.at("/missing"), []);
    }

    #[test]
    fn hybrid_with_cgroupfs() {
        let pod = format!("memory/kubepods/pod{UID}");
        let (_host, cgroups) = host(&["memory", "unified", "cpu"], &[&pod, "unified/kubepods"]);
        assert_eq!(cgroups.pods(), [(UID.to_owned(), cgroups.at(&format!("/sys/fs/cgroup/{pod}"))[0])]);
        let hierarchies: Vec<_> = cgroups.at("/kubepods").iter().map(|cgroup| cgroup.hierarchy).collect();
        assert_eq!(hierarchies, [Hierarchy::Memory, Hierarchy::V2]);
    }
}
