//! VictoriaMetrics' `/status/metric_names_stats`: each stored metric, and how often it was read.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::Serialize;
use sextant_model::{ScopedTenant, clock::now_ms, search_regex};
use sextant_querier_engine::{Language, QueryError};
use sextant_server::{BadParameter, Params};

use crate::{
    Mentions, ReadCounter,
    counter::{ALL_TIME, matchers_of},
    http::Failure,
    ledger::BYTES_MAX,
};

const DEFAULT_LIMIT: usize = 1000;

/// For a caller, what refers to metrics whether or not it has run, by its kind. An error fails the request.
pub type Users = Arc<
    dyn Fn(ScopedTenant) -> BoxFuture<'static, Result<Vec<(&'static str, Mentions)>, String>> + Send + Sync,
>;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Stats {
    status: &'static str,
    stats_collected_since: i64,
    stats_collected_records_total: usize,
    tracker_memory_max_size_bytes: usize,
    tracker_current_memory_usage_bytes: usize,
    records: Vec<Metric>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Metric {
    metric_name: String,
    query_requests_count: u64,
    last_query_request_timestamp: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    used_by: Vec<&'static str>,
}

pub(crate) async fn stats(
    counter: Arc<ReadCounter>,
    users: &Users,
    tenant: ScopedTenant,
    params: &Params,
) -> Result<Stats, Failure> {
    // As in VictoriaMetrics, a negative number means the default.
    let number = |name| -> Result<_, BadParameter> {
        Ok(params.number(name, &format!("{name} must be an integer"))?.and_then(|n| usize::try_from(n).ok()))
    };
    let (limit, count_max) = (number("limit")?.filter(|n| *n > 0).unwrap_or(DEFAULT_LIMIT), number("le")?);
    let pattern = search_regex(params.get("match_pattern").unwrap_or_default());
    let pattern = pattern.map_err(|reason| BadParameter::invalid("match_pattern", reason))?;
    let users = users(tenant.clone()).await.map_err(Failure::unavailable)?;
    let (querier, tenants) = (counter.querier.clone(), [tenant.clone()]);
    let work = async move {
        let mut stats = all(&counter, &tenant, users).await?;
        stats.records.retain(|metric| {
            count_max.is_none_or(|max| metric.query_requests_count <= max as u64)
                && pattern.is_match(&metric.metric_name)
        });
        stats.records.truncate(limit);
        Ok(stats)
    };
    Ok(querier.bounded(&tenants, Language::PromQl, querier.config().timeout, Box::pin(work)).await?)
}

async fn all(
    counter: &ReadCounter,
    tenant: &ScopedTenant,
    users: Vec<(&'static str, Mentions)>,
) -> Result<Stats, QueryError> {
    let names = counter.names(tenant, Vec::new(), ALL_TIME).await?;
    let mut used = Vec::new();
    for (kind, mentions) in users {
        let mut found = mentions.among(&names).await;
        for selector in &mentions.selectors {
            found.extend(counter.names(tenant, matchers_of(selector), ALL_TIME).await?);
        }
        used.push((kind, found));
    }
    let ledger = counter.ledger(tenant).await?;
    let reads = ledger.within(tenant.scope());
    let metric = |name: String| {
        let record = reads.get(&*name).copied().unwrap_or_default();
        let used_by =
            Vec::from_iter(used.iter().filter(|(_, names)| names.contains(&name)).map(|(kind, _)| *kind));
        Metric {
            metric_name: name,
            // Clients of VictoriaMetrics take 0 for unused.
            query_requests_count: record.count_at(now_ms()).max(u64::from(!used_by.is_empty())),
            last_query_request_timestamp: record.last_ms / 1000,
            used_by,
        }
    };
    Ok(Stats {
        status: "success",
        stats_collected_since: ledger.since_ms / 1000,
        stats_collected_records_total: names.len(),
        tracker_memory_max_size_bytes: BYTES_MAX,
        tracker_current_memory_usage_bytes: if tenant.scope().is_some() { 0 } else { ledger.bytes() },
        records: names.into_iter().map(metric).collect(),
    })
}
