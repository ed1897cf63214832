//! Starts this build with the settings of a recording, and repeats the recorded requests.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use reqwest::{
    Method,
    blocking::{Client, RequestBuilder},
};
use serde::Deserialize;
use serde_json::{Value, json};
use sextant_testkit::{Process, eventually, free_address, repository, until};
use tokio::net::TcpSocket;

use crate::binary::{binary, is_ok};

pub const SQL: &str = "/api/v1/sql";
const MCP: &str = "/api/mcp";
pub const RULES: &str = "/api/v1/rules";
pub const CONFIRM_RULES: &str = "--upgrade.confirm-rules=true";
const PASSES: &str = "sextant_compactor_passes_total";
const TIMEOUT: Duration = Duration::from_secs(120);
/// Stored data names the identity provider and the first ingester of its recording.
const RECORDED_ADDRESSES: [&str; 2] = ["127.83.88.4:19443", "127.83.88.4:19011"];

#[derive(Clone, Deserialize)]
pub struct Answer {
    /// `TENANT` or `CREDENTIAL@TENANT`.
    pub caller: String,
    pub path: String,
    /// Query parameters, SQL text, or a tool's name and arguments.
    pub arguments: Value,
    pub result: Value,
}

impl Answer {
    pub fn new(caller: &str, path: &str, arguments: Value, result: Value) -> Self {
        Self { caller: caller.to_owned(), path: path.to_owned(), arguments, result }
    }
}

pub struct Server {
    _process: Process,
    dir: PathBuf,
    url: String,
    client: Client,
}

/// These sockets refuse connections, and cannot be bound while another program listens there. Several tests can hold them.
pub fn hold_recorded_addresses() -> [TcpSocket; 2] {
    RECORDED_ADDRESSES.map(|address| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(address.parse().unwrap()).unwrap();
        socket
    })
}

impl Server {
    pub fn plain(dir: &Path) -> Self {
        Self::with_flags(dir, &[])
    }

    pub fn with_flags(dir: &Path, flags: &[&str]) -> Self {
        Self::start(dir, &mut single(dir, flags))
    }

    /// The output of a start that must fail.
    pub fn refusal(dir: &Path, flags: &[&str]) -> String {
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut process =
            Process::logged(single(dir, flags).arg("--http.listen=127.0.0.1:0"), log.path()).unwrap();
        assert!(!process.exited().success());
        fs::read_to_string(log).unwrap()
    }

    pub fn with_teams(dir: &Path) -> Self {
        let flags = "--ingester.shards=3 --ruler.builtin-rules=off --cluster.node-name=node-1 \
            --auth.file=teams/auth.yaml --limits-file=teams/limits.yaml --ruler.backup-key-file=teams/backup-key";
        Self::start(dir, backend("all", dir).args(flags.split(' ')))
    }

    pub fn with_policies(dir: &Path, more: &[&str]) -> Self {
        let flags = "--cluster.node-name=node-1 --ruler.external-url=http://localhost \
            --auth.file=policies/auth.yaml --limits-file=policies/limits.yaml";
        Self::start(dir, backend("all", dir).args(flags.split(' ')).args(more))
    }

    /// `peer` is the address of the only ingester.
    pub fn of_cluster(dir: &Path, role: &str, peer: &str) -> Self {
        let listen = if role == "ingester" { peer } else { "off" };
        let flags = format!(
            "--cluster.peers={peer} --cluster.listen={listen} --cluster.node-name={role}-1 --cluster.replication=1 \
             --cluster.tenant-shards=5 --ingester.shards=18 --ingester.wal-segment-size=8MiB"
        );
        let (own, store) = (dir.join(role), format!("--object-store=file://{}/objects", dir.display()));
        Self::start(&own, backend(role, &own).args(flags.split(' ')).arg(store))
    }

    /// An agent that sends the recorded buffer to this server.
    pub fn agent(&self, dir: &Path) -> Self {
        let (own, mut command) = (dir.join("agent"), Command::new(binary()));
        command.args([
            "agent",
            "--agent.url",
            &self.url,
            "--agent.tenant=buffered",
            "--agent.node-name=node-1",
        ]);
        Self::start(&own, command.arg("--data-dir").arg(&own))
    }

    fn start(dir: &Path, command: &mut Command) -> Self {
        fs::create_dir_all(dir).unwrap();
        let (address, client) =
            (free_address(), Client::builder().no_proxy().timeout(TIMEOUT).build().unwrap());
        command.args(["--http.listen", &address, "--agent.host-metrics=false", "--log.level=warn"]);
        let mut process = Process::logged(command, &dir.join("log.txt")).unwrap();
        let url = format!("http://{address}");
        process.ready(|| is_ok(&client, &format!("{url}/ready"))).unwrap();
        Self { _process: process, dir: dir.to_owned(), url, client }
    }

    pub fn post(&self, caller: &str, path: &str) -> RequestBuilder {
        self.request(Method::POST, caller, path)
    }

    pub fn get(&self, caller: &str, path: &str) -> String {
        send(self.request(Method::GET, caller, path)).unwrap()
    }

    /// Retries, because a cluster may be electing its leaders.
    pub fn write(&self, caller: &str, path: &str, body: &Value) {
        eventually(|| {
            send(self.post(caller, path).header("Content-Type", "application/json").body(body.to_string()))
        });
    }

    /// Some metrics appear only once their value is known.
    pub fn metric(&self, name: &str) -> f64 {
        eventually(|| {
            let page = self.get("anonymous", "/metrics");
            let value =
                page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
            value.ok_or(format!("{name} is not in /metrics"))
        })
    }

    /// Lets the compactor delete whatever it would by itself. Unlike [`Self::compact`], this ends no grace period.
    pub fn settle<'a>(&self, callers: impl IntoIterator<Item = &'a str>) {
        let callers = BTreeSet::from_iter(callers);
        for path in ["/api/v1/admin/flush", "/api/v1/admin/tsdb/clean_tombstones"] {
            for caller in &callers {
                eventually(|| send(self.post(caller, path)));
            }
            let end = self.metric(PASSES) + 5.0;
            until("the compactor has made its passes", || self.metric(PASSES) > end);
        }
    }

    fn request(&self, method: Method, caller: &str, path: &str) -> RequestBuilder {
        let (credential, tenant) = caller.rsplit_once('@').unwrap_or(("", caller));
        let request =
            self.client.request(method, format!("{}{path}", self.url)).header("X-Scope-OrgID", tenant);
        match credential {
            "" => request,
            token if token.starts_with("sextant_pat_") => request.bearer_auth(token),
            name => request.bearer_auth(format!("{name}-has-this-token-in-tests")),
        }
    }

    pub fn compact<'a>(&self, callers: impl IntoIterator<Item = &'a str>) {
        for caller in BTreeSet::from_iter(callers) {
            eventually(|| send(self.post(caller, "/api/v1/admin/flush?compact=true")));
        }
    }

    /// Stored rows must be right at once. Only the ruler starts in the background.
    pub fn compare(&self, stage: &str, answers: &[Answer]) {
        assert!(!answers.is_empty());
        for answer in answers {
            if answer.path == RULES
                || answer.path.starts_with("/alertmanager")
                || answer.arguments["name"] == "alerts"
            {
                eventually(|| self.check(stage, answer));
            } else {
                self.check(stage, answer).unwrap_or_else(|difference| panic!("{difference}"));
            }
        }
    }

    /// Stored alerts prove nothing, and the next evaluation may already be planned. So it waits for two.
    pub fn compare_evaluated(&self, stage: &str, answers: &[Answer]) {
        for Answer { caller, path, arguments, .. } in answers {
            let mut times = BTreeSet::new();
            eventually(|| {
                times.insert(self.query(caller, path, arguments)?["groups"][0]["lastEvaluation"].to_string());
                if times.len() > 2 { Ok(()) } else { Err(format!("evaluated only at {times:?}")) }
            });
        }
        self.compare_eventually(stage, answers);
    }

    pub fn compare_eventually(&self, stage: &str, answers: &[Answer]) {
        assert!(!answers.is_empty());
        for answer in answers {
            eventually(|| self.check(stage, answer));
        }
    }

    /// Waits for results without any further field or label.
    pub fn compare_exactly(&self, stage: &str, answers: &[Answer]) {
        self.compare_eventually(stage, answers);
        for Answer { caller, path, arguments, result } in answers {
            let new = self.query(caller, path, arguments).unwrap();
            assert!(
                contains(result, &new),
                "{} {stage}: {arguments}\nnew: {new}\nold: {result}",
                self.dir.display()
            );
        }
    }

    /// Waits until each request succeeds with another result than the recorded one.
    pub fn expect_differences(&self, stage: &str, answers: &[Answer]) {
        assert!(!answers.is_empty());
        for Answer { caller, path, arguments, result } in answers {
            eventually(|| {
                let is_same = contains(&self.query(caller, path, arguments)?, result);
                if is_same { Err(format!("{stage}: {caller} {arguments} has all its rows")) } else { Ok(()) }
            });
        }
    }

    fn check(
        &self,
        stage: &str,
        Answer { caller, path, arguments, result: old }: &Answer,
    ) -> Result<(), String> {
        let place = format!("{} {stage}: {caller} {path} {arguments}", self.dir.display());
        let new =
            if path == MCP { self.call_tool(caller, arguments) } else { self.query(caller, path, arguments) };
        let new = new.map_err(|error| format!("{place}: {error}"))?;
        if contains(&new, old) { Ok(()) } else { Err(format!("{place}\nnew: {new}\nold: {old}")) }
    }

    fn call_tool(&self, caller: &str, call: &Value) -> Result<Value, String> {
        let message = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call});
        let request = self.post(caller, MCP).header("Accept", "application/json, text/event-stream");
        let text = send(request.header("Content-Type", "application/json").body(message.to_string()))?;
        let body: Value = serde_json::from_str(&text).expect(&text);
        serde_json::from_str(body["result"]["content"][0]["text"].as_str().unwrap_or("")).map_err(|_| text)
    }

    fn query(&self, caller: &str, path: &str, arguments: &Value) -> Result<Value, String> {
        let mut request = match arguments {
            Value::String(sql) => self.post(caller, path).body(sql.clone()),
            _ => self.request(Method::GET, caller, path),
        };
        for (name, values) in arguments.as_object().into_iter().flatten() {
            for value in values.as_array().map_or(std::slice::from_ref(values), Vec::as_slice) {
                request = request.query(&[(name, value)]);
            }
        }
        let text = send(request)?;
        let body: Value = serde_json::from_str(&text).expect(&text);
        Ok(body.pointer("/data/result").or(body.get("data")).unwrap_or(&body).clone())
    }
}

fn single(dir: &Path, flags: &[&str]) -> Command {
    let mut command = backend("all", dir);
    command.args(["--ingester.shards=3", "--ruler.builtin-rules=off"]).args(flags);
    command
}

fn backend(role: &str, dir: &Path) -> Command {
    let mut command = Command::new(binary());
    command.current_dir(repository().join("sextant/tests/releases"));
    command.args([role, "--multi-tenancy", "--http.admin-api", "--data-dir"]).arg(dir.join("data"));
    command.args(["grpc", "otlp.grpc", "otlp.http", "postgres"].map(|name| format!("--{name}.listen=off")));
    command
}

fn send(request: RequestBuilder) -> Result<String, String> {
    let response = request.send().map_err(|error| error.to_string())?;
    let (status, text) = (response.status(), response.text().unwrap());
    if status.is_success() { Ok(text) } else { Err(format!("{status}: {text}")) }
}

/// Equality, except that objects may have gained fields.
fn contains(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            old.iter().all(|(key, old)| new.get(key).is_some_and(|new| contains(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| contains(new, old))
        }
        (Value::Number(new), Value::Number(old)) => new.as_f64() == old.as_f64(),
        _ => new == old,
    }
}
