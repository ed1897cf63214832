//! One lazily connected channel per address.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use sextant_grpc::{Connect, Frame, Link};
use sextant_shard::PlacementView;
use tonic::transport::Channel;

/// A channel, with a number that distinguishes it from other channels to the same address.
#[derive(Clone)]
pub(super) struct Line {
    number: u64,
    pub(super) channel: Channel,
    /// For small appends, once the node has offered it.
    pub(super) link: Arc<Mutex<Option<Arc<Link<Frame>>>>>,
}

pub(super) struct Channels {
    connect: Connect,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lines: HashMap<String, Line>,
    made: u64,
    /// The placement that `lines` were last compared with.
    seen: Weak<PlacementView>,
}

impl Channels {
    pub(super) fn new(connect: Connect) -> Self {
        Self { connect, state: Mutex::default() }
    }

    /// The channel to an address.
    pub(super) fn get(&self, address: &str) -> Result<Line, String> {
        if let Some(line) = self.state.lock().lines.get(address) {
            return Ok(line.clone());
        }
        let channel = (self.connect)(address)?;
        let mut state = self.state.lock();
        state.made += 1;
        let number = state.made;
        Ok(state
            .lines
            .entry(address.to_owned())
            .or_insert(Line { number, channel, link: Arc::default() })
            .clone())
    }

    /// Drops a failed channel, unless it has already been replaced.
    pub(super) fn failed(&self, address: &str, line: &Line) {
        let mut state = self.state.lock();
        if state.lines.get(address).is_some_and(|now| now.number == line.number) {
            state.lines.remove(address);
        }
    }

    /// Drops the channels whose addresses left the placement.
    pub(super) fn prune(&self, view: &Arc<PlacementView>) {
        let mut state = self.state.lock();
        if state.seen.as_ptr() == Arc::as_ptr(view) {
            return;
        }
        state.seen = Arc::downgrade(view);
        let addresses: HashSet<&str> =
            view.shards.iter().flat_map(|s| &s.replicas).map(|r| r.address.as_str()).collect();
        state.lines.retain(|address, _| addresses.contains(address.as_str()));
    }

    pub(super) fn clear(&self) {
        self.state.lock().lines.clear();
    }

    #[cfg(test)]
    pub(super) fn addresses(&self) -> Vec<String> {
        self.state.lock().lines.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use sextant_grpc::plain_connect;
    use sextant_shard::{Replica, ShardPlacement};

    use super::*;

    #[tokio::test]
    async fn channels_are_kept_until_they_fail_or_their_address_goes() {
        let channels = Channels::new(plain_connect());
        let a = channels.get("127.0.0.1:1").unwrap();
        channels.get("127.0.0.1:2").unwrap();
        assert_eq!(channels.get("127.0.0.1:1").unwrap().number, a.number);
        channels.failed("127.0.0.1:1", &a);
        let again = channels.get("127.0.0.1:1").unwrap();
        assert_ne!(again.number, a.number);
        // A late failure of the old one does not drop the new one.
        channels.failed("127.0.0.1:1", &a);
        assert_eq!(channels.get("127.0.0.1:1").unwrap().number, again.number);
        let replicas = vec![Replica { node: 2, address: "127.0.0.1:2".to_owned() }];
        let shards = vec![ShardPlacement { replicas, leader: None }];
        channels.prune(&Arc::new(PlacementView { shard_count: 1, shards }));
        assert_eq!(channels.addresses(), ["127.0.0.1:2"]);
        assert!(channels.get("not an address").is_err());
    }
}
