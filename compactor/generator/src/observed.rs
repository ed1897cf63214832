//! The clients whose edges an agent counts. An SDK's server span from the address of one adds no edge.

use std::{cmp::Reverse, collections::BTreeMap, mem, net::IpAddr};

use serde::{Deserialize, Serialize};
use sextant_span_metrics::Node;

/// An address may pass to another pod.
const KEPT_MS: i64 = 600_000;
const CLIENTS_MAX: usize = 16_384;

/// When each [`client_key`] was last seen.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct ObservedClients(BTreeMap<String, i64>);

/// Clusters may use the same addresses, and every pod has the loopback address. `place` is that of either end.
pub(crate) fn client_key(address: IpAddr, place: Node<'_>, server: &str, has_traceparent: bool) -> String {
    let namespace = if address.is_loopback() { place.namespace } else { "" };
    format!("{} {namespace} {address} {server} {has_traceparent}", place.cluster)
}

impl ObservedClients {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Beyond [`CLIENTS_MAX`], the largest clusters lose their oldest.
    pub(crate) fn extend(&mut self, keys: impl IntoIterator<Item = String>, now_ms: i64) {
        self.0.extend(keys.into_iter().map(|key| (key, now_ms)));
        if self.0.len() > CLIENTS_MAX {
            let mut all = Vec::from_iter(mem::take(&mut self.0).into_iter().map(|(key, ms)| (0, key, ms)));
            for cluster in all.chunk_by_mut(|a, b| a.1.split(' ').next() == b.1.split(' ').next()) {
                cluster.sort_by_key(|(.., ms)| Reverse(*ms));
                cluster.iter_mut().enumerate().for_each(|(rank, client)| client.0 = rank);
            }
            all.sort_by_key(|(rank, ..)| *rank);
            self.0 = all.into_iter().take(CLIENTS_MAX).map(|(_, key, ms)| (key, ms)).collect();
        }
    }

    pub(crate) fn seen_at(self, now_ms: i64) -> Vec<String> {
        self.0.into_iter().filter(|(_, ms)| *ms == now_ms).map(|(key, _)| key).collect()
    }

    pub(crate) fn expire(&mut self, now_ms: i64) {
        self.0.retain(|_, seen_ms| now_ms - *seen_ms < KEPT_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_cluster_leaves_room_for_earlier_and_later_ones() {
        let mut observed = ObservedClients::default();
        for (now_ms, cluster, count) in [(1, "a", 1), (2, "b", CLIENTS_MAX), (3, "c", 1)] {
            observed.extend((0..count).map(|n| format!("{cluster} {n}")), now_ms);
        }
        assert!(observed.contains("a 0") && observed.contains("c 0") && observed.0.len() == CLIENTS_MAX);
    }

    #[test]
    fn an_address_names_a_client_only_where_it_is_unique() {
        let key = |address: &str, cluster, namespace| {
            client_key(address.parse().unwrap(), Node { cluster, namespace, name: "" }, "cart", false)
        };
        assert_eq!(key("10.0.0.1", "eu", "ingress"), key("10.0.0.1", "eu", "shop"));
        assert_ne!(key("10.0.0.1", "eu", "shop"), key("10.0.0.1", "us", "shop"));
        assert_ne!(key("127.0.0.1", "eu", "shop"), key("127.0.0.1", "eu", "staging"));
    }
}
