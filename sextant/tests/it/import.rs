//! `sextant import` from Prometheus and from another Sextant.

mod faults;

use std::{fmt::Write, fs, path::Path, process::Command};

use prost::Message;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::{Histogram, ResetHint, Span, stale_nan};
use sextant_proto::{
    remote_read::{LabelMatcher, LabelMatcherType, ReadQuery, ReadRequest, ReadResponse, ResponseType},
    remote_write::{self as wire, SampleV1, TimeSeriesV1, WriteRequestV1},
};
use sextant_testkit::{free_port, needs, program};
use sextant_testkit_fixtures::remote_read::{BOUNDS, assert_same, expect, lines, series};

use crate::binary::{Sextant, binary};

const QUIET: &str = "--agent.host-metrics=false";
/// A multiple of two hours, in Unix seconds.
const OLD: i64 = 1_600_005_600;

fn start(dir: &Path, name: &str, args: &[&str]) -> Sextant {
    fs::create_dir_all(dir.join(name)).unwrap();
    Sextant::start(&dir.join(name), &[&[QUIET], args].concat(), None)
}

/// Runs an import in `dir`. Returns whether it succeeded, and all that it printed.
fn import(dir: &Path, source: &str, url: &str, args: &[&str], fault: &str) -> (bool, String) {
    let mut command = Command::new(binary());
    command.args(["import", "--source", source, "--url", url]).args(args).current_dir(dir);
    let out = command.env("SEXTANT_FAULT", fault).env("no_proxy", "*").output().unwrap();
    (out.status.success(), String::from_utf8_lossy(&[out.stderr, out.stdout].concat()).into_owned())
}

fn post(url: String, tenant: &str, message: &impl Message) -> Vec<u8> {
    let body = snap::raw::Encoder::new().compress_vec(&message.encode_to_vec()).unwrap();
    let request = reqwest::blocking::Client::new().post(url).header("X-Scope-OrgID", tenant).body(body);
    let response = request.header("Content-Type", "application/x-protobuf").send().unwrap();
    assert!(response.status().is_success(), "{}", response.text().unwrap());
    response.bytes().unwrap().into()
}

fn write(url: &str, timeseries: Vec<TimeSeriesV1>) {
    post(format!("{url}/api/v1/write"), "anonymous", &WriteRequestV1 { timeseries, metadata: Vec::new() });
}

fn read_body(url: &str, tenant: &str, kind: ResponseType) -> Vec<u8> {
    let all =
        LabelMatcher { r#type: LabelMatcherType::Regex as i32, name: "__name__".into(), value: ".+".into() };
    let query = ReadQuery { start_timestamp_ms: 0, end_timestamp_ms: i64::MAX / 2, matchers: vec![all] };
    let request = ReadRequest { queries: vec![query], accepted_response_types: vec![kind as i32] };
    post(format!("{url}/api/v1/read"), tenant, &request)
}

fn dump(url: &str, tenant: &str) -> Vec<String> {
    let body =
        snap::raw::Decoder::new().decompress_vec(&read_body(url, tenant, ResponseType::Samples)).unwrap();
    lines(ReadResponse::decode(&body[..]).unwrap().results.remove(0).timeseries)
}

const AWKWARD_SAMPLES: usize = 5 * 150;

/// Floats of any bits and each kind of histogram, with staleness markers, within 20 minutes.
fn awkward_series(start_ms: i64) -> Vec<TimeSeriesV1> {
    let mut rng = StdRng::seed_from_u64(23);
    let mut all = ["floats", "integer", "float", "gauge", "custom"].map(series);
    let (mut t, mut buckets) = (start_ms, [0.0; 4]);
    for i in 0..150 {
        t += if i == 70 { 600_000 } else { rng.random_range(1..=1 << (i % 15)) };
        let special = [stale_nan(), f64::NAN, f64::INFINITY, f64::MIN_POSITIVE, 0.0, 0.0, 1.0];
        let value = special.get(i % 20).copied().unwrap_or_else(|| f64::from_bits(rng.random()));
        all[0].samples.push(SampleV1 { value, timestamp: t });
        let reset = f64::from(i != 100);
        buckets = buckets.map(|count| count * reset + f64::from(rng.random_range(1..=1 << (i % 30))));
        let h = Histogram {
            integer: true,
            schema: if i < 120 { 3 } else { -2 },
            zero_threshold: if i < 60 { 2_f64.powi(-128) } else { 0.001 },
            zero_count: buckets[0],
            count: buckets.iter().sum(),
            sum: rng.random(),
            positive_spans: vec![Span { offset: -5, length: 1 }, Span { offset: 70, length: 1 }],
            positive_buckets: buckets[1..3].to_vec(),
            negative_spans: vec![Span { offset: 2, length: 1 }],
            negative_buckets: vec![buckets[3]],
            ..Histogram::default()
        };
        let custom = Histogram {
            integer: true,
            schema: -53,
            count: h.count,
            sum: h.sum,
            custom_values: BOUNDS.into(),
            positive_spans: vec![Span { offset: 0, length: 4 }],
            positive_buckets: buckets.to_vec(),
            ..Histogram::default()
        };
        let float =
            Histogram { integer: false, count: h.count + 0.5, zero_count: h.zero_count + 0.5, ..h.clone() };
        let gauge = Histogram { reset_hint: ResetHint::Gauge, ..h.clone() };
        for (series, h) in all[1..].iter_mut().zip([h, float, gauge, custom]) {
            let stale = Histogram { sum: stale_nan(), integer: h.integer, ..Histogram::default() };
            series
                .histograms
                .push(wire::Histogram::of(t, if matches!(i, 30 | 31 | 149) { &stale } else { &h }));
        }
    }
    all.into()
}

#[needs(program = "prometheus", program = "promtool")]
#[test]
fn a_killed_import_from_prometheus_resumes_and_copies_every_bit() {
    let temporary = tempfile::tempdir().unwrap();
    let (dir, mut text) = (temporary.path(), String::new());
    // Six hours, with a sample on each border of a slice.
    for (pod, minute) in (0..5).flat_map(|pod| (0..=360).map(move |minute| (pod, minute))) {
        writeln!(text, "old{{job=\"j\",pod=\"p{pod}\"}} {}.25 {}", minute * pod, OLD + 60 * minute).unwrap();
    }
    fs::write(dir.join("old.txt"), text + "# EOF\n").unwrap();
    let mut promtool = Command::new(program("promtool"));
    let out = promtool
        .args(["tsdb", "create-blocks-from", "openmetrics", "old.txt", "tsdb"])
        .current_dir(dir)
        .output();
    assert!(out.as_ref().unwrap().status.success(), "{out:?}");
    let (port, config) = (free_port(), "global: {external_labels: {cluster: c}}");
    let flags = ["--storage.tsdb.retention.time=100y", "--enable-feature=native-histograms"];
    let _prometheus = crate::clients::start_prometheus(dir, config, port, &flags);
    let source = format!("http://127.0.0.1:{port}");
    let sextant = start(dir, "to", &["--multi-tenancy"]);
    write(&source, awkward_series((OLD + 400 * 86_400) * 1000));
    let (mut expected, total) = (dump(&source, "any"), 5 * 361 + AWKWARD_SAMPLES);
    // Prometheus 3.5 has custom bounds only in its chunks.
    let is_custom = |line: &str| line.starts_with("__name__=custom");
    for line in expected.iter_mut().filter(|line| is_custom(line)) {
        *line = line.replace("custom_values: []", &format!("custom_values: {BOUNDS:?}"));
    }
    assert_eq!(expected.len(), total);

    let run = |args: &[&str], fault| import(dir, &source, &sextant.url, args, fault);
    // First before a slice's write, then between a write and its record.
    expect(run(&["--tenant=a"], "import.write=abort@2"), false, "% at 2020-09-13T16:00:00Z, 600 samples");
    expect(run(&["--tenant=a"], "import.before_save=abort@2"), false, "resuming at 2020-09-13T16:00:00Z");
    assert_eq!(dump(&sextant.url, "a").len(), 1800);
    // The repeated slice is in a block by now.
    assert_eq!(crate::ledger::flush(&sextant, Some("a")).0, 204);
    expect(run(&["--tenant=a"], ""), true, &format!("imported {total} samples"));
    assert_same(&dump(&sextant.url, "a"), &expected);
    expect(run(&["--tenant=a"], "import.write=abort"), true, "already imported");

    let plain = ["--tenant=b", "--no-streaming", "--start=2020-09-13", "--match={__name__=~'[^c].*'}"];
    expect(run(&plain, ""), true, "100% at");
    expected.retain(|line| !is_custom(line));
    assert_same(&dump(&sextant.url, "b"), &expected);

    let (start, end) = (format!("--start={}", OLD + 60), format!("--end={}", OLD + 120));
    let labels = ["--label=env=prod", "--label=pod=other", "--drop-label=cluster"];
    let selection = ["--tenant=c", "--match=old{pod='p0'}", "--match={pod=~'p[9]'}", &start, &end];
    expect(run(&[&selection[..], &labels].concat(), ""), true, "imported 2 samples");
    let line =
        |s: i64| format!("__name__=old,env=prod,job=j,pod=p0 {} {:x}", (OLD + s) * 1000, 0.25_f64.to_bits());
    assert_eq!(dump(&sextant.url, "c"), [line(60), line(120)]);
}

#[test]
fn own_chunks_are_copied_and_mutations_of_them_are_survived() {
    let dir = tempfile::tempdir().unwrap();
    let sextant = start(dir.path(), "both", &["--multi-tenancy"]);
    // More than one request holds.
    let samples = (0..40_000).map(|i| SampleV1 { value: i as f64, timestamp: OLD * 1000 + i }).collect();
    write(&sextant.url, awkward_series(OLD * 1000));
    let stream = read_body(&sextant.url, "anonymous", ResponseType::StreamedXorChunks);
    write(&sextant.url, vec![TimeSeriesV1 { samples, ..series("long") }]);
    let args = ["--source-tenant=anonymous", "--tenant=copy"];
    expect(import(dir.path(), &sextant.url, &sextant.url, &args, ""), true, "imported 40750 samples");
    assert_same(&dump(&sextant.url, "copy"), &dump(&sextant.url, "anonymous"));

    assert_eq!(sextant_import::fuzz_response(&stream), AWKWARD_SAMPLES);
    let (mut rest, mut rng) = (&stream[..], StdRng::seed_from_u64(1));
    while !rest.is_empty() {
        let length = prost::decode_length_delimiter(&mut rest).unwrap();
        let frame = &rest[4..4 + length];
        assert_eq!(sextant_import::fuzz_response(frame), 150);
        for round in 0..60 {
            let mut mutated = frame.to_vec();
            mutated[rng.random_range(0..if round % 2 == 0 { 100 } else { length })] = rng.random();
            sextant_import::fuzz_response(&mutated);
        }
        rest = &rest[4 + length..];
    }
}
