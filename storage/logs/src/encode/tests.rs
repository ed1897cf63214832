//! Checks that the `parquet` crate can read what this encoder writes.

use std::sync::Arc;

use arrow_array::{ArrayRef, FixedSizeBinaryArray, Int64Array, StringArray};
use arrow_schema::Field;
use parquet::{arrow::arrow_reader::ParquetRecordBatchReader, file::writer::SerializedFileWriter};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

fn read_back(field: FieldRef, chunk: Chunk) -> ArrayRef {
    let schema = ArrowSchemaConverter::new().convert(&Schema::new(vec![field])).unwrap();
    let mut file = SerializedFileWriter::new(Vec::new(), schema.root_schema_ptr(), Arc::default()).unwrap();
    let mut group = file.next_row_group().unwrap();
    group.append_column(&chunk.bytes.unwrap(), *chunk.close).unwrap();
    group.close().unwrap();
    let bytes = bytes::Bytes::from(file.into_inner().unwrap());
    ParquetRecordBatchReader::try_new(bytes, 1 << 16).unwrap().next().unwrap().unwrap().column(0).clone()
}

#[test]
fn columns_of_every_density_and_variety_come_back() {
    let (mut rng, mut encoder) =
        (StdRng::seed_from_u64(3), ColumnEncoder::new(&LogBlockOptions::default()).unwrap());
    for case in 0..200 {
        let total = [1, 9, 130, 1000, PAGE_ROWS, PAGE_ROWS + 1, 2 * PAGE_ROWS + 77][case % 7];
        let distinct = [1, 2, 3, 17, 256, 257, 3000, i64::MAX][case % 8];
        // How likely a row differs from the one before in having a value.
        let (change, mut has) = ([0.0, 0.0002, 0.02, 0.5, 1.0][case % 5], rng.random_bool(0.7));
        let mut next = |_| {
            has ^= rng.random_bool(change);
            has.then(|| rng.random_range(0..distinct) - (case % 3) as i64)
        };
        let all: Vec<Option<i64>> = (0..total).map(&mut next).collect();
        let (rows, numbers): (Vec<u32>, Vec<i64>) =
            (0..).zip(&all).filter_map(|(row, n)| Some((row, (*n)?))).unzip();
        let (id, text) =
            (|n: i64| i128::from(n).to_le_bytes(), |n: i64| n.to_string().repeat(n as usize % 7));
        let ids: Vec<_> = numbers.iter().map(|n| id(*n)).collect();
        let (mut texts, mut ends) = (String::new(), Vec::new());
        for n in &numbers {
            texts += &text(*n);
            ends.push(texts.len() as i32);
        }
        let of_ids = FixedSizeBinaryArray::try_from_sparse_iter_with_size(all.iter().map(|n| n.map(id)), 16);
        let columns: [(Values<'_>, ArrayRef); 3] = [
            (Values::Numbers(&numbers), Arc::new(Int64Array::from(all.clone()))),
            (Values::Ids(&ids), Arc::new(of_ids.unwrap())),
            (
                Values::Texts(texts.as_bytes(), &ends),
                Arc::new(StringArray::from_iter(all.iter().map(|n| n.map(text)))),
            ),
        ];
        for (values, expected) in columns {
            let field = Arc::new(Field::new("c", expected.data_type().clone(), true));
            let chunk = if rows.is_empty() {
                encoder.none(&field, total)
            } else {
                encoder.some(&field, values, &rows, total)
            };
            assert_eq!(&read_back(field, chunk.unwrap()), &expected, "case {case}");
        }
    }
}

#[test]
fn times_come_back_and_regular_ones_take_little_room() {
    let (mut rng, mut encoder) =
        (StdRng::seed_from_u64(5), ColumnEncoder::new(&LogBlockOptions::default()).unwrap());
    let field = Arc::new(Field::new("ts", arrow_schema::DataType::Int64, false));
    for total in [1, 2, 33, 129, 130, 1000, 2 * PAGE_ROWS + 77] {
        // Streams of 300 lines that cover the same time.
        let regular =
            (0..total as i64).map(|row| 1_700_000_000_000_000_000 + row % 300 * 999_999_937 + row / 300);
        let extreme = (0..total).map(|row| [i64::MIN, 0, i64::MAX, -1][row / 50 % 4]);
        let random = Vec::from_iter((0..total).map(|_| rng.random()));
        for (times, bytes_per_row) in [(regular.collect(), 1), (extreme.collect(), 1), (random, 9)] {
            let chunk = encoder.times(&field, &times).unwrap();
            assert!(chunk.close.bytes_written as usize <= 150 + total * bytes_per_row, "{total}");
            assert_eq!(read_back(field.clone(), chunk).as_ref(), &Int64Array::from(times), "{total}");
        }
    }
}
