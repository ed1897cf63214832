//! Stores the compatibility level: in the bucket, and a single process's copy for starts during an outage.

use std::{io::ErrorKind, path::Path};

use anyhow::{Context, Result};
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};
use serde::Deserialize;
use sextant_compatibility::{Behaviour, Level, Record};
use sextant_storage::paths;

use crate::shard::replace_file;

/// The name of the object, and of its copy in the data directory.
const NAME: &str = "compatibility";
/// Release 0.4.0 was the first to write below these.
const PREFIXES_OF_0_4: [&str; 2] = ["metric_reads", "retention"];

/// The bucket's record. A bucket without one, or with only a guess, gets `known`, or else what its objects tell.
pub async fn settle(store: &dyn ObjectStore, known: Option<Record>) -> Result<Record> {
    let record = match (read(store).await?, known) {
        (Some(stored), Some(known)) if stored.is_guess() && !known.is_guess() => {
            return write(store, &known).await.map(|()| known);
        }
        (Some(stored), _) => return Ok(stored),
        (None, Some(known)) => known,
        (None, None) => infer(store).await?,
    };
    match store.put_opts(&NAME.into(), record.to_json().into(), PutMode::Create.into()).await {
        Ok(_) => {
            tracing::info!(record = record.to_json(), "recorded the compatibility level");
            Ok(record)
        }
        Err(error) => read(store).await?.ok_or(error).context("cannot store the compatibility level"),
    }
}

/// Replaces the bucket's record.
pub async fn write(store: &dyn ObjectStore, record: &Record) -> Result<()> {
    store.put(&NAME.into(), record.to_json().into()).await.context("cannot store the compatibility level")?;
    Ok(())
}

/// The copy in a data directory.
pub fn read_copy(data_dir: &Path) -> Result<Option<Record>> {
    let path = data_dir.join(NAME);
    match std::fs::read(&path) {
        Ok(json) => Record::from_json(&json).map(Some).with_context(|| {
            format!("{} is damaged; replace it with the bucket's object {NAME}", path.display())
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| path.display().to_string()),
    }
}

/// Writes nothing if the copy is current, since the volume may be full.
pub fn write_copy(data_dir: &Path, record: &Record) -> Result<()> {
    if read_copy(data_dir).is_ok_and(|copy| copy.as_ref() == Some(record)) {
        return Ok(());
    }
    replace_file(data_dir, NAME, record.to_json().as_bytes())
        .with_context(|| data_dir.join(NAME).display().to_string())
}

async fn get(store: &dyn ObjectStore, name: &str) -> Result<Option<bytes::Bytes>> {
    match async { store.get(&name.into()).await?.bytes().await }.await {
        Err(Error::NotFound { .. }) => Ok(None),
        found => found.map(Some).with_context(|| format!("cannot read {name} from the object store")),
    }
}

/// The bucket's record, if it has one.
pub async fn read(store: &dyn ObjectStore) -> Result<Option<Record>> {
    let record = get(store, NAME).await?.map(|json| Record::from_json(&json)).transpose();
    record.with_context(|| format!("the bucket's object {NAME} is damaged; restore or delete it"))
}

/// The behaviour of an installation of which only the bucket is left.
pub async fn infer(store: &dyn ObjectStore) -> Result<Record> {
    #[derive(Deserialize)]
    struct ClusterRecord {
        #[serde(default)]
        began_empty: bool,
    }
    if let Some(json) = get(store, "cluster/record").await? {
        let cluster: ClusterRecord = serde_json::from_slice(&json).context("the object cluster/record")?;
        return Ok(Record::at(Level::V0_4).with(Behaviour::IdentifiedResources, cluster.began_empty));
    }
    if !has_folders(store, paths::tenants()).await? {
        return Ok(Record::at(Level::CURRENT));
    }
    let mut level = Level::V0_3;
    for prefix in PREFIXES_OF_0_4 {
        if has_folders(store, prefix.into()).await? {
            level = Level::V0_4;
        }
    }
    tracing::warn!(
        assumed_level = %level,
        "the bucket is from a release that kept its defaults in the data directory; check them with `sextant compatibility`. \
         An installation that began with 0.4.0 had distributor.otlp_identify_resources on"
    );
    Ok(Record::at(level).with(Behaviour::IdentifiedResources, false).guessed())
}

async fn has_folders(store: &dyn ObjectStore, prefix: object_store::path::Path) -> Result<bool> {
    let listed = store.list_with_delimiter(Some(&prefix)).await.context("cannot list the object store")?;
    Ok(!listed.common_prefixes.is_empty())
}
