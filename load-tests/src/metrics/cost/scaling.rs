//! Compares one CPU-limited querier with several, on heavy queries in each language.

use std::{
    fmt::Write,
    path::PathBuf,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use sextant_testkit_stores::MockStore;

use super::limit::CpuLimit;
use crate::{
    client::{Client, metric, percent_encoded},
    cluster::{
        flush,
        running::{Running, beside},
    },
    metrics::wire,
    random::Random,
    sender::{Headers, REMOTE_WRITE, Sender},
};

/// Arguments of `queriers`.
#[derive(clap::Args)]
pub struct Args {
    /// The number of queriers to compare with one.
    #[arg(long, default_value_t = 4)]
    queriers: usize,
    /// The fraction of a core that each querier gets. All together should leave half a core free. Requires root.
    #[arg(long, default_value_t = 0.25)]
    cores: f64,
    /// Multiplies the data: 24 million samples, 6 million lines and 3 million spans.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Use an in-memory S3 server that delays each request by this long, instead of a directory.
    #[arg(long, value_parser = humantime::parse_duration)]
    latency: Option<Duration>,
    /// Runs of each query after the first.
    #[arg(long, default_value_t = 3)]
    repeat: usize,
    /// The sextant binary. Defaults to `sextant` next to this binary.
    #[arg(long)]
    sextant: Option<PathBuf>,
}

/// How long a flush with compaction may take.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(600);
/// How long newly started queriers need to discover each other.
const ACQUAINTANCE: Duration = Duration::from_secs(5);
const JSON: Headers = &[("Content-Type", "application/json")];
/// The data spans one hour, in this many steps of 15 s.
const STEPS: u64 = 240;

/// The name, route and text of each query.
const QUERIES: [(&str, &str, &str); 7] = [
    ("PromQL", "/api/v1/query_range?query=", "sum by (job) (quantile_over_time(0.9, load[10m]))"),
    (
        "LogQL, metric query",
        "/loki/api/v1/query_range?query=",
        r#"sum by (path) (sum_over_time({app=~".+"} | regexp "GET (?P<path>\\S+) took (?P<ms>\\d+)" | unwrap ms [1m]))"#,
    ),
    (
        "LogQL, log query",
        "/loki/api/v1/query_range?limit=1000&query=",
        r#"{app=~".+"} | regexp "took (?P<ms>\\d+) ms for (?P<user>\\d+)" | ms > 997 and user < 2000"#,
    ),
    (
        "TraceQL",
        "/tempo/api/metrics/query_range?q=",
        r#"{ span.url =~ ".*[1-8]" } | quantile_over_time(duration, .9) by (name)"#,
    ),
    (
        "SQL, samples",
        "/api/v1/sql?query=",
        "SELECT job, count(*), round(stddev(value)) FROM samples GROUP BY 1 ORDER BY 1",
    ),
    (
        "SQL, logs",
        "/api/v1/sql?query=",
        "SELECT split_part(line, ' ', 2), count(*) FROM logs GROUP BY 1 ORDER BY 1",
    ),
    (
        "SQL, spans",
        "/api/v1/sql?query=",
        "SELECT name, max(regexp_replace(attributes['url'], '[0-4]+', '')) FROM spans GROUP BY 1 ORDER BY 1",
    ),
];

/// Runs the benchmark.
pub fn run(args: &Args) -> Result<()> {
    ensure!(args.queriers > 1 && args.repeat > 0, "--queriers must be at least 2, and --repeat at least 1");
    let (dir, store) = (tempfile::tempdir()?, args.latency.map(MockStore::delayed));
    let mut flags = ["--ingesters=1", "--replication=1", "--distributors=1"].map(str::to_owned).to_vec();
    flags.extend([format!("--queriers={}", args.queriers), "--".to_owned()]);
    // Smaller data is distributed as the full size is.
    flags.push(format!("--querier.distribute-samples={}", (1e7 * args.scale.min(1.0)) as u64));
    flags.extend(store.iter().flat_map(MockStore::sextant_flags));
    let (xtask, sextant) = (beside(None, "xtask")?, beside(args.sextant.as_deref(), "sextant")?);
    let running = Running::start(&xtask, &sextant, &dir.path().join("cluster"), &flags)?;
    let (cluster, start_s) =
        (running.cluster()?, SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() - 4000);
    eprintln!("writing …");
    write(&cluster.http_of("distributor")[0], start_s, args.scale)?;
    flush(&cluster.http_of("querier")[0], true, FLUSH_TIMEOUT)?;

    let queriers: Vec<_> = cluster.processes.iter().filter(|p| p.role == "querier").collect();
    std::thread::sleep(ACQUAINTANCE);
    let several = measure(args, &running, start_s, true)?;
    // Without its caches, as the others were.
    queriers.iter().try_for_each(|querier| running.stop(querier))?;
    let _ = std::fs::remove_dir_all(queriers[0].folder.join("data/cache"));
    running.start_again(queriers[0])?;
    std::thread::sleep(ACQUAINTANCE);
    let one = measure(args, &running, start_s, false)?;

    let n = args.queriers;
    println!(
        "| query | 1 querier, ms | {n} queriers, ms | speed-up | first run with 1, ms | first run with {n}, ms |"
    );
    println!("|---|---:|---:|---:|---:|---:|");
    for (((name, ..), (cold_one, one)), (cold, several)) in QUERIES.iter().zip(one).zip(several) {
        println!("| {name} | {one:.0} | {several:.0} | {:.2} | {cold_one:.0} | {cold:.0} |", one / several);
    }
    Ok(())
}

/// The milliseconds of each query's first run, and the median of the others.
fn measure(args: &Args, running: &Running, start_s: u64, is_shared: bool) -> Result<Vec<(f64, f64)>> {
    let cluster = running.cluster()?;
    let pids = cluster.processes.iter().filter(|p| p.role == "querier").filter_map(|p| p.pid);
    let _limits = pids.map(|pid| CpuLimit::new(pid, args.cores)).collect::<Result<Vec<_>>>()?;
    let mut client = Client::new(&cluster.http_of("querier")[0]);
    let counts = |client: &mut Client| {
        let text = client.metrics()?;
        anyhow::Ok(
            ["shared", "unshared"].map(|of| metric(&text, &format!("sextant_querier_queries_{of}_total"))),
        )
    };
    let mut rows = Vec::new();
    for (name, route, query) in QUERIES {
        eprintln!("{name} …");
        let mut path = format!("{route}{}", percent_encoded(query));
        if !route.contains("sql") {
            write!(path, "&start={start_s}&end={}&step=60s&nocache=1", start_s + 15 * STEPS)?;
        }
        let (before, mut times) = (counts(&mut client)?, Vec::new());
        for _ in 0..=args.repeat {
            let begun = Instant::now();
            let answer = client.request("GET", &path, &[], b"")?;
            times.push(begun.elapsed().as_secs_f64() * 1e3);
            ensure!(answer.status == 200, "{name}: {}", String::from_utf8_lossy(&answer.body));
        }
        let after = counts(&mut client)?;
        ensure!(
            (after[0] > before[0]) == is_shared && after[1] == before[1],
            "{name} ran on the wrong queriers"
        );
        times[1..].sort_by(f64::total_cmp);
        rows.push((times[0], times[1 + args.repeat / 2]));
    }
    Ok(rows)
}

fn write(address: &str, start_s: u64, scale: f64) -> Result<()> {
    let mut samples = Sender::new(address, "/api/v1/push", REMOTE_WRITE);
    let mut lines = Sender::new(address, "/loki/api/v1/push", JSON);
    let mut spans = Sender::new(address, "/v1/traces", JSON);
    let [series, step_lines, step_spans] =
        [100_000.0, 25_000.0, 12_500.0].map(|n: f64| (n * scale).ceil() as u64);
    let labels = |n: u64| {
        let pairs = [("__name__", "load".to_owned()), ("job", (n % 20).to_string()), ("pod", n.to_string())];
        wire::labels(&pairs.map(|(name, value)| (name.to_owned(), value)))
    };
    let (series, mut random) = (Vec::from_iter((0..series).map(labels)), Random::new(1, 0));
    for second in (0..STEPS).map(|step| start_s + 15 * step) {
        for series in series.chunks(10_000) {
            let (mut raw, mut scratch) = (Vec::new(), Vec::new());
            for labels in series {
                wire::series(&mut raw, &mut scratch, labels, random.below(1000) as f64, second as i64 * 1000);
            }
            samples.send(&snap::raw::Encoder::new().compress_vec(&raw)?)?;
        }
        let time = |n: u64, of: u64| second * 1_000_000_000 + n * 15_000_000_000 / of;
        for app in 0..10 {
            let line = |n| {
                let [path, ms, user] = [50, 1000, 100_000].map(|most| random.below(most));
                json!([time(n, step_lines).to_string(), format!("GET /page/{path} took {ms} ms for {user}")])
            };
            let values: Value = (app..step_lines).step_by(10).map(line).collect();
            let body = json!({"streams": [{"stream": {"app": format!("app-{app}")}, "values": values}]});
            lines.send(body.to_string().as_bytes())?;
        }
        for first in (0..step_spans).step_by(2500) {
            let span = |n| {
                let (start, [name, micros, item]) =
                    (time(n, step_spans), [20, 900_000, 1 << 30].map(|most| random.below(most)));
                format!(
                    r#"{{"traceId":"{second:016x}{:016x}","spanId":"{:016x}","name":"op-{name}","startTimeUnixNano":"{start}","endTimeUnixNano":"{}","attributes":[{{"key":"url","value":{{"stringValue":"/item/{item}"}}}}]}}"#,
                    n / 10,
                    n + 1,
                    start + 1000 * micros as u64,
                )
            };
            let all: Vec<_> = (first..step_spans.min(first + 2500)).map(span).collect();
            spans.send(
                format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{}]}}]}}]}}"#, all.join(","))
                    .as_bytes(),
            )?;
        }
    }
    Ok(())
}
