//! Bounds the evaluations that run at the same time.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use sextant_model::{ScopedTenant, TenantId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// A tenant queues for no more permits than there are, so its backlog delays other tenants by one round at most.
/// A team has at most half of them, so its slow rules delay no others. Silent tenants queue together, like one tenant.
pub(crate) struct Permits {
    count: usize,
    all: Semaphore,
    /// Those of tenants, and of their teams.
    parts: Mutex<HashMap<(TenantId, Option<Arc<str>>), Arc<Semaphore>>>,
    silent: DeadlineQueue,
}

/// Permits that go to the earliest deadline. A group is due at the same time in all tenants, so in their order of arrival,
/// a group with a short interval would wait for thousands that have time.
struct DeadlineQueue {
    permits: Arc<Semaphore>,
    /// By deadline and arrival.
    waiting: Mutex<BTreeMap<(i64, u64), oneshot::Sender<OwnedSemaphorePermit>>>,
    arrivals: AtomicU64,
}

impl DeadlineQueue {
    async fn acquire(&self, deadline: i64) -> OwnedSemaphorePermit {
        let (sender, mut granted) = oneshot::channel();
        self.waiting.lock().insert((deadline, self.arrivals.fetch_add(1, Relaxed)), sender);
        // Each waiter fetches permits for the most urgent one until it is served itself, so any of them may be dropped.
        loop {
            tokio::select! {
                biased;
                Ok(permit) = &mut granted => return permit,
                Ok(permit) = self.permits.clone().acquire_owned() => self.grant(permit),
            }
        }
    }

    fn grant(&self, mut permit: OwnedSemaphorePermit) {
        let mut waiting = self.waiting.lock();
        while let Some((_, waiter)) = waiting.pop_first() {
            let Err(unused) = waiter.send(permit) else { return };
            permit = unused;
        }
    }
}

impl Permits {
    pub fn new(count: usize) -> Self {
        let count = count.min(Semaphore::MAX_PERMITS);
        let (waiting, arrivals) = Default::default();
        let silent = DeadlineQueue { permits: Arc::new(Semaphore::new(count)), waiting, arrivals };
        Self { count, all: Semaphore::new(count), parts: Mutex::default(), silent }
    }

    /// The permit is held until the result is dropped. Only the built-in groups of silent tenants have a `deadline`.
    pub async fn acquire<'a>(&'a self, tenant: &ScopedTenant, deadline: Option<i64>) -> impl Send + use<'a> {
        let team = match tenant.team() {
            Some(team) => Some(self.part(tenant, Some(team), self.count.div_ceil(2)).acquire_owned().await),
            None => None,
        };
        let own = match deadline {
            Some(deadline) => Ok(self.silent.acquire(deadline).await),
            None => self.part(tenant, None, self.count).acquire_owned().await,
        };
        (team, own, self.all.acquire().await)
    }

    fn part(&self, tenant: &TenantId, team: Option<Arc<str>>, count: usize) -> Arc<Semaphore> {
        let mut parts = self.parts.lock();
        if parts.len() == parts.capacity() {
            parts.retain(|_, part| Arc::strong_count(part) > 1);
        }
        parts.entry((tenant.clone(), team)).or_insert_with(|| Arc::new(Semaphore::new(count))).clone()
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn a_backlog_does_not_go_before_another_tenant() {
        let (permits, order) = (Permits::new(1), Mutex::new(String::new()));
        let evaluate = async |name: &str| {
            let tenant = TenantId::new(name).unwrap().unrestricted();
            let _permit = permits.acquire(&tenant, None).await;
            order.lock().push_str(name);
            tokio::task::yield_now().await;
        };
        join_all(["a", "a", "a", "b"].map(&evaluate)).await;
        assert_eq!(*order.lock(), "abaa");
    }

    #[tokio::test]
    async fn silent_tenants_run_by_their_deadlines_and_do_not_go_before_another_tenant() {
        let (permits, order) = (Permits::new(1), Mutex::new(String::new()));
        let first = permits.acquire(&TenantId::anonymous().unrestricted(), Some(0)).await;
        let evaluate = async |(name, deadline): (&str, Option<i64>)| {
            let _permit = permits.acquire(&TenantId::new(name).unwrap().unrestricted(), deadline).await;
            order.lock().push_str(name);
            tokio::task::yield_now().await;
        };
        let mut dropped = Box::pin(evaluate(("x", Some(1))));
        let mut all =
            join_all([("c", Some(60)), ("d", Some(60)), ("b", Some(10)), ("a", None)].map(&evaluate));
        assert!(futures::poll!(&mut dropped).is_pending() && futures::poll!(&mut all).is_pending());
        drop((first, dropped));
        all.await;
        assert_eq!(*order.lock(), "abcd");
    }
}
