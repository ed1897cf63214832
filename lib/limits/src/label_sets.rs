//! Reads `limits_per_label_set`, which has Cortex's format.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, de::Error};

/// Of all names and values. Each batch with new series carries them.
const TEXT_BYTES_MAX: usize = 32 << 10;
const SETS_MAX: usize = 1000;

/// The limit of the series that have some labels.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LabelSetLimit {
    /// If empty, it stands for the series that match no other set.
    #[serde(default)]
    pub label_set: BTreeMap<String, String>,
    limits: Values,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Values {
    max_series: u64,
}

impl LabelSetLimit {
    /// Across all shards. 0 is no limit.
    pub fn max_series(&self) -> u64 {
        self.limits.max_series
    }
}

pub(super) fn label_sets<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Vec<LabelSetLimit>>, D::Error> {
    let (sets, mut seen) = (Vec::<LabelSetLimit>::deserialize(d)?, BTreeSet::new());
    if let Some(twice) = sets.iter().find(|set| !seen.insert(set.label_set.clone())) {
        return Err(Error::custom(format!("the label set {:?} is listed twice", twice.label_set)));
    }
    let bytes: usize = seen.iter().flatten().map(|(name, value)| name.len() + value.len()).sum();
    if sets.len() > SETS_MAX || bytes > TEXT_BYTES_MAX {
        return Err(Error::custom(format!(
            "expected at most {SETS_MAX} label sets, with at most {TEXT_BYTES_MAX} bytes of names and values"
        )));
    }
    Ok(Some(sets))
}
