//! Each step runs in a new compactor, so only the bucket remembers anything.

use std::{sync::Arc, time::Duration};

use object_store::memory::InMemory;
use sextant_model::Matcher;
use sextant_proto::{Limits, LimitsHandle, TenantLimits};
use sextant_storage::{METRICS, ManifestOptions, Manifests};
use sextant_tables::{Signal, spans};

use super::*;
use crate::{CompactorConfig, job::tests::flush, visit::Visited};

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

/// The period of a row of each tenant, signal and name.
async fn periods(compactor: &Compactor) -> Vec<i64> {
    let mut all = Vec::new();
    for tenant in [TenantId::anonymous(), TenantId::new("other").unwrap(), TenantId::audit()] {
        for signal in Signal::of(&tenant) {
            let (policy, _) =
                compactor.policy(compactor.store(signal), &tenant, Caller::Owner(&mut None)).await.unwrap();
            all.extend(["a", "b", "z"].map(|name| {
                let matches = |selector: &Vec<Matcher>| selector.iter().all(|matcher| matcher.matches(name));
                let found =
                    policy.rules.periods(policy.default_ms()).find(|(all, _)| all.iter().any(matches));
                found.map_or(policy.default_ms(), |(_, period)| period).unwrap_or(i64::MAX)
            }));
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

#[tokio::test]
async fn a_changed_period_applies_at_once() {
    let (bucket, shorter) = (Arc::default(), FILE.replace("d\n", "h\n").replace("d}", "h}"));
    periods(&compactor(&bucket, FILE).unwrap()).await;
    let [aware, unaware] = [bucket, Arc::default()].map(|bucket| compactor(&bucket, &shorter).unwrap());
    assert_eq!(periods(&aware).await, periods(&unaware).await);
}

#[test]
fn a_hold_ends_after_a_week_or_when_the_setting_is_back() {
    let file = Limits::from_yaml(FILE, &TenantLimits::default()).unwrap();
    let whole = Record::default().updated(settings(&file, &TenantId::anonymous(), Signal::Logs), 0);
    let held = whole.updated(Vec::new(), 5);
    assert_eq!([4, 5].map(|ms| held.updated(Vec::new(), HOLD_MS + ms).missing.len()), [2, 0]);
    assert!(held.updated(whole.current.clone(), 6) == whole);
}

#[tokio::test]
async fn blocks_outlive_their_rule_until_an_admin_compacts() {
    let (bucket, tenant, signal) = (Arc::default(), TenantId::anonymous(), Signal::Table(spans::table()));
    let [whole, cut] =
        [FILE, FILE.split_once("overrides").unwrap().0].map(|file| compactor(&bucket, file).unwrap());
    let manifests = &whole.store(signal).manifests;
    flush(manifests, &tenant, 1).await;
    for (compactor, holds) in [(&whole, 0), (&cut, 1)] {
        compactor.help(&tenant, signal).await;
        compactor.visit(&tenant, signal, &mut Visited::default(), Duration::from_secs(60)).await;
        compactor.clean_tombstones(&tenant).await.unwrap();
        assert_eq!(
            (manifests.refresh(&tenant).await.unwrap().blocks.len(), compactor.held.lock().len()),
            (1, holds)
        );
    }
    cut.compact(&tenant).await.unwrap();
    assert!(manifests.refresh(&tenant).await.unwrap().blocks.is_empty());
}
