//! Stores that lack a feature, hang or are slow.

use std::time::Duration;

use object_store::ObjectStoreExt;
use sextant_shard::ShardId;
use sextant_storage::{METRICS, ManifestOptions, Manifests, Result, StoreOptions, open_store, upload_block};
use sextant_testkit_stores::{Fault, MockStore};

use crate::{
    cloud::{assert_rejected, multipart_block, probed, s3_options},
    merging,
    support::tenant,
};

const URL: &str = "s3://blocks/prefix";
const ALWAYS: usize = usize::MAX;
const HANG: Fault = Fault::Delay(Duration::from_secs(3600));

fn without_retries(mock: &MockStore) -> Manifests {
    probed(URL, &StoreOptions { retries_max: 0, ..s3_options(&mock.endpoint) })
}

async fn commit(manifests: &Manifests, position: u64) -> Result<u64> {
    Ok(manifests.commit(&tenant(), |m| m.with_flush(ShardId(0), position, &[])).await?.version)
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    sextant_testkit::eventually_async(async || condition().await.then_some(()).ok_or_else(String::new)).await;
}

#[tokio::test]
async fn unsuitable_stores_are_rejected_and_get_no_manifest() {
    for (operations, fault, reason) in [
        (&["create"][..], Fault::IgnoreCondition, "ignores conditional put"),
        (&["create"], Fault::Status(501), "rejects a conditional put"),
        (&["create"], Fault::Status(400), "400 Bad Request"),
        (&["create"], Fault::Status(403), "permissions"),
        (&["create"], Fault::Status(301), "region"),
        (&["get"], Fault::Status(403), "rejects a get"),
        (&["list"], Fault::Status(403), "rejects a list"),
        (&["bulk delete", "delete"], Fault::Status(403), "rejects a delete"),
    ] {
        let mock = MockStore::start();
        operations.iter().for_each(|operation| mock.inject(operation, fault, ALWAYS));
        let manifests = without_retries(&mock);
        assert_rejected(&manifests, reason).await;
        assert!(commit(&manifests, 1).await.is_err() && commit(manifests.logs(), 1).await.is_err());
        assert!(!mock.keys().iter().any(|key| key.contains("manifest")), "{reason}");
    }
}

#[tokio::test]
async fn an_outage_postpones_the_probe_to_the_first_commit() {
    let mock = MockStore::start();
    let manifests = without_retries(&mock);
    for status in [429, 500, 503] {
        mock.inject("create", Fault::Status(status), 1);
        assert!(manifests.verify_store().await.unwrap_err().is_transient(), "{status}");
    }
    commit(&manifests, 1).await.unwrap();
    commit(manifests.logs(), 1).await.unwrap();
    assert_eq!(mock.count("bulk delete"), 1, "one probe for both signals");
}

#[tokio::test]
async fn requests_that_time_out_are_retried() {
    let hangs = ["create", "get", "list", "bulk delete"].map(|operation| (operation, HANG));
    let cases = hangs.into_iter().chain([("get", Fault::StallBody), ("list", Fault::StallBody)]);
    let check = async |(operation, fault)| {
        let mock = MockStore::start();
        let manifests =
            probed(URL, &StoreOptions { http_timeout: Duration::from_secs(1), ..s3_options(&mock.endpoint) });
        mock.inject(operation, fault, 1);
        manifests.verify_store().await.unwrap();
        assert!(mock.count(operation) >= 2, "{operation}");
        mock.inject(operation, fault, 1);
        assert_eq!(commit(&manifests, 1).await.unwrap(), 1, "{operation}");
    };
    futures::future::join_all(cases.map(check)).await;
}

#[tokio::test]
async fn uploads_get_time_by_their_size() {
    let (mock, short) = (MockStore::start(), Duration::from_millis(200));
    let options = StoreOptions { http_timeout: short, call_timeout: short, ..s3_options(&mock.endpoint) };
    mock.inject("put", Fault::Delay(5 * short), ALWAYS);
    open_store(URL, &options).unwrap().put(&"a".into(), vec![0u8; 4 << 20].into()).await.unwrap();
    assert_eq!(mock.count("put"), 1);
}

#[tokio::test]
async fn failed_and_cancelled_uploads_are_aborted() {
    let (mock, block, tenant) = (MockStore::start(), multipart_block(), tenant());
    let manifests = without_retries(&mock);
    for operation in ["part", "complete"] {
        mock.inject(operation, Fault::Status(500), 1);
        upload_block(manifests.store(), &tenant, &block).await.unwrap_err();
    }
    mock.inject("complete", HANG, 1);
    tokio::select! {
        result = upload_block(manifests.store(), &tenant, &block) => panic!("{result:?}"),
        () = eventually(async || mock.count("complete") == 2) => {}
    }
    eventually(async || mock.count("abort") == 3).await;
}

#[tokio::test]
async fn a_store_without_bulk_delete_is_cleaned_up() {
    let mock = MockStore::start();
    mock.inject("bulk delete", Fault::Status(501), ALWAYS);
    let manifests = without_retries(&mock);
    manifests.verify_store().await.unwrap();
    merging::life_cycle(manifests.store().clone()).await;
    assert_eq!(mock.count("bulk delete"), 1);
}

#[tokio::test]
async fn slow_listings_neither_fail_nor_starve_readers() {
    let mock = MockStore::start();
    let writer = without_retries(&mock);
    let [cached, expired] = [Duration::from_secs(3600), Duration::ZERO].map(|grace| {
        let (max_age, patience) = (Duration::ZERO, Duration::from_millis(10));
        Manifests::new(
            writer.store().clone(),
            METRICS,
            ManifestOptions { grace, max_age, patience, ..Default::default() },
        )
    });
    let version = async |reader: &Manifests| reader.load(&tenant()).await.unwrap().version;
    assert_eq!((version(&cached).await, version(&expired).await), (0, 0));
    commit(&writer, 1).await.unwrap();
    mock.inject("list", HANG, 1);
    assert_eq!(version(&cached).await, 0);
    mock.inject("list", Fault::Delay(Duration::from_millis(300)), ALWAYS);
    assert_eq!(version(&expired).await, 1);
    eventually(async || version(&cached).await == 1).await;
}

#[tokio::test]
async fn a_cached_manifest_outlasts_any_outage() {
    for fault in [Fault::Status(503), Fault::Status(403)] {
        let mock = MockStore::start();
        let writer = without_retries(&mock);
        let options =
            ManifestOptions { grace: Duration::ZERO, max_age: Duration::ZERO, ..Default::default() };
        let [reader, restarted] =
            [(); 2].map(|()| Manifests::new(writer.store().clone(), METRICS, options.clone()));
        let version = async || reader.load(&tenant()).await.unwrap().version;
        commit(&writer, 1).await.unwrap();
        assert_eq!(version().await, 1);
        commit(&writer, 2).await.unwrap();
        mock.inject("list", fault, 6);
        assert!(restarted.load(&tenant()).await.unwrap_err().is_transient(), "unknown is not empty");
        assert_eq!((version().await, version().await), (1, 1));
        eventually(async || version().await == 2).await;
    }
}

#[tokio::test]
async fn reads_fail_early_during_an_outage_and_recover_on_a_slow_store() {
    let mock = MockStore::start();
    let (store, path) = (without_retries(&mock).store().clone(), "object".into());
    store.put(&path, "text".into()).await.unwrap();
    mock.inject("get", Fault::Status(503), 3);
    for _ in 0..3 {
        store.get(&path).await.unwrap_err();
    }
    mock.inject("get", Fault::Delay(Duration::from_millis(1500)), ALWAYS);
    let error = store.get(&path).await.unwrap_err().to_string();
    assert!(error.contains("no response within 1.0s"), "{error}");
    eventually(async || store.get(&path).await.is_ok()).await;
}

#[tokio::test]
async fn a_slow_commit_survives_a_store_that_ignores_list_offsets() {
    let mock = MockStore::start();
    mock.inject("list", Fault::IgnoreOffset, ALWAYS);
    let options = ManifestOptions { grace: Duration::ZERO, ..Default::default() };
    let manifests = Manifests::new(without_retries(&mock).store().clone(), METRICS, options);
    for version in 1..=3 {
        assert_eq!(commit(&manifests, version).await.unwrap(), version);
    }
}
