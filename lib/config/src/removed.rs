//! The settings that no longer exist. Each stops the start, since ignoring it could drop rows or pages that it protected.

use crate::ConfigError;

/// A removed key, and what to do instead.
pub(crate) struct Removed {
    pub path: &'static str,
    advice: &'static str,
}

pub(crate) const REMOVED: &[Removed] = &[
    Removed {
        path: "upgraded_limits_file",
        advice: "if its file has the limits that this installation should keep, make it limits_file",
    },
    Removed { path: "agent.host_pod_by_level", advice: "use agent.host_pod" },
    Removed {
        path: "agent.scrape.origin_by_level",
        advice: "delete it; a series that keeps its own cluster label always gets sextant_cluster",
    },
    Removed { path: "agent.scrape.trim_by_level", advice: "use agent.scrape.trim" },
    Removed {
        path: "distributor.place_labels",
        advice: "delete it; series and streams always get the labels of their place",
    },
    Removed {
        path: "generator.workload_labels",
        advice: "delete it; span metrics always get the labels of their workload",
    },
    Removed { path: "ingester.log_segment_size", advice: "use ingester.wal_segment_size" },
    Removed { path: "ingester.log_sync", advice: "use ingester.wal_sync" },
    Removed { path: "ingester.log_sync_interval", advice: "use ingester.wal_sync_interval" },
    Removed {
        path: "querier.sql_dialect",
        advice: "delete it; SQL always follows PostgreSQL, so check saved statements against the release notes",
    },
    Removed {
        path: "ruler.request_alerts",
        advice: "list the alerts that you do not want in ruler.disabled_rules",
    },
    Removed {
        path: "ruler.silent_agents",
        advice: "list the alerts that you do not want in ruler.disabled_rules, \
                 and set ruler.cluster_stale_after to how long a silent cluster should stay",
    },
];

impl Removed {
    /// The error for this key, which was set in `place`.
    pub fn error(&self, place: impl ToString) -> ConfigError {
        ConfigError::Removed { key: self.path, advice: self.advice, place: place.to_string() }
    }
}
