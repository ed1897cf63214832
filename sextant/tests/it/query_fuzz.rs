//! Runs the query fuzz targets on seeded mutations, each in a process with a memory cap.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_querier::fuzz;
use sextant_querier_api::narrowing::fuzz_filters;
use sextant_querier_engine::fuzz::fuzz_sql;

use crate::{ledger::eventually, memory_budget::capped};

const NUMBERS: &[&str] = &[
    "0",
    "-1",
    "2000000000",
    "9223372036854775807",
    "-9223372036854775808",
    "9000000000000000",
    "1e308",
    "1e-9",
    "NaN",
    "292y",
];

fn mutate(input: &mut Vec<u8>, random: &mut StdRng) {
    let at = random.random_range(0..input.len());
    let end = input.len().min(at + random.random_range(1..12));
    let (range, replacement) = match random.random_range(0..8) {
        0 => (at..at + 1, vec![random.random()]),
        1 => (at..end, vec![0xff]),
        2 => (at..end, input[at..end].repeat(2)),
        3 => (at..end, input[at..end].repeat(5000)),
        _ => {
            let digit = (at..input.len()).find(|&i| input[i].is_ascii_digit()).unwrap_or(at);
            let before = input[..digit].iter().rev().take_while(|b| b.is_ascii_digit()).count();
            let after = input[digit..].iter().take_while(|b| b.is_ascii_digit()).count();
            (digit - before..digit + after, NUMBERS.choose(random).unwrap().as_bytes().to_vec())
        }
    };
    input.splice(range, replacement);
}

#[test]
#[ignore = "child process entry point"]
fn child() {
    static PANICKED: AtomicBool = AtomicBool::new(false);
    // Each target returns whether the input was served.
    let (name, target): (_, fn(&[u8]) -> bool) =
        match &*std::env::var("SEXTANT_FUZZ_TARGET").expect("a target") {
            "http" => ("http_parameters", |data| fuzz::http_parameters(data) == Some(200)),
            "filters" => ("request_filters", |data| fuzz_filters(data).is_some()),
            "postgres" => ("postgres_messages", |data| {
                String::from_utf8_lossy(&fuzz::postgres_messages(data)).contains("SELECT 1")
            }),
            _ => ("sql_text", |data| {
                fuzz_sql(data);
                true
            }),
        };
    std::panic::set_hook(Box::new(|panic| {
        PANICKED.store(true, Relaxed);
        eprintln!("{panic}");
    }));
    let rounds = std::env::var("SEXTANT_FUZZ_ROUNDS").map_or(100, |rounds| rounds.parse().unwrap());
    let (mut random, mut panics) = (StdRng::seed_from_u64(1), 0);
    let read = |n| {
        std::fs::read_to_string(format!("{}/../dev/fuzz/seeds/{name}/seed-{n}", env!("CARGO_MANIFEST_DIR")))
    };
    let seeds: Vec<_> = (0..).map_while(|n| read(n).ok()).collect();
    assert!(!seeds.is_empty());
    for seed in seeds {
        eventually("the seed is valid", || target(seed.as_bytes()).then_some(()).ok_or(format!("{seed:?}")));
        for round in 0..rounds {
            let mut input = seed.as_bytes().to_vec();
            (0..=round % 2).for_each(|_| mutate(&mut input, &mut random));
            let shown = input.escape_ascii().to_string();
            println!("{shown:.300}");
            let _ = std::panic::catch_unwind(|| target(&input));
            if PANICKED.swap(false, Relaxed) {
                eprintln!("input: {shown:.300}");
                panics += 1;
            }
        }
    }
    assert_eq!(panics, 0);
}

fn run_capped(target: &str) {
    let mut command = capped(std::env::current_exe().unwrap());
    command.args(["--exact", "query_fuzz::child", "--ignored", "--nocapture"]);
    let output = command.env("SEXTANT_FUZZ_TARGET", target).output().unwrap();
    let [inputs, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(
        output.status.success() && inputs.contains("1 passed"),
        "{errors}\nlast input: {:?}",
        inputs.lines().last()
    );
}

#[sextant_testkit::needs(program = "prlimit")]
#[test]
fn sql_text() {
    run_capped("sql");
}

#[sextant_testkit::needs(program = "prlimit")]
#[test]
fn postgres_messages() {
    run_capped("postgres");
}

#[sextant_testkit::needs(program = "prlimit")]
#[test]
fn http_parameters() {
    run_capped("http");
}

#[sextant_testkit::needs(program = "prlimit")]
#[test]
fn request_filters() {
    run_capped("filters");
}
