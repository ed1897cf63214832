//! The OpenTelemetry Collector, with two namespaces that export to it.

use std::{
    fs,
    net::TcpStream,
    process::Command,
    sync::{Arc, atomic::Ordering::SeqCst},
    thread,
    time::Duration,
};

use serde_json::{Value, json};
use sextant_e2e::{Api, now};
use sextant_testkit::{Process, free_address, manual, program};

use super::{Cell, INCIDENT, Incident, MANUAL, ROUNDS, SHOP_ROWS_PER_ROUND, Sender, replaced};

/// Longer than the Collector waits to fill a batch.
const HALF_ROUND: Duration = Duration::from_millis(500);
/// That of a `StackOverflowError` in Java.
const STACK_TRACE_BYTES: usize = 74_000;

/// Also returns the agent, if there is one.
pub(super) fn start(
    cell: &Arc<Cell>,
    backend: &str,
    backend_grpc: &str,
) -> (Process, Option<sextant_e2e::Process>) {
    let (mut url, mut agent, receiver) = (backend.to_owned(), None, free_address());
    if cell.sender == Sender::CollectorThroughAgent {
        let address = free_address();
        let flags =
            ["--agent.cluster=eu", "--agent.host-metrics=false", "--agent.otlp.http.listen", &address];
        agent = Some(sextant_e2e::Process::agent(backend, &flags));
        url = format!("http://{address}");
    }
    let mut config = manual::code(MANUAL, "OpenTelemetry Collector");
    config = replaced(&config, "http://sextant-write.sextant.svc:9009", &url);
    config = replaced(&config, "sextant-write.sextant.svc:4317", backend_grpc);
    config = replaced(&config, "0.0.0.0:4317", &free_address());
    config = replaced(&config, "0.0.0.0:4318", &receiver);
    if cell.sender == Sender::CollectorGrpc {
        config = replaced(&config, "[otlp_http]", "[otlp_grpc]");
    }
    fs::write(cell.dir.path().join("config.yaml"), config).unwrap();
    let mut command = Command::new(program("otelcol"));
    // Its own metrics would take a fixed port.
    command
        .args(["--config=config.yaml", "--set=service.telemetry.metrics.level=none"])
        .current_dir(cell.dir.path());
    let mut collector = Process::logged(&mut command, &cell.dir.path().join("log")).unwrap();
    collector.ready(|| TcpStream::connect(&receiver)).unwrap();
    let (cell, api) = (cell.clone(), Api(format!("http://{receiver}")));
    thread::spawn(move || (0..ROUNDS).for_each(|round| export_round(&cell, &api, round)));
    (collector, agent)
}

/// The rows of a pod in one round.
#[derive(Clone)]
struct Rows {
    namespace: &'static str,
    pod: String,
    count: usize,
    text: String,
    is_invalid: bool,
}

fn export_round(cell: &Cell, api: &Api, round: usize) {
    let Cell { incident, sender, .. } = *cell;
    let text = "x".repeat(if incident == Incident::LargeRow { STACK_TRACE_BYTES } else { 1 });
    let shop =
        Rows { namespace: "shop", pod: "shop-0".into(), count: SHOP_ROWS_PER_ROUND, text, is_invalid: false };
    let noisy = Rows {
        namespace: "noisy",
        pod: "noisy-0".into(),
        count: incident.noisy_rows(sender, round),
        text: "x".repeat(incident.noisy_bytes()),
        is_invalid: incident == Incident::BadRow,
    };
    let mut pods = match incident {
        _ if noisy.count == 0 => Vec::new(),
        Incident::CountLimit => Vec::from_iter((0..noisy.count).map(|n| Rows {
            pod: format!("noisy-{round}-{n}"),
            count: 1,
            ..noisy.clone()
        })),
        _ => vec![noisy],
    };
    // At first the namespaces share a batch, and then each has its own.
    if round > INCIDENT.start + 1 && !pods.is_empty() {
        export(api, &std::mem::take(&mut pods));
    }
    thread::sleep(HALF_ROUND);
    pods.push(shop);
    export(api, &pods);
    thread::sleep(HALF_ROUND);
    cell.shop_rounds.fetch_add(1, SeqCst);
    cell.noisy_rounds.fetch_add(1, SeqCst);
}

fn export(api: &Api, pods: &[Rows]) {
    let environment = manual::code(MANUAL, "OpenTelemetry SDKs");
    let attributes = environment.rsplit_once("value: ").unwrap().1.trim();
    for (path, kind, list) in
        [("metrics", "Metrics", "metrics"), ("logs", "Logs", "logRecords"), ("traces", "Spans", "spans")]
    {
        let groups = Vec::from_iter(pods.iter().map(|rows| {
            let (resource, items) = (rows.resource(attributes), rows.items(list));
            format!(r#"{{"resource": {resource}, "scope{kind}": [{{"{list}": [{items}]}}]}}"#)
        }));
        api.post(&format!("/v1/{path}"), &format!(r#"{{"resource{kind}": [{}]}}"#, groups.join(",")))
            .unwrap();
    }
}

impl Rows {
    /// Expands `OTEL_RESOURCE_ATTRIBUTES` as the kubelet does.
    fn resource(&self, attributes: &str) -> Value {
        let Self { namespace, pod, .. } = self;
        let expanded =
            attributes.replace("$(NAMESPACE)", namespace).replace("$(POD)", pod).replace("$(NODE)", "n1");
        let pairs =
            expanded.split(',').filter_map(|pair| pair.split_once('=')).chain([("service.name", *namespace)]);
        json!({"attributes": Value::from_iter(pairs.map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})))})
    }

    /// An invalid point has too long a label, an invalid line a time in 1970, and an invalid span an id of zeros.
    fn items(&self, list: &str) -> String {
        let Self { namespace, text, is_invalid, .. } = self;
        let time = (now() * 1e9) as u64;
        let text = if list == "metrics" && *namespace == "shop" { "" } else { text };
        let items = (0..self.count as u64).map(|row| {
            let attributes = format!(r#""attributes": [{{"key": "text", "value": {{"stringValue": "{row}{text}"}}}}]"#);
            let id = if *is_invalid { 0 } else { time + row };
            match list {
                "metrics" => format!(
                    r#"{{"name": "{namespace}", "gauge": {{"dataPoints": [{{"timeUnixNano": "{time}", "asDouble": 1, {attributes}}}]}}}}"#
                ),
                "logRecords" => format!(r#"{{"timeUnixNano": "{}", "body": {{"stringValue": "{namespace}"}}, {attributes}}}"#, id + 1),
                _ => format!(
                    r#"{{"traceId": "{id:032x}", "spanId": "{id:016x}", "name": "{namespace}", {attributes},
                        "startTimeUnixNano": "{time}", "endTimeUnixNano": "{time}"}}"#
                ),
            }
        });
        Vec::from_iter(items).join(",")
    }
}
