//! Serves the HTTP routes of all roles, behind authentication, CORS and compression.

mod browser;
mod chain;
mod cluster;
pub mod compatibility;
mod conform;
mod connections;
pub mod delete_tenant;
mod grpc;
pub mod metric_users;
mod operations;
mod origins;
mod prefix;
pub mod rule_preview;
mod session;
mod shards;
mod slashes;
mod sso;
mod unread;
pub mod usage;

use std::sync::Arc;

use anyhow::Result;
use axum::{
    Extension, Router,
    extract::{DefaultBodyLimit, Request},
    http::{Uri, Version},
    middleware::{Next, from_fn, from_fn_with_state},
    routing::{Route, any},
};
use sextant_querier_api::{http::ServesRulerApi, narrowing};
use sextant_security::{Grant, HttpAuthLayer, Listener, Protocol, audit, routes};
use sextant_server::{
    Process, Routes, bound_responses, end_revoked,
    latency::{name_route, time_http},
    methods, not_found, only_declared, tenants,
};
use tower::layer::layer_fn;

use self::{chain::Chain, origins::Origins};
use crate::overview::Overview;

/// Serves the routes that the roles have added on all HTTP listeners. Returns them without authentication, for callers in this process.
/// Only MCP's tools reach the routes in `for_tools`.
pub fn serve(process: &mut Process, overview: &Arc<Overview>, for_tools: Router) -> Result<Router> {
    operations::mount(process, overview);
    session::mount(process, overview);
    sso::mount(process, overview);
    let config = &process.config;
    let external_url = config.optional("ruler.external_url").and_then(|url| url.parse::<Uri>().ok());
    let origins = Origins::new(config.text("http.cors_origin"), external_url.as_ref(), overview.admin_api)
        .map_err(|e| config.invalid("http.cors_origin", e))?
        .with_senders(config.text("http.ingest_cors_origin"))
        .map_err(|e| config.invalid("http.ingest_cors_origin", e))?;
    let multi_tenancy = process.multi_tenancy();
    let routes = join(std::mem::take(&mut process.routes), &origins, multi_tenancy);
    let inner = routes.clone().layer(DefaultBodyLimit::max(process.body_max()));
    let for_tools = inner.clone().merge(for_tools);
    let mcp = sextant_mcp::routes_of(process, for_tools, line_pattern);
    let (authenticator, latency, body_max) =
        (process.authenticator.clone(), process.latency.clone(), process.body_max());
    let serves_ruler_api = ServesRulerApi(overview.ruler.is_some() || overview.admin_api);
    let layers = layer_fn(move |route: Route| {
        Chain::new(route)
            .layer((
                tower_http::compression::CompressionLayer::new().gzip(true).zstd(true),
                from_fn(bound_responses),
                DefaultBodyLimit::max(body_max),
                Extension(serves_ruler_api),
            ))
            .layer_if(narrowing::may_narrow, from_fn(narrowing::check_head))
            .layer_if(slashes::needs_redirect, from_fn(slashes::redirect))
            .layer_if(is_http2, from_fn(sextant_server::drop_stalled))
            .layer_if(|request| request.extensions().get::<Grant>().is_some(), from_fn(end_revoked))
            .layer_if(origins::is_from_page, from_fn_with_state(origins.clone(), origins::reject_foreign))
            // Access is decided on the path that is routed, before the body is read.
            .layer(HttpAuthLayer::new(authenticator.clone(), multi_tenancy))
            .layer(from_fn_with_state(authenticator.trail(), audit::record_requests))
            .layer_if(
                delete_tenant::names_other_tenant,
                from_fn_with_state(multi_tenancy, delete_tenant::reject_ignored_name),
            )
            .layer_if(browser::is_from_script, from_fn(browser::adapt))
            .layer_if(
                sextant_distributor::is_cloud_request,
                from_fn(sextant_distributor::adapt_cloud_requests),
            )
            .layer_if(is_safe, from_fn(sextant_ui::serve))
            .layer_if(sextant_distributor::is_otlp_request, from_fn(sextant_distributor::status_errors))
            .layer_if(is_http2, from_fn(grpc::status_errors))
            .layer_if(origins::is_from_page, from_fn_with_state(origins.clone(), origins::serve_senders))
            .layer(from_fn(conform::conform))
            .layer_if(is_http2, from_fn(unread::read_rest))
            .layer(from_fn_with_state(latency.clone(), time_http))
    });
    let router =
        sextant_distributor::with_probes(routes.merge(mcp), overview.distributor.clone()).layer(layers);
    // Without `with_state`, axum would build the layers of a handler for each request.
    let router = Chain::new(router.with_state::<()>(())).after(prefix::strip_data_source);
    let router = prefix::below(external_url.as_ref(), router).after(slashes::merge);
    for bound in std::mem::take(&mut process.http_listeners) {
        let listener = Listener::new(bound.socket, process.tls.clone(), Protocol::Http);
        let served = connections::serve(listener, router.clone(), process.until_shutdown());
        process.add_task(served);
    }
    Ok(inner)
}

fn is_http2(request: &Request) -> bool {
    request.version() == Version::HTTP_2
}

fn is_safe(request: &Request) -> bool {
    request.method().is_safe()
}

/// Puts the routes at their mount points.
fn join(routes: Routes, origins: &Origins, multi_tenancy: bool) -> Router {
    let merged = |routers: Vec<Router>| routers.into_iter().fold(Router::new(), Router::merge);
    let declared = |route: Route| Chain::new(route).layer(from_fn(only_declared));
    let api = |routers, identified: fn(Chain, bool) -> Chain| {
        let layers = move |route| identified(declared(route), multi_tenancy).layer(from_fn(name_route));
        let (api, origins) = (merged(routers).layer(layer_fn(layers)).fallback(not_found), origins.clone());
        // Wraps the router as a whole, to see the router's own responses to wrong methods.
        Chain::new(api.with_state::<()>(())).layer(from_fn(move |request: Request, next: Next| {
            methods(origins.allowed(&request), request, next)
        }))
    };
    let prometheus =
        api(routes.prometheus, |chain, on| chain.layer(from_fn_with_state(on, tenants::identify)));
    let loki = api(routes.loki, |chain, on| chain.layer(from_fn_with_state(on, tenants::identify_plain)));
    let shared = from_fn_with_state(origins.clone(), origins::share_traces);
    let root =
        merged(routes.root).layer(layer_fn(move |route| declared(route).layer_if(is_safe, shared.clone())));
    routes::expand(routes::PROMETHEUS_API)
        .iter()
        .fold(root, |root, base| root.nest_service(base, prometheus.clone()))
        .nest_service(routes::LOKI_API, loki)
        .fallback(any(not_found))
}

/// A miner that has seen a few different lines makes coarser patterns, so each line gets a new one.
fn line_pattern(line: &str) -> String {
    sextant_storage::LinePatterns::default().of(&sextant_model::Labels::empty(), 0, line).to_owned()
}
