//! Elects one cluster agent with a `coordination.k8s.io` Lease.
//!
//! Clocks of different machines are never compared. A standby takes the Lease when it has seen it unchanged for its whole duration. The
//! holder states a longer duration while the API server is slow.
//!
//! The holder works until it sees another holder, or has had no answer for long. Two may therefore overlap, which costs less than a gap
//! and new lists of everything: the backend drops duplicates.

use std::{
    fs,
    hash::{BuildHasher, RandomState},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result};
use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::MicroTime,
    jiff::Timestamp,
};
use kube::{
    Api,
    api::{ObjectMeta, PostParams},
};
use parking_lot::Mutex;
use sextant_agent_source::{Cluster, Context, Finding};
use sextant_config::Config;
use sextant_model::with_causes;
use tokio::time::{Instant, sleep, timeout};

use crate::{cluster_jobs::UnusableJobs, host::host_name, plan::Plan};

/// In Lease durations: the longest wait for a request, and the shortest time that a holder works without an answer.
const PATIENCE_MAX: u32 = 4;
/// A stated duration leaves time for this many requests.
const REQUESTS_PER_DURATION: u32 = 3;

pub(crate) struct Election {
    pub api: Api<Lease>,
    namespace: String,
    pub name: String,
    pub identity: String,
    identity_file: PathBuf,
    pub duration: Duration,
    pub unusable: UnusableJobs,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The Lease as it was last read, and since when it is unchanged.
    seen: Option<(LeaseSpec, Instant)>,
    /// When the API server last named this agent as the holder, while it leads.
    confirmed_at: Option<Instant>,
    /// The result of the last renewal, which saves the next one a read.
    written: Option<Lease>,
    /// How long a request may take, going by the last one.
    patience: Duration,
    /// The last reason for not getting the Lease, which is logged once.
    obstacle: String,
}

enum Attempt {
    Held,
    HeldBy(String),
    /// The Lease has changed since it was read.
    Conflict,
    Forbidden,
    Failed,
}

/// The namespace and name of the cluster agents' Lease.
pub(crate) fn name<'a>(config: &'a Config, cluster: &'a Cluster) -> Option<(&'a str, &'a str)> {
    let default = cluster.is_inside.then_some((cluster.config.default_namespace.as_str(), "sextant-agent"));
    config.text("agent.lease").split_once('/').or(default)
}

impl Election {
    /// The election that the agent takes part in, if any.
    pub fn of(plan: &Plan, context: &Context) -> Option<Self> {
        let cluster = context.cluster.as_ref().filter(|_| plan.does_cluster)?;
        let (namespace, name) = name(&context.config, cluster)?;
        Some(Self {
            api: Api::namespaced(cluster.client.clone(), namespace),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            identity: host_name(),
            identity_file: context.data_dir.join("identity"),
            duration: context.config.duration("agent.lease_duration"),
            unusable: UnusableJobs::default(),
            state: Mutex::default(),
        })
    }

    /// Adds a random suffix that the data directory keeps. So agents on one host differ, and a restarted one resumes at once.
    pub fn with_lasting_identity(mut self) -> Result<Self> {
        let mut suffix = fs::read_to_string(&self.identity_file).unwrap_or_default();
        if suffix.is_empty() {
            suffix = format!("{:016x}", RandomState::new().hash_one(()));
            fs::write(&self.identity_file, &suffix)
                .with_context(|| self.identity_file.display().to_string())?;
        }
        self.identity = format!("{}_{suffix}", self.identity);
        Ok(self)
    }

    pub fn is_leader(&self) -> bool {
        self.state.lock().confirmed_at.is_some()
    }

    /// The holder that a standby saw last.
    pub fn last_other_holder(&self) -> Option<String> {
        let holder = self.state.lock().seen.as_ref()?.0.holder_identity.clone();
        holder.filter(|holder| !holder.is_empty() && *holder != self.identity)
    }

    /// How long sources may take to stop once [`Self::hold`] has returned.
    pub fn time_to_stop(&self) -> Duration {
        self.duration / 5
    }

    /// Returns when this agent holds the Lease.
    pub async fn acquire(&self) {
        loop {
            match self.attempt().await {
                Attempt::Held => return tracing::info!(identity = self.identity, "acquired the Lease"),
                Attempt::HeldBy(holder) if self.is_new(&holder) => {
                    tracing::info!(holder, "standing by: another agent holds the Lease");
                }
                _ => {}
            }
            sleep(self.duration / 8).await;
        }
    }

    /// Renews the Lease, and returns when this agent must stop leading.
    pub async fn hold(&self) {
        let mut pause = self.duration / 8;
        loop {
            sleep(pause).await;
            let attempt = self.attempt().await;
            let silence = self.state.lock().confirmed_at.map_or(Duration::MAX, |at| at.elapsed());
            pause = match attempt {
                Attempt::HeldBy(_) => break,
                // A starting API server may deny everything for a moment.
                Attempt::Forbidden if silence > self.duration => break,
                _ if silence > self.duration * PATIENCE_MAX + self.state.lock().patience => break,
                Attempt::Conflict => self.duration / 64,
                _ => self.duration / 8,
            };
        }
        self.state.lock().confirmed_at = None;
        tracing::warn!("lost the Lease; stopping the cluster's work");
    }

    /// Lets a standby take over at once.
    pub async fn release(&self) {
        if self.state.lock().confirmed_at.take().is_none() {
            return;
        }
        let release = async {
            let mut lease = self.api.get(&self.name).await?;
            if let Some(spec) =
                lease.spec.as_mut().filter(|s| s.holder_identity.as_ref() == Some(&self.identity))
            {
                spec.holder_identity = None;
                self.api.replace(&self.name, &PostParams::default(), &lease).await?;
            }
            kube::Result::Ok(())
        };
        if let Err(error) = release.await {
            tracing::warn!(error = explain(&error), "cannot release the Lease; it will expire");
        }
    }

    /// Tries the requests of an election as a dry run.
    pub async fn check(&self) -> Finding {
        let attempt = async {
            let lease = self.api.get_opt(&self.name).await?;
            self.write(lease, &PostParams { dry_run: true, ..PostParams::default() }, |_| {}).await
        };
        let result = match attempt.await {
            Err(error) if !is_conflict(&error) => Err(explain(&error)),
            _ => Ok(()),
        };
        Finding::new(format!("hold the Lease {}/{}", self.namespace, self.name), result)
    }

    async fn attempt(&self) -> Attempt {
        let (reason, attempt) = match self.try_to_hold().await {
            Ok(attempt) => return attempt,
            Err(Some(error)) if is_conflict(&error) => return Attempt::Conflict,
            Err(Some(kube::Error::Api(status))) if matches!(status.code, 401 | 403) => {
                (status.message, Attempt::Forbidden)
            }
            Err(Some(error)) => (explain(&error), Attempt::Failed),
            Err(None) => ("the API server does not answer in time".to_owned(), Attempt::Failed),
        };
        if self.is_new(&reason) {
            tracing::warn!(reason, "cannot read or write the Lease {}/{}", self.namespace, self.name);
        }
        attempt
    }

    fn patience(&self) -> Duration {
        self.state.lock().patience.max(self.duration / REQUESTS_PER_DURATION)
    }

    /// A request that hangs must leave time for another, and a slow one must be able to finish. The error `None` is a timeout.
    async fn patiently<T>(
        &self,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Result<T, Option<kube::Error>> {
        let start = Instant::now();
        let result = timeout(self.patience(), request).await;
        // It falls slowly, because a busy server answers some requests fast.
        let patience = (start.elapsed() * 2).max(self.patience() * 7 / 8);
        self.state.lock().patience = patience.min(self.duration * PATIENCE_MAX);
        result.map_err(|_| None)?.map_err(Some)
    }

    async fn try_to_hold(&self) -> Result<Attempt, Option<kube::Error>> {
        let mut lease = self.state.lock().written.take();
        if lease.is_none() {
            lease = self.patiently(self.api.get_opt(&self.name)).await?;
            if let Some(holder) = self.other_holder(lease.as_ref()) {
                return Ok(Attempt::HeldBy(holder));
            }
        }
        let (duration, now) = (self.patience() * REQUESTS_PER_DURATION, Some(MicroTime(Timestamp::now())));
        let renew = |spec: &mut LeaseSpec| {
            if spec.holder_identity.replace(self.identity.clone()).as_ref() != Some(&self.identity) {
                spec.acquire_time = now.clone();
                spec.lease_transitions = Some(spec.lease_transitions.map_or(0, |n| n.saturating_add(1)));
            }
            spec.renew_time = now;
            spec.lease_duration_seconds = Some(duration.as_secs_f64().ceil() as i32);
        };
        let written = Some(self.patiently(self.write(lease, &PostParams::default(), renew)).await?);
        let mut state = self.state.lock();
        *state = State {
            confirmed_at: Some(Instant::now()),
            written,
            patience: state.patience,
            ..State::default()
        };
        Ok(Attempt::Held)
    }

    /// Another agent that may still be leading. The holder of a deleted Lease keeps its time.
    fn other_holder(&self, lease: Option<&Lease>) -> Option<String> {
        let mut state = self.state.lock();
        if let Some(spec) = lease.map(|lease| lease.spec.clone().unwrap_or_default())
            && state.seen.as_ref().is_none_or(|(seen, _)| *seen != spec)
        {
            state.seen = Some((spec, Instant::now()));
        }
        let (spec, since) = state.seen.as_ref()?;
        let duration =
            spec.lease_duration_seconds.map_or(self.duration, |s| Duration::from_secs(s.max(0) as u64));
        let holder =
            spec.holder_identity.clone().filter(|holder| !holder.is_empty() && since.elapsed() < duration);
        if lease.is_some() && holder.as_ref() == Some(&self.identity) {
            state.confirmed_at = state.confirmed_at.map(|_| Instant::now());
        }
        holder.filter(|holder| *holder != self.identity)
    }

    /// Updates the Lease if it has not changed since it was read, or creates it if there was none.
    async fn write(
        &self,
        found: Option<Lease>,
        params: &PostParams,
        change: impl FnOnce(&mut LeaseSpec),
    ) -> kube::Result<Lease> {
        let exists = found.is_some();
        let metadata = ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() };
        let mut lease = found.unwrap_or(Lease { metadata, spec: None });
        change(lease.spec.get_or_insert_default());
        self.unusable.write_to(&mut lease);
        match exists {
            true => self.api.replace(&self.name, params, &lease).await,
            false => self.api.create(params, &lease).await,
        }
    }

    fn is_new(&self, obstacle: &str) -> bool {
        std::mem::replace(&mut self.state.lock().obstacle, obstacle.to_owned()) != obstacle
    }
}

fn is_conflict(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 409)
}

/// The API server's message, or why there is none.
pub(crate) fn explain(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => with_causes(&other.to_string(), other),
    }
}
