//! Keeps a scoped writer's series and table rows inside its scope. `logs::Intake` does the same for streams.
//!
//! A row outside is rejected like an invalid one, and the rest is stored. The status is never 403, at which agents keep a request
//! and retry it: one such row would block their buffer.

use arrow_array::{Array, BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;
use hashbrown::HashSet;
use sextant_model::{
    ErrorClass, LabelIter, Labels, METRIC_NAME, MetadataTable, Scope, TenantId,
    place::{End, ORIGIN_LABEL, Part},
};
use sextant_proto::WriteRequest;
use sextant_security::Right;
use sextant_tables::{ArrowError, texts};

use crate::{
    Distributor,
    canonical::{pairs_of, show_pairs},
    identity::{Form, KeyedHash},
    metadata::families_of,
    rows::{NO_ENTRY, REFUSED},
    send::Sender,
    table::TableWrite,
    tags::UNKNOWN,
    usage::Reason,
    workspace::Workspace,
};

/// The error for a series or stream, after its name.
pub(crate) const LABELS_OUTSIDE: &str =
    "is outside the credential's scope; it needs cluster and namespace labels that the scope allows";

/// The error for rows of a table.
pub(crate) fn rows_outside(cluster: &str, namespace: &str) -> String {
    format!(
        "rows with cluster \"{cluster:.253}\" and namespace \"{namespace:.253}\" are outside the credential's scope"
    )
}

/// Records the current request as a refusal. It must be called on the request's task.
pub(crate) fn audit_refusal() {
    sextant_security::audit::explain("rows are outside the credential's scope");
}

/// Whether canonical labels are inside a scope.
pub(crate) fn contains(scope: &Scope, labels: &[u8]) -> bool {
    let label =
        |wanted: &str| LabelIter::over(labels).find(|(name, _)| *name == wanted).map(|(_, value)| value);
    // Shares, counts and a cluster's rules go by the origin, so it must be the writer's too.
    let has_own_origin = label(ORIGIN_LABEL).is_none_or(|origin| {
        scope.contains_labels(|name| if name == Part::Cluster.label() { Some(origin) } else { label(name) })
    });
    scope.contains_labels(label) && has_own_origin && !is_foreign_edge(scope, label)
}

/// Canonical labels with their origin under another name, if they have one and are outside the scope with it.
pub(crate) fn without_foreign_origin(scope: &Scope, labels: &[u8]) -> Option<Labels> {
    let has_origin = LabelIter::over(labels).any(|(name, _)| name == ORIGIN_LABEL);
    (has_origin && !contains(scope, labels)).then(|| with_origin_renamed(labels))
}

/// The new name is one that the labels lack, so that no two series merge.
pub(crate) fn with_origin_renamed(labels: &[u8]) -> Labels {
    let labels = Labels::from_trusted_bytes(labels);
    let mut name = ORIGIN_LABEL.to_owned();
    while labels.get(&name).is_some() {
        name.insert_str(0, "exported_");
    }
    labels.to_builder().remove(ORIGIN_LABEL).set(&name, labels.get(ORIGIN_LABEL).unwrap_or("")).build()
}

/// Alerts and the diagnosis go by an edge's ends, even if it also has the writer's namespace. So one end must be the writer's.
fn is_foreign_edge<'a>(scope: &Scope, label: impl Fn(&str) -> Option<&'a str>) -> bool {
    if !label(METRIC_NAME)
        .is_some_and(|name| name.starts_with("traces_service_graph_") && !name.contains(':'))
    {
        return false;
    }
    let cluster = Part::Cluster.own(&label).unwrap_or("");
    let ends = End::BOTH
        .map(End::labels)
        .map(|[own, namespace]| Some(scope.contains(label(own).unwrap_or(cluster), label(namespace)?)));
    !scope.contains(cluster, "") && ends.contains(&Some(false)) && !ends.contains(&Some(true))
}

impl Distributor {
    pub(crate) fn has_scoped_readers(&self, tenant: &TenantId) -> bool {
        let Some(authenticator) = self.authenticator.as_ref().filter(|known| !known.is_open_to_all()) else {
            return false;
        };
        let (state, revision) = (self.tenant(tenant), authenticator.revision());
        let mut known = state.has_scoped_readers.lock();
        known.take_if(|(found_at, _)| *found_at != revision);
        let find = || {
            let members = authenticator.members(tenant);
            (revision, members.iter().any(|one| one.rights.contains(&Right::Read) && one.scope != Ok(None)))
        };
        known.get_or_insert_with(find).1
    }
}

impl Sender<'_> {
    /// Rejects the series outside a scope. This must precede elections and the caching of new series.
    ///
    /// All writers of a tenant share the series cache, so a hit proves nothing unless its entry is tagged with this scope.
    pub(crate) fn confine(&mut self, scope: &Scope, w: &mut Workspace, decoded: Option<&WriteRequest>) {
        let tag = (KeyedHash::of(Form::Canonical).hash(scope.to_string().as_bytes()) as u64).max(UNKNOWN + 1);
        let (mut labels, mut learned, mut outside) = (Vec::new(), Vec::new(), Vec::new());
        let tags = self.state.scopes.read();
        for index in 0..w.rows.series.len() {
            let row = w.rows.series[index];
            if row.sent == REFUSED || tags.get(w.rows.generation, row.entry) == tag {
                continue;
            }
            labels.clear();
            match w.canonical_labels(index as u32, decoded, &self.limits, &mut labels) {
                Ok(()) if contains(scope, &labels) => {
                    learned.extend((row.entry != NO_ENTRY).then_some((row.entry as usize, tag)));
                    continue;
                }
                Ok(())
                    if without_foreign_origin(scope, &labels)
                        .is_some_and(|renamed| contains(scope, renamed.as_bytes())) =>
                {
                    w.rows.mark_foreign_origin(index as u32);
                    continue;
                }
                Ok(()) => {
                    outside.push(index as u32);
                    w.rows.refused.push(ErrorClass::BadRequest, || {
                        let shown = show_pairs(&pairs_of(&labels).collect());
                        let reason = format!("series {shown} {LABELS_OUTSIDE}");
                        (shown, reason)
                    });
                }
                Err(invalid) => w.rows.refused.push(ErrorClass::BadRequest, || invalid),
            }
            w.rows.series[index].sent = REFUSED;
        }
        drop(tags);
        let rows = &mut w.rows;
        if !learned.is_empty() {
            self.state.scopes.write().learn(rows.generation, &learned, self.distributor.memory());
        }
        rows.misses.retain(|miss| rows.series[miss.row as usize].sent != REFUSED);
        if !outside.is_empty() {
            let items: u64 = rows.remove_items(|row| outside.binary_search(&row).is_ok()).iter().sum();
            rows.refused.items += items;
            rows.refused.by_reason.add(Reason::OutsideScope, items);
            self.uncharged = self.uncharged.saturating_sub(items);
            w.remove_unused_metadata(decoded);
        }
    }
}

impl Workspace {
    /// Removes the metadata of the families whose series were all rejected.
    fn remove_unused_metadata(&mut self, decoded: Option<&WriteRequest>) {
        if self.rows.metadata.is_empty() {
            return;
        }
        let mut metadata = std::mem::take(&mut self.rows.metadata);
        let (mut rejected, mut kept) = (HashSet::new(), HashSet::new());
        for (index, row) in (0..).zip(&self.rows.series) {
            let pairs = self.pairs(index, decoded).unwrap_or_default();
            if let Some((_, name)) = pairs.into_iter().find(|(label, _)| *label == METRIC_NAME.as_bytes()) {
                let families: &mut HashSet<&[u8]> =
                    if row.sent == REFUSED { &mut rejected } else { &mut kept };
                families.extend(families_of(name));
            }
        }
        metadata.retain(move |m| {
            let family = m.family.split(MetadataTable::OWNER_MARK).next().unwrap_or("").as_bytes();
            kept.contains(family) || !rejected.contains(family)
        });
        self.rows.metadata = metadata;
    }
}

impl TableWrite {
    /// Rejects the rows outside a scope, and returns the others.
    pub(crate) fn confine(&mut self, scope: &Scope, batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
        let column = |name| batch.column_by_name(name).map(|column| texts(column)).transpose();
        let columns = [column("cluster")?, column("namespace")?];
        let place = |row| {
            columns.each_ref().map(|names| {
                names.as_ref().filter(|names| names.is_valid(row)).map_or("", |names| names.value(row))
            })
        };
        let (mut mask, mut named) = (Vec::with_capacity(batch.num_rows()), HashSet::new());
        while mask.len() < batch.num_rows() {
            let first @ [cluster, namespace] = place(mask.len());
            let rows = (mask.len()..batch.num_rows()).take_while(|row| place(*row) == first).count();
            let is_inside = scope.contains(cluster, namespace);
            if !is_inside {
                self.reject(
                    Reason::OutsideScope,
                    rows as u64,
                    named.insert(first).then(|| rows_outside(cluster, namespace)),
                );
            }
            mask.resize(mask.len() + rows, is_inside);
        }
        filter_record_batch(batch, &BooleanArray::from(mask))
    }
}
