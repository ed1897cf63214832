//! The name of a level.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A release without its patch number. It may be newer than this build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Level {
    major: u16,
    minor: u16,
}

impl Level {
    /// Release 0.3.0 and all earlier ones.
    pub const V0_3: Self = Self { major: 0, minor: 3 };
    pub const V0_4: Self = Self { major: 0, minor: 4 };
    pub const V0_5: Self = Self { major: 0, minor: 5 };
    /// The level of a new installation.
    pub const CURRENT: Self = Self::V0_5;
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl From<Level> for String {
    fn from(level: Level) -> Self {
        level.to_string()
    }
}

impl TryFrom<String> for Level {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.split_once('.').map(|(major, minor)| (major.parse(), minor.parse())) {
            Some((Ok(major), Ok(minor))) => Ok(Self { major, minor }),
            _ => Err(format!("{text:?} is not a level such as {}", Self::CURRENT)),
        }
    }
}
