//! Applies a tenant's `metric_relabel_configs` and `drop_labels`.
//!
//! The cache maps labels as they were sent to the relabelled series, so only new and dropped series run the rules. HA pairs are
//! told apart by the labels as they were sent. Scopes and limits apply to the result.

use std::sync::Arc;

use sextant_limits::{TenantLimits, TenantNaming};
use sextant_model::{Labels, LabelsBuilder, TenantId};
use sextant_proto::WriteRequest;

use crate::{
    canonical::{LabelRefusal, Pairs, prepare},
    rows::{Miss, REFUSED},
    usage::Reason,
    workspace::Workspace,
};

#[derive(Clone, Debug)]
pub(crate) struct Relabeler {
    pub tenant: TenantId,
    pub naming: Arc<TenantNaming>,
}

impl Relabeler {
    /// `None` if the series is dropped.
    pub(crate) fn apply(
        &self,
        pairs: &mut Pairs<'_>,
        limits: &TenantLimits,
    ) -> Result<Option<Labels>, LabelRefusal> {
        prepare(pairs, limits)?;
        let text = |bytes| std::str::from_utf8(bytes).map_err(|_| LabelRefusal::NotUtf8);
        let mut labels = LabelsBuilder::default();
        for &(name, value) in pairs.iter() {
            if name.is_empty() {
                return Err(LabelRefusal::EmptyName);
            }
            labels.set(text(name)?, text(value)?);
        }
        Ok(self.naming.relabel(&self.tenant, &mut labels).then(|| labels.build()))
    }
}

impl Workspace {
    /// Removes the series that the rules drop. Returns the numbers of their samples, histograms and exemplars.
    pub(crate) fn drop_series(&mut self, decoded: Option<&WriteRequest>, limits: &TenantLimits) -> [u64; 3] {
        let Some(relabeler) = &self.relabeler else { return [0; 3] };
        // Invalid labels are rejected later.
        let is_dropped = |miss: &&Miss| {
            self.pairs(miss.row, decoded)
                .is_ok_and(|mut pairs| relabeler.apply(&mut pairs, limits) == Ok(None))
        };
        self.dropped = self.rows.misses.iter().filter(is_dropped).map(|miss| miss.row).collect();
        if !self.dropped.is_empty() {
            self.lose_series(decoded, Reason::Dropped, |w, row| w.dropped.binary_search(&row).is_ok());
        }
        let Self { rows, dropped, .. } = self;
        dropped.iter().for_each(|&row| rows.series[row as usize].sent = REFUSED);
        rows.misses.retain(|miss| dropped.binary_search(&miss.row).is_err());
        rows.remove_items(|row| dropped.binary_search(&row).is_ok())
    }
}
