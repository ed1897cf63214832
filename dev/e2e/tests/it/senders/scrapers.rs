//! Prometheus and vmagent, with two pods to scrape and a Kubernetes API that lists them.

use std::{
    fs,
    process::Command,
    sync::{Arc, atomic::Ordering::SeqCst},
};

use axum::{Json, Router, http::Uri};
use serde_json::{Value, json};
use sextant_testkit::{Process, free_address, manual, program};
use tokio::{net::TcpListener, runtime::Runtime};

use super::{Cell, Incident, MANUAL, ROUNDS, SHOP_ROWS_PER_ROUND, Sender, replaced};

/// Returns the port.
fn serve(runtime: &Runtime, router: Router) -> u16 {
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let port = listener.local_addr().unwrap().port();
    runtime.spawn(async { axum::serve(listener, router).await });
    port
}

fn exposition(cell: &Cell, namespace: &str) -> String {
    let rows = match namespace {
        "noisy" => cell.incident.noisy_rows(cell.sender, cell.noisy_rounds.fetch_add(1, SeqCst)),
        _ if cell.shop_rounds.fetch_add(1, SeqCst) < ROUNDS => SHOP_ROWS_PER_ROUND,
        _ => 0,
    };
    let is_long = namespace == "noisy" && matches!(cell.incident, Incident::BadRow | Incident::LargeBatch);
    let text = "x".repeat(if is_long { cell.incident.noisy_bytes() } else { 1 });
    Vec::from_iter((0..rows).map(|row| format!("{namespace}{{row=\"{row}\",text=\"{text}\"}} 1\n"))).concat()
}

fn start_pod(runtime: &Runtime, cell: Arc<Cell>, namespace: &'static str) -> Value {
    let port = serve(runtime, Router::new().fallback(move || async move { exposition(&cell, namespace) }));
    let container =
        json!({"name": "app", "ports": [{"name": "metrics", "containerPort": port, "protocol": "TCP"}]});
    json!({
        "metadata": {"namespace": namespace, "name": format!("{namespace}-0"), "uid": namespace},
        "spec": {"nodeName": "n1", "containers": [container]},
        "status": {"phase": "Running", "podIP": "127.0.0.1"},
    })
}

pub(super) fn start(cell: &Arc<Cell>, backend: &str) -> (Process, Runtime) {
    let runtime = Runtime::new().unwrap();
    let pods = ["shop", "noisy"].map(|namespace| start_pod(&runtime, cell.clone(), namespace));
    let list =
        json!({"apiVersion": "v1", "kind": "PodList", "metadata": {"resourceVersion": "1"}, "items": pods});
    let api = Router::new().fallback(move |uri: Uri| async move {
        match uri.query().unwrap_or_default() {
            // The client then falls back to a list.
            query if query.contains("sendInitialEvents") => Err(axum::http::StatusCode::BAD_REQUEST),
            query if query.contains("watch=") => std::future::pending().await,
            _ => Ok(Json(list)),
        }
    });
    let discovery = format!("role: pod, api_server: 'http://127.0.0.1:{}'", serve(&runtime, api));
    let example = |heading| replaced(&manual::code(MANUAL, heading), "http://127.0.0.1:9009", backend);
    let mut config = replaced(&example("Prometheus"), "role: pod", &discovery);
    config = replaced(&config, "scrape_interval: 15s", "scrape_interval: 1s");
    if cell.sender == Sender::RemoteWrite2 {
        config += "    protobuf_message: io.prometheus.write.v2.Request\n";
    }
    fs::write(cell.dir.path().join("prometheus.yml"), config).unwrap();
    let line = match cell.sender {
        Sender::Vmagent => format!("{} -httpListenAddr={}", example("vmagent"), free_address()),
        _ => format!(
            "prometheus --config.file=prometheus.yml --storage.tsdb.path=tsdb --web.listen-address={}",
            free_address()
        ),
    };
    let mut words = line.split_whitespace().filter(|word| *word != "\\");
    let mut command = Command::new(program(words.next().unwrap()));
    command.args(words).current_dir(cell.dir.path());
    (Process::logged(&mut command, &cell.dir.path().join("log")).unwrap(), runtime)
}
