//! `http_config`, and secrets in errors.

use std::{fs, process::Command, sync::Arc};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::signature::{KeyPair, RSA_PKCS1_2048_8192_SHA256, RsaKeyPair, UnparsedPublicKey};
use serde_json::{Value, json};
use sextant_alert_receivers::{Courier, DeliveryError};
use sextant_testkit::{kube::output, needs};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        RootCertStore, ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        server::WebPkiClientVerifier,
    },
};

use crate::rig::{Config, Sink, certificate, firing, integration, notify, operator};

#[tokio::test]
async fn files_are_read_at_each_use() {
    let (sink, dir) = (Sink::start().await, tempfile::tempdir().unwrap());
    let keys = "url_file: url, http_config: {authorization: {credentials_file: token}, http_headers: {X-Key: {files: [token]}}}";
    let webhook = Config::single("webhook", keys).first(&Courier::default(), &operator(&dir));
    let error = notify(&webhook, &firing(&[])).await.unwrap_err();
    assert!(
        matches!(&error, DeliveryError::Retryable { reason, .. } if reason.contains("url_file: cannot read")),
        "{error}"
    );
    for token in ["first", "second"] {
        fs::write(dir.path().join("url"), format!("{}/{token}\n", sink.url)).unwrap();
        let utf16: Vec<_> =
            format!("\u{feff}{token}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(dir.path().join("token"), utf16).unwrap();
        notify(&webhook, &firing(&[])).await.unwrap();
        let request = &sink.take()[0];
        let expected = [&format!("/{token}"), &format!("Bearer {token}"), token];
        assert_eq!([&request.uri, request.header("authorization"), request.header("x-key")], expected);
    }
}

#[tokio::test]
async fn oauth2_tokens_are_kept_until_they_are_refused() {
    let (sink, issuer) = (Sink::start().await, Sink::start().await);
    let oauth2 = format!("client_id: id, client_secret: s, scopes: [a, b], token_url: '{}'", issuer.url);
    let webhook =
        integration("webhook", &format!("url: '{}', http_config: {{oauth2: {{{oauth2}}}}}", sink.url));
    issuer.respond(200, &[], r#"{"access_token":"one","expires_in":3600}"#);
    issuer.respond(401, &[], "");
    issuer.respond(200, &[], r#"{"access_token":"two"}"#);
    notify(&webhook, &firing(&[])).await.unwrap();
    sink.respond(401, &[], "");
    notify(&webhook, &firing(&[])).await.unwrap();
    let sent: Vec<_> = sink.take().iter().map(|request| request.header("authorization").to_owned()).collect();
    assert_eq!(sent, ["Bearer one", "Bearer one", "Bearer two"]);
    let asked: Vec<_> = issuer
        .take()
        .iter()
        .map(|request| format!("{} {}", request.header("authorization"), request.body))
        .collect();
    let in_header = "Basic aWQ6cw== grant_type=client_credentials&scope=a+b";
    assert_eq!(
        asked,
        [in_header, in_header, " client_id=id&client_secret=s&grant_type=client_credentials&scope=a+b"]
    );
}

#[needs(program = "openssl")]
#[tokio::test]
async fn oauth2_assertions_are_signed() {
    let sink = Sink::start().await;
    let pem = output(Command::new("openssl").args(["genpkey", "-algorithm", "RSA"]), "").unwrap();
    let grant = "grant_type: 'urn:ietf:params:oauth:grant-type:jwt-bearer'";
    let oauth2 = format!(
        "{grant}, client_id: id, client_certificate_key: {pem:?}, claims: {{a: 1}}, token_url: '{}'",
        sink.url
    );
    sink.respond(200, &[], r#"{"access_token":"one"}"#);
    let webhook =
        integration("webhook", &format!("url: '{}', http_config: {{oauth2: {{{oauth2}}}}}", sink.url));
    notify(&webhook, &firing(&[])).await.unwrap();
    let form = sink.take().remove(0).body;
    let (_, assertion) =
        form_urlencoded::parse(form.as_bytes()).find(|(name, _)| name == "assertion").unwrap();
    let (signed, signature) = assertion.rsplit_once('.').unwrap();
    let decode = |text| BASE64_URL_SAFE_NO_PAD.decode(text).unwrap();
    let key =
        RsaKeyPair::from_pkcs8(PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap().secret_der()).unwrap();
    UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key())
        .verify(signed.as_bytes(), &decode(signature))
        .unwrap();
    let claims: Value = serde_json::from_slice(&decode(signed.split_once('.').unwrap().1)).unwrap();
    assert_eq!(json!([claims["iss"], claims["aud"], claims["a"]]), json!(["id", sink.url, 1]));
}

#[tokio::test]
async fn redirects_and_proxies() {
    let (sink, other) = (Sink::start().await, Sink::start().await);
    let send = async |http: &str| {
        notify(
            &integration("webhook", &format!("url: '{}/a', http_config: {{{http}}}", sink.url)),
            &firing(&[]),
        )
        .await
    };
    sink.respond(308, &[("location", "/b")], "");
    sink.respond(307, &[("location", &other.url)], "");
    send("bearer_token: t, http_headers: {X-Key: {secrets: [k]}}").await.unwrap();
    let (same, foreign) = (&sink.take()[1], &other.take()[0]);
    let headers = ["authorization", "x-key", "idempotency-key"];
    assert_eq!(headers.map(|name| same.header(name)), ["Bearer t", "k", "00ff"]);
    assert_eq!((headers.map(|name| foreign.header(name)), &foreign.body), (["", "", "00ff"], &same.body));

    sink.respond(307, &[("location", &other.url)], "");
    assert!(send("follow_redirects: false").await.unwrap_err().to_string().contains("307"));

    let proxy = format!("proxy_url: '{}'", other.url.replace("//", "//u:p@"));
    send(&format!("{proxy}, no_proxy: 127.0.0.1")).await.unwrap();
    send(&proxy).await.unwrap();
    let [proxied] = other.take().try_into().unwrap();
    assert_eq!(
        (proxied.header("proxy-authorization"), &proxied.uri),
        ("Basic dTpw", &format!("{}/a", sink.url))
    );
}

#[tokio::test]
async fn mutual_tls() {
    let (sink, dir, provider) = (Sink::start().await, certificate(), sextant_client::crypto_provider());
    let cert = CertificateDer::from_pem_file(dir.path().join("cert.pem")).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(cert.clone()).unwrap();
    let clients =
        WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build().unwrap();
    let clients = Arc::new(sextant_client::ClientVerifier { chains: clients, cas: vec![cert.clone()] });
    let server = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.path().join("key.pem")).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(
        server.with_client_cert_verifier(clients).with_single_cert(vec![cert], key).unwrap(),
    ));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, behind) = (listener.local_addr().unwrap(), sink.url.replace("http://", ""));
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(socket).await else { continue };
            _ = tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(&behind).await.unwrap())
                .await;
        }
    });
    for (tls, is_delivered) in [
        ("IDENTITY, ca_file: cert.pem, server_name: sink.test", true),
        ("IDENTITY, insecure_skip_verify: true, max_version: TLS12", true),
        ("IDENTITY, ca_file: cert.pem", false),
        ("IDENTITY, server_name: sink.test", false),
        ("ca_file: cert.pem, server_name: sink.test", false),
    ] {
        let tls = tls.replace("IDENTITY", "cert_file: cert.pem, key_file: key.pem");
        let config = Config::single(
            "webhook",
            &format!("url: 'https://{address}', http_config: {{tls_config: {{{tls}}}}}"),
        );
        let result = notify(&config.first(&Courier::default(), &operator(&dir)), &firing(&[])).await;
        assert_eq!(
            (result.is_ok(), sink.take().len()),
            (is_delivered, usize::from(is_delivered)),
            "{tls}: {result:?}"
        );
    }
}

#[tokio::test]
async fn errors_hold_no_secret() {
    let sink = Sink::start().await;
    let fail = async |kind, keys: &str| {
        notify(&integration(kind, &keys.replace("SINK", &sink.url)), &firing(&[]))
            .await
            .unwrap_err()
            .to_string()
    };
    sink.respond(400, &[], "no such\nchannel");
    let host = sink.url.replace("http://", "");
    assert_eq!(
        fail("slack", "api_url: 'SINK/hunter2'").await,
        format!("{host} responded with 400 Bad Request: no such channel")
    );
    for (kind, keys, echo) in [
        ("webhook", "url: 'SINK/a/hunter2'", r#"{"path": "\/a\/hunter2"}"#),
        ("webhook", "url: 'SINK?key=hunter2'", "bad key HUNTER2"),
        (
            "webhook",
            "url: 'SINK', http_config: {basic_auth: {username: u, password: hunter2}}",
            "dTpodW50ZXIy",
        ),
        ("telegram", "api_url: 'SINK', bot_token: '1:hunter2', chat_id: 1", "/bot1%3Ahunter2/"),
        ("pagerduty", "url: 'SINK', routing_key: 'hunter{{ 2 }}'", "invalid key hunter2"),
    ] {
        sink.respond(500, &[], echo);
        assert!(
            fail(kind, keys).await.ends_with("(the response is not shown, as it may hold a secret)"),
            "{keys}"
        );
    }
    let closed = sextant_testkit::free_address();
    for (keys, words) in [
        (&*format!("url: 'http://u:hunter2@{closed}/hunter2?hunter2'"), "refused"),
        (r#"url: 'SINK/{{ template "hunter2" }}'"#, "template"),
    ] {
        let error = fail("webhook", keys).await;
        assert!(error.contains(words) && !error.contains("hunter2"), "{error}");
    }
}
