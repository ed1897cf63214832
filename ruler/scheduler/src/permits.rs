//! Bounds the evaluations that run at the same time.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use sextant_model::TenantId;
use tokio::sync::Semaphore;

/// A tenant queues for no more permits than there are, so its backlog delays other tenants by one round at most.
pub(crate) struct Permits {
    count: usize,
    all: Semaphore,
    tenants: Mutex<HashMap<TenantId, Arc<Semaphore>>>,
}

impl Permits {
    pub fn new(count: usize) -> Self {
        let count = count.min(Semaphore::MAX_PERMITS);
        Self { count, all: Semaphore::new(count), tenants: Mutex::default() }
    }

    /// The permit is held until the result is dropped.
    pub async fn acquire(&self, tenant: &TenantId) -> impl Send {
        let new = || Arc::new(Semaphore::new(self.count));
        let own = self.tenants.lock().entry(tenant.clone()).or_insert_with(new).clone();
        (own.acquire_owned().await, self.all.acquire().await)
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
            let tenant = TenantId::new(name).unwrap();
            let _permit = permits.acquire(&tenant).await;
            order.lock().push_str(name);
            tokio::task::yield_now().await;
        };
        join_all(["a", "a", "a", "b"].map(&evaluate)).await;
        assert_eq!(*order.lock(), "abaa");
    }
}
