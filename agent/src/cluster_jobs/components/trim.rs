//! The series that `agent.scrape.trim` drops from components. Neither the built-in rules nor kube-prometheus read them.

use serde_json::Value;

use crate::cluster_jobs::rules::{discard, replace, set};

const NAME: &[&str] = &["__name__"];

const UNUSED_OF_CONTAINERS: &str = "container_(blkio_.+|cpu_(load_.+|(system|user)_seconds_total)|file_descriptors|sockets|\
    fs_(inodes_.+|io_.+|sector_.+|(read|write)_seconds_total|(reads|writes)_merged_total)|\
    memory_(failures_total|kernel_usage|mapped_file|total_(in)?active_file_bytes)|\
    spec_memory_(reservation|swap)_limit_bytes|threads_max|ulimits_soft)";
const USED_BUCKETS: &str = "apiserver_(request_sli_duration|client_certificate_expiration)_seconds_bucket";
/// It has a histogram for each kind and verb. Watches are not read, and the remaining bounds include those of the objectives.
const UNUSED_LATENCIES: &str = r"apiserver_request_sli_duration_seconds_bucket;(WATCH;.*|.*;(0\.[68]|1\.25|1\.5|(3|4|6|8|15|20|45)(\.0)?))";
/// k3s runs all components in one process, so each endpoint has the metrics of all.
const OF_API_SERVER: &str = "(aggregator|apiextensions|apiserver|etcd|watch_cache)_.+";

/// The `metric_relabel_configs` for a path of a component.
pub(super) fn rules(job: &str, path: &str) -> Vec<Value> {
    match (job, path) {
        ("apiserver", _) => vec![
            discard(NAME, "(kubelet|kubeproxy)_.+"),
            discard(&["__name__", "verb", "le"], UNUSED_LATENCIES),
            // The sums and counts of the other histograms stay.
            replace(NAME, USED_BUCKETS, "__tmp_used", "true"),
            discard(
                &["__name__", "__tmp_used"],
                "(apiextensions|apiserver|etcd|field_validation)_.+_bucket;",
            ),
            set("__tmp_used", ""),
        ],
        ("kubelet", "/metrics/cadvisor") => vec![discard(NAME, UNUSED_OF_CONTAINERS)],
        ("kubelet", "/metrics/probes") => vec![discard(NAME, "prober_probe_duration_seconds_bucket")],
        ("kubelet" | "kube-proxy", _) => vec![discard(NAME, &format!("{OF_API_SERVER}|scheduler_.+"))],
        ("kube-scheduler" | "kube-controller-manager", _) => {
            vec![discard(NAME, &format!("{OF_API_SERVER}|(kubelet|kubeproxy)_.+"))]
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use sextant_model::LabelsBuilder;
    use sextant_testkit::{files, needs, repository, suite};

    use crate::scrape::generated;
    use sextant_relabel::relabel;

    #[needs(suite = "kube-prometheus")]
    #[test]
    fn what_rules_and_dashboards_read_stays() {
        let readers = [
            files(&repository().join("ruler/pack/rules"), "yaml"),
            files(&repository().join("ruler/pack/templates"), "yaml"),
            files(&suite("kube-prometheus/rules"), "yaml"),
            files(&suite("kube-prometheus/dashboards"), "json"),
        ];
        let text: String =
            readers.iter().flatten().map(|file| std::fs::read_to_string(file).unwrap()).collect();
        for (job, path, prefixes) in [
            ("apiserver", "/metrics", "apiserver|aggregator|workqueue"),
            ("kubelet", "/metrics", "kubelet|storage|rest_client"),
            ("kubelet", "/metrics/cadvisor", "container"),
            ("kube-scheduler", "/metrics", "scheduler"),
            ("kube-proxy", "/metrics", "kubeproxy"),
        ] {
            let spec = generated(json!({"job_name": job, "metric_relabel_configs": super::rules(job, path)}))
                .unwrap();
            let names = regex::Regex::new(&format!(r"(?-u)\b({prefixes})_\w+")).unwrap();
            assert!(names.is_match(&text), "{prefixes}");
            for name in names.find_iter(&text).map(|name| name.as_str()) {
                for bound in ["1.0", "5.0", "30.0", "+Inf"] {
                    let mut labels = LabelsBuilder::default();
                    let before = labels.set("__name__", name).set("le", bound).build();
                    assert!(relabel(&spec.config.metric_relabel_configs, &mut labels), "{before}");
                    assert_eq!(labels.build(), before);
                }
            }
        }
    }
}
