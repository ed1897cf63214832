//! A buffer with a scripted backend.

use std::{collections::VecDeque, path::Path, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use sextant_agent_buffer::{Backend, Buffer, Transport};
use sextant_agent_source::{Checkpoint, Outbox, Request, Route};
use sextant_model::TenantId;
use sextant_proto::LASTING_LIMIT_HEADER;
use sextant_runtime::metrics::append_text;
use sextant_testkit::eventually;
use tokio::runtime::Runtime;

/// The text of a response whose header says that the limit lasts.
pub const LASTING: &str = "lasting";
pub const LOGS: &str = "/v1/logs";
pub const METRICS: &str = "/v1/metrics";

/// Gives the scripted answers first, and then accepts everything.
#[derive(Default)]
pub struct Double {
    pub answers: Mutex<VecDeque<(u16, &'static str)>>,
    /// Requests to this path get no answer.
    pub hangs: Mutex<&'static str>,
    pub stored: Mutex<Vec<(String, Bytes)>>,
}

#[async_trait]
impl Transport for Double {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Bytes>, String> {
        if *self.hangs.lock() == request.uri().path() {
            std::future::pending::<()>().await;
        }
        let (status, text) = self.answers.lock().pop_front().unwrap_or((204, ""));
        match status {
            0 => return Err("connection refused".to_owned()),
            204 => self.stored.lock().push((request.uri().to_string(), request.into_body())),
            _ => {}
        }
        let response = http::Response::builder().header(LASTING_LIMIT_HEADER, (text == LASTING).to_string());
        Ok(response.status(status).body(text.into()).unwrap())
    }
}

impl Double {
    /// The numbers of the requests that were stored at a path.
    pub fn numbers(&self, path: &str) -> Vec<u64> {
        self.stored.lock().iter().filter(|(at, _)| at == path).map(|(_, body)| number(body)).collect()
    }
}

pub fn number(text: &[u8]) -> u64 {
    str::from_utf8(text).unwrap().trim().parse().unwrap()
}

pub struct Rig {
    /// First, so that its tasks end before the buffer is dropped.
    pub runtime: Runtime,
    pub buffer: Buffer,
}

impl Rig {
    pub fn open(dir: &Path, limit: u64) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        // A child process of another test holds a copy of the lock until it has started.
        Self { runtime, buffer: eventually(|| Buffer::open(dir, limit).map_err(|e| e.to_string())) }
    }

    /// Pushes a request of 10 items and 1,000 bytes that holds `n`, and sets the checkpoint `key` to it.
    pub fn try_push(&self, route: Route, key: &str, n: u64) -> std::io::Result<()> {
        let request = Request { route, body: format!("{n:1000}").into(), items: 10 };
        let checkpoint = Checkpoint { key: key.to_owned(), value: Some(n.to_string().into()) };
        self.runtime.block_on(self.buffer.push(Some(request), vec![checkpoint]))
    }

    pub fn push(&self, route: Route, key: &str, numbers: std::ops::Range<u64>) {
        numbers.for_each(|n| self.try_push(route, key, n).unwrap());
    }

    pub fn checkpoint(&self, key: &str) -> Option<u64> {
        self.buffer.checkpoints(key).first().map(|(_, value)| number(value))
    }

    pub fn deliver(&self, transport: Arc<dyn Transport>) {
        let (buffer, backend) = (self.buffer.clone(), Backend { transport, tenant: TenantId::anonymous() });
        self.runtime.spawn(async move { buffer.deliver(&backend).await });
    }

    pub fn wait_until_empty(&self) {
        until(|| self.buffer.pending() == 0);
    }

    /// Delivers everything to a new backend.
    pub fn drain(&self) -> Arc<Double> {
        let backend = Arc::new(Double::default());
        self.deliver(backend.clone());
        self.wait_until_empty();
        backend
    }

    /// The sum of the series of `sextant_agent_buffer_NAME` that contain `label`.
    pub fn metric(&self, name: &str, label: &str) -> u64 {
        let mut text = String::new();
        append_text(&mut text, |metrics| self.buffer.collect_metrics(metrics));
        let lines = text
            .lines()
            .filter(|l| l.starts_with(&format!("sextant_agent_buffer_{name}")) && l.contains(label));
        lines.map(|line| number(line.rsplit(' ').next().unwrap().as_bytes())).sum()
    }
}

#[track_caller]
pub fn until(condition: impl Fn() -> bool) {
    eventually(|| condition().then_some(()).ok_or_else(|| "the condition is false".to_owned()));
}

pub fn all(numbers: std::ops::Range<u64>) -> Vec<u64> {
    numbers.collect()
}
