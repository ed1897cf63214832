//! Counts the samples of a request that `retention_series` has already expired, so that an import can warn of them.

use sextant_model::{Labels, Matcher, is_stale_nan};

use crate::{send::Sender, workspace::Workspace};

impl Sender<'_> {
    /// Staleness markers of floats do not count. Only series with old samples have their labels parsed.
    pub(crate) fn count_expired(&self, workspace: &Workspace) -> usize {
        let rules = &self.distributor.naming_of(self.tenant).retention_series;
        let periods = || rules.periods(self.limits.retention.get_ms());
        let Some(shortest_ms) = periods().filter_map(|(_, period_ms)| period_ms).min() else { return 0 };
        let period_of = |row| {
            let mut bytes = Vec::new();
            workspace.canonical_labels(row, None, &self.limits, &mut bytes).ok()?;
            let labels = Labels::from_trusted(bytes.into());
            let matches = |selector: &Vec<Matcher>| {
                selector.iter().all(|m| m.matches(labels.get(&m.name).unwrap_or("")))
            };
            periods().find(|(selectors, _)| selectors.iter().any(matches))?.1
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
