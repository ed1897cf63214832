//! Connects a process's routes and tasks to its own traces.

use anyhow::Result;
use axum::middleware::from_fn;
use sextant_server::{latency::name_route, own_traces};

use crate::Process;

/// Traces the requests of `process`, if an endpoint is set. Call it after the roles have added their routes.
pub fn start_own_traces(process: &mut Process, role: &str, version: &str) -> Result<()> {
    let (has_tls, shutdown) = (process.tls.is_some(), Box::pin(process.until_shutdown()));
    if let Some(export) =
        own_traces::start(&process.config, &process.latency, has_tls, role, version, shutdown)?
    {
        for router in &mut process.routes.root {
            *router = std::mem::take(router).layer(from_fn(name_route));
        }
        process.add_task(export);
    }
    Ok(())
}
