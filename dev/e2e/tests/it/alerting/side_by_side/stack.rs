//! What kube-prometheus-stack installs on one node: exporters and components, their monitors, and the jobs that these mean.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
    runtime::Runtime,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, pki_types::PrivatePkcs8KeyDer},
};

use super::mock::Mock;

pub const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0";

fn documents(mock: &Mock, text: &str) -> Vec<Value> {
    let text =
        text.replace("KUBELET", &mock.kubelet_port.to_string()).replace("PORT", &mock.port.to_string());
    serde_yaml_ng::Deserializer::from_str(&text)
        .map(|document| Value::deserialize(document).unwrap())
        .collect()
}

pub fn objects(mock: &Mock, plural: &str) -> Vec<Value> {
    let mut objects = documents(mock, include_str!("stack/objects.yaml"));
    objects.retain(|object| {
        let kind = object["kind"].as_str().unwrap().to_lowercase();
        kind == plural || kind + "s" == plural
    });
    for (index, object) in objects.iter_mut().enumerate() {
        object["metadata"]["uid"] = json!(format!("{}-stack-{plural}-{index}", mock.port));
        object["metadata"]["resourceVersion"] = json!("1");
    }
    objects
}

pub fn scrape_configs(mock: &Mock) -> Vec<Value> {
    documents(mock, include_str!("stack/jobs.yaml"))
}

pub fn exposition(mock: &Mock, path: &str) -> Option<String> {
    let text = match path {
        "/metrics" => &format!(
            "# TYPE errors counter\nerrors_total 95\nerrors_created {}\n",
            (mock.started - 60.0).floor()
        ),
        "/metrics/host" => "node_load1 0.5\nnode_backup_ok 1\n",
        "/metrics/state" => {
            "kube_node_info{node=\"node\"} 1\nkube_pod_info{namespace=\"shop\",pod=\"web\",node=\"node\"} 1\n"
        }
        _ => return None,
    };
    Some(format!("{text}# EOF\n"))
}

/// Returns its port. It signs its own certificate, as with kubeadm.
pub fn start_kubelet(runtime: &Runtime) -> u16 {
    let certified = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    let builder = ServerConfig::builder_with_provider(sextant_client::crypto_provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = builder.with_single_cert(vec![certified.cert.der().clone()], key.into()).unwrap();
    let (acceptor, listener) =
        (TlsAcceptor::from(Arc::new(config)), runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap());
    let port = listener.local_addr().unwrap().port();
    runtime.spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            let accepted = acceptor.accept(connection);
            tokio::spawn(async move {
                let (mut stream, mut head) = (BufReader::new(accepted.await?), String::new());
                while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await? > 0 {}
                let body = match head.split(' ').nth(1) {
                    Some("/metrics/cadvisor") => {
                        "container_memory_working_set_bytes{namespace=\"shop\",pod=\"web\"} 7\ncontainer_sockets 1\ncontainer_spec_cpu_shares 2\n"
                    }
                    _ => "kubelet_running_pods 3\n",
                };
                let head = format!("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\nContent-Length: {}", body.len());
                stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
                stream.shutdown().await
            });
        }
    });
    port
}
