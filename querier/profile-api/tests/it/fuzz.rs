//! Runs the fuzz function on seeded mutations.

use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_profile_api::fuzz::fuzz_parameters;

#[test]
fn mutated_parameters() {
    let seeds = [
        r#"{k8s.pod.name="a.b=\"", "x.y"!='é\'', z=~`a.\`, __name__="a"}"#,
        r#"{a="x.y!", b!~'\\', "c.d"="e.f="}"#,
        "a:b:c:d:e{é.x = \"\"}",
        "now-1h30m",
        "20260101",
        "9223372036854775807",
        "2026-01-01T00:00:00Z",
        "0123456789abcDEF",
    ];
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..3000 {
        let mut data = seeds.choose(&mut random).unwrap().as_bytes().to_vec();
        for _ in 0..random.random_range(0..4) {
            let at = random.random_range(0..data.len());
            match random.random_range(0..3) {
                0 => data[at] = random.random(),
                1 => data.insert(at, *b"\"\\'`={},: 9-.".choose(&mut random).unwrap()),
                _ => _ = data.remove(at),
            }
        }
        fuzz_parameters(&data);
    }
}
