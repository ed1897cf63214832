//! Receives profiles, and writes them to the table `profiles`.

mod ingest;
pub(crate) mod parca;
mod receive;
mod rows;

use sextant_model::ScopedTenant;
use sextant_profiles::Profile;
use sextant_proto::WriteError;
use sextant_tables::profiles::table;

pub(crate) use self::receive::Decoder;
use self::rows::Rows;
use crate::{
    Distributor, TableWriteSummary,
    table::{TableWrite, unencodable},
};

impl Distributor {
    /// Stores profiles; returns when they are on disk. An invalid one is reported in the summary, and the others are stored.
    pub async fn write_profiles(
        &self,
        tenant: &ScopedTenant,
        profiles: Vec<Profile>,
    ) -> Result<TableWriteSummary, WriteError> {
        self.ingest_rows(tenant.into(), table(), move |write| write.add_profiles(&profiles)).await
    }
}

impl TableWrite {
    pub(crate) fn add_profiles(&mut self, profiles: &[Profile]) -> Result<(), WriteError> {
        let bytes = profiles.iter().map(Rows::memory_for).fold(0, usize::saturating_add);
        self.budget.charge(bytes)?;
        let mut rows = Rows::default();
        for profile in profiles {
            if let Err((reason, problem)) = rows.add(profile, &self.limits) {
                let text = format!("the {:?} profile of {}: {problem}", profile.name, rows::sender(profile));
                self.reject(reason, profile.samples.len().max(1) as u64, [text]);
            }
        }
        self.add(&rows.finish().map_err(unencodable)?)?;
        self.budget.release(bytes);
        Ok(())
    }
}
