//! The generated lines and their queries, and the benchmarks that are specific to logs.

mod answers;
mod calendar;
mod facts;
pub mod files;
pub mod generator;
pub mod idle_tenants;
pub mod push;
mod queries;
pub mod quiet_tenants;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fs::{File, OpenOptions},
    io::{BufWriter, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, bail};
use clap::Args;
use serde_json::json;

use self::{
    facts::Facts,
    generator::{Catalogue, Lane, Shape, Stream, ZONES},
    push::Encoder,
};
use crate::peers::{self, Peer};

/// The shape of the generated data.
#[derive(Args, Clone)]
pub struct ShapeArgs {
    /// Gigabytes of log text.
    #[arg(long, default_value_t = 2.0)]
    gigabytes: f64,
    /// Number of streams, one per container.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(50..=500))]
    streams: u16,
    /// Hours that the lines span.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=168))]
    hours: u32,
    /// Bytes of text per request. Each request holds lines from one node.
    #[arg(long, default_value_t = 1_000_000)]
    batch: usize,
    /// Number of sender connections. A stream always uses the same one.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=ZONES as i64))]
    connections: u8,
    /// Maximum delay in microseconds between the time written in a line and its entry timestamp.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=4_000_000))]
    lag_us: u32,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Start time in Unix seconds, rounded down to an hour. With 0, the last line falls within the past hour.
    #[arg(long, default_value_t = 0)]
    start: i64,
}

impl ShapeArgs {
    fn shape(&self) -> Shape {
        let now = sextant_model::clock::now_s();
        // Queries use one-hour steps, which some servers align to whole hours.
        let hour = |time: i64| time.div_euclid(3600) * 3600;
        let recent = hour(now) - i64::from(self.hours) * 3600;
        Shape {
            bytes: (self.gigabytes * 1e9) as u64,
            streams: self.streams.into(),
            hours: self.hours,
            connections: self.connections.into(),
            batch: self.batch,
            lag_ns: self.lag_us * 1000,
            seed: self.seed,
            start_s: if self.start > 0 { hour(self.start) } else { recent },
        }
    }
}

/// Arguments of `generate-logs`.
#[derive(Args)]
pub struct GenerateArgs {
    #[command(flatten)]
    shape: ShapeArgs,
    /// Output directory for `requests-N.bin`, `queries.json` and `facts.json`.
    #[arg(long)]
    out: PathBuf,
    /// Write plain log lines instead, one file per stream.
    #[arg(long)]
    text: bool,
}

/// The servers to benchmark.
#[derive(Args)]
pub struct ServerArgs {
    /// A server to start: `sextant=PATH`. Repeat it to compare builds.
    #[arg(long = "server", value_name = "NAME=PATH")]
    servers: Vec<String>,
    /// A running server: the base URL before `/loki/api/v1`, then optionally its process ID (for CPU and memory) and
    /// data directory (for storage size), separated by commas.
    #[arg(long = "peer", value_name = "NAME=http://HOST:PORT[/PREFIX][,PID][,/DIR]")]
    peers: Vec<String>,
    /// Directory for the servers' data. It is emptied first.
    #[arg(long, default_value = "target/load-test-logs")]
    dir: PathBuf,
    /// Also write the table to this file.
    #[arg(long)]
    report: Option<PathBuf>,
}

/// Writes the requests, or the lines.
pub fn generate(args: &GenerateArgs) -> Result<()> {
    let (shape, catalogue) = (args.shape.shape(), Arc::new(Catalogue::new()));
    std::fs::create_dir_all(&args.out)?;
    let mut facts = Facts::default();
    for connection in 0..shape.connections {
        let mut lane = Lane::new(&shape, &catalogue, connection);
        if args.text {
            while lane.advance() {
                lane.batch().iter().try_for_each(|stream| append(&args.out, stream))?;
            }
            facts.add(lane.facts());
            continue;
        }
        let path = args.out.join(format!("requests-{connection}.bin"));
        let file = File::create(&path).with_context(|| path.display().to_string())?;
        let mut file = BufWriter::with_capacity(1 << 20, file);
        facts.add(each_request(lane, |body| {
            file.write_all(&(body.len() as u32).to_le_bytes())?;
            Ok(file.write_all(body)?)
        })?);
        file.flush()?;
    }
    if !args.text {
        let all = queries::all(&shape, &facts);
        let paths = all.iter().map(|q| (q.name, queries::path(q, &shape)));
        std::fs::write(args.out.join("queries.json"), serde_json::to_vec(&Vec::from_iter(paths))?)?;
        let known =
            all.iter().filter_map(|q| q.expected.map(|digest| (q.name, (digest.rows, digest.checksum))));
        let summary =
            json!({"bytes": facts.bytes, "end": shape.end_ns(), "expected": BTreeMap::from_iter(known)});
        std::fs::write(args.out.join("facts.json"), summary.to_string())?;
    }
    println!(
        "{} lines, {} bytes of text in {} requests, {} bytes on the wire",
        facts.lines(),
        facts.bytes,
        facts.requests,
        facts.wire_bytes
    );
    Ok(())
}

/// Passes each request of a connection to `take` as soon as it is generated.
fn each_request(mut lane: Lane, mut take: impl FnMut(&[u8]) -> Result<()>) -> Result<Facts> {
    let mut encoder = Encoder::default();
    let (mut requests, mut wire_bytes) = (0, 0);
    while lane.advance() {
        let streams = lane.batch().iter().map(|stream| (stream.labels.as_str(), &stream.lines));
        let body = encoder.request(streams)?;
        requests += 1;
        wire_bytes += body.len() as u64;
        take(body)?;
    }
    Ok(Facts { requests, wire_bytes, ..lane.facts() })
}

fn append(folder: &Path, stream: &Stream) -> Result<()> {
    let path = folder.join(format!("{}.log", stream.name));
    let file = OpenOptions::new().create(true).append(true).open(&path);
    let mut file = BufWriter::with_capacity(1 << 17, file.with_context(|| path.display().to_string())?);
    for (_, line) in stream.lines.iter() {
        file.write_all(line)?;
        file.write_all(b"\n")?;
    }
    Ok(file.flush()?)
}

impl ServerArgs {
    /// Starts or connects to each server in turn, and measures it.
    fn each(&self, mut measure: impl FnMut(&mut Peer) -> Result<()>) -> Result<()> {
        if self.servers.is_empty() && self.peers.is_empty() {
            bail!("no server given: use --server or --peer");
        }
        if self.dir.exists() {
            std::fs::remove_dir_all(&self.dir).with_context(|| self.dir.display().to_string())?;
        }
        for server in &self.servers {
            let (name, path) = server.split_once('=').context("--server NAME=PATH")?;
            let flags = REMOVE_SOON.map(str::to_owned);
            let mut peer = peers::start("sextant", Path::new(path), &self.dir.join(name), &flags)?;
            peer.name = name.to_owned();
            peer.write_path = PUSH_PATH.to_owned();
            measure(&mut peer)?;
        }
        self.peers.iter().try_for_each(|peer| measure(&mut running(peer)?))
    }

    fn tell(&self, table: &str) -> Result<()> {
        println!("{table}");
        match &self.report {
            Some(path) => std::fs::write(path, table).with_context(|| path.display().to_string()),
            None => Ok(()),
        }
    }
}

/// Deletes compacted blocks right away instead of after several minutes, so that they do not count toward the stored
/// bytes.
const REMOVE_SOON: [&str; 2] = ["--compactor.delete-delay=1s", "--compactor.interval=2s"];

const PUSH_PATH: &str = "/loki/api/v1/push";

/// Parses the specification of a running server. See [`ServerArgs::peers`].
fn running(spec: &str) -> Result<Peer> {
    let (name, rest) = spec.split_once('=').context("--peer NAME=URL")?;
    let mut parts = rest.split(',');
    let url =
        parts.next().unwrap_or("").strip_prefix("http://").context("only http:// peers are supported")?;
    let (address, prefix) = url.split_once('/').unwrap_or((url, ""));
    let mut peer = Peer::new(name, address);
    if !prefix.is_empty() {
        peer.api_prefix = format!("/{}", prefix.trim_end_matches('/'));
    }
    peer.write_path = format!("{}{PUSH_PATH}", peer.api_prefix);
    for part in parts {
        if part.starts_with('/') {
            peer.stores_in(Path::new(part));
        } else {
            let pid = part.parse();
            peer.runs_as(pid.with_context(|| {
                format!("{part:?} in --peer {name} is neither a process ID nor an absolute directory path")
            })?);
        }
    }
    Ok(peer)
}
