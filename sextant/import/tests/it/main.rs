//! Imports between scripted servers. Each runs in a child process, so that it can be killed and its output can be read.

mod peers;

use std::{
    fs,
    path::Path,
    process::{Command, ExitCode},
};

use prost::Message;
use sextant_proto::{
    remote_read::{LabelMatcherType, ReadRequest, ReadResponse, ReadResult},
    remote_write::{Label, TimeSeriesV1, WriteRequestV1},
};
use sextant_testkit_fixtures::remote_read::{
    BOUNDS, ONE_SLICE, STREAM, Script, assert_same, expect, frame, lines, samples,
};

#[test]
#[ignore = "child process entry point"]
fn child() -> ExitCode {
    let Ok(args) = std::env::var("IMPORT_ARGS") else { return ExitCode::SUCCESS };
    sextant_import::run(&sextant_import::command().get_matches_from(args.lines()))
}

/// Runs an import in `dir`. Returns whether it succeeded, and all that it printed.
fn import(dir: &Path, source: &str, url: &str, args: &[&str], fault: &str) -> (bool, String) {
    let args = [&["import", "--source", source, "--url", url], args].concat().join("\n");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "child", "--ignored"]).current_dir(dir);
    let out = command
        .envs([("IMPORT_ARGS", &*args), ("SEXTANT_FAULT", fault), ("no_proxy", "*")])
        .output()
        .unwrap();
    (out.status.success(), String::from_utf8_lossy(&[out.stderr, out.stdout].concat()).into_owned())
}

fn plain(series: TimeSeriesV1) -> (u16, &'static str, Vec<u8>) {
    let response = ReadResponse { results: vec![ReadResult { timeseries: vec![series] }] }.encode_to_vec();
    (200, "application/x-protobuf", snap::raw::Encoder::new().compress_vec(&response).unwrap())
}

fn destination() -> Script {
    Script::new(vec![(204, "text/plain", Vec::new())])
}

/// The series that have arrived since the last call.
fn received(destination: &Script) -> Vec<TimeSeriesV1> {
    let mut requests = destination.requests.lock();
    requests.drain(..).flat_map(|body| WriteRequestV1::decode(&body[..]).unwrap().timeseries).collect()
}

/// The files are the two responses of Prometheus 3.5 to one read: floats and each kind of histogram, with staleness markers.
#[test]
fn chunks_are_decoded_as_prometheus_decodes_them() {
    let plain = snap::raw::Decoder::new().decompress_vec(include_bytes!("recorded/samples.bin")).unwrap();
    let mut expected = ReadResponse::decode(&plain[..]).unwrap().results.remove(0).timeseries;
    // Only its chunks have custom bounds.
    let histograms = expected.iter_mut().flat_map(|series| &mut series.histograms);
    histograms.filter(|h| h.schema == -53).for_each(|h| h.custom_values = BOUNDS.into());
    let source = Script::new(vec![(200, STREAM, include_bytes!("recorded/chunks.bin").into())]);
    let (dir, to) = (tempfile::tempdir().unwrap(), destination());
    expect(import(dir.path(), &source.url, &to.url, &["--end=3600"], ""), true, "imported 250 samples");
    assert_same(&lines(received(&to)), &lines(expected));
}

#[test]
fn a_killed_import_repeats_only_its_unrecorded_slice() {
    let source = Script::new(vec![plain(samples("m", [499, 500, 999, 1000, 1999, 2000, 9000, 9001]))]);
    let (dir, to) = (tempfile::tempdir().unwrap(), destination());
    let args = ["--start=0.5", "--end=9", "--step=1s", "--state-file=state"];
    for (fault, success, text, times) in [
        ("import.write=abort@2", false, "2 samples", vec![500, 999]),
        ("import.before_save=abort@2", false, "resuming at 1970-01-01T00:00:01Z", vec![1000, 1999, 2000]),
        ("", true, "imported 6 samples", vec![2000, 9000]),
        ("", true, "already imported", vec![]),
    ] {
        expect(import(dir.path(), &source.url, &to.url, &args, fault), success, text);
        assert_eq!(lines(received(&to)), lines(vec![samples("m", times)]), "{text}");
    }
    expect(import(dir.path(), &source.url, &to.url, &args[1..], ""), false, "whose --start is 500");
    fs::write(dir.path().join("state"), "notes").unwrap();
    expect(import(dir.path(), &source.url, &to.url, &args, ""), false, "not the state of an import");
}

#[test]
fn a_long_series_is_selected_relabeled_and_split() {
    let labeled = |pairs: [(&str, &str); 2]| {
        let mut series = samples("m", 1..=40_000);
        series.labels.extend(pairs.map(|(name, value)| Label { name: name.into(), value: value.into() }));
        series
    };
    let source = Script::new(vec![plain(labeled([("pod", "p"), ("replica", "1")]))]);
    let (dir, to) = (tempfile::tempdir().unwrap(), destination());
    let args = ["--end=40", "--match={pod=~'p'}", "--label=env=e", "--label=pod=q", "--drop-label=replica"];
    expect(import(dir.path(), &source.url, &to.url, &args, ""), true, "imported 40000 samples");
    let query = ReadRequest::decode(&source.requests.lock()[0][..]).unwrap().queries.remove(0);
    let matchers = Vec::from_iter(query.matchers.iter().map(|m| (&*m.name, m.r#type, &*m.value)));
    assert_eq!(matchers, [("pod", LabelMatcherType::Regex as i32, "p")]);
    assert_eq!((query.start_timestamp_ms, query.end_timestamp_ms, to.requests.lock().len()), (0, 40_000, 2));
    assert_same(&lines(received(&to)), &lines(vec![labeled([("env", "e"), ("pod", "p")])]));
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

    let too_many = (400, "text/plain", b"exceeded sample limit".to_vec());
    let source = vec![(200, STREAM, frame(9)), too_many.clone(), plain(samples("m", [1, 2, 501]))];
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
