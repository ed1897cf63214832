//! Tells the shards whose share each new series or stream takes, and the tenant's `limits_per_label_set`.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use sextant_limits::{TenantLimits, TenantNaming};
use sextant_model::TenantId;
use sextant_shard::{BatchGuard, LogBatch, WriteBatchView};
use sextant_shares::{LabelSets, Place, Teams, Terms};

use crate::Distributor;

/// A tenant's indexes, each with what it was built from.
#[derive(Debug, Default)]
pub(crate) struct Indexes {
    teams: Mutex<Option<(u64, Arc<Teams>)>>,
    label_sets: Mutex<Option<(Arc<TenantNaming>, Arc<LabelSets>)>>,
}

/// Builds the terms of one request's batches.
pub(crate) struct TermsWriter {
    /// Set if there are teams, and a limit for them to share.
    teams: Option<Arc<Teams>>,
    label_sets: Option<(Arc<TenantNaming>, Arc<LabelSets>)>,
}

impl Distributor {
    /// The tenant's teams in the credentials file.
    pub(crate) fn teams(&self, tenant: &TenantId) -> Arc<Teams> {
        let Some(authenticator) = self.authenticator.as_ref().filter(|known| !known.is_open_to_all()) else {
            return Arc::default();
        };
        let (state, revision) = (self.tenant(tenant), authenticator.revision());
        let mut known = state.indexes.teams.lock();
        known.take_if(|(built, _)| *built != revision);
        let (_, teams) = known.get_or_insert_with(|| {
            let members = authenticator.members(tenant).into_iter();
            let scopes = members.filter_map(|member| Some((member.team, member.scope.ok()??)));
            (revision, Arc::new(Teams::new(scopes.collect())))
        });
        teams.clone()
    }

    /// `limit` is the tenant's limit on series or on streams.
    pub(crate) fn terms(&self, tenant: &TenantId, limit: u64) -> TermsWriter {
        let naming = self.naming_of(tenant);
        let label_sets = (!naming.limits_per_label_set.is_empty()).then(|| {
            let state = self.tenant(tenant);
            let mut known = state.indexes.label_sets.lock();
            known.take_if(|(built, _)| !Arc::ptr_eq(built, &naming));
            let sets = naming.limits_per_label_set.iter().map(|set| set.label_set.clone());
            known.get_or_insert_with(|| (naming.clone(), Arc::new(LabelSets::new(sets)))).clone()
        });
        TermsWriter {
            teams: (limit > 0).then(|| self.teams(tenant)).filter(|teams| !teams.is_empty()),
            label_sets,
        }
    }
}

impl TermsWriter {
    /// For a batch with new series. `share` gives the shard's part of a limit.
    pub(crate) fn wrap_samples(&self, batch: Bytes, share: impl Fn(u64) -> u64) -> Bytes {
        let mut terms = Terms::default();
        if let Some(teams) = &self.teams
            && let Ok(view) = WriteBatchView::parse(&batch)
        {
            view.new_series.iter().for_each(|series| terms.push_team(teams.of(Place::names(series.labels))));
        }
        if let Some((naming, sets)) = &self.label_sets {
            terms.label_sets = sets.encoded().to_vec();
            terms.max_series =
                naming.limits_per_label_set.iter().map(|set| share(set.max_series())).collect();
        }
        BatchGuard::with_terms(&terms.to_bytes(), batch)
    }

    pub(crate) fn wrap_lines(&self, batch: &Bytes) -> Bytes {
        let mut terms = Terms::default();
        if let Some(teams) = &self.teams
            && let Ok(view) = LogBatch::parse(batch.clone())
        {
            (0..view.stream_count())
                .for_each(|stream| terms.push_team(teams.of(Place::names(&view.labels(stream)))));
        }
        BatchGuard::with_terms(&terms.to_bytes(), batch.clone())
    }

    /// Why a series was rejected, if a label set limits it. A shard does not say which of its limits was reached.
    pub(crate) fn reason(&self, labels: &[u8], shown: &str, limits: &TenantLimits) -> Option<String> {
        let (naming, sets) = self.label_sets.as_ref()?;
        let matching =
            sets.matching(labels).into_iter().map(|position| &naming.limits_per_label_set[position]);
        let limited = matching.filter(|set| set.max_series() > 0);
        let named =
            Vec::from_iter(limited.map(|set| format!("{} series for {:?}", set.max_series(), set.label_set)));
        let (named, other) = match limits.max_active_series {
            _ if named.is_empty() => return None,
            0 => (named.join(", "), String::new()),
            limit => (named.join(", "), format!(" or max_active_series ({limit})")),
        };
        Some(format!(
            "limit limits_per_label_set ({named}){other} exceeded by new series {shown}; raise it with limits key \
             limits_per_label_set, within limits key max_active_series"
        ))
    }
}
