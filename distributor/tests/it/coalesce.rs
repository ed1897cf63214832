//! A fleet's small requests through the routes, which coalesce them, against the same requests one by one.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, LazyLock},
    time::Duration,
};

use axum::{Router, body::Body, extract::ConnectInfo};
use bytes::Bytes;
use futures::future::join_all;
use http::{Request, StatusCode, header::CONTENT_TYPE};
use prost::Message as _;
use sextant_config::{Config, Key, Kind, flag_name};
use sextant_distributor::Distributor;
use sextant_limits::{Limits, LimitsHandle};
use sextant_process::Process;
use sextant_runtime::metrics::append_text;
use sextant_security::Authenticator;
use sextant_server::tenants::TENANT_HEADER;
use sextant_storage::{Manifests, open_store};
use tower::ServiceExt as _;

use crate::{
    fake::Fake,
    rng::Rng,
    traces::{request, span},
};

static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let of_others = [
        Key::new("multi_tenancy", Kind::Bool, "true", ""),
        Key::new("tls.require_client_cert", Kind::Bool, "false", ""),
        Key::new("agent.scrape_config", Kind::Text, "", ""),
        Key::new("agent.redact.names", Kind::Text, "", ""),
        Key::new("agent.redact.values", Kind::Text, "", ""),
        Key::new("agent.redact.keep_names", Kind::Text, "", ""),
    ];
    [sextant_distributor::KEYS, &of_others].concat()
});

#[derive(Clone)]
struct Write {
    tenant: &'static str,
    path: &'static str,
    content_type: &'static str,
    body: Bytes,
}

struct Server {
    fake: Arc<Fake>,
    distributor: Arc<Distributor>,
    router: Router,
}

impl Server {
    async fn start() -> Self {
        let no_listeners =
            ["otlp.grpc.listen", "otlp.http.listen"].map(|key| (flag_name(key), "off".to_owned()));
        let config = Config::load(&KEYS, None, &no_listeners, |_| None).unwrap();
        let limits = LimitsHandle::new(Limits::new(Default::default()));
        let mut process = Process::new(config, limits, None, Authenticator::open_to_all());
        let fake = Fake::new(3);
        let store = open_store("memory://", &Default::default()).unwrap();
        let manifests = Arc::new(Manifests::new(store, "metrics", Default::default()));
        let (elections, _) = sextant_kv::testing::connect(&Arc::default());
        let distributor =
            sextant_distributor::start(&mut process, fake.clone(), manifests, elections, true).await.unwrap();
        let router = process.routes.root.drain(..).fold(Router::new(), Router::merge);
        Self { fake, distributor, router }
    }

    /// The port stands for the connection.
    fn send(&self, port: u16, write: &Write) -> impl Future<Output = (StatusCode, Bytes)> + use<> {
        let request = Request::post(write.path)
            .extension(ConnectInfo(SocketAddr::from((Ipv4Addr::LOCALHOST, port))))
            .header(CONTENT_TYPE, write.content_type)
            .header(TENANT_HEADER, write.tenant);
        let response = self.router.clone().oneshot(request.body(Body::from(write.body.clone())).unwrap());
        async move {
            let response = response.await.unwrap();
            (response.status(), axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap())
        }
    }

    fn coalesced_requests(&self) -> usize {
        let mut text = String::new();
        append_text(&mut text, |metrics| self.distributor.coalesce_metrics().collect(metrics));
        let value =
            text.lines().find_map(|line| line.strip_prefix("sextant_distributor_coalesced_requests_total "));
        value.unwrap().parse().unwrap()
    }

    /// How often each tenant has each line and span.
    fn stored(&self) -> BTreeMap<(String, String), usize> {
        let (state, mut counts) = (self.fake.lock(), BTreeMap::new());
        for ((tenant, _), lines) in &state.lines {
            for line in lines {
                *counts.entry((tenant.clone(), line.text.clone())).or_default() += 1;
            }
        }
        for batch in &state.tables {
            let groups =
                sextant_tables::spans::to_otlp((0..batch.rows.num_rows()).map(|row| (&batch.rows, row)));
            for span in groups.into_iter().flat_map(|group| group.scope_spans).flat_map(|scope| scope.spans) {
                *counts.entry((batch.tenant.clone(), span.name)).or_default() += 1;
            }
        }
        counts
    }
}

/// Valid, partly valid and malformed requests of two tenants, and retries of them.
fn generate(rng: &mut Rng, count: u64) -> Vec<Write> {
    let (now_ms, mut writes) = (sextant_model::clock::now_ms(), Vec::<Write>::new());
    for id in 1..=count {
        let tenant = ["a", "b"][rng.below(2) as usize];
        let lines = |text: String| Write {
            tenant,
            path: "/insert/jsonline",
            content_type: "application/json",
            body: text.into(),
        };
        let spans = |body: Vec<u8>| Write {
            tenant,
            path: "/v1/traces",
            content_type: "application/x-protobuf",
            body: body.into(),
        };
        let line = format!("{{\"_msg\":\"line {id}\",\"_time\":\"{now_ms}\"}}\n");
        let valid = span(id, &format!("span {id}"));
        let write = match rng.below(8) {
            0 if !writes.is_empty() => {
                writes[writes.len().saturating_sub(1 + rng.below(30) as usize)].clone()
            }
            1 => lines(format!("{}not JSON", line + &"\n".repeat(rng.below(9) as usize))),
            2 => spans(request(vec![valid, span(0, &format!("invalid {id}"))]).encode_to_vec()),
            3 => spans(vec![0xff; 9]),
            4 | 5 => spans(request(vec![valid]).encode_to_vec()),
            _ => lines(line),
        };
        writes.push(write);
    }
    writes
}

#[tokio::test(start_paused = true)]
async fn coalesced_requests_get_the_responses_and_store_the_rows_of_separate_ones() {
    let mut rng = Rng::new(1);
    let (writes, alone, fleet) = (generate(&mut rng, 300), Server::start().await, Server::start().await);
    let (mut expected, mut sent) = (Vec::new(), Vec::new());
    for write in &writes {
        expected.push(alone.send(1, write).await);
    }
    for (port, write) in (1..).zip(&writes) {
        sent.push(tokio::spawn(fleet.send(port, write)));
        tokio::time::sleep(Duration::from_millis(rng.below(5))).await;
    }
    let responses = Vec::from_iter(join_all(sent).await.into_iter().map(Result::unwrap));
    assert_eq!(alone.coalesced_requests(), 0);
    assert!(fleet.coalesced_requests() > 250, "{}", fleet.coalesced_requests());
    assert_eq!(responses, expected);
    let stored = fleet.stored();
    assert_eq!(stored, alone.stored());
    assert!(stored.len() > 200 && stored.values().all(|count| *count == 1), "{stored:?}");
    let duplicates = [&fleet, &alone].map(|server| server.fake.lock().duplicates);
    assert!(duplicates[0] == duplicates[1] && duplicates[0] > 0, "{duplicates:?}");
}
