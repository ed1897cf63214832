//! Compares Sextant with VictoriaMetrics on queries over a month and a year, and on label and series lookups.

mod data;

use std::{
    fmt::Write,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use serde_json::Value;
use sextant_testkit_stores::MockStore;

use self::data::{DAY_S, Data, HOUR_S};
use super::queries::digest_of;
use crate::{
    client::{Client, percent_encoded},
    peers::{self, NO_CACHE, Peer},
    timing::{self, Reply, ms, number},
};

/// Arguments of `long-range`.
#[derive(clap::Args)]
pub struct Args {
    /// Directory for the servers' data. It is emptied first.
    #[arg(long, default_value = "target/load-test")]
    dir: PathBuf,
    #[arg(long)]
    sextant: PathBuf,
    #[arg(long, default_value = "victoria-metrics")]
    victoria_metrics: PathBuf,
    /// The data sets to run.
    #[arg(long, value_delimiter = ',', default_value = "month,year,lookups")]
    data: Vec<Set>,
    /// Divides the number of series.
    #[arg(long, default_value_t = 1)]
    shrink: usize,
    /// Delay of each request to the second Sextant's object store.
    #[arg(long, default_value = "20ms")]
    latency: humantime::Duration,
    /// Rounds in which the servers take turns. The least CPU time of each is reported.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Set {
    Month,
    Year,
    Lookups,
}

impl Set {
    fn data(self, shrink: usize) -> Data {
        let (series, per_pod, interval_s, span_s) = match self {
            Self::Month => (1000, 10, 60, 30 * DAY_S),
            Self::Year => (400, 10, 300, 364 * DAY_S),
            Self::Lookups => (100_000, 50, 60, HOUR_S),
        };
        Data::new(series / shrink.max(1), per_pod, interval_s, span_s, matches!(self, Self::Lookups))
    }

    /// The name and path of each request.
    fn requests(self, data: &Data) -> Vec<(String, String)> {
        let range = |span: &str, expr: &str, step: i64| {
            // Grafana aligns a range to its step; other clients may not.
            [("aligned", 0), ("unaligned", 17)].map(|(kind, shift)| {
                let (start, end) = (data.start_s + step - shift, data.end_s - shift);
                let query = percent_encoded(expr);
                let path = format!("query_range?query={query}&start={start}&end={end}&step={step}");
                (format!("{span}: `{expr}`, {kind}"), path)
            })
        };
        let lookup = |name: &str, path: &str, selector: &str| {
            let (start, end) = (data.end_s - HOUR_S / 4, data.end_s);
            let matcher = if selector.is_empty() {
                String::new()
            } else {
                format!("&match[]={}", percent_encoded(selector))
            };
            (name.to_owned(), format!("{path}start={start}&end={end}{matcher}"))
        };
        match self {
            Self::Month => range("30 days", "sum by (ns) (rate(req_total[1h]))", HOUR_S).into(),
            Self::Year => range("a year", "sum by (ns) (rate(req_total[12h]))", 12 * HOUR_S).into(),
            Self::Lookups => vec![
                lookup("label names", "labels?", ""),
                lookup("values of `pod`", "label/pod/values?", ""),
                lookup("values of `pod` in a namespace", "label/pod/values?", r#"req_total{ns="ns-3"}"#),
                lookup("series of a pod", "series?", r#"{pod="pod-77"}"#),
                lookup("series of a namespace", "series?", r#"req_total{ns="ns-3"}"#),
                lookup("first 10 series", "series?limit=10&", "req_total"),
            ],
        }
    }
}

#[derive(Clone, Copy)]
struct Figures {
    first_ms: f64,
    cpu_ms: f64,
    median_ms: f64,
    /// The number of results, and the sum of their values.
    digest: (usize, f64),
}

fn measure(name: &str, path: &str, peer: &Peer, before: Option<Figures>) -> Result<Figures> {
    let (path, mut client) = (format!("/api/v1/{path}{NO_CACHE}"), Client::new(&peer.address));
    let began = Instant::now();
    client.request("GET", &path, &[], b"")?;
    let first_ms = began.elapsed().as_secs_f64() * 1e3;
    let (times, body) = match timing::ask(name, &path, peer, &mut client, 2)? {
        Reply::Answered(times, body) => (times, body),
        Reply::Refused(why) => bail!("{name}: {}: {why}", peer.name),
    };
    let digest = match serde_json::from_slice::<Value>(&body)?["data"].as_array() {
        Some(list) => (list.len(), 0.0),
        None => digest_of(&body)?,
    };
    let now = Figures { first_ms, cpu_ms: times.cpu_ms, median_ms: times.median_ms, digest };
    Ok(before.map_or(now, |b| Figures {
        cpu_ms: b.cpu_ms.min(now.cpu_ms),
        median_ms: b.median_ms.min(now.median_ms),
        ..b
    }))
}

/// Runs the benchmark.
pub fn run(args: &Args) -> Result<()> {
    if args.dir.exists() {
        std::fs::remove_dir_all(&args.dir).with_context(|| args.dir.display().to_string())?;
    }
    let latency: Duration = args.latency.into();
    let mut table = format!(
        "| ms | CPU | VictoriaMetrics | ratio | CPU at {0} | ratio | first at {0} | median at {0} | results | VictoriaMetrics' |\n|---|{1}\n",
        args.latency,
        "--:|".repeat(9)
    );
    for (i, set) in args.data.iter().enumerate() {
        let (data, dir) = (set.data(args.shrink), args.dir.join(i.to_string()));
        let store = MockStore::delayed(latency);
        let servers = [
            peers::start("sextant", &args.sextant, &dir.join("local"), &[])?,
            peers::start("victoria-metrics", &args.victoria_metrics, &dir.join("peer"), &[])?,
            peers::start("sextant", &args.sextant, &dir.join("remote"), &store.sextant_flags())?,
        ];
        for peer in &servers {
            let (ingest, settled) = (data.send(peer)?, peer.settle()?);
            let (cpu_s, bytes) = (settled.cpu_s, settled.bytes);
            eprintln!(
                "{}: {:.1} CPU s to ingest, {cpu_s:.1} to flush and compact; {bytes} bytes on disk",
                peer.name, ingest.cpu_s
            );
        }
        for (name, path) in set.requests(&data) {
            let mut figures = [None; 3];
            for (peer, slot) in (0..args.rounds.max(1)).flat_map(|_| servers.iter().zip(0..)) {
                figures[slot] = Some(measure(&name, &path, peer, figures[slot])?);
            }
            let [Some(local), Some(peer), Some(remote)] = figures else { bail!("{name} did not run") };
            if local.digest.0 != remote.digest.0
                || (local.digest.1 - remote.digest.1).abs() > 1e-9 * local.digest.1
            {
                bail!("{name}: the two Sextants disagree: {:?} and {:?}", local.digest, remote.digest);
            }
            let ratio = |f: Figures| number(f.cpu_ms / peer.cpu_ms, 2);
            let results = |Figures { digest: (n, sum), .. }| {
                if sum == 0.0 { n.to_string() } else { format!("{n}, sum {sum:.0}") }
            };
            let cells = [
                name,
                ms(local.cpu_ms),
                ms(peer.cpu_ms),
                ratio(local),
                ms(remote.cpu_ms),
                ratio(remote),
                ms(remote.first_ms),
                ms(remote.median_ms),
                results(local),
                results(peer),
            ];
            writeln!(table, "| {} |", cells.join(" | "))?;
        }
    }
    println!("{table}");
    Ok(())
}
