//! Runs a minimal cluster benchmark to check that everything it reads from a cluster is available.

use std::process::Command;

use crate::beside;

#[sextant_testkit::needs(program = "setpriv", program = "python3", program = "ss")]
#[test]
fn a_cluster_answers_as_one_process_does_and_everything_is_counted() {
    beside("xtask");
    let tools = beside("sextant").with_file_name("");
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new(sextant_testkit::repository().join("load-tests/bench"))
        .args(["servers", "cluster", "--tools"])
        .arg(tools)
        .args(["--series=1000", "--scrapes=20", "--repeat=1", "--replication=1", "--queriers=2"])
        .args(["--rounds=1", "--dir"])
        .arg(dir.path().join("data"))
        .output()
        .unwrap();
    let (out, error) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{}\n{out}\n{error}", output.status);
    // A differing result fails the command. Each row has both setups and their ratio.
    for row in ["| CPU s, with flush and merge |", "| MB stored |", "| p99 latency by job, native |"] {
        let line = out.lines().find(|line| line.starts_with(row)).unwrap_or_default();
        let figures = line.split('|').filter(|cell| cell.trim().replace(',', "").parse::<f64>().is_ok());
        assert_eq!(figures.count(), 3, "{row:?} in\n{out}\n{error}");
    }
    assert!(out.contains("| CPU s, compactors |") && out.contains("from the head"), "{out}");
}
