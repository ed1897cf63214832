//! Compares completed series with those of a scraper that stays alive.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_storage_metrics::merge_series_sets;

use super::*;

const LOOKBACK: i64 = 300_000;
const UP: &str = "up";
const NOW: i64 = 3_000_000;

fn labels(name: &str, instance: &str) -> Labels {
    Labels::from_pairs([(METRIC_NAME, name), ("cluster", "eu"), ("job", "shop"), ("instance", instance)])
        .unwrap()
}

/// What an instant selector gives at a time, for series that have the value 1 at these times.
fn instant(silent: &Arc<SilentTargets>, series: &Labels, scrapes: &[i64], at: i64) -> Option<f64> {
    let start = at - LOOKBACK + 1;
    let t = Vec::from_iter(scrapes.iter().copied().filter(|t| (start..=at).contains(t)));
    let mut set = SeriesSet::new();
    if !t.is_empty() {
        set.push(series.clone(), &SeriesBuf { v: vec![1.0; t.len()], t, ..SeriesBuf::default() });
    }
    let matchers = Vec::from_iter(series.iter().map(|(name, value)| Matcher::equal(name, value)));
    if let Some(completion) = Completion::new(silent, &matchers, (start, at), usize::MAX, &|_| true) {
        let merged = merge_series_sets(vec![(0, set), (1, completion.placeholders())]);
        set = completion.apply(merged, &MemoryCharge::default()).unwrap();
    }
    assert!(
        set.t.is_sorted_by(|a, b| a < b) && set.t.iter().all(|t| (start..=at).contains(t)),
        "{:?}",
        set.t
    );
    set.v.last().copied().filter(|value| !is_stale_nan(*value))
}

#[test]
fn a_gap_looks_like_failed_scrapes_and_a_delivered_buffer_like_no_gap() {
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let interval = [5_000, 30_000, 120_000][random.random_range(0..3)];
        let all = Vec::from_iter((random.random_range(0..interval)..NOW).step_by(interval as usize));
        let last = all[random.random_range(1..all.len() / 2)];
        let until = random.random_bool(0.7).then(|| last + random.random_range(0..1_000_000));
        let (returns, has_buffer) = (until.is_some() && random.random_bool(0.5), random.random_bool(0.3));
        let is_stored = |t: &i64| *t <= last || has_buffer || returns && Some(*t) >= until;
        let stored = Vec::from_iter(all.iter().copied().filter(is_stored));
        let (is_scraped, report) = (random.random_bool(0.7), REPORTS[random.random_range(1..REPORTS.len())]);
        let target = SilentTarget::new(labels(UP, "a"), last, interval, until).scraped(is_scraped);
        let silent = Arc::new(SilentTargets::new(vec![target]));
        for at in (all[0]..NOW).step_by(7_001) {
            // The last scrape that was due, of which the first missed one is forgiven.
            let due = *all.iter().rfind(|t| **t <= at).unwrap();
            let is_fine = is_stored(&due) || due == last + interval;
            let is_gone = until.is_some_and(|until| due >= until);
            let up = if is_fine { Some(1.0) } else { (!is_gone).then_some(0.0) };
            assert_eq!(instant(&silent, &labels(UP, "a"), &stored, at), up, "seed {seed} at {at}");
            let other = instant(&silent, &labels("requests", "a"), &stored, at);
            assert_eq!(other, is_fine.then_some(1.0), "seed {seed} at {at}");
            let reported = instant(&silent, &labels(report, "a"), &stored, at);
            assert_eq!(reported, if is_scraped { up } else { other }, "seed {seed} at {at}");
            let lingers = stored.iter().any(|t| *t <= at && at - t < LOOKBACK);
            assert_eq!(instant(&silent, &labels(UP, "b"), &stored, at), lingers.then_some(1.0));
        }
    }
}

#[test]
fn a_move_ends_only_what_the_last_scrape_had_and_the_next_one_lacks() {
    let target = SilentTarget::new(labels(UP, "a"), 30_000, 30_000, Some(30_000)).moved(true);
    let silent = Arc::new(SilentTargets::new(vec![target]));
    for (stored, value) in [(&[30_000][..], None), (&[30_000, 60_000], Some(1.0)), (&[20_000], Some(1.0))] {
        assert_eq!(instant(&silent, &labels("requests", "a"), stored, 100_000), value, "{stored:?}");
    }
}

#[test]
fn added_samples_respect_the_scope_and_the_limit() {
    let silent = Arc::new(SilentTargets::new(vec![SilentTarget::new(labels(UP, "a"), 0, 1_000, None)]));
    let completion = |is_visible| Completion::new(&silent, &[], (60_000, 120_000), 60, &|_| is_visible);
    assert!(completion(false).is_none());
    let completion = completion(true).unwrap();
    let error = completion.apply(completion.placeholders(), &MemoryCharge::default()).unwrap_err();
    assert!(error.to_string().contains("max_query_samples"), "{error}");
}

#[test]
fn cached_results_learn_of_changes_and_of_passing_time() {
    let (record, tenant) = (SilentTenants::default(), TenantId::anonymous());
    let target = |until| SilentTarget::new(labels(UP, "a"), 1_000, 10, until);
    record.replace(&tenant, vec![target(None)]);
    assert_eq!(record.changes(&tenant, 0, 5_000), [(1_000, i64::MAX), (5_000, i64::MAX)]);
    assert_eq!(record.changes(&TenantId::new("other").unwrap(), 0, 5_000), []);
    record.replace(&tenant, vec![target(Some(2_000))]);
    assert_eq!(record.changes(&tenant, record.version(), 5_000), []);
    record.replace(&tenant, Vec::new());
    assert_eq!(record.changes(&tenant, 2, 5_000), [(1_000, 2_000)]);
}
