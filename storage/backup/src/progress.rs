//! Tells the operator how far a command has come, in lines that also suit a log.

use std::time::Duration;

use futures::{FutureExt, future::LocalBoxFuture};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// The time between two lines is this fraction of the time so far, within the bounds below.
const INTERVAL_DIVISOR: u32 = 10;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Receives a command's progress and warnings.
pub struct Progress {
    print: Box<dyn Fn(&str)>,
    step: Mutex<Step>,
}

struct Step {
    name: String,
    began: Instant,
    done_bytes: u64,
    total_bytes: u64,
}

impl Step {
    fn new(name: &str, total_bytes: u64) -> Self {
        Self { name: name.to_owned(), began: Instant::now(), done_bytes: 0, total_bytes }
    }

    fn line(&self) -> String {
        if self.total_bytes == 0 {
            return self.name.clone();
        }
        let done = self.done_bytes.min(self.total_bytes);
        let percent = done * 100 / self.total_bytes;
        let line = format!("{}: {} of {} ({percent}%)", self.name, size(done), size(self.total_bytes));
        if done == 0 || done == self.total_bytes {
            return line;
        }
        let rate = done as f64 / self.began.elapsed().as_secs_f64();
        let left_s = ((self.total_bytes - done) as f64 / rate) as u64;
        format!("{line}, {}/s, {}m{:02}s left", size(rate as u64), left_s / 60, left_s % 60)
    }
}

impl Progress {
    pub fn new(print: Box<dyn Fn(&str)>) -> Self {
        Self { print, step: Mutex::new(Step::new("waiting for the store", 0)) }
    }

    /// Begins a step. `total_bytes` is 0 if its size is unknown.
    pub fn begin(&self, name: &str, total_bytes: u64) {
        *self.step.lock() = Step::new(name, total_bytes);
        self.show();
    }

    pub fn warn(&self, text: &str) {
        (self.print)(&format!("WARNING: {text}"));
    }

    pub(crate) fn advance(&self, bytes: u64) {
        self.step.lock().done_bytes += bytes;
    }

    pub(crate) fn show(&self) {
        (self.print)(&self.step.lock().line());
    }

    /// Shows the current step until `work` ends.
    pub(crate) fn during<'a, T: 'a>(&'a self, mut work: LocalBoxFuture<'a, T>) -> LocalBoxFuture<'a, T> {
        async move {
            let began = Instant::now();
            loop {
                tokio::select! {
                    done = &mut work => return done,
                    () = sleep((began.elapsed() / INTERVAL_DIVISOR).clamp(INTERVAL_MIN, INTERVAL_MAX)) => self.show(),
                }
            }
        }
        .boxed_local()
    }
}

pub(crate) fn size(bytes: u64) -> String {
    let units = [(1_u64 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match units.into_iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) => format!("{:.1} {name}", bytes as f64 / unit as f64),
        None => format!("{bytes} B"),
    }
}
