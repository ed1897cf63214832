//! Prometheus' TSDB admin API, `/api/v1/admin/tsdb/…`. Requests are rejected unless `http.admin_api` is enabled.

use axum::{
    Extension, Router,
    body::Bytes,
    extract::{RawQuery, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use sextant_model::{ErrorClass, TenantId};
use sextant_security::routes::{self, Mount};
use sextant_server::{BadParameter, Params, Tenants, error, one_tenant};
use sextant_storage_compaction::{SeriesDeletion, delete_series};
use sextant_tables::Signal;

use super::{Admin, resolve};

impl Admin {
    /// The error response if the API is disabled.
    pub(super) fn refusal(&self) -> Option<Response> {
        (!self.enabled).then(|| error(ErrorClass::Unavailable, "admin APIs disabled"))
    }
}

/// The routes, below `/api/v1`.
pub fn routes(admin: Admin) -> Router {
    Router::new()
        .mount(routes::DELETE_SERIES, delete)
        .mount(routes::CLEAN_TOMBSTONES, clean_tombstones)
        .mount(routes::SNAPSHOT, snapshot)
        .with_state(admin)
}

async fn delete(
    State(admin): State<Admin>,
    Extension(tenants): Extension<Tenants>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if let Some(refusal) = admin.refusal() {
        return refusal;
    }
    let mut deletion = match deletion_of(&tenants, query.as_deref(), &headers, &body) {
        Ok(deletion) => deletion,
        Err(reason) => return error(ErrorClass::BadRequest, &reason),
    };
    deletion.selectors = match resolve(Signal::Metrics, &deletion.selectors) {
        Ok(selectors) => selectors,
        Err(e) => return error(ErrorClass::BadRequest, &format!("invalid parameter \"match[]\": {e}")),
    };
    match delete_series(&*admin.shards, &admin.manifests, &deletion).await {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(e) => error(e.class(), &format!("the deletion is incomplete, retry the request: {e}")),
    }
}

async fn clean_tombstones(State(admin): State<Admin>, Extension(tenants): Extension<Tenants>) -> Response {
    if let Some(refusal) = admin.refusal() {
        return refusal;
    }
    let tenant = match one_tenant(&tenants) {
        Ok(tenant) => tenant,
        Err(reason) => return error(ErrorClass::BadRequest, &reason),
    };
    match admin.compactor.clean_tombstones(&tenant).await {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(e) => error(e.class(), &format!("cleaning tombstones: {e}")),
    }
}

async fn snapshot(State(admin): State<Admin>) -> Response {
    admin.refusal().unwrap_or_else(|| {
        error(
            ErrorClass::Unavailable,
            "snapshots are not supported: blocks in the object store are immutable, so flush and then copy the bucket",
        )
    })
}

/// Reads a deletion from the query string and the form of a request.
pub(super) fn deletion_of(
    tenants: &Tenants,
    query: Option<&str>,
    headers: &HeaderMap,
    body: &[u8],
) -> Result<SeriesDeletion, String> {
    let params = Params::parse(query, if is_form(headers) { body } else { &[] });
    parse(&params, one_tenant(tenants)?.id().clone())
}

fn is_form(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or("");
    kind.split(';').next().unwrap_or("").trim().eq_ignore_ascii_case("application/x-www-form-urlencoded")
}

/// Parses the parameters in the same order as Prometheus. As in Prometheus, an end before the start or a selector
/// without matchers deletes nothing, and a selector that matches every series deletes them all.
fn parse(params: &Params, tenant: TenantId) -> Result<SeriesDeletion, String> {
    let given = params.all("match[]");
    if given.is_empty() {
        return Err("no match[] parameter provided".to_owned());
    }
    params.check_known(&["match[]", "start", "end"]).map_err(|e| e.to_string())?;
    let start = params.time_or("start", i64::MIN).map_err(|e| e.to_string())?;
    let end = params.time_or("end", i64::MAX).map_err(|e| e.to_string())?;
    let selector = |text: &&str| {
        let parsed = sextant_promql::parse_metric_selector(text);
        parsed.map_err(|e| BadParameter::invalid("match[]", e).to_string())
    };
    let mut selectors = given.iter().map(selector).collect::<Result<Vec<_>, String>>()?;
    selectors.retain(|s| !s.is_empty());
    Ok(SeriesDeletion { tenant, selectors, start, end })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_read_as_prometheus_does() {
        let read = |query: &str| parse(&Params::parse(Some(query), b""), TenantId::anonymous());
        let d = read("match[]=up&match[]={a=~\"b.*\"}&start=1.5").unwrap();
        assert_eq!((d.selectors.len(), d.start, d.end), (2, 1500, i64::MAX));
        assert_eq!(read("match[]={}").unwrap().selectors.len(), 0);
        let no_match = "no match[] parameter provided";
        let time = |n| {
            format!(
                "invalid parameter \"{n}\": invalid time value for '{n}': cannot parse \"x\" to a valid timestamp"
            )
        };
        for (query, reason) in [
            ("start=x", no_match.to_owned()),
            ("match[]=up{&start=x&end=x", time("start")),
            ("match[]=up{&end=x", time("end")),
            (
                "match[]=up&match[]=up{",
                "invalid parameter \"match[]\": 1:4: parse error: unexpected end of input inside braces"
                    .to_owned(),
            ),
        ] {
            assert_eq!(read(query).unwrap_err(), reason, "{query}");
        }
    }
}
