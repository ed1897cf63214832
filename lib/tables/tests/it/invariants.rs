//! Encoding, layout, order and filters, for every table.

use std::{collections::HashSet, sync::Arc};

use arrow_array::{RecordBatch, cast::AsArray};
use arrow_cast::cast;
use arrow_select::concat::concat_batches;
use sextant_model::Matcher;
use sextant_tables::{
    Column, Filter, Keys, Layout, Selection, SortKeys, Table, TableBatch, as_sql, filter_rows, row_hashes,
    size, sorted_batches, texts,
};
use sextant_testkit_fixtures::rows::{self, time_ms};

fn stored(table: Table, numbers: impl IntoIterator<Item = u64>, position: u64) -> RecordBatch {
    table.stored_batch(&rows::batch(table, numbers), position).unwrap()
}

fn attribute(table: Table, key: &str) -> Column {
    Column::parse(table, &format!("{}.{key}", rows::attributes(table).name())).unwrap()
}

#[test]
fn a_batch_round_trips_and_only_its_retry_has_its_id() {
    let encoders = [TableBatch::encode, TableBatch::pack];
    for (table, encoder) in Table::all().into_iter().flat_map(|table| encoders.map(|one| (table, one))) {
        let slice = encoder("a", table, 5, &rows::batch(table, 0..90).slice(3, 70)).unwrap();
        assert_eq!(TableBatch::parse(&slice).unwrap().rows(9).unwrap(), stored(table, 0..90, 9).slice(3, 70));
        let encode = |(tenant, now, n)| encoder(tenant, table, now, &rows::batch(table, 0..n));
        let payloads = [("a", 5, 20), ("a", 6, 20), ("b", 5, 20), ("a", 5, 21)].map(|c| encode(c).unwrap());
        let [first, others @ ..] = payloads.each_ref().map(|payload| TableBatch::parse(payload).unwrap());
        assert_eq!((first.header.tenant, first.header.table, first.header.now_ms), ("a", table, 5));
        assert_eq!(first.rows(9).unwrap(), stored(table, 0..20, 9));
        assert_eq!(others.map(|other| other.header.write_id == first.header.write_id), [true, false, false]);
        for end in (0..100).chain([payloads[0].len() / 2]) {
            assert!(TableBatch::parse(&payloads[0].slice(..end)).is_none_or(|cut| cut.rows(9).is_err()));
        }
    }
}

#[test]
fn a_damaged_packed_batch_is_an_error_or_has_valid_rows() {
    for table in Table::all() {
        let packed = TableBatch::pack("a", table, 5, &rows::batch(table, 0..2)).unwrap();
        for (at, bit) in (0..packed.len()).flat_map(|at| [(at, 1), (at, 128)]) {
            let mut damaged = packed.to_vec();
            damaged[at] ^= bit;
            let Some(Ok(rows)) = TableBatch::parse(&damaged.into()).map(|batch| batch.rows(1)) else {
                continue;
            };
            rows.columns().iter().for_each(|column| column.to_data().validate_full().unwrap());
        }
    }
}

#[test]
fn every_column_and_attribute_is_assembled_as_it_was_split() {
    for (table, allows_trees) in Table::all().into_iter().flat_map(|table| [(table, false), (table, true)]) {
        let batch = stored(table, 0..200, 1);
        let mut writer = Layout::choose(table, std::slice::from_ref(&batch), allows_trees).unwrap();
        let file = writer.split(&batch).unwrap();
        if table.name() == "spans" {
            let has = |key| file.column_by_name(&format!("attributes.{key}")).is_some();
            assert_eq!(["mixed:int", "mixed:string", "rare7:string"].map(has), [true, true, false]);
        }
        let reader = Layout::of_file(table, writer.schema(), writer.residual_keys().clone());
        let reader = if allows_trees {
            let all = Vec::from_iter((0..table.position).map(Column::Stored));
            let lists = reader.lists_among(&all).map(|(column, _)| column);
            reader.with_trees(lists.zip(writer.take_trees().unwrap()).collect(), false)
        } else {
            reader.with_symbols(Arc::new(writer.new_symbols().unwrap_or_default().into()))
        };
        let arrays = file.columns().iter().zip(reader.schema().fields());
        let arrays = Vec::from_iter(arrays.map(|(array, field)| cast(array, field.data_type()).unwrap()));
        let keys = ["array", "even", "fraction", "group.name", "mixed", "rare7", "text", "absent"];
        for column in (0..=table.position).map(Column::Stored).chain(keys.map(|key| attribute(table, key))) {
            let found = reader.assemble(&column, 200, |index| &arrays[index]).unwrap();
            assert_eq!(&found, &column.read(&batch).unwrap(), "{table:?} {column:?}");
        }
    }
}

#[test]
fn sorting_keeps_the_first_copy_of_each_row() {
    for table in Table::all() {
        let sorted = sorted_batches(table, vec![stored(table, (30..90).rev(), 2), stored(table, 0..60, 1)]);
        let sorted = concat_batches(&table.stored, &Vec::from_iter(sorted.unwrap().flatten())).unwrap();
        assert!(SortKeys::new(table).unwrap().of(&sorted).unwrap().iter().is_sorted(), "{table:?}");
        let hashes = |batch| row_hashes(&batch, &Vec::from_iter(0..=table.position)).unwrap();
        let mut expected = [stored(table, 0..60, 1), stored(table, 60..90, 2)].map(hashes).concat();
        let mut found = hashes(sorted);
        expected.sort();
        expected.dedup();
        found.sort();
        assert_eq!((found.len(), found), (90, expected), "{table:?}");
    }
}

#[test]
fn the_shard_of_a_row_follows_from_its_key_alone() {
    for table in Table::all() {
        let shards = table.shard_indexes(&rows::batch(table, 0..200), 3).unwrap();
        assert_eq!(HashSet::from_iter(shards.clone()), HashSet::from([0, 1, 2]));
        assert!(shards.chunks(rows::ROWS_PER_KEY as usize).all(|key| key.iter().all(|s| *s == key[0])));
        assert_eq!(table.shard_indexes(&rows::batch(table, 77..200), 3).unwrap(), shards[77..]);
    }
}

#[test]
fn selections_and_deletions_keep_the_right_rows() {
    for table in Table::all() {
        let batch =
            concat_batches(&table.stored, &[stored(table, 0..9, 1), stored(table, 9..12, 2)]).unwrap();
        let kept = |filters: &[Filter]| {
            let mask = filter_rows(filters, |column| column.read(&batch)).unwrap().unwrap();
            Vec::from_iter(mask.values().set_indices())
        };
        let select = |selection: Selection| kept(&selection.filters(table, &(0..=i64::MAX)));
        let [start, end] = [2, 4].map(|n| time_ms(n) * 1_000_000 + 123);
        assert_eq!(select(Selection { time: start..=end, ..Selection::default() }), [2, 3, 4]);
        assert_eq!(select(Selection { time: start + 1..=end - 1, ..Selection::default() }), [3]);
        assert_eq!(select(Selection { after_position: 1, ..Selection::default() }), [9, 10, 11]);
        if let Some(index) = table.lookup_key {
            let (ids, text) = (batch.column(index).as_fixed_size_binary_opt(), rows::key(table, 5));
            let keys = Some(Keys::new([ids.map_or(text.as_bytes(), |ids| ids.value(5))]));
            assert_eq!(select(Selection { keys, time: 0..=end, after_position: 0 }), [4]);
        }
        let is = |key, value| Matcher::equal(attribute(table, key).name(table), value);
        let selectors = [vec![is("mixed", "404"), is("even", "")], vec![is("number", "6")]];
        let deletion = Filter::deletion(table, &selectors, time_ms(4)..=time_ms(10)).unwrap();
        assert_eq!(kept(&[deletion]), [0, 1, 2, 3, 5, 9, 11], "{table:?}");
        assert!(Filter::deletion(table, &[vec![Matcher::equal("unknown", "")]], 0..=1).is_err());
    }
}

#[test]
fn sql_shows_ids_and_attributes_as_text() {
    let table = sextant_tables::spans::table();
    assert_eq!(rows::key(table, 0), "9e3779b97f4a7c15".repeat(2));
    for (key, text) in [("array", "[7]"), ("even", "true"), ("fraction", "1.5"), ("group.name", "g1")] {
        let column = attribute(table, key);
        let shown = as_sql(&column, &column.read(&stored(table, [1], 1)).unwrap()).unwrap();
        assert_eq!(texts(&shown).unwrap().value(0), text);
    }
}

#[test]
fn pieces_fit_their_size_and_add_up_to_the_batch() {
    for table in Table::all() {
        let batch = stored(table, 90..150, 1);
        let pieces = Vec::from_iter(size::pieces(batch.clone(), 4000, size::bytes).flatten());
        let bytes = |piece: &RecordBatch| piece.columns().iter().map(|c| size::total(c)).sum::<usize>();
        assert!(pieces.iter().all(|piece| piece.num_rows() == 1 || bytes(piece) <= 4000), "{table:?}");
        assert!(pieces.contains(&stored(table, [102], 1)), "{table:?}: this row has 5,000 bytes");
        assert_eq!(concat_batches(&table.stored, &pieces).unwrap(), batch);
    }
}
