//! Expands the labels and annotations of alerts.
//!
//! Rendering cannot wait, so a `query` without a known result stops it. The query then runs, and rendering starts again.

use std::{
    cell::Cell,
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::HashMap;
use sextant_alert::Annotations;
use sextant_model::{ErrorClass, Labels, LabelsBuilder, METRIC_NAME};
use sextant_proto::{InstantSample, QueryFailure, QueryLanguage};
use sextant_template::{
    Map, MapKind, TemplateError, Value,
    rules::{RuleTemplate, Sample, Source},
};

use crate::{
    CLUSTER_LABEL, Environment, Origin, Rule, RuleGroup,
    admission::{Admission, BYTES_MAX},
    detect_language,
    origin::{NamedLabels, Query},
    placement::Placement,
};

/// The distinct queries that the templates of one alert may run.
const QUERIES_PER_ALERT_MAX: usize = 100;
/// The results that are kept for the next alerts of a rule.
const ANSWERS_MAX: usize = 1000;
/// How long templates render before other tasks get the thread.
const TIME_SLICE: Duration = Duration::from_millis(5);

/// The value of a label or annotation.
pub(crate) enum Text {
    Constant(String),
    Template(RuleTemplate, NamedLabels),
}

impl Text {
    pub fn parse(alert: &str, text: &str) -> Result<Self, TemplateError> {
        if !text.contains("{{") {
            return Ok(Self::Constant(text.to_owned()));
        }
        let template = RuleTemplate::parse_alert(&format!("__alert_{alert}"), text)?;
        Ok(Self::Template(template, NamedLabels::of(text)))
    }
}

fn failure(error: &TemplateError) -> String {
    format!("<error expanding template: {error}>")
}

/// The parsed labels and annotations of an alerting rule.
#[derive(Default)]
pub(crate) struct Templates {
    labels: Vec<(String, Text)>,
    annotations: Vec<(String, Text)>,
    /// Whether any of them may call `query`.
    pub may_query: bool,
}

/// Gives alerts the labels of their origin.
pub(crate) struct Naming<'a> {
    pub query: &'a Query,
    pub placement: &'a Placement,
    /// Active alerts by their identity. They keep their labels, or an upgrade would resolve them and start their `for` again.
    pub inherited: HashMap<Labels, &'a Labels>,
    /// Whether that has made a difference.
    pub has_kept: bool,
    pub has_fixed_cluster: bool,
}

impl Naming<'_> {
    pub fn identity(&self, alert: &Labels) -> Labels {
        self.query.origin.alert_identity(alert, self.has_fixed_cluster)
    }

    fn finish(&mut self, mut labels: LabelsBuilder) -> Labels {
        self.query.origin.label_alert(&mut labels);
        let labels = labels.build();
        if !self.inherited.is_empty()
            && let Some(&kept) = self.inherited.get(&self.identity(&labels))
        {
            self.has_kept |= *kept != labels;
            return kept.clone();
        }
        labels
    }
}

/// Why an alert's templates were not expanded.
enum Stop {
    /// They need the result of this query.
    Query(String),
    Failed(String),
}

impl Templates {
    pub fn new(group: &RuleGroup, rule: &Rule) -> Self {
        let parse = |texts: &BTreeMap<String, String>| -> Vec<_> {
            let text = |text| Text::parse(&rule.name, text).unwrap_or_else(|e| Text::Constant(failure(&e)));
            texts.iter().map(|(name, value)| (name.clone(), text(value))).collect()
        };
        let texts = group.labels_of(rule);
        let calls_query =
            |text: &String| text.split_once("{{").is_some_and(|(_, rest)| rest.contains("query"));
        let may_query = texts.values().chain(rule.annotations.values()).any(calls_query);
        let mut labels = parse(&texts);
        labels.push(("alertname".to_owned(), Text::Constant(rule.name.clone())));
        Self { labels, annotations: parse(&rule.annotations), may_query }
    }

    /// Whether the rule gives all its alerts one `cluster`.
    pub fn has_fixed_cluster(&self) -> bool {
        self.labels.iter().any(|(name, text)| name == CLUSTER_LABEL && matches!(text, Text::Constant(_)))
    }

    /// Turns the results of a rule's expression into alerts.
    pub async fn expand(
        &self,
        (group, rule): (&RuleGroup, &Rule),
        (samples, naming): (&[InstantSample], &mut Naming<'_>),
        environment: &Environment,
        time: i64,
        admission: &mut Admission<'_>,
    ) -> Result<(), String> {
        let mut answers = HashMap::default();
        let mut yielded = Instant::now();
        for sample in samples {
            if yielded.elapsed() > TIME_SLICE {
                tokio::task::yield_now().await;
                yielded = Instant::now();
            }
            if answers.len() > ANSWERS_MAX {
                answers.clear();
            }
            let answers_max = answers.len() + QUERIES_PER_ALERT_MAX;
            let expanded = loop {
                let exhausted = answers.len() >= answers_max;
                let expanded = self.render(
                    sample,
                    naming,
                    &Replay::new(group, environment, time, &answers, exhausted),
                    admission,
                );
                match expanded {
                    Ok(expanded) => break expanded,
                    Err(Stop::Failed(reason)) => return Err(reason),
                    Err(Stop::Query(text)) => {
                        let answer =
                            query(&text, (group, rule), &naming.query.origin, environment, time).await;
                        answers.insert(text, answer);
                    }
                }
            };
            let Some((labels, annotations)) = expanded else { continue };
            let value = if sample.histogram.is_some() { 0.0 } else { sample.value };
            admission.add(labels, annotations, value)?;
        }
        Ok(())
    }

    /// `None` if there is no room for the alert.
    fn render(
        &self,
        sample: &InstantSample,
        naming: &mut Naming<'_>,
        replay: &Replay<'_>,
        admission: &Admission<'_>,
    ) -> Result<Option<(Labels, Annotations)>, Stop> {
        let query = naming.query;
        let mut labels = query.labels(&sample.labels);
        let seen = labels.build();
        let (dot, mut room) = (replay.dot(&seen, sample), BYTES_MAX);
        let mut render = |text: &Text| {
            let text = match text {
                Text::Constant(text) => text.clone(),
                Text::Template(template, named) => {
                    let revealed = query.labels_for(&seen, named);
                    let dot =
                        revealed.as_ref().map_or_else(|| dot.clone(), |labels| replay.dot(labels, sample));
                    template.render(dot, &Reader { replay, named }).unwrap_or_else(|e| failure(&e))
                }
            };
            let full =
                || Stop::Failed(format!("an alert's labels and annotations exceed {} MiB", BYTES_MAX >> 20));
            room = room.checked_sub(text.len()).ok_or_else(full)?;
            Ok(text)
        };
        labels.remove(METRIC_NAME);
        for (name, text) in &self.labels {
            labels.set(name, &render(text)?);
            if let Some(stop) = replay.stop.take() {
                return Err(stop);
            }
        }
        if let Some(cluster) = replay.group.forced_cluster(&naming.query.origin) {
            labels.set(CLUSTER_LABEL, cluster);
        }
        let labels = naming.placement.confine(naming.finish(labels));
        if !admission.may_fit(&labels) {
            return Ok(None);
        }
        let mut annotations = Annotations::new();
        for (name, text) in &self.annotations {
            annotations.insert(name.clone(), render(text)?);
            // An error in a label would make this another alert, and so resolve it. In an annotation it is harmless.
            if let Some(stop @ Stop::Query(_)) = replay.stop.take() {
                return Err(stop);
            }
        }
        Ok(Some((labels, annotations)))
    }
}

type Answer = Result<(Arc<Query>, Vec<InstantSample>), QueryFailure>;

async fn query(
    text: &str,
    (group, rule): (&RuleGroup, &Rule),
    origin: &Origin,
    environment: &Environment,
    time: i64,
) -> Answer {
    let invalid = |message| QueryFailure { class: ErrorClass::BadRequest, message };
    let default = if rule.language == QueryLanguage::LogQl { rule.language } else { QueryLanguage::PromQl };
    let language = detect_language(text, default).map_err(invalid)?;
    let mut query = Arc::new(Query::new(text, language, (group, rule), origin));
    let samples = query.run(environment, time, time).await?;
    Ok((query, samples))
}

/// Answers templates from the queries that have run.
struct Replay<'a> {
    group: &'a RuleGroup,
    environment: &'a Environment,
    time: i64,
    answers: &'a HashMap<String, Answer>,
    /// Whether no more queries may run.
    exhausted: bool,
    stop: Cell<Option<Stop>>,
}

impl<'a> Replay<'a> {
    fn new(
        group: &'a RuleGroup,
        environment: &'a Environment,
        time: i64,
        answers: &'a HashMap<String, Answer>,
        exhausted: bool,
    ) -> Self {
        Self { group, environment, time, answers, exhausted, stop: Cell::new(None) }
    }

    fn dot(&self, labels: &'a Labels, sample: &'a InstantSample) -> Value<'a> {
        let texts = |pairs: &mut dyn Iterator<Item = (&'a str, &'a str)>| {
            map(MapKind::Texts, pairs.map(|(name, value)| (name, Value::from(value))))
        };
        let cluster = self.group.cluster.as_deref().map(|cluster| (CLUSTER_LABEL, cluster));
        let value =
            sample.histogram.as_ref().map_or(Value::Float(sample.value), |h| Value::from(h.to_string()));
        let fields = [
            ("Labels", texts(&mut labels.iter())),
            ("ExternalLabels", texts(&mut self.environment.external_labels.iter().chain(cluster))),
            ("ExternalURL", Value::from(self.environment.external_url.as_str())),
            ("Value", value),
        ];
        map(MapKind::Struct("struct"), fields.into_iter())
    }
}

fn map<'a>(kind: MapKind, entries: impl Iterator<Item = (&'a str, Value<'a>)>) -> Value<'a> {
    let entries = entries.map(|(name, value)| (sextant_template::Text::Borrowed(name), value));
    Value::Map(Rc::new(Map::new(kind, entries.collect())))
}

/// What one template sees of a replay.
struct Reader<'a> {
    replay: &'a Replay<'a>,
    named: &'a NamedLabels,
}

impl Reader<'_> {
    fn sample(&self, query: &Query, sample: &InstantSample) -> Sample {
        let seen = query.labels(&sample.labels).build();
        let labels = query.labels_for(&seen, self.named).unwrap_or(seen);
        Sample {
            labels: labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            value: sample.value,
        }
    }
}

impl Source for Reader<'_> {
    fn query(&self, text: &str) -> Result<Vec<Sample>, String> {
        match self.replay.answers.get(text) {
            Some(Ok((query, samples))) => {
                Ok(samples.iter().map(|sample| self.sample(query, sample)).collect())
            }
            Some(Err(failure)) => {
                if failure.class != ErrorClass::BadRequest {
                    self.replay
                        .stop
                        .set(Some(Stop::Failed(format!("the query of a label failed: {failure}"))));
                }
                Err(failure.to_string())
            }
            None if self.replay.exhausted => {
                Err(format!("more than {QUERIES_PER_ALERT_MAX} queries for one alert"))
            }
            None => {
                self.replay.stop.set(Some(Stop::Query(text.to_owned())));
                Err(String::new())
            }
        }
    }

    fn external_url(&self) -> &str {
        &self.replay.environment.external_url
    }

    fn timestamp_ms(&self) -> i64 {
        self.replay.time
    }
}
