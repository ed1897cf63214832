//! Processes without shards announce themselves with a lease, so that dead ones disappear automatically.

use std::{sync::Arc, time::Duration};

use sextant_replication::metadata::{Command, MemberInfo, State};

use crate::{client::ClusterClient, discovery::Discovery, format};

pub(crate) const PREFIX: &str = "process/";
const TTL: Duration = Duration::from_secs(30);
const RENEWAL: Duration = Duration::from_secs(10);
/// Leases lapse while the metadata is unavailable. Once it has had a leader for this long, every running process has renewed its own.
pub const SETTLE: Duration = RENEWAL.saturating_add(Duration::from_secs(5));

/// Renews a process's lease while it runs.
pub struct Presence {
    name: String,
    holder: String,
    discovery: Arc<Discovery>,
    client: ClusterClient,
}

pub fn now_ms() -> u64 {
    sextant_model::clock::now_ms() as u64
}

/// The time by which leases have expired: the state's, advanced by the local clock for at most one lease.
pub(crate) fn clock_ms(state: &State) -> u64 {
    state.now_ms.max(now_ms().min(state.now_ms + TTL.as_millis() as u64))
}

impl Presence {
    /// Creates the presence of the process that `info` describes. The lease name includes a random number, so a
    /// restarted process need not wait for its old lease to expire.
    pub fn new(info: &MemberInfo, discovery: Arc<Discovery>, client: ClusterClient) -> Self {
        let name = format!("{PREFIX}{}/{}/{:08x}", info.role, info.name, rand::random::<u32>());
        let holder = serde_json::to_string(&format::with_report(info, None)).unwrap_or_default();
        Self { name, holder, discovery, client }
    }

    /// Renews the lease until dropped. Errors are retried.
    pub async fn run(&self) {
        // Other processes would send work to one that is present.
        self.discovery.until_admitted().await;
        loop {
            let claim = Command::Claim {
                name: self.name.clone(),
                holder: self.holder.clone(),
                ttl_ms: TTL.as_millis() as u64,
                now_ms: now_ms(),
            };
            if let Err(error) = self.client.propose(&self.discovery.addresses(), &claim, RENEWAL).await {
                tracing::debug!(%error, "failed to renew this process's lease");
            }
            tokio::time::sleep(RENEWAL).await;
        }
    }

    /// Releases the lease.
    pub async fn end(&self) {
        let release = Command::Release { name: self.name.clone(), holder: self.holder.clone() };
        let _ = self.client.propose(&self.discovery.addresses(), &release, Duration::from_secs(2)).await;
    }

    /// The processes with unexpired leases, sorted by role and name.
    pub fn present(state: &State) -> Vec<MemberInfo> {
        let mut present: Vec<_> = Self::holders(state).map(format::without_report).collect();
        // A process that was killed and restarted briefly has two leases, which sort next to each other.
        present.dedup();
        present
    }

    /// The holder of each unexpired lease, with its format report.
    pub fn holders(state: &State) -> impl Iterator<Item = MemberInfo> {
        let now_ms = clock_ms(state);
        let leases =
            state.leases.iter().filter(move |(name, l)| name.starts_with(PREFIX) && l.expires_ms > now_ms);
        leases.filter_map(|(_, l)| serde_json::from_str(&l.holder).ok())
    }
}

#[cfg(test)]
mod tests {
    use sextant_replication::metadata::Lease;

    use super::*;

    #[test]
    fn a_process_is_there_once_until_its_lease_ends() {
        let mut state = State { now_ms: u64::MAX / 2, ..State::default() };
        let mut leases = std::collections::BTreeMap::new();
        for (start, name, left_ms) in
            [(1, "querier-1", 5), (2, "querier-1", 9), (3, "querier-2", 9), (4, "querier-3", 0)]
        {
            let info =
                MemberInfo { name: name.to_owned(), role: "querier".to_owned(), ..MemberInfo::default() };
            let holder = serde_json::to_string(&info).unwrap();
            let lease = Lease { holder, expires_ms: state.now_ms + left_ms, token: start };
            leases.insert(format!("{PREFIX}querier/{name}/{start:08x}"), lease);
        }
        state.leases = std::sync::Arc::new(leases);
        let names: Vec<String> = Presence::present(&state).into_iter().map(|p| p.name).collect();
        assert_eq!(names, ["querier-1", "querier-2"]);
    }
}
