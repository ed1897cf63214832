//! Batches stay small if a few rows are a thousand times larger than the rest.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BinaryArray, ListArray, RecordBatch, StringArray, TimestampNanosecondArray, new_empty_array,
};
use arrow_buffer::OffsetBuffer;
use futures::TryStreamExt;
use object_store::{ObjectStore, memory::InMemory};
use sextant_model::TenantId;
use sextant_storage::{BlockCache, Keep, Objects, upload_block};
use sextant_tables::{Dictionary, Filter, Selection, batch_bytes, kubernetes, sorted_batches, texts};

use super::*;
use crate::write_table_block;

const MIB: usize = 1 << 20;
const ROWS: usize = 10_000;

/// Versions of one object. Large ones take 400 kB and have the manager `true`.
fn rows(is_large: fn(usize) -> bool) -> RecordBatch {
    let (table, all) = (kubernetes::resources(), || 0..ROWS);
    let object = |row| format!("{row}{}", "x".repeat(if is_large(row) { 400_000 } else { 40 }));
    let column = |field: &arrow_schema::FieldRef| -> ArrayRef {
        match (field.name().as_str(), field.data_type()) {
            ("time", _) => {
                Arc::new(TimestampNanosecondArray::from_iter_values(0..ROWS as i64).with_timezone("UTC"))
            }
            ("object", _) => Arc::new(StringArray::from_iter_values(all().map(object))),
            ("manager", _) => {
                Arc::new(Dictionary::from_iter(all().map(|row| if is_large(row) { "true" } else { "" })))
            }
            (_, DataType::Utf8) => Arc::new(StringArray::from(vec![""; ROWS])),
            (_, DataType::Binary) => Arc::new(BinaryArray::from_iter_values(all().map(|_| b""))),
            (_, DataType::List(item)) => Arc::new(ListArray::new(
                item.clone(),
                OffsetBuffer::new_zeroed(ROWS),
                new_empty_array(item.data_type()),
                None,
            )),
            _ => Arc::new(Dictionary::from_iter(all().map(|_| "a"))),
        }
    };
    let schema = &table.spec.schema;
    table
        .stored_batch(
            &RecordBatch::try_new(schema.clone(), schema.fields().iter().map(column).collect()).unwrap(),
            1,
        )
        .unwrap()
}

async fn block_of(rows: RecordBatch) -> TableBlock {
    let (table, tenant) = (kubernetes::resources(), TenantId::new("a").unwrap());
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let files = write_table_block(table, vec![rows], sextant_proto::FormatVersion::CURRENT).unwrap().unwrap();
    upload_block(&store, &tenant, &files).await.unwrap();
    let objects = Objects::new(store, &tenant, table.name(), Arc::new(files.meta), BlockCache::new(1 << 20));
    TableBlock::open(objects, table, &[], Keep::Nowhere, Arc::default()).await.unwrap()
}

/// Writes a block, and reads its objects in batches of a mebibyte.
async fn read(rows: RecordBatch, filters: Vec<Filter>) -> Vec<RecordBatch> {
    let (block, columns) =
        (block_of(rows).await, [Column::parse(kubernetes::resources(), "object").unwrap()]);
    block.filtered(filters).read(&columns, &Selection::default(), MIB).try_collect().await.unwrap()
}

fn check(batches: &[RecordBatch], rows: usize, bytes_max: usize) {
    let sizes = Vec::from_iter(batches.iter().map(batch_bytes));
    assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), rows);
    assert!(sizes.len() < 200 && sizes.iter().all(|bytes| *bytes <= bytes_max), "{sizes:?}");
}

#[tokio::test]
async fn adjacent_large_rows_are_sorted_and_read_in_small_batches() {
    let rows = rows(|row| (5000..5060).contains(&row));
    let sorted = sorted_batches(kubernetes::resources(), vec![rows.clone()]).unwrap();
    check(&sorted.map(Result::unwrap).collect::<Vec<_>>(), ROWS, 5 * MIB);
    check(&read(rows, Vec::new()).await, ROWS, 3 * MIB);
}

#[tokio::test]
async fn a_filter_does_not_collect_scattered_large_rows_in_one_batch() {
    let manager = Column::parse(kubernetes::resources(), "manager").unwrap();
    let large = Filter::new(vec![manager], |arrays| {
        Ok(texts(&arrays[0])?.iter().map(|text| text == Some("true")).collect())
    });
    check(&read(rows(|row| row % 100 == 99), vec![large]).await, 100, FILTERED_BYTES);
}

#[tokio::test]
async fn a_large_dictionary_counts_once_whether_or_not_the_batch_shares_it() {
    let (table, rows) = (kubernetes::resources(), rows(|_| false));
    let managers = Vec::from_iter((0..ROWS).map(|row| format!("{row:0400}")));
    let mut columns = rows.columns().to_vec();
    columns[rows.schema().index_of("manager").unwrap()] =
        Arc::new(Dictionary::from_iter(managers.iter().map(String::as_str)));
    let block = block_of(RecordBatch::try_new(rows.schema(), columns).unwrap()).await;
    let [manager, time] = ["manager", "time"].map(|name| Column::parse(table, name).unwrap());
    let all = Filter::new(vec![manager.clone()], |arrays| Ok((0..arrays[0].len()).map(|_| true).collect()));
    let (block, selection) = (TableBlock { deletions: vec![all], ..block }, Selection::default());
    for column in [manager, time] {
        let batches = block.read_measured(block.row_groups(None), &[column], &selection, MIB);
        let held: Vec<_> =
            batches.map_ok(|(batch, beside)| batch_bytes(&batch) + beside).try_collect().await.unwrap();
        assert!(!held.is_empty() && held.iter().all(|bytes| (3 * MIB..7 * MIB).contains(bytes)), "{held:?}");
    }
}
