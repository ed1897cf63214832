//! Chooses the edge of the service graph for a connection, and the end that counts it.

use std::{
    net::{IpAddr, SocketAddr},
    rc::Rc,
};

use hashbrown::HashMap;
use sextant_shares::{Place, Shares};
use sextant_span_metrics::{IDLE_MS, Node, edge_labels};

use super::{
    attribution::{Link, Names},
    hops::is_meshed,
};

/// Outside servers that appear by address, and by DNS name. Further ones are `external`, unless their client's namespace is below its share.
const OUTSIDE_MAX: [usize; 2] = [64, 256];
const OBSERVED_MAX: usize = 4096;

pub(super) struct Edges<'a> {
    cluster: &'a str,
    /// In the order of [`OUTSIDE_MAX`], each with the time of its last use and its first client's place.
    outside: [HashMap<Rc<str>, (u64, Place)>; 2],
    shares: [Shares; 2],
    /// The addresses of unknown clients that another agent observes, with their servers and the time of the last request.
    observed: HashMap<(IpAddr, SocketAddr), u64>,
}

impl<'a> Edges<'a> {
    pub fn new(cluster: &'a str) -> Self {
        Self { cluster, outside: Default::default(), shares: Default::default(), observed: HashMap::new() }
    }

    /// The values of [`sextant_span_metrics::EDGE_LABELS`].
    pub fn labels<'b>(
        &'b mut self,
        link: &Link,
        names: &'b Names,
        is_server: bool,
        now_ns: u64,
    ) -> [&'b str; 7] {
        let (cluster, ip) = (self.cluster, link.endpoints.remote.ip());
        let own = Node { cluster, namespace: names.namespace(), name: &names.own.service };
        let other = match &names.peer {
            Some(peer) => Node { cluster, namespace: &peer.namespace, name: &peer.service },
            None if is_server => Node::USER,
            None => {
                let (kind, name) =
                    names.host.clone().map_or_else(|| (0, ip.to_string().into()), |host| (1, host));
                let (known, place) = (&mut self.outside[kind], Place::new("", names.namespace()));
                if let Some((used_ns, _)) = known.get_mut(&name) {
                    *used_ns = now_ns;
                } else if known.len() < OUTSIDE_MAX[kind]
                    || self.shares[kind].is_owed(place, OUTSIDE_MAX[kind])
                {
                    known.insert(name.clone(), (now_ns, place));
                    self.shares[kind].add(place);
                }
                Node::outside(known.get_key_value(&name).map_or("external", |(name, _)| name))
            }
        };
        let (client, server) = if is_server { (other, own) } else { (own, other) };
        edge_labels(client, server, if names.peer.is_some() { "" } else { "virtual_node" })
    }

    pub fn note_observed_client(&mut self, link: &Link, now_ns: u64) {
        if self.observed.len() < OBSERVED_MAX || self.has_observed_client(link) {
            self.observed.insert((link.endpoints.remote.ip(), link.endpoints.local), now_ns);
        }
    }

    pub fn has_observed_client(&self, link: &Link) -> bool {
        self.observed.contains_key(&(link.endpoints.remote.ip(), link.endpoints.local))
    }

    pub fn expire(&mut self, now_ns: u64) {
        self.observed.retain(|_, used_ns| now_ns.saturating_sub(*used_ns) < IDLE_MS * 1_000_000);
        for (known, shares) in self.outside.iter_mut().zip(&mut self.shares) {
            known.retain(|_, (used_ns, _)| now_ns.saturating_sub(*used_ns) < IDLE_MS * 1_000_000);
            *shares = known.values().map(|(_, place)| *place).collect();
        }
    }
}

/// If both ends are observed, one counts the edge. That is the client, whose view no NAT distorts, unless the request has a
/// `traceparent` of the client's own: then that may be instrumented, and is skipped.
/// A mesh adds that header, and hides the client from the server.
pub(super) fn is_counted_here(names: &Names, is_server: bool, has_traceparent: bool) -> bool {
    let Some(peer) = names.peer.as_ref().filter(|peer| peer.is_observed) else { return true };
    is_server == (has_traceparent && !peer.is_meshed && !names.own.pod.as_deref().is_some_and(is_meshed))
}
