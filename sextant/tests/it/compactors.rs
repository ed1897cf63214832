//! Compactors leave idle tenants alone, notice every kind of change, and share jobs.

use std::{path::Path, time::Duration};

use serde_json::Value;
use sextant_replication::metadata::Command;

use crate::{
    binary::{Sextant, remote_write},
    cluster::Cluster,
    ledger::{ask, eventually, flush, metric, promql},
    limits_file::set,
};

const DAY_MS: i64 = 86_400_000;
/// The start of a window of 32 days.
const PAST_MS: i64 = 600 * 32 * DAY_MS;
const FLAGS: [&str; 3] = ["--multi-tenancy", "--compactor.interval=50ms", "--generator.interval=50ms"];

fn write(sextant: &Sextant, tenant: &str, series: usize, t_ms: i64) {
    let labels = vec![("__name__", "m".to_owned()), ("n", series.to_string())];
    let body = remote_write(&[(labels, vec![(t_ms, 1.0)])]);
    let (status, body) = ask(sextant, Some(tenant), "/api/v1/push", "application/x-protobuf", body).unwrap();
    assert_eq!(status, 204, "{body}");
}

fn flush_all(sextant: &Sextant) {
    assert_eq!(flush(sextant, Some("any")), (204, String::new()));
}

/// Waits until the overview shows this value for a tenant.
fn await_overview(sextant: &Sextant, tenant: &str, pointer: &str, expected: u64) {
    eventually(&format!("{pointer} of {tenant} is {expected}"), || {
        let overview: Value = serde_json::from_str(&sextant.get("/api/v1/overview").1).unwrap();
        let found = overview["tenants"].as_array().into_iter().flatten().find(|t| t["tenant"] == tenant);
        (found.and_then(|t| t.pointer(pointer)) == Some(&expected.into()))
            .then_some(())
            .ok_or(overview.to_string())
    });
}

fn await_directories(blocks: &Path, expected: usize) {
    eventually("replaced blocks are deleted", || {
        match std::fs::read_dir(blocks).map_or(0, Iterator::count) {
            count if count == expected => Ok(()),
            count => Err(format!("{count} directories")),
        }
    });
}

/// Waits for ten passes of `compactor` during which `pages` is polled and nobody lists or writes.
fn await_no_requests(all: &[&Sextant], compactor: &Sextant, pages: &Sextant) {
    let count =
        |s: &&Sextant| ["lists", "puts"].map(|kind| metric(s, &format!("sextant_object_store_{kind}_total")));
    let passes = || metric(compactor, "sextant_compactor_passes_total");
    eventually("idle tenants cost no requests", || {
        let (before, first): (Vec<_>, _) = (all.iter().map(count).collect(), passes());
        eventually("ten passes", || {
            for path in ["/api/v1/overview", "/api/v1/usage", "/api/v1/session"] {
                assert_eq!(pages.get(path).0, 200, "{path}");
            }
            (passes() >= first + 10.0).then_some(()).ok_or(String::new())
        });
        let after: Vec<_> = all.iter().map(count).collect();
        (before == after).then_some(()).ok_or(format!("{before:?}, then {after:?}"))
    });
}

#[test]
fn an_idle_tenant_costs_nothing_and_is_still_served_on_time() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("limits.yaml");
    set(&file, "defaults: {}\n");
    let limits = format!("--limits-file={}", file.display());
    let own = [
        "--agent.host-metrics=false",
        "--ingester.shards=1",
        "--compactor.delete-delay=500ms",
        "--compactor.retention-grace=1s",
        &limits,
    ];
    let args = [&FLAGS[..], &own].concat();
    // Dies between its second flush's commit and the release, by which a flush is reported.
    let sextant = Sextant::start(folder.path(), &args, Some("flush.after_manifest=abort@2"));
    write(&sextant, "a", 0, PAST_MS);
    flush_all(&sextant);
    write(&sextant, "a", 1, PAST_MS);
    assert!(ask(&sextant, Some("a"), "/api/v1/admin/flush", "text/plain", Vec::new()).is_err());
    drop(sextant);

    let sextant = Sextant::start(folder.path(), &args, None);
    let blocks = folder.path().join("data/objects/tenants/a/metrics/blocks");
    await_directories(&blocks, 1);
    let now_ms = sextant_model::clock::now_ms();
    write(&sextant, "b", 0, now_ms);
    let stream =
        |app| serde_json::json!({"stream": {"app": app}, "values": [[format!("{now_ms}000000"), "line"]]});
    let lines = serde_json::json!({"streams": [stream("short"), stream("long")]}).to_string();
    assert_eq!(
        ask(&sextant, Some("b"), "/loki/api/v1/push", "application/json", lines.into()).unwrap().0,
        204
    );
    flush_all(&sextant);
    write(&sextant, "unflushed", 0, now_ms);
    await_no_requests(&[&sextant], &sextant, &sextant);

    write(&sextant, "a", 2, PAST_MS);
    flush_all(&sextant);
    await_overview(&sextant, "a", "/block_samples", 3);
    await_overview(&sextant, "a", "/blocks", 1);
    await_directories(&blocks, 1);

    // Both periods end after the file has been reloaded, so only the schedule can notice that.
    let period = (sextant_model::clock::now_ms() - now_ms) / 1000 + 4;
    let streams = format!("[{{selector: '{{app=\"short\"}}', period: {period}s}}]");
    set(&file, &format!("overrides: {{b: {{retention: {period}s, log_retention_streams: {streams}}}}}\n"));
    await_directories(&folder.path().join("data/objects/tenants/b/metrics/blocks"), 0);
    eventually("the lines get a tombstone", || {
        let versions = std::fs::read_dir(folder.path().join("data/objects/tenants/b/logs/manifest")).unwrap();
        let mut texts = versions.map(|entry| std::fs::read_to_string(entry.unwrap().path()).unwrap());
        texts.any(|text| text.contains("\"short\"")).then_some(()).ok_or(String::new())
    });
    await_no_requests(&[&sextant], &sextant, &sextant);
    assert_eq!(metric(&sextant, "sextant_compactor_failures_total"), 0.0);
}

/// One ingester, and a tenant with two blocks in each of `windows` windows.
fn cluster_with_backlog(windows: i64) -> Cluster {
    let mut cluster =
        Cluster::new(1, &[&FLAGS[..], &["--cluster.replication=1", "--http.admin-api"]].concat());
    cluster.start_all_but(&["compactor", "distributor-1", "querier-1"]);
    let distributor = cluster.get("distributor-0");
    for n in 0..2 * windows {
        write(distributor, "large", 0, PAST_MS - n / 2 * 32 * DAY_MS + n);
        flush_all(distributor);
    }
    cluster
}

fn count_samples(sextant: &Sextant) -> String {
    let (_, body) = promql(sextant, Some("large"), "sum(count_over_time(m[400d]))", PAST_MS / 1000 + 60);
    serde_json::from_str::<Value>(&body).unwrap()["data"]["result"][0]["value"][1].to_string()
}

#[test]
fn compactors_share_the_jobs_of_one_tenant() {
    const WINDOWS: i64 = 8;
    let mut cluster = cluster_with_backlog(WINDOWS);
    let names = ["compactor-1", "compactor-2"];
    for name in names {
        cluster.start_compactor(name, "compact.after_upload=sleep:500");
    }
    let (querier, compactors) = (cluster.get("querier-0"), names.map(|name| cluster.get(name)));
    await_overview(querier, "large", "/blocks", WINDOWS as u64);
    await_directories(&cluster.bucket().join("tenants/large/metrics/blocks"), WINDOWS as usize);
    let jobs = compactors.map(|c| metric(c, "sextant_compactor_jobs_total"));
    assert!(jobs.iter().all(|jobs| *jobs > 0.0) && jobs.iter().sum::<f64>() == WINDOWS as f64, "{jobs:?}");
    assert_eq!(count_samples(querier), "\"16\"");
    let all =
        [querier, compactors[0], compactors[1], cluster.get("ingester-0"), cluster.get("distributor-0")];
    await_no_requests(&all, compactors[0], querier);

    // Only a notice tells the owner of the blocks that another process has replaced.
    for path in ["/api/v1/admin/tsdb/delete_series?match[]=m", "/api/v1/admin/tsdb/clean_tombstones"] {
        assert_eq!(
            ask(cluster.get("distributor-0"), Some("large"), path, "text/plain", Vec::new()).unwrap().0,
            204
        );
    }
    await_directories(&cluster.bucket().join("tenants/large/metrics/blocks"), 0);
    await_overview(querier, "large", "/blocks", 0);
}

#[test]
fn large_jobs_are_divided_even_if_they_come_one_at_a_time() {
    const SAMPLES: i64 = 50_000;
    let (mut cluster, names) = (cluster_with_backlog(0), ["compactor-1", "compactor-2"]);
    names.iter().for_each(|name| cluster.start_compactor(name, ""));
    let (distributor, querier) = (cluster.get("distributor-0"), cluster.get("querier-0"));
    let is_divided = (1..=30).any(|window| {
        for half in 0..2 {
            let samples = (0..SAMPLES).map(|n| (PAST_MS - window * 32 * DAY_MS + 2 * n + half, 1.0));
            let body = remote_write(&[(vec![("__name__", "m".to_owned())], samples.collect())]);
            assert_eq!(
                ask(distributor, Some("large"), "/api/v1/push", "application/x-protobuf", body).unwrap().0,
                204
            );
            flush_all(distributor);
        }
        await_overview(querier, "large", "/block_samples", (2 * SAMPLES * window) as u64);
        await_overview(querier, "large", "/blocks", window as u64);
        names.iter().all(|name| metric(cluster.get(name), "sextant_compactor_jobs_total") > 0.0)
    });
    assert!(is_divided);
    eventually("no lag", || {
        let lags = names.map(|name| metric(cluster.get(name), "sextant_compactor_lag_seconds"));
        (lags == [0.0; 2]).then_some(()).ok_or(format!("{lags:?}"))
    });
}

#[test]
fn the_job_of_a_killed_compactor_is_taken_over() {
    let mut cluster = cluster_with_backlog(2);
    cluster.start_compactor("compactor-1", "compact.after_upload=sleep:600000");
    eventually("a job has uploaded its output", || {
        let count = std::fs::read_dir(cluster.bucket().join("tenants/large/metrics/blocks")).unwrap().count();
        (count > 4).then_some(()).ok_or(String::new())
    });
    cluster.kill("compactor-1");
    // A request waits for the lease to expire.
    let querier = cluster.get("querier-0");
    let compacted = ask(querier, Some("large"), "/api/v1/admin/flush?compact=true", "text/plain", Vec::new());
    assert_eq!(compacted.unwrap().0, 204);
    await_overview(querier, "large", "/blocks", 2);
    assert_eq!(count_samples(querier), "\"4\"");
}

#[test]
fn the_tenants_of_a_killed_compactor_are_taken_over() {
    let mut cluster = cluster_with_backlog(0);
    // Each compactor owns one.
    let tenants = ["a", "b"];
    let add_blocks = |cluster: &Cluster, series| {
        tenants.iter().for_each(|tenant| write(cluster.get("distributor-0"), tenant, series, PAST_MS));
        flush_all(cluster.get("distributor-0"));
    };
    let await_merges = |cluster: &Cluster, samples| {
        for tenant in tenants {
            await_overview(cluster.get("querier-0"), tenant, "/block_samples", samples);
            await_overview(cluster.get("querier-0"), tenant, "/blocks", 1);
        }
    };
    for name in ["compactor-1", "compactor-2"] {
        cluster.start_compactor(name, "");
    }
    (0..2).for_each(|series| add_blocks(&cluster, series));
    await_merges(&cluster, 2);
    let jobs = || metric(cluster.get("compactor-1"), "sextant_compactor_jobs_total");
    eventually("it owns a tenant", || (jobs() > 0.0).then_some(()).ok_or(String::new()));
    cluster.kill("compactor-1");
    add_blocks(&cluster, 2);

    // Saves the 30 seconds after which its lease would expire.
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (discovery, client) = cluster.discover();
        let state = discovery.watch().wait_for(|state| state.cluster.is_some()).await.unwrap().clone();
        for (name, lease) in state.leases.iter().filter(|(name, _)| name.contains("/compactor-1/")) {
            let release = Command::Release { name: name.clone(), holder: lease.holder.clone() };
            client.propose(&discovery.addresses(), &release, Duration::from_secs(30)).await.unwrap();
        }
    });
    await_merges(&cluster, 3);
}
