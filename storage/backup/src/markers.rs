//! The empty files in which a single process of release 0.4.0 keeps its defaults. Later releases have them in the bucket.

use std::{fs::File, path::Path};

use anyhow::{Context, Result};
use sextant_compatibility::{Behaviour, Level, Record};

use crate::{Location, Progress, index::Entry};

pub(crate) const LEVEL: &str = "compatibility";
const NEW_LIMITS: &str = "new-installation";
const NEW_RESOURCES: &str = "otlp-identify-resources";

/// The markers that are in force for a bucket with these objects.
pub(crate) fn find(objects: &[Entry], data_dir: Option<&Path>, progress: &Progress) -> Vec<String> {
    let has_level = objects.iter().any(|entry| [LEVEL, "cluster/record"].contains(&entry.path.as_ref()));
    let Some(directory) = data_dir.filter(|_| !has_level) else { return Vec::new() };
    if !directory.join("log").exists() {
        progress.warn("the bucket has no compatibility level; for a single process of 0.4.0, pass its --data-dir, or a restore may label OTLP metrics differently");
    }
    [NEW_LIMITS, NEW_RESOURCES]
        .into_iter()
        .filter(|name| directory.join(name).exists())
        .map(String::from)
        .collect()
}

/// Creates the files for release 0.4.0, and the level that they stand for, since later releases may start with another directory.
pub(crate) async fn restore(
    markers: &[String],
    target: &Location,
    data_dir: Option<&Path>,
    progress: &Progress,
) -> Result<()> {
    let has = |name: &str| markers.iter().any(|marker| marker == name);
    if has(NEW_RESOURCES) {
        let record = Record::at(Level::V0_4)
            .with(Behaviour::OtlpSection, true)
            .with(Behaviour::ExpiringTables, has(NEW_LIMITS));
        target.put(&LEVEL.into(), record.to_json().into()).await?;
    }
    let Some(directory) = data_dir else { return Ok(()) };
    for name in [NEW_LIMITS, NEW_RESOURCES].into_iter().filter(|name| has(name)) {
        let file = directory.join(name);
        progress.begin(&format!("creating {}, in which release 0.4.0 finds its defaults", file.display()), 0);
        let created = std::fs::create_dir_all(directory).and_then(|()| File::create(&file)?.sync_all());
        created.with_context(|| format!("cannot create {}; check --data-dir", file.display()))?;
    }
    Ok(())
}
