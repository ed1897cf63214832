//! Applies a `tls_config`, for HTTP and SMTP.

use std::sync::{Arc, LazyLock};

use tokio_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
    version::{TLS12, TLS13},
};

use crate::{
    access::Access,
    config::{Section, TLS},
    error::{Result, permanent},
};

/// A `tls_config` with the present content of its files.
#[derive(PartialEq, Eq)]
pub(super) struct Tls {
    config: Section,
    ca: String,
    cert: String,
    key: String,
}

impl Tls {
    pub fn read(config: Option<&Section>, access: &Access) -> Result<Self> {
        let config = config.cloned().unwrap_or_else(|| Section::new(&TLS));
        let read = |key| access.value(&config, key);
        Ok(Self { ca: read("ca")?, cert: read("cert")?, key: read("key")?, config })
    }

    /// The name that the certificate must have, if it is not the host's.
    pub fn server_name(&self) -> Result<Option<ServerName<'static>>> {
        let name =
            self.config.has("server_name").then(|| self.config.text("server_name").to_owned().try_into());
        name.transpose().map_err(|_| permanent("tls_config: server_name is not a host name"))
    }

    pub fn client_config(&self) -> Result<ClientConfig> {
        let invalid = |reason: &str| permanent(format_args!("tls_config: {reason}"));
        let certificates = |key, pem: &str| {
            let found = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>().ok();
            found
                .filter(|found| !found.is_empty())
                .ok_or_else(|| invalid(&format!("{key} holds no PEM certificate")))
        };
        let provider = Arc::new(ring::default_provider());
        let verifier = Verifier {
            roots: self.config.has("ca").then(|| certificates("ca", &self.ca)).transpose()?.map(store),
            name: self.server_name()?,
            is_skipped: self.config.flag("insecure_skip_verify"),
            algorithms: provider.signature_verification_algorithms,
        };
        let range = self.config.text("min_version")..=self.config.text("max_version");
        let versions =
            [("TLS12", &TLS12), ("TLS13", &TLS13)].into_iter().filter(|(name, _)| range.contains(name));
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions.map(|(_, version)| version).collect::<Vec<_>>())
            .map_err(|_| invalid("min_version and max_version permit neither TLS12 nor TLS13"))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        if !self.config.has("cert") {
            return Ok(builder.with_no_client_auth());
        }
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes())
            .map_err(|_| invalid("key holds no PEM key"))?;
        builder
            .with_client_auth_cert(certificates("cert", &self.cert)?, key)
            .map_err(|error| invalid(&error.to_string()))
    }
}

fn store(certificates: Vec<CertificateDer<'static>>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    roots
}

#[derive(Debug)]
struct Verifier {
    /// Replaces the system's authorities.
    roots: Option<RootCertStore>,
    name: Option<ServerName<'static>>,
    is_skipped: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        static SYSTEM: LazyLock<RootCertStore> =
            LazyLock::new(|| store(rustls_native_certs::load_native_certs().certs));
        if !self.is_skipped {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            let roots = self.roots.as_ref().unwrap_or_else(|| &SYSTEM);
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
            verify_server_name(&parsed, self.name.as_ref().unwrap_or(host))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
