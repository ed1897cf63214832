//! Tables over gRPC: several queriers, and remote shards.

use std::sync::Arc;

use sextant_distributor::{Distributor, DistributorConfig};
use sextant_proto::FormatVersion;
use sextant_querier_engine::DataSource;
use sextant_rpc::{RemoteOptions, RemoteShards, ShardServer};
use sextant_shard::{Placement, PlacementView, Replica, ShardPlacement};
use tokio::sync::watch;

use super::{Fixture, SHARDS, rows, tables};
use crate::stack::{counter, sharing};

#[tokio::test(flavor = "multi_thread")]
async fn three_queriers_return_what_one_does() {
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        for first in [0, 100, 200] {
            fixture.write(first..first + 100).await;
            fixture.flush().await;
        }
        fixture.delete(&fixture.expand(r#"{"$attributes.group.name"="g9"}"#)).await;
        fixture.write(300..400).await;
        let three = sharing(3, &fixture.stack.source, &fixture.stack.limits, &[]).await;
        let recent =
            format!("SELECT $key, count(*) FROM $table WHERE $time >= {} GROUP BY 1", rows::sql_time(150));
        for sql in [
            "SELECT count(*) FROM $table",
            "SELECT $attributes['group.name'], count(*), max($time) FROM $table GROUP BY 1",
            "SELECT * FROM $table WHERE $attributes['mixed'] = '404' ORDER BY $time DESC LIMIT 150",
            "SELECT count(DISTINCT $key) FROM $table WHERE $attributes['group.name'] IN ('g1', 'g9')",
            "SELECT count(*), min(b.$time) FROM $table a JOIN $table b ON a.$key = b.$key AND a.$time < b.$time",
            &recent,
        ] {
            let (expected, what) = (fixture.sql(sql).await, fixture.expand(sql));
            assert!(!expected.is_empty(), "{what}");
            assert_eq!(fixture.ask(&three, sql).await, Ok(expected), "{what}");
            let plan = fixture.ask(&three, &format!("EXPLAIN {sql}")).await.unwrap().join("\n");
            let stages = plan.split_once("Stage 1").map_or("", |(_, stages)| stages);
            assert!(stages.contains("TableScanExec"), "{what}: {plan}");
            assert_eq!(counter(&three, "queries_unshared"), 0, "{what}");
        }
        fixture
            .expect_from(&three, "distributed", "true", (0..400).filter(|n| n % 10 != 9 || *n >= 300))
            .await;
    }
}

/// One node that holds all shards.
struct OneNode(Replica);

impl Placement for OneNode {
    fn shards(&self) -> watch::Receiver<Arc<PlacementView>> {
        let shard = ShardPlacement { replicas: vec![self.0.clone()], leader: Some(self.0.node) };
        watch::channel(Arc::new(PlacementView { shard_count: SHARDS, shards: vec![shard; SHARDS as usize] }))
            .1
    }

    fn format(&self) -> watch::Receiver<FormatVersion> {
        watch::channel(FormatVersion::CURRENT).1
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_shards_write_scan_and_delete_rows() {
    const CLUSTER: u128 = 7;
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let ingester = fixture.stack.ingester.clone();
        let replica = Replica { node: ingester.node().0, address: socket.local_addr().unwrap().to_string() };
        let incoming = tonic::transport::server::TcpIncoming::from(socket).with_nodelay(Some(true));
        let server = tonic::transport::Server::builder().add_service(ShardServer::new(CLUSTER, ingester));
        tokio::spawn(server.serve_with_incoming(incoming));
        let write = async |shards: Arc<RemoteShards>, numbers: std::ops::Range<u64>| {
            let distributor =
                Distributor::new(DistributorConfig::default(), fixture.stack.limits.clone(), shards);
            distributor.write_table(&fixture.tenant, table, rows::batch(table, numbers)).await
        };

        let shards = Arc::new(RemoteShards::new(&OneNode(replica), RemoteOptions::new(CLUSTER)));
        let querier = fixture.querier_of(DataSource { shards: shards.clone(), ..fixture.cold_source() });
        fixture.expect_from(&querier, "empty", "true", 0..0).await;
        write(shards.clone(), 0..100).await.unwrap();
        fixture.flush().await;
        for first in (100..400).step_by(50) {
            write(shards.clone(), first..first + 50).await.unwrap();
        }
        fixture.expect_from(&querier, "remote", "true", 0..400).await;
        assert_eq!(fixture.ask(&querier, "SELECT count(*) FROM $table").await.unwrap(), ["400"]);
        let key = format!("$key = '{}'", rows::key(table, 200));
        fixture.expect_from(&querier, "remote", &key, 200..204).await;
        let late = format!("$time >= {} AND $attributes['group.name'] = 'g1'", rows::sql_time(380));
        fixture.expect_from(&querier, "remote", &late, [381, 391]).await;

        let selector = fixture.expand(r#"{"$attributes.group.name"=~"g[1-8]"}"#);
        fixture.delete_through(&*shards, &selector, (rows::time_ms(50), i64::MAX)).await;
        let querier = fixture.querier_of(DataSource { shards, ..fixture.cold_source() });
        fixture
            .expect_from(&querier, "deleted", "true", (0..400).filter(|n| *n < 50 || matches!(n % 10, 0 | 9)))
            .await;
    }
}
