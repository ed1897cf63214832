//! Turns HTTP requests and gRPC calls into events.

use std::net::SocketAddr;

use axum::{
    extract::{ConnectInfo, Request, State},
    middleware::Next,
    response::Response,
};
use http::{Method, Uri, header::CONTENT_TYPE};
use sextant_model::ErrorClass::{self, *};

use super::{CALLER, Caller, Event, Kind, TEXT_BYTES_MAX, Trail, cut, is_refusal};
use crate::{
    Access, Peer, Right, named_tenants,
    routes::{self, Api, Route},
};

/// Middleware around authentication. The response to a change waits until its event is stored.
pub async fn record_requests(State(trail): State<Trail>, mut request: Request, next: Next) -> Response {
    if !trail.is_on() {
        return next.run(request).await;
    }
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let route = routes::find(&method, uri.path()).ok();
    let kind = route.and_then(|route| kind_of(route, &method));
    let caller = caller_of(trail.clone(), &request, route);
    caller.known.lock().kind = kind.unwrap_or_default();
    request.extensions_mut().insert(caller.clone());
    let mut pending = Pending { caller: Some(caller.clone()), route, kind, method, uri };
    let response = CALLER.scope(caller, next.run(request)).await;
    if let Some(Event { user, action, tenants, request, status, .. }) = pending.finish(status_of(&response))
        && !trail.flush().await
    {
        tracing::warn!(user, action, ?tenants, request, status, "a change is not in the audit trail yet");
    }
    response
}

/// What an admitted request is recorded as. It follows from the permission, so a new route needs no change here.
fn kind_of(route: &Route, method: &Method) -> Option<Kind> {
    let takes_telemetry = matches!(route.api, Api::Ingest | Api::Elasticsearch | Api::Profiles | Api::Grpc)
        || route == routes::POST_ALERTS;
    let deletes = route.name.contains("DELETE") || method == Method::DELETE && !route.name.contains("CANCEL");
    let right = match route.access {
        Access::Tenants(right) | Access::AnyTenant(right) | Access::AllTenants(right) => right,
        _ if route == routes::NOTE_SIGN_IN || route == routes::SIGN_IN_CALLBACK => return Some(Kind::SignIn),
        _ if route == routes::NOTE_SIGN_OUT || route == routes::SIGN_OUT => return Some(Kind::SignOut),
        _ if route == routes::CREATE_TOKEN => return Some(Kind::Change),
        _ if route == routes::REVOKE_TOKEN => return Some(Kind::Deletion),
        _ => return None,
    };
    match right {
        // MCP records its tool calls itself.
        Right::Read => (route != routes::METRICS && route != routes::MCP).then_some(Kind::Query),
        Right::Write if takes_telemetry => None,
        _ if method.is_safe() => Some(Kind::Query),
        _ => Some(if deletes { Kind::Deletion } else { Kind::Change }),
    }
}

fn caller_of(trail: Trail, request: &Request, route: Option<&Route>) -> Caller {
    let (headers, extensions) = (request.headers(), request.extensions());
    let protocol = match headers.get(CONTENT_TYPE) {
        _ if route == Some(routes::MCP) => "mcp",
        Some(kind) if kind.as_bytes().starts_with(b"application/grpc") => "grpc",
        _ => "http",
    };
    let address = extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0);
    let address = address.or_else(|| extensions.get::<Peer>()?.remote);
    let caller = Caller::new(trail, protocol, address.map(|address| address.ip()));
    // The nearest proxy appends the last entry.
    let proxied = headers.get_all("x-forwarded-for").iter().next_back();
    caller.known.lock().forwarded_for =
        proxied.and_then(|list| list.to_str().ok()?.rsplit(',').next()?.trim().parse().ok());
    // Other routes do not check the header, so it could put an event into any tenant's trail.
    if route.is_some_and(|route| matches!(route.access, Access::Tenants(_))) {
        caller.known.lock().tenants = named_tenants(headers).ok().flatten().unwrap_or_default();
    }
    caller
}

fn status_of(response: &Response) -> u16 {
    let code = response.headers().get("grpc-status").and_then(|code| code.to_str().ok()?.parse::<i32>().ok());
    let Some(code @ 1..) = code else { return response.status().as_u16() };
    let classes = [
        Unauthenticated,
        Forbidden,
        BadRequest,
        NotFound,
        Unprocessable,
        TooManyRequests,
        Timeout,
        Unavailable,
    ];
    classes.into_iter().find(|class| class.grpc() == code).map_or(500, ErrorClass::http)
}

/// A request in progress. It is recorded even if the client disconnects, because a change may take effect anyway.
struct Pending {
    caller: Option<Caller>,
    route: Option<&'static Route>,
    kind: Option<Kind>,
    method: Method,
    uri: Uri,
}

impl Pending {
    /// Returns the event if it is a change.
    fn finish(&mut self, status: u16) -> Option<Event> {
        let caller = self.caller.take()?;
        let is_known = !caller.known.lock().user.is_empty();
        let is_write = self.route.is_some_and(|route| matches!(route.access, Access::Tenants(Right::Write)));
        let kind = match self.kind {
            // Rows outside a scope get no 403, at which senders would retry.
            None if is_write && is_known && !caller.known.lock().reason.is_empty() => Kind::Refusal,
            _ if is_refusal(status) => Kind::Refusal,
            Some(Kind::SignIn) if status >= 400 => Kind::Refusal,
            Some(Kind::Query) if !caller.trail.has_queries() => return None,
            kind => kind.filter(|_| is_known)?,
        };
        // Any other path may be a mistyped URL with a token. Almost every path can be that of an Elasticsearch index.
        // A personal token may be given in place of its id.
        let route =
            self.route.filter(|route| route.api != Api::Elasticsearch && *route != routes::REVOKE_TOKEN);
        if let Some(route) = route.filter(|_| is_known) {
            self.note_parameters(&caller, route);
        }
        let mut event =
            caller.event(kind, &self.route.map_or("unknown", |route| route.name).to_lowercase(), status);
        if route.is_some() {
            event.request = cut(&format!("{} {}", self.method, self.uri.path()), TEXT_BYTES_MAX);
        }
        let change = kind.is_change().then(|| event.clone());
        caller.trail.push(event);
        change
    }

    fn note_parameters(&self, caller: &Caller, route: &Route) {
        for (template, value) in route.path.rsplit('/').zip(self.uri.path().rsplit('/')) {
            let name = template.strip_prefix('{').and_then(|name| name.strip_suffix('}'));
            if let Some(name) = name.filter(|name| !name.starts_with('*')) {
                caller.note(name, &percent_encoding::percent_decode_str(value).decode_utf8_lossy());
            }
        }
        if matches!(self.kind, Some(Kind::Query | Kind::Change | Kind::Deletion)) {
            let pairs = form_urlencoded::parse(self.uri.query().unwrap_or_default().as_bytes());
            pairs.for_each(|(name, value)| caller.note_parameter(&name, &value));
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.finish(Canceled.http());
    }
}
