//! A tenant's rate limit holds for all distributors together.

use serde_json::json;
use sextant_model::clock::now_ms;

use super::{Authority, Cluster, Role};
use crate::ledger::eventually;

#[test]
fn what_one_distributor_accepts_counts_at_the_other() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("limits.yaml");
    std::fs::write(&file, "defaults: {log_ingestion_rate: 0.001, log_ingestion_burst: 100000}").unwrap();
    let limits = format!("--limits-file={}", file.display());
    let mut cluster =
        Cluster::new(1, &["--cluster.replication=1", "--distributor.global-rate-limits", &limits]);
    // With certificates, each role reaches only its own keys.
    let authority = Authority::new(cluster.folder.path(), "ca");
    cluster.certify(&authority, "ingester-0", Role::Ingester);
    cluster.certify(&authority, "distributor-0", Role::Distributor);
    cluster.certify(&authority, "distributor-1", Role::Distributor);
    cluster.start_all_but(&["querier-0", "querier-1", "compactor"]);
    let expect = |name: &str, bytes: usize, expected: u16| {
        let values = [[format!("{}000000", now_ms()), "x".repeat(bytes)]];
        let body = json!({"streams": [{"stream": {"app": "a"}, "values": values}]}).to_string();
        eventually(&format!("{expected} from {name}"), || {
            let (status, text) =
                cluster.get(name).post("/loki/api/v1/push", "application/json", body.clone().into()).unwrap();
            (status == expected).then_some(()).ok_or(text)
        });
    };
    // Empty lines cost nothing.
    expect("distributor-0", 0, 204);
    expect("distributor-1", 0, 204);
    expect("distributor-0", 200_000, 204);
    expect("distributor-1", 1, 429);
}
