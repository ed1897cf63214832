//! Invariant checks for the splitter, used by fuzzers.

use super::{Grain, Guard, Splitter, Value, read::is_word};
use crate::{
    clock,
    read::{Typed, write_value},
    template::{Piece, parse},
};

const TS: i64 = 1_700_000_000_123_456_789;

/// Splits lines at fine and coarse grain, both as new and as known lines.
///
/// # Panics
///
/// If a line does not round-trip, or a value violates the assumptions that searches make.
pub(crate) fn check_lines<'a>(lines: impl Iterator<Item = &'a str> + Clone) {
    let (mut splitter, mut spent) = (Splitter::new(), Guard::default());
    spent.spend(Grain::Words);
    for guard in [spent, Guard::default(), Guard::default(), Guard::default()] {
        lines.clone().for_each(|line| check(&mut splitter, line, guard));
    }
}

fn check(splitter: &mut Splitter, line: &str, mut guard: Guard) {
    let split = splitter.split(TS, line, &[], &mut guard);
    let template = splitter.templates.text(split.template as usize, &usize::from);
    let (mut again, mut found) = (String::new(), splitter.found.iter());
    for piece in parse(&template.line).unwrap_or_default() {
        match piece {
            Piece::Text(text) => again.push_str(&text),
            Piece::Clock(style) => clock::write(style, TS, split.dt, &mut again),
            Piece::Value { column, width } => {
                let Some(f) = found.next().filter(|f| usize::from(f.column) == column) else { break };
                let (column, text) =
                    (splitter.columns.get(f.column), &line[f.start as usize..f.end as usize]);
                let holds = column.kind.holds(&column.name);
                let is_within_word =
                    [again.bytes().last(), text.bytes().next()].iter().all(|b| b.is_some_and(is_word));
                assert!(text.bytes().all(|b| holds.has(b)) && !is_within_word, "{text:?} of {line:?}");
                match f.value {
                    Value::Int(n) => write_value(&Typed::Ints(vec![n]), 0, column.kind, width, &mut again),
                    Value::Id(id) => {
                        write_value(&Typed::Ids(vec![id.to_le_bytes()]), 0, column.kind, width, &mut again)
                    }
                    Value::Text => again.push_str(text),
                }
            }
        }
    }
    assert_eq!(again, line);
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

    const PARTS: &str = "{|}|[|,| | |\"|\"|\":|{\"a\":|,\"@b-c\":\"| k=|=|-|.|/|:|\\|\n|\t|ü|a|x1|word|7|07|1.50|ms|Z|HTTP/|10.0.0.1|7c9d8f6b5|\
        0af7651916cd43dd8448eb211c80319c|12345678-16cd-43dd-8448-eb211c80319c|1700000000.1234567|2023-11-14T22:13:20|.123|+01:00|\
        I1114 22:13:20|Nov 14 22:13:20";

    /// `SEXTANT_SEEDS` sets the number of seeds.
    #[test]
    fn lines_of_any_parts_come_back() {
        let parts: Vec<&str> = PARTS.split('|').collect();
        for seed in 0..std::env::var("SEXTANT_SEEDS").map_or(500, |n| n.parse().unwrap()) {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut line: Vec<&str> = (0..2 + seed % 12).map(|_| *parts.choose(&mut rng).unwrap()).collect();
            // Each is nearly the one before.
            let next = |_| {
                let at = rng.random_range(0..line.len());
                line[at] = parts.choose(&mut rng).unwrap();
                line.concat()
            };
            super::check_lines((0..30).map(next).collect::<Vec<_>>().iter().map(String::as_str));
        }
    }
}
