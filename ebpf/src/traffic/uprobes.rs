//! Attaches uprobes to each copy of OpenSSL and CPython, and each Go program that observed processes use.
//!
//! A uprobe belongs to a file, so it also covers later processes that map the file, however briefly they live.

use std::{
    collections::{HashMap, HashSet},
    fs::{self, File, Metadata},
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
};

use aya::programs::{
    UProbe,
    uprobe::{UProbeAttachPoint, UProbeLink, UProbeScope},
};
use aya::util::KernelVersion;
use rustix::{
    fs::{MemfdFlags, Mode, OFlags, ftruncate, memfd_create},
    thread::{CapabilitySet, capabilities},
};

use super::{asyncio, functions::Elf, go, lease, openssl};
use crate::{Error, Probes};

/// A program, and the file offset of its instruction.
pub(super) type Site = (&'static str, u64);

/// Of the files with TLS, each of which takes about a dozen file descriptors, and of the others.
const FILES_MAX: usize = 128;
const FILES_WITHOUT_MAX: usize = 4096;
const LIBRARIES: [&str; 3] = ["libcrypto", "libssl", "libpython"];

/// A file's inode, size and modification time. Its device is no part of it: each container has an overlay of its own over a shared file.
type FileId = (u64, u64, i64, i64);

struct Attached {
    _links: Vec<UProbeLink>,
    /// Closing it ends its lease, so it is dropped after the links.
    file: File,
    is_leased: bool,
    /// It is not just libcrypto or CPython.
    has_tls: bool,
    /// The processes through which it was found.
    users: HashSet<u32>,
}

/// The attached files, with OpenSSL or in Go. Dropping it detaches them.
pub struct OpenSsl {
    attached: HashMap<FileId, Attached>,
    /// Files that need no probes, or to which attaching has failed.
    without: HashSet<FileId>,
}

impl OpenSsl {
    pub fn load(probes: &mut Probes) -> Result<Self, Error> {
        let python = asyncio::PROGRAMS.into_iter().filter(|_| has_cookies());
        for name in go::programs().chain(openssl::PROGRAMS).chain(python).collect::<HashSet<_>>() {
            probes
                .program::<UProbe>(name)?
                .load()
                .map_err(Error::during(format!("load the program {name}")))?;
        }
        Ok(Self { attached: HashMap::new(), without: HashSet::new() })
    }

    /// Attaches to a file that no process maps, to learn whether the kernel permits uprobes.
    pub fn try_attaching(&self, probes: &mut Probes) -> Result<(), Error> {
        const ACTION: &str = "attach a uprobe";
        let file = memfd_create("uprobe", MemfdFlags::CLOEXEC).map_err(Error::during(ACTION))?;
        ftruncate(&file, 4096).map_err(Error::during(ACTION))?;
        let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
        attach(probes, &path, &[("ssl_free", 0)], None, ACTION)
            .map(drop)
            .map_err(|error| error.with_hint(Self::check_privilege().err()))
    }

    /// Says what may prevent attaching.
    pub fn check_privilege() -> Result<(), &'static str> {
        let needed = CapabilitySet::SYS_ADMIN | CapabilitySet::SYS_PTRACE;
        let has_both = capabilities(None).is_ok_and(|held| held.effective.contains(needed));
        if has_both { Ok(()) } else { Err("probes on OpenSSL and Go need CAP_SYS_ADMIN and CAP_SYS_PTRACE") }
    }

    pub fn files(&self) -> usize {
        self.attached.values().filter(|attached| attached.has_tls).count()
    }

    /// Attaches to a process's executable and libraries, and to the system's library, which its children may load.
    pub fn cover(&mut self, probes: &mut Probes, pid: u32) -> Result<(), Error> {
        let mut result = Ok(());
        for path in candidates(pid) {
            let Some(id) = fs::metadata(&path).ok().and_then(file_id) else { continue };
            if let Some(attached) = self.attached.get_mut(&id) {
                attached.users.insert(pid);
            } else if !self.without.contains(&id) {
                result = result.and(self.add(probes, &path, pid));
            }
        }
        result
    }

    /// Detaches from files whose processes have exited, since a uprobe keeps its file system in use.
    pub fn release_unused(&mut self) {
        self.attached.retain(|_, attached| {
            attached.users.retain(|pid| Path::new(&format!("/proc/{pid}")).exists());
            !attached.users.is_empty()
        });
    }

    /// Detaches from files that no other running process has been covered with.
    pub fn release(&mut self, pids: &[u32]) {
        self.attached.values_mut().for_each(|attached| attached.users.retain(|pid| !pids.contains(pid)));
        self.release_unused();
    }

    /// Detaches from files that are overwritten in place, since a uprobe would corrupt their new code. Call it often: a writer waits
    /// for it. Returns the processes to cover again.
    pub fn release_changed(&mut self) -> Vec<u32> {
        let changed = self.attached.extract_if(|id, Attached { file, is_leased, .. }| {
            (*is_leased && lease::is_broken(file)) || file.metadata().ok().and_then(file_id) != Some(*id)
        });
        changed.flat_map(|(_, attached)| attached.users.clone()).collect()
    }

    fn add(&mut self, probes: &mut Probes, path: &Path, pid: u32) -> Result<(), Error> {
        // The descriptor outlives the process, and opens no device or pipe that a container has put in the file's place.
        let Ok(file) = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) else {
            return Ok(());
        };
        let pinned = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
        let Some(id) = fs::metadata(&pinned).ok().and_then(file_id) else { return Ok(()) };
        let file = File::open(&pinned).ok();
        let elf = file.as_ref().and_then(Elf::parse);
        let mut sites: Vec<_> = elf.iter().filter_map(openssl::bio_site).collect();
        let bio_sites = sites.len();
        sites.extend(elf.iter().filter_map(openssl::sites).flatten());
        let has_openssl = !sites.is_empty();
        let (python, cookie) = elf.and_then(|elf| asyncio::sites(&elf)).filter(|_| has_cookies()).unzip();
        sites.extend(go::sites(&pinned).into_iter().flatten());
        let has_tls = sites.len() > bio_sites;
        sites.extend(python.into_iter().flatten());
        let Some(file) = file.filter(|_| !sites.is_empty()) else {
            self.skip(id);
            return Ok(());
        };
        let is_leased = lease::take(&file);
        let action = format!("attach uprobes to {}", path.display());
        let links = match self.attached.values().filter(|other| other.has_tls == has_tls).count() < FILES_MAX
        {
            // Installations that predate the lease keep their OpenSSL tracing.
            true if !(is_leased || has_openssl || lease::has_capability()) => Err(Error::Failed {
                action,
                cause: "another user's Go program or CPython needs CAP_LEASE".to_owned(),
            }),
            true => attach(probes, &pinned, &sites, cookie, &action),
            false => Err(Error::Failed { action, cause: format!("{FILES_MAX} other files are attached") }),
        };
        let links = links.inspect_err(|_| self.skip(id))?;
        self.attached.insert(id, Attached { _links: links, file, is_leased, has_tls, users: [pid].into() });
        Ok(())
    }

    fn skip(&mut self, id: FileId) {
        if self.without.len() >= FILES_WITHOUT_MAX {
            self.without.clear();
        }
        self.without.insert(id);
    }
}

fn attach(
    probes: &mut Probes,
    file: &Path,
    sites: &[Site],
    cookie: Option<u64>,
    action: &str,
) -> Result<Vec<UProbeLink>, Error> {
    let link = |&(name, offset): &Site| {
        let program = probes.program::<UProbe>(name)?;
        let point = UProbeAttachPoint { location: offset.into(), cookie };
        let id = program.attach([point], file, UProbeScope::AllProcesses).map_err(Error::during(action))?;
        program.take_link(id).map_err(Error::during(action))
    };
    sites.iter().map(link).collect()
}

fn has_cookies() -> bool {
    KernelVersion::current().is_ok_and(|version| version >= KernelVersion::new(5, 15, 0))
}

fn file_id(file: Metadata) -> Option<FileId> {
    file.is_file().then(|| (file.ino(), file.size(), file.mtime(), file.mtime_nsec()))
}

fn candidates(pid: u32) -> Vec<PathBuf> {
    let maps = fs::read(format!("/proc/{pid}/maps")).unwrap_or_default();
    let mut paths = Vec::new();
    for line in String::from_utf8_lossy(&maps).lines().filter(|line| line.contains(" r-xp ")) {
        let (Some((range, _)), Some(start)) = (line.split_once(' '), line.find('/')) else { continue };
        if line.rsplit('/').next().is_some_and(|name| LIBRARIES.iter().any(|start| name.starts_with(start))) {
            // An upgrade has replaced the file.
            paths.push(match line.ends_with(" (deleted)") {
                true => format!("map_files/{range}"),
                false => format!("root{}", &line[start..]),
            });
        }
    }
    paths.push("exe".to_owned());
    let multiarch = format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    for dir in [&multiarch, "usr/lib64", "usr/lib", "lib"] {
        paths.extend(
            ["crypto.so.3", "ssl.so.3", "crypto.so.1.1", "ssl.so.1.1"]
                .map(|name| format!("root/{dir}/lib{name}")),
        );
    }
    paths.into_iter().map(|path| format!("/proc/{pid}/{path}").into()).collect()
}
