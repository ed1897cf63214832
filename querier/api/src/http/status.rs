//! Status endpoints: configuration, flags, runtime information, features, targets, and lists that are always empty.

use std::{collections::BTreeMap, sync::Arc, time::SystemTime};

use axum::{Extension, Router, response::Response};
use chrono::{DateTime, SecondsFormat, Utc};
use serde_json::json;
use sextant_limits::LimitsHandle;
use sextant_model::Matcher;
use sextant_promql::FUNCTIONS;
use sextant_querier_engine::Querier;
use sextant_security::routes::{self, Mount};
use sextant_server::Tenants;

use super::{
    answers::{ApiError, success},
    json::push_strings,
    params::{BadParameter, Params},
    prometheus::{Answer, get_only},
};

/// Information about the process that hosts the querier.
#[derive(Default)]
pub struct Surroundings {
    /// The effective configuration as YAML, with secrets already redacted.
    pub config_yaml: String,
    /// The settings by flag name, with secrets already redacted.
    pub flags: BTreeMap<String, String>,
    /// When the process started.
    pub started: Option<SystemTime>,
    /// The scraper in this process, if any.
    pub targets: Option<Arc<dyn TargetsSource>>,
}

/// The target states to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetStates {
    /// Targets that are scraped.
    pub active: bool,
    /// Targets that relabelling dropped.
    pub dropped: bool,
}

/// The source of scrape targets, implemented by the agent.
pub trait TargetsSource: Send + Sync + 'static {
    /// The `data` of `/targets` as JSON: `activeTargets`, `droppedTargets` and `droppedTargetCounts`, optionally for
    /// one pool.
    fn targets(&self, states: TargetStates, pool: Option<&str>) -> String;

    /// The names of the scrape pools, in order.
    fn scrape_pools(&self) -> Vec<String>;

    /// The `data` of `/targets/metadata` as JSON: at most `limit` entries of matching targets, optionally for one
    /// metric.
    fn metadata(&self, matchers: &[Matcher], metric: Option<&str>, limit: Option<usize>) -> String;

    /// The `data` of `/targets/relabel_steps` as JSON: the effect of a pool's rules on `labels`, a JSON object. An
    /// error means that the request is invalid.
    fn relabel_steps(&self, pool: &str, labels: &str) -> Result<String, String>;

    /// Whether the last scrape configuration reload succeeded, and the time of the last successful one.
    fn last_reload(&self) -> (bool, Option<SystemTime>);
}

fn ready(data: &'static str) -> axum::routing::MethodRouter<Querier> {
    get_only(move |_, _| std::future::ready(Ok(success(data, &[], &[]))))
}

/// The ruler's routes, for a process without one.
pub fn without_rules(querier: Querier) -> Router {
    Router::new()
        .mount(routes::ALERTS, ready("{\"alerts\":[]}"))
        .mount(routes::RULES, ready("{\"groups\":[]}"))
        .mount(routes::ALERTMANAGERS, ready("{\"activeAlertmanagers\":[],\"droppedAlertmanagers\":[]}"))
        .with_state(querier)
}

/// All other routes.
pub fn routes(querier: Querier, around: Arc<Surroundings>) -> Router {
    Router::new()
        .mount(routes::NOTIFICATIONS, ready("[]"))
        .mount(routes::FEATURES, get_only(|_, _| std::future::ready(Ok(features()))))
        .mount(routes::BUILD_INFO, build_info)
        .mount(routes::WAL_REPLAY, ready("{\"min\":0,\"max\":0,\"current\":0}"))
        .mount(routes::CONFIG, config)
        .mount(routes::FLAGS, flags)
        .mount(routes::RUNTIME_INFO, runtime_info)
        .mount(routes::TARGETS, targets)
        .mount(routes::TARGET_METADATA, targets_metadata)
        .mount(routes::RELABEL_STEPS, relabel_steps)
        .mount(routes::SCRAPE_POOLS, scrape_pools)
        .layer(Extension(around))
        .with_state(querier)
}

fn data(value: &serde_json::Value) -> Response {
    success(&value.to_string(), &[], &[])
}

/// A request extension which says that this process serves the ruler API. Grafana edits rules only if it is told so.
#[derive(Clone, Copy)]
pub struct ServesRulerApi(pub bool);

async fn build_info(ruler_api: Option<Extension<ServesRulerApi>>) -> Response {
    let mut info = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "revision": "",
        "branch": "",
        "buildUser": "",
        "buildDate": "",
        "goVersion": "",
        "application": "Sextant",
    });
    if let Some(Extension(ServesRulerApi(true))) = ruler_api {
        info["features"] = json!({ "ruler_config_api": "true" });
    }
    data(&info)
}

async fn config(Extension(around): Extension<Arc<Surroundings>>) -> Response {
    data(&json!({ "yaml": around.config_yaml }))
}

/// How long the samples of the named tenant are kept, or else those of a tenant without overrides.
fn retention(limits: Option<Extension<LimitsHandle>>, tenants: Option<Extension<Tenants>>) -> String {
    /// Prometheus has no value for unlimited retention, and clients take 0 for its default of 15 days.
    const UNLIMITED: &str = "100y";
    let tenant = tenants.as_ref().and_then(|Extension(Tenants(tenants))| tenants.first());
    let limits = limits.map(|limits| tenant.map_or_else(|| limits.defaults(), |tenant| limits.of(tenant)));
    let period = limits.and_then(|limits| limits.retention.get_ms()?.checked_mul(1_000_000));
    period.map_or_else(|| UNLIMITED.to_owned(), sextant_model::duration::format_duration)
}

async fn flags(
    Extension(around): Extension<Arc<Surroundings>>,
    limits: Option<Extension<LimitsHandle>>,
    tenants: Option<Extension<Tenants>>,
) -> Response {
    let mut flags = json!(around.flags);
    flags["storage.tsdb.retention.time"] = retention(limits, tenants).into();
    data(&flags)
}

async fn runtime_info(
    Extension(around): Extension<Arc<Surroundings>>,
    limits: Option<Extension<LimitsHandle>>,
    tenants: Option<Extension<Tenants>>,
) -> Response {
    let now = DateTime::<Utc>::from(sextant_model::clock::now());
    let started = around.started.map_or(now, DateTime::<Utc>::from);
    let file = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let (reloaded, configured) = around.targets.as_ref().map_or((true, None), |t| t.last_reload());
    let configured = configured.map_or(started, DateTime::<Utc>::from);
    let threads = file("/proc/self/status")
        .lines()
        .find_map(|l| l.strip_prefix("Threads:")?.trim().parse::<u64>().ok())
        .unwrap_or(0);
    data(&json!({
        "startTime": started.to_rfc3339_opts(SecondsFormat::Nanos, true),
        "CWD": std::env::current_dir().unwrap_or_default().display().to_string(),
        "hostname": file("/proc/sys/kernel/hostname").trim(),
        "serverTime": now.to_rfc3339_opts(SecondsFormat::Nanos, true),
        "reloadConfigSuccess": reloaded,
        "lastConfigTime": configured.to_rfc3339_opts(SecondsFormat::Secs, true),
        "corruptionCount": 0,
        "goroutineCount": threads,
        "GOMAXPROCS": std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        "GOMEMLIMIT": i64::MAX,
        "GOGC": "",
        "GODEBUG": "",
        "storageRetention": retention(limits, tenants),
    }))
}

/// The engine's features by category, named as in Prometheus' feature registry.
fn features() -> Response {
    let functions: BTreeMap<&str, bool> = FUNCTIONS.iter().map(|f| (f.name, true)).collect();
    let operators = [
        "+",
        "-",
        "*",
        "/",
        "%",
        "^",
        "==",
        "!=",
        ">",
        "<",
        ">=",
        "<=",
        "=~",
        "!~",
        "and",
        "or",
        "unless",
        "atan2",
        "sum",
        "avg",
        "count",
        "min",
        "max",
        "group",
        "stddev",
        "stdvar",
        "topk",
        "bottomk",
        "count_values",
        "quantile",
        "limitk",
        "limit_ratio",
        "on",
        "ignoring",
        "group_left",
        "group_right",
        "by",
        "without",
        "bool",
        "offset",
        "@",
        "fill",
        "fill_left",
        "fill_right",
    ];
    let on = |names: &[&'static str]| names.iter().map(|&n| (n, true)).collect::<BTreeMap<_, _>>();
    data(&json!({
        "api": on(&[
            "exemplars", "label_values_match", "labels_matchers", "otlp_write_receiver", "query_post", "query_stats",
            "query_warnings", "remote_read", "remote_write_receiver", "time_range_labels", "time_range_series",
        ]),
        "promql": on(&[
            "anchored", "at_modifier", "bool", "by", "delayed_name_removal", "duration_expr", "experimental_functions",
            "group_left", "group_right", "ignoring", "negative_offset", "offset", "on", "per_query_lookback_delta",
            "per_step_stats", "smoothed", "subqueries", "without",
        ]),
        "promql_functions": functions,
        "promql_operators": on(&operators),
        "tsdb": on(&["exemplar_storage", "native_histograms"]),
    }))
}

async fn targets(
    Extension(around): Extension<Arc<Surroundings>>,
    axum::extract::RawQuery(query): axum::extract::RawQuery,
) -> Response {
    let params = Params::parse(query.as_deref(), b"");
    let state = params.get("state").unwrap_or("").to_ascii_lowercase();
    let asked = |name: &str| state.is_empty() || state == "any" || state == name;
    let states = TargetStates { active: asked("active"), dropped: asked("dropped") };
    let pool = params.get("scrapePool").filter(|p| !p.is_empty());
    match &around.targets {
        Some(source) => success(&source.targets(states, pool), &[], &[]),
        None => {
            let counts = if states.dropped { "{}" } else { "null" };
            let none =
                format!("{{\"activeTargets\":[],\"droppedTargets\":[],\"droppedTargetCounts\":{counts}}}");
            success(&none, &[], &[])
        }
    }
}

async fn targets_metadata(
    Extension(around): Extension<Arc<Surroundings>>,
    axum::extract::RawQuery(query): axum::extract::RawQuery,
) -> Answer {
    let params = Params::parse(query.as_deref(), b"");
    let limit = params.number("limit", "limit must be a number")?.and_then(|n| usize::try_from(n).ok());
    let matchers = match params.get("match_target").filter(|t| !t.is_empty()) {
        Some(text) => sextant_promql::parse_metric_selector(text)
            .map_err(|e| BadParameter::invalid("match_target", e))?,
        None => Vec::new(),
    };
    let metric = params.get("metric").filter(|m| !m.is_empty());
    Ok(match &around.targets {
        Some(source) => success(&source.metadata(&matchers, metric, limit), &[], &[]),
        None => success("[]", &[], &[]),
    })
}

async fn relabel_steps(
    Extension(around): Extension<Arc<Surroundings>>,
    axum::extract::RawQuery(query): axum::extract::RawQuery,
) -> Answer {
    let params = Params::parse(query.as_deref(), b"");
    let given = |name: &str| {
        params
            .get(name)
            .filter(|v| !v.is_empty())
            .ok_or_else(|| ApiError::bad_data(format!("no {name} parameter provided")))
    };
    let (pool, labels) = (given("scrapePool")?, given("labels")?);
    let Some(source) = &around.targets else {
        return Err(ApiError::bad_data(format!("scrape pool {pool:?} not found")));
    };
    Ok(success(&source.relabel_steps(pool, labels).map_err(ApiError::bad_data)?, &[], &[]))
}

async fn scrape_pools(Extension(around): Extension<Arc<Surroundings>>) -> Response {
    let pools = around.targets.as_ref().map(|t| t.scrape_pools()).unwrap_or_default();
    let mut data = String::from("{\"scrapePools\":");
    push_strings(&mut data, pools.iter().map(String::as_str));
    data.push('}');
    success(&data, &[], &[])
}
