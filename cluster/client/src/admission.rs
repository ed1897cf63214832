//! Decides when a starting process may work: once no member older than 0.5.0 runs, and the cluster's format is one that this build
//! writes.
//!
//! The format cannot keep such members out, because 0.4.0 shares format 4. They are the ones that report no level. The records and
//! leases that they leave behind after a full stop must not hold up the start, so only a member that is running counts.

use std::{fmt, sync::Arc, time::Duration};

use futures::future::join_all;
use parking_lot::Mutex;
use sextant_proto::FormatVersion;
use sextant_replication::{
    NodeId,
    metadata::{MemberInfo, State},
};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::{ClusterClient, Presence, Reply, Request, discovery, format, presence::SETTLE};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const HELLO_PATIENCE: Duration = Duration::from_secs(2);

/// Whether a process may work, or what it waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It has not seen the cluster's metadata yet.
    Unknown,
    /// These members, as `role/name`, are running and older than 0.5.0.
    OlderMembers(Vec<String>),
    /// None is known to run, but its lease may have lapsed while the ingesters were down.
    Settling,
    /// None runs. Ingesters may register, and their leader raises the format.
    OldFormat,
    /// This is final.
    Granted,
}

impl Admission {
    /// Whether no older member runs, so that the metadata may be changed.
    pub fn may_register(&self) -> bool {
        matches!(self, Self::OldFormat | Self::Granted)
    }
}

impl fmt::Display for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("waiting for the cluster's metadata"),
            Self::OlderMembers(names) => write!(
                f,
                "waiting for members older than 0.5.0 to stop: {}. Upgrade to 0.5.0 first, or stop all processes and start this release",
                names.join(", ")
            ),
            Self::Settling => write!(
                f,
                "the cluster had ingesters older than 0.5.0; waiting until the metadata has had a leader for {SETTLE:?} without any such member running"
            ),
            Self::OldFormat => write!(
                f,
                "waiting for a metadata leader of this release to raise the format version to {}",
                FormatVersion::OLDEST_WRITTEN.0
            ),
            Self::Granted => f.write_str("admitted to the cluster"),
        }
    }
}

/// Returns once the process may work. Until then, it keeps the reason in `admission`.
pub(crate) async fn wait(
    client: &ClusterClient,
    peers: &Mutex<Vec<String>>,
    mut states: watch::Receiver<Arc<State>>,
    admission: &watch::Sender<Admission>,
) {
    let mut quiet_since = None;
    loop {
        let state = states.borrow_and_update().clone();
        let addresses = discovery::addresses(&peers.lock(), &state);
        let found = check(client, &addresses, &state, &mut quiet_since).await;
        if found == Admission::Granted {
            return;
        }
        if admission.send_replace(found.clone()) != found {
            match found {
                Admission::OlderMembers(_) => tracing::warn!("{found}"),
                // Every new cluster starts like this.
                Admission::OldFormat if format::is_new(&state) => {}
                _ => tracing::info!("{found}"),
            }
        }
        let _ = timeout(CHECK_INTERVAL, states.changed()).await;
    }
}

/// `quiet_since` is the time since which the metadata has had a leader, and no older member has been seen.
async fn check(
    client: &ClusterClient,
    addresses: &[String],
    state: &State,
    quiet_since: &mut Option<Instant>,
) -> Admission {
    let since = quiet_since.take();
    if state.cluster.is_none() {
        return Admission::Unknown;
    }
    // From format 5 on, the ingesters reject older processes.
    if format::required(state) < FormatVersion::V5 {
        let recorded: Vec<_> =
            format::ingesters(state).filter(|(_, info)| !format::reports_level(info)).collect();
        let running = running_older_members(client, state, &recorded).await;
        if !running.is_empty() {
            return Admission::OlderMembers(running);
        }
        if !recorded.is_empty() {
            if has_leader(client, addresses).await {
                *quiet_since = Some(since.unwrap_or_else(Instant::now));
            }
            if quiet_since.is_none_or(|since| since.elapsed() < SETTLE) {
                return Admission::Settling;
            }
        }
    }
    if format::active(state) < FormatVersion::OLDEST_WRITTEN {
        Admission::OldFormat
    } else {
        Admission::Granted
    }
}

/// `ingesters` are those whose record has no level.
async fn running_older_members(
    client: &ClusterClient,
    state: &State,
    ingesters: &[(NodeId, &MemberInfo)],
) -> Vec<String> {
    let mut names = Vec::new();
    for holder in Presence::holders(state).filter(|holder| !format::reports_level(holder)) {
        names.push(format::member_name(&holder));
    }
    let mut calls = Vec::new();
    for (_, info) in ingesters {
        calls.push(client.call(&info.address, Request::Hello, HELLO_PATIENCE));
    }
    for ((recorded, info), reply) in ingesters.iter().zip(join_all(calls).await) {
        // An upgraded ingester keeps its old record while it waits too, but its reply has a format.
        if matches!(reply, Ok(Reply::Hello { node, format: None, .. }) if node == *recorded) {
            names.push(format::member_name(info));
        }
    }
    names.sort();
    names.dedup();
    names
}

async fn has_leader(client: &ClusterClient, addresses: &[String]) -> bool {
    // A replica without a leader rejects a request for which it has nothing new.
    let request = Request::State { after: u64::MAX, wait_ms: 0 };
    discovery::any_accepts(client, addresses, &request).await
}
