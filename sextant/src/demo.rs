//! `sextant demo`: its defaults, its temporary directory, and the task that feeds it.

use std::{
    env, fs,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    sync::LazyLock,
};

use anyhow::{Context, Result};
use sextant_config::{Config, ConfigError, Key};
use sextant_demo::{Feed, Server};
use sextant_process::Process;
use tempfile::TempDir;

/// With these, the demo can run beside a real installation, and has no real data.
const DEFAULTS: &[(&str, &str)] = &[
    ("data_dir", ""),
    ("grpc.listen", "off"),
    ("otlp.grpc.listen", "off"),
    ("otlp.http.listen", "off"),
    ("postgres.listen", "off"),
    ("agent.host_metrics", "false"),
    ("ingester.wal_sync", "relaxed"),
    ("log.level", "warn"),
];

/// All keys, with the demo's defaults.
pub static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let mut keys = crate::config::KEYS.clone();
    for key in &mut keys {
        key.default =
            DEFAULTS.iter().find(|(path, _)| *path == key.path).map_or(key.default, |(_, value)| value);
    }
    keys
});

/// Creates the temporary directory, below `data_dir` if that is set. Fails if the settings do not suit a demo.
pub fn directory(config: &Config) -> Result<TempDir, ConfigError> {
    for (key, reason) in [
        ("object_store", "the demo keeps its simulated data in a temporary directory; remove this setting"),
        ("tls.cert_file", "the demo does not support TLS; remove this setting"),
    ] {
        if config.optional(key).is_some() {
            return Err(config.invalid(key, reason));
        }
    }
    let parent = config.optional("data_dir").map_or_else(env::temp_dir, PathBuf::from);
    let created =
        fs::create_dir_all(&parent).and_then(|()| TempDir::with_prefix_in("sextant-demo-", &parent));
    created.map_err(|e| {
        config.invalid("data_dir", format!("cannot create a directory in {}: {e}", parent.display()))
    })
}

/// Adds the task that feeds the HTTP listener at `http`.
pub fn start(process: &mut Process, http: Option<SocketAddr>) -> Result<()> {
    let mut address = http.context("http.listen is off, but the demo sends its data there")?;
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    let config = &process.config;
    let token = config.optional("agent.token_file").map(|path| sextant_config::text::read(path.as_ref()));
    let token = token.transpose().context("agent.token_file")?.map(|token| token.trim().to_owned());
    let url = format!("http://{address}");
    let server = Server { url: url.clone(), tenant: config.text("agent.tenant").to_owned(), token };
    let feed = async move {
        println!("Loading an hour of a simulated shop…");
        let feed = Box::pin(Feed::load(server)).await.context("cannot load the demo")?;
        println!("The demo is ready: {url}/");
        Box::pin(feed.run()).await;
        Ok(())
    };
    let shutdown = process.until_shutdown();
    process.add_service(async move {
        tokio::select! {
            () = shutdown => Ok(()),
            fed = feed => fed,
        }
    });
    Ok(())
}
