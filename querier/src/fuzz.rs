//! Fuzz entry points for the PostgreSQL listener and the HTTP handlers, over a querier without data.
//!
//! Servers catch the panics of their tasks, so callers need a panic hook that aborts, as libFuzzer has.

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock},
    time::Duration,
};

use axum::{Extension, Router, body::Body};
use sextant_model::TenantId;
use sextant_querier_api::http::{federation_routes, loki_routes, prometheus_routes};
use sextant_querier_engine::fuzz::empty_querier;
use sextant_querier_postgres::{self as postgres, Gate};
use sextant_runtime::memory;
use sextant_security::Authenticator;
use sextant_server::Tenants;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    runtime::{Builder, Runtime},
    sync::watch,
};
use tower::Service;

const POOL_BYTES: usize = 200 << 20;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Valid input can start a long query or leave a message incomplete.
const TIMEOUT: Duration = Duration::from_secs(1);

struct Server {
    runtime: Runtime,
    router: Router,
    postgres: SocketAddr,
    _running: watch::Sender<bool>,
}

static SERVER: LazyLock<Server> = LazyLock::new(|| start().expect("the server starts"));

fn start() -> std::io::Result<Server> {
    memory::install(|_| POOL_BYTES);
    let runtime =
        Builder::new_multi_thread().worker_threads(2).thread_stack_size(8 << 20).enable_all().build()?;
    let querier = crate::diagnosis::with_sql_function(empty_querier(), Default::default());
    let router = federation_routes(querier.clone())
        .merge(prometheus_routes(querier.clone(), Arc::default()))
        .nest("/loki", loki_routes(querier.clone()))
        .layer(Extension(Tenants(vec![TenantId::anonymous().unrestricted()])));
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
    let address = listener.local_addr()?;
    let (running, stopping) = watch::channel(false);
    let gate = Gate { tls: None, authenticator: Authenticator::open_to_all() };
    runtime.spawn(postgres::serve(
        listener,
        querier,
        Arc::new(|_| Ok(vec![TenantId::anonymous().unrestricted()])),
        gate,
        stopping,
    ));
    Ok(Server { runtime, router, postgres: address, _running: running })
}

/// Sends `PATH?PARAMETERS` as a GET, or as a POST if a form follows on a second line. Returns the status.
pub fn http_parameters(data: &[u8]) -> Option<u16> {
    let mut lines = data.splitn(2, |&b| b == b'\n');
    let (uri, form) = (lines.next()?, lines.next());
    let request = axum::http::Request::builder()
        .method(if form.is_some() { "POST" } else { "GET" })
        .uri(uri)
        .header("content-type", "application/x-www-form-urlencoded")
        .body(Body::from(form.unwrap_or_default().to_vec()))
        .ok()?;
    let exchange = async {
        let Ok(response) = SERVER.router.clone().call(request).await;
        let status = response.status().as_u16();
        let _ = axum::body::to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
        status
    };
    let task = SERVER.runtime.spawn(async { tokio::time::timeout(TIMEOUT, exchange).await });
    SERVER.runtime.block_on(task).expect("handlers do not panic").ok()
}

/// Runs a session and returns what the server sent.
///
/// The first line is the startup message, and each further line a message type and body. Lengths are added so that mutations get
/// past the framing, except to lines that start with `!`.
pub fn postgres_messages(data: &[u8]) -> Vec<u8> {
    let mut sent = Vec::new();
    for (i, line) in data.split(|&b| b == b'\n').chain([&b"X"[..]]).enumerate() {
        if let Some(raw) = line.strip_prefix(b"!") {
            sent.extend(raw);
        } else if let Some((kind, body)) = line.split_at_checked(i.min(1)) {
            sent.extend([kind, &(body.len() as u32 + 4).to_be_bytes(), body].concat());
        }
    }
    let mut received = Vec::new();
    SERVER.runtime.block_on(async {
        let mut socket = TcpStream::connect(SERVER.postgres).await.expect("the listener is open");
        let (reader, mut writer) = socket.split();
        let mut reader = reader.take(RESPONSE_BYTES_MAX as u64);
        let exchange = futures::future::join(writer.write_all(&sent), reader.read_to_end(&mut received));
        let _ = tokio::time::timeout(TIMEOUT, exchange).await;
    });
    received
}
