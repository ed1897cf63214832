//! The TLS server: one configuration per protocol, all replaced atomically when a file changes.

use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use sextant_client::{ClientVerifier, crypto_provider};
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        self, ServerConfig,
        server::{NoServerSessionStorage, WebPkiClientVerifier},
    },
};

use super::{
    HANDSHAKE_TIMEOUT, Protocol,
    connection::Connection,
    files::{authorities, certificates, key, record_expiry},
};
use crate::{
    error::TlsError,
    metrics::{Handshake, Part, SecurityMetrics},
    reload::{Files, Reload, Reloading},
};

/// The TLS files of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate and its intermediate chain, in PEM.
    pub cert: PathBuf,
    /// The certificate's private key, in PEM.
    pub key: PathBuf,
    /// CA certificates for verifying clients, in PEM. Without it, no client certificate is requested.
    pub client_ca: Option<PathBuf>,
    /// Whether the handshake rejects clients without a certificate. Requires `client_ca`.
    pub require_client_cert: bool,
}

/// Accepts TLS connections. Clones share the current configuration.
#[derive(Clone)]
pub struct ServerTls(Arc<Reloading<Loaded>>, Arc<SecurityMetrics>);

struct Loaded([Arc<ServerConfig>; 4]);

impl ServerTls {
    /// Reads the files. Pass [`ServerTls::reload`] to a [`crate::Watcher`] to reload them on changes.
    pub fn open(part: Part, files: TlsFiles, metrics: Arc<SecurityMetrics>) -> Result<Self, TlsError> {
        let of_load = metrics.clone();
        let load = move |read: &mut Files| load(part, &files, read, &of_load);
        Ok(Self(Arc::new(Reloading::open(part, metrics.clone(), load)?), metrics))
    }

    /// The reload handle for a watcher.
    pub fn reload(&self) -> Arc<dyn Reload> {
        self.0.clone()
    }

    /// Why the current files were rejected, or `None` if they were loaded.
    pub fn last_error(&self) -> Option<String> {
        self.0.last_error()
    }

    /// The current configuration for a protocol.
    pub fn config(&self, protocol: Protocol) -> Arc<ServerConfig> {
        self.0.current().0[protocol as usize].clone()
    }

    /// Performs the handshake on a connection, within [`HANDSHAKE_TIMEOUT`]. For protocols that exchange plaintext
    /// before TLS (PostgreSQL, after the response `S`). Others use a [`super::Listener`].
    pub async fn accept(&self, stream: TcpStream, protocol: Protocol) -> Result<Connection, TlsError> {
        self.accept_within(stream, protocol, HANDSHAKE_TIMEOUT).await
    }

    pub(super) async fn accept_within(
        &self,
        stream: TcpStream,
        protocol: Protocol,
        most: Duration,
    ) -> Result<Connection, TlsError> {
        let counted = Counted::begin(&self.1);
        let handshake = TlsAcceptor::from(self.config(protocol)).accept(stream);
        let (result, ended) = match tokio::time::timeout(most, handshake).await {
            Ok(Ok(stream)) => (Ok(Connection::of_server(stream)), Handshake::Ok),
            Ok(Err(error)) => (Err(error.into()), Handshake::Failed),
            Err(_) => (Err(TlsError::TimedOut(most)), Handshake::TimedOut),
        };
        counted.0.handshake(ended);
        result
    }
}

/// Counts a handshake as running until dropped.
struct Counted<'a>(&'a SecurityMetrics);

impl<'a> Counted<'a> {
    fn begin(metrics: &'a SecurityMetrics) -> Self {
        metrics.handshakes_running.fetch_add(1, Relaxed);
        Self(metrics)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.handshakes_running.fetch_sub(1, Relaxed);
    }
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls").finish_non_exhaustive()
    }
}

fn load(
    part: Part,
    files: &TlsFiles,
    read: &mut Files,
    metrics: &SecurityMetrics,
) -> Result<Loaded, TlsError> {
    let unusable = |e: rustls::Error| TlsError::Unusable { path: files.cert.clone(), reason: e.to_string() };
    // Read all files before validating any, because the watcher tracks only files that were read.
    let (chain, key) = (certificates(read, &files.cert), key(read, &files.key));
    let roots = files.client_ca.as_ref().map(|path| authorities(read, path)).transpose();
    let (chain, key, roots) = (chain?, key?, roots?);
    let verifies_clients = roots.is_some();
    let builder = ServerConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(unusable)?;
    let builder = match (roots, files.require_client_cert) {
        (Some((cas, roots)), is_required) => {
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, crypto_provider());
            let verifier = if is_required { verifier } else { verifier.allow_unauthenticated() };
            let chains = verifier.build().map_err(|e| TlsError::Unusable {
                path: files.client_ca.clone().unwrap_or_default(),
                reason: e.to_string(),
            })?;
            builder.with_client_cert_verifier(Arc::new(ClientVerifier { chains, cas }))
        }
        (None, false) => builder.with_no_client_auth(),
        (None, true) => {
            return Err(TlsError::Content {
                path: files.cert.clone(),
                reason: "client certificates are required, but no client CA file is configured",
            });
        }
    };
    let mut config = builder.with_single_cert(chain.clone(), key).map_err(unusable)?;
    if verifies_clients {
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    record_expiry(part, chain.first(), metrics);
    Ok(Loaded(Protocol::ALL.map(|protocol| {
        let mut config = config.clone();
        config.alpn_protocols = protocol.alpn();
        Arc::new(config)
    })))
}
