//! Cached results follow every change of the data.

mod model;

use sextant_model::{Labels, Matcher, Sample, TenantId};
use sextant_promql_eval::QueryKind;
use sextant_proto::{SeriesWrite, WriteRequest, WriteSink};
use sextant_querier_engine::PromQuery;
use sextant_storage::{Manifest, Tombstone, TombstoneId};

use crate::stack::Stack;

/// A query can run between a deletion's WAL entry and its tombstone, and the next one after the tombstone is gone.
#[tokio::test(flavor = "multi_thread")]
async fn changes_that_only_the_manifest_shows_are_noticed() {
    let (stack, tenants) = (Stack::start(1).await, [TenantId::anonymous().unrestricted()]);
    for minutes in [0..30, 30..60] {
        let series = SeriesWrite {
            labels: Labels::from_pairs([("__name__", "m")]).unwrap(),
            samples: minutes.map(|minute| Sample { t: minute * 60_000, v: 1.0, start: 0 }).collect(),
            ..SeriesWrite::default()
        };
        let request = WriteRequest { series: vec![series], ..WriteRequest::default() };
        stack.distributor.write(&tenants[0], request).await.unwrap();
        stack.ingester.flush_now().await.unwrap();
    }
    let points_and_cached = async || {
        let query = PromQuery {
            query: "m".to_owned(),
            kind: QueryKind::Range,
            start: 0,
            end: 59 * 60_000,
            step: 60_000,
            timeout: None,
            lookback: Some(1),
            partial: false,
        };
        let answer = stack.querier.promql_cached(&tenants, query, false).await.unwrap();
        (answer.result.series()[0].points.len(), answer.stats.cached_steps)
    };
    for (bytes, cached) in [(0, 0), (2000, 0), (1 << 20, 60)] {
        stack.querier.cache_results(bytes);
        assert_eq!([points_and_cached().await, points_and_cached().await], [(60, 0), (60, cached)]);
    }
    let delete = |m: &Manifest| {
        let position = sextant_shard::DeleteOutcome { position: m.covered[&0], pending: 0 };
        let (selectors, shards) =
            (vec![vec![Matcher::equal("__name__", "m")]], [(0, position.into())].into());
        let id = TombstoneId::generate();
        m.with_tombstone(&Tombstone {
            id,
            selectors,
            rules: None,
            start: 0,
            end: 9 * 60_000,
            shards,
            version: 0,
        })
    };
    stack.source.manifests.commit(&tenants[0], delete).await.unwrap();
    assert_eq!(points_and_cached().await, (50, 50));
    let drop_last =
        |m: &Manifest| m.with_merge(&[m.blocks.iter().max_by_key(|b| b.max_t).unwrap().id], &[], 0);
    stack.source.manifests.commit(&tenants[0], drop_last).await.unwrap();
    assert_eq!(points_and_cached().await, (20, 30));
}
