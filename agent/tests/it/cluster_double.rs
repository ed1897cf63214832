//! The binary, against one loopback server that stands in for the API server, the targets and the backend.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{Read, Write},
    net::TcpStream,
    process::Command,
    sync::Arc,
    time::Duration,
};

use axum::{
    Json, Router,
    body::{Body, Bytes},
    extract::State,
    http::{Method, StatusCode, Uri},
    response::{IntoResponse, Response},
};
use parking_lot::Mutex;
use prost::Message;
use serde_json::{Value, json};
use sextant_model::STALE_NAN_BITS;
use sextant_proto::remote_write::RequestV2;
use sextant_testkit::{Process, free_address};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// Makes agents collect in place of the exporters that monitors scrape.
pub const REPLACING: &str = "--agent.scrape.prefer-monitors=false";

#[derive(Default)]
pub struct Content {
    /// By plural and name. Selectors are ignored.
    pub objects: BTreeMap<(String, String), Value>,
    /// The events of watches, with their plurals. The first has the resource version 2.
    events: Vec<(String, Value)>,
    /// What every path below `/metrics` serves.
    pub metrics: String,
    /// The decompressed remote write requests.
    pub written: Vec<u8>,
    /// The series that are written and have not ended.
    pub current: BTreeSet<BTreeMap<String, String>>,
    pub has_start_timestamp: bool,
    has_ended_series: bool,
    pub forbids_patches: bool,
    /// Requests whose paths start with one of these get no response meanwhile.
    pub unreachable: Vec<&'static str>,
    /// The plurals that RBAC denies.
    pub forbidden: Vec<&'static str>,
    /// Whether an agent has requested the API groups.
    pub is_discovered: bool,
}

pub struct ClusterDouble {
    pub port: u16,
    pub content: Arc<Mutex<Content>>,
    pub runtime: Runtime,
}

impl ClusterDouble {
    pub fn start() -> Self {
        let mut double =
            Self { port: 0, content: Arc::default(), runtime: Runtime::new().expect("a runtime") };
        double.port = double.listen();
        double
    }

    /// Serves on one more port.
    pub fn listen(&self) -> u16 {
        let listener = self.runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let routes = Router::new().fallback(respond).with_state(self.content.clone());
        self.runtime.spawn(axum::serve(listener, routes).into_future());
        port
    }

    pub fn add(&self, plural: &str, name: &str, mut object: Value) {
        object["metadata"]["name"] = name.into();
        if plural != "nodes" && object["metadata"]["namespace"].is_null() {
            object["metadata"]["namespace"] = "shop".into();
        }
        let mut content = self.content.lock();
        content.objects.insert((plural.to_owned(), name.to_owned()), object.clone());
        content.announce(plural, "MODIFIED", object);
    }

    pub fn remove(&self, plural: &str, name: &str) {
        let mut content = self.content.lock();
        let object = content.objects.remove(&(plural.to_owned(), name.to_owned())).expect("an object");
        content.announce(plural, "DELETED", object);
    }

    /// Whether a series got a staleness marker, apart from the agents' own.
    pub fn has_ended_series(&self) -> bool {
        self.content.lock().has_ended_series
    }

    pub fn has_written(&self, part: impl AsRef<[u8]>) -> bool {
        self.content.lock().written.windows(part.as_ref().len()).any(|window| window == part.as_ref())
    }

    /// Starts an agent after the shell commands in `setup`, which run in the directory that it takes for the host's root.
    pub fn agent(&self, setup: &str, flags: &[&str]) -> AgentProcess {
        let (dir, url) = (TempDir::new().expect("a directory"), format!("http://127.0.0.1:{}", self.port));
        let address = free_address();
        let kubeconfig = json!({"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}],
            "clusters": [{"name": "c", "cluster": {"server": url}}]});
        let config = json!({"http": {"listen": address}, "agent": {"url": url, "cluster": "home", "kubeconfig": "kubeconfig",
            "host_root": dir.path(), "lease_duration": "3s", "objects": {"enabled": false}, "state": {"resources": "namespaces"},
            "scrape": {"components": "", "interval": "2s"}}});
        for (name, content) in [("kubeconfig", kubeconfig), ("config", config)] {
            fs::write(dir.path().join(name), content.to_string()).expect("a file");
        }
        let mut command = Command::new("/bin/sh");
        command.args([
            "-ec",
            &format!("{setup}\nexec \"$0\" \"$@\" >&2"),
            env!("CARGO_BIN_EXE_sextant-agent"),
        ]);
        command.arg("--config=config").args(flags).env_clear().current_dir(&dir);
        let child = Process::logged(&mut command, &dir.path().join("log")).expect("the agent starts");
        AgentProcess { child, address, dir }
    }
}

async fn respond(
    State(content): State<Arc<Mutex<Content>>>,
    method: Method,
    uri: Uri,
    body: Bytes,
) -> Response {
    while content.lock().unreachable.iter().any(|prefix| uri.path().starts_with(prefix)) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let path = uri.path().replace("/v1alpha1/", "/v1/");
    let path = path.split_once("/v1/").unwrap_or_default().1;
    let (namespace, path) =
        path.strip_prefix("namespaces/").and_then(|rest| rest.split_once('/')).unwrap_or(("", path));
    if let Some(query) = uri.query().filter(|query| query.contains("watch=true")) {
        let version = query.split('&').find_map(|pair| pair.strip_prefix("resourceVersion=")?.parse().ok());
        return watch(content, namespace.to_owned(), path.to_owned(), version.unwrap_or(1));
    }
    let mut content = content.lock();
    content.is_discovered |= uri.path() == "/apis";
    if uri.path().starts_with("/metrics") {
        let is_openmetrics = content.metrics.ends_with("# EOF\n");
        let format =
            if is_openmetrics { "application/openmetrics-text; version=1.0.0" } else { "text/plain" };
        return ([("content-type", format)], content.metrics.clone()).into_response();
    }
    if uri.path() == "/ready" {
        return StatusCode::OK.into_response();
    }
    if let Ok(request) = snap::raw::Decoder::new().decompress_vec(&body) {
        content.follow(&RequestV2::decode(&*request).unwrap_or_default());
        content.written.extend(request);
        return (StatusCode::NO_CONTENT, [("x-prometheus-remote-write-samples-written", "1")])
            .into_response();
    }
    match content.api(method.as_str(), namespace, path, serde_json::from_slice(&body).unwrap_or_default()) {
        Ok(object) => Json(object).into_response(),
        Err(code) => {
            let reason = code.canonical_reason().unwrap_or_default().replace(' ', "");
            (
                code,
                Json(
                    json!({"status": "Failure", "code": code.as_u16(), "reason": reason, "message": reason}),
                ),
            )
                .into_response()
        }
    }
}

fn is_in(object: &Value, namespace: &str) -> bool {
    namespace.is_empty() || object["metadata"]["namespace"] == namespace
}

fn watch(content: Arc<Mutex<Content>>, namespace: String, plural: String, version: usize) -> Response {
    let events = futures::stream::unfold(version - 1, move |next| {
        let (content, namespace, plural) = (content.clone(), namespace.clone(), plural.clone());
        async move {
            loop {
                let is_watched =
                    |(of, event): &(String, Value)| *of == plural && is_in(&event["object"], &namespace);
                let found = {
                    let content = content.lock();
                    let mut later = content.events.iter().enumerate().skip(next);
                    later
                        .find(|(_, event)| is_watched(event))
                        .map(|(index, (_, event))| (format!("{event}\n"), index))
                };
                if let Some((line, index)) = found {
                    return Some((std::io::Result::Ok(line), index + 1));
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    });
    Body::from_stream(events).into_response()
}

impl Content {
    fn announce(&mut self, plural: &str, change: &str, mut object: Value) {
        object["metadata"]["resourceVersion"] = (self.events.len() + 2).to_string().into();
        self.events.push((plural.to_owned(), json!({"type": change, "object": object})));
    }

    fn follow(&mut self, request: &RequestV2) {
        for series in &request.timeseries {
            let text = |index: u32| request.symbols[index as usize].to_string();
            let labels: BTreeMap<_, _> =
                series.labels_refs.chunks(2).map(|pair| (text(pair[0]), text(pair[1]))).collect();
            let Some(sample) = series.samples.last() else { continue };
            self.has_start_timestamp |= sample.start_timestamp != 0;
            if sample.value.to_bits() == STALE_NAN_BITS {
                self.current.remove(&labels);
                self.has_ended_series |= labels.get("job").is_none_or(|job| job != "sextant-agent");
            } else {
                self.current.insert(labels);
            }
        }
    }

    fn api(
        &mut self,
        method: &str,
        namespace: &str,
        path: &str,
        mut given: Value,
    ) -> Result<Value, StatusCode> {
        let (plural, name) =
            path.split_once('/').unwrap_or((path, given["metadata"]["name"].as_str().unwrap_or("")));
        let key = (plural.to_owned(), name.to_owned());
        if self.forbidden.contains(&plural) {
            return Err(StatusCode::FORBIDDEN);
        }
        if name.is_empty() {
            let items = self.objects.iter().filter(|((of, _), _)| of == plural).map(|(_, object)| object);
            let items = Vec::from_iter(items.filter(|object| is_in(object, namespace)));
            return Ok(
                json!({"metadata": {"resourceVersion": (self.events.len() + 1).to_string()}, "items": items}),
            );
        }
        let version = |object: &Value| {
            object["metadata"]["resourceVersion"].as_str().and_then(|v| v.parse().ok()).unwrap_or(0_u64)
        };
        match (method, self.objects.get(&key).cloned()) {
            ("PATCH", _) if self.forbids_patches => return Err(StatusCode::FORBIDDEN),
            ("POST", None) => {}
            (_, None) => return Err(StatusCode::NOT_FOUND),
            ("GET", Some(stored)) => return Ok(stored),
            ("PUT", Some(stored)) if version(&stored) == version(&given) => {}
            ("PATCH", Some(mut stored)) => {
                let [all, changed] = [&mut stored, &mut given]
                    .map(|o| o["metadata"]["annotations"].as_object_mut().expect("a map"));
                all.append(changed);
                all.retain(|_, value| !value.is_null());
                given = stored;
            }
            _ => return Err(StatusCode::CONFLICT),
        }
        given["metadata"]["resourceVersion"] = (version(&given) + 1).to_string().into();
        self.objects.insert(key, given.clone());
        Ok(given)
    }
}

/// It is killed when dropped.
pub struct AgentProcess {
    pub child: Process,
    pub address: String,
    pub dir: TempDir,
}

impl AgentProcess {
    pub fn get(&self, path: &str) -> Result<String, String> {
        let mut response = String::new();
        let exchange = TcpStream::connect(&self.address).and_then(|mut stream| {
            stream.set_read_timeout(Some(Duration::from_secs(30)))?;
            stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
            stream.read_to_string(&mut response)
        });
        exchange.map_err(|error| error.to_string())?;
        Ok(response.split_once("\r\n\r\n").unwrap_or_default().1.to_owned())
    }

    /// The labels of the targets, once all are up.
    pub fn targets(&self) -> Result<Vec<Value>, String> {
        let report: Value = serde_json::from_str(&self.get("/api/v1/targets")?).map_err(|e| e.to_string())?;
        let active = report["data"]["activeTargets"].as_array().cloned().unwrap_or_default();
        match active.iter().find(|target| target["health"] != "up") {
            Some(target) => Err(format!("not up: {target}")),
            None => Ok(active.iter().map(|target| target["labels"].clone()).collect()),
        }
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).expect("a log")
    }
}
