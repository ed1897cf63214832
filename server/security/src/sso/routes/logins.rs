//! The routes with which users manage their personal tokens, and admins everyone's sessions.

use std::sync::Arc;

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, State},
};
use http::request::Parts;
use serde_json::{Value, json};
use sextant_config::parse_duration;
use sextant_model::ErrorClass;

use super::{Failure, Service, invalid, not_configured, parameter};
use crate::{
    Identity, Right, audit,
    routes::{self, Mount},
    sso::{
        Kind, Login, Provider, Sessions, User,
        sessions::{SESSION, id_of},
    },
};

const TOKENS_PER_USER_MAX: usize = 50;
const LABEL_CHARS_MAX: usize = 100;
/// Each one costs a read.
const LISTED_MAX: usize = 1000;

type Reply = Result<Json<Value>, Failure>;

pub(super) fn router() -> Router<Arc<Service>> {
    Router::new()
        .mount(routes::TOKENS, list_tokens)
        .mount(routes::CREATE_TOKEN, create_token)
        .mount(routes::REVOKE_TOKEN, revoke_token)
        .mount(routes::SESSIONS, list_sessions)
        .mount(routes::END_SESSIONS, end_sessions)
}

impl Service {
    fn parts(&self) -> Result<(Arc<Provider>, &Sessions), Failure> {
        Ok((self.authenticator.provider().ok_or_else(not_configured)?, self.sessions()?))
    }
}

fn success(data: Value, warning: Option<String>) -> Reply {
    let mut body = json!({"status": "success", "data": data});
    if let Some(warning) = warning {
        body["warnings"] = json!([warning]);
    }
    Ok(Json(body))
}

fn forbidden(reason: impl ToString) -> Failure {
    Failure(ErrorClass::Forbidden, reason.to_string())
}

/// Otherwise, whoever is handed a token could make one that lasts longer.
fn signed_in(request: &Parts) -> Result<&User, Failure> {
    match request.extensions.get::<Identity>().and_then(Identity::login) {
        Some(login) if matches!(login.kind, Kind::Session) => Ok(&login.user),
        _ => Err(forbidden("personal tokens need a session: sign in to the web UI with single sign-on")),
    }
}

fn describe(provider: &Provider, login: &Login) -> Value {
    let (user, is_session) = (&login.user, matches!(login.kind, Kind::Session));
    json!({
        "id": id_of(&login.key),
        "kind": if is_session { "session" } else { "token" },
        "name": user.label,
        "user": user.name,
        "email": user.email,
        "issuer": user.issuer,
        "subject": user.subject,
        "created": if is_session { user.issued_s } else { user.created_s },
        "expires": provider.expiry_s(login),
    })
}

/// The newest first.
fn describe_all(provider: &Provider, logins: &[Login]) -> Value {
    let mut all = Vec::from_iter(logins.iter().map(|login| describe(provider, login)));
    all.sort_by_key(|login| std::cmp::Reverse(login["created"].as_i64()));
    all.into()
}

async fn list_tokens(State(service): State<Arc<Service>>, request: Parts) -> Reply {
    let (provider, sessions) = service.parts()?;
    let tokens = describe_all(&provider, &sessions.personal_tokens(signed_in(&request)?).await?);
    success(json!({"tokens": tokens, "lifetimeMax": provider.token_lifetime_s}), None)
}

async fn create_token(State(service): State<Arc<Service>>, request: Parts, body: Bytes) -> Reply {
    let ((provider, sessions), user) = (service.parts()?, signed_in(&request)?);
    provider.permissions(user).require(Right::Read).map_err(forbidden)?;
    let max_s = provider.token_lifetime_s;
    if max_s == 0 {
        return Err(forbidden("personal tokens are turned off (token_lifetime)"));
    }
    // A lifetime that is overlooked would become the longest one.
    let has_unknown = form_urlencoded::parse(request.uri.query().unwrap_or("").as_bytes())
        .any(|(name, _)| name != "name" && name != "lifetime");
    if has_unknown || !body.is_empty() {
        return Err(invalid("only the query parameters name and lifetime are accepted, and no body"));
    }
    let label = parameter(&request, "name").unwrap_or_default();
    if !(1..=LABEL_CHARS_MAX).contains(&label.trim().chars().count()) || label.contains(char::is_control) {
        return Err(invalid(&format!(
            "the query parameter name needs 1 to {LABEL_CHARS_MAX} printable characters"
        )));
    }
    let lifetime_s = parameter(&request, "lifetime")
        .map_or(Some(max_s), |text| parse_duration(&text).ok()?.as_secs().try_into().ok())
        .filter(|lifetime_s| (1..=max_s).contains(lifetime_s))
        .ok_or_else(|| {
            invalid(&format!("lifetime is not a duration from 1s to {max_s}s (token_lifetime)"))
        })?;
    if !sessions.has_sign_in(user).await? {
        return Err(forbidden("sign in again to create a token"));
    }
    if sessions.personal_tokens(user).await?.len() >= TOKENS_PER_USER_MAX {
        return Err(invalid(&format!("a user has at most {TOKENS_PER_USER_MAX} tokens; revoke one first")));
    }
    let (token, secret) = sessions.issue(user, label.trim(), lifetime_s).await?;
    audit::note("id", &id_of(&token.key));
    let mut data = describe(&provider, &token);
    data["token"] = secret.into();
    success(data, None)
}

async fn revoke_token(State(service): State<Arc<Service>>, Path(id): Path<String>, request: Parts) -> Reply {
    let (_, sessions) = service.parts()?;
    let own = sessions.personal_tokens(signed_in(&request)?).await?;
    end_one(sessions, own.into_iter().find(|token| id_of(&token.key) == id)).await
}

async fn end_one(sessions: &Sessions, login: Option<Login>) -> Reply {
    let login =
        login.ok_or_else(|| Failure(ErrorClass::NotFound, "no session or token has this id".into()))?;
    audit::note("id", &id_of(&login.key));
    audit::note("user", &login.user.name);
    sessions.end(&login).await?;
    success(counts([&login.key]), None)
}

fn counts<'a>(keys: impl IntoIterator<Item = &'a String>) -> Value {
    let (sessions, tokens): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| key.ends_with(SESSION));
    json!({"ended": sessions.len(), "tokens": tokens.len()})
}

fn named_user(request: &Parts) -> Option<String> {
    parameter(request, "user").filter(|user| !user.is_empty())
}

async fn list_sessions(State(service): State<Arc<Service>>, request: Parts) -> Reply {
    let (provider, sessions) = service.parts()?;
    let keys = match named_user(&request) {
        Some(user) => sessions.find_user(&provider.settings.issuer, &user).await?.keys,
        None => sessions.all_keys().await?,
    };
    let warning = (keys.len() > LISTED_MAX)
        .then(|| format!("only {LISTED_MAX} of {} sessions and tokens are listed; name a user", keys.len()));
    let logins = sessions.read_all(keys.into_iter().take(LISTED_MAX).collect()).await?;
    success(describe_all(&provider, &logins), warning)
}

async fn end_sessions(State(service): State<Arc<Service>>, request: Parts) -> Reply {
    match (named_user(&request), parameter(&request, "id")) {
        (Some(user), None) => {
            let (provider, sessions) = service.parts()?;
            let found = sessions.find_user(&provider.settings.issuer, &user).await?;
            sessions.end_all(&found).await?;
            let unknown =
                "no subject is known for this user, so JWTs without this name or address stay valid";
            success(counts(&found.keys), (!found.is_known).then(|| unknown.into()))
        }
        (None, Some(id)) => {
            let (_, sessions) = service.parts()?;
            let keys = sessions.all_keys().await?.into_iter().filter(|key| id_of(key) == id).collect();
            end_one(sessions, sessions.read_all(keys).await?.pop()).await
        }
        _ => Err(invalid("the parameter user is required, or else id")),
    }
}
