//! Runs a source in a test, without a backend.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use sextant_config::{Config, Key};
use sextant_kubernetes::Upload;
use sextant_model::ScopedTenant;
use sextant_profiles::{Limits, Profile, push};
use sextant_proto::{WriteError, WriteFence, WriteRequest, WriteSink, WriteSummary};

use crate::{Checkpoint, Context, Outbox, Request, Route};

/// An outbox and a sink that keep everything in memory.
#[derive(Default)]
pub struct Recorder {
    pub requests: Mutex<Vec<Request>>,
    pub samples: Mutex<Vec<WriteRequest>>,
    /// What [`Outbox::lost`] returns.
    pub lost: AtomicU64,
    /// [`Outbox::sync`] waits for this lock.
    pub disk: tokio::sync::Mutex<()>,
    checkpoints: Mutex<BTreeMap<String, Bytes>>,
}

impl Recorder {
    /// The context of `node-1` in the cluster `test`, with `dir` as the data directory and the host's root.
    pub fn context(
        self: &Arc<Self>,
        keys: &'static [Key],
        flags: &[(&str, &str)],
        dir: &Path,
    ) -> Result<Context> {
        let flags: Vec<_> = flags.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Ok(Context {
            config: Arc::new(Config::load(keys, None, &flags, |_| None)?),
            cluster_name: "test".to_owned(),
            node_name: "node-1".to_owned(),
            cluster: None,
            pods: None,
            host_root: dir.to_owned(),
            data_dir: dir.to_owned(),
            outbox: self.clone(),
            samples: self.clone(),
        })
    }

    /// The bodies of a route's requests.
    pub fn bodies(&self, route: Route) -> Vec<Bytes> {
        self.requests.lock().iter().filter(|r| r.route == route).map(|r| r.body.clone()).collect()
    }

    pub fn profiles(&self) -> Result<Vec<Profile>> {
        let mut profiles = Vec::new();
        for body in self.bodies(Route::Profiles) {
            profiles.extend(push::decode(zstd::decode_all(&*body)?.into(), false, &Limits::new(usize::MAX))?);
        }
        Ok(profiles)
    }

    pub fn uploads(&self) -> Result<Vec<Upload>> {
        let decode = |body: Bytes| Ok(serde_json::from_slice(&zstd::decode_all(&*body)?)?);
        self.bodies(Route::Objects).into_iter().map(decode).collect()
    }
}

#[async_trait]
impl Outbox for Recorder {
    async fn push(&self, request: Option<Request>, checkpoints: Vec<Checkpoint>) -> io::Result<()> {
        self.requests.lock().extend(request);
        let mut stored = self.checkpoints.lock();
        for Checkpoint { key, value } in checkpoints {
            match value {
                Some(value) => stored.insert(key, value),
                None => stored.remove(&key),
            };
        }
        Ok(())
    }

    async fn sync(&self) -> io::Result<()> {
        drop(self.disk.lock().await);
        Ok(())
    }

    fn checkpoints(&self, prefix: &str) -> Vec<(String, Bytes)> {
        self.checkpoints.lock().clone().into_iter().filter(|(key, _)| key.starts_with(prefix)).collect()
    }

    fn lost(&self, _: Route) -> u64 {
        self.lost.load(Relaxed)
    }

    fn is_congested(&self, _: Route) -> bool {
        false
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl WriteSink for Recorder {
    async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        self.samples.lock().push(request);
        Ok(WriteSummary::default())
    }

    async fn write_fenced(
        &self,
        tenant: &ScopedTenant,
        request: WriteRequest,
        fence: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        fence.check().await?;
        self.write(tenant, request).await
    }
}
