//! Up to when the agents of each tenant have published their calls. A caller may be in any cluster, so an agent waits for all.

use std::{
    collections::{BTreeMap, HashMap},
    sync::atomic::{AtomicI64, Ordering::Relaxed},
};

use parking_lot::{Mutex, RwLock};

use crate::part::Report;

/// Lookups do not wait for an agent that is further behind. It may be gone.
pub(crate) const LAG_NS_MAX: i64 = 8_000_000_000;
/// Progress is rounded down to this, so finding the slowest takes the same time with any number of agents.
const SLOT_NS: i64 = 50_000_000;
/// Of a tenant. Lookups do not wait for further ones.
const AGENTS_MAX: usize = 100_000;

#[derive(Default)]
struct Agents {
    published_ns: HashMap<u64, i64>,
    /// The number of agents with each value of `published_ns`.
    slots: BTreeMap<i64, usize>,
}

impl Agents {
    fn note(&mut self, agent: u64, published_ns: Option<i64>) {
        if let Some(slot) = self.published_ns.remove(&agent)
            && let Some(count @ 2..) = self.slots.remove(&slot)
        {
            self.slots.insert(slot, count - 1);
        }
        if let Some(ns) = published_ns.filter(|_| self.published_ns.len() < AGENTS_MAX) {
            let slot = ns - ns.rem_euclid(SLOT_NS);
            self.published_ns.insert(agent, slot);
            *self.slots.entry(slot).or_default() += 1;
        }
    }

    fn slowest_ns(&self, now_ns: i64) -> Option<i64> {
        self.slots.range(now_ns - LAG_NS_MAX + 1..).next().map(|(slot, _)| *slot)
    }

    /// Returns whether any are left.
    fn expire(&mut self, now_ns: i64) -> bool {
        self.published_ns.retain(|_, slot| now_ns - *slot < LAG_NS_MAX);
        self.slots.retain(|slot, _| now_ns - *slot < LAG_NS_MAX);
        !self.slots.is_empty()
    }
}

#[derive(Default)]
pub(crate) struct Progress {
    /// Locked for writing only to add a tenant, and to sweep.
    tenants: RwLock<HashMap<u64, Mutex<Agents>>>,
    swept_ns: AtomicI64,
}

impl Progress {
    /// Notes an agent's progress, and returns how far it is ahead of the slowest that it waits for.
    pub(crate) fn lead_ms(&self, tenant: u64, report: Report, now_ns: i64) -> u32 {
        self.sweep(now_ns);
        let own_ns = report.lag_ms.map(|ms| now_ns - i64::from(ms) * 1_000_000);
        let note = |agents: &mut Agents| {
            agents.note(report.agent, own_ns);
            agents.slowest_ns(now_ns)
        };
        let known = self.tenants.read().get(&tenant).map(|agents| note(&mut agents.lock()));
        let slowest_ns =
            known.unwrap_or_else(|| note(self.tenants.write().entry(tenant).or_default().get_mut()));
        own_ns.zip(slowest_ns).map_or(0, |(own, slowest)| ((own - slowest).max(0) / 1_000_000) as u32)
    }

    /// How far the slowest agent that is still awaited is behind.
    pub(crate) fn lag_ns(&self, now_ns: i64) -> i64 {
        let tenants = self.tenants.read();
        let slowest = tenants.values().filter_map(|agents| agents.lock().slowest_ns(now_ns));
        slowest.min().map_or(0, |ns| (now_ns - ns).max(0))
    }

    fn sweep(&self, now_ns: i64) {
        let swept_ns = self.swept_ns.load(Relaxed);
        if now_ns - swept_ns >= LAG_NS_MAX && self.swept_ns.swap(now_ns, Relaxed) == swept_ns {
            self.tenants.write().retain(|_, agents| agents.get_mut().expire(now_ns));
        }
    }
}
