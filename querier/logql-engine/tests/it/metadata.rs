//! Filters, groupings and `unwrap` on metadata give the same results from its columns as from recent lines.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_logql::{Expr, parse_expr};
use sextant_logql_engine::{LineSelection, LogView};
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, Matcher, TenantId};
use sextant_promql_eval::EvalContext;

use crate::{
    answers::Answers,
    memory::{Line, Place, placed, view},
};

const SECOND: i64 = 1_000_000_000;

/// `n` has only numbers and `mixed` any value. `rare…` share columns, some streams have the label `zone`, and some lines
/// have the field `n`.
fn lines(rng: &mut StdRng, count: i64) -> Vec<Line> {
    let line = |i: i64| {
        let mut metadata = Vec::new();
        let rare = format!("rare{}", rng.random_range(0..200));
        for name in ["mixed", "n", "n_extracted", &rare, "zone"] {
            let values: &[&str] = if name == "mixed" { &["0", "5", "05", "x"] } else { &["0", "5", "7"] };
            if rng.random_bool(0.7) {
                metadata.push((name.to_owned(), (*values.choose(rng).unwrap()).to_owned()));
            }
        }
        let labels = [("app", "x"), *[("zone", "5"), ("pod", "a"), ("pod", "b")].choose(rng).unwrap()];
        let text = match rng.random_range(0..3) {
            0 => format!(r#"{{"n":{},"path":"/{}"}}"#, rng.random_range(10..14), i % 3),
            1 => format!(r#"{{"path":"/{}"}}"#, i % 3),
            _ => "paid".to_owned(),
        };
        (Labels::from_pairs(labels).unwrap(), (i + 1) * SECOND / 10, text, metadata)
    };
    (0..count).map(line).collect()
}

async fn answer(view: &LogView, query: &str, options: &EvalOptions) -> String {
    let Expr::Sample(expr) = parse_expr(query).unwrap() else { panic!("{query}") };
    format!("{:?}", view.samples(&expr, options, &EvalContext::new(1_000_000)).await.unwrap())
}

#[tokio::test]
async fn answers_from_metadata_columns_are_those_of_recent_lines() {
    const NAMES: [&str; 9] =
        ["n", "n", "mixed", "rare1", "rare2", "zone", "zone_extracted", "n_extracted", "path"];
    for seed in 0..sextant_testkit::cases(2, 50) {
        let mut rng = StdRng::seed_from_u64(seed);
        let lines = lines(&mut rng, 1500);
        let head = view(lines.clone(), Place::Head).await;
        let blocks = [view(lines.clone(), Place::Block).await, view(lines, Place::LaidOut).await];
        for _ in 0..200 {
            let [filtered, grouped, unwrapped] = [(); 3].map(|()| *NAMES.choose(&mut rng).unwrap());
            let parser = ["", "", "|= `pa`", "| json | drop __error__"].choose(&mut rng).unwrap();
            let filter =
                ["", "", "| @=`5`", "| @!=`5`", "| @=``"].choose(&mut rng).unwrap().replace('@', filtered);
            let by = ["", grouped, &format!("pod, {grouped}")][rng.random_range(0..3)].to_owned();
            let logs = format!("{{app=`x`}} {parser} {filter}");
            let query = match rng.random_range(0..3) {
                0 => format!("sum by ({by}) (count_over_time({logs} [5m]))"),
                1 => {
                    format!("sum by ({by}) (sum_over_time({logs} | unwrap {unwrapped} | __error__=`` [5m]))")
                }
                _ => {
                    format!("max by ({by}) (max_over_time({logs} | unwrap {unwrapped} | __error__=`` [5m]))")
                }
            };
            for options in [
                EvalOptions::instant(200 * SECOND),
                EvalOptions::range(50 * SECOND, 150 * SECOND, 50 * SECOND),
            ] {
                let expected = answer(&head, &query, &options).await;
                for block in &blocks {
                    assert_eq!(answer(block, &query, &options).await, expected, "seed {seed}: {query}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_query_on_one_name_decodes_only_its_column() {
    let mut rng = StdRng::seed_from_u64(1);
    let source = placed(lines(&mut rng, 1500), Place::Block).await;
    for name in ["mixed", "rare1"] {
        for query in [
            format!("sum by ({name}) (count_over_time({{app=`x`}} [5m]))"),
            format!("sum(count_over_time({{app=`x`}} | {name}=`5` [5m]))"),
        ] {
            let mut source = source.clone();
            source.cache = sextant_storage::BlockCache::new(64 << 20);
            let view = LogView::open(&source, &[TenantId::anonymous().unrestricted()]).await.unwrap();
            answer(&view, &query, &EvalOptions::instant(200 * SECOND)).await;
            // A dictionary and a page.
            let pages = view.stats.read.pages_decoded.load(std::sync::atomic::Ordering::Relaxed);
            assert!((1..=2).contains(&pages), "{pages} pages for {query}");
        }
    }
}

#[tokio::test]
async fn counts_for_sql_see_metadata_that_a_label_hides_in_logql() {
    let labels = Labels::from_pairs([("zone", "label")]).unwrap();
    let line = |t| (labels.clone(), t, "paid".to_owned(), vec![("zone".to_owned(), "own".to_owned())]);
    let view = view((1..=3).map(line).collect(), Place::Block).await;
    let matchers = vec![Matcher::equal("zone", "label")];
    let selection = LineSelection { matchers, range: (0, SECOND), stages: Vec::new(), hints: Vec::new() };
    let scan = view.scan_counts(&selection, Vec::new(), vec!["zone".to_owned()], None).unwrap();
    let counts = scan.add_up().await.unwrap().into_counts().map(|(series, _, count)| (series, count));
    assert_eq!(Vec::from_iter(counts), [(Labels::from_pairs([("zone", "own")]).unwrap(), 3)]);
}
