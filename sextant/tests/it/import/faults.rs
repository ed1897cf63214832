//! Imports that meet failing servers, limits, credentials and wrong state files.

use std::{fs, sync::Arc};

use axum::{
    Router,
    body::Bytes,
    http::{StatusCode, header::CONTENT_TYPE},
    routing::post,
};
use parking_lot::Mutex;
use prost::Message;
use sextant_proto::{
    remote_read::{Chunk, ChunkedReadResponse, ChunkedSeries, ReadResponse, ReadResult},
    remote_write::{SampleV1, TimeSeriesV1, WriteRequestV1},
};

use super::{OLD, QUIET, dump, expect, import, series, start, write};
use crate::{binary::Sextant, ledger::eventually, security, tls::Authority};

const STREAM: &str = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";
const ONE_SLICE: [&str; 2] = ["--start=0", "--end=0.5"];

/// A server that gives these responses in order, and keeps the requests.
struct Script {
    url: String,
    requests: Arc<Mutex<Vec<Vec<u8>>>>,
    _runtime: tokio::runtime::Runtime,
}

impl Script {
    fn new(responses: Vec<(u16, &'static str, Vec<u8>)>) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let (url, requests) =
            (format!("http://{}", listener.local_addr().unwrap()), Arc::new(Mutex::new(Vec::new())));
        let kept = requests.clone();
        let respond = move |body: Bytes| {
            let mut requests = kept.lock();
            let (status, kind, response) = responses[requests.len().min(responses.len() - 1)].clone();
            requests.push(snap::raw::Decoder::new().decompress_vec(&body).unwrap());
            std::future::ready((StatusCode::from_u16(status).unwrap(), [(CONTENT_TYPE, kind)], response))
        };
        runtime.spawn(async { axum::serve(listener, Router::new().fallback(post(respond))).await });
        Self { url, requests, _runtime: runtime }
    }
}

/// A frame whose chunk has the sample -0 at time 1.
fn frame(encoding: i32) -> Vec<u8> {
    let chunk =
        Chunk { r#type: encoding, data: vec![0, 1, 2, 0x80, 0, 0, 0, 0, 0, 0, 0], ..Chunk::default() };
    let chunked_series = vec![ChunkedSeries { labels: series("m").labels, chunks: vec![chunk] }];
    let message = ChunkedReadResponse { chunked_series, query_index: 0 }.encode_to_vec();
    [&[message.len() as u8][..], &crc32c::crc32c(&message).to_be_bytes(), &message].concat()
}

fn samples(name: &str, times: impl IntoIterator<Item = i64>) -> TimeSeriesV1 {
    let samples = times.into_iter().map(|timestamp| SampleV1 { value: 1.0, timestamp }).collect();
    TimeSeriesV1 { samples, ..series(name) }
}

#[test]
fn broken_responses_are_retried_or_reported() {
    let run = |source: Vec<(u16, &'static str, Vec<u8>)>, statuses: &[u16], args: &[&str]| {
        let destination =
            Script::new(statuses.iter().map(|status| (*status, "text/plain", b"why".into())).collect());
        let (dir, source) = (tempfile::tempdir().unwrap(), Script::new(source));
        let outcome = import(dir.path(), &source.url, &destination.url, &[&ONE_SLICE, args].concat(), "");
        let requests = destination.requests.lock().clone();
        (outcome, requests)
    };
    let (whole, mut corrupt) = (frame(1), frame(1));
    corrupt[10] ^= 1;
    let cut = whole[..whole.len() - 1].to_vec();
    let source = vec![(200, STREAM, cut.clone()), (200, STREAM, corrupt), (200, STREAM, whole.clone())];
    let (outcome, requests) = run(source, &[503, 429, 204], &[]);
    expect(outcome, true, "imported 1 samples");
    assert_eq!(requests, vec![requests[0].clone(); 3]);
    let sample = &WriteRequestV1::decode(&requests[0][..]).unwrap().timeseries[0].samples[0];
    assert_eq!((sample.timestamp, sample.value.to_bits()), (1, (-0.0_f64).to_bits()));

    let plain = ReadResponse { results: vec![ReadResult { timeseries: vec![samples("m", [1, 2, 501])] }] };
    let plain = snap::raw::Encoder::new().compress_vec(&plain.encode_to_vec()).unwrap();
    let too_many = (400, "text/plain", b"exceeded sample limit".to_vec());
    let source = vec![(200, STREAM, frame(9)), too_many.clone(), (200, "application/x-protobuf", plain)];
    expect(run(source, &[204], &[]).0, true, "imported 2 samples");

    for (response, status, text) in [
        ((200, STREAM, cut), 204, "ends within a frame"),
        ((200, "text/html", b"<html>".to_vec()), 204, "its content type is text/html"),
        ((200, "application/x-protobuf", Vec::new()), 204, "invalid remote read response"),
        (too_many, 204, "exceeded sample limit"),
        ((200, STREAM, whole.clone()), 503, "503 Service Unavailable: why"),
        ((200, STREAM, whole.clone()), 302, "302 Found"),
        ((200, STREAM, whole), 202, "--drop-label"),
    ] {
        expect(run(vec![response], &[status], &["--retry-timeout=0"]).0, false, text);
    }
}

#[test]
fn rejected_samples_stop_it_until_the_limit_is_raised() {
    let temporary = tempfile::tempdir().unwrap();
    let (dir, limits) = (temporary.path(), temporary.path().join("limits.yml"));
    fs::write(&limits, "overrides: {copy: {max_label_value_length: 4}}").unwrap();
    let sextant = start(dir, "both", &["--multi-tenancy", &format!("--limits-file={}", limits.display())]);
    write(&sextant.url, vec![samples("m", [OLD * 1000]), samples("longer", [(OLD + 7200) * 1000])]);
    let run = |more: &[&str]| {
        let args = ["--source-tenant=anonymous", "--tenant=copy", "--state-file=state", "--start=2020-09-13"];
        import(dir, &sextant.url, &sextant.url, &[&args, more].concat(), "")
    };
    expect(run(&[]), false, "limit max_label_value_length (4)");
    expect(run(&["--match=m"]), false, "another import, whose --match is");
    fs::write(&limits, "defaults: {}").unwrap();
    let output = eventually("the new limit", || match run(&[]) {
        (true, output) => Ok(output),
        (false, output) => Err(output),
    });
    assert!(
        output.contains("resuming at 2020-09-13T16:00:00Z") && output.contains("imported 2 samples"),
        "{output}"
    );
    assert_eq!(dump(&sextant.url, "copy"), dump(&sextant.url, "anonymous"));
    fs::write(dir.join("state"), "notes").unwrap();
    expect(run(&[]), false, "not the state of an import");
    assert_eq!(fs::read_to_string(dir.join("state")).unwrap(), "notes");
}

#[test]
fn credentials_and_certificates_work_on_both_sides_and_are_not_shown() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    Authority::new(dir, "ca").certify_as(dir, "server", None);
    let auth = security::credentials(dir, "token_file: reads-b.token");
    fs::write(dir.join("reads-b.token"), "token-that-only-the-user-grafana-has-6").unwrap();
    let [cert, key] = [("cert", "crt"), ("key", "key")].map(|(flag, ending)| {
        format!("--tls.{flag}-file={}", dir.join(format!("server.{ending}")).display())
    });
    let sextant = Sextant::spawn(dir, &[QUIET, "--multi-tenancy", &auth, &cert, &key], None).unwrap();
    let url = sextant.url.replace("http:", "https:");
    let token = fs::read_to_string(dir.join("reads-a.token")).unwrap().trim().to_owned();
    fs::write(dir.join("windows.token"), format!("\u{feff}{token}\r\n")).unwrap();

    let source = Script::new(vec![(200, STREAM, frame(1))]);
    let to_sextant =
        |args: &[&str]| import(dir, &source.url, &url, &[&ONE_SLICE, args, &["--tenant=a"]].concat(), "");
    expect(to_sextant(&["--token-file=writes-a.token"]), false, "certificate");
    expect(to_sextant(&["--ca-file=ca.pem", "--token-file=reads-a.token"]), false, "403");
    expect(
        to_sextant(&["--ca-file=ca.pem", "--username=writes-a", "--password-file=writes-a.token"]),
        true,
        "imported 1",
    );

    let destination = Script::new(vec![(204, "text/plain", Vec::new())]);
    let from = |source: &str, args: &[&str]| {
        import(dir, source, &destination.url, &[&ONE_SLICE, args, &["--source-ca-file=ca.pem"]].concat(), "")
    };
    expect(
        from(&url, &["--source-tenant=a", "--source-token-file=windows.token", "--state-file=1"]),
        true,
        "imported 1",
    );
    let secret_url =
        url.replace("://", &format!("://reads-a:{token}@")) + &format!("/prometheus?key={token}");
    for (tenant, success, text) in [("a", true, "imported 1"), ("b", false, "403")] {
        let outcome = from(&secret_url, &["--source-tenant", tenant, "--state-file", tenant]);
        assert!(
            !outcome.1.contains(&token) && !fs::read_to_string(dir.join(tenant)).unwrap().contains(&token)
        );
        expect(outcome, success, text);
    }
}
