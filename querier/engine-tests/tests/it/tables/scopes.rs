//! A scoped caller reads only the scope's rows of any table.

use std::sync::Arc;

use arrow_array::{BinaryArray, RecordBatch};
use sextant_kubernetes::{Action, ObjectRef, Version};
use sextant_querier_engine::Querier;
use sextant_tables::{
    alerts,
    attributes::{self, Value},
    kubernetes, spans,
};

use super::{Fixture, lines, rows, tables};
use crate::stack::{counter, sharing};

/// Scopes, and the same as conditions.
const SCOPES: [(&str, &str); 2] = [
    ("/namespace é1,/namespace é3", "namespace IN ('namespace é1', 'namespace é3')"),
    ("*1/,*/*3", "cluster LIKE '%1' OR cluster != '' AND namespace LIKE '%3'"),
];

impl Fixture {
    async fn ask_in(&self, querier: &Querier, scope: &str, sql: &str) -> Result<Vec<RecordBatch>, String> {
        let tenant = self.tenant.with_scope(scope.parse().unwrap());
        let answer = querier.sql(&[tenant], &self.expand(sql)).await;
        answer.map(|answer| answer.batches).map_err(|e| e.to_string())
    }

    /// Writes to a block and to the head.
    async fn fill(&self) {
        self.write(0..60).await;
        self.flush().await;
        self.write(60..120).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scope_equals_its_condition_and_closes_tables_without_its_columns() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(folder.path(), tables()[0]).await;
    let two = sharing(2, &fixture.stack.source, &fixture.stack.limits, &[]).await;
    for table in tables() {
        fixture.table = table;
        fixture.fill().await;
        let lookup = format!("SELECT * FROM $table WHERE $key = '{}' AND", rows::key(table, 0));
        let queries = ["SELECT count(*) FROM $table WHERE", "SELECT * FROM $table WHERE", &lookup];
        for ((scope, condition), querier) in SCOPES.into_iter().zip([&two, &fixture.stack.querier]) {
            let condition = table.scope_columns().map_or("false", |_| condition);
            for query in &queries {
                let found = fixture.ask_in(querier, scope, &format!("{query} true")).await.unwrap();
                let expected = fixture.sql(&format!("{query} ({condition})")).await;
                assert!(condition == "false" || !expected.is_empty(), "{table:?}: {query}");
                assert_eq!(lines(&found), expected, "{table:?} in {scope}: {query}");
            }
        }
    }
    assert!(counter(&two, "queries_shared") > 0 && counter(&two, "queries_unshared") == 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn dictionaries_errors_and_plans_say_nothing_of_other_rows() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), spans::table()).await;
    fixture.fill().await;
    let ask = async |sql: &str| fixture.ask_in(&fixture.stack.querier, "/*3", sql).await;
    for from in ["spans", "traceql('{}')"] {
        let arrays = format!("{:?}", ask(&format!("SELECT pod FROM {from}")).await.unwrap());
        assert!(arrays.contains("é3") && !arrays.replace("é3", "").contains('é'), "{arrays}");
        let error = ask(&format!("SELECT CAST(pod AS INT) FROM {from}")).await.unwrap_err();
        assert!(error.contains("pod é3"), "{error}");
    }
    assert_eq!(lines(&ask("SELECT pod FROM spans LIMIT 12").await.unwrap()), ["pod é3"; 12]);
    let cast = "CAST(TRY_CAST(TRY_CAST(pod AS BIGINT) AS TIMESTAMP(0)) AS VARCHAR)";
    let plan = lines(&ask(&format!("EXPLAIN SELECT 1 FROM spans WHERE {cast} = ''")).await.unwrap()).concat();
    assert!(plan.contains("predicates=[], heads="), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_an_aggregate_needs_all_its_entries() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), alerts::table()).await;
    let (mut set, (schema, mut columns, count)) =
        (Vec::new(), rows::batch(fixture.table, 0..40).into_parts());
    attributes::push(&mut set, b"sextant_scope", Value::String("/*3,/bank"));
    columns[schema.index_of("labels").unwrap()] = Arc::new(BinaryArray::from_vec(vec![&set; count]));
    let batch = RecordBatch::try_new(schema, columns).unwrap();
    fixture.stack.distributor.write_table(&fixture.tenant, fixture.table, batch).await.unwrap();
    for place in ["head", "block"] {
        for (scope, is_hidden) in [("/*3", true), ("/*3,/b*", false)] {
            let found = fixture.ask_in(&fixture.stack.querier, scope, "SELECT count(*) FROM alerts").await;
            assert_eq!(lines(&found.unwrap()) == ["0"], is_hidden, "{place}: {scope}");
        }
        fixture.flush().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alerts_lack_the_annotations_of_a_diagnosis() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), alerts::table()).await;
    let (mut set, (schema, mut columns, count)) =
        (Vec::new(), rows::batch(fixture.table, 0..40).into_parts());
    attributes::push(&mut set, b"likely_cause", Value::String("bank"));
    attributes::push(&mut set, b"summary", Value::String("down"));
    columns[schema.index_of("annotations").unwrap()] = Arc::new(BinaryArray::from_vec(vec![&set; count]));
    let batch = RecordBatch::try_new(schema, columns).unwrap();
    fixture.stack.distributor.write_table(&fixture.tenant, fixture.table, batch).await.unwrap();
    for place in ["head", "block"] {
        for (sql, expected) in [
            ("SELECT annotations FROM alerts LIMIT 1", "{summary: down}"),
            ("SELECT DISTINCT annotations['likely_cause'], annotations['summary'] FROM alerts", "NULL|down"),
            ("SELECT count(*) FROM alerts WHERE annotations['likely_cause'] = 'bank'", "0"),
        ] {
            let found = fixture.ask_in(&fixture.stack.querier, "/*3", sql).await.unwrap();
            assert_eq!(lines(&found), [expected], "{place}: {sql}");
            assert_ne!(fixture.sql(sql).await, [expected], "{place}: {sql}");
        }
        fixture.flush().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_read_the_history_in_the_callers_scope() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), kubernetes::resources()).await;
    for name in ["flushed", "recent"] {
        let versions = ["shop", "bank", ""].map(|namespace| {
            let uid = format!("{namespace}/{name}");
            let id = ObjectRef { namespace: namespace.into(), uid, ..ObjectRef::default() };
            let time = rows::time_ms(0) * 1_000_000;
            Version { time, id, action: Action::Created, object: "{}".into(), ..Version::default() }
        });
        let batch = sextant_history::version_rows("eu", &versions).unwrap();
        fixture.flush().await;
        fixture.stack.distributor.write_table(&fixture.tenant, fixture.table, batch).await.unwrap();
    }
    let two = sharing(2, &fixture.stack.source, &fixture.stack.limits, &[]).await;
    let found = fixture.ask_in(&two, "eu/shop", "SELECT uid FROM resources_at(now())").await.unwrap();
    assert_eq!(lines(&found), ["shop/flushed", "shop/recent"]);
    assert!(counter(&two, "queries_shared") > 0 && counter(&two, "queries_unshared") == 0);
}
