//! A process's link table. It is only in memory: losing it costs links, never spans.

use std::{
    hash::{BuildHasher, RandomState},
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use crate::{
    Batch, Exchange, Found, Link, Replies,
    entries::{Entries, Owner},
    hash,
    lookups::Lookups,
    part::{Part, Reply, Report},
    progress::Progress,
};

/// The links of all tenants. When it is full, the largest clusters of the largest tenants lose their older entries.
pub struct LinkTable {
    entries: Entries,
    progress: Progress,
    secret: RandomState,
    started: Instant,
}

impl LinkTable {
    /// A table of at most `bytes`, and a million entries.
    pub fn new(bytes: usize) -> Self {
        let (progress, secret) = Default::default();
        Self { entries: Entries::new(bytes), progress, secret, started: Instant::now() }
    }

    /// Adds the calls, then resolves the lookups.
    pub fn apply(&self, tenant: &str, exchange: &Exchange, now: Instant) -> Found {
        let (cluster, now_ns) = (exchange.cluster.as_deref().map(hash), self.clock_ns(now));
        let owner = self.publish(tenant, cluster, &exchange.calls, now_ns);
        let report = Report { agent: exchange.agent, lag_ms: exchange.lag_ms };
        let mut lookups = Lookups::new(exchange, self.progress.lead_ms(owner.tenant, report, now_ns));
        while !lookups.is_done() {
            lookups.hop(|key| self.entries.settle(owner, key, None, now_ns));
        }
        lookups.finish()
    }

    /// Replies to [`ShardedLinks`](crate::ShardedLinks).
    pub fn serve(&self, batch: &Batch, now: Instant) -> Replies {
        let now_ns = self.clock_ns(now);
        let reply = |part: &Part| {
            let owner = self.publish(&part.tenant, part.cluster, &part.calls, now_ns);
            let lead_ms = |report| self.progress.lead_ms(owner.tenant, report, now_ns);
            let caller =
                |&key: &u64| Some(Link { key, trace: self.entries.settle(owner, key, None, now_ns)? });
            Reply {
                lead_ms: part.report.map_or(0, lead_ms),
                callers: part.lookups.iter().filter_map(caller).collect(),
            }
        };
        Replies { parts: batch.parts.iter().map(reply).collect() }
    }

    /// How far the slowest agent that lookups still wait for is behind.
    pub fn lag(&self, now: Instant) -> Duration {
        Duration::from_nanos(self.progress.lag_ns(self.clock_ns(now)) as u64)
    }

    /// The entries that were dropped for lack of room while a lookup could still come.
    pub fn evicted(&self) -> u64 {
        self.entries.evicted.load(Relaxed)
    }

    fn publish(&self, tenant: &str, cluster: Option<u64>, calls: &[Link], now_ns: i64) -> Owner {
        let owner = Owner { tenant: self.secret.hash_one(tenant), cluster: cluster.unwrap_or(0) };
        for call in calls {
            self.entries.settle(owner, call.key, Some(call.trace), now_ns);
        }
        owner
    }

    /// Negative before the table's creation.
    fn clock_ns(&self, now: Instant) -> i64 {
        (now - self.started).as_nanos() as i64 - (self.started - now).as_nanos() as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        KEYS_MAX, Trace,
        entries::{ENTRY_BYTES, KEPT_NS},
        progress::LAG_NS_MAX,
    };
    use prost::Message;

    const KEPT: Duration = Duration::from_nanos(KEPT_NS as u64);
    const LAG_MAX: Duration = Duration::from_nanos(LAG_NS_MAX as u64);

    /// Publishes keys with the keys of their parents, and returns the roots that the lookups find.
    fn roots(
        table: &LinkTable,
        tenant: &str,
        calls: &[(u64, u64)],
        lookups: &[u64],
        now: Instant,
    ) -> Vec<u64> {
        let link = |&(key, id_high)| Link {
            key,
            trace: Trace { id_high, is_provisional: true, ..Trace::default() },
        };
        let exchange = Exchange {
            calls: calls.iter().map(link).collect(),
            lookups: lookups.to_vec(),
            ..Exchange::default()
        };
        table.apply(tenant, &exchange, now).links.iter().map(|link| link.trace.id_high).collect()
    }

    #[test]
    fn a_root_stays_a_root_until_it_expires() {
        let (table, now) = (LinkTable::new(usize::MAX), Instant::now());
        assert_eq!(roots(&table, "a", &[(4, 3), (3, 2), (8, 9), (9, 8)], &[4, 8], now), [2]);
        assert_eq!(roots(&table, "a", &[(2, 1)], &[2, 3], now + KEPT * 3 / 4), [2]);
        assert!(roots(&table, "a", &[], &[3], now + KEPT * 3 / 2).is_empty());
    }

    #[test]
    fn a_tenant_neither_sees_nor_evicts_the_links_of_another() {
        let (table, now) = (LinkTable::new(100 * ENTRY_BYTES), Instant::now());
        roots(&table, "a", &[(2, 1)], &[], now);
        assert!(roots(&table, "b", &[], &[2], now).is_empty());
        (10..1000).for_each(|key| drop(roots(&table, "b", &[(key, 5)], &[], now)));
        assert_eq!(roots(&table, "b", &[], &[10, 990], now), [5]);
        assert_eq!(roots(&table, "a", &[], &[2], now), [1]);
    }

    #[test]
    fn a_lookup_waits_for_a_silent_agent_but_not_forever() {
        let (table, now) = (LinkTable::new(usize::MAX), Instant::now());
        let heartbeat = Exchange { agent: 1, lag_ms: Some(0), ..Exchange::default() };
        table.apply("a", &heartbeat, now);
        let lookup = Exchange { agent: 2, lookups: vec![1, 2], waited_ms: vec![5000, 2000], ..heartbeat };
        assert_eq!(table.apply("a", &lookup, now + LAG_MAX / 2).deferred, [2]);
        assert!(table.apply("a", &lookup, now + LAG_MAX).deferred.is_empty());
    }

    #[test]
    fn bad_requests_name_their_fault() {
        let trace = Trace {
            id_high: 1,
            id_low: 1,
            is_provisional: true,
            is_sampled: Some(true),
            sample_ratio: 1.0,
            rate_share: 1.0,
        };
        let body = |keys| {
            Exchange {
                calls: vec![Link { key: 2, trace }; keys],
                lookups: vec![2; keys],
                waited_ms: vec![u32::MAX; keys],
                agent: 1,
                lag_ms: Some(1),
                cluster: Some("eu".into()),
            }
            .encode_to_vec()
        };
        assert!(Exchange::parse(&body(KEYS_MAX)).is_ok());
        for (body, fault) in
            [(body(KEYS_MAX + 1), "at most"), (vec![0; 1 << 20], "limit"), (vec![10], "malformed")]
        {
            assert!(Exchange::parse(&body).unwrap_err().contains(fault));
        }
        sextant_testkit::mutations(body(3), 1000).for_each(|body| crate::fuzz_exchange(&body));
    }
}
