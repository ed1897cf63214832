//! Partial results of statements that are too large to be held back.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::Gaps;
use sextant_shard::ShardId;
use sextant_tables::spans;

use super::Fixture;
use crate::stack::sharing;

#[tokio::test(flavor = "multi_thread")]
async fn all_gaps_are_known_before_the_first_row_and_nothing_else_is_left_out() {
    let (folder, mut random) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(1));
    let fixture = Fixture::open(folder.path(), spans::table()).await;
    let source = fixture.cold_source();
    let querier = sharing(2, &source, &fixture.stack.limits, &[]).await;
    // It caches a manifest without the flushes of the shard that fails.
    fixture.expect_from(&querier, "empty", "true", 0..0).await;
    for first in (0..12_000).step_by(1000) {
        fixture.write(first..first + 1000).await;
        fixture.flush().await;
    }
    let (manifest, mut damaged, mut expected) = (fixture.manifest().await, Vec::new(), 12_000);
    for block in &manifest.blocks[12..] {
        let id = block.id.to_string();
        let file = fixture.files().into_iter().find(|file| file.to_str().unwrap().contains(&id)).unwrap();
        let mut bytes = std::fs::read(&file).unwrap();
        match random.random_range(0..3) {
            0 => bytes[100] ^= 1,
            1 => bytes.truncate(bytes.len() / 2),
            _ => bytes.clear(),
        }
        if bytes.is_empty() { std::fs::remove_file(file) } else { std::fs::write(file, bytes) }.unwrap();
        damaged.push(id);
        expected -= block.samples as usize;
    }
    assert!(fixture.stack.ingester.close_shard(ShardId(1)).await);

    let tenants = Gaps::allow(std::slice::from_ref(&fixture.tenant));
    let mut stream = querier.sql_stream(&tenants, "SELECT *, repeat('x', 500) FROM spans");
    let (_, is_complete) = stream.start().await.unwrap();
    let (warnings, mut found) = (Gaps::warnings_of(&tenants), 0);
    while let Some(rows) = stream.rows().await.unwrap() {
        found += rows.batch.num_rows();
    }
    assert_eq!((is_complete, found, warnings.len()), (false, expected, 1 + damaged.len()), "{warnings:?}");
    assert!(
        warnings[0].contains("shard 1") && damaged.iter().all(|id| warnings.concat().contains(id)),
        "{warnings:?}"
    );
    let error = fixture.ask(&querier, "SELECT count(*) FROM spans").await.unwrap_err();
    assert!(error.contains("partial_response=true"), "{error}");
}
