//! `GET /api/v1/usage`: what tenants use of their limits. It reads only shared state, so all queriers agree.

use std::{collections::HashSet, sync::Arc};

use anyhow::Result;
use axum::{
    Extension, Json, Router,
    extract::State,
    response::{IntoResponse, Response},
    routing::get,
};
use futures::{StreamExt, stream};
use serde::Serialize;
use serde_json::{Value, json};
use sextant_dashboards::{DASHBOARDS_MAX, Dashboards};
use sextant_kv::Store;
use sextant_model::TenantId;
use sextant_proto::{ErrorClass, LimitsHandle, LogSelect, TenantLimits};
use sextant_ruler::AlertingUsage;
use sextant_security::Identity;
use sextant_server::{Process, error};
use sextant_tables::{Signal, Table};

use crate::overview::Overview;

const CONCURRENT_TENANTS: usize = 8;
/// The window of the rate of logs, and the shortest one of samples.
const RATE_WINDOW_MS: i64 = 60_000;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Item {
    name: String,
    value: f64,
    unit: &'static str,
    limit: Option<f64>,
    /// Its key in the limits file, if it has one.
    limit_key: Option<&'static str>,
}

fn item(name: &str, value: f64, unit: &'static str, limit: f64, limit_key: Option<&'static str>) -> Item {
    Item { name: name.to_owned(), value, unit, limit: Some(limit).filter(|&limit| limit > 0.0), limit_key }
}

struct Usage {
    overview: Arc<Overview>,
    limits: LimitsHandle,
    alerting: Store,
}

/// Adds the route to `process`.
pub fn mount(process: &mut Process, overview: &Arc<Overview>, alerting: Store) {
    let usage = Usage { overview: overview.clone(), limits: process.limits.clone(), alerting };
    process.routes.root.push(Router::new().route("/api/v1/usage", get(list)).with_state(Arc::new(usage)));
}

async fn list(State(usage): State<Arc<Usage>>, Extension(identity): Extension<Identity>) -> Response {
    let tenants = match usage.overview.tenants_of(&identity).await {
        Ok(tenants) => tenants,
        Err(e) => return error(ErrorClass::Unavailable, &format!("{e:#}")),
    };
    let outage = usage.alerting.sync().await.err();
    let of_tenants = stream::iter(tenants).map(|tenant| usage.of(tenant, outage.is_none()));
    let data: Vec<_> = of_tenants.buffered(CONCURRENT_TENANTS).collect().await;
    let mut body = json!({"status": "success", "data": data});
    if let Some(outage) = outage {
        body["warnings"] = json!([format!("the usage of alerting is missing: {outage}")]);
    }
    Json(body).into_response()
}

impl Usage {
    /// What cannot be read is left out, and named in `error`.
    async fn of(&self, tenant: TenantId, has_alerting: bool) -> Value {
        let limits = self.limits.of(&tenant);
        let (recent, stored) = futures::join!(self.recent(&tenant, &limits), self.stored(&tenant));
        let alerting = if has_alerting { self.alerting(&tenant, &limits) } else { Vec::new() };
        let (mut entry, mut items) = (json!({"tenant": tenant.as_str()}), Vec::new());
        for part in [recent, Ok(alerting), stored] {
            match part {
                Ok(part) => items.extend(part),
                Err(e) => entry["error"] = format!("{e:#}").into(),
            }
        }
        entry["usage"] = json!(items);
        entry
    }

    /// What the heads hold.
    async fn recent(&self, tenant: &TenantId, limits: &TenantLimits) -> Result<Vec<Item>> {
        let (manifests, shards) = (&self.overview.manifests, self.overview.shards.client());
        let (metrics, logs) = (manifests.load(tenant).await?, manifests.logs().load(tenant).await?);
        let now_ns = chrono::Utc::now().timestamp_millis() * 1_000_000;
        let (mut sample_rate, mut streams, mut log_bytes) = (0.0, HashSet::new(), 0);
        let (series, stats) = self.overview.shards.head_stats(tenant, &metrics).await?;
        for stats in stats {
            let window_ms = (now_ns / 1_000_000).saturating_sub(stats.min_t).max(RATE_WINDOW_MS);
            sample_rate += stats.samples as f64 * 1e3 / window_ms as f64;
        }
        for shard in shards.shards_of(tenant) {
            let select = |range| LogSelect {
                after: logs.covered(shard),
                ..LogSelect::new(tenant.clone(), Vec::new(), range)
            };
            streams.extend(
                shards.log_streams(shard, select((i64::MIN, i64::MAX))).await?.into_iter().map(|s| s.labels),
            );
            let latest =
                shards.log_streams(shard, select((now_ns - RATE_WINDOW_MS * 1_000_000, now_ns))).await?;
            log_bytes += latest.iter().map(|stream| stream.bytes).sum::<u64>();
        }
        let log_rate = log_bytes as f64 * 1e3 / RATE_WINDOW_MS as f64;
        Ok(vec![
            item(
                "Active series",
                series as f64,
                "count",
                limits.max_active_series as f64,
                Some("max_active_series"),
            ),
            item("Sample rate", sample_rate, "count/s", limits.ingestion_rate, Some("ingestion_rate")),
            item(
                "Log streams",
                streams.len() as f64,
                "count",
                limits.max_streams as f64,
                Some("max_streams"),
            ),
            item("Log rate", log_rate, "bytes/s", limits.log_ingestion_rate, Some("log_ingestion_rate")),
        ])
    }

    fn alerting(&self, tenant: &TenantId, limits: &TenantLimits) -> Vec<Item> {
        let used = AlertingUsage::of(&self.alerting.view(), tenant);
        let count = |name, value: usize, limit: usize, key| {
            item(name, value as f64, "count", limit as f64, Some(key))
        };
        let bytes_max = limits.max_alerting_state_bytes as f64;
        vec![
            count("Rule groups", used.rule_groups, limits.max_rule_groups, "max_rule_groups"),
            count("Alerts", used.alerts, limits.max_alerts, "max_alerts"),
            count("Silences", used.silences, limits.max_silences, "max_silences"),
            item("Alerting state", used.bytes as f64, "bytes", bytes_max, Some("max_alerting_state_bytes")),
        ]
    }

    /// What the object store holds.
    async fn stored(&self, tenant: &TenantId) -> Result<Vec<Item>> {
        let manifests = &self.overview.manifests;
        let dashboards = Dashboards::new(manifests.clone()).count(tenant).await?;
        let mut items = vec![item("Dashboards", dashboards as f64, "count", DASHBOARDS_MAX as f64, None)];
        let mut signals = vec![manifests.clone(), manifests.logs().clone()];
        signals.extend(Table::all().into_iter().map(|table| manifests.of(Signal::Table(table))));
        for signal in signals {
            let bytes: u64 = signal.load(tenant).await?.blocks.iter().map(|block| block.bytes()).sum();
            if bytes > 0 {
                items.push(item(&format!("Stored {}", signal.signal()), bytes as f64, "bytes", 0.0, None));
            }
        }
        Ok(items)
    }
}
