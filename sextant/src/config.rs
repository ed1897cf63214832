//! Joins the configuration keys of all roles, and loads their values.

mod keys;
mod reference;

use std::sync::LazyLock;

pub use reference::reference_markdown;
use sextant_config::{Config, ConfigError, Key};

/// All keys, in the order of the reference.
pub static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    [
        keys::PROCESS,
        crate::upgrade::KEYS,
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

#[cfg(test)]
mod tests {
    use super::*;

    fn yaml(text: &str) -> Result<Config, ConfigError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("c.yaml");
        std::fs::write(&path, text).unwrap();
        load(Some(path.to_str().unwrap()), &[], |_| None)
    }

    #[test]
    fn flag_wins_over_environment_over_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("c.yaml");
        std::fs::write(&path, "ingester:\n  shards: 2\n  flush_age: 1h\nhttp.listen: 127.0.0.1:1\n").unwrap();
        let env = |name: &str| match name {
            "SEXTANT_INGESTER_SHARDS" => Some("3".to_owned()),
            "SEXTANT_HTTP_LISTEN" => Some("127.0.0.1:2".to_owned()),
            _ => None,
        };
        let flags = [("ingester.shards".to_owned(), "4".to_owned())];
        let c = load(path.to_str(), &flags, env).unwrap();
        assert_eq!(c.integer("ingester.shards"), 4);
        assert_eq!(c.text("http.listen"), "127.0.0.1:2");
        assert_eq!(c.duration("ingester.flush_age").as_secs(), 3600);
        assert_eq!(c.bytes("distributor.max_request_bytes"), 64 << 20);
    }

    #[test]
    fn unknown_keys_name_the_nearest_known_one() {
        let e = yaml("ingester:\n  flush_agee: 1h\n").unwrap_err().to_string();
        assert!(e.contains("ingester.flush_agee") && e.contains("\"ingester.flush_age\""), "{e}");
        let e = load(None, &[("http.lisen".into(), "x".into())], |_| None).unwrap_err().to_string();
        assert!(e.contains("http.listen"), "{e}");
    }

    #[test]
    fn bad_values_name_key_and_place() {
        for (text, word) in [
            ("ingester.shards: many", "ingester.shards"),
            ("ingester.flush_age: 5 parsecs", "ingester.flush_age"),
            ("http.listen: nowhere", "http.listen"),
            ("multi_tenancy: maybe", "multi_tenancy"),
            ("querier.cache_bytes: 12XB", "querier.cache_bytes"),
            ("ingester.shards: [1, 2]", "ingester.shards"),
            ("- a", "mapping"),
            ("log.level: verbose", "not a log level"),
            ("log.level: hyper=off,warning", "not a log level"),
            ("retention: 30d", "--limits-file"),
        ] {
            let e = yaml(text).unwrap_err().to_string();
            assert!(e.contains(word), "{text}: {e}");
        }
    }

    #[test]
    fn half_a_pair_names_the_other_half() {
        for (text, missing) in [
            ("tls.cert_file: c.pem", "tls.key_file is missing"),
            ("tls.key_file: k.pem", "tls.cert_file is missing"),
            ("tls.client_ca_file: a.pem", "tls.cert_file is missing"),
            (
                "tls: {cert_file: c, key_file: k, require_client_cert: true}",
                "tls.client_ca_file is missing: tls.require_client_cert needs it (from file ",
            ),
            ("cluster_tls: {cert_file: c, key_file: k}", "cluster_tls.ca_file is missing"),
            ("cluster_tls.ca_file: a.pem", "cluster_tls.cert_file is missing"),
            ("security.reload_interval: 0s", "security.reload_interval: must be greater than 0"),
        ] {
            let e = yaml(text).unwrap_err().to_string();
            assert!(e.contains(missing), "{text}: {e}");
        }
        assert!(
            yaml("tls: {cert_file: c, key_file: k, client_ca_file: a, require_client_cert: true}").is_ok()
        );
        assert!(yaml("cluster_tls: {cert_file: c, key_file: k, ca_file: a}").is_ok());
    }

    #[test]
    fn the_committed_reference_is_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/configuration.md");
        let committed = std::fs::read_to_string(path).unwrap_or_default();
        assert_eq!(
            committed,
            reference_markdown(),
            "run `cargo xtask docs` to regenerate docs/reference/configuration.md"
        );
    }
}
