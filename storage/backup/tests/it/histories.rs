//! Backups that race with a compactor and each other, and are killed, against the states that the source went through.

use std::{
    cell::RefCell,
    time::{Duration, SystemTime},
};

use futures::future::join_all;
use sextant_backup::{Progress, RestoreOptions, back_up, restore, verify};
use sextant_model::clock::now_ms;
use sextant_storage::{BlockPin, LOGS, ManifestOptions, Manifests, StoreOptions, open_store};
use sextant_testkit::{Mutator, cases};
use tokio::time::{sleep, timeout};

use crate::bucket::{Bucket, assert_fails, keeping, quiet, tenant};

const FIRST_ROWS: u32 = 20;

/// Flushes, merges and expires, and replaces a versioned object. `states` gets the rows after each step.
async fn churn(source: &Bucket, seed: u64, knows_pins: bool, states: &RefCell<Vec<Vec<u32>>>) {
    let mut random = Mutator::new(seed, &[]);
    for row in FIRST_ROWS..=u32::MAX {
        let blocks = source.blocks().await;
        let inputs = &blocks[..random.below(3).min(blocks.len())];
        let mut rows = source.rows_of(inputs).await;
        let expired = rows.pop_if(|_| random.below(3) == 0);
        rows.push(row);
        let mut state = states.borrow().last().unwrap().clone();
        state.retain(|row| Some(*row) != expired);
        state.push(row);
        source.replace(inputs, &rows).await;
        states.borrow_mut().push(state);
        source.put(&format!("alerting/a/{row:020}"), "rules").await;
        source.remove(&format!("alerting/a/{:020}", row - 1)).await;
        source.put("retention/a", (row % 2).to_string()).await;
        if !knows_pins {
            source.remove("backup/pins").await;
        }
        source.clean(now_ms()).await;
        sleep(Duration::from_millis(random.below(200) as u64)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn every_backup_restores_a_state_from_its_own_time() {
    for seed in 0..cases(12, 200) {
        println!("seed {seed}");
        let (source, backups) = (&Bucket::with_rows(FIRST_ROWS).await, &Bucket::new());
        let states = &RefCell::new(vec![Vec::from_iter(0..FIRST_ROWS)]);
        let operator = |name: u64| async move {
            let mut random = Mutator::new(seed * 3 + name, &[]);
            for round in (0..4).rev() {
                sleep(Duration::from_millis(random.below(500) as u64)).await;
                let began = states.borrow().len() - 1;
                let (from, to) = (source.slow(random.below(30)), backups.slow(random.below(40)));
                let life =
                    Duration::from_millis(if round == 0 { 3_600_000 } else { random.below(1500) as u64 });
                match timeout(life, back_up(&from, &to, &keeping(1 + random.below(2)), &quiet())).await {
                    Ok(done) => {
                        done.unwrap();
                        let restored = backups.restored(None).await.unwrap();
                        let rows = restored.rows().await;
                        assert!(states.borrow()[began..].contains(&rows));
                        assert!(!restored.paths("alerting/a").await.is_empty());
                    }
                    Err(_) => assert_ne!(round, 0),
                }
                if !backups.paths("index/").await.is_empty() {
                    verify(&backups.location(), &quiet()).await.unwrap();
                }
            }
        };
        // Without forced yields, a step that does not sleep is atomic.
        tokio::task::unconstrained(async {
            tokio::select! {
                biased;
                () = churn(source, seed, seed % 2 == 0, states) => {}
                _ = join_all((0..=seed % 3).map(operator)) => {}
            }
        })
        .await;
        back_up(&source.location(), &backups.location(), &keeping(1), &quiet()).await.unwrap();
        let restored = backups.restored(None).await.unwrap();
        assert_eq!(
            backups.paths("data/").await.len(),
            restored.paths("").await.len(),
            "nothing unused remains"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_is_slower_than_merges_needs_its_pin_or_fails_clearly() {
    for knows_pins in [true, false] {
        let (source, backups) = (Bucket::with_rows(3).await, Bucket::new());
        let merge = async {
            loop {
                source.replace(&source.blocks().await, &[0, 1, 2]).await;
                if !knows_pins {
                    source.remove("backup/pins").await;
                }
                source.clean(now_ms()).await;
                sleep(Duration::from_secs(100)).await;
            }
        };
        let (from, to, options) = (source.location(), backups.slow(60_000), keeping(1));
        let progress =
            Progress::new(Box::new(move |line| assert!(!knows_pins || !line.contains("starting over"))));
        let done = tokio::select! {
            () = merge => unreachable!(),
            done = back_up(&from, &to, &options, &progress) => done,
        };
        if knows_pins {
            done.unwrap();
            assert_eq!(backups.restored(None).await.unwrap().rows().await, [0, 1, 2]);
        } else {
            assert_fails(done, "raise compactor.delete_delay");
            assert_fails(backups.restored(None).await, "no complete backup");
        }
        source.clean(now_ms()).await;
        assert_eq!(source.paths("/blocks/").await.len(), 1);
    }
}

#[tokio::test]
async fn a_pin_holds_its_own_blocks_until_the_stores_clock_ends_it() {
    let directory = tempfile::tempdir().unwrap();
    let source = Bucket::of(
        open_store(&format!("file://{}", directory.path().display()), &StoreOptions::default()).unwrap(),
    );
    source.replace(&[], &[0]).await;
    source.replace(&[], &[1]).await;
    let blocks = source.blocks().await;
    BlockPin::new(source.store.clone()).hold_only(&blocks[..1]).await.unwrap();
    source.replace(&blocks, &[0, 1]).await;
    assert_eq!(source.clean(now_ms() + 3_600_000).await, 1, "under a clock that is an hour ahead");

    let file = std::fs::File::open(directory.path().join(source.paths("pins").await[0].as_ref())).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(360)).unwrap();
    assert_eq!(source.clean(now_ms()).await, 1);
    assert_eq!(source.paths("pins").await, []);

    BlockPin::new(source.store.clone()).hold_all().await.unwrap();
    source.manifests.commit(&tenant(), |manifest| Ok(manifest.without_blocks())).await.unwrap();
    assert_eq!(source.clean(now_ms()).await, 1, "a tenant's deletion does not wait");
}

#[tokio::test(start_paused = true)]
async fn a_command_that_is_killed_after_any_request_continues_without_copying_again() {
    const BLOCK_BYTES: usize = 10_000;
    const BLOCKS: usize = 20;
    let source = Bucket::new();
    for row in 0..BLOCKS as u32 {
        source.replace_padded(&[], &[row], BLOCK_BYTES).await;
    }
    let copied = |bucket: &Bucket| bucket.metrics.snapshot().bytes_written as usize / BLOCK_BYTES;
    for life in (5..).step_by(10).map(Duration::from_millis) {
        let (backups, target) = (Bucket::new(), Bucket::new());
        let first =
            timeout(life, back_up(&source.location(), &backups.slow(10), &keeping(1), &quiet())).await;
        let before = backups.paths("/blocks/").await.len();
        source.back_up_to(&backups).await.unwrap();
        assert_eq!(copied(&backups), BLOCKS - before);

        let options = RestoreOptions::default();
        if timeout(life, restore(&backups.location(), &target.slow(10), &options, &quiet())).await.is_err() {
            let before = target.paths("/blocks/").await.len();
            if before > 0 && !target.paths("restoring").await.is_empty() {
                let server = Manifests::with_probe(target.store.clone(), LOGS, ManifestOptions::default());
                assert_fails(server.verify_store().await.map_err(Into::into), "repeat `sextant restore`");
                assert_fails(target.back_up_to(&backups).await, "incomplete restore");
            }
            if before == 0 || !target.paths("restoring").await.is_empty() {
                backups.restore_to(&target, None).await.unwrap();
                assert_eq!(copied(&target), BLOCKS - before);
            }
        }
        assert_eq!(target.rows().await, source.rows().await);
        if first.is_ok() {
            break;
        }
    }
}
