//! An in-memory stand-in for S3 and GCS that counts, delays and fails requests. Unlike a real server, it costs almost no CPU.

mod bucket;

use std::{
    collections::BTreeMap,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::{
    Router,
    body::{Body, Bytes, to_bytes},
    extract,
    http::{Method, response::Builder},
    response::Response,
    serve::ListenerExt,
};
use futures::stream;
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use self::bucket::{Bucket, Request};

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Status(u16),
    /// Handles the request and responds this much later.
    Delay(Duration),
    /// Sends the headers and no body.
    StallBody,
    IgnoreCondition,
    /// Lists from the first key, as Azurite does.
    IgnoreOffset,
    /// Responds with this status and error code, unless the last admitted request is this old.
    Throttle(u16, &'static str, Duration),
}

/// Reads of tenants' objects.
#[derive(Default)]
pub struct Reads {
    pub requests: u64,
    /// The longest chain of requests in which each arrived after the response to the one before.
    pub in_sequence: u64,
    pub bytes: usize,
}

/// A server that stops on drop.
///
/// Its operations are `get`, `list`, `put`, `create` (a conditional put), `delete`, `bulk delete`, and `initiate`, `part`,
/// `complete` and `abort` of multipart uploads.
pub struct MockStore {
    pub endpoint: String,
    state: Arc<Mutex<State>>,
    runtime: Option<Runtime>,
}

#[derive(Default)]
struct State {
    bucket: Bucket,
    counts: BTreeMap<&'static str, u64>,
    tenant_requests: u64,
    reads: Reads,
    /// By operation, the fault and how many more requests get it.
    faults: BTreeMap<&'static str, (Fault, usize)>,
    admitted: Option<Instant>,
}

impl MockStore {
    pub fn start() -> Self {
        Self::delayed(Duration::ZERO)
    }

    /// Listens on a free port, and delays each request by `latency`.
    pub fn delayed(latency: Duration) -> Self {
        Self::listen("127.0.0.1:0", latency).expect("a free loopback port")
    }

    pub fn listen(address: &str, latency: Duration) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let endpoint = format!("http://{}", listener.local_addr()?);
        let state = Arc::default();
        let shared = Arc::clone(&state);
        let router =
            Router::new().fallback(move |request: extract::Request| handle(shared, latency, request));
        let runtime = Runtime::new()?;
        runtime.spawn(async {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            axum::serve(listener.tap_io(|stream| drop(stream.set_nodelay(true))), router).await
        });
        Ok(Self { endpoint, state, runtime: Some(runtime) })
    }

    /// The flags that point a sextant at this server.
    pub fn sextant_flags(&self) -> Vec<String> {
        let fixed = ["region=us-east-1", "allow-http=true", "access-key-id=test", "secret-access-key=test"];
        let mut flags =
            vec!["--object-store=s3://blocks".to_owned(), format!("--s3.endpoint={}", self.endpoint)];
        flags.extend(fixed.map(|flag| format!("--s3.{flag}")));
        flags
    }

    /// Applies a fault to the next `times` requests of an operation.
    pub fn inject(&self, operation: &'static str, fault: Fault, times: usize) {
        self.state.lock().faults.insert(operation, (fault, times));
    }

    /// The requests of an operation so far.
    pub fn count(&self, operation: &str) -> u64 {
        self.state.lock().counts.get(operation).copied().unwrap_or(0)
    }

    /// The requests so far that list tenants or concern one.
    pub fn tenant_requests(&self) -> u64 {
        self.state.lock().tenant_requests
    }

    /// The reads since the last call.
    pub fn take_reads(&self) -> Reads {
        std::mem::take(&mut self.state.lock().reads)
    }

    pub fn keys(&self) -> Vec<String> {
        self.state.lock().bucket.objects.keys().cloned().collect()
    }

    /// Deletes the objects whose keys fail `keep`.
    pub fn retain(&self, keep: impl Fn(&str) -> bool) {
        self.state.lock().bucket.objects.retain(|key, _| keep(key));
    }
}

impl Drop for MockStore {
    fn drop(&mut self) {
        self.runtime.take().unwrap().shutdown_background();
    }
}

async fn handle(state: Arc<Mutex<State>>, latency: Duration, request: extract::Request) -> Response {
    let (head, body) = request.into_parts();
    let Ok(body) = to_bytes(body, usize::MAX).await else { return Response::default() };
    let request = Request::new(&head, body);
    let concerns_tenants = request.query.get("prefix").unwrap_or(&request.key).starts_with("tenants");
    let position = state.lock().reads.in_sequence + 1;
    if !latency.is_zero() {
        tokio::time::sleep(latency).await;
    }
    let (fault, response, body) = {
        let mut state = state.lock();
        *state.counts.entry(request.operation).or_default() += 1;
        state.tenant_requests += u64::from(concerns_tenants);
        let fault = state.next_fault(request.operation);
        let (response, body) = state.respond(request, fault);
        if concerns_tenants && head.method == Method::GET {
            state.reads.requests += 1;
            state.reads.in_sequence = state.reads.in_sequence.max(position);
            state.reads.bytes += body.len();
        }
        (fault, response, body)
    };
    if let Some(Fault::Delay(delay)) = fault {
        tokio::time::sleep(delay).await;
    }
    let response = response.header("content-length", body.len());
    let stalled = Body::from_stream(stream::pending::<io::Result<Bytes>>());
    response.body(if matches!(fault, Some(Fault::StallBody)) { stalled } else { body.into() }).unwrap()
}

impl State {
    fn next_fault(&mut self, operation: &str) -> Option<Fault> {
        let (fault, times) = self.faults.get_mut(operation)?;
        *times = times.checked_sub(1)?;
        Some(*fault)
    }

    fn respond(&mut self, mut request: Request, fault: Option<Fault>) -> (Builder, Bytes) {
        match fault {
            Some(Fault::Status(code)) => return (Response::builder().status(code), Bytes::new()),
            Some(Fault::Throttle(status, code, gap)) => {
                if self.admitted.is_some_and(|at| at.elapsed() < gap) {
                    let error = format!("<Error><Code>{code}</Code></Error>");
                    return (Response::builder().status(status), error.into());
                }
                self.admitted = Some(Instant::now());
            }
            Some(Fault::IgnoreCondition) => request.operation = "put",
            Some(Fault::IgnoreOffset) => drop(request.query.remove("start-after")),
            Some(Fault::Delay(_) | Fault::StallBody) | None => {}
        }
        self.bucket.apply(request)
    }
}
