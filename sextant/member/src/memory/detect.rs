//! Finds the memory limits that the operating system puts on this process.

use std::path::Path;

use rustix::process::{Resource, getrlimit};

/// Address space that holds no data: the executable, libraries and the reserved heaps of the C allocator.
const NON_DATA_ADDRESS_SPACE: u64 = 512 << 20;

/// The limit on writable mappings, whether their pages are used or not. Does not allocate.
pub fn mapped_limit() -> Option<u64> {
    let address_space = getrlimit(Resource::As).current.map(|all| all - NON_DATA_ADDRESS_SPACE.min(all / 2));
    address_space.into_iter().chain(getrlimit(Resource::Data).current).min()
}

/// The least of the machine's memory and the limits of the process's cgroups and their ancestors.
pub fn resident_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let machine = text("/proc/meminfo").lines().find_map(|line| {
        line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
    });
    let (groups, mounts) = (text("/proc/self/cgroup"), text("/proc/self/mountinfo"));
    mounts.lines().filter_map(|mount| cgroup_limit(mount, &groups, &read)).chain(machine).min()
}

/// The limit in the hierarchy that a line of `mountinfo` describes; see proc(5) and cgroups(7).
fn cgroup_limit(mount: &str, groups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let (paths, filesystem) = mount.split_once(" - ")?;
    let (controller, file) = match filesystem.split(' ').next()? {
        "cgroup2" => ("", "memory.max"),
        "cgroup" => ("memory", "memory.limit_in_bytes"),
        _ => return None,
    };
    let mut paths = paths.split(' ').skip(3);
    let (root, mount_point) = (paths.next()?, Path::new(paths.next()?));
    let group = groups.lines().find_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|c| c == controller).then_some(Path::new(group))
    })?;
    // A container may see only its own group, mounted as the root.
    let group = group.strip_prefix(root).unwrap_or(Path::new(""));
    group.ancestors().filter_map(|group| read(&mount_point.join(group).join(file))?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, mounts: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let proc = [
            ("/proc/meminfo", "MemTotal:   8 kB\n"),
            ("/proc/self/cgroup", groups),
            ("/proc/self/mountinfo", mounts),
        ];
        resident_limit(|path| {
            proc.iter()
                .chain(limits)
                .find(|(name, _)| Path::new(name) == path)
                .map(|(_, text)| text.to_string())
        })
    }

    #[test]
    fn the_least_limit_applies() {
        let v2 = "46 36 0:42 / /cg rw shared:9 - cgroup2 cgroup2 rw";
        assert_eq!(limit("0::/", v2, &[("/cg/memory.max", "100\n")]), Some(100));
        assert_eq!(limit("0::/", v2, &[("/cg/memory.max", "max\n")]), Some(8192));
        let nested =
            [("/cg/pod/app/memory.max", "300"), ("/cg/pod/memory.max", "200"), ("/cg/other/memory.max", "1")];
        assert_eq!(limit("0::/pod/app", v2, &nested), Some(200));

        let v1 = "40 36 0:36 /docker/a /cg/memory rw - cgroup cgroup rw,memory";
        let (groups, file) = ("5:cpu:/\n4:memory:/docker/a\n0::/", "/cg/memory/memory.limit_in_bytes");
        assert_eq!(limit(groups, v1, &[(file, "400\n")]), Some(400));
        assert_eq!(limit(groups, v1, &[(file, "9223372036854771712\n")]), Some(8192));
        assert_eq!(resident_limit(|_| None), None);
    }
}
