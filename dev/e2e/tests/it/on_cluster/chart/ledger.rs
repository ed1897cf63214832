//! Writes numbered rows of all six signals without a break, and checks that each acknowledged one is stored once.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use sextant_e2e::{Api, now};
use sextant_testkit::{eventually, until};

/// The series and streams of a batch: enough to reach each of the tenant's shards.
const WIDTH: usize = 20;
const PAUSE: Duration = Duration::from_millis(500);
const OUTAGE_MAX: Duration = Duration::from_secs(600);

#[derive(Default)]
pub struct Ledger {
    /// Each batch is retried until it is acknowledged, so the acknowledged rows are those below this number.
    acknowledged: Arc<AtomicUsize>,
    longest_ms: Arc<AtomicU64>,
    writer: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Ledger {
    /// Starts to write, or goes on after a stop.
    pub fn start(&mut self, api: Api) {
        let (count, (stop, stopped)) = (self.acknowledged.clone(), mpsc::channel());
        let longest_ms = self.longest_ms.clone();
        let writer = thread::spawn(move || {
            while stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                let began = Instant::now();
                write(&api, count.load(Ordering::SeqCst));
                longest_ms.fetch_max(began.elapsed().as_millis() as u64, Ordering::SeqCst);
                count.fetch_add(WIDTH, Ordering::SeqCst);
            }
        });
        self.writer = Some((stop, writer));
    }

    /// Returns when no write is in flight.
    pub fn stop(&mut self) {
        let (stop, writer) = self.writer.take().unwrap();
        drop(stop);
        writer.join().unwrap();
    }

    /// The longest that a batch has taken since the last call.
    pub fn longest_wait(&self) -> Duration {
        Duration::from_millis(self.longest_ms.swap(0, Ordering::SeqCst))
    }

    /// Waits for one more batch. A failed query is repeated, but a wrong answer is not.
    #[track_caller]
    pub fn check(&self, api: &Api) {
        let count = || self.acknowledged.load(Ordering::SeqCst);
        let before = count();
        until("a write is acknowledged", || count() > before);
        let acknowledged = count();
        for query in [
            "select cast(value as int) as n from samples where name = 'ledger' order by n",
            "select cast(line as int) as n from logs where service_name = 'ledger' order by n",
            "select cast(name as int) as n from spans where service_name = 'ledger' order by n",
            "select cast(stack[1] as int) as n from profiles where service_name = 'ledger' and profile_type like '%:samples:%' order by n",
            "select cast(name as int) as n from resources where cluster = 'ledger' order by n",
            "select cast(name as int) as n from events where cluster = 'ledger' order by n",
        ] {
            let rows = eventually(|| api.sql(query));
            assert!(
                (acknowledged..=count() + WIDTH).contains(&rows.len()),
                "{} of {acknowledged}: {query}",
                rows.len()
            );
            assert_eq!(
                rows.iter().take(acknowledged).enumerate().find(|(n, row)| row["n"] != *n),
                None,
                "{query}"
            );
            assert_eq!(rows.windows(2).find(|pair| pair[0] == pair[1]), None, "{query}");
        }
    }
}

fn write(api: &Api, first: usize) {
    let (second, time) = (now() as i64, (now() * 1e9) as i64);
    let ([mut points, mut streams, mut spans, mut versions, mut events], mut stacks) =
        (<[Vec<Value>; 5]>::default(), String::new());
    let (nanos, text) =
        (time.to_string(), |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}}));
    for i in 0..WIDTH {
        let (id, i, n) = (first + i + 1, i.to_string(), (first + i).to_string());
        points.push(json!({"timeUnixNano": nanos, "asInt": n, "attributes": [text("i", &i)]}));
        streams.push(json!({"stream": {"service_name": "ledger", "i": i}, "values": [[nanos, n]]}));
        spans.push(json!({"traceId": format!("{id:032x}"), "spanId": format!("{id:016x}"), "name": n, "startTimeUnixNano": nanos, "endTimeUnixNano": nanos}));
        stacks += &format!("{n} 1\n");
        let id =
            json!({"api_version": "v1", "kind": "ConfigMap", "namespace": "ledger", "name": n, "uid": n});
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": n, "namespace": "ledger", "uid": n}});
        versions.push(json!({"time": time, "action": "created", "id": id, "resource_version": "1", "object": object.to_string()}));
        events.push(json!({"time": time, "id": id, "event_uid": n, "type": "Normal", "reason": "Counted", "count": 1}));
    }
    let metric = json!({"name": "ledger", "gauge": {"dataPoints": points}});
    let resource = json!({"attributes": [text("service.name", "ledger")]});
    for (path, body) in [
        (
            "/otlp/v1/metrics",
            json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}).to_string(),
        ),
        ("/loki/api/v1/push", json!({"streams": streams}).to_string()),
        (
            "/otlp/v1/traces",
            json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}).to_string(),
        ),
        (&format!("/ingest?name=ledger&from={second}&until={}", second + 1), stacks),
        (
            "/api/v1/kubernetes/upload",
            json!({"cluster": "ledger", "versions": versions, "events": events}).to_string(),
        ),
    ] {
        let began = Instant::now();
        while let Err(error) = api.post(path, &body) {
            assert!(began.elapsed() < OUTAGE_MAX, "{path}: {error}");
            thread::sleep(PAUSE);
        }
    }
}
