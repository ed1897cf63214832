//! Sends requests on a fixed schedule, and counts what was acknowledged.
//!
//! A lane that is late skips nothing. Like an agent's buffer, it sends old data until it has caught up.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use serde::Serialize;
use sextant_model::clock::now_ms;

use crate::{client::Client, sender::Headers};

/// The shortest interval of an agent, that of its link exchanges.
pub const TICK_MS: i64 = 250;
/// That of an agent's requests.
const TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// A write is given up after this long, so that a run ends even if its backend is down.
const RETRY_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Samples,
    Lines,
    Spans,
    Profiles,
    Objects,
    Links,
    /// A GET of this path. The body is sent as the query string.
    Read(&'static str),
}

impl Route {
    fn http(self) -> (&'static str, Headers) {
        const PROTOBUF: (&str, &str) = ("Content-Type", "application/x-protobuf");
        const SNAPPY: (&str, &str) = ("Content-Encoding", "snappy");
        const ZSTD: (&str, &str) = ("Content-Encoding", "zstd");
        const WRITE_V2: Headers = &[
            ("Content-Type", "application/x-protobuf;proto=io.prometheus.write.v2.Request"),
            ("X-Prometheus-Remote-Write-Version", "2.0.0"),
            SNAPPY,
        ];
        match self {
            Self::Samples => ("/api/v1/write", WRITE_V2),
            Self::Lines => ("/loki/api/v1/push", &[PROTOBUF, SNAPPY]),
            Self::Spans => ("/v1/traces", &[PROTOBUF, ZSTD]),
            Self::Profiles => ("/push.v1.PusherService/Push", &[("Content-Type", "application/proto"), ZSTD]),
            Self::Objects => (sextant_kubernetes::UPLOAD_PATH, &[("Content-Type", "application/json"), ZSTD]),
            Self::Links => (sextant_links::PATH, &[PROTOBUF]),
            Self::Read(path) => (path, &[]),
        }
    }
}

/// What is counted back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    Samples,
    Lines,
    Spans,
    Profiles,
    Versions,
    Events,
    /// Spans that the backend must count in span metrics.
    Calls,
}

#[derive(Debug, PartialEq)]
pub struct Request {
    pub route: Route,
    pub body: Vec<u8>,
    pub items: Vec<(Item, usize)>,
}

impl Request {
    pub fn zstd(route: Route, body: &[u8], items: Vec<(Item, usize)>) -> Result<Self> {
        Ok(Self { route, body: zstd::bulk::compress(body, 1)?, items })
    }
}

/// The attempts on a route.
#[derive(Clone, Default, Serialize)]
pub struct Attempts {
    pub count: u64,
    pub failed: u64,
    pub bytes: usize,
    pub seconds: f64,
}

/// What all lanes have sent.
#[derive(Default)]
pub struct Tally {
    /// By path, since a caller last took them.
    pub attempts: BTreeMap<&'static str, Attempts>,
    /// By path, the failed attempts of the whole run and the first reason.
    pub failures: BTreeMap<&'static str, (u64, String)>,
    /// By tenant.
    pub acknowledged: BTreeMap<(Arc<str>, Item), usize>,
    /// The items of writes that were given up. They may be stored or not.
    pub uncertain: BTreeMap<(Arc<str>, Item), usize>,
    /// For each lane, when its first unfinished tick is due.
    due: Vec<Instant>,
}

impl Tally {
    /// How late the slowest lane is.
    pub fn behind(&self) -> Duration {
        self.due.iter().min().map_or(Duration::ZERO, Instant::elapsed)
    }
}

#[derive(Default)]
struct Shared {
    tally: Mutex<Tally>,
    stopped: OnceLock<()>,
}

impl Shared {
    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Lanes, each with a thread and a connection. They stop on drop.
pub struct Load {
    distributors: Vec<String>,
    shared: Arc<Shared>,
    lanes: Vec<JoinHandle<Result<()>>>,
}

impl Load {
    pub fn new(distributors: Vec<String>) -> Self {
        Self { distributors, shared: Arc::default(), lanes: Vec::new() }
    }

    pub fn tally(&self) -> MutexGuard<'_, Tally> {
        self.shared.tally()
    }

    /// `number` selects the distributor.
    pub fn connect(&self, number: u32, tenant: &str) -> Connection {
        self.connect_to(&self.distributors, number, tenant)
    }

    pub fn connect_to(&self, addresses: &[String], number: u32, tenant: &str) -> Connection {
        let mut client = Client::with_timeout(&addresses[number as usize % addresses.len()], TIMEOUT);
        client.tenant(Some(tenant.to_owned()));
        Connection { client, tenant: tenant.into(), shared: self.shared.clone() }
    }

    /// From `start_ms` on, sends what `requests` returns for each tick. The first tick is always sent.
    pub fn add_lane(
        &mut self,
        mut connection: Connection,
        start_ms: i64,
        mut requests: impl FnMut(i64) -> Result<Vec<Request>> + Send + 'static,
    ) -> Result<()> {
        let (lane, shared) = (self.lanes.len(), self.shared.clone());
        let mut due = Instant::now() + Duration::from_millis((start_ms - now_ms()).max(0) as u64);
        shared.tally().due.push(due);
        self.lanes.push(thread::Builder::new().spawn(move || {
            for tick in (0..).take_while(|&tick| tick == 0 || shared.stopped.get().is_none()) {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                requests(tick)?.iter().for_each(|request| connection.send(request));
                due += Duration::from_millis(TICK_MS as u64);
                shared.tally().due[lane] = due;
            }
            Ok(())
        })?);
        Ok(())
    }

    /// Lets each lane finish its tick.
    pub fn finish(mut self) -> Result<Tally> {
        let _ = self.shared.stopped.set(());
        self.lanes.drain(..).try_for_each(|lane| lane.join().ok().context("a lane panicked")?)?;
        Ok(std::mem::take(&mut self.tally()))
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let _ = self.shared.stopped.set(());
    }
}

pub struct Connection {
    client: Client,
    tenant: Arc<str>,
    shared: Arc<Shared>,
}

impl Connection {
    /// Retries a write after an outage or an overload, as an agent does.
    pub fn send(&mut self, request: &Request) {
        let (begun, mut backoff) = (Instant::now(), BACKOFF_MIN);
        let is_write = !matches!(request.route, Route::Links | Route::Read(_));
        let is_stored = loop {
            match self.attempt(request) {
                Some(200..300) => break true,
                None | Some(429 | 500..) if is_write && begun.elapsed() < RETRY_MAX => {
                    thread::sleep(backoff);
                    backoff = BACKOFF_MAX.min(backoff * 2);
                }
                _ => break false,
            }
        };
        for &(item, count) in &request.items {
            let tally = &mut *self.shared.tally();
            let counts = if is_stored { &mut tally.acknowledged } else { &mut tally.uncertain };
            *counts.entry((self.tenant.clone(), item)).or_default() += count;
        }
    }

    /// Returns the status, if there was a response.
    fn attempt(&mut self, request: &Request) -> Option<u16> {
        let ((path, headers), begun) = (request.route.http(), Instant::now());
        let response = match request.route {
            Route::Read(_) => self.client.request(
                "GET",
                &format!("{path}?{}", String::from_utf8_lossy(&request.body)),
                headers,
                b"",
            ),
            _ => self.client.request("POST", path, headers, &request.body),
        };
        let failure = match &response {
            Ok(response) => (response.status >= 300).then(|| response.summary()),
            Err(error) => Some(format!("{error:#}")),
        };
        let mut tally = self.shared.tally();
        let attempts = tally.attempts.entry(path).or_default();
        attempts.count += 1;
        attempts.bytes += request.body.len();
        attempts.seconds += begun.elapsed().as_secs_f64();
        if let Some(reason) = failure {
            attempts.failed += 1;
            tally.failures.entry(path).or_insert((0, reason)).0 += 1;
        }
        response.ok().map(|response| response.status)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufReader, Write},
        net::TcpListener,
    };

    use super::*;

    #[test]
    fn only_acknowledged_items_count_and_every_failure_is_reported() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let load = Load::new(vec![listener.local_addr().unwrap().to_string()]);
        let server = thread::spawn(move || {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            for status in [503, 200, 400, 503] {
                crate::fleet::incident::read_body(&mut stream).unwrap();
                write!(stream.get_mut(), "HTTP/1.1 {status} X\r\nContent-Length: 3\r\n\r\nwhy").unwrap();
            }
        });
        let mut connection = load.connect(0, "a");
        for (route, lines) in [(Route::Lines, 5), (Route::Lines, 7), (Route::Links, 0)] {
            connection.send(&Request { route, body: Vec::new(), items: vec![(Item::Lines, lines)] });
        }
        server.join().unwrap();
        let (tally, key) = (load.finish().unwrap(), ("a".into(), Item::Lines));
        assert_eq!((tally.acknowledged[&key], tally.uncertain[&key]), (5, 7));
        assert_eq!(tally.failures["/loki/api/v1/push"], (2, "503 why".to_owned()));
        assert_eq!(tally.attempts[sextant_links::PATH].count, 1);
    }
}
