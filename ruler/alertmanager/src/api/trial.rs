//! Sends a test alert to a team's receivers. It passes no route or silence, and nothing is stored.

use std::{collections::HashSet, sync::Arc, time::Duration};

use axum::{Json, body::Bytes, extract::State, response::IntoResponse};
use futures::future::join_all;
use serde_json::{Value, json};
use sextant_alert::{Alert, Notification, scope};
use sextant_alert_receivers::Memo;
use sextant_model::{ErrorClass, Labels, ScopedTenant};
use sextant_proto::WriteError;
use uuid::Uuid;

use super::{
    Answer, Failure, Shared,
    teams::{self, Named},
};
use crate::{dispatch::FIRST, manager::Manager, setup::Target};

const INTEGRATIONS_MAX: usize = 20;
/// Between two tests of a team on one ruler.
const INTERVAL_MS_MIN: i64 = 1000;
const TIMEOUT: Duration = Duration::from_secs(15);

/// Tests the configuration in the body, or else the stored one.
pub async fn post(State(manager): Shared, Named { caller, mut team }: Named, body: Bytes) -> Answer {
    let setup = if body.is_empty() {
        teams::stored(&manager, &caller, &team).await?.1
    } else {
        team.upload = Some(teams::parse(body).await?);
        Arc::new(teams::admit(&manager, &caller, team).await?.0)
    };
    let (mut routes, mut seen) = (setup.config.route.all(), HashSet::new());
    routes.retain(|route| seen.insert(route.receiver.clone()));
    let targets = Vec::from_iter(routes.into_iter().flat_map(|route| setup.targets(route)));
    if targets.len() > INTEGRATIONS_MAX {
        return Err(Failure::bad_request(format!("a test may have {INTEGRATIONS_MAX} integrations")));
    }
    check_rate(&manager, &caller)?;
    Ok(Json(join_all(targets.into_iter().map(|target| send(&manager, target))).await).into_response())
}

fn check_rate(manager: &Manager, tenant: &ScopedTenant) -> Result<(), WriteError> {
    let (now, mut tested_at) = (manager.clock.now(), manager.tested_at.lock());
    tested_at.retain(|_, time| (0..INTERVAL_MS_MIN).contains(&(now - *time)));
    let key = format!("{}/{}", tenant.id(), tenant.team().unwrap_or_default());
    if tested_at.contains_key(&key) {
        return Err(WriteError::new(ErrorClass::TooManyRequests, "a team may send one test per second"));
    }
    tested_at.insert(key, now);
    Ok(())
}

async fn send(manager: &Manager, target: &Target) -> Value {
    let labels = Labels::from_pairs([("alertname", "SextantTest"), ("severity", "info")]).unwrap_or_default();
    let (labels, id) = (scope::confine(target.owner.as_ref(), labels), Uuid::new_v4().to_string());
    let annotations = [("summary".to_owned(), "This is a test of a receiver.".to_owned())].into();
    let notification = Notification {
        receiver: target.route.receiver.clone(),
        // With a real group's key, it would update that group's incident.
        group_key: format!("test/{id}"),
        group_labels: labels.clone(),
        reason: FIRST.to_owned(),
        alerts: vec![Alert { labels, annotations, starts_at: manager.clock.now(), ..Alert::default() }],
        external_url: manager.external_url.clone(),
        idempotency_key: id,
    };
    let sent = async {
        manager.transport.prepare(target, &target.templates, notification, &Memo::new()).await?.await
    };
    let error = match tokio::time::timeout(TIMEOUT, sent).await {
        Ok(result) => result.err().map(|error| error.to_string()),
        Err(_) => Some(format!("no response within {TIMEOUT:?}")),
    };
    json!({"receiver": target.route.receiver, "integration": target.integration.name(), "error": error})
}
