//! SQL lists series and label values without their samples, and gets the same rows as with them.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_limits::{Limits, TenantLimits};
use sextant_model::{Labels, Sample, TenantId, stale_nan};
use sextant_proto::{SeriesWrite, WriteRequest, WriteSink};
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_storage::BlockCache;

use crate::{
    shared::sql_of,
    stack::{Stack, sharing},
};

/// There are 100 metrics. A third of the series have no `zone`, and only those of one metric have `rare`.
fn series(number: i64) -> SeriesWrite {
    let pairs = [
        ("__name__", format!("metric_{}", number % 100)),
        ("pod", format!("pod-{}", number / 100)),
        ("zone", ["", "a", "b"][number as usize % 3].to_owned()),
        ("rare", if number % 100 == 7 { "yes" } else { "" }.to_owned()),
    ];
    let sample = |k: i64| Sample { t: k * 15_000, v: ((number * 7919 + k) as f64).sin(), start: 0 };
    SeriesWrite {
        labels: Labels::from_pairs(pairs.into_iter().filter(|(_, value)| !value.is_empty())).unwrap(),
        samples: (0..200).map(sample).collect(),
        ..SeriesWrite::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_are_those_of_the_samples_and_read_none() {
    let (stack, tenants) = (Stack::start(2).await, [TenantId::new("lists").unwrap().unrestricted()]);
    let write = async |numbers: std::ops::Range<i64>| {
        let request = WriteRequest { series: numbers.map(series).collect(), ..WriteRequest::default() };
        stack.distributor.write(&tenants[0], request).await.unwrap();
    };
    write(0..900).await;
    stack.ingester.flush_now().await.unwrap();
    write(900..1050).await;
    let cold = async |statement: String| {
        let source = DataSource { cache: BlockCache::new(64 << 20), ..stack.source.clone() };
        let querier = Querier::new(source, stack.limits.clone(), QuerierConfig::default()).unwrap();
        (sql_of(&querier, &tenants, &statement).await.unwrap(), querier.cache().snapshot().memory_bytes)
    };
    // This has the same rows as `metrics`, and needs every sample.
    let summed =
        "(SELECT name, pod, zone, rare FROM samples GROUP BY 1, 2, 3, 4 HAVING sum(value) IS NOT NULL)";
    let (_, all_bytes) = cold(format!("SELECT count(*) FROM {summed}")).await;
    for (statement, rows) in [
        ("SELECT DISTINCT name FROM $table ORDER BY 1", 100),
        ("SELECT DISTINCT zone FROM $table ORDER BY 1", 3),
        ("SELECT DISTINCT rare FROM $table WHERE name = 'metric_7' ORDER BY 1", 1),
        ("SELECT DISTINCT rare FROM $table WHERE name = 'metric_8' ORDER BY 1", 1),
        ("SELECT DISTINCT pod FROM $table WHERE name = 'absent' ORDER BY 1", 0),
        ("SELECT DISTINCT name FROM $table WHERE pod = 'pod-10' AND zone IS NULL ORDER BY 1", 16),
        ("SELECT count(DISTINCT pod), max(pod) FROM $table WHERE name LIKE '%9'", 1),
        ("SELECT DISTINCT zone, rare FROM $table ORDER BY 1, 2", 6),
        ("SELECT name, zone, count(*) FROM $table GROUP BY 1, 2 ORDER BY 1, 2", 300),
        ("SELECT count(zone), count(*) FROM $table", 1),
    ] {
        let (expected, _) = cold(statement.replace("$table", summed)).await;
        assert_eq!(expected.lines().count(), rows, "{statement}");
        let (found, bytes) = cold(statement.replace("$table", "metrics")).await;
        assert_eq!(found, expected, "{statement}");
        assert!(bytes < all_bytes / 2, "{statement}: {bytes} of {all_bytes}");
        if statement.contains("DISTINCT") {
            assert_eq!(cold(statement.replace("$table", "samples")).await.0, expected, "{statement}");
        }
    }

    let marker = SeriesWrite { samples: vec![Sample { t: 1, v: stale_nan(), start: 0 }], ..series(5000) };
    let request = WriteRequest { series: vec![marker], ..WriteRequest::default() };
    stack.distributor.write(&tenants[0], request).await.unwrap();
    // The limit is for one metric, however many are read together.
    let limits = TenantLimits { max_query_series: 20, ..TenantLimits::default() };
    stack.limits.replace(Limits::default().with_override(tenants[0].id().clone(), limits));
    for (statement, expected) in [
        ("SELECT count(*) FROM metrics", "1051\n"),
        ("SELECT count(*), min(sample_count), sum(sample_count) FROM metrics", "1051,0,210000\n"),
        ("SELECT count(*), count(DISTINCT pod) FROM samples", "210000,11\n"),
    ] {
        assert_eq!(cold(statement.to_owned()).await.0, expected, "{statement}");
    }
}

const MINUTE: i64 = 60_000;

/// Series live for a part of a day, pause, and may end with a marker or have nothing else.
fn short_lived(number: i64) -> SeriesWrite {
    let rng = &mut StdRng::seed_from_u64(number as u64);
    let (first, count) = (rng.random_range(0..1400), rng.random_range(1..40));
    let sample = |k: i64| {
        let v = if k == count - 1 && number % 3 == 0 { stale_nan() } else { k as f64 };
        Sample { t: (first + k + k / 10 * 30) * MINUTE + number, v, start: 0 }
    };
    SeriesWrite { samples: (0..count).map(sample).collect(), ..series(number * 37) }
}

#[tokio::test(flavor = "multi_thread")]
async fn values_and_first_rows_of_samples_are_those_of_a_whole_scan() {
    let (stack, tenants) = (Stack::start(2).await, [TenantId::new("lists").unwrap().unrestricted()]);
    for (numbers, is_flushed) in [(0..60, true), (60..120, true), (120..150, false)] {
        let request = WriteRequest { series: numbers.map(short_lived).collect(), ..WriteRequest::default() };
        stack.distributor.write(&tenants[0], request).await.unwrap();
        if is_flushed {
            stack.ingester.flush_now().await.unwrap();
        }
    }
    let (three, rng) = (sharing(3, &stack.source, &stack.limits, &[]).await, &mut StdRng::seed_from_u64(1));
    for round in 0..48 {
        let start = rng.random_range(-10..1400) * MINUTE;
        let end = start + [3, 20, 300, 3000][round / 6 % 4] * MINUTE;
        let rows = format!(
            "samples WHERE time >= to_timestamp_millis({start}) AND time < to_timestamp_millis({end})"
        );
        let statement = [
            "SELECT DISTINCT name FROM $rows ORDER BY 1",
            "SELECT DISTINCT pod FROM $rows ORDER BY 1",
            "SELECT DISTINCT rare FROM $rows ORDER BY 1",
            "SELECT DISTINCT zone, rare FROM $rows ORDER BY 1, 2",
            "SELECT time, name, pod, value FROM $rows ORDER BY time DESC LIMIT 7",
            "SELECT time, name, pod, value FROM $rows AND value % 5 = 4 ORDER BY time LIMIT 30",
        ][round % 6];
        // No hint passes a limit.
        let whole = statement.replace("$rows", &format!("(SELECT * FROM {rows} LIMIT 1000000) WHERE true"));
        let expected = sql_of(&stack.querier, &tenants, &whole).await.unwrap();
        for querier in [&stack.querier, &three] {
            let statement = statement.replace("$rows", &rows);
            assert_eq!(sql_of(querier, &tenants, &statement).await.unwrap(), expected, "{statement}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn values_and_first_rows_read_few_samples() {
    let (stack, tenants) = (Stack::start(1).await, [TenantId::new("lists").unwrap().unrestricted()]);
    let long = |number: i64| {
        let samples = (0..5000).map(|k| Sample { t: k * MINUTE, v: k as f64, start: 0 }).collect();
        SeriesWrite { samples, ..series(number * 100) }
    };
    let request = WriteRequest { series: (0..40).map(long).collect(), ..WriteRequest::default() };
    stack.distributor.write(&tenants[0], request).await.unwrap();
    stack.ingester.flush_now().await.unwrap();
    let limits = TenantLimits { max_query_samples_read: 20_000, ..TenantLimits::default() };
    stack.limits.replace(Limits::default().with_override(tenants[0].id().clone(), limits));
    let config = QuerierConfig { threads: 1, ..QuerierConfig::default() };
    let querier = Querier::new(stack.source.clone(), stack.limits.clone(), config).unwrap();
    for (statement, expected) in [
        ("SELECT DISTINCT zone FROM samples ORDER BY 1", Some("a\nb\n\n")),
        ("SELECT count(DISTINCT pod) FROM samples", Some("40\n")),
        ("SELECT value FROM samples ORDER BY time DESC LIMIT 2", Some("4999.0\n4999.0\n")),
        ("SELECT value FROM samples ORDER BY time LIMIT 1 OFFSET 80", Some("2.0\n")),
        ("SELECT sum(value) FROM samples", None),
    ] {
        assert_eq!(sql_of(&querier, &tenants, statement).await.ok().as_deref(), expected, "{statement}");
    }
}
