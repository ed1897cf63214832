//! gRPC calls with known outcomes, on connections that are joined late or resumed.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_ebpf_protocols::{Request, Role};

use crate::{
    http2::{END, PREFACE, frame},
    script::{Event, MS, bytes, check, client, missing, play, resume, server, summary},
};

const MESSAGE: &[u8] = b"\0\0\0\0\x06secret";
const TABLE_ENTRIES: usize = 60;

/// It adds every field to its table, as Go does.
#[derive(Default)]
struct Encoder(Vec<(String, String)>);

impl Encoder {
    fn headers(&mut self, stream: u32, flags: u8, first: &[u8], fields: &[(&str, &str)]) -> Vec<u8> {
        let (mut block, text) = (first.to_vec(), |text: &str| bytes![[text.len() as u8], text]);
        for &(name, value) in fields {
            if let Some(age) = self.0.iter().position(|entry| entry.0 == name && entry.1 == value) {
                block.push(0x80 + 62 + age as u8);
                continue;
            }
            block.extend(match self.0.iter().position(|entry| entry.0 == name) {
                None => bytes![[0x40], text(name)],
                Some(0) => vec![0x40 + 62],
                Some(age) => vec![0x7f, age as u8 - 1],
            });
            block.extend(text(value));
            self.0.insert(0, (name.into(), value.into()));
            self.0.truncate(TABLE_ENTRIES);
        }
        frame(1, 4 | flags, stream, &block)
    }
}

#[derive(Default)]
struct Channel {
    client: Encoder,
    server: Encoder,
    calls: u32,
}

impl Channel {
    fn stream(&self) -> u32 {
        self.calls * 2 - 1
    }

    fn call(&mut self, method: &str, timeout: &str) -> Event {
        self.calls += 1;
        let path = format!("/a.B/{method}");
        let fields = [
            (":path", &*path),
            ("content-type", "application/grpc"),
            ("key", "secret"),
            ("grpc-timeout", timeout),
        ];
        let headers = self.client.headers(self.stream(), 0, &[0x83], &fields);
        client(bytes![
            if self.calls == 1 { PREFACE } else { "" },
            headers,
            frame(0, END, self.stream(), MESSAGE)
        ])
    }

    fn messages(&mut self, count: usize) -> Vec<u8> {
        let headers = self.server.headers(self.stream(), 0, &[0x88], &[("content-type", "application/grpc")]);
        bytes![headers, frame(0, 0, self.stream(), MESSAGE).repeat(count)]
    }

    fn reply(&mut self, messages: usize, status: &str) -> Event {
        let message = if status == "0" { "" } else { "secret" };
        let fields =
            [("content-type", "application/grpc"), ("grpc-status", status), ("grpc-message", message)];
        server(match messages {
            0 => self.server.headers(self.stream(), END, &[0x88], &fields),
            _ => bytes![self.messages(messages), self.server.headers(self.stream(), END, &[], &fields[1..])],
        })
    }

    fn cancel(&self) -> Vec<u8> {
        frame(3, 0, self.stream(), &[0, 0, 0, 8])
    }
}

/// Each call is its method, its number of messages and its status.
fn script(calls: &[(&str, usize, &str)]) -> Vec<Event> {
    let mut channel = Channel::default();
    calls
        .iter()
        .flat_map(|(method, count, status)| [channel.call(method, "1S"), channel.reply(*count, status)])
        .collect()
}

fn unary_calls(random: &mut StdRng) -> Vec<(&'static str, usize, &'static str)> {
    let failing = [0.0, 0.1, 0.5, 1.0][random.random_range(0..4)];
    let call = |_| {
        let method = ["Get", "Put", "Add", "Drop"][random.random_range(0..4)];
        if random.random_bool(failing) {
            (method, 0, ["2", "3", "5", "13", "14"][random.random_range(0..5)])
        } else {
            (method, 1, "0")
        }
    };
    (0..40).map(call).collect()
}

fn has_failed(request: &Request) -> Option<bool> {
    (!request.is_outcome_unknown()).then(|| request.is_error())
}

#[test]
fn unary_calls_have_their_outcome_wherever_the_connection_is_joined() {
    let mut random = StdRng::seed_from_u64(1);
    for role in [Role::Client, Role::Server].repeat(50) {
        let (calls, start) = (unary_calls(&mut random), random.random_range(0..30));
        let found = play(role, &script(&calls)[2 * start..], || usize::MAX);
        assert_eq!(found.len(), calls.len() - start);
        for (found, &(.., status)) in found.iter().zip(&calls[start..]) {
            let expected = match (role, status) {
                (_, "0") => Some(false),
                (Role::Server, _) if found.status.is_empty() => None,
                (Role::Server, "3" | "5") => Some(false),
                _ => Some(true),
            };
            assert_eq!(has_failed(found), expected, "{role:?} {status}");
            assert_eq!(found.client_error().is_empty(), status == "0", "{role:?} {status}");
        }
    }
}

#[test]
fn a_stream_whose_shape_contradicts_its_status_is_unknown() {
    let calls = [
        ("A", 3, "0"),
        ("A", 1, "0"),
        ("A", 3, "0"),
        ("A", 3, "13"),
        ("A", 1, "13"),
        ("A", 0, "0"),
        ("A", 0, "13"),
    ];
    for (role, without_message) in [(Role::Client, Some(true)), (Role::Server, None)] {
        let found = play(role, &script(&calls.repeat(2))[2 * calls.len()..], || usize::MAX);
        let expected = [None, Some(false), Some(false), None, None, None, without_message];
        assert_eq!(Vec::from_iter(found.iter().map(has_failed)), expected);
    }
}

#[test]
fn saved_tables_give_the_true_names_and_codes_or_none() {
    let mut random = StdRng::seed_from_u64(2);
    for _ in 0..200 {
        let script = script(&unary_calls(&mut random));
        let stop: usize = random.random_range(2..12);
        let start = stop.next_multiple_of(2) + 2 * random.random_range(0..3);
        let found = resume(&script[..stop], &script[start..]);
        let whole = play(Role::Client, &script, || usize::MAX).split_off(start / 2);
        assert_eq!(found.len(), whole.len());
        for (found, whole) in found.iter().zip(&whole) {
            assert!(found.name() == whole.name() || (start > stop + 1 && found.name() == "grpc"));
            assert!(found.status == whole.status || (start > stop && found.status.is_empty()));
            assert_eq!(has_failed(found), has_failed(whole));
        }
    }
}

#[test]
fn tables_outlast_missed_calls_that_add_nothing_to_them() {
    let script = script(&[("Get", 1, "0"), ("Get", 0, "5"), ("Put", 0, "13")].repeat(6));
    let whole = Vec::from_iter(play(Role::Client, &script, || usize::MAX).iter().map(summary));
    for (stop, start) in [(12, 20), (13, 20), (14, 21), (15, 23)] {
        let with_gap = [&script[..stop], &[Event::Gap], &script[start..]].concat();
        for mut found in
            [resume(&script[..stop], &script[start..]), play(Role::Client, &with_gap, || usize::MAX)]
        {
            found.retain(|call| call.stream() > Some(start as u32));
            assert_eq!(Vec::from_iter(found.iter().map(summary)), whole[start.div_ceil(2)..]);
        }
    }
}

#[test]
fn a_table_that_turns_over_unseen_gives_no_wrong_outcome() {
    let calls = [("Get", 1, "0"), ("Get", 0, "13")].repeat(3);
    let statuses = Vec::from_iter((100..100 + 3 * TABLE_ENTRIES).map(|status| status.to_string()));
    for missed in 0..statuses.len() {
        let churn = Vec::from_iter(statuses[..missed].iter().map(|status| ("Get", 0, &**status)));
        let script = script(&[&calls[..], &churn, &calls[1..], &calls].concat());
        let found = resume(&script[..2 * calls.len()], &script[script.len() - 2 * calls.len()..]);
        assert_eq!(found.len(), calls.len());
        for (found, (.., status)) in found.iter().zip(&calls) {
            assert_ne!(has_failed(found), Some(*status == "0"), "{missed}");
        }
    }
}

#[test]
fn a_cut_response_has_its_status_unless_headers_may_have_been_lost() {
    let mut random = StdRng::seed_from_u64(3);
    for round in 0..200 {
        let (mut channel, mut whole, mut cut) = (Channel::default(), Vec::new(), Vec::new());
        let without_trailers = random.random_range(0..20);
        for number in 0..10 {
            let start = [channel.call("Get", "1S"), server(channel.messages(1))];
            let status = ["0", "0", "5", "13"][random.random_range(0..4)];
            let body = frame(0, 0, channel.stream(), &[b'x'; 100]).repeat(3);
            let rest =
                bytes![body, channel.server.headers(channel.stream(), END, &[], &[("grpc-status", status)])];
            let from = random.random_range(0..100);
            let to =
                if number == without_trailers { rest.len() } else { random.random_range(230..=body.len()) };
            whole.extend(start.iter().cloned().chain([server(&rest)]));
            cut.extend(start);
            cut.extend([server(&rest[..from]), missing(Role::Server, to - from), server(&rest[to..])]);
        }
        let mut found = play(Role::Client, &cut, || random.random_range(1..=[4, 30, 1000][round % 3]));
        found.sort_by_key(Request::stream);
        assert_eq!(found.len(), 10);
        for (number, (found, whole)) in
            found.iter().zip(play(Role::Client, &whole, || usize::MAX)).enumerate()
        {
            let may_lack = number >= without_trailers && found.is_outcome_unknown();
            assert!(found.status == whole.status || may_lack, "{round}, {number}: {found:?}");
        }
    }
}

#[test]
fn pings_do_not_hide_a_joined_connection() {
    let pings = (0..100).flat_map(|_| [client(frame(6, 0, 0, &[0; 8])), server(frame(6, 1, 0, &[0; 8]))]);
    let script = Vec::from_iter(pings.chain(script(&[("A", 0, "13"); 2]).split_off(2)));
    let call = &play(Role::Server, &script, || usize::MAX)[0];
    assert_eq!((&*summary(call), call.client_error()), ("grpc", "_OTHER"));
}

#[test]
fn a_reset_at_the_deadline_is_an_error_of_both_sides() {
    let mut channel = Channel::default();
    let mut script = Vec::new();
    for (timeout, after_ms, sender) in [
        ("1S", 990, Role::Client),
        ("100m", 101, Role::Server),
        ("49871u", 48, Role::Client),
        ("1M", 990, Role::Client),
        ("1S", 500, Role::Client),
    ] {
        script.extend([
            channel.call("A", timeout),
            Event::Pause(after_ms * MS),
            Event::Bytes(sender, channel.cancel(), 0),
        ]);
    }
    check(&script, &[&["a.B/A !DEADLINE_EXCEEDED"; 3][..], &["a.B/A !CANCELLED"; 2]].concat());
    let served = |script| Vec::from_iter(play(Role::Server, script, || usize::MAX).iter().map(has_failed));
    assert_eq!(served(&script), [true, true, true, false, false].map(Some));
    assert_eq!(served(&script[3..]), [Some(true), Some(true), Some(false), None]);
}

#[test]
fn a_subscription_counts_until_its_first_byte_and_may_be_cancelled() {
    for messages in [1, 5] {
        let mut channel = Channel::default();
        let script = [
            channel.call("Watch", "1H"),
            Event::Pause(7 * MS),
            server(channel.messages(messages)),
            Event::Pause(5000 * MS),
            client(channel.cancel()),
        ];
        assert_eq!(check(&script, &["a.B/Watch CANCELLED"])[0].latency_ns().unwrap() / MS, 7);
    }
}
