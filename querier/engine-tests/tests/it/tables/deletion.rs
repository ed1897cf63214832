//! Deletion of rows by column, attribute and time.

use super::{Fixture, rows, tables};

#[tokio::test(flavor = "multi_thread")]
async fn deleted_rows_are_gone_from_heads_and_blocks_and_later_rows_stay() {
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let mut fixture = Fixture::open(folder.path(), table).await;
        fixture.write(0..200).await;
        fixture.flush().await;
        fixture.write(200..300).await;

        let keys = format!(r#"{{$key=~"{}|{}"}}"#, rows::key(table, 20), rows::key(table, 220));
        for selector in [&keys, r#"{"$attributes.group.name"="g3"}"#, r#"{"$attributes.rare57"="yes"}"#] {
            fixture.delete(&fixture.expand(selector)).await;
        }
        let without_mixed = fixture.expand(r#"{"$attributes.mixed"="", "$attributes.number"!="198"}"#);
        let range = (rows::time_ms(180), rows::time_ms(210));
        fixture.delete_through(&*fixture.stack.ingester, &without_mixed, range).await;
        let is_deleted = |n: &u64| {
            matches!(n, 20..24 | 220..224 | 57)
                || n % 10 == 3
                || (180..=210).contains(n) && n.is_multiple_of(3) && *n != 198
        };
        let mut expected: Vec<u64> = (0..300).filter(|n| !is_deleted(n)).collect();
        fixture.expect("deleted", expected.clone()).await;

        // Deleted rows from a block and from a head, and new rows that match.
        let later = [13, 21, 213, 221, 303, 313];
        fixture.write(later).await;
        expected.extend(later);
        for step in ["written again", "restarted", "flushed", "cleaned", "merged"] {
            match step {
                "restarted" => fixture = fixture.restart().await,
                "flushed" => fixture.flush().await,
                "cleaned" => {
                    fixture.stack.compactor.clean_tombstones(&fixture.tenant).await.unwrap();
                    assert_eq!(fixture.block_rows().await, expected.len() as u64, "{table:?}");
                }
                "merged" => fixture.compact().await,
                _ => {}
            }
            fixture.expect(step, expected.clone()).await;
            let count = fixture.sql("SELECT count(*) FROM $table").await;
            assert_eq!(count, [expected.len().to_string()], "{table:?}, {step}");
        }
        fixture.remove_replaced_blocks().await;
        assert_eq!(fixture.files().len(), 1, "{table:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_request_can_be_sent_again_and_an_emptied_block_is_removed() {
    for table in tables() {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table).await;
        let everything = fixture.expand(r#"{$key=~".+"}"#);
        for place in ["head", "blocks", "merged"] {
            fixture.write(0..40).await;
            match place {
                "blocks" => fixture.flush().await,
                "merged" => fixture.compact().await,
                _ => {}
            }
            fixture.expect(place, 0..40).await;
            fixture.delete(&everything).await;
            fixture.expect(place, 0..0).await;
        }
        fixture.flush().await;
        fixture.stack.compactor.clean_tombstones(&fixture.tenant).await.unwrap();
        fixture.remove_replaced_blocks().await;
        assert_eq!(fixture.files().len(), 0, "{table:?}");
    }
}
