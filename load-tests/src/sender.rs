//! Sends write requests as fast as the server accepts them, with one thread per connection.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};

use crate::{client::Client, peers::Peer};

/// Headers of a protocol's requests.
pub type Headers = &'static [(&'static str, &'static str)];

/// Remote write 1.0.
pub const REMOTE_WRITE: Headers = &[
    ("Content-Type", "application/x-protobuf"),
    ("Content-Encoding", "snappy"),
    ("X-Prometheus-Remote-Write-Version", "0.1.0"),
];

/// A Loki push request. The body is snappy-compressed, but no header declares that.
pub const LOKI_PUSH: Headers = &[("Content-Type", "application/x-protobuf")];

/// The cost of ingestion.
#[derive(Clone, Copy, Debug)]
pub struct Ingest {
    /// Wall-clock seconds.
    pub wall_s: f64,
    /// The server's CPU seconds, or NaN if unknown.
    pub cpu_s: f64,
    /// Requests retried after a 429 or 5xx response.
    pub retries: u64,
}

/// Runs `each` on one thread per connection, and measures the server until all threads finish. Returns the measurements
/// and the threads' results.
pub fn send<T: Send>(
    peer: &Peer,
    headers: Headers,
    connections: usize,
    each: impl Fn(usize, &mut Sender) -> Result<T> + Sync,
) -> Result<(Ingest, Vec<T>)> {
    let (mark, begin) = (peer.cpu_mark(), Instant::now());
    let run = |connection: usize| {
        let mut sender = Sender::new(&peer.address, &peer.write_path, headers);
        Ok((each(connection, &mut sender)?, sender.retries))
    };
    let done: Vec<(T, u64)> = std::thread::scope(|scope| {
        let run = &run;
        let threads: Vec<_> = (0..connections).map(|c| scope.spawn(move || run(c))).collect();
        threads.into_iter().map(|t| t.join().map_err(|_| anyhow!("a sender failed"))?).collect::<Result<_>>()
    })?;
    let wall_s = begin.elapsed().as_secs_f64();
    let retries = done.iter().map(|(_, retries)| retries).sum();
    let ingest = Ingest { wall_s, cpu_s: peer.cpu_since(&mark), retries };
    Ok((ingest, done.into_iter().map(|(returned, _)| returned).collect()))
}

/// One write connection.
pub struct Sender {
    client: Client,
    path: String,
    headers: Headers,
    /// Requests retried so far after a 429 or 5xx response.
    pub retries: u64,
}

impl Sender {
    /// Creates a sender for `host:port` and a path.
    pub fn new(address: &str, path: &str, headers: Headers) -> Self {
        Self { client: Client::new(address), path: path.to_owned(), headers, retries: 0 }
    }

    /// Sets the tenant of later requests.
    pub fn tenant(&mut self, tenant: &str) -> &mut Self {
        self.client.tenant(Some(tenant.to_owned()));
        self
    }

    /// Sends a request, retrying until it is accepted.
    pub fn send(&mut self, body: &[u8]) -> Result<()> {
        loop {
            let answer = self.client.request("POST", &self.path, self.headers, body)?;
            match answer.status {
                200 | 202 | 204 => return Ok(()),
                429 | 500..=599 if self.retries < 10_000 => {
                    self.retries += 1;
                    std::thread::sleep(Duration::from_millis(20));
                }
                status => bail!("{} returned {status}: {}", self.path, String::from_utf8_lossy(&answer.body)),
            }
        }
    }
}
