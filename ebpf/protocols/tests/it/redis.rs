//! Redis.

use sextant_ebpf_protocols::Role;

use crate::script::{attributes, check, client, missing, server};

/// Encodes arrays, which commas separate.
pub fn arrays(text: &str) -> String {
    let array = |words: &str| {
        let elements: String =
            words.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
        format!("*{}\r\n{elements}", words.split(' ').count())
    };
    text.split(", ").map(array).collect()
}

#[test]
fn a_pipeline_with_every_type_of_reply() {
    let script = [
        client(arrays(
            "AUTH secret, select 3, GET secret, GET k, HGETALL k, INCR k, SECRET x, EVAL secret 0, LRANGE k 0 1",
        )),
        server("-WRONGPASS secret\r\n+OK\r\n$-1\r\n$9\r\n-secret\r\n\r\n"),
        server(
            ">2\r\n$10\r\ninvalidate\r\n*1\r\n$6\r\nsecret\r\n|1\r\n+a\r\n,1.5\r\n%2\r\n+a\r\n~1\r\n_\r\n+b\r\n*0\r\n",
        ),
        server("!16\r\nWRONGTYPE secret\r\n-ERR unknown command 'secret'\r\n-SECRET\r\n"),
        server(arrays("message secret")),
    ];
    let expected = [
        "AUTH !WRONGPASS",
        "SELECT",
        "GET",
        "GET",
        "HGETALL",
        "INCR !WRONGTYPE",
        "redis !ERR",
        "EVAL !ERR",
        "LRANGE",
    ];
    assert_eq!(
        attributes(&check(&script, &expected)[2]),
        "db.system.name=redis db.namespace=3 db.operation.name=GET"
    );
}

#[test]
fn inline_commands_and_transactions() {
    let script =
        [client("multi\r\nSET k secret\n\r\nEXEC\r\n"), server("+OK\r\n+QUEUED\r\n*1\r\n-ERR x\r\n")];
    check(&script, &["MULTI", "SET", "EXEC"]);
}

#[test]
fn memcached_is_not_redis() {
    check(&[client("get k\r\n"), server("END\r\n"), client("get k\r\n"), server("END\r\n")], &[]);
}

#[test]
fn messages_to_a_subscriber_are_not_replies() {
    let script = [
        client(arrays("SUBSCRIBE a b, SUBSCRIBE c, PING")),
        server(arrays("subscribe a 1, subscribe b 2, message a secret")),
        server(arrays("subscribe c 3, message a secret")),
        server(arrays("pong x, message b secret")),
    ];
    let ends: Vec<u64> =
        check(&script, &["SUBSCRIBE", "SUBSCRIBE", "PING"]).iter().map(|request| request.end_ns).collect();
    assert_eq!(ends, [1, 2, 3]);
}

#[test]
fn large_values_need_not_be_captured_and_lost_commands_are_counted() {
    let script = [
        client(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000\r\n{}", "x".repeat(50))),
        missing(Role::Client, 99_952),
        client(arrays("DEL k")),
        missing(Role::Client, 40),
        server("+OK\r\n:1\r\n:1\r\n-OOM x\r\n"),
        client(arrays("PING")),
        server("+PONG\r\n"),
    ];
    check(&script, &["SET", "DEL", "redis", "redis !OOM", "PING"]);
}
