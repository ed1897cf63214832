//! The routes that begin and end sessions.

mod logins;

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::State,
    middleware::map_response,
    response::{AppendHeaders, Html, IntoResponse, Response},
};
use http::{StatusCode, header, request::Parts};
use serde_json::json;
use sextant_model::ErrorClass;

use super::{
    Address, Provider, Sessions,
    flow::{Attempt, Failure},
    site::{SESSION_COOKIE, Site, cookies, return_target},
};
use crate::{
    AuthError, Authenticator, audit,
    oidc::error_code,
    routes::{self, Mount},
};

/// Each attempt has a cookie of its own, so that several tabs can sign in at once.
const ATTEMPT_COOKIE: &str = "sextant_login_";
const ATTEMPT_LIFETIME_S: i64 = 900;
/// Older attempts are dropped before their cookies exceed a proxy's limit for a header.
const ATTEMPTS_BYTES_MAX: usize = 4096;

struct Service {
    authenticator: Authenticator,
    address: Arc<Address>,
}

/// The routes of single sign-on. `external_url` is where people reach Sextant, and `has_tls` whether the listener uses TLS.
/// The caller must refuse changes from other origins.
pub fn routes(authenticator: Authenticator, external_url: Option<&str>, has_tls: bool) -> Router {
    let address = Arc::new(Address::new(external_url, has_tls));
    authenticator.serve_at(address.clone());
    let private = [(header::CACHE_CONTROL, "no-store"), (header::REFERRER_POLICY, "no-referrer")];
    logins::router()
        .mount(routes::SIGN_IN, sign_in)
        .mount(routes::SIGN_IN_CALLBACK, callback)
        .mount(routes::SIGN_OUT, sign_out)
        .mount(routes::PROTECTED_RESOURCE, protected_resource)
        .route_layer(map_response(move |response: Response| std::future::ready((private.clone(), response))))
        .with_state(Arc::new(Service { authenticator, address }))
}

fn not_configured() -> Failure {
    Failure(ErrorClass::NotFound, "single sign-on is not configured".into())
}

fn invalid(reason: &str) -> Failure {
    Failure(ErrorClass::BadRequest, reason.into())
}

impl Service {
    fn provider(&self, request: &Parts) -> Result<(Arc<Provider>, Site), Failure> {
        let provider = self.authenticator.provider().ok_or_else(not_configured)?;
        let site = self.address.site(&provider, request);
        Ok((provider, site.ok_or_else(|| invalid("the Host or X-Forwarded headers are invalid"))?))
    }

    fn sessions(&self) -> Result<&Sessions, Failure> {
        self.authenticator.sessions().ok_or_else(not_configured)
    }

    async fn begin(&self, request: &Parts, target: &str) -> Result<Response, Failure> {
        let (provider, site) = self.provider(request)?;
        if !provider.has_client() {
            return Err(not_configured());
        }
        // The cookie must be set for the callback's host. A proxy may hide the host, so this is tried only once.
        let accept = request.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
        if accept.is_some_and(|accept| accept.contains("text/html"))
            && Site::of_request(request, self.address.has_tls).is_some_and(|seen| seen.host() != site.host())
            && parameter(request, "moved").is_none()
        {
            let url = format!("{}{}?moved&return_to={}", site.root, routes::SIGN_IN.path, encoded(target));
            return Ok(redirect(&url, Vec::new()));
        }
        let attempt = Attempt::new(target)?;
        let url = Box::pin(provider.authorization_url(&site, &attempt)).await?;
        let name = site.cookie_name(ATTEMPT_COOKIE) + &attempt.state()[..8];
        let mut set = vec![site.set_cookie(&name, &attempt.0, ATTEMPT_LIFETIME_S)];
        let mut bytes = attempt.0.len();
        // Browsers list the oldest cookie first.
        for (name, earlier) in attempts(request, &site).into_iter().rev() {
            bytes += name.len() + earlier.0.len();
            set.extend((bytes > ATTEMPTS_BYTES_MAX).then(|| site.set_cookie(name, "", 0)));
        }
        Ok(redirect(url.as_str(), set))
    }

    /// Sets `target` as soon as it is known, so that a retry can keep it.
    async fn complete(&self, request: &Parts, target: &mut String) -> Result<Response, Failure> {
        let (provider, site) = self.provider(request)?;
        let state = parameter(request, "state").unwrap_or_default();
        let found = attempts(request, &site).into_iter().find(|(_, attempt)| attempt.state() == state);
        let (attempt_name, attempt) = found.filter(|_| provider.has_client()).ok_or_else(|| {
            invalid("its state is unknown: it began in another browser, has expired, or is already complete")
        })?;
        *target = attempt.target().unwrap_or_default();
        // RFC 9207.
        if parameter(request, "iss").is_some_and(|issuer| issuer != provider.settings.issuer) {
            return Err(Failure(ErrorClass::Unauthenticated, "the response is from another issuer".into()));
        }
        if let Some(error) = parameter(request, "error") {
            let reason = format!("the identity provider refused it ({})", error_code(&error));
            return Err(Failure(ErrorClass::Unauthenticated, reason));
        }
        let code = parameter(request, "code").ok_or_else(|| invalid("the response has no code"))?;
        let user = Box::pin(provider.redeem(&site, &attempt, &code, self.sessions()?)).await?;
        let name = site.cookie_name(SESSION_COOKIE);
        let value = self.sessions()?.begin(&name, &user).await?;
        let set =
            vec![site.set_cookie(&name, &value, provider.lifetime_s), site.set_cookie(attempt_name, "", 0)];
        Ok(redirect(&format!("{}/{target}", site.prefix()), set))
    }
}

async fn sign_in(State(service): State<Arc<Service>>, request: Parts) -> Response {
    let Some(target) = return_target(&parameter(&request, "return_to").unwrap_or_default()) else {
        return invalid("return_to is not a path of Sextant").page("");
    };
    service.begin(&request, &target).await.unwrap_or_else(|failure| failure.page(&target))
}

async fn callback(State(service): State<Arc<Service>>, request: Parts) -> Response {
    let mut target = String::new();
    service.complete(&request, &mut target).await.unwrap_or_else(|failure| failure.page(&target))
}

/// Needs no valid credential, so that it also clears the cookie of a session that is over.
async fn sign_out(State(service): State<Arc<Service>>, request: Parts) -> Result<Response, Failure> {
    let (_, site) = service.provider(&request)?;
    let resource = service.authenticator.resource(&request);
    match service.authenticator.authenticate_for(&request.headers, resource.as_ref()).await {
        Ok(identity) => {
            audit::identify(&identity);
            let login = identity
                .login()
                .ok_or_else(|| invalid("to revoke this credential, remove it from auth.file"))?;
            service.sessions()?.end(login).await?;
        }
        Err(AuthError::Unauthenticated) => {}
        Err(error) => return Err(Failure(error.class(), error.to_string())),
    }
    Ok((StatusCode::NO_CONTENT, [site.set_cookie(&site.cookie_name(SESSION_COOKIE), "", 0)]).into_response())
}

/// Tells MCP clients where to get a token (RFC 9728).
async fn protected_resource(
    State(service): State<Arc<Service>>,
    request: Parts,
) -> Result<Response, Failure> {
    let (provider, site) = service.provider(&request)?;
    let path = if request.uri.path().ends_with(routes::MCP.path) { routes::MCP.path } else { "" };
    let metadata = provider.issuer.metadata().await?;
    let document = json!({
        "resource": site.root + path,
        "authorization_servers": [provider.settings.issuer],
        "scopes_supported": provider.scopes(&metadata),
    });
    Ok(Json(document).into_response())
}

/// The sign-ins that the browser has begun, with the names of their cookies.
fn attempts<'a>(request: &'a Parts, site: &Site) -> Vec<(&'a str, Attempt)> {
    let prefix = site.cookie_name(ATTEMPT_COOKIE);
    let own =
        cookies(&request.headers).filter(|(name, value)| name.starts_with(&prefix) && !value.is_empty());
    own.map(|(name, value)| (name, Attempt(value.to_owned()))).collect()
}

fn parameter(request: &Parts, name: &str) -> Option<String> {
    let mut pairs = form_urlencoded::parse(request.uri.query()?.as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

fn encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

fn redirect(location: &str, cookies: Vec<(header::HeaderName, String)>) -> Response {
    (StatusCode::SEE_OTHER, [(header::LOCATION, location)], AppendHeaders(cookies)).into_response()
}

impl Failure {
    fn respond(&self, body: impl IntoResponse) -> Response {
        audit::explain(&self.1);
        (StatusCode::from_u16(self.0.http()).unwrap_or(StatusCode::FORBIDDEN), body).into_response()
    }

    fn page(&self, target: &str) -> Response {
        let escape = |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
        let (reason, page, target) = (escape(&self.1), escape(target), encoded(target));
        self.respond(Html(format!(
            include_str!("failed.html"),
            reason = reason,
            page = page,
            target = target
        )))
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        self.respond(Json(json!({"status": "error", "errorType": self.0.prometheus(), "error": self.1})))
    }
}
