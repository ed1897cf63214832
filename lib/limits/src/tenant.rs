//! The table of per-tenant limits.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    LimitDuration, StreamRetention,
    values::{by_table, byte_rate, bytes, label_name, list, rate, timeout, weight},
};

/// Generates the struct, its defaults and its reference documentation from one table. `as` names the function that
/// reads the value from the limits file.
macro_rules! limits {
    ($($(#[doc = $doc:literal])+ $key:ident: $type:ty $(as $reader:literal)? = $default:expr,)+) => {
        /// The limits of one tenant. Each field's name is its key in the limits file. 0 disables a limit.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub struct TenantLimits {
            $($(#[doc = $doc])+ pub $key: $type,)+
        }

        impl Default for TenantLimits {
            fn default() -> Self {
                Self { $($key: $default,)+ }
            }
        }

        impl TenantLimits {
            /// Every key with its description, in field order.
            pub const KEYS: &'static [(&'static str, &'static str)] = &[$((stringify!($key), concat!($($doc),+)),)+];
        }

        /// The limits that one section of the file sets.
        #[derive(Default, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub(super) struct Changes {
            $($(#[serde(deserialize_with = $reader)])? $key: Option<$type>,)+
        }

        impl Changes {
            pub(super) fn apply(self, base: &TenantLimits) -> TenantLimits {
                let base = base.clone();
                TenantLimits { $($key: self.$key.unwrap_or(base.$key),)+ }
            }
        }
    };
}

limits! {
    /// Samples, histograms and exemplars per second that one distributor accepts. With `distributor.global_rate_limits`, all together.
    ingestion_rate: f64 as "rate" = 0.0,
    /// Burst size for `ingestion_rate`; 0 is one second's worth.
    ingestion_burst: u64 = 0,
    /// Series with a sample in the heads, across all shards; each shard enforces its share.
    max_active_series: u64 = 0,
    /// Labels per series, including `__name__`.
    max_label_names_per_series: usize = 128,
    /// Length of a label name, in bytes.
    max_label_name_length: usize as "bytes" = 1024,
    /// Length of a label value, in bytes.
    max_label_value_length: usize as "bytes" = 4096,
    /// How much older than the newest sample of its series a sample may be; 0 accepts any age.
    out_of_order_window: LimitDuration = LimitDuration::OFF,
    /// How far in the future a sample's timestamp may be; 0 accepts any.
    reject_future_samples: LimitDuration = LimitDuration::OFF,
    /// Whether Prometheus HA pairs are deduplicated: of each cluster, only one replica's samples are stored.
    accept_ha_samples: bool = false,
    /// The label that names an HA pair.
    ha_cluster_label: String as "label_name" = "cluster".to_owned(),
    /// The label that names a replica of an HA pair. It is not stored.
    ha_replica_label: String as "label_name" = "__replica__".to_owned(),
    /// HA pairs that wrote within the last 30 minutes.
    ha_max_clusters: usize = 5000,
    /// How old the recorded time of an elected replica's last write may get while it keeps writing.
    ha_tracker_update_timeout: LimitDuration as "timeout" = LimitDuration::from_secs(15),
    /// How long after that recorded time another replica is elected.
    ha_tracker_failover_timeout: LimitDuration as "timeout" = LimitDuration::from_secs(30),
    /// Size of a write request after decompression, in bytes.
    max_request_bytes: u64 as "bytes" = 64 << 20,
    /// How long samples are kept; 0 keeps them forever.
    retention: LimitDuration = LimitDuration::OFF,
    /// How long the 5-minute rollups of samples are kept; 0 keeps them as long as `retention`.
    rollup_5m_retention: LimitDuration = LimitDuration::OFF,
    /// How long the 1-hour rollups of samples are kept; 0 keeps them as long as `retention`.
    rollup_1h_retention: LimitDuration = LimitDuration::OFF,
    /// Bytes of log lines and their metadata per second that one distributor accepts. With `distributor.global_rate_limits`, all together.
    log_ingestion_rate: f64 as "byte_rate" = 0.0,
    /// Burst size for `log_ingestion_rate`, in bytes; 0 is one second's worth.
    log_ingestion_burst: u64 as "bytes" = 0,
    /// Log streams with a line in the heads, across all shards; each shard enforces its share.
    max_streams: u64 = 0,
    /// Labels per log stream.
    max_labels_per_stream: usize = 30,
    /// Size of one log line, in bytes.
    max_line_size: u64 as "bytes" = 1 << 20,
    /// Whether lines longer than `max_line_size` are truncated instead of rejected.
    truncate_long_lines: bool = false,
    /// Total size of the names and values in one line's structured metadata, in bytes.
    max_structured_metadata_size: u64 as "bytes" = 64 << 10,
    /// Entries in one line's structured metadata.
    max_structured_metadata_entries: usize = 128,
    /// How old a log line may be when it arrives.
    reject_old_lines: LimitDuration = LimitDuration::OFF,
    /// How far in the future a log line's timestamp may be.
    reject_future_lines: LimitDuration = LimitDuration::OFF,
    /// Whether to add the metadata `detected_level` to lines without an explicit level, and `trace_id` to lines whose
    /// text contains one.
    discover_log_levels: bool = true,
    /// Whether log streams without the label `service_name` get one, from the first of the labels `service`, `app`,
    /// `application`, `app_name`, `name`, `app_kubernetes_io_name`, `container`, `container_name`, `k8s_container_name`,
    /// `component`, `workload`, `job`, `k8s_job_name`.
    discover_service_name: bool = true,
    /// How long log lines are kept; 0 keeps them forever.
    log_retention: LimitDuration = LimitDuration::OFF,
    /// Retention overrides for selected streams: `[{selector: '{namespace="dev"}', period: 24h}]`. The first matching
    /// selector applies.
    log_retention_streams: Vec<StreamRetention> as "list" = Vec::new(),
    /// Size of one span or other table row, including its resource, in bytes.
    max_row_size: u64 as "bytes" = 4 << 20,
    /// Bytes of rows per second that one distributor accepts for each table. With `distributor.global_rate_limits`, all together.
    table_ingestion_rate: f64 as "byte_rate" = 0.0,
    /// Burst size for `table_ingestion_rate`, in bytes; 0 is one second's worth.
    table_ingestion_burst: u64 as "bytes" = 0,
    /// How long the rows of each table are kept, such as `{spans: 7d}`. Tables that are not listed are kept forever, except `audit_trail`, which is kept for 365 days.
    table_retention: BTreeMap<String, LimitDuration> as "by_table" = BTreeMap::new(),
    /// Spans that one trace in a response may have. A larger trace is cut to its first spans and marked as partial.
    max_spans_per_trace: usize = 100_000,
    /// How far beyond its time range a trace search reads. Longer traces may be seen in part.
    trace_search_margin: LimitDuration = LimitDuration::from_secs(3600),
    /// Whether span metrics and the service graph are generated from spans.
    span_metrics: bool = true,
    /// Label sets of the span metrics, and of the service graph. At the default, a namespace has at most 2,000 with all labels. Further spans lose detail.
    span_metrics_max_label_sets: usize = 32_000,
    /// Rule groups that the tenant may store through the ruler API, and as PrometheusRule objects.
    max_rule_groups: usize = 1000,
    /// Rules in one such group.
    max_rules_per_group: usize = 200,
    /// The shortest evaluation interval of such a group. Groups that ask for less get this.
    min_rule_interval: LimitDuration = LimitDuration::from_secs(1),
    /// Pending and firing alerts of one rule. Further ones are dropped, and the rule's error says how many.
    max_alerts_per_rule: usize = 20_000,
    /// Alerts in the tenant's Alertmanager. New ones are rejected beyond this.
    max_alerts: usize = 200_000,
    /// Silences, including those that expired within the last five days.
    max_silences: usize = 20_000,
    /// Size of the tenant's stored rules, alerts, silences and notification log, in bytes. All tenants together have 128 MiB.
    max_alerting_state_bytes: u64 as "bytes" = 96 << 20,
    /// Notifications per second of the tenant's Alertmanager. More are delayed.
    notification_rate: f64 as "rate" = 0.0,
    /// The longest time range of a query.
    max_query_range: LimitDuration = LimitDuration::OFF,
    /// Lines that a LogQL query or tail may request with `limit`.
    max_entries_limit_per_query: usize = 5000,
    /// Series a query may read.
    max_query_series: usize = 1_000_000,
    /// Samples a query may hold at once.
    max_query_samples: usize = 50_000_000,
    /// Samples a query may read in total.
    max_query_samples_read: usize = 0,
    /// Bytes of memory a query may use. The share of `--memory-limit` for queries caps it.
    max_query_memory_bytes: u64 as "bytes" = 4 << 30,
    /// How long a query may take.
    max_query_time: LimitDuration = LimitDuration::from_secs(120),
    /// The tenant's concurrent queries; more wait in its queue.
    max_concurrent_queries: usize = 16,
    /// The tenant's queued queries; more are rejected.
    max_queued_queries: usize = 256,
    /// The tenant's relative share of the queriers while several tenants have queued queries; equal weights give equal
    /// shares.
    query_weight: f64 as "weight" = 1.0,
}

impl TenantLimits {
    /// How long the rows of a table are kept, in milliseconds; `None` is forever.
    pub fn table_retention_ms(&self, table: &str) -> Option<i64> {
        let default = (table == sextant_tables::audit::NAME).then_some(365 * 86_400_000);
        self.table_retention.get(table).map_or(default, |period| period.get_ms())
    }
}
