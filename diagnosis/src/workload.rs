//! The routes about workloads: what they are and how they do, their kinds of errors, and their releases. All are computed on
//! request, and nothing is stored.

mod alerts;
mod cause;
mod connections;
mod errors;
mod filter;
mod health;
mod inventory;
mod list;
mod names;
mod owners;
mod page;
mod pods;
mod releases;
mod report;
mod sample;
mod selectors;
mod signature;
mod stack;
mod state;
mod subject;
mod traffic;
mod unmatched;

use axum::{
    Extension, Router,
    extract::RawQuery,
    response::{IntoResponse, Response},
    routing::get,
};
use futures::{FutureExt, future::BoxFuture};
use serde_json::{Value, json};
use sextant_changes::{
    TimeRange, despite_gaps,
    params::{subject, time},
};
use sextant_model::{Gaps, ScopedTenant, place::Part, quote::quote};
use sextant_security::routes::{self, Mount};
use sextant_server::{BadParameter, Params, ResponseWriter, Tenants, params::now_ns};

pub(crate) use self::health::is_critical;
pub use self::signature::fuzz_error_signature;
use crate::{
    MINUTE, ReaderOf, Result, SignalReader,
    load::scope::{between, literal, literals},
};

const DAY: i64 = 24 * 60 * MINUTE;
const DAYS_MAX: i64 = 92;
const SERVICES_MAX: usize = 200;
const COMMON: &[&str] = &["cluster", "namespace", "start", "end", "partial_response"];
const OF_PAGE: &[&str] = &["workload", "name", "kind", "pod", "environment"];
const OF_ERRORS: &[&str] = &["workload", "service", "pods", "environment", "trace_id", "line", "trend_start"];
const OF_RELEASES: &[&str] = &["workload", "service", "pods", "environment", "release"];
/// Those of OpenTelemetry's log streams. The first present one applies.
const ENVIRONMENT_LABELS: [&str; 2] = ["deployment_environment_name", "deployment_environment"];
/// The spans that span metrics count as requests.
const REQUESTS: &str = "kind IN ('server', 'consumer') AND attributes['sextant.probe'] IS NULL AND attributes['sextant.hop'] IS NULL";

/// The `data` of a response, and its warnings.
type Answer = Result<(Value, Vec<String>)>;
type Handler = for<'a> fn(&'a dyn SignalReader, &'a Params) -> BoxFuture<'a, Answer>;

/// The subject of a request. An empty cluster, namespace, environment or kind stands for any.
#[derive(Clone)]
struct Workload<'a> {
    reader: &'a dyn SignalReader,
    cluster: String,
    namespace: String,
    environment: String,
    kind: String,
    name: String,
    services: Vec<String>,
    /// A regular expression for the names of its pods.
    pods: Option<String>,
    range: TimeRange,
}

pub(crate) fn routes(reader_of: &ReaderOf) -> Router {
    let route = |own: &'static [&'static str], handler: Handler| {
        let reader_of = reader_of.clone();
        get(move |Extension(tenants): Extension<Tenants>, RawQuery(query): RawQuery| async move {
            let (reader, params) = (reader_of(tenants.0.clone()), Params::parse(query.as_deref(), b""));
            let response = respond(&*reader, &tenants.0, &params, own, handler).await;
            response.unwrap_or_else(|e| sextant_server::error(e.class, &e.message))
        })
    };
    Router::new()
        .mount(
            routes::WORKLOADS,
            route(&["pod", "usage", "limit"], |reader, params| list::answer(reader, params).boxed()),
        )
        .mount(routes::WORKLOAD, route(OF_PAGE, |reader, params| page::answer(reader, params).boxed()))
        .mount(
            routes::WORKLOAD_ENDPOINTS,
            route(OF_PAGE, |reader, params| traffic::endpoints(reader, params).boxed()),
        )
        .mount(
            routes::CALLS,
            route(&["around", "connections"], |reader, params| traffic::calls(reader, params).boxed()),
        )
        .mount(routes::ERRORS, route(OF_ERRORS, |reader, params| errors::answer(reader, params).boxed()))
        .mount(
            routes::RELEASES,
            route(OF_RELEASES, |reader, params| releases::answer(reader, params).boxed()),
        )
}

async fn respond(
    reader: &dyn SignalReader,
    tenants: &[ScopedTenant],
    params: &Params,
    own: &[&'static str],
    handler: Handler,
) -> Result<Response> {
    params.check_known(&[COMMON, own].concat())?;
    let gaps = || Gaps::of(tenants).map(|gaps| gaps.count());
    let (data, warnings) = loop {
        let before = gaps();
        let (data, warnings) = despite_gaps(tenants, || handler(reader, params)).await?;
        // A read that has found a new gap became a warning, and succeeds without that data.
        if warnings.is_empty() || gaps() == before {
            break (data, warnings);
        }
    };
    let (mut body, warnings) = (ResponseWriter::default(), [Gaps::warnings_of(tenants), warnings].concat());
    let mut all = json!({"status": "success", "data": data});
    if !warnings.is_empty() {
        all["warnings"] = json!(warnings);
    }
    body.value(&all)?;
    Ok(body.into_response())
}

impl<'a> Workload<'a> {
    fn new(reader: &'a dyn SignalReader, params: &Params) -> std::result::Result<Self, BadParameter> {
        let [cluster, namespace, workload] = subject(params)?.map(Option::unwrap_or_default);
        let (kind, name) = workload.split_once('/').unwrap_or(("", &workload));
        if name.is_empty() {
            return Err(BadParameter::invalid("workload", "it is required"));
        }
        let end = time(params, "end")?.unwrap_or_else(now_ns);
        let start = time(params, "start")?.unwrap_or(end.saturating_sub(DAY).max(0));
        check_range(start, end)?;
        let mut services = Vec::from_iter(params.all("service").into_iter().map(str::to_owned));
        if services.len() > SERVICES_MAX {
            return Err(BadParameter::invalid("service", format!("it may be given {SERVICES_MAX} times")));
        } else if services.is_empty() {
            services.push(name.to_owned());
        }
        let pods = params.get("pods").filter(|pods| !pods.is_empty()).map(str::to_owned);
        if let Some(Err(error)) = pods.as_deref().map(regex::Regex::new) {
            return Err(BadParameter::invalid("pods", error.to_string()));
        }
        let (kind, name) = (kind.to_owned(), name.to_owned());
        let environment = params.get("environment").unwrap_or("").to_owned();
        Ok(Self { reader, cluster, namespace, environment, kind, name, services, pods, range: start..=end })
    }

    fn place(&self) -> impl Iterator<Item = (Part, &str)> {
        [(Part::Cluster, &*self.cluster), (Part::Namespace, &*self.namespace)]
            .into_iter()
            .filter(|(_, name)| !name.is_empty())
    }

    /// The end of a SQL condition. An SDK that sends past the agent names no cluster or namespace.
    fn and_place(&self) -> String {
        let each = self
            .place()
            .map(|(part, name)| format!(" AND ({0} = {1} OR {0} IS NULL)", part.label(), literal(name)));
        each.collect()
    }

    /// The same for a selector.
    fn place_matchers(&self) -> String {
        self.place().map(|(part, name)| format!(", {}", part.within(&any_of([name, ""])))).collect()
    }

    /// The same for series that have only the plain labels.
    fn plain_place_matchers(&self) -> String {
        self.place().map(|(part, name)| format!(", {}=~{}", part.label(), any_of([name, ""]))).collect()
    }

    /// The end of a SQL condition on spans.
    fn and_environment(&self) -> String {
        match &*self.environment {
            "" => String::new(),
            environment => format!(" AND {} = {}", names::ENVIRONMENT, literal(environment)),
        }
    }

    /// The same for a selector of log streams. Those that name no environment may belong to any.
    fn environment_matchers(&self) -> String {
        let labels = ENVIRONMENT_LABELS.iter().filter(|_| !self.environment.is_empty());
        labels.map(|label| format!(", {label}=~{}", any_of([&*self.environment, ""]))).collect()
    }

    /// Matchers for the span metrics and the objectives of its services.
    fn service_matchers(&self) -> String {
        let services = any_of(self.services.iter().map(String::as_str));
        let mut matchers = format!("service=~{services}{}", self.plain_place_matchers());
        if !self.environment.is_empty() {
            matchers += &format!(", environment={}", quote(&self.environment));
        }
        matchers
    }

    /// A SQL condition for its spans.
    fn spans(&self, range: &TimeRange) -> String {
        let pods = self
            .pods
            .as_ref()
            .map(|pods| format!(" AND (pod ~ {} OR pod IS NULL)", literal(&format!("^({pods})$"))));
        let (services, pods) = (literals(&self.services), pods.unwrap_or_default());
        let place = self.and_place() + &self.and_environment();
        format!("{} AND service_name IN ({services}){place}{pods}", between(range))
    }

    /// A SQL condition for the requests that the span metrics of its services count, which other workloads may serve too.
    fn service_requests(&self, range: &TimeRange) -> String {
        format!("{} AND {REQUESTS}", Self { pods: None, ..self.clone() }.spans(range))
    }

    /// Disjoint selectors for its log streams, from agents and from OpenTelemetry SDKs.
    fn streams(&self) -> Vec<String> {
        let place = self.place_matchers() + &self.environment_matchers();
        let services = format!("service_name=~{}", any_of(self.services.iter().map(String::as_str)));
        let own = match self.pods.as_deref().map(quote) {
            Some(pods) => {
                let mut own = Vec::from(Part::Pod.cases(&format!("=~{pods}")));
                own.push(format!("{}, {services}", Part::Pod.within(&quote(""))));
                own
            }
            None => vec![format!("workload={}", quote(&self.name)), format!(r#"workload="", {services}"#)],
        };
        own.iter().map(|own| format!(r#"{{{own}{place}, job!="kubernetes-events"}}"#)).collect()
    }
}

fn check_range(start: i64, end: i64) -> std::result::Result<(), BadParameter> {
    if !(0..i64::MAX / 2).contains(&start) || !(start..=start + DAYS_MAX * DAY).contains(&end) {
        let reason = format!("it must be 0 to {DAYS_MAX} days before `end`, in the years 1970 to 2115");
        return Err(BadParameter::invalid("start", reason));
    }
    Ok(())
}

/// A quoted regular expression.
fn any_of<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    quote(&Vec::from_iter(names.into_iter().map(owners::escape)).join("|"))
}

/// Turns a failed read into a warning, so that the other signals are still shown.
fn or_warn<T: Default>(read: Result<T>, what: &str, warnings: &mut Vec<String>) -> T {
    read.map_err(|error| warnings.push(format!("cannot read {what}: {error}"))).unwrap_or_default()
}
