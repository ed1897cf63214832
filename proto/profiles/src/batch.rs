//! The profiles of a request that may hold several.

use crate::{Error, Limits, Profile, error::Result};

/// A malformed or oversized profile does not cost a request its others.
#[derive(Debug, Default)]
pub struct Batch {
    pub profiles: Vec<Profile>,
    pub rejected: usize,
    /// Why the first was rejected.
    pub reason: Option<Error>,
}

impl Batch {
    /// Fails if a limit of the whole request is exceeded.
    pub(crate) fn add(&mut self, profile: Result<Profile>, limits: &Limits<'_>) -> Result<()> {
        match profile {
            Ok(profile) => self.profiles.push(profile),
            Err(error) if limits.is_exceeded() => return Err(error),
            Err(error) => {
                self.rejected += 1;
                self.reason.get_or_insert(error);
            }
        }
        Ok(())
    }
}

impl From<Vec<Profile>> for Batch {
    fn from(profiles: Vec<Profile>) -> Self {
        Self { profiles, ..Self::default() }
    }
}
