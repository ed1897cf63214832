//! Names the workload of each pod, as the built-in rules and the table `resources` do.

use std::{
    collections::{BTreeSet, HashMap},
    sync::LazyLock,
};

use regex::Regex;
use serde::Serialize;
use sextant_model::{Labels, quote::quote};

use super::filter::{Filter, label};
use crate::{MINUTE, Result, SECOND, load::ends::any_of};

/// What Kubernetes appends to the name of a Deployment, and of a CronJob, for the objects that own their pods.
pub(super) const TEMPLATE_HASH: &str = "-[4-9bcdf]{5,10}";
pub(super) const SCHEDULED_TIME: &str = "-[0-9]{8}";
const RANDOM: &str = "-[2-9b-df-hj-np-tv-z]{5}";
/// Kubernetes shortens long names before it adds a suffix.
const PREFIX_CHARS: usize = 40;
const LOOKBACK: i64 = 5 * MINUTE;
/// The kinds that may have an owner, each with its name in metrics and its label.
pub(super) const OWNED: [[&str; 3]; 3] = [
    ["ReplicaSet", "replicaset", "replicaset"],
    ["ReplicationController", "replicationcontroller", "replicationcontroller"],
    ["Job", "job", "job_name"],
];
/// With more controllers than this, the owners of all are read.
const NAMED_MAX: usize = 200;
const OWNER_BYTES: usize = 400;

static OF_DEPLOYMENT: LazyLock<Regex> = LazyLock::new(|| before(TEMPLATE_HASH));
static OF_CRON_JOB: LazyLock<Regex> = LazyLock::new(|| before(SCHEDULED_TIME));

/// A workload, or without a kind a service whose workload is not known. Unknown parts are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(super) struct Id {
    /// It comes first, so that namesakes are neighbours in a sorted map.
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// Only outside Kubernetes.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub environment: String,
}

pub(super) struct Pod {
    pub name: String,
    pub workload: Id,
    /// The kind and the name of its direct owner.
    pub controller: [String; 2],
}

/// The workloads of the controllers that have a series about their owners. One without an owner is its own.
#[derive(Default)]
pub(super) struct Owners(HashMap<Id, Id>);

impl Owners {
    /// `names` narrows the read, unless it is empty. `over` turns a selector into a vector.
    async fn read(
        filter: &Filter<'_>,
        names: &BTreeSet<&str>,
        over: &(dyn Fn(String) -> String + Sync),
    ) -> Result<Self> {
        let selectors = OWNED.map(|[_, metric, label]| {
            let named = if names.is_empty() { String::new() } else { format!("{label}=~{}", any_of(names)) };
            over(filter.select(&format!("kube_{metric}_owner"), &named))
        });
        let query = format!(
            "group by (cluster, namespace, replicaset, replicationcontroller, job_name, owner_kind, owner_name, owner_is_controller) ({})",
            selectors.join(" or ")
        );
        let mut owners = HashMap::new();
        for (labels, _) in filter.instant(&query).await? {
            filter.reader.reserve(OWNER_BYTES)?;
            let Some(own) = controller_of(&labels) else { continue };
            let [kind, name] = ["owner_kind", "owner_name"].map(|name| label(&labels, name));
            // Older versions of `kubectl create job --from` do not mark the CronJob as the controller.
            if !matches!(name, "" | "<none>")
                && (label(&labels, "owner_is_controller") != "false" || kind == "CronJob")
            {
                owners.insert(own, Id::at(&labels, kind, name));
            } else {
                owners.entry(own.clone()).or_insert(own);
            }
        }
        Ok(Self(owners))
    }

    /// Without a series about its owners, a controller's name tells.
    pub(super) fn workload_of(&self, controller: &Id) -> Id {
        let guess = || {
            let (kind, name) = match &*controller.kind {
                "ReplicaSet" => ("Deployment", stem(&OF_DEPLOYMENT, &controller.name)?),
                "Job" => ("CronJob", stem(&OF_CRON_JOB, &controller.name)?),
                _ => return None,
            };
            Some(Id { kind: kind.to_owned(), name: name.to_owned(), ..controller.clone() })
        };
        self.0.get(controller).cloned().or_else(guess).unwrap_or_else(|| controller.clone())
    }

    /// Each Job, with its workload.
    pub(super) fn jobs(&self) -> impl Iterator<Item = (&Id, &Id)> {
        self.0.iter().filter(|(controller, _)| controller.kind == "Job")
    }
}

/// The one of the [`OWNED`] kinds that a series is about.
pub(super) fn controller_of(labels: &Labels) -> Option<Id> {
    OWNED.iter().find_map(|[kind, _, name]| Some(Id::at(labels, kind, labels.get(name)?)))
}

impl Id {
    /// In the cluster and the namespace of a series.
    pub(super) fn at(labels: &Labels, kind: &str, name: &str) -> Self {
        let [name, cluster, namespace, kind] =
            [name, label(labels, "cluster"), label(labels, "namespace"), kind].map(str::to_owned);
        Self { name, cluster, namespace, kind, environment: String::new() }
    }

    pub(super) fn is_batch(&self) -> bool {
        self.kind.ends_with("Job")
    }

    /// A regular expression for the usual names of its pods.
    fn pod_pattern(&self) -> Option<String> {
        let suffix = match &*self.kind {
            "Deployment" | "Rollout" => format!("{TEMPLATE_HASH}{RANDOM}"),
            "CronJob" => format!("{SCHEDULED_TIME}{RANDOM}"),
            "StatefulSet" => "-[0-9]+".to_owned(),
            "DaemonSet" | "ReplicaSet" | "Job" => RANDOM.to_owned(),
            _ => return None,
        };
        Some(escape(&self.name) + &suffix)
    }
}

impl Pod {
    fn of(info: &Labels, owners: &Owners) -> Self {
        let [name, kind, owner] = ["pod", "created_by_kind", "created_by_name"].map(|name| label(info, name));
        let (top_kind, top) = match kind {
            "" | "<none>" => ("Pod", name),
            "Node" => {
                ("Pod", name.strip_suffix(owner).and_then(|rest| rest.strip_suffix('-')).unwrap_or(name))
            }
            _ => (kind, owner),
        };
        let controller = [kind, owner].map(str::to_owned);
        Self { name: name.to_owned(), workload: owners.workload_of(&Id::at(info, top_kind, top)), controller }
    }
}

/// The pods at the end of the range, and the owners of at least their controllers. `pattern` is a regular expression for their names.
pub(super) async fn current(filter: &Filter<'_>, pattern: Option<&str>) -> Result<(Vec<Pod>, Owners)> {
    read(filter, pattern, &|selector| selector).await
}

/// The pods that existed at some time of the range.
pub(super) async fn during(filter: &Filter<'_>, pattern: &str) -> Result<Vec<Pod>> {
    let seconds = (filter.end - filter.start + LOOKBACK) / SECOND;
    Ok(read(filter, Some(pattern), &|selector| format!("last_over_time({selector}[{seconds}s])")).await?.0)
}

/// A regular expression for at least the pods of workloads with these names.
pub(super) fn starting_with<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let prefixes = names.into_iter().map(|name| escape(&String::from_iter(name.chars().take(PREFIX_CHARS))));
    format!("({}).*", Vec::from_iter(BTreeSet::from_iter(prefixes)).join("|"))
}

/// The alternatives of a regular expression for some pods. The usual patterns stay short and cover later pods too, so they come first.
pub(super) fn alternatives<'a>(
    workloads: impl Iterator<Item = &'a Id>,
    pods: &BTreeSet<String>,
) -> Vec<String> {
    let mut usual = Vec::from_iter(BTreeSet::from_iter(workloads.filter_map(Id::pod_pattern)));
    let covered = Regex::new(&format!("^({})$", usual.join("|"))).ok();
    let others = pods.iter().filter(|pod| covered.as_ref().is_none_or(|covered| !covered.is_match(pod)));
    usual.extend(others.map(|pod| escape(pod)));
    usual
}

/// Hyphens stay readable, since people see these patterns in queries.
pub(super) fn escape(name: &str) -> String {
    Vec::from_iter(name.split('-').map(regex::escape)).join("-")
}

async fn read(
    filter: &Filter<'_>,
    pattern: Option<&str>,
    over: &(dyn Fn(String) -> String + Sync),
) -> Result<(Vec<Pod>, Owners)> {
    let named = pattern.map(|pattern| format!("pod=~{}", quote(pattern))).unwrap_or_default();
    let infos = over(filter.select("kube_pod_info", &named));
    let query = format!("group by (cluster, namespace, pod, created_by_kind, created_by_name) ({infos})");
    let infos = filter.instant(&query).await?;
    let owned = infos
        .iter()
        .filter(|(info, _)| OWNED.iter().any(|[kind, ..]| *kind == label(info, "created_by_kind")));
    let names = BTreeSet::from_iter(owned.map(|(info, _)| label(info, "created_by_name")));
    let owners = match (pattern, names.len()) {
        (Some(_), 0) => Owners::default(),
        (Some(_), ..=NAMED_MAX) => Owners::read(filter, &names, over).await?,
        _ => Owners::read(filter, &BTreeSet::new(), over).await?,
    };
    let pods = infos.iter().map(|(info, _)| Pod::of(info, &owners));
    Ok((pods.filter(|pod| !pod.name.is_empty()).collect(), owners))
}

fn before(suffix: &str) -> Regex {
    Regex::new(&format!("{suffix}$")).expect("it is a valid constant")
}

fn stem<'a>(suffix: &Regex, name: &'a str) -> Option<&'a str> {
    Some(&name[..suffix.find(name)?.start()]).filter(|stem| !stem.is_empty())
}

/// The name of the workload that owns a Job, if no series tells.
pub(super) fn workload_of_job(job: &str) -> &str {
    stem(&OF_CRON_JOB, job).unwrap_or(job)
}
