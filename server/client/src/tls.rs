//! The settings of a TLS client.

use std::{borrow::Cow, path::PathBuf, sync::Arc};

use tokio_rustls::rustls::{
    ALL_VERSIONS, ClientConfig, RootCertStore,
    client::ResolvesClientCert,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};

use crate::verify::{ServerVerifier, public_key};

/// By default, a server needs a certificate for its host from one of the system's CAs.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// CAs, or servers' own certificates. They replace the system's CAs, unless `keeps_system_cas` is set.
    pub cas: Option<Vec<CertificateDer<'static>>>,
    /// Read for each handshake, and used in place of `cas` if it is valid.
    pub rotating_ca_file: Option<PathBuf>,
    pub keeps_system_cas: bool,
    pub identity: Option<Arc<dyn ResolvesClientCert>>,
    pub check: Check,
    pub versions: Versions,
    /// The protocols to offer (RFC 7301).
    pub alpn: Vec<Vec<u8>>,
}

/// What a server's certificate must show. In every case, the server must prove that it has the certificate's key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Check {
    /// It is trusted, and names the host.
    #[default]
    Host,
    /// It is trusted, and has this name.
    Name(ServerName<'static>),
    /// It is trusted. The caller checks whom it names.
    AnyName,
    Nothing,
}

/// The TLS versions to offer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Versions {
    #[default]
    All,
    Only12,
    Only13,
}

/// Why settings cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidTls(&'static str);

impl Tls {
    /// Applies the keys of Prometheus' `tls_config` that hold no PEM. An empty string is the default.
    pub fn new(
        server_name: &str,
        insecure_skip_verify: bool,
        min_version: &str,
        max_version: &str,
    ) -> Result<Self, InvalidTls> {
        let versions = match (min_version, max_version) {
            ("" | "TLS10" | "TLS11" | "TLS12", "" | "TLS13") => Versions::All,
            ("" | "TLS10" | "TLS11" | "TLS12", "TLS12") => Versions::Only12,
            ("TLS13", "" | "TLS13") => Versions::Only13,
            _ => return Err(InvalidTls("min_version and max_version permit neither TLS12 nor TLS13")),
        };
        let check = match server_name {
            _ if insecure_skip_verify => Check::Nothing,
            "" => Check::Host,
            name => Check::Name(
                name.to_owned().try_into().map_err(|_| InvalidTls("server_name is not a host name"))?,
            ),
        };
        Ok(Self { check, versions, ..Self::default() })
    }

    /// Adds the certificates of a PEM file to `cas`.
    pub fn trust(&mut self, pem: &[u8]) -> Result<(), InvalidTls> {
        let is_usable = |all: &Vec<CertificateDer<'_>>| {
            all.iter().any(|ca| RootCertStore::empty().add(ca.clone()).is_ok())
        };
        let found =
            certificates(pem).filter(is_usable).ok_or(InvalidTls("the CA is not a PEM certificate"))?;
        self.cas.get_or_insert_default().extend(found);
        Ok(())
    }

    /// Sets the client certificate, with its chain, and its key. Both are PEM.
    pub fn identify(&mut self, certificate: &[u8], key: &[u8]) -> Result<(), InvalidTls> {
        let chain =
            certificates(certificate).ok_or(InvalidTls("the client certificate is not a PEM certificate"))?;
        let key = PrivateKeyDer::from_pem_slice(decoded(key).as_bytes())
            .map_err(|_| InvalidTls("the client key is not an unencrypted PEM key"))?;
        self.identify_der(chain, &key)
    }

    /// Like [`Self::identify`], for decoded files.
    pub fn identify_der(
        &mut self,
        chain: Vec<CertificateDer<'static>>,
        key: &PrivateKeyDer<'_>,
    ) -> Result<(), InvalidTls> {
        let key = ring::sign::any_supported_type(key).map_err(|_| {
            InvalidTls("the client key must be RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519")
        })?;
        // The same check in rustls rejects version 1 certificates, which servers accept.
        if chain.first().and_then(|own| public_key(own).ok()) != key.public_key() {
            return Err(InvalidTls("the client key does not match the certificate"));
        }
        self.identity = Some(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key))));
        Ok(())
    }

    /// The configuration for rustls. The system's CAs are loaded once per process, by the first handshake that needs them.
    pub fn config(&self) -> ClientConfig {
        let versions = match self.versions {
            Versions::All => ALL_VERSIONS,
            Versions::Only12 => &[&TLS12],
            Versions::Only13 => &[&TLS13],
        };
        let builder = ClientConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(versions)
            .expect("ring has cipher suites for both versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ServerVerifier::new(self)));
        let mut config = match &self.identity {
            Some(identity) => builder.with_client_cert_resolver(identity.clone()),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols.clone_from(&self.alpn);
        config
    }
}

/// The algorithms of all TLS clients and listeners.
#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but AWS-LC would add a large C library to every build"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// `None` unless there is at least one.
pub(crate) fn certificates(pem: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(decoded(pem).as_bytes()).collect();
    found.ok().filter(|found| !found.is_empty())
}

/// Malformed text is accepted, because the comments between certificates may have any encoding.
fn decoded(pem: &[u8]) -> Cow<'_, str> {
    encoding_rs::UTF_8.decode(pem).0
}
