//! Failing writes, failing syncs, full disks, relaxed syncs.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::{CommittedLeaderId, Entry, EntryPayload, LogId, Vote};
use sextant_replication::{
    AppendReply, AppendRequest, Batch, Bootstrap, CheckpointError, ClusterId, Group, GroupId, GroupOptions,
    Handler as _, NodeId, OpenError, ProposeError, Reply, Request, StoreError, StoreOptions, SyncMode, Wal,
    metadata::{Command, MetadataGroup, MetadataOptions},
};

use crate::support::*;

fn failing(at: &'static str, armed: &Arc<AtomicBool>) -> sextant_replication::FaultHook {
    let armed = Arc::clone(armed);
    hook(move |point| match point == at && armed.load(Ordering::SeqCst) {
        true => Err(io::Error::other("injected")),
        false => Ok(()),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_failed_write_or_sync_nothing_is_taken_until_reopened() {
    for point in ["log.write", "log.sync", "log.after_sync"] {
        let dir = tempfile::tempdir().unwrap();
        let armed = Arc::new(AtomicBool::new(false));
        let with_fault = StoreOptions { fault_hook: failing(point, &armed), ..options(dir.path()) };
        let store = Wal::open(with_fault).unwrap();
        let group = open_group(&store, GROUP).await;
        for n in 0..5 {
            group.propose(numbered(n, 100)).await.unwrap();
        }
        armed.store(true, Ordering::SeqCst);
        let failed = group.propose(numbered(5, 100)).await;
        assert!(matches!(&failed, Err(ProposeError::Unknown(why)) if why.contains("injected")), "{failed:?}");
        armed.store(false, Ordering::SeqCst);
        // The fault is over, but the kernel may have dropped the pages, so writes stay disabled.
        let later = group.propose(numbered(6, 100)).await;
        assert!(matches!(later, Err(ProposeError::Stopped(_))), "{later:?}");
        assert!(store.stats().poisoned.is_some_and(|why| why.contains("injected")));
        assert!(matches!(store.sync().await, Err(StoreError::Poisoned(_))));
        group.shutdown().await;
        let refused =
            Group::<Recorder>::open(&store, GROUP, NODE, Arc::default(), GroupOptions::default()).await;
        assert!(matches!(refused.err(), None | Some(OpenError::Raft { .. } | OpenError::Store(_))));
        assert!(store.close().is_err());

        let (store, group) = open(dir.path()).await;
        let numbers = group.state_machine().numbers();
        // The sixth was never acknowledged and may be missing. The first five must be present.
        assert!(
            numbers == (0..5).collect::<Vec<_>>() || numbers == (0..6).collect::<Vec<_>>(),
            "{numbers:?}"
        );
        group.propose(numbered(6, 100)).await.unwrap();
        close(store, group).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_between_two_segments_is_recovered_from() {
    let dir = tempfile::tempdir().unwrap();
    let armed = Arc::new(AtomicBool::new(true));
    let with_fault = StoreOptions { fault_hook: failing("log.recycle", &armed), ..options(dir.path()) };
    let store = Wal::open(with_fault).unwrap();
    let group = open_group(&store, GROUP).await;
    let mut n = 0;
    while group.propose(numbered(n, 1000)).await.is_ok() {
        n += 1;
    }
    assert!(n > 10 && store.stats().poisoned.is_some());
    group.shutdown().await;
    assert!(store.close().is_err());
    // The segment has its end record, its successor does not exist.
    let (store, group) = open(dir.path()).await;
    assert_eq!(group.state_machine().numbers(), (0..n).collect::<Vec<_>>());
    for more in n..2 * n {
        group.propose(numbered(more, 1000)).await.unwrap();
    }
    close(store, group).await;
    let (store, group) = open(dir.path()).await;
    assert_eq!(group.state_machine().numbers(), (0..2 * n).collect::<Vec<_>>());
    close(store, group).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_refuses_proposals_and_leaves_the_group_alive() {
    let dir = tempfile::tempdir().unwrap();
    let full = Arc::new(AtomicBool::new(false));
    let with_fault = StoreOptions { fault_hook: failing("log.allocate", &full), ..options(dir.path()) };
    let store = Wal::open(with_fault).unwrap();
    let group = open_group(&store, GROUP).await;
    fill_up(&store, &group, &full).await;
    store.close().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_has_room_for_the_essential_group_and_then_for_a_seal() {
    let (dir, full) = (tempfile::tempdir().unwrap(), Arc::new(AtomicBool::new(false)));
    let with_fault = StoreOptions { fault_hook: failing("log.allocate", &full), ..options(dir.path()) };
    let (store, essential) = (Wal::open(with_fault).unwrap(), GroupId(99));
    store.keep_room_for(essential);
    let groups = [open_group(&store, GROUP).await, open_group(&store, essential).await];
    full.store(true, Ordering::SeqCst);
    for group in &groups {
        let mut count = 0;
        while group.propose(numbered(count, 1000)).await.is_ok() {
            count += 1;
        }
        assert!(count * 1000 > u64::from(options(dir.path()).segment_bytes / 8), "{count}");
    }
    groups[0].propose_alone(numbered(0, 10)).await.unwrap();
    for group in groups {
        group.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_entries_and_elections_on_a_full_disk_leave_a_follower_alive() {
    for count in [1, 7, 60] {
        let (dir, full) = (tempfile::tempdir().unwrap(), Arc::new(AtomicBool::new(false)));
        let with_fault = StoreOptions { fault_hook: failing("log.allocate", &full), ..options(dir.path()) };
        let store = Wal::open(with_fault).unwrap();
        let joining = GroupOptions { bootstrap: Bootstrap::Join, ..GroupOptions::default() };
        let follower = Group::<Recorder>::open(&store, GROUP, NODE, Arc::default(), joining).await.unwrap();
        let id = |index| LogId::new(CommittedLeaderId::new(1, NodeId(2)), index);
        let entry =
            |n| Entry { log_id: id(n), payload: EntryPayload::Normal(Batch(vec![numbered(n, 40)].into())) };
        let append = |term, first: u64, count| {
            follower.handle(Request::Append(AppendRequest {
                vote: Vote::new_committed(term, NodeId(2)),
                prev_log_id: first.checked_sub(1).map(id),
                entries: (first..first + count).map(entry).collect(),
                leader_commit: first.checked_sub(1).map(id),
            }))
        };
        let (accepted, mut next) = (Ok(Reply::Append(AppendReply::Success)), 0);
        full.store(true, Ordering::SeqCst);
        while append(1, next, count).await == accepted {
            next += count;
        }
        assert!(store.refuses().is_some(), "{count}: {:?}", follower.metrics().stopped);
        for term in 2..6 {
            assert_eq!(append(term, next, 0).await, accepted, "{count}");
        }
        full.store(false, Ordering::SeqCst);
        sextant_testkit::until_async("disk space", || store.refuses().is_none()).await;
        assert_eq!(append(6, next, count).await, accepted, "{count}");
        close(store, follower).await;
    }
}

/// The WAL has a spare segment, so it has not yet noticed that the disk is full.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_that_exceeds_the_spare_segment_leaves_a_follower_alive() {
    // With 2/5 of a segment each, five entries need three segments.
    for (count, fifths) in [(5, 2), (11, 1), (40, 2)] {
        let (dir, full) = (tempfile::tempdir().unwrap(), Arc::new(AtomicBool::new(false)));
        let with_fault = StoreOptions { fault_hook: failing("log.allocate", &full), ..options(dir.path()) };
        let bytes = with_fault.segment_bytes as usize / 5 * fifths;
        let store = Wal::open(with_fault).unwrap();
        let joining = GroupOptions { bootstrap: Bootstrap::Join, ..GroupOptions::default() };
        let follower = Group::<Recorder>::open(&store, GROUP, NODE, Arc::default(), joining).await.unwrap();
        let entry = |n| Entry {
            log_id: LogId::new(CommittedLeaderId::new(1, NodeId(2)), n),
            payload: EntryPayload::Normal(Batch(vec![numbered(n, bytes)].into())),
        };
        let append = || {
            follower.handle(Request::Append(AppendRequest {
                vote: Vote::new_committed(1, NodeId(2)),
                prev_log_id: None,
                entries: (0..count).map(entry).collect(),
                leader_commit: None,
            }))
        };
        sextant_testkit::until_async("a spare segment", || store.stats().spare_segments > 0).await;
        full.store(true, Ordering::SeqCst);
        let refusal = append().await.unwrap_err();
        full.store(false, Ordering::SeqCst);
        assert!(refusal.to_string().contains("no disk space: "), "{count}: {refusal}");
        assert_eq!(append().await, Ok(Reply::Append(AppendReply::Success)), "{count}");
        close(store, follower).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_that_exceeds_the_spare_segment_leaves_the_leaders_alive() {
    let (dir, full) = (tempfile::tempdir().unwrap(), Arc::new(AtomicBool::new(false)));
    let with_fault = StoreOptions { fault_hook: failing("log.allocate", &full), ..options(dir.path()) };
    let bytes = with_fault.segment_bytes as usize / 5 * 2;
    let store = Wal::open(with_fault).unwrap();
    let groups = futures::future::join_all((1..=16).map(|id| open_group(&store, GroupId(id)))).await;
    let burst =
        |n| futures::future::join_all(groups.iter().map(move |group| group.propose(numbered(n, bytes))));
    full.store(true, Ordering::SeqCst);
    let refusals = Vec::from_iter(burst(0).await.into_iter().filter_map(Result::err));
    assert!(!refusals.is_empty());
    assert!(refusals.iter().all(|error| matches!(error, ProposeError::DiskFull(_))), "{refusals:?}");
    full.store(false, Ordering::SeqCst);
    // The WAL looks for space after a write.
    for attempt in 1.. {
        let Some(error) = burst(attempt).await.into_iter().find_map(Result::err) else { break };
        assert!(matches!(error, ProposeError::DiskFull(_)) && attempt < 99, "{error}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for group in groups {
        group.shutdown().await;
    }
}

/// Fills the disk, checks that the WAL is readable and the group alive, then frees space and continues.
async fn fill_up(store: &Wal, group: &Group<Recorder>, full: &Arc<AtomicBool>) {
    group.propose(numbered(0, 1000)).await.unwrap();
    full.store(true, Ordering::SeqCst);
    let mut n = 1;
    let refused = loop {
        match group.propose(numbered(n, 1000)).await {
            Ok(_) => n += 1,
            Err(e) => break e,
        }
        assert!(n < 10_000, "the disk is not full: {:?}", store.stats());
    };
    assert!(matches!(refused, ProposeError::DiskFull(_)), "{refused}");
    assert!(group.is_running() && store.stats().poisoned.is_none());
    assert_eq!(group.state_machine().numbers(), (0..n).collect::<Vec<_>>());
    // A small seal still fits, and the checkpoint after it frees a segment, so no other space is needed.
    let (index, _) = group.propose_alone(numbered(n, 10)).await.unwrap();
    group.checkpoint(index, "sealed".into()).await.unwrap();
    for attempt in 0..100 {
        match group.propose(numbered(n + 1, 1000)).await {
            Ok(_) => break,
            Err(e) => assert!(matches!(e, ProposeError::DiskFull(_)) && attempt < 99, "{e}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    full.store(false, Ordering::SeqCst);
    for extra in 2..100 {
        group.propose(numbered(n + extra, 1000)).await.unwrap();
    }
    group.shutdown().await;
}

#[sextant_testkit::needs(privilege = "mount")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_is_really_full() {
    let mount = tempfile::tempdir().unwrap();
    let mounted = std::process::Command::new("mount")
        .args(["-t", "tmpfs", "-o", "size=256k", "tmpfs"])
        .arg(mount.path())
        .output();
    assert!(mounted.as_ref().is_ok_and(|o| o.status.success()), "cannot mount a tmpfs: {mounted:?}");
    let trial = async {
        let dir = mount.path().join("log");
        let store = Wal::open(options(&dir)).unwrap();
        let group = open_group(&store, GROUP).await;
        let mut n = 0;
        let refused = loop {
            match group.propose(numbered(n, 1000)).await {
                Ok(_) => n += 1,
                Err(e) => break e,
            }
            assert!(n < 10_000, "the disk is not full");
        };
        assert!(matches!(refused, ProposeError::DiskFull(_)), "{refused}");
        let (index, _) = group.propose_alone(numbered(n, 10)).await.unwrap();
        // The last page may be used up too, in which case the WAL is unchanged.
        match group.checkpoint(index, "sealed".into()).await {
            Ok(()) => {
                let propose = async || group.propose(numbered(n + 1, 1000)).await.map_err(|e| e.to_string());
                sextant_testkit::eventually_async(propose).await;
            }
            Err(e) => assert!(matches!(e, CheckpointError::Io { .. }), "{e}"),
        }
        let applied = group.state_machine().numbers();
        close(store, group).await;
        let (store, group) = open(&dir).await;
        assert!(applied.ends_with(&group.state_machine().numbers()));
        close(store, group).await;
    };
    let result = futures::FutureExt::catch_unwind(std::panic::AssertUnwindSafe(trial)).await;
    let unmounted = std::process::Command::new("umount").arg(mount.path()).status();
    result.unwrap();
    assert!(unmounted.unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_space_at_the_start_is_an_error_of_opening() {
    let dir = tempfile::tempdir().unwrap();
    let full = Arc::new(AtomicBool::new(true));
    let with_fault = StoreOptions { fault_hook: failing("log.allocate", &full), ..options(dir.path()) };
    let error = Wal::open(with_fault.clone()).err().unwrap();
    assert!(matches!(error, StoreError::DiskFull { .. }), "{error}");
    full.store(false, Ordering::SeqCst);
    let store = Wal::open(with_fault).unwrap();
    let group = open_group(&store, GROUP).await;
    close(store, group).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_checkpoint_of_the_metadata_stays_due() {
    let (dir, armed) = (tempfile::tempdir().unwrap(), Arc::new(AtomicBool::new(true)));
    let fault_hook = failing("checkpoint.before_rename", &armed);
    let store =
        Wal::open(StoreOptions { fault_hook, segment_bytes: 8 << 20, ..options(dir.path()) }).unwrap();
    let metadata = MetadataGroup::open(&store, NODE, MetadataOptions::default()).await.unwrap();
    metadata.propose(&Command::Init { cluster: ClusterId(9), shards: 1, replication: 1 }).await.unwrap();
    assert!(matches!(metadata.checkpoint().await, Err(CheckpointError::Io { .. })));
    armed.store(false, Ordering::SeqCst);
    metadata.checkpoint().await.unwrap();
    assert_eq!(metadata.group().metrics().checkpoint, Some(metadata.group().last_applied()));
    assert_eq!(metadata.group().state_machine().since_checkpoint(), (0, 0));
    metadata.group().shutdown().await;
    store.close().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_checkpoint_leaves_the_previous_one() {
    for (point, survives) in [("checkpoint.before_rename", "first"), ("checkpoint.after_rename", "second")] {
        let dir = tempfile::tempdir().unwrap();
        let armed = Arc::new(AtomicBool::new(false));
        let store = Wal::open(StoreOptions { fault_hook: failing(point, &armed), ..options(dir.path()) });
        let store = store.unwrap();
        let group = open_group(&store, GROUP).await;
        let (first, _) = group.propose(numbered(0, 100)).await.unwrap();
        group.checkpoint(first, "first".into()).await.unwrap();
        let (second, _) = group.propose(numbered(1, 100)).await.unwrap();
        armed.store(true, Ordering::SeqCst);
        let failed = group.checkpoint(second, "second".into()).await;
        assert!(matches!(failed, Err(CheckpointError::Io { .. })), "{failed:?}");
        close(store, group).await;
        let (store, group) = open(dir.path()).await;
        let restored = group.state_machine().restored.lock().clone().unwrap();
        assert_eq!(restored.1, survives.as_bytes());
        let rest: &[u64] = if survives == "first" { &[1] } else { &[] };
        assert_eq!(group.state_machine().numbers(), rest);
        close(store, group).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relaxed_mode_acknowledges_before_the_sync_and_syncs_in_time() {
    let dir = tempfile::tempdir().unwrap();
    let sync = SyncMode::Relaxed { interval_ms: 200 };
    let relaxed = StoreOptions { sync, segment_bytes: 8 << 20, ..options(dir.path()) };
    let store = Wal::open(relaxed.clone()).unwrap();
    let group = open_group(&store, GROUP).await;
    let before = store.stats();
    for n in 0..200 {
        group.propose(numbered(n, 100)).await.unwrap();
    }
    let after = store.stats();
    assert!(after.writes - before.writes >= 100);
    assert!(after.syncs - before.syncs < 40, "{} syncs", after.syncs - before.syncs);
    let image = tempfile::tempdir().unwrap();
    copy_dir(dir.path(), image.path());
    tokio::time::sleep(Duration::from_millis(400)).await;
    assert!(store.stats().syncs > before.syncs, "no sync by the interval");
    close(store, group).await;

    // A crash of the process loses nothing, since the page cache has it all; the term is a new one.
    let store = Wal::open(StoreOptions { dir: image.path().to_owned(), ..relaxed }).unwrap();
    let group = open_group(&store, GROUP).await;
    assert_eq!(group.state_machine().numbers(), (0..200).collect::<Vec<_>>());
    assert_eq!(group.metrics().term, 2);
    close(store, group).await;
}
