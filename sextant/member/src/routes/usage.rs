//! `GET /api/v1/usage`: what tenants use of their limits. It reads only shared state, so all queriers agree.

use std::sync::Arc;

use anyhow::Result;
use axum::{
    Extension, Router,
    extract::State,
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use serde::Serialize;
use serde_json::{Value, json};
use sextant_dashboards::DASHBOARDS_MAX;
use sextant_kv::Store;
use sextant_limits::{LimitsHandle, TenantLimits};
use sextant_model::{ErrorClass, ScopedTenant, TenantId, clock};
use sextant_process::Process;
use sextant_proto::WriteError;
use sextant_security::{
    Identity,
    routes::{self, Mount},
};
use sextant_server::{ResponseWriter, error};
use sextant_storage::{SignalUsage, tenant_usage};
use sextant_tables::Signal;

use crate::overview::Overview;

const CONCURRENT_TENANTS: usize = 8;
/// The window of the rate of logs, and the shortest one of samples.
const RATE_WINDOW_MS: i64 = 60_000;

/// How much a tenant uses of something, and its limit.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Item {
    name: String,
    value: f64,
    unit: &'static str,
    limit: Option<f64>,
    /// Its key in the limits file, if it has one.
    limit_key: Option<&'static str>,
}

/// A `limit` of 0 is none.
pub fn item(name: &str, value: f64, unit: &'static str, limit: f64, limit_key: Option<&'static str>) -> Item {
    Item { name: name.to_owned(), value, unit, limit: Some(limit).filter(|&limit| limit > 0.0), limit_key }
}

/// Reads what a tenant uses of the alerting state.
pub type OfAlerting = fn(&Store, &TenantId, &TenantLimits) -> Vec<Item>;

struct Usage {
    overview: Arc<Overview>,
    limits: LimitsHandle,
    alerting: Store,
    of_alerting: OfAlerting,
}

/// Adds the route to `process`.
pub fn mount(process: &mut Process, overview: &Arc<Overview>, alerting: Store, of_alerting: OfAlerting) {
    let usage = Usage { overview: overview.clone(), limits: process.limits.clone(), alerting, of_alerting };
    process.routes.root.push(Router::new().mount(routes::USAGE, list).with_state(Arc::new(usage)));
}

async fn list(State(usage): State<Arc<Usage>>, Extension(identity): Extension<Identity>) -> Response {
    let tenants = match usage.overview.tenants_of(&identity).await {
        Ok(tenants) => tenants,
        Err(e) => return error(ErrorClass::Unavailable, &format!("{e:#}")),
    };
    usage.overview.statistics.sync().await;
    let outage = usage.alerting.sync().await.err();
    let of_tenants = stream::iter(tenants).map(|tenant| usage.of(tenant.unrestricted(), outage.is_none()));
    let mut entries = of_tenants.buffered(CONCURRENT_TENANTS).enumerate();
    let write = async {
        let mut body = ResponseWriter::default();
        body.text(r#"{"data":["#)?;
        while let Some((index, entry)) = entries.next().await {
            body.text(if index == 0 { "" } else { "," })?;
            body.value(&entry)?;
        }
        body.text(r#"],"status":"success""#)?;
        if let Some(outage) = &outage {
            body.text(r#","warnings":"#)?;
            body.value(&[format!("the usage of alerting is missing: {outage}")])?;
        }
        body.text("}")?;
        Ok(body.into_response())
    };
    write.await.unwrap_or_else(|e: WriteError| error(e.class, &e.reason))
}

impl Usage {
    /// What cannot be read is left out, and named in `error`.
    async fn of(&self, tenant: ScopedTenant, has_alerting: bool) -> Value {
        let limits = self.limits.of(&tenant);
        let shards = self.overview.shards.client();
        let signals = tenant_usage(&*shards, &self.overview.statistics.manifests(&tenant), &tenant).await;
        let (mut entry, mut items) = (json!({"tenant": tenant.as_str()}), Vec::new());
        let retention = |signal| limits.resolved_retention(&self.limits.naming(&tenant), signal).longest_ms();
        entry["signals"] =
            signals.iter().flatten().map(|used| signal_json(used, retention(used.signal))).collect();
        let stored = signals.iter().flatten().flat_map(signal_items).collect();
        let recent = match signals {
            Ok(signals) => self.recent(&tenant, &signals, &limits).await,
            Err(e) => Err(e.into()),
        };
        let alerting =
            if has_alerting { (self.of_alerting)(&self.alerting, &tenant, &limits) } else { Vec::new() };
        for part in [recent, Ok(alerting), self.dashboards(&tenant).await, Ok(stored)] {
            match part {
                Ok(part) => items.extend(part),
                Err(e) => entry["error"] = format!("{e:#}").into(),
            }
        }
        entry["usage"] = json!(items);
        entry
    }

    /// What the heads hold.
    async fn recent(
        &self,
        tenant: &ScopedTenant,
        signals: &[SignalUsage],
        limits: &TenantLimits,
    ) -> Result<Vec<Item>> {
        let unflushed = |signal| signals.iter().find(|used| used.signal == signal).map(|used| used.unflushed);
        let [metrics, logs] = [Signal::Metrics, Signal::Logs].map(|of| unflushed(of).unwrap_or_default());
        let now_ms = clock::now_ms();
        let window_ms = now_ms.saturating_sub(metrics.min_t.unwrap_or(now_ms)).max(RATE_WINDOW_MS);
        let sample_rate = metrics.rows as f64 * 1e3 / window_ms as f64;
        let manifests = self.overview.statistics.manifests(tenant).logs().clone();
        let (manifest, latest) =
            (manifests.load(tenant).await?, ((now_ms - RATE_WINDOW_MS) * 1_000_000, now_ms * 1_000_000));
        let streams = self.overview.shards.head_streams(tenant, &manifests, &manifest, latest).await?;
        let log_bytes: u64 = streams.iter().map(|stream| stream.bytes).sum();
        let log_rate = log_bytes as f64 * 1e3 / RATE_WINDOW_MS as f64;
        let count =
            |name, value: u64, limit: u64, key| item(name, value as f64, "count", limit as f64, Some(key));
        Ok(vec![
            count("Active series", metrics.series, limits.max_active_series, "max_active_series"),
            item("Sample rate", sample_rate, "count/s", limits.ingestion_rate, Some("ingestion_rate")),
            count("Log streams", logs.series, limits.max_streams, "max_streams"),
            item("Log rate", log_rate, "bytes/s", limits.log_ingestion_rate, Some("log_ingestion_rate")),
        ])
    }

    async fn dashboards(&self, tenant: &TenantId) -> Result<Vec<Item>> {
        let count = self.overview.statistics.dashboards(tenant).await?;
        Ok(vec![item("Dashboards", count as f64, "count", DASHBOARDS_MAX as f64, None)])
    }
}

fn signal_items(used: &SignalUsage) -> [Item; 3] {
    let of = |what, value: u64, unit| {
        item(&format!("{what} {}", used.signal.name()), value as f64, unit, 0.0, None)
    };
    [
        of("Stored", used.stored_bytes, "bytes"),
        of("Unflushed", used.unflushed.bytes, "bytes"),
        of("Rows of", used.stored_rows + used.unflushed.rows, "count"),
    ]
}

/// A row of the SQL table `usage`, with what says how it will grow.
fn signal_json(used: &SignalUsage, retention_ms: Option<i64>) -> Value {
    json!({
        "signal": used.signal.name(),
        "storedBytes": used.stored_bytes,
        "storedBytesPerDay": used.bytes_per_day,
        "retentionMs": retention_ms,
        "blocks": used.blocks,
        "storedRows": used.stored_rows,
        "unflushedBytes": used.unflushed.bytes,
        "unflushedRows": used.unflushed.rows,
        "activeSeries": used.active_series(),
        "oldestTime": used.oldest,
        "newestTime": used.newest,
    })
}
