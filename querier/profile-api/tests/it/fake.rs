//! A reader of samples in memory, and a client of the API on top of it.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use axum::{
    Router,
    body::{Body, Bytes},
    http::{Request, response::Parts},
};
use serde_json::Value;
use sextant_model::{Labels, ScopedTenant, Tenancy};
use sextant_profile_api::ProfileApi;
use sextant_profile_eval::{
    Grouping, Merged, Point, ProfileError, ProfileQuery, ProfileReader, Series, Steps,
};
use sextant_server::tenants::resolve_tenants;
use tower::ServiceExt;

pub const CPU: &str = "process_cpu:cpu:nanoseconds:cpu:nanoseconds";
pub const HEAP: &str = "memory:inuse_space:bytes:space:bytes";
/// Unix seconds, a multiple of 10.
pub const START: i64 = 1_700_000_000;
const SECOND: i64 = 1_000_000_000;

pub struct Sample {
    labels: Labels,
    time_ns: i64,
    stack: Vec<String>,
    value: i64,
    span: Option<[u8; 8]>,
}

/// A sample `second` seconds after [`START`].
pub fn sample(kind: &str, pod: &str, second: i64, stack: &str, value: i64) -> Sample {
    let labels = [("__profile_type__", kind), ("service_name", "shop"), ("k8s.pod.name", pod)];
    Sample {
        labels: Labels::from_pairs(labels).unwrap(),
        time_ns: (START + second) * SECOND,
        stack: stack.split_terminator(';').map(str::to_owned).collect(),
        value,
        span: None,
    }
}

pub fn shop() -> Client {
    Client::new(vec![
        sample(CPU, "a", 1, "main;serve;parse", 30),
        sample(CPU, "a", 1, "main;gc", 10),
        Sample { span: Some(0xab_u64.to_be_bytes()), ..sample(CPU, "a", 11, "main;serve;write", 20) },
        sample(CPU, "b", 12, "main;serve", 5),
        sample(CPU, "b", 12, "main", 2),
        sample(HEAP, "a", 21, "main;load", 1000),
    ])
}

struct Fake(Vec<Sample>);

impl Fake {
    fn select(&self, tenants: &[ScopedTenant], query: &ProfileQuery) -> impl Iterator<Item = &Sample> {
        self.0.iter().filter(|s| {
            let matches = |m: &sextant_model::Matcher| m.matches(s.labels.get(&m.name).unwrap_or(""));
            tenants.iter().any(|tenant| tenant.as_str() == "own")
                && (query.selectors.is_empty() || query.selectors.iter().any(|all| all.iter().all(matches)))
                && query.range.contains(&s.time_ns)
                && (query.span_ids.is_empty() || s.span.is_some_and(|id| query.span_ids.contains(&id)))
                // The id of a trace is that of its span, twice.
                && query.trace_ids.iter().all(|id| s.span.is_some_and(|span| span.repeat(2) == id))
                && s.stack.starts_with(&query.call_site)
        })
    }
}

#[async_trait]
impl ProfileReader for Fake {
    async fn merge(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
        with_sources: bool,
    ) -> Result<Merged, ProfileError> {
        let (samples, source) =
            (Vec::from_iter(self.select(tenants, &query)), if with_sources { "main.go:7" } else { "" });
        let stacks = samples.iter().map(|sample| {
            (sample.stack.iter().map(|function| [function.as_str(), source]).collect(), sample.value)
        });
        let mut merged = Merged { period: 10, ..Merged::of_stacks(stacks).unwrap() };
        for sample in samples {
            merged.time = Some(merged.time.map_or(sample.time_ns, |time| *time.start())..=sample.time_ns);
        }
        Ok(merged)
    }

    async fn series(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
        Grouping { by, steps }: Grouping,
    ) -> Result<Vec<Series>, ProfileError> {
        let mut all = BTreeMap::new();
        for &Sample { ref labels, time_ns, value, .. } in self.select(tenants, &query) {
            let labels = labels.filter(|name| by.as_ref().is_none_or(|by| by.iter().any(|n| n == name)));
            let new = Series { labels: labels.clone(), time: time_ns..=time_ns, points: Vec::new() };
            let series = all.entry(labels).or_insert(new);
            series.time = *series.time.start()..=time_ns;
            let time_ns = match steps {
                Steps::None => continue,
                Steps::EachProfile => time_ns,
                Steps::Every { origin_ns, step_ns } => time_ns + (origin_ns - time_ns).rem_euclid(step_ns),
            };
            match series.points.last_mut().filter(|last| last.time_ns == time_ns) {
                Some(last) => last.value += value,
                None => series.points.push(Point { time_ns, value }),
            }
        }
        Ok(all.into_values().collect())
    }
}

pub struct Client {
    router: Router,
    pub tenant: &'static str,
}

impl Client {
    /// The samples must be in the order of time.
    pub fn new(samples: Vec<Sample>) -> Self {
        let api = ProfileApi {
            reader: Arc::new(Fake(samples)),
            tenants: Arc::new(|header| resolve_tenants(header, Tenancy::Required)),
            regex_budget: Arc::new(|_| 1 << 20),
            limits: Default::default(),
        };
        Self { router: api.http_routes().merge(api.rpc_routes(1 << 20)), tenant: "own" }
    }

    async fn send(&self, request: axum::http::request::Builder, body: String) -> (Parts, Bytes) {
        let request = request.header("x-scope-orgid", self.tenant).body(Body::from(body)).unwrap();
        let (parts, body) = self.router.clone().oneshot(request).await.unwrap().into_parts();
        (parts, axum::body::to_bytes(body, usize::MAX).await.unwrap())
    }

    /// The response or the error of a method.
    pub async fn call(&self, method: &str, message: Value) -> Value {
        self.post(&format!("/querier.v1.QuerierService/{method}"), message).await
    }

    pub async fn post(&self, path: &str, message: Value) -> Value {
        let request = Request::post(path);
        let (_, body) =
            self.send(request.header("content-type", "application/json"), message.to_string()).await;
        serde_json::from_slice(&body).unwrap()
    }

    pub async fn get(&self, route: &str, params: &[(&str, &str)]) -> (Parts, Bytes) {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish();
        self.send(Request::get(format!("/pyroscope/{route}?{query}")), String::new()).await
    }

    pub async fn json(&self, route: &str, params: &[(&str, &str)]) -> Value {
        let (response, body) = self.get(route, params).await;
        assert_eq!(response.status, 200, "{body:?}");
        serde_json::from_slice(&body).unwrap()
    }
}
