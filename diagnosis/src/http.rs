//! The route of the diagnosis.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    extract::RawQuery,
    response::{IntoResponse, Response},
    routing::get,
};
use serde::Serialize;
use serde_json::{Value, json};
use sextant_changes::params::{rfc3339, subject, time};
use sextant_checks::{Case, Harm, SymptomQuery, check_names};
use sextant_model::{Gaps, ScopedTenant};
use sextant_security::routes::{self, Mount};
use sextant_server::{BadParameter, Lazy, Params, ResponseWriter, Tenants, params::now_ns};

use crate::{
    Diagnosis, ReaderOf, Request, Result, SignalReader, diagnose,
    shared::{AGE_MAX, SharedDiagnoses},
};

const TIMEOUT_MAX: Duration = Duration::from_secs(600);

#[derive(Serialize)]
struct Data<'a, F, S> {
    at: String,
    known: bool,
    findings: F,
    standing: S,
    checked: Vec<&'static str>,
    missing: Vec<&'static str>,
    signals: Vec<Value>,
    clusters: Vec<Value>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    reduced: BTreeSet<String>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    snapshots: &'a [Case],
}

/// The routes, relative to `/api/v1`. They need the extension [`Tenants`].
pub fn routes(reader_of: ReaderOf) -> Router {
    let of_workloads = crate::workload::routes(&reader_of);
    let shared = Arc::new(SharedDiagnoses::new());
    let handler = move |Extension(tenants): Extension<Tenants>, RawQuery(query): RawQuery| async move {
        // It holds the charge for the snapshots until they are written.
        let reader = reader_of(tenants.0.clone());
        let params = Params::parse(query.as_deref(), b"");
        let response = async {
            let found = run(reader.clone(), &shared, tenants.0.clone(), &params).await?;
            respond(&found, &tenants.0)
        };
        response.await.unwrap_or_else(|e| sextant_server::error(e.class, &e.message))
    };
    of_workloads.mount(routes::DIAGNOSIS, get(handler))
}

async fn run(
    reader: Arc<dyn SignalReader>,
    shared: &SharedDiagnoses,
    tenants: Vec<ScopedTenant>,
    params: &Params,
) -> Result<Arc<Diagnosis>> {
    params.check_known(&[
        "cluster",
        "namespace",
        "workload",
        "at",
        "measure",
        "since",
        "timeout",
        "max_age",
        "snapshot",
        "partial_response",
    ])?;
    let [cluster, namespace, workload] = subject(params)?.map(Option::unwrap_or_default);
    let at = time(params, "at")?;
    let mut request = Request::new(at.unwrap_or_else(now_ns), &cluster, &namespace, &workload);
    request.symptom_query = SymptomQuery::new(measure(params)?, time(params, "since")?);
    request.keeps_snapshots = params.flag("snapshot", "expected true or false")?;
    request.timeout = duration(params, "timeout", TIMEOUT_MAX)?.unwrap_or(request.timeout);
    // A snapshot is too large to keep, and a partial diagnosis must not reach other callers.
    match duration(params, "max_age", AGE_MAX)?
        .filter(|_| !request.keeps_snapshots && Gaps::of(&tenants).is_none())
    {
        Some(age_max) => shared.get((tenants, reader), request, at, age_max).await,
        None => sextant_changes::despite_gaps(&tenants, || diagnose(&*reader, &request)).await.map(Arc::new),
    }
}

fn measure(params: &Params) -> Result<Option<Harm>> {
    let given = params.get("measure").filter(|name| !name.is_empty());
    serde_json::from_value(json!(given))
        .map_err(|_| BadParameter::invalid("measure", "expected failures, latency or backlog").into())
}

fn duration(params: &Params, name: &'static str, max: Duration) -> Result<Option<Duration>> {
    let given = params.duration(name)?.map(|ms| Duration::from_millis(ms.max(0).unsigned_abs()));
    if given.is_some_and(|given| given.is_zero() || given > max) {
        let reason = format!("it must be positive and at most {}m", max.as_secs() / 60);
        return Err(BadParameter::invalid(name, reason).into());
    }
    Ok(given)
}

fn respond(diagnosis: &Diagnosis, tenants: &[ScopedTenant]) -> Result<Response> {
    let signals = diagnosis.coverage.iter().map(|read| {
        json!({"cluster": read.cluster, "signal": read.signal, "status": read.status(), "rows": read.rows, "problems": read.problems})
    });
    let unchecked = if diagnosis.is_ranked { "skipped" } else { "unknown" };
    let clusters = diagnosis.clusters.iter().map(|cluster| {
        let (findings, is_whole) = diagnosis.counts.get(&cluster.name).copied().unzip();
        let status = is_whole.map_or(unchecked, |is_whole| if is_whole { "ok" } else { "partial" });
        json!({"name": cluster.name, "status": status, "findings": findings, "signs": cluster.signs})
    });
    let mut body = ResponseWriter::default();
    body.text(r#"{"status":"success","data":"#)?;
    body.value(&Data {
        at: rfc3339(diagnosis.at),
        known: diagnosis.is_known,
        findings: Lazy(|| diagnosis.findings.iter().map(|found| diagnosis.json(found))),
        standing: Lazy(|| diagnosis.standing.iter().map(|found| diagnosis.json(found))),
        checked: check_names().collect(),
        missing: diagnosis.missing(),
        signals: signals.collect(),
        clusters: clusters.collect(),
        reduced: diagnosis.reduced(),
        snapshots: &diagnosis.snapshots,
    })?;
    if let warnings @ [_, ..] = &[Gaps::warnings_of(tenants), diagnosis.warnings()].concat()[..] {
        body.text(r#","warnings":"#)?;
        body.value(&warnings)?;
    }
    body.text("}")?;
    Ok(body.into_response())
}
