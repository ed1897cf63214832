//! SQL lists series and label values without their samples, and gets the same rows as with them.

use sextant_limits::{Limits, TenantLimits};
use sextant_model::{Labels, Sample, TenantId, stale_nan};
use sextant_proto::{SeriesWrite, WriteRequest, WriteSink};
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_storage::BlockCache;

use crate::{shared::sql_of, stack::Stack};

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
