//! Reads `compatibility`, in which release 0.5.0 stored whose defaults an installation had. Nothing writes it any more.

use std::{collections::BTreeMap, path::Path};

use object_store::ObjectStore;
use serde::Deserialize;
use sextant_storage::Result;

use crate::object;

/// The name of the object, and of its copy in the data directory of a single process.
const NAME: &str = "compatibility";

/// Which behaviours of release 0.5.0 were in force before the upgrade. The default has none, like all older releases.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct StoredLevel {
    level: String,
    #[serde(default)]
    exceptions: BTreeMap<String, bool>,
}

impl StoredLevel {
    /// The bucket's object, if it exists. A corrupt one proves no behaviour.
    pub async fn read(store: &dyn ObjectStore) -> Result<Option<Self>> {
        Ok(object::read(store, &NAME.into())
            .await?
            .map(|json| serde_json::from_slice(&json).unwrap_or_default()))
    }

    /// The copy in a data directory. One that is missing or corrupt proves no behaviour.
    pub fn read_copy(data_dir: &Path) -> Self {
        let json = std::fs::read(data_dir.join(NAME)).unwrap_or_default();
        serde_json::from_slice(&json).unwrap_or_default()
    }

    /// Whether selectors matched a value under the names of all protocols.
    pub fn had_resolved_selectors(&self) -> bool {
        self.had("resolved_selectors")
    }

    /// Whether series and streams got the labels of their place.
    pub fn had_place_labels(&self) -> bool {
        self.had("place_labels")
    }

    /// Whether the default relabelling applied to tenants with their own.
    pub fn had_inherited_relabeling(&self) -> bool {
        self.had("inherited_relabeling")
    }

    /// Whether the objects of a silent cluster ended, and so expired.
    pub(crate) fn had_silent_agents(&self) -> bool {
        self.had("silent_agents")
    }

    fn had(&self, behaviour: &str) -> bool {
        self.exceptions.get(behaviour).copied().unwrap_or(self.level == "0.5")
    }
}
