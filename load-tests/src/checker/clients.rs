//! The writer, reader and flusher threads, which run until they are told to stop.

use std::{
    collections::{BTreeMap, HashMap},
    path::PathBuf,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

use super::{
    answers::{self, Violation, Wrong},
    ledger::{Ledger, METRIC, Outcome, Samples, Shape},
    profiles, spans,
    waits::{Service, Waits, Who},
};
use crate::{
    client::{Answer, Client, percent_encoded},
    cluster::flush,
    random::Random,
};

/// State shared by all threads of a run.
pub struct Run {
    /// The shape of the written data.
    pub shape: Shape,
    /// The request ledger of each writer.
    pub ledgers: Vec<Ledger>,
    /// `host:port` of the processes that accept writes.
    pub distributors: Vec<String>,
    /// `host:port` of the processes that serve queries.
    pub queriers: Vec<String>,
    /// `host:port` of the processes that accept flush requests.
    pub flushers: Vec<String>,
    /// The file that excuses each process, by its `host:port`.
    pub excuses: HashMap<String, PathBuf>,
    /// Whether clients avoid excused processes, as a load balancer would.
    pub is_balanced: bool,
    /// How long clients have waited.
    pub waits: Waits,
    /// The seed for all random choices.
    pub seed: u64,
    /// How long a request may take.
    pub request_timeout: Duration,
    /// How long to retry a request before leaving its outcome unknown.
    pub retry_for: Duration,
    /// The time between a reader's queries.
    pub read_pause: Duration,
    /// Set to stop the threads.
    pub stop: AtomicBool,
    /// The counters.
    pub counts: Counts,
    /// When the run began.
    pub began: Instant,
}

/// The counters of a run.
#[derive(Default)]
pub struct Counts {
    /// Failed attempts that were retried.
    pub retried: AtomicU64,
    /// Requests deliberately abandoned after a failure, leaving their outcome unknown.
    pub abandoned: AtomicU64,
    /// Requests whose sender disconnected without waiting for the response.
    pub left: AtomicU64,
    /// Requests that were not acknowledged within the retry period.
    pub gave_up: AtomicU64,
    /// Acknowledged requests that were resent to another distributor.
    pub repeated: AtomicU64,
    /// Longest time from send to acknowledgement, in milliseconds.
    pub slowest_write_ms: AtomicU64,
    /// Successful reads.
    pub reads: AtomicU64,
    /// Failed reads.
    pub read_errors: AtomicU64,
    /// Longest period in which all of a reader's reads failed, in milliseconds.
    pub longest_read_outage_ms: AtomicU64,
    /// Successful flushes.
    pub flushes: AtomicU64,
    /// Failed flushes.
    pub flush_errors: AtomicU64,
    /// Permanently rejected writes: the count and the first few reasons.
    pub refusals: Mutex<(u64, Vec<String>)>,
    /// Read violations by kind: the count and the first few examples.
    pub violations: Mutex<BTreeMap<Wrong, (u64, Vec<String>)>>,
    /// Write and read errors with their counts. Digits are masked so that similar errors are grouped.
    pub errors: Mutex<BTreeMap<String, u64>>,
}

const EXAMPLES_MAX: usize = 10;
const ERRORS_MAX: usize = 500;

impl Counts {
    fn violations(&self, at: Duration, of: Vec<Violation>, who: &str) {
        let mut all = self.violations.lock().unwrap_or_else(PoisonError::into_inner);
        for (kind, text) in of {
            let (n, examples) = all.entry(kind).or_default();
            *n += 1;
            if examples.len() < EXAMPLES_MAX {
                examples.push(format!("{:.1} s, {who}: {text}", at.as_secs_f64()));
            }
        }
    }

    /// Returns the number of violations of the given kinds.
    pub fn wrong(&self, kinds: &[Wrong]) -> u64 {
        let all = self.violations.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter(|(k, _)| kinds.contains(k)).map(|(_, (n, _))| n).sum()
    }

    fn error(&self, what: &str, text: &str) {
        let text: String = text.chars().map(|c| if c.is_ascii_digit() { '#' } else { c }).take(160).collect();
        let mut errors = self.errors.lock().unwrap_or_else(PoisonError::into_inner);
        let mut key = format!("{what}: {text}");
        if errors.len() >= ERRORS_MAX && !errors.contains_key(&key) {
            key = format!("{what}: others");
        }
        *errors.entry(key).or_default() += 1;
    }
}

/// A restart takes longer, so a process is never blamed for a connection to its predecessor.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// One connection per server.
struct Clients {
    timeout: Duration,
    /// The tenant of the next request.
    tenant: Option<String>,
    /// With the time of its last use.
    of: HashMap<String, (Client, Instant)>,
}

impl Clients {
    fn new(timeout: Duration) -> Self {
        Self { timeout, tenant: None, of: HashMap::new() }
    }

    fn of(&mut self, address: &str) -> &mut Client {
        self.of.retain(|_, (_, used)| used.elapsed() < IDLE_MAX);
        let new = || (Client::with_timeout(address, self.timeout), Instant::now());
        let (client, used) = self.of.entry(address.to_owned()).or_insert_with(new);
        *used = Instant::now();
        client.tenant(self.tenant.clone())
    }
}

/// A write request: path, headers and body.
struct Request {
    path: String,
    headers: &'static [(&'static str, &'static str)],
    body: Vec<u8>,
}

impl Request {
    fn new(shape: &Shape, writer: usize, sequence: u64) -> Result<Self> {
        if shape.profile_writer == Some(writer) {
            let body = profiles::body(shape, writer, sequence);
            return Ok(Self { path: profiles::path(shape, sequence), headers: &[], body });
        }
        if shape.writes_lines(writer) {
            let headers = &[("Content-Type", "application/json")];
            return Ok(Self {
                path: "/loki/api/v1/push".to_owned(),
                headers,
                body: shape.lines(writer, sequence),
            });
        }
        if shape.writes_spans(writer) {
            let headers = &[("Content-Type", "application/json")];
            return Ok(Self {
                path: "/v1/traces".to_owned(),
                headers,
                body: spans::body(shape, writer, sequence),
            });
        }
        let headers = &[
            ("Content-Type", "application/x-protobuf"),
            ("Content-Encoding", "snappy"),
            ("X-Prometheus-Remote-Write-Version", "0.1.0"),
        ];
        Ok(Self { path: "/api/v1/push".to_owned(), headers, body: shape.body(writer, sequence)? })
    }
}

/// Maximum number of log lines to expect from one query. This is half the query's limit, so that duplicates are
/// visible.
const LINES_MAX: usize = 2500;
/// The first writer's stream of random numbers.
pub const WRITER_STREAM: u64 = 1000;
/// One in this many requests is abandoned at its first failure.
pub const ABANDON_ONE_IN: usize = 4;
/// One in this many requests is sent without waiting for the response.
pub const LEAVE_ONE_IN: usize = 50;
/// One in this many acknowledged requests is resent to another distributor, as if the acknowledgement had been lost.
const REPEAT_ONE_IN: usize = 20;
/// A flush may take this many times as long as another request.
const FLUSH_TIMEOUTS: u32 = 3;
const FLUSH_RETRY_AFTER: Duration = Duration::from_secs(1);

impl Run {
    fn is_excused(&self, address: &str) -> bool {
        self.excuses.get(address).is_some_and(|file| file.exists())
    }

    /// The server whose turn it is.
    fn choose<'a>(&self, servers: &'a [String], at: usize) -> &'a str {
        let nth = |n: usize| servers[(at + n) % servers.len()].as_str();
        (0..servers.len()).map(nth).find(|s| !self.is_balanced || !self.is_excused(s)).unwrap_or(nth(0))
    }

    fn note_failure(&self, who: Who, address: &str, why: &str) {
        self.waits.fail(who, format!("{:.1} s from {address}: {why}", self.began.elapsed().as_secs_f64()));
    }

    /// Makes one attempt at a read or a flush, and records how it went.
    fn attempt<T>(&self, who: Who, address: &str, request: impl FnOnce() -> Result<T>) -> Result<T> {
        let was_excused = self.is_excused(address);
        self.waits.begin(who, Instant::now());
        let outcome = request();
        match &outcome {
            Ok(_) => self.waits.succeed(who),
            Err(_) if was_excused || self.is_excused(address) => {}
            Err(e) => self.note_failure(who, address, &format!("{e:#}")),
        }
        outcome
    }

    fn goes_on(&self) -> bool {
        !self.stop.load(Relaxed)
    }

    fn sleep_until(&self, at: Instant) {
        while self.goes_on() && Instant::now() < at {
            std::thread::sleep(at.saturating_duration_since(Instant::now()).min(Duration::from_millis(50)));
        }
    }

    /// Runs a writer thread.
    pub fn write(&self, writer: usize) -> Result<()> {
        let mut random = Random::new(self.seed, WRITER_STREAM + writer as u64);
        let mut clients = Clients::new(self.request_timeout);
        clients.tenant = self.shape.tenant(writer);
        let interval = self.shape.interval(writer);
        // Writers that send at the same instant would not make the distributors coalesce their requests.
        let phase = interval.mul_f64(writer as f64 / self.shape.writers as f64);
        let mut next = Instant::now() + phase;
        let mut at = writer;
        while self.goes_on() {
            let sequence = self.ledgers[writer].begin();
            let request = Request::new(&self.shape, writer, sequence)?;
            if random.once_in(LEAVE_ONE_IN) {
                // The writer stays where it is. A return to a distributor that has just failed would look like a failed retry.
                let distributor = self.choose(&self.distributors, at + 1);
                let Request { path, headers, body } = &request;
                let _ = clients.of(distributor).send_and_leave("POST", path, headers, body);
                self.counts.left.fetch_add(1, Relaxed);
                continue;
            }
            let abandons = random.once_in(ABANDON_ONE_IN);
            if self.deliver((Service::Write, writer), &mut clients, &mut at, &request, abandons) {
                self.ledgers[writer].acknowledge(sequence, self.began.elapsed());
                if random.once_in(REPEAT_ONE_IN) {
                    at += 1;
                    let _ = self.send(&mut clients, at, &request);
                    self.counts.repeated.fetch_add(1, Relaxed);
                }
            }
            let now = Instant::now();
            // A fault releases all writers together.
            next = if now > next + 2 * interval { now + phase } else { (next + interval).max(now) };
            self.sleep_until(next);
        }
        Ok(())
    }

    /// Sends the next request of each writer, and waits for the acknowledgements.
    pub fn write_once(&self) -> Result<()> {
        let mut clients = Clients::new(self.request_timeout);
        for (writer, ledger) in self.ledgers.iter().enumerate() {
            let sequence = ledger.begin();
            let request = Request::new(&self.shape, writer, sequence)?;
            let is_stored = self.deliver((Service::Write, writer), &mut clients, &mut 0, &request, false);
            ensure!(is_stored, "{} was not acknowledged", request.path);
            ledger.acknowledge(sequence, self.began.elapsed());
        }
        Ok(())
    }

    fn send(&self, clients: &mut Clients, at: usize, request: &Request) -> Result<Answer> {
        let distributor = self.choose(&self.distributors, at);
        clients.of(distributor).request("POST", &request.path, request.headers, &request.body)
    }

    /// Retries a request until it is acknowledged, switching to the next distributor after each failure.
    fn deliver(
        &self,
        who: Who,
        clients: &mut Clients,
        at: &mut usize,
        request: &Request,
        abandons: bool,
    ) -> bool {
        let began = Instant::now();
        self.waits.begin(who, began);
        let mut pause = Duration::from_millis(20);
        loop {
            let why = match self.send(clients, *at, request) {
                Ok(answer) if answer.status < 300 => {
                    self.counts.slowest_write_ms.fetch_max(began.elapsed().as_millis() as u64, Relaxed);
                    self.waits.succeed(who);
                    return true;
                }
                Ok(answer) => {
                    let text = format!("{} {}", answer.status, String::from_utf8_lossy(&answer.body).trim());
                    if answer.status < 500 && answer.status != 429 {
                        let mut refusals =
                            self.counts.refusals.lock().unwrap_or_else(PoisonError::into_inner);
                        refusals.0 += 1;
                        if refusals.1.len() < EXAMPLES_MAX {
                            refusals.1.push(text);
                        }
                        return false;
                    }
                    text
                }
                Err(e) => format!("{e:#}"),
            };
            self.counts.error("write", &why);
            self.note_failure(who, self.choose(&self.distributors, *at), &why);
            *at += 1;
            if abandons {
                self.counts.abandoned.fetch_add(1, Relaxed);
                return false;
            }
            if began.elapsed() > self.retry_for {
                self.counts.gave_up.fetch_add(1, Relaxed);
                return false;
            }
            self.counts.retried.fetch_add(1, Relaxed);
            std::thread::sleep(pause);
            pause = (pause * 2).min(Duration::from_secs(1));
        }
    }

    /// Runs a reader thread.
    pub fn read(&self, reader: usize) {
        let mut random = Random::new(self.seed, 2000 + reader as u64);
        let mut clients = Clients::new(self.request_timeout);
        let mut seen = vec![vec![0; self.shape.series]; self.shape.writers];
        let mut at = reader;
        let mut failing_since: Option<Instant> = None;
        while self.goes_on() {
            let writer = random.below(self.shape.writers);
            if self.ledgers[writer].latest() == 0 {
                std::thread::sleep(Duration::from_millis(5));
                continue;
            }
            let querier = self.choose(&self.queriers, at);
            let kind = random.below(4);
            let read = || self.read_once(&mut clients, querier, kind, writer, &mut random, &mut seen[writer]);
            // Switch queriers at random, and after every error.
            match self.attempt((Service::Read, reader), querier, read) {
                Ok(violations) => {
                    self.counts.reads.fetch_add(1, Relaxed);
                    let who = format!("reader {reader} of {querier}, {}", KINDS[kind]);
                    self.counts.violations(self.began.elapsed(), violations, &who);
                    failing_since = None;
                    at += random.below(2);
                }
                Err(e) => {
                    self.counts.read_errors.fetch_add(1, Relaxed);
                    self.counts.error("read", &format!("{e:#}"));
                    let outage = failing_since.get_or_insert_with(Instant::now).elapsed();
                    self.counts.longest_read_outage_ms.fetch_max(outage.as_millis() as u64, Relaxed);
                    at += 1;
                }
            }
            self.sleep_until(Instant::now() + self.read_pause);
        }
    }

    fn read_once(
        &self,
        clients: &mut Clients,
        querier: &str,
        kind: usize,
        writer: usize,
        random: &mut Random,
        seen: &mut [u64],
    ) -> Result<Vec<Violation>> {
        clients.tenant = self.shape.tenant(writer);
        let ledger = &self.ledgers[writer];
        let (sent, acknowledged) = (ledger.latest(), ledger.latest_acknowledged());
        // Half of the windows end at the latest request, and the rest at a random one.
        let to = if random.once_in(2) { sent } else { 1 + random.below(sent as usize) as u64 }.max(1);
        let from = to.saturating_sub(random.below(WINDOW_MAX) as u64).max(1);
        let window = ledger.window(from, to);
        if self.shape.writes_lines(writer) {
            let path =
                if kind == 3 { self.count_of_lines(writer, from, to) } else { self.lines(writer, from, to) };
            let answer = clients.of(querier).request("GET", &path, &[], b"")?;
            return Ok(match answers::parse(answer.status, &answer.body)? {
                Err(partial) => vec![partial],
                Ok(samples) if kind == 3 => answers::check_count(&self.shape, writer, &samples, &window),
                Ok(samples) => answers::check_window(&self.shape, writer, &samples, &window),
            });
        }
        if self.shape.writes_spans(writer) {
            let path = if kind == 3 { spans::count } else { spans::rows }(&self.shape, writer, from, to);
            let samples = spans::parse(&clients.of(querier).request("GET", &path, &[], b"")?)?;
            let check = if kind == 3 { answers::check_count } else { answers::check_window };
            return Ok(check(&self.shape, writer, &samples, &window));
        }
        let path = match kind {
            0 => self.instant(&self.selector(writer), sent + 1),
            1 => self.instant(&self.range(writer, from, to), to),
            2 => self.steps(writer, from, to),
            _ => {
                let range = self.range(writer, from, to);
                self.instant(&format!("sum by (writer) (count_over_time({range}))"), to)
            }
        };
        let answer = clients.of(querier).request("GET", &path, &[], b"")?;
        let samples = match answers::parse(answer.status, &answer.body)? {
            Ok(samples) => samples,
            Err(partial) => return Ok(vec![partial]),
        };
        Ok(match kind {
            0 => answers::check_newest(&self.shape, writer, &samples, acknowledged, ledger.latest(), seen),
            1 => answers::check_window(&self.shape, writer, &samples, &window),
            2 => answers::check_range(&self.shape, writer, &samples, &window),
            _ => answers::check_count(&self.shape, writer, &samples, &window),
        })
    }

    fn selector(&self, writer: usize) -> String {
        format!("{METRIC}{{run=\"{}\",writer=\"{writer}\"}}", self.shape.run)
    }

    /// Returns a range selector that covers exactly the requests `from..=to` when evaluated at the time of request
    /// `to`.
    fn range(&self, writer: usize, from: u64, to: u64) -> String {
        format!("{}[{}ms]", self.selector(writer), (to - from + 1) as i64 * self.shape.interval_ms)
    }

    /// Returns the query path for the lines of requests `from..=to`.
    fn lines(&self, writer: usize, from: u64, to: u64) -> String {
        let query = percent_encoded(&format!("{{run=\"{}\",writer=\"{writer}\"}}", self.shape.run));
        let [start, end] = [self.shape.time(from), self.shape.time(to) + 1];
        format!(
            "/loki/api/v1/query_range?query={query}&start={start}000000&end={end}000000&limit={}",
            2 * LINES_MAX
        )
    }

    fn count_of_lines(&self, writer: usize, from: u64, to: u64) -> String {
        let range = (to - from + 1) as i64 * self.shape.interval_ms;
        let selector = format!("{{run=\"{}\",writer=\"{writer}\"}}", self.shape.run);
        let query = percent_encoded(&format!("sum by (writer) (count_over_time({selector}[{range}ms]))"));
        format!("/loki/api/v1/query?query={query}&time={}000000", self.shape.time(to))
    }

    fn instant(&self, query: &str, at: u64) -> String {
        let time = self.shape.time(at) as f64 / 1e3;
        format!("/api/v1/query?query={}&time={time:.3}", percent_encoded(query))
    }

    fn steps(&self, writer: usize, from: u64, to: u64) -> String {
        let [start, end, step] =
            [self.shape.time(from), self.shape.time(to), self.shape.interval_ms].map(|ms| ms as f64 / 1e3);
        let query = percent_encoded(&self.selector(writer));
        format!("/api/v1/query_range?query={query}&start={start:.3}&end={end:.3}&step={step:.3}")
    }

    /// Returns the maximum number of a writer's requests that one query may cover.
    pub fn window_max(&self, writer: usize) -> u64 {
        if self.shape.writes_lines(writer) { (LINES_MAX / self.shape.series) as u64 } else { 500 }
    }

    /// Reads a writer's requests `from..=to` from a querier.
    pub fn stored(&self, querier: &str, writer: usize, from: u64, to: u64) -> Result<Samples> {
        let mut client = Client::with_timeout(querier, Duration::from_secs(120));
        if self.shape.profile_writer == Some(writer) {
            return spans::parse(&client.request("GET", &profiles::rows(&self.shape, from, to), &[], b"")?);
        }
        if self.shape.writes_spans(writer) {
            return spans::parse(&client.request(
                "GET",
                &spans::rows(&self.shape, writer, from, to),
                &[],
                b"",
            )?);
        }
        let path = match self.shape.writes_lines(writer) {
            true => self.lines(writer, from, to),
            false => self.instant(&self.range(writer, from, to), to),
        };
        let answer = client.tenant(self.shape.tenant(writer)).request("GET", &path, &[], b"")?;
        answers::parse(answer.status, &answer.body)?.map_err(|(_, text)| anyhow::anyhow!(text))
    }

    /// Runs the flusher thread, which flushes with and without compaction so that reads also hit blocks.
    pub fn flush(&self, every: Duration, may_compact: bool) {
        let mut random = Random::new(self.seed, 3000);
        let mut pause = every;
        while self.goes_on() {
            self.sleep_until(Instant::now() + pause);
            let address = self.choose(&self.flushers, random.below(self.flushers.len()));
            let compact = may_compact && random.once_in(2);
            if !self.goes_on() {
                return;
            }
            let timeout = self.request_timeout * FLUSH_TIMEOUTS;
            let outcome = self.attempt((Service::Flush, 0), address, || flush(address, compact, timeout));
            pause = if outcome.is_ok() { every } else { every.min(FLUSH_RETRY_AFTER) };
            match outcome {
                Ok(()) => self.counts.flushes.fetch_add(1, Relaxed),
                Err(e) => {
                    self.counts.error("flush", &format!("{e:#}"));
                    self.counts.flush_errors.fetch_add(1, Relaxed)
                }
            };
        }
    }
}

const KINDS: [&str; 4] = ["newest", "samples", "range", "count"];
/// Maximum number of requests in a read window.
const WINDOW_MAX: usize = 100;

/// Returns the numbers of acknowledged and unacknowledged requests across all writers.
pub fn outcomes(ledgers: &[Ledger]) -> (u64, u64) {
    let of = |o| ledgers.iter().flat_map(|l| l.window(1, l.latest())).filter(|(_, x)| *x == o).count() as u64;
    (of(Outcome::Acknowledged), of(Outcome::Unknown))
}
