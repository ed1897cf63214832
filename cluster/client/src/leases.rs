//! Short leases in the metadata: claims on work, and notices to all processes. Later claims remove expired ones.

use std::{sync::Arc, time::Duration};

use sextant_replication::metadata::{Command, State};
use tokio::task::JoinHandle;

use crate::{
    CallError, ClusterClient, Discovery, Presence, Refusal,
    presence::{self, now_ms},
};

const TTL: Duration = Duration::from_secs(10);
const RENEWAL: Duration = Duration::from_secs(3);
const NOTICES: &str = "notice/";
/// A process that is out of touch for longer may have missed a notice, and knows it.
const NOTICE_TTL: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(3);

/// One process's access to leases.
#[derive(Clone)]
pub struct Leases {
    name: String,
    /// Tells apart processes with the same name.
    id: String,
    discovery: Arc<Discovery>,
    client: ClusterClient,
}

/// A lease that is renewed until it is released or dropped. Its holder may lose it without noticing, so it can only save
/// work and must not guard data.
pub struct Claim {
    leases: Leases,
    release: Option<Command>,
    renewal: JoinHandle<()>,
}

impl Leases {
    /// `name` is the process's name among the members.
    pub fn new(name: String, discovery: Arc<Discovery>, client: ClusterClient) -> Self {
        Self { name, id: format!("{:016x} ", rand::random::<u64>()), discovery, client }
    }

    /// The process's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The names of the live processes of a role that holds no shards.
    pub fn members(&self, role: &str) -> Vec<String> {
        let present = Presence::present(&self.discovery.state());
        present.into_iter().filter(|member| member.role == role).map(|member| member.name).collect()
    }

    /// The leases of other processes whose names have a prefix: the rest of each name, and its text. May be slightly stale.
    pub fn of_others(&self, prefix: &str) -> Vec<(String, String)> {
        let state = self.discovery.state();
        let (now_ms, mut live) = (presence::clock_ms(&state), Vec::new());
        for (name, lease) in
            state.leases.iter().filter(|(_, l)| l.expires_ms > now_ms && !l.holder.starts_with(&self.id))
        {
            let (Some(rest), Some((_, text))) = (name.strip_prefix(prefix), lease.holder.split_once(' '))
            else {
                continue;
            };
            live.push((rest.to_owned(), text.to_owned()));
        }
        live
    }

    /// Acquires a lease, with a text that others can read. Returns `None` if another process has it.
    pub async fn claim(&self, name: String, text: &str) -> Result<Option<Claim>, CallError> {
        let holder = format!("{}{text}", self.id);
        match self.renew(&name, &holder, TTL).await {
            Err(CallError::Refused { refusal: Refusal::Refused(_), .. }) => return Ok(None),
            claimed => claimed?,
        }
        let (leases, release) =
            (self.clone(), Command::Release { name: name.clone(), holder: holder.clone() });
        // A task of its own, because the holder may compute for long.
        let renewal = tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEWAL).await;
                if let Err(error) = leases.renew(&name, &holder, TTL).await {
                    tracing::debug!(name, %error, "failed to renew a lease");
                }
            }
        });
        Ok(Some(Claim { leases: self.clone(), release: Some(release), renewal }))
    }

    async fn renew(&self, name: &str, holder: &str, ttl: Duration) -> Result<(), CallError> {
        let (name, holder) = (name.to_owned(), holder.to_owned());
        self.propose(&Command::Claim { name, holder, ttl_ms: ttl.as_millis() as u64, now_ms: now_ms() }).await
    }

    async fn propose(&self, command: &Command) -> Result<(), CallError> {
        self.client.propose(&self.discovery.addresses(), command, PATIENCE).await.map(drop)
    }

    /// Sends a text to all other processes.
    pub async fn post_notice(&self, text: &str) -> Result<(), CallError> {
        let name = format!("{NOTICES}{:016x}", rand::random::<u64>());
        self.renew(&name, &format!("{}{text}", self.id), NOTICE_TTL).await
    }

    /// Passes each notice of another process to `receive`, until dropped. `None` means that some may have been lost.
    pub async fn follow_notices(&self, mut receive: impl FnMut(Option<&str>)) {
        let (mut states, mut known) = (self.discovery.watch(), Arc::new(State::default()));
        loop {
            let state = states.borrow_and_update().clone();
            if may_have_lost_notices(&known, &state) {
                receive(None);
            }
            let new =
                state.leases.iter().filter(|(name, l)| name.starts_with(NOTICES) && l.token > known.revision);
            for (_, lease) in new.filter(|(_, lease)| !lease.holder.starts_with(&self.id)) {
                receive(lease.holder.split_once(' ').map(|(_, text)| text));
            }
            known = state;
            if states.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Whether a notice may have expired between two states, or a compactor has died before it could post one. Other roles post
/// too rarely for their deaths to be worth a listing of every manifest.
fn may_have_lost_notices(before: &State, after: &State) -> bool {
    let mut expired = before.leases.iter().filter(|(name, lease)| {
        name.strip_prefix(presence::PREFIX).is_some_and(|rest| rest.starts_with("compactor/"))
            && before.now_ms < lease.expires_ms
            && lease.expires_ms <= after.now_ms
    });
    after.now_ms.saturating_sub(before.now_ms) >= NOTICE_TTL.as_millis() as u64
        || expired.any(|(name, lease)| after.leases.get(name).is_none_or(|later| later == lease))
}

impl Claim {
    /// Releases the lease. If that fails, it expires.
    pub async fn release(mut self) {
        self.renewal.abort();
        if let Some(release) = self.release.take() {
            let _ = self.leases.propose(&release).await;
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.renewal.abort();
        if let (Some(release), Ok(runtime)) = (self.release.take(), tokio::runtime::Handle::try_current()) {
            let leases = self.leases.clone();
            runtime.spawn(async move { leases.propose(&release).await });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_are_in_doubt_after_a_death_or_a_gap() {
        let (name, holder) = ("process/compactor/a/1".to_owned(), "a".to_owned());
        let claim = |name: &str, now_ms| Command::Claim {
            name: name.to_owned(),
            holder: holder.clone(),
            ttl_ms: 30_000,
            now_ms,
        };
        let mut before = State::default();
        before.apply(&claim(&name, 1000)).unwrap();
        before.apply(&claim("process/distributor/b/1", 1000)).unwrap();
        let in_doubt = |commands: &[Command]| {
            let mut after = before.clone();
            commands.iter().for_each(|command| _ = after.apply(command).unwrap());
            may_have_lost_notices(&before, &after)
        };
        assert!(
            !in_doubt(&[claim(&name, 20_000), claim("other", 40_000)]),
            "only the distributor was killed"
        );
        let release = Command::Release { name: name.clone(), holder: holder.clone() };
        assert!(!in_doubt(&[release, claim("other", 10_000)]), "stopped");
        assert!(in_doubt(&[claim("other", 31_000)]), "killed");
        assert!(
            in_doubt(&[claim(&name, 25_000), claim(&name, 50_000), claim(&name, 75_000)]),
            "out of touch"
        );
    }
}
