//! Buckets as earlier releases have left them. The spans in them are years old.

use bytes::Bytes;
use serde_json::{Value, json};
use sextant_model::{Labels, ScopedTenant, SeriesSet, TenantId};
use sextant_proto::FormatVersion;
use sextant_shard::{
    AppendOutcome, ExemplarSeries, MetadataEntry, SelectRequest, ShardClient, ShardError, ShardStats,
};
use sextant_storage::Volume;

use super::*;

const DAY_MS: i64 = 86_400_000;
const LEVEL_0_4: &str = r#"{"level":"0.4"}"#;
/// That of a single process that began with release 0.5.0.
const LEVEL_0_5: &str = r#"{"level":"0.5","exceptions":{"expiring_tables":false}}"#;

/// A bucket with a block of spans, in which release 0.5.0 has recorded each of these limits in turn.
async fn released(level: Option<&str>, files: &[&str]) -> Arc<InMemory> {
    let bucket = Arc::new(InMemory::new());
    for file in files {
        compactor(&bucket, file).unwrap().record_policies().await.unwrap();
    }
    let writer = compactor(&bucket, "").unwrap();
    flush(&writer.store(Signal::Table(spans::table())).manifests, &TenantId::anonymous(), 1).await;
    if let Some(level) = level {
        bucket.put(&"compatibility".into(), level.to_owned().into()).await.unwrap();
    }
    if !files.is_empty() {
        drop_version(&bucket).await;
    }
    bucket
}

async fn stored(bucket: &InMemory) -> Value {
    serde_json::from_slice(&read(bucket, &paths::retention_policies()).await.unwrap().unwrap()).unwrap()
}

async fn drop_version(bucket: &InMemory) {
    let mut record = stored(bucket).await;
    assert_eq!(record.as_object_mut().unwrap().remove("version"), Some(json!("current")));
    bucket.put(&paths::retention_policies(), record.to_string().into()).await.unwrap();
}

async fn period_ms(compactor: &Compactor, signal: Signal) -> Option<i64> {
    compactor.record_policies().await.unwrap();
    compactor.policy(&TenantId::anonymous(), signal).await.unwrap().rollups.longest_ms()
}

#[tokio::test]
async fn only_a_record_of_the_newest_level_proves_that_rows_had_expired() {
    for (level, kept) in [
        (None, 1),
        (Some("{"), 1),
        (Some(LEVEL_0_4), 1),
        (Some(r#"{"level":"0.5","exceptions":{"resolved_selectors":false}}"#), 1),
        (Some(r#"{"level":"0.5","exceptions":{"silent_agents":false}}"#), 1),
        (Some(LEVEL_0_5), 0),
    ] {
        let bucket = released(level, &[ONE_DAY]).await;
        assert_eq!(blocks_and_holds(&compactor(&bucket, ONE_DAY).unwrap()).await, (kept, kept), "{level:?}");
    }
}

#[tokio::test]
async fn rows_outlive_a_missing_or_corrupt_record() {
    let bucket = released(Some(LEVEL_0_5), &[]).await;
    let corrupt = Arc::new(bucket.fork());
    corrupt.put(&paths::retention_policies(), "{".into()).await.unwrap();
    for bucket in [bucket, corrupt] {
        assert_eq!(blocks_and_holds(&compactor(&bucket, ONE_DAY).unwrap()).await, (1, 1));
    }
}

#[tokio::test]
async fn a_table_that_begins_to_expire_is_held() {
    for level in [LEVEL_0_4, LEVEL_0_5] {
        let bucket = released(Some(level), &["defaults: {retention: 1d}"]).await;
        assert_eq!(blocks_and_holds(&compactor(&bucket, ONE_DAY).unwrap()).await, (1, 1), "{level}");
    }
}

#[tokio::test]
async fn a_rule_that_may_match_more_rows_is_held() {
    const FILE: &str =
        "defaults: {table_retention_rows: {spans: [{selector: '{status!=`ERROR`}', period: 1d}]}}";
    for (level, kept) in [(LEVEL_0_4, 1), (LEVEL_0_5, 0)] {
        let bucket = released(Some(level), &[FILE]).await;
        assert_eq!(blocks_and_holds(&compactor(&bucket, FILE).unwrap()).await, (kept, kept), "{level}");
    }
}

#[tokio::test]
async fn rules_that_may_have_been_too_complex_to_apply_are_held() {
    for (count, kept) in [(4, 0), (5, 1)] {
        let rules = Vec::from_iter((0..count).map(|n| format!("{{selector: '{{name=`{n}`}}', period: 2d}}")));
        let file = format!(
            "defaults: {{table_retention: {{spans: 1d}}, table_retention_rows: {{spans: [{}]}}}}",
            rules.join(", ")
        );
        let bucket = released(Some(LEVEL_0_5), &[&file]).await;
        assert_eq!(blocks_and_holds(&compactor(&bucket, &file).unwrap()).await, (kept, kept), "{count}");
    }
}

#[tokio::test]
async fn the_objects_of_a_silent_cluster_are_held_although_their_period_is_the_same() {
    const FILE: &str = "defaults: {table_retention: {resources: 1d}}";
    for (level, expected) in [(LEVEL_0_4, None), (LEVEL_0_5, Some(DAY_MS))] {
        let upgraded = compactor(&released(Some(level), &[FILE]).await, FILE).unwrap();
        assert_eq!(period_ms(&upgraded, Signal::Table(resources())).await, expected, "{level}");
    }
}

#[tokio::test]
async fn those_objects_are_held_from_the_end_of_the_roll_however_long_it_takes() {
    const FILE: &str = "defaults: {table_retention: {resources: 1d}}";
    for (level, expected) in [(LEVEL_0_4, None), (LEVEL_0_5, Some(DAY_MS))] {
        let upgraded = compactor(&released(Some(level), &[FILE]).await, FILE).unwrap();
        let (raise, format) = tokio::sync::watch::channel(FormatVersion::V4);
        upgraded.manifests().follow_format(format);
        upgraded.end_grace(&[TenantId::anonymous()], &upgraded.limits.current()).await;
        assert_eq!(period_ms(&upgraded, Signal::Table(resources())).await, Some(DAY_MS), "{level}");

        raise.send_replace(FormatVersion::V5);
        let policy = upgraded.policy(&TenantId::anonymous(), Signal::Table(resources())).await.unwrap();
        assert_eq!(policy.rollups.longest_ms(), expected, "{level}");
    }
}

#[tokio::test]
async fn a_full_volume_overrides_an_earlier_size_but_not_off() {
    let mut upgraded = compactor(&released(Some(LEVEL_0_4), &[""]).await, "").unwrap();
    upgraded.volume = Some(Volume::new(&std::env::temp_dir()));
    upgraded.size.setting = SizeLimit::Auto;
    let record = upgraded.record_policies().await.unwrap();
    assert_eq!(upgraded.limit_in_grace(&record.size, true), u64::MAX);

    let mut was_large = History::only(SizeLimit::Bytes(u64::MAX / 2));
    was_large.advance(SizeLimit::Auto, upgraded.grace.moment());
    assert_eq!(upgraded.limit_in_grace(&was_large, false), u64::MAX / 2);
    assert!(upgraded.limit_in_grace(&was_large, true) < u64::MAX / 2);

    upgraded.apply_size_limit().await;
    assert!(upgraded.limit_in_grace(&upgraded.record().await.unwrap().size, true) < u64::MAX / 2);
}

#[tokio::test]
async fn a_running_grace_period_keeps_all_rows_until_its_own_end() {
    let bucket = released(Some(LEVEL_0_5), &[&ONE_DAY.replace("1d", "2d"), ONE_DAY]).await;
    let end = |record: Value| record["defaults"]["spans"]["earlier"][0]["until_ms"].as_i64().unwrap();
    let before = end(stored(&bucket).await);
    // A compactor of 0.5.0 rewrites the record after each step.
    for _ in 0..2 {
        let mut upgraded = compactor(&bucket, ONE_DAY).unwrap();
        upgraded.grace.period *= 2;
        assert_eq!(blocks_and_holds(&upgraded).await, (1, 1));
        assert_eq!(end(stored(&bucket).await), before);
        drop_version(&bucket).await;
    }
}

#[tokio::test]
async fn the_policy_is_unknown_only_once() {
    let bucket = released(Some(LEVEL_0_4), &[ONE_DAY]).await;
    let start = || compactor(&bucket, ONE_DAY).unwrap();
    assert_eq!(blocks_and_holds(&start()).await, (1, 1));
    drop_version(&bucket).await;
    assert_eq!(blocks_and_holds(&start()).await, (1, 1));
    let ended = start();
    ended.end_grace(&[TenantId::anonymous()], &ended.limits.current()).await;
    assert_eq!(blocks_and_holds(&start()).await, (0, 0));
}

#[tokio::test]
async fn rows_in_a_wal_are_held_unless_the_installation_is_marked_as_new() {
    for (has_rows, is_marked, expected) in
        [(false, false, Some(DAY_MS)), (true, false, None), (true, true, Some(DAY_MS))]
    {
        let bucket = Arc::new(InMemory::new());
        if is_marked {
            mark_new_installation(&*bucket).await.unwrap();
        }
        let mut first = compactor(&bucket, ONE_DAY).unwrap();
        first.shards = Some(Arc::new(Head { has_rows }));
        assert_eq!(
            period_ms(&first, Signal::Table(spans::table())).await,
            expected,
            "{has_rows} {is_marked}"
        );

        let recorded = stored(&bucket).await;
        mark_new_installation(&*bucket).await.unwrap();
        assert_eq!(stored(&bucket).await, recorded);
    }
}

/// A shard that only tells whether it has rows.
struct Head {
    has_rows: bool,
}

type Reply<T> = std::result::Result<T, ShardError>;

fn unsupported<T>() -> Reply<T> {
    Err(ShardError::Unavailable("this shard only lists its tenants".to_owned()))
}

#[async_trait::async_trait]
impl ShardClient for Head {
    fn shard_count(&self) -> u32 {
        1
    }

    fn epoch(&self, _: ShardId) -> u64 {
        0
    }

    async fn tenants(&self, _: ShardId) -> Reply<Vec<TenantId>> {
        Ok(if self.has_rows { vec![TenantId::anonymous()] } else { Vec::new() })
    }

    async fn append(&self, _: ShardId, _: Bytes) -> Reply<AppendOutcome> {
        unsupported()
    }

    async fn select(&self, _: ShardId, _: SelectRequest) -> Reply<SeriesSet> {
        unsupported()
    }

    async fn series(&self, _: ShardId, _: SelectRequest) -> Reply<Vec<Labels>> {
        unsupported()
    }

    async fn label_values(&self, _: ShardId, _: SelectRequest, _: Option<String>) -> Reply<Vec<String>> {
        unsupported()
    }

    async fn exemplars(&self, _: ShardId, _: SelectRequest) -> Reply<Vec<ExemplarSeries>> {
        unsupported()
    }

    async fn metadata(&self, _: ShardId, _: TenantId, _: u64) -> Reply<Vec<MetadataEntry>> {
        unsupported()
    }

    async fn stats(&self, _: ShardId, _: ScopedTenant, _: u64) -> Reply<ShardStats> {
        unsupported()
    }
}
