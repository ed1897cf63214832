//! Real senders write to a process capped at 1 GiB, on MinIO, through a store outage, a burst of large pushes and oversized
//! queries. The process stays up, and every sample and line is stored exactly once.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{Read, Write},
    path::Path,
    process::{Command, Stdio},
    sync::mpsc,
    time::Duration,
};

use bytes::Bytes;
use serde_json::{Value, json};
use sextant_testkit::{Process, free_port, program};
use sextant_testkit_stores::Server;

use crate::{
    binary::{Sextant, encode},
    clients::start_prometheus,
    ledger::eventually,
    logs::now_ns,
    memory_budget::{CAP_BYTES, start_capped},
    proxy::{Mode, Proxy},
};

/// The distinct pushes exceed the head pool, and their copies together exceed the cap.
const PUSHES: usize = 10;
const COPIES: usize = 5;
const LINES_PER_PUSH: usize = 6000;
const LINE_BYTES: usize = 4000;
const _: () = assert!(PUSHES * COPIES * LINES_PER_PUSH * LINE_BYTES > CAP_BYTES);

const TIMEOUT: Duration = Duration::from_secs(300);
/// rsyslog over TCP, rsyslog's bulk requests, and the SDK.
const LINE_SENDERS: [&str; 3] = ["{job=\"syslog\"}", "{index=\"rsyslog\"}", "{service_name=\"sdk\"}"];

fn start_rsyslog(dir: &Path, sextant: &Sextant) -> Process {
    let [http, tcp] = [&sextant.url, &sextant.others[0]].map(|address| address.rsplit(':').next().unwrap());
    let dir = dir.display();
    let retry = r#"queue.type="LinkedList" queue.size="100000" action.resumeRetryCount="-1" action.resumeInterval="1""#;
    let config = format!(
        r#"
global(workDirectory="{dir}")
module(load="imfile" mode="polling" pollingInterval="1")
module(load="omelasticsearch")
template(name="doc" type="list" option.jsonf="on") {{
  property(outname="@timestamp" name="timereported" dateFormat="rfc3339" format="jsonf")
  property(outname="message" name="msg" format="jsonf")
}}
ruleset(name="out") {{
  action(type="omelasticsearch" server="127.0.0.1" serverport="{http}" template="doc" searchIndex="rsyslog" bulkmode="on" {retry})
  action(type="omfwd" target="127.0.0.1" port="{tcp}" protocol="tcp" template="RSYSLOG_SyslogProtocol23Format" {retry})
}}
input(type="imfile" File="{dir}/in.log" Tag="app:" ruleset="out")
"#
    );
    let file = format!("{dir}/rsyslog.conf");
    std::fs::write(&file, config).unwrap();
    let args = ["-n", "-f", &file, "-i", &format!("{dir}/pid")];
    Process::spawn(Command::new(program("rsyslogd")).args(args).stdin(Stdio::null()))
}

/// Writes numbered lines to each output until the returned function is called, which gives the lines.
fn feed(mut outputs: [Box<dyn Write + Send>; 2]) -> impl FnOnce() -> Vec<String> {
    let (stop, stopped) = mpsc::channel::<()>();
    let thread = std::thread::spawn(move || {
        let mut lines = Vec::new();
        while stopped.recv_timeout(Duration::from_millis(250)) == Err(mpsc::RecvTimeoutError::Timeout) {
            let line = format!("line {:05}", lines.len());
            outputs.iter_mut().for_each(|out| out.write_all(format!("{line}\n").as_bytes()).unwrap());
            lines.push(line);
        }
        lines
    });
    move || {
        drop(stop);
        thread.join().unwrap()
    }
}

fn large_push(number: usize) -> Bytes {
    let (start, filler) = (now_ns() as usize, "x".repeat(LINE_BYTES));
    let values: Vec<_> =
        (0..LINES_PER_PUSH).map(|i| format!(r#"["{}","{i} {filler}"]"#, start + i)).collect();
    format!(
        r#"{{"streams":[{{"stream":{{"job":"burst","push":"{number}"}},"values":[{}]}}]}}"#,
        values.join(",")
    )
    .into()
}

/// The only acceptable failure is one that senders retry.
fn push(sextant: &Sextant, body: &Bytes) -> Result<(), String> {
    let request = sextant.client.post(format!("{}/loki/api/v1/push", sextant.url));
    let response = request.header("Content-Type", "application/json").body(body.clone()).send().unwrap();
    match (
        response.status().as_u16(),
        response.headers().contains_key("retry-after"),
        response.text().unwrap(),
    ) {
        (204, ..) => Ok(()),
        (503, true, reason) => Err(reason),
        other => panic!("{other:?}"),
    }
}

/// Routes and form bodies of queries that would each exhaust the memory or the stack.
fn oversized_queries() -> Vec<(&'static str, String)> {
    let doubling: String = (1..26)
        .map(|i| format!(", t{i} as (select * from t{0} union all select * from t{0})", i - 1))
        .collect();
    let sql = [
        format!("select true{}", " in (true)".repeat(20_000)),
        "select length(repeat('x', 2000000000))".to_owned(),
        "select array_agg(value) from generate_series(1, 2000000000)".to_owned(),
        format!("with t0 as (select 1){doubling} select * from t25"),
    ];
    let logql = encode(r#"{job="burst"} | line_format "{{repeat 1000 __line__}}""#);
    let others = [
        ("/loki/api/v1/query_range", format!("limit=5000&query={logql}")),
        ("/api/v1/query", format!("query={}", encode("vector(1)[1y:1ms]"))),
    ];
    sql.iter().map(|sql| ("/api/v1/sql", format!("q={}", encode(sql)))).chain(others).collect()
}

/// Returns the overload error if the server did not get as far as rejecting the query.
fn reject(sextant: &Sextant, (path, form): &(&str, String)) -> Result<(), String> {
    match sextant.post(path, "application/x-www-form-urlencoded", form.clone().into()).unwrap() {
        (400 | 413 | 422, _) => Ok(()),
        (503, reason) => Err(reason),
        (status, body) => panic!("{form:.100}: {status} {body:.300}"),
    }
}

fn flush(sextant: &Sextant) {
    eventually("a flush succeeds", || {
        match sextant.post("/api/v1/admin/flush", "text/plain", Vec::new()).unwrap() {
            (204, _) => Ok(()),
            (_, reason) => Err(reason),
        }
    });
}

fn lines(sextant: &Sextant, selector: &str) -> Vec<String> {
    let found = sextant.loki("query_range", &[("query", selector), ("since", "1h"), ("limit", "5000")]);
    let values = found["result"].as_array().unwrap().iter().flat_map(|s| s["values"].as_array().unwrap());
    let mut lines: Vec<_> = values.map(|v| v[1].as_str().unwrap().to_owned()).collect();
    lines.sort();
    lines
}

/// The raw scraped samples up to a time, by series.
fn samples(url: &str, until_s: i64) -> BTreeMap<String, Value> {
    let query = encode("{job=\"prometheus\"}[1h]");
    let body = reqwest::blocking::get(format!("{url}/api/v1/query?query={query}&time={until_s}"))
        .unwrap()
        .text()
        .unwrap();
    let mut response: Value = serde_json::from_str(&body).unwrap();
    response.sort_all_objects();
    let series = response["data"]["result"].as_array().expect(&body);
    series.iter().map(|s| (s["metric"].to_string(), s["values"].clone())).collect()
}

fn assert_stored_once(sextant: &Sextant, sent: &[String], prometheus: &str, until_s: i64) {
    for selector in LINE_SENDERS {
        eventually(selector, || match lines(sextant, selector) {
            found if found == sent => Ok(()),
            found => Err(format!("{} lines instead of {}", found.len(), sent.len())),
        });
    }
    assert_eq!(sextant.query("sent_total", until_s + 1)[0]["value"][1], sent.len().to_string());
    eventually("the samples equal those of Prometheus", || {
        match (samples(&sextant.url, until_s), samples(prometheus, until_s)) {
            (ours, theirs) if ours == theirs && !ours.is_empty() => Ok(()),
            (ours, theirs) => Err(format!("{:?}", ours.iter().zip(&theirs).find(|(a, b)| a != b))),
        }
    });
    let sql =
        "select count(*) as lines, count(distinct time) as times from logs where job = 'burst' group by push";
    let (_, body) = sextant.get(&format!("/api/v1/sql?q={}", encode(sql)));
    let expected = vec![json!({"lines": LINES_PER_PUSH, "times": LINES_PER_PUSH}); PUSHES];
    assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), json!(expected));
}

/// Prints the server's log if the test fails.
struct LogOnFailure<'a>(&'a Path);

impl Drop for LogOnFailure<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", std::fs::read_to_string(self.0.join("log.txt")).unwrap_or_default());
        }
    }
}

#[sextant_testkit::needs(
    program = "prlimit",
    program = "minio",
    program = "prometheus",
    program = "rsyslogd",
    library = "rsyslog/omelasticsearch.so",
    python = "opentelemetry.exporter.otlp.proto.grpc"
)]
#[test]
fn nothing_is_lost_or_duplicated_in_one_gibibyte() {
    let dir = tempfile::tempdir().unwrap();
    let _log = LogOnFailure(dir.path());
    let minio = Server::minio("minio");
    let store = Proxy::start(minio.endpoint.rsplit(':').next().unwrap().parse().unwrap());
    let args = [
        "--agent.host-metrics=false",
        "--syslog.tcp.listen=127.0.0.1:0",
        "--object-store=s3://blocks/overload",
        &format!("--s3.endpoint=http://{}", store.address),
        "--s3.allow-http",
        "--s3.region=us-east-1",
        "--s3.access-key-id=sextant",
        "--s3.secret-access-key=sextant-secret",
    ];
    let start = |dir: &Path| {
        let mut sextant = start_capped(dir, &args);
        sextant.client = reqwest::blocking::Client::builder().timeout(TIMEOUT).build().unwrap();
        sextant
    };
    let mut sextant = start(dir.path());

    let port = free_port();
    let config = json!({
        "global": {"scrape_interval": "2s"},
        "scrape_configs": [{"job_name": "prometheus", "static_configs": [{"targets": [format!("127.0.0.1:{port}")]}]}],
        "remote_write": [{"url": format!("{}/api/v1/push", sextant.url)}],
    });
    let _prometheus = start_prometheus(dir.path(), &config.to_string(), port, &[]);
    let file = File::create(dir.path().join("in.log")).unwrap();
    let _rsyslog = start_rsyslog(dir.path(), &sextant);
    let sender = ["-c", include_str!("overload/sender.py"), &sextant.otlp_grpc, &sextant.otlp_http];
    let mut sdk = Process::spawn(Command::new("python3").args(sender).stdin(Stdio::piped()));
    let stop_feeding = feed([Box::new(file), Box::new(sdk.stdin.take().unwrap())]);
    let now_s = || now_ns() / 1_000_000_000;
    eventually("every sender has written", || {
        let silent = LINE_SENDERS.into_iter().find(|selector| lines(&sextant, selector).is_empty());
        let silent = silent.or(samples(&sextant.url, now_s()).is_empty().then_some("Prometheus"));
        silent.map_or(Ok(()), |sender| Err(sender.to_owned()))
    });
    flush(&sextant);
    let (pushes, queries): (Vec<_>, _) = ((0..PUSHES).map(large_push).collect(), oversized_queries());
    push(&sextant, &pushes[0]).unwrap();

    store.set(Mode::Reset);
    std::thread::scope(|scope| {
        let burst = pushes.iter().cycle().take(PUSHES * COPIES);
        let burst: Vec<_> = burst.map(|body| scope.spawn(|| push(&sextant, body))).collect();
        for query in &queries {
            scope.spawn(|| reject(&sextant, query));
        }
        assert!(burst.into_iter().filter_map(|sender| sender.join().unwrap().err()).count() > 0);
        assert!(
            pushes.iter().any(|body| push(&sextant, body).is_err()),
            "the head fills up during the outage"
        );
        assert_eq!(sextant.get("/healthz").0, 200);
        store.set(Mode::Pass);

        scope.spawn(|| {
            queries.iter().for_each(|query| eventually("a query is rejected", || reject(&sextant, query)))
        });
        pushes.iter().for_each(|body| eventually("a retry succeeds", || push(&sextant, body)));
    });
    let endless = format!("{}/api/v1/sql?q=select+*+from+generate_series(1,2000000000)", sextant.url);
    sextant.client.get(endless).send().unwrap().read_exact(&mut vec![0; 1 << 20]).unwrap();

    let sent = stop_feeding();
    assert!(sdk.wait().unwrap().success());
    let (prometheus, until_s) = (format!("http://127.0.0.1:{port}"), now_s());
    assert_stored_once(&sextant, &sent, &prometheus, until_s);
    flush(&sextant);

    // A cgroup would also count the executable's resident pages.
    let peak = sextant_testkit::usage::memory(sextant.child.id()).unwrap().peak as usize;
    println!("peak resident memory: {} MiB", peak >> 20);
    assert!(peak < CAP_BYTES);

    sextant.kill();
    let empty = tempfile::tempdir().unwrap();
    assert_stored_once(&start(empty.path()), &sent, &prometheus, until_s);
}
