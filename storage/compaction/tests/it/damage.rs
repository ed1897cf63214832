//! A flipped byte in any object is detected, reported and never served. Nothing else is taken for damage.

use std::{sync::Arc, time::Duration};

use object_store::{ObjectStoreExt, PutPayload};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::{Matcher, TenantId};
use sextant_storage::{
    BlockCache, BlockId, BlockName, CHUNK_BYTES, ReadStats, StorageError, StoreOptions, VerifyDepth, paths,
    upload_block,
};
use sextant_storage_metrics::{BlockOptions, BlockSelect, write_block};
use sextant_tables::Signal;
use sextant_testkit_stores::{Fault, MockStore};

use crate::{
    cloud::{probed, s3_options},
    merging::flush,
    support::{hard_set, memory, open_block, plain, tenant},
};

/// Runs every kind of read on a block.
async fn read_all(
    store: &Arc<dyn object_store::ObjectStore>,
    meta: &Arc<sextant_storage::BlockMeta>,
) -> Result<sextant_model::SeriesSet, StorageError> {
    let reader = open_block(store.clone(), meta.clone(), BlockCache::new(8 << 20)).await?;
    let stats = ReadStats::default();
    let all = BlockSelect::new(vec![], i64::MIN, i64::MAX);
    let set = reader.select(&all, &stats).await?;
    for name in reader.label_names(&all, &stats).await? {
        let values = reader.label_values(&name, &all, &stats).await?;
        for value in values.iter().take(3) {
            reader
                .series(&BlockSelect::new(vec![Matcher::equal(&name, value)], i64::MIN, i64::MAX), &stats)
                .await?;
        }
        let any = Matcher::new(&name, sextant_model::MatchOp::Regex, "[a-zA-Z0-9].*x?").unwrap();
        reader.series(&BlockSelect::new(vec![any], i64::MIN, i64::MAX), &stats).await?;
    }
    reader.exemplars(&all, &stats).await?;
    reader.metadata(&stats).await?;
    Ok(set)
}

#[tokio::test]
async fn a_flipped_byte_is_named_with_its_chunk_or_not_read_at_all() {
    let series = hard_set(11, 400, 300);
    let store = memory();
    let files =
        write_block(&series, BlockOptions { page_bytes: 16 << 10, ..Default::default() }).unwrap().unwrap();
    upload_block(&store, &tenant(), &files).await.unwrap();
    let meta = Arc::new(files.meta.clone());
    let want = plain(&read_all(&store, &meta).await.unwrap());
    assert!(files.objects.iter().any(|(_, b)| b.len() > CHUNK_BYTES), "an object of several chunks");
    assert_eq!(files.objects.len(), 8, "every kind of object");
    let mut rng = StdRng::seed_from_u64(1);
    let mut silent = 0;
    for (name, bytes) in &files.objects {
        let path = paths::object(&tenant(), "metrics", meta.id, name);
        let mut places = vec![0, bytes.len() / 2, bytes.len() - 1];
        places.extend((0..20).map(|_| rng.random_range(0..bytes.len())));
        for at in places {
            let mut bad = bytes.to_vec();
            bad[at] ^= 1 << rng.random_range(0..8);
            store.put(&path, PutPayload::from(bad)).await.unwrap();
            match read_all(&store, &meta).await {
                Err(StorageError::Corrupt { object, chunk, .. }) => {
                    assert_eq!(object, path.to_string());
                    if name != "checksums" {
                        assert_eq!(chunk, Some((at / CHUNK_BYTES) as u32), "{name} at {at}");
                    }
                }
                Err(e) => panic!("{name} at {at}: {e}"),
                // If no read needs these bytes, none of them may have been served.
                Ok(set) => {
                    silent += 1;
                    assert!(plain(&set) == want, "{name} at {at}");
                }
            }
        }
        for cut in [0, 1, bytes.len() / 2, bytes.len() - 1] {
            store.put(&path, PutPayload::from(bytes.slice(..cut))).await.unwrap();
            let e = read_all(&store, &meta).await.expect_err("a cut object");
            assert!(
                matches!(&e, StorageError::Corrupt { object, .. } if *object == path.to_string()),
                "{name} {cut}: {e}"
            );
        }
        store.delete(&path).await.unwrap();
        let gone = read_all(&store, &meta).await;
        if name == "index" {
            assert!(plain(&gone.unwrap()) == want);
        } else {
            assert!(
                matches!(&gone, Err(StorageError::Missing { object }) if *object == path.to_string()),
                "{name}"
            );
        }
        store.put(&path, PutPayload::from(bytes.clone())).await.unwrap();
    }
    assert!(silent < 40, "{silent} flips in bytes that no read wants");
}

#[tokio::test]
async fn neither_an_outage_nor_a_compaction_is_damage() {
    let mock = MockStore::start();
    let options = StoreOptions { retries_max: 0, ..s3_options(&mock.endpoint) };
    let [verifier, compactor] = [(); 2].map(|()| probed("s3://blocks", &options));
    let meta = flush(verifier.store(), &verifier, &hard_set(1, 5, 5), 1).await;
    let name = BlockName::new(tenant().id().clone(), Signal::Metrics, meta.id);
    let verify = || verifier.verify_block(&name, &meta, VerifyDepth::Contents);
    for status in [403, 404, 500, 503] {
        mock.inject("get", Fault::Status(status), usize::MAX);
        assert_eq!(verify().await.unwrap_err().damaged_block(), None, "{status}");
    }
    mock.inject("get", Fault::Status(404), 1);
    assert_eq!(verify().await.unwrap(), None);
    mock.retain(|key| !key.contains("/blocks/"));
    let damaged = verify().await.unwrap().unwrap();
    compactor.commit(&tenant(), |m| m.with_merge(&[meta.id], &[], 0)).await.unwrap();
    assert_eq!(verify().await.unwrap(), None);
    assert!(matches!(verifier.drop_damaged(&damaged).await, Err(StorageError::Stale { .. })));
}

#[tokio::test]
async fn a_throttled_block_read_outlasts_the_retries_of_its_calls() {
    for (status, code) in [(429, ""), (503, "SlowDown"), (503, "ServerBusy")] {
        let mock = MockStore::start();
        let options = StoreOptions {
            retries_max: 0,
            retry_time_max: Duration::from_millis(10),
            ..s3_options(&mock.endpoint)
        };
        let manifests = probed("s3://blocks", &options);
        let meta = Arc::new(flush(manifests.store(), &manifests, &hard_set(1, 5, 5), 1).await);
        let want = plain(&read_all(manifests.store(), &meta).await.unwrap());
        mock.inject("get", Fault::Throttle(status, code, Duration::MAX), 30);
        assert!(plain(&read_all(manifests.store(), &meta).await.unwrap()) == want);
        assert_eq!(options.metrics.throttled(), 29, "{status} {code}");
    }
}

#[test]
fn the_command_in_an_error_is_safe_for_a_shell() {
    let (tenant, id) = (TenantId::new("a*'(b)").unwrap(), BlockId::generate());
    let error = StorageError::Missing { object: paths::object(&tenant, "logs", id, "index").into() };
    assert!(error.to_string().ends_with(&format!(r"verify a\*\'\(b\) logs {id}`")), "{error}");
}
