//! Notices the exporters and the sources of requests that a tenant has, so that the rules of the others cost nothing.
//!
//! It reads the heads' index and no block. A group is never withdrawn, since its metrics may be missing because of the very outage that it reports.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use sextant_model::{METRIC_NAME, Matcher, ScopedTenant};
use sextant_rule_pack::{MARKERS, METRIC_LABEL};
use sextant_rule_scheduler::{Source, StoredGroup};
use sextant_shard::{SelectRequest, ShardError, ShardId};
use sextant_storage_table::TableSource;

#[derive(Default)]
pub(crate) struct ExporterWatch {
    /// The groups of [`MARKERS`] that the tenant gets.
    pub groups: BTreeSet<&'static str>,
    /// The metrics of requests that it has had.
    pub request_metrics: BTreeSet<String>,
    /// By shard, the position up to which only blocks have the rows.
    covered: BTreeMap<ShardId, u64>,
    /// Whether the last poll has read all heads.
    pub is_current: bool,
}

impl ExporterWatch {
    /// Continues with what any ruler has found before. `markers` are the metrics of requests to look for.
    pub(crate) fn resume(stored: &[StoredGroup], markers: &BTreeSet<String>) -> Self {
        let builtin = || stored.iter().filter(|one| one.source == Source::Builtin).map(|one| &one.group);
        let read = builtin().flat_map(|group| &group.rules).filter_map(|rule| rule.labels.get(METRIC_LABEL));
        let is_stored = |name: &&str| {
            builtin().any(|group| group.name == *name || group.rules.iter().any(|rule| rule.name == *name))
        };
        Self {
            groups: MARKERS.iter().map(|(group, _)| *group).filter(is_stored).collect(),
            request_metrics: read.filter(|metric| markers.contains(*metric)).cloned().collect(),
            ..Self::default()
        }
    }

    pub(crate) async fn poll(
        &mut self,
        source: &TableSource,
        tenant: &ScopedTenant,
        markers: &BTreeSet<String>,
    ) -> Result<()> {
        let mut missing = Vec::from_iter(
            MARKERS.iter().filter(|(group, _)| !self.groups.contains(group)).map(|(_, metric)| *metric),
        );
        missing
            .extend(markers.iter().filter(|name| !self.request_metrics.contains(*name)).map(String::as_str));
        self.is_current = missing.is_empty();
        if self.is_current {
            return Ok(());
        }
        let matcher = Matcher::one_of(METRIC_NAME, &missing);
        let mut is_complete = true;
        for shard in source.shards.shards_of(tenant) {
            let covered = self.covered.entry(shard).or_default();
            let request = SelectRequest {
                tenant: tenant.clone(),
                matchers: vec![matcher.clone()],
                start: 0,
                end: i64::MAX,
                after: *covered,
                limits: Default::default(),
            };
            match source.shards.label_values(shard, request, Some(METRIC_NAME.to_owned())).await {
                Ok(names) => {
                    let found = MARKERS.iter().filter(|(_, metric)| names.iter().any(|name| name == metric));
                    self.groups.extend(found.map(|(group, _)| *group));
                    self.request_metrics.extend(names.into_iter().filter(|name| markers.contains(name)));
                }
                // The next poll tries again.
                Err(ShardError::StaleManifest(_)) => {
                    is_complete = false;
                    *covered = source.manifests.load(tenant).await?.covered(shard)
                }
                Err(error) => return Err(error.into()),
            }
        }
        self.is_current = is_complete;
        Ok(())
    }
}
