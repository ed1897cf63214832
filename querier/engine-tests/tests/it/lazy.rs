//! The querier of the built-in rules, which skips what cannot change a result.

use sextant_model::{Labels, METRIC_NAME, NO_START, Sample, clock::now_ms};
use sextant_promql_eval::QueryKind;
use sextant_proto::SeriesWrite;
use sextant_querier_engine::{PromQuery, Querier};

use crate::api::Api;

#[test]
fn a_lazy_querier_has_the_same_results_and_reads_less() {
    let (api, now) = (Api::start(""), now_ms());
    let series = |(name, pod)| SeriesWrite {
        labels: Labels::from_pairs([(METRIC_NAME, name), ("pod", pod)]).unwrap(),
        samples: vec![Sample { t: now - 1, v: 2.0, start: NO_START }],
        ..SeriesWrite::default()
    };
    api.write_series([("a", "1"), ("a", "2"), ("b", "2"), ("b", "3")].map(series).into());
    let run = |querier: &Querier, query: &str| {
        let (query, kind) = (query.to_owned(), QueryKind::Instant);
        let query = PromQuery {
            query,
            kind,
            start: now,
            end: now,
            step: 0,
            timeout: None,
            lookback: None,
            partial: false,
        };
        let answer = api.runtime.block_on(querier.promql(&api.tenants[..1], query)).unwrap();
        let found =
            answer.result.series().into_iter().map(|one| format!("{:?} {:?}", one.labels, one.points));
        (Vec::from_iter(found), answer.stats.total_samples)
    };
    let (eager, lazy) = (&api.stack.querier, &api.stack.querier.clone().lazy());
    let sides = ["a", "b", "none", "(a > 9)", "(none or b)", "(none and b)", "sum by (pod) (a unless b)"];
    let fills = ["+ fill_left (1)", "+ fill_right (1)", "+ on (pod) group_right () fill_right (1)"];
    for operator in ["and", "or", "unless", "+", "> bool"].into_iter().chain(fills) {
        for (left, right) in sides.iter().flat_map(|left| sides.map(|right| (left, right))) {
            let query = format!("{left} {operator} {right}");
            assert_eq!(run(lazy, &query).0, run(eager, &query).0, "{query}");
        }
    }
    assert_eq!([eager, lazy].map(|querier| run(querier, "a > 9 unless b").1), [4, 2]);
}
