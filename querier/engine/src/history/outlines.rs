//! Reads the outlines of versions, and pages of whole ones, for all tenants of a request.

use std::collections::BTreeMap;

use futures::FutureExt;
use sextant_changes::{Outline, Page, Wanted};
use sextant_history::{Bodies, Pick};
use sextant_kubernetes::ObjectFilter;
use sextant_shard::ShardError;

use super::{
    RequestReader,
    task::{RecordKind, shared_history},
};
use crate::{
    dataset::read_history,
    engine::{Nodes, redact_node},
    error::QueryError,
};

/// A page takes a sixteenth of a query's memory, and no more than this.
const PAGE_BYTES_MAX: usize = 64 << 20;

impl RequestReader {
    pub(super) async fn read_outlines(
        &self,
        filter: &ObjectFilter,
        wanted: Wanted,
        limit: usize,
    ) -> Result<Vec<Outline>, QueryError> {
        let (kind, pick, time) = match wanted {
            Wanted::State(at) => (RecordKind::State, Pick::Existing, i64::MIN..=at),
            Wanted::Touched(range) => (RecordKind::State, Pick::Last, range),
            Wanted::Versions(range) => (RecordKind::Versions, Pick::All, range),
        };
        let (source, reading, mut outlines) =
            (self.engine.table_source(), self.memory.memory().charge(), Vec::new());
        let readers = self.engine.readers(&self.tenants, Nodes::for_objects(filter)).await?;
        let mut scans = Vec::new();
        for tenant in &readers {
            let (source, reading, time) = (&source, &reading, &time);
            let scan = async move {
                // No slice could stop at a limit: another may have deleted its first objects.
                let shared = match limit {
                    usize::MAX => {
                        shared_history(&self.engine, tenant, (kind, filter, time.clone()), true, reading)
                            .boxed()
                            .await?
                    }
                    _ => None,
                };
                let read = read_history(source, tenant, reading, async |history| match shared {
                    Some((found, _)) => Ok(pick.merge(found)),
                    None => history.outlines(filter, (pick, time.clone()), limit, None).await,
                });
                read.boxed().await
            };
            scans.push(scan.boxed());
        }
        for (index, found) in crate::memory::reads(reading.memory()).all(scans).await?.into_iter().enumerate()
        {
            reading.grow(found.len() * size_of::<Outline>())?;
            outlines.extend(found.into_iter().map(|version| Outline {
                version,
                tenant: index,
                needs_user: pick == Pick::All,
            }));
        }
        if pick == Pick::All {
            outlines.sort_by_key(|outline| outline.version.time);
        }
        drop(reading);
        self.memory.grow(outlines.iter().map(|outline| outline.version.memory()).sum())?;
        Ok(outlines)
    }

    pub(super) async fn read_page(&self, outlines: &[Outline]) -> Result<Page, QueryError> {
        let (source, memory) = (self.engine.table_source(), self.memory.memory().charge());
        let mut bodies = Bodies::new(outlines.len(), (memory.memory().limit() / 16).min(PAGE_BYTES_MAX));
        let has_nodes = outlines.iter().any(|outline| outline.version.id.kind == "Node");
        let readers =
            self.engine.readers(&self.tenants, if has_nodes { Nodes::With } else { Nodes::Without }).await?;
        for (index, tenant) in readers.iter().enumerate() {
            let own = (0..outlines.len()).filter(|&at| outlines[at].tenant == index);
            let own: BTreeMap<_, _> = own.map(|at| (at, &outlines[at].version)).collect();
            read_history(&source, tenant, &memory, async |history| {
                history.read_bodies(&own, &mut bodies).await
            })
            .boxed()
            .await?;
        }
        let deleted = || ShardError::Overloaded("rows were deleted during the request; retry it".to_owned());
        let mut versions = bodies.finish().ok_or_else(deleted)?;
        for (version, outline) in versions.iter_mut().zip(outlines) {
            version.action = outline.version.action;
            redact_node(&self.tenants[outline.tenant], version);
        }
        for (index, tenant) in self.tenants.iter().enumerate() {
            let places: Vec<_> = (0..versions.len())
                .filter(|&at| outlines[at].tenant == index && outlines[at].needs_user)
                .collect();
            let mut own: Vec<_> = places.iter().map(|&at| std::mem::take(&mut versions[at])).collect();
            read_history(&source, tenant, &memory, async |history| history.add_audit_users(&mut own).await)
                .boxed()
                .await?;
            places.into_iter().zip(own).for_each(|(at, version)| versions[at] = version);
        }
        Ok(Page { versions, memory: Box::new(memory) })
    }
}
