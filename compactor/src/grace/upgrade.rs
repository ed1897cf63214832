//! Converts the record of release 0.5.0, in which the same periods may have expired fewer rows. Such periods become unknown, and so
//! keep every row for one grace period. Sizes have always been recorded as they applied, and stay.
//!
//! During a rolling upgrade, a compactor of 0.5.0 drops the version whenever it changes the record. Converting it again never ends a
//! grace period early.

use object_store::ObjectStore;
use serde::{Deserialize, Serialize};
use sextant_storage::Result;

use super::record::Record;
use crate::{StoredLevel, policy::Periods};

/// With more matchers in its rules, release 0.5.0 may have given some rows the longest period instead of their own.
const EXACT_MATCHERS_MAX: usize = 4;

/// Says what the record's periods mean. The default is this release's.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Version(u32);

impl Default for Version {
    fn default() -> Self {
        Self(1)
    }
}

impl Version {
    pub fn missing() -> Self {
        Self(0)
    }
}

/// Converts a record without a version.
pub(super) async fn upgraded(mut record: Record, store: &dyn ObjectStore) -> Result<Record> {
    let level = StoredLevel::read(store).await?.unwrap_or_default();
    for history in record.histories_mut() {
        // A policy in its grace period may be from before the level was raised. The one that ends last stands for all.
        history.earlier.drain(..history.earlier.len().saturating_sub(1));
        if let Some(last) = history.earlier.last_mut() {
            last.policy = Periods::default();
        }
        let matchers: usize = history.current.rules.iter().map(|(selector, _)| selector.0.len()).sum();
        if !(level.had_resolved_selectors() && level.had_silent_agents()) || matchers > EXACT_MATCHERS_MAX {
            history.current = Periods::default();
        }
    }
    record.version = Version::default();
    Ok(record)
}
