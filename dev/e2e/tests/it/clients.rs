//! The binaries as clients: self-signed servers, login pages, retention and body limits.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    path::Path,
    process::Command,
    sync::{Arc, Mutex},
};

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use serde_json::{Value, json};
use sextant_e2e::{Api, Process, binary, free_address, now};
use sextant_testkit::eventually;
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivateKeyDer};

use crate::buffer::run;

/// An HTTPS server that cycles through its responses, with a certificate like that of `openssl req -x509`.
struct Site {
    url: String,
    ca_file: String,
    /// The first line of each request.
    requests: Arc<Mutex<String>>,
}

impl Site {
    fn start(dir: &Path, head: &str, body: &str) -> Self {
        Self::with_responses(dir, &[(head, body)])
    }

    fn with_responses(dir: &Path, responses: &[(&str, &str)]) -> Self {
        let (mut params, key) = (
            CertificateParams::new(["127.0.0.1".to_owned(), "site.test".to_owned()]).unwrap(),
            KeyPair::generate().unwrap(),
        );
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let (certificate, key) =
            (params.self_signed(&key).unwrap(), PrivateKeyDer::Pkcs8(key.serialize_der().into()));
        let tls = Arc::new(
            ServerConfig::builder_with_provider(sextant_client::crypto_provider())
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_no_client_auth()
                .with_single_cert(vec![certificate.der().clone()], key)
                .unwrap(),
        );
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let site = Self { url, ca_file: file(dir, "ca.pem", &certificate.pem()), requests: Arc::default() };
        let responses = Vec::from_iter(responses.iter().map(|(head, body)| {
            format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
        }));
        let responses = Arc::new(Mutex::new(responses.into_iter().cycle()));
        let requests = site.requests.clone();
        let serve = move |socket| {
            let mut stream =
                BufReader::new(StreamOwned::new(ServerConnection::new(tls.clone()).ok()?, socket));
            let head = Vec::from_iter(
                stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()),
            );
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.read_exact(&mut vec![0; length.unwrap_or(0)]).ok()?;
            requests.lock().unwrap().push_str(head.first()?);
            let response = responses.lock().unwrap().next()?;
            stream.get_mut().write_all(response.as_bytes()).ok()
        };
        // A client may keep an unused connection in its pool, which must not hold up the others.
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let serve = serve.clone();
                std::thread::spawn(move || serve(socket));
            }
        });
        site
    }

    fn wait_for(&self, path: &str) {
        eventually(|| {
            self.requests.lock().unwrap().contains(path).then_some(()).ok_or(format!("no request for {path}"))
        });
    }
}

fn file(dir: &Path, name: &str, text: &str) -> String {
    fs::write(dir.join(name), text).unwrap();
    dir.join(name).display().to_string()
}

fn sextant(line: &str) -> (i32, String) {
    run("sextant", &Vec::from_iter(line.split(' ')))
}

#[test]
fn a_certificate_in_the_ca_file_is_trusted() {
    let dir = tempfile::tempdir().unwrap();
    let site = Site::start(dir.path(), "403 Forbidden", "");
    let Site { url, ca_file, .. } = &site;
    let target =
        format!("scheme: https, static_configs: [{{targets: ['{}']}}]", url.trim_start_matches("https://"));
    file(dir.path(), "rules.yml", "groups: [{name: g, rules: [{alert: A, expr: vector(1)}]}]");
    let config = "
        global: {scrape_interval: 1s, evaluation_interval: 1s}
        rule_files: [rules.yml]
        alerting: {alertmanagers: [{TARGET, tls_config: {ca_file: ca.pem}}]}
        scrape_configs:
        - {job_name: a, metrics_path: /plain, TARGET, tls_config: {ca_file: ca.pem}}
        - {job_name: b, metrics_path: /named, TARGET, tls_config: {ca_file: ca.pem, server_name: site.test}}
        - {job_name: c, kubernetes_sd_configs: [{role: node, api_server: 'URL', tls_config: {ca_file: ca.pem}}]}";
    let config = file(dir.path(), "prometheus.yml", &config.replace("TARGET", &target).replace("URL", url));
    let _backend = Process::backend(&["--agent.host-metrics=false", "--agent.scrape-config", &config]);
    run("sextant-agent", &["check", "--agent.url", url, "--agent.tls.ca-file", ca_file, "--data-dir=."]);
    let mut store = Command::new(binary("sextant"));
    store
        .args(["--object-store=s3://bucket", "--data-dir=data", "--http.listen", &free_address()])
        .current_dir(&dir)
        .env_clear();
    store.args(["grpc", "otlp.grpc", "otlp.http", "postgres"].map(|name| format!("--{name}.listen=off")));
    store.envs([
        ("AWS_ENDPOINT", &**url),
        ("AWS_CA_BUNDLE", ca_file),
        ("AWS_ACCESS_KEY_ID", "a"),
        ("AWS_SECRET_ACCESS_KEY", "b"),
    ]);
    assert!(!store.output().unwrap().status.success(), "the bucket denies access");
    for path in ["/plain", "/named", "/api/v1/nodes", "/api/v2/alerts", "/api/v1/write", "/bucket"] {
        site.wait_for(path);
    }
}

#[test]
fn a_drain_that_waits_outlasts_an_election_but_not_a_refusal() {
    let dir = tempfile::tempdir().unwrap();
    let election = ("503 Service Unavailable", "no leader");
    let site = Site::with_responses(dir.path(), &[election, election, ("409 Conflict", "too few")]);
    let (code, text) =
        sextant(&format!("ingester drain a --wait --url {} --ca-file {}", site.url, site.ca_file));
    assert!(code == 1 && text.contains("409 Conflict"), "{text}");
    assert_eq!(site.requests.lock().unwrap().matches("POST").count(), 3);
}

#[test]
fn commands_report_login_pages_and_samples_beyond_retention() {
    let dir = tempfile::tempdir().unwrap();
    let limits = file(dir.path(), "limits.yml", "overrides: {short: {retention: 5h}}");
    let rules = file(
        dir.path(),
        "rules.yml",
        "groups: [{name: g, interval: 1h, rules: [{record: r, expr: vector(1)}]}]",
    );
    let backend = Process::backend(&["--multi-tenancy", "--limits-file", &limits]);
    let (url, start) = (&backend.url, now() as u64 - 12 * 3600);
    let backfill = format!("rules backfill {rules} --start={start} --url={url}");
    let import = format!("import --source={url} --source-tenant=long --start={start}");
    let (code, text) = sextant(&format!("{backfill} --tenant=long"));
    assert!(code == 0 && !text.contains("retention"), "{text}");
    for command in [&backfill, &format!("{import} --url={url}")] {
        let (code, text) = sextant(&format!("{command} --tenant=short"));
        // One more may expire meanwhile.
        let is_counted = [7, 8]
            .iter()
            .any(|count| text.contains(&format!("{count} of them are beyond the tenant's retention")));
        assert!(code == 0 && is_counted, "{text}");
    }
    assert_eq!(sextant(&format!("tenant delete short --url={url}")), (0, "short: deleted\n".to_owned()));

    let operations = [
        "tenant delete a",
        "tenant status a",
        "tenant usage",
        "ingester remove a",
        "status",
        "shards grow 9",
        "changes",
        &import,
    ];
    let mut commands = operations.map(|command| format!("{command} --url")).to_vec();
    commands.push(format!("{backfill} --tenant=long --write-url"));
    for (head, body) in
        [("302 Found\r\nlocation: /login", ""), ("200 OK", "<html>"), ("200 OK", "{}"), ("200 OK", "")]
    {
        let site = Site::start(dir.path(), head, body);
        for command in &commands {
            let (code, text) = sextant(&format!("{command}={} --ca-file={}", site.url, site.ca_file));
            assert!(
                code == 1 && text.contains("whether a proxy asks for a login"),
                "{command}: {head} {body}: {text}"
            );
        }
    }
}

#[test]
fn the_parts_of_large_requests_are_stored_once_across_a_kill() {
    const ROWS: usize = 256;
    let dir = tempfile::tempdir().unwrap();
    let limits = file(dir.path(), "limits.yml", "defaults: {max_request_bytes: 16384}");
    let (mut backend, address) = (Process::backend(&["--limits-file", &limits]), free_address());
    backend.kill();
    let mut agent =
        Process::agent(&backend.url, &["--agent.host-metrics=false", "--agent.otlp.http.listen", &address]);
    agent.wait_until_ready();
    let (time, text) = (format!("{}000000000", now() as u64 - 5), |n: usize| format!("f{n:0300}"));
    let rows = |row: &dyn Fn(usize) -> Value| Vec::from_iter((1..=ROWS).map(row));
    let table = |row: &dyn Fn(usize) -> Value| [vec![json!({})], rows(row)].concat();
    let spans = rows(
        &|n| json!({"traceId": format!("{n:032x}"), "spanId": format!("{n:016x}"), "name": text(n), "startTimeUnixNano": time, "endTimeUnixNano": time}),
    );
    let records = rows(&|_| json!({"timeUnixNano": time, "body": {"stringValue": text(0)}}));
    let points = rows(
        &|n| json!({"timeUnixNano": time, "asInt": 1, "attributes": [{"key": "n", "value": {"stringValue": text(n)}}]}),
    );
    let profile = json!({
        "timeUnixNano": time,
        "sampleType": {"typeStrindex": ROWS + 1, "unitStrindex": ROWS + 2},
        "samples": rows(&|n| json!({"stackIndex": n, "values": [1]})),
    });
    let strings =
        [vec![json!("")], rows(&|n| text(n).into()), vec![json!("inuse_space"), json!("bytes")]].concat();
    let dictionary = json!({
        "stringTable": strings,
        "functionTable": table(&|n| json!({"nameStrindex": n})),
        "locationTable": table(&|n| json!({"lines": [{"functionIndex": n}]})),
        "stackTable": table(&|n| json!({"locationIndices": [n]})),
    });
    let metric = json!({"name": "split", "gauge": {"dataPoints": points}});
    for (path, body) in [
        ("/v1/traces", json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]})),
        ("/v1/logs", json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]})),
        ("/v1/metrics", json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]})),
        (
            "/v1development/profiles",
            json!({"resourceProfiles": [{"scopeProfiles": [{"profiles": [profile, profile]}]}], "dictionary": dictionary}),
        ),
    ] {
        eventually(|| Api(format!("http://{address}")).post(path, &body.to_string()));
    }
    agent.start_with_fault("buffer.before_part=abort@30");
    agent.wait_until_ready();
    backend.start();
    eventually(|| agent.api().get("/healthz", &[]).err().ok_or("the agent still runs".to_owned()));
    agent.start();

    let query = "select (select count(*) from spans) as spans, (select count(*) from logs) as lines, \
        sum(value) as total, count(distinct profile_id) as profiles, count(distinct stack[1]) as functions from profiles";
    let expected =
        json!([[{"spans": ROWS, "lines": ROWS, "total": 2 * ROWS, "profiles": 2, "functions": ROWS}], ROWS]);
    eventually(|| {
        let stored = json!([backend.api().sql(query)?, backend.api().promql("split")?.len()]);
        if stored == expected { Ok(()) } else { Err(stored.to_string()) }
    });
}
