//! Ingests real log files, one stream per file. Measures the cost and checks that the lines read back unchanged.

mod source;
mod times;

use std::{fmt::Write, path::PathBuf};

use anyhow::{Result, bail};

use self::source::Source;
use super::{
    ServerArgs,
    answers::{line_hash, read_lines},
    push::{Encoder, Lines},
};
use crate::{
    client::{Client, percent_encoded},
    peers::Peer,
    sender::{self, Ingest, LOKI_PUSH, Sender},
    timing::number,
};

/// Arguments of `logs-files`.
#[derive(clap::Args)]
pub struct Args {
    /// Files and directories. From a directory, takes files whose names end in `.log` or contain `.log.`, and all files
    /// under a directory named `log`. Files ending in `.gz` are decompressed. Files with NUL bytes are skipped.
    #[arg(required = true)]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    servers: ServerArgs,
    /// Number of sender connections. A file always uses the same one.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=64))]
    connections: u8,
}

/// Bytes of text per request, and the maximum line length.
const BATCH: usize = 1_000_000;
/// Lines per page when reading back.
const PAGE: usize = 5000;

/// A summary of the lines sent from one file.
#[derive(Clone, Debug)]
struct Sent {
    labels: String,
    bytes: u64,
    lines: usize,
    /// Sum of the lines' hashes.
    sum: u64,
    first_ns: i64,
    last_ns: i64,
}

/// The result of reading the files back.
struct Found {
    /// The labels of each file that did not read back unchanged, with its line count or the error.
    differ: Vec<(String, String)>,
}

struct Measured {
    server: String,
    /// The name, decimal places and value of each figure.
    figures: Vec<(&'static str, usize, f64)>,
    found: Found,
}

/// Sends the files, and reads them back.
pub fn run(args: &Args) -> Result<()> {
    let files = source::files(&args.paths)?;
    let mut work = Files { files, connections: args.connections.into(), sent: Vec::new() };
    let mut results = Vec::new();
    args.servers.each(|peer| {
        results.push(work.measure(peer)?);
        Ok(())
    })?;
    args.servers.tell(&table(&work.sent, &results))
}

struct Files {
    files: Vec<PathBuf>,
    connections: usize,
    sent: Vec<Sent>,
}

impl Files {
    fn measure(&mut self, peer: &Peer) -> Result<Measured> {
        let ingest = self.send(peer)?;
        let sending_mib = peer.peak_mib();
        let settled = peer.settle()?;
        let settled_mib = peer.peak_mib();
        let found = self.ask(peer)?;
        let bytes = self.sent.iter().map(|s| s.bytes).sum::<u64>() as f64;
        let (gb, gb_per_mib) = (bytes / 1e9, f64::from(1 << 20) / 1e9);
        let figures = vec![
            ("CPU s per GB, ingestion", 2, ingest.cpu_s / gb),
            ("CPU s per GB, flush and compaction included", 2, (ingest.cpu_s + settled.cpu_s) / gb),
            ("seconds per GB, ingestion", 2, ingest.wall_s / gb),
            ("seconds per GB, flush and compaction included", 2, (ingest.wall_s + settled.wall_s) / gb),
            ("retries", 0, ingest.retries as f64),
            ("peak memory after sending, GB", 3, sending_mib * gb_per_mib),
            ("peak memory after flush and compaction, GB", 3, settled_mib * gb_per_mib),
            ("peak memory after queries from blocks, GB", 3, peer.peak_mib() * gb_per_mib),
            ("bytes stored per byte of text", 4, settled.bytes / bytes),
            ("files read back unchanged", 0, (self.sent.len() - found.differ.len()) as f64),
        ];
        Ok(Measured { server: peer.name.clone(), figures, found })
    }

    fn send(&mut self, peer: &Peer) -> Result<Ingest> {
        let (ingest, sent) = sender::send(peer, LOKI_PUSH, self.connections, |connection, sender| {
            let files = self.files.iter().skip(connection).step_by(self.connections);
            let mut batch = Batch { sender, encoder: Encoder::default(), streams: Vec::new(), bytes: 0 };
            let mut sent = Vec::new();
            for file in files {
                sent.extend(send_file(file, &mut batch)?);
            }
            batch.flush()?;
            Ok(sent)
        })?;
        self.sent = sent.into_iter().flatten().collect();
        if self.sent.is_empty() {
            bail!("no lines in {} files", self.files.len());
        }
        Ok(ingest)
    }

    fn ask(&self, peer: &Peer) -> Result<Found> {
        let mut client = Client::new(&peer.address);
        let mut differ = Vec::new();
        for file in &self.sent {
            match read_back(file, peer, &mut client)? {
                Ok((lines, sum)) if (lines, sum) == (file.lines, file.sum) => {}
                Ok((lines, _)) => {
                    differ.push((file.labels.clone(), format!("{lines} lines of {}", file.lines)));
                }
                Err(why) => differ.push((file.labels.clone(), why)),
            }
        }
        Ok(Found { differ })
    }
}

/// Lines buffered for the next request.
struct Batch<'a> {
    sender: &'a mut Sender,
    encoder: Encoder,
    streams: Vec<(String, Lines)>,
    bytes: usize,
}

impl Batch<'_> {
    fn flush(&mut self) -> Result<()> {
        if self.bytes > 0 {
            let streams = self.streams.iter().map(|(labels, lines)| (labels.as_str(), lines));
            self.sender.send(self.encoder.request(streams)?)?;
        }
        self.streams.clear();
        self.bytes = 0;
        Ok(())
    }
}

/// Sends one file. Returns `None` if it has no lines.
fn send_file(file: &std::path::Path, batch: &mut Batch<'_>) -> Result<Option<Sent>> {
    let Some(mut source) = Source::open(file)? else { return Ok(None) };
    let path = file.display().to_string().replace('\\', "\\\\").replace('"', "\\\"");
    let labels = format!("{{filename=\"{path}\", job=\"files\"}}");
    let mut sent =
        Sent { labels: labels.clone(), bytes: 0, lines: 0, sum: 0, first_ns: i64::MAX, last_ns: 0 };
    let mut lines = Lines::default();
    while let Some((at_ns, line)) = source.next(BATCH)? {
        lines.text.extend_from_slice(line.as_bytes());
        lines.end(at_ns);
        sent.bytes += line.len() as u64;
        sent.lines += 1;
        sent.sum = sent.sum.wrapping_add(line_hash(at_ns, line.as_bytes()));
        sent.first_ns = sent.first_ns.min(at_ns);
        sent.last_ns = at_ns;
        batch.bytes += line.len();
        if batch.bytes >= BATCH {
            batch.streams.push((labels.clone(), std::mem::take(&mut lines)));
            batch.flush()?;
        }
    }
    batch.streams.push((labels, lines));
    Ok((sent.lines > 0).then_some(sent))
}

/// Reads a file's lines back. Returns their count and hash sum, or the server's error.
fn read_back(file: &Sent, peer: &Peer, client: &mut Client) -> Result<Result<(usize, u64), String>> {
    let (mut lines, mut sum, mut start) = (0, 0u64, file.first_ns);
    loop {
        let path = format!(
            "{}/loki/api/v1/query_range?query={}&start={start}&end={}&limit={PAGE}&direction=forward",
            peer.api_prefix,
            percent_encoded(&file.labels),
            file.last_ns + 1
        );
        let answer = client.request("GET", &path, &[], b"")?;
        if answer.status != 200 {
            let text: String = String::from_utf8_lossy(&answer.body).trim().chars().take(200).collect();
            return Ok(Err(format!("{} {text}", answer.status)));
        }
        let page = read_lines(&answer.body)?;
        lines += page.len();
        sum = page.iter().fold(sum, |sum, (_, hash)| sum.wrapping_add(*hash));
        // Timestamps are unique within a file.
        match page.iter().map(|(at_ns, _)| *at_ns).max() {
            Some(last) if page.len() >= PAGE && last >= start => start = last + 1,
            _ => return Ok(Ok((lines, sum))),
        }
    }
}

fn table(sent: &[Sent], results: &[Measured]) -> String {
    let bytes: u64 = sent.iter().map(|s| s.bytes).sum();
    let lines: usize = sent.iter().map(|s| s.lines).sum();
    let mut out =
        format!("{lines} lines, {:.3} GB of text, of {} files.\n\n", bytes as f64 / 1e9, sent.len());
    let servers = Vec::from_iter(results.iter().map(|r| r.server.as_str()));
    let _ = writeln!(out, "| | {} |\n|---|{}", servers.join(" | "), "---:|".repeat(servers.len()));
    for (row, (name, digits, _)) in results[0].figures.iter().enumerate() {
        let cells = Vec::from_iter(results.iter().map(|r| number(r.figures[row].2, *digits)));
        let _ = writeln!(out, "| {name} | {} |", cells.join(" | "));
    }
    out.push('\n');
    for Measured { server: name, found, .. } in results {
        for (labels, what) in &found.differ {
            let _ = writeln!(out, "- {name}, `{labels}`: **{what}**");
        }
    }
    out
}
