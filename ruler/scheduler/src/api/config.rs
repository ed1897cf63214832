//! Mimir's and Loki's ruler APIs, which store, list and delete the groups of one tenant.

use std::{collections::BTreeMap, sync::Arc};

use axum::{
    Extension, Router,
    body::Bytes,
    extract::{Path, State},
    http::{StatusCode, header},
    middleware::from_fn_with_state,
    response::{IntoResponse, Response},
    routing::get,
};
use serde::Serialize;
use sextant_config::yaml;
use sextant_kv::KvError;
use sextant_model::TenantId;
use sextant_proto::ErrorClass;
use sextant_rules::parse_group;
use sextant_server::{Process, Tenants, body::bound_queries, plain_error, tenants};
use tokio::sync::Mutex;

use crate::{
    Catalog, Namespace, Source, StoredGroup,
    catalog::{Refusal, Writer},
    keys::{self, GROUP, GroupId},
    messages::Definition,
};

const GROUP_BYTES_MAX: usize = 4 << 20;
const NAMESPACE_BYTES_MAX: usize = 1024;
const NO_GROUP: &str = "group does not exist";

struct Failure(ErrorClass, String);

fn invalid(reason: impl ToString) -> Failure {
    Failure(ErrorClass::BadRequest, reason.to_string())
}

fn not_found(reason: &str) -> Failure {
    Failure(ErrorClass::NotFound, reason.to_owned())
}

impl From<KvError> for Failure {
    fn from(error: KvError) -> Self {
        Self(error.class(), error.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        plain_error(self.0, &self.1)
    }
}

type Answer = Result<Response, Failure>;

#[derive(Clone)]
struct Api {
    catalog: Catalog,
    source: Source,
    /// Additions conflict with each other, so those of this process take turns.
    turn: Arc<Mutex<()>>,
}

pub(crate) fn mount_ruler_apis(process: &mut Process, catalog: &Catalog) {
    let (turn, body_max) = (Arc::<Mutex<()>>::default(), process.body_max());
    let routes = |source, base: &str, has_list: bool| {
        let mut routes = Router::new()
            .route(
                &format!("{base}/{{namespace}}"),
                get(list_namespace).post(set_group).delete(delete_namespace),
            )
            .route(&format!("{base}/{{namespace}}/{{group}}"), get(get_group).delete(delete_group));
        if has_list {
            routes = routes.route(base, get(list_all));
        }
        bound_queries(
            routes.with_state(Api { catalog: catalog.clone(), source, turn: turn.clone() }),
            body_max,
        )
    };
    let identify = from_fn_with_state(process.multi_tenancy(), tenants::identify_plain);
    for (source, base) in [
        (Source::Mimir, "/prometheus/config/v1/rules"),
        (Source::Mimir, "/config/v1/rules"),
        (Source::Loki, "/api/prom/rules"),
    ] {
        process.routes.root.push(routes(source, base, true).route_layer(identify.clone()));
    }
    // There, the list of all groups is Prometheus'.
    process.routes.prometheus.push(routes(Source::Mimir, "/rules", false));
    process.routes.loki.push(routes(Source::Loki, "/rules", true));
}

impl Api {
    /// Returns the tenant of a request once the copy is current.
    async fn begin(&self, Tenants(tenants): Tenants) -> Result<TenantId, Failure> {
        let [tenant] = tenants.try_into().map_err(|_| invalid("the ruler API needs exactly one tenant"))?;
        self.catalog.store.sync().await?;
        Ok(tenant)
    }

    async fn groups(&self, tenants: Tenants, namespace: Option<&str>) -> Result<Vec<StoredGroup>, Failure> {
        let (tenant, catalog) = (self.begin(tenants).await?, self.catalog.clone());
        let mut groups = blocking(move || catalog.groups(&tenant)).await?;
        groups.retain(|stored| {
            stored.source == self.source && namespace.is_none_or(|name| name == stored.namespace)
        });
        Ok(groups)
    }

    async fn list(&self, tenants: Tenants, namespace: Option<&str>) -> Answer {
        let groups = self.groups(tenants, namespace).await?;
        if groups.is_empty() && self.source == Source::Loki {
            return Err(not_found("no rule groups found"));
        }
        let mut namespaces = BTreeMap::<_, Vec<_>>::new();
        for stored in &groups {
            namespaces.entry(&stored.namespace).or_default().push(&*stored.group);
        }
        as_yaml(&namespaces)
    }

    /// Deletes the groups whose keys start with `prefix`.
    async fn delete(&self, prefix: &str, missing: &str) -> Answer {
        let deleted = self.catalog.store.update(|table, transaction| {
            table.scan(prefix).for_each(|(key, _)| transaction.delete(key));
            if transaction.is_empty() { Err(not_found(missing)) } else { Ok(accepted()) }
        });
        deleted.await
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|e| Failure(ErrorClass::Internal, e.to_string()))
}

fn as_yaml(value: &impl Serialize) -> Answer {
    let text = serde_yaml_ng::to_string(value).map_err(|e| Failure(ErrorClass::Internal, e.to_string()))?;
    Ok(([(header::CONTENT_TYPE, "application/yaml")], text).into_response())
}

fn accepted() -> Response {
    let body = r#"{"status":"success","data":null,"errorType":"","error":""}"#;
    (StatusCode::ACCEPTED, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

async fn list_all(State(api): State<Api>, Extension(tenants): Extension<Tenants>) -> Answer {
    api.list(tenants, None).await
}

async fn list_namespace(
    State(api): State<Api>,
    Extension(tenants): Extension<Tenants>,
    Path(namespace): Path<String>,
) -> Answer {
    api.list(tenants, Some(&namespace)).await
}

async fn get_group(
    State(api): State<Api>,
    Extension(tenants): Extension<Tenants>,
    Path((namespace, name)): Path<(String, String)>,
) -> Answer {
    let groups = api.groups(tenants, Some(&namespace)).await?;
    as_yaml(
        &*groups.iter().find(|stored| stored.group.name == name).ok_or_else(|| not_found(NO_GROUP))?.group,
    )
}

async fn set_group(
    State(api): State<Api>,
    Extension(tenants): Extension<Tenants>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer {
    if name.len() > NAMESPACE_BYTES_MAX {
        return Err(invalid(format!("a namespace has at most {NAMESPACE_BYTES_MAX} bytes")));
    }
    if body.len() > GROUP_BYTES_MAX {
        return Err(Failure(ErrorClass::TooLarge, format!("a group has at most {GROUP_BYTES_MAX} bytes")));
    }
    let (source, text) = (api.source, yaml::decode(&body).map_err(invalid)?);
    let group = blocking(move || parse_group("", &text, source.language())).await?.map_err(invalid)?;
    if group.rules.is_empty() {
        return Err(invalid(format!("group {:?} has no rules", group.name)));
    }
    let tenant = api.begin(tenants).await?;
    let limits = api.catalog.limits.of(&tenant);
    let writer = Writer { tenant: &tenant, source, limits: &limits, lease: None };
    let namespace = Namespace { name, cluster: None, groups: Ok(vec![group]) };
    let groups = writer.definitions(&namespace, &Definition::default()).map_err(invalid)?;
    let _turn = api.turn.lock().await;
    match api
        .catalog
        .store
        .update(|table, transaction| writer.put_groups(table, transaction, &groups, 0))
        .await
    {
        Ok(()) => Ok(accepted()),
        Err(Refusal::Invalid(reason)) => Err(invalid(reason)),
        Err(Refusal::Store(error)) => Err(error.into()),
    }
}

async fn delete_group(
    State(api): State<Api>,
    Extension(tenants): Extension<Tenants>,
    Path((namespace, name)): Path<(String, String)>,
) -> Answer {
    let tenant = api.begin(tenants).await?;
    api.delete(&GroupId::new(&tenant, api.source, &namespace, &name).key(GROUP), NO_GROUP).await
}

async fn delete_namespace(
    State(api): State<Api>,
    Extension(tenants): Extension<Tenants>,
    Path(namespace): Path<String>,
) -> Answer {
    let prefix = keys::namespace_prefix(&api.begin(tenants).await?, GROUP, api.source, &namespace);
    api.delete(&prefix, "group namespace does not exist").await
}
