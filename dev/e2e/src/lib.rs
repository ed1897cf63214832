//! Runs the binaries `sextant` and `sextant-agent` as a user would. Build them first: `cargo build --workspace --bins`.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::{SystemTime, UNIX_EPOCH},
};

use serde_json::Value;
pub use sextant_testkit::free_address;
use sextant_testkit::{Signal, eventually, kube::output};
use tempfile::TempDir;

/// A binary in this build's directory, or else in `$SEXTANT_BINARIES`.
pub fn binary(name: &str) -> PathBuf {
    let own = env::current_exe().expect("the test binary");
    // Cargo builds a test in `build/CRATE/HASH/out` below the directory of the programs.
    let dirs = own
        .ancestors()
        .nth(5)
        .map(Path::to_owned)
        .into_iter()
        .chain(env::var_os("SEXTANT_BINARIES").map(PathBuf::from));
    let found = dirs.map(|dir| dir.join(name)).find(|path| path.is_file());
    found.unwrap_or_else(|| panic!("{name} is not built; run `cargo build --workspace --bins`"))
}

/// Unix seconds.
pub fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs_f64()
}

/// A process with a data directory and an HTTP listener. It is killed when dropped.
pub struct Process {
    /// Such as `http://127.0.0.1:9009`.
    pub url: String,
    child: Option<sextant_testkit::Process>,
    pub dir: TempDir,
    command: Command,
}

impl Process {
    /// A ready single-process backend that collects nothing by itself unless `flags` say so.
    pub fn backend(flags: &[&str]) -> Self {
        let off = ["grpc", "otlp.grpc", "otlp.http", "postgres"].map(|name| format!("--{name}.listen=off"));
        let is_given = |off: &str| flags.iter().any(|flag| flag.starts_with(off.trim_end_matches("off")));
        let mut all = vec!["--http.admin-api"];
        all.extend(off.iter().map(String::as_str).filter(|off| !is_given(off)));
        all.extend(
            (!flags.iter().any(|f| f.starts_with("--agent."))).then_some("--agent.host-metrics=false"),
        );
        let backend = Self::new("sextant", &[&all, flags].concat());
        backend.wait_until_ready();
        backend
    }

    /// An agent that sends to `url`.
    pub fn agent(url: &str, flags: &[&str]) -> Self {
        Self::new("sextant-agent", &[&["--agent.url", url], flags].concat())
    }

    /// One role of a cluster. It is not ready yet.
    pub fn role(role: &str, flags: &[&str]) -> Self {
        Self::with_command("sextant", Some(role), flags)
    }

    fn new(name: &str, flags: &[&str]) -> Self {
        Self::with_command(name, None, flags)
    }

    fn with_command(name: &str, subcommand: Option<&str>, flags: &[&str]) -> Self {
        let (dir, address) = (TempDir::new().expect("a directory"), free_address());
        let mut command = Command::new(binary(name));
        command.args(subcommand);
        command.args(["--http.listen", &address, "--data-dir"]).arg(dir.path().join("data")).args(flags);
        let mut process = Self { url: format!("http://{address}"), dir, command, child: None };
        process.start();
        process
    }

    /// Starts the process again, with the same address and directory.
    pub fn start(&mut self) {
        self.kill();
        let started = sextant_testkit::Process::logged(&mut self.command, &self.dir.path().join("log"));
        self.child = Some(started.expect("the binary starts"));
    }

    /// [`Process::start`] with fault points, such as `flush.after_upload=abort`. The next start has none.
    pub fn start_with_fault(&mut self, fault: &str) {
        self.command.env("SEXTANT_FAULT", fault).current_dir(self.dir.path());
        self.start();
        self.command.env_remove("SEXTANT_FAULT");
    }

    /// Sends SIGKILL and waits.
    pub fn kill(&mut self) {
        self.child.iter_mut().for_each(sextant_testkit::Process::kill);
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the process runs").id()
    }

    pub fn signal(&self, signal: Signal) {
        self.child.as_ref().expect("the process runs").signal(signal);
    }

    /// Waits for the process to exit.
    pub fn exited(&mut self) -> ExitStatus {
        self.child.as_mut().expect("the process was started").exited()
    }

    pub fn wait_until_ready(&self) {
        eventually(|| self.api().get("/ready", &[]));
    }

    /// What the process has printed.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.path().join("log")).expect("a log file")).into_owned()
    }

    pub fn api(&self) -> Api {
        Api(self.url.clone())
    }
}

/// The HTTP API at a base URL. Errors are text, to suit [`eventually`].
pub struct Api(pub String);

impl Api {
    pub fn request(&self, method: &str, path: &str, params: &[(&str, &str)]) -> Result<String, String> {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish();
        let url = format!("{}{path}{}{query}", self.0, if params.is_empty() { "" } else { "?" });
        let flags = ["-sS", "--fail-with-body", "--noproxy", "*", "--max-time", "100", "-X", method, &url];
        output(Command::new("curl").args(flags), "")
    }

    pub fn post(&self, path: &str, body: &str) -> Result<String, String> {
        let flags = ["-sS", "--fail-with-body", "--noproxy", "*", "--max-time", "100", "--data-binary", "@-"];
        let json = body.starts_with(['{', '[']).then_some("-HContent-Type: application/json");
        output(Command::new("curl").args(flags).args(json).arg(format!("{}{path}", self.0)), body)
    }

    pub fn get(&self, path: &str, params: &[(&str, &str)]) -> Result<String, String> {
        self.request("GET", path, params)
    }

    pub fn json(&self, path: &str, params: &[(&str, &str)]) -> Result<Value, String> {
        serde_json::from_str(&self.get(path, params)?).map_err(|e| format!("{path}: {e}"))
    }

    /// The rows of a SQL query, as objects.
    pub fn sql(&self, query: &str) -> Result<Vec<Value>, String> {
        Ok(list(&self.json("/api/v1/sql", &[("q", query)])?))
    }

    /// The series of an instant query.
    pub fn promql(&self, query: &str) -> Result<Vec<Value>, String> {
        Ok(list(&self.json("/api/v1/query", &[("query", query)])?["data"]["result"]))
    }

    /// The labels and text of up to 5,000 lines of the last hour, oldest first within a stream.
    pub fn logql(&self, query: &str) -> Result<Vec<(Value, String)>, String> {
        let params = [("query", query), ("limit", "5000"), ("direction", "forward")];
        let lines = |stream: Value| {
            let line = |entry: &Value| (stream["stream"].clone(), entry[1].as_str().unwrap_or("").to_owned());
            list(&stream["values"]).iter().map(line).collect::<Vec<_>>()
        };
        let streams = list(&self.json("/loki/api/v1/query_range", &params)?["data"]["result"]);
        Ok(streams.into_iter().flat_map(lines).collect())
    }

    /// Writes all recent data to blocks.
    pub fn flush(&self) {
        eventually(|| self.request("POST", "/api/v1/admin/flush", &[]));
    }
}

fn list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}
