//! Round trips through heads, blocks and merges, and retention.

use std::process::Command;

use arrow_schema::DataType;
use sextant_limits::{LimitDuration, TenantLimits};
use sextant_tables::spans;

use super::{Fixture, rows, tables};

#[tokio::test(flavor = "multi_thread")]
async fn every_column_and_filter_gives_the_same_rows_wherever_they_are() {
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        // Enough tiny batches for the heads to join them.
        for first in (0..240).step_by(2) {
            fixture.write(first..first + 2).await;
        }
        fixture.write(240..400).await;
        let keys = format!("$key IN ('{}', '{}', 'absent')", rows::key(table, 8), rows::key(table, 300));
        let times = format!("$time >= {} AND $time < {}", rows::sql_time(100), rows::sql_time(130));
        let filters: [(&str, fn(&u64) -> bool); 9] = [
            ("true", |_| true),
            (&keys, |n| matches!(n, 8..12 | 300..304)),
            (&times, |n| (100..130).contains(n)),
            ("$attributes['group.name'] = 'g3'", |n| n % 10 == 3),
            ("$attributes['mixed'] = '404' AND $attributes['even'] = 'true'", |n| n % 3 > 0 && n % 8 == 1),
            ("$attributes['rare57'] = 'yes' OR $attributes['fraction'] = '5.5'", |n| matches!(n, 5 | 57)),
            ("$attributes['array'] IS NULL AND $attributes['text'] = ''", |n| {
                n % 4 != 1 && n % 15 == 12 && *n != 102
            }),
            ("length($attributes['text']) = 5000", |n| *n == 102),
            ("$attributes['absent'] IS NOT NULL", |_| false),
        ];
        let mut end = 400;
        for place in ["head", "blocks and head", "merged"] {
            match place {
                "head" => {}
                "merged" => fixture.compact().await,
                _ => {
                    fixture.flush().await;
                    // Too few rows for any promoted attribute.
                    fixture.write(400..410).await;
                    fixture.flush().await;
                    fixture.write(410..500).await;
                    end = 500;
                }
            }
            for (condition, is_selected) in filters {
                fixture.expect_where(place, condition, (0..end).filter(is_selected)).await;
            }
            let sql =
                "SELECT count(*), sum($attributes['number']::bigint), max($attributes['array']) FROM $table";
            assert_eq!(fixture.sql(sql).await, [format!("{end}|{}|[7]", end * (end - 1) / 2)], "{place}");
        }
        assert_eq!((fixture.manifest().await.blocks.len(), fixture.block_rows().await), (1, 500));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_merge_of_many_batches_writes_several_row_groups() {
    for table in tables() {
        // A batch has 8,192 rows and a row group 131,072, which one narrow table is enough to fill.
        let count: u64 = if table.name() == "revisions" { 134_000 } else { 36_000 };
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        fixture.write((0..count).step_by(2)).await;
        fixture.flush().await;
        fixture.forget_rows().await;
        fixture.write((0..count).filter(|n| n % 2 == 1 || n % 14 == 0)).await;
        fixture.flush().await;
        assert!(fixture.block_rows().await > count);
        fixture.compact().await;
        assert_eq!((fixture.manifest().await.blocks.len(), fixture.block_rows().await), (1, count));
        let sql = "SELECT count(DISTINCT $time), sum($attributes['number']::bigint) FROM $table";
        assert_eq!(fixture.sql(sql).await, [format!("{count}|{}", count * (count - 1) / 2)]);

        // Some of these keys are in each row group.
        let firsts = || (0..count).step_by(100 * rows::ROWS_PER_KEY as usize);
        let keys: Vec<_> = firsts().map(|n| format!("'{}'", rows::key(table, n))).collect();
        let numbers = firsts().flat_map(|n| n..n + rows::ROWS_PER_KEY);
        fixture.expect_where("keys", &format!("$key IN ({})", keys.join(",")), numbers).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_rows_are_hidden_at_once_and_then_dropped() {
    // About three hours after row 0.
    const RECENT: u64 = 1_000_000;
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        fixture.write(0..40).await;
        fixture.flush().await;
        fixture.write((40..80).chain(RECENT..RECENT + 40)).await;
        fixture.flush().await;
        fixture.write((80..120).chain(RECENT + 40..RECENT + 80)).await;

        let age_s = sextant_model::clock::since_epoch().as_secs() - rows::time_ms(RECENT / 2) as u64 / 1000;
        let table_retention = [(table.name().to_owned(), LimitDuration::from_secs(age_s))].into();
        fixture.limit(TenantLimits { table_retention, ..TenantLimits::default() });
        // A table of states keeps the latest expired row of each key, and only the compactor finds those.
        let is_state = |n: &u64| table.spec.state_key.is_some() && (n + 1).is_multiple_of(rows::ROWS_PER_KEY);
        if table.spec.state_key.is_none() {
            fixture.expect("hidden", RECENT..RECENT + 80).await;
            fixture.expect_where("hidden", &format!("$key = '{}'", rows::key(table, 0)), 0..0).await;
        }

        fixture.compact().await;
        fixture.remove_replaced_blocks().await;
        fixture.limit(TenantLimits::default());
        fixture.expect("dropped", (0..120).filter(is_state).chain(RECENT..RECENT + 80)).await;
        assert_eq!(fixture.files().len(), fixture.manifest().await.blocks.len());
    }
}

#[sextant_testkit::needs(python = "duckdb")]
#[test]
fn duckdb_reads_the_blocks() {
    const SCRIPT: &str = "import duckdb, sys; print(*duckdb.execute(sys.argv[1], [sys.argv[2:]]).fetchone())";
    const SQL: &str = r#"SELECT count(*), count(DISTINCT $key), min(epoch_ns($time)) // 1000000, sum("$attributes.number:int"),
        count(DISTINCT "$attributes.group.name:string"), count("$attributes.mixed:int"), count("$attributes.mixed:string"),
        min("$attributes.fraction:double"), count_if("$attributes.even:bool"), count_if(octet_length($attributes) > 0)
        FROM (SELECT DISTINCT * FROM read_parquet(?, union_by_name = true))"#;
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        // Shared attributes are not promoted.
        for table in
            tables().into_iter().filter(|table| *rows::attributes(*table).data_type() == DataType::Binary)
        {
            let folder = tempfile::tempdir().unwrap();
            let fixture = Fixture::open(folder.path(), table).await;
            fixture.write(0..600).await;
            fixture.compact().await;
            fixture.remove_replaced_blocks().await;
            let mut python = Command::new("python3");
            let output =
                python.args(["-c", SCRIPT, &fixture.expand(SQL)]).args(fixture.files()).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            // The residual holds twelve rare attributes, and one value that is short enough only for a column of spans.
            let residual = if table.name() == "spans" { 12 } else { 13 };
            let expected = format!("600 150 {} 179700 10 200 200 1.5 75 {residual}\n", rows::time_ms(0));
            assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{table:?}");
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_lookup_among_thirty_span_blocks_opens_one() {
    // 32 days of rows, so that no blocks are merged.
    const WINDOW: u64 = 32 * 8_640_000;
    let (folder, table) = (tempfile::tempdir().unwrap(), spans::table());
    let fixture = Fixture::open(folder.path(), table).await;
    for block in 0..30 {
        fixture.write([block * WINDOW]).await;
        fixture.flush().await;
    }
    fixture.compact().await;
    let manifest = fixture.manifest().await;
    let (indexes, mut others): (Vec<_>, Vec<_>) =
        manifest.blocks.iter().partition(|block| block.is_id_index());
    others.retain(|block| block.min_t != rows::time_ms(7 * WINDOW));
    assert_eq!((indexes.len(), others.len()), (1, 29));
    let directory = |id| folder.path().join(format!("objects/tenants/rows/spans/blocks/{id}"));
    let condition = format!("$key = '{}'", rows::key(table, 7 * WINDOW));
    let look_up = async |what| {
        fixture.expect_from(&fixture.querier_of(fixture.cold_source()), what, &condition, [7 * WINDOW]).await;
    };

    let index = directory(indexes[0].id).join("index");
    let whole = std::fs::read(&index).unwrap();
    std::fs::write(&index, vec![0; whole.len()]).unwrap();
    look_up("with a corrupt id index").await;
    std::fs::write(&index, whole).unwrap();
    others.iter().for_each(|block| std::fs::remove_dir_all(directory(block.id)).unwrap());
    look_up("without the other blocks").await;
}
