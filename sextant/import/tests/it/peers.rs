//! Imports from a real VictoriaMetrics, and of TSDB blocks as the manual describes it.

use std::{fs, path::Path, process::Command};

use prost::Message;
use reqwest::Method;
use serde_json::{Value, json};
use sextant_proto::remote_write::{Label, WriteRequestV1};
use sextant_testkit::{Process, eventually, free_address, kube::output, needs, program};
use sextant_testkit_fixtures::remote_read::{assert_same, expect, lines, samples};

use crate::{destination, import, received};

/// A multiple of two hours.
const OLD_MS: i64 = 1_600_005_600_000;

fn call(method: Method, url: String, body: Vec<u8>) -> reqwest::Result<String> {
    let request = reqwest::Client::builder().no_proxy().build()?.request(method, url).body(body);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { request.send().await?.error_for_status()?.text().await })
}

/// The last of `flags` gets a free address.
fn serve(dir: &Path, name: &str, flags: &str) -> (Process, String) {
    let (address, mut command) = (free_address(), Command::new(program(name)));
    command.args(format!("{flags}={address}").split(' ')).current_dir(dir);
    let mut process = Process::logged(&mut command, &dir.join("log.txt")).unwrap();
    process.ready(|| call(Method::GET, format!("http://{address}/-/ready"), Vec::new())).unwrap();
    (process, format!("http://{address}"))
}

#[needs(program = "victoria-metrics")]
#[test]
fn victoria_metrics_is_recognised_and_gives_every_sample_once() {
    let (dir, to) = (tempfile::tempdir().unwrap(), destination());
    let (_process, url) = serve(dir.path(), "victoria-metrics", "-retentionPeriod=100y -httpListenAddr");
    let mut odd = samples("odd.name", OLD_MS - 2..OLD_MS + 3);
    odd.labels.push(Label { name: "a.b".into(), value: "é\"\\\n&".into() });
    let values = [0.1, f64::INFINITY, -12_345.678, f64::NEG_INFINITY, sextant_model::stale_nan()];
    odd.samples.iter_mut().zip(values).for_each(|(sample, value)| sample.value = value);
    let all = vec![odd, samples("long", (0..25_000).map(|n| OLD_MS + 500 * n))];
    let request = WriteRequestV1 { timeseries: all.clone(), metadata: Vec::new() }.encode_to_vec();
    call(
        Method::POST,
        format!("{url}/api/v1/write"),
        snap::raw::Encoder::new().compress_vec(&request).unwrap(),
    )
    .unwrap();
    eventually(|| {
        let get = |path| call(Method::GET, format!("{url}{path}"), Vec::new()).unwrap();
        let [_, exported] =
            ["/internal/force_flush", "/api/v1/export?match[]=long&match[]=odd.name"].map(get);
        (exported.lines().count() == 2).then_some(()).ok_or(exported)
    });

    expect(import(dir.path(), &url, &to.url, &[], "import.write=abort@2"), false, "");
    expect(import(dir.path(), &url, &to.url, &[], ""), true, "imported 25005 samples");
    assert_same(&lines(received(&to)), &lines(all));
    let (export, selector) = (format!("{url}/prometheus/api/v1/export"), r#"--match={"a.b"="é\"\\\n&"}"#);
    expect(import(dir.path(), &export, &to.url, &[selector], ""), true, "imported 5 samples");
}

#[needs(program = "prometheus", program = "promtool")]
#[test]
fn blocks_with_thanos_metadata_are_imported_through_prometheus() {
    let (temporary, to) = (tempfile::tempdir().unwrap(), destination());
    // Further apart than Prometheus' default retention.
    let (dir, times) = (temporary.path(), [OLD_MS, OLD_MS + 60_000, OLD_MS + 40 * 86_400_000]);
    fs::write(dir.join("m.txt"), times.map(|ms| format!("m 1 {}\n", ms / 1000)).concat() + "# EOF\n")
        .unwrap();
    // Twice, since a bucket has the sources of a compacted block for a while.
    for _ in 0..2 {
        let args = ["tsdb", "create-blocks-from", "openmetrics", "m.txt", "blocks"];
        output(Command::new(program("promtool")).args(args).current_dir(dir), "").unwrap();
    }
    for block in fs::read_dir(dir.join("blocks")).unwrap().map(|entry| entry.unwrap().path()) {
        let Ok(meta) = fs::read(block.join("meta.json")) else { continue };
        let mut meta: Value = serde_json::from_slice(&meta).unwrap();
        meta["thanos"] =
            json!({"labels": {"cluster": "eu"}, "downsample": {"resolution": 0}, "source": "sidecar"});
        fs::write(block.join("meta.json"), meta.to_string()).unwrap();
        fs::remove_file(block.join("tombstones")).unwrap();
    }
    let flags = "--config.file=/dev/null --storage.tsdb.path=blocks --storage.tsdb.retention.time=100y --web.listen-address";
    let (_process, url) = serve(dir, "prometheus", flags);
    expect(import(dir, &url, &to.url, &["--label=cluster=eu"], ""), true, "imported 3 samples");
    let mut expected = samples("m", times);
    expected.labels.push(Label { name: "cluster".into(), value: "eu".into() });
    assert_same(&lines(received(&to)), &lines(vec![expected]));
}
