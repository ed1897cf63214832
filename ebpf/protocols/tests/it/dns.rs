//! DNS.

use sextant_ebpf_protocols::{Connection, Role, Socket, Transport};

use crate::script::{attributes, bytes, check, client, feed, server, summary};

fn message(id: u8, flags: [u8; 2], kind: u8) -> Vec<u8> {
    bytes![[7, id], flags, [0, 1, 0, 0, 0, 0, 0, 0], "\x04Shop\x04test\0", [0, kind, 0, 1]]
}

#[test]
fn datagrams_are_matched_by_id_and_question_or_time_out() {
    let script = [
        client(message(1, [1, 0], 1)),
        client(message(1, [1, 0], 28)),
        client(message(2, [1, 0], 33)),
        server(message(9, [0x81, 0], 1)),
        server(message(1, [0x81, 3], 28)),
        server(message(1, [0x81, 0], 1)),
    ];
    for (role, missing_name) in [(Role::Client, "DNS AAAA !NXDOMAIN"), (Role::Server, "DNS AAAA NXDOMAIN")] {
        let mut connection = Connection::new(Socket { transport: Transport::Datagram, ..Socket::default() });
        let mut out = feed(&mut connection, role, &script, || usize::MAX);
        connection.expire(4_000_000_000, &mut out);
        assert_eq!(out.requests.len(), 2);
        connection.expire(6_000_000_000, &mut out);
        assert_eq!(
            out.requests.iter().map(summary).collect::<Vec<_>>(),
            [missing_name, "DNS A NOERROR", "DNS SRV !timeout"]
        );
        assert!(out.requests.iter().all(|request| request.role == role));
        assert!(attributes(&out.requests[1]).contains("dns.question.name=shop.test "));
    }
}

#[test]
fn messages_over_tcp() {
    let framed = |message: Vec<u8>| bytes![(message.len() as u16).to_be_bytes(), message];
    let script = [
        client(bytes![framed(message(1, [0, 0], 16)), framed(message(2, [1, 0x20], 1))]),
        server(framed(vec![7, 2, 0x81, 2, 0, 0, 0, 0, 0, 0, 0, 0])),
        server(framed(bytes![message(1, [0x81, 0], 16), "secret".repeat(200)])),
    ];
    check(&script, &["DNS A !SERVFAIL", "DNS TXT NOERROR"]);
}
