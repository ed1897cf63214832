//! The whole result of a diagnosis: each finding with the symptom that it accounts for, and the standing problems apart.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::{Change, Evidence, Finding, Harm, Object};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Verdict {
    /// Best first.
    pub findings: Vec<Explained>,
    /// Requests that have failed for as long as is known. They cause nothing new, and are never likely causes.
    pub standing: Vec<Explained>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Explained {
    #[serde(flatten)]
    pub finding: Finding,
    #[serde(flatten)]
    pub account: Account,
}

/// How a finding relates to what users feel.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Account {
    /// The symptom that it explains best. None if no measured request suffers from it.
    pub symptom: Option<Symptom>,
    /// The share of that symptom that it explains, from 0 to 1.
    pub share: Option<f64>,
    /// Every symptom of which it explains a good part, also those of inner services.
    #[serde(skip)]
    pub explains: Vec<(Symptom, f64)>,
    /// The requests to which the fault is confined.
    pub confined_to: Option<Cohort>,
    /// The claim that singles out the object. It is also among the finding's evidence.
    pub decisive: Option<Evidence>,
    /// What else could explain the symptom, best first.
    pub rivals: Vec<Rival>,
    /// The changes to the path and the affected workloads near the onset, nearest first, apart from the one that is blamed.
    pub nearby_changes: Vec<Change>,
    /// Findings are ranked by this, highest first. It is comparable between clusters.
    #[serde(skip)]
    pub weight: f64,
    /// Whether the finding only says where a symptom begins, and not why.
    pub is_unexplained: bool,
    /// Set if a claim compares traced requests by the pods that they met.
    #[serde(skip)]
    pub exposure: Option<Exposure>,
}

/// What a loader needs to write the query for a comparison of traced requests.
#[derive(Clone, Debug, PartialEq)]
pub struct Exposure {
    pub claim: String,
    pub period: RangeInclusive<i64>,
    /// The pods that the change started, those beside or before them, and the namespace of both.
    pub new_pods: Vec<String>,
    pub old_pods: Vec<String>,
    pub namespace: String,
}

/// A measure of one subject that has worsened.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Symptom {
    pub subject: Object,
    #[serde(rename = "measure")]
    pub harm: Harm,
    /// Unix nanoseconds.
    pub since: i64,
    pub before: f64,
    pub now: f64,
    pub evidence: Evidence,
}

/// The requests with one value of a dimension, such as a node or a route.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cohort {
    pub dimension: String,
    pub value: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rival {
    pub object: Object,
    pub summary: String,
    pub share: Option<f64>,
    /// What would tell it and the finding apart.
    pub test: String,
}

impl Account {
    /// The worst of the symptoms that it explains: the largest added share of failures if that is noticeable, and else the main one.
    pub fn impact(&self) -> Option<&Symptom> {
        const NOTICEABLE: f64 = 0.01;
        let added = |symptom: &Symptom| symptom.now - symptom.before;
        let symptoms = self.explains.iter().map(|(symptom, _)| symptom);
        let failing =
            symptoms.filter(|symptom| symptom.harm == Harm::Failures && added(symptom) >= NOTICEABLE);
        failing.max_by(|a, b| added(a).total_cmp(&added(b))).or(self.symptom.as_ref())
    }
}

impl Rival {
    pub(crate) fn new(object: &Object, summary: String, test: String) -> Self {
        Self { object: object.clone(), summary, share: None, test }
    }
}

impl Cohort {
    pub(crate) fn new((dimension, value): (&str, &str)) -> Self {
        Self { dimension: dimension.to_owned(), value: value.to_owned() }
    }
}

impl From<Finding> for Explained {
    fn from(finding: Finding) -> Self {
        Self { account: Account { weight: finding.confidence, ..Account::default() }, finding }
    }
}

impl Explained {
    /// Joins a finding about a peer in another cluster with the cause that a diagnosis of that peer found there.
    pub fn continued(&self, mut cause: Self) -> Self {
        let (near, far) = (&self.finding, &mut cause.finding);
        far.path.splice(..0, near.path.iter().filter(|id| **id != near.object).cloned());
        far.affected.extend(near.affected.iter().cloned());
        far.affected.sort();
        far.affected.dedup();
        far.evidence.extend(near.evidence.iter().cloned());
        // A chain is as certain as its weakest link.
        far.confidence = far.confidence.min(near.confidence);
        let (near, far) = (&self.account, &mut cause.account);
        far.symptom.clone_from(&near.symptom);
        far.share = near.share.map(|share| share * far.share.unwrap_or(1.0));
        far.explains.clone_from(&near.explains);
        far.rivals.extend(near.rivals.iter().cloned());
        far.nearby_changes.extend(near.nearby_changes.iter().cloned());
        far.weight = near.weight;
        cause
    }
}
