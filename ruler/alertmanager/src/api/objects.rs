//! Stores the configurations that a cluster agent makes of AlertmanagerConfig objects.

use std::{collections::HashSet, sync::Arc};

use axum::{Json, body::Bytes, extract::State, response::IntoResponse};
use serde::Deserialize;
use serde_json::json;
use sextant_alert::owner;
use sextant_kubernetes::Verdict;
use sextant_model::{ErrorClass, Scope, ScopedTenant};
use sextant_proto::WriteError;

use super::{Answer, Caller, Failure, Shared, parse_json, teams};
use crate::{manager::Manager, records::TeamConfig, teams::OBJECT_PREFIX};

/// These three keep a response within the 64 KiB that an agent reads.
const CHANGED_MAX: usize = 16;
const REASONS_MAX: usize = 4;
const REASON_BYTES_MAX: usize = 400;

#[derive(Deserialize)]
struct Objects {
    cluster: String,
    /// All that the cluster has, as `NAMESPACE/NAME`. Each keeps its last good version, and the others are deleted.
    /// Without the list, none is deleted.
    existing: Option<HashSet<String>>,
    changed: Vec<Object>,
}

#[derive(Deserialize)]
struct Object {
    namespace: String,
    name: String,
    /// Whether it takes the alerts of its whole cluster.
    #[serde(default)]
    cluster_wide: bool,
    config: String,
}

/// Responds with a verdict for each changed object.
pub async fn post(State(manager): Shared, Caller(caller): Caller, body: Bytes) -> Answer {
    let Objects { cluster, existing, changed } = parse_json("objects", &body)?;
    if changed.len() > CHANGED_MAX {
        return Err(Failure::bad_request(format!("a request may change {CHANGED_MAX} objects")));
    }
    // As in a scope, so that it ends at its only slash.
    let directory = owner_of(&caller, &cluster, None)?;
    let prefix = format!("{OBJECT_PREFIX}{directory}");
    let is_gone = |team: &TeamConfig| {
        team.name.strip_prefix(&prefix).zip(existing.as_ref()).is_some_and(|(name, all)| !all.contains(name))
    };
    teams::remove(&manager, &caller, is_gone).await?;
    let mut verdicts = Vec::new();
    for Object { namespace, name, cluster_wide, config } in changed {
        let owner = owner_of(&caller, &cluster, (!cluster_wide).then_some(&namespace))?;
        let team = TeamConfig::of_object(owner, &format!("{directory}{namespace}/{name}"), config);
        let mut verdict = match store(&manager, &caller, team).await {
            Ok(verdict) => verdict,
            Err(error) if error.class == ErrorClass::Unavailable => return Err(error.into()),
            Err(error) => Verdict::rejected(error.reason),
        };
        verdict.reasons.truncate(REASONS_MAX);
        verdict.reasons.iter_mut().for_each(|text| text.truncate(text.floor_char_boundary(REASON_BYTES_MAX)));
        verdicts.push(verdict);
    }
    Ok(Json(json!({"verdicts": verdicts})).into_response())
}

async fn store(
    manager: &Arc<Manager>,
    caller: &ScopedTenant,
    team: TeamConfig,
) -> Result<Verdict, WriteError> {
    let (_, verdict) = teams::admit(manager, caller, team.clone()).await?;
    teams::store(manager, caller, &team).await.map(|()| verdict)
}

fn owner_of(caller: &ScopedTenant, cluster: &str, namespace: Option<&str>) -> Answer<String> {
    let mut entry = json!({"cluster": cluster});
    if let Some(namespace) = namespace {
        entry["namespace"] = namespace.into();
    }
    let scope = Scope::deserialize(json!([entry]))
        .map_err(|error| Failure::bad_request(format!("invalid cluster or namespace: {error}")))?;
    if !caller.covers(Some(&scope)) {
        let reason = format!("the cluster {cluster:?} is not within your scope");
        return Err(WriteError::new(ErrorClass::Forbidden, reason).into());
    }
    Ok(owner::encode(owner::choose(caller, None, Some(&scope))?.as_ref()))
}
