//! The routes that list a tenant's clusters and retire one. They change only the alerting state, so queriers serve them too.

use std::time::Duration;

use axum::{
    Extension, Json, Router,
    extract::{RawQuery, State},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use prost::Message;
use serde_json::{Value, json};
use sextant_changes::params::rfc3339;
use sextant_kv::{KvError, Store};
use sextant_model::{ErrorClass, ScopedTenant, TenantId, clock};
use sextant_security::routes::{self, Mount};
use sextant_server::{Params, Tenants, error};
use tokio::time::{Instant, sleep};

use super::record::{self, Cluster, Presence, Silence};

/// A cluster that has just begun to send is recorded within this time.
const RECORD_WAIT: Duration = Duration::from_secs(8);
/// After this, the response says that the cluster is still leaving.
const DEPARTURE_WAIT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) fn routes(store: Store) -> Router {
    Router::new().mount(routes::CLUSTERS, list).mount(routes::RETIRE_CLUSTER, retire).with_state(store)
}

async fn list(
    State(store): State<Store>,
    Extension(Tenants(tenants)): Extension<Tenants>,
    RawQuery(query): RawQuery,
) -> Response {
    if let Err(bad) = Params::parse(query.as_deref(), b"").check_known(&[]) {
        return error(ErrorClass::BadRequest, &bad.0);
    }
    if let Err(failure) = store.sync().await {
        return error(failure.class(), &failure.to_string());
    }
    let (table, mut data) = (store.view(), Vec::new());
    for tenant in &tenants {
        let mut silences = Vec::from_iter(record::silences(&table, tenant).into_values());
        silences.retain(|silence| silence.until.is_none());
        silences.sort_by(|a, b| a.agent.cmp(&b.agent));
        for (name, cluster) in record::clusters(&table, tenant) {
            let entries = tenant.scope().map(|scope| scope.entries());
            let is_named = entries
                .is_none_or(|all| all.iter().any(|e| e.cluster.as_ref().is_none_or(|c| c.matches(&name))));
            if is_named && !name.is_empty() {
                // Nodes belong to no namespace.
                let own = silences
                    .iter()
                    .filter(|silence| silence.agent.cluster == name && has_whole(tenant, &name));
                data.push(describe(tenant, &name, &cluster, &Vec::from_iter(own)));
            }
        }
    }
    Json(json!({"status": "success", "data": data})).into_response()
}

fn has_whole(tenant: &ScopedTenant, cluster: &str) -> bool {
    tenant.scope().is_none_or(|scope| scope.contains(cluster, ""))
}

fn describe(tenant: &TenantId, name: &str, cluster: &Cluster, silences: &[&Silence]) -> Value {
    let time = |ms: i64| rfc3339(ms / 1000 * 1_000_000_000);
    let state = match cluster.presence() {
        Presence::Leaving => "leaving",
        Presence::Left if cluster.is_retired => "retired",
        Presence::Left => "stale",
        _ if cluster.is_cut_off => "silent",
        _ if cluster.has_agents => "heard",
        _ => "no_agents",
    };
    let agents = silences.iter().map(|silence| {
        let (name, mode) = (&silence.agent.instance, &silence.agent.mode);
        json!({"name": name, "mode": mode, "since": time(silence.since), "stopped": silence.is_stopped})
    });
    json!({
        "tenant": tenant.as_str(),
        "name": name,
        "state": state,
        "silentSince": (state != "heard").then(|| time(cluster.heard)),
        "unwatchedSince": cluster.unwatched_since.map(time),
        "silentAgents": Vec::from_iter(agents),
    })
}

async fn retire(
    State(store): State<Store>,
    Extension(Tenants(tenants)): Extension<Tenants>,
    RawQuery(query): RawQuery,
) -> Response {
    let params = Params::parse(query.as_deref(), b"");
    if let Err(bad) = params.check_known(&["cluster"]) {
        return error(ErrorClass::BadRequest, &bad.0);
    }
    let names = params.all("cluster");
    let ([tenant], [name]) = (&tenants[..], &names[..]) else {
        return error(
            ErrorClass::BadRequest,
            "name exactly one tenant, and one cluster in the parameter \"cluster\"",
        );
    };
    if !has_whole(tenant, name) {
        return error(
            ErrorClass::Forbidden,
            &format!("the credential's scope lacks a part of cluster {name:?}"),
        );
    }
    match leave(&store, tenant, name).await {
        Ok(Some(cluster)) => {
            let status =
                if cluster.presence() == Presence::Leaving { StatusCode::ACCEPTED } else { StatusCode::OK };
            (status, Json(json!({"status": "success", "data": describe(tenant, name, &cluster, &[])})))
                .into_response()
        }
        Ok(None) => error(
            ErrorClass::NotFound,
            &format!(
                "no ruler has recorded agents or objects of cluster {name:?}, so there is nothing to retire"
            ),
        ),
        Err(failure) => error(failure.class(), &failure.to_string()),
    }
}

/// Returns the cluster once it has left, or the wait is over.
async fn leave(store: &Store, tenant: &TenantId, name: &str) -> Result<Option<Cluster>, KvError> {
    let (start, mut has_begun) = (Instant::now(), false);
    loop {
        store.sync().await?;
        let update = store.update(|table, transaction| {
            let mut found = record::cluster(table, tenant, name).filter(|_| !name.is_empty());
            if let Some(cluster) = found.as_mut().filter(|cluster| !has_begun && !cluster.is_away()) {
                cluster.leave(clock::now_ms(), true);
                transaction.put(record::cluster_key(tenant, name), cluster.encode_to_vec());
            }
            Ok::<_, KvError>(found)
        });
        let found = update.await?;
        has_begun = found.is_some();
        let wait = if has_begun { DEPARTURE_WAIT } else { RECORD_WAIT };
        if found.is_some_and(|cluster| cluster.presence() != Presence::Leaving) || start.elapsed() > wait {
            return Ok(found);
        }
        sleep(POLL_INTERVAL).await;
    }
}
