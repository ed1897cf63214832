//! The protocols of Parca's agent, with PyArrow as an independent encoder.

use std::process::Command;

use sextant_testkit::{needs, repository};

use crate::binary::Sextant;

#[needs(python = "pyarrow", python = "grpc", python = "google.protobuf")]
#[test]
fn both_schemas_store_the_samples_that_were_sent() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--agent.host-metrics=false", "--distributor.max-request-bytes=1048576"];
    let sextant = Sextant::start(dir.path(), &flags, None);
    let script = repository().join("sextant/tests/it/parca.py");
    let addresses = [sextant.url.trim_start_matches("http://"), &sextant.otlp_grpc];
    let output = Command::new("python3").arg(script).args(addresses).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
