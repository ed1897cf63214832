//! Reads all dashboards that can show a caller's data, to find the metrics that they use.

use futures::{StreamExt, stream};
use serde_json::Value;
use sextant_model::ScopedTenant;

use crate::{Dashboards, Error, builtin};

const CONCURRENT_READS: usize = 8;

impl Dashboards {
    /// Passes each to `each`, and fails unless all can be read. This includes the ConfigMaps outside a caller's scope, so it must not
    /// be shown their contents.
    pub async fn visit(
        &self,
        caller: &ScopedTenant,
        each: &mut (dyn FnMut(Value) + Send),
    ) -> Result<(), Error> {
        let mut each = |text: &str| each(serde_json::from_str(text).unwrap_or_default());
        builtin::FILES.iter().for_each(|text| each(text));
        let whole = &caller.unrestricted();
        let in_config_maps = self.config_maps.read(whole).await?.summaries(&[]);
        let (saved, _) = self.only_saved().list(caller).await?;
        let mut reads = stream::iter(saved.into_iter().chain(in_config_maps))
            .map(|summary| async move {
                match summary.source {
                    Some(_) => self.config_maps.get(whole, &summary.uid).await,
                    None => self.get(caller, &summary.uid).await,
                }
            })
            .buffer_unordered(CONCURRENT_READS)
            .boxed();
        while let Some(read) = reads.next().await {
            match read {
                // Nobody can open these.
                Err(Error::NotFound(_) | Error::Corrupt(_)) => {}
                read => each(read?.dashboard.get()),
            }
        }
        Ok(())
    }
}
