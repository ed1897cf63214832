//! The APIs for deletions and damaged blocks. They need no background work, so every process serves them.

mod blocks;
mod lines;
mod rows;
mod series;

use std::sync::Arc;

use sextant_limits::ResolvedMatcher;
use sextant_model::Matcher;
use sextant_process::Process;
use sextant_server::body::bound_queries;
use sextant_shard::ShardClient;
use sextant_storage::Manifests;
use sextant_tables::Signal;

use crate::Compactor;

/// The state shared by the admin handlers.
#[derive(Clone)]
pub struct Admin {
    /// The value of `http.admin_api`.
    enabled: bool,
    shards: Arc<dyn ShardClient>,
    manifests: Arc<Manifests>,
    compactor: Arc<Compactor>,
}

/// Each read of a block tests them all. A selector with a namespace becomes five.
const ADDED_SELECTORS_MAX: usize = 10_000;

/// Resolves a request's selectors now, so that the stored deletion always means the same.
fn resolve(signal: Signal, selectors: &[Vec<Matcher>]) -> Result<Vec<Vec<Matcher>>, String> {
    let mut all = Vec::new();
    for selector in selectors {
        all.extend(ResolvedMatcher::deleted_by(signal, selector)?);
        if all.len() > selectors.len() + ADDED_SELECTORS_MAX {
            return Err(format!(
                "the selectors resolve to more than {ADDED_SELECTORS_MAX}; send fewer at a time"
            ));
        }
    }
    Ok(all)
}

/// Adds the routes to `process`.
pub fn mount(
    process: &mut Process,
    shards: Arc<dyn ShardClient>,
    manifests: Arc<Manifests>,
    compactor: Arc<Compactor>,
) {
    let admin = Admin { enabled: process.config.flag("http.admin_api"), shards, manifests, compactor };
    let body_max = process.body_max();
    process.routes.prometheus.push(bound_queries(series::routes(admin.clone()), body_max));
    process.routes.prometheus.push(bound_queries(rows::routes(admin.clone()), body_max));
    process.routes.root.push(blocks::routes(admin.clone()));
    process.routes.loki.push(bound_queries(lines::routes(admin), body_max));
}
