//! Breaks a service in the last cluster, and observes the page and the overview.

use std::{
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{OnceLock, mpsc},
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use serde::Serialize;
use serde_json::Value;
use sextant_model::clock::now_ms;

use super::{
    agents::{FAULTY, FAULTY_TAG, SHOP, cluster_name},
    backend::{Backend, Reader, elements},
    run::Setup,
};

const PAGE_WAIT: Duration = Duration::from_secs(240);

#[derive(Default, Serialize)]
pub struct Incident {
    pub cluster: String,
    /// From the release to the first critical alert of its namespace at the webhook.
    pub page_seconds: Option<f64>,
    /// To the first one that blames the Deployment and names its new image.
    pub cause_seconds: Option<f64>,
    pub likely_cause: Option<String>,
    pub leads_overview: bool,
    /// The overview's first incident, or why there is none.
    pub overview: String,
    pub overview_seconds: f64,
}

/// A webhook that keeps the critical alerts. It serves until the process exits.
pub struct Pager {
    pub address: SocketAddr,
    pages: mpsc::Receiver<Value>,
}

impl Pager {
    pub fn start() -> Result<Self> {
        let (listener, (sender, pages)) = (TcpListener::bind("127.0.0.1:0")?, mpsc::channel());
        let address = listener.local_addr()?;
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let sender = sender.clone();
                thread::spawn(move || receive(&stream, &sender));
            }
        });
        Ok(Self { address, pages })
    }
}

/// Reads an HTTP request, and returns its body.
pub(super) fn read_body(input: &mut impl BufRead) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    for line in input.lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
        if let Some(length) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            body.resize(length.trim().parse()?, 0);
        }
    }
    input.read_exact(&mut body)?;
    Ok(body)
}

fn receive(mut stream: &TcpStream, pages: &mpsc::Sender<Value>) -> Result<()> {
    let body: Value = serde_json::from_slice(&read_body(&mut BufReader::new(stream))?)?;
    for alert in elements(&body["alerts"]) {
        if alert["status"] == "firing" && alert["labels"]["severity"] == "critical" {
            pages.send(alert.clone())?;
        }
    }
    Ok(stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")?)
}

/// Sets `release` to the present, and waits for the page. The load must be running.
pub fn observe(backend: &Backend, setup: &Setup, pager: &Pager, release: &OnceLock<i64>) -> Incident {
    let last = setup.clusters - 1;
    let mut incident = Incident { cluster: cluster_name(last), ..Incident::default() };
    pager.pages.try_iter().for_each(drop);
    let begun = Instant::now();
    release.get_or_init(now_ms);
    while incident.cause_seconds.is_none()
        && let Ok(alert) = pager.pages.recv_timeout(PAGE_WAIT.saturating_sub(begun.elapsed()))
    {
        incident.note(&alert, begun.elapsed().as_secs_f64());
    }
    let begun = Instant::now();
    match first_finding(&mut backend.reader(&setup.tenant_of(last))) {
        Ok(finding) => {
            incident.leads_overview =
                finding["cluster"] == incident.cluster && finding["object"]["name"] == FAULTY;
            incident.overview = finding["summary"].as_str().unwrap_or("no incident").to_owned();
        }
        Err(error) => incident.overview = format!("{error:#}"),
    }
    Incident { overview_seconds: begun.elapsed().as_secs_f64(), ..incident }
}

impl Incident {
    fn note(&mut self, alert: &Value, seconds: f64) {
        let (labels, annotations) = (&alert["labels"], &alert["annotations"]);
        if labels["cluster"] != self.cluster || labels["namespace"] != SHOP {
            return;
        }
        self.page_seconds.get_or_insert(seconds);
        let Some(cause) = annotations["likely_cause"].as_str() else { return };
        let object = format!("Deployment {SHOP}/{FAULTY} in {}", self.cluster);
        self.cause_seconds =
            (annotations["cause_object"] == object && cause.contains(FAULTY_TAG)).then_some(seconds);
        self.likely_cause = Some(cause.to_owned());
    }
}

/// Makes the overview's request.
fn first_finding(reader: &mut Reader) -> Result<Value> {
    Ok(reader.get("/api/v1/diagnosis?max_age=15s")?["data"]["findings"][0].clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cause_needs_the_cluster_the_deployment_and_the_release() {
        let mut incident = Incident { cluster: "z".to_owned(), ..Incident::default() };
        for (seconds, cluster, name, cause, expected) in [
            (1.0, "a", FAULTY, FAULTY_TAG, (None, None)),
            (2.0, "z", "other", FAULTY_TAG, (Some(2.0), None)),
            (3.0, "z", FAULTY, "it fails", (Some(2.0), None)),
            (4.0, "z", FAULTY, FAULTY_TAG, (Some(2.0), Some(4.0))),
        ] {
            let annotations = json!({"likely_cause": cause, "cause_object": format!("Deployment shop/{name} in {cluster}")});
            incident.note(
                &json!({"labels": {"cluster": cluster, "namespace": "shop"}, "annotations": annotations}),
                seconds,
            );
            assert_eq!((incident.page_seconds, incident.cause_seconds), expected);
        }
    }
}
