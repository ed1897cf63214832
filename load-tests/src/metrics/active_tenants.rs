//! The CPU per sample of one process, when the same requests belong to one tenant and to many.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use sextant_testkit_stores::MockStore;

use super::wire;
use crate::{
    client::{Client, metric},
    peers,
    sender::{self, REMOTE_WRITE},
};

const SCRAPE_INTERVAL_MS: i64 = 15_000;
const CONNECTIONS: usize = 4;

/// Arguments of `active-tenants`.
#[derive(clap::Args)]
pub struct Args {
    /// The sextant binary.
    #[arg(long)]
    sextant: PathBuf,
    /// Tenants in the second run, and targets in both.
    #[arg(long, default_value_t = 1000)]
    tenants: usize,
    /// Series per target. A request is one scrape of one target.
    #[arg(long, default_value_t = 200)]
    series: usize,
    /// Scrapes before the flush. The default is two hours, as `ingester.flush_age`.
    #[arg(long, default_value_t = 480)]
    scrapes: usize,
    /// Use an S3 stand-in that delays each request by this long, instead of a local directory.
    #[arg(long, value_parser = humantime::parse_duration)]
    latency: Option<Duration>,
    /// Extra flags for sextant.
    #[arg(last = true)]
    flags: Vec<String>,
}

/// Prints both runs and their ratios.
pub fn run(args: &Args) -> Result<()> {
    let samples = args.tenants * args.series * args.scrapes;
    ensure!(samples > 0, "--tenants, --series and --scrapes must be at least 1");
    println!("{samples} samples of {} series\n", args.tenants * args.series);
    println!("| tenants | ingest CPU s | flush CPU s | flush seconds | CPU ns per sample | peak MiB |");
    println!("|---:|---:|---:|---:|---:|---:|");
    let ((ingest, flush), (many_ingest, many_flush)) = (measure(args, 1)?, measure(args, args.tenants)?);
    println!(
        "\nCPU ratio {:.2} (ingest {:.2}, flush {:.2})",
        (many_ingest + many_flush) / (ingest + flush),
        many_ingest / ingest,
        many_flush / flush
    );
    Ok(())
}

/// Prints a row, and returns the CPU seconds of ingestion and of the flush.
fn measure(args: &Args, tenants: usize) -> Result<(f64, f64)> {
    let (dir, store) = (tempfile::tempdir()?, args.latency.map(MockStore::delayed));
    let mut flags = store.as_ref().map(MockStore::sextant_flags).unwrap_or_default();
    flags.push("--multi-tenancy".to_owned());
    flags.extend(args.flags.iter().cloned());
    let peer = peers::start("sextant", &args.sextant, &dir.path().join("data"), &flags)?;
    let now_ms = sextant_model::clock::now_ms();
    let start_ms = now_ms - args.scrapes as i64 * SCRAPE_INTERVAL_MS;
    let (ingest, _) = sender::send(&peer, REMOTE_WRITE, CONNECTIONS, |connection, sender| {
        let targets = (connection..args.tenants).step_by(CONNECTIONS);
        let targets: Vec<_> = targets.map(|target| (target, labels(target, args.series))).collect();
        let (mut raw, mut scratch, mut encoder) = (Vec::new(), Vec::new(), snap::raw::Encoder::new());
        for scrape in 0..args.scrapes {
            for (target, series) in &targets {
                raw.clear();
                let time_ms = start_ms + scrape as i64 * SCRAPE_INTERVAL_MS + *target as i64;
                for (n, labels) in series.iter().enumerate() {
                    // Counters of different rates, with jitter.
                    let value = scrape * (n % 16) * 8 + (scrape * scrape + n + target) % (n % 16 + 1);
                    wire::series(&mut raw, &mut scratch, labels, value as f64, time_ms);
                }
                sender.tenant(&format!("tenant-{}", target % tenants)).send(&encoder.compress_vec(&raw)?)?;
            }
        }
        Ok(())
    })?;

    let (mark, began, mut client) = (peer.cpu_mark(), std::time::Instant::now(), Client::new(&peer.address));
    let answer =
        client.tenant(Some("tenant-0".to_owned())).request("POST", "/api/v1/admin/flush", &[], b"")?;
    ensure!(answer.status == 204, "flush: {}", String::from_utf8_lossy(&answer.body));
    let (flush_cpu_s, flush_s) = (peer.cpu_since(&mark), began.elapsed().as_secs_f64());
    let samples = (args.tenants * args.series * args.scrapes) as f64;
    let stored = metric(&client.metrics()?, "sextant_ingester_block_samples_total");
    ensure!(stored == Some(samples), "{stored:?} of {samples} samples were flushed");
    let (per_sample_ns, peak) = ((ingest.cpu_s + flush_cpu_s) * 1e9 / samples, peer.peak_mib());
    println!(
        "| {tenants} | {:.2} | {flush_cpu_s:.2} | {flush_s:.2} | {per_sample_ns:.0} | {peak:.0} |",
        ingest.cpu_s
    );
    Ok((ingest.cpu_s, flush_cpu_s))
}

fn labels(target: usize, series: usize) -> Vec<Vec<u8>> {
    let of = |n: usize| {
        let pairs = [
            ("__name__", format!("requests_{}_total", n / 10)),
            ("job", "shop".to_owned()),
            ("instance", format!("pod-{target}:8080")),
            ("route", format!("/api/{}", n % 10)),
        ];
        wire::labels(&pairs.map(|(name, value)| (name.to_owned(), value)))
    };
    (0..series).map(of).collect()
}
