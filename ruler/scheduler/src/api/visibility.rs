//! How much of a group a caller sees. In any case it sees the alerts in its scope, and their rules.

use sextant_kv::Table;
use sextant_model::ScopedTenant;
use sextant_teams::{Owner, Teams};

use crate::{Source, StoredGroup, owners::object_of};

pub(super) struct Visibility {
    /// `None` for the whole tenant, and for an owner that the caller may not see.
    pub owner: Option<Owner>,
    pub has_all_rules: bool,
    /// Errors quote series from anywhere that the group reads.
    pub has_errors: bool,
    /// The causes and changes in the annotations of alerts.
    pub has_findings: bool,
}

impl Visibility {
    pub fn of(stored: &StoredGroup, caller: &ScopedTenant, teams: &Teams, table: &Table) -> Self {
        let (id, StoredGroup { source, namespace, group }) = (stored.id(caller), stored);
        let owner = id
            .ownership(table)
            .map(|of| if *source == Source::Kubernetes { of.stored() } else { of.current(teams) });
        let owner = owner.filter(|owner| owner.scope().is_some() && owner.is_visible_to(caller));
        let has_findings = caller.covers(id.state_owner(table).as_ref());
        let cluster = group.cluster.as_ref().filter(|_| *source == Source::Kubernetes);
        Self {
            has_all_rules: owner.is_some() || has_origin(caller, *source, namespace),
            has_errors: has_findings
                || caller.scope().zip(cluster).is_some_and(|(own, name)| own.contains(name, "")),
            has_findings,
            owner,
        }
    }
}

/// Whether a caller may read a file or object. A scoped one has only its own `kubernetes/CLUSTER/NAMESPACE/NAME`.
pub(super) fn has_origin(caller: &ScopedTenant, source: Source, name: &str) -> bool {
    caller.scope().is_none_or(|own| {
        source == Source::Kubernetes
            && object_of(name).is_some_and(|[cluster, namespace, _]| own.contains(cluster, namespace))
    })
}
