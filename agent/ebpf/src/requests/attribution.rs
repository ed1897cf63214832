//! Names both ends of a connection: the observed process, and its peer.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
    rc::Rc,
    task::Poll,
};

use hashbrown::HashMap;
use sextant_ebpf::traffic::{Endpoints, Transfer};
use sextant_ebpf_protocols::{Request, Role};

use super::{
    Tracing,
    exports::Exports,
    hops::{self, Counts},
    hosts::Resolved,
    peers::Peer,
    reader::SECOND_NS,
};
use crate::identity::{Identity, Process};

/// Beyond it, those that have exited and have no connection are forgotten.
const PROCESSES_MAX: usize = 8192;
/// How long a request waits for a new pod to be reported.
const PATIENCE_NS: u64 = 5 * SECOND_NS;
/// How long it waits for the API server, which gets many lookups when the agent starts.
const LOOKUP_PATIENCE_NS: u64 = 30 * SECOND_NS;
/// The events of the other end of a local connection may follow this much later.
const OTHER_END_NS: u64 = SECOND_NS / 10;
/// The other end may look for a socket that is closed.
const LINGER_NS: u64 = 2 * SECOND_NS;
const LINGERING_MAX: usize = 16_384;
const ANY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// An observed process.
pub(super) struct Owner {
    pub process: Process,
    pub exports: Exports,
    /// Whether it passes requests to an instrumented process of its pod and service, whose spans count them.
    fronts_sdk: Cell<bool>,
    /// Whether it has served a request from outside its pod that could be read.
    pub is_readable: Cell<bool>,
    pub ports: Rc<RefCell<hops::Ports>>,
    pub identity: RefCell<Rc<Identity>>,
    /// When it first had a connection, and when it was last looked up.
    times_ns: Cell<(u64, u64)>,
}

impl Owner {
    pub fn is_instrumented(&self) -> bool {
        self.exports.are_seen() || self.exports.are_expected()
    }

    /// Takes a request that enters or leaves the pod. Probes and scrapes say nothing, since they often have a plaintext port of their own.
    pub fn note_readable(&self, request: &Request) {
        let is_scrape = || ["/metrics", "/prometheus"].iter().any(|path| request.target.ends_with(path));
        self.is_readable
            .update(|is| is || (request.role == Role::Server && !request.is_probe() && !is_scrape()));
    }

    fn is_proxy(&self) -> bool {
        hops::is_proxy(&self.process, &self.identity.borrow())
    }
}

/// A process's use of a connection.
pub(super) struct Link {
    pub owner: Rc<Owner>,
    pub endpoints: Endpoints,
    pub is_tls: bool,
    /// The initial sequence numbers, if it has had a transfer.
    pub connection: u64,
    /// With gRPC.
    pub is_http: Cell<bool>,
    opened_ns: u64,
    peer: RefCell<Option<Rc<Peer>>>,
    /// The observed process at the other end.
    other: RefCell<Option<Rc<Owner>>>,
    /// The name that had last resolved to the remote address when the connection was opened.
    host: RefCell<Option<Rc<str>>>,
    /// When to look again for a peer that is unknown, or may have opted out.
    retry_ns: Cell<u64>,
}

impl Link {
    /// Names a connection that has no other end after an earlier one to the same address. A pod's address may have passed to another.
    pub fn inherit_peer(&self, earlier: &Self) {
        self.peer.replace(earlier.peer.borrow().clone().filter(|peer| peer.namespace.is_empty()));
    }

    /// Whether this agent is known to observe the other end.
    pub fn is_local(&self) -> bool {
        self.other.borrow().is_some()
    }

    fn counts(&self, own: &Identity, is_server: bool) -> Counts {
        let other = self.other.borrow();
        let identity = other.as_ref().map(|other| other.identity.borrow().clone());
        let counts = hops::counts(own, identity.as_deref(), self.endpoints.remote.ip(), is_server);
        if counts == Counts::Nowhere
            && !is_server
            && other.as_ref().is_some_and(|other| other.exports.are_seen())
            && identity.is_some_and(|other| other.service == own.service)
        {
            self.owner.fronts_sdk.set(true);
        }
        // A database in a further container is the caller's cache or pool.
        let may_be_application = || {
            self.is_http.get()
                || own.pod.as_ref().is_some_and(|pod| pod.containers.first() == Some(&own.container))
        };
        let is_front = |other: &Owner| {
            other.is_proxy() || (other.ports.borrow().has_unreadable() && may_be_application())
        };
        let hides_requests = |other: &Owner| {
            !other.is_readable.get() && is_front(other) && !self.owner.is_proxy() && !hops::is_mesh_proxy(own)
        };
        match counts {
            _ if is_server && self.owner.fronts_sdk.get() => Counts::Nowhere,
            Counts::Nowhere if is_server && other.as_deref().is_some_and(hides_requests) => {
                Counts::WithoutEdge
            }
            _ => counts,
        }
    }

    /// Whether it is a health check. The kubelet's may have any user agent, but that process sends no other requests to a pod's own network.
    pub fn is_probe(&self, request: &Request) -> bool {
        request.is_probe()
            || self.other.borrow().as_ref().is_some_and(|other| {
                let (client, server) =
                    if request.role == Role::Server { (other, &self.owner) } else { (&self.owner, other) };
                client.process.executable == "kubelet"
                    && server.identity.borrow().pod.as_ref().is_some_and(|pod| !pod.ips.is_empty())
            })
    }
}

/// The names for a request.
pub(super) struct Names {
    pub own: Rc<Identity>,
    pub peer: Option<Rc<Peer>>,
    /// The DNS name of a server that is no known peer.
    pub host: Option<Rc<str>>,
    pub counts: Counts,
}

impl Names {
    pub fn namespace(&self) -> &str {
        self.own.pod.as_ref().map_or("", |pod| &pod.namespace)
    }
}

/// An observed socket.
struct Socket {
    owner: Rc<Owner>,
    endpoints: Endpoints,
    links: u32,
}

pub(super) struct Attribution<'a> {
    pub resolved: Resolved,
    tracing: &'a Tracing,
    owners: HashMap<u32, Rc<Owner>>,
    /// By container, since one process may listen for others.
    ports: HashMap<Option<String>, Rc<RefCell<hops::Ports>>>,
    /// By their [`comparable`] endpoints.
    sockets: HashMap<Endpoints, Socket>,
    lingering: VecDeque<(Endpoints, u64)>,
}

impl<'a> Attribution<'a> {
    pub fn new(tracing: &'a Tracing) -> Self {
        Self {
            resolved: Resolved::default(),
            tracing,
            owners: HashMap::new(),
            ports: HashMap::new(),
            sockets: HashMap::new(),
            lingering: VecDeque::new(),
        }
    }

    pub fn insert(&mut self, process: Process) -> Rc<Owner> {
        if self.owners.len() >= PROCESSES_MAX {
            // The kernel names a process only once.
            let is_running = |pid: &u32| Path::new(&format!("/proc/{pid}")).exists();
            self.owners.retain(|pid, owner| Rc::strong_count(owner) > 1 || is_running(pid));
            if self.owners.len() >= PROCESSES_MAX / 2 {
                self.owners.clear();
            }
            self.ports.retain(|_, ports| Rc::strong_count(ports) > 1);
        }
        let ports = self.ports.entry(process.container_id.clone()).or_default().clone();
        let identity = RefCell::new(Rc::new(process.identify(self.tracing.context.pods.as_ref())));
        let owner = Rc::new(Owner {
            exports: Exports::new(process.loads_instrumentation()),
            process,
            fronts_sdk: Cell::default(),
            is_readable: Cell::default(),
            ports,
            identity,
            times_ns: Cell::default(),
        });
        self.owners.insert(owner.process.pid, owner.clone());
        owner
    }

    pub fn open(&mut self, transfer: &Transfer<'_>, connection: u64) -> Rc<Link> {
        let Transfer { pid, endpoints, is_tls, time_ns, .. } = *transfer;
        let link = self.new_link(pid, endpoints, time_ns);
        self.register(Link { is_tls, connection, ..link })
    }

    /// For a connection without a transfer. It must be closed too.
    pub fn open_socket(&mut self, pid: u32, endpoints: Endpoints, time_ns: u64) -> Rc<Link> {
        let link = self.new_link(pid, endpoints, time_ns);
        // A transfer has named the process that uses the socket, which may not be the one that listens.
        if let Some(known) = self.sockets.get_mut(&comparable(endpoints)) {
            known.links += 1;
            return Rc::new(link);
        }
        self.register(link)
    }

    /// For a connection that has no other end. It needs no close.
    pub fn link(&mut self, pid: u32, endpoints: Endpoints, time_ns: u64) -> Rc<Link> {
        Rc::new(self.new_link(pid, endpoints, time_ns))
    }

    fn register(&mut self, link: Link) -> Rc<Link> {
        let socket = |links| Socket { owner: link.owner.clone(), endpoints: link.endpoints, links };
        let entry = self.sockets.entry(comparable(link.endpoints));
        entry.and_modify(|known| *known = socket(known.links + 1)).or_insert_with(|| socket(1));
        Rc::new(link)
    }

    fn new_link(&mut self, pid: u32, endpoints: Endpoints, time_ns: u64) -> Link {
        let owner = self.owners.get(&pid).cloned().unwrap_or_else(|| {
            self.insert(Process::read(pid).unwrap_or_else(|| Process::new(pid, "unknown_service".into(), "")))
        });
        if owner.times_ns.get().0 == 0 {
            owner.times_ns.set((time_ns, 0));
        }
        Link {
            owner,
            endpoints,
            is_tls: false,
            connection: 0,
            is_http: Cell::default(),
            opened_ns: time_ns,
            peer: RefCell::default(),
            other: RefCell::default(),
            host: RefCell::new(self.resolved.name(pid, endpoints)),
            retry_ns: Cell::new(0),
        }
    }

    /// Follows a socket to another process, or a UDP socket to another address.
    pub fn update(&mut self, link: &mut Rc<Link>, transfer: &Transfer<'_>) {
        let mut endpoints = transfer.endpoints;
        // `recv` does not ask for the sender's address.
        if endpoints.remote.port() == 0 {
            endpoints.remote = link.endpoints.remote;
        }
        if link.owner.process.pid != transfer.pid || link.endpoints != endpoints {
            self.close(link, transfer.time_ns);
            *link = self.open(&Transfer { endpoints, ..*transfer }, link.connection);
        }
    }

    pub fn close(&mut self, link: &Link, now_ns: u64) {
        self.lingering.push_back((comparable(link.endpoints), now_ns + LINGER_NS));
        self.expire(now_ns);
    }

    pub fn expire(&mut self, now_ns: u64) {
        loop {
            let is_full = self.lingering.len() > LINGERING_MAX;
            let Some((key, _)) = self.lingering.pop_front_if(|(_, end_ns)| is_full || *end_ns < now_ns)
            else {
                return;
            };
            if let Some(Socket { links, .. }) = self.sockets.get_mut(&key) {
                *links -= 1;
                if *links == 0 {
                    self.sockets.remove(&key);
                }
            }
        }
    }

    /// `None` if it is worth waiting for better names, and `may_wait`.
    pub fn names(&mut self, link: &Link, is_server: bool, now_ns: u64, may_wait: bool) -> Option<Names> {
        let (own, remote) = (self.identity(&link.owner, now_ns, may_wait)?, link.endpoints.remote.ip());
        if link.peer.borrow().is_none() && now_ns >= link.retry_ns.get() {
            let is_first = link.retry_ns.get() == 0;
            match self.peer(link, is_server, now_ns, may_wait) {
                Poll::Pending if may_wait && is_first && now_ns < link.opened_ns + LOOKUP_PATIENCE_NS => {
                    return None;
                }
                Poll::Ready(Some(peer)) => *link.peer.borrow_mut() = Some(Rc::new(peer)),
                _ => link.retry_ns.set(now_ns + SECOND_NS),
            }
            link.host.replace_with(|host| {
                host.take().or_else(|| self.resolved.name(link.owner.process.pid, link.endpoints))
            });
        } else if now_ns >= link.retry_ns.get() {
            link.retry_ns.set(now_ns + SECOND_NS);
            self.follow_opt_out(link);
        }
        let peer = link.peer.borrow().clone().or_else(|| self.tracing.peers.service_at(remote).map(Rc::new));
        let host = link.host.borrow().clone().filter(|_| peer.is_none() && !is_server);
        Some(Names { counts: link.counts(&own, is_server), own, peer, host })
    }

    pub fn has_opted_out(&self, owner: &Owner) -> bool {
        owner.process.pod_uid.as_ref().is_some_and(|uid| self.tracing.selection.has_opted_out(uid))
    }

    /// Whether its peer is observed decides which end counts a connection's edge.
    fn follow_opt_out(&self, link: &Link) {
        let Some(peer) = &mut *link.peer.borrow_mut() else { return };
        Rc::make_mut(peer).is_observed = match &*link.other.borrow() {
            Some(other) => !self.has_opted_out(other),
            None => match self.peer_by_address(link) {
                Poll::Ready(Some(now)) if now.service == peer.service => now.is_observed,
                _ => return,
            },
        };
    }

    fn identity(&self, owner: &Owner, now_ns: u64, may_wait: bool) -> Option<Rc<Identity>> {
        let (mut identity, (first_ns, looked_up_ns)) = (owner.identity.borrow_mut(), owner.times_ns.get());
        if !identity.is_complete && now_ns > looked_up_ns + OTHER_END_NS {
            *identity = Rc::new(owner.process.identify(self.tracing.context.pods.as_ref()));
            owner.times_ns.set((first_ns, now_ns));
        }
        (identity.is_complete || !may_wait || now_ns >= first_ns + PATIENCE_NS).then(|| identity.clone())
    }

    fn peer(&self, link: &Link, is_server: bool, now_ns: u64, may_wait: bool) -> Poll<Option<Peer>> {
        if let Some(Socket { owner, .. }) = self.other_end(link.endpoints, is_server) {
            let Some(identity) = self.identity(owner, now_ns, may_wait) else { return Poll::Pending };
            link.other.replace(Some(owner.clone()));
            let of_pod = identity.pod.as_deref().map(Peer::of).unwrap_or_default();
            return Poll::Ready(Some(Peer {
                service: identity.service.clone(),
                is_observed: true,
                ..of_pod
            }));
        }
        if may_wait && now_ns < link.opened_ns + OTHER_END_NS {
            return Poll::Pending;
        }
        self.peer_by_address(link)
    }

    fn peer_by_address(&self, link: &Link) -> Poll<Option<Peer>> {
        let is_selected =
            |peer: &Peer| peer.is_observed && self.tracing.selection.has_namespace(&peer.namespace);
        let found = self.tracing.peers.at(link.endpoints.remote.ip());
        found.map(|found| found.map(|peer| Peer { is_observed: is_selected(&peer), ..peer }))
    }

    fn other_end(&self, own: Endpoints, is_server: bool) -> Option<&Socket> {
        let found = self.sockets.get(&comparable(Endpoints { local: own.remote, remote: own.local, ..own }));
        if own.is_datagram {
            // In Kubernetes, the address says more than a pair of ports.
            let is_needed = own.remote.ip().is_loopback() || self.tracing.context.pods.is_none();
            return found.filter(|other| is_needed && are_partners(own, other.endpoints));
        }
        found.or_else(|| {
            let redirected = self.sockets.get(&Endpoints { local: ANY, remote: own.local, ..own })?;
            (!is_server && !hops::is_mesh_proxy(&redirected.owner.identity.borrow())).then_some(redirected)
        })
    }
}

/// Reduces endpoints to what both ends of a connection agree on.
fn comparable(mut endpoints: Endpoints) -> Endpoints {
    let loopback = [endpoints.local, endpoints.remote].map(|address| address.ip().is_loopback());
    if loopback == [false, false] {
        endpoints.network = 0;
    }
    if endpoints.is_datagram {
        // An unconnected socket has no address of its own.
        endpoints.local.set_ip(ANY.ip());
        endpoints.remote.set_ip(ANY.ip());
    } else if loopback == [true, false] {
        // The client does not know that it was redirected to a proxy.
        endpoints.local = ANY;
    }
    endpoints
}

/// Whether the addresses of two UDP sockets with matching ports confirm that they talk to each other.
fn are_partners(first: Endpoints, second: Endpoints) -> bool {
    let reaches = |from: Endpoints, to: Endpoints| {
        (!to.local.ip().is_unspecified()).then(|| from.remote.ip() == to.local.ip())
    };
    match [reaches(first, second), reaches(second, first)] {
        [None, None] => first.remote.ip().is_loopback() || first.remote.ip() == second.remote.ip(),
        known => !known.contains(&Some(false)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_ports_do_not_pair_udp_sockets() {
        let socket = |local: &str, remote: &str| Endpoints {
            network: 0,
            local: local.parse().unwrap(),
            remote: remote.parse().unwrap(),
            is_datagram: true,
        };
        let server = socket("0.0.0.0:53", "10.0.0.1:4000");
        let clients = ["10.0.0.1:4000", "10.0.0.2:4000", "0.0.0.0:4000"];
        assert_eq!(
            clients.map(|client| are_partners(socket(client, "10.0.0.9:53"), server)),
            [true, false, false]
        );
    }
}
