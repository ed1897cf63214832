//! The cluster's shared object store, reached over a network with delays and losses. A request in flight still arrives
//! if its sender has given up or died.

use std::{fmt, sync::Weak, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, memory::InMemory, path::Path,
};
use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng};

use super::{disk::Machine, world::World};

/// One process's connection to the bucket.
pub struct Way {
    pub bucket: InMemory,
    pub world: Weak<World>,
    pub random: Mutex<StdRng>,
    /// Each process has its own time slots, so two requests never reach the bucket at once.
    pub slot: u64,
    /// The process and its incarnation. A process that is down sends nothing.
    pub sender: Option<(Machine, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Arrives,
    Lost,
    AnswerLost,
}

fn failed(reason: &str) -> Error {
    Error::Generic { store: "simulated", source: reason.into() }
}

impl Way {
    fn fate(&self, calm: bool) -> (Fate, Duration, Duration) {
        let mut random = self.random.lock();
        let mut delay = || {
            let ms_max = if !calm && random.random_bool(0.02) { 15_000 } else { 40 };
            Duration::from_millis(random.random_range(1..ms_max))
        };
        let (there, back) = (delay(), delay());
        let fate = match random.random_range(0..100) {
            _ if calm => Fate::Arrives,
            0..3 => Fate::Lost,
            3..7 => Fate::AnswerLost,
            _ => Fate::Arrives,
        };
        (fate, there, back)
    }

    async fn send<T: Send + 'static>(
        &self,
        what: String,
        act: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let Some(world) = self.world.upgrade() else { return Err(failed("the world has ended")) };
        if self.sender.as_ref().is_some_and(|(machine, start)| machine.is_down(*start)) {
            return Err(failed("the sender is down"));
        }
        let (fate, there, back) = self.fate(world.is_calm());
        let slot = self.slot;
        let answer = tokio::spawn(async move {
            tokio::time::sleep(there).await;
            world.count(|c| {
                c.bucket_requests += 1;
                c.bucket_failures += u64::from(fate != Fate::Arrives);
            });
            if fate == Fate::Lost {
                return Err(failed("lost"));
            }
            world.align(slot).await;
            let result = act.await;
            world.note(|| {
                let result =
                    result.as_ref().map(|_| ()).map_err(|e| matches!(e, Error::AlreadyExists { .. }));
                format!("bucket {what} of {slot}: {result:?} {fate:?}")
            });
            tokio::time::sleep(back).await;
            if fate == Fate::AnswerLost { Err(failed("the answer was lost")) } else { result }
        });
        answer.await.unwrap_or_else(|e| Err(failed(&e.to_string())))
    }
}

impl fmt::Debug for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Way({})", self.slot)
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

#[async_trait]
impl ObjectStore for Way {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let (bucket, location) = (self.bucket.clone(), location.clone());
        self.send(
            format!("put {location}"),
            async move { bucket.put_opts(&location, payload, options).await },
        )
        .await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let (bucket, location) = (self.bucket.clone(), location.clone());
        self.send(format!("get {location}"), async move { bucket.get_opts(&location, options).await }).await
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        // The stream outlives the borrow.
        let way = Self {
            bucket: self.bucket.clone(),
            world: self.world.clone(),
            random: Mutex::new(rand::SeedableRng::from_rng(&mut *self.random.lock())),
            slot: self.slot,
            sender: self.sender.clone(),
        };
        let prefix = prefix.cloned();
        let found = async move {
            let bucket = way.bucket.clone();
            let list = async move { bucket.list(prefix.as_ref()).try_collect::<Vec<_>>().await };
            way.send("list".to_owned(), list).await
        };
        stream::once(found).map_ok(|all| stream::iter(all).map(Ok)).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let (bucket, prefix) = (self.bucket.clone(), prefix.cloned());
        self.send("list".to_owned(), async move { bucket.list_with_delimiter(prefix.as_ref()).await }).await
    }

    // --- not used by the simulation

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.bucket.put_multipart_opts(location, options).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.bucket.delete_stream(locations)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.bucket.copy_opts(from, to, options).await
    }
}
