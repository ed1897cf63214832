//! `POST /api/v1/ingest_rules/preview`: runs the distributor's rules on rows that the querier reads. It changes nothing.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::{Body, to_bytes},
    extract::{RawQuery, State},
    response::{IntoResponse, Response},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sextant_distributor::RulePreview;
use sextant_limits::{Limits, LimitsHandle};
use sextant_model::{ErrorClass, ScopedTenant, clock};
use sextant_process::Process;
use sextant_proto::SelectLimits;
use sextant_querier_engine::{Querier, Selection, Visit};
use sextant_security::routes::{self, Mount};
use sextant_server::{Tenants, error, params::Params};
use sextant_tables::Signal;

const BODY_BYTES_MAX: usize = 64 << 10;
const DEFAULT_RANGE_MS: i64 = 15 * 60_000;
/// Of each signal.
const ROWS_MAX: usize = 200_000;

type Failure = (ErrorClass, String);

/// Adds the route to `process`.
pub fn mount(process: &mut Process, querier: Querier) {
    process.routes.prometheus.push(
        Router::new()
            .mount(routes::PREVIEW_INGEST_RULES, preview)
            .with_state((querier, process.limits.clone())),
    );
}

async fn preview(
    State((querier, limits)): State<(Querier, LimitsHandle)>,
    Extension(tenants): Extension<Tenants>,
    RawQuery(query): RawQuery,
    body: Body,
) -> Response {
    match previews(&querier, &limits.current(), &tenants.0, &Params::parse(query.as_deref(), b""), body).await
    {
        Ok(data) => Json(json!({"status": "success", "data": data})).into_response(),
        Err((class, reason)) => error(class, &reason),
    }
}

fn invalid(reason: impl ToString) -> Failure {
    (ErrorClass::BadRequest, reason.to_string())
}

async fn previews(
    querier: &Querier,
    file: &Limits,
    tenants: &[ScopedTenant],
    params: &Params,
    body: Body,
) -> Result<Vec<Value>, Failure> {
    let [tenant] = tenants else { return Err(invalid("X-Scope-OrgID must name exactly one tenant")) };
    params.check_known(&["start", "end", "match"]).map_err(|e| invalid(e.0))?;
    let end = params.time_or("end", clock::now_ms()).map_err(|e| invalid(e.0))?;
    let start = params.time_or("start", end.saturating_sub(DEFAULT_RANGE_MS)).map_err(|e| invalid(e.0))?;
    if start > end {
        return Err(invalid("end must not be before start"));
    }
    let series = params
        .get("match")
        .map(sextant_promql::parse_metric_selector)
        .transpose()
        .map_err(invalid)?
        .unwrap_or_default();
    let body = to_bytes(body, BODY_BYTES_MAX).await;
    let body = body
        .map_err(|e| invalid(format!("cannot read the rules, which may have {BODY_BYTES_MAX} bytes: {e}")))?;
    let run = |empty: RulePreview| {
        let matchers =
            if empty.signal() == Signal::Metrics { series.clone() } else { empty.stream_matchers() };
        let limits = SelectLimits { series_max: ROWS_MAX + 1, ..SelectLimits::default() };
        fill(querier, tenant, empty, Selection { matchers, start, end, limits })
    };
    let all = RulePreview::parse(&sextant_config::text::decode(&body).map_err(invalid)?).map_err(invalid)?;
    // The tenant's rules name the namespaces of other teams.
    let policy = all.first().filter(|_| tenant.scope().is_none());
    let policy = policy.map(|first| file.preview_ingest_rules(tenant, first.rules()));
    let mut done = Vec::new();
    for empty in all {
        let own = run(empty).await?;
        let mut item = json!(own);
        item["warnings"] = json!(own.warnings());
        match &policy {
            Some(Ok(policy)) => {
                item["policy"] = json!(policy);
                let is_alone = policy.naming() == own.rules();
                let whole = if is_alone {
                    Ok(own)
                } else {
                    run(RulePreview::new(own.signal(), policy.naming().clone())).await
                };
                match whole {
                    Ok(whole) => item["policy"]["effect"] = json!(whole),
                    Err((_, reason)) => item["policy_error"] = reason.into(),
                }
            }
            Some(Err(reason)) => item["policy_error"] = json!(reason),
            None => {}
        }
        done.push(item);
    }
    Ok(done)
}

async fn fill(
    querier: &Querier,
    tenant: &ScopedTenant,
    empty: RulePreview,
    selection: Selection,
) -> Result<RulePreview, Failure> {
    let state = Arc::new(Mutex::new((empty.clone(), Ok(()))));
    let (signal, shared, id) = (empty.signal(), state.clone(), tenant.clone());
    let visitor = move |visit: Visit<'_>| {
        let (preview, result) = &mut *shared.lock();
        match visit {
            Visit::Start => *preview = empty.clone(),
            _ if preview.examined() >= ROWS_MAX as u64 => preview.truncated = true,
            Visit::Series(labels) => *result = preview.add_series(&id, labels).map_err(invalid),
            Visit::Line(stream, line, metadata) => preview.add_line(stream, line, metadata.iter().copied()),
            Visit::Rows(batch) => {
                *result = preview.add_spans(batch).map_err(|e| (ErrorClass::Internal, e.to_string()))
            }
        }
        result.is_ok() && !preview.truncated
    };
    querier
        .visit(tenant.clone(), signal, selection, Arc::new(visitor))
        .await
        .map_err(|e| (e.class(), e.to_string()))?;
    let (preview, result) = state.lock().clone();
    result.map(|()| preview)
}
