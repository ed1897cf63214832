//! Tests on synthetic histories.

mod api;
mod folding;
mod history;
mod ranking;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

#[test]
fn arbitrary_text_is_read() {
    let pieces = [
        "status",
        ".",
        "[",
        "]",
        "[\"",
        "\"]",
        "é",
        "//",
        ":",
        "8",
        "-",
        "_SERVICE_HOST",
        "svc",
        "ontainers[",
    ];
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..5000 {
        let text: String =
            (0..random.random_range(0..9)).map(|_| *pieces.choose(&mut random).unwrap()).collect();
        crate::fuzz::fuzz_text(text.as_bytes());
    }
}
