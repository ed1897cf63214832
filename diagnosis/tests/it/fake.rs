//! A cluster whose pods cannot pull their images, with reads that fail or hang on request.

use std::sync::Arc;

use arrow_array::RecordBatch;
use async_trait::async_trait;
use futures::{StreamExt, stream::BoxStream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sextant_changes::{HistoryReader, Service, ServiceCall, TimeRange};
use sextant_diagnosis::{LogPatterns, Points, QueryError, ReaderOf, SignalReader};
use sextant_kubernetes::{Event, ObjectFilter, ObjectRef, Version, text};
use sextant_model::{ErrorClass, Labels, ScopedTenant};

type Result<T> = std::result::Result<T, QueryError>;

#[derive(Default)]
pub struct Fake {
    /// Each has the pod `web`.
    pub namespaces: Vec<String>,
    /// Further objects.
    pub objects: Vec<Value>,
    /// Their changes, the oldest first.
    pub versions: Vec<Version>,
    /// The scoped tenant whose part this is, and the whole.
    pub part_of: Option<(ScopedTenant, ReaderOf)>,
    pub calls: Vec<(&'static str, &'static str)>,
    /// Pods and their lines, all a second after 1970 began.
    pub lines: Vec<(&'static str, String)>,
    pub failing: &'static [&'static str],
    pub hanging: &'static [&'static str],
    pub memory_limit: Option<usize>,
    /// If set, the service `api` has metrics.
    pub slow_since: Option<i64>,
    /// If set, `web` logs a line every second, which is an error from then on.
    pub errors_since: Option<i64>,
    /// If set, the metrics of Kubernetes have the pod `web`.
    pub has_running_pod: bool,
    pub profiles: Option<RecordBatch>,
    pub incidents: Option<RecordBatch>,
    pub reads: Mutex<Vec<&'static str>>,
}

impl Fake {
    pub fn with_namespaces(count: usize) -> Self {
        Self { namespaces: (0..count).map(|i| format!("n{i}")).collect(), ..Self::default() }
    }

    pub fn reader_of(self: Arc<Self>) -> ReaderOf {
        Arc::new(move |_| self.clone())
    }

    async fn read<T>(&self, name: &'static str, result: T) -> Result<T> {
        self.reads.lock().push(name);
        if self.hanging.contains(&name) {
            std::future::pending::<()>().await;
        }
        match self.failing.contains(&name) {
            true => Err(QueryError { class: ErrorClass::Unprocessable, message: format!("too many {name}") }),
            false => Ok(result),
        }
    }
}

pub fn pod(namespace: &str) -> Value {
    json!({
        "kind": "Pod", "metadata": {"namespace": namespace, "name": "web", "creationTimestamp": "1969-01-01T00:00:00Z"},
        "spec": {"nodeName": "a", "containers": [{"name": "app", "image": "web:2"}]},
        "status": {"phase": "Pending", "containerStatuses": [{"name": "app", "state": {"waiting": {"reason": "ImagePullBackOff"}}}]},
    })
}

pub fn version(object: Value) -> Version {
    let [kind, namespace, name] =
        ["/kind", "/metadata/namespace", "/metadata/name"].map(|at| text(&object, at));
    let [cluster, api_version, kind, namespace, name, uid] =
        ["eu", "v1", kind, namespace, name, &format!("{kind}/{namespace}/{name}")].map(str::to_owned);
    let id = ObjectRef { cluster, api_version, kind, namespace, name, uid };
    Version { id, object: object.to_string(), ..Version::default() }
}

#[async_trait]
impl HistoryReader for Fake {
    async fn state(&self, filter: &ObjectFilter, _: i64) -> Result<Vec<Version>> {
        let all = self.namespaces.iter().map(|name| pod(name)).chain(self.objects.clone()).map(version);
        let wanted =
            all.filter(|v| filter.namespaces.is_empty() || filter.namespaces.contains(&v.id.namespace));
        self.read("objects", wanted.collect()).await
    }

    async fn versions(&self, filter: &ObjectFilter, range: TimeRange) -> Result<Vec<Version>> {
        let is_wanted = |version: &&Version| {
            range.contains(&version.time)
                && (filter.kinds.is_empty() || filter.kinds.contains(&version.id.kind))
        };
        self.read("versions", self.versions.iter().filter(is_wanted).cloned().collect()).await
    }

    async fn events(&self, _: &ObjectFilter, _: TimeRange) -> Result<Vec<Event>> {
        self.read("events", Vec::new()).await
    }

    async fn calls(&self, _: TimeRange) -> Result<Vec<ServiceCall>> {
        let web = |namespace: &str| Service {
            namespace: namespace.into(),
            name: "web".into(),
            ..Service::default()
        };
        let calls = self
            .calls
            .iter()
            .map(|(client, server)| ServiceCall { client: web(client), server: web(server) });
        self.read("calls", calls.collect()).await
    }

    fn memory_limit(&self) -> usize {
        self.memory_limit.unwrap_or(usize::MAX)
    }
}

#[async_trait]
impl SignalReader for Fake {
    async fn series(&self, query: &str, range: TimeRange, step: i64) -> Result<Vec<(Labels, Points)>> {
        let mut found = Vec::new();
        let is_counted = query.contains("increase(traces_spanmetrics_calls_total");
        for quantity in ["requests", "duration"].into_iter().filter(|_| is_counted) {
            let Some(since) = self.slow_since else { break };
            let labels =
                Labels::from_pairs([("namespace", "n0"), ("service", "api"), ("sextant_quantity", quantity)]);
            // Ten requests a second, which take 10 ms and later a second.
            let each = |time| if quantity == "duration" && time < since { 0.01 } else { 1.0 };
            let points = range.clone().step_by(step as usize).filter(|time| *time > step);
            found
                .push((labels.unwrap(), points.map(|time| (time, step as f64 / 1e8 * each(time))).collect()));
        }
        if self.slow_since.is_some() && query.contains("kube_pod_info") {
            found.push((Labels::empty(), vec![(*range.end(), 1.0)]));
        }
        if self.has_running_pod
            && ["kube_pod_info", "kube_pod_status_phase"].iter().any(|name| query.contains(name))
        {
            let pod = [("namespace", "n0"), ("part", "phase"), ("phase", "Running"), ("pod", "web")];
            found.push((Labels::from_pairs(pod).unwrap(), vec![(*range.end(), 1.0)]));
        }
        if self.has_running_pod && query.starts_with("ALERTS") {
            return self.read("alerts", found).await;
        }
        self.read("series", found).await
    }

    async fn lines(&self, _: &[String], range: TimeRange, mut patterns: LogPatterns) -> Result<LogPatterns> {
        const TIME: i64 = 1_000_000_000;
        let stream = |pod: &str| Labels::from_pairs([("namespace", "n0"), ("pod", pod)]).unwrap();
        for (pod, line) in self.lines.iter().filter(|_| range.contains(&TIME)) {
            patterns.add(&stream(pod), TIME, line);
        }
        if let Some(since) = self.errors_since {
            for time in range.step_by(TIME as usize) {
                patterns.add(&stream("web"), time, if time < since { "served" } else { "ERROR no price" });
            }
        }
        self.read("lines", patterns).await
    }

    fn rows(&self, statement: &str) -> BoxStream<'static, Result<RecordBatch>> {
        let error = QueryError { class: ErrorClass::Unprocessable, message: "too many rows".to_owned() };
        let profiles = self.profiles.clone().filter(|_| statement.contains("FROM profiles"));
        let incidents = self.incidents.clone().filter(|_| statement.contains("FROM incidents_during"));
        let batch = profiles.or(incidents).map(Ok);
        futures::stream::iter(self.failing.contains(&"rows").then_some(Err(error)).or(batch)).boxed()
    }

    fn origin(&self) -> Option<(Vec<ScopedTenant>, ReaderOf)> {
        self.part_of.clone().map(|(tenant, whole)| (vec![tenant], whole))
    }
}
