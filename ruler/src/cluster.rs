//! Alerts about the cluster itself, from the status of its ingesters. It needs no query, no scrape and no bucket.
//!
//! Every ruler watches, so that a takeover restarts no timer. The holder of a lease stores the alerts. Only the operator's tenant
//! learns of zones, ingesters and groups.

mod judge;
mod outage;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use sextant_alertmanager::has_own_receivers;
use sextant_cluster_client::{
    ClusterClient, Discovery, restart,
    status::{Finding, FindingKind, Redundancy, Report},
};
use sextant_kv::{KvError, Lease, Store, Table};
use sextant_model::TenantId;
use sextant_rule_scheduler::{Scheduler, Trouble};
use sextant_runtime::metrics::Metrics;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use self::{
    judge::{Judge, Sight, TICK},
    outage::Outage,
};

/// Each finding, its name in metrics, and its alert.
pub(crate) const FINDINGS: [(FindingKind, &str, Trouble); 6] = [
    (FindingKind::MajorityLost, "majority_lost", Trouble::MajorityLost),
    (FindingKind::ZoneLost, "zone_lost", Trouble::ZoneLost),
    (FindingKind::IngesterDown, "ingester_down", Trouble::IngesterDown),
    (FindingKind::IngesterSick, "ingester_sick", Trouble::IngesterSick),
    (FindingKind::UnderReplicated, "under_replicated", Trouble::UnderReplicated),
    (FindingKind::ZoneRisk, "zone_risk", Trouble::ZoneRisk),
];

const SURVEY_INTERVAL: Duration = Duration::from_secs(2);
/// The state counts as unavailable after this long without a commit. Giving up on a frozen leader may take as long.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The heartbeats of leases usually show that the state works. Without them, this key is deleted after this pause.
const PROBE_KEY: &str = "/probe";
const PROBE_PAUSE: Duration = Duration::from_secs(3);

/// What the ingesters last said.
#[derive(Default)]
pub(crate) struct Survey {
    redundancy: Option<Redundancy>,
    down: BTreeSet<String>,
    is_restart: bool,
}

impl Survey {
    /// The findings with their alerts, worst first.
    fn findings(&self) -> impl Iterator<Item = (Trouble, &Finding)> {
        let all = self.redundancy.iter().flat_map(|known| &known.findings);
        all.filter_map(|finding| Some((FINDINGS.iter().find(|(kind, ..)| *kind == finding.kind)?.2, finding)))
    }

    /// The worst finding that an alert stands for, and the next command. Lesser ones follow without theirs.
    fn describe(&self, trouble: Trouble) -> Option<String> {
        let mut findings =
            self.findings().filter(|(other, _)| *other == trouble || judge::covers(trouble, *other));
        let (_, worst) =
            findings.next().filter(|(worst, _)| [*worst, Trouble::AlertingUnavailable].contains(&trouble))?;
        let lines =
            [&*worst.summary, &worst.next].into_iter().chain(findings.map(|(_, lesser)| &*lesser.summary));
        Some(Vec::from_iter(lines).join("\n"))
    }
}

pub(crate) struct ClusterWatch {
    pub store: Store,
    pub scheduler: Arc<Scheduler>,
    pub alertmanager: sextant_alertmanager::Handle,
    /// The tenant of the rule files.
    pub operator: TenantId,
    pub failure_delay: Duration,
    pub survey: Mutex<Arc<Survey>>,
    /// The alerts that should fire, and the survey that says so.
    pub verdicts: watch::Sender<(BTreeSet<Trouble>, Arc<Survey>)>,
}

impl ClusterWatch {
    /// Never returns.
    pub(crate) async fn run(&self, discovery: &Discovery, client: &ClusterClient) {
        let committed_at = Mutex::new(Instant::now());
        tokio::join!(self.survey(discovery, client), self.probe(&committed_at), self.judge(&committed_at));
    }

    /// Stores the alerts. Never returns.
    pub(crate) async fn report(&self, lease: Lease) {
        let (mut verdicts, mut has_swept) = (self.verdicts.subscribe(), false);
        while verdicts.changed().await.is_ok() {
            let stored = self.store.update(|table, transaction| {
                let (firing, survey) = self.verdicts.borrow().clone();
                transaction.fence(&lease);
                transaction.during(&table.incarnation(self.operator.as_str()));
                // `ruler.tenant` may have been another one under the last holder.
                let tenants = if has_swept { [self.operator.clone()].into() } else { self.tenants(table) };
                for tenant in tenants.iter().filter(|_| survey.redundancy.is_some()) {
                    for (_, _, trouble) in FINDINGS {
                        if *tenant != self.operator || !firing.contains(&trouble) {
                            trouble.report(table, transaction, tenant, None);
                        } else if let Some(description) = survey.describe(trouble) {
                            trouble.report(table, transaction, tenant, Some(&description));
                        }
                    }
                }
                Ok::<_, KvError>(survey.redundancy.is_some())
            });
            match stored.await {
                Ok(has_reported) => has_swept |= has_reported,
                Err(error) => tracing::debug!(%error, "cannot store the alerts about the cluster"),
            }
        }
    }

    pub(crate) fn collect_metrics(&self, metrics: &mut Metrics) {
        let (firing, survey) = self.verdicts.borrow().clone();
        let is_paging = [Trouble::MajorityLost, Trouble::ZoneLost].iter().any(|loss| firing.contains(loss))
            && (self.scheduler.has_receivers(&self.operator)
                || has_own_receivers(&self.store.view(), &self.operator));
        crate::metrics::collect_cluster(metrics, survey.redundancy.as_ref(), is_paging);
    }

    fn tenants(&self, table: &Table) -> BTreeSet<TenantId> {
        table
            .scopes()
            .filter_map(|(scope, _)| TenantId::new(scope).ok())
            .chain([self.operator.clone()])
            .collect()
    }

    async fn survey(&self, discovery: &Discovery, client: &ClusterClient) {
        loop {
            let pause = sleep(SURVEY_INTERVAL);
            let Report { status, redundancy, .. } = Report::collect(discovery, client).await;
            let silent = status.members.into_iter().filter(|member| !member.reachable);
            let down: BTreeSet<_> = silent.map(|member| member.info.name).collect();
            // A starting process withdraws its announcement before a survey finds it.
            let (state, last) = (discovery.state(), self.survey.lock().clone());
            let is_restart = down.len() == 1
                && ((last.is_restart && last.down == down)
                    || down.iter().all(|name| restart::is_announced(&state, name)));
            *self.survey.lock() = Arc::new(Survey { redundancy, down, is_restart });
            pause.await;
        }
    }

    /// Notes when the state last took a commit. One that only serves reads sends no notification either.
    async fn probe(&self, committed_at: &Mutex<Instant>) {
        let mut revisions = self.store.watch();
        loop {
            let write = async {
                sleep(PROBE_PAUSE).await;
                let mut transaction = self.store.view().transaction();
                transaction.delete(PROBE_KEY);
                self.store.commit(transaction).await
            };
            tokio::select! {
                _ = revisions.changed() => *committed_at.lock() = Instant::now(),
                _ = write => {}
            }
        }
    }

    async fn judge(&self, committed_at: &Mutex<Instant>) {
        let (mut judge, mut outage) = (Judge::new(self.failure_delay), Outage::default());
        loop {
            sleep(TICK).await;
            let survey = self.survey.lock().clone();
            // The ingesters of a new installation may still be waiting for their volumes.
            let patience =
                if survey.redundancy.is_none() { self.failure_delay.max(SILENCE_MAX) } else { SILENCE_MAX };
            let is_silent = committed_at.lock().elapsed() > patience;
            // An outage of the bucket makes every ingester sick, and has its own alert.
            let has_bucket = !Trouble::StoreUnavailable.is_reported(&self.store.view(), &self.operator);
            let found = survey.findings().map(|(trouble, _)| trouble);
            let found = found.filter(|trouble| has_bucket || *trouble != Trouble::IngesterSick);
            let stored = FINDINGS.iter().map(|(.., trouble)| *trouble);
            let stored = stored.filter(|trouble| trouble.is_reported(&self.store.view(), &self.operator));
            let firing = judge.tick(&Sight {
                found: found.chain(is_silent.then_some(Trouble::AlertingUnavailable)).collect(),
                raised: stored.chain(outage.is_raised().then_some(Trouble::AlertingUnavailable)).collect(),
                down: survey.down.clone(),
                is_restart: survey.is_restart,
            });
            if !firing.contains(&Trouble::AlertingUnavailable) {
                outage.resolve(self).await;
            } else if is_silent {
                outage.raise(self, &survey).await;
            }
            self.verdicts.send_replace((firing, survey));
        }
    }
}
