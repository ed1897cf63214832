//! The routes about one workload: its kinds of errors, and its releases. Both are computed on request, and nothing is stored.

mod errors;
mod pods;
mod releases;
mod report;
mod sample;
mod signature;
mod stack;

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
use sextant_model::{Gaps, TenantId, place::Part, quote::quote};
use sextant_server::{BadParameter, Mount, Params, ResponseWriter, Tenants, params::now_ns, routes};

pub use self::signature::fuzz_error_signature;
use crate::{
    MINUTE, ReaderOf, Result, SignalReader,
    load::scope::{between, literal, literals},
};

const DAY: i64 = 24 * 60 * MINUTE;
const DAYS_MAX: i64 = 92;
const SERVICES_MAX: usize = 200;
const PARAMETERS: &[&str] =
    &["cluster", "namespace", "workload", "service", "pods", "start", "end", "partial_response"];
/// The spans that span metrics count as requests.
const REQUESTS: &str = "kind IN ('server', 'consumer') AND attributes['sextant.probe'] IS NULL AND attributes['sextant.hop'] IS NULL";

/// The `data` of a response, and its warnings.
type Answer = Result<(Value, Vec<String>)>;
type Handler = for<'a> fn(&'a Workload<'a>, &'a Params) -> BoxFuture<'a, Answer>;

/// The subject of a request. An empty cluster, namespace or kind stands for any.
#[derive(Clone)]
struct Workload<'a> {
    reader: &'a dyn SignalReader,
    cluster: String,
    namespace: String,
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
        .mount(routes::ERRORS, route(&["trace_id", "line"], |of, params| errors::answer(of, params).boxed()))
        .mount(routes::RELEASES, route(&["release"], |of, params| releases::answer(of, params).boxed()))
}

async fn respond(
    reader: &dyn SignalReader,
    tenants: &[TenantId],
    params: &Params,
    own: &[&'static str],
    handler: Handler,
) -> Result<Response> {
    params.check_known(&[PARAMETERS, own].concat())?;
    let workload = Workload::new(reader, params)?;
    let (data, warnings) = despite_gaps(tenants, || handler(&workload, params)).await?;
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
        if !(0..i64::MAX / 2).contains(&start) || !(start..=start + DAYS_MAX * DAY).contains(&end) {
            return Err(BadParameter::invalid(
                "start",
                format!("it must be 0 to {DAYS_MAX} days before `end`, in the years 1970 to 2115"),
            ));
        }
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
        Ok(Self { reader, cluster, namespace, kind, name, services, pods, range: start..=end })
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

    /// A SQL condition for its spans.
    fn spans(&self, range: &TimeRange) -> String {
        let pods = self
            .pods
            .as_ref()
            .map(|pods| format!(" AND (pod ~ {} OR pod IS NULL)", literal(&format!("^({pods})$"))));
        let (services, pods) = (literals(&self.services), pods.unwrap_or_default());
        format!("{} AND service_name IN ({services}){}{pods}", between(range), self.and_place())
    }

    /// A SQL condition for the requests that the span metrics of its services count, which other workloads may serve too.
    fn service_requests(&self, range: &TimeRange) -> String {
        format!("{} AND {REQUESTS}", Self { pods: None, ..self.clone() }.spans(range))
    }

    /// Disjoint selectors for its log streams, from agents and from OpenTelemetry SDKs.
    fn streams(&self) -> Vec<String> {
        let place = self.place_matchers();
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

/// A quoted regular expression.
fn any_of<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    quote(&Vec::from_iter(names.into_iter().map(regex::escape)).join("|"))
}

/// Turns a failed read into a warning, so that the other signals are still shown.
fn or_warn<T: Default>(read: Result<T>, what: &str, warnings: &mut Vec<String>) -> T {
    read.map_err(|error| warnings.push(format!("cannot read {what}: {error}"))).unwrap_or_default()
}
