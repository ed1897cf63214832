//! What the API and the dispatchers of a process share. It follows the store, and passes each change to its tenant.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard, RwLock};
use sextant_alert::{AlertContext, AlertMemory, Annotations, Clock, NoContext, owner, remove_findings};
use sextant_alert_receivers::Courier;
use sextant_incidents::merged;
use sextant_kv::{KvError, Leases, Machine, Store};
use sextant_limits::LimitsHandle;
use sextant_model::{Labels, ScopedTenant, Tenancy, TenantId};
use sextant_proto::WriteError;
use tokio::{sync::Notify, task::JoinSet};
use tokio_util::sync::CancellationToken;

use crate::{
    Dependencies,
    dispatch::{self, Transport},
    long_work,
    metrics::{self, Counters, Gauges},
    records::{AlertRecord, Key, TeamConfig, Upload},
    setup::{Setup, Target, millis},
    state::{Changes, State},
    teams::TeamLoader,
};

/// An alert that has one of these annotations got its context elsewhere.
const CONTEXT_NAMES: [&str; 2] = ["likely_cause", "changes_url"];

pub struct Manager {
    pub store: Store,
    pub leases: Leases,
    pub limits: LimitsHandle,
    pub clock: Clock,
    pub courier: Courier,
    pub teams: TeamLoader,
    /// When each team's recent test of receivers began.
    pub tested_at: Mutex<HashMap<String, i64>>,
    pub transport: Arc<dyn Transport>,
    /// The Alertmanager's.
    pub external_url: String,
    /// Whether links must name their tenant.
    pub tenancy: Tenancy,
    pub started_at: i64,
    pub counters: Arc<Counters>,
    pub alert_memory: AlertMemory,
    context: Arc<dyn AlertContext>,
    /// For tenants without an upload.
    default_setup: RwLock<Arc<Setup>>,
    followed: Mutex<Followed>,
}

#[derive(Default)]
struct Followed {
    revision: u64,
    /// Those that have had keys.
    tenants: HashMap<String, Arc<Tenant>>,
    /// Those without a task yet.
    unstarted: Vec<Arc<Tenant>>,
}

pub struct Tenant {
    pub id: TenantId,
    /// Wakes the tenant's task after a change.
    pub changed: Notify,
    /// Since when the dispatcher's oldest notification has waited, and its target.
    pub longest_wait: Mutex<Option<(i64, Arc<Target>)>>,
    /// What `state` has not applied yet. So no tenant waits for another's state.
    inbox: Mutex<Changes>,
    state: Mutex<State>,
}

/// A failure of the store, as the API and the sink report it.
pub fn store_error(error: KvError) -> WriteError {
    WriteError::new(error.class(), error.to_string())
}

impl Manager {
    pub fn new(
        dependencies: Dependencies,
        limits: LimitsHandle,
        clock: Clock,
        teams: TeamLoader,
        transport: Arc<dyn Transport>,
        tenancy: Tenancy,
    ) -> Self {
        let Dependencies { store, leases, context, external_url } = dependencies;
        Self {
            store,
            leases,
            limits,
            clock,
            courier: teams.courier.clone(),
            teams,
            tested_at: Mutex::default(),
            transport,
            external_url: format!("{}/alertmanager", external_url.trim_end_matches('/')),
            tenancy,
            started_at: clock.now(),
            counters: Arc::default(),
            alert_memory: AlertMemory::of_process(),
            context,
            default_setup: RwLock::new(Arc::new(Setup::silent())),
            followed: Mutex::default(),
        }
    }

    /// A manager with the same settings and counters, on an empty store in memory.
    pub fn in_memory(&self) -> Self {
        Self {
            store: Store::new(Arc::new(Machine::default())),
            leases: Leases::alone(),
            limits: self.limits.clone(),
            courier: self.courier.clone(),
            teams: self.teams.clone(),
            tested_at: Mutex::default(),
            transport: self.transport.clone(),
            external_url: self.external_url.clone(),
            counters: self.counters.clone(),
            alert_memory: self.alert_memory.clone(),
            context: Arc::new(NoContext),
            default_setup: RwLock::new(self.default_setup.read().clone()),
            followed: Mutex::default(),
            ..*self
        }
    }

    /// Runs a task for each tenant until `stop`, and waits until they have finished what is in flight.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let (mut revisions, mut tasks) = (self.store.watch(), JoinSet::new());
        loop {
            for tenant in std::mem::take(&mut self.follow().unstarted) {
                tasks.spawn(dispatch::run(self.clone(), tenant, stop.clone()));
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                _ = revisions.changed() => {}
                // A task ends early only by a panic, which must not go unnoticed.
                Some(Err(error)) = tasks.join_next() => if let Ok(panic) = error.try_into_panic() {
                    std::panic::resume_unwind(panic);
                },
            }
        }
        tasks.join_all().await;
    }

    /// A tenant with everything that was acknowledged before this call.
    pub async fn current(&self, id: &TenantId) -> Result<Arc<Tenant>, WriteError> {
        self.store.sync().await.map_err(store_error)?;
        Ok(self.tenant(id))
    }

    /// A tenant without keys is not kept, so that requests cannot fill the memory with names.
    pub fn tenant(&self, id: &TenantId) -> Arc<Tenant> {
        let known = self.follow().tenants.get(id.as_str()).cloned();
        known.unwrap_or_else(|| self.new_tenant(id.clone()))
    }

    /// A tenant's state, as new as the store's copy. Do not call it while holding a view of the store.
    pub fn state<'a>(&self, tenant: &'a Tenant) -> MutexGuard<'a, State> {
        drop(self.follow());
        let mut state = long_work::lock(&tenant.state);
        let changes = std::mem::take(&mut *tenant.inbox.lock());
        let default = self.default_setup.read().clone();
        let load = |upload: &Upload| {
            let setup = Setup::of_upload(upload, &self.courier);
            for warning in setup.iter().flat_map(|setup| &setup.config.warnings) {
                tracing::warn!(tenant = %tenant.id, "{warning}");
            }
            let setup = setup.inspect_err(|error| {
                metrics::add(&self.counters.config_failures, 1);
                tracing::error!(tenant = %tenant.id, error, "cannot load the uploaded Alertmanager configuration");
            });
            setup.ok()
        };
        let load_team = |team: &TeamConfig, main: &Setup| {
            self.teams.load(team, main).inspect_err(|error| {
                metrics::add(&self.counters.config_failures, 1);
                tracing::error!(tenant = %tenant.id, team.owner, team.name, error, "cannot load a team's Alertmanager configuration");
            })
        };
        let (teams, now) = (self.teams.directory.of(&tenant.id), self.clock.earliest());
        long_work::run(changes.entries.len(), || state.apply(changes, default, teams, now, load, load_team));
        state
    }

    /// Without the tasks of [`Self::run`], the changes of tenants that nobody reads would pile up.
    pub fn apply_changes(&self) {
        let tenants = Vec::from_iter(self.follow().tenants.values().cloned());
        tenants.iter().for_each(|tenant| drop(self.state(tenant)));
    }

    pub fn set_default(&self, setup: impl Into<Arc<Setup>>) {
        *self.default_setup.write() = setup.into();
        self.followed.lock().tenants.values().for_each(|tenant| tenant.changed.notify_one());
    }

    /// An alert's annotations, with the context that is known by now. The first call starts the search for it.
    /// It runs in the scope of the alert's owner, unless `tenant` may not read all of that.
    pub fn annotations(&self, tenant: &ScopedTenant, labels: &Labels, record: &AlertRecord) -> Annotations {
        let mut annotations = record.decode_annotations();
        let owner = ScopedTenant::of_owner(tenant, owner::decode(&record.owner))
            .with_teams(tenant.teams().iter().cloned());
        let is_covered = tenant.covers(owner.scope());
        if !is_covered {
            remove_findings(&mut annotations);
        }
        let reader = if is_covered { &owner } else { tenant };
        if !(is_covered && CONTEXT_NAMES.iter().any(|name| annotations.contains_key(*name))) {
            let latest = self.context.annotations(reader, labels, record.starts_at, record.url());
            let kept = record.cause_in(&owner::encode(reader.scope()));
            for (name, text) in merged(&kept, &latest.unwrap_or_default()) {
                // The link of a wider scope would state the grade of another cause.
                if !is_covered && name == "incident_url" {
                    annotations.remove(&name);
                }
                annotations.entry(name).or_insert(text);
            }
        }
        annotations
    }

    /// An alert's annotations in the notifications of a target.
    pub fn annotations_for(
        &self,
        tenant: &TenantId,
        target: &Target,
        labels: &Labels,
        record: &AlertRecord,
    ) -> Annotations {
        let reader = match &target.owner {
            None if !target.has_all_findings => owner::audience(&self.teams.directory, tenant, labels),
            owner => ScopedTenant::of_owner(tenant, owner.clone()),
        };
        self.annotations(&reader, labels, record)
    }

    /// See [`crate::Handle::stuck_receiver`].
    pub fn stuck_receiver(&self, id: &TenantId, limit: Duration) -> Option<String> {
        let (since, target) = self.tenant(id).longest_wait.lock().clone()?;
        (self.clock.now() - since > millis(limit)).then(|| target.route.receiver.clone())
    }

    pub fn gauges(&self) -> Gauges {
        let tenants: Vec<_> = self.followed.lock().tenants.values().cloned().collect();
        let mut gauges = Gauges::default();
        for tenant in tenants {
            let state = long_work::lock(&tenant.state);
            if state.news.is_some() {
                let resolved = state.alerts.values().filter(|alert| alert.record.is_resolved).count();
                gauges.resolved += resolved as u64;
                gauges.firing += (state.alerts.len() - resolved) as u64;
                gauges.silences += state.silences.active(self.clock.now()) as u64;
                gauges.dispatched_tenants += 1;
            }
        }
        gauges
    }

    fn new_tenant(&self, id: TenantId) -> Arc<Tenant> {
        let state = Mutex::new(State::new(self.default_setup.read().clone(), self.alert_memory.charge()));
        Arc::new(Tenant {
            id,
            changed: Notify::new(),
            longest_wait: Mutex::default(),
            inbox: Mutex::default(),
            state,
        })
    }

    /// Passes the store's latest changes to their tenants.
    fn follow(&self) -> MutexGuard<'_, Followed> {
        let mut followed = self.followed.lock();
        let table = self.store.view();
        if table.revision() == followed.revision {
            return followed;
        }
        let mut by_tenant = HashMap::<String, Changes>::new();
        let (is_whole, entries): (bool, Box<dyn Iterator<Item = _>>) =
            match table.changed_since(followed.revision) {
                Some(changed) => (false, Box::new(changed)),
                None => (true, Box::new(table.scan("").map(|(key, value)| (key, Some(value))))),
            };
        for (key, value) in entries {
            let Some((tenant, key)) = Key::parse(key) else { continue };
            // A dispatcher knows its own log.
            let change = (!matches!(key, Key::Log(_))).then(|| (key, value.cloned()));
            match by_tenant.get_mut(tenant) {
                Some(changes) => changes.entries.extend(change),
                None => by_tenant.entry(tenant.to_owned()).or_default().entries.extend(change),
            }
        }
        followed.revision = table.revision();
        drop(table);
        if is_whole {
            let names: HashSet<_> = followed.tenants.keys().chain(by_tenant.keys()).cloned().collect();
            names.into_iter().for_each(|name| by_tenant.entry(name).or_default().is_whole = true);
        }
        for (name, changes) in by_tenant {
            let Ok(id) = TenantId::new(&name) else { continue };
            let Followed { tenants, unstarted, .. } = &mut *followed;
            let tenant = tenants.entry(name).or_insert_with(|| {
                let tenant = self.new_tenant(id);
                unstarted.push(tenant.clone());
                tenant
            });
            if changes.is_whole || !changes.entries.is_empty() {
                tenant.inbox.lock().append(changes);
                tenant.changed.notify_one();
            }
        }
        followed
    }
}
