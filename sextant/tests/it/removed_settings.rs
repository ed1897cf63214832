//! A removed setting stops the start and names its replacement, wherever it is given.

use std::{fs, process::Command};

use serde_json::json;
use sextant_testkit::Process;

use crate::binary::binary;

/// Each has a key, a value that release 0.5.0 accepted, and a part of the advice.
const REMOVED: [(&str, &str, &str); 12] = [
    ("upgraded_limits_file", "limits.yaml", "make it limits_file"),
    ("agent.host_pod_by_level", "shop/agent", "use agent.host_pod"),
    ("agent.scrape.origin_by_level", "false", "delete it"),
    ("agent.scrape.trim_by_level", "true", "use agent.scrape.trim"),
    ("distributor.place_labels", "false", "delete it"),
    ("generator.workload_labels", "false", "delete it"),
    ("ingester.log_segment_size", "1MiB", "use ingester.wal_segment_size"),
    ("ingester.log_sync", "always", "use ingester.wal_sync"),
    ("ingester.log_sync_interval", "1s", "use ingester.wal_sync_interval"),
    ("querier.sql_dialect", "datafusion", "delete it"),
    ("ruler.request_alerts", "false", "ruler.disabled_rules"),
    ("ruler.silent_agents", "false", "ruler.cluster_stale_after"),
];

#[test]
fn a_removed_setting_stops_the_start_as_a_key_a_flag_and_a_variable() {
    for (key, value, advice) in REMOVED {
        let flag = format!("--{}", key.replace('_', "-"));
        let variable = format!("SEXTANT_{}", key.replace('.', "_").to_uppercase());
        let file = key.rsplit('.').fold(json!(value), |inner, name| json!({name: inner}));
        let roles: &[&str] = if key.starts_with("agent.") { &["all", "agent"] } else { &["all"] };
        for role in roles {
            for place in ["settings.yaml", &flag, &variable] {
                let dir = tempfile::tempdir().unwrap();
                let mut command = Command::new(binary());
                command.current_dir(&dir).args([role, "--data-dir=data", "--http.listen=127.0.0.1:0"]);
                if place == flag {
                    command.arg(format!("{flag}={value}"));
                } else if place == variable {
                    command.env(&variable, value);
                } else {
                    fs::write(dir.path().join(place), file.to_string()).unwrap();
                    command.args(["--config", place]);
                }
                let log = dir.path().join("log.txt");
                let status = Process::logged(&mut command, &log).unwrap().exited();
                let error = fs::read_to_string(log).unwrap();
                let is_explained =
                    [&format!("{key} was removed: "), advice, place].iter().all(|part| error.contains(part));
                assert!(!status.success() && is_explained, "{role} with {key} in {place}: {error}");
                assert!(!dir.path().join("data").exists(), "{role} with {key} in {place}");
            }
        }
    }
}
