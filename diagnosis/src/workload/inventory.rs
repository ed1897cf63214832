//! Joins what is known about the workloads of a place. Every route reads this, so they cannot differ in identity or health (ADR 58).
//!
//! **Architecture Invariant:** a workload's health depends only on the end of the range, and not on the filter or the detail.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::{FutureExt, join};
use sextant_model::{Gaps, Labels};

use super::{
    alerts,
    filter::{Filter, fits},
    names::{self, Homes},
    owners::{self, Id, Owners},
    state::{self, State},
    unmatched,
};
use crate::{
    MINUTE, Result,
    sources::{self, Identity, Read, Requests, Split},
};

/// The requests that decide the health.
pub(super) const RECENT: i64 = 5 * MINUTE;
/// Of a pod in the inventory, and of a workload with its part of the response.
const POD_BYTES: usize = 400;
const ENTRY_BYTES: usize = 2000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Health,
    /// Also the numbers of requests in the range.
    Counts,
    /// Also percentiles, CPU and memory.
    Usage,
}

#[derive(Default)]
pub(super) struct Entry {
    pub state: State,
    /// The requests of the last [`RECENT`], and those of the range. Several sources may have counted the same.
    pub recent: Vec<Requests>,
    pub requests: Vec<Requests>,
    /// The firing alerts about it.
    pub alerts: Vec<Labels>,
    /// The incidents that it has caused, each as its worst active alert.
    pub caused: BTreeSet<Labels>,
    /// Its metrics that look like requests, but belong to no source.
    pub unmatched: BTreeSet<String>,
    /// Whether only Jobs have its pods.
    pub runs_jobs: bool,
}

#[derive(Default)]
pub(super) struct Inventory {
    /// Those that are in the place, or that name none.
    pub entries: BTreeMap<Id, Entry>,
    /// The workloads of the pods with each name.
    pub pods: HashMap<String, Vec<Id>>,
    pub controllers: Owners,
    /// The first read that failed, of those that health depends on.
    pub unread: Option<&'static str>,
    /// The clusters whose objects no agent watches.
    pub unwatched: BTreeSet<String>,
    pub warnings: Vec<String>,
}

impl Entry {
    /// Its names in the series of requests.
    pub(super) fn services(&self) -> BTreeSet<&str> {
        self.recent.iter().chain(&self.requests).flat_map(|one| &one.services).map(String::as_str).collect()
    }

    /// Callers also name databases and hosts that are no workloads.
    pub(super) fn is_listed(&self, id: &Id) -> bool {
        !id.kind.is_empty()
            || !self.alerts.is_empty()
            || !self.unmatched.is_empty()
            || self.recent.iter().chain(&self.requests).any(|one| !one.by_callers)
    }
}

impl Inventory {
    /// It fails if the pods cannot be listed. Any other failure is a warning.
    pub(super) async fn read(filter: &Filter<'_>, detail: Detail) -> Result<Self> {
        let (pods, controllers) = owners::current(filter, None).await?;
        let mut this = Self::default();
        // A Job outlives its pods.
        for (_, workload) in controllers.jobs() {
            this.entries.entry(workload.clone()).or_default().runs_jobs = true;
        }
        for pod in pods {
            filter.reader.reserve(POD_BYTES)?;
            let first = || Entry { runs_jobs: true, ..Entry::default() };
            this.entries.entry(pod.workload.clone()).or_insert_with(first).runs_jobs &=
                pod.controller[0] == "Job";
            this.pods.entry(pod.name).or_default().push(pod.workload);
        }
        this.controllers = controllers;
        let recent = Read { start: filter.end - RECENT, ..filter.requests(Split::Workload) };
        let whole = Read { has_quantiles: detail == Detail::Usage, ..filter.requests(Split::Workload) };
        let whole = async {
            match detail {
                Detail::Health => Ok(Vec::new()),
                _ => sources::requests(filter.reader, &whole).await,
            }
        };
        let (states, recent, whole, of_rules, incidents, unmatched) = join!(
            state::read(filter, detail).boxed(),
            sources::requests(filter.reader, &recent).boxed(),
            whole.boxed(),
            alerts::of_rules(filter).boxed(),
            alerts::incidents(filter).boxed(),
            unmatched::read(filter).boxed(),
        );
        states.add_to(&mut this);
        let recent = this.for_health(recent, "the recent requests");
        let whole = this.for_figures(whole, "the requests");
        let of_rules = this.for_health(of_rules, "the alerts");
        let incidents = this.for_health(incidents, "the incidents");
        let firing = alerts::firing(&of_rules, &incidents);

        let mut wanted = names::Wanted::default();
        recent.iter().chain(&whole).for_each(|requests| wanted.add_server(requests));
        firing.iter().for_each(|alert| alerts::add_names(filter, alert, &mut wanted));
        let homes = names::resolve(filter, &mut this, wanted).boxed().await;
        for requests in recent {
            if let Some(entry) = this.entry_of(filter, &homes, &requests.server) {
                entry.recent.push(requests);
            }
        }
        for requests in whole {
            if let Some(entry) = this.entry_of(filter, &homes, &requests.server) {
                entry.requests.push(requests);
            }
        }
        let unmatched = this.for_health(unmatched, "the metrics that no source knows");
        unmatched::add_to(&mut this, filter, &unmatched);
        alerts::add_to(&mut this, filter, &homes, firing, incidents.causes);
        for (_, entry) in this.entries.iter_mut().filter(|(id, _)| this.unwatched.contains(&id.cluster)) {
            entry.state.unknown = Some("the objects of its cluster are not watched".to_owned());
        }
        filter.reader.reserve(this.entries.len() * ENTRY_BYTES)?;
        let tenants = filter.reader.origin().map(|(tenants, _)| tenants).unwrap_or_default();
        if Gaps::of(&tenants).is_some_and(|gaps| gaps.count() > 0) {
            this.unread.get_or_insert("all stored data");
        }
        Ok(this)
    }

    /// The workloads and services with a name, in any place.
    pub(super) fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Id> {
        let first = Id { name: name.to_owned(), ..Id::default() };
        self.entries.range(first..).map(|(id, _)| id).take_while(move |id| id.name == name)
    }

    /// The workloads of the pods with a name. An empty cluster or namespace stands for any.
    pub(super) fn owners<'a>(
        &'a self,
        [cluster, namespace]: [&'a str; 2],
        pod: &str,
    ) -> impl Iterator<Item = &'a Id> + use<'a> {
        let all = self.pods.get(pod).into_iter().flatten();
        all.filter(move |id| fits(cluster, &id.cluster) && fits(namespace, &id.namespace))
    }

    /// Without this read, no workload counts as healthy.
    pub(super) fn for_health<T: Default>(&mut self, read: Result<T>, what: &'static str) -> T {
        if read.is_err() {
            self.unread.get_or_insert(what);
        }
        self.for_figures(read, what)
    }

    pub(super) fn for_figures<T: Default>(&mut self, read: Result<T>, what: &str) -> T {
        super::or_warn(read, what, &mut self.warnings)
    }

    /// The requests of a service that several workloads serve cannot be divided, so it stays an entry of its own.
    pub(super) fn entry_of(
        &mut self,
        filter: &Filter<'_>,
        homes: &Homes,
        server: &Identity,
    ) -> Option<&mut Entry> {
        let id = match homes.of(server) {
            [only] => only.clone(),
            _ => names::as_service(server),
        };
        let is_wanted = !id.name.is_empty() && filter.may_contain(&id.cluster, &id.namespace);
        is_wanted.then(|| self.entries.entry(id).or_default())
    }
}
