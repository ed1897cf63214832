//! A node or a zone in which the requests of several services have turned bad, while those elsewhere have not.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Category, Cohort, Harm, Object,
    comparison::{Comparison, Key, NODE, WORKLOAD, ZONE, place},
    grades,
    ledger::Origin,
    shift::{CERTAIN, CLEAR, Window},
    suspect::{Role, Suspect},
    view::{Groups, View},
};

/// The requests of all services are compared around the onsets of at most this many symptoms, the largest first.
const ONSETS_MAX: usize = 4;
/// What a service adds to the fit of a place if it has no requests elsewhere to compare with.
const LONE_FIT: f64 = CERTAIN * CLEAR;

struct Place<'v> {
    key: Key<'v>,
    /// The services that it harms.
    hit: BTreeMap<&'v Object, &'v Comparison<'v>>,
    /// How well it separates bad from good requests.
    fit: f64,
    /// Whether chance and a fault of a single service are both ruled out.
    is_certain: bool,
}

/// The workloads in each node and zone, and whether all their pods are there.
type Residents<'v> = Groups<Key<'v>, (&'v Object, bool)>;

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    let onsets = onsets(view);
    if onsets.is_empty() {
        return Vec::new();
    }
    let (residents, mut suspects) = (residents(view), Vec::<Suspect>::new());
    for (harm, window) in onsets {
        let own = |id| view.ledger.window(id, harm).filter(|own| own.coincides(window));
        let services = view.traffic.services.keys();
        let all: Vec<_> =
            services.flat_map(|id| Comparison::all(view, id, harm, own(id).unwrap_or(window))).collect();
        let candidates = candidates(view, &all, &residents, harm, window);
        let mut chosen = Vec::<&Place<'_>>::new();
        for place in &candidates {
            if chosen.iter().all(|better| place.is_certain && !better.overlaps(place)) {
                chosen.push(place);
            }
        }
        // Around another onset, the zone of a bad node looks bad too.
        let known: BTreeSet<_> = suspects.iter().flat_map(|one| one.origins.keys().cloned()).collect();
        for place in &chosen {
            let mut suspect = place.describe(&candidates, harm).since(window.since);
            suspect = place.claim(view, suspect, &residents, harm, window);
            suspect.origins.retain(|origin, _| !known.contains(origin));
            for ((id, _), part) in &mut suspect.origins {
                let whole: f64 = chosen.iter().map(|any| any.excess(id)).sum();
                *part = if whole > 0.0 { place.excess(id) / whole } else { 1.0 };
            }
            if suspect.origins.keys().any(|(id, harm)| view.ledger.window(id, *harm).is_some()) {
                suspects.push(suspect);
            }
        }
    }
    suspects
}

fn onsets(view: &View<'_>) -> Vec<(Harm, Window)> {
    let mut entries: Vec<_> = view.ledger.entries.iter().collect();
    entries.sort_by(|a, b| b.size.total_cmp(&a.size));
    let mut onsets = Vec::<(Harm, Window)>::new();
    for (id, harm) in entries.iter().flat_map(|entry| entry.shares.keys()) {
        let Some(window) = view.ledger.window(id, *harm) else { continue };
        let is_known = onsets.iter().any(|known| known.0 == *harm && known.1.is_with(window));
        if onsets.len() < ONSETS_MAX && *harm != Harm::Backlog && !is_known {
            onsets.push((*harm, window));
        }
    }
    onsets
}

fn residents<'v>(view: &'v View<'_>) -> Residents<'v> {
    let mut residents = Residents::default();
    for (id, workload) in &view.cluster.workloads {
        let keys = workload.pods.iter().flat_map(|pod| place(view, id, pod.name()));
        let pods: Groups<_, _> = keys.filter(is_place).map(|key| (key, ())).collect();
        for (key, pods) in pods.0 {
            residents.add(key, (id, pods.len() == workload.pods.len()));
        }
    }
    residents
}

fn is_place(key: &Key<'_>) -> bool {
    [NODE, ZONE].contains(&key.0)
}

/// Best first. A zone must fit better than a node.
fn candidates<'v>(
    view: &View<'_>,
    all: &'v [Comparison<'v>],
    residents: &Residents<'v>,
    harm: Harm,
    window: Window,
) -> Vec<Place<'v>> {
    let places = all.iter().flat_map(|one| one.groups.keys().map(move |key| (*key, one)));
    let places: Groups<_, _> = places.filter(|(key, _)| is_place(key)).collect();
    let has_alternative = |key: &Key<'_>| places.0.keys().any(|other| other.0 == key.0 && other.1 != key.1);
    let compared = places.0.iter().filter(|(key, _)| has_alternative(key));
    let mut found: Vec<_> = compared
        .filter_map(|(key, tenants)| Place::of(view, *key, tenants, residents.of(key), harm, window))
        .collect();
    let rank = |place: &Place<'_>| place.fit - f64::from(place.key.0 == ZONE);
    found.sort_by(|a, b| rank(b).total_cmp(&rank(a)));
    found
}

impl<'v> Place<'v> {
    /// `None` unless it harms several services.
    fn of(
        view: &View<'_>,
        key: Key<'v>,
        tenants: &[&'v Comparison<'v>],
        residents: &[(&Object, bool)],
        harm: Harm,
        window: Window,
    ) -> Option<Self> {
        let is_origin = |id| view.ledger.window(id, harm).is_some_and(|own| own.coincides(window));
        let (mut hit, mut contrasts, mut fits) =
            (BTreeMap::new(), BTreeSet::new(), BTreeMap::<_, f64>::new());
        let mut witnesses = BTreeSet::new();
        for &tenant in tenants {
            let (id, difference) = (tenant.service, tenant.of(key));
            // A service without pods elsewhere has nothing to compare with, so the trouble must at least be its own.
            let is_lone = difference.lead.is_none() && difference.rise >= CLEAR && is_origin(id);
            // The new pods of a bad release are bad wherever they run, so only other new pods can show that it is the place.
            let is_release = is_origin(id)
                && view.is_rolled_out(id, window)
                && !tenant.spares_new_pods(view, key, difference.added);
            if (is_lone || difference.stands_out()) && !is_release {
                hit.entry(id).or_insert(tenant);
                contrasts.extend(difference.lead.map(|_| id));
                witnesses.extend((is_origin(id) || difference.lead >= Some(CERTAIN)).then_some(id));
                let fit = fits.entry(id).or_default();
                *fit = fit.max(difference.lead.map_or(LONE_FIT, |_| difference.fit));
            }
        }
        let is_spared = |tenant: &&&Comparison<'_>| {
            let alike = hit.values().filter(|other| other.is_like(tenant));
            let least = alike.map(|other| other.of(key).added).reduce(f64::min);
            !hit.contains_key(tenant.service)
                && least.is_some_and(|added| tenant.is_spared(&tenant.groups[&key], added))
        };
        let spared: BTreeSet<_> = tenants.iter().filter(is_spared).map(|tenant| tenant.service).collect();
        // A database has no requests of its own to compare.
        let unmeasured = residents.iter().filter(|(id, is_only_here)| {
            let mut onsets = view.ledger.origins.get(id).into_iter().flat_map(|origin| origin.harms.values());
            *is_only_here
                && !hit.contains_key(id)
                && !view.is_rolled_out(id, window)
                && onsets.any(|began| began.is_with(window))
        });
        let unmeasured = unmeasured.count();
        let (count, fit) =
            (hit.len() + unmeasured, fits.values().sum::<f64>() + unmeasured as f64 * LONE_FIT);
        // Among many tenants, one looks harmed by chance. So the others must make the case without the clearest.
        let others = fit - fits.values().copied().reduce(f64::max)?;
        let is_shared = count + contrasts.len() >= 3
            && (count > spared.len() || fits.values().filter(|fit| **fit >= CERTAIN * CERTAIN).count() >= 2)
            && others >= LONE_FIT - 1.0;
        is_shared.then_some(Self { key, hit, fit, is_certain: witnesses.len() + unmeasured >= 2 })
    }

    fn object(&self) -> Object {
        Object::new(if self.key.0 == NODE { "Node" } else { "Zone" }, "", self.key.1)
    }

    /// Those of the services that it harms.
    fn pods(&self) -> BTreeSet<(&Object, &str)> {
        let groups = self.hit.iter().map(|(id, comparison)| (*id, &comparison.groups[&self.key]));
        groups.flat_map(|(id, group)| group.pods.iter().map(move |pod| (id, *pod))).collect()
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.key.0 != other.key.0 && !self.pods().is_disjoint(&other.pods())
    }

    /// The share of a service's added failures or slow requests that were here.
    fn excess(&self, id: &Object) -> f64 {
        self.hit.get(id).map_or(0.0, |comparison| comparison.excess(self.key))
    }

    fn describe(&self, candidates: &[Self], harm: Harm) -> Suspect {
        let step = match self.key.0 {
            NODE => "Cordon and drain the node, then check its CPUs, disks and network.",
            _ => "Move traffic out of the zone, and check the provider's status.",
        };
        let what = if harm == Harm::Failures { "fail requests" } else { "are slow" };
        let what = format!("has pods of several services that {what}, unlike pods elsewhere");
        let mut hit = Vec::from_iter(self.hit.values());
        hit.sort_by(|a, b| b.of(self.key).fit.total_cmp(&a.of(self.key).fit));
        let mut evidence = hit.iter().map(|comparison| comparison.evidence(self.key));
        let suspect = Suspect::new(Role::Place, Category::Node, grades::BAD_PLACE, &self.object(), what);
        let suspect = Suspect { confined_to: Some(Cohort::new(self.key)), ..suspect };
        let suspect = suspect.detail(evidence.next()).evidence(evidence.take(3)).next(step);
        let is_close = |other: &&Self| {
            other.fit + 2.0 * LONE_FIT >= self.fit && self.overlaps(other) && self.pods() != other.pods()
        };
        if let Some(other) = candidates.iter().find(is_close) {
            suspect.or(&other.object(), "fits the bad requests too", "Compare the nodes of the zone.")
        } else if self.is_certain {
            suspect
        } else {
            suspect.or(hit[0].service, "may have a fault of its own", "Move one of its pods elsewhere.")
        }
    }

    /// Adds the workloads that suffer from it, and the parts of the symptoms that it accounts for.
    fn claim(
        &self,
        view: &View<'_>,
        mut suspect: Suspect,
        residents: &Residents<'v>,
        harm: Harm,
        window: Window,
    ) -> Suspect {
        let here = residents.of(&self.key).iter().map(|(id, _)| *id);
        let here: BTreeSet<_> = here.chain(self.hit.keys().copied()).collect();
        let is_seen_from_here = |origin: &Origin| {
            !origin.is_confirmed && origin.clients.iter().all(|client| self.hit.contains_key(client))
        };
        for (id, origin) in &view.ledger.origins {
            for (&own, &began) in &origin.harms {
                let is_timely = if own == harm { began.coincides(window) } else { began.is_with(window) };
                let is_claimed = match here.contains(id) {
                    true => self.accounts_for(view, id, own, began).unwrap_or(is_timely),
                    false => is_seen_from_here(origin) && own == harm && is_timely,
                };
                if is_claimed {
                    suspect.origins.insert((id.clone(), own), 1.0);
                    suspect.victims.insert(id.clone());
                }
            }
        }
        // Shares that are too small for a suspect of their own add up.
        let minor = here.iter().filter(|id| view.ledger.window(id, harm).is_none());
        suspect.origins.extend(minor.map(|id| (((*id).clone(), harm), 1.0)));
        // A canary's requests count under the name of its service.
        let namesakes = self.hit.iter().flat_map(|(id, comparison)| {
            let names = comparison.groups.keys().filter(|group| group.0 == WORKLOAD);
            names.filter_map(|group| view.cluster.named(&id.namespace, group.1))
        });
        let suspect = Suspect { slack: window.slack, ..suspect };
        suspect.explains(namesakes.filter(|id| here.contains(id))).explains(self.hit.keys().copied())
    }

    /// Whether a service's symptom is worst here. `None` if its requests cannot tell.
    fn accounts_for(&self, view: &View<'_>, id: &Object, harm: Harm, window: Window) -> Option<bool> {
        let mut comparisons = Comparison::all(view, id, harm, window);
        comparisons.find_map(|comparison| {
            let difference = comparison.difference(comparison.groups.get(&self.key)?);
            // What callees add is spread over all pods.
            let is_everywhere = comparison.is_own && difference.rise_elsewhere >= CERTAIN;
            (difference.stands_out() || is_everywhere).then_some(difference.stands_out())
        })
    }
}
