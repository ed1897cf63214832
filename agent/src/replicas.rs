//! Divides the scrape targets among the replicas of the cluster agent.
//!
//! Each replica writes a heartbeat into its own annotation of a second Lease. The response lists the others, so all come to know the
//! same members, and rendezvous hashing gives each target to one. A change of members moves only the targets that it must.
//!
//! A replica counts another's silence in its own successful heartbeats. So clocks need not agree, and a slow or absent API server
//! evicts nobody. One that is cut off keeps its targets, which are then scraped twice rather than not at all.
//! It does not record that they are out of its reach, since its buffer would later replace what the others have measured.

use std::{collections::BTreeMap, pin::pin, time::Duration};

use k8s_openapi::{api::coordination::v1::Lease, jiff::Timestamp};
use kube::api::{ObjectMeta, Patch};
use serde_json::{Value, json};
use sextant_agent_buffer::Transport;
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::lease::{Election, explain};

/// Resource history ignores an annotation that is named like a heartbeat and holds a time.
const PREFIX: &str = "sextant/heartbeat-";
/// Heartbeats per Lease duration. A replica that misses as many is gone.
const BEATS: u32 = 5;

/// The targets that one replica scrapes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    own: u64,
    members: Vec<u64>,
    /// Whether neither the API server nor the backend answers, so that the others have probably taken over.
    pub is_cut_off: bool,
}

impl Share {
    pub fn has(&self, target: u64) -> bool {
        let weight = |member: &&u64| xxh3_64_with_seed(&target.to_le_bytes(), **member);
        self.members.iter().max_by_key(weight) == Some(&self.own)
    }
}

pub(crate) struct Replicas<'a> {
    election: &'a Election,
    name: String,
    own: u64,
    /// Each member's last heartbeat, and how often it has been seen unchanged.
    seen: BTreeMap<u64, (String, u32)>,
    /// The last leader that was a member.
    sharing_leader: Option<u64>,
}

fn annotation(member: u64) -> String {
    format!("{PREFIX}{member:016x}")
}

impl<'a> Replicas<'a> {
    pub fn new(election: &'a Election) -> Self {
        Self {
            election,
            name: format!("{}-replicas", election.name),
            own: xxh3_64(election.identity.as_bytes()),
            seen: BTreeMap::new(),
            sharing_leader: None,
        }
    }

    /// Reports this replica's share, or `None` while the leader must scrape everything. It never returns.
    pub async fn follow(&mut self, backend: &dyn Transport, report: impl Fn(Option<Share>)) {
        let (duration, mut refusals) = (self.election.duration, 0_u32);
        let (pause, mut share) = (duration / BEATS, None::<Share>);
        loop {
            let result = {
                let mut beat = pin!(timeout(duration, self.beat()));
                // It must know before the first scrape times out.
                let prompt = timeout(pause, &mut beat).await.ok();
                if let Some(share) = share.as_mut().filter(|share| share.members.len() > 1) {
                    share.is_cut_off = !matches!(prompt, Some(Ok(Ok(()) | Err(kube::Error::Api(_)))))
                        && timeout(pause, responds(backend)).await != Ok(true);
                    report(Some(share.clone()));
                }
                match prompt {
                    Some(result) => result,
                    None => beat.await,
                }
            };
            match result {
                Ok(Ok(())) => {
                    refusals = 0;
                    share = self.share();
                    report(share.clone());
                }
                // A starting API server may deny everything for a moment.
                Ok(Err(kube::Error::Api(status))) if matches!(status.code, 400 | 403 | 422) => {
                    refusals = refusals.saturating_add(1);
                    if refusals == BEATS {
                        let (reason, name) = (&status.message, &self.name);
                        tracing::warn!(reason, "only the leader scrapes; allow `patch` on the Lease {name}");
                        share = None;
                        report(None);
                    }
                }
                // The election reports an API server that is away.
                Ok(Err(error)) => tracing::debug!(error = explain(&error), "cannot write a heartbeat"),
                Err(_) => tracing::debug!("a heartbeat timed out"),
            }
            sleep(pause).await;
        }
    }

    /// Lets the others take over at their next heartbeat.
    pub async fn leave(&self, patience: Duration) {
        // After a failure, they notice the silence.
        let _ = timeout(patience, self.patch(json!({annotation(self.own): null}))).await;
    }

    async fn patch(&self, annotations: Value) -> kube::Result<Lease> {
        let patch = Patch::Merge(json!({"metadata": {"annotations": annotations}}));
        self.election.api.patch(&self.name, &Default::default(), &patch).await
    }

    /// Writes a heartbeat, and removes those of silent members.
    async fn beat(&mut self) -> kube::Result<()> {
        let (own, now) = (annotation(self.own), Timestamp::now().to_string());
        let silent = self.seen.iter().filter(|(_, (_, misses))| *misses >= BEATS);
        let removals = silent.map(|(member, _)| (annotation(*member), Value::Null));
        let changes = removals.chain([(own.clone(), json!(now))]).collect();
        let lease = match self.patch(changes).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {
                let (name, annotations) = (Some(self.name.clone()), Some([(own, now)].into()));
                let metadata = ObjectMeta { name, annotations, ..ObjectMeta::default() };
                self.election.api.create(&Default::default(), &Lease { metadata, spec: None }).await?
            }
            result => result?,
        };
        let member = |(name, beat): (String, String)| {
            let member = u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?;
            let same = self.seen.get(&member).filter(|(last, _)| *last == beat);
            Some((member, (beat, same.map_or(0, |(_, misses)| misses + 1))))
        };
        self.seen = lease.metadata.annotations.into_iter().flatten().filter_map(member).collect();
        Ok(())
    }

    fn share(&mut self) -> Option<Share> {
        // A leader that was never a member, such as one with `share_targets` off, scrapes everything.
        if let Some(leader) = self.election.last_other_holder().map(|holder| xxh3_64(holder.as_bytes())) {
            if !self.seen.contains_key(&leader) && self.sharing_leader != Some(leader) {
                return None;
            }
            self.sharing_leader = Some(leader);
        }
        Some(Share { own: self.own, members: self.seen.keys().copied().collect(), is_cut_off: false })
    }
}

/// Whether the backend can be reached. The status does not matter.
async fn responds(backend: &dyn Transport) -> bool {
    let mut request = http::Request::default();
    *request.uri_mut() = http::Uri::from_static("/ready");
    backend.call(request).await.is_ok()
}
