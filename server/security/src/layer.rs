//! Middleware that authenticates a request, and checks the permission and tenants that its path needs. Rejected
//! requests never reach a handler.
//!
//! [`HttpAuthLayer`] and [`GrpcAuthLayer`] are for client-facing listeners, and must be outermost so that they see the
//! full path. [`RoleLayer`] is for services that other roles call.

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header, request::Parts};
use serde_json::{Map, Value, json};
use sextant_model::{ErrorClass, ScopedTenant, Tenancy, TenantId};
use tonic::server::NamedService;
use tower::{Layer, Service};

use crate::{
    admission::{ACCESS_CHANGED, Admission},
    audit,
    credentials::{Authenticator, ID_TOKEN_HEADER},
    error::AuthError,
    grant::Grant,
    identity::{Identity, Right},
    routes::{Access, DELETE_SILENCE, MCP, SET_SILENCE, find},
    sso::Resource,
    tenants::{TENANT_HEADER, apply_thanos_tenant, named_tenants, tenants_of},
    tls::{ClusterKey, Peer, Role},
};

/// A request extension: a value for `Authorization` that counts if the request's own is missing or not accepted.
#[derive(Clone)]
pub struct FallbackCredential(pub HeaderValue);

/// Makes the access decision for requests.
#[derive(Clone, Debug)]
struct Gate {
    authenticator: Authenticator,
    tenancy: Tenancy,
}

impl Gate {
    /// Admits or rejects a request. An admitted one has its identity in its extensions and its tenants in
    /// `X-Scope-OrgID`.
    async fn admit<B>(
        &self,
        mut request: Request<B>,
        resource: Option<&Resource>,
    ) -> Result<Request<B>, AuthError> {
        for name in
            [header::AUTHORIZATION, header::COOKIE, const { HeaderName::from_static(ID_TOKEN_HEADER) }]
        {
            if let header::Entry::Occupied(mut secrets) = request.headers_mut().entry(name) {
                // This hides the values from the headers' `Debug` output.
                secrets.iter_mut().for_each(|value| value.set_sensitive(true));
            }
        }
        // A stated `multi_tenancy` already decides the tenant of every write, and a sender's rows must stay there.
        if self.tenancy == Tenancy::Optional {
            apply_thanos_tenant(&mut request)?;
        }
        // Handlers take scopes from this header, so a client must not supply one.
        if request.headers().get_all(TENANT_HEADER).iter().any(|value| value.as_bytes().contains(&b'{')) {
            if self.tenancy != Tenancy::Off {
                named_tenants(request.headers())?;
            }
            request.headers_mut().remove(TENANT_HEADER);
        }
        if self.authenticator.is_open_to_all() {
            request.extensions_mut().insert(Identity::everyone());
            return Ok(request);
        }
        // Without a route there is no handler, only a 404 or 405 that clients probe for.
        let route = find(request.method(), request.uri().path());
        let (access, applies_scope) = route.map_or_else(
            |access| (access, access != Access::Tenants(Right::Admin)),
            |route| (route.access, route.applies_scope),
        );
        if access == Access::Open {
            return Ok(request);
        }
        let (parts, body) = request.into_parts();
        let decided =
            self.decide(access, applies_scope, &parts, resource).await.and_then(|(identity, tenants)| {
                // Every agent and sender has `write`, which alone must not switch off the pager.
                if route.is_ok_and(|route| [SET_SILENCE, DELETE_SILENCE].contains(&route)) {
                    identity.restrict(Right::Read, &ScopedTenant::ids(&tenants))?;
                }
                Ok((identity, tenants))
            });
        self.authenticator.decided(decided.as_ref().err());
        let (identity, tenants) = decided?;
        let mut request = Request::from_parts(parts, body);
        match HeaderValue::try_from(
            tenants.iter().map(ScopedTenant::with_team_names).collect::<Vec<_>>().join("|"),
        ) {
            Ok(joined) if !joined.is_empty() => _ = request.headers_mut().insert(TENANT_HEADER, joined),
            _ => _ = request.headers_mut().remove(TENANT_HEADER),
        }
        if let Access::Tenants(right) = access
            && route.is_ok_and(|route| Admission::is_needed(route, &tenants))
        {
            let (authenticator, identity, tenants) =
                (self.authenticator.clone(), identity.clone(), tenants.clone());
            request.extensions_mut().insert(Arc::new(Admission { authenticator, identity, right, tenants }));
        }
        if access == Access::Tenants(Right::Read) {
            let grant = Grant::new(self.authenticator.clone(), identity.clone(), tenants.into());
            request.extensions_mut().insert(grant);
        }
        request.extensions_mut().insert(identity);
        Ok(request)
    }

    /// Authenticates and authorizes a request. Returns its identity and the tenants it may access.
    async fn decide(
        &self,
        access: Access,
        applies_scope: bool,
        request: &Parts,
        resource: Option<&Resource>,
    ) -> Result<(Identity, Vec<ScopedTenant>), AuthError> {
        let mut identity = match (
            self.authenticator.authenticate_for(&request.headers, resource).await,
            request.extensions.get(),
        ) {
            (Err(error), Some(FallbackCredential(value))) => {
                let headers = HeaderMap::from_iter([(header::AUTHORIZATION, value.clone())]);
                let second = self.authenticator.authenticate(&headers).await;
                second.map_err(|second| if error == AuthError::Busy { error } else { second })?
            }
            (decided, _) => decided?,
        };
        audit::identify(&identity);
        let decided = self.authorize(access, applies_scope, &mut identity, &request.headers);
        if let Err(error) = &decided {
            tracing::debug!(credential = identity.name(), %error, "rejected a request");
        }
        decided.map(|tenants| (identity, tenants))
    }

    /// Whether `anonymous` counts as all tenants, because no request can reach another.
    fn has_one_tenant(&self) -> bool {
        match self.tenancy {
            Tenancy::Off => true,
            Tenancy::Optional => self.authenticator.grants_only(&TenantId::anonymous()),
            Tenancy::Required => false,
        }
    }

    fn authorize(
        &self,
        access: Access,
        applies_scope: bool,
        identity: &mut Identity,
        headers: &HeaderMap,
    ) -> Result<Vec<ScopedTenant>, AuthError> {
        match access {
            Access::Open | Access::Known => Ok(Vec::new()),
            Access::Tenants(right) => {
                identity.require(right)?;
                let tenants = tenants_of(headers, identity, self.tenancy)?;
                audit::name_tenants(&tenants);
                if applies_scope {
                    return identity.restrict(right, &tenants);
                }
                let whole = Vec::from_iter(tenants.iter().map(TenantId::unrestricted));
                identity.authorize(right, &whole)?;
                Ok(whole)
            }
            Access::AnyTenant(right) => {
                *identity = identity.unscoped(right)?;
                Ok(Vec::new())
            }
            Access::AllTenants(right) if self.has_one_tenant() => {
                identity.authorize(right, &[TenantId::anonymous().unrestricted()]).map(|()| Vec::new())
            }
            Access::AllTenants(right) => {
                identity.authorize_all(right)?;
                Ok(named_tenants(headers)?.iter().flatten().map(TenantId::unrestricted).collect())
            }
            Access::Denied => Err(AuthError::UnknownPath),
        }
    }
}

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// For axum: `router.layer(HttpAuthLayer::new(authenticator, tenancy))`.
#[derive(Clone, Debug)]
pub struct HttpAuthLayer(Gate);

impl HttpAuthLayer {
    /// Requires credentials, unless the authenticator is open to all.
    pub fn new(authenticator: Authenticator, tenancy: Tenancy) -> Self {
        Self(Gate { authenticator, tenancy })
    }
}

impl<S> Layer<S> for HttpAuthLayer {
    type Service = HttpAuth<S>;

    fn layer(&self, inner: S) -> HttpAuth<S> {
        HttpAuth { inner, gate: self.0.clone() }
    }
}

/// The service that [`HttpAuthLayer`] creates.
#[derive(Clone, Debug)]
pub struct HttpAuth<S> {
    inner: S,
    gate: Gate,
}

impl<S, B, R> Service<Request<B>> for HttpAuth<S>
where
    S: Service<Request<B>, Response = Response<R>> + Clone + Send + 'static,
    S::Future: Send,
    B: Send + 'static,
    R: From<String>,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = Boxed<Result<Response<R>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (gate, mut inner) = (self.gate.clone(), ready(&mut self.inner));
        let (parts, body) = request.into_parts();
        let resource = if parts.uri.path() == MCP.path { gate.authenticator.resource(&parts) } else { None };
        let request = Request::from_parts(parts, body);
        Box::pin(async move {
            let mut request = match gate.admit(request, resource.as_ref()).await.inspect_err(audit::explain) {
                Ok(request) => request,
                Err(error) => {
                    return Ok(refusal(&error, gate.authenticator.offers_sign_in(), resource.as_ref()));
                }
            };
            let Some(admission) = request.extensions_mut().remove::<Arc<Admission>>() else {
                return inner.call(request).await;
            };
            let response = admission.clone().around(inner.call(request)).await?;
            let may_repeat = admission.right == Right::Read
                || matches!(response.status(), StatusCode::FORBIDDEN | StatusCode::NOT_FOUND);
            Ok(if may_repeat && admission.is_outdated() {
                error_response(ErrorClass::Unavailable, ACCESS_CHANGED, Map::new())
            } else {
                response
            })
        })
    }
}

/// Takes the service that was polled for readiness, and leaves a clone in its place.
fn ready<S: Clone>(inner: &mut S) -> S {
    let clone = inner.clone();
    std::mem::replace(inner, clone)
}

/// An error response in the format of the Prometheus HTTP API.
fn error_response<R: From<String>>(
    class: ErrorClass,
    message: &str,
    more: Map<String, Value>,
) -> Response<R> {
    let mut body = json!({"status": "error", "errorType": class.prometheus(), "error": message});
    more.into_iter().for_each(|(key, value)| body[key] = value);
    let mut response = Response::new(R::from(body.to_string()));
    *response.status_mut() = StatusCode::from_u16(class.http()).unwrap_or(StatusCode::FORBIDDEN);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if class == ErrorClass::Unavailable {
        headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

fn refusal<R: From<String>>(
    error: &AuthError,
    offers_sign_in: bool,
    resource: Option<&Resource>,
) -> Response<R> {
    let mut more = Map::new();
    if offers_sign_in && *error == AuthError::Unauthenticated {
        more.insert("sso".to_owned(), true.into());
    }
    if let Some(hint) = resource.and_then(|resource| resource.hint(error)) {
        more.insert("hint".to_owned(), hint.into());
    }
    let mut response = error_response(error.class(), &error.to_string(), more);
    let headers = response.headers_mut();
    for challenge in error.challenges() {
        headers.append(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
    // MCP clients read only the first challenge.
    if *error == AuthError::Unauthenticated
        && let Some(bearer) = resource.and_then(Resource::challenge)
    {
        let basic = headers.insert(header::WWW_AUTHENTICATE, bearer);
        if let Some(basic) = basic {
            headers.append(header::WWW_AUTHENTICATE, basic);
        }
    }
    response
}

/// For tonic: `Server::builder().layer(GrpcAuthLayer::new(authenticator, tenancy))`.
#[derive(Clone, Debug)]
pub struct GrpcAuthLayer(Gate);

impl GrpcAuthLayer {
    /// Requires credentials, unless the authenticator is open to all.
    pub fn new(authenticator: Authenticator, tenancy: Tenancy) -> Self {
        Self(Gate { authenticator, tenancy })
    }
}

impl<S> Layer<S> for GrpcAuthLayer {
    type Service = GrpcAuth<S>;

    fn layer(&self, inner: S) -> GrpcAuth<S> {
        GrpcAuth { inner, gate: self.0.clone() }
    }
}

/// The service that [`GrpcAuthLayer`] creates.
#[derive(Clone, Debug)]
pub struct GrpcAuth<S> {
    inner: S,
    gate: Gate,
}

impl<S: NamedService> NamedService for GrpcAuth<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B, R> Service<Request<B>> for GrpcAuth<S>
where
    S: Service<Request<B>, Response = Response<R>> + Clone + Send + 'static,
    S::Future: Send,
    B: Send + 'static,
    R: Default,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = Boxed<Result<Response<R>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        // Browsers send cookies to every port of a host, and these listeners do not check origins.
        request.headers_mut().remove(header::COOKIE);
        let (gate, mut inner) = (self.gate.clone(), ready(&mut self.inner));
        Box::pin(async move {
            match gate.admit(request, None).await.inspect_err(audit::explain) {
                Ok(request) => inner.call(request).await,
                Err(error) => Ok(status(&error).into_http()),
            }
        })
    }
}

fn status(error: &AuthError) -> tonic::Status {
    tonic::Status::new(tonic::Code::from(error.class().grpc()), error.to_string())
}

/// Restricts a service to the roles of a cluster.
#[derive(Clone, Debug)]
pub struct RoleLayer(Callers);

#[derive(Clone, Debug)]
enum Callers {
    All,
    WithRole(Vec<Role>),
    WithKey(ClusterKey),
}

impl RoleLayer {
    /// Callers need a certificate that names one of these roles.
    pub fn requiring(roles: Vec<Role>) -> Self {
        Self(Callers::WithRole(roles))
    }

    /// Callers must have proven this key to the listener.
    pub fn proving(key: ClusterKey) -> Self {
        Self(Callers::WithKey(key))
    }

    /// Allows any caller. Used if the cluster has neither certificates nor a key.
    pub fn open_to_all() -> Self {
        Self(Callers::All)
    }
}

impl<S> Layer<S> for RoleLayer {
    type Service = RoleService<S>;

    fn layer(&self, inner: S) -> RoleService<S> {
        RoleService { inner, callers: self.0.clone() }
    }
}

/// The service that [`RoleLayer`] creates.
#[derive(Clone, Debug)]
pub struct RoleService<S> {
    inner: S,
    callers: Callers,
}

impl<S> RoleService<S> {
    fn check<B>(&self, request: &Request<B>) -> Result<(), AuthError> {
        let peer = request.extensions().get::<Peer>();
        let roles = match &self.callers {
            Callers::All => return Ok(()),
            Callers::WithKey(_) if peer.is_some_and(|peer| peer.has_key) => return Ok(()),
            Callers::WithKey(key) if key.admits_previous_release() => return Ok(()),
            Callers::WithKey(_) => return Err(AuthError::NoKey),
            Callers::WithRole(roles) => roles,
        };
        match peer.and_then(|peer| peer.identity.as_ref()) {
            None => Err(AuthError::NoCertificate),
            Some(peer) if peer.has_any(roles) => Ok(()),
            Some(peer) => {
                tracing::warn!(
                    subject = peer.subject,
                    path = request.uri().path(),
                    "rejected a call that the client certificate's roles do not allow"
                );
                Err(AuthError::NoRole(roles.clone()))
            }
        }
    }
}

impl<S: NamedService> NamedService for RoleService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B, R> Service<Request<B>> for RoleService<S>
where
    S: Service<Request<B>, Response = Response<R>, Error = Infallible>,
    S::Future: Send + 'static,
    R: Default + Send + 'static,
{
    type Response = Response<R>;
    type Error = Infallible;
    type Future = Boxed<Result<Response<R>, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        match self.check(&request) {
            Ok(()) => Box::pin(self.inner.call(request)),
            Err(error) => Box::pin(std::future::ready(Ok(status(&error).into_http()))),
        }
    }
}
