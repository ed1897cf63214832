//! The team `bank` uses up each limit, and `shop` is not affected.

use std::{fs, time::Duration};

use serde_json::{Value, json};
use sextant_e2e::{Api, Process, free_address, now};
use sextant_testkit::eventually;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio_postgres::{Client, NoTls, error::SqlState};

const ENDLESS: &str = "SELECT max(n % 7) FROM generate_series(1, 1000000000000) AS t(n)";

struct Backend {
    process: Process,
    dir: TempDir,
    postgres: String,
    runtime: Runtime,
}

impl Backend {
    fn start(limits: &str) -> Self {
        let (dir, postgres) = (TempDir::new().unwrap(), free_address());
        let credentials = ["all", "shop", "bank"].map(|name| {
            fs::write(dir.path().join(name), name.repeat(32)).unwrap();
            let mut entry = json!({"name": name, "user": name, "token_file": name, "tenants": ["anonymous"], "rights": ["read", "write", "admin"]});
            if name != "all" {
                entry["scope"] = json!([{"namespace": format!("{name}*")}]);
            }
            entry
        });
        fs::write(dir.path().join("auth"), json!({"credentials": credentials}).to_string()).unwrap();
        fs::write(dir.path().join("limits"), format!("defaults: {{span_metrics: false, {limits}}}")).unwrap();
        let process = Process::backend(&[
            &format!("--auth.file={}/auth", dir.path().display()),
            &format!("--limits-file={}/limits", dir.path().display()),
            &format!("--postgres.listen={postgres}"),
            "--querier.max-concurrent=4",
            "--ruler.builtin-rules=off",
            "--memory-limit=1GiB",
        ]);
        Self { process, dir, postgres, runtime: Runtime::new().unwrap() }
    }

    fn api(&self, user: &str) -> Api {
        Api(self.process.url.replace("//", &format!("//{user}:{}@", user.repeat(32))))
    }

    fn connect(&self, user: &str) -> Client {
        let url = format!("postgres://{user}:{}@{}/anonymous", user.repeat(32), self.postgres);
        let (client, connection) = self.runtime.block_on(tokio_postgres::connect(&url, NoTls)).unwrap();
        self.runtime.spawn(connection);
        client
    }

    /// The rows that a user sees of each of [`SIGNALS`].
    fn counts(&self, user: &str) -> [u64; 3] {
        let count =
            |from| self.api(user).sql(&format!("SELECT count(*) AS n FROM {from}")).unwrap()[0]["n"].as_u64();
        ["samples WHERE name = 'm'", "logs", "spans"].map(|from| count(from).unwrap())
    }
}

const SIGNALS: [&str; 3] = ["metrics", "logs", "traces"];

/// Sends one OTLP request with the given number of rows for each namespace. Each row has a series or stream of its own. Returns the response.
fn send(api: &Api, signal: &str, round: usize, rows: &[(&str, usize)]) -> String {
    let time = ((now() * 1e9) as i64).to_string();
    let kind = ["Metrics", "Logs", "Spans"][SIGNALS.iter().position(|known| *known == signal).unwrap()];
    let namespaces = rows.iter().flat_map(|(namespace, count)| vec![*namespace; *count]);
    let groups = Value::from_iter(namespaces.enumerate().map(|(row, namespace)| {
        let id = format!("{:08x}{row:08x}", round + 1);
        let attributes = [("k8s.namespace.name", namespace), ("k8s.pod.name", &id)]
            .map(|(key, value)| json!({"key": key, "value": {"stringValue": value}}));
        let point = json!({"timeUnixNano": time, "asDouble": 1, "attributes": attributes});
        let items = match signal {
            "metrics" => json!({"metrics": [{"name": "m", "gauge": {"dataPoints": [point]}}]}),
            "logs" => json!({"logRecords": [{"timeUnixNano": time, "body": {"stringValue": id}}]}),
            _ => json!({"spans": [{"traceId": id.repeat(2), "spanId": id, "startTimeUnixNano": time, "endTimeUnixNano": time}]}),
        };
        let resource = if signal == "metrics" { json!({}) } else { json!({"attributes": attributes}) };
        json!({"resource": resource, format!("scope{kind}"): [items]})
    }));
    let body = json!({format!("resource{kind}"): groups}).to_string();
    api.post(&format!("/v1/{signal}"), &body).unwrap_or_else(|error| error)
}

/// About ten rows per second.
const RATES: &str = "ingestion_rate: 10, log_ingestion_rate: 160, table_ingestion_rate: 2000";

#[test]
fn a_mixed_request_loses_only_the_rows_of_the_flood() {
    let backend = Backend::start(RATES);
    for (round, signal) in (0..3).flat_map(|round| SIGNALS.map(|signal| (round, signal))) {
        let reply = send(&backend.api("all"), signal, round, &[("bank", 1000), ("shop", 2), ("bank", 1000)]);
        let is_reported = ["ingestion_rate", "bank", "2000"].iter().all(|text| reply.contains(text));
        assert!(is_reported == (round > 0) && !reply.contains("shop"), "{signal} {round}: {reply}");
    }
    assert_eq!(["shop", "bank"].map(|team| backend.counts(team)), [[6; 3], [2000; 3]]);
}

#[test]
fn a_flood_with_a_sender_of_its_own_is_asked_to_wait() {
    let backend = Backend::start(RATES);
    for signal in SIGNALS {
        send(&backend.api("bank"), signal, 0, &[("bank", 2000)]);
        send(&backend.api("shop"), signal, 1, &[("shop", 1)]);
        let reply = send(&backend.api("bank"), signal, 2, &[("bank", 2000)]);
        assert!(reply.contains("ingestion_burst") && !reply.contains("partialSuccess"), "{signal}: {reply}");
        send(&backend.api("shop"), signal, 3, &[("shop", 1)]);
    }
    assert_eq!(["shop", "bank"].map(|team| backend.counts(team)), [[2; 3], [2000; 3]]);
}

#[test]
fn a_flood_does_not_block_an_agents_buffer() {
    let (backend, otlp) = (Backend::start(RATES), free_address());
    let token = format!("--agent.token-file={}/all", backend.dir.path().display());
    let flags =
        [&token, "--agent.cluster=eu", "--agent.host-metrics=false", "--agent.otlp.http.listen", &otlp];
    let (_agent, api) = (Process::agent(&backend.process.url, &flags), Api(format!("http://{otlp}")));
    eventually(|| api.post("/v1/logs", "{}"));
    for (round, rows) in [("shop", 1), ("bank", 2000)].into_iter().cycle().take(7).enumerate() {
        for signal in SIGNALS {
            send(&api, signal, round, &[rows]);
        }
    }
    eventually(|| match backend.counts("shop") {
        [4, 4, 4] => Ok(()),
        counts => Err(format!("{counts:?}")),
    });
}

#[test]
fn a_team_with_many_namespaces_has_one_share_of_series_and_streams() {
    let mut backend = Backend::start("max_active_series: 400, max_streams: 400");
    let names = Vec::from_iter((0..1000).map(|n| format!("bank-{n}")));
    for signal in &SIGNALS[..2] {
        send(&backend.api("all"), signal, 0, &Vec::from_iter(names.iter().map(|name| (&**name, 1))));
        send(&backend.api("all"), signal, 1, &[("shop", 100)]);
    }
    let before @ [shop, bank] = ["shop", "bank"].map(|team| backend.counts(team));
    assert!(shop == [100, 100, 0] && bank[..2].iter().all(|held| (400..=450).contains(held)), "{before:?}");
    // After a crash, the WAL gives the same decisions without the limits.
    fs::write(backend.dir.path().join("limits"), "{}").unwrap();
    backend.process.start();
    backend.process.wait_until_ready();
    assert_eq!(["shop", "bank"].map(|team| backend.counts(team)), before);
}

#[test]
fn label_sets_have_their_own_limits() {
    let backend = Backend::start(
        "limits_per_label_set: [{label_set: {k8s_namespace_name: bank}, limits: {max_series: 10}}, {label_set: {}, limits: {max_series: 30}}]",
    );
    for (round, shop) in [(0, 20), (1, 30)] {
        let reply = send(&backend.api("all"), "metrics", round, &[("bank", 20), ("shop", 20)]);
        assert!(reply.contains("limits_per_label_set (10 series for"), "{reply}");
        assert_eq!(["bank", "shop"].map(|team| backend.counts(team)[0]), [10, shop]);
    }
}

#[test]
fn idle_cursors_hold_no_slot_and_lose_no_row() {
    const LINES: i64 = 200_000;
    let (backend, start) = (Backend::start("max_concurrent_queries: 1"), (now() * 1e9) as i64);
    let values = Value::from_iter(
        (0..LINES).map(|n| json!([(start - n).to_string(), format!("payment {n} is booked")])),
    );
    let push = json!({"streams": [{"stream": {"namespace": "bank"}, "values": values}]});
    backend.api("bank").post("/loki/api/v1/push", &push.to_string()).unwrap();
    let fetch = |client: &Client, sql| {
        let rows = async { tokio::time::timeout(Duration::from_secs(60), client.simple_query(sql)).await };
        let messages = backend.runtime.block_on(rows).unwrap().unwrap();
        messages
            .iter()
            .filter(|message| matches!(message, tokio_postgres::SimpleQueryMessage::Row(_)))
            .count() as i64
    };
    let clients = [(); 3].map(|()| backend.connect("bank"));
    for client in &clients {
        assert_eq!(fetch(client, "BEGIN; DECLARE c CURSOR FOR SELECT line FROM logs; FETCH 200 FROM c"), 200);
    }
    assert_eq!(backend.api("shop").promql("vector(1)").unwrap().len(), 1);
    assert_eq!(fetch(&clients[0], "FETCH ALL FROM c"), LINES - 200);
}

#[test]
fn a_complete_result_is_fetched_without_a_slot() {
    let backend = Backend::start("max_concurrent_queries: 1, max_queued_queries: 1");
    let reader = backend.connect("bank");
    let run = |sql| {
        let done = async { tokio::time::timeout(Duration::from_secs(60), reader.batch_execute(sql)).await };
        backend.runtime.block_on(done).unwrap().unwrap();
    };
    run("BEGIN; DECLARE c CURSOR FOR SELECT n FROM generate_series(1, 45000) AS t(n); FETCH 1 FROM c");
    assert_eq!(backend.api("bank").promql("vector(1)").unwrap().len(), 1);
    let mut statements = tokio::task::JoinSet::new();
    // One runs, one waits, and one is rejected.
    for client in [(); 3].map(|()| backend.connect("bank")) {
        statements.spawn_on(async move { client.batch_execute(ENDLESS).await }, backend.runtime.handle());
    }
    backend.runtime.block_on(statements.join_next()).unwrap().unwrap().unwrap_err();
    run("FETCH ALL FROM c");
}

#[test]
fn heavy_statements_leave_slots_to_other_teams_and_to_rules() {
    let backend = Backend::start("max_queued_queries: 2");
    let mut statements = tokio::task::JoinSet::new();
    // Three run, two wait, and one is rejected.
    for client in [(); 6].map(|()| backend.connect("bank")) {
        statements.spawn_on(async move { client.batch_execute(ENDLESS).await }, backend.runtime.handle());
    }
    let rejected = backend.runtime.block_on(statements.join_next()).unwrap().unwrap().unwrap_err();
    assert!(format!("{rejected:?}").contains("max_queued_queries"), "{rejected:?}");
    assert_eq!(backend.api("shop").promql("vector(1)").unwrap().len(), 1);
    let group = "name: g\ninterval: 1s\nrules: [{record: alive, expr: vector(1), labels: {namespace: bank}}]";
    backend.api("bank").post("/prometheus/config/v1/rules/bank", group).unwrap();
    eventually(|| backend.api("all").promql("alive")?.pop().ok_or("bank's own rule has not run".to_owned()));
    while let Some(ended) = statements.try_join_next() {
        assert!(format!("{ended:?}").contains("max_queued_queries"), "{ended:?}");
    }
    assert!(statements.len() >= 3);
}

#[test]
fn a_team_leaves_session_memory_and_tails_to_the_others() {
    let backend = Backend::start("");
    let (bank, shop, text) = (backend.connect("bank"), backend.connect("shop"), "x".repeat(200_000));
    let prepare = |client: &Client, n: usize| {
        backend.runtime.block_on(client.batch_execute(&format!("PREPARE s{n} AS SELECT '{text}'")))
    };
    let error = (0..1000).find_map(|n| prepare(&bank, n).err()).unwrap();
    assert_eq!(error.code(), Some(&SqlState::OUT_OF_MEMORY), "{error:?}");
    prepare(&shop, 0).unwrap();

    let client = reqwest::blocking::Client::builder().no_proxy().build().unwrap();
    let tail = |user: &str| {
        let request = client.get(format!("{}/loki/api/v1/tail?query={{app=\"a\"}}", backend.process.url));
        let request = request
            .bearer_auth(user.repeat(32))
            .header("connection", "upgrade")
            .header("upgrade", "websocket");
        request
            .header("sec-websocket-version", 13)
            .header("sec-websocket-key", "A".repeat(22) + "==")
            .send()
            .unwrap()
    };
    drop(bank);
    let open = Vec::from_iter((0..500).map(|_| tail("bank")).take_while(|response| response.status() != 429));
    assert!((300..400).contains(&open.len()), "{}", open.len());
    assert_eq!(tail("shop").status(), 101);
}
