//! A configuration that is ready for use: its routes, templates and integrations.

use std::{collections::HashMap, sync::Arc};

use sextant_alert_receivers::{Courier, Integration, Trust};
use sextant_alert_routing::{Config, Route};
use sextant_alert_templates::Templates;
use sextant_model::{CLUSTER_LABELS, Labels, Scope, place::ORIGIN_LABEL};
use tokio::sync::Semaphore;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::{
    cause::groups_by_cause,
    records::{AlertRecord, TeamConfig, Upload},
};

/// Attempts in flight per integration, so that a burst of groups does not exhaust our sockets or the receiver's.
const ATTEMPTS_MAX: usize = 64;
/// The label by which one of the tenant's receivers gets findings from outside the scope of an alert's team.
const ALL_FINDINGS: (&str, &str) = ("sextant_findings", "all");
/// What applies without any configuration.
pub const SILENT: &str = "route: {receiver: none, group_by: [alertname]}\nreceivers: [{name: none}]\n";

#[derive(Clone)]
pub struct Setup {
    pub config: Arc<Config>,
    pub templates: Arc<Templates>,
    /// It applies only to the alerts in this scope.
    pub owner: Option<Scope>,
    is_object: bool,
    teams: Vec<Arc<Setup>>,
    /// By the id of the route, also those of the teams.
    targets: HashMap<String, Vec<Arc<Target>>>,
}

/// One integration of a route's receiver.
#[derive(Clone)]
pub struct Target {
    pub route: Arc<Route>,
    /// Its notifications hold no findings from outside this scope.
    pub owner: Option<Scope>,
    /// Without this and without an owner, they hold those of the team whose namespace an alert is in.
    pub has_all_findings: bool,
    pub integration: Integration,
    pub templates: Arc<Templates>,
    /// Shared by the routes to this integration.
    pub attempts: Arc<Semaphore>,
    /// Identifies it in the notification log. It survives changes to the route's position and timers, and to the integration's settings.
    pub seed: u64,
}

impl Target {
    /// The key of a group's channel.
    pub fn channel(&self, group: &Labels) -> u64 {
        xxh3_64_with_seed(group.as_bytes(), self.seed)
    }
}

impl Setup {
    pub fn new(config: Config, templates: Templates, trust: &Trust, courier: &Courier) -> Self {
        Self::build(config, Arc::new(templates), trust, courier, None)
    }

    pub fn of_team(team: &TeamConfig, config: Config, templates: Arc<Templates>, courier: &Courier) -> Self {
        Self::build(config, templates, &Trust::Tenant, courier, Some(team))
    }

    fn build(
        config: Config,
        templates: Arc<Templates>,
        trust: &Trust,
        courier: &Courier,
        team: Option<&TeamConfig>,
    ) -> Self {
        let owner = team.and_then(TeamConfig::scope);
        let is_object = team.is_some_and(TeamConfig::is_object);
        let team = team.map_or("", |team| &team.name);
        let mut receivers = HashMap::new();
        for receiver in &config.receivers {
            let integrations = courier.integrations(&config.global, receiver, trust).into_iter();
            let limited = integrations.map(|one| (one, Arc::new(Semaphore::new(ATTEMPTS_MAX))));
            receivers.insert(receiver.name(), limited.collect::<Vec<_>>());
        }
        let (label, value) = ALL_FINDINGS;
        let opted_in =
            config.receivers.iter().filter(|one| one.labels().get(label).is_some_and(|own| own == value));
        let opted_in = Vec::from_iter(opted_in.map(|receiver| receiver.name()));
        let (mut targets, mut twins) = (HashMap::new(), HashMap::new());
        for route in config.route.all() {
            let twin = *twins.entry((&route.key, &route.receiver)).and_modify(|n| *n += 1).or_insert(0u32);
            let target = |(integration, attempts): &(Integration, Arc<Semaphore>)| {
                let (kind, index) = (integration.name(), integration.index());
                let name = format!("{team}{}\0{}\0{twin}\0{kind}\0{index}", route.key, route.receiver);
                Arc::new(Target {
                    route: route.clone(),
                    owner: owner.clone(),
                    has_all_findings: opted_in.contains(&route.receiver.as_str()),
                    integration: integration.clone(),
                    templates: templates.clone(),
                    attempts: attempts.clone(),
                    seed: xxh3_64(name.as_bytes()),
                })
            };
            let integrations = receivers.get(route.receiver.as_str()).into_iter().flatten();
            targets.insert(route.id.clone(), integrations.map(target).collect());
        }
        Self { config: Arc::new(config), templates, owner, is_object, teams: Vec::new(), targets }
    }

    /// The same routes for the owner of `team`.
    pub fn owned_by(&self, team: &TeamConfig) -> Self {
        let mut setup = Self { owner: team.scope(), ..self.clone() };
        setup
            .targets
            .values_mut()
            .flatten()
            .for_each(|target| Arc::make_mut(target).owner.clone_from(&setup.owner));
        setup
    }

    pub fn with_teams(&self, teams: Vec<Arc<Self>>) -> Self {
        let mut merged = Self { teams, ..self.clone() };
        merged.targets.extend(merged.teams.iter().flat_map(|team| team.targets.clone()));
        merged
    }

    /// The teams' configurations, and then the tenant's.
    pub fn parts(&self) -> impl Iterator<Item = &Self> {
        self.teams.iter().map(Arc::as_ref).chain([self])
    }

    /// Whether this part applies to an alert. For an object, the alert's origin counts as its cluster, unless a scoped sender has set it.
    pub fn applies(&self, labels: &Labels, record: &AlertRecord) -> bool {
        let origin = labels.get(ORIGIN_LABEL).filter(|_| self.is_object && record.owner.is_empty());
        let label = |name: &str| origin.filter(|_| name == CLUSTER_LABELS[0]).or(labels.get(name));
        self.owner.as_ref().is_none_or(|owner| owner.contains_labels(label))
    }

    /// The routes that take an alert. No part keeps it from another.
    pub fn routes(&self, labels: &Labels, record: &AlertRecord) -> Vec<&Arc<Route>> {
        let applying = self.parts().filter(|part| part.applies(labels, record));
        let routing = applying.filter(|part| !part.config.route.receiver.is_empty());
        routing.flat_map(|part| part.config.route.matching(labels)).collect()
    }

    /// Takes all alerts and sends nothing.
    pub fn silent() -> Self {
        let config = Config::parse(SILENT).expect("a valid constant");
        Self::new(config, Templates::default(), &Trust::Tenant, &Courier::default())
    }

    /// Loads a stored upload. An address that the operator has forbidden since fails at each attempt, and the rest keeps working.
    pub fn of_upload(upload: &Upload, courier: &Courier) -> Result<Self, String> {
        let config = Config::parse(&upload.config).map_err(|error| error.to_string())?;
        let templates = Templates::parse(&upload.template_files).map_err(|error| error.to_string())?;
        Ok(Self::new(config, templates, &Trust::Tenant, courier))
    }

    /// The types of the integrations that routes use.
    pub fn integration_names(&self) -> impl Iterator<Item = &'static str> {
        self.targets.values().flatten().map(|target| target.integration.name())
    }

    pub fn groups_by_cause(&self) -> bool {
        self.targets.values().flatten().any(|target| groups_by_cause(&target.route))
    }

    pub fn targets(&self, route: &Route) -> &[Arc<Target>] {
        self.targets.get(&route.id).map_or(&[], Vec::as_slice)
    }
}

/// A duration in the unit of our times.
pub fn millis(duration: std::time::Duration) -> i64 {
    // Leaves room to add it to any time.
    duration.as_millis().min(1 << 60) as i64
}
