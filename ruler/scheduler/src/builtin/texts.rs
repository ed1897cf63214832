//! Stores the text of a built-in group once, under its hash. A text is committed together with the first definition that names it.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use sextant_kv::{KvError, Lease, Table, Transaction};
use sextant_rules::RuleGroup;
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Catalog, Source,
    catalog::Definitions,
    keys::{self, GROUP, TEXTS},
    messages::Definition,
};

/// Tenants that override built-in rules have groups of their own.
const CACHED_TEXTS_MAX: usize = 256;

/// The text of a definition that has only its hash.
pub(crate) struct Text {
    hash: u64,
    yaml: String,
    definition_key: String,
}

fn key(hash: u64) -> String {
    format!("{TEXTS}{hash:016x}")
}

/// The YAML of the groups that tenants can share. Writing it takes longer than all else that a new tenant needs.
#[derive(Default)]
pub(crate) struct CommonTexts(Mutex<Vec<(RuleGroup, String)>>);

/// Whether a rule excludes the clusters in which a tenant defines its name.
pub(super) fn names_cluster(expr: &str) -> bool {
    expr.split(r#"cluster!=""#).skip(1).any(|rest| !rest.starts_with('"'))
}

/// Shared texts count towards no tenant's limit, so they must hold nothing that a tenant has chosen, such as the names of clusters.
fn is_common(group: &RuleGroup) -> bool {
    !group.rules.iter().any(|rule| names_cluster(&rule.expr))
}

impl CommonTexts {
    /// `None` if the group cannot be shared.
    fn yaml(&self, group: &RuleGroup) -> Option<String> {
        let mut all = self.0.lock();
        if let Some((_, yaml)) = all.iter().find(|(known, _)| known == group) {
            return Some(yaml.clone());
        }
        let yaml = is_common(group).then(|| group.to_yaml())?;
        if all.len() == CACHED_TEXTS_MAX {
            all.clear();
        }
        all.push((group.clone(), yaml.clone()));
        Some(yaml)
    }

    /// The definition of a group that names its text by a hash, and that text. `None` if the group cannot be shared.
    pub fn share(&self, group: &RuleGroup, template: &Definition, key: &str) -> Option<(Definition, Text)> {
        let yaml = self.yaml(group)?;
        let hash = xxh3_64(yaml.as_bytes());
        let definition = Definition { shared_yaml: Some(hash), ..template.clone() };
        Some((definition, Text { hash, yaml, definition_key: key.to_owned() }))
    }
}

impl Text {
    pub fn put(&self, table: &Table, transaction: &mut Transaction, definitions: &Definitions) {
        transaction.depend_on(key(self.hash));
        if table.get(&key(self.hash)).is_none() {
            transaction.put(key(self.hash), self.yaml.clone());
            // Even an unchanged definition, so that a group which has missed its text loads it.
            transaction.put(&self.definition_key, definitions[&self.definition_key].clone());
        }
    }
}

impl Definition {
    /// With its shared text, if it names one.
    pub(crate) fn resolved(mut self, table: &Table) -> Self {
        if let Some(text) = self.shared_yaml.and_then(|hash| table.get(&key(hash))) {
            self.yaml = String::from_utf8_lossy(text).into_owned();
        }
        self
    }
}

impl Catalog {
    /// Deletes the texts of built-in groups that no tenant has. It must not overlap with a write of such groups.
    pub async fn remove_unused_texts(&self, lease: &Lease) -> Result<(), KvError> {
        self.store.sync().await?;
        let remove = self.store.update(|table, transaction| {
            transaction.fence(lease);
            let mut used = BTreeSet::new();
            for tenant in keys::tenants(table) {
                let prefix = keys::source_prefix(&tenant, GROUP, Source::Builtin);
                used.extend(keys::scan::<Definition>(table, &prefix).filter_map(|(_, one)| one.shared_yaml));
            }
            let used = BTreeSet::from_iter(used.into_iter().map(key));
            table
                .scan(TEXTS)
                .filter(|(key, _)| !used.contains(*key))
                .for_each(|(key, _)| transaction.delete(key));
            Ok(())
        });
        remove.await
    }
}
