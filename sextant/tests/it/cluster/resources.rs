//! The compatibility level in a cluster, seen by the default of `distributor.otlp_identify_resources`.

use std::fs;

use serde_json::json;

use super::Cluster;
use crate::{compatibility::command, ledger::eventually};

fn has_pod_label(cluster: &Cluster, distributor: &str, name: &str) -> bool {
    let now_s = sextant_model::clock::now_s();
    let metric =
        json!({"name": name, "gauge": {"dataPoints": [{"timeUnixNano": now_s * 1_000_000_000, "asInt": 1}]}});
    let resource = json!({"attributes": [{"key": "k8s.pod.name", "value": {"stringValue": "a"}}]});
    let body = json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [metric]}]}]});
    eventually("a point is stored", || {
        match cluster.get(distributor).post("/v1/metrics", "application/json", body.to_string().into()) {
            Ok((200, _)) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    let stored = cluster.get("querier-0").query(name, now_s)[0]["metric"].clone();
    assert_eq!(stored["__name__"], name);
    stored["k8s_pod_name"] == "a"
}

#[test]
fn only_a_cluster_that_began_empty_labels_series_by_their_resource() {
    const UNUSED: [&str; 3] = ["compactor", "distributor-1", "querier-1"];
    let mut cluster = Cluster::new(1, &["--cluster.replication=1"]);
    cluster.start_all_but(&UNUSED);
    assert!(has_pod_label(&cluster, "distributor-0", "first"));

    // A distributor that cannot see the bucket agrees.
    let elsewhere = tempfile::tempdir().unwrap();
    let bucket = std::mem::replace(
        &mut cluster.common[0],
        format!("--object-store=file://{}", elsewhere.path().display()),
    );
    cluster.start("distributor-1");
    cluster.common[0] = bucket;
    assert!(has_pod_label(&cluster, "distributor-1", "later"));
    cluster.kill("distributor-1");

    // After the loss of all disks, the bucket decides. Release 0.4.0 has left only its record there, and 0.3.0 only blocks.
    cluster.get("querier-0").flush(false);
    for lacking in 0..=2 {
        for name in ["ingester-0", "distributor-0", "querier-0"] {
            cluster.kill(name);
        }
        fs::remove_dir_all(cluster.folder.path().join("ingester-0")).unwrap();
        for object in &["compatibility", "cluster/record"][..lacking] {
            fs::remove_file(cluster.bucket().join(object)).unwrap();
        }
        cluster.start_all_but(&UNUSED);
        assert_eq!(has_pod_label(&cluster, "distributor-0", &format!("lacking_{lacking}")), lacking < 2);
    }

    for (action, is_raised) in [("raise", true), ("undo", false)] {
        command(cluster.get("querier-0"), &[&format!("--{action}")]).unwrap();
        eventually("the distributor follows", || {
            let shown = command(cluster.get("distributor-0"), &[])?;
            if shown.contains("newest") == is_raised { Ok(()) } else { Err(shown) }
        });
        assert_eq!(has_pod_label(&cluster, "distributor-0", action), is_raised);
    }
}
