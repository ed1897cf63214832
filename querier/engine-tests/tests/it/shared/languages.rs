//! Every language and protocol, over one tenant and over two, runs on all queriers and returns what one querier does.

use std::fmt::Debug;

use futures::TryStreamExt;
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_logql::parse_expr;
use sextant_logql_engine::{Direction, LinesOptions};
use sextant_logql_eval::EvalOptions;
use sextant_model::ScopedTenant;
use sextant_profile_eval::{Grouping, ProfileQuery, ProfileReader, Steps};
use sextant_promql_eval::QueryKind;
use sextant_querier_engine::{LogQuery, PromQuery, Querier};

use super::{data::*, sql_of};
use crate::stack::{Stack, all_sharing, counter, sharing};

struct Fixture {
    stack: Stack,
    queriers: Vec<Querier>,
    /// The data is in the 90 seconds from here.
    start: i64,
}

impl Fixture {
    /// Two rounds of writes are in blocks and one in the heads. The rounds overlap, so some rows are stored twice.
    async fn new(with_tables: bool) -> Self {
        let (stack, start) = (Stack::start(2).await, now_s() - 600);
        for round in 0..3 {
            stack.ingester.flush_now().await.unwrap();
            for tenant in &tenants() {
                let from = start + 25 * round;
                write_samples(&stack, tenant, from..from + 40, "shop").await;
                write_lines(&stack, tenant, from..from + 40, "shop", "paid").await;
                // Other lines at the same times as those of all rounds.
                write_lines(&stack, tenant, start + 88..start + 90, "shop", &format!("round{round}")).await;
                if with_tables {
                    write_rows(&stack, tenant, round as u64 * 42..round as u64 * 42 + 50).await;
                }
            }
        }
        let queriers = all_sharing(3, &stack.source, &stack.limits, &[]).await;
        Self { stack, queriers, start }
    }

    /// Runs a query alone and on all queriers, each of which must get a task.
    async fn compare<T: Debug>(&self, what: &str, ask: impl AsyncFn(&Querier, &[ScopedTenant]) -> T) {
        for tenants in [&tenants()[..1], &tenants()] {
            let expected = format!("{:?}", ask(&self.stack.querier, tenants).await);
            let before: Vec<u64> = self.queriers.iter().map(tasks).collect();
            assert_eq!(
                format!("{:?}", ask(&self.queriers[0], tenants).await),
                expected,
                "{what} of {tenants:?}"
            );
            assert_eq!(counter(&self.queriers[0], "queries_unshared"), 0, "{what}");
            assert!(
                self.queriers.iter().zip(before).all(|(querier, n)| tasks(querier) > n),
                "{what} of {tenants:?}"
            );
        }
    }

    fn lines(&self, limit: usize, direction: Direction) -> LinesOptions {
        let (start_ns, end_ns) = (self.start * SECOND, (self.start + 100) * SECOND);
        LinesOptions { start_ns, end_ns, limit, direction, interval_ns: 0, categorize: false }
    }
}

/// Each stream's lines, without the write order, whose numbers depend on the slices.
async fn search(
    querier: &Querier,
    tenants: &[ScopedTenant],
    query: &str,
    options: LinesOptions,
) -> Vec<String> {
    let found = querier.log_lines(&querier.log_scope(tenants), parse_expr(query).unwrap(), options).await;
    let lines = found.unwrap().value.streams.into_iter().flat_map(|(_, lines)| lines);
    let lines: Vec<_> =
        lines.map(|l| format!("{:?}", (l.labels, l.timestamp_ns, l.text, l.metadata, l.parsed))).collect();
    assert!(!lines.is_empty(), "{query}");
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn promql_and_logql() {
    let fixture = Fixture::new(false).await;
    let end = (fixture.start + 89) * 1000;
    for query in [
        "sum by (__tenant_id__) (max_over_time(requests_total[1m]))",
        r#"abs(load{job="x"})"#,
        r#"topk(7, last_over_time({job="x"}[1m]))"#,
        r#"count({pod=~".+", __tenant_id__!="a"})"#,
        r#"count by (__name__) ({pod=~".+"})"#,
    ] {
        let (kind, step, timeout, lookback) = (QueryKind::Instant, 0, None, None);
        let asked =
            PromQuery { query: query.into(), kind, start: end, end, step, timeout, lookback, partial: false };
        fixture
            .compare(query, async |q, tenants| q.promql(tenants, asked.clone()).await.unwrap().result)
            .await;
    }
    let query = r#"sum by (__tenant_id__, n) (count_over_time({shop="yes"} | json [5m]))"#;
    let count = async |q: &Querier, tenants: &[ScopedTenant]| {
        let at = EvalOptions::instant(end * 1_000_000);
        q.log_samples_in(&q.log_scope(tenants), parse_expr(query).unwrap(), at).await.unwrap().value
    };
    fixture.compare(query, count).await;

    let (newest, oldest) = (fixture.lines(13, Direction::Backward), fixture.lines(5000, Direction::Forward));
    let last = LinesOptions { start_ns: (fixture.start + 88) * SECOND, limit: 21, ..oldest };
    for (query, options) in [
        (r#"{shop="yes"}"#, newest),
        (r#"{shop="yes"}"#, last),
        (r#"{shop="yes"}"#, oldest),
        (r#"{shop="yes"} |= "paid" | json | n = 3"#, LinesOptions { categorize: true, limit: 50, ..newest }),
        (r#"{app="app-1"} | user="u1""#, LinesOptions { interval_ns: 30 * SECOND, ..newest }),
    ] {
        fixture.compare(query, async |q, tenants| search(q, tenants, query, options).await).await;
    }
    let sextant_logql::Expr::Log(expr) = parse_expr(r#"{shop="yes"} |= "paid""#).unwrap() else { panic!() };
    let plan =
        fixture.queriers[0].explain_logs(&tenants(), LogQuery::Lines(expr, newest), true).await.unwrap();
    assert!(["LineGatherExec", "Stage 1", "tasks=3"].iter().all(|part| plan.contains(part)), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_on_every_table() {
    let fixture = Fixture::new(true).await;
    let (start, end) = (fixture.start, fixture.start + 90);
    for statement in [
        "select labels['__tenant_id__'], name, count(*), sum(value) from samples group by 1, 2 order by 1, 2",
        "select pod, time, value from samples order by value desc, pod, time limit 9",
        "select labels['__tenant_id__'], app, count(*), max(line) from logs group by 1, 2 order by 1, 2",
        "select time, line, labels from logs where line like '%paid%' and metadata['user'] = 'u1' \
         order by time desc, line, app, labels['__tenant_id__'] limit 11",
        "select count(*) from logs l join samples s on l.time = s.time and s.pod = 'pod-01'",
        "select count(*), max(time) from (select time from logs union all select time from spans)",
        "select count(*), max(duration_ns) from spans where duration_ns > (select min(duration_ns) from spans)",
        "select count(*) from spans join traceql('{}') t using (span_id)",
        "select sum(value) from traceql('{} | count_over_time()', 1699999999, 1700000100)",
        "select count(*), sum(value) from profiles",
        "select kind, count(*) from events group by 1 order by 1",
        "select * from resources_at(now())",
        "select * from resources_diff(1700000000.5, 1700000001)",
        "select count(*) > -1 from changes where time between '2023-11-14' and '2023-11-15'",
        &format!("select count(*), max(line) from logql('{{shop=\"yes\"}} |= \"round\"', {start}, {end})"),
    ] {
        let ask = async |q: &Querier, tenants: &[ScopedTenant]| {
            let rows = sql_of(q, tenants, statement).await.unwrap_or_else(|e| panic!("{statement}: {e}"));
            assert!(!rows.is_empty(), "{statement}");
            rows
        };
        fixture.compare(statement, ask).await;
    }
    let plan =
        sql_of(&fixture.queriers[0], &tenants(), "explain select count(line) from logs").await.unwrap();
    assert!(plan.split_once("Stage 1").is_some_and(|(_, stages)| stages.contains("LogTableExec")), "{plan}");
    let second_row = "select count(*) from samples where value > (select value from samples)";
    assert!(
        sql_of(&fixture.queriers[0], &tenants(), second_row).await.unwrap_err().contains("more than one row")
    );

    let profiles = async |q: &Querier, tenants: &[ScopedTenant]| {
        let (all, total) = (ProfileQuery::new(Vec::new(), 0..=i64::MAX), Some(Vec::new()));
        ProfileReader::series(q, tenants, all, Grouping { by: total, steps: Steps::EachProfile })
            .await
            .unwrap()
    };
    fixture.compare("profiles", profiles).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_apply_the_scope_of_each_tenant() {
    let fixture = Fixture::new(true).await;
    let (stack, start, end) = (&fixture.stack, fixture.start, fixture.start + 89);
    for seconds in [start..start + 9, start + 9..start + 20] {
        stack.ingester.flush_now().await.unwrap();
        for (tenant, label) in tenants().iter().zip(["namespace", "cluster"]) {
            write_samples(stack, tenant, seconds.clone(), label).await;
            write_lines(stack, tenant, seconds.clone(), label, "paid").await;
        }
    }
    let scoped = ["b{/yes,/*3}", "a{yes/,/*1}"].map(|text| ScopedTenant::from_qualified(text).unwrap());
    for from in [
        &format!("promql('abs(load)', {end})"),
        &format!(r#"logql('{{app="app-1"}} |= "paid"', {start}, {end})"#),
        &format!(r#"logql('count_over_time({{app="app-1"}} | json [5m])', {start}, {end}, 30)"#),
        "traceql('{}')",
        "traceql('{} | count() > 0')",
        "samples",
        "logs where line like '%paid%'",
        "profiles",
        "resources_at(now())",
    ] {
        let statement = &format!("select count(*) from {from}");
        let ask = async |q: &Querier, tenants: &[ScopedTenant]| sql_of(q, tenants, statement).await.unwrap();
        let (own, all) = (ask(&stack.querier, &scoped).await, ask(&stack.querier, &tenants()).await);
        assert!(own != all && own != "0\n", "{from}: {own} of {all}");
        fixture.compare(from, async |q, tenants| ask(q, &scoped[..tenants.len()]).await).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn postgresql_and_flight() {
    let fixture = Fixture::new(false).await;
    for statement in [
        "select to_char(time, 'HH24:MI'), sum(round(value / 4)), max(time::text) from samples group by 1 order by 1",
        "select to_timestamp(floor(extract(epoch from time) / 20) * 20), count(*) from logs group by 1 order by 1",
    ] {
        let ask = async |q: &Querier, tenants: &[ScopedTenant]| {
            postgres_rows(&over_postgres(q, tenants).await, statement).await
        };
        fixture.compare(statement, ask).await;
    }
    let prepared = async |q: &Querier, tenants: &[ScopedTenant]| {
        let client = over_postgres(q, tenants).await;
        client
            .query_one("select count(*) from logs where app = $1", &[&"app-2"])
            .await
            .unwrap()
            .get::<_, i64>(0)
    };
    fixture.compare("a prepared statement", prepared).await;
    let flight = async |q: &Querier, tenants: &[ScopedTenant]| {
        let mut client = over_flight(q, tenants).await;
        let info = client.execute("select count(line) from logs".to_owned(), None).await.unwrap();
        let batches = client.do_get(info.endpoint[0].ticket.clone().unwrap()).await.unwrap();
        batches.try_collect::<Vec<_>>().await.unwrap()
    };
    fixture.compare("Flight SQL", flight).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_worker_and_the_strictest_limit() {
    let fixture = Fixture::new(true).await;
    let (alone, tenants) = (&fixture.stack.querier, tenants());
    let gone = sextant_testkit::free_address();
    let querier = sharing(2, &fixture.stack.source, &fixture.stack.limits, &[&gone]).await;
    let (query, options) = (r#"{shop="yes"} |= "paid""#, fixture.lines(300, Direction::Backward));
    assert_eq!(
        search(&querier, &tenants, query, options).await,
        search(alone, &tenants, query, options).await
    );
    let statement = "select count(line) from logs";
    let expected = sql_of(alone, &tenants, statement).await.unwrap();
    assert_eq!(postgres_rows(&over_postgres(&querier, &tenants).await, statement).await, [expected.trim()]);
    let statement = "select count(*) from resources_at(now())";
    assert_eq!(
        sql_of(&querier, &tenants[..1], statement).await,
        sql_of(alone, &tenants[..1], statement).await
    );
    assert_eq!(counter(&querier, "queries_unshared"), 3);

    let strict = TenantLimits { max_query_memory_bytes: 32 << 20, ..TenantLimits::default() };
    let limits = LimitsHandle::new(Limits::default().with_override(tenants[1].id().clone(), strict));
    let querier = sharing(3, &fixture.stack.source, &limits, &[]).await;
    let error = sql_of(&querier, &tenants, "select max(length(repeat(line, 1000000))) from logs").await;
    assert!(error.unwrap_err().contains("max_query_memory_bytes"));
    assert_eq!(counter(&querier, "queries_unshared"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_query_stops_at_its_limit() {
    let (stack, start, tenants) = (Stack::start(1).await, now_s() - 6000, &tenants()[..1]);
    for block in 0..6 {
        write_lines(&stack, &tenants[0], start + 100 * block..start + 100 * block + 100, "shop", "paid")
            .await;
        stack.ingester.flush_now().await.unwrap();
    }
    // Only the querier that reads the head finds these.
    write_lines(&stack, &tenants[0], start + 600..start + 610, "shop", "failed").await;
    let querier = sharing(3, &stack.source, &stack.limits, &[]).await;
    let scanned = async |limit| {
        let query = parse_expr(r#"{shop="yes"} | line_format "{{__line__}}" |= "failed""#).unwrap();
        let (end_ns, direction) = (now_s() * SECOND, Direction::Backward);
        let options =
            LinesOptions { start_ns: 0, end_ns, limit, direction, interval_ns: 0, categorize: false };
        let found = querier.log_lines(&querier.log_scope(tenants), query, options).await.unwrap();
        (found.value.count, found.stats.lines.load(std::sync::atomic::Ordering::Relaxed))
    };
    let ((few, some), (all, every)) = (scanned(10).await, scanned(100).await);
    assert!((few, all) == (10, 80) && every >= 4880 && some < every / 4, "{few} of {some}, {all} of {every}");
    assert!(counter(&querier, "queries_shared") > 2 && counter(&querier, "queries_unshared") == 0);
}
