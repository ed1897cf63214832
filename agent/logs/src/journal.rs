//! Reads the systemd journal: the new entries of each file, merged in the order in which they were written.

mod cursor;
mod file;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::Result;
use sextant_agent_source::{Checkpoint, Context, Finding, Request, Route, Stop, stopped};
use sextant_model::{Labels, LabelsBuilder};
use tokio::{task::spawn_blocking, time::timeout};

pub use self::file::JournalFile;
use self::{
    cursor::{Cursor, Position},
    file::{Entry, is_passing},
};
use crate::{
    Batch, Rules,
    batch::after,
    config::{JOURNAL, JOURNAL_DIRS, JOURNAL_UNITS},
    follower::{Counts, UNFINISHED_WAIT, below, lossy, name_of, push},
    origin::host_labels,
};

const POLL: Duration = Duration::from_secs(1);
/// A pass ends after this many entries even if rules drop them all.
const PASS_ENTRIES: usize = 20_000;
/// Further files with new entries wait for a later pass.
const OPEN_FILES_MAX: usize = 256;
pub const FIELDS: [&str; 8] = [
    "MESSAGE",
    "_SYSTEMD_UNIT",
    "PRIORITY",
    "SYSLOG_IDENTIFIER",
    "_PID",
    "CONTAINER_NAME",
    "CONTAINER_PARTIAL_MESSAGE",
    "CONTAINER_PARTIAL_LAST",
];
/// The lines of containers that wait for their next part, and the size and the number of parts up to which each does.
const UNFINISHED_MAX: usize = 16;
const UNFINISHED_BYTES_MAX: usize = 1 << 20;
const UNFINISHED_PARTS_MAX: usize = 1024;
/// How long a restart retries the files of such parts. A file may stay unreadable, and all new entries wait meanwhile.
const RESTORE_WAIT: Duration = Duration::from_secs(60);
/// By priority.
const LEVELS: [&str; 8] = ["fatal", "critical", "critical", "error", "warn", "info", "info", "debug"];

/// In the order of [`FIELDS`].
type Fields = [Vec<u8>; FIELDS.len()];

pub struct JournalReader {
    dirs: Vec<PathBuf>,
    /// `None` for all.
    units: Option<Vec<String>>,
    labels: LabelsBuilder,
    /// The labels of the last entry.
    stream: Option<Labels>,
    batch: Batch,
    unfinished: Vec<Unfinished>,
    /// The parts that were waiting when the last process stopped, until they are read again.
    restored: Vec<Position>,
    /// When reading them first failed.
    restore_failed_at: Option<Instant>,
    cursor: Cursor,
    counts: Arc<Counts>,
    /// The first problem of this pass and of the last.
    problems: [Option<String>; 2],
}

/// The beginning of a long line that Docker or Podman has split.
struct Unfinished {
    time_us: u64,
    fields: Fields,
    /// The cursor has passed these entries, so its checkpoint names them.
    parts: Vec<Position>,
    /// When the last part was read.
    read_at: Instant,
}

/// A file with new entries.
struct Unread {
    path: PathBuf,
    file: JournalFile,
    /// The next entry, and its index.
    entry: Entry,
    index: u64,
}

impl Unread {
    fn precedes(&self, other: &Self) -> bool {
        let (ours, theirs) = (&self.entry, &other.entry);
        if self.file.sequence_id == other.file.sequence_id {
            ours.sequence < theirs.sequence
        } else if ours.boot == theirs.boot {
            ours.monotonic_us < theirs.monotonic_us
        } else {
            ours.realtime_us < theirs.realtime_us
        }
    }
}

fn dirs(context: &Context) -> Vec<PathBuf> {
    context.config.list(JOURNAL_DIRS).iter().map(|dir| below(&context.host_root, dir.as_ref())).collect()
}

/// The journal files in `dirs` and one level below, in the order of their names.
fn list(dirs: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let list = |dir: &PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_journal = |path: &PathBuf| name_of(path).trim_end_matches('~').ends_with(".journal");
    let within = |path: PathBuf| if is_journal(&path) { vec![path] } else { list(&path).collect() };
    let mut paths: Vec<_> = dirs
        .iter()
        .flat_map(list)
        .flat_map(within)
        .filter(|path| is_journal(path) && path.is_file())
        .collect();
    paths.sort();
    match paths.is_empty() {
        true => Err(format!(
            "no readable journal in {dirs:?}; the agent needs the group systemd-journal, or root"
        )),
        false => Ok(paths),
    }
}

fn describe(path: &Path, error: &io::Error) -> String {
    let is_denied = error.kind() == ErrorKind::PermissionDenied;
    let help = if is_denied { "; the agent needs the group systemd-journal, or root" } else { "" };
    format!("{}: {error}{help}", path.display())
}

pub fn check(context: &Context) -> Finding {
    let open = |path: &PathBuf| File::open(path).map(drop).map_err(|error| describe(path, &error));
    Finding::new("read the journal", list(&dirs(context)).and_then(|paths| paths.iter().try_for_each(open)))
}

impl JournalReader {
    pub fn new(context: &Context, rules: &Rules, counts: Arc<Counts>) -> Self {
        let mut labels = host_labels(context, &Default::default());
        if labels.get("job").is_none() {
            labels.set("job", "systemd-journal");
        }
        let (batch, cursor) = (Batch::new(rules), Cursor::load(&*context.outbox));
        Self {
            dirs: dirs(context),
            units: (!context.config.flag(JOURNAL)).then(|| context.config.list(JOURNAL_UNITS)),
            labels,
            stream: None,
            batch,
            unfinished: Vec::new(),
            restored: cursor.unfinished().to_vec(),
            restore_failed_at: None,
            cursor,
            counts,
            problems: [None, None],
        }
    }

    pub async fn run(mut self, context: &Context, stop: Stop) -> Result<()> {
        loop {
            let mut has_more = false;
            if !context.outbox.has_backlog(Route::Lines) {
                (has_more, self) = spawn_blocking(move || (self.pass(Instant::now()), self)).await?;
            }
            let (request, checkpoints) = self.take();
            let wait = if has_more { Duration::ZERO } else { POLL };
            if !push(&*context.outbox, Vec::from_iter(request), checkpoints, &stop).await
                || timeout(wait, stopped(stop.clone())).await.is_ok()
            {
                return Ok(());
            }
        }
    }

    /// The lines that were read, and the checkpoints that must be saved with them.
    pub fn take(&mut self) -> (Option<Request>, Vec<Checkpoint>) {
        (self.batch.take(), self.cursor.checkpoints())
    }

    /// Returns whether more entries can be read at once.
    pub fn pass(&mut self, now: Instant) -> bool {
        self.problems = [None, self.problems[0].take()];
        if !self.restore(now) {
            return false;
        }
        let mut files = self.open(now);
        for _ in 0..PASS_ENTRIES {
            let earlier = |a: (usize, &Unread), b: (usize, &Unread)| b.1.precedes(a.1);
            let first = files.iter().enumerate().reduce(|a, b| if earlier(a, b) { b } else { a });
            let Some((first, _)) = first.filter(|_| !self.batch.is_full()) else { break };
            let mut unread = files.swap_remove(first);
            match self.send(&mut unread, now) {
                Err(error) if is_passing(&error) => self.report(describe(&unread.path, &error)),
                result => {
                    result.unwrap_or_else(|error| self.report(describe(&unread.path, &error)));
                    self.cursor.advance(unread.file.id, unread.index + 1, now);
                    files.extend(self.seek(unread.path, unread.file, unread.index + 1, now));
                }
            }
        }
        self.push_abandoned(&files, now);
        self.cursor.set_unfinished(self.unfinished.iter().flat_map(|line| line.parts.clone()).collect());
        !files.is_empty()
    }

    /// Reads the restored parts again, unless their files are gone. Returns false if it must be retried before any new entry is read.
    fn restore(&mut self, now: Instant) -> bool {
        if self.restored.is_empty() {
            return true;
        }
        // A file finds its entries only in ascending order.
        let mut positions = Vec::from_iter(self.restored.iter().cloned().enumerate());
        positions.sort_by_key(|(_, position)| position.index);
        let mut parts = BTreeMap::new();
        let mut read = |path: &Path| -> io::Result<()> {
            let mut file = JournalFile::new(File::open(path)?)?;
            let id = file.id;
            for (order, position) in positions.iter().filter(|(_, position)| position.is_in(id)) {
                let entry = file.locate(position.index).and_then(|offset| file.entry(offset));
                match entry.and_then(|entry| Ok((entry.realtime_us, file.fields(&entry, FIELDS, drop)?))) {
                    Ok((time_us, fields)) => _ = parts.insert(*order, (time_us, fields, position.clone())),
                    Err(error) if is_passing(&error) => return Err(error),
                    Err(_) => {}
                }
            }
            Ok(())
        };
        let listed = list(&self.dirs);
        let mut problem = listed.as_ref().err().cloned();
        for path in listed.unwrap_or_default() {
            if let Err(error) = read(&path)
                && is_passing(&error)
            {
                problem = Some(describe(&path, &error));
            }
        }
        if let Some(problem) = problem.filter(|_| parts.len() < positions.len()) {
            self.report(problem);
            if now - *self.restore_failed_at.get_or_insert(now) < RESTORE_WAIT {
                return false;
            }
        }
        self.restored.clear();
        for (time_us, fields, position) in parts.into_values() {
            self.join(time_us, fields, position, now);
        }
        true
    }

    /// Pushes the lines that have waited long enough, unless their rest may be among the entries that are not read yet.
    fn push_abandoned(&mut self, files: &[Unread], now: Instant) {
        for line in std::mem::take(&mut self.unfinished) {
            let is_near = |unread: &Unread| {
                Duration::from_micros(unread.entry.realtime_us.abs_diff(line.time_us)) < UNFINISHED_WAIT
            };
            if now - line.read_at < UNFINISHED_WAIT || files.iter().any(is_near) {
                self.unfinished.push(line);
            } else {
                self.push(line.time_us, &line.fields);
            }
        }
    }

    fn open(&mut self, now: Instant) -> Vec<Unread> {
        let paths = match list(&self.dirs) {
            Ok(paths) => paths,
            // The chart names units by default, also on nodes without systemd.
            Err(_) if self.units.is_some() && !self.dirs.iter().any(|dir| dir.exists()) => return Vec::new(),
            Err(problem) => {
                self.report(problem);
                return Vec::new();
            }
        };
        let mut files: Vec<Unread> = Vec::new();
        for path in paths {
            match File::open(&path).and_then(JournalFile::new) {
                Ok(file) => {
                    let next = self.cursor.see(file.id, now);
                    // A file that is renamed meanwhile may appear twice.
                    if files.len() < OPEN_FILES_MAX && files.iter().all(|other| other.file.id != file.id) {
                        files.extend(self.seek(path, file, next, now));
                    }
                }
                // It was just renamed or created.
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => {}
                Err(error) => self.report(describe(&path, &error)),
            }
        }
        self.cursor.forget_absent(now);
        files
    }

    /// The first entry from `index` on that is not damaged.
    fn seek(&mut self, path: PathBuf, mut file: JournalFile, mut index: u64, now: Instant) -> Option<Unread> {
        while index < file.entries {
            let (error, next) = match file.locate(index).map(|offset| file.entry(offset)) {
                Ok(Ok(entry)) => return Some(Unread { path, file, entry, index }),
                Ok(Err(error)) => (error, index + 1),
                Err(error) => (error, file.entries),
            };
            self.report(describe(&path, &error));
            if is_passing(&error) {
                break;
            }
            index = next;
            self.cursor.advance(file.id, index, now);
        }
        None
    }

    fn report(&mut self, problem: String) {
        self.counts.errors.fetch_add(1, Relaxed);
        if let [first @ None, last] = &mut self.problems {
            if last.as_ref() != Some(&problem) {
                tracing::warn!("cannot read the journal: {problem}");
            }
            *first = Some(problem);
        }
    }

    fn send(&mut self, Unread { path, file, entry, index }: &mut Unread, now: Instant) -> io::Result<()> {
        let fields = file.fields(entry, FIELDS, |error| self.report(describe(path, &error)))?;
        if self.cursor.is_copy(&path.parent().unwrap_or(path).to_string_lossy(), entry) {
            return Ok(());
        }
        self.join(entry.realtime_us, fields, Position::new(file.id, *index), now);
        Ok(())
    }

    /// Pushes an entry, unless more parts of its line follow. The priority tells a container's two streams apart.
    fn join(&mut self, mut time_us: u64, mut fields: Fields, position: Position, now: Instant) {
        let [message, source @ .., is_part, is_last] = &mut fields;
        let mut parts = Vec::new();
        let is_same_source = |line: &Unfinished| {
            let [_, other @ .., _, _] = &line.fields;
            *other == *source
        };
        if let Some(at) = self.unfinished.iter().position(is_same_source) {
            let first = self.unfinished.remove(at);
            let [mut joined, ..] = first.fields;
            joined.append(message);
            *message = joined;
            time_us = first.time_us;
            parts = first.parts;
        }
        let has_room = self.unfinished.len() < UNFINISHED_MAX
            && message.len() < UNFINISHED_BYTES_MAX
            && parts.len() < UNFINISHED_PARTS_MAX;
        if is_part == b"true" && is_last != b"true" && has_room {
            parts.push(position);
            self.unfinished.push(Unfinished { time_us, fields, parts, read_at: now });
        } else {
            self.push(time_us, &fields);
        }
    }

    fn push(&mut self, time_us: u64, fields: &Fields) {
        let [message, unit, priority, identifier, pid, container, ..] =
            fields.each_ref().map(|field| lossy(field));
        let is_named = |name: &String| matches!(unit.strip_prefix(name.as_str()), Some("" | ".service"));
        if self.units.as_ref().is_some_and(|units| !units.iter().any(is_named)) {
            return;
        }
        // Each login would otherwise start a stream.
        let unit =
            if unit.starts_with("session-") && unit.ends_with(".scope") { "session.scope" } else { &unit };
        self.stream.take_if(|labels| labels.get("unit").unwrap_or("") != unit);
        let labels = self.stream.get_or_insert_with(|| self.labels.set("unit", unit).build());
        let level = priority.parse().ok().and_then(|priority: usize| LEVELS.get(priority)).unwrap_or(&"");
        let mut metadata = vec![
            ("priority", &*priority),
            ("level", level),
            ("identifier", &identifier),
            ("pid", &pid),
            ("container_name", &container),
        ];
        metadata.retain(|(_, value)| (1..=1024).contains(&value.len()));
        let time_ns = i64::try_from(time_us.saturating_mul(1000)).unwrap_or(i64::MAX);
        self.counts.bytes.fetch_add(message.len() as u64, Relaxed);
        let sent_ns = &mut self.cursor.shared.sent_ns;
        *sent_ns = self.batch.push(labels, after(*sent_ns, time_ns), &message, &metadata);
    }
}
