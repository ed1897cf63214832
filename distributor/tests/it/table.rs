//! The generic write path, with a table that the distributor has never heard of.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

use arrow_array::{RecordBatch, StringArray, TimestampNanosecondArray, cast::AsArray};
use arrow_schema::{DataType, Field, Schema};
use sextant_distributor::{DistributorConfig, TableWriteSummary};
use sextant_limits::TenantLimits;
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::WriteError;
use sextant_runtime::metrics::append_text;
use sextant_shard::ShardError;
use sextant_tables::{Table, TableSpec, spans, time_type};

use crate::send::Bench;

static NOTES: LazyLock<Table> = LazyLock::new(|| {
    let fields = [("time", time_type()), ("owner", DataType::Utf8), ("text", DataType::Utf8)];
    let spec = TableSpec {
        id: 200,
        name: "notes",
        schema: Arc::new(Schema::new(fields.map(|(name, kind)| Field::new(name, kind, false)).to_vec())),
        time: "time",
        shard_key: &["owner"],
        sort_key: &["owner", "time"],
        unique_key: &[],
        lookup_key: None,
        state_key: None,
    };
    Table::register(spec).unwrap()
});

/// One row for each size of text, of 50 owners.
fn notes(sizes: &[usize]) -> RecordBatch {
    let times = TimestampNanosecondArray::from_iter_values(0..sizes.len() as i64).with_timezone("UTC");
    let owners = StringArray::from_iter_values((0..sizes.len()).map(|row| format!("o{}", row % 50)));
    let texts = StringArray::from_iter_values(sizes.iter().map(|size| "x".repeat(*size)));
    RecordBatch::try_new(NOTES.spec.schema.clone(), vec![Arc::new(times), Arc::new(owners), Arc::new(texts)])
        .unwrap()
}

async fn write(bench: &Bench, tenant: &str, sizes: &[usize]) -> Result<TableWriteSummary, WriteError> {
    bench.distributor.write_table(&TenantId::new(tenant).unwrap().unrestricted(), *NOTES, notes(sizes)).await
}

pub fn stored_rows(bench: &Bench) -> usize {
    bench.fake.lock().tables.iter().map(|batch| batch.rows.num_rows()).sum()
}

/// The usage metrics of tables, without their common prefix.
pub fn usage(bench: &Bench) -> Vec<String> {
    let mut text = String::new();
    append_text(&mut text, |metrics| bench.distributor.usage().collect(metrics, None));
    let series = text.lines().filter_map(|line| line.strip_prefix("sextant_tenant_"));
    series.filter(|line| line.contains("_rows_total")).map(str::to_owned).collect()
}

#[tokio::test]
async fn rows_are_split_by_key_and_size_and_a_retry_stores_them_once() {
    let (bench, sizes) = (Bench::new(3), [1000; 4000]);
    bench.fake.fail_next(1, ShardError::Unavailable("no majority".into()), false);
    assert_eq!(write(&bench, "a", &sizes).await.unwrap_err().class, ErrorClass::Unavailable);
    for _ in 0..2 {
        let summary = write(&bench, "a", &sizes).await.unwrap();
        assert_eq!((summary.rows, summary.rejected_rows, stored_rows(&bench)), (4000, 0, 4000));
    }
    let mut shards: BTreeMap<String, BTreeSet<u32>> = BTreeMap::new();
    for batch in &bench.fake.lock().tables {
        assert!(batch.bytes <= 500 << 10, "{} bytes", batch.bytes);
        for owner in batch.rows.column(1).as_string::<i32>().iter().flatten() {
            shards.entry(owner.to_owned()).or_default().insert(batch.shard);
        }
    }
    assert!(shards.values().all(|of_owner| of_owner.len() == 1), "{shards:?}");
    assert_eq!(shards.values().flatten().collect::<BTreeSet<_>>().len(), 3);
    write(&bench, "b", &sizes).await.unwrap();
    assert_eq!(bench.fake.lock().tables.last().unwrap().tenant, "b");
    assert_eq!(stored_rows(&bench), 8000);
}

#[tokio::test]
async fn large_rows_are_rejected_alone() {
    let limits = TenantLimits { max_row_size: 1 << 20, ..TenantLimits::default() };
    let bench = Bench::with(1, DistributorConfig::default(), limits);
    bench.fake.lock().entry_bytes_max = 512 << 10;
    for _ in 0..2 {
        let summary = write(&bench, "a", &[10, 2 << 20, 10, 600 << 10, 10]).await.unwrap();
        assert_eq!((summary.rows, summary.rejected_rows, stored_rows(&bench)), (3, 2, 3));
        assert!(
            summary.reasons[0].starts_with("limit max_row_size (1048576) exceeded by row 1"),
            "{summary:?}"
        );
        assert!(summary.reasons[1].contains("the entry is too large"), "{summary:?}");
    }
    let expected = [
        r#"ingested_rows_total{tenant="a",table="notes"} 3"#,
        r#"rejected_rows_total{tenant="a",table="notes",reason="too_large"} 4"#,
    ];
    assert_eq!(usage(&bench), expected);
}

#[tokio::test]
async fn the_rate_limit_is_per_tenant_and_table() {
    let bench = Bench::with_limits(TenantLimits {
        table_ingestion_rate: 1000.0,
        table_ingestion_burst: 5000,
        ..TenantLimits::default()
    });
    write(&bench, "anonymous", &[4000]).await.unwrap();
    let e = write(&bench, "anonymous", &[1500, 1500]).await.unwrap_err();
    assert_eq!((e.class, e.retry_after_s, stored_rows(&bench)), (ErrorClass::TooManyRequests, Some(3), 1));
    assert!(e.reason.starts_with("limit table_ingestion_rate (1000 bytes/s, burst 5000)"), "{e}");
    assert_eq!(
        usage(&bench)[1],
        r#"rejected_rows_total{tenant="anonymous",table="notes",reason="rate_limit"} 2"#
    );
    write(&bench, "b", &[4000]).await.unwrap();
    let span = crate::traces::span(1, &"x".repeat(4000));
    let rows = spans::from_otlp(&crate::traces::request(vec![span]).resource_spans).unwrap().batch;
    bench.distributor.write_table(&TenantId::anonymous().unrestricted(), spans::table(), rows).await.unwrap();
}

#[tokio::test]
async fn nothing_is_sent_with_another_schema_or_to_a_cluster_without_tables() {
    let (bench, tenant) = (Bench::new(1), TenantId::anonymous().unrestricted());
    for (columns, reason) in [(&[0, 2, 1][..], "found the column"), (&[0, 1], "found 2 columns, expected 3")]
    {
        let e = bench
            .distributor
            .write_table(&tenant, *NOTES, notes(&[1]).project(columns).unwrap())
            .await
            .unwrap_err();
        assert!(e.class == ErrorClass::BadRequest && e.reason.contains(reason), "{e}");
    }
    assert_eq!(write(&bench, "a", &[]).await.unwrap(), TableWriteSummary::default());
    assert_eq!(bench.fake.lock().appends, 0);
    assert_eq!(write(&Bench::new(0), "a", &[1]).await.unwrap_err().class, ErrorClass::Unavailable);
}
