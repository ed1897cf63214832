//! Chooses one source for each service and edge, and the namespaces that are read in detail.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use sextant_checks::{Directory, Flow, Interval, Queried, Side};

use super::HISTORY_STEP;
use crate::{
    load::scope::Scope,
    sources::{COLLECTOR, SPANS, Source, Standing},
};

/// A flow, and the position of its source in the table.
pub struct Counted {
    pub rank: usize,
    /// It has one row.
    pub group: Queried<Flow>,
}

impl Counted {
    pub fn flow(&self) -> &Flow {
        &self.group.rows[0]
    }

    /// A sum over the intervals that end after a time.
    fn sum(&self, after: i64, value: fn(&Interval) -> f64) -> f64 {
        self.flow().intervals.iter().rev().take_while(|interval| interval.end > after).map(value).sum()
    }
}

/// Drops the flows that a better source counts too, by their [`Standing`].
pub fn choose(directory: &Directory<'_>, sources: &[Source], mut flows: Vec<Counted>) -> Vec<Counted> {
    let is_timed = |one: &Counted| one.flow().intervals.iter().any(|interval| interval.seconds.is_some());
    flows
        .retain(|one| !one.flow().intervals.is_empty() && (one.flow().side != Side::Server || is_timed(one)));
    if flows.iter().all(|one| one.rank == flows[0].rank) {
        return flows;
    }
    let latest =
        flows.iter().filter_map(|one| one.flow().intervals.last()).map(|interval| interval.end).max();
    let recently = latest.unwrap_or(0) - HISTORY_STEP;
    let mut wholes: Vec<_> = flows.iter().filter(|one| one.flow().dimensions.is_empty()).collect();
    let requests = |one: &Counted| one.sum(recently, |interval| interval.requests);
    let is_of =
        |one: &Counted, name: &str| one.flow().side == Side::Service && sources[one.rank].name == name;
    let collected = wholes.iter().copied().filter(|one| is_of(one, COLLECTOR));
    let collected = BTreeMap::from_iter(collected.map(|one| (&one.flow().server, requests(one))));
    wholes.sort_by_cached_key(|one| {
        let mut standing = Standing {
            rank: one.rank as i32,
            requests: requests(one),
            has_durations: is_timed(one),
            ..Standing::default()
        };
        if one.flow().side != Side::Server {
            standing.unknown = one.sum(recently, |interval| interval.unknown);
        }
        if is_of(one, SPANS) {
            standing.before_sampling = collected.get(&one.flow().server).copied().unwrap_or(0.0);
        }
        (one.flow().side, standing.penalty())
    });
    let identity =
        |one: &Counted| (one.rank, one.flow().side, one.flow().client.clone(), one.flow().server.clone());
    let (mut owners, mut chosen) = (HashMap::new(), BTreeSet::new());
    for one in wholes {
        let Flow { side, client, server, .. } = one.flow();
        // The two views of an edge are subtracted from each other, so they must come from one source.
        let side = if *side == Side::Server { Side::Client } else { *side };
        let mut claims = Vec::new();
        for to in directory.objects_of(client, server) {
            claims.extend(
                directory.objects_of(server, client).into_iter().map(|from| (side, from, to.clone())),
            );
        }
        if claims.iter().all(|claim| owners.get(claim).is_none_or(|rank| *rank == one.rank)) {
            owners.extend(claims.into_iter().map(|claim| (claim, one.rank)));
            chosen.insert(identity(one));
        }
    }
    flows.retain(|one| chosen.contains(&identity(one)));
    flows
}

/// The first namespaces that have about `flows_max` flows, or `None` if all fit. The nearest come first.
/// In a whole cluster, those with the most failing and with the slowest services take turns.
pub fn focus(scope: &Scope<'_>, flows: &[Counted], flows_max: usize) -> Option<Vec<String>> {
    let mut sizes = BTreeMap::<&String, usize>::new();
    for one in flows {
        *sizes.entry(&one.flow().server.namespace).or_default() += 1;
    }
    sizes.retain(|namespace, _| !namespace.is_empty());
    let worst = |value: fn(&Interval) -> f64| {
        let recently = scope.at - HISTORY_STEP;
        let level = |one: &Counted| {
            one.sum(recently, value) / one.sum(recently, |interval| interval.requests).max(1.0)
        };
        let mut levels: Vec<_> = flows.iter().map(|one| (level(one), &one.flow().server.namespace)).collect();
        levels.sort_by(|a, b| b.0.total_cmp(&a.0));
        levels.into_iter().map(|(_, namespace)| namespace)
    };
    let troubled = worst(|interval| interval.failures).zip(worst(|interval| interval.seconds.unwrap_or(0.0)));
    let order: Vec<_> = match scope.namespace {
        "" => troubled.flat_map(<[_; 2]>::from).collect(),
        _ => scope.namespaces.iter().collect(),
    };
    let (mut focus, mut count) = (Vec::new(), 0);
    for namespace in order {
        let Some(size) = sizes.remove(namespace) else { continue };
        if count >= flows_max {
            return Some(focus);
        }
        count += size;
        focus.push(namespace.clone());
    }
    None
}
