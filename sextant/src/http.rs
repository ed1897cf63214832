//! Gives the HTTP front the routes and the middleware of the roles.

pub mod metric_users;
mod roles;
pub mod rule_preview;

use std::{mem, sync::Arc};

use anyhow::Result;
use axum::{Router, extract::DefaultBodyLimit};
use futures::FutureExt;
use sextant_http::{Front, Layers, Middleware};
use sextant_member::{
    Overview, Role, memory,
    routes::{moving, operations, session, sso},
};
use sextant_process::{Process, Routes};
use sextant_querier_api::{http::ServesRulerApi, narrowing};
use sextant_security::{
    Listener, Protocol,
    routes::{HOME, Mount},
};

use crate::roles::Roles;

/// Serves the routes that the roles have added on all HTTP listeners. Returns them without authentication, for callers in this process.
/// Only MCP's tools reach the routes in `for_tools`.
pub fn serve(
    process: &mut Process,
    role: Role,
    overview: &Arc<Overview>,
    roles: &Arc<Roles>,
    for_tools: Router,
) -> Result<Router> {
    process.routes.root.push(Router::new().mount(HOME, sextant_ui::page));
    roles::mount(process, roles, overview.admin_api);
    operations::mount(process, overview);
    session::mount(process, overview);
    sso::mount(process, overview, role);
    let front = Front::new(&process.config)?;
    let Routes { root, prometheus, loki } = mem::take(&mut process.routes);
    let routes = moving::guard(&overview.shards, front.join(root, prometheus, loki));
    let inner = routes.clone().layer(DefaultBodyLimit::max(process.body_max()));
    let (is_open, for_tools) = (process.authenticator.is_open_to_all(), inner.clone().merge(for_tools));
    let mcp = sextant_mcp::routes_of(&process.config, is_open, process.body_max(), for_tools, line_pattern);
    let router = sextant_distributor::with_probes(routes.merge(mcp), roles.distributor.clone());
    let layers = layers(
        process,
        ServesRulerApi(role.rules() || overview.admin_api || role.serves_all(&process.config)),
    );
    let listeners = Vec::from_iter(mem::take(&mut process.http_listeners).into_iter().map(|bound| {
        (Listener::new(bound.socket, process.tls.clone(), Protocol::Http), process.until_shutdown().boxed())
    }));
    for task in front.serve(router, layers, listeners, memory::limit()) {
        process.add_task(task);
    }
    Ok(inner)
}

fn layers(process: &Process, serves_ruler_api: ServesRulerApi) -> Layers {
    Layers {
        authenticator: process.authenticator.clone(),
        latency: process.latency.clone(),
        body_max: process.body_max(),
        extend: Arc::new(move |request| {
            request.extensions_mut().insert(serves_ruler_api);
        }),
        narrowing: Middleware {
            applies: narrowing::may_narrow,
            run: |request, next| narrowing::check_head(request, next).boxed(),
        },
        cloud_requests: Middleware {
            applies: sextant_distributor::is_cloud_request,
            run: |request, next| sextant_distributor::adapt_cloud_requests(request, next).boxed(),
        },
        ui: Middleware {
            applies: |request| request.method().is_safe(),
            run: |request, next| sextant_ui::serve(request, next).boxed(),
        },
        otlp_errors: Middleware {
            applies: sextant_distributor::is_otlp_request,
            run: |request, next| sextant_distributor::status_errors(request, next).boxed(),
        },
    }
}

/// A miner that has seen a few different lines makes coarser patterns, so each line gets a new one.
fn line_pattern(line: &str) -> String {
    sextant_storage_logs::LinePatterns::default().of(&sextant_model::Labels::empty(), 0, line).to_owned()
}
