//! The storage layer on real MinIO and Azurite.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use object_store::{ObjectStore, ObjectStoreExt};
use sextant_storage::{
    BlockFiles, METRICS, ManifestOptions, Manifests, StorageError, StoreOptions, open_store, paths,
    upload_block,
};
use sextant_testkit_stores::{AZURITE_KEY, MINIO_SECRET, Server, USER};

use crate::{manifests, merging, support::tenant};

pub fn s3_options(endpoint: &str) -> StoreOptions {
    StoreOptions {
        endpoint: Some(endpoint.to_owned()),
        access_key_id: Some(USER.into()),
        secret_access_key: Some(MINIO_SECRET.into()),
        allow_http: true,
        ..StoreOptions::default()
    }
}

pub fn probed(url: &str, options: &StoreOptions) -> Manifests {
    Manifests::with_probe(open_store(url, options).unwrap(), METRICS, ManifestOptions::default())
}

pub async fn assert_rejected(manifests: &Manifests, reason: &str) {
    let result = manifests.verify_store().await;
    assert!(
        matches!(&result, Err(StorageError::Invalid(text)) if text.contains(reason)),
        "{reason}: {result:?}"
    );
}

/// A block with an object of two upload parts.
pub fn multipart_block() -> BlockFiles {
    let objects = vec![("large".to_owned(), Bytes::from(vec![7; 17 << 20]))];
    BlockFiles { signal: METRICS, objects, meta: manifests::block(0) }
}

async fn check_store(url: &str, options: &StoreOptions) {
    let handle = probed(&format!("{url}/some/prefix"), options);
    handle.verify_store().await.unwrap();
    let store: &Arc<dyn ObjectStore> = handle.store();
    assert_eq!(store.list(None).count().await, 0, "the probe leaves nothing behind");
    merging::life_cycle(store.clone()).await;
    let block = multipart_block();
    upload_block(store, &tenant(), &block).await.unwrap();
    let stored = store.get(&paths::object(&tenant(), METRICS, block.meta.id, "large")).await.unwrap();
    assert!(stored.bytes().await.unwrap() == block.objects[0].1);
    manifests::race(open_store(&format!("{url}/race"), options).unwrap(), 4, 5).await;
    assert_rejected(&probed(&format!("{url}-missing"), options), "bucket exists").await;
}

#[sextant_testkit::needs(program = "minio")]
#[tokio::test(flavor = "multi_thread")]
async fn minio() {
    let server = Server::minio("minio");
    let mut options = s3_options(&server.endpoint);
    check_store("s3://blocks", &options).await;
    options.config.insert("aws_disable_bulk_delete".into(), "true".into());
    merging::life_cycle(open_store("s3://blocks/single deletes", &options).unwrap()).await;
    options.secret_access_key = Some("wrong".into());
    assert_rejected(&probed("s3://blocks", &options), "credentials").await;
}

#[sextant_testkit::needs(program = "azurite-blob")]
#[tokio::test(flavor = "multi_thread")]
async fn azurite() {
    let server = Server::azurite();
    let config = [("account_name", USER), ("account_key", AZURITE_KEY), ("endpoint", &server.endpoint)];
    let config = config.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
    check_store("az://blocks", &StoreOptions { config, allow_http: true, ..StoreOptions::default() }).await;
}
