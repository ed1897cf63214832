//! Tells a scoped caller that a cause lies outside their scope.
//!
//! Their findings come from their own rows. A second diagnosis reads beyond the scope, but only decides which of those findings stand and
//! which of the caller's workloads suffer from something outside. It may name what they directly call or run on, and since when they suffer.
//! Nothing else of it may reach the caller.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde_json::json;
use sextant_checks::{Category, EXTERNAL, Explained, Finding, LIKELY, Object};
use sextant_model::{ScopeEntry, ScopedTenant};
use tokio::{task::spawn_blocking, time::Instant};

use crate::{
    ReaderOf, Request, Result, SignalReader,
    coverage::internal,
    load::{Loaded, load},
};

/// The confidence of what is not likely. A finer grade would identify the check.
const POSSIBLE: f64 = 0.5;
const NODE: &str = "Node";
const UNCHECKED: &str = "cannot fully check whether a cause lies outside your scope";

/// What a caller cannot see of one cluster.
pub struct Outside {
    cluster: String,
    tenants: Vec<ScopedTenant>,
    reader_of: ReaderOf,
}

/// A diagnosis beyond the scope.
#[derive(Debug, Default)]
pub struct Whole {
    findings: Vec<Finding>,
    neighbours: BTreeMap<Object, BTreeSet<Object>>,
    is_partial: bool,
}

impl Whole {
    /// Stands for one that there was no time for.
    pub fn unchecked() -> Self {
        Self { is_partial: true, ..Self::default() }
    }
}

impl Outside {
    /// `None` if the caller sees the whole cluster.
    pub fn of(reader: &dyn SignalReader, cluster: &str) -> Option<Self> {
        let (tenants, reader_of) = reader.origin()?;
        let this = Self { cluster: cluster.to_owned(), tenants, reader_of };
        let is_whole = this.sees("").all(|sees| sees);
        (!is_whole).then_some(this)
    }

    /// Corrects the findings of a scoped snapshot, whose [`sextant_checks::possible_victims`] are `victims`. Returns a warning, if any.
    pub async fn review(
        &self,
        request: &Request,
        deadline: Instant,
        mut victims: BTreeSet<Object>,
        findings: &mut Vec<Explained>,
    ) -> Result<Option<String>> {
        victims.retain(|victim| self.is_inside(victim));
        if victims.is_empty() {
            return Ok(None);
        }
        let tenants = Vec::from_iter(self.tenants.iter().filter_map(|tenant| self.widen(tenant, &victims)));
        let run = self.diagnose(&tenants, request, deadline);
        let whole = match &request.sharing {
            Some(sharing) => sharing.get(&tenants, &self.cluster, request, deadline, run).await?,
            None => run.await?,
        };
        self.correct(findings, &whole, &victims);
        Ok(whole.is_partial.then(|| UNCHECKED.to_owned()))
    }

    async fn diagnose(
        &self,
        tenants: &[ScopedTenant],
        request: &Request,
        deadline: Instant,
    ) -> Result<Arc<Whole>> {
        let reader = (self.reader_of)(tenants.to_vec());
        let Loaded { mut case, coverage, .. } =
            Box::pin(load(&*reader, request, &self.cluster, deadline)).await?;
        // The victims already stand for the requested workload.
        case.snapshot.workload.clear();
        let (verdict, neighbours) =
            spawn_blocking(move || (case.verdict(), case.neighbours())).await.map_err(internal)?;
        let findings = verdict.findings.into_iter().map(|one| one.finding).collect();
        let is_partial = coverage.iter().any(|read| read.first_error.is_some());
        Ok(Arc::new(Whole { findings, neighbours, is_partial }))
    }

    fn correct(&self, findings: &mut Vec<Explained>, whole: &Whole, victims: &BTreeSet<Object>) {
        let own: BTreeSet<_> = findings.iter().map(|one| one.finding.object.clone()).collect();
        let is_hidden = |Finding { object, .. }: &Finding| match own.contains(object) {
            true => ![EXTERNAL, NODE].contains(&&*object.kind) && !self.is_inside(object),
            false => !self.sees(&object.namespace).all(|sees| sees),
        };
        let mut borders = Vec::<(Option<Object>, Vec<&Finding>)>::new();
        for cause in whole.findings.iter().filter(|cause| is_hidden(cause)) {
            let suffering = Vec::from_iter(cause.affected.iter().filter(|id| victims.contains(id)));
            if suffering.is_empty() {
                continue;
            }
            let border = self.border(
                cause,
                suffering.iter().filter_map(|id| whole.neighbours.get(id)).flatten(),
                &own,
            );
            match borders.iter_mut().find(|(known, _)| *known == border) {
                Some((_, causes)) => causes.push(cause),
                None => borders.push((border, vec![cause])),
            }
        }
        let outside = Vec::from_iter(borders.into_iter().map(|(border, causes)| {
            let unnamed = placeholder(&causes, victims);
            match border {
                Some(border) => named(unnamed, border, &causes, findings),
                None => unnamed.into(),
            }
        }));
        let mut whole = whole.findings.clone();
        whole.iter_mut().for_each(|cause| cause.affected.retain(|workload| victims.contains(workload)));
        whole.retain(|cause| !cause.affected.is_empty() || !is_hidden(cause));
        let confirmed: BTreeSet<_> = whole.iter().filter(|c| !is_hidden(c)).map(|c| &c.object).collect();
        let explained: BTreeSet<_> = whole.iter().flat_map(|cause| &cause.affected).collect();
        findings.retain_mut(|Explained { finding, account, .. }| {
            if confirmed.contains(&finding.object)
                || !finding.affected.iter().any(|id| explained.contains(id))
            {
                return true;
            }
            (finding.confidence, finding.change) = (finding.confidence.min(POSSIBLE), None);
            (account.share, account.decisive) = (None, None);
            "This is probably a symptom of another fault. Rule that out before you change anything."
                .clone_into(&mut finding.next_step);
            outside.is_empty() || self.is_inside(&finding.object)
        });
        if outside.is_empty() {
            return;
        }
        // The caller's own faults stay first if they outrank what lies outside.
        let ahead: BTreeSet<_> = whole.iter().take_while(|c| !is_hidden(c)).map(|c| &c.object).collect();
        let weight = findings.iter().map(|one| one.account.weight).fold(0.0, f64::max);
        findings.retain(|one| outside.iter().all(|named| named.finding.object != one.finding.object));
        for mut one in outside.into_iter().rev() {
            one.account.weight = one.account.weight.max(weight);
            findings.insert(0, one);
        }
        findings.sort_by_key(|one| !ahead.contains(&one.finding.object));
    }

    /// The callee or node through which a cause reaches its victims, which have these neighbours. `suspects` are the objects of the
    /// caller's own findings.
    fn border<'a>(
        &self,
        cause: &Finding,
        neighbours: impl Iterator<Item = &'a Object>,
        suspects: &BTreeSet<Object>,
    ) -> Option<Object> {
        let foreign =
            neighbours.filter(|id| !self.is_inside(id) && (id.kind == NODE || !id.namespace.is_empty()));
        let ranked = foreign.filter_map(|id| {
            let is_crowded = id.kind == NODE && cause.category == Category::Cpu && suspects.contains(id);
            let signs =
                [*id == cause.object, cause.path.contains(id), cause.affected.contains(id), is_crowded];
            Some((signs.iter().position(|sign| *sign)?, id))
        });
        // How a callee is deployed is its own team's business.
        ranked.min().map(|(_, id)| {
            Object::new(if id.kind == NODE { NODE } else { "Service" }, &id.namespace, &id.name)
        })
    }

    /// The tenant without its scope. A snapshot without a cluster would mix all clusters, so it keeps to those of the victims.
    fn widen(&self, tenant: &ScopedTenant, victims: &BTreeSet<Object>) -> Option<ScopedTenant> {
        let Some(scope) = tenant.scope().filter(|_| self.cluster.is_empty()) else {
            return Some(tenant.unrestricted());
        };
        let used = scope.entries().iter().filter(|entry| victims.iter().any(|id| has(entry, &id.namespace)));
        let clusters = used.map(|entry| entry.cluster.as_ref().map_or(json!({}), |c| json!({"cluster": c})));
        Some(tenant.with_scope(serde_json::from_value(clusters.collect()).ok()?))
    }

    fn is_inside(&self, object: &Object) -> bool {
        self.sees(&object.namespace).any(|sees| sees)
    }

    /// For each tenant, whether its scope has the namespace.
    fn sees(&self, namespace: &str) -> impl Iterator<Item = bool> {
        self.tenants.iter().map(move |tenant| {
            tenant.scope().is_none_or(|scope| match &*self.cluster {
                "" => scope.entries().iter().any(|entry| has(entry, namespace)),
                cluster => scope.contains(cluster, namespace),
            })
        })
    }
}

fn has(entry: &ScopeEntry, namespace: &str) -> bool {
    entry.namespace.as_ref().is_none_or(|glob| glob.matches(namespace))
}

/// Names the border in a placeholder. Only the caller's `own` finding about it can add details.
fn named(mut finding: Finding, border: Object, causes: &[&Finding], own: &[Explained]) -> Explained {
    let (summary, owner) = match &*border.kind {
        NODE => (format!("{border} harms the pods on it"), "those who run the cluster".to_owned()),
        _ => (
            format!("Calls to {border} fail or are slow"),
            format!("the team of namespace {}", border.namespace),
        ),
    };
    let seen = own.iter().find(|one| one.finding.object == border);
    finding.summary = seen.map_or(summary, |seen| seen.finding.summary.clone());
    finding.evidence = seen.map(|seen| seen.finding.evidence.clone()).unwrap_or_default();
    finding.since = seen.and_then(|seen| seen.finding.since).or(causes.iter().filter_map(|c| c.since).min());
    finding.next_step =
        format!("The cause lies outside your scope. Tell {owner}, or ask them to run this diagnosis.");
    finding.object = border;
    finding.into()
}

/// One finding for several causes outside, so that their number does not show.
fn placeholder(hidden: &[&Finding], victims: &BTreeSet<Object>) -> Finding {
    let is_likely = hidden.iter().any(|cause| cause.confidence >= LIKELY);
    let best = hidden.iter().filter(|cause| !is_likely || cause.confidence >= LIKELY);
    let affected: BTreeSet<_> = best.flat_map(|cause| cause.affected.iter().cloned()).collect();
    Finding {
        check: "scope".to_owned(),
        category: Category::OutsideScope,
        object: Object::new("OutsideScope", "", ""),
        summary: format!("The cause {} outside your scope", if is_likely { "lies" } else { "may lie" }),
        confidence: if is_likely { LIKELY } else { POSSIBLE },
        since: None,
        affected: affected.intersection(victims).cloned().collect(),
        path: Vec::new(),
        evidence: Vec::new(),
        change: None,
        next_step: "Ask someone who can read the whole cluster to run this diagnosis.".to_owned(),
    }
}
