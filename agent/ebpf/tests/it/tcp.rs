//! TCP connections on the service graph. Each scenario is its own service.

use std::{io::Write, net::TcpStream, process::Command};

use sextant_testkit::{eventually, free_port, kube::output, needs, repository};
use tempfile::TempDir;

use crate::{sockets::Paused, tracer::Tracer};

/// A link names the service, also after its process has exited.
fn scenario(dir: &TempDir, name: &str) -> Command {
    let mut command = Command::new("unshare");
    let relaunch =
        "import os, sys; link = sys.argv[1]; os.symlink(sys.executable, link); os.execv(link, sys.argv[1:])";
    command.args(["--net", "python3", "-c", relaunch]).arg(dir.path().join(name));
    command.arg(repository().join("agent/ebpf/tests/it/tcp/peers.py")).arg(name);
    command
}

fn total(tracer: &Tracer, [client, server]: [&str; 2], name: &str) -> f64 {
    tracer.total(&format!("traces_service_graph_{name}"), &[("client", client), ("server", server)])
}

#[track_caller]
fn expect(tracer: &Tracer, edge: [&str; 2], expected: &[(&str, u32)]) {
    eventually(|| {
        let found: Vec<_> =
            expected.iter().map(|&(name, _)| (name, total(tracer, edge, name) as u32)).collect();
        if found == expected { Ok(()) } else { Err(format!("{edge:?}: {found:?}")) }
    });
}

#[needs(privilege = "bpf", privilege = "netns", program = "python3", program = "iptables")]
#[test]
fn failed_and_unanswered_calls_show_on_their_edge() {
    let (dir, mut tracer) = (TempDir::new().unwrap(), Tracer::start(&[]));
    let [waits, outage] = ["waits", "outage"].map(|name| Paused::start(&mut scenario(&dir, name)));
    for name in ["fallbacks", "failures"] {
        output(&mut scenario(&dir, name), "").unwrap();
    }
    for server in ["waits", "127.0.0.6"] {
        expect(&tracer, ["waits", server], &[("requests_waiting", 1), ("request_total", 0)]);
        assert!(total(&tracer, ["waits", server], "request_longest_wait_seconds") >= 1.0);
    }
    waits.finish();
    outage.finish();
    tracer.stop();
    expect(&tracer, ["waits", "waits"], &[("requests_waiting", 0), ("request_total", 1)]);
    expect(
        &tracer,
        ["outage", "store"],
        &[("tcp_connections_opened_total", 1), ("tcp_connections_reset_total", 1)],
    );

    let failed = [
        ("failures", "127.0.0.2", "refused", "connection_refused"),
        ("failures", "127.0.0.7", "refused", "connection_refused"),
        ("failures", "::1", "refused", "connection_refused"),
        ("failures", "pay.test", "refused", "connection_refused"),
        ("failures", "192.0.2.1", "unreachable", "unreachable"),
        ("failures", "127.0.0.3", "timed_out", "connection_timeout"),
        ("failures", "127.0.0.5", "timed_out", "connection_timeout"),
        ("waits", "127.0.0.6", "timed_out", "connection_timeout"),
        ("outage", "store", "refused", "connection_refused"),
    ];
    for (client, server, outcome, reason) in failed {
        let counter = format!("tcp_connections_{outcome}_total");
        expect(
            &tracer,
            [client, server],
            &[(&counter, 1), ("request_total", 1), ("request_failed_total", 1)],
        );
        let labels = [("server", server), ("reason", reason)];
        assert_eq!(tracer.total("traces_service_graph_request_errors_total", &labels), 1.0, "{server}");
    }
    assert_eq!(tracer.total("traces_service_graph_request_failed_total", &[]), failed.len() as f64);
    expect(&tracer, ["fallbacks"; 2], &[("tcp_connections_opened_total", 2)]);
    assert!(tracer.spans(90).is_empty());

    let request = tracer.spans(80).into_iter().find(|span| span.is_server).unwrap();
    let calls = tracer.spans(81);
    let reasons: Vec<_> = calls.iter().map(|call| call.get("error.type")).collect();
    assert_eq!(reasons, ["connection_refused", "unreachable", "connection_timeout"]);
    for call in &calls {
        assert!(call.name == "connect" && call.is_error && !call.is_server, "{call:?}");
        assert_eq!(call.trace_id, request.trace_id, "{call:?}");
    }
}

#[needs(privilege = "bpf", privilege = "netns", program = "python3")]
#[test]
fn a_child_that_briefly_holds_a_listener_does_not_rename_its_server() {
    let (dir, mut tracer) = (TempDir::new().unwrap(), Tracer::start(&[]));
    let names = ["forks", "leaks"];
    for name in names {
        output(&mut scenario(&dir, name), "").unwrap();
    }
    tracer.stop();
    let counts =
        |name| ["request_total", "tcp_connections_opened_total"].map(|of| total(&tracer, [name; 2], of));
    assert_eq!(names.map(counts), [[1.0; 2]; 2]);
}

#[needs(privilege = "bpf", privilege = "netns", program = "python3")]
#[test]
fn connections_of_any_protocol_and_age_count_once() {
    let dir = TempDir::new().unwrap();
    let mut old = Paused::start(&mut scenario(&dir, "old"));
    let port = free_port();
    let listen = format!("import socket; s = socket.create_server(('127.0.0.1', {port})); print(); input()");
    let deaf = Paused::start(Command::new("python3").args(["-uc", &listen]).env("OTEL_SERVICE_NAME", "deaf"));
    let mut tracer = Tracer::start(&[]);
    // This client is not observed, and its server never accepts.
    let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
    client.write_all(&[0xff; 9]).unwrap();
    old.resume();
    output(&mut scenario(&dir, "short"), "").unwrap();
    let totals = |open, opened, reset, sent, received| {
        [
            ("tcp_connections_open", open),
            ("tcp_connections_opened_total", opened),
            ("tcp_connections_reset_total", reset),
            ("tcp_sent_bytes_total", sent),
            ("tcp_received_bytes_total", received),
        ]
    };
    expect(&tracer, ["old"; 2], &totals(1, 0, 0, 5000, 60));
    old.finish();
    deaf.finish();
    tracer.stop();
    expect(&tracer, ["user", "deaf"], &totals(0, 1, 1, 9, 0));
    expect(&tracer, ["old"; 2], &totals(0, 0, 0, 5000, 60));
    expect(&tracer, ["short"; 2], &totals(0, 6, 2, 6000, 180));
    assert!(total(&tracer, ["old"; 2], "tcp_retransmissions_total") >= 1.0);
    assert!(total(&tracer, ["short"; 2], "tcp_rtt_seconds_count") >= 6.0);
    assert!(total(&tracer, ["short"; 2], "tcp_rtt_seconds_sum") > 0.0);
    assert_eq!(tracer.total("traces_service_graph_tcp_sent_bytes_total", &[]), 11_009.0);
}

/// The test runs itself again, in a process that may not scan sockets.
#[needs(privilege = "bpf", privilege = "netns", program = "python3")]
#[test]
fn requests_are_traced_if_the_tcp_probes_fail() {
    if std::env::var_os("WITHOUT_ITERATORS").is_none() {
        let mut again = Command::new("python3");
        again
            .arg(repository().join("agent/ebpf/tests/it/tcp/without_iterators.py"))
            .env("WITHOUT_ITERATORS", "1");
        again.arg(std::env::current_exe().unwrap()).arg("requests_are_traced_if_the_tcp_probes_fail");
        assert!(output(again.args(["--ignored", "--nocapture"]), "").unwrap().contains("1 passed"));
        return;
    }
    let (dir, mut tracer) = (TempDir::new().unwrap(), Tracer::start(&[]));
    Paused::start(&mut scenario(&dir, "waits")).finish();
    tracer.stop();
    for failed in [r#"failed{feature="tcp"} 1"#, r#"failed{feature="tracing"} 0"#] {
        assert!(tracer.own_metrics().contains(failed), "{}", tracer.own_metrics());
    }
    expect(&tracer, ["waits"; 2], &[("request_total", 1), ("tcp_connections_opened_total", 0)]);
}
