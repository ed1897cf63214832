//! On every read route, a partial result is marked, and equals the result without the data that is lost.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use futures::StreamExt;
use reqwest::blocking::RequestBuilder;
use sextant_security::routes;
use tokio_postgres::{AsyncMessage, NoTls};

use super::{ADMIN, Batch, PLACES, Server, comparable, post, reads, request, split, token};
use crate::{
    binary::{Sextant, binary},
    cluster::Cluster,
};

const HEADER: &str = "x-sextant-partial-response";
/// The JSON keys that mark a partial result, one that the manifest still knows, and one that depends on the number of queriers.
const MARKS: [&str; 5] = ["warnings", "status", "message", "maxTime", "peakSamples"];
/// The routes whose responses have such a key.
const WITH_FIELD: &str = "/api/v1/query /api/v1/series /api/v1/label /api/v1/metadata /loki/api/v1/query /loki/api/v1/label \
    /loki/api/v1/series /tempo/api/v2/traces /tempo/api/metrics /jaeger/api/traces /api/v1/resources /api/v1/diagnosis";

struct Answer {
    /// What is compared.
    content: String,
    body: String,
    error: Option<String>,
    mark: Option<String>,
}

/// Sends a line of `reads.txt`.
fn ask(sextant: &Sextant, line: &str, with: impl Fn(RequestBuilder) -> RequestBuilder) -> Answer {
    let (read, options) = line.split_once(" # ").unwrap_or((line, ""));
    let response = with(request(sextant, read)).send().unwrap();
    let header = |name| response.headers().get(name).map(|value| value.to_str().unwrap().to_owned());
    let (mark, error) = (header("x-sextant-partial-result"), header("grpc-message"));
    let response = (response.status().as_u16(), response.bytes().unwrap().to_vec());
    let body = String::from_utf8_lossy(&response.1).into_owned();
    let content = comparable(&response, &Vec::from_iter(options.split(' ').chain(MARKS)));
    Answer { content, error: error.or_else(|| (response.0 >= 500).then(|| body.clone())), body, mark }
}

fn violation(line: &str, partial: &Answer, expected: &Answer) -> Option<String> {
    let has_field = WITH_FIELD.split(' ').any(|path| line.starts_with(path))
        && partial.content.starts_with("200")
        && !partial.body.contains(r#""total":0"#);
    let is_marked = partial.mark.is_some() && (!has_field || partial.body.contains("partial result: "));
    (!is_marked || partial.content != expected.content).then(|| {
        format!(
            "{line}\n  {:?}\n  got      {}\n  expected {}",
            partial.mark, partial.content, expected.content
        )
    })
}

/// The HTTP and gRPC reads of stored rows.
fn reads_of_rows(start: i64) -> Vec<String> {
    let others = ["postgres", "/loki/api/v1/tail", "/alertmanager", "/api/mcp"];
    let mut reads = reads(start);
    // Data is deleted on the strength of these, so they are never partial.
    reads.retain(|line| !line.contains("/metric_names_stats") && !line.contains("/preview"));
    reads.retain(|line| !line.contains("CONSTANT") && !others.iter().any(|path| line.starts_with(path)));
    reads.iter().map(|line| line.replace("diagnosis ", "diagnosis timeout=10m&")).collect()
}

fn write(sextant: &Sextant, start: i64, round: i64) {
    let writes = (0..PLACES.len()).flat_map(|place| Batch { place, round, time: start + 7 * round }.writes());
    for (path, body) in writes.filter(|(path, _)| !path.starts_with("/alertmanager")) {
        post(sextant, &path, &body).bearer_auth(ADMIN).send().unwrap().error_for_status().unwrap();
    }
}

fn block_files(path: &Path) -> BTreeSet<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| block_files(&entry.unwrap().path())).collect(),
        Err(_) => ["blocks", "anonymous"]
            .iter()
            .all(|name| path.iter().any(|part| part == *name))
            .then(|| path.to_owned())
            .into_iter()
            .collect(),
    }
}

#[test]
fn damaged_blocks_are_left_out_on_request() {
    let (mut damaged, reference, start) =
        (Server::start(), Server::start(), sextant_model::clock::now_s() - 60);
    let store = |server: &Server, round| {
        write(&server.sextant, start, round);
        server.write("/api/v1/admin/flush", "");
        block_files(server.dir.path())
    };
    let (_, kept, all) = (store(&reference, 0), store(&damaged, 0), store(&damaged, 1));
    damaged.sextant.kill();
    for (n, file) in all.difference(&kept).enumerate() {
        let flipped = Vec::from_iter(fs::read(file).unwrap().iter().map(|byte| !byte));
        if n % 3 == 0 { fs::remove_file(file) } else { fs::write(file, flipped) }.unwrap();
    }
    let (damaged, mut found) = (Server::start_in(damaged.dir), Vec::new());
    for (n, line) in reads_of_rows(start).into_iter().enumerate() {
        let token = if n % 3 == 2 { &token(0) } else { ADMIN };
        // It comes first, so that the next request would find it in a cache.
        let partial = ask(&damaged.sextant, &line, |r| r.bearer_auth(token).header(HEADER, "true"));
        let [whole, expected] =
            [&damaged, &reference].map(|server| ask(&server.sextant, &line, |r| r.bearer_auth(token)));
        if whole.error.is_none() && partial.mark.is_none() && whole.content == partial.content {
            // The read needs no block.
            assert!(!WITH_FIELD.split(' ').any(|path| line.starts_with(path)), "{line}");
            continue;
        }
        if !whole.error.as_ref().unwrap_or(&whole.body).contains("partial_response") {
            found.push(format!("{line}\n  does not name the option: {}", whole.body));
        }
        found.extend(violation(&line, &partial, &expected));
        assert!(partial.mark.is_none_or(|mark| mark.contains("a block from") == (token == ADMIN)), "{line}");
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
    check_parameters(&damaged, &reference);
    check_postgres(&damaged.sextant);
}

fn check_parameters(damaged: &Server, reference: &Server) {
    for line in [
        "/api/v1/labels partial_response=true",
        "/api/v1/resources partial_response=true",
        "/tempo/api/search q={}&partial_response=true",
        "/api/v1/sql q=select name from spans&format=csv&partial_response=true",
        r#"/api/v1/sql {"query": "select name from spans", "format": "arrow", "partial_response": true}"#,
    ] {
        let marks = [damaged, reference]
            .map(|server| ask(&server.sextant, line, |r| r.bearer_auth(ADMIN)).mark.is_some());
        assert_eq!(marks, [true, false], "{line}");
        assert_eq!(damaged.read(ADMIN, &line.replace("true", "2")).0, 400, "{line}");
    }
    let Sextant { client, url, .. } = &damaged.sextant;
    let form = client
        .post(format!("{url}/loki/api/v1/labels"))
        .header("content-type", "application/x-www-form-urlencoded");
    let form = form.body("partial_response=1").bearer_auth(ADMIN).send().unwrap();
    assert_eq!(form.headers()["cache-control"], "no-store");
    let mut changes = Command::new(binary());
    changes
        .args(["changes", "--partial-response", "--url", url, "--token-file"])
        .arg(damaged.dir.path().join(ADMIN));
    let tail = damaged.read(ADMIN, r#"/loki/api/v1/tail query={app="none"}&partial_response=true"#).1;
    serde_json::from_slice::<serde_json::Value>(&tail).unwrap();
    for output in [form.bytes().unwrap().into(), changes.output().unwrap().stdout, tail] {
        assert!(String::from_utf8_lossy(&output).contains("partial result: "), "{}", output.escape_ascii());
    }
}

#[tokio::main(flavor = "current_thread")]
async fn check_postgres(sextant: &Sextant) {
    let url = format!("postgres://u:{ADMIN}@{}/anonymous", sextant.postgres);
    let (client, mut connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
    let messages =
        tokio::spawn(futures::stream::poll_fn(move |cx| connection.poll_message(cx)).collect::<Vec<_>>());
    let sql = "select distinct pod from logs where app = 'web'";
    let error = client.query(sql, &[]).await.unwrap_err();
    assert!(format!("{error:?}").contains("partial_response=true"), "{error:?}");
    client.batch_execute("set partial_response = perhaps").await.unwrap_err();
    client.batch_execute("set partial_response = true").await.unwrap();
    assert_eq!(client.query(sql, &[]).await.unwrap().len(), PLACES.len());
    client.batch_execute("select 1").await.unwrap();
    drop(client);
    let messages = messages.await.unwrap();
    assert!(
        matches!(&messages[..], [Ok(AsyncMessage::Notice(only))] if only.message().starts_with("partial result: ")),
        "{messages:?}"
    );
}

#[test]
fn shards_without_a_leader_are_left_out_on_request() {
    // Usage series would reach the heads after the flush.
    let mut cluster = Cluster::new(3, &["--querier.lookback-delta=1h", "--ingester.usage-interval=0"]);
    cluster.start_all_but(&["distributor-1", "compactor"]);
    let start = sextant_model::clock::now_s() - 60;
    let mut reads = reads_of_rows(start);
    reads.retain(|line| !routes::FLIGHT.matches(split(line).0));
    write(cluster.get("distributor-0"), start, 0);
    cluster.get("querier-0").flush(false);
    // With a manifest from before the flush, it would read the heads, and its statistics would differ.
    cluster.kill("querier-0");
    cluster.start("querier-0");
    cluster.wait_ready("querier-0");
    let partial = |querier: &Sextant, line: &str| {
        let answer = ask(querier, line, |r| r.header(HEADER, "true"));
        Answer { mark: answer.mark.filter(|mark| mark.contains("no response within 5s")), ..answer }
    };
    let flushed = Vec::from_iter(reads.iter().map(|line| ask(cluster.get("querier-0"), line, |r| r)));
    assert!(flushed.iter().all(|answer| answer.mark.is_none() && answer.error.is_none()));
    write(cluster.get("distributor-0"), start, 1);
    cluster.kill("ingester-0");
    cluster.kill("ingester-1");
    let querier = cluster.get("querier-1");
    let found = thread::scope(|scope| {
        let asked = reads
            .iter()
            .zip(&flushed)
            .map(|(line, flushed)| scope.spawn(move || violation(line, &partial(querier, line), flushed)));
        Vec::from_iter(Vec::from_iter(asked).into_iter().filter_map(|thread| thread.join().unwrap()))
    });
    assert!(found.is_empty(), "{}", found.join("\n"));
}
