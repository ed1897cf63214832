//! Finds the workloads behind the names in the series of requests and in alerts.
//!
//! Most names are a workload's own. For the others, the first of these that gives an answer applies: the pods that send the
//! service's spans, the only workload with the name if the place is missing, and the aliases that the diagnosis reads from objects.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::Value;
use sextant_checks::{Directory, Name, Snapshot};
use sextant_kubernetes::{ObjectFilter, workload_of_name};

use super::{
    filter::{Filter, fits},
    inventory::{Inventory, RECENT},
    owners::{self, Id, Pod},
};
use crate::{
    MINUTE, Result,
    load::{
        rows::for_each,
        scope::{between, literal, literals, queried},
    },
    sources::{Identity, Requests},
};

/// A span's environment in SQL.
pub(super) const ENVIRONMENT: &str =
    "coalesce(resource['deployment.environment.name'], resource['deployment.environment'])";
/// The spans of a service that was idle for [`RECENT`] are few, so this much of them is searched.
const IDLE: i64 = 60 * MINUTE;
/// Of the names that are no workload's, and of the namespaces whose objects are read for them.
const NAMES_MAX: usize = 2000;
const NAMESPACES_MAX: usize = 200;
const SENDERS_MAX: usize = 20_000;
const SENDER_BYTES: usize = 400;
const KINDS: [&str; 5] = ["DaemonSet", "Deployment", "Rollout", "Service", "StatefulSet"];

/// The names to resolve, each with its names in spans. One without any is matched only by its own name.
#[derive(Default)]
pub(super) struct Wanted(BTreeMap<Identity, BTreeSet<String>>);

#[derive(Default)]
pub(super) struct Homes(BTreeMap<Identity, Vec<Id>>);

/// A process that has sent spans. Unknown parts are empty.
pub(super) struct Sender {
    pub cluster: String,
    pub namespace: String,
    pub environment: String,
    pub service: String,
    pub pod: String,
}

impl Wanted {
    pub(super) fn add_server(&mut self, requests: &Requests) {
        let services = self.0.entry(requests.server.clone()).or_default();
        // A callee without figures of its own sends no spans.
        if !requests.by_callers {
            services.extend(requests.services.iter().cloned());
            services.insert(requests.server.workload.clone());
        }
    }

    pub(super) fn add_service(&mut self, name: Identity) {
        let service = name.workload.clone();
        self.0.entry(name).or_default().insert(service);
    }
}

impl Homes {
    pub(super) fn of(&self, name: &Identity) -> &[Id] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    /// Keeps the workloads that `find` gives, and leaves the other names in `wanted`.
    fn settle(&mut self, wanted: &mut Wanted, find: impl Fn(&Identity, &BTreeSet<String>) -> BTreeSet<Id>) {
        wanted.0.retain(|name, services| {
            let found = find(name, services);
            if found.is_empty() {
                return true;
            }
            self.0.insert(name.clone(), found.into_iter().collect());
            false
        });
    }
}

pub(super) fn as_service(name: &Identity) -> Id {
    let Identity { cluster, namespace, workload, environment } = name.clone();
    Id { name: workload, cluster, namespace, kind: String::new(), environment }
}

pub(super) async fn resolve(filter: &Filter<'_>, inventory: &mut Inventory, mut wanted: Wanted) -> Homes {
    let mut homes = Homes::default();
    homes.settle(&mut wanted, |name, _| in_place(inventory, name, &name.workload));
    wanted
        .0
        .retain(|name, services| !services.is_empty() && filter.may_contain(&name.cluster, &name.namespace));
    if wanted.0.is_empty() || inventory.entries.is_empty() {
        return homes;
    }
    if let Some(first_left) = wanted.0.keys().nth(NAMES_MAX).cloned() {
        wanted.0.split_off(&first_left);
        inventory
            .warnings
            .push(format!("workloads were sought for only {NAMES_MAX} services; choose a cluster"));
    }

    let senders = recent_senders(filter, &wanted).await;
    let senders = inventory.for_health(senders, "the pods that send spans");
    if senders.len() >= SENDERS_MAX {
        inventory.warnings.push(format!("only {SENDERS_MAX} senders of spans were read; choose a cluster"));
    }
    let unplaced = namesakes(filter, &wanted, &senders).await;
    let unplaced = inventory.for_health(unplaced, "the pods of services without a cluster or namespace");
    let (mut by_workload, mut by_pod) = (HashMap::<_, Vec<_>>::new(), HashMap::<_, Vec<_>>::new());
    for Pod { name, workload, .. } in &unplaced {
        by_workload.entry(&*workload.name).or_default().push(workload);
        by_pod.entry(&**name).or_default().push(workload);
    }
    let anywhere = |index: &HashMap<&str, Vec<&Id>>, name: &Identity, key: &str| {
        let all = index.get(key).into_iter().flatten();
        let near = all.filter(|id| fits(&name.cluster, &id.cluster) && fits(&name.namespace, &id.namespace));
        BTreeSet::from_iter(near.map(|id| (*id).clone()))
    };
    let owners_of = |name: &Identity, pod: &str| {
        // The workload of a pod that is gone follows from its generated name.
        let guess = workload_of_name(pod, "");
        let [known, guessed] = match is_placed(name) {
            true => {
                let known = inventory.owners([&name.cluster, &name.namespace], pod).cloned().collect();
                [known, in_place(inventory, name, guess)]
            }
            false => [anywhere(&by_pod, name, pod), anywhere(&by_workload, name, guess)],
        };
        if known.is_empty() { guessed } else { known }
    };
    let mut by_service = HashMap::<_, Vec<_>>::new();
    for sender in senders.iter().filter(|sender| !sender.pod.is_empty()) {
        by_service.entry([&*sender.cluster, &*sender.namespace, &*sender.service]).or_default().push(sender);
    }
    homes.settle(&mut wanted, |name, services| {
        let mut found = BTreeSet::new();
        for service in services {
            let own = by_service.get(&[&*name.cluster, &*name.namespace, &**service]).into_iter().flatten();
            for sender in own.filter(|sender| fits(&name.environment, &sender.environment)) {
                found.extend(owners_of(name, &sender.pod));
            }
        }
        found
    });
    // With an environment and no pod, it runs outside Kubernetes.
    homes.settle(&mut wanted, |name, services| match is_placed(name) || !name.environment.is_empty() {
        true => BTreeSet::new(),
        false => without_jobs(anywhere(&by_workload, name, plain_name(name, services))),
    });

    wanted.0.retain(|name, _| is_placed(name));
    let aliases = aliases(filter, &wanted, &mut inventory.warnings).await;
    let aliases = inventory.for_health(aliases, "the objects that name services");
    homes.settle(&mut wanted, |name, _| {
        aliases
            .get(name)
            .into_iter()
            .flatten()
            .flat_map(|workload| in_place(inventory, name, workload))
            .collect()
    });
    homes
}

/// The distinct senders of the spans that meet a SQL condition.
pub(super) async fn senders(filter: &Filter<'_>, condition: &str) -> Result<Vec<Sender>> {
    let statement = format!(
        "SELECT DISTINCT cluster, namespace, {ENVIRONMENT} AS environment, service_name, pod FROM spans WHERE {condition} \
        ORDER BY 1, 2, 3, 4, 5 LIMIT {SENDERS_MAX}"
    );
    let mut senders = Vec::new();
    for_each(filter.reader, &[statement], |row| {
        let text = |column| row.text(column).map(str::to_owned);
        senders.push(Sender {
            cluster: text("cluster")?,
            namespace: text("namespace")?,
            environment: text("environment")?,
            service: text("service_name")?,
            pod: text("pod")?,
        });
        Ok(SENDER_BYTES)
    })
    .await?;
    Ok(senders)
}

/// The workloads whose pods send spans under a name. It may have no series of requests, as when it only makes calls.
pub(super) async fn sending(filter: &Filter<'_>, inventory: &Inventory, name: &str) -> Result<BTreeSet<Id>> {
    let time = between(&((filter.end - IDLE).max(0)..=filter.end));
    let mut found = BTreeSet::new();
    for sender in senders(filter, &format!("{time} AND service_name = {}", literal(name))).await? {
        found.extend(inventory.owners([&sender.cluster, &sender.namespace], &sender.pod).cloned());
    }
    Ok(found)
}

/// Without the `service.namespace` that it has outside Kubernetes.
fn plain_name<'a>(name: &'a Identity, services: &BTreeSet<String>) -> &'a str {
    name.workload
        .split_once(':')
        .map(|(_, plain)| plain)
        .filter(|plain| services.contains(*plain))
        .unwrap_or(&name.workload)
}

fn is_placed(name: &Identity) -> bool {
    !name.cluster.is_empty() && !name.namespace.is_empty()
}

/// The workload with a name in exactly the place of a service.
fn in_place(inventory: &Inventory, service: &Identity, name: &str) -> BTreeSet<Id> {
    let here =
        inventory.named(name).filter(|id| id.cluster == service.cluster && id.namespace == service.namespace);
    here.min_by_key(|id| id.is_batch()).cloned().into_iter().collect()
}

/// A job does not get the requests of its namesake.
fn without_jobs(mut workloads: BTreeSet<Id>) -> BTreeSet<Id> {
    if !workloads.iter().all(Id::is_batch) {
        workloads.retain(|id| !id.is_batch());
    }
    workloads
}

async fn recent_senders(filter: &Filter<'_>, wanted: &Wanted) -> Result<Vec<Sender>> {
    let mut silent = BTreeSet::new();
    for (name, services) in &wanted.0 {
        silent.extend(
            services.iter().map(|service| [&name.cluster, &name.namespace, service].map(String::clone)),
        );
    }
    let mut found = Vec::new();
    for window in [RECENT, IDLE] {
        if silent.is_empty() {
            break;
        }
        let column = |index: usize, name: &str| {
            let values = BTreeSet::from_iter(silent.iter().map(|key| &key[index]));
            let absent = if values.iter().any(|value| value.is_empty()) {
                format!(" OR {name} IS NULL")
            } else {
                String::new()
            };
            format!("({name} IN ({}){absent})", literals(values))
        };
        let time = between(&((filter.end - window).max(0)..=filter.end));
        let condition =
            [time, column(0, "cluster"), column(1, "namespace"), column(2, "service_name")].join(" AND ");
        let key = |sender: &Sender| [&sender.cluster, &sender.namespace, &sender.service].map(String::clone);
        let mut new = senders(filter, &condition).await?;
        new.retain(|sender| silent.contains(&key(sender)));
        for sender in &new {
            silent.remove(&key(sender));
        }
        found.append(&mut new);
    }
    Ok(found)
}

/// The pods that may belong to a service without a full place. They are sought everywhere, so that the filter does not decide.
async fn namesakes(filter: &Filter<'_>, wanted: &Wanted, senders: &[Sender]) -> Result<Vec<Pod>> {
    let own = wanted
        .0
        .iter()
        .filter(|(name, _)| !is_placed(name))
        .map(|(name, services)| plain_name(name, services));
    let unplaced = senders.iter().filter(|sender| sender.cluster.is_empty() || sender.namespace.is_empty());
    let names = BTreeSet::from_iter(
        own.chain(unplaced.map(|sender| workload_of_name(&sender.pod, ""))).filter(|name| !name.is_empty()),
    );
    if names.is_empty() {
        return Ok(Vec::new());
    }
    Ok(owners::current(&filter.everywhere(), Some(&owners::starting_with(names))).await?.0)
}

/// The names of the workloads behind Services, the labels of applications and `OTEL_SERVICE_NAME`.
async fn aliases(
    filter: &Filter<'_>,
    wanted: &Wanted,
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<Identity, BTreeSet<String>>> {
    let mut places =
        Vec::from_iter(BTreeSet::from_iter(wanted.0.keys().map(|name| [&name.cluster, &name.namespace])));
    if places.len() > NAMESPACES_MAX {
        places.truncate(NAMESPACES_MAX);
        warnings.push(format!(
            "the objects of only {NAMESPACES_MAX} namespaces were searched for services' names"
        ));
    } else if places.is_empty() {
        return Ok(BTreeMap::new());
    }
    let [clusters, namespaces] = [0, 1]
        .map(|part| Vec::from_iter(BTreeSet::from_iter(places.iter().map(|place| place[part].clone()))));
    let kinds = KINDS.map(str::to_owned).into();
    let objects = ObjectFilter { clusters, namespaces, kinds, ..ObjectFilter::default() };
    let (versions, mut found) = (filter.reader.state(&objects, filter.end).await?, BTreeMap::new());
    for [cluster, namespace] in places {
        let here = versions.iter().filter(|one| one.id.cluster == *cluster && one.id.namespace == *namespace);
        let objects = Vec::from_iter(here.filter_map(|one| serde_json::from_str::<Value>(&one.object).ok()));
        let snapshot =
            Snapshot { objects: vec![queried("sql", String::new(), objects)], ..Snapshot::default() };
        let directory = Directory::new(&snapshot);
        let aliases = directory.aliases();
        for name in wanted.0.keys().filter(|name| name.cluster == *cluster && name.namespace == *namespace) {
            let service = Name { namespace: namespace.clone(), name: name.workload.clone() };
            let stated =
                || directory.objects_of(&service, &service).into_iter().map(|object| object.name).collect();
            found.insert(name.clone(), aliases.get(&service).cloned().unwrap_or_else(stated));
        }
    }
    Ok(found)
}
