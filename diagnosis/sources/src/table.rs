//! Reads and checks the rows of the table.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

use serde::Deserialize;
use sextant_model::{METRIC_NAME, Matcher, is_valid_label_name, is_valid_legacy_metric_name, quote::quote};

use crate::{End, PROBE_ROUTES, probes, selector::Selector};

/// The sources that some rules treat specially: Sextant's own span metrics, and those of the OpenTelemetry Collector.
pub const SPANS: &str = "spans";
pub const COLLECTOR: &str = "collector";

/// Of an operator's rows. Each that has data costs a few queries in every diagnosis.
const ROWS_MAX: usize = 32;
/// Of each list in a row.
const ITEMS_MAX: usize = 8;

/// The variables of the built-in table. gRPC, Connect and Dubbo blame the server for the first codes, and not for the second.
const VARIABLES: [(&str, &str); 3] = [
    (
        "$FAULTS",
        "(?i:unknown|deadline_exceeded|unimplemented|internal|unavailable|data_loss|server_[a-z_]+|service_error)|2|4|1[2-5]",
    ),
    (
        "$OTHERS",
        "(?i:ok|cancell?ed|invalid_argument|not_found|already_exists|permission_denied|resource_exhausted|failed_precondition|aborted|out_of_range|unauthenticated|bad_request)|[0135-9]|1[016]",
    ),
    ("$PROBES", probes::USUAL),
];

static BUILTIN: LazyLock<Table> = LazyLock::new(|| {
    let text = VARIABLES
        .iter()
        .fold(include_str!("builtin.yaml").to_owned(), |text, (name, value)| text.replace(name, value));
    let mut rows = Vec::<Source>::new();
    for mut row in parse(&text).expect("the built-in table is valid").into_iter().flat_map(Source::forms) {
        if let Some(server) = row.server.as_mut().filter(|_| row.name == COLLECTOR) {
            server.namespace.clone_from(&row.target.namespace);
        }
        // Micrometer's names in seconds are the same whether it is scraped or sends OTLP.
        if !row.has_other_unit || rows.iter().all(|earlier| earlier.duration != row.duration) {
            rows.push(row);
        }
    }
    Table(rows.into())
});

/// The metrics that count requests and queued messages. The default has the built-in rows.
#[derive(Clone, Debug)]
pub struct Table(Arc<[Source]>);

/// A row of the table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// Rows with one name add up. Of those with different names, one is used for each service and edge.
    pub name: String,
    pub side: Kind,
    pub(crate) count: Option<String>,
    pub(crate) duration: Option<String>,
    #[serde(default)]
    pub(crate) unit: Unit,
    #[serde(default, rename = "match")]
    pub(crate) matchers: Selector,
    /// A metric that replaces this row in the processes that have it.
    pub(crate) unless: Option<String>,
    #[serde(default)]
    pub(crate) failures: Vec<Selector>,
    #[serde(default)]
    pub(crate) unknown: Vec<Selector>,
    /// The failures of a process that labels only those. Once it has such a series, its other requests are not `unknown`.
    #[serde(default)]
    pub(crate) known_if: Vec<Selector>,
    /// The failures that are the caller's own fault.
    #[serde(default)]
    pub(crate) mistakes: Vec<Selector>,
    /// The failures of calls that never reached the server.
    #[serde(default)]
    pub(crate) unreachable: Vec<Selector>,
    pub(crate) client: Option<End>,
    pub(crate) server: Option<End>,
    /// Stands for an end that is omitted.
    #[serde(skip)]
    pub(crate) target: End,
    /// Labels by the name of their dimension.
    #[serde(default)]
    pub dimensions: BTreeMap<String, String>,
    /// Whether `duration` is read as a native histogram.
    #[serde(skip)]
    pub is_native: bool,
    #[serde(skip)]
    pub(crate) is_otlp: bool,
    /// Whether OTLP's names are not escaped.
    #[serde(skip)]
    pub(crate) keeps_dots: bool,
    /// Whether `unit` is not that of its convention.
    #[serde(skip)]
    pub has_other_unit: bool,
    /// Whether the tenant has [`PROBE_ROUTES`].
    #[serde(skip)]
    pub(crate) has_stated_probes: bool,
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

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Unit {
    #[default]
    Seconds,
    Milliseconds,
    Microseconds,
}

impl Unit {
    pub(crate) fn name(self) -> &'static str {
        ["seconds", "milliseconds", "microseconds"][self as usize]
    }
}

impl Default for Table {
    fn default() -> Self {
        BUILTIN.clone()
    }
}

impl Table {
    /// The rows of a YAML list, followed by the built-in rows with other names. The error names the row and its mistake.
    pub fn with_yaml(text: &str) -> Result<Self, String> {
        let own = parse(text)?;
        if own.len() > ROWS_MAX {
            return Err(format!("there are {} rows, but the limit is {ROWS_MAX}", own.len()));
        }
        let builtin = BUILTIN.0.iter().filter(|row| own.iter().all(|other| other.name != row.name));
        Ok(Self(own.iter().cloned().flat_map(Source::forms).chain(builtin.cloned()).collect()))
    }

    pub fn rows(&self) -> &[Source] {
        &self.0
    }

    /// The metrics that give a tenant the rules of a row.
    pub fn markers(&self) -> BTreeSet<String> {
        let natives = self.0.iter().filter(|row| row.is_scraped()).flat_map(|row| row.duration.clone());
        let all = BTreeSet::from_iter(natives.chain(self.0.iter().map(Source::counter)));
        let rows = self.counting(&all.iter().map(String::as_str).collect());
        rows.iter().map(Source::marker).chain([PROBE_ROUTES.to_owned()]).collect()
    }

    /// The [present](Self::present) rows that count the requests of servers. It omits the calls that a service's row counts too.
    pub fn counting(&self, metrics: &BTreeSet<&str>) -> Vec<Source> {
        let is_repeated = |row: &Source| {
            self.0.iter().any(|other| other.side == Kind::Service && other.series() == row.series())
        };
        let mut rows = self.present(metrics);
        rows.retain(|row| row.side == Kind::Service || (row.side == Kind::Client && !is_repeated(row)));
        rows
    }

    /// The position of a row's source in the order of preference. A native histogram precedes its classic twin.
    pub fn rank(&self, row: &Source) -> i32 {
        let earlier =
            BTreeSet::from_iter(self.0.iter().map(|other| &other.name).take_while(|name| **name != row.name));
        4 * earlier.len() as i32 + 2 * i32::from(row.has_other_unit) - i32::from(row.is_native)
    }

    /// A matcher for the metrics that show which rows have data.
    pub fn signs(&self) -> String {
        let rows = self.0.iter().filter(|row| !row.is_always_read());
        let names: BTreeSet<_> =
            rows.flat_map(|row| row.duration.iter().cloned().chain([row.counter()])).collect();
        let names = names.iter().map(String::as_str).chain([PROBE_ROUTES]);
        format!("{METRIC_NAME}=~{}", quote(&Vec::from_iter(names.map(regex::escape)).join("|")))
    }

    /// The rows that may have data, if only these of the [`Self::signs`] exist.
    pub fn present(&self, metrics: &BTreeSet<&str>) -> Vec<Source> {
        let mut present = Vec::new();
        for row in self.0.iter() {
            // Sextant writes its native histograms beside the classic ones, and only some of its writers do.
            if row.is_scraped() && row.duration.as_deref().is_some_and(|name| metrics.contains(name)) {
                present.push(Source { is_native: true, ..row.clone() });
            }
            if row.is_always_read() || metrics.contains(&*row.counter()) {
                present.push(row.clone());
            }
        }
        // Spans have the kubelet's user agent instead, and no probe passes a proxy that names its servers by host.
        for row in present.iter_mut().filter(|row| row.is_scraped() && row.server().host.is_empty()) {
            row.has_stated_probes = metrics.contains(PROBE_ROUTES);
        }
        present
    }
}

impl Source {
    /// `None` unless the row is about edges.
    pub fn client(&self) -> Option<&End> {
        let is_edge = matches!(self.side, Kind::Client | Kind::Server | Kind::Queue);
        is_edge.then(|| self.client.as_ref().unwrap_or(&self.target))
    }

    pub fn server(&self) -> &End {
        self.server.as_ref().unwrap_or(&self.target)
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
        self.name != SPANS
    }

    /// The name under which its requests compete with those of other sources.
    pub fn source(&self) -> String {
        let parts = [
            Some(&*self.name),
            self.has_other_unit.then(|| self.unit.name()),
            self.is_native.then_some("native"),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join("-")
    }

    /// The metric that shows that it has data.
    pub fn marker(&self) -> String {
        self.duration.clone().filter(|_| self.is_native).unwrap_or_else(|| self.counter())
    }

    /// The base name of its histogram or summary.
    pub fn duration(&self) -> Option<&str> {
        self.duration.as_deref()
    }

    /// The metrics of its failures, other than its counter.
    pub fn failure_metrics(&self) -> impl Iterator<Item = &str> {
        self.failures.iter().filter_map(|selector| selector.metric.as_deref())
    }

    /// Every metric that its queries may name.
    pub fn metrics(&self) -> BTreeSet<String> {
        let named = self.selectors().map(|selector| &selector.metric).chain([&self.count]);
        let suffixes = ["", "_bucket", "_count", "_sum"];
        let durations = self.duration.iter().flat_map(|name| suffixes.map(|end| format!("{name}{end}")));
        named.flatten().cloned().chain(durations).chain(self.replacements().map(str::to_owned)).collect()
    }

    /// The metrics of `unless`. A histogram may be native.
    pub(crate) fn replacements(&self) -> impl Iterator<Item = &str> {
        self.unless.iter().flat_map(|name| [name.as_str()].into_iter().chain(name.strip_suffix("_count")))
    }

    /// Whether it may name servers that are no workloads, such as databases and other companies' hosts.
    pub fn guesses_servers(&self) -> bool {
        self.side == Kind::Client && (!self.is_scraped() || self.server().name.is_empty())
    }

    fn selectors(&self) -> impl Iterator<Item = &Selector> {
        self.lists().into_iter().flatten()
    }

    fn lists(&self) -> [&Vec<Selector>; 5] {
        [&self.failures, &self.unknown, &self.known_if, &self.mistakes, &self.unreachable]
    }

    fn series(&self) -> (Option<&String>, &[Matcher]) {
        (self.count.as_ref().or(self.duration.as_ref()), &self.matchers.parts)
    }

    pub fn counter(&self) -> String {
        self.count
            .clone()
            .unwrap_or_else(|| format!("{}_count", self.duration.as_deref().unwrap_or_default()))
    }

    fn validate(&self) -> Result<(), String> {
        let selectors = || self.selectors();
        let metrics =
            [&self.count, &self.duration, &self.unless].into_iter().chain(selectors().map(|s| &s.metric));
        let escaped = |name: &str| name.replace('.', "_");
        if let Some(name) = metrics.flatten().find(|name| !is_valid_legacy_metric_name(&escaped(name))) {
            return Err(format!("{name:?} is not a metric name"));
        }
        let matched =
            selectors().chain([&self.matchers]).flat_map(|selector| &selector.parts).map(|part| &part.name);
        let others = self.dimensions.values().chain(matched).map(String::as_str);
        let mut labels = self.ends().flat_map(End::labels).chain(others);
        if let Some(name) = labels.find(|name| !is_valid_label_name(&escaped(name))) {
            return Err(format!("{name:?} is not a label name"));
        }
        let lists =
            self.ends().flat_map(|end| [&end.namespace, &end.name, &end.pod, &end.host]).map(Vec::len);
        if lists.chain(self.lists().map(Vec::len)).chain([self.dimensions.len()]).any(|n| n > ITEMS_MAX) {
            return Err(format!("a list may have at most {ITEMS_MAX} items"));
        }
        let is_backlog = self.side == Kind::Backlog;
        let stated = || self.client.iter().chain(&self.server);
        let is_nameless = |end: &End| end.name.is_empty() && end.pod.is_empty() && end.host.is_empty();
        let is_more_than_a_gauge = self.duration.is_some()
            || selectors().next().is_some()
            || self.dimensions.keys().any(|name| name != "queue");
        let mistakes = [
            (self.name.is_empty(), "`name` is empty"),
            (self.count.is_none() && self.duration.is_none(), "it needs `count` or `duration`"),
            (self.matchers.metric.is_some(), "`match` must not name a metric"),
            (
                self.side != Kind::Client && self.mistakes.len() + self.unreachable.len() > 0,
                "only the side `client` has `mistakes` and `unreachable`",
            ),
            (self.client.is_some() && self.client().is_none(), "this side has no `client`"),
            (self.client().is_some() && stated().next().is_none(), "it needs `client` or `server`"),
            (!is_backlog && stated().any(is_nameless), "`client` and `server` need `name`, `pod` or `host`"),
            (stated().any(|end| end.pattern.is_some() && end.host.is_empty()), "`pattern` needs `host`"),
            (is_backlog && is_more_than_a_gauge, "a backlog has only a `count` and the dimension `queue`"),
        ];
        mistakes.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, text)| Err(text.to_owned()))
    }
}

pub(crate) fn parse(text: &str) -> Result<Vec<Source>, String> {
    let rows: Vec<Source> = sextant_config::yaml::from_str(text).map_err(|error| error.to_string())?;
    for (number, row) in (1..).zip(&rows) {
        row.validate().map_err(|mistake| format!("row {number} ({}): {mistake}", row.name))?;
    }
    Ok(rows)
}
