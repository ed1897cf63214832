//! Each step runs in a new compactor, so only the bucket remembers anything.

mod upgrade;

use object_store::memory::InMemory;
use sextant_cluster_client::clock::LongJump;
use sextant_limits::{LimitsHandle, TenantLimits};
use sextant_storage::{BlockMeta, METRICS, ManifestOptions, Manifests};
use sextant_storage_compaction::update_snapshots;
use sextant_storage_table::write_table_block;
use sextant_tables::{kubernetes::resources, spans};
use sextant_testkit::Mutator;
use sextant_testkit_fixtures::rows;

use super::*;
use crate::{
    CompactorConfig,
    holds::Searched,
    job::tests::{MERGE_POOL, commit, flush},
    size::SizeLimit,
    visit::Visited,
};

const FILE: &str = "defaults:
  retention: 1d
  log_retention: 1d
  rollup_1h_retention: 3d
  table_retention:
    spans: 1d
    audit_trail: 7y
  retention_series:
    - {selector: '{name=`a`}', period: 2h}
    - {selector: '{name=~`b|c`}', period: 9d}
  log_retention_streams:
    - {selector: '{name=`b`}', period: 0}
overrides:
  anonymous:
    retention: 5d
    log_retention: 0
    retention_series:
      - {selector: '{name=`a`}', period: 2h}
      - {selector: '{name=~`b|c`}', period: 20d}
    table_retention_rows:
      spans:
        - {selector: '{name!=`a`}', period: 100y}
  other:
    retention_series: []
";

fn compactor(bucket: &Arc<InMemory>, file: &str) -> Option<Compactor> {
    let limits = LimitsHandle::new(Limits::from_yaml(file, &TenantLimits::default()).ok()?);
    let manifests = Arc::new(Manifests::new(bucket.clone(), METRICS, ManifestOptions::default()));
    Some(Compactor::new(CompactorConfig::default(), limits, bucket.clone(), manifests))
}

const NAMES: [&str; 4] = ["a", "b", "c", "z"];

/// After how long the compactor deletes a row, by a tombstone or with its block.
fn period(policy: &Policy, name: &str) -> i64 {
    let of_row = policy.retention.period_ms(|matcher| matcher.matches(name));
    [of_row, policy.rollups.longest_ms()].into_iter().flatten().min().unwrap_or(i64::MAX)
}

/// The period of a row of each tenant, signal and name.
async fn periods(compactor: &Compactor) -> Vec<i64> {
    compactor.record_policies().await.unwrap();
    let mut all = Vec::new();
    for tenant in [TenantId::anonymous(), TenantId::new("other").unwrap(), TenantId::audit()] {
        for signal in Signal::of(&tenant) {
            let policy = compactor.policy(&tenant, signal).await.unwrap();
            all.extend(NAMES.map(|name| period(&policy, name)));
        }
    }
    all
}

#[tokio::test]
async fn a_file_that_is_cut_anywhere_shortens_no_period() {
    let (recorded, mut harmful) = (Arc::new(InMemory::new()), 0);
    let whole = periods(&compactor(&recorded, FILE).unwrap()).await;
    let is_safe = |found: Vec<i64>| found.iter().zip(&whole).all(|(found, whole)| found >= whole);
    for cut in (0..FILE.len()).map(|end| &FILE[..end]) {
        let (Some(unaware), bucket) = (compactor(&Arc::default(), cut), Arc::new(recorded.fork())) else {
            continue;
        };
        harmful += usize::from(!is_safe(periods(&unaware).await));
        for file in [cut, "", cut] {
            assert!(is_safe(periods(&compactor(&bucket, file).unwrap()).await), "{cut}");
        }
    }
    assert!(harmful > 20, "{harmful}");
}

#[test]
fn a_row_has_the_longest_period_that_it_had_during_the_grace() {
    const GRACE: usize = 3;
    let tests = [("=`a`", "a"), ("=`b`", "b"), ("=~`a|c`", "ac"), ("!=`a`", "bcz"), ("!~`b|c`", "az")];
    for seed in 0..40 {
        let (mut random, mut record) = (Mutator::new(seed, &[]), Record::default());
        let mut stated = vec![[i64::MAX; 4]];
        for now_ms in 0..20 {
            let (raw, rollup) = (random.below(9), random.below(9));
            let rules =
                Vec::from_iter((0..random.below(4)).map(|_| (*random.pick(&tests), random.below(12))));
            stated.push(NAMES.map(|name| {
                let rule = rules.iter().find(|((_, names), _)| names.contains(name));
                let ms = rule.map_or(if raw == 0 { 0 } else { raw.max(rollup) }, |(_, ms)| *ms);
                if ms == 0 { i64::MAX } else { ms as i64 }
            }));
            let list = rules
                .iter()
                .map(|((test, _), ms)| format!("{{selector: '{{name{test}}}', period: {ms}ms}},"));
            let (list, section) =
                (String::from_iter(list), random.pick(&["defaults:", "overrides:\n anonymous:"]));
            let text = format!(
                "{section} {{retention: {raw}ms, rollup_1h_retention: {rollup}ms, retention_series: [{list}]}}"
            );
            let file = Limits::from_yaml(&text, &TenantLimits::default()).unwrap();
            let json = serde_json::to_vec(
                &record.advanced(&file, Moment { now_ms, until_ms: now_ms + GRACE as i64 }),
            );
            record = serde_json::from_slice(&json.unwrap()).unwrap();
            let policy = record.history(&TenantId::anonymous(), Signal::Metrics).policy(Signal::Metrics);
            for (index, name) in NAMES.into_iter().enumerate() {
                let longest = stated.iter().rev().take(GRACE + 1).map(|all| all[index]).max();
                assert_eq!(Some(period(&policy, name)), longest, "seed {seed}, {name}: {record:?}");
            }
        }
    }
}

/// Does all periodic work, and returns the numbers of span blocks and of holds.
async fn blocks_and_holds(compactor: &Compactor) -> (usize, usize) {
    let (tenant, signal) = (TenantId::anonymous(), Signal::Table(spans::table()));
    compactor.help(&tenant, signal).await;
    let record = compactor.record_policies().await.unwrap();
    compactor.visit(&tenant, signal, &mut Visited::default(), Duration::from_secs(60)).await;
    compactor.clean_tombstones(&tenant).await.unwrap();
    compactor.find_holds(&record, None, &mut Searched::new()).await.unwrap();
    let manifest = compactor.store(signal).manifests.refresh(&tenant).await.unwrap();
    (manifest.blocks.len(), compactor.holds.lock().len())
}

const ONE_DAY: &str = "defaults: {table_retention: {spans: 1d}}";

#[tokio::test]
async fn blocks_outlive_their_policy_until_an_admin_ends_the_grace() {
    let (bucket, tenant, signal) = (Arc::default(), TenantId::anonymous(), Signal::Table(spans::table()));
    let start = |file: &str| compactor(&bucket, file).unwrap();
    start(FILE).record_policies().await.unwrap();
    flush(&start(FILE).store(signal).manifests, &tenant, 1).await;
    let (typo, harmless) = (FILE.replace("100y", "100m"), FILE.replace("100y", "99y"));
    for (file, holds) in [(FILE, 0), (&typo, 1), (FILE, 0), (&harmless, 0), (ONE_DAY, 1)] {
        assert_eq!(blocks_and_holds(&start(file)).await, (1, holds), "{file}");
    }
    let tenants = std::slice::from_ref(&tenant);
    start(ONE_DAY).compact_all(tenants, HeldRows::Keep).await.unwrap();
    assert_eq!(blocks_and_holds(&start(ONE_DAY)).await, (1, 1));
    start(ONE_DAY).compact_all(tenants, HeldRows::Delete).await.unwrap();
    flush(&start(FILE).store(signal).manifests, &tenant, 2).await;
    assert_eq!(blocks_and_holds(&start(ONE_DAY)).await, (0, 0));
}

#[tokio::test]
async fn a_hold_names_both_a_jump_and_a_changed_policy() {
    const DAY_MS: i64 = 86_400_000;
    let (bucket, tenant, signal) = (Arc::default(), TenantId::anonymous(), Signal::Table(spans::table()));
    let first = compactor(&bucket, "").unwrap();
    first.record_policies().await.unwrap();
    flush(&first.store(signal).manifests, &tenant, 1).await;
    let changed = compactor(&bucket, ONE_DAY).unwrap();
    let record = changed.record_policies().await.unwrap();
    let end_ms = record.next_end_ms().unwrap();
    // Only the longest lag reaches back to the span.
    for (lag_ms, jump_end_ms, is_named, until_ms) in [
        (clock::now_ms(), end_ms + DAY_MS, true, end_ms + DAY_MS),
        (2 * DAY_MS, end_ms + 3 * DAY_MS, false, end_ms + 2 * DAY_MS),
        (2 * DAY_MS, end_ms - DAY_MS, false, end_ms),
    ] {
        let jump = LongJump { summary: "a jump".to_owned(), lag_ms, until_ms: jump_end_ms };
        changed.find_holds(&record, Some(&jump), &mut Searched::new()).await.unwrap();
        let (_, _, hold) = changed.all_holds().remove(0);
        assert!(hold.change.contains("kept 1d instead of"), "{hold:?}");
        assert_eq!((hold.change.contains("a jump"), hold.until_ms), (is_named, until_ms));
    }
}

#[tokio::test]
async fn a_first_period_applies_at_once_unless_it_is_minutes() {
    for (period, kept) in [("1d", 0), ("6m", 1)] {
        let new = compactor(&Arc::default(), &ONE_DAY.replace("1d", period)).unwrap();
        new.record_policies().await.unwrap();
        flush(&new.store(Signal::Table(spans::table())).manifests, &TenantId::anonymous(), 1).await;
        assert_eq!(blocks_and_holds(&new).await, (kept, kept));
    }
}

#[tokio::test]
async fn a_size_drops_the_oldest_blocks_of_the_largest_tenant_after_its_grace() {
    let (bucket, tenants) = (Arc::default(), ["a", "b"].map(|name| TenantId::new(name).unwrap()));
    let mut compactor = compactor(&bucket, "").unwrap();
    compactor.record_policies().await.unwrap();
    let manifests = compactor.store(Signal::Table(spans::table())).manifests.clone();
    for (tenant, position) in [(0, 1), (1, 3), (1, 5), (1, 7), (1, 9)] {
        flush(&manifests, &tenants[tenant], position).await;
    }
    let block_bytes = manifests.refresh(&tenants[0]).await.unwrap().blocks[0].bytes();
    let state = async |compactor: &Compactor| {
        compactor.record_policies().await.unwrap();
        compactor.limit_size().await.unwrap();
        let all = compactor.all_stored().await.unwrap();
        let mut positions =
            Vec::from_iter(all.iter().flat_map(|s| &s.manifest.blocks).map(|block| block.log[0].to));
        positions.sort_unstable();
        (positions, compactor.size.hold.lock().is_some())
    };
    for (bytes, is_held) in [(1, true), (10 * block_bytes, false), (7 * block_bytes / 2, true)] {
        compactor.size.setting = SizeLimit::Bytes(bytes);
        assert_eq!(state(&compactor).await, (vec![1, 3, 5, 7, 9], is_held));
    }
    compactor.apply_size_limit().await;
    assert_eq!(state(&compactor).await, (vec![1, 7, 9], false));
    let losses = compactor.describe_losses();
    assert_eq!(losses.len(), 1, "{losses:?}");
    for part in ["spans of the tenant b", "reach back to 2022-05-16T00:00:00Z", "100% of the newest"] {
        assert!(losses[0].contains(part), "{losses:?}");
    }
}

#[tokio::test]
async fn a_size_drops_old_snapshots_before_newer_rows() {
    const ROWS_PER_DAY: u64 = 8_640_000;
    const OBJECTS: u64 = 4000;
    let _alone = MERGE_POOL.lock().await;
    let (mut compactor, tenant) = (compactor(&Arc::default(), "").unwrap(), TenantId::anonymous());
    let [states, traces] = [resources(), spans::table()].map(|t| compactor.store(Signal::Table(t)).clone());
    for (day, objects) in (1..).zip([OBJECTS, 1, 1, 1, 1]) {
        let batch =
            rows::batch(resources(), (0..objects).map(|n| day * ROWS_PER_DAY + n * rows::ROWS_PER_KEY));
        let files = write_table_block(
            resources(),
            vec![resources().stored_batch(&batch, day).unwrap()],
            sextant_proto::FormatVersion::CURRENT,
        );
        commit(&states.manifests, &tenant, day, files.unwrap().unwrap()).await;
    }
    // This span is four months newer.
    flush(&traces.manifests, &tenant, 50).await;
    let manifest = async || states.manifests.refresh(&tenant).await.unwrap();
    let update = async || {
        update_snapshots(
            &states.compaction,
            &tenant,
            &*manifest().await,
            clock::now_ms(),
            &Default::default(),
        )
        .await
        .unwrap()
    };
    while update().await {}
    let bytes = async || manifest().await.blocks.iter().map(BlockMeta::bytes).sum::<u64>();
    let limit = bytes().await / 5 * 3;
    compactor.size.setting = SizeLimit::Bytes(limit);
    compactor.record_policies().await.unwrap();
    for _ in 0..3 {
        compactor.apply_size_limit().await;
    }
    while update().await {}
    assert!(bytes().await <= limit);
    assert_eq!(traces.manifests.refresh(&tenant).await.unwrap().blocks.len(), 1);
    assert_eq!(manifest().await.blocks.iter().map(|block| block.samples).sum::<u64>(), OBJECTS + 4);
}
