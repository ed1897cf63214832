//! The stored rule groups of all sources.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Weak},
};

use futures::future::try_join_all;
use parking_lot::Mutex;
use prost::Message;
use sextant_alert::room::ByteShare;
use sextant_kv::{KvError, Lease, Priority, Store, Table, Transaction};
use sextant_limits::{LimitsHandle, TenantLimits};
use sextant_model::{Matcher, TenantId};
use sextant_rules::{CLUSTER_LABEL, RuleGroup, parse_group};
use sextant_teams::{Directory, shares};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Source,
    builtin::texts::{CommonTexts, Text},
    keys::{self, GROUP, GroupId, ORIGIN},
    messages::{Definition, Origin, Ownership},
    owners,
};

/// The characters of an error that are stored.
const ERROR_CHARS_MAX: usize = 4000;

/// A file or object with rule groups.
#[derive(Clone, Debug, PartialEq)]
pub struct Namespace {
    /// `file` in the API.
    pub name: String,
    /// Its rules read only this cluster's data, and their results get its label.
    /// To exclude clusters from one group, call [`RuleGroup::restrict`] with a negative matcher.
    pub cluster: Option<String>,
    /// Groups with distinct names, or why they cannot be loaded. With an error, the stored groups keep running.
    pub groups: Result<Vec<RuleGroup>, String>,
}

/// A group as it runs. The cluster of its namespace is in [`RuleGroup::cluster`].
#[derive(Clone, Debug)]
pub struct StoredGroup {
    pub source: Source,
    pub namespace: String,
    pub group: Arc<RuleGroup>,
}

impl StoredGroup {
    pub(crate) fn id(&self, tenant: &TenantId) -> GroupId {
        GroupId::new(tenant, self.source, &self.namespace, &self.group.name)
    }
}

/// Why groups were not stored.
pub(crate) enum Refusal {
    /// A limit is exceeded.
    Invalid(String),
    Store(KvError),
}

impl From<KvError> for Refusal {
    fn from(error: KvError) -> Self {
        match error {
            KvError::Limit(reason) => Self::Invalid(reason),
            error => Self::Store(error),
        }
    }
}

impl Refusal {
    /// For a write that had this limit.
    pub fn of(self, share: Option<ByteShare>) -> Self {
        match (self, share) {
            (Self::Invalid(reason), Some(share)) => Self::Invalid(share.explain(&reason)),
            (other, _) => other,
        }
    }
}

/// Lists and replaces stored groups. Clones share a cache.
#[derive(Clone)]
pub struct Catalog {
    pub(crate) store: Store,
    pub(crate) limits: LimitsHandle,
    pub(crate) teams: Directory,
    /// The groups that were last listed, by the hash of their definition.
    parsed: Arc<Mutex<HashMap<TenantId, HashMap<u64, Arc<RuleGroup>>>>>,
    /// Those of them that tenants share, by the hash of their text.
    shared: Arc<Mutex<HashMap<u64, Weak<RuleGroup>>>>,
    texts: Arc<CommonTexts>,
}

impl Catalog {
    pub fn new(store: Store, limits: LimitsHandle) -> Self {
        let (teams, parsed, shared, texts) = Default::default();
        Self { store, limits, teams, parsed, shared, texts }
    }

    pub(crate) fn with_teams(self, teams: Directory) -> Self {
        Self { teams, ..self }
    }

    /// The teams that own groups.
    pub fn teams(&self) -> &Directory {
        &self.teams
    }

    /// A tenant's groups in the store's copy, ordered by namespace and name. Only changed groups are parsed again.
    pub fn groups(&self, tenant: &TenantId) -> Vec<StoredGroup> {
        let stored: Vec<_> = {
            let (table, prefix) = (self.store.view(), keys::prefix(tenant, GROUP));
            let entries = table.scan(&prefix).map(|(key, value)| (GroupId::of_key(key), value));
            entries.filter_map(|(id, value)| Some((id?.0.source, value.clone()))).collect()
        };
        let before = self.parsed.lock().get(tenant).cloned().unwrap_or_default();
        let (mut parsed, mut groups) = (HashMap::new(), Vec::new());
        for (source, value) in stored {
            let hash = xxh3_64(&value).wrapping_add(source as u64);
            let Ok(definition) = Definition::decode(value) else { continue };
            let parse = || self.parse(&definition, source).ok();
            let Some(group) = before.get(&hash).cloned().or_else(parse) else { continue };
            parsed.insert(hash, group.clone());
            groups.push(StoredGroup { source, namespace: definition.namespace, group });
        }
        if parsed.is_empty() {
            self.parsed.lock().remove(tenant);
        } else {
            self.parsed.lock().insert(tenant.clone(), parsed);
        }
        groups.sort_by(|a, b| (&a.namespace, &a.group.name).cmp(&(&b.namespace, &b.group.name)));
        groups
    }

    /// A text that tenants share is parsed once. The caller must not hold the store's view.
    pub(crate) fn parse(&self, definition: &Definition, source: Source) -> Result<Arc<RuleGroup>, String> {
        let Some(hash) = definition.shared_yaml else { return definition.parse(source).map(Arc::new) };
        if let Some(group) = self.shared.lock().get(&hash).and_then(Weak::upgrade) {
            return Ok(group);
        }
        let definition = definition.clone().resolved(&self.store.view());
        let (group, mut shared) = (Arc::new(definition.parse(source)?), self.shared.lock());
        shared.retain(|_, group| group.strong_count() > 0);
        shared.insert(hash, Arc::downgrade(&group));
        Ok(group)
    }

    /// Like [`Self::groups`], without those that run in a team's scope.
    pub fn unscoped_groups(&self, tenant: &TenantId) -> Vec<StoredGroup> {
        let mut groups = self.groups(tenant);
        let table = self.store.view();
        groups.retain(|stored| stored.id(tenant).ownership(&table).is_some_and(|of| of.owner.is_empty()));
        groups
    }

    /// The tenants that have namespaces of a source in the store's copy.
    pub fn tenants(&self, source: Source) -> Vec<TenantId> {
        let table = self.store.view();
        let has =
            |tenant: &TenantId| table.scan(&keys::source_prefix(tenant, ORIGIN, source)).next().is_some();
        keys::tenants(&table).filter(has).collect()
    }

    /// Makes these the only namespaces of a source. It syncs, and commits each namespace that has changed. One that exceeds a limit or
    /// cannot be scoped gets that as its error. New errors are logged. After a failure, call it again.
    pub async fn replace(
        &self,
        tenant: &TenantId,
        source: Source,
        namespaces: &[Namespace],
        lease: Option<&Lease>,
    ) -> Result<(), KvError> {
        self.replace_with(tenant, source, namespaces, &Definition::default(), lease).await
    }

    /// Like [`Self::replace`], but of the other namespaces it removes only those in `removed`.
    pub async fn amend(
        &self,
        tenant: &TenantId,
        source: Source,
        namespaces: &[Namespace],
        removed: &BTreeSet<String>,
        lease: Option<&Lease>,
    ) -> Result<(), KvError> {
        let writer = Writer { tenant, source, limits: &self.limits.of(tenant), lease };
        self.write(writer, namespaces, &Definition::default(), &|name| removed.contains(name)).await
    }

    /// Like [`Self::replace`], with the defaults in `template`.
    pub(crate) async fn replace_with(
        &self,
        tenant: &TenantId,
        source: Source,
        namespaces: &[Namespace],
        template: &Definition,
        lease: Option<&Lease>,
    ) -> Result<(), KvError> {
        let writer = Writer { tenant, source, limits: &self.limits.of(tenant), lease };
        let kept: BTreeSet<&str> = namespaces.iter().map(|namespace| namespace.name.as_str()).collect();
        self.write(writer, namespaces, template, &|name| !kept.contains(name)).await
    }

    async fn write(
        &self,
        writer: Writer<'_>,
        namespaces: &[Namespace],
        template: &Definition,
        is_removed: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(), KvError> {
        self.store.sync().await?;
        let remove = |table: &Table, transaction: &mut Transaction| {
            writer.remove(table, transaction, is_removed);
            Ok::<_, KvError>(())
        };
        self.store.update(remove).await?;
        let shares_texts = writer.source == Source::Builtin;
        // Definitions without their texts are small, so they can share a commit, and the planner sees them together.
        for some in namespaces.chunks(if shares_texts { usize::MAX } else { 1 }) {
            let write = |namespace| self.write_namespace(&writer, namespace, template);
            try_join_all(Vec::from_iter(some.iter().map(write))).await?;
        }
        Ok(())
    }

    async fn write_namespace(
        &self,
        writer: &Writer<'_>,
        namespace: &Namespace,
        template: &Definition,
    ) -> Result<(), KvError> {
        let (&Writer { tenant, source, .. }, name) = (writer, &namespace.name);
        let common = (source == Source::Builtin).then_some(&*self.texts);
        let error = match writer.definitions_with(namespace, template, common) {
            Ok((mut groups, texts)) => {
                if source == Source::Kubernetes {
                    self.assign(tenant, &writer.groups_prefix(name), &mut groups);
                }
                let mut share = None;
                let put = self.store.update(|table, transaction| {
                    if source == Source::Builtin {
                        transaction.allow_batching();
                    }
                    texts.iter().for_each(|text| text.put(table, transaction, &groups));
                    writer.put(table, transaction, name, &groups).map(|used| share = Some(used))
                });
                match put.await.map_err(|refusal| refusal.of(share)) {
                    Ok(()) => return Ok(()),
                    Err(Refusal::Invalid(reason)) => format!("{name}: {reason}"),
                    Err(Refusal::Store(error)) => return Err(error),
                }
            }
            Err(reason) => reason,
        };
        let record = |table: &Table, transaction: &mut Transaction| {
            Ok::<_, KvError>(writer.put_origin(table, transaction, name, Some(&error)))
        };
        let is_new = match self.store.update(record).await {
            Err(KvError::Limit(_)) => true,
            other => other?,
        };
        // Files are logged when they are read.
        if is_new && (namespace.groups.is_ok() || !matches!(source, Source::File | Source::PrometheusFile)) {
            tracing::error!(%tenant, error, "cannot load rules; the last good ones keep running");
        }
        Ok(())
    }

    /// Gives the groups of an object, which are stored below `prefix`, their owner.
    fn assign(&self, tenant: &TenantId, prefix: &str, groups: &mut Definitions) {
        let stored = keys::scan::<Ownership>(&self.store.view(), prefix).next().map(|(_, of)| of.stored());
        for value in groups.values_mut() {
            if let Ok(definition) = Definition::decode(&value[..]) {
                *value = definition.of_object(&self.teams.of(tenant), stored.clone()).encode_to_vec();
            }
        }
    }

    /// The source, the name and the state of a tenant's files and objects.
    pub(crate) fn origins(&self, tenant: &TenantId) -> Vec<(Source, Origin)> {
        let table = self.store.view();
        let mut origins = Vec::new();
        for source in [Source::File, Source::PrometheusFile, Source::Kubernetes, Source::Builtin] {
            let prefix = keys::source_prefix(tenant, ORIGIN, source);
            origins.extend(keys::scan(&table, &prefix).map(|(_, origin)| (source, origin)));
        }
        origins
    }
}

impl Definition {
    pub(crate) fn parse(&self, source: Source) -> Result<RuleGroup, String> {
        parse_group(&self.namespace, self.text(), source.language()).map_err(|e| e.to_string())
    }
}

pub(crate) fn shortened(error: &str) -> String {
    error.chars().take(ERROR_CHARS_MAX).collect()
}

/// Encoded definitions by key.
pub(crate) type Definitions = BTreeMap<String, Vec<u8>>;

/// Changes the groups of one source.
pub(crate) struct Writer<'a> {
    pub tenant: &'a TenantId,
    pub source: Source,
    pub limits: &'a TenantLimits,
    pub lease: Option<&'a Lease>,
}

impl Writer<'_> {
    /// Scopes, checks and encodes the groups of a namespace.
    pub fn definitions(&self, namespace: &Namespace, template: &Definition) -> Result<Definitions, String> {
        Ok(self.definitions_with(namespace, template, None)?.0)
    }

    /// Like [`Self::definitions`], but those that can be shared name a text of `common` instead. Also returns those texts.
    fn definitions_with(
        &self,
        namespace: &Namespace,
        template: &Definition,
        common: Option<&CommonTexts>,
    ) -> Result<(Definitions, Vec<Text>), String> {
        let (mut definitions, mut texts) = (Definitions::new(), Vec::new());
        for mut group in namespace.groups.as_ref()?.iter().map(Cow::Borrowed) {
            let (name, count, max) = (&namespace.name, group.rules.len(), self.limits.max_rules_per_group);
            if self.source.is_limited() && max > 0 && count > max {
                return Err(format!(
                    "{name}: limit max_rules_per_group ({max}) exceeded by the {count} rules of group {:?}; \
                     raise it with the limits key max_rules_per_group",
                    group.name
                ));
            }
            if let Some(cluster) = &namespace.cluster {
                let group = group.to_mut();
                group.restrict(Matcher::equal(CLUSTER_LABEL, cluster)).map_err(|e| format!("{name}: {e}"))?;
                group.label_cluster(cluster);
            }
            let key = GroupId::new(self.tenant, self.source, name, &group.name).key(GROUP);
            let named = Definition { namespace: name.clone(), name: group.name.clone(), ..template.clone() };
            let shareable = common.filter(|_| namespace.cluster.is_none());
            let definition = match shareable.and_then(|common| common.share(&group, &named, &key)) {
                Some((definition, text)) => {
                    texts.push(text);
                    definition
                }
                None => Definition { yaml: group.to_yaml(), ..named },
            };
            definitions.insert(key, definition.encode_to_vec());
        }
        Ok((definitions, texts))
    }

    fn limit(&self, transaction: &mut Transaction, bytes_max: u64) {
        let prefix = keys::source_prefix(self.tenant, GROUP, self.source);
        transaction.limit_growth(bytes_max, Priority::Highest, prefix);
    }

    fn fence(&self, transaction: &mut Transaction) {
        if let Some(lease) = self.lease {
            transaction.fence(lease);
        }
    }

    fn remove(&self, table: &Table, transaction: &mut Transaction, is_removed: impl Fn(&str) -> bool) {
        self.fence(transaction);
        let prefix = keys::source_prefix(self.tenant, ORIGIN, self.source);
        for (key, origin) in keys::scan::<Origin>(table, &prefix) {
            if is_removed(&origin.name) {
                transaction.delete(key);
                table.scan(&self.groups_prefix(&origin.name)).for_each(|(key, _)| transaction.delete(key));
            }
        }
    }

    pub fn groups_prefix(&self, namespace: &str) -> String {
        keys::namespace_prefix(self.tenant, GROUP, self.source, namespace)
    }

    /// Replaces the groups of a namespace.
    fn put(
        &self,
        table: &Table,
        transaction: &mut Transaction,
        namespace: &str,
        groups: &Definitions,
    ) -> Result<ByteShare, Refusal> {
        let prefix = self.groups_prefix(namespace);
        let removed: Vec<_> = table.scan(&prefix).filter(|(key, _)| !groups.contains_key(*key)).collect();
        removed.iter().for_each(|(key, _)| transaction.delete(*key));
        let share = self.put_groups(table, transaction, groups, removed.len())?;
        self.put_origin(table, transaction, namespace, None);
        self.limit(transaction, share.max);
        Ok(share)
    }

    /// Writes the groups that have changed, while `removed` others are deleted.
    pub fn put_groups(
        &self,
        table: &Table,
        transaction: &mut Transaction,
        groups: &Definitions,
        removed: usize,
    ) -> Result<ByteShare, Refusal> {
        let added = groups.keys().filter(|key| table.get(key).is_none()).count().saturating_sub(removed);
        let max = self.limits.max_rule_groups;
        let first = groups.values().find_map(|value| Ownership::decode(&value[..]).ok());
        let team = shares::holder(&first.unwrap_or_default().claim);
        let holders = || owners::holders(table, self.tenant).into_iter().map(|(_, holder)| holder);
        if self.source.is_limited() && max > 0 && added > 0 {
            if keys::count_limited_groups(table, self.tenant) + added > max
                && !shares::has_room(holders(), &team, added, max)
            {
                return Err(Refusal::Invalid(format!(
                    "limit max_rule_groups ({max}) exceeded; raise it with the limits key max_rule_groups"
                )));
            }
            // This key never exists. Writing it makes concurrent additions conflict, so the count holds.
            transaction.delete(keys::prefix(self.tenant, GROUP));
        }
        for (key, value) in
            groups.iter().filter(|(key, value)| table.get(key).is_none_or(|old| old != *value))
        {
            transaction.put(key, value.clone());
        }
        let (limit, team) =
            (self.limits.max_alerting_state_bytes, if transaction.is_empty() { "" } else { &team });
        let share = owners::byte_share(table, self.tenant, limit, team, GROUP, transaction.bytes());
        self.limit(transaction, share.max);
        Ok(share)
    }

    /// Records whether a namespace is loaded, and returns whether anything is to be committed.
    fn put_origin(
        &self,
        table: &Table,
        transaction: &mut Transaction,
        name: &str,
        error: Option<&str>,
    ) -> bool {
        self.fence(transaction);
        self.limit(transaction, self.limits.max_alerting_state_bytes);
        let key = keys::namespace_prefix(self.tenant, ORIGIN, self.source, name);
        let old: Option<Origin> = keys::read(table, &key);
        let was_loaded = error.is_none() || old.as_ref().is_some_and(|old| old.was_loaded);
        let new = Origin { name: name.to_owned(), error: shortened(error.unwrap_or_default()), was_loaded };
        // Any change of the groups writes this key too, so that two versions of a namespace conflict instead of mixing.
        if old.as_ref() != Some(&new) || !transaction.is_empty() {
            transaction.put(key, new.encode_to_vec());
        }
        !transaction.is_empty()
    }
}
