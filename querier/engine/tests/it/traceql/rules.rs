//! Rules count each span once, however long it is.

use rand::{Rng, SeedableRng, rngs::StdRng};
use sextant_proto::{InstantQuery, Limits, QueryClient, QueryLanguage, TenantLimits};

use super::{
    data::{MS, SECOND, Span, T0},
    tenant, write,
};
use crate::stack::Stack;

const MINUTE: i64 = 60 * SECOND;
/// A scan, a query of whole traces, and the manual's statement.
const RULES: [(QueryLanguage, &str); 3] = [
    (QueryLanguage::TraceQl, r#"{ name = "job" } | count_over_time()"#),
    (QueryLanguage::TraceQl, r#"{ name = "job" } | count() > 0 | count_over_time()"#),
    (
        QueryLanguage::Sql,
        "SELECT count(*) FROM spans WHERE name = 'job' AND time > now() - INTERVAL '1 day' \
         AND extract(epoch FROM now() - time) - duration_ns / 1e9 BETWEEN 0 AND 60",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_span_counts_in_the_interval_of_its_end() {
    let (mut random, stack) = (StdRng::seed_from_u64(1), Stack::start_with(2, 2).await);
    let spans = Vec::from_iter((1..200).map(|id| {
        let longest = [SECOND, 2 * MINUTE, 180 * MINUTE][random.random_range(0..3)];
        let (end, name) =
            (T0 + random.random_range(0..3 * MINUTE), ["job", "other"][random.random_range(0..2)]);
        let start = end - random.random_range(0..longest);
        Span { trace: random.random_range(1..80), id, name, start, end, ..Span::default() }
    }));
    write(&stack, &spans[..100]).await;
    stack.ingester.flush_now().await.unwrap();
    write(&stack, &spans[100..]).await;
    for (allowance, rules) in [(15, &RULES[..]), (0, &RULES[..2])] {
        let file = format!("defaults: {{late_data_allowance: {allowance}s}}");
        stack.limits.replace(Limits::from_yaml(&file, &TenantLimits::default()).unwrap());
        for time in (0..=3).map(|minute| T0 + minute * MINUTE) {
            let times = spans
                .iter()
                .filter(|span| span.name == "job")
                .map(|span| if allowance > 0 { span.end } else { span.start });
            let expected = times.filter(|at| (time - MINUTE + 1..=time).contains(at)).count();
            for &(language, text) in rules {
                let rule = InstantQuery { language, text, time: time / MS, window: MINUTE / MS };
                let found = QueryClient::query(&stack.querier, &tenant(), rule).await.unwrap();
                assert_eq!(found[0].value, expected as f64, "{text} at {time}, allowing {allowance} s");
            }
        }
    }
}
