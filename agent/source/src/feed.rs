//! Lists and watches one kind.
//!
//! Unlike kube's watcher, it limits pages in bytes, and leaves objects unparsed until their turn, so that one cannot fail a whole list.

use std::{error::Error, pin::pin, sync::Arc, time::Duration};

use futures::{AsyncBufReadExt, AsyncReadExt};
use kube::{
    Client,
    api::{ListParams, WatchParams},
    core::Request,
};
use serde::Deserialize;
use serde_json::value::RawValue;
use sextant_model::{Backoff, with_causes};
use tokio::{
    sync::{Semaphore, mpsc},
    time::{Instant, sleep, timeout},
};

use crate::{Resource, Selector, WatchError};

const PAGE_OBJECTS_MAX: u32 = 250;
/// A larger page is abandoned, and requested again with fewer objects.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// Of one object, or of the list of a server that ignores the size of a page.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The API server ends a list after a minute, and sends a watch a bookmark every minute.
const TIMEOUT: Duration = Duration::from_secs(90);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(30));
/// A watch that lasts this long, or advances, resets the backoff.
const HEALTHY: Duration = Duration::from_secs(10);

pub enum Step {
    /// A list begins. An earlier one may be incomplete.
    Listing,
    Listed(Box<RawValue>),
    ListDone,
    Watching,
    Applied(Box<RawValue>),
    Deleted(Box<RawValue>),
    /// The feed continues after a backoff.
    Failed(WatchError),
}

pub struct Feed {
    pub client: Client,
    pub resource: Arc<Resource>,
    pub selector: Selector,
    /// Limits concurrent lists.
    pub lists: Arc<Semaphore>,
    pub steps: mpsc::Sender<(Arc<Resource>, Step)>,
}

#[derive(Deserialize)]
struct Page<'a> {
    metadata: Metadata,
    #[serde(borrow)]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
struct Line {
    r#type: String,
    object: Box<RawValue>,
}

#[derive(Deserialize)]
struct Object {
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    resource_version: String,
    r#continue: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    code: Option<u16>,
    message: String,
}

impl Feed {
    /// Never returns.
    pub async fn run(self) {
        let (mut version, mut failures) = (None, 0);
        loop {
            let (start, start_version) = (Instant::now(), version.clone());
            let result = match &mut version {
                Some(version) => self.watch(version).await,
                None => match self.list().await {
                    Ok(listed) => {
                        version = Some(listed);
                        continue;
                    }
                    Err(failure) => Err(failure),
                },
            };
            if let Err(failure) = result {
                // The version is too old, belongs to a removed kind, or is too new after etcd was restored.
                if matches!(failure.status, Some(404 | 410 | 504)) {
                    version = None;
                }
                if failure.status != Some(410) {
                    self.send(Step::Failed(failure)).await;
                }
            }
            let was_healthy = version.is_some() && (version != start_version || start.elapsed() > HEALTHY);
            failures = if was_healthy { 0 } else { failures + 1 };
            sleep(BACKOFF.delay(failures)).await;
        }
    }

    /// Returns the version from which to watch.
    async fn list(&self) -> Result<String, WatchError> {
        let _permit = self.lists.acquire().await;
        self.send(Step::Listing).await;
        let (mut limit, mut continue_token) = (PAGE_OBJECTS_MAX, None);
        loop {
            let params = ListParams {
                limit: Some(limit),
                continue_token: continue_token.clone(),
                label_selector: given(&self.selector.labels),
                field_selector: given(&self.selector.fields),
                ..Default::default()
            };
            let request = self.request().list(&params).map_err(failure)?;
            let bytes_max = if limit == 1 { RESPONSE_BYTES_MAX } else { PAGE_BYTES_MAX };
            let mut body = Vec::new();
            let response = pin!(within(TIMEOUT, self.client.request_stream(request)).await?);
            within(TIMEOUT, response.take(bytes_max as u64).read_to_end(&mut body)).await?;
            if body.len() == RESPONSE_BYTES_MAX {
                return Err(too_large());
            } else if body.len() == bytes_max {
                limit = limit.div_ceil(4);
                continue;
            } else if body.len() < PAGE_BYTES_MAX / 4 {
                limit = (limit * 2).min(PAGE_OBJECTS_MAX);
            }
            let Page { metadata, items } = serde_json::from_slice(&body).map_err(failure)?;
            for item in items.unwrap_or_default() {
                self.send(Step::Listed(item.to_owned())).await;
            }
            if metadata.r#continue.is_empty() {
                self.send(Step::ListDone).await;
                return Ok(metadata.resource_version);
            }
            continue_token = Some(metadata.r#continue);
        }
    }

    /// Advances `version` until the response ends.
    async fn watch(&self, version: &mut String) -> Result<(), WatchError> {
        let (label_selector, field_selector) = (given(&self.selector.labels), given(&self.selector.fields));
        let params = WatchParams { label_selector, field_selector, ..Default::default() };
        let request = self.request().watch(&params, version).map_err(failure)?;
        let mut response = pin!(within(TIMEOUT, self.client.request_stream(request)).await?);
        self.send(Step::Watching).await;
        loop {
            let mut line = Vec::new();
            let mut limited = response.as_mut().take(RESPONSE_BYTES_MAX as u64);
            // After a cut or silent connection, the next request tells whether anything is wrong.
            let _ = timeout(TIMEOUT, limited.read_until(b'\n', &mut line)).await;
            if line.len() == RESPONSE_BYTES_MAX {
                return Err(too_large());
            } else if !line.ends_with(b"\n") {
                return Ok(());
            }
            let Line { r#type, object } = serde_json::from_slice(&line).map_err(failure)?;
            if r#type == "ERROR" {
                let Status { code, message } = serde_json::from_str(object.get()).map_err(failure)?;
                return Err(WatchError { status: code, message });
            }
            *version =
                serde_json::from_str::<Object>(object.get()).map_err(failure)?.metadata.resource_version;
            match r#type.as_str() {
                "ADDED" | "MODIFIED" => self.send(Step::Applied(object)).await,
                "DELETED" => self.send(Step::Deleted(object)).await,
                _ => {}
            }
        }
    }

    fn request(&self) -> Request {
        let Resource { api_version, plural, .. } = &*self.resource;
        let root = if api_version.contains('/') { "apis" } else { "api" };
        let scope =
            given(&self.selector.namespace).map(|name| format!("namespaces/{name}/")).unwrap_or_default();
        Request::new(format!("/{root}/{api_version}/{scope}{plural}"))
    }

    async fn send(&self, step: Step) {
        // Whoever stops receiving also ends the feed.
        let _ = self.steps.send((self.resource.clone(), step)).await;
    }
}

fn given(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// Gives a request a time limit.
pub async fn within<T, E: Error + 'static>(
    limit: Duration,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, WatchError> {
    let late = |_| WatchError { status: None, message: format!("no answer within {limit:?}") };
    timeout(limit, request).await.map_err(late)?.map_err(failure)
}

fn failure(error: impl Error + 'static) -> WatchError {
    match (&error as &dyn Error).downcast_ref() {
        Some(kube::Error::Api(status)) => {
            WatchError { status: Some(status.code), message: status.message.clone() }
        }
        _ => WatchError { status: None, message: with_causes(&error.to_string(), &error) },
    }
}

fn too_large() -> WatchError {
    WatchError { status: None, message: format!("a response exceeds {} MiB", RESPONSE_BYTES_MAX >> 20) }
}
