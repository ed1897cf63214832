//! `/api/v2/silences` and `/api/v2/silence/{id}`.

use std::collections::BTreeMap;

use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
    http::HeaderMap,
    response::IntoResponse,
};
use serde::{Deserialize, Serialize};
use sextant_alert::owner;
use sextant_alert_routing::Matcher;
use sextant_model::Scope;
use uuid::Uuid;

use super::{Answer, Caller, Failure, Query, Shared, Time, blocking, matchers, parse_json, require_json};
use crate::{
    manager::store_error,
    records::{self, Key, Silence, SilenceMatcher},
    silences::{Phase, not_found},
};

/// A silence in JSON. Its fields are optional so that an error can name the one that is missing.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    id: Option<String>,
    #[serde(skip_deserializing)]
    status: Option<Status>,
    #[serde(skip_deserializing)]
    updated_at: Option<Time>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    owner: Option<Scope>,
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    teams: Vec<String>,
    annotations: Option<BTreeMap<String, String>>,
    comment: Option<String>,
    created_by: Option<String>,
    ends_at: Option<Time>,
    matchers: Option<Vec<MatcherBody>>,
    starts_at: Option<Time>,
}

#[derive(Serialize)]
struct Status {
    state: Phase,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct MatcherBody {
    is_equal: Option<bool>,
    is_regex: Option<bool>,
    name: Option<String>,
    value: Option<String>,
}

pub async fn list(State(manager): Shared, Caller(tenant): Caller, Query(params): Query) -> Answer {
    let filter = matchers(&params, "filter")?;
    let mut phases =
        vec![("active", Phase::Active), ("pending", Phase::Pending), ("expired", Phase::Expired)];
    phases.retain(|(name, _)| super::listing::flag(&params, name));
    manager.store.sync().await.map_err(store_error)?;
    let teams = manager.teams.directory.of(&tenant);
    let permit = sextant_server::listing_permit().await;
    let response = blocking(move || {
        let _permit = permit;
        // A filter selects the silences that have this very matcher.
        let is_same =
            |m: &SilenceMatcher, f: &Matcher| (&*m.name, m.op(), &*m.value) == (f.name(), f.op(), f.value());
        let (all, now) = (records::silences(&manager.store.view(), &tenant), manager.clock.now());
        let mut silences: Vec<_> = all
            .filter(|(_, silence)| silence.is_visible_to(&tenant, &teams))
            .filter(|(_, silence)| phases.iter().any(|(_, phase)| *phase == silence.phase(now)))
            .filter(|(_, silence)| filter.iter().all(|f| silence.matchers.iter().any(|m| is_same(m, f))))
            .collect();
        silences.sort_by_key(|(_, silence)| match silence.phase(now) {
            Phase::Active => (Phase::Active, silence.ends_at),
            Phase::Pending => (Phase::Pending, silence.starts_at),
            Phase::Expired => (Phase::Expired, -silence.ends_at),
        });
        sextant_server::json(&Vec::from_iter(
            silences.into_iter().map(|(id, silence)| show(id, silence, now)),
        ))
    });
    Ok(response.await??)
}

pub async fn get(State(manager): Shared, Caller(tenant): Caller, Path(id): Path<String>) -> Answer {
    let id = parse_id(&id)?;
    manager.store.sync().await.map_err(store_error)?;
    let teams = manager.teams.directory.of(&tenant);
    let silence = records::read(&manager.store.view(), &Key::Silence(id).of(&tenant));
    let silence =
        silence.filter(|silence: &Silence| silence.is_visible_to(&tenant, &teams)).ok_or_else(not_found)?;
    Ok(Json(show(id, silence, manager.clock.now())).into_response())
}

pub async fn delete(State(manager): Shared, Caller(tenant): Caller, Path(id): Path<String>) -> Answer<()> {
    Ok(manager.expire_silence(&tenant, parse_id(&id)?).await?)
}

pub async fn post(
    State(manager): Shared,
    Caller(tenant): Caller,
    Query(params): Query,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    require_json(&headers)?;
    let (replaces, silence) = parse(&body)?;
    if let Some(id) = replaces {
        sextant_security::audit::note("id", &id.to_string());
    }
    let wish = owner::wish(params.get("team"), params.get("scope"))?;
    let id = manager.set_silence(&tenant, replaces, silence, &wish).await?;
    sextant_security::audit::note("id", &id.to_string());
    Ok(Json(serde_json::json!({"silenceID": id.to_string()})).into_response())
}

/// A posted silence, and the id of the one that it replaces.
pub fn parse(body: &[u8]) -> Answer<(Option<Uuid>, Silence)> {
    fn required<T>(value: Option<T>, field: &str) -> Answer<T> {
        value.ok_or_else(|| Failure::missing(field))
    }
    let body: Body = parse_json("silence", body)?;
    let matcher = |(index, matcher): (usize, MatcherBody)| {
        Ok(SilenceMatcher {
            is_equal: matcher.is_equal.unwrap_or(true),
            is_regex: required(matcher.is_regex, &format!("matchers.{index}.isRegex"))?,
            name: required(matcher.name, &format!("matchers.{index}.name"))?,
            value: required(matcher.value, &format!("matchers.{index}.value"))?,
        })
    };
    let silence = Silence {
        comment: required(body.comment, "comment")?,
        created_by: required(body.created_by, "createdBy")?,
        ends_at: required(body.ends_at, "endsAt")?.0,
        matchers: required(body.matchers, "matchers")?
            .into_iter()
            .enumerate()
            .map(matcher)
            .collect::<Answer<_>>()?,
        starts_at: required(body.starts_at, "startsAt")?.0,
        annotations: body.annotations.unwrap_or_default(),
        ..Silence::default()
    };
    if silence.matchers.is_empty() {
        return Err(Failure::unprocessable("matchers in body should have at least 1 items"));
    }
    let replaces = body.id.filter(|id| !id.is_empty()).map(|id| id.parse().map_err(|_| not_found()));
    Ok((replaces.transpose()?, silence))
}

fn parse_id(text: &str) -> Answer<Uuid> {
    text.parse().map_err(|_| Failure::unprocessable("silenceID in path must be of type uuid"))
}

fn show(id: Uuid, silence: Silence, now: i64) -> Body {
    let matcher = |SilenceMatcher { name, value, is_regex, is_equal }| MatcherBody {
        is_equal: Some(is_equal),
        is_regex: Some(is_regex),
        name: Some(name),
        value: Some(value),
    };
    Body {
        id: Some(id.to_string()),
        status: Some(Status { state: silence.phase(now) }),
        updated_at: Some(Time(silence.updated_at)),
        owner: silence.owner(),
        teams: silence.stored_owner().names(),
        matchers: Some(silence.label_matchers().cloned().map(matcher).collect()),
        annotations: Some(silence.annotations),
        comment: Some(silence.comment),
        created_by: Some(silence.created_by),
        ends_at: Some(Time(silence.ends_at)),
        starts_at: Some(Time(silence.starts_at)),
    }
}
