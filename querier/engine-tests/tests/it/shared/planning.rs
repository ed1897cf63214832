//! SQL opens no block outside its tables and time range. The queriers here read a bucket in which everything that they
//! must not open is corrupt, so that a single request for it fails the statement.

use std::{path::Path, sync::Arc};

use arrow_flight::sql::CommandGetTables;
use futures::TryStreamExt;
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_storage::{BlockCache, METRICS, ManifestOptions, Manifests, StoreOptions, open_store};

use super::{data::*, sql_of};
use crate::stack::Stack;

fn copy(from: &Path, to: &Path, is_corrupt: &dyn Fn(&str) -> bool) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to, is_corrupt);
        } else if let Ok(bytes) = std::fs::read(&from) {
            let is_corrupt = is_corrupt(&from.to_string_lossy());
            std::fs::write(to, if is_corrupt { vec![b'?'; bytes.len()] } else { bytes }).unwrap();
        }
    }
}

fn cold(stack: &Stack, folder: &Path, name: &str, is_corrupt: &dyn Fn(&str) -> bool) -> Querier {
    copy(&folder.join("objects"), &folder.join(name), is_corrupt);
    let store =
        open_store(&format!("file://{}", folder.join(name).display()), &StoreOptions::default()).unwrap();
    let manifests = Arc::new(Manifests::new(store.clone(), METRICS, ManifestOptions::default()));
    let source = DataSource { store, manifests, cache: BlockCache::new(64 << 20), ..stack.source.clone() };
    Querier::new(source, stack.limits.clone(), QuerierConfig::default()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_blocks_of_its_tables_and_time_range() {
    let (folder, now, tenants) = (tempfile::tempdir().unwrap(), now_s(), &tenants()[..1]);
    let (stack, tenant) = (Stack::open(folder.path(), 1, 1).await, &tenants[0]);
    let mut old = Vec::new();
    for (start, label) in [(now - 20_000, "old"), (now - 600, "new")] {
        write_samples(&stack, tenant, start..start + 10, label).await;
        write_lines(&stack, tenant, start..start + 10, label, "paid").await;
        write_rows(&stack, tenant, old.len() as u64..8).await;
        stack.ingester.flush_now().await.unwrap();
        for manifests in [&stack.source.manifests, stack.source.manifests.logs()] {
            let manifest = manifests.refresh(tenant).await.unwrap();
            old.extend(manifest.blocks.iter().filter(|_| label == "old").map(|block| block.id.to_string()));
        }
    }

    let querier = cold(&stack, folder.path(), "recent", &|path| old.iter().any(|id| path.contains(id)));
    let (client, recent) = (over_postgres(&querier, tenants).await, "time > now() - interval '1 hour'");
    let hour = format!("{}, {now}", now - 3600);
    for (statement, expected) in [
        (format!("select count(*), max(new) from samples where {recent}"), "200,yes"),
        (format!("select count(new) from logs where {recent}"), "80"),
        (format!("select count(new) from (select * from samples) where {recent}"), "200"),
        (format!("select count(*) from logs where time between to_timestamp({}) and now()", now - 3600), "80"),
        ("select count(pod) from samples where time > now() + interval '1 day'".to_owned(), "0"),
        (
            format!(
                "select count(app) from logs l join samples s on l.new = s.new and l.time = s.time \
                 where l.{recent} and s.{recent} and pod in (select pod from samples where {recent})"
            ),
            "1600",
        ),
        (format!("select count(new) from promql('count_over_time(load[1h])', {now})"), "10"),
        (format!("select count(new) from logql('{{app=~\".+\"}}', {hour})"), "80"),
        (format!("select count(new) from logql('sum without (user) (count_over_time({{app=~\".+\"}}[1h]))', {now})"), "4"),
        ("select count(*) from information_schema.columns where table_name = 'spans' and column_name = 'pod'".into(), "1"),
    ] {
        assert_eq!(sql_of(&querier, tenants, &statement).await, Ok(format!("{expected}\n")), "{statement}");
        assert_eq!(postgres_rows(&client, &statement).await, [expected], "{statement}");
        sql_of(&querier, tenants, &format!("explain {statement}")).await.expect(&statement);
    }
    // A count opens nothing until it runs. Planning finds these names in the newest block, or needs none.
    for statement in [
        "select new, count(*) n from logs group by 1 order by n",
        "select labels['old'] k, count(*) n from logs where line like '%paid%' group by 1 order by n",
    ] {
        sql_of(&querier, tenants, &format!("explain {statement}")).await.expect(statement);
    }
    let since = std::time::SystemTime::now() - std::time::Duration::from_secs(3600);
    let row = client.query_one("select count(new) from samples where time > $1", &[&since]).await.unwrap();
    assert_eq!(row.get::<_, i64>(0), 200);
    let mut flight = over_flight(&querier, tenants).await;
    let info = flight.execute(format!("select * from logs where {recent}"), None).await.unwrap();
    assert!(info.try_decode_schema().unwrap().column_with_name("new").is_some());
    for table in ["samples", "logs"] {
        let error = sql_of(&querier, tenants, &format!("select count(*) from {table}")).await.unwrap_err();
        assert!(error.contains("reading blocks"), "{error}");
        // Without a time range, every label is known.
        let whole = async |statement: String| sql_of(&stack.querier, tenants, &statement).await;
        assert!(whole(format!("select misspelt from {table}")).await.unwrap_err().contains("misspelt"));
        // Within one, a label of other blocks is NULL, and any other name is an error.
        let count = |label: &str| format!("select count(*) from {table} where {recent} and {label} <> 'no'");
        assert_eq!(whole(count("old")).await, Ok("0\n".to_owned()));
        assert!(whole(count("misspelt")).await.unwrap_err().contains("misspelt"));
        assert!(whole(format!("describe {table}")).await.unwrap().contains("old,"));
        assert!(whole(format!("show columns from {table}")).await.unwrap().contains(",old,"));
        let none = stack.querier.sql(tenants, &format!("select * from {table} limit 0")).await.unwrap();
        assert!(none.schema.column_with_name("old").is_some());
    }

    // Not even the manifests of other tables are read.
    let querier = cold(&stack, folder.path(), "only-spans", &|path| !path.contains("/spans/"));
    let client = over_postgres(&querier, tenants).await;
    for statement in
        ["select 1", "select count(*) from spans", "select table_name from information_schema.tables"]
    {
        assert!(!sql_of(&querier, tenants, statement).await.expect(statement).is_empty());
        assert!(!postgres_rows(&client, statement).await.is_empty());
    }
    for statement in
        ["select typname from pg_type", "select relname from pg_catalog.pg_class where relkind = 'r'"]
    {
        assert!(!client.query(statement, &[]).await.expect(statement).is_empty());
    }
    let mut flight = over_flight(&querier, tenants).await;
    for (include_schema, pattern) in [(false, None), (true, Some("spans".to_owned()))] {
        let tables =
            CommandGetTables { include_schema, table_name_filter_pattern: pattern, ..Default::default() };
        let ticket = flight.get_tables(tables).await.unwrap().endpoint[0].ticket.clone().unwrap();
        assert!(flight.do_get(ticket).await.unwrap().try_next().await.unwrap().unwrap().num_rows() > 0);
    }
    assert!(sql_of(&querier, tenants, "select count(*) from events").await.is_err());
}
