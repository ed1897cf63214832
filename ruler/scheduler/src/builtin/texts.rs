//! Stores the text of a built-in group once, under its hash. A text is committed together with the first definition that names it.

use std::collections::BTreeSet;

use prost::Message;
use sextant_kv::{KvError, Lease, Table, Transaction};
use sextant_rules::RuleGroup;
use xxhash_rust::xxh3::xxh3_64;

use super::PACK;
use crate::{
    Catalog, Namespace, Source,
    catalog::Definitions,
    keys::{self, GROUP, TEXTS},
    messages::Definition,
};

/// A text that was taken out of a definition.
pub(crate) struct Text {
    hash: u64,
    yaml: String,
    definition_key: String,
}

fn key(hash: u64) -> String {
    format!("{TEXTS}{hash:016x}")
}

/// Shared texts count towards no tenant's limit, so they must hold nothing that a tenant has chosen, such as the names of clusters.
fn is_common(group: &RuleGroup) -> bool {
    PACK.iter().any(|own| own.name == group.name && group.rules.iter().all(|rule| own.rules.contains(rule)))
}

/// Replaces the texts that tenants can share with their hashes.
pub(crate) fn extract(namespace: &Namespace, definitions: &mut Definitions) -> Vec<Text> {
    let extract = |(key, value): (&String, &mut Vec<u8>)| {
        let mut definition = Definition::decode(&value[..]).ok().filter(|_| namespace.cluster.is_none())?;
        namespace.groups.iter().flatten().find(|group| group.name == definition.name && is_common(group))?;
        let yaml = std::mem::take(&mut definition.yaml);
        let hash = *definition.shared_yaml.insert(xxh3_64(yaml.as_bytes()));
        *value = definition.encode_to_vec();
        Some(Text { hash, yaml, definition_key: key.clone() })
    };
    definitions.iter_mut().filter_map(extract).collect()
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
