//! The location that holds one installation's backups.
//!
//! ```text
//! sextant-backups                           the installation's ID
//! index/<20-digit number>.json.zst          one complete backup
//! data/tenants/…/blocks/<ulid>/<object>     blocks, as in the bucket
//! data/state/<since>-<hash>/<path>          manifests and all other objects
//! damaged                                   makes the next backup read everything again
//! probe/backups                             keeps a server from using this as its bucket
//! ```

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, LocalBoxStream},
};
use object_store::{ObjectMeta, path::Path};
use sextant_model::TenantId;
use sextant_storage::Manifest;
use ulid::Ulid;

use crate::{
    Location,
    index::{Content, Entry, Index, decompress},
    transfer::Reader,
};

pub(crate) const DATA: &str = "data";
pub(crate) const OWNER: &str = "sextant-backups";
pub(crate) const DAMAGED: &str = "damaged";
pub(crate) const INDEXES: &str = "index";
const INDEX_SUFFIX: &str = ".json.zst";
const NO_BUCKET: &str = "probe/backups";
/// In the source. It is backed up too, so a restored installation continues its backups.
pub(crate) const INSTALLATION: &str = "backup/installation";

#[derive(Clone, Copy)]
pub(crate) struct Repository<'a>(pub(crate) &'a Location, pub(crate) Purpose);

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    Backups,
    /// The location becomes the installation's bucket, so blocks are stored where that has them.
    Move,
}

/// An index, as a listing shows it.
#[derive(Clone, Copy)]
pub(crate) struct Listed {
    pub(crate) number: u64,
    /// By the store's clock.
    pub(crate) written_ms: i64,
}

pub(crate) fn index_path(number: u64) -> Path {
    Path::from(format!("{INDEXES}/{number:020}{INDEX_SUFFIX}"))
}

/// The ID of the installation at `source`. `None` if it has none, and cannot be written.
pub(crate) async fn installation(source: &Location) -> Result<Option<Bytes>> {
    Ok(match source.get(&INSTALLATION.into()).await? {
        None => source.create(&INSTALLATION.into(), Ulid::generate().to_string().into()).await.ok(),
        known => known,
    })
}

impl<'a> Repository<'a> {
    /// Where it has an object.
    pub(crate) fn key(self, entry: &Entry) -> Path {
        match (self.1, entry.content) {
            (Purpose::Move, Content::Block { .. }) => entry.path.clone(),
            _ => entry.key(),
        }
    }

    /// The objects at such keys.
    pub(crate) fn objects(self) -> LocalBoxStream<'a, Result<ObjectMeta>> {
        let is_block = |object: &ObjectMeta| {
            std::future::ready(object.location.parts().nth(3).is_some_and(|part| part.as_ref() == "blocks"))
        };
        let blocks = (self.1 == Purpose::Move).then(|| self.0.below("tenants".into()).try_filter(is_block));
        self.0.below(DATA.into()).chain(stream::iter(blocks).flatten()).boxed_local()
    }

    /// Fails unless the location is empty or has the backups of `source`.
    pub(crate) async fn claim(self, source: &Location) -> Result<()> {
        let location = self.0;
        let top = location.top().await?;
        if let Some(found) = top.first().filter(|_| !top.iter().any(|name| name == OWNER)) {
            bail!(
                "{location} is not empty and holds no backups (it has {found:?}); name an empty prefix or directory"
            );
        }
        // A source that cannot be written is known by its URL.
        let url = Bytes::from(source.to_string());
        let id = installation(source).await?.unwrap_or(url.clone());
        let owner = match location.get(&OWNER.into()).await? {
            Some(owner) => owner,
            None => location.create(&OWNER.into(), id.clone()).await?,
        };
        ensure!(
            owner == id || owner == url,
            "{location} holds the backups of another installation than {source}; check both, or name an empty prefix or directory"
        );
        location.create(&NO_BUCKET.into(), "backups".into()).await.map(drop)
    }

    /// The complete backups, oldest first.
    pub(crate) async fn backups(self) -> Result<Vec<Listed>> {
        let objects = self.0.children(&INDEXES.into()).await?.objects;
        let listed = objects.iter().filter_map(|object| {
            let number = object.location.filename()?.strip_suffix(INDEX_SUFFIX)?.parse().ok()?;
            Some(Listed { number, written_ms: object.last_modified.timestamp_millis() })
        });
        Ok(listed.collect())
    }

    /// The numbers of the backups, of which there must be one.
    pub(crate) async fn numbers(self) -> Result<Vec<u64>> {
        let numbers = Vec::from_iter(self.backups().await?.iter().map(|listed| listed.number));
        if numbers.is_empty() {
            let has_begun = self.0.get(&OWNER.into()).await?.is_some();
            let hint = if has_begun {
                "the first one is running or was interrupted"
            } else {
                "check the URL and its prefix"
            };
            bail!("{} holds no complete backup; {hint}", self.0);
        }
        Ok(numbers)
    }

    /// The outer error is the store's, and the inner one the index's.
    pub(crate) async fn index(self, number: u64) -> Result<Result<Index>> {
        let path = index_path(number);
        let index = self.0.get(&path).await?.context("it is missing").and_then(|bytes| {
            let index = Index::decode(&bytes)?;
            ensure!(index.number == number, "it is that of backup {}", index.number);
            Ok(index)
        });
        Ok(index.with_context(|| format!("backup {number} is unusable: cannot read {}/{path}", self.0)))
    }

    /// A manifest as the bucket stores it.
    pub(crate) async fn checkpoint(self, entry: &Entry) -> Result<Vec<u8>> {
        decompress(&Reader::new(self.0, &entry.key(), entry.size).whole(entry.content).await?)
    }

    /// The objects of a backup's blocks. One manifest is in memory at a time.
    pub(crate) fn blocks(self, index: &'a Index) -> LocalBoxStream<'a, Result<Entry>> {
        let of_manifest = move |entry: &'a Entry| async move {
            let Manifest { tenant, signal, blocks, .. } =
                Manifest::decode(entry.path.as_ref(), &self.checkpoint(entry).await?)?;
            let tenant = TenantId::new(&tenant)?;
            let entries = blocks.into_iter().flat_map(move |block| Entry::of_block(&tenant, &signal, &block));
            anyhow::Ok(stream::iter(entries.map(Ok)))
        };
        stream::iter(&index.manifests).then(of_manifest).try_flatten().boxed_local()
    }

    /// All objects of a backup.
    pub(crate) fn entries(self, index: &'a Index) -> LocalBoxStream<'a, Result<Entry>> {
        stream::iter(index.others.iter().chain(&index.manifests).cloned().map(Ok))
            .chain(self.blocks(index))
            .boxed_local()
    }
}
