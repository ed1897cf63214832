//! A scan of some clusters gets only their rows, and those without a cluster.

use sextant_shard::{ShardClient, ShardId, TableScan};
use sextant_tables::{Column, Selection, TableBatch, spans, texts};
use sextant_testkit_fixtures::rows;

use crate::support::{Bench, config, now_ms, tenant};

#[tokio::test]
async fn a_shard_sends_the_rows_of_a_scope_in_few_batches() {
    const ROWS: u64 = 700;
    let (dir, table, shard) = (tempfile::tempdir().unwrap(), spans::table(), ShardId(0));
    let bench = Bench::open(config(dir.path()), &dir.path().join("objects")).await;
    for first in (0..ROWS).step_by(10) {
        let batch = TableBatch::pack("a", table, now_ms(), &rows::batch(table, first..first + 10)).unwrap();
        bench.ingester.append(shard, batch).await.unwrap();
    }
    // A row's cluster is its number modulo seven, and every fifth has none.
    for (scope, clusters) in [("*3/", &[3][..]), ("*1/,*6/", &[1, 6]), ("other/", &[])] {
        let scan = TableScan {
            tenant: tenant("a").with_scope(scope.parse().unwrap()),
            table,
            after: 0,
            columns: vec![Column::Stored(spans::column::CLUSTER)],
            selection: Selection::default(),
        };
        let batches = bench.ingester.scan_table(shard, scan).await.unwrap().batches;
        assert_eq!(batches.len(), 1, "{scope}");
        let found = texts(batches[0].column(0)).unwrap();
        let expected = (0..ROWS).filter(|n| n % 5 == 0 || clusters.contains(&(n % 7)));
        assert_eq!(
            Vec::from_iter(found.iter().map(|name| name.map(str::to_owned))),
            Vec::from_iter(expected.map(|n| (n % 5 > 0).then(|| format!("cluster é{}", n % 7)))),
            "{scope}"
        );
    }
    bench.ingester.shutdown().await;
}
