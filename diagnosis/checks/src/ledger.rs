//! Lists the symptoms, and accounts for each: which services its added failures or seconds arise in, and in what shares.

mod descent;
mod reach;
mod split;

use std::collections::{BTreeMap, BTreeSet};

use self::descent::{Descent, Place, Shares};
pub use self::reach::{REACH_MAX, Reach};
use crate::{
    Evidence, Harm, Object, Symptom,
    curve::Rise,
    shift::{CERTAIN, Window},
    view::{Groups, Health, View, claim},
};

/// Shares of a symptom: one that is worth following, one that is worth naming, and one that makes a cause.
const TRACE: f64 = 0.04;
pub const PART: f64 = 0.2;
pub const MOST: f64 = 0.6;
/// What an inner service's symptom weighs, compared with one that reaches users.
const INNER: f64 = 0.1;
/// The added share of failures, and the added seconds beyond a doubling, at which a symptom is half as bad as it can be.
const HALF_BAD: f64 = 0.05;

/// A measure of a service. One service may have a different fault in each.
pub type Locus = (Object, Harm);

#[derive(Default)]
pub struct Ledger {
    pub entries: Vec<Entry>,
    /// The services in which a good part of some symptom arises.
    pub origins: BTreeMap<Object, Origin>,
    /// The measures through which a symptom passes, by client and server. A service is its own client.
    pub carriers: BTreeMap<(Object, Object, Harm), Window>,
}

pub struct Entry {
    pub symptom: Symptom,
    /// How much it matters, from 0 to 1.
    pub size: f64,
    /// Whether chance is ruled out. It need not be if an alert or a callee has pointed at it.
    pub is_certain: bool,
    /// By where it arises. They add up to at most 1.
    pub shares: BTreeMap<Locus, f64>,
}

#[derive(Clone, Default)]
pub struct Origin {
    pub harms: BTreeMap<Harm, Window>,
    /// Whether its own measurements show it, and not only those of its clients.
    pub is_confirmed: bool,
    /// The clients that see more than it does itself.
    pub clients: BTreeSet<Object>,
}

impl Ledger {
    pub fn new(view: &View<'_>) -> Self {
        let (mut this, mut descent, traffic) = (Self::default(), Descent::new(view), &view.traffic);
        let busiest = traffic.services.values().map(|health| health.rate).fold(f64::EPSILON, f64::max);
        let reach = |health: &Health<'_>, is_inner: bool| {
            (health.rate / busiest).clamp(TRACE, 1.0).sqrt() * if is_inner { INNER } else { 1.0 }
        };
        let waiting = |id| {
            let callers = view.dependencies.callers.of(id).iter();
            callers
                .filter(move |caller| traffic.services.contains_key(caller) && !traffic.is_queue(caller, id))
        };
        // Each is a service, an onset, and whether it is a symptom by itself.
        let mut starts = Groups::default();
        for (id, health) in &traffic.services {
            health.shifts.iter().for_each(|(harm, shift)| starts.add(*harm, (id, (shift.window, true))));
        }
        for ((client, server), edge) in traffic.edges.iter().filter(|(_, edge)| edge.blames_server()) {
            let own = traffic.services.get(server);
            for (harm, window, rise) in edge.signs() {
                if own.is_some_and(|own| {
                    own.shift_with(harm, window).is_some() || (harm == Harm::Latency && own.is_at_peak)
                }) {
                    continue;
                }
                let mut claims = edge.edge_evidence(client, server);
                let evidence =
                    claims.swap_remove(usize::from(harm == Harm::Latency && edge.failing.is_some()));
                let reach = reach(edge, traffic.services.contains_key(client));
                let shares = descent.edge(client, server, harm, window);
                this.add_origins(&shares);
                this.add(symptom(server, harm, rise, evidence), reach, true, &shares);
                if split::passes(view, client, server, harm, window) {
                    starts.add(harm, (client, (window, false)));
                }
            }
        }
        // A caller may feel a symptom without reaching the floor itself.
        let felt = starts.0.into_iter().flat_map(|(harm, starts)| {
            let reached = reach::ascend(view, starts, usize::MAX, |client, server, &(window, _)| {
                (harm != Harm::Backlog && split::passes(view, client, server, harm, window))
                    .then_some((window, false))
            });
            reached.into_iter().map(move |(id, onset)| (id, harm, onset))
        });
        for (id, harm, (window, is_primary)) in felt {
            let health = &traffic.services[id];
            let claimed = |rise: Option<_>| {
                let rise = rise.or_else(|| health.rise(harm, window))?;
                Some((rise, claim(harm, rise, &format!("requests to {}", id.name))))
            };
            let shown = match harm {
                Harm::Failures => claimed(health.failing),
                Harm::Latency => claimed(health.slow),
                Harm::Backlog => health.backlog.clone(),
            };
            let Some((rise, evidence)) = shown else { continue };
            let shares = descent.service(id, harm, window);
            if is_primary {
                this.add_origins(&shares);
            }
            let is_inner =
                harm != Harm::Backlog && waiting(id).any(|caller| caller.namespace == id.namespace);
            let is_certain = health.shifts.get(&harm).is_some_and(|shift| shift.contrast.score >= CERTAIN);
            this.add(symptom(id, harm, rise, evidence), reach(health, is_inner), is_certain, &shares);
        }
        Self { carriers: descent.carriers, ..this }
    }

    fn add(&mut self, symptom: Symptom, reach: f64, is_certain: bool, places: &Shares<'_>) {
        // A standing symptom has no level before.
        let added = if symptom.now > symptom.before { symptom.now - symptom.before } else { symptom.now };
        let usual = if symptom.harm == Harm::Failures { 0.0 } else { symptom.before };
        let size = reach * added / (added + usual + HALF_BAD);
        let shares = totals(places, |place| (place.service.clone(), place.harm));
        self.entries.push(Entry { symptom, size, is_certain, shares });
    }

    fn add_origins(&mut self, shares: &Shares<'_>) {
        let totals = totals(shares, |place| place.service.clone());
        let least = totals.values().copied().fold(0.0, f64::max).min(1.0 - MOST);
        for (place, (share, window)) in shares {
            if totals[place.service] >= least && *share >= PART * least {
                let origin = self.origins.entry(place.service.clone()).or_default();
                origin.harms.entry(place.harm).or_insert(*window);
                origin.is_confirmed |= place.client.is_none();
                origin.clients.extend(place.client.cloned());
            }
        }
    }

    /// The onset of a measure, if it is an origin.
    pub fn window(&self, id: &Object, harm: Harm) -> Option<Window> {
        self.origins.get(id)?.harms.get(&harm).copied()
    }

    /// Whether a symptom of the client comes from its calls to the server.
    pub fn passes(&self, client: &Object, server: &Object) -> bool {
        let key = |harm| (client.clone(), server.clone(), harm);
        self.carriers.range(key(Harm::Failures)..=key(Harm::Backlog)).next().is_some()
    }
}

impl Origin {
    /// One for each fault, the latest first. Measures that worsened at different times have different faults.
    pub fn episodes(&self) -> Vec<Self> {
        let (mut rest, mut episodes) = (self.harms.clone(), Vec::new());
        while let Some(latest) = rest.values().copied().max_by_key(|window| window.since) {
            let harms;
            (harms, rest) = rest.into_iter().partition(|(_, window)| window.coincides(latest));
            episodes.push(Self { harms, ..self.clone() });
        }
        episodes
    }
}

fn symptom(
    subject: &Object,
    harm: Harm,
    Rise { since, before, now, .. }: Rise<'_>,
    evidence: Evidence,
) -> Symptom {
    Symptom { subject: subject.clone(), harm, since, before, now, evidence }
}

fn totals<K: Ord>(shares: &Shares<'_>, key: impl Fn(&Place<'_>) -> K) -> BTreeMap<K, f64> {
    let mut totals = BTreeMap::new();
    for (place, (share, _)) in shares {
        *totals.entry(key(place)).or_default() += share;
    }
    totals
}
