//! Versions of dashboards, at `tenants/<tenant>/dashboards/<hash of the uid>/<20-digit version>.jsonl`.
//!
//! An object has two lines: a [`Summary`], which a listing reads by itself, and the dashboard. Objects are immutable, and the highest
//! version counts. A save creates the next version if it is absent, so of two concurrent saves only one succeeds.

mod teams;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat, Utc};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectMeta, ObjectStoreExt, PutMode, path::Path};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};
use sextant_changes::HistoryReader;
use sextant_model::{Scope, ScopedTenant, TenantId};
use sextant_proto::QueryClient;
use sextant_runtime::fault;
use sextant_storage::{Manifests, paths};
use sextant_teams::{Directory, Owner, Right};
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    builtin,
    config_maps::ConfigMaps,
    error::{Error, Result},
    owner,
    upload::Upload,
};

/// Dashboards of one tenant. Teams that are below their share, and concurrent saves, can exceed it.
pub const DASHBOARDS_MAX: usize = 1000;
const DIRECTORY: &str = "dashboards";
const SUFFIX: &str = ".jsonl";
/// Covers the longest summary without a scope, with every byte escaped.
const SUMMARY_BYTES_MAX: u64 = 40 << 10;
/// Older versions stay for a few saves, so that a reader or a backup that has just listed one still finds it.
const VERSIONS_KEPT: usize = 3;
const CONCURRENT_READS: usize = 16;
const ATTEMPTS_MAX: usize = 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub uid: String,
    pub title: String,
    pub tags: Vec<String>,
    pub version: u64,
    /// RFC 3339.
    pub updated: String,
    /// The owner. `None` is the whole tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// The ConfigMap of a read-only dashboard, as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Whose scope it follows. Only stored objects have this.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub claim: String,
    /// Only responses have this.
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<String>,
}

#[derive(Serialize)]
pub(crate) struct Stored {
    pub dashboard: Box<RawValue>,
    pub version: u64,
    pub updated: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// The ConfigMap of a read-only dashboard, as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<String>,
}

/// The dashboards of all tenants.
#[derive(Clone)]
pub struct Dashboards {
    manifests: Arc<Manifests>,
    queries: Option<Arc<dyn QueryClient>>,
    pub(crate) config_maps: Arc<ConfigMaps>,
    teams: Directory,
    /// The team in whose share each object counts.
    holders: Arc<Mutex<HashMap<(Path, DateTime<Utc>), String>>>,
}

fn tenant_directory(tenant: &TenantId) -> Path {
    paths::tenants().join(tenant.as_str()).join(DIRECTORY)
}

fn directory(tenant: &TenantId, uid: &str) -> Path {
    tenant_directory(tenant).join(format!("{:032x}", xxh3_128(uid.as_bytes())))
}

fn path_of(tenant: &TenantId, uid: &str, version: u64) -> Path {
    directory(tenant, uid).join(format!("{version:020}{SUFFIX}"))
}

fn version_of(object: &ObjectMeta) -> Option<u64> {
    object.location.filename()?.strip_suffix(SUFFIX)?.parse().ok()
}

fn is_gone<T>(result: &Result<T>) -> bool {
    matches!(result, Err(Error::Store(object_store::Error::NotFound { .. })))
}

impl Dashboards {
    /// Uses the object store of `manifests`.
    pub fn new(manifests: Arc<Manifests>) -> Self {
        Self {
            manifests,
            queries: None,
            config_maps: Arc::default(),
            teams: Directory::default(),
            holders: Arc::default(),
        }
    }

    /// Also lists the built-in dashboards whose metrics `queries` finds.
    #[must_use]
    pub fn with_builtin(self, queries: Arc<dyn QueryClient>) -> Self {
        Self { queries: Some(queries), ..self }
    }

    /// Also serves the dashboards of the ConfigMaps in a caller's Kubernetes history.
    #[must_use]
    pub fn with_config_maps(
        self,
        history_of: impl Fn(ScopedTenant) -> Arc<dyn HistoryReader> + Send + Sync + 'static,
    ) -> Self {
        Self { config_maps: Arc::new(ConfigMaps::new(Box::new(history_of))), ..self }
    }

    pub(crate) fn only_saved(&self) -> Self {
        Self { queries: None, config_maps: Arc::default(), ..self.clone() }
    }

    /// The versions below a directory, by dashboard, and then oldest first.
    async fn versions(&self, directory: &Path) -> Result<Vec<ObjectMeta>> {
        let mut objects: Vec<_> = self.manifests.store().list(Some(directory)).try_collect().await?;
        objects.retain(|object| version_of(object).is_some());
        objects.sort_unstable_by(|a, b| a.location.cmp(&b.location));
        Ok(objects)
    }

    /// The current version of each dashboard.
    async fn current(&self, tenant: &TenantId) -> Result<Vec<ObjectMeta>> {
        let by_directory = |object: ObjectMeta| {
            (object.location.as_ref().rsplit_once('/').map(|(dir, _)| dir.to_owned()), object)
        };
        let objects = self.versions(&tenant_directory(tenant)).await?;
        Ok(objects.into_iter().map(by_directory).collect::<BTreeMap<_, _>>().into_values().collect())
    }

    /// How many dashboards a tenant has.
    pub async fn count(&self, tenant: &TenantId) -> Result<usize, Error> {
        Ok(self.current(tenant).await?.len())
    }

    /// The visible dashboards by title, then the built-in ones, and a warning for each that is corrupt.
    pub(crate) async fn list(&self, tenant: &ScopedTenant) -> Result<(Vec<Summary>, Vec<String>)> {
        let reads = stream::iter(self.current(tenant).await?).map(|object| self.summary(object));
        let (mut summaries, mut warnings) = (Vec::new(), Vec::new());
        for read in reads.buffer_unordered(CONCURRENT_READS).collect::<Vec<_>>().await {
            match read {
                _ if is_gone(&read) => {}
                Err(Error::Corrupt(_)) if tenant.scope().is_some() => {}
                Err(error @ Error::Corrupt(_)) => warnings.push(error.to_string()),
                read => summaries.extend(self.shown(tenant, read?)),
            }
        }
        match self.config_maps.read(tenant).await {
            Ok(found) => summaries.extend(found.summaries(&summaries)),
            Err(error) => warnings.push(error.to_string()),
        }
        summaries.sort_by_cached_key(|summary| (summary.title.to_lowercase(), summary.uid.clone()));
        let Some(queries) = &self.queries else { return Ok((summaries, warnings)) };
        match builtin::list(&**queries, tenant).await {
            Ok(mut found) => {
                found.retain(|builtin| summaries.iter().all(|own| own.uid != builtin.uid));
                summaries.extend(found);
            }
            Err(reason) => warnings.push(format!("cannot list the built-in dashboards: {reason}")),
        }
        Ok((summaries, warnings))
    }

    /// A stored summary with its current owner, if the caller may see it.
    fn shown(&self, caller: &ScopedTenant, summary: Summary) -> Option<Summary> {
        let owner = Some(self.owner(caller, &summary)).filter(|owner| owner::is_visible(caller, owner))?;
        Some(Summary { scope: owner.scope().cloned(), teams: owner.names(), claim: String::new(), ..summary })
    }

    async fn summary(&self, object: ObjectMeta) -> Result<Summary> {
        let corrupt = || Error::Corrupt(object.location.to_string());
        if object.size == 0 {
            return Err(corrupt());
        }
        let store = self.manifests.store();
        let mut start = store.get_range(&object.location, 0..object.size.min(SUMMARY_BYTES_MAX)).await?;
        if !start.contains(&b'\n') {
            start = store.get_range(&object.location, 0..object.size).await?;
        }
        serde_json::from_slice(start.split(|&byte| byte == b'\n').next().unwrap_or_default())
            .map_err(|_| corrupt())
    }

    /// The versions of a dashboard that the caller may change, and the owner and `version` of the last.
    async fn changeable(
        &self,
        tenant: &ScopedTenant,
        uid: &str,
    ) -> Result<(Vec<ObjectMeta>, Option<(Owner, u64)>)> {
        for _ in 0..ATTEMPTS_MAX {
            let versions = self.versions(&directory(tenant, uid)).await?;
            let last = match versions.last() {
                None => None,
                Some(newest) => match self.summary(newest.clone()).await {
                    read if is_gone(&read) => continue,
                    Err(Error::Corrupt(_)) => Some((Owner::default(), version_of(newest).unwrap_or(0))),
                    read => Some(read.map(|summary| (self.owner(tenant, &summary), summary.version))?),
                },
            };
            owner::check(tenant, uid, last.as_ref().map(|(owner, _)| owner))?;
            return Ok((versions, last));
        }
        Err(Error::Contended)
    }

    pub(crate) async fn get(&self, tenant: &ScopedTenant, uid: &str) -> Result<Stored> {
        let absent = || async {
            match builtin::get(uid) {
                Some(builtin) => Ok(builtin),
                None => self.config_maps.get(tenant, uid).await,
            }
        };
        for _ in 0..ATTEMPTS_MAX {
            let Some(newest) = self.versions(&directory(tenant, uid)).await?.pop() else {
                return absent().await;
            };
            let (summary, dashboard) = match self.read(&newest.location).await {
                read if is_gone(&read) => continue,
                read => read?,
            };
            let Some(Summary { version, updated, scope, teams, .. }) = self.shown(tenant, summary) else {
                return absent().await;
            };
            return Ok(Stored { dashboard, version, updated, scope, teams, source: None });
        }
        Err(Error::Contended)
    }

    async fn read(&self, path: &Path) -> Result<(Summary, Box<RawValue>)> {
        let bytes = self.manifests.store().get(path).await?.bytes().await?;
        let decode = || {
            let (summary, dashboard) = str::from_utf8(&bytes).ok()?.split_once('\n')?;
            serde_json::from_str(summary).ok().zip(serde_json::from_str(dashboard).ok())
        };
        decode().ok_or_else(|| Error::Corrupt(path.to_string()))
    }

    /// Returns the new version once it is durable.
    pub(crate) async fn save(&self, tenant: &ScopedTenant, upload: Upload) -> Result<u64> {
        self.manifests.verify_store().await?;
        let Upload { uid, title, tags, dashboard, replaces, wish } = upload;
        let (directory, mut dashboard) = (directory(tenant, &uid), Value::Object(dashboard));
        let conflict = |reason: String| Err(Error::Conflict { uid: uid.clone(), reason });
        dashboard["uid"] = uid.as_str().into();
        for _ in 0..ATTEMPTS_MAX {
            let (versions, last) = self.changeable(tenant, &uid).await?;
            let (kept, current) = last.map_or((None, 0), |(owner, version)| (Some(owner), version));
            let owner = self.teams.of(tenant).choose(tenant, Right::Write, &wish, kept)?;
            if current == 0 {
                self.config_maps.check_changeable(tenant, &uid).await?;
            }
            match replaces.filter(|&expected| expected != current) {
                Some(0) => return conflict("already exists".to_owned()),
                Some(_) if current == 0 => return conflict("has been deleted".to_owned()),
                Some(expected) => return conflict(format!("is at version {current}, not {expected}")),
                None if current == 0 && !self.has_room(tenant, &owner).await? => {
                    return Err(Error::TooMany);
                }
                None => {}
            }
            let version = versions.last().and_then(version_of).unwrap_or(0) + 1;
            let updated =
                DateTime::<Utc>::from(sextant_model::clock::now()).to_rfc3339_opts(SecondsFormat::Secs, true);
            dashboard["version"] = version.into();
            let mut summary = json!(Summary {
                uid: uid.clone(),
                title: title.clone(),
                tags: tags.clone(),
                version,
                updated,
                scope: owner.scope().cloned(),
                claim: owner.claim(),
                ..Summary::default()
            });
            // Tells this save from a concurrent one with the same content.
            summary["save"] = Uuid::new_v4().to_string().into();
            let (path, lines) = (path_of(tenant, &uid, version), format!("{summary}\n{dashboard}\n"));
            fault::hit("dashboards.before_put")?;
            if !self.create(&path, lines.into()).await? {
                continue;
            }
            self.manifests.changes().announce(tenant, DIRECTORY);
            fault::hit("dashboards.after_put")?;
            let versions = self.versions(&directory).await?;
            let old = &versions[..versions.len().saturating_sub(VERSIONS_KEPT)];
            // The next save tries again.
            if let Err(error) = self.remove(old).await {
                tracing::debug!(%error, "cannot delete an old version of a dashboard");
            }
            // A writer that is far behind can create a version that others have already deleted.
            if versions
                .last()
                .and_then(version_of)
                .is_none_or(|newest| newest < version + VERSIONS_KEPT as u64)
            {
                return Ok(version);
            }
        }
        Err(Error::Contended)
    }

    /// Returns `false` if another save took the version.
    async fn create(&self, path: &Path, content: Bytes) -> Result<bool> {
        use object_store::Error::{AlreadyExists, NotFound, Precondition};
        let store = self.manifests.store();
        let Err(error) = store.put_opts(path, content.clone().into(), PutMode::Create.into()).await else {
            return Ok(true);
        };
        // A put may be stored although its response is lost. Its retry then finds the object.
        match (async { store.get(path).await?.bytes().await }.await, error) {
            (Ok(stored), _) => Ok(stored == content),
            (Err(NotFound { .. }), AlreadyExists { .. } | Precondition { .. }) => Ok(false),
            (Err(NotFound { .. }), error) | (Err(error), _) => Err(error.into()),
        }
    }

    pub(crate) async fn delete(&self, tenant: &ScopedTenant, uid: &str) -> Result<()> {
        match &*self.changeable(tenant, uid).await?.0 {
            [] if builtin::get(uid).is_some() => Err(Error::Builtin(uid.to_owned())),
            [] => {
                self.config_maps.check_changeable(tenant, uid).await?;
                Err(Error::NotFound(uid.to_owned()))
            }
            versions => self.remove(versions).await,
        }
    }

    /// Deletes all of a tenant's dashboards.
    pub async fn delete_all(&self, tenant: &TenantId) -> Result<(), Error> {
        let versions = self.versions(&tenant_directory(tenant)).await?;
        let removals: Vec<_> = versions
            .chunk_by(|a, b| a.location.parent() == b.location.parent())
            .map(|of_one| self.remove(of_one))
            .collect();
        stream::iter(removals).buffer_unordered(CONCURRENT_READS).try_collect().await
    }

    /// Deletes the oldest first, so that a crash never brings an old version back.
    async fn remove(&self, versions: &[ObjectMeta]) -> Result<()> {
        for object in versions {
            let deleted = self.manifests.store().delete(&object.location).await.map_err(Error::from);
            if !is_gone(&deleted) {
                deleted?;
            }
            if let Some(tenant) = paths::tenant_of(&object.location) {
                self.manifests.changes().announce(&tenant, DIRECTORY);
            }
            fault::hit("dashboards.after_delete")?;
        }
        Ok(())
    }
}
