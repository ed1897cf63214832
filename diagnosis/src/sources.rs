//! The table that says which metrics count requests, failures, durations and queued messages.

mod inputs;
mod queries;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

use serde::Deserialize;
use sextant_checks::Harm;
use sextant_model::{
    METRIC_NAME, is_valid_label_name, is_valid_legacy_metric_name, place::Part, quote::quote,
};

pub use self::queries::{QUANTITY, Quantity, Selection};

/// Of an operator's rows. Each that has data costs a few queries in every diagnosis.
const ROWS_MAX: usize = 32;
/// Of each list in a row.
const ITEMS_MAX: usize = 8;

static BUILTIN: LazyLock<Sources> = LazyLock::new(|| {
    let mut rows = parse(include_str!("sources/builtin.yaml")).expect("the built-in table is valid");
    for server in rows.iter_mut().filter(|row| row.name == "collector").flat_map(|row| &mut row.server) {
        server.namespace.clone_from(&TARGET.namespace);
    }
    Sources(rows.into())
});

/// The labels with which scrapers and SDKs identify the process that has a metric.
static TARGET: LazyLock<End> = LazyLock::new(|| {
    let labels = |names: &str| names.split(' ').map(str::to_owned).collect();
    End {
        namespace: Part::Namespace.subject_labels().map(str::to_owned).into(),
        pod: Part::Pod.subject_labels().map(str::to_owned).into(),
        name: labels("k8s_deployment_name deployment statefulset service_name application app service job"),
        is_target: true,
        ..End::default()
    }
});

/// The metrics from which a diagnosis learns about requests and queues. The default has the built-in rows.
#[derive(Clone, Debug)]
pub struct Sources(Arc<[Source]>);

/// A row of the table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// Rows with one name add up. Of those with different names, one is used for each service and edge.
    pub name: String,
    pub side: Kind,
    count: Option<String>,
    duration: Option<String>,
    #[serde(default)]
    unit: Unit,
    #[serde(default, rename = "match")]
    matchers: Selector,
    /// A metric that replaces this row in the processes that have it.
    unless: Option<String>,
    #[serde(default)]
    failures: Vec<Selector>,
    #[serde(default)]
    unknown: Vec<Selector>,
    client: Option<End>,
    server: Option<End>,
    /// Labels by the name of their dimension.
    #[serde(default)]
    pub dimensions: BTreeMap<String, String>,
    /// Whether `duration` is read as a native histogram.
    #[serde(skip)]
    pub is_native: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Service,
    Client,
    Server,
    Queue,
    Backlog,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Unit {
    #[default]
    Seconds,
    Milliseconds,
    Microseconds,
}

/// The labels that identify a client or a server. In each list, the first one with a value applies.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct End {
    pub cluster: Option<String>,
    /// A mesh has its own names for clusters, so this matters only if it differs between the ends.
    pub mesh_cluster: Option<String>,
    pub namespace: Vec<String>,
    pub name: Vec<String>,
    pub pod: Vec<String>,
    pub host: Vec<String>,
    #[serde(skip)]
    pub is_target: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "String")]
struct Selector {
    metric: Option<String>,
    /// Each begins with a comma.
    matchers: String,
}

impl Default for Sources {
    fn default() -> Self {
        BUILTIN.clone()
    }
}

impl Sources {
    /// The rows of a YAML list, followed by the built-in rows with other names. The error names the row and its mistake.
    pub fn with_yaml(text: &str) -> Result<Self, String> {
        let own = parse(text)?;
        if own.len() > ROWS_MAX {
            return Err(format!("there are {} rows, but the limit is {ROWS_MAX}", own.len()));
        }
        let builtin = BUILTIN.0.iter().filter(|row| own.iter().all(|other| other.name != row.name));
        Ok(Self(own.iter().chain(builtin).cloned().collect()))
    }

    /// What a metric of the table measures. A count of all requests gives `Some(None)`.
    pub fn harm_of(&self, metric: &str) -> Option<Option<Harm>> {
        self.0.iter().find_map(|row| {
            let suffix = row.duration.as_ref().and_then(|duration| metric.strip_prefix(duration));
            let is_duration = matches!(suffix, Some("" | "_sum" | "_bucket"));
            let is_count = metric == row.counter();
            if matches!(row.side, Kind::Queue | Kind::Backlog) {
                (is_count || is_duration).then_some(Some(Harm::Backlog))
            } else if row.failures.iter().any(|selector| selector.metric.as_deref() == Some(metric)) {
                Some(Some(Harm::Failures))
            } else {
                (is_count || is_duration).then_some(is_duration.then_some(Harm::Latency))
            }
        })
    }

    /// A matcher for the metrics that show which rows have data.
    pub(crate) fn signs(&self) -> String {
        let rows = self.0.iter().filter(|row| !row.is_always_read());
        let names: BTreeSet<_> =
            rows.flat_map(|row| row.duration.iter().cloned().chain([row.counter()])).collect();
        format!("{METRIC_NAME}=~{}", quote(&Vec::from_iter(names).join("|")))
    }

    /// The rows that may have data, if only these of the [`Self::signs`] exist.
    pub(crate) fn present(&self, metrics: &BTreeSet<&str>) -> Vec<Source> {
        let mut present = Vec::new();
        for row in self.0.iter() {
            if row.duration.as_deref().is_some_and(|name| metrics.contains(name)) {
                present.push(Source { is_native: true, ..row.clone() });
            }
            if row.is_always_read() || metrics.contains(&*row.counter()) {
                present.push(row.clone());
            }
        }
        present
    }
}

impl Source {
    /// `None` unless the row is about edges.
    pub fn client(&self) -> Option<&End> {
        let is_edge = matches!(self.side, Kind::Client | Kind::Server | Kind::Queue);
        is_edge.then(|| self.client.as_ref().unwrap_or(&TARGET))
    }

    pub fn server(&self) -> &End {
        self.server.as_ref().unwrap_or(&TARGET)
    }

    pub fn ends(&self) -> impl Iterator<Item = &End> {
        self.client().into_iter().chain([self.server()])
    }

    pub fn knows_outcome(&self) -> bool {
        !self.failures.is_empty()
    }

    pub fn units_per_second(&self) -> f64 {
        match self.unit {
            Unit::Seconds => 1.0,
            Unit::Milliseconds => 1e3,
            Unit::Microseconds => 1e6,
        }
    }

    /// Most tenants have many of these series, so a test for their presence would cost more than it saves.
    pub fn is_always_read(&self) -> bool {
        matches!(
            self.count.as_deref(),
            Some("traces_spanmetrics_calls_total" | "traces_service_graph_request_total")
        )
    }

    /// Sextant writes these itself, without the labels of a scrape target.
    pub fn is_scraped(&self) -> bool {
        self.name != "spans"
    }

    fn counter(&self) -> String {
        self.count
            .clone()
            .unwrap_or_else(|| format!("{}_count", self.duration.as_deref().unwrap_or_default()))
    }

    fn validate(&self) -> Result<(), String> {
        let selectors = || self.failures.iter().chain(&self.unknown);
        let metrics =
            [&self.count, &self.duration, &self.unless].into_iter().chain(selectors().map(|s| &s.metric));
        if let Some(name) = metrics.flatten().find(|name| !is_valid_legacy_metric_name(name)) {
            return Err(format!("{name:?} is not a metric name"));
        }
        let mut labels =
            self.ends().flat_map(End::labels).chain(self.dimensions.values().map(String::as_str));
        if let Some(name) = labels.find(|name| !is_valid_label_name(name)) {
            return Err(format!("{name:?} is not a label name"));
        }
        let lists =
            self.ends().flat_map(|end| [&end.namespace, &end.name, &end.pod, &end.host]).map(Vec::len);
        if lists
            .chain([self.failures.len(), self.unknown.len(), self.dimensions.len()])
            .any(|n| n > ITEMS_MAX)
        {
            return Err(format!("a list may have at most {ITEMS_MAX} items"));
        }
        let is_backlog = self.side == Kind::Backlog;
        let is_nameless = |end: &End| end.name.is_empty() && end.pod.is_empty() && end.host.is_empty();
        let is_more_than_a_gauge = self.duration.is_some()
            || selectors().next().is_some()
            || self.dimensions.keys().any(|name| name != "queue");
        let mistakes = [
            (self.name.is_empty(), "`name` is empty"),
            (self.count.is_none() && self.duration.is_none(), "it needs `count` or `duration`"),
            (self.matchers.metric.is_some(), "`match` must not name a metric"),
            (self.client.is_some() && self.client().is_none(), "this side has no `client`"),
            (
                self.client().is_some() && self.ends().all(|end| end.is_target),
                "it needs `client` or `server`",
            ),
            (
                !is_backlog && self.ends().any(is_nameless),
                "`client` and `server` need `name`, `pod` or `host`",
            ),
            (is_backlog && is_more_than_a_gauge, "a backlog has only a `count` and the dimension `queue`"),
        ];
        mistakes.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, text)| Err(text.to_owned()))
    }
}

impl End {
    pub fn labels(&self) -> impl Iterator<Item = &str> {
        let lists = [&self.namespace, &self.name, &self.pod, &self.host].into_iter().flatten();
        lists.chain(&self.cluster).chain(&self.mesh_cluster).map(String::as_str)
    }
}

impl TryFrom<String> for Selector {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // PromQL rejects a selector that would match any metric.
        let is_named = !text.trim_start().starts_with('{');
        let text = if is_named { text } else { format!("any{text}") };
        let mut selector = Self::default();
        for matcher in
            sextant_promql::parse_metric_selector(&text).map_err(|e| format!("invalid selector: {e}"))?
        {
            if matcher.name == METRIC_NAME && selector.metric.is_none() {
                selector.metric = Some(matcher.value);
            } else if matcher.name != METRIC_NAME && is_valid_label_name(&matcher.name) {
                selector.matchers += &format!(", {}{}{}", matcher.name, matcher.op, quote(&matcher.value));
            } else {
                return Err(format!("a selector cannot match the label {:?}", matcher.name));
            }
        }
        selector.metric.take_if(|_| !is_named);
        Ok(selector)
    }
}

fn parse(text: &str) -> Result<Vec<Source>, String> {
    let rows: Vec<Source> = sextant_config::yaml::from_str(text).map_err(|error| error.to_string())?;
    for (number, row) in (1..).zip(&rows) {
        row.validate().map_err(|mistake| format!("row {number} ({}): {mistake}", row.name))?;
    }
    Ok(rows)
}

/// Checks that each row that is accepted gives a valid query.
#[doc(hidden)]
pub fn fuzz_sources(bytes: &[u8]) {
    for row in parse(&String::from_utf8_lossy(bytes)).unwrap_or_default() {
        let selection =
            Selection { by: row.labels().join(", "), alternatives: row.places("\"a|\"", Some("\"b\"")) };
        let query = row.increases(&selection, crate::MINUTE, true);
        assert!(sextant_promql::parse_expr(&query).is_ok(), "{query}");
    }
}
