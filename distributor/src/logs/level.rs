//! Stores a line's log level.

use std::borrow::Cow;

pub(crate) use sextant_relabel::{DETECTED_LEVEL, Level};

use super::Pair;

/// Adds the level to a line's metadata. An existing entry with the same name takes precedence.
pub(crate) fn add_level(metadata: &mut Vec<Pair<'_>>, level: Level) {
    metadata.push((Cow::Borrowed(DETECTED_LEVEL), Cow::Borrowed(level.name())));
}
