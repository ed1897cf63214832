//! Lists workloads with their health and their figures.

use std::collections::{BTreeSet, HashSet};

use serde::Serialize;
use serde_json::json;
use sextant_server::Params;

use super::{
    Answer,
    filter::Filter,
    health::Verdict,
    inventory::{Detail, Entry, Inventory},
    owners::{self, Id},
    state::{Schedule, State},
    traffic::{self, Figures},
};
use crate::{SignalReader, sources::combined};

const WORKLOADS_MAX: usize = 20_000;

/// A workload as the list and its page show it.
#[derive(Serialize)]
pub(super) struct Row<'a> {
    #[serde(flatten)]
    pub id: &'a Id,
    pub services: BTreeSet<&'a str>,
    #[serde(flatten)]
    pub verdict: Verdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    ready: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    desired: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restarts: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    requests: Option<Figures>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    unmatched_metrics: BTreeSet<&'a String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<&'a Schedule>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    muted: bool,
}

impl<'a> Row<'a> {
    /// The sum of some workloads, under one name.
    pub(super) fn new(
        filter: &Filter<'_>,
        inventory: &Inventory,
        id: &'a Id,
        parts: &[(&'a Id, &'a Entry)],
    ) -> Self {
        let sum = |figure: fn(&State) -> Option<f64>| {
            parts.iter().filter_map(|(_, entry)| figure(&entry.state)).reduce(|a, b| a + b)
        };
        let count = |figure| sum(figure).map(|count| count as u64);
        let verdicts = parts.iter().map(|(_, entry)| Verdict::of(entry, inventory.unread));
        let counted = Vec::from_iter(parts.iter().flat_map(|(_, entry)| traffic::counted(&entry.requests)));
        let timed = Vec::from_iter(parts.iter().flat_map(|(_, entry)| traffic::timed(&entry.requests)));
        let served = combined(&counted).filter(|total| total.requests > 0.0);
        Self {
            id,
            services: parts.iter().flat_map(|(_, entry)| entry.services()).collect(),
            verdict: Verdict::worst(verdicts.collect()),
            ready: count(|state| state.ready),
            desired: count(|state| state.desired),
            restarts: count(|state| state.desired.and(Some(state.restarts))),
            cpu: sum(|state| state.cpu),
            memory: sum(|state| state.memory),
            requests: served.map(|total| Figures::of(&total, &timed, filter)),
            unmatched_metrics: parts.iter().flat_map(|(_, entry)| &entry.unmatched).collect(),
            schedule: if let [(_, only)] = parts { only.state.schedule.as_ref() } else { None },
            muted: !parts.is_empty() && parts.iter().all(|(_, entry)| entry.state.is_muted),
        }
    }
}

pub(super) async fn answer(reader: &dyn SignalReader, params: &Params) -> Answer {
    let filter = Filter::new(reader, params)?;
    let has_usage =
        params.get("usage").is_none_or(str::is_empty) || params.flag("usage", "expected true or false")?;
    let limit = params.limit("limit")?.unwrap_or(WORKLOADS_MAX).min(WORKLOADS_MAX);
    let mut inventory =
        Inventory::read(&filter, if has_usage { Detail::Usage } else { Detail::Health }).await?;
    let mut warnings = std::mem::take(&mut inventory.warnings);
    let with_pod = match params.get("pod").filter(|part| !part.is_empty()) {
        Some(part) => {
            let pods =
                owners::during(&filter, &format!(".*{}.*", owners::escape(&part.to_lowercase()))).await?;
            Some(HashSet::<Id>::from_iter(pods.into_iter().map(|pod| pod.workload)))
        }
        None => None,
    };
    let listed = inventory.entries.iter().filter(|(id, entry)| {
        filter.contains(&id.cluster, &id.namespace)
            && entry.is_listed(id)
            && with_pod.as_ref().is_none_or(|owners| owners.contains(*id))
    });
    let mut rows =
        Vec::from_iter(listed.map(|(id, entry)| Row::new(&filter, &inventory, id, &[(id, entry)])));
    rows.sort_by_key(|row| row.verdict.health);
    let total = rows.len();
    if total > WORKLOADS_MAX && limit == WORKLOADS_MAX {
        warnings.push(format!("only the unhealthiest {WORKLOADS_MAX} of {total} workloads are listed"));
    }
    rows.truncate(limit);
    Ok((filter.dated(json!({"workloads": rows, "total": total})), warnings))
}
