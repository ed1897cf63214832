//! Measures the work of each process per heavy query, with one or more queriers.

use std::time::Duration;

use anyhow::{Context, Result};

use super::{
    limit::CpuLimit,
    running::Running,
    usage::{Meter, Used, sum},
};
use crate::{
    client::Client,
    metrics::{
        generator::Shape,
        queries::{QUERIES, ask},
    },
    peers,
};

/// The [`QUERIES`] that read the most data.
const HEAVY: [&str; 5] = [
    "count of all series",
    "sum of rates, 1 h, 239 steps",
    "sum of rates, 10 metrics",
    "p99 latency by job",
    "p99 latency by job, native",
];

/// How long newly started queriers need to discover each other.
pub(super) const ACQUAINTANCE: Duration = Duration::from_secs(5);

/// The measurements of one query, sent to one querier while a given number are running.
pub struct Row {
    /// Its name.
    pub query: &'static str,
    /// The number of running queriers.
    pub queriers: usize,
    /// Median latency in milliseconds.
    pub median_ms: f64,
    /// Median latency with each querier's CPU limited, or NaN if not requested.
    pub held_ms: f64,
    /// CPU milliseconds per query of each querier, starting with the one that received the query.
    pub querier_cpu_ms: Vec<f64>,
    /// CPU milliseconds of all other processes per query.
    pub other_cpu_ms: f64,
    /// Bytes per query that queriers sent to other processes.
    pub sent_by_queriers: f64,
    /// Bytes per query that the others sent.
    pub sent_by_others: f64,
}

/// Runs the heavy queries with each number of queriers. One querier must already be running. If `cores` is set, repeats
/// them with each querier limited to that many cores.
pub fn measure(
    shape: &Shape,
    running: &Running,
    counts: &[usize],
    cores: Option<f64>,
    repeat: usize,
) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for &count in counts {
        eprintln!("heavy queries with {count} queriers …");
        let queriers = running.cluster()?.processes.into_iter().filter(|p| p.role == "querier");
        for p in queriers.take(count).filter(|p| p.stopped().exists()) {
            running.start_again(&p)?;
        }
        std::thread::sleep(ACQUAINTANCE);
        let cluster = running.cluster()?;
        let peer = peers::cluster("cluster", &cluster)?;
        let mut client = Client::new(&peer.address);
        for q in QUERIES.iter().filter(|q| HEAVY.contains(&q.name)) {
            if q.native && shape.native_per_thousand == 0 {
                continue;
            }
            // Warm up every querier's caches first.
            ask(q, shape, &peer, &mut client, 2)?;
            let meter = Meter::now(&cluster)?;
            let outcome = ask(q, shape, &peer, &mut client, repeat)?;
            let used = meter.used(&cluster, |p| p.http() == peer.address)?;
            let figures = outcome.figures().with_context(|| format!("{} was rejected", q.name))?;
            let mut row = row(q.name, &used, figures.times.median_ms, figures.times.asked as f64);
            if let Some(cores) = cores {
                let queriers = cluster.processes.iter().filter(|p| p.role == "querier").filter_map(|p| p.pid);
                let limits = queriers.map(|pid| CpuLimit::new(pid, cores)).collect::<Result<Vec<_>>>()?;
                let held = ask(q, shape, &peer, &mut client, repeat)?;
                row.held_ms = held.figures().map_or(f64::NAN, |f| f.times.median_ms);
                drop(limits);
            }
            rows.push(row);
        }
    }
    Ok(rows)
}

fn row(query: &'static str, used: &[Used], median_ms: f64, asked: f64) -> Row {
    let queriers = used.iter().filter(|u| u.role == "querier");
    let querier_cpu_ms: Vec<f64> = queriers.map(|u| u.cpu_s * 1e3 / asked).collect();
    let sent_by_queriers = sum(used, Some("querier"), |u| u.sent) / asked;
    Row {
        query,
        queriers: querier_cpu_ms.len(),
        median_ms,
        held_ms: f64::NAN,
        other_cpu_ms: sum(used, None, |u| u.cpu_s) * 1e3 / asked - querier_cpu_ms.iter().sum::<f64>(),
        querier_cpu_ms,
        sent_by_queriers,
        sent_by_others: sum(used, None, |u| u.sent) / asked - sent_by_queriers,
    }
}

#[cfg(test)]
mod tests {
    use super::{super::usage::tests::used, *};

    #[test]
    fn every_heavy_query_is_one_of_the_benchmarks() {
        let known = HEAVY.iter().filter(|name| QUERIES.iter().any(|q| q.name == **name)).count();
        assert_eq!(known, HEAVY.len());
    }

    #[test]
    fn figures_are_per_query_and_by_process() {
        let used = used(&["ingester", "querier", "querier"], 0.5, 1000.0);
        let row = row("q", &used, 3.0, 10.0);
        assert_eq!((row.queriers, row.querier_cpu_ms, row.other_cpu_ms), (2, vec![50.0, 50.0], 50.0));
        assert_eq!((row.sent_by_queriers, row.sent_by_others), (200.0, 100.0));
    }
}
