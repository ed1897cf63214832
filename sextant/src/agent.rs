//! Runs the agent within this process.

use std::sync::Arc;

use anyhow::Context;
use async_trait::async_trait;
use axum::{
    Router,
    body::{Body, Bytes, to_bytes},
    http::{Request, Response},
};
use sextant_agent::Builtin;
use sextant_agent_buffer::Transport;
use sextant_process::Process;
use tower::ServiceExt;

use crate::{metrics, roles::Roles};

/// Adds the agent's task. It writes to `routes`.
pub fn start(process: &mut Process, agent: Arc<Builtin>, routes: Router, roles: Arc<Roles>) {
    let stop = process.shutdown();
    process.add_service(async move {
        // The agent's tenant must not see the series of others.
        let own = agent
            .write_backend_metrics(|tenant| metrics::collect(&roles, Some(std::slice::from_ref(tenant))));
        tokio::select! {
            result = agent.run(Arc::new(InProcess(routes)), stop) => result.context("agent"),
            () = own => Ok(()),
        }
    });
}

/// Calls the routes without a socket, and so needs no credentials.
struct InProcess(Router);

#[async_trait]
impl Transport for InProcess {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Bytes>, String> {
        // In a task of its own, as on a connection, so that a panic fails only this request.
        let served = tokio::spawn(self.0.clone().oneshot(request.map(Body::from)));
        let Ok(response) = served.await.map_err(|e| e.to_string())?;
        let (parts, body) = response.into_parts();
        Ok(Response::from_parts(parts, to_bytes(body, usize::MAX).await.map_err(|e| e.to_string())?))
    }
}
