//! Tokens and certificates change while the agent runs.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    path::Path,
    sync::Arc,
};

use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use sextant_agent_buffer::{Credentials, HttpTransport, TlsFiles, parse_url};
use sextant_agent_source::Route;
use tokio_rustls::rustls::{
    RootCertStore, ServerConfig, ServerConnection, StreamOwned, pki_types::PrivateKeyDer,
    server::WebPkiClientVerifier,
};

use crate::rig::{Rig, all, number, until};

/// Creates an authority and writes the client's files. Returns a server that needs a client certificate of this authority.
fn new_authority(dir: &Path) -> Arc<ServerConfig> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let cert = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &ca).unwrap();
    for (name, pem) in [("ca", ca.pem()), ("cert", cert.pem()), ("key", key.serialize_pem())] {
        fs::write(dir.join(name), pem).unwrap();
    }
    let mut roots = RootCertStore::empty();
    roots.add(ca.der().clone()).unwrap();
    let provider = sextant_client::crypto_provider();
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build().unwrap();
    let builder = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier);
    Arc::new(
        builder
            .with_single_cert(vec![cert.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()))
            .unwrap(),
    )
}

/// Answers one request. Returns its number if it has the token.
fn serve(stream: impl Read + Write, token: &str) -> Option<u64> {
    let mut stream = BufReader::new(stream);
    let head: Vec<_> =
        stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let mut body = [0; 1000];
    stream.read_exact(&mut body).ok()?;
    let expected = [
        "POST /base/v1/logs HTTP/1.1",
        "x-scope-orgid: anonymous",
        &format!("authorization: Bearer {token}"),
    ];
    let is_allowed = expected.iter().all(|line| head.iter().any(|sent| sent == line));
    let status = if is_allowed { 200 } else { 401 };
    write!(stream.get_mut(), "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").ok()?;
    stream.get_mut().flush().ok()?;
    is_allowed.then(|| number(&body))
}

#[test]
fn a_new_token_and_new_certificates_apply_without_a_restart() {
    let (dir, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let file = |name: &str| dir.path().join(name);
    let url = format!("https://{}/base/", listener.local_addr().unwrap());
    let server = Arc::new(Mutex::new((new_authority(dir.path()), "first", Vec::new())));
    let shared = server.clone();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let (tls, token, stored) = &mut *shared.lock();
            stored
                .extend(serve(StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), socket), token));
        }
    });
    fs::write(file("token"), "\u{feff}first\r\n").unwrap();
    let tls = TlsFiles { ca: Some(file("ca")), identity: Some((file("cert"), file("key"))) };
    let rig = Rig::open(&file("buffer"), 1 << 20);
    rig.deliver(Arc::new(HttpTransport::new(&url, Credentials::Token(file("token")), tls).unwrap()));
    rig.push(Route::OtlpLogs, "n", 0..1);
    rig.wait_until_empty();

    server.lock().1 = "second";
    rig.push(Route::OtlpLogs, "n", 1..2);
    until(|| rig.metric("failing", "") == 1);
    fs::write(file("token"), "second").unwrap();
    rig.wait_until_empty();

    server.lock().0 = new_authority(dir.path());
    rig.push(Route::OtlpLogs, "n", 2..3);
    rig.wait_until_empty();
    assert_eq!(server.lock().2, all(0..3));
}

#[test]
fn bad_urls_and_files_are_named_without_their_secrets() {
    for url in ["sextant:9009", "ftp://a", "http://user:secret@a", "http://a/api/v1/write", "http://a?secret"]
    {
        assert!(!parse_url(url).unwrap_err().contains("secret"), "{url}");
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    fs::write(&path, "hunter2\nhunter3\n").unwrap();
    for (credentials, tls) in [
        (Credentials::Token(path.clone()), TlsFiles::default()),
        (Credentials::None, TlsFiles { ca: Some(path.clone()), identity: None }),
        (Credentials::None, TlsFiles { ca: None, identity: Some((path.clone(), path.clone())) }),
    ] {
        let error = HttpTransport::new("https://127.0.0.1", credentials, tls).err().unwrap();
        assert!(error.contains(path.to_str().unwrap()) && !error.contains("hunter"), "{error}");
    }
}
