//! Verifies a peer's certificate and its handshake signature.
//!
//! webpki verifies chains. It rejects three things that Go, and so Prometheus, accepts: a certificate that is itself in the CA
//! file, a peer's certificate with `CA:TRUE` (the default of `openssl req -x509`), and the key of a version 1 certificate.

use std::{
    path::PathBuf,
    sync::{Arc, LazyLock},
};

use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{
        CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
    },
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{ExtendedKeyUsage, FromDer, X509Certificate};

use crate::tls::{Check, Tls, certificates, crypto_provider};

static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| crypto_provider().signature_verification_algorithms);
static SYSTEM: LazyLock<Trusted> =
    LazyLock::new(|| Trusted::new(rustls_native_certs::load_native_certs().certs));

#[derive(Debug)]
pub(crate) struct ServerVerifier {
    configured: Option<Trusted>,
    rotating_ca_file: Option<PathBuf>,
    keeps_system_cas: bool,
    check: Check,
}

/// Makes a listener accept the same certificates as clients do, since roles use one certificate in both directions.
#[derive(Debug)]
pub struct ClientVerifier {
    /// Verifies chains up to `cas`.
    pub chains: Arc<dyn ClientCertVerifier>,
    pub cas: Vec<CertificateDer<'static>>,
}

#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Trusted {
    fn new(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self { certificates, roots }
    }
}

impl ServerVerifier {
    pub fn new(tls: &Tls) -> Self {
        let Tls { cas, rotating_ca_file, keeps_system_cas, check, .. } = tls.clone();
        Self { configured: cas.map(Trusted::new), rotating_ca_file, keeps_system_cas, check }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let name = match &self.check {
            Check::Nothing => return Ok(ServerCertVerified::assertion()),
            Check::Host => Some(host),
            Check::Name(name) => Some(name),
            Check::AnyName => None,
        };
        let parsed = ParsedCertificate::try_from(own)?;
        let verify = |trusted: &Trusted| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &trusted.roots,
                intermediates,
                now,
                ALGORITHMS.all,
            )
            .or_else(|error| {
                verify_directly(own, &trusted.certificates, now, |usage| usage.server_auth, error)
            })
        };
        let rotated =
            self.rotating_ca_file.as_ref().and_then(|path| certificates(&std::fs::read(path).ok()?));
        match rotated.map(Trusted::new).as_ref().or(self.configured.as_ref()).map(verify) {
            None => verify(&SYSTEM)?,
            Some(Err(error)) if self.keeps_system_cas => verify(&SYSTEM).map_err(|_| error)?,
            Some(result) => result?,
        }
        name.map_or(Ok(()), |name| verify_server_name(&parsed, name))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signature, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.chains.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // Rejects unknown critical extensions.
        ParsedCertificate::try_from(own)?;
        if let Err(error) = self.chains.verify_client_cert(own, intermediates, now) {
            verify_directly(own, &self.cas, now, |usage| usage.client_auth, error)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signature, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

/// Checks the dates and purpose of a certificate that is one of `cas`, or that has `CA:TRUE` and is issued by one of them.
/// For any other, the error of its chain stands.
fn verify_directly(
    der: &CertificateDer<'_>,
    cas: &[CertificateDer<'_>],
    now: UnixTime,
    has_purpose: fn(&ExtendedKeyUsage<'_>) -> bool,
    chain_error: Error,
) -> Result<(), Error> {
    let is_listed = cas.iter().any(|ca| **ca == **der);
    let own = parse(der).ok().filter(|own| is_listed || own.is_ca()).ok_or(chain_error)?;
    let is_issuer = |der: &CertificateDer<'_>| {
        let is_named = |ca: X509Certificate<'_>| {
            // Name constraints are not evaluated here, so such a CA does not count.
            ca.subject().as_raw() == own.issuer().as_raw()
                && ca.is_ca()
                && matches!(ca.name_constraints(), Ok(None))
        };
        parse(der).is_ok_and(is_named)
            && verify_signature(der, ALGORITHMS.all, own.tbs_certificate.as_ref(), &own.signature_value.data)
                .is_ok()
    };
    let (now_s, validity) = (now.as_secs() as i64, own.validity());
    let error = if !is_listed && !cas.iter().any(is_issuer) {
        CertificateError::UnknownIssuer
    } else if now_s < validity.not_before.timestamp() {
        CertificateError::NotValidYet
    } else if now_s > validity.not_after.timestamp() {
        CertificateError::Expired
    } else if !own
        .extended_key_usage()
        .is_ok_and(|usage| usage.is_none_or(|u| u.value.any || has_purpose(u.value)))
    {
        CertificateError::InvalidPurpose
    } else {
        return Ok(());
    };
    Err(error.into())
}

fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    // In TLS 1.2 a scheme does not fix the curve, so it has several algorithms.
    let scheme = ALGORITHMS.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
    let (_, algorithms) = scheme.ok_or(CertificateError::BadSignature)?;
    verify_signature(certificate, algorithms, message, signed.signature())?;
    Ok(HandshakeSignatureValid::assertion())
}

fn verify_signature(
    signer: &CertificateDer<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> Result<(), Error> {
    let key = public_key(signer)?;
    let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
    let is_valid =
        algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok());
    if is_valid { Ok(()) } else { Err(CertificateError::BadSignature.into()) }
}

/// The key of a certificate of any version. That of a verified certificate comes from the parser that verified it.
pub(crate) fn public_key(der: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    match ParsedCertificate::try_from(der) {
        Ok(parsed) => Ok(parsed.subject_public_key_info()),
        Err(_) => Ok(parse(der)?.public_key().raw.to_vec().into()),
    }
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    Ok(X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?.1)
}
