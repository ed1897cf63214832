//! Tells a lasting load from a burst, such as that of agents that drain their buffers. A tenant never narrows again (ADR 55).

use std::{collections::BTreeMap, time::Duration};

use sextant_model::TenantId;
use tokio::time::Instant;

const LASTING: Duration = Duration::from_secs(30 * 60);

/// For each tenant above the bound: since when, and its lowest load since then.
#[derive(Default)]
pub(super) struct LastingLoads(BTreeMap<TenantId, (Instant, u64)>);

impl LastingLoads {
    /// Lowers the loads above `bound` to it, or to the least that they have been for half an hour.
    pub fn cap(&mut self, loads: &mut BTreeMap<TenantId, u64>, bound: u64, now: Instant) {
        self.0.retain(|tenant, _| loads.get(tenant).is_some_and(|load| *load > bound));
        for (tenant, load) in loads.iter_mut().filter(|(_, load)| **load > bound) {
            let (since, least) = self.0.remove(tenant).unwrap_or((now, *load));
            let least = least.min(*load);
            if now - since >= LASTING {
                *load = least;
            } else {
                *load = bound;
                self.0.insert(tenant.clone(), (since, least));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_load_that_lasts_passes_the_bound() {
        let (mut lasting, start) = (LastingLoads::default(), Instant::now());
        let readings = [(0, 900), (20, 900), (21, 70), (22, 900), (40, 300), (52, 900), (53, 900)];
        let capped = readings.map(|(minute, load)| {
            let mut loads = BTreeMap::from([(TenantId::anonymous(), load)]);
            lasting.cap(&mut loads, 100, start + Duration::from_secs(60 * minute));
            loads[&TenantId::anonymous()]
        });
        assert_eq!(capped, [100, 100, 70, 100, 100, 300, 100]);
    }
}
