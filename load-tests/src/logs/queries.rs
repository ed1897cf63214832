//! The LogQL queries, with their expected results from the generator.

use super::{
    answers::{Digest, point_hash},
    facts::{Facts, NEWEST},
    generator::{CARDS, NAMESPACES, RARE, Shape, WORD},
};
use crate::client::percent_encoded;

/// A benchmark query.
pub struct Query {
    /// Its name in the table.
    pub name: &'static str,
    /// LogQL.
    expr: String,
    ask: Ask,
    /// The expected result, if known.
    pub expected: Option<Digest>,
}

/// The type of a query.
#[derive(Clone, Copy)]
enum Ask {
    /// A log query for at most this many lines, newest first.
    Lines(u64),
    /// An instant query at the end of the data.
    Instant,
    /// A range query with this step in seconds, starting after the first full interval.
    Every(i64),
}

/// The line limit of queries that should return all matches.
const ALL: u64 = 5000;
const EVERYTHING: &str = "{cluster=\"prod-1\"}";
const WITH_PATH: &str = "| json | __error__=`` | path!=``";
const DURATION: &str = "| json | unwrap duration_ms | __error__=``";
/// The number of paths in the top-k query.
const TOP: usize = 10;

/// Returns all queries.
pub fn all(shape: &Shape, facts: &Facts) -> Vec<Query> {
    let hours = shape.hours;
    let end_ms = shape.end_ns() / 1_000_000;
    let query = |name, expr, ask, expected| Query { name, expr, ask, expected };
    let found = |lines: &Vec<u64>| (lines.len() as u64 <= ALL).then(|| Digest::of(lines.iter().copied()));
    // A count of zero lines returns no series.
    let count = |n: u64| Some(Digest::of((n > 0).then(|| point_hash(&[], end_ms, n as f64))));
    let shop = NAMESPACES.iter().position(|n| *n == "shop").unwrap_or(0);
    vec![
        query("rare word", format!("{EVERYTHING} |= `{RARE}`"), Ask::Lines(ALL), found(&facts.rare)),
        query(
            "word in one stream",
            format!("{} |= `{WORD}`", facts.word_in),
            Ask::Lines(ALL),
            found(&facts.word),
        ),
        query(
            "regular expression over everything",
            format!("sum(count_over_time({EVERYTHING} |~ `{CARDS}` [{hours}h]))"),
            Ask::Instant,
            count(facts.written.cards),
        ),
        query(
            "JSON field equals",
            format!("sum(count_over_time({{namespace=\"shop\"}} | json | status=`503` [{hours}h]))"),
            Ask::Instant,
            count(facts.written.unavailable[shop]),
        ),
        query(
            "lines per 5 min by namespace",
            format!("sum by (namespace) (count_over_time({EVERYTHING} [5m]))"),
            Ask::Every(300),
            Some(Digest::of(by_namespace(facts))),
        ),
        query(
            "top 10 of a field",
            format!("topk({TOP}, sum by (path) (count_over_time({EVERYTHING} {WITH_PATH} [{hours}h])))"),
            Ask::Instant,
            top_paths(facts, end_ms),
        ),
        query(
            "p99 of a field per 5 min by app",
            format!("quantile_over_time(0.99, {EVERYTHING} {DURATION} [5m]) by (app)"),
            Ask::Every(300),
            None,
        ),
        query("last 1,000 lines", EVERYTHING.to_owned(), Ask::Lines(NEWEST), facts.newest().map(Digest::of)),
        query(
            "one trace id",
            format!("{EVERYTHING} |= `{}`", facts.trace_id),
            Ask::Lines(ALL),
            found(&facts.trace),
        ),
        query(
            "lines per hour",
            format!("sum(count_over_time({EVERYTHING} [1h]))"),
            Ask::Every(3600),
            Some(Digest::of(present(facts.hours()).map(|(at, n)| point_hash(&[], at, n)))),
        ),
    ]
}

fn present(counts: impl Iterator<Item = (i64, u64)>) -> impl Iterator<Item = (i64, f64)> {
    counts.filter(|(_, n)| *n > 0).map(|(at, n)| (at, n as f64))
}

fn by_namespace(facts: &Facts) -> impl Iterator<Item = u64> {
    NAMESPACES.iter().enumerate().flat_map(|(i, name)| {
        present(facts.slots_of(i)).map(|(at, n)| point_hash(&[("namespace", name)], at, n))
    })
}

/// Returns the digest of the most frequent paths, or `None` if there is a tie for last place.
fn top_paths(facts: &Facts, at_ms: i64) -> Option<Digest> {
    let paths = super::generator::Catalogue::new().paths;
    let mut counts: Vec<(u64, &String)> = facts.written.paths.iter().copied().zip(&paths).collect();
    counts.retain(|(n, _)| *n > 0);
    counts.sort_unstable_by(|a, b| b.cmp(a));
    let top = &counts[..counts.len().min(TOP)];
    let tie = counts.get(TOP).is_some_and(|next| next.0 == top[TOP - 1].0);
    (!tie).then(|| Digest::of(top.iter().map(|(n, path)| point_hash(&[("path", path)], at_ms, *n as f64))))
}

/// Returns the URL path of a query over all data.
pub fn path(query: &Query, shape: &Shape) -> String {
    let (start, end) = (shape.start_ns(), shape.end_ns());
    let expr = percent_encoded(&query.expr);
    let (name, range) = match query.ask {
        Ask::Lines(limit) => {
            ("query_range", format!("start={start}&end={end}&limit={limit}&direction=backward"))
        }
        Ask::Instant => ("query", format!("time={end}")),
        Ask::Every(step) => {
            ("query_range", format!("start={}&end={end}&step={step}", start + step * 1_000_000_000))
        }
    };
    format!("/loki/api/v1/{name}?query={expr}&{range}")
}
