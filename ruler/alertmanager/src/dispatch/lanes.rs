//! Lets only one waiter of each lane into a queue, so that the lanes take turns in it.

use std::{
    hash::Hash,
    sync::{Arc, Weak},
};

use foldhash::HashMap;
use tokio::sync::{Mutex, OwnedMutexGuard};

#[derive(Default)]
pub struct Lanes<K>(parking_lot::Mutex<HashMap<K, Weak<Mutex<()>>>>);

impl<K: Hash + Eq> Lanes<K> {
    /// Waits until the lane's earlier callers have dropped their guards.
    pub async fn enter(&self, key: K) -> OwnedMutexGuard<()> {
        self.lane(key).lock_owned().await
    }

    fn lane(&self, key: K) -> Arc<Mutex<()>> {
        let mut lanes = self.0.lock();
        lanes.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            if lanes.len() == lanes.capacity() {
                lanes.retain(|_, lane| lane.strong_count() > 0);
            }
            let lane = Arc::default();
            lanes.insert(key, Arc::downgrade(&lane));
            lane
        })
    }
}
