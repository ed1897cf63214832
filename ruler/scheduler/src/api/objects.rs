//! What became of each PrometheusRule object, for the status page and for `sextant migrate check`.

use std::collections::HashMap;

use sextant_kubernetes::{ObjectStatus, RULE_KINDS, Verdict};
use sextant_limits::TenantLimits;
use sextant_model::{ScopedTenant, TenantId};
use sextant_rules::{RuleGroup, parse_file};

use super::visibility::{Visibility, has_origin};
use crate::{
    Catalog, Namespace, OBJECTIVES_SUFFIX, Source, StoredGroup, catalog::Writer, messages::Definition,
    owners::object_of,
};

/// The groups of an object, if a ruler with these limits would accept them. It stores nothing.
pub fn load_object(name: &str, object: &str, limits: &TenantLimits) -> Result<Vec<RuleGroup>, String> {
    let (source, tenant) = (Source::Kubernetes, &TenantId::anonymous());
    let groups = parse_file(name, object, source.language()).map_err(|errors| errors.to_string());
    let namespace = Namespace { name: name.to_owned(), cluster: Some("any".to_owned()), groups };
    Writer { tenant, source, limits, lease: None }.definitions(&namespace, &Definition::default())?;
    namespace.groups
}

/// The objects in the caller's scope. One with a rule that fails is partly used.
pub(super) fn statuses(catalog: &Catalog, caller: &ScopedTenant) -> Vec<ObjectStatus> {
    let is_shown = |source, name: &str| source == Source::Kubernetes && has_origin(caller, source, name);
    let mut reasons = HashMap::<_, Reasons>::new();
    for stored in catalog.groups(caller).iter().filter(|stored| is_shown(stored.source, &stored.namespace)) {
        reasons.entry(stored.namespace.clone()).or_default().add(catalog, caller, stored);
    }
    let origins =
        catalog.origins(caller).into_iter().filter(|(source, origin)| is_shown(*source, &origin.name));
    let statuses = origins.filter_map(|(_, origin)| {
        let [cluster, namespace, name] = object_of(&origin.name)?;
        let verdict = match origin.error.as_str() {
            "" => {
                let Reasons { failures, remarks } = reasons.remove(&origin.name).unwrap_or_default();
                Verdict::new(true, failures).with_remarks(remarks)
            }
            error => Verdict::rejected(error)
                .with_remarks(origin.was_loaded.then(|| "the last good version keeps running".to_owned())),
        };
        let [rules, objectives] = RULE_KINDS;
        let (kind, name) =
            name.strip_suffix(OBJECTIVES_SUFFIX).map_or((rules, name), |name| (objectives, name));
        Some(verdict.of(cluster, kind, namespace, name))
    });
    statuses.collect()
}

/// What the last evaluations of an object's rules have found.
#[derive(Default)]
struct Reasons {
    failures: Vec<String>,
    remarks: Vec<String>,
}

impl Reasons {
    fn add(&mut self, catalog: &Catalog, caller: &ScopedTenant, stored: &StoredGroup) {
        let (mut statuses, has_errors) = {
            let table = catalog.store.view();
            let status = stored.id(caller).status(&table).unwrap_or_default();
            (status.rules, Visibility::of(stored, caller, &catalog.teams.of(caller), &table).has_errors)
        };
        statuses.retain(|status| !status.error.is_empty() || !status.remark.is_empty());
        for (rule, id) in stored.group.rules.iter().zip(stored.group.rule_ids()) {
            let Some(status) = statuses.iter().find(|status| status.id == id) else { continue };
            if !status.error.is_empty() {
                let error =
                    if has_errors { &status.error } else { "its error may quote data outside your scope" };
                self.failures.push(format!("the rule {} fails: {error}", rule.name));
            }
            if has_errors && !status.remark.is_empty() {
                self.remarks.push(format!("the rule {} {}", rule.name, status.remark));
            }
        }
    }
}
