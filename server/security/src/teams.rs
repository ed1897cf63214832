//! The teams of the credentials file, and the namespaces that their scopes select by label.
//!
//! This crate reads no stored data: the process supplies the labels. Without them, such a scope is unknown and admits no request.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::Value;
use sextant_model::{Glob, Scope, ScopeEntry, TenantId};

use crate::{AuthError, Right, TenantScope};

const SCOPE_ENTRIES_MAX: usize = 256;
const LABELS_KEY: &str = "namespace_labels";

type Labels = BTreeMap<String, String>;

/// The labels of a tenant's namespaces, by cluster and name.
pub type NamespaceLabels = BTreeMap<(String, String), Labels>;

/// A scope without data. A [`Scope`] needs an entry, so this one names what Kubernetes does not allow.
pub fn empty_scope() -> Scope {
    "%00/%00".parse().expect("a valid constant")
}

/// What one credential or group has in a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its key `team`, or else its name.
    pub team: Arc<str>,
    /// Its permissions.
    pub rights: Vec<Right>,
    /// `None` is the whole tenant. It is an error while the labels that it selects by are unknown.
    pub scope: Result<Option<Scope>, AuthError>,
}

/// The labels of namespaces, as far as this process knows them.
#[derive(Debug, Default)]
pub struct Namespaces {
    tenants: RwLock<HashMap<TenantId, Option<Arc<LabelIndex>>>>,
    /// Increases with each change, before a request can see it.
    pub(crate) revision: AtomicU64,
}

impl Namespaces {
    /// Replaces a tenant's labels; `None` makes them unknown. [`TenantScope::any_other`] stands for the tenants that were never set.
    pub fn set(&self, tenant: &TenantId, labels: Option<&NamespaceLabels>) {
        if self.tenants.read().get(tenant).map(|known| known.as_ref().map(|index| &*index.labels))
            != Some(labels)
        {
            let index = labels.cloned().map(LabelIndex::new).map(Arc::new);
            let mut tenants = self.tenants.write();
            tenants.insert(tenant.clone(), index);
            self.revision.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// `None` if they are unknown, or if no scope of the tenant selects by them.
    pub fn labels(&self, tenant: &TenantId) -> Option<Arc<NamespaceLabels>> {
        self.get(tenant).map(|index| index.labels.clone())
    }

    fn get(&self, tenant: &TenantId) -> Option<Arc<LabelIndex>> {
        let tenants = self.tenants.read();
        tenants.get(tenant).or_else(|| tenants.get(&TenantScope::any_other()))?.clone()
    }
}

/// Lets hundreds of teams find their namespaces without each reading all.
#[derive(Debug, Default)]
pub(crate) struct LabelIndex {
    labels: Arc<NamespaceLabels>,
    /// The namespaces in which any label has a value.
    by_value: HashMap<String, Vec<(String, String)>>,
}

impl LabelIndex {
    fn new(labels: NamespaceLabels) -> Self {
        let mut by_value = HashMap::<_, Vec<_>>::new();
        for (namespace, own) in &labels {
            own.values().for_each(|value| by_value.entry(value.clone()).or_default().push(namespace.clone()));
        }
        Self { labels: Arc::new(labels), by_value }
    }

    /// The namespaces with the rarest of the required values.
    fn candidates(&self, required: &Labels) -> &[(String, String)] {
        let each = required.values().map(|value| self.by_value.get(value).map_or(&[][..], Vec::as_slice));
        each.min_by_key(|found| found.len()).unwrap_or_default()
    }
}

/// The key `scope` as written: entries, each with the labels that it requires.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WrittenScope(Vec<(ScopeEntry, Labels)>);

/// A `scope` without a value, a stray dash in it, or an empty selector must not mean everything.
impl<'de> Deserialize<'de> for WrittenScope {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries = Vec::<Option<WrittenEntry>>::deserialize(deserializer)?;
        if entries.is_empty() {
            return Err(D::Error::custom("a scope needs at least one entry; omit it for the whole tenant"));
        }
        if entries.len() > SCOPE_ENTRIES_MAX {
            return Err(D::Error::custom(format!("a scope has at most {SCOPE_ENTRIES_MAX} entries")));
        }
        if entries.iter().all(|entry| entry.as_ref().is_some_and(|entry| entry.series.is_some())) {
            return Err(D::Error::custom("a scope needs an entry without `series`"));
        }
        let checked =
            |entry: Option<WrittenEntry>| entry.ok_or("an entry of the scope has no value")?.checked();
        entries.into_iter().map(checked).collect::<Result<_, String>>().map(Self).map_err(D::Error::custom)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct WrittenEntry {
    #[serde(deserialize_with = "present")]
    cluster: Option<String>,
    #[serde(deserialize_with = "present")]
    namespace: Option<String>,
    #[serde(deserialize_with = "present")]
    namespace_labels: Option<BTreeMap<String, Option<String>>>,
    #[serde(deserialize_with = "present")]
    series: Option<Value>,
}

/// Reads a key without a value as an empty one, so that it does not pass for a missing key.
pub(crate) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    Ok(Some(Option::deserialize(deserializer)?.unwrap_or_default()))
}

impl WrittenEntry {
    fn checked(self) -> Result<(ScopeEntry, Labels), String> {
        let names = [("cluster", self.cluster), ("namespace", self.namespace)];
        let mut names = Value::from_iter(names.into_iter().filter_map(|(key, name)| Some((key, name?))));
        if let Some(series) = self.series {
            if self.namespace_labels.is_some() {
                return Err(format!("series cannot be combined with {LABELS_KEY}"));
            }
            names["series"] = series;
        }
        let entry = ScopeEntry::deserialize(names).map_err(|error| error.to_string())?;
        let Some(labels) = self.namespace_labels else { return Ok((entry, Labels::new())) };
        let labels: Option<Labels> = labels.into_iter().map(|(name, value)| Some((name, value?))).collect();
        match labels.filter(|labels| !labels.is_empty()) {
            Some(labels) if !labels.values().any(|value| value.contains('*')) => Ok((entry, labels)),
            _ => Err(format!("{LABELS_KEY} needs at least one label, each with a value that is no pattern")),
        }
    }
}

impl WrittenScope {
    /// The scope if these are the namespaces.
    pub(crate) fn resolve(&self, index: &LabelIndex) -> Scope {
        // A stored name must not act as a pattern.
        let allows =
            |glob: Option<&Glob>, name: &str| !name.contains('*') && glob.is_none_or(|g| g.matches(name));
        let mut entries = Vec::new();
        for (entry, required) in &self.0 {
            if required.is_empty() {
                entries.push(entry.clone());
                continue;
            }
            for key @ (cluster, namespace) in index.candidates(required) {
                if required.iter().all(|(name, value)| index.labels[key].get(name) == Some(value))
                    && allows(entry.cluster.as_ref(), cluster)
                    && allows(entry.namespace.as_ref(), namespace)
                {
                    entries.extend(ScopeEntry::new(Some(cluster), Some(namespace)));
                }
            }
        }
        Scope::from_entries(entries).unwrap_or_else(empty_scope)
    }

    /// `None` unless it selects by label.
    pub(crate) fn into_selection(self, namespaces: &Arc<Namespaces>) -> Option<Arc<Selection>> {
        let selects = self.0.iter().any(|(_, labels)| !labels.is_empty());
        let (namespaces, resolved) = (namespaces.clone(), Mutex::default());
        selects.then(|| Arc::new(Selection { written: self, namespaces, resolved }))
    }
}

/// A scope that depends on the labels of namespaces.
pub(crate) struct Selection {
    written: WrittenScope,
    namespaces: Arc<Namespaces>,
    /// Each tenant's scope, with the labels that it is for.
    resolved: Mutex<HashMap<TenantId, (Arc<LabelIndex>, Scope)>>,
}

impl Selection {
    pub(crate) fn scope_in(&self, tenant: &TenantId) -> Result<Scope, AuthError> {
        let labels = self.namespaces.get(tenant).ok_or(AuthError::Busy)?;
        // Clients can name any number of tenants without data.
        if labels.by_value.is_empty() {
            return Ok(self.written.resolve(&labels));
        }
        let mut resolved = self.resolved.lock();
        if let Some((_, scope)) = resolved.get(tenant).filter(|(known, _)| Arc::ptr_eq(known, &labels)) {
            return Ok(scope.clone());
        }
        let scope = self.written.resolve(&labels);
        resolved.insert(tenant.clone(), (labels, scope.clone()));
        Ok(scope)
    }
}

impl PartialEq for Selection {
    fn eq(&self, other: &Self) -> bool {
        self.written == other.written
    }
}

impl Eq for Selection {}

impl std::fmt::Debug for Selection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.written.fmt(f)
    }
}
