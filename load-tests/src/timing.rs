//! Times repeated queries, and formats the timings for tables.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::{client::Client, peers::Peer};

/// The timings of a query.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// Median latency in milliseconds.
    pub median_ms: f64,
    /// Server CPU milliseconds per query, or NaN if its process is unknown.
    pub cpu_ms: f64,
}

/// The outcome of a query.
pub enum Reply {
    /// The query succeeded. Holds the body of the last response.
    Answered(Times, Vec<u8>),
    /// The query was rejected. Holds the status and the start of the body.
    Refused(String),
}

/// After the minimum number of runs, a query repeats until it reaches this total time or the maximum number of runs.
const TIME_PER_QUESTION: Duration = Duration::from_millis(500);
const TIMES_AT_MOST: usize = 100;

/// Requests `path` at least `repeat` times. `name` identifies the query in errors.
pub fn ask(name: &str, path: &str, peer: &Peer, client: &mut Client, repeat: usize) -> Result<Reply> {
    let mark = peer.cpu_mark();
    let mut times = Vec::with_capacity(TIMES_AT_MOST);
    let mut body = Vec::new();
    let began = Instant::now();
    while times.len() < repeat.max(1) || (times.len() < TIMES_AT_MOST && began.elapsed() < TIME_PER_QUESTION)
    {
        let begin = Instant::now();
        let answer = client.request("GET", path, &[], b"").with_context(|| name.to_owned())?;
        times.push(begin.elapsed().as_secs_f64() * 1e3);
        if answer.status != 200 {
            eprintln!("{name}: {} returned {}", peer.name, answer.summary());
            return Ok(Reply::Refused(answer.summary()));
        }
        body = answer.body;
    }
    let cpu_ms = peer.cpu_since(&mark) * 1e3 / times.len() as f64;
    times.sort_by(f64::total_cmp);
    let times = Times { median_ms: times[times.len() / 2], cpu_ms };
    Ok(Reply::Answered(times, body))
}

/// Formats a number, or a dash if it is unknown.
pub fn number(v: f64, digits: usize) -> String {
    if v.is_finite() { format!("{v:.digits$}") } else { "–".to_owned() }
}

/// Formats milliseconds, with fewer decimal places for larger values.
pub fn ms(v: f64) -> String {
    number(v, if v < 1.0 { 2 } else { usize::from(v < 100.0) })
}
