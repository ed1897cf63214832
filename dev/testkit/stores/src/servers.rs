//! MinIO and Azurite on loopback, each with an empty bucket `blocks`.

use std::process::{Command, Stdio};

use sextant_testkit::{Process, free_port};
use tempfile::TempDir;

/// MinIO's access key, and Azurite's account.
pub const USER: &str = "sextant";
pub const MINIO_SECRET: &str = "sextant-secret";
pub const AZURITE_KEY: &str = "c2V4dGFudC1zZWNyZXQ=";

/// A server that is killed on drop.
pub struct Server {
    _process: Process,
    /// `http://127.0.0.1:port`, followed by the account for Azurite.
    pub endpoint: String,
    _data: TempDir,
}

impl Server {
    /// `program` is `minio`, or `minio-2024` for a release that ignores conditional put.
    pub fn minio(program: &str) -> Self {
        let (data, address) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_port()));
        std::fs::create_dir_all(data.path().join("data/blocks")).unwrap();
        let mut command = Command::new(program);
        command.args(["server", "data", "--quiet", "--certs-dir", "certs", "--address", &address]);
        command.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", MINIO_SECRET)]);
        command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        let endpoint = format!("http://{address}");
        let mut ready = Command::new("curl");
        ready.args(["-sSf", "--noproxy", "*", &format!("{endpoint}/minio/health/cluster")]);
        Self::start(command, ready, endpoint, data)
    }

    pub fn azurite() -> Self {
        let port = free_port().to_string();
        let mut command = Command::new("azurite-blob");
        command.args([
            "--blobHost",
            "127.0.0.1",
            "--blobPort",
            &port,
            "--disableTelemetry",
            "--inMemoryPersistence",
            "--silent",
        ]);
        command.env("AZURITE_ACCOUNTS", format!("{USER}:{AZURITE_KEY}"));
        let mut create = Command::new("python3");
        create.args(["-c", include_str!("../create_container.py"), &port, USER, AZURITE_KEY]);
        Self::start(command, create, format!("http://127.0.0.1:{port}/{USER}"), tempfile::tempdir().unwrap())
    }

    fn start(mut command: Command, mut ready: Command, endpoint: String, data: TempDir) -> Self {
        let mut process = Process::spawn(command.current_dir(&data).stdout(Stdio::null()));
        let address = endpoint.split('/').nth(2).unwrap();
        process.ready(|| std::net::TcpStream::connect(address)).unwrap();
        process.ready(|| sextant_testkit::kube::output(&mut ready, "")).unwrap();
        Self { _process: process, endpoint, _data: data }
    }
}
