//! The source's own metrics.

use std::sync::atomic::AtomicU64;

use sextant_runtime::metrics::Metrics;

#[derive(Default)]
pub struct Counters {
    pub objects: AtomicU64,
    pub kinds: AtomicU64,
    pub failing: AtomicU64,
    pub lists: AtomicU64,
    pub versions: AtomicU64,
    pub unchanged: AtomicU64,
    pub shortened: AtomicU64,
    pub events: AtomicU64,
}

impl Counters {
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut group = metrics.group("sextant_agent_history");
        group.add("objects", "Objects whose last version is in memory.", &self.objects);
        group.add("kinds", "Kinds that the agent tries to watch.", &self.kinds);
        group.add("failing", "Kinds and API groups that cannot be read.", &self.failing);
        group.add("lists_total", "Complete lists of a kind.", &self.lists);
        group.add("versions_total", "Versions of objects sent.", &self.versions);
        group.add("unchanged_total", "Versions dropped because only heartbeats changed.", &self.unchanged);
        group.add("shortened_total", "Versions that were shortened to fit a row.", &self.shortened);
        group.add("events_total", "Event records sent.", &self.events);
    }
}
