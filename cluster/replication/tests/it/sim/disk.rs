//! A simulated disk that loses unsynced writes.
//!
//! A file has the content that readers see (`cached`), the content that is sure to survive a power loss (`safe`), and
//! the writes in between, of which any 512-byte sector may have reached the disk. Names are journaled: a power loss
//! keeps a prefix of the changes since the last directory sync. A failed sync drops the unwritten data, as Linux does.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use sextant_replication::{Disk, DiskFile, DiskLock, StoreError};

const SECTOR_BYTES: usize = 512;

/// How a machine goes down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// `kill -9`: the system keeps what was written.
    Process,
    /// What was not synced may be lost.
    Power,
}

#[derive(Debug, Default)]
struct FileState {
    cached: Vec<u8>,
    safe: Vec<u8>,
    /// Writes since the last sync, in their order.
    pending: Vec<(usize, Vec<u8>)>,
}

#[derive(Debug)]
enum NameChange {
    Link(PathBuf, u64),
    Unlink(PathBuf),
    Rename(PathBuf, PathBuf),
}

#[derive(Debug)]
struct State {
    random: StdRng,
    /// The machine's incarnation. Handles from earlier ones have no effect.
    start: u64,
    dead: bool,
    locked: bool,
    /// The number of disk operations until the machine crashes.
    crash_in: Option<u32>,
    fail_write_in: Option<u32>,
    fail_sync_in: Option<u32>,
    full: bool,
    slow: bool,
    failures: u64,
    next_file: u64,
    names: BTreeMap<PathBuf, u64>,
    safe_names: BTreeMap<PathBuf, u64>,
    name_changes: Vec<NameChange>,
    files: BTreeMap<u64, FileState>,
}

/// The disk of one machine; it outlives the machine's crashes.
#[derive(Debug, Clone)]
pub struct Machine(Arc<Mutex<State>>);

/// The disk as one incarnation of the machine sees it.
#[derive(Debug, Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    start: u64,
}

#[derive(Debug)]
struct SimFile {
    /// Of reads and of writes.
    alignment: (usize, usize),
    disk: SimDisk,
    id: u64,
}

struct Unlock(SimDisk);

impl Drop for Unlock {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        if state.start == self.0.start {
            state.locked = false;
        }
    }
}

fn dead() -> io::Error {
    io::Error::other("the machine is down")
}

fn rename(names: &mut BTreeMap<PathBuf, u64>, from: &Path, to: &Path) -> bool {
    let Some(id) = names.remove(from) else { return false };
    names.insert(to.to_owned(), id);
    true
}

fn put(bytes: &mut Vec<u8>, at: usize, what: &[u8]) {
    if bytes.len() < at + what.len() {
        bytes.resize(at + what.len(), 0);
    }
    bytes[at..at + what.len()].copy_from_slice(what);
}

impl FileState {
    fn write(&mut self, at: usize, what: &[u8]) {
        put(&mut self.cached, at, what);
        self.pending.push((at, what.to_vec()));
    }

    fn sync(&mut self) {
        for (at, what) in self.pending.drain(..) {
            put(&mut self.safe, at, &what);
        }
        // A file has a length before anything is written to it.
        if self.safe.len() < self.cached.len() {
            self.safe.resize(self.cached.len(), 0);
        }
    }

    /// Some of the sectors written since the last sync reach the disk.
    fn sync_some(&mut self, random: &mut StdRng) {
        let kept: f64 = [0.0, 0.5, 0.9, 1.0][random.random_range(0..4)];
        for (at, what) in self.pending.drain(..) {
            let mut from = 0;
            while from < what.len() {
                let to = ((at + from) / SECTOR_BYTES + 1) * SECTOR_BYTES - at;
                let to = to.min(what.len());
                if random.random_bool(kept) {
                    put(&mut self.safe, at + from, &what[from..to]);
                }
                from = to;
            }
        }
    }
}

impl State {
    /// A change of the disk is about to happen.
    fn tick(&mut self, start: u64) -> io::Result<()> {
        self.alive(start)?;
        if let Some(left) = &mut self.crash_in {
            *left = left.saturating_sub(1);
            if *left == 0 {
                self.dead = true;
                return Err(dead());
            }
        }
        Ok(())
    }

    fn alive(&self, start: u64) -> io::Result<()> {
        if self.dead || self.start != start { Err(dead()) } else { Ok(()) }
    }

    fn file(&mut self, id: u64) -> io::Result<&mut FileState> {
        self.files.get_mut(&id).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn link(&mut self, path: &Path) -> u64 {
        self.next_file += 1;
        let id = self.next_file;
        self.files.insert(id, FileState::default());
        self.names.insert(path.to_owned(), id);
        self.name_changes.push(NameChange::Link(path.to_owned(), id));
        id
    }

    fn unlink(&mut self, path: &Path) -> io::Result<()> {
        self.names.remove(path).ok_or(io::ErrorKind::NotFound)?;
        self.name_changes.push(NameChange::Unlink(path.to_owned()));
        Ok(())
    }

    /// Whether this operation is set to fail.
    fn fails(&mut self, which: impl Fn(&mut Self) -> &mut Option<u32>) -> bool {
        let Some(left) = which(self) else { return false };
        *left = left.saturating_sub(1);
        let now = *left == 0;
        if now {
            *which(self) = None;
            self.failures += 1;
        }
        now
    }

    fn sync_file(&mut self, id: u64) -> io::Result<()> {
        if self.fails(|s| &mut s.fail_sync_in) {
            let mut random = StdRng::from_rng(&mut self.random);
            self.file(id)?.sync_some(&mut random);
            return Err(io::Error::other("injected: the sync failed"));
        }
        self.file(id)?.sync();
        Ok(())
    }

    fn check_space(&mut self) -> io::Result<()> {
        if !self.full {
            return Ok(());
        }
        self.failures += 1;
        Err(io::ErrorKind::StorageFull.into())
    }
}

impl Machine {
    pub fn new(random: StdRng) -> Self {
        Self(Arc::new(Mutex::new(State {
            random,
            start: 0,
            dead: true,
            locked: false,
            crash_in: None,
            fail_write_in: None,
            fail_sync_in: None,
            full: false,
            slow: false,
            failures: 0,
            next_file: 0,
            names: BTreeMap::new(),
            safe_names: BTreeMap::new(),
            name_changes: Vec::new(),
            files: BTreeMap::new(),
        })))
    }

    /// Restarts the machine, which must be down. Returns its disk and incarnation.
    pub fn start(&self) -> (SimDisk, u64) {
        let mut state = self.0.lock();
        assert!(state.dead, "started while it runs");
        state.start += 1;
        state.dead = false;
        state.locked = false;
        (SimDisk { state: Arc::clone(&self.0), start: state.start }, state.start)
    }

    /// Takes the machine down, if it is not down yet, and decides what its disk holds from now on.
    pub fn crash(&self, how: Crash) {
        let mut guard = self.0.lock();
        let state = &mut *guard;
        state.dead = true;
        state.crash_in = None;
        state.fail_sync_in = None;
        state.fail_write_in = None;
        if how == Crash::Process {
            return;
        }
        let changes = std::mem::take(&mut state.name_changes);
        let kept = state.random.random_range(0..=changes.len());
        for change in changes.into_iter().take(kept) {
            match change {
                NameChange::Link(path, id) => drop(state.safe_names.insert(path, id)),
                NameChange::Unlink(path) => drop(state.safe_names.remove(&path)),
                NameChange::Rename(from, to) => drop(rename(&mut state.safe_names, &from, &to)),
            }
        }
        state.names = state.safe_names.clone();
        let names = &state.names;
        state.files.retain(|id, _| names.values().any(|named| named == id));
        for file in state.files.values_mut() {
            file.sync_some(&mut state.random);
            file.cached = file.safe.clone();
        }
    }

    pub fn is_dead(&self) -> bool {
        self.0.lock().dead
    }

    /// Whether this incarnation has ended.
    pub fn is_down(&self, start: u64) -> bool {
        let state = self.0.lock();
        state.dead || state.start != start
    }

    /// The machine crashes in the middle of its `n`th disk operation.
    pub fn crash_in(&self, n: u32) {
        self.0.lock().crash_in = Some(n);
    }

    /// The `n`th write fails, after a part of it.
    pub fn fail_write_in(&self, n: u32) {
        self.0.lock().fail_write_in = Some(n);
    }

    /// The `n`th sync fails.
    pub fn fail_sync_in(&self, n: u32) {
        self.0.lock().fail_sync_in = Some(n);
    }

    pub fn set_full(&self, full: bool) {
        self.0.lock().full = full;
    }

    pub fn set_slow(&self, slow: bool) {
        self.0.lock().slow = slow;
    }

    /// Disarms pending faults, and returns how many occurred.
    pub fn heal(&self) {
        let mut state = self.0.lock();
        (state.full, state.slow) = (false, false);
        (state.crash_in, state.fail_sync_in, state.fail_write_in) = (None, None, None);
    }

    /// The number of injected failures.
    pub fn failures(&self) -> u64 {
        self.0.lock().failures
    }
}

impl SimDisk {
    fn file(&self, id: u64) -> Arc<dyn DiskFile> {
        Arc::new(SimFile { disk: self.clone(), id, alignment: (1, 1) })
    }
}

impl Disk for SimDisk {
    fn lock(&self, dir: &Path) -> Result<DiskLock, StoreError> {
        let mut state = self.state.lock();
        if state.locked {
            return Err(StoreError::InUse { dir: dir.to_owned(), pid: "?".to_owned() });
        }
        state.locked = true;
        Ok(DiskLock::new(Unlock(self.clone())))
    }

    fn list(&self, _: &Path) -> io::Result<Vec<PathBuf>> {
        let state = self.state.lock();
        state.alive(self.start)?;
        Ok(state.names.keys().cloned().collect())
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let state = self.state.lock();
        state.alive(self.start)?;
        let id = state.names.get(path).copied().ok_or(io::ErrorKind::NotFound)?;
        Ok(self.file(id))
    }

    /// Files take turns: small sectors, large ones, writes that are refused although reads work, and no direct I/O.
    fn open_direct(&self, path: &Path) -> Option<Arc<dyn DiskFile>> {
        let id = *self.state.lock().names.get(path)?;
        let alignment = *[(512, 512), (4096, 4096), (512, 4096)].get((id + self.start) as usize % 4)?;
        Some(Arc::new(SimFile { disk: self.clone(), id, alignment }))
    }

    fn allocate(&self, path: &Path, bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.tick(self.start)?;
        state.check_space()?;
        let id = state.link(path);
        state.file(id)?.cached = vec![0; bytes as usize];
        state.tick(self.start)?;
        if let Err(e) = state.sync_file(id) {
            state.unlink(path)?;
            return Err(e);
        }
        Ok(self.file(id))
    }

    fn write_file(&self, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
        let mut state = self.state.lock();
        state.tick(self.start)?;
        let id = state.link(path);
        state.check_space()?;
        state.file(id)?.write(0, &parts.concat());
        state.tick(self.start)?;
        state.sync_file(id)
    }

    fn read_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut state = self.state.lock();
        state.alive(self.start)?;
        let id = state.names.get(path).copied().ok_or(io::ErrorKind::NotFound)?;
        Ok(state.file(id)?.cached.clone())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.tick(self.start)?;
        if !rename(&mut state.names, from, to) {
            return Err(io::ErrorKind::NotFound.into());
        }
        state.name_changes.push(NameChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.tick(self.start)?;
        state.unlink(path)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.tick(self.start)?;
        if state.fails(|s| &mut s.fail_sync_in) {
            return Err(io::Error::other("injected: the sync failed"));
        }
        state.name_changes.clear();
        state.safe_names = state.names.clone();
        Ok(())
    }

    fn simulated_pause(&self) -> Option<Duration> {
        let mut state = self.state.lock();
        let slow = state.slow || state.random.random_bool(0.01);
        let ms = if slow { state.random.random_range(30..200) } else { state.random.random_range(0..5) };
        Some(Duration::from_millis(ms))
    }
}

fn check_alignment(alignment: usize, buffer: &[u8], at: u64) -> io::Result<()> {
    let is_aligned = (buffer.as_ptr().addr() | buffer.len() | at as usize).is_multiple_of(alignment);
    if is_aligned { Ok(()) } else { Err(io::ErrorKind::InvalidInput.into()) }
}

impl DiskFile for SimFile {
    fn write_all_at(&self, slices: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        slices.iter().try_for_each(|slice| check_alignment(self.alignment.1, slice, at))?;
        let mut state = self.disk.state.lock();
        let bytes: Vec<u8> = slices.iter().flat_map(|s| s.iter().copied()).collect();
        state.alive(self.disk.start)?;
        let went_down = state.tick(self.disk.start);
        let fails = went_down.is_err() || state.fails(|s| &mut s.fail_write_in);
        let written = if fails { state.random.random_range(0..=bytes.len()) } else { bytes.len() };
        state.file(self.id)?.write(at as usize, &bytes[..written]);
        went_down?;
        if fails { Err(io::Error::other("injected: the write failed")) } else { Ok(()) }
    }

    fn read_exact_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        check_alignment(self.alignment.0, buffer, at)?;
        let mut state = self.disk.state.lock();
        state.alive(self.disk.start)?;
        let at = at as usize;
        let found = state.file(self.id)?.cached.get(at..at + buffer.len()).map(<[u8]>::to_vec);
        buffer.copy_from_slice(&found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.state.lock();
        state.tick(self.disk.start)?;
        state.sync_file(self.id)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn bytes(&self) -> io::Result<u64> {
        let mut state = self.disk.state.lock();
        state.alive(self.disk.start)?;
        Ok(state.file(self.id)?.cached.len() as u64)
    }

    fn extend(&self, bytes: u64) -> io::Result<()> {
        let mut state = self.disk.state.lock();
        state.tick(self.disk.start)?;
        state.check_space()?;
        let file = state.file(self.id)?;
        if file.cached.len() < bytes as usize {
            file.cached.resize(bytes as usize, 0);
        }
        Ok(())
    }
}
