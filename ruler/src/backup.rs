//! Copies what tenants have uploaded to the bucket, and loads it into a new alerting state (`docs/operate/backup.md`).
//!
//! A tenant's copy is the highest version below `alerting/TENANT/`. Any process may write one: it lists the versions, then reads the
//! state, then creates the next version if absent. So a higher version never has an older state. An empty copy records a deletion.
//!
//! A state has a [`Marker`] for each tenant whose copy it has loaded or written. Without one, it loads before it writes, so an empty
//! state replaces nothing. With one, it loads only if a recovery has set it back behind the copy, so nothing deleted comes back.

mod format;
mod handover;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, HashSet},
    hash::{Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, future::BoxFuture, stream};
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, path::Path};
use prost::Message;
use sextant_config::{Config, text};
use sextant_kv::{COMMIT_BYTES_MAX, KvError, Store, Table, messages::Entry, scope};
use sextant_model::TenantId;
use sextant_runtime::fault::{self, InjectedFault};
use sextant_storage::{StorageError, paths};
use tokio::{sync::Mutex, time::timeout};
use xxhash_rust::xxh3::Xxh3;

use self::format::Keys;
pub use self::format::fuzz_backup;

pub(crate) const KEY_FILE: &str = "ruler.backup_key_file";
const DIRECTORY: &str = "alerting";
/// Outside the tenants' scopes, so that a marker outlives a deletion.
const MARKERS: &str = "/backup/";
/// Tenants that are saved at a time.
const TENANTS_MAX: usize = 8;
/// How often a save starts over because another process was faster.
const ATTEMPTS_MAX: usize = 5;
/// How long a start waits for the listing, and for the copies.
const LIST_WAIT: Duration = Duration::from_secs(3);
const LOAD_WAIT: Duration = Duration::from_secs(20);

type Entries = Vec<Entry>;
type Claim = Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// Why a copy was not saved or loaded.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    State(#[from] KvError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("{0} is corrupt, or {KEY_FILE} lacks its key")]
    Unreadable(String),
    #[error("the copy of tenant {0} is encrypted with a key that {KEY_FILE} lacks")]
    UnknownKey(TenantId),
    #[error("encryption failed")]
    Encryption,
    #[error("other processes keep saving the alerting state")]
    Contended,
    /// Another process owns the bucket.
    #[error("{0}")]
    Guest(String),
    #[error(transparent)]
    Fault(#[from] InjectedFault),
}

/// The copy that a state has last loaded or written.
#[derive(Clone, Copy, Message)]
struct Marker {
    #[prost(uint64, tag = "1")]
    version: u64,
    /// The hash of its entries. Absent while a later version may be on its way.
    #[prost(fixed64, optional, tag = "2")]
    digest: Option<u64>,
    /// The id of its key.
    #[prost(fixed64, tag = "3")]
    key: u64,
}

fn marker_key(tenant: &TenantId) -> String {
    format!("{MARKERS}{tenant}")
}

fn marker(table: &Table, tenant: &TenantId) -> Option<Marker> {
    Marker::decode(table.get(&marker_key(tenant))?.clone()).ok()
}

fn path(tenant: &TenantId, version: u64) -> Path {
    Path::from_iter([DIRECTORY, tenant.as_str(), &format!("{version:020}")])
}

/// What is copied. Receivers and silences come first, so that no restored rule notifies without them.
fn prefixes(tenant: &TenantId) -> Vec<String> {
    let first = sextant_alertmanager::uploaded_prefixes(tenant).into_iter();
    first
        .chain(sextant_rule_scheduler::uploaded_prefixes(tenant))
        .chain([crate::kubernetes::marker(tenant.as_str())])
        .collect()
}

fn entry((key, value): (&str, &Bytes)) -> Entry {
    Entry { key: key.to_owned().into(), value: Some(value.clone()), revision: 0 }
}

fn entries(table: &Table, tenant: &TenantId) -> Entries {
    prefixes(tenant).iter().flat_map(|prefix| table.scan(prefix)).map(entry).collect()
}

fn digest(entries: &Entries) -> Option<u64> {
    let mut hasher = Xxh3::new();
    entries.iter().for_each(|entry| (&entry.key, &entry.value).hash(&mut hasher));
    Some(hasher.finish())
}

fn read_keys(config: &Config) -> anyhow::Result<Keys> {
    let read = |file: &str| {
        Keys::parse(&text::read(std::path::Path::new(file)).map_err(|e| format!("{file}: {e}"))?)
    };
    let keys = config.optional(KEY_FILE).map_or_else(|| Ok(Keys::new(&[])), read);
    Ok(keys.map_err(|reason| config.invalid(KEY_FILE, reason))?)
}

/// The versions of each tenant's copy.
async fn list(bucket: &dyn ObjectStore) -> Result<BTreeMap<TenantId, Vec<u64>>, StorageError> {
    let (mut objects, mut tenants) = (bucket.list(Some(&DIRECTORY.into())), BTreeMap::<_, Vec<_>>::new());
    while let Some(object) =
        objects.try_next().await.map_err(|e| StorageError::store("list", DIRECTORY, e))?
    {
        let version = object.location.filename().and_then(|name| name.parse().ok());
        if let Some((tenant, version)) = paths::tenant_of(&object.location).zip(version) {
            tenants.entry(tenant).or_default().push(version);
        }
    }
    Ok(tenants)
}

/// The tenant, the name and the text of each rule file, and of each group that is copied to the bucket. It needs no alerting state.
pub fn rule_texts(
    config: Config,
    bucket: Arc<dyn ObjectStore>,
) -> BoxFuture<'static, anyhow::Result<Vec<(TenantId, String, String)>>> {
    Box::pin(async move {
        let (keys, mut texts) = (read_keys(&config)?, sextant_rule_scheduler::rule_file_texts(&config)?);
        for (tenant, versions) in list(&*bucket).await? {
            let path = path(&tenant, versions.into_iter().max().unwrap_or(0));
            let bytes = bucket.get(&path).await?.bytes().await?;
            let Some((_, entries)) = keys.decode(&tenant, &bytes) else {
                tracing::warn!(error = %BackupError::Unreadable(path.to_string()), "cannot read a tenant's rules");
                continue;
            };
            for entry in entries {
                let (key, value) = (String::from_utf8_lossy(&entry.key), entry.value.unwrap_or_default());
                if let Some((name, text)) = sextant_rule_scheduler::group_text(&key, &value) {
                    texts.push((tenant.clone(), name, text));
                }
            }
        }
        Ok(texts)
    })
}

/// The copies of the alerting state in a bucket.
pub struct Backup {
    store: Store,
    bucket: Arc<dyn ObjectStore>,
    keys: Keys,
    claim: Option<Claim>,
    saving: Mutex<()>,
}

impl Backup {
    /// Reads `ruler.backup_key_file`.
    pub fn new(config: &Config, store: Store, bucket: Arc<dyn ObjectStore>) -> anyhow::Result<Self> {
        let keys = read_keys(config)?;
        Ok(Self { store, bucket, keys, claim: None, saving: Mutex::default() })
    }

    /// Loads and saves only if `claim` succeeds. A second process on a bucket must neither repeat the first one's notifications nor
    /// replace its copies.
    #[must_use]
    pub fn with_claim<F>(self, claim: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        Self { claim: Some(Box::new(move || claim().boxed())), ..self }
    }

    /// Loads the copies that the state has never seen, and saves what was acknowledged before the call: of one tenant, or of all.
    pub async fn sync(&self, only: Option<&TenantId>) -> Result<(), BackupError> {
        let _one = self.saving.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let mut tenants = self.list().await?;
            self.store.sync().await?;
            for tenant in self.tenants() {
                tenants.entry(tenant).or_default();
            }
            tenants.retain(|tenant, _| only.is_none_or(|only| only == tenant));
            let each: Vec<_> =
                tenants.iter().map(|(tenant, versions)| self.sync_tenant(tenant, versions)).collect();
            // One unreadable copy must not hold up the others.
            let results: Vec<_> = stream::iter(each).buffer_unordered(TENANTS_MAX).collect().await;
            if !results.iter().any(|result| matches!(result, Err(BackupError::Contended))) {
                return results.into_iter().collect();
            }
        }
        Err(BackupError::Contended)
    }

    /// Gives a new or replaced state a bounded time to load its copies. The running ruler completes this, and reports the errors.
    pub async fn load_at_start(&self) {
        let is_new = {
            let table = self.store.view();
            table.resets() > 0 || table.scan(MARKERS).next().is_none()
        };
        if !is_new {
            return;
        }
        let Ok(Ok(copies)) = timeout(LIST_WAIT, self.list()).await else { return };
        if !copies.is_empty() {
            let _ = timeout(LOAD_WAIT, Box::pin(self.sync(None))).await;
        }
        if let Ok(Err(error)) = timeout(LOAD_WAIT, Box::pin(self.take_over())).await {
            tracing::warn!(%error, "cannot load the alerts from before the move, so they are notified again");
        }
    }

    /// Whether the changes after a revision have left a copy out of date.
    pub(crate) fn is_outdated(&self, since: u64) -> bool {
        let (table, mut tenants) = (self.store.view(), BTreeMap::<&str, Vec<&str>>::new());
        let Some(changed) = table.changed_since(since) else { return true };
        for (key, _) in changed {
            tenants.entry(key.strip_prefix(MARKERS).unwrap_or_else(|| scope(key))).or_default().push(key);
        }
        tenants.iter().filter_map(|(name, keys)| Some((TenantId::new(name).ok()?, keys))).any(
            |(tenant, keys)| {
                let mut watched = prefixes(&tenant).into_iter().chain([MARKERS.to_owned()]);
                watched.any(|prefix| keys.iter().any(|key| key.starts_with(&prefix)))
                    && marker(&table, &tenant)
                        .is_none_or(|marker| marker.digest != digest(&entries(&table, &tenant)))
            },
        )
    }

    pub(crate) async fn claim(&self) -> Result<(), BackupError> {
        let Some(claim) = &self.claim else { return Ok(()) };
        claim().await.map_err(BackupError::Guest)
    }

    fn tenants(&self) -> Vec<TenantId> {
        let table = self.store.view();
        let marked = table.scan(MARKERS).map(|(key, _)| &key[MARKERS.len()..]);
        table
            .scopes()
            .map(|(scope, _)| scope)
            .chain(marked)
            .filter_map(|name| TenantId::new(name).ok())
            .collect()
    }

    async fn list(&self) -> Result<BTreeMap<TenantId, Vec<u64>>, StorageError> {
        list(&*self.bucket).await
    }

    async fn sync_tenant(&self, tenant: &TenantId, versions: &[u64]) -> Result<(), BackupError> {
        let newest = versions.iter().copied().max().unwrap_or(0);
        if superseded(&self.store.view(), tenant, newest).is_some() {
            self.claim().await?;
            self.load(tenant, newest).await?;
        }
        let (known, entries) = {
            let table = self.store.view();
            (marker(&table, tenant), entries(&table, tenant))
        };
        let is_saved = known.map_or(newest == 0 && entries.is_empty(), |known| {
            let has_old_key = known.key != self.keys.current() && self.keys.contains(known.key);
            known.digest == digest(&entries) && known.version <= newest && !has_old_key
        });
        if is_saved {
            return Ok(());
        }
        let known = known.unwrap_or_else(|| Marker { key: self.keys.current(), ..Marker::default() });
        // Otherwise a process without the key would store the secrets unprotected.
        if newest > 0 && !entries.is_empty() && !self.keys.contains(known.key) {
            return Err(BackupError::UnknownKey(tenant.clone()));
        }
        self.claim().await?;
        self.save(tenant, Marker { version: known.version.max(newest), ..known }, versions).await
    }

    /// Adds the entries that the state lacks, and replaces those that are [`superseded`]. The marker comes last, so an interrupted load is repeated.
    async fn load(&self, tenant: &TenantId, version: u64) -> Result<(), BackupError> {
        let (path, prefixes) = (path(tenant, version), prefixes(tenant));
        let bytes = async { self.bucket.get(&path).await?.bytes().await }.await;
        let bytes = bytes.map_err(|e| StorageError::store("get", path.as_ref(), e))?;
        let (key, entries) =
            self.keys.decode(tenant, &bytes).ok_or_else(|| BackupError::Unreadable(path.to_string()))?;
        let loaded = Marker { version, digest: digest(&entries), key };
        let copied: HashSet<&[u8]> = entries.iter().map(|entry| &*entry.key).collect();
        let add_some = || {
            self.store.update(|table, transaction| {
                let Some(until) = superseded(table, tenant, version) else { return Ok::<_, KvError>(true) };
                transaction.during(&table.incarnation(tenant.as_str()));
                transaction.depend_on(marker_key(tenant));
                let stored = prefixes.iter().flat_map(|prefix| table.scan(prefix));
                let gone = stored.filter(|(key, _)| !copied.contains(key.as_bytes()));
                let puts = entries.iter().map(|entry| (String::from_utf8_lossy(&entry.key), Some(entry)));
                for (key, entry) in puts.chain(gone.map(|(key, _)| (key.into(), None))) {
                    if transaction.bytes() > COMMIT_BYTES_MAX / 8 {
                        return Ok(false);
                    }
                    if table.revision_of(&key) <= Some(until)
                        && prefixes.iter().any(|prefix| key.starts_with(prefix))
                    {
                        match entry {
                            Some(entry) => transaction.put(key, entry.value.clone().unwrap_or_default()),
                            None => transaction.delete(key),
                        }
                    }
                }
                transaction.put(marker_key(tenant), loaded.encode_to_vec());
                Ok(true)
            })
        };
        while !add_some().await? {}
        tracing::info!(%tenant, version, entries = entries.len(), "loaded rules, silences and configuration from the bucket");
        Ok(())
    }

    async fn save(&self, tenant: &TenantId, last: Marker, versions: &[u64]) -> Result<(), BackupError> {
        let begin = self.store.update(|table, transaction| {
            // A marker that went back would look like that of a recovered state.
            if marker(table, tenant).is_some_and(|marker| marker.version > last.version)
                || superseded(table, tenant, versions.iter().copied().max().unwrap_or(0)).is_some()
            {
                return Err(BackupError::Contended);
            }
            transaction.put(marker_key(tenant), Marker { digest: None, ..last }.encode_to_vec());
            Ok(())
        });
        begin.await?;
        let (entries, mut finish) = {
            let table = self.store.view();
            (entries(&table, tenant), table.transaction())
        };
        let next = Marker {
            version: last.version.saturating_add(1),
            digest: digest(&entries),
            key: self.keys.current(),
        };
        // The previous version stays for a backup that has just listed it, unless its secrets must go.
        let kept = (!entries.is_empty() && last.key == next.key).then_some(last.version);
        let object = path(tenant, next.version);
        match self
            .bucket
            .put_opts(&object, self.keys.encode(tenant, entries)?.into(), PutMode::Create.into())
            .await
        {
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
                return Err(BackupError::Contended);
            }
            put => put.map_err(|e| StorageError::store("put", object.as_ref(), e))?,
        };
        fault::hit("ruler.backup.after_put")?;
        for &version in versions {
            let old = path(tenant, version);
            if Some(version) != kept
                && let Err(error) = self.bucket.delete(&old).await
                && !matches!(error, Error::NotFound { .. })
            {
                return Err(StorageError::store("delete", old.as_ref(), error).into());
            }
        }
        finish.put(marker_key(tenant), next.encode_to_vec());
        match self.store.commit(finish).await {
            // Another save has begun, and completes the marker.
            Err(KvError::Conflict) => Ok(()),
            done => Ok(done?),
        }
    }
}

/// If the state has to load a version, the revision up to which that replaces its entries. Later changes win, and so does a later
/// deletion of the tenant.
fn superseded(table: &Table, tenant: &TenantId, version: u64) -> Option<u64> {
    let marked_at = table.revision_of(&marker_key(tenant)).unwrap_or(0);
    let is_behind = marker(table, tenant).map_or(version > 0, |marker| {
        // A recovery forgets the changes before it.
        table.changed_since(marked_at).is_none()
            && version > marker.version.saturating_add(marker.digest.is_none().into())
    });
    (is_behind && !table.incarnation(tenant.as_str()).began_after(marked_at)).then_some(marked_at)
}
