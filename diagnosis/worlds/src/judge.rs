//! Compares a diagnosis with the truth, which follows from a world's faults.

use serde::Deserialize;
use sextant_checks::{Category, Cohort, Harm, LIKELY, Object, Rival};

use crate::{
    fault::{Effect, Fault, Place, Shape},
    world::{ATTRIBUTES, MINUTE, ROUTES, Role, Service, Source, WEEKS_AGO, World, zone_name},
};

/// An alert's condition begins to hold this long after a sudden onset.
const ALERT_DELAY: f64 = 1.5 * MINUTE;

/// The `data` of the API's response.
#[derive(Clone, Debug, Deserialize)]
pub struct Answer {
    pub findings: Vec<Claim>,
    #[serde(default)]
    pub standing: Vec<Claim>,
}

/// What is judged of a finding.
#[derive(Clone, Debug, Deserialize)]
pub struct Claim {
    pub object: Object,
    pub category: Category,
    pub confidence: f64,
    pub summary: String,
    pub change: Option<Object>,
    pub confined_to: Option<Cohort>,
    pub share: Option<f64>,
    #[serde(default)]
    pub rivals: Vec<Rival>,
}

/// Each field is `None` if it does not apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// The first finding names an incident's object.
    pub first: Option<bool>,
    /// It also names the guilty change, pod, route, caller or value, if there is one, and no innocent one.
    pub exact: Option<bool>,
    /// The first finding of an incident is called likely.
    pub likely_said: Option<bool>,
    /// Such a first finding names the cause, and no likely finding blames a healthy object, an old fault or an innocent change.
    pub likely_right: Option<bool>,
    /// Of two incidents, each has a finding.
    pub both: Option<bool>,
    /// Each fault that has lasted for weeks is listed apart.
    pub apart: Option<bool>,
    /// A healthy world has no finding, other than that of a silent agent.
    pub quiet: Option<bool>,
    /// The first finding or one of its rivals names an incident's object.
    pub listed: Option<bool>,
    /// A healthy world has a likely cause.
    pub false_alarm: Option<bool>,
}

impl Marks {
    pub fn is_right(self) -> bool {
        ![self.exact, self.likely_right, self.both, self.quiet].contains(&Some(false))
    }
}

impl World {
    pub fn judge(&self, answer: &Answer) -> Marks {
        let (first, count) = (answer.findings.first(), self.incidents().count());
        let is_first = |test: fn(&Self, &Claim, &Fault) -> bool| {
            first.is_some_and(|claim| self.incidents().any(|fault| test(self, claim, fault)))
        };
        let is_among = |claims: &[Claim], fault| claims.iter().any(|claim| self.names_object(claim, fault));
        let is_true = |claim: &Claim| {
            let mut new = self
                .faults
                .iter()
                .filter(|fault| fault.start > WEEKS_AGO && !matches!(fault.shape, Shape::Until(_)));
            new.any(|fault| {
                self.names_object(claim, fault)
                    && (claim.change.is_none() || claim.change == self.guilty(fault))
            })
        };
        let likely: Vec<_> = answer.findings.iter().filter(|claim| claim.confidence >= LIKELY).collect();
        let is_said = first.is_some_and(|claim| claim.confidence >= LIKELY);
        let is_standing =
            |fault: &&Fault| fault.start == WEEKS_AGO && matches!(fault.effect, Effect::Errors(_));
        let standing = self.faults.iter().filter(is_standing).filter(|fault| self.is_measured(fault.place));
        let silent = self.silence.map(|(node, _)| Object::new("Node", "", &self.nodes[node].name));
        let is_notice = |claim: &Claim| claim.confidence < LIKELY && Some(&claim.object) == silent.as_ref();
        let rivals = first.into_iter().flat_map(|claim| &claim.rivals);
        let is_rival = rivals.into_iter().any(|rival| self.culprits().contains(&rival.object));
        Marks {
            listed: (count > 0).then(|| is_rival || is_first(Self::names_object)),
            false_alarm: (count == 0).then_some(!likely.is_empty()),
            first: (count > 0).then(|| is_first(Self::names_object)),
            exact: (count > 0).then(|| is_first(Self::is_exact)),
            likely_said: (count > 0).then_some(is_said),
            likely_right: (!likely.is_empty())
                .then(|| (!is_said || is_first(Self::names_object)) && likely.into_iter().all(is_true)),
            both: (count > 1).then(|| self.incidents().all(|fault| is_among(&answer.findings, fault))),
            apart: standing.map(|fault| is_among(&answer.standing, fault)).reduce(|a, b| a && b),
            quiet: (count == 0).then(|| answer.findings.iter().all(is_notice)),
        }
    }

    /// The object of each incident.
    pub fn culprits(&self) -> Vec<Object> {
        self.incidents().map(|fault| self.culprit(fault)).collect()
    }

    pub(crate) fn incidents(&self) -> impl Iterator<Item = &Fault> {
        self.faults.iter().filter(|fault| fault.is_incident)
    }

    /// The subject, the measure and the start of an alert on the first incident.
    pub(crate) fn alert(&self) -> Option<(&Service, Harm, f64)> {
        let (index, fault) = self.faults.iter().enumerate().find(|(_, fault)| fault.is_incident)?;
        let since = if fault.shape == Shape::Drift { fault.start / 4.0 } else { fault.start + ALERT_DELAY };
        self.symptom(index).map(|(service, harm)| (&self.services[service], harm, since))
    }

    pub(crate) fn culprit(&self, fault: &Fault) -> Object {
        self.guilty(fault).unwrap_or_else(|| match fault.place {
            Place::Node(node) | Place::Uplink(node) => Object::new("Node", "", &self.nodes[node].name),
            Place::Zone(zone) => Object::new("Zone", "", &zone_name(0, zone)),
            place => self.services[place.service().unwrap_or(0)].workload(false),
        })
    }

    /// The value to which a fault is confined within its workload.
    pub(crate) fn value(&self, place: Place) -> Option<String> {
        match place {
            Place::Pod(service, pod) => Some(self.services[service].pod_name(pod)),
            Place::Route(_, route) => Some(ROUTES[route].to_owned()),
            Place::Caller(_, caller) => Some(self.services[caller].workload(false).name),
            Place::Attribute(_, key, value) => Some(ATTRIBUTES[key].1[value].to_owned()),
            _ => None,
        }
    }

    fn is_measured(&self, place: Place) -> bool {
        let is_consumer =
            place.service().is_some_and(|service| self.services[service].role == Role::Consumer);
        self.source == Source::Spans || !(is_consumer || self.source == Source::Ingress)
    }

    fn guilty(&self, fault: &Fault) -> Option<Object> {
        fault.guilty.map(|service| self.services[service].changed_object())
    }

    /// A bad pod may stand for its workload, a workload for its ConfigMap, and either end for a link. Added load may be blamed where it saturates a service, or, as load, where it enters.
    fn names_object(&self, claim: &Claim, fault: &Fault) -> bool {
        let is_entry = || {
            self.services
                .iter()
                .any(|one| one.users > 0.0 && !one.is_client() && one.workload(false) == claim.object)
        };
        let (culprit, workload) = (self.culprit(fault), |index: usize| self.services[index].workload(false));
        claim.object == culprit
            || (culprit.kind == "ConfigMap" && fault.guilty.map(workload).as_ref() == Some(&claim.object))
            || matches!(fault.place, Place::Link(_, caller) if workload(caller) == claim.object)
            || (claim.object.kind == "Pod" && self.value(fault.place).as_ref() == Some(&claim.object.name))
            || (matches!(fault.effect, Effect::Load { .. })
                && claim.category == Category::Scale
                && is_entry())
    }

    fn is_exact(&self, claim: &Claim, fault: &Fault) -> bool {
        let has_value = match (self.value(fault.place), &claim.confined_to) {
            (Some(value), Some(cohort)) => cohort.value.ends_with(&value),
            (Some(value), None) => claim.object.name == value,
            (None, cohort) => {
                cohort.is_none() || fault.guilty.is_some() || !matches!(fault.place, Place::Service(_))
            }
        };
        self.names_object(claim, fault) && has_value && claim.change == self.guilty(fault)
    }
}
