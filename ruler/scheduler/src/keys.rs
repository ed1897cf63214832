//! The keys in the alerting state.
//!
//! | key | value |
//! |---|---|
//! | `TENANT/rules/origin/SOURCE/NAMESPACE/` | `Origin` |
//! | `TENANT/rules/group/SOURCE/NAMESPACE/GROUP/` | `Definition` |
//! | `TENANT/rules/status/SOURCE/NAMESPACE/GROUP/PART` | `Status` |
//! | `TENANT/rules/active/SOURCE/NAMESPACE/GROUP/ALERT` | `ActiveAlert` |
//! | `TENANT/rules/ended/SOURCE/NAMESPACE/GROUP/ALERT` | `EndedAlert` |
//! | `TENANT/rules/trouble/SOURCE/NAMESPACE/GROUP/PART`, `TENANT/rules/trouble/ALERTNAME` | `Troubles` |
//! | `TENANT/rules/plan` | `Plan` |
//! | `/rules/text/HASH` | the YAML of a built-in group |
//! | `/rules/alertmanagers` | `Alertmanagers` |
//!
//! `NAMESPACE`, `GROUP` and `ALERT` are hashes, so keys are short and names may hold any text. `PART` is empty for the first part.

use bytes::Bytes;
use prost::Message;
use sextant_kv::Table;
use sextant_model::TenantId;
use sextant_proto::QueryLanguage;
use xxhash_rust::xxh3::xxh3_64;

use crate::messages::Definition;

pub(crate) const ALERTMANAGERS: &str = "/rules/alertmanagers";
/// In a cluster, rulers that have rule files write it regularly.
pub(crate) const FILES_IN_USE: &str = "/rules/files";
/// The start of the keys with the YAML of built-in groups.
pub const TEXTS: &str = "/rules/text/";
pub(crate) const PLAN_SUFFIX: &str = "/rules/plan";

pub(crate) const ORIGIN: &str = "origin";
pub(crate) const GROUP: &str = "group";
pub(crate) const STATUS: &str = "status";
pub(crate) const ACTIVE: &str = "active";
pub(crate) const ENDED: &str = "ended";
pub(crate) const TROUBLE: &str = "trouble";
/// What a [`GroupId`] has keys for.
pub(crate) const GROUP_KINDS: [&str; 5] = [GROUP, STATUS, ACTIVE, ENDED, TROUBLE];

/// Where groups come from. Each source has its own namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Source {
    /// `ruler.rule_files`.
    File,
    /// `rule_files` of a `prometheus.yml`.
    PrometheusFile,
    /// Mimir's ruler API.
    Mimir,
    /// Loki's ruler API.
    Loki,
    /// PrometheusRule objects.
    Kubernetes,
    Builtin,
    /// The ruler's own alerts, which have no rules.
    Health,
}

impl Source {
    const ALL: [Self; 7] = [
        Self::File,
        Self::PrometheusFile,
        Self::Mimir,
        Self::Loki,
        Self::Kubernetes,
        Self::Builtin,
        Self::Health,
    ];

    /// As in keys and metrics.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::PrometheusFile => "prometheus",
            Self::Mimir => "mimir",
            Self::Loki => "loki",
            Self::Kubernetes => "kubernetes",
            Self::Builtin => "builtin",
            Self::Health => "health",
        }
    }

    /// Whether tenants control it, so that the limits on groups apply.
    pub(crate) fn is_limited(self) -> bool {
        matches!(self, Self::Mimir | Self::Loki | Self::Kubernetes)
    }

    pub(crate) fn language(self) -> QueryLanguage {
        if self == Self::Loki { QueryLanguage::LogQl } else { QueryLanguage::PromQl }
    }
}

/// The start of a tenant's keys of one kind.
pub(crate) fn prefix(tenant: &TenantId, kind: &str) -> String {
    format!("{tenant}/rules/{kind}/")
}

pub(crate) fn plan(tenant: &TenantId) -> String {
    format!("{tenant}{PLAN_SUFFIX}")
}

pub(crate) fn source_prefix(tenant: &TenantId, kind: &str, source: Source) -> String {
    format!("{tenant}/rules/{kind}/{}/", source.as_str())
}

pub(crate) fn namespace_prefix(tenant: &TenantId, kind: &str, source: Source, namespace: &str) -> String {
    format!("{}{:016x}/", source_prefix(tenant, kind, source), xxh3_64(namespace.as_bytes()))
}

/// How many of a tenant's groups count towards `max_rule_groups`.
pub fn count_limited_groups(table: &Table, tenant: &TenantId) -> usize {
    let prefix = prefix(tenant, GROUP);
    let ids = table.scan(&prefix).filter_map(|(key, _)| GroupId::of_key(key));
    ids.filter(|(id, _)| id.source.is_limited()).count()
}

/// The key prefixes of the groups that a tenant has uploaded, through an API or as objects.
pub fn uploaded_prefixes(tenant: &TenantId) -> impl Iterator<Item = String> {
    let sources = Source::ALL.into_iter().filter(|source| source.is_limited());
    sources.flat_map(|source| [GROUP, ORIGIN].map(|kind| source_prefix(tenant, kind, source)))
}

/// The name and the YAML of the group that an entry holds, if it holds one.
pub fn group_text(key: &str, value: &[u8]) -> Option<(String, String)> {
    let group = Definition::decode(value).ok().filter(|_| key.split('/').nth(2) == Some(GROUP))?;
    Some((format!("the group {} of {}", group.name, group.namespace), group.yaml + &group.owned_yaml))
}

/// The tenants that have any key.
pub(crate) fn tenants(table: &Table) -> impl Iterator<Item = TenantId> {
    table.scopes().filter_map(|(scope, _)| TenantId::new(scope).ok())
}

/// The value of a key, or `None` if it is absent or corrupt.
pub(crate) fn read<T: Message + Default>(table: &Table, key: &str) -> Option<T> {
    T::decode(table.get(key)?.clone()).ok()
}

/// The entries with a prefix. A corrupt value reads as empty, so that its key can be deleted.
pub(crate) fn scan<'a, T: Message + Default>(
    table: &'a Table,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, T)> {
    table.scan(prefix).map(|(key, value)| (key, T::decode(Bytes::clone(value)).unwrap_or_default()))
}

/// Identifies a group, and is its unit of work.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct GroupId {
    pub tenant: TenantId,
    pub source: Source,
    namespace: u64,
    /// The hash of its name.
    pub name: u64,
}

impl GroupId {
    pub fn new(tenant: &TenantId, source: Source, namespace: &str, name: &str) -> Self {
        let [namespace, name] = [namespace, name].map(|text| xxh3_64(text.as_bytes()));
        Self { tenant: tenant.clone(), source, namespace, name }
    }

    /// The group of the ruler's own alerts to a tenant.
    pub fn health(tenant: &TenantId) -> Self {
        Self::new(tenant, Source::Health, "", "")
    }

    /// The group that a key belongs to, and its kind.
    pub fn of_key(key: &str) -> Option<(Self, &str)> {
        let (tenant, rest) = key.split_once('/')?;
        let mut fields = rest.strip_prefix("rules/")?.split('/');
        let (kind, source) = (fields.next()?, fields.next()?);
        let source = Source::ALL.into_iter().find(|known| known.as_str() == source)?;
        let mut hash = || u64::from_str_radix(fields.next()?, 16).ok();
        let (namespace, name) = (hash()?, hash()?);
        Some((Self { tenant: TenantId::new(tenant).ok()?, source, namespace, name }, kind))
    }

    /// The key of a kind, or the start of the keys of its alerts.
    pub fn key(&self, kind: &str) -> String {
        let Self { tenant, source, namespace, name } = self;
        format!("{}{namespace:016x}/{name:016x}/", source_prefix(tenant, kind, *source))
    }

    /// The first part has the keys of an undivided group.
    pub fn part_key(&self, kind: &str, index: usize) -> String {
        if index == 0 { self.key(kind) } else { format!("{}{index}", self.key(kind)) }
    }

    pub fn alert_key(&self, kind: &str, alert: u64) -> String {
        format!("{}{alert:016x}", self.key(kind))
    }

    pub fn has(&self, table: &Table, kind: &str) -> bool {
        table.scan(&self.key(kind)).next().is_some()
    }
}
