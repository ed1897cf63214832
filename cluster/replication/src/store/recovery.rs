//! Recovers a WAL directory: finds the end of the WAL and rebuilds the index.
//!
//! Segments are read in sequence order. All but the newest must end with an `End` record. In
//! the newest, a bad record above every synced mark is a torn tail, which is truncated with a warning. The rest of the
//! file is zeroed, because a later record of the torn write may be intact, and would reappear after a new record of the
//! same length. Any other bad record is corruption, and the directory is left untouched.
//!
//! The tail may hold bytes that were written but never synced, or that the page cache wrongly considers clean after a
//! failed sync. They are rewritten and synced before anything depends on them, including an `End` record before the
//! next segment is created. Likewise, a segment may have been renamed just before the crash, so the directory is synced
//! first.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, IoSlice},
    path::Path,
    sync::{Arc, atomic::AtomicU64},
};

use crate::{
    GroupId, StoreError, StoreOptions,
    disk::DiskFile,
    record::{Kind, Record},
    segment::{self, BadHead, Scan, SegmentHead, Tail, VERSION},
    store::{
        entry,
        files::{self, SegmentFile, Spare},
        index::{CacheBudget, GroupLog, Slot},
    },
};

/// The recovered contents of a WAL directory.
pub(crate) struct Recovered {
    pub(crate) groups: BTreeMap<GroupId, Arc<GroupLog>>,
    /// Oldest first; never empty. The last is written to.
    pub(crate) segments: VecDeque<Arc<SegmentFile>>,
    /// Offset of the next record in the last segment.
    pub(crate) position: usize,
    pub(crate) spares: Vec<Spare>,
}

/// Reads the directory and prepares it for appends.
pub(crate) fn recover(options: &StoreOptions, budget: &CacheBudget) -> Result<Recovered, StoreError> {
    let dir = &options.dir;
    let (found, spare_paths) = files::list(&*options.disk, dir)?;
    files::sync_dir(&*options.disk, dir)?;
    let mut recovery = Recovery { groups: BTreeMap::new(), budget };
    let mut segments: VecDeque<Arc<SegmentFile>> = VecDeque::new();
    let mut end = None;
    for (i, (sequence, path)) in found.iter().enumerate() {
        if let Some(previous) = segments.back()
            && previous.head.sequence + 1 != *sequence
        {
            let missing = files::segment_path(dir, previous.head.sequence + 1);
            return Err(corrupt(&missing, 0, "the file is missing, later segments exist"));
        }
        let nonce = segments.back().map(|s| s.head.nonce);
        let segment = Arc::new(open_segment(options, path, *sequence, nonce)?);
        let scan = recovery.read(&segment)?;
        let is_last = i + 1 == found.len();
        end = Some(finish(&segment, &scan, is_last)?);
        segments.push_back(segment);
    }
    recovery.check_gaps(segments.front().map(|s| s.path.as_path()))?;

    let mut spares = open_spares(options, &spare_paths);
    let position = match end {
        Some((position, false)) => position,
        // The WAL is new, or the last segment is complete and its successor was not created.
        _ => {
            let last = segments.back().map(|s| s.head);
            let head = SegmentHead {
                sequence: last.map_or(1, |h| h.sequence + 1),
                nonce: last.map_or_else(random, |h| h.nonce),
                bytes: options.segment_bytes,
            };
            let spare = match spares.pop() {
                Some(spare) => spare,
                None => first_spare(options)?,
            };
            segments.push_back(Arc::new(files::promote(&*options.disk, dir, spare, head)?));
            segment::SEGMENT_HEAD_BYTES
        }
    };
    Ok(Recovered { groups: recovery.groups, segments, position, spares })
}

fn first_spare(options: &StoreOptions) -> Result<Spare, StoreError> {
    let path = files::spare_path(&options.dir, 0);
    let bytes = options.segment_bytes;
    let file = (options.fault_hook)("log.allocate").and_then(|()| options.disk.allocate(&path, bytes.into()));
    let file = file.map_err(|e| StoreError::DiskFull { dir: options.dir.clone(), source: Arc::new(e) })?;
    Ok(Spare { path, file, bytes })
}

fn corrupt(file: &Path, offset: usize, reason: impl ToString) -> StoreError {
    StoreError::Corrupt { file: file.to_owned(), offset: offset as u64, reason: reason.to_string() }
}

/// A random number that distinguishes stores. It need not be secret from anyone who can read the directory.
fn random() -> u64 {
    use std::hash::{BuildHasher as _, Hasher as _};
    // The hasher's keys are the standard library's only source of randomness.
    std::collections::hash_map::RandomState::new().build_hasher().finish() | 1
}

fn unreadable(path: &Path, error: io::Error) -> StoreError {
    StoreError::io(format!("reading {}", path.display()), error)
}

/// If the file was truncated, for example by a copy, the missing part reads as zeros, which are no record.
fn read_padded(file: &dyn DiskFile, buffer: &mut [u8], at: usize) -> io::Result<()> {
    let present = file.bytes()?.saturating_sub(at as u64).min(buffer.len() as u64);
    let (present, missing) = buffer.split_at_mut(present as usize);
    missing.fill(0);
    if present.is_empty() { Ok(()) } else { file.read_exact_at(present, at as u64) }
}

fn open_segment(
    options: &StoreOptions,
    path: &Path,
    sequence: u64,
    nonce: Option<u64>,
) -> Result<SegmentFile, StoreError> {
    let file = options.disk.open(path).map_err(|e| unreadable(path, e))?;
    let mut head = [0; segment::SEGMENT_HEAD_BYTES];
    read_padded(&*file, &mut head, 0).map_err(|e| unreadable(path, e))?;
    let head = SegmentHead::decode(&head).map_err(|bad| match bad {
        BadHead::Version(found) => StoreError::Version { file: path.to_owned(), found, supported: VERSION },
        other => corrupt(path, 0, other),
    })?;
    if head.sequence != sequence || nonce.is_some_and(|n| n != head.nonce) {
        return Err(corrupt(path, 0, "the file belongs to another WAL or has the wrong sequence number"));
    }
    Ok(SegmentFile { head, path: path.to_owned(), file, live: AtomicU64::new(0) })
}

/// Validates and repairs the tail of a segment. Returns the offset for the next record, and whether the segment is
/// complete.
fn finish(segment: &SegmentFile, scan: &Scan, is_last: bool) -> Result<(usize, bool), StoreError> {
    let path = &segment.path;
    match scan.tail {
        Tail::Ended if !is_last => return Ok((scan.end, true)),
        Tail::Damaged(bad) => return Err(corrupt(path, scan.end, bad)),
        Tail::Open if !is_last => {
            return Err(corrupt(path, scan.end, "the segment has no end record, but a later segment exists"));
        }
        Tail::Torn(bad) if !is_last => return Err(corrupt(path, scan.end, bad)),
        Tail::Ended | Tail::Open | Tail::Torn(_) => {}
    }
    let io_error = |e| StoreError::io(format!("repairing the end of {}", path.display()), e);
    let bytes = u64::from(segment.head.bytes);
    if let Tail::Torn(bad) = scan.tail {
        tracing::warn!(
            file = %path.display(), offset = scan.end, reason = %bad,
            "truncating an incomplete write at the end of the WAL; no acknowledged data is lost"
        );
        files::write_zeros(&*segment.file, scan.end as u64, bytes).map_err(io_error)?;
    } else if segment.file.bytes().map_err(io_error)? < bytes {
        segment.file.extend(bytes).map_err(io_error)?;
    }
    let from = scan.end - scan.unsynced.len();
    segment.file.write_all_at(&mut [IoSlice::new(&scan.unsynced)], from as u64).map_err(io_error)?;
    segment.file.sync_all().map_err(io_error)?;
    Ok((scan.end, scan.tail == Tail::Ended))
}

fn open_spares(options: &StoreOptions, paths: &[std::path::PathBuf]) -> Vec<Spare> {
    let mut spares = Vec::new();
    for path in paths {
        let usable = |f: &dyn DiskFile| f.bytes().is_ok_and(|n| n == u64::from(options.segment_bytes));
        match options.disk.open(path) {
            Ok(file) if usable(&*file) && spares.len() < options.spare_segments_max.max(1) => {
                spares.push(Spare { path: path.clone(), file, bytes: options.segment_bytes });
            }
            _ => drop(options.disk.remove(path)),
        }
    }
    spares
}

struct Recovery<'a> {
    groups: BTreeMap<GroupId, Arc<GroupLog>>,
    budget: &'a CacheBudget,
}

impl Recovery<'_> {
    fn read(&mut self, segment: &Arc<SegmentFile>) -> Result<Scan, StoreError> {
        let read = |buffer: &mut [u8], at| {
            read_padded(&*segment.file, buffer, at).map_err(|e| unreadable(&segment.path, e))
        };
        segment::scan(segment.head.bytes as usize, read, segment.head.seal(), |offset, record| {
            self.take(segment, offset, &record).map_err(|reason| corrupt(&segment.path, offset, reason))
        })
    }

    fn take(&mut self, segment: &Arc<SegmentFile>, offset: usize, record: &Record<'_>) -> Result<(), String> {
        let head = &record.head;
        if matches!(head.kind, Kind::End | Kind::Close) {
            return Ok(());
        }
        let id = GroupId(head.group);
        let group = self.groups.entry(id).or_insert_with(|| Arc::new(GroupLog::new(id)));
        let mut state = group.state.lock();
        let log_id = entry::log_id(head);
        match head.kind {
            Kind::Vote => state.vote = Some(entry::vote(head)),
            Kind::Committed => state.committed = state.committed.max(Some(log_id)),
            Kind::Purge => state.purge(log_id, self.budget),
            Kind::Truncate => state.truncate(log_id.index, self.budget),
            Kind::End | Kind::Close => {}
            Kind::Blank | Kind::Batch | Kind::Membership => {
                let slot = Slot {
                    log_id,
                    segment: Arc::clone(segment),
                    offset: u32::try_from(offset).map_err(|e| e.to_string())?,
                    bytes: u32::try_from(record.bytes()).map_err(|e| e.to_string())?,
                    is_membership: head.kind == Kind::Membership,
                };
                state.push(slot, None, self.budget).map_err(|e| format!("group {id}: {e}"))?;
            }
        }
        Ok(())
    }

    /// Fails if entries are missing before a group's first one, which means that a segment was lost.
    fn check_gaps(&self, first: Option<&Path>) -> Result<(), StoreError> {
        for group in self.groups.values() {
            if let Some((expected, found)) = group.state.lock().gap() {
                let reason = format!("group {}: entries {expected} to {} are missing", group.id, found - 1);
                return Err(corrupt(first.unwrap_or(Path::new("")), 0, reason));
            }
        }
        Ok(())
    }
}
