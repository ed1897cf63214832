//! Routes and their permissions. `routes/table.rs` declares each route once. Routers [mount](Mount) a handler on its constant, and
//! authorization, CORS and the check of the OpenAPI file read the same constant.
//!
//! The files of the web UI hold no data, and are served before routing. Calls between roles have their own rules ([`crate::RoleLayer`]).

mod table;
#[cfg(test)]
mod tests;
mod unrouted;

use std::{collections::BTreeMap, sync::LazyLock};

use axum::{
    Router,
    handler::Handler,
    routing::{MethodFilter, MethodRouter, any},
};
use http::Method;

pub use self::table::*;
use crate::identity::Right;

/// The access that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// No credentials.
    Open,
    /// The permission for the tenants that the request names.
    Tenants(Right),
    /// A valid credential, with any permissions.
    Known,
    /// The permission, for any tenant.
    AnyTenant(Right),
    /// The permission for every tenant.
    AllTenants(Right),
    /// Always denied.
    Denied,
}

/// The API of a route. It decides which paths are ambiguous, and what other methods of the same path need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    Process,
    Ui,
    Ingest,
    Elasticsearch,
    Prometheus,
    Loki,
    Traces,
    Profiles,
    Ruler,
    Pages,
    Grpc,
}

/// What web pages of other origins may do with a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cors {
    /// The configured origins may read it if it is nested below [`PROMETHEUS_API`] or [`LOKI_API`].
    Default,
    /// The configured origins may read it.
    Query,
    /// The configured senders may post telemetry to it.
    Ingest,
    /// Like `Ingest`, for a handler that recognizes JSON by the content type.
    IngestJson,
    /// Like `Ingest`, for the Elasticsearch calls that write documents.
    Bulk,
}

/// The declaration of an operation. Only the table can create one.
#[derive(Debug, PartialEq, Eq)]
pub struct Route {
    /// The path below the bases, with [alternatives](expand).
    pub path: &'static str,
    /// The policy for other origins.
    pub cors: Cors,
    /// Whether its handler applies the caller's scope. Other routes refuse scoped callers.
    pub applies_scope: bool,
    methods: &'static [&'static str],
    bases: &'static [&'static str],
    /// What a caller needs.
    pub access: Access,
    pub(crate) api: Api,
    /// The name of its constant. In lowercase, it is the `action` in the audit trail, so it must not change.
    pub(crate) name: &'static str,
}

impl Route {
    /// Whether `path` is one of the route's full paths.
    pub fn matches(&self, path: &str) -> bool {
        at(path).contains(&self)
    }

    /// Whether it takes rows. The other routes of profiles need only `read`.
    pub fn is_ingest(&self) -> bool {
        matches!(self.api, Api::Ingest | Api::Elasticsearch | Api::Profiles | Api::Grpc)
            && self.access == WRITE
    }

    fn templates(&self) -> impl Iterator<Item = String> {
        self.bases.iter().flat_map(|base| expand(&format!("{base}{}", self.path)))
    }

    fn has_method(&self, method: &Method) -> bool {
        self.methods.contains(&if method == Method::HEAD { "GET" } else { method.as_str() })
    }
}

/// Adds declared routes to a router. Clippy rejects `Router::route` elsewhere.
pub trait Mount<S> {
    /// Serves the route's methods and paths with `handler`. The caller nests the router below the route's bases.
    fn mount<H: Handler<T, S>, T: 'static>(self, route: &Route, handler: H) -> Self;
}

impl<S: Clone + Send + Sync + 'static> Mount<S> for Router<S> {
    #[expect(clippy::disallowed_methods, reason = "the paths are declared")]
    fn mount<H: Handler<T, S>, T: 'static>(mut self, route: &Route, handler: H) -> Self {
        let mut methods = MethodRouter::new();
        for &name in route.methods {
            methods =
                if name == "ANY" { any(handler.clone()) } else { methods.on(filter(name), handler.clone()) };
        }
        for path in expand(route.path) {
            self = self.route(&path, methods.clone());
        }
        self
    }
}

fn filter(name: &str) -> MethodFilter {
    name.parse::<Method>().ok().and_then(|method| method.try_into().ok()).expect("a standard method")
}

/// The paths that a pattern stands for: `/(a|b)/c` is `/a/c` and `/b/c`.
pub fn expand(pattern: &str) -> Vec<String> {
    let Some((before, rest)) = pattern.split_once('(') else { return vec![pattern.to_owned()] };
    let (choices, after) = rest.split_once(')').unwrap_or((rest, ""));
    choices.split('|').flat_map(|choice| expand(&format!("{before}{choice}{after}"))).collect()
}

static BY_TEMPLATE: LazyLock<BTreeMap<String, Vec<&Route>>> = LazyLock::new(|| {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for &route in ALL {
        route.templates().for_each(|template| all.entry(template).or_default().push(route));
    }
    all
});

/// The table's copy of a template that a router has matched, if it is declared.
pub fn declared(template: &str) -> Option<&'static str> {
    BY_TEMPLATE.get_key_value(template).map(|(template, _)| template.as_str())
}

/// The routes of a full path, for all methods. Elasticsearch's are missing: they get only what no other API claims.
pub fn at(path: &str) -> &'static [&'static Route] {
    // axum uses the same matcher, so a request is authorized as the route that serves it.
    static MATCHER: LazyLock<matchit::Router<Vec<&Route>>> = LazyLock::new(|| {
        let mut matcher = matchit::Router::new();
        for (template, mut routes) in BY_TEMPLATE.clone() {
            routes.retain(|route| route.api != Api::Elasticsearch);
            if !routes.is_empty() {
                matcher.insert(template, routes).expect("templates do not conflict");
            }
        }
        matcher
    });
    MATCHER.at(path).map_or(&[], |found| found.value)
}

/// The route of a request, or else the access that it needs to get its 404 or 405.
pub fn find(method: &Method, path: &str) -> Result<&'static Route, Access> {
    let Some(route) = at(path).iter().find(|route| route.has_method(method)) else {
        return unrouted::find(method, path);
    };
    match route.api {
        Api::Ui | Api::Prometheus | Api::Loki if is_ambiguous(path, Some(route)) => Err(Access::Denied),
        Api::Ruler if has_dots(path) => Err(Access::Denied),
        // In a process without a ruler, these requests are for an Elasticsearch index of the page's name.
        Api::Pages if path.contains('_') || method == Method::HEAD && route.access == Access::Known => {
            unrouted::find(method, path)
        }
        _ => Ok(route),
    }
}

/// The access that an HTTP request or gRPC call needs. `path` is the raw path, without the query string.
pub fn access(method: &Method, path: &str) -> Access {
    find(method, path).map_or_else(|access| access, |route| route.access)
}

/// Whether a proxy could take the path for another. Only parameters may be encoded, and not those of admin routes.
fn is_ambiguous(path: &str, route: Option<&Route>) -> bool {
    let may_encode = route.is_some_and(|route| matches!(route.access, READ | WRITE));
    has_dots(path) || path.contains("//") || path.ends_with('/') || path.contains('%') && !may_encode
}

fn has_dots(path: &str) -> bool {
    path.split('/').any(|segment| matches!(segment, "." | ".."))
}
