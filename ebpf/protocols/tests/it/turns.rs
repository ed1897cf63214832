//! Estimates from generated TLS connections, whose requests are known.

use std::{cmp::Reverse, collections::BinaryHeap};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_ebpf_protocols::{
    Role::{self, Client, Server},
    Turns,
};

use crate::script::MS;

#[derive(Default)]
struct Wire {
    turns: Turns,
    now_ns: u64,
    /// Whether a record's header is read by itself.
    is_split: bool,
    latencies_ms: Vec<u64>,
}

impl Wire {
    fn record(&mut self, sender: Role, kind: u8, length: u16) {
        let ([high, low], length) = (length.to_be_bytes(), usize::from(length));
        let header = &[kind, 3, 3, high, low][..];
        for (header, length) in
            if self.is_split { vec![(header, 5), (&[], length)] } else { vec![(header, 5 + length)] }
        {
            let estimate = self.turns.data(sender, self.now_ns, self.now_ns, header, length);
            self.latencies_ms.extend(estimate.and_then(|estimate| Some(estimate.latency_ns? / MS)));
        }
    }

    fn pause(&mut self, ms: u64) {
        self.now_ns += ms * MS;
        self.latencies_ms
            .extend(self.turns.expire(self.now_ns).and_then(|estimate| Some(estimate.latency_ns? / MS)));
    }
}

#[test]
fn handshakes_tickets_and_alerts_are_no_requests() {
    let hellos = [(Client, 22, 500), (Server, 22, 122)];
    let finished = |length| vec![(Server, 20, 1), (Server, 23, 900), (Client, 20, 1), (Client, 23, length)];
    let mut random = StdRng::seed_from_u64(3);
    for round in 0..600 {
        let (handshake, has_late_tickets, (alert, alert_length)) = match round % 6 {
            0 => (
                vec![(Client, 22, 37), (Client, 20, 1), (Client, 22, 40), (Server, 20, 1), (Server, 22, 40)],
                false,
                (21, 26),
            ),
            1 => {
                (vec![(Server, 20, 1), (Server, 22, 40), (Client, 20, 1), (Client, 22, 40)], false, (21, 26))
            }
            2 => (finished(53), false, (23, 19)),
            3 => (finished(69), true, (23, 19)),
            4 => ([finished(69), vec![(Server, 23, 250); 2]].concat(), false, (23, 19)),
            _ => ([finished(85), vec![(Server, 23, 1200)]].concat(), false, (23, 35)),
        };
        let mut wire = Wire { is_split: random.random(), ..Wire::default() };
        hellos.iter().chain(&handshake).for_each(|&(sender, kind, length)| wire.record(sender, kind, length));
        let expected = Vec::from_iter((0..random.random_range(0..5)).map(|_| random.random_range(20..3000)));
        for (index, &latency_ms) in expected.iter().enumerate() {
            wire.pause([0, 100, 60_000][random.random_range(0..3)]);
            wire.record(Client, 23, random.random_range(40..999));
            if has_late_tickets && index == 0 {
                wire.record(Server, 23, 250);
            }
            wire.pause(latency_ms);
            wire.record(Server, 23, random.random_range(40..999));
            // A stream.
            for _ in 0..if index > 0 && random.random() { 9 } else { 0 } {
                wire.pause(300);
                wire.record(Server, 23, 99);
            }
        }
        wire.pause(random.random_range(0..900));
        for sender in if random.random() { [Client, Server] } else { [Server, Client] } {
            wire.record(sender, alert, alert_length);
        }
        wire.pause(60_000);
        assert_eq!(wire.latencies_ms, expected, "round {round}");
    }
}

/// Each word is a sender and the size of its record's content, as gRPC for Python has sent them. A dot is the handler's work.
#[test]
fn control_frames_of_http2_are_no_requests() {
    for (is_new, records) in [
        (true, "C36 C82 S396 S46 C9 S9 C244 S17 C17 . S153 C74 S30 . S51 C58 S17 C17 C17 S30 . S42"),
        (true, "C36 S396 S46 C82 C9 C244 S9 S17 C17 . S153 C17"),
        (true, "C36 S396 C335 S39 . S140 C34 S17"),
        (true, "C36 C82 S396 S46 S9 C253 S17 . S153 C34 S17"),
        (true, "C36 S396 C335 S39 C17 . S140 C17 S17"),
        (false, "C57 S17 C17 . S64 C58 C17 S30 . S27 C44 . S64"),
    ] {
        let mut wire = Wire::default();
        if is_new {
            [Client, Server].into_iter().for_each(|sender| wire.record(sender, 22, 200));
        }
        for word in records.split(' ') {
            match word[1..].parse::<u16>() {
                Ok(size) => wire.record(if word.starts_with('C') { Client } else { Server }, 23, size + 17),
                Err(_) => wire.pause(500),
            }
        }
        wire.pause(60_000);
        assert_eq!(wire.latencies_ms, vec![500; records.matches('.').count()], "{records}");
    }
}

#[test]
fn only_requests_that_take_turns_have_a_latency() {
    let mut random = StdRng::seed_from_u64(4);
    for (intervals_ms, expected) in [(501..900, 300..301), (0..100, 0..3), (0..500, 0..15)] {
        let (mut wire, mut events, mut start_ms) = (Wire::default(), Vec::new(), 0);
        for _ in 0..300 {
            start_ms += random.random_range(intervals_ms.clone());
            // Headers, a body, and the response.
            events.extend([(start_ms, Client), (start_ms + 1, Client), (start_ms + 500, Server)]);
        }
        events.sort_by_key(|(ms, _)| *ms);
        for (ms, sender) in events {
            wire.pause(ms - wire.now_ns / MS);
            wire.record(sender, 23, 200);
        }
        wire.pause(60_000);
        assert!(expected.contains(&wire.latencies_ms.len()), "{intervals_ms:?}: {:?}", wire.latencies_ms);
    }
}

/// A pool of workers sends a request for each response, so only its start shows that they overlap. `B` is a read of two requests.
#[test]
fn a_burst_is_noticed_before_http2_is_and_within_one_read() {
    for start in
        ["C111 C111 C111 C111 C111 C111 S17 C17", "S17 C111 C17 C111 C111 C111 C111 C111", "S17 C17 B B B"]
    {
        let mut wire = Wire::default();
        for word in start.split(' ').chain(["S118", "C111"].repeat(999)) {
            match word[1..].parse::<u16>() {
                Ok(size) => wire.record(if word.starts_with('C') { Client } else { Server }, 23, size + 17),
                Err(_) => assert_eq!(wire.turns.data(Client, 0, 0, &[23, 3, 3, 0, 128], 2 * 133), None),
            }
        }
        assert!(wire.latencies_ms.is_empty(), "{start}");
    }
}

#[test]
fn a_pool_of_workers_has_no_latency_until_it_rests() {
    let mut random = StdRng::seed_from_u64(5);
    for workers in 6..40 {
        let mut wire = Wire::default();
        [Server, Client].into_iter().for_each(|sender| wire.record(sender, 23, 34));
        let mut call = |wire: &mut Wire| {
            wire.record(Client, 23, random.random_range(60..999));
            Reverse(wire.now_ns / MS + random.random_range(50..500))
        };
        let mut due_ms = BinaryHeap::from_iter((0..workers).map(|_| call(&mut wire)));
        for index in 0..2000 + workers {
            wire.pause(due_ms.pop().unwrap().0 - wire.now_ns / MS);
            wire.record(Server, 23, 200);
            if index > 1000 && index % 10 == 0 {
                assert_eq!(wire.turns.gap().and_then(|estimate| estimate.latency_ns), None);
            }
            due_ms.extend((index < 2000).then(|| call(&mut wire)));
        }
        assert_eq!(wire.latencies_ms.len(), 0, "{workers} workers");

        for _ in 0..500 {
            wire.pause(30);
            wire.record(Client, 23, 200);
            wire.pause(50);
            wire.record(Server, 23, 200);
        }
        wire.latencies_ms.dedup();
        assert_eq!(wire.latencies_ms, [50], "{workers} workers");
    }
}

#[test]
fn a_busy_client_whose_bodies_are_sometimes_late_is_no_pool() {
    let mut random = StdRng::seed_from_u64(6);
    for is_http2 in [false, true] {
        let mut wire = Wire::default();
        [Client, Server].into_iter().for_each(|sender| wire.record(sender, 22, 200));
        // `Finished`, the preface, and the acknowledgement of the settings.
        [53, 99, 26][..if is_http2 { 3 } else { 1 }].iter().for_each(|&size| wire.record(Client, 23, size));
        for index in 0..10_000 {
            let body_ms = if random.random_bool(0.02) { 5 } else { 0 };
            wire.record(Client, 23, 200);
            wire.pause(body_ms);
            // The probes report a prompt body only among a connection's first calls.
            if body_ms > 0 || index < 5 {
                wire.record(Client, 23, 300);
            }
            wire.pause(50 - body_ms);
            wire.record(Server, 23, 200);
        }
        assert!(wire.latencies_ms.len() > 9800, "{is_http2}: {}", wire.latencies_ms.len());
        assert!(wire.latencies_ms.iter().all(|&ms| ms == 50));
    }
}

#[test]
fn headers_and_a_body_in_one_read_are_one_request() {
    let mut wire = Wire::default();
    [Server, Client].into_iter().for_each(|sender| wire.record(sender, 23, 34));
    for _ in 0..20 {
        wire.turns.data(Client, wire.now_ns, wire.now_ns, &[23, 3, 3, 0, 128], 500);
        wire.pause(50);
        wire.record(Server, 23, 200);
        wire.pause(2000);
    }
    assert_eq!(wire.latencies_ms, [50; 20]);
}

#[test]
fn an_alert_that_is_read_in_pieces_is_no_response() {
    for (record, is_exchange) in [(35, false), (90, true)] {
        let mut turns = Turns::default();
        turns.data(Role::Client, 1, 1, &[23, 3, 3, 0, record], usize::from(record) + 5);
        for length in [1, 23] {
            turns.data(Role::Server, 2, 2, &[], length);
        }
        assert_eq!(turns.expire(u64::MAX).is_some(), is_exchange);
    }
}
