//! Lists and watches any kind of object as JSON.

use std::{future::ready, sync::Arc};

use futures::{StreamExt, stream, stream::BoxStream};
use serde_json::Value;
use tokio::sync::mpsc;

use crate::{Cluster, Feed, Step, parse_object};

/// A kind of object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resource {
    pub api_version: String,
    pub kind: String,
    pub plural: String,
}

impl Resource {
    pub fn new(api_version: &str, kind: &str, plural: &str) -> Self {
        Self { api_version: api_version.to_owned(), kind: kind.to_owned(), plural: plural.to_owned() }
    }
}

/// Which objects to watch. Empty fields select all.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Selector {
    pub namespace: String,
    pub labels: String,
    pub fields: String,
}

/// A step of a watch. Objects always have `apiVersion` and `kind`.
#[derive(Clone, Debug)]
pub enum WatchEvent {
    /// A list begins: at first, and after a 410 or a failed list.
    Listing,
    Listed(Value),
    /// The list is complete. Objects that it did not have are gone.
    ListDone,
    /// Created or updated.
    Applied(Value),
    Deleted(Value),
    /// The watch continues after a backoff.
    Failed(WatchError),
}

#[derive(Clone, Debug)]
pub struct WatchError {
    /// The HTTP status, if the API server answered.
    pub status: Option<u16>,
    pub message: String,
}

impl Cluster {
    /// An endless stream, which lists and then watches. Keep reading it, since other lists may wait for its own.
    pub fn watch(&self, resource: &Resource, selector: &Selector) -> BoxStream<'static, WatchEvent> {
        let (steps, mut received) = mpsc::channel(1);
        let (resource, selector, lists) = (Arc::new(resource.clone()), selector.clone(), self.lists.clone());
        let feed = Feed { client: self.client.clone(), resource, selector, lists, steps };
        let events =
            stream::poll_fn(move |context| received.poll_recv(context)).map(|(resource, step)| match step {
                Step::Listing => Some(WatchEvent::Listing),
                Step::Listed(json) => parse_object(&json, &resource).map(WatchEvent::Listed),
                Step::ListDone => Some(WatchEvent::ListDone),
                Step::Watching => None,
                Step::Applied(json) => parse_object(&json, &resource).map(WatchEvent::Applied),
                Step::Deleted(json) => parse_object(&json, &resource).map(WatchEvent::Deleted),
                Step::Failed(error) => Some(WatchEvent::Failed(error)),
            });
        stream::select(events, stream::once(feed.run()).map(|()| None)).filter_map(ready).boxed()
    }
}
