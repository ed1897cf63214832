//! Runs the checker against a correct server, and checks that it detects servers that lose, duplicate, forget or hide
//! samples.

use std::{collections::BTreeMap, path::Path, sync::Mutex};

use clap::Parser;
use regex::Regex;
use sextant_testkit::within;

use super::{
    clients::{ABANDON_ONE_IN, LEAVE_ONE_IN, WRITER_STREAM},
    *,
};
use crate::{
    cluster::example,
    fake::{self, fields},
    random::Random,
};

/// The server's misbehaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// None.
    Right,
    /// Acknowledges a sample without storing it.
    Loses,
    /// Stores a sample twice.
    Doubles,
    /// Returns stale results.
    Stale,
    /// Omits a series and adds a warning.
    Partial,
    /// Stores a sample that was never written.
    Invents,
    /// Rejects every third write once, but stores half of those anyway, which is allowed.
    Refuses,
}

type Rows = Vec<(i64, f64)>;

struct Server {
    fault: Fault,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    writes: usize,
    /// Queries for a writer's newest values since there was something newer than `earlier`.
    asked: BTreeMap<usize, usize>,
    series: BTreeMap<(usize, usize), Rows>,
    earlier: BTreeMap<(usize, usize), Rows>,
    lost: Option<((usize, usize), (i64, f64))>,
}

impl Server {
    fn write(&self, body: &[u8]) -> u16 {
        let mut state = self.state.lock().unwrap();
        state.writes += 1;
        let refused = self.fault == Fault::Refuses && state.writes.is_multiple_of(3);
        if refused && state.writes.is_multiple_of(2) {
            return 503;
        }
        let raw = snap::raw::Decoder::new().decompress_vec(body).unwrap();
        for (_, series) in fields(&raw) {
            let (mut key, mut sample) = ((0, 0), (0, 0.0));
            for (field, bytes) in fields(&series) {
                let parts = fields(&bytes);
                if field == 1 {
                    let text = |i: usize| String::from_utf8(parts[i].1.clone()).unwrap();
                    match text(0).as_str() {
                        "writer" => key.0 = text(1).parse().unwrap(),
                        "series" => key.1 = text(1).parse().unwrap(),
                        _ => {}
                    }
                } else {
                    let word = |i: usize| <[u8; 8]>::try_from(parts[i].1.clone()).unwrap();
                    sample = (i64::from_le_bytes(word(1)), f64::from_le_bytes(word(0)));
                }
            }
            let chosen = state.writes == 7 && key.1 == 1;
            let State { series, lost, .. } = &mut *state;
            let rows = series.entry(key).or_default();
            if chosen && self.fault == Fault::Loses {
                *lost = Some((key, sample));
            }
            // If the request is retried, it is lost again.
            if *lost == Some((key, sample)) {
                continue;
            }
            // Deduplicates, as a database does.
            let wrong = chosen && self.fault == Fault::Doubles;
            if !rows.contains(&sample) || wrong {
                rows.push(sample);
            }
            if wrong {
                rows.push(sample);
            }
            if chosen && self.fault == Fault::Invents {
                rows.push((sample.0 - 1, 5.0));
            }
            rows.sort_by_key(|r| r.0);
        }
        if state.writes == 5 {
            state.earlier = state.series.clone();
        }
        if refused { 503 } else { 204 }
    }

    fn read(&self, target: &str) -> String {
        let decoded = decoded(target);
        let mut state = self.state.lock().unwrap();
        let number = |pattern: &str| {
            let found = Regex::new(pattern).unwrap().captures(&decoded)?;
            found[1].parse::<f64>().ok()
        };
        let ms = |s: f64| (s * 1000.0).round() as i64;
        let writer = number("writer=\"(\\d+)\"").unwrap() as usize;
        let newest = !decoded.contains('[') && !decoded.contains("start=");
        let newer = newest && state.writes > 10;
        let asked = state.asked.entry(writer).or_default();
        *asked += usize::from(newer);
        // By then each reader has seen a value, or will get the same result again.
        let late = *asked > 2;
        let series = if late && self.fault == Fault::Stale { &state.earlier } else { &state.series };
        let mut result = Vec::new();
        let newest = |rows: &Rows, at: i64| rows.iter().rev().find(|(t, _)| *t <= at).map(|(_, v)| *v);
        let point = |t: i64, v: f64| serde_json::json!([t as f64 / 1000.0, v.to_string()]);
        let mut counted = 0;
        for (key, rows) in series.range((writer, 0)..(writer + 1, 0)) {
            if late && self.fault == Fault::Partial && key.1 == 1 {
                continue;
            }
            let metric = serde_json::json!({"writer": key.0.to_string(), "series": key.1.to_string()});
            if let (Some(start), Some(end), Some(step)) =
                (number("start=([\\d.]+)"), number("end=([\\d.]+)"), number("step=([\\d.]+)"))
            {
                let steps = (ms(start)..=ms(end)).step_by(ms(step) as usize);
                let values: Vec<_> = steps.filter_map(|t| Some(point(t, newest(rows, t)?))).collect();
                if !values.is_empty() {
                    result.push(serde_json::json!({"metric": metric, "values": values}));
                }
                continue;
            }
            let at = ms(number("time=([\\d.]+)").unwrap());
            if let Some(range) = number("\\[(\\d+)ms\\]") {
                let within = |t: i64| t > at - range as i64 && t <= at;
                let values: Vec<_> =
                    rows.iter().filter(|(t, _)| within(*t)).map(|(t, v)| point(*t, *v)).collect();
                counted += values.len();
                if !values.is_empty() && !decoded.contains("count_over_time") {
                    result.push(serde_json::json!({"metric": metric, "values": values}));
                }
            } else if let Some(v) = newest(rows, at) {
                result.push(serde_json::json!({"metric": metric, "value": point(at, v)}));
            }
        }
        if counted > 0 && decoded.contains("count_over_time") {
            let metric = serde_json::json!({"writer": writer.to_string()});
            result.push(serde_json::json!({"metric": metric, "value": point(0, counted as f64)}));
        }
        serde_json::json!({"status": "success", "data": {"result": result}}).to_string()
    }

    fn respond(&self, request: &fake::Request) -> (u16, String) {
        let target = request.line.split(' ').nth(1).unwrap();
        match target.split('?').next().unwrap() {
            "/api/v1/push" => (self.write(&request.body), String::new()),
            "/api/v1/query" | "/api/v1/query_range" => (200, self.read(target)),
            "/ready" => (200, "ready".to_owned()),
            "/api/v1/admin/flush" => (204, String::new()),
            other => panic!("{other}"),
        }
    }
}

fn decoded(target: &str) -> String {
    let escape = Regex::new("%([0-9A-F]{2})").unwrap();
    let byte = |c: &regex::Captures<'_>| char::from(u8::from_str_radix(&c[1], 16).unwrap()).to_string();
    escape.replace_all(target, byte).into_owned()
}

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    args: Args,
}

/// Runs the checker against such a server. Returns the failures and the report.
fn checked(fault: Fault) -> (Option<String>, String) {
    let server = Server { fault, state: Mutex::default() };
    let (address, _) = fake::serve(move |request| server.respond(request));
    let dir = tempfile::tempdir().unwrap();
    let cluster = serde_json::json!({"version": 1, "name": "x", "replication": 1, "shards": 1,
        "object_store": {"url": "file:///nowhere"},
        "processes": [{"name": "all-1", "role": "all", "pid": null, "folder": dir.path(), "netns": null, "zone": "a",
                       "listeners": {"http": address}}]});
    let (file, report) = (dir.path().join("cluster.json"), dir.path().join("report.md"));
    std::fs::write(&file, cluster.to_string()).unwrap();
    let cli = Cli::parse_from([
        "x",
        &format!("--cluster={}", file.display()),
        &format!("--report={}", report.display()),
        "--duration=100ms",
        "--reads-min=80",
        "--writers=2",
        "--series=3",
        "--interval=10ms",
        "--flush-every=200ms",
        "--faults=none,cut",
        "--without-blocks",
        "--without-lines",
    ]);
    let outcome = run(&cli.args);
    (outcome.err().map(|e| format!("{e:#}")), std::fs::read_to_string(report).unwrap())
}

#[test]
fn a_right_server_is_right_and_its_report_is_whole() {
    let (wrong, report) = checked(Fault::Right);
    assert_eq!(wrong, None);
    for part in
        ["# Checker, seed 1", "**Passed.**", "| monotonic violations | 0 |", "Cut: the processes have no"]
    {
        assert!(report.contains(part), "{part:?} is not in\n{report}");
    }
    assert!(!report.contains("| acknowledged | 0 |") && !report.contains("| reads | 0 |"), "{report}");
}

#[test]
fn refused_writes_are_repeated_or_unknown_and_no_error() {
    let (wrong, report) = checked(Fault::Refuses);
    assert_eq!(wrong, None);
    assert!(!report.contains("| retries | 0 |"), "{report}");
    assert!(report.contains("write: ###"), "{report}");
}

#[test]
fn a_lost_sample_is_found() {
    let wrong = checked(Fault::Loses).0.unwrap();
    assert!(wrong.contains("1 missing, 0 duplicated, 0 unexpected"), "{wrong}");
}

#[test]
fn a_doubled_sample_is_found() {
    let wrong = checked(Fault::Doubles).0.unwrap();
    assert!(wrong.contains("0 missing, 1 duplicated, 0 unexpected"), "{wrong}");
}

#[test]
fn an_invented_sample_is_found() {
    let wrong = checked(Fault::Invents).0.unwrap();
    assert!(wrong.contains("0 missing, 0 duplicated, 1 unexpected"), "{wrong}");
}

#[test]
fn a_stale_read_is_found_and_that_it_goes_back() {
    let wrong = checked(Fault::Stale).0.unwrap();
    assert!(wrong.contains("Stale") && wrong.contains("Backwards"), "{wrong}");
}

#[test]
fn a_partial_answer_is_found() {
    let wrong = checked(Fault::Partial).0.unwrap();
    assert!(wrong.contains("Partial"), "{wrong}");
}

/// The first distributor always fails, so only a writer that returns to it without a success in between fails twice in a row.
#[test]
fn a_writer_avoids_a_distributor_that_has_just_failed() {
    let (failing, _) = fake::serve(|_| (503, String::new()));
    let (working, _) = fake::serve(|_| (204, String::new()));
    // These seeds abandon the first request, and await no response to the second.
    let seeds = (0..).filter(|seed| {
        let mut random = Random::new(*seed, WRITER_STREAM);
        [LEAVE_ONE_IN, ABANDON_ONE_IN, LEAVE_ONE_IN, LEAVE_ONE_IN].map(|n| random.once_in(n))
            == [false, true, true, false]
    });
    for seed in seeds.take(3) {
        let cli = Cli::parse_from(["x", "--cluster=x", "--interval=1ms", &format!("--seed={seed}")]);
        let mut run = new_run(&cli.args, &example(Path::new("/x")), 0).unwrap();
        run.distributors = vec![failing.clone(), working.clone()];
        std::thread::scope(|scope| {
            scope.spawn(|| run.write(0).unwrap());
            let _ =
                within(run.retry_for, || (run.ledgers[0].latest_acknowledged() > 0).then_some(()).ok_or(()));
            run.stop.store(true, Relaxed);
        });
        assert!(run.counts.abandoned.load(Relaxed) > 0 && run.counts.left.load(Relaxed) > 0);
        assert_eq!(run.waits.take().failures().next(), None, "seed {seed}");
        assert_eq!(run.ledgers[0].window(3, 3), [(3, ledger::Outcome::Acknowledged)]);
    }
}
