//! gRPC, Kafka and DNS.

use sextant_testkit::{free_port, kube::output, needs, until};

use super::{Session, TRACEPARENT, check, command, compare, evidence, joined, python, summary, values};
use crate::tracer::{Tracer, listening};

#[needs(privilege = "bpf", python = "grpc")]
#[test]
fn grpc() {
    let port = free_port();
    let _server = listening(&mut python(&format!("grpc-server {port}")), port);
    let mut tracer = Tracer::start(&[]);
    Session::start(&mut python(&format!("grpc-client {port} {TRACEPARENT}"))).finish("\n");
    let expected = [
        (22, "shop.Cart/Echo 0"),
        (2, "shop.Cart/Fail 5?"),
        (2, "shop.Cart/Fail 13!"),
        (1, "shop.Cart/Chat 0"),
        (1, "shop.Cart/Missing 12!"),
    ];
    let spans = check(&mut tracer, port, &expected);
    assert_eq!((joined(&spans), values(&spans, "shop.Cart/Chat", "rpc.service")), (20, vec!["shop.Cart"]));
}

#[needs(privilege = "bpf", program = "python3")]
#[test]
fn the_status_after_a_cut_response_is_read() {
    let (port, mut tracer) = (free_port(), Tracer::start(&[]));
    for frame_bytes in [4 << 20, 16 << 10] {
        output(&mut evidence(&format!("grpc_large_response {port} {frame_bytes}")), "").unwrap();
    }
    until("the loss is counted", || tracer.own_metric(r#"drops_total{reason="resync"}"#) > 0);
    check(&mut tracer, port, &[(2, "shop.Cart/Get 0")]);
}

/// While the agent lags, the probes cut large calls, which may hide the header of a frame.
#[needs(privilege = "bpf", python = "grpc")]
#[test]
fn a_large_grpc_call_has_its_status() {
    let port = free_port();
    let _server = listening(&mut python(&format!("grpc-server {port}")), port);
    let mut tracer = Tracer::start(&[]);
    output(&mut python(&format!("grpc-bulk-client {port}")), "").unwrap();
    check(&mut tracer, port, &[(1, "shop.Cart/Echo 0")]);
}

/// The path of `Echo` and the status OK were first sent before the probes were attached, so they stay unknown.
#[needs(privilege = "bpf", python = "grpc")]
#[test]
fn grpc_on_an_older_connection() {
    let port = free_port();
    let _server = listening(&mut python(&format!("grpc-server {port}")), port);
    let mut client = Session::start(&mut python(&format!("grpc-client {port} {TRACEPARENT}")));
    client.send("");
    let mut tracer = Tracer::start(&[]);
    client.finish("\n");
    let expected = [
        (21, "grpc"),
        (2, "shop.Cart/Fail 5?"),
        (2, "shop.Cart/Fail 13!"),
        (1, "shop.Cart/Chat"),
        (1, "shop.Cart/Missing 12!"),
    ];
    check(&mut tracer, port, &expected);
}

#[needs(privilege = "bpf", python = "confluent_kafka")]
#[test]
fn kafka() {
    let mut broker = Session::start(&mut python("kafka-broker"));
    let port = broker.send("").parse().unwrap();
    let mut client = Session::start(&mut python(&format!("kafka-client {port} {TRACEPARENT}")));
    client.send("");
    let mut tracer = Tracer::start(&[]);
    client.finish("\n");
    tracer.stop();
    let (produced, others): (Vec<_>, Vec<_>) =
        tracer.spans(port).into_iter().partition(|span| span.name.starts_with("Produce"));
    compare(&produced, &[(11, "Produce orders"), (5, "Produce clicks")]);
    assert_eq!(joined(&produced), 20);
    // The library decides how many other requests it makes.
    for is_server in [false, true] {
        let found: Vec<_> = others.iter().filter(|span| span.is_server == is_server).map(summary).collect();
        for wanted in ["Metadata", "Fetch orders", "Fetch orders OFFSET_OUT_OF_RANGE!", "OffsetCommit orders"]
        {
            assert!(found.iter().any(|summary| summary == wanted), "{wanted}: {found:?}");
        }
    }
    assert!(!format!("{others:?}").contains("secret"));
}

#[needs(privilege = "bpf", program = "dnsmasq", program = "dig")]
#[test]
fn dns() {
    let port = free_port();
    let server = format!(
        "dnsmasq -d -C /dev/null --log-facility=/dev/null --no-resolv --no-hosts -z -a 127.0.0.1 -p {port} --local=/test/ \
         --host-record=shop.test,192.0.2.1 --txt-record=shop.test,secret"
    );
    let _server = listening(&mut command(&server), port);
    let mut tracer = Tracer::start(&[]);
    for transport in ["+notcp", "+tcp +keepopen"] {
        let names = "shop.test ".repeat(10) + "shop.test TXT missing.test AAAA other.invalid";
        output(
            &mut command(&format!("dig -r @127.0.0.1 -p {port} +tries=1 +time=30 {transport} {names}")),
            "",
        )
        .unwrap();
    }
    let expected =
        [(20, "DNS A NOERROR"), (2, "DNS TXT NOERROR"), (2, "DNS AAAA NXDOMAIN?"), (2, "DNS A REFUSED!")];
    let spans = check(&mut tracer, port, &expected);
    assert_eq!(values(&spans, "DNS AAAA", "dns.question.name"), ["missing.test"]);
    assert_eq!(values(&spans, "DNS AAAA", "network.transport"), ["tcp", "udp"]);
}
