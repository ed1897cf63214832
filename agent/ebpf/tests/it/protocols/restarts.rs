//! Connections that outlive an agent.

use std::process::Stdio;

use sextant_testkit::{Signal, eventually, free_port, kube::output, needs};
use tempfile::TempDir;

use super::{CALLS, FAILED, REQUESTS, SERVED, Session, check, command, evidence, python, summary};
use crate::tracer::{Tracer, listening};

#[needs(privilege = "bpf", python = "grpc")]
#[test]
fn grpc_failures_stay_failures() {
    let port = free_port();
    let _server = listening(&mut python(&format!("grpc-server {port}")), port);
    let mut first = Tracer::start(&[]);
    let mut client = Session::start(&mut evidence(&format!("grpc_calls {port}")));
    assert_eq!(
        client.send("Fail Hang Hang Chat Echo\n"),
        "INTERNAL DEADLINE_EXCEEDED DEADLINE_EXCEEDED OK OK"
    );
    let named = |count| ["shop.Cart/Fail 13!", "shop.Cart/Echo 0"].map(|name| (count, name));
    check(&mut first, port, &[named(1), [(2, "shop.Cart/Hang 4!"), (1, "shop.Cart/Chat 0")]].concat());

    let mut second = first.successor();
    client.send(&("Fail Echo ".repeat(30) + "\n"));
    check(&mut second, port, &named(30));

    // This call shifts both header tables.
    assert_eq!(client.send("Missing\n"), "UNIMPLEMENTED");
    let mut third = second.successor();
    client.send(&format!("Chat {}\n", "Fail Echo ".repeat(30)));
    third.stop();
    // Without the code, only the client knows that it has failed.
    let spans = third.spans(port);
    for (is_server, failed) in [(false, 30), (true, 0)] {
        let mut found = Vec::from_iter(spans.iter().filter(|span| span.is_server == is_server).map(summary));
        found.sort();
        assert_eq!(found, [vec!["grpc"; 61 - failed], vec!["grpc _OTHER!"; failed]].concat());
    }
    assert!(!format!("{spans:?}").contains("secret"));
    let served = |status| third.total(CALLS, &[SERVED, ("status_code", &format!("STATUS_CODE_{status}"))]);
    assert_eq!(["UNSET", "ERROR", "UNKNOWN"].map(served), [30.0, 0.0, 31.0]);
    let edge =
        [REQUESTS, FAILED, "traces_service_graph_request_unknown_total"].map(|name| third.total(name, &[]));
    assert_eq!(edge, [61.0, 30.0, 1.0]);
}

#[needs(privilege = "bpf", python = "grpc")]
#[test]
fn a_busy_channel_keeps_its_names_and_codes_when_the_agent_is_killed() {
    let port = free_port();
    let _server = listening(&mut python(&format!("grpc-server {port}")), port);
    let first = Tracer::start(&[]);
    let mut client = Session::start(&mut evidence(&format!("grpc_calls {port}")));
    client.send("Fail Echo Fail Echo\n");
    first.wait_for(port, 8);
    first.await_checkpoint();
    client.send("Echo Fail Echo\n");
    let mut second = first.successor();
    client.send(&("Fail Echo ".repeat(30) + "\n"));
    check(&mut second, port, &[(30, "shop.Cart/Fail 13!"), (30, "shop.Cart/Echo 0")]);
}

#[needs(privilege = "bpf", program = "postgres", program = "psql", python = "psycopg")]
#[test]
fn prepared_statements_keep_their_text_unless_they_may_have_changed() {
    let (dir, port) = (TempDir::new().unwrap(), free_port());
    let (root, url) =
        (dir.path().display(), format!("postgres://app@127.0.0.1:{port}/postgres?sslmode=disable"));
    output(&mut command(&format!("initdb -N -A trust -U app --no-locale {root}/data")), "").unwrap();
    let mut server = command(&format!("postgres -D {root}/data -h 127.0.0.1 -p {port} -k {root} -F"));
    let _server = listening(server.stderr(Stdio::null()), port).stopped_by(Signal::QUIT);
    eventually(|| output(&mut command(&format!("psql -X {url}")), "CREATE TABLE a (); CREATE TABLE b ()"));

    let mut first = Tracer::start(&[]);
    let mut clients = [(); 2].map(|()| Session::start(&mut evidence(&format!("prepared {port} {url}"))));
    clients.iter_mut().for_each(|client| drop(client.send("a\n")));
    first.stop();
    clients[1].send("b\n");
    let mut second = first.successor();
    clients.iter_mut().for_each(|client| drop(client.send("\n")));
    check(&mut second, port, &[(1, "SELECT a"), (1, "EXECUTE")]);
}
