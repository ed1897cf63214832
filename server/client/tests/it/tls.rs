//! Which certificates a client accepts.

use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};
use sextant_client::{Check, ClientVerifier, Tls, Versions};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{
        RootCertStore, ServerConfig,
        crypto::ring::sign::any_supported_type,
        pki_types::{CertificateDer, PrivateKeyDer, UnixTime},
        server::{WebPkiClientVerifier, danger::ClientCertVerifier},
        sign::{CertifiedKey, SingleCertAndKey},
    },
};

type Pair = CertifiedIssuer<'static, KeyPair>;

/// With `CA:TRUE`, as from `openssl req -x509`. All have the same subject.
fn pair(issuer: Option<&Pair>, change: impl Fn(&mut CertificateParams)) -> Pair {
    let (mut params, key) =
        (CertificateParams::new(["127.0.0.1".to_owned()]).unwrap(), KeyPair::generate().unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    match issuer {
        Some(issuer) => Pair::signed_by(params, key, issuer).unwrap(),
        None => Pair::self_signed(params, key).unwrap(),
    }
}

fn key(pair: &Pair) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(pair.key().serialize_der().into())
}

fn trusting(pair: &Pair) -> Tls {
    let mut tls = Tls::default();
    tls.trust(pair.pem().as_bytes()).unwrap();
    tls
}

/// Connects with each TLS version to a server that shows `certificate` and has the key of `signer`.
async fn expect(mut tls: Tls, certificate: &CertificateDer<'static>, signer: &Pair, words: &str) {
    let own = CertifiedKey::new(vec![certificate.clone()], any_supported_type(&key(signer)).unwrap());
    let server = ServerConfig::builder_with_provider(sextant_client::crypto_provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    let server = TlsAcceptor::from(Arc::new(server));
    for versions in [Versions::Only12, Versions::Only13] {
        tls.versions = versions;
        let (near, far) = tokio::io::duplex(1 << 16);
        let connect =
            TlsConnector::from(Arc::new(tls.config())).connect("127.0.0.1".try_into().unwrap(), near);
        let (result, _server) = tokio::join!(connect, server.accept(far));
        let outcome = result.map_or_else(|error| error.to_string(), |_| "accepted".to_owned());
        assert!(outcome.contains(words), "{versions:?}: expected {words}, got {outcome}");
    }
}

#[tokio::test]
async fn a_listed_or_directly_issued_certificate_needs_its_name_dates_purpose_and_key() {
    let (ca, stranger) = (pair(None, |_| {}), pair(None, |_| {}));
    let cases: [(fn(&mut CertificateParams), &str); 5] = [
        (|_| {}, "accepted"),
        (|p| p.subject_alt_names.clear(), "not valid for name"),
        (|p| p.not_after = date_time_ymd(2001, 1, 1), "Expired"),
        (|p| p.not_before = date_time_ymd(4000, 1, 1), "NotValidYet"),
        (|p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth], "InvalidPurpose"),
    ];
    for (change, words) in cases {
        let (own, issued) = (pair(None, change), pair(Some(&ca), change));
        expect(trusting(&own), own.der(), &own, words).await;
        expect(trusting(&ca), issued.der(), &issued, words).await;
        expect(trusting(&stranger), issued.der(), &issued, "UnknownIssuer").await;
    }
    let leaf = pair(Some(&ca), |p| p.is_ca = IsCa::NoCa);
    expect(trusting(&leaf), leaf.der(), &leaf, "accepted").await;
    expect(trusting(&ca), ca.der(), &stranger, "BadSignature").await;
    expect(Tls::default(), ca.der(), &ca, "UnknownIssuer").await;
    let mut named = trusting(&ca);
    named.check = Check::Name("other.test".try_into().unwrap());
    expect(named, ca.der(), &ca, "not valid for name").await;
}

#[tokio::test]
async fn skipping_verification_accepts_version_1_but_no_other_key() {
    let own = pair(None, |p| (p.is_ca, p.subject_alt_names) = (IsCa::NoCa, Vec::new()));
    // rcgen writes only version 3. The serial number takes over the five bytes of the version, so other lengths stay.
    let mut der = own.der().to_vec();
    let at = der.windows(5).position(|bytes| bytes == [0xa0, 3, 2, 1, 2]).unwrap();
    (der[at], der[at + 1]) = (2, der[at + 6] + 5);
    let (old, mut skipping) = (CertificateDer::from(der), Tls::new("", true, "", "").unwrap());
    expect(trusting(&own), &old, &own, "UnsupportedCertVersion").await;
    expect(skipping.clone(), &old, &own, "accepted").await;
    let stranger = pair(None, |_| {});
    expect(skipping.clone(), &old, &stranger, "BadSignature").await;
    skipping.identify_der(vec![old.clone()], &key(&own)).unwrap();
    assert!(skipping.identify_der(vec![old], &key(&stranger)).is_err());
}

#[tokio::test]
async fn a_rotated_ca_file_replaces_the_first() {
    let (old, new, file) = (pair(None, |_| {}), pair(None, |_| {}), tempfile::NamedTempFile::new().unwrap());
    let mut tls = trusting(&old);
    tls.rotating_ca_file = Some(file.path().to_owned());
    expect(tls.clone(), old.der(), &old, "accepted").await;
    std::fs::write(&file, new.pem()).unwrap();
    expect(tls.clone(), new.der(), &new, "accepted").await;
    expect(tls, old.der(), &old, "UnknownIssuer").await;
}

#[test]
fn a_listener_accepts_only_valid_listed_clients() {
    let [own, stranger] = [(); 2].map(|()| pair(None, |_| {}));
    let expired = pair(None, |p| p.not_after = date_time_ymd(2001, 1, 1));
    let server = pair(None, |p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let (cas, mut roots) =
        ([&own, &expired, &server].map(|pair| pair.der().clone()).to_vec(), RootCertStore::empty());
    roots.add_parsable_certificates(cas.clone());
    let verifier = ClientVerifier {
        chains: WebPkiClientVerifier::builder_with_provider(roots.into(), sextant_client::crypto_provider())
            .build()
            .unwrap(),
        cas,
    };
    let verdicts = [own, stranger, expired, server]
        .map(|pair| verifier.verify_client_cert(pair.der(), &[], UnixTime::now()).is_ok());
    assert_eq!(verdicts, [true, false, false, false]);
}
