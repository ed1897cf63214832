//! HTTP/1.x.

use sextant_ebpf_protocols::{Direction, Role};

use crate::script::{
    Event, PARENT, attributes, check, check_whole, client, connect, feed, missing, play, server, summary,
};

pub fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: shop\r\n\r\n")
}

pub fn empty(status: u16) -> String {
    format!("HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n")
}

#[test]
fn a_request_has_a_route_a_parent_and_the_times_of_its_first_and_last_bytes() {
    let script = [
        client("POST /users/42?token=secret HTTP/1.1\r\nAuthorization: secret\r\n"),
        client(format!("TraceParent: {PARENT}\r\ncontent-length: 6\r\n\r\nsecret")),
        server("HTTP/1.1 404 secret\r\nContent-Length: 100000\r\n\r\n"),
        missing(Role::Server, 60_000),
        missing(Role::Server, 40_000),
        client(get("/")),
        server(empty(503)),
    ];
    let requests = check(&script, &["POST /users/{id} !404", "GET / !503"]);
    assert_eq!((requests[0].start_ns, requests[0].end_ns), (0, 4));
    assert_eq!(requests[0].parent.map(|parent| (parent.span_id[0], parent.is_sampled)), Some((0xb7, true)));
    assert_eq!(requests[1].parent, None);
    let served = play(Role::Server, &script, || 9);
    assert_eq!(
        attributes(&served[0]),
        "http.response.status_code:404 http.request.method=POST http.route=/users/{id} url.path=/users/{id} \
         network.protocol.version=1.1"
    );
    assert!(served[1].is_error());
}

#[test]
fn an_invalid_traceparent_is_ignored() {
    for parent in
        [&PARENT[1..], &PARENT.replace("b7ad6b7169203331", &"0".repeat(16)), &format!("{PARENT}-00")]
    {
        let script = [client(format!("GET / HTTP/1.1\r\ntraceparent: {parent}\r\n\r\n")), server(empty(200))];
        assert_eq!(check(&script, &["GET / 200"])[0].parent, None);
    }
}

#[test]
fn pipelined_responses_with_every_kind_of_body() {
    let inner = empty(500);
    let script = [
        client(
            get("/a") + "HEAD /b HTTP/1.1\r\n\r\n" + &get("/c") + &get("/d") + "\r\nPURGE /e HTTP/1.0\n\n",
        ),
        server(format!(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, Chunked\r\n\r\n{:x};a=b\r\n{inner}\r\n0\r\nT: 1\r\n\r\n",
            inner.len()
        )),
        server("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nHTTP/1.1 304 X\r\nContent-Length: 10\r\n\r\n"),
        server("HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 204\r\n\r\nHTTP/1.0 201 X\r\n\r\n"),
        server(&inner),
    ];
    let requests = check(&script, &["GET /a 200", "HEAD /b 200", "GET /c 304", "GET /d 204", "HTTP /e 201"]);
    assert_eq!(requests[4].end_ns, 4);
}

#[test]
fn uploads_with_continue_and_an_early_response() {
    let script = [
        client("PUT /a HTTP/1.1\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n"),
        server("HTTP/1.1 100 Continue\r\n\r\n"),
        client("10000\r\n"),
        missing(Role::Client, 0x10000),
        client("\r\n0\r\n\r\n"),
        server(empty(201)),
        client(format!("PUT /b HTTP/1.1\r\nContent-Length: {}\r\n\r\n", get("/secret").len())),
        server(empty(413)),
        client(get("/secret") + &get("/c")),
    ];
    check(&script, &["PUT /a 201", "PUT /b !413", "GET /c !connection_closed"]);
}

#[test]
fn lines_longer_than_any_buffer() {
    let long = "x".repeat(70_000);
    let request = format!("GET /a?{long} HTTP/1.1\r\nCookie: {long}\r\ntraceparent: {PARENT}\r\n\r\n");
    assert!(check(&[client(request), server(empty(200))], &["GET /a 200"])[0].parent.is_some());
}

#[test]
fn tunnels_end_the_tracing() {
    for (request, status, expected) in
        [("GET /chat", 101, "GET /chat 101"), ("CONNECT db:5432", 200, "CONNECT 200")]
    {
        let script = [
            client(format!("{request} HTTP/1.1\r\n\r\n")),
            server(format!("HTTP/1.1 {status} X\r\n\r\n")),
            client(get("/secret")),
        ];
        check(&script, &[expected]);
    }
}

#[test]
fn a_connection_is_joined_in_a_body_or_after_a_proxy_header() {
    let proxy_v2 = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x02ab";
    check_whole(
        &[server("end of a body"), client("of an upload"), client(get("/a")), server(empty(200))],
        &["GET /a 200"],
    );
    for header in [&b"PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n"[..], proxy_v2] {
        check_whole(&[client([header, get("/a").as_bytes()].concat()), server(empty(200))], &["GET /a 200"]);
    }
}

#[test]
fn a_loss_never_pairs_a_request_with_another_response() {
    let script = [
        client(get("/a") + &get("/b") + &get("/c")),
        server("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"),
        missing(Role::Server, 500),
        server(empty(500)),
        client(get("/d")),
        Event::Gap,
        server(empty(500)),
        client(get("/e")),
        missing(Role::Client, 30),
        server(empty(201) + &empty(202)),
        client(get("/f")),
        server(empty(204)),
    ];
    check(&script, &["GET /a 200", "GET /b", "GET /c", "GET /d", "GET /e 201", "HTTP 202", "GET /f 204"]);
}

#[test]
fn a_response_fails_only_if_the_server_is_known_to_have_cut_it_off() {
    let sized = || server("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nx");
    let chunked = || server("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n");
    for (response, is_cut) in [
        (vec![sized()], true),
        (vec![chunked()], true),
        (vec![server("HTTP/1.1 200 OK\r\nContent-")], true),
        (vec![sized(), missing(Role::Server, 99)], false),
        (vec![sized(), Event::Gap], false),
        (vec![chunked(), missing(Role::Server, 5)], false),
        (vec![server("HTTP/1.0 200 OK\r\n\r\nx")], false),
    ] {
        let script = [vec![client(get("/a"))], response].concat();
        for (role, responses) in [(Role::Client, Direction::Read), (Role::Server, Direction::Write)] {
            for ended in [None, Some(Direction::Read), Some(Direction::Write)] {
                let mut connection = connect();
                let mut out = feed(&mut connection, role, &script, || 7);
                connection.close(100, ended, &mut out);
                let fails = is_cut && ended == Some(responses);
                let expected = if fails { "GET /a 200 !connection_closed" } else { "GET /a 200" };
                let found: Vec<_> = out.requests.iter().map(|r| (summary(r), r.end_ns == 100)).collect();
                assert_eq!(found, [(expected.to_owned(), fails)], "{role:?} {ended:?}");
            }
        }
    }
}
