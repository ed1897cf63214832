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

use super::{Tracing, reader::SECOND_NS};
use crate::identity::{Identity, Process};

/// Beyond it, those that have exited and have no connection are forgotten.
const PROCESSES_MAX: usize = 8192;
/// How long a request waits for a new pod to be reported.
const PATIENCE_NS: u64 = 5 * SECOND_NS;
/// The events of the other end of a local connection may follow this much later.
const OTHER_END_NS: u64 = SECOND_NS / 10;
/// The other end may look for a socket that is closed.
const LINGER_NS: u64 = 2 * SECOND_NS;
const LINGERING_MAX: usize = 16_384;

/// An observed process.
pub(super) struct Owner {
    pub process: Process,
    /// Whether it has sent, and whether it has received, spans over OTLP.
    pub otlp: Cell<(bool, bool)>,
    identity: RefCell<Rc<Identity>>,
    /// When it first had a connection, and when it was last looked up.
    times_ns: Cell<(u64, u64)>,
}

/// A service at the other end.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub service: String,
    pub namespace: String,
    /// Whether an agent traces its end too.
    pub is_observed: bool,
}

/// A process's use of a connection.
pub(super) struct Link {
    pub owner: Rc<Owner>,
    pub endpoints: Endpoints,
    pub is_tls: bool,
    opened_ns: u64,
    peer: RefCell<Option<Rc<Peer>>>,
    /// When to look again for a peer that is unknown.
    retry_ns: Cell<u64>,
}

/// The names for a request.
pub(super) struct Names {
    pub own: Rc<Identity>,
    pub peer: Option<Rc<Peer>>,
}

pub(super) struct Attribution<'a> {
    tracing: &'a Tracing,
    owners: HashMap<u32, Rc<Owner>>,
    /// Each with the number of its links.
    sockets: HashMap<Endpoints, (Rc<Owner>, u32)>,
    lingering: VecDeque<(Endpoints, u64)>,
}

impl<'a> Attribution<'a> {
    pub fn new(tracing: &'a Tracing) -> Self {
        Self { tracing, owners: HashMap::new(), sockets: HashMap::new(), lingering: VecDeque::new() }
    }

    pub fn insert(&mut self, process: Process) -> Rc<Owner> {
        if self.owners.len() >= PROCESSES_MAX {
            // The kernel names a process only once.
            let is_running = |pid: &u32| Path::new(&format!("/proc/{pid}")).exists();
            self.owners.retain(|pid, owner| Rc::strong_count(owner) > 1 || is_running(pid));
            if self.owners.len() >= PROCESSES_MAX / 2 {
                self.owners.clear();
            }
        }
        let identity = RefCell::new(Rc::new(process.identify(self.tracing.context.pods.as_ref())));
        let owner = Rc::new(Owner { process, otlp: Cell::default(), identity, times_ns: Cell::default() });
        self.owners.insert(owner.process.pid, owner.clone());
        owner
    }

    pub fn open(&mut self, transfer: &Transfer<'_>) -> Rc<Link> {
        let Transfer { pid, endpoints, is_tls, time_ns, .. } = *transfer;
        let owner = self.owners.get(&pid).cloned().unwrap_or_else(|| {
            self.insert(Process::read(pid).unwrap_or_else(|| Process::new(pid, "unknown_service".into(), "")))
        });
        if owner.times_ns.get().0 == 0 {
            owner.times_ns.set((time_ns, 0));
        }
        let (user, links) = self.sockets.entry(comparable(endpoints)).or_insert_with(|| (owner.clone(), 0));
        (*user, *links) = (owner.clone(), *links + 1);
        Rc::new(Link {
            owner,
            endpoints,
            is_tls,
            opened_ns: time_ns,
            peer: RefCell::default(),
            retry_ns: Cell::new(0),
        })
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
            *link = self.open(&Transfer { endpoints, ..*transfer });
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
            if let Some((_, links)) = self.sockets.get_mut(&key) {
                *links -= 1;
                if *links == 0 {
                    self.sockets.remove(&key);
                }
            }
        }
    }

    /// `None` if it is worth waiting for better names, and `may_wait`.
    pub fn names(&self, link: &Link, now_ns: u64, may_wait: bool) -> Option<Names> {
        let own = self.identity(&link.owner, now_ns, may_wait)?;
        if link.peer.borrow().is_none() && now_ns >= link.retry_ns.get() {
            match self.peer(link, now_ns, may_wait) {
                Poll::Pending if may_wait && now_ns < link.opened_ns + PATIENCE_NS => return None,
                Poll::Ready(Some(peer)) => *link.peer.borrow_mut() = Some(Rc::new(peer)),
                _ => link.retry_ns.set(now_ns + SECOND_NS),
            }
        }
        Some(Names { own, peer: link.peer.borrow().clone() })
    }

    fn identity(&self, owner: &Owner, now_ns: u64, may_wait: bool) -> Option<Rc<Identity>> {
        let (mut identity, (first_ns, looked_up_ns)) = (owner.identity.borrow_mut(), owner.times_ns.get());
        if !identity.is_complete && now_ns > looked_up_ns + OTHER_END_NS {
            *identity = Rc::new(owner.process.identify(self.tracing.context.pods.as_ref()));
            owner.times_ns.set((first_ns, now_ns));
        }
        (identity.is_complete || !may_wait || now_ns >= first_ns + PATIENCE_NS).then(|| identity.clone())
    }

    fn peer(&self, link: &Link, now_ns: u64, may_wait: bool) -> Poll<Option<Peer>> {
        let own = comparable(link.endpoints);
        if let Some((owner, _)) = self.sockets.get(&Endpoints { local: own.remote, remote: own.local, ..own })
        {
            let Some(identity) = self.identity(owner, now_ns, may_wait) else { return Poll::Pending };
            let namespace = identity.pod.as_ref().map(|pod| pod.namespace.clone()).unwrap_or_default();
            return Poll::Ready(Some(Peer {
                service: identity.service.clone(),
                namespace,
                is_observed: true,
            }));
        }
        if may_wait && now_ns < link.opened_ns + OTHER_END_NS {
            return Poll::Pending;
        }
        self.tracing.peers.at(link.endpoints.remote.ip()).map(|found| {
            found.map(|(namespace, service)| Peer {
                is_observed: self.tracing.selection.has_namespace(&namespace),
                service,
                namespace,
            })
        })
    }
}

/// Reduces endpoints to what both ends of a connection agree on.
fn comparable(mut endpoints: Endpoints) -> Endpoints {
    if !endpoints.remote.ip().is_loopback() {
        endpoints.network = 0;
    }
    // An unconnected socket has no address of its own.
    if endpoints.is_datagram {
        let port_of =
            |address: SocketAddr| SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), address.port());
        (endpoints.local, endpoints.remote) = (port_of(endpoints.local), port_of(endpoints.remote));
    }
    endpoints
}
