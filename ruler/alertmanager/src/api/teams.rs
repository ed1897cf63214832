//! Lists, stores and deletes the configurations of teams.

use std::sync::Arc;

use axum::{
    Json,
    body::Bytes,
    extract::{FromRequestParts, Path, State},
    http::{StatusCode, request::Parts},
    response::IntoResponse,
};
use prost::Message;
use serde_json::{Value, json};
use sextant_alert::owner;
use sextant_alert_receivers::{Receiver, Trust};
use sextant_kubernetes::Verdict;
use sextant_kv::{KvError, Priority};
use sextant_model::{ErrorClass, ScopedTenant, TenantId};
use sextant_proto::WriteError;
use sextant_teams::{Owner, Right, shares};

use super::{Answer, Caller, Failure, Query, Shared, blocking, config::read_upload};
use crate::{
    manager::{Manager, store_error},
    owners::share_error,
    records::{TeamConfig, Upload, read, team_configs, teams_prefix},
    setup::Setup,
    teams::{BYTES_MAX, destinations},
};

/// Every new alert is compared with the owner of each.
const PER_TENANT_MAX: usize = 2000;
/// For the uploads within a caller's scope, and for the objects of a namespace.
const PER_TEAM_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 128;

/// The configuration that a request is about, without its content.
pub struct Named {
    pub caller: ScopedTenant,
    pub team: TeamConfig,
}

impl FromRequestParts<Arc<Manager>> for Named {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, manager: &Arc<Manager>) -> Answer<Self> {
        let Caller(caller) = Caller::from_request_parts(parts, manager).await?;
        let Query(params) = Query::from_request_parts(parts, manager).await?;
        let name = Option::<Path<String>>::from_request_parts(parts, manager).await;
        let name = name.map_err(|error| Failure::bad_request(error.body_text()))?;
        let (teams, wish) =
            (manager.teams.directory.of(&caller), owner::wish(params.get("team"), params.get("scope"))?);
        let owner = owner::choose_among(&teams, &caller, Right::Admin, &wish, None)?;
        let name = name.map_or_else(|| "default".to_owned(), |Path(name)| name);
        let mut team = TeamConfig {
            owner: owner::encode(owner.scope()),
            claim: owner.claim(),
            name,
            ..TeamConfig::default()
        };
        if owner.scope().is_none() || team.is_object() {
            return Ok(Self { caller, team });
        }
        let tenant = manager.current(&caller).await?;
        let state = manager.state(&tenant);
        let namesakes = Vec::from_iter(
            state.teams.iter().map(|known| &known.record).filter(|known| known.name == team.name),
        );
        // Teams can have equal scopes, so the named team's own comes first.
        let alike = namesakes.iter().map(|known| (*known, owner_of(manager, &caller, known)));
        let alike = alike.filter(|(_, of)| {
            of.is_like(&owner)
                && params
                    .get("team")
                    .is_none_or(|name| owner.teams().next().is_none() || of.teams().any(|own| own == name))
        });
        if let Some((known, of)) = alike.max_by_key(|(_, of)| of.teams().eq(owner.teams())) {
            team = TeamConfig { upload: None, ..known.clone() }.owned_by(&of);
        } else {
            // Another team may have had this scope when it stored its own.
            while namesakes.iter().any(|known| known.id() == team.id()) {
                team.owner_id = format!("{}~", team.id());
            }
        }
        Ok(Self { caller, team })
    }
}

fn owner_of(manager: &Manager, tenant: &TenantId, team: &TeamConfig) -> Owner {
    manager.teams.directory.of(tenant).current(team.stored_owner(), Right::Admin)
}

pub async fn list(State(manager): Shared, Caller(caller): Caller) -> Answer {
    let tenant = manager.current(&caller).await?;
    let listed = blocking(move || {
        let state = manager.state(&tenant);
        let mut teams = Vec::from_iter(
            state
                .teams
                .iter()
                .filter(|team| owner_of(&manager, &caller, &team.record).is_visible_to(&caller)),
        );
        teams.sort_by_key(|team| (&team.record.owner, &team.record.name));
        Vec::from_iter(teams.into_iter().map(|team| {
            let mut shown = team.setup.as_ref().map_or_else(|| json!({}), |setup| show(&manager, setup));
            shown["name"] = json!(team.record.name);
            let owner = owner_of(&manager, &caller, &team.record);
            shown["owner"] = json!(owner.scope());
            if owner.teams().next().is_some() {
                shown["teams"] = json!(owner.names());
            }
            shown["error"] =
                json!(owner.is_suspended().then_some(owner::SUSPENDED).or(team.error.as_deref()));
            // An object can take even a user name from a Secret.
            if let Some(setup) = team.setup.as_ref().filter(|_| !team.record.is_object()) {
                shown["config"] = json!(setup.config.redacted);
            }
            shown
        }))
    });
    Ok(Json(listed.await?).into_response())
}

fn show(manager: &Manager, Setup { config, .. }: &Setup) -> Value {
    let receiver = |receiver: &Receiver| {
        let integrations = manager.courier.integrations(&config.global, receiver, &Trust::Tenant);
        json!({"name": receiver.name(), "integrations": Vec::from_iter(integrations.iter().map(|one| one.name()))})
    };
    json!({
        "matchers": Vec::from_iter(config.route.matchers.iter().map(ToString::to_string)),
        "receivers": Vec::from_iter(config.receivers.iter().map(receiver)),
    })
}

pub async fn post(State(manager): Shared, Named { caller, mut team }: Named, body: Bytes) -> Answer {
    if team.name.len() > NAME_BYTES_MAX || team.name.contains(|c: char| c == '/' || c.is_control()) {
        let reason = format!("a name has at most {NAME_BYTES_MAX} bytes, and no slash or control character");
        return Err(Failure::bad_request(reason));
    }
    team.upload = Some(parse(body).await?);
    let (_, verdict) = admit(&manager, &caller, team.clone()).await?;
    store(&manager, &caller, &team).await?;
    Ok((StatusCode::CREATED, Json(json!({"status": "success", "warnings": verdict.reasons}))).into_response())
}

pub async fn delete(State(manager): Shared, Named { caller, team }: Named) -> Answer<()> {
    Ok(remove(&manager, &caller, |stored| stored.key() == team.key()).await?)
}

pub(super) async fn parse(body: Bytes) -> Answer<Upload> {
    if body.len() > BYTES_MAX {
        let reason =
            format!("the body has {} bytes; the limit for a team's configuration is {BYTES_MAX}", body.len());
        return Err(WriteError::new(ErrorClass::TooLarge, reason).into());
    }
    blocking(move || read_upload(&body)).await?.map_err(Failure::bad_request)
}

pub(super) async fn admit(
    manager: &Arc<Manager>,
    caller: &TenantId,
    team: TeamConfig,
) -> Result<(Setup, Verdict), WriteError> {
    let (tenant, manager) = (manager.current(caller).await?, manager.clone());
    let (file, team) = blocking(move || (team.file(), team)).await?;
    let addresses = destinations::resolve(&file, &*manager.transport).await;
    let admitted = blocking(move || {
        let main = manager.state(&tenant).setup.clone();
        manager.teams.admit(&team, &main, &addresses)
    });
    admitted.await?.map_err(|reason| WriteError::new(ErrorClass::BadRequest, reason))
}

pub(super) async fn stored(
    manager: &Manager,
    caller: &ScopedTenant,
    named: &TeamConfig,
) -> Result<(Upload, Arc<Setup>), WriteError> {
    let tenant = manager.current(caller).await?;
    let state = manager.state(&tenant);
    let found = state.teams.iter().find(|team| team.record.key() == named.key());
    let own = found.filter(|team| owner_of(manager, caller, &team.record).is_within(caller));
    own.and_then(|team| team.record.upload.clone().zip(team.setup.clone())).ok_or_else(|| {
        WriteError::new(
            ErrorClass::NotFound,
            format!("this owner has no configuration {:?} in use", named.name),
        )
    })
}

pub(super) async fn store(
    manager: &Manager,
    caller: &ScopedTenant,
    team: &TeamConfig,
) -> Result<(), WriteError> {
    let key = team.key().of(caller);
    let is_of_same_team =
        |other: &&TeamConfig| match (team.name.rsplit_once('/'), other.name.rsplit_once('/')) {
            (Some((namespace, _)), Some((other, _))) => namespace == other,
            (None, None) => caller.scope().is_some() && other.stored_owner().is_within(caller),
            _ => false,
        };
    let teams = manager.teams.directory.of(caller);
    let holder = |team: &TeamConfig| match Vec::from_iter(team.name.split('/'))[..] {
        [_, cluster, namespace, _] => shares::holder(&teams.of_namespace(Some(cluster), namespace).claim()),
        _ => shares::holder(&team.claim),
    };
    let share = manager.byte_share(caller, &teams_prefix(caller), &team.claim, team.encoded_len());
    let stored = manager.store.update(|table, transaction| {
        match read::<TeamConfig>(table, &key) {
            Some(known) if known == *team => return Ok(Ok(())),
            Some(known) if owner_of(manager, caller, &known).is_within(caller) => {}
            Some(_) => return Ok(Err(WriteError::new(ErrorClass::Forbidden, "its owner is outside your scope"))),
            None => {
                let all = Vec::from_iter(team_configs(table, caller));
                let has_room = all.len() < PER_TENANT_MAX
                    || shares::has_room(all.iter().map(holder), &holder(team), 1, PER_TENANT_MAX);
                if !has_room || all.iter().filter(is_of_same_team).count() >= PER_TEAM_MAX {
                    return Err(KvError::Limit(format!(
                        "a team may have {PER_TEAM_MAX} configurations, and a tenant {PER_TENANT_MAX}; delete one first"
                    )));
                }
            }
        }
        transaction.limit_growth(share.max, Priority::High, teams_prefix(caller));
        transaction.put(&key, team.encode_to_vec());
        Ok(Ok(()))
    });
    stored.await.map_err(|error| share_error(share, error))?
}

/// Deletes the chosen configurations within the caller's scope.
pub(super) async fn remove(
    manager: &Manager,
    caller: &ScopedTenant,
    is_chosen: impl Fn(&TeamConfig) -> bool,
) -> Result<(), WriteError> {
    manager.store.sync().await.map_err(store_error)?;
    let removed = manager.store.update(|table, transaction| {
        let own =
            team_configs(table, caller).filter(|team| owner_of(manager, caller, team).is_within(caller));
        own.filter(&is_chosen).for_each(|team| transaction.delete(team.key().of(caller)));
        Ok(())
    });
    removed.await.map_err(store_error)?;
    owner::confirm_access()
}
