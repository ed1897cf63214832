//! Joins the configuration keys of all roles, and loads their values.

mod reference;

use std::sync::LazyLock;

pub use reference::reference_markdown;
use sextant_config::{Config, ConfigError, Key};
use sextant_member::{keys, upgrade};

/// All keys, in the order of the reference.
pub static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    [
        keys::PROCESS,
        upgrade::KEYS,
        keys::CLUSTER,
        keys::SECURITY,
        crate::audit::KEYS,
        keys::STORE,
        sextant_server::own_traces::KEYS,
        sextant_distributor::KEYS,
        sextant_ingester::KEYS,
        sextant_compactor::KEYS,
        sextant_generator::KEYS,
        sextant_querier::KEYS,
        sextant_mcp::KEYS,
        &sextant_ruler::keys(),
        &sextant_agent::all_keys(),
    ]
    .concat()
});

/// The keys of `sextant agent`: all, so that it can share a file with the backend, but with the defaults of `sextant-agent`.
pub static AGENT_KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let own = |key: &Key| sextant_agent::PROCESS_KEYS.iter().find(|own| own.path == key.path).copied();
    KEYS.iter().map(|key| own(key).unwrap_or(*key)).collect()
});

/// [`Config::load`] with all keys.
pub fn load(
    file: Option<&str>,
    flags: &[(String, String)],
    env: impl Fn(&str) -> Option<String>,
) -> Result<Config, ConfigError> {
    Config::load(&KEYS, file, flags, env).map_err(|error| match error {
        ConfigError::UnknownKey { place, key, hint } => {
            ConfigError::UnknownKey { hint: limit_hint(&key).unwrap_or(hint), place, key }
        }
        other => other,
    })
}

/// Points to the limits file if an unknown flag or key refers to a per-tenant limit, as `storage.tsdb.retention.time` does.
pub fn limit_hint(given: &str) -> Option<String> {
    let given = given.replace('-', "_");
    let limits = || {
        sextant_limits::TenantLimits::KEYS
            .iter()
            .chain(sextant_limits::TenantNaming::KEYS)
            .map(|(name, _)| *name)
    };
    let exact = limits().find(|name| given.replace('.', "_") == *name);
    let limit =
        exact.or_else(|| limits().find(|name| given.split('.').any(|part| part.starts_with(name))))?;
    Some(format!(
        "{limit} is a per-tenant limit: set `defaults: {{{limit}: VALUE}}` in the file given by --limits-file"
    ))
}
