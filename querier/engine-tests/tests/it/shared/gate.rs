//! A store that answers reads in rounds: all waiting ones together, whenever the querier has nothing else to do.

use std::{env, fmt, fs, pin::pin, process::Command, sync::Arc, thread, time::Duration};

use futures::{FutureExt, StreamExt, stream::BoxStream};
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, path::Path,
};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::timeout};

#[derive(Debug)]
pub struct GatedStore {
    inner: Arc<dyn ObjectStore>,
    waiting: Mutex<Vec<oneshot::Sender<()>>>,
}

/// Whether all query threads sleep. One that waits for a core does not, so the machine's load cannot split a round.
fn is_idle() -> bool {
    let threads = fs::read_dir("/proc/self/task").unwrap().flatten();
    let mut states = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    states.all(|stat| stat.split_once("(query) ").is_none_or(|(_, state)| state.starts_with('S')))
}

/// Runs the calling test in its own process, where [`is_idle`] sees no other test's threads. Returns `false` in that process.
pub fn ran_alone() -> bool {
    const ALONE: &str = "SEXTANT_TEST_ALONE";
    if env::var_os(ALONE).is_some() {
        return false;
    }
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", thread::current().name().unwrap()]).env(ALONE, "1");
    let out = command.output().unwrap();
    let text = String::from_utf8_lossy(&out.stdout);
    assert!(
        out.status.success() && text.contains(" 1 passed"),
        "{text}{}",
        String::from_utf8_lossy(&out.stderr)
    );
    true
}

impl GatedStore {
    pub fn new(inner: Arc<dyn ObjectStore>) -> Arc<Self> {
        Arc::new(Self { inner, waiting: Mutex::default() })
    }

    /// Returns the output of a query and its number of rounds. The test must start with [`ran_alone`].
    pub async fn run<T>(&self, query: impl Future<Output = T>) -> (T, usize) {
        let (mut query, mut rounds, mut quiet, mut seen) = (pin!(query), 0, 0, 0);
        loop {
            if let Ok(output) = timeout(Duration::from_millis(2), &mut query).await {
                return (output, rounds);
            }
            let waiting = self.waiting.lock().len();
            quiet = if waiting > 0 && waiting == seen { quiet + usize::from(is_idle()) } else { 0 };
            seen = waiting;
            if quiet >= 3 {
                self.waiting.lock().clear();
                (rounds, seen) = (rounds + 1, 0);
            }
        }
    }

    /// Runs queries, and makes each of their reads wait for a whole call of `meanwhile`.
    pub async fn delayed_by<T>(
        &self,
        queries: impl Future<Output = T>,
        mut meanwhile: impl AsyncFnMut(),
    ) -> T {
        let mut queries = pin!(queries);
        loop {
            if let Ok(output) = timeout(Duration::from_millis(50), &mut queries).await {
                return output;
            }
            let waiting = std::mem::take(&mut *self.waiting.lock());
            if !waiting.is_empty() {
                meanwhile().await;
            }
        }
    }

    fn next_round(&self) -> impl Future<Output = ()> + use<> {
        let (sender, receiver) = oneshot::channel();
        self.waiting.lock().push(sender);
        receiver.map(drop)
    }
}

impl fmt::Display for GatedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("gated")
    }
}

#[async_trait::async_trait]
impl ObjectStore for GatedStore {
    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.next_round().await;
        self.inner.get_opts(path, options).await
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let list = self.inner.list(prefix);
        self.next_round().map(|()| list).flatten_stream().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.next_round().await;
        self.inner.list_with_delimiter(prefix).await
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> Result<PutResult> {
        unreachable!("queries never write")
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        unreachable!("queries never write")
    }

    fn delete_stream(&self, _: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        unreachable!("queries never write")
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        unreachable!("queries never write")
    }
}
