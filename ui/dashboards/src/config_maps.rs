//! Reads the dashboards in ConfigMaps from the Kubernetes history, within the caller's scope. They are never stored again.
//!
//! Each request lists the ConfigMaps without their content. A version never changes, so what it holds is cached.

mod catalog;
mod contents;

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    slice,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::{Value, value::to_raw_value};
use sextant_changes::{HistoryReader, Outline, QueryError, Wanted};
use sextant_kubernetes::{ObjectFilter, ObjectRef, Version};
use sextant_model::{ErrorClass, ScopedTenant};

pub use self::contents::judge_config_map;
use self::{
    catalog::Catalog,
    contents::{Contents, LABEL},
};
use crate::{
    builtin,
    error::{Error, Result},
    store::{Stored, Summary},
    upload::Upload,
};

/// A busy querier must not hold up the saved dashboards. The next request continues from the cache.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How far back the last good version of a file is searched.
const EARLIER_VERSIONS_MAX: usize = 10;
/// A full cache is emptied. This holds about 50,000 dashboards.
const CACHE_BYTES_MAX: usize = 32 << 20;
const CACHE_ENTRY_BYTES: usize = 40;

type HistoryOf = Box<dyn Fn(ScopedTenant) -> Arc<dyn HistoryReader> + Send + Sync>;

#[derive(Default)]
pub(crate) struct ConfigMaps {
    history_of: Option<HistoryOf>,
    /// Keyed, so that nobody can choose a name that has another tenant's key.
    hasher: RandomState,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// `None` for a ConfigMap without the label.
    versions: HashMap<u64, Option<Arc<Contents>>>,
    bytes: usize,
}

impl ConfigMaps {
    pub fn new(history_of: HistoryOf) -> Self {
        Self { history_of: Some(history_of), ..Self::default() }
    }

    pub async fn read(&self, tenant: &ScopedTenant) -> Result<Catalog> {
        let Some(history) = self.history(tenant) else { return Ok(Catalog::default()) };
        let late = |_| QueryError {
            class: ErrorClass::Unavailable,
            message: format!("no result within {READ_TIMEOUT:?}"),
        };
        tokio::time::timeout(READ_TIMEOUT, self.read_from(&*history, tenant)).await.map_err(late)?
    }

    pub async fn get(&self, tenant: &ScopedTenant, uid: &str) -> Result<Stored> {
        let (catalog, absent) = (self.read(tenant).await?, || Error::NotFound(uid.to_owned()));
        let (entry, history) = catalog.find(uid).zip(self.history(tenant)).ok_or_else(absent)?;
        let versions = history.state(&only(entry.objects[0]), entry.file.time).await?;
        let object = versions.first().and_then(parse).ok_or_else(absent)?;
        let content = object["data"][&entry.file.key].as_str().ok_or_else(absent)?;
        let mut dashboard = Upload::parse(content.as_bytes())?.dashboard;
        dashboard.insert("uid".to_owned(), uid.into());
        let dashboard = to_raw_value(&dashboard).map_err(|error| Error::Invalid(error.to_string()))?;
        let Summary { version, updated, scope, source, teams, .. } = entry.summary(uid.to_owned());
        Ok(Stored { dashboard, version, updated, scope, source, teams })
    }

    /// For a uid that nothing is saved under. If the history is unavailable, a save only moves the ConfigMap's to its alias.
    pub async fn check_changeable(&self, tenant: &ScopedTenant, uid: &str) -> Result<()> {
        let catalog = self.read(tenant).await.unwrap_or_default();
        let found = catalog.find(uid).filter(|_| builtin::get(uid).is_none());
        found.map_or(Ok(()), |entry| Err(Error::ReadOnly(entry.source())))
    }

    fn history(&self, tenant: &ScopedTenant) -> Option<Arc<dyn HistoryReader>> {
        self.history_of.as_ref().map(|open| open(tenant.clone()))
    }

    async fn read_from(&self, history: &dyn HistoryReader, tenant: &ScopedTenant) -> Result<Catalog> {
        let key = |version: &Version| self.hasher.hash_one((tenant.as_str(), &version.id, version.time));
        let filter = ObjectFilter { kinds: vec!["ConfigMap".to_owned()], ..ObjectFilter::default() };
        let (mut found, mut unread) = (Vec::new(), Vec::new());
        for outline in history.outlines(&filter, Wanted::State(i64::MAX), usize::MAX).await? {
            match self.cache.lock().versions.get(&key(&outline.version)) {
                Some(known) => found.extend(known.clone().map(|contents| (outline.version.id, contents))),
                None => unread.push(outline),
            }
        }
        let mut rest: &[Outline] = &unread;
        while !rest.is_empty() {
            let page = history.page(rest).await?;
            rest = &rest[page.versions.len().clamp(1, rest.len())..];
            for version in &page.versions {
                let contents = with_last_good(history, version).await?.map(Arc::new);
                self.cache.lock().insert(key(version), contents.clone());
                found.extend(contents.map(|contents| (version.id.clone(), contents)));
                tokio::task::yield_now().await;
            }
        }
        Ok(Catalog::new(found))
    }
}

impl Cache {
    fn insert(&mut self, key: u64, contents: Option<Arc<Contents>>) {
        if self.bytes > CACHE_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += CACHE_ENTRY_BYTES + contents.as_deref().map_or(0, Contents::memory_bytes);
        self.versions.insert(key, contents);
    }
}

async fn with_last_good(history: &dyn HistoryReader, version: &Version) -> Result<Option<Contents>> {
    let contents_of = |version: &Version| Contents::of(&parse(version)?, version.time);
    let mut current = contents_of(version);
    let Some(contents) = current.as_mut().filter(|contents| !contents.broken.is_empty()) else {
        return Ok(current);
    };
    let before = Wanted::Versions(i64::MIN..=version.time.saturating_sub(1));
    let earlier = history.outlines(&only(&version.id), before, usize::MAX).await?;
    for outline in earlier.iter().rev().take(EARLIER_VERSIONS_MAX) {
        let page = history.page(slice::from_ref(outline)).await?;
        contents.fall_back_to(page.versions.first().and_then(contents_of).unwrap_or_default());
        if contents.broken.is_empty() {
            break;
        }
    }
    Ok(current)
}

fn parse(version: &Version) -> Option<Value> {
    version.object.contains(LABEL).then(|| serde_json::from_str(&version.object).ok()).flatten()
}

fn only(id: &ObjectRef) -> ObjectFilter {
    let [clusters, kinds, namespaces, names, uids] =
        [&id.cluster, &id.kind, &id.namespace, &id.name, &id.uid].map(|value| vec![value.clone()]);
    ObjectFilter { clusters, kinds, namespaces, names, uids }
}
