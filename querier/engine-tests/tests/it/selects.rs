//! The samples that a ruler reads to evaluate rules itself.

use sextant_model::{
    Labels, METRIC_NAME, MatchOp, Matcher, NO_START, Sample, clock::now_ms, is_stale_nan, stale_nan,
};
use sextant_proto::{QueryClient, SelectLimits, SeriesWrite};

use crate::api::Api;

#[test]
fn a_select_has_staleness_markers_and_obeys_its_own_limits_and_the_tenants() {
    let (api, now) = (Api::start("max_query_series: 2"), now_ms());
    let series = |name| SeriesWrite {
        labels: Labels::from_pairs([(METRIC_NAME, name)]).unwrap(),
        samples: [(3, 1.0), (2, 2.0), (1, stale_nan())]
            .map(|(age, v)| Sample { t: now - age, v, start: NO_START })
            .into(),
        ..SeriesWrite::default()
    };
    api.write_series(["a", "b", "c"].map(series).into());
    let select = |names: &str, samples_max| {
        let matchers = vec![Matcher::new(METRIC_NAME, MatchOp::Regex, names).unwrap()];
        let limits = SelectLimits { samples_max, ..SelectLimits::default() };
        api.runtime.block_on(QueryClient::select(
            &api.stack.querier,
            &api.tenants[0],
            matchers,
            now - 2..=now - 1,
            limits,
        ))
    };
    let found = select("a|b|none", 100).unwrap();
    assert_eq!(Vec::from_iter(found.labels.iter().map(Labels::metric_name)), ["a", "b"]);
    let (times, values) = found.floats(1);
    assert!(times.ends_with(&[now - 2, now - 1]) && is_stale_nan(values[values.len() - 1]));
    assert!(select("a|b", 3).is_err() && select("a|b|c", 100).is_err());
    let mut metrics = String::new();
    api.stack.querier.metrics().render(&mut metrics);
    assert!(metrics.contains(r#"queries_failed_total{language="promql"} 0"#), "{metrics}");
}
