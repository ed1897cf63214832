//! Crashes, lost disks, and damaged or removed blocks.

use std::{os::unix::process::ExitStatusExt, path::Path, process::Command};

use sextant_tables::{Signal, Table};

use super::{Fixture, tables};

/// Makes a run of the crash test the process that crashes. It holds a table, a round and a directory.
const VICTIM: &str = "SEXTANT_TEST_VICTIM";
const ROUND_ROWS: u64 = 24;

/// In the order in which [`work`] reaches them.
const POINTS: [&str; 12] = [
    "flush.before_seal",
    "flush.after_seal",
    "flush.after_upload",
    "flush.after_manifest",
    "flush.after_flushed",
    "flush.after_checkpoint",
    "compact.after_merge",
    "compact.after_upload",
    "compact.after_manifest",
    "delete.after_log",
    "delete.after_manifest",
    "compact.before_delete",
];

/// Selects the first row of a round, which is flushed, and one that follows in the head.
fn doomed(fixture: &Fixture, round: u64) -> String {
    fixture.expand(&format!(r#"{{"$attributes.number"=~"{}|{}"}}"#, round * ROUND_ROWS, 10_000 + round))
}

async fn work(table: Table, round: u64, folder: &Path) {
    let fixture = Fixture::open(folder, table).await;
    fixture.write(round * ROUND_ROWS..(round + 1) * ROUND_ROWS).await;
    fixture.compact().await;
    fixture.write([10_000 + round]).await;
    fixture.delete(&doomed(&fixture, round)).await;
    fixture.remove_replaced_blocks().await;
}

async fn crash_at_each_point(table: Table) {
    let (folder, mut expected) = (tempfile::tempdir().unwrap(), Vec::new());
    for (round, point) in (0..).zip(POINTS) {
        let output = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "tables::faults::a_crash_at_any_fault_point_loses_and_doubles_nothing",
                "--nocapture",
            ])
            .env(VICTIM, format!("{} {round} {}", table.name(), folder.path().display()))
            .env("SEXTANT_FAULT", format!("{point}=abort"))
            .current_dir(folder.path())
            .output()
            .unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.signal().is_some() && log.contains(point), "{table:?}, {point}: {log}");

        let fixture = Fixture::open(folder.path(), table).await;
        let has_deleted = point.contains("delete");
        expected.extend(round * ROUND_ROWS + u64::from(has_deleted)..(round + 1) * ROUND_ROWS);
        if point == "delete.after_log" {
            fixture.delete(&doomed(&fixture, round)).await;
        }
        fixture.expect(point, expected.clone()).await;
        fixture.flush().await;
        // A merge would hide rows that were flushed twice.
        if !has_deleted {
            assert_eq!(fixture.block_rows().await, expected.len() as u64, "{table:?}, {point}");
        }
        if point == POINTS[POINTS.len() - 1] {
            fixture.compact().await;
            fixture.remove_replaced_blocks().await;
            fixture.expect("at the end", expected.clone()).await;
        }
        fixture.close().await;
    }
}

/// The binary does not know the test's table, so the test runs itself as the process that crashes.
#[tokio::test(flavor = "multi_thread")]
async fn a_crash_at_any_fault_point_loses_and_doubles_nothing() {
    let tables = tables();
    if let Ok(victim) = std::env::var(VICTIM) {
        let parts: Vec<_> = victim.splitn(3, ' ').collect();
        work(Table::named(parts[0]).unwrap(), parts[1].parse().unwrap(), Path::new(parts[2])).await;
        panic!("the fault point was not reached");
    }
    for table in tables {
        crash_at_each_point(table).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_disk_continues_after_the_flushed_rows() {
    for table in tables() {
        let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let fixture = Fixture::open(old.path(), table).await;
        for first in (0..120).step_by(20) {
            fixture.write(first..first + 20).await;
            fixture.flush().await;
        }
        fixture.delete(&fixture.expand(r#"{"$attributes.group.name"="g3"}"#)).await;
        std::fs::rename(fixture.close().await.join("objects"), new.path().join("objects")).unwrap();

        let fixture = Fixture::open(new.path(), table).await;
        fixture.write(120..160).await;
        let expected = || (0..160).filter(|n| n % 10 != 3 || *n >= 120);
        fixture.expect("head", expected()).await;
        fixture.flush().await;
        fixture.expect("flushed", expected()).await;
        fixture.compact().await;
        fixture.expect("merged", expected()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_or_missing_block_is_an_error_that_names_it() {
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        fixture.write(0..8000).await;
        fixture.flush().await;
        let file = fixture.files().remove(0);
        let id = file.parent().unwrap().file_name().unwrap().to_str().unwrap();
        let whole = std::fs::read(&file).unwrap();
        let flipped = |at: usize| {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            Some(bytes)
        };
        for damaged in
            [flipped(100), flipped(whole.len() - 20), Some(whole[..whole.len() / 2].to_vec()), None]
        {
            match damaged {
                Some(bytes) => std::fs::write(&file, bytes).unwrap(),
                None => std::fs::remove_file(&file).unwrap(),
            }
            let answer =
                fixture.ask(&fixture.querier_of(fixture.cold_source()), "SELECT * FROM $table").await;
            let error = answer.map(|rows| rows.len()).unwrap_err();
            assert!(error.contains(id), "{error}");
            let error = fixture.stack.compactor.compact(&fixture.tenant).await.unwrap_err();
            assert!(error.to_string().contains(id), "{error}");
        }
        std::fs::write(&file, &whole).unwrap();
        assert_eq!(fixture.sql("SELECT count(DISTINCT $time) FROM $table").await, ["8000"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_begins_again_when_the_compactor_has_removed_its_blocks() {
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        fixture.write(0..100).await;
        fixture.flush().await;
        fixture.write(100..120).await;
        fixture.flush().await;
        let source = fixture.cold_source();
        let querier = fixture.querier_of(source.clone());
        let outdated = source.manifests.of(Signal::Table(table)).load(&fixture.tenant).await.unwrap();
        fixture.compact().await;
        fixture.remove_replaced_blocks().await;
        assert!(outdated.blocks.len() > 1 && fixture.files().len() == 1, "{table:?}");
        fixture.expect_from(&querier, "outdated manifest", "true", 0..120).await;
    }
}
