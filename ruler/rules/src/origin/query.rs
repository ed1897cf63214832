//! An expression of a rule or a template, as it runs in the group's scope and origin.

use std::sync::Arc;

use sextant_model::{ErrorClass, Labels, LabelsBuilder, Matcher};
use sextant_promql::{extract_selectors, parse_expr};
use sextant_proto::{InstantQuery, InstantSample, QueryFailure, QueryLanguage, RangeSeries, Steps};

use super::{
    DISPLACED, Kind, ORIGIN_LABEL, OWN_CLUSTER, Origin,
    census::Facts,
    reading::{NamedLabels, names_stored},
    rename,
    rewrite::{self, Added, Fallback, quoted},
};
use crate::{CLUSTER_LABEL, Environment, Inputs, Rule, RuleGroup, restrict_query};

/// A recording that has paused for longer counts as new.
const HISTORY: &str = "1d";

#[derive(Clone)]
pub(crate) struct Query {
    pub origin: Origin,
    /// Why the last result may lack series.
    pub problem: Option<String>,
    expr: String,
    language: QueryLanguage,
    scope: Vec<Matcher>,
    /// Whether the rule was written for the stored labels.
    pub is_literal: bool,
    /// Whether a function gives its results a `cluster`.
    sets_cluster: bool,
    /// Whether it selects its cluster by name, and so expects that label in its results.
    names_origin: bool,
    metrics: Vec<String>,
    facts: Arc<Facts>,
    /// What runs while `facts` hold.
    text: Option<String>,
    /// The hidden labels that a template gets if it names them, while `facts` hold.
    fallbacks: Vec<Fallback>,
    /// What the rule's label templates name.
    in_labels: NamedLabels,
    /// What the author should know about the labels that it sees. Each continues "This rule".
    pub remarks: Vec<String>,
}

impl Query {
    pub fn new(
        expr: &str,
        language: QueryLanguage,
        (group, rule): (&RuleGroup, &Rule),
        origin: &Origin,
    ) -> Self {
        let mut query = Self {
            origin: origin.clone(),
            problem: None,
            expr: expr.to_owned(),
            language,
            scope: group.scope.clone(),
            is_literal: true,
            sets_cluster: false,
            names_origin: false,
            metrics: Vec::new(),
            facts: Arc::default(),
            text: None,
            fallbacks: Vec::new(),
            in_labels: NamedLabels::default(),
            remarks: Vec::new(),
        };
        if !query.is_rewritten() {
            query.text = group.scope.is_empty().then(|| expr.to_owned());
            return query;
        }
        query.is_literal = origin.is_cluster() && names_stored(expr, rule);
        query.in_labels = NamedLabels::of(&String::from_iter(group.labels_of(rule).into_values()));
        query.metrics = Inputs::of(expr, language).patterns();
        if let Kind::Cluster { name, .. } = &origin.kind {
            // The rewrite restricts it.
            query.scope.retain(|matcher| *matcher != Matcher::equal(CLUSTER_LABEL, name));
            let mut parsed = parse_expr(expr);
            query.sets_cluster = parsed.as_mut().is_ok_and(rewrite::sets_cluster);
            query.names_origin = parsed.iter().flat_map(extract_selectors).flatten().any(|matcher| {
                matcher.name == CLUSTER_LABEL && matcher.matches(name) && rewrite::singles_out(matcher, name)
            });
        }
        query
    }

    fn is_rewritten(&self) -> bool {
        self.language == QueryLanguage::PromQl && self.origin.kind != Kind::Tenant
    }

    /// Lets one census cover all rules of a new group.
    pub fn announce(&self) {
        if let Some(census) = &self.origin.census {
            census.include(&self.metrics);
        }
    }

    /// Queries at `time`, in the evaluation for `now`. The labels of the result are to be read through [`Self::labels`].
    pub async fn run(
        self: &mut Arc<Self>,
        environment: &Environment,
        now: i64,
        time: i64,
    ) -> Result<Vec<InstantSample>, QueryFailure> {
        let language = self.language;
        // Without a census the text never changes, so the query can stay shared.
        let text = match &self.text {
            Some(text) if self.origin.census.is_none() => text,
            _ => Arc::make_mut(self).text(environment, now).await?,
        };
        let query = InstantQuery { language, text, time, window: environment.interval };
        environment.queries.query(&environment.tenant, query).await
    }

    /// Like [`Self::run`], for PromQL at several times.
    pub async fn run_range(
        &mut self,
        environment: &Environment,
        now: i64,
        steps: Steps,
    ) -> Result<Vec<RangeSeries>, QueryFailure> {
        environment.queries.query_range(&environment.tenant, self.text(environment, now).await?, steps).await
    }

    async fn text(&mut self, environment: &Environment, now: i64) -> Result<&str, QueryFailure> {
        if let Some(census) = self.origin.census.as_ref().filter(|_| !self.metrics.is_empty()) {
            let (facts, problem) = census.findings(&self.metrics, environment, now).await?;
            self.text.take_if(|_| !Arc::ptr_eq(&facts, &self.facts));
            (self.facts, self.problem) = (facts, problem);
        }
        let text = self.text.take().map_or_else(|| self.prepare(), Ok);
        Ok(self.text.insert(text.map_err(|message| QueryFailure { class: ErrorClass::BadRequest, message })?))
    }

    /// Finds the fallbacks and remarks for the current facts.
    fn review(&mut self) {
        self.fallbacks.clear();
        self.remarks.clear();
        let Ok(expr) = parse_expr(&self.expr) else { return };
        let labels = match &self.origin.kind {
            Kind::Tenant => Vec::new(),
            Kind::Cluster { name, .. } => vec![(CLUSTER_LABEL, name.as_str())],
            Kind::Server { added, .. } => added.iter().collect(),
        };
        for (label, value) in labels {
            let added = Added { label, value, facts: &self.facts };
            self.remarks.extend(added.remarks(&expr, self.is_literal));
            if let Some(fallback) = added.fallback(&expr).filter(|_| !self.is_literal) {
                if self.in_labels.contains(label) && fallback.applies_to(None) {
                    self.remarks.push(added.remark("its labels"));
                }
                self.fallbacks.push(fallback);
            }
        }
        self.remarks.sort_unstable();
        self.remarks.dedup();
    }

    fn prepare(&mut self) -> Result<String, String> {
        if self.is_rewritten() {
            self.review();
        }
        let text = match &self.origin.kind {
            Kind::Cluster { name, is_confined } if self.is_rewritten() => {
                let of_team =
                    (!self.origin.home.is_empty()).then(|| rewrite::for_team(&self.expr)).transpose()?;
                rewrite::for_cluster(
                    of_team.as_ref().unwrap_or(&self.expr),
                    Added { label: CLUSTER_LABEL, value: name, facts: &self.facts },
                    self.is_literal,
                    *is_confined,
                )?
            }
            Kind::Server { added, .. } if self.is_rewritten() => {
                rewrite::for_server(&self.expr, added, &self.facts)?
            }
            _ => self.expr.clone(),
        };
        restrict_query(&text, self.language, &self.scope)
    }

    /// The labels of a result as the rule sees them.
    pub fn labels(&self, result: &Labels) -> LabelsBuilder {
        let mut labels = result.to_builder();
        if matches!(&self.origin.kind, Kind::Cluster { name, .. } if result.get(ORIGIN_LABEL) == Some(name)) {
            labels.remove(ORIGIN_LABEL);
        }
        match &self.origin.kind {
            Kind::Cluster { name, .. } if !self.is_literal => {
                labels.set(CLUSTER_LABEL, if self.names_origin { name } else { "" });
                rename(&mut labels, OWN_CLUSTER, CLUSTER_LABEL);
                rename(&mut labels, DISPLACED, OWN_CLUSTER);
            }
            Kind::Server { added, .. } if !self.is_literal => {
                for (name, value) in added {
                    if labels.get(name) == Some(value) {
                        labels.remove(name);
                    }
                }
            }
            _ => {}
        }
        labels
    }

    /// Adds the hidden labels that a template names to those that the rule sees. `None` if there are none.
    pub fn labels_for(&self, seen: &Labels, named: &NamedLabels) -> Option<Labels> {
        let is_missed = |label: &str| named.contains(label) && seen.get(label).is_none();
        if let Kind::Cluster { name, .. } = &self.origin.kind
            && !self.is_literal
            && is_missed(OWN_CLUSTER)
            && let Some(own) = seen.get(CLUSTER_LABEL).filter(|own| own != name)
        {
            return Some(seen.to_builder().set(OWN_CLUSTER, own).set(CLUSTER_LABEL, name).build());
        }
        let mut labels = None;
        for fallback in &self.fallbacks {
            if is_missed(&fallback.label) && fallback.applies_to(seen.get("job")) {
                labels.get_or_insert_with(|| seen.to_builder()).set(&fallback.label, &fallback.value);
            }
        }
        labels.map(|labels| labels.build())
    }

    /// If the origin's name is also stored as the inputs' own `cluster`, a recording needs it too, or it would not match them.
    pub fn keep_exported(&self, result: &Labels, recorded: &mut LabelsBuilder) {
        if let Kind::Cluster { name, .. } = &self.origin.kind
            && !(self.is_literal || self.sets_cluster)
            && [result.get(OWN_CLUSTER), recorded.get(CLUSTER_LABEL)] == [Some(name.as_str()); 2]
        {
            rename(recorded, OWN_CLUSTER, DISPLACED);
            recorded.set(OWN_CLUSTER, name);
        }
    }

    /// The external labels that a recording is already stored without. Adding them would rename its series.
    pub async fn omitted_labels(
        &self,
        metric: &str,
        environment: &Environment,
        time: i64,
    ) -> Result<Vec<String>, QueryFailure> {
        let Kind::Server { added, .. } = &self.origin.kind else { return Ok(Vec::new()) };
        let (names, series) =
            (Vec::from_iter(added.iter().map(|(name, _)| quoted(name))).join(", "), quoted(metric));
        let mut stored = environment.promql(&format!("group by ({names}) ({{{series}}})"), time).await?;
        if stored.is_empty() {
            let text = format!("group by ({names}) (last_over_time({{{series}}}[{HISTORY}]))");
            // This may need the object store, which rules must be able to do without.
            stored = environment.promql(&text, time).await.unwrap_or_default();
        }
        let has = |name, value| stored.iter().any(|series| series.labels.get(name) == value);
        let omitted = added.iter().filter(|(name, value)| has(*name, None) && !has(*name, Some(*value)));
        Ok(omitted.map(|(name, _)| name.to_owned()).collect())
    }
}
