//! Counts the object store requests of tenants that have stopped writing, while the status pages are open.

use std::{
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use sextant_testkit_stores::MockStore;

use super::{
    PUSH_PATH,
    quiet_tenants::{quiet_lines, quiet_samples},
};
use crate::{
    client::Client,
    peers,
    sender::{LOKI_PUSH, REMOTE_WRITE, Sender},
};

/// The default of `compactor.sweep_interval`.
const SWEEP_HOURS: f64 = 12.0;
/// Requests have settled when there has been none for this long.
const QUIET: Duration = Duration::from_secs(3);
const SETTLE_MAX: Duration = Duration::from_secs(60);

/// Arguments of `idle-tenants`.
#[derive(clap::Args)]
pub struct Args {
    /// The sextant binary.
    #[arg(long)]
    sextant: PathBuf,
    /// Tenants. Each writes samples and lines, which are flushed.
    #[arg(long, default_value_t = 100)]
    tenants: usize,
    /// How long requests are counted, twice. The compactor checks for work, and the pages are loaded, every second.
    #[arg(long, default_value = "60s", value_parser = humantime::parse_duration)]
    duration: Duration,
}

/// Prints the requests per tenant and hour.
pub fn run(args: &Args) -> Result<()> {
    ensure!(args.tenants > 0, "--tenants must be at least 1");
    let (dir, store) = (tempfile::tempdir()?, MockStore::start());
    let mut flags = store.sextant_flags();
    flags.extend(["--multi-tenancy", "--compactor.interval=1s"].map(str::to_owned));
    let peer = peers::start("sextant", &args.sextant, &dir.path().join("data"), &flags)?;
    let mut samples = Sender::new(&peer.address, &peer.write_path, REMOTE_WRITE);
    let mut lines = Sender::new(&peer.address, PUSH_PATH, LOKI_PUSH);
    for tenant in (0..args.tenants).map(|n| format!("idle-{n}")) {
        samples.tenant(&tenant).send(&quiet_samples(100)?)?;
        lines.tenant(&tenant).send(&quiet_lines(10)?)?;
    }
    let mut client = Client::new(&peer.address);
    let mut request = |method, path| {
        let status = client.request(method, path, &[("X-Scope-OrgID", "idle-0")], b"")?.status;
        ensure!(status < 300, "{path}: {status}");
        Ok(())
    };
    request("POST", "/api/v1/admin/flush")?;
    let mut count = |time: Duration| {
        let (before, begin) = (store.tenant_requests(), Instant::now());
        while begin.elapsed() < time {
            ["/api/v1/overview", "/api/v1/usage"].into_iter().try_for_each(|path| request("GET", path))?;
            sleep(Duration::from_secs(1));
        }
        anyhow::Ok((store.tenant_requests() - before) as f64 / args.tenants as f64)
    };
    let begin = Instant::now();
    while count(QUIET)? > 0.0 && begin.elapsed() < SETTLE_MAX {}
    // Periodic tasks read a new tenant once, within a minute.
    let first = count(args.duration)?;
    let between = count(args.duration)? * 3600.0 / args.duration.as_secs_f64();
    drop(peer);

    // A process sweeps when it starts. What the ingester and the generator read then makes this an upper bound.
    let before = store.tenant_requests();
    let _restarted = peers::start("sextant", &args.sextant, &dir.path().join("empty"), &flags)?;
    let (mut last, begin) = (before, Instant::now());
    while begin.elapsed() < SETTLE_MAX {
        sleep(QUIET);
        if std::mem::replace(&mut last, store.tenant_requests()) == last {
            break;
        }
    }
    let start = (last - before) as f64 / args.tenants as f64;
    println!(
        "| tenants | requests soon after the flush | requests an hour between sweeps | requests of a start and its sweep | an hour in all |"
    );
    println!("|---:|---:|---:|---:|---:|");
    println!(
        "| {} | {first:.1} | {between:.2} | {start:.1} | {:.2} |",
        args.tenants,
        between + start / SWEEP_HOURS
    );
    Ok(())
}
