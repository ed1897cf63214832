//! Converts the record of release 0.5.0, in which the same periods may have expired fewer rows. Such periods become unknown, and so
//! keep every row for one grace period. Sizes have always been recorded as they applied, and stay.
//!
//! During a rolling upgrade, a compactor of 0.5.0 drops the version whenever it changes the record. Converting it again never ends a
//! grace period early.

use object_store::ObjectStore;
use serde::{Deserialize, Serialize};
use sextant_proto::FormatVersion;
use sextant_storage::Result;
use sextant_tables::kubernetes::resources;

use super::record::Record;
use crate::{StoredLevel, policy::Periods};

/// With more matchers in its rules, release 0.5.0 may have given some rows the longest period instead of their own.
const EXACT_MATCHERS_MAX: usize = 4;

/// Says what the record's periods mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Version {
    /// Release 0.5.0 wrote it.
    Missing,
    /// Converted while silent clusters could not leave yet. Their objects end, and may expire, only from format 5.
    BeforeFormat5,
    #[default]
    Current,
}

impl Version {
    pub fn missing() -> Self {
        Self::Missing
    }

    /// That of a record whose periods were unknown at this format.
    pub fn at(format: FormatVersion) -> Self {
        if format >= FormatVersion::V5 { Self::Current } else { Self::BeforeFormat5 }
    }

    /// Whether [`upgraded`] has work to do.
    pub fn is_outdated(self, format: FormatVersion) -> bool {
        self != Self::Current && self != Self::at(format)
    }
}

/// Converts an outdated record.
pub(super) async fn upgraded(
    mut record: Record,
    store: &dyn ObjectStore,
    format: FormatVersion,
) -> Result<Record> {
    let level = StoredLevel::read(store).await?.unwrap_or_default();
    if record.version == Version::Missing {
        forget_uncertain_periods(&mut record, &level);
    } else if !level.had_silent_agents() {
        // The roll may have outlasted the first grace period.
        for history in record.histories_of_mut(resources().name()) {
            history.current = Periods::default();
        }
    }
    record.version = Version::at(format);
    Ok(record)
}

fn forget_uncertain_periods(record: &mut Record, level: &StoredLevel) {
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
}
