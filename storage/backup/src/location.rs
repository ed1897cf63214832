//! A bucket, prefix or directory, and requests to it whose errors name it.

use std::{fmt, path::PathBuf, sync::Arc};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use object_store::{Error, ListResult, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, path::Path};
use sextant_storage::{StorageError, StoreOptions, open_store};
use url::Url;

/// What an empty directory or volume may have at its top.
const NOT_OBJECTS: [&str; 2] = ["staging", "lost+found"];

/// Where an installation or its backups are stored.
#[derive(Clone)]
pub struct Location {
    pub(crate) store: Arc<dyn ObjectStore>,
    name: String,
}

impl Location {
    pub fn new(store: Arc<dyn ObjectStore>, name: &str) -> Self {
        Self { store, name: name.trim_end_matches('/').to_owned() }
    }

    /// Parses the URL of an object store, or the path of a directory.
    pub fn url(text: &str) -> Result<Url> {
        let directory = if text.split('/').next().is_some_and(|first| first.contains(':')) {
            let mut url = Url::parse(text).with_context(|| format!("{text:?} is not a URL"))?;
            ensure!(
                url.password().is_none() && url.query().is_none(),
                "a store's URL takes no password or parameters"
            );
            ensure!(url.scheme() != "memory", "{url} does not outlast its process");
            if url.scheme() != "file" {
                ensure!(url.has_host(), "{text:?} names no bucket; write it as s3://bucket/prefix");
                let prefix = url.path().trim_end_matches('/').to_owned();
                url.set_path(&prefix);
                return Ok(url);
            }
            url.to_file_path()
                .map_err(|()| anyhow!("{text:?} is not absolute; write it as file:///directory"))?
        } else {
            PathBuf::from(text)
        };
        let directory = directory.canonicalize().or_else(|_| std::path::absolute(&directory));
        directory
            .ok()
            .and_then(|path| Url::from_file_path(path).ok())
            .with_context(|| format!("{text:?} is not a path"))
    }

    /// Creates a missing directory.
    pub fn open(url: &Url, options: &StoreOptions) -> Result<Self> {
        Ok(Self::new(open_store(url.as_str(), options)?, url.as_str()))
    }

    pub fn open_existing(url: &Url, options: &StoreOptions) -> Result<Self> {
        if let ("file", Ok(directory)) = (url.scheme(), url.to_file_path()) {
            directory.metadata().with_context(|| format!("cannot open {}", directory.display()))?;
        }
        Self::open(url, options)
    }

    pub(crate) fn error(&self, action: &'static str, path: &Path, error: Error) -> anyhow::Error {
        anyhow!("{self}: {}", StorageError::store(action, path.as_ref(), error))
    }

    pub(crate) async fn get(&self, path: &Path) -> Result<Option<Bytes>> {
        match async { self.store.get(path).await?.bytes().await }.await {
            Err(Error::NotFound { .. }) => Ok(None),
            read => read.map(Some).map_err(|e| self.error("get", path, e)),
        }
    }

    pub(crate) async fn put(&self, path: &Path, content: Bytes) -> Result<()> {
        self.store.put(path, content.into()).await.map(drop).map_err(|e| self.error("put", path, e))
    }

    /// Stores an object unless it exists, and returns what it then holds.
    pub(crate) async fn create(&self, path: &Path, content: Bytes) -> Result<Bytes> {
        match self.store.put_opts(path, content.into(), PutMode::Create.into()).await {
            Ok(_) | Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {}
            Err(e) => return Err(self.error("put", path, e)),
        }
        self.get(path).await?.with_context(|| format!("{self} did not keep {path}"))
    }

    pub(crate) async fn delete(&self, path: &Path) -> Result<()> {
        match self.store.delete(path).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(e) => Err(self.error("delete", path, e)),
        }
    }

    /// The directories and objects of one directory. The objects are sorted.
    pub(crate) async fn children(&self, directory: &Path) -> Result<ListResult> {
        let listed = self.store.list_with_delimiter(Some(directory)).await;
        let mut listed = listed.map_err(|e| self.error("list", directory, e))?;
        listed.common_prefixes.retain(|path| !NOT_OBJECTS.contains(&path.as_ref()));
        // A cloud's console creates a folder as an object with the folder's name.
        listed.objects.retain(|object| object.location != *directory);
        listed.objects.sort_by(|a, b| a.location.cmp(&b.location));
        Ok(listed)
    }

    /// The names of the directories and objects at the top.
    pub(crate) async fn top(&self) -> Result<Vec<String>> {
        let listed = self.children(&Path::default()).await?;
        let objects = listed.objects.into_iter().map(|object| object.location);
        Ok(listed.common_prefixes.into_iter().chain(objects).map(String::from).collect())
    }

    /// Every object below a directory.
    pub(crate) fn below(&self, directory: Path) -> BoxStream<'_, Result<ObjectMeta>> {
        self.store.list(Some(&directory)).map_err(move |e| self.error("list", &directory, e)).boxed()
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
