//! Counts the object store requests of a tenant that sends a trace a second and has the built-in rules.

use std::{
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant, UNIX_EPOCH},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use sextant_testkit::within;
use sextant_testkit_stores::MockStore;

use crate::{
    client::{Client, percent_encoded},
    cluster::{Cluster, running::Running},
    s3::Counts,
    sender::Sender,
};

/// Longer than the interval of compactors, which sweep after a start and visit after a flush.
const SETTLE: Duration = Duration::from_secs(70);
const SERVICES: [&str; 4] = ["web", "cart", "stock", "payment"];
const SPANS_PER_TRACE: u64 = 2 * SERVICES.len() as u64 - 1;
const DEPLOYMENTS: [(&str, &[&str]); 2] =
    [("one process", &["--all-in-one", "--shards=1", "--rulers=1"]), ("three replicas", &["--rulers=2"])];

/// Arguments of `requests`.
#[derive(clap::Args)]
pub struct Args {
    /// The sextant binaries. All run at the same time.
    #[arg(required = true)]
    binaries: Vec<PathBuf>,
    /// The xtask binary. Defaults to the one next to this executable.
    #[arg(long)]
    xtask: Option<PathBuf>,
    /// How long requests are counted. Span metrics are copied to the bucket every ten minutes.
    #[arg(long, default_value = "10m", value_parser = humantime::parse_duration)]
    duration: Duration,
    /// Also count a flush, with the 70 seconds after it.
    #[arg(long)]
    flush: bool,
}

/// Prints the requests by kind.
pub fn run(args: &Args) -> Result<()> {
    let xtask = &args.xtask.clone().unwrap_or(std::env::current_exe()?.with_file_name("xtask"));
    println!("| binary | deployment | per | PUT | LIST | GET and HEAD | DELETE | MB received |");
    println!("|---|---|---|--:|--:|--:|--:|--:|");
    thread::scope(|scope| {
        let mut runs = Vec::new();
        for binary in &args.binaries {
            for (name, flags) in DEPLOYMENTS {
                runs.push((binary, name, scope.spawn(move || measure(args, xtask, binary, flags))));
            }
        }
        for (binary, name, run) in runs {
            for row in run.join().ok().context("a run panicked")?? {
                println!("| {} | {name} | {row} |", binary.display());
            }
        }
        Ok(())
    })
}

fn measure(args: &Args, xtask: &Path, binary: &Path, flags: &[&str]) -> Result<Vec<String>> {
    let (dir, store) = (tempfile::tempdir()?, MockStore::start());
    let flags = flags.iter().chain(&["--", "--ruler.builtin-rules=on"]).map(|flag| (*flag).to_owned());
    let flags = Vec::from_iter(flags.chain(store.sextant_flags()));
    let running = Running::start(xtask, binary, &dir.path().join("cluster"), &flags)?;
    let cluster = running.cluster()?;
    let address = |role| cluster.processes.iter().find(|p| p.plays(role)).map(|p| p.http()).context(role);
    let mut sender =
        Sender::new(address("distributor")?, "/v1/traces", &[("Content-Type", "application/json")]);
    let (begun, mut traces) = (Instant::now(), 0);
    let mut send_for = |time: Duration| {
        for _ in 0..time.as_secs() {
            traces += 1;
            sender.send(trace(traces)?.to_string().as_bytes())?;
            thread::sleep(Duration::from_secs(traces).saturating_sub(begun.elapsed()));
        }
        anyhow::Ok(())
    };
    let totals = || {
        let (counts, bytes) = (Counts::of(&store), received_bytes(&cluster)?);
        let requests = [counts.puts, counts.lists, counts.gets, counts.deletes].map(|count| count as f64);
        anyhow::Ok([&requests[..], &[bytes as f64 / 1e6]].concat())
    };
    let row = |name: &str, before: Vec<f64>, factor: f64| {
        let cells =
            totals()?.into_iter().zip(before).map(|(now, then)| format!(" | {:.0}", (now - then) * factor));
        anyhow::Ok(name.to_owned() + &String::from_iter(cells))
    };
    send_for(SETTLE)?;
    let before = totals()?;
    send_for(args.duration)?;
    let mut rows = vec![row("hour", before, 3600.0 / args.duration.as_secs_f64())?];
    if args.flush {
        let before = totals()?;
        let status =
            Client::new(address("querier")?).request("POST", "/api/v1/admin/flush", &[], b"")?.status;
        ensure!(status == 204, "the flush returned {status}");
        send_for(SETTLE)?;
        rows.push(row("flush", before, 1.0)?);
    }
    await_calls(address("querier")?, traces * SPANS_PER_TRACE)?;
    Ok(rows)
}

/// Few requests mean nothing unless the span metrics are exact.
fn await_calls(querier: &str, spans: u64) -> Result<()> {
    let path = format!("/api/v1/query?query={}", percent_encoded("sum(traces_spanmetrics_calls_total)"));
    within(Duration::from_secs(30), || {
        let response: Value =
            serde_json::from_slice(&Client::new(querier).request("GET", &path, &[], b"")?.body)?;
        let calls = &response["data"]["result"][0]["value"][1];
        ensure!(calls.as_str() == Some(&spans.to_string()), "{calls} calls were counted for {spans} spans");
        Ok(())
    })
}

/// One of five requests that pass through all services, in OTLP's JSON.
fn trace(number: u64) -> Result<Value> {
    let start = UNIX_EPOCH.elapsed()?.as_nanos() as u64;
    let resource_spans = (1..=SPANS_PER_TRACE).map(|id| {
        let service = json!({"key": "service.name", "value": {"stringValue": SERVICES[(id as usize - 1) / 2]}});
        let span = json!({
            "traceId": format!("{start:016x}{number:016x}"), "spanId": format!("{id:016x}"),
            "parentSpanId": if id > 1 { format!("{:016x}", id - 1) } else { String::new() },
            "name": format!("GET /{}", number % 5), "kind": 3 - id % 2,
            "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + number % 97 * 1_000_000 / id).to_string(),
        });
        json!({"resource": {"attributes": [service]}, "scopeSpans": [{"spans": [span]}]})
    });
    Ok(json!({"resourceSpans": Vec::from_iter(resource_spans)}))
}

/// The TCP payload that the processes have received on their open connections.
fn received_bytes(cluster: &Cluster) -> Result<u64> {
    let sockets = Command::new("ss").arg("-HOtinp").output().context("ss, of iproute2")?.stdout;
    let number =
        |line: &str, key: &str| line.split_once(key)?.1.split([',', ' ']).next()?.parse::<u64>().ok();
    let is_own = |pid| cluster.processes.iter().any(|p| p.pid.map(u64::from) == Some(pid));
    let sockets = String::from_utf8_lossy(&sockets);
    let own = sockets.lines().filter(|line| number(line, "pid=").is_some_and(is_own));
    Ok(own.filter_map(|line| number(line, "bytes_received:")).sum())
}
