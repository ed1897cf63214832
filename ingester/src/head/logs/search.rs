//! Searches the text of recent log lines on several threads.
//!
//! The caller never waits for a thread to start. It processes batches itself, and helper threads claim some once they
//! are running.

use std::sync::{
    Arc, Condvar, LazyLock, Mutex, PoisonError,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use memchr::memmem::Finder;
use sextant_shard::{LogPart, LogPartStream, LogSelect};
use tokio::runtime::Handle;

/// Maximum helper threads per search.
const HELPERS_MAX: usize = 7;

/// Cached, because the lookup reads the process's cgroup files.
static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

struct Search {
    parts: Vec<LogPart>,
    texts: Vec<Finder<'static>>,
    any_of: Vec<Vec<String>>,
    /// The next unclaimed part.
    next: AtomicUsize,
    done: Mutex<Done>,
    is_done: Condvar,
}

#[derive(Default)]
struct Done {
    /// The number of parts that were searched, or whose thread panicked.
    parts: usize,
    /// For each part, the streams that contain all search strings.
    found: Vec<(usize, Vec<LogPartStream>)>,
}

/// A part that a thread has claimed.
struct Taken<'a> {
    search: &'a Search,
    found: Option<(usize, Vec<LogPartStream>)>,
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        let mut done = self.search.done.lock().unwrap_or_else(PoisonError::into_inner);
        done.parts += 1;
        done.found.extend(self.found.take());
        if done.parts == self.search.parts.len() {
            self.search.is_done.notify_all();
        }
    }
}

impl Search {
    fn run(&self) {
        loop {
            let i = self.next.fetch_add(1, Relaxed);
            let Some(part) = self.parts.get(i) else { return };
            let mut taken = Taken { search: self, found: None };
            if !self.texts.iter().all(|text| part.batch.may_contain(text.needle()))
                || !self.any_of.iter().all(|list| list.iter().any(|text| part.batch.contains(text)))
            {
                continue;
            }
            let has_all = |stream: &&LogPartStream| {
                let has = |text: &Finder<'_>| {
                    stream.rows.iter().any(|rows| text.find(part.batch.text_of(rows)).is_some())
                };
                self.texts.iter().all(has)
            };
            let streams: Vec<LogPartStream> = part.streams.iter().filter(has_all).cloned().collect();
            taken.found = (!streams.is_empty()).then_some((i, streams));
        }
    }
}

/// Filters to the batches and streams that may contain the query's search strings. This can read all of the text, so
/// call it on a blocking thread and without holding a lock.
pub(crate) fn with_texts(parts: Vec<LogPart>, select: &LogSelect) -> Vec<LogPart> {
    let (texts, any_of) = (&select.contains, select.hints.any_of.clone());
    if (texts.is_empty() && any_of.is_empty()) || parts.is_empty() {
        return parts;
    }
    let texts = texts.iter().map(|text| Finder::new(text).into_owned()).collect();
    let done = Mutex::default();
    let search =
        Arc::new(Search { parts, texts, any_of, next: AtomicUsize::new(0), done, is_done: Condvar::new() });
    if let Ok(runtime) = Handle::try_current() {
        for _ in 0..(*CORES - 1).min(HELPERS_MAX).min(search.parts.len() - 1) {
            let search = search.clone();
            runtime.spawn_blocking(move || search.run());
        }
    }
    search.run();
    let mut done = search.done.lock().unwrap_or_else(PoisonError::into_inner);
    while done.parts < search.parts.len() {
        done = search.is_done.wait(done).unwrap_or_else(PoisonError::into_inner);
    }
    let mut found = std::mem::take(&mut done.found);
    found.sort_unstable_by_key(|(i, _)| *i);
    found.into_iter().map(|(i, streams)| LogPart { batch: search.parts[i].batch.clone(), streams }).collect()
}
