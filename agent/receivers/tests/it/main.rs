//! Runs the receivers with an outbox in memory.

mod audit;
mod forward;
mod fuzz;
mod otlp;

use std::{collections::BTreeMap, net::TcpStream, sync::Arc};

use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use sextant_agent_receivers::{SOURCES, fuzz::KEYS};
use sextant_agent_source::{PodInfo, Pods, Route, Source, testing::Recorder};
use sextant_runtime::metrics::append_text;
use sextant_testkit::eventually;
use tempfile::TempDir;
use tokio::{runtime::Runtime, sync::watch};

/// A running source. Loopback is the address of the pod `web-5d4f-x2x7k`.
struct Running {
    runtime: Runtime,
    recorder: Arc<Recorder>,
    source: Arc<dyn Source>,
    address: String,
    dir: TempDir,
    _stop: watch::Sender<bool>,
}

fn pod(workload: &str, ip: &str) -> PodInfo {
    PodInfo {
        uid: format!("uid-{workload}"),
        namespace: "shop".into(),
        name: format!("{workload}-5d4f-x2x7k"),
        workload_kind: "Deployment".into(),
        workload: workload.into(),
        containers: vec!["app".into()],
        ips: vec![ip.parse().unwrap()],
        is_active: true,
        ..PodInfo::default()
    }
}

impl Running {
    /// The flag `listen` gets a free address. Each of `files` is a flag and the content of the file that it names.
    fn start(name: &str, listen: &str, flags: &[(&str, &str)], files: &[(&str, &str)]) -> Self {
        Self::resume(Arc::default(), name, listen, flags, files)
    }

    fn resume(
        recorder: Arc<Recorder>,
        name: &str,
        listen: &str,
        flags: &[(&str, &str)],
        files: &[(&str, &str)],
    ) -> Self {
        let dir = TempDir::new().unwrap();
        let address = sextant_testkit::free_address();
        let write = |(flag, content): &(&str, &str)| {
            std::fs::write(dir.path().join(flag), content).unwrap();
            dir.path().join(flag).display().to_string()
        };
        let paths: Vec<_> = files.iter().map(write).collect();
        let mut flags = [flags, &[(listen, &address)]].concat();
        flags.extend(files.iter().zip(&paths).map(|((flag, _), path)| (*flag, path.as_str())));
        let mut context = recorder.context(&KEYS, &flags, dir.path()).unwrap();
        context.pods = Some(Pods::fixed([pod("web", "127.0.0.1"), pod("db", "10.0.0.2")]));
        let spec = SOURCES.iter().find(|spec| spec.name == name).unwrap();
        let source = (spec.open)(&context).unwrap().unwrap();
        let (runtime, (stop, stopped), running) =
            (Runtime::new().unwrap(), watch::channel(false), source.clone());
        runtime.spawn(async move { running.run(stopped).await.unwrap() });
        if name != "audit-files" {
            eventually(|| TcpStream::connect(&address).map_err(|e| e.to_string()));
        }
        Self { runtime, recorder, source, address, dir, _stop: stop }
    }

    fn post(&self, path: &str, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> (u16, String) {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let request = client.post(format!("http://{}{path}", self.address)).body(body.into());
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        self.runtime.block_on(async {
            let response = request.send().await.unwrap();
            (response.status().as_u16(), response.text().await.unwrap())
        })
    }

    /// The OTLP requests of a route.
    fn sent<M: prost::Message + Default>(&self, route: Route) -> Vec<M> {
        let decode = |body: bytes::Bytes| M::decode(&*zstd::decode_all(&*body).unwrap()).unwrap();
        self.recorder.bodies(route).into_iter().map(decode).collect()
    }

    fn metrics(&self) -> String {
        let mut text = String::new();
        append_text(&mut text, |metrics| self.source.collect_metrics(metrics));
        text
    }
}

fn string(value: &Option<AnyValue>) -> String {
    match value.as_ref().and_then(|value| value.value.as_ref()) {
        Some(Value::StringValue(text)) => text.clone(),
        other => format!("{other:?}"),
    }
}

/// Requires that no key is repeated.
fn strings(attributes: &[KeyValue]) -> BTreeMap<String, String> {
    let map: BTreeMap<_, _> = attributes.iter().map(|a| (a.key.clone(), string(&a.value))).collect();
    assert_eq!(map.len(), attributes.len(), "{attributes:?}");
    map
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut encoder, bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn all_receivers_are_off_by_default() {
    let dir = TempDir::new().unwrap();
    let context = Arc::new(Recorder::default()).context(&KEYS, &[], dir.path()).unwrap();
    assert!(SOURCES.iter().all(|spec| (spec.open)(&context).unwrap().is_none()));
}
