//! Detection and limits, whatever the protocol.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_ebpf_protocols::{Connection, Role, Socket};

use crate::{
    http1::{empty, get},
    postgres,
    redis::arrays,
    script::{client, connect, feed, missing, server, summary},
};

#[test]
fn tls_and_unknown_protocols_are_ignored() {
    let mut random = StdRng::seed_from_u64(4);
    let mut noise = || (0..random.random_range(1..99)).map(|_| random.random()).collect::<Vec<u8>>();
    let mut scripts = vec![vec![client(b"\x16\x03\x01\x02\0\x01")]];
    scripts.extend((0..200).map(|_| (0..20).flat_map(|_| [client(noise()), server(noise())]).collect()));
    for script in scripts {
        let mut connection = connect();
        assert!(feed(&mut connection, Role::Server, &script, || 999).requests.is_empty());
        assert!(connection.is_ignored() && connection.memory_bytes() == 0);
    }
}

#[test]
fn a_known_role_keeps_a_response_from_passing_as_a_request() {
    let mut connection = Connection::new(Socket { role: Some(Role::Client), ..Socket::default() });
    let script = [server(get("/in-a-download")), client(get("/a")), server(empty(200))];
    let out = feed(&mut connection, Role::Client, &script, || 999);
    assert_eq!(out.requests.iter().map(summary).collect::<Vec<_>>(), ["GET /a 200"]);
}

#[test]
fn too_many_open_requests_are_counted_and_reported_without_a_status() {
    let mut connection = connect();
    let script = [
        client(arrays("PING").repeat(10_000)),
        server("-ERR\r\n".repeat(10_000)),
        client(arrays("GET k")),
        server("-OOM\r\n"),
    ];
    let out = feed(&mut connection, Role::Client, &script, || 8192);
    assert_eq!((out.requests.len(), out.drops.unknown_outcomes), (10_001, 10_000));
    assert!(out.drops.overflows > 8192);
    assert_eq!(
        out.requests.iter().filter(|request| request.is_error()).map(summary).collect::<Vec<_>>(),
        ["GET !OOM"]
    );
}

#[test]
fn a_request_whose_response_was_lost_ends_after_silence() {
    let mut connection = connect();
    let script =
        [client(postgres::query("SELECT 1")), server(postgres::plain("T")), missing(Role::Server, 999)];
    let mut out = feed(&mut connection, Role::Client, &script, || 999);
    assert!(!connection.is_idle());
    connection.expire(3_000_000_000, &mut out);
    assert!(connection.is_idle());
    assert_eq!((out.requests.len(), out.requests[0].end_ns, out.drops.unknown_outcomes), (1, 2, 1));
}
