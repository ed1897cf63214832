//! Rows with a shorter period get a tombstone with rules, once every member can read it.

use std::sync::Arc;

use object_store::memory::InMemory;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_storage::{METRICS, ManifestOptions, Manifests};
use sextant_storage_table::{RowRules, write_table_block};
use sextant_tables::{Column, Filter, Signal, spans};
use tokio::sync::watch;

use super::*;
use crate::{
    Compactor, CompactorConfig, HeldRows,
    job::tests::{MERGE_POOL, commit},
};

const FILE: &str = "defaults:
  table_retention_rows:
    spans: [{selector: '{name=`a`}', period: 100y}, {selector: '{name!=`b`}', period: 1d}]";

/// An old span of each name.
fn spans_named(names: [&str; 4]) -> Vec<ResourceSpans> {
    let span = |(number, name): (u8, &str)| Span {
        trace_id: vec![number; 16],
        span_id: vec![number; 8],
        name: name.to_owned(),
        start_time_unix_nano: 19_000 * 86_400_000_000_000,
        ..Span::default()
    };
    let scope_spans =
        vec![ScopeSpans { spans: (1..).zip(names).map(span).collect(), ..ScopeSpans::default() }];
    vec![ResourceSpans { scope_spans, ..ResourceSpans::default() }]
}

/// A compactor that has recorded [`FILE`], with a block of four old spans.
async fn compactor_with_spans(formats: watch::Receiver<FormatVersion>) -> Compactor {
    let (bucket, table) = (Arc::new(InMemory::new()), spans::table());
    let manifests = Arc::new(Manifests::new(bucket.clone(), METRICS, ManifestOptions::default()));
    manifests.follow_format(formats);
    let limits = LimitsHandle::new(Limits::from_yaml(FILE, &TenantLimits::default()).unwrap());
    let compactor = Compactor::new(CompactorConfig::default(), limits, bucket, manifests);
    compactor.record_policies().await.unwrap();
    let rows = spans::from_otlp(&spans_named(["a", "b", "c", "d"])).unwrap();
    let block = write_table_block(
        table,
        vec![table.stored_batch(&rows.batch, 1).unwrap()],
        sextant_proto::FormatVersion::CURRENT,
    )
    .unwrap()
    .unwrap();
    commit(&compactor.store(Signal::Table(table)).manifests, &TenantId::anonymous(), 1, block).await;
    compactor
}

#[tokio::test]
async fn rules_delete_nothing_until_format_5() {
    let _alone = MERGE_POOL.lock().await;
    let (format, formats) = watch::channel(FormatVersion::V4);
    let compactor = compactor_with_spans(formats).await;
    let (tenant, table) = (TenantId::anonymous(), spans::table());
    let store = compactor.store(Signal::Table(table));
    let policy = compactor.policy(&tenant, Signal::Table(table)).await.unwrap();

    for (version, tombstones, left) in [(FormatVersion::V4, 0, 4), (FormatVersion::V5, 1, 2)] {
        format.send_replace(version);
        for _ in 0..2 {
            let due_ms = policy.expire(store, &tenant, &mut Oldest::new(), false).await.unwrap();
            assert!(version == FormatVersion::V5 || due_ms <= retention_now_ms() + FORMAT_POLL_MS);
        }
        assert_eq!(store.manifests.refresh(&tenant).await.unwrap().tombstones.len(), tombstones);
        compactor.clean_tombstones(&tenant).await.unwrap();
        let manifest = store.manifests.refresh(&tenant).await.unwrap();
        assert_eq!(manifest.blocks.iter().filter(|b| !b.is_id_index()).map(|b| b.samples).sum::<u64>(), left);
    }
}

#[tokio::test]
async fn a_compaction_on_request_removes_the_rows_that_rules_expire() {
    let _alone = MERGE_POOL.lock().await;
    let (_format, formats) = watch::channel(FormatVersion::V5);
    let (compactor, tenant) = (compactor_with_spans(formats).await, TenantId::anonymous());
    compactor.compact_all(std::slice::from_ref(&tenant), HeldRows::Keep).await.unwrap();
    let manifest = compactor.store(Signal::Table(spans::table())).manifests.refresh(&tenant).await.unwrap();
    assert_eq!(manifest.blocks.iter().map(|block| block.samples).sum::<u64>(), 2);
}

#[test]
fn the_selectors_for_a_head_delete_exactly_the_expired_rows() {
    let (table, file) = (spans::table(), Limits::from_yaml(FILE, &TenantLimits::default()).unwrap());
    let retention = file.defaults().resolved_retention(file.default_naming(), Signal::Table(table));
    let rows = spans::from_otlp(&spans_named(["a", "b", "c", "d"])).unwrap();
    let batch = table.stored_batch(&rows.batch, 1).unwrap();
    let arrays = |columns: &[Column]| {
        Vec::from_iter(columns.iter().map(|column| match column {
            Column::Stored(index) => batch.column(*index).clone(),
            _ => panic!("the rules name no attribute"),
        }))
    };
    let expired = RowRules::new(table, &retention.within(86_400_000), i64::MIN..=i64::MAX).unwrap();
    let selectors = Vec::from_iter(expired.selectors(&arrays(expired.columns())).unwrap());
    for filter in [Filter::deletion(table, &selectors, i64::MIN..=i64::MAX).unwrap(), expired.sparing()] {
        assert!(filter.test(&arrays(&filter.columns)).unwrap().iter().eq([true, true, false, false]));
    }
}
