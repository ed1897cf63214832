//! Plays a conversation from either side, split in any way, and mutated.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_ebpf_protocols::{Connection, Direction, Output, Request, Role, Socket, Value, fuzz};

pub const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
pub const MS: u64 = 1_000_000;

/// An event's time is its position in the script, plus the pauses before it.
#[derive(Clone)]
pub enum Event {
    /// Who sends, the captured bytes, and how many are missing after them.
    Bytes(Role, Vec<u8>, usize),
    Gap,
    Pause(u64),
}

pub fn client(bytes: impl AsRef<[u8]>) -> Event {
    Event::Bytes(Role::Client, bytes.as_ref().into(), 0)
}

pub fn server(bytes: impl AsRef<[u8]>) -> Event {
    Event::Bytes(Role::Server, bytes.as_ref().into(), 0)
}

pub fn missing(sender: Role, length: usize) -> Event {
    Event::Bytes(sender, Vec::new(), length)
}

/// Concatenates strings, arrays and vectors of bytes.
macro_rules! bytes {
    ($($part:expr),* $(,)?) => { [$(AsRef::<[u8]>::as_ref(&$part)),*].concat() };
}
pub(crate) use bytes;

/// Feeds the script as `role` sees it, in pieces whose lengths `piece` chooses.
pub fn feed(
    connection: &mut Connection,
    role: Role,
    script: &[Event],
    mut piece: impl FnMut() -> usize,
) -> Output {
    let mut out = Output::default();
    let mut paused = 0;
    for (position, event) in (0..).zip(script) {
        let time = position + paused;
        let Event::Bytes(sender, bytes, missing) = event else {
            match event {
                Event::Pause(ns) => paused += ns,
                _ => connection.gap(&mut out),
            }
            continue;
        };
        let direction = if *sender == role { Direction::Write } else { Direction::Read };
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let part = rest.split_off(..piece().min(rest.len())).unwrap();
            connection.data(direction, time, part, part.len(), &mut out);
        }
        connection.data(direction, time, &[], *missing, &mut out);
    }
    out
}

pub fn connect() -> Connection {
    Connection::new(Socket { is_from_start: true, ..Socket::default() })
}

pub fn play(role: Role, script: &[Event], piece: impl FnMut() -> usize) -> Vec<Request> {
    let mut connection = connect();
    let mut out = feed(&mut connection, role, script, piece);
    connection.close(script.len() as u64, None, &mut out);
    out.requests
}

/// The client's requests in `after`, for a parser with what another has saved of `before`.
pub fn resume(before: &[Event], after: &[Event]) -> Vec<Request> {
    let (mut first, mut second) = (connect(), Connection::new(Socket::default()));
    feed(&mut first, Role::Client, before, || usize::MAX);
    let saved = first.save().unwrap();
    assert!(!format!("{saved:?}").contains("secret"));
    second.restore(saved);
    feed(&mut second, Role::Client, after, || usize::MAX).requests
}

/// The name, the status, and the error after `!`.
pub fn summary(request: &Request) -> String {
    let error = if request.is_error() { format!("!{}", request.error) } else { String::new() };
    let status = if request.status == request.error { "" } else { &request.status };
    [&request.name(), status, &error]
        .iter()
        .filter(|part| !part.is_empty())
        .copied()
        .collect::<Vec<_>>()
        .join(" ")
}

pub fn attributes(request: &Request) -> String {
    let mut all = Vec::new();
    request.attributes(|key, value| match value {
        Value::Text(text) => all.push(format!("{key}={text}")),
        Value::Integer(number) => all.push(format!("{key}:{number}")),
    });
    all.join(" ")
}

/// Checks the client's requests, and that the server sees the same. The word `secret` must not survive.
#[track_caller]
pub fn check_whole(script: &[Event], expected: &[&str]) -> Vec<Request> {
    let requests = play(Role::Client, script, || usize::MAX);
    assert_eq!(requests.iter().map(summary).collect::<Vec<_>>(), expected);
    assert!(!format!("{requests:?}").to_lowercase().contains("secret"), "{requests:?}");
    let served = play(Role::Server, script, || usize::MAX);
    assert!(requests.iter().all(|r| r.role == Role::Client) && served.iter().all(|r| r.role == Role::Server));
    let facts = |all: &[Request]| {
        all.iter().map(|r| (r.name(), r.status.clone(), r.start_ns, r.end_ns)).collect::<Vec<_>>()
    };
    assert_eq!(facts(&served), facts(&requests));
    mutate(script);
    requests
}

/// Also checks that any split gives the same requests.
#[track_caller]
pub fn check(script: &[Event], expected: &[&str]) -> Vec<Request> {
    let requests = check_whole(script, expected);
    let mut random = StdRng::seed_from_u64(1);
    let total: usize =
        script.iter().map(|event| if let Event::Bytes(_, bytes, _) = event { bytes.len() } else { 0 }).sum();
    for longest in
        [1, 2, 3, 7, 7, 20, 20, 100, 100, 5000].into_iter().filter(|longest| total / longest < 5000)
    {
        assert_eq!(
            play(Role::Client, script, || random.random_range(1..=longest)),
            requests,
            "pieces up to {longest}"
        );
    }
    requests
}

fn mutate(script: &[Event]) {
    let mut seed = vec![2];
    for event in script {
        match event {
            Event::Bytes(sender, bytes, missing) => {
                seed.push(*sender as u8 | u8::from(*missing > 0) << 5);
                seed.extend(bytes.iter().take(1000));
            }
            Event::Gap => seed.push(6),
            Event::Pause(_) => seed.push(7),
        }
        seed.push(fuzz::SEPARATOR);
    }
    let mut mutator = sextant_testkit::Mutator::new(2, &[]);
    let rounds = std::env::var("SEXTANT_FUZZ_ROUNDS").map_or(100, |rounds| rounds.parse().unwrap());
    for round in 0..rounds {
        let mut input = mutator.mutate(&seed);
        if round % 2 == 0 {
            let at = mutator.below(input.len());
            input.splice(at..at, [fuzz::SEPARATOR, mutator.below(256) as u8]);
        }
        fuzz::fuzz_connection(&input);
    }
}
