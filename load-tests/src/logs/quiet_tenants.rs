//! One tenant pushes many lines to one shard, first alone and then alongside tenants that each made one small write.

use std::{
    path::PathBuf,
    sync::{Arc, mpsc},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Result, anyhow, ensure};
use sextant_testkit_stores::MockStore;

use super::{
    PUSH_PATH, each_request,
    generator::{Catalogue, Lane, Shape},
    push::{Encoder, Lines},
};
use crate::{
    metrics::wire,
    peers::{self, Peer},
    s3::Counts,
    sender::{self, Ingest, LOKI_PUSH, REMOTE_WRITE, Sender},
};

/// Flushing is considered finished when there has been no PUT for this long and the server is idle.
const IDLE: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Arguments of `quiet-tenants`.
#[derive(clap::Args)]
pub struct Args {
    /// The sextant binary.
    #[arg(long)]
    sextant: PathBuf,
    /// Quiet tenants in the second run. Each writes 100 samples and 10 lines before the heavy tenant starts.
    #[arg(long, default_value_t = 500)]
    tenants: usize,
    /// Megabytes of the heavy tenant's lines.
    #[arg(long, default_value_t = 330)]
    megabytes: u64,
    /// Delay of each object store request.
    #[arg(long, default_value = "20ms", value_parser = humantime::parse_duration)]
    latency: Duration,
    /// Extra flags for sextant.
    #[arg(last = true)]
    flags: Vec<String>,
}

struct Measured {
    ingest: Ingest,
    requests: Counts,
    slowest_quiet_write: Option<Duration>,
}

/// Prints both runs and their ratios.
pub fn run(args: &Args) -> Result<()> {
    let start_s = now().as_secs() as i64 - 3600;
    let bytes = args.megabytes * 1_000_000;
    let shape = Shape {
        bytes,
        streams: 200,
        hours: 1,
        connections: 2,
        batch: 1_000_000,
        lag_ns: 0,
        seed: 1,
        start_s,
    };
    // Generate the requests in advance, so that only the server is timed.
    let (catalogue, mut bodies) = (Arc::new(Catalogue::new()), vec![Vec::new(); shape.connections]);
    for (connection, bodies) in bodies.iter_mut().enumerate() {
        each_request(Lane::new(&shape, &catalogue, connection), |body| {
            bodies.push(body.to_vec());
            Ok(())
        })?;
    }
    println!("| quiet tenants | seconds | CPU s | PUTs | LISTs | retries | slowest quiet write, ms |");
    println!("|---:|---:|---:|---:|---:|---:|---:|");
    let row = |tenants: usize| {
        let Measured { ingest, requests, slowest_quiet_write } = measure(args, tenants, &bodies)?;
        let (Ingest { wall_s, cpu_s, retries }, Counts { puts, lists, .. }) = (ingest, requests);
        let slowest = slowest_quiet_write.map_or("–".to_owned(), |time| time.as_millis().to_string());
        println!("| {tenants} | {wall_s:.2} | {cpu_s:.2} | {puts} | {lists} | {retries} | {slowest} |");
        ensure!(puts > 0, "nothing was flushed: raise --megabytes or lower --ingester.flush-log-size");
        Ok((wall_s, puts as f64))
    };
    let (alone, shared) = (row(0)?, row(args.tenants)?);
    println!("\ntime ratio {:.2}, PUT ratio {:.2}", shared.0 / alone.0, shared.1 / alone.1);
    Ok(())
}

fn measure(args: &Args, tenants: usize, bodies: &[Vec<Vec<u8>>]) -> Result<Measured> {
    let (dir, store) = (tempfile::tempdir()?, MockStore::delayed(args.latency));
    let mut flags = store.sextant_flags();
    // Compactions depend on how long a run takes, and would blur the counts.
    flags.extend(["--multi-tenancy", "--ingester.shards=1", "--compactor.interval=24h"].map(str::to_owned));
    flags.extend(args.flags.iter().cloned());
    let mut peer = peers::start("sextant", &args.sextant, &dir.path().join("data"), &flags)?;
    let mut samples = Sender::new(&peer.address, &peer.write_path, REMOTE_WRITE);
    let mut lines = Sender::new(&peer.address, PUSH_PATH, LOKI_PUSH);
    for tenant in (0..tenants).map(|n| format!("quiet-{n}")) {
        samples.tenant(&tenant).send(&quiet_samples(100)?)?;
        lines.tenant(&tenant).send(&quiet_lines(10)?)?;
    }
    peer.write_path = PUSH_PATH.to_owned();
    let before = Counts::of(&store);
    let (running, ended) = mpsc::channel::<()>();
    let probe = std::thread::spawn(move || {
        let mut slowest = None;
        while tenants > 0 && ended.recv_timeout(PROBE_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
            let begin = Instant::now();
            lines.send(&quiet_lines(1)?)?;
            slowest = slowest.max(Some(begin.elapsed()));
        }
        anyhow::Ok(slowest)
    });
    let (ingest, _) = sender::send(&peer, LOKI_PUSH, bodies.len(), |connection, sender| {
        bodies[connection].iter().try_for_each(|body| sender.tenant("heavy").send(body))
    })?;
    drop(running);
    let slowest_quiet_write = probe.join().map_err(|_| anyhow!("the quiet sender panicked"))??;
    let after = after_flushes(&peer, &store);
    let requests =
        Counts { puts: after.puts - before.puts, lists: after.lists - before.lists, ..Counts::default() };
    Ok(Measured { ingest, requests, slowest_quiet_write })
}

fn after_flushes(peer: &Peer, store: &MockStore) -> Counts {
    loop {
        let (before, mark) = (Counts::of(store), peer.cpu_mark());
        std::thread::sleep(IDLE);
        let is_busy = peer.cpu_since(&mark) > IDLE.as_secs_f64() / 20.0;
        if Counts::of(store).puts == before.puts && !is_busy {
            return before;
        }
    }
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

pub(super) fn quiet_samples(count: usize) -> Result<Vec<u8>> {
    let (mut raw, mut scratch) = (Vec::new(), Vec::new());
    for n in 0..count {
        let labels =
            wire::labels(&[("__name__".to_owned(), "up".to_owned()), ("n".to_owned(), n.to_string())]);
        wire::series(&mut raw, &mut scratch, &labels, 1.0, now().as_millis() as i64);
    }
    Ok(snap::raw::Encoder::new().compress_vec(&raw)?)
}

pub(super) fn quiet_lines(count: usize) -> Result<Vec<u8>> {
    let mut lines = Lines::default();
    for n in 0..count {
        lines.text.extend(format!("quiet line {n}").bytes());
        lines.end(now().as_nanos() as i64);
    }
    Ok(Encoder::default().request([(r#"{app="quiet"}"#, &lines)].into_iter())?.to_vec())
}
