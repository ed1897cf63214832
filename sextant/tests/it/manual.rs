//! Runs the examples of the README and the manual as written, with only the addresses replaced.

use std::{fs, path::Path, process::Command};

use sextant_testkit::{Process, free_port, manual, needs, program};

use crate::{
    binary::{Sextant, encode},
    ledger::eventually,
};

const SENDING: &str = "docs/collect/sending-data.md";

fn example(sextant: &Sextant, page: &str, heading: &str) -> String {
    manual::code(page, heading).replace("http://127.0.0.1:9009", &sextant.url)
}

fn wait_for(sextant: &Sextant, path: &str, expected: &str) {
    eventually(path, || match sextant.get(path) {
        (200, body) if body.contains(expected) => Ok(()),
        (_, body) => Err(body),
    });
}

fn start(dir: &Path, name: &str, args: &[&str]) -> Process {
    Process::spawn(Command::new(program(name)).args(args).current_dir(dir))
}

#[needs(program = "curl")]
#[test]
fn commands_print_the_documented_output() {
    let dir = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(dir.path(), &[], None);
    wait_for(&sextant, "/api/v1/query?query=node_load1", "node_load1");
    for (page, heading) in [("docs/start/first-queries.md", "Write and read"), (SENDING, "JSON lines")] {
        for paragraph in example(&sextant, page, heading).split("\n\n") {
            assert!(paragraph.contains("\n# "), "an example shows its output: {paragraph}");
            manual::run(paragraph).unwrap();
        }
    }
}

#[needs(program = "prometheus")]
#[test]
fn prometheus_configs_deliver_samples() {
    for (page, heading) in [("README.md", "Connect"), (SENDING, "Prometheus")] {
        let dir = tempfile::tempdir().unwrap();
        let sextant = Sextant::start(dir.path(), &["--agent.host-metrics=false"], None);
        let address = format!("127.0.0.1:{}", free_port());
        let job = format!(
            "{{job_name: example, scrape_interval: 1s, static_configs: [{{targets: ['{address}']}}]}}"
        );
        // The tests of `dev/e2e` also run the discovery of pods.
        let example = example(&sextant, page, heading);
        let config =
            format!("scrape_configs: [{job}]\n{}", &example[example.find("remote_write:").unwrap()..]);
        fs::write(dir.path().join("prometheus.yml"), config).unwrap();
        let listen = format!("--web.listen-address={address}");
        let args = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--log.level=error", &listen];
        let _prometheus = start(dir.path(), "prometheus", &args);
        wait_for(&sextant, "/api/v1/query?query=up", r#""job":"example""#);
    }
}

#[needs(program = "rsyslogd")]
#[test]
fn rsyslog_config_delivers_lines() {
    let dir = tempfile::tempdir().unwrap();
    let sextant =
        Sextant::start(dir.path(), &["--agent.host-metrics=false", "--syslog.tcp.listen=127.0.0.1:0"], None);
    let port = sextant.others[0].rsplit_once(':').unwrap().1;
    let (action, path) = (example(&sextant, SENDING, "rsyslog").replace("1514", port), dir.path().display());
    let input = format!(r#"module(load="imfile") input(type="imfile" File="{path}/in.log" Tag="shop:")"#);
    fs::write(dir.path().join("conf"), format!("global(workDirectory=\"{path}\")\n{input}\n{action}"))
        .unwrap();
    fs::write(dir.path().join("in.log"), "order 17\n").unwrap();
    let _rsyslog = start(dir.path(), "rsyslogd", &["-n", "-iNONE", "-f", &format!("{path}/conf")]);
    wait_for(
        &sextant,
        &format!("/loki/api/v1/query_range?query={}", encode(r#"{job="syslog"}"#)),
        "order 17",
    );
}
