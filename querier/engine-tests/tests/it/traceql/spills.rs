//! Statements whose rows exceed the query's memory.

use super::{
    joins::{SPANS, filled, rows, with_threads, within_mib},
    tenant,
};
use crate::{
    shared::sql_of,
    stack::{Stack, sharing},
};

/// The column `wide` takes 54 MB.
const WITH: &str = "WITH t AS (SELECT pod, trace_id, value n, span_id || value id, repeat(span_id, 60) || value wide FROM spans, range(30))";

#[tokio::test(flavor = "multi_thread")]
async fn joins_and_aggregations_spill() {
    let ((stack, _), directory) = (filled().await, tempfile::tempdir().unwrap());
    let [without_disk, with_disk] = [0, 1 << 30].map(|quota| {
        let querier = with_threads(&stack, 2, within_mib(32));
        querier.spill_to(directory.path(), quota).unwrap();
        querier
    });
    let (two, all) = (sharing(2, &stack.source, &within_mib(32), &[]).await, 30 * SPANS);
    for (select, expected) in [
        (
            "SELECT count(*) FROM t a LEFT JOIN t b USING (pod, id) WHERE coalesce(a.wide >= b.wide, false)",
            format!("{all}\n"),
        ),
        (
            "SELECT count(*) FROM t a WHERE EXISTS (SELECT 1 FROM t b WHERE a.pod = b.pod AND a.id = b.id AND a.wide >= b.wide)",
            format!("{all}\n"),
        ),
        (
            "SELECT count(DISTINCT wide), count(DISTINCT pod) FILTER (WHERE pod > 'pod-16'), count(*), avg(n),
               (SELECT concat(count(*), count(DISTINCT pod), max(n)) FROM t WHERE n % 30 = 30) FROM t",
            format!("{all},3,{all},14.5,00\n"),
        ),
        ("SELECT max(n) FROM (SELECT count(DISTINCT wide) n FROM t GROUP BY pod)", format!("{}\n", all / 20)),
        (
            "SELECT min(a), max(b) FROM (SELECT count(DISTINCT wide) a, count(*) b FROM t GROUP BY n % 2)",
            format!("{0},{0}\n", all / 2),
        ),
    ] {
        let sql = format!("{WITH} {select}");
        let error = sql_of(&without_disk, &[tenant()], &sql).await.unwrap_err();
        assert!(error.contains("querier.spill_max_bytes"), "{error}");
        for querier in [&with_disk, &two] {
            assert_eq!(rows(querier, &sql).await, expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_holds_one_partition() {
    let (stack, _) = filled().await;
    let sql = format!(
        "{WITH} SELECT count(*), min(c), max(c), sum(length(wide)) > 5e7 FROM (SELECT wide, count(*) OVER (PARTITION BY trace_id, n) c FROM t)"
    );
    assert_eq!(
        rows(&with_threads(&stack, 1, within_mib(32)), &sql).await,
        format!("{},6,6,true\n", 30 * SPANS)
    );
}

/// DataFusion executes the first input again when it does not fit, and then forgets the matches of other partitions.
#[tokio::test(flavor = "multi_thread")]
async fn a_spilled_nested_loop_join_is_right_or_fails() {
    let stack = Stack::start(1).await;
    // The right input is estimated to be the larger one, and has two rows.
    let sql = |kind: &str| {
        format!(
            "SELECT count(*), sum(length(wide)) FROM (SELECT n, repeat('x', 10000) || (n % 2) wide FROM (SELECT value n FROM range(4000) GROUP BY 1)) a
             {kind} JOIN (SELECT value m FROM range(100000) WHERE value % 50001 = 1) b ON length(wide) + n < m"
        )
    };
    for threads in [1, 2] {
        for kind in ["INNER", "LEFT"] {
            match sql_of(&with_threads(&stack, threads, within_mib(32)), &[tenant()], &sql(kind)).await {
                Err(error) if (threads, kind) == (2, "LEFT") => {
                    assert!(error.contains("without an equality"), "{error}")
                }
                result => assert_eq!(result.unwrap(), "4000,40004000\n", "{kind} in {threads}"),
            }
        }
    }
}
