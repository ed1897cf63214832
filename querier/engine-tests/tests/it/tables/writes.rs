//! Retries, limits and tenants.

use sextant_limits::TenantLimits;
use sextant_model::{ErrorClass, TenantId};

use super::{Fixture, rows, tables};

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_are_sent_again_count_once() {
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let mut fixture = Fixture::open(folder.path(), table).await;
        fixture.write(0..60).await;
        fixture.write(0..60).await;
        fixture.write((30..90).chain(80..90)).await;
        fixture.expect("head", 0..90).await;

        fixture = fixture.restart().await;
        fixture.write(0..60).await;
        fixture.write(50..100).await;
        fixture.expect("replayed", 0..100).await;

        fixture.flush().await;
        fixture.write(0..60).await;
        fixture.write(20..110).await;
        fixture.expect("flushed", 0..110).await;

        fixture.flush().await;
        fixture = fixture.restart().await;
        fixture.write(20..110).await;
        fixture.expect("retried after a flush and a restart", 0..110).await;

        fixture.write(5..120).await;
        fixture.expect("regrouped after a flush and a restart", 0..120).await;

        // A deletion makes the shards forget their rows, so only a unique key hides these copies before a merge.
        fixture.forget_rows().await;
        fixture.write(3..120).await;
        if !table.spec.unique_key.is_empty() {
            fixture.expect("forgotten", 0..120).await;
        }
        fixture.compact().await;
        fixture.expect("merged", 0..120).await;
        assert_eq!(fixture.block_rows().await, 120, "{table:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_reject_large_rows_and_fast_writers() {
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        let write = |batch| fixture.stack.distributor.write_table(&fixture.tenant, table, batch);
        fixture.limit(TenantLimits { max_row_size: 4000, ..TenantLimits::default() });
        // Row 1102 has a long attribute.
        if table.name() == "spans" {
            // A span is cut instead, so it would differ from its generated row.
            let (other, large) = (TenantId::new("other").unwrap().unrestricted(), rows::batch(table, [1102]));
            let summary = fixture.stack.distributor.write_table(&other, table, large).await.unwrap();
            assert_eq!((summary.rows, summary.rejected_rows), (1, 0), "{summary:?}");
            write(rows::batch(table, [1001, 1004])).await.unwrap();
        } else {
            let summary = write(rows::batch(table, [1001, 1102, 1004])).await.unwrap();
            assert_eq!((summary.rows, summary.rejected_rows), (2, 1), "{summary:?}");
            assert!(summary.reasons[0].contains("max_row_size"), "{summary:?}");
        }

        fixture.limit(TenantLimits { table_ingestion_rate: 1.0, ..TenantLimits::default() });
        // A full bucket admits one request of any size.
        fixture.write(0..40).await;
        let error = write(rows::batch(table, 40..50)).await.unwrap_err();
        assert_eq!(error.class, ErrorClass::TooManyRequests, "{error}");
        assert!(
            error.to_string().contains("table_ingestion_rate") && error.retry_after_s.is_some(),
            "{error}"
        );

        let error = write(rows::batch(table, 50..60).project(&[0, 1]).unwrap()).await.unwrap_err();
        assert!(error.class == ErrorClass::BadRequest && error.to_string().contains("columns"), "{error}");
        fixture.expect("limited", (0..40).chain([1001, 1004])).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_and_tables_do_not_share_rows() {
    let (folder, tables) = (tempfile::tempdir().unwrap(), tables());
    let mut fixture = Fixture::open(folder.path(), tables[0]).await;
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| TenantId::new(name).unwrap().unrestricted());
    for &table in &tables {
        for (tenant, numbers) in [(&a, 0..40), (&b, 0..40), (&b, 40..60), (&d, 60..120)] {
            (fixture.table, fixture.tenant) = (table, tenant.clone());
            fixture.write(numbers).await;
        }
    }
    for place in ["head", "blocks"] {
        for &table in &tables {
            for (tenant, numbers) in [(&a, 0..40), (&b, 0..60), (&c, 0..0)] {
                (fixture.table, fixture.tenant) = (table, tenant.clone());
                fixture.expect(place, numbers).await;
            }
        }
        fixture.flush().await;
    }
    for &table in &tables {
        (fixture.table, fixture.tenant) = (table, a.clone());
        let sql = fixture.expand("SELECT count(*) FROM $table");
        let all = fixture.stack.querier.sql(&[a.clone(), b.clone(), d.clone()], &sql).await;
        assert_eq!(super::lines(&all.unwrap().batches), ["160"], "{table:?} of three tenants");
        fixture.expect("before its deletion", 0..40).await;
        fixture.delete(&fixture.expand(r#"{"$key"=~".+"}"#)).await;
        fixture.expect("deleted", 0..0).await;
        fixture.tenant = b.clone();
        fixture.expect("another tenant", 0..60).await;
    }
}
