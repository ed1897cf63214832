//! Counts the samples of a request that `retention_series` has already expired, so that an import can warn of them.

use sextant_model::{Labels, is_stale_nan};

use crate::{send::Sender, workspace::Workspace};

impl Sender<'_> {
    /// Staleness markers of floats do not count. Only series with old samples have their labels parsed.
    pub(crate) fn count_expired(&self, workspace: &Workspace) -> usize {
        let naming = self.distributor.naming_of(self.tenant);
        let Some(retention) = naming.retention_series.resolved() else { return 0 };
        let Some(shortest_ms) = retention.periods().flatten().min() else { return 0 };
        let period_of = |row| {
            let mut bytes = Vec::new();
            workspace.canonical_labels(row, None, &self.limits, &mut bytes).ok()?;
            let labels = Labels::from_trusted(bytes.into());
            retention.period_ms(|matcher| matcher.matches(labels.get(&matcher.name).unwrap_or("")))
        };
        let (rows, now_ms) = (&workspace.rows, self.distributor.now_ms());
        let floats =
            rows.samples.iter().filter(|sample| !is_stale_nan(sample.v)).map(|sample| (sample.row, sample.t));
        let (mut expired, mut last) = (0, None);
        for (row, t) in floats.chain(rows.histograms.iter().map(|sample| (sample.row, sample.t))) {
            let age_ms = now_ms.saturating_sub(t);
            if age_ms > shortest_ms {
                last.take_if(|(known, _)| *known != row);
                let (_, period_ms) = last.get_or_insert_with(|| (row, period_of(row)));
                expired += usize::from(period_ms.is_some_and(|period_ms| age_ms > period_ms));
            }
        }
        expired
    }
}
