//! Writes the PromQL that counts a row's requests by workload, for rules and for the API alike.
//!
//! Every aggregation and join keeps the label that has the cluster, so that a ruler can divide a rule by cluster (ADR 37).

use std::collections::BTreeSet;

use sextant_model::{place::Part, quote::quote};

use crate::{
    COLLECTOR, End, HOST_WORKLOADS, Kind, Quantity, SERVICE_WORKLOADS, SPANS, Source,
    probes::{self, SUSPECT},
    queries::Change,
    selector::Selector,
    text::{joined, label_name, labelled, listed, replaced, selected},
};

/// A series is new if it had no sample for this long. It bridges a missed scrape at an interval of five minutes.
const ABSENCE_SECONDS: i64 = 600;
/// What an `anchored` range reads anyway.
const LOOKBACK_SECONDS: i64 = 300;
/// The first samples of a target count if they are at most this many times its later requests, plus a few.
const FIRST_SAMPLES_FACTOR: u32 = 2;
const FIRST_SAMPLES_SLACK: u32 = 10;
/// A native histogram gives the percentiles if it has this share of the requests. Older agents write none for spans.
pub const NATIVE_SHARE_MIN: f64 = 0.9;
const INFO_SUFFIX: &str = "info";
/// A native histogram is cut at these powers of two, in seconds.
const NATIVE_EXPONENTS: std::ops::RangeInclusive<i32> = -9..=4;

/// How a counter's samples become one value.
#[derive(Clone, Copy, Debug)]
pub enum Window<'a> {
    /// A function such as `rate`, over a range such as `5m`.
    Plain { function: &'a str, range: &'a str },
    /// The requests that the samples of some seconds have added, without extrapolation, whatever the scrape interval.
    /// A counter that appears with its first request counts from zero. A process that had run before it was scraped does not.
    Exact { seconds: i64, delay_seconds: i64 },
    /// Like `Exact`, but it trusts every first sample. So its shares are prompt, and its counts may have a spike.
    Recent { seconds: i64 },
}

/// What tells results apart besides the server's [identity](crate::IDENTITY).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Split {
    #[default]
    Workload,
    /// The label `route`.
    Route,
    /// The labels `caller_cluster`, `caller_namespace`, `caller`, `caller_service` and `connection_type`.
    Caller,
}

/// Spares reads. The result may have more, such as the series that do not name their place.
#[derive(Clone, Copy, Debug, Default)]
pub struct Filter<'a> {
    pub cluster: Option<&'a str>,
    pub namespace: Option<&'a str>,
    /// Applies to span metrics, unless it is empty.
    pub services: &'a [String],
}

/// What to read of a row.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub window: Window<'a>,
    pub split: Split,
    pub filter: Filter<'a>,
    /// The values of `quantity` to read, or else all.
    pub quantities: Option<&'a [&'a str]>,
    /// Whether span metrics keep their label `status_code`, in durations and in the quantity `requests`.
    pub has_status_codes: bool,
    /// Whether durations are those of failed requests, and the service graph has only the servers with such requests.
    pub is_of_failures: bool,
    /// Whether hosts outside the cluster are servers. Otherwise their calls have no `workload`.
    pub has_outside_hosts: bool,
    /// Further matchers for the series of durations. Each begins with a comma.
    pub matchers: &'a str,
    /// The end of the names of [`SERVICE_WORKLOADS`] and [`HOST_WORKLOADS`]. The hourly rules record their own.
    pub info_suffix: &'a str,
    /// Whether the owners of pods are also found where no rule has recorded them.
    pub needs_no_ruler: bool,
}

/// A part of a row's series that have their cluster in one label.
struct Subset<'a> {
    cluster: &'a str,
    matchers: String,
}

impl Window<'_> {
    /// How far back the series of a window are looked for.
    pub fn history(&self) -> String {
        match *self {
            Self::Plain { range, .. } => range.to_owned(),
            Self::Exact { seconds, .. } => format!("{}s", seconds + ABSENCE_SECONDS),
            Self::Recent { seconds } => format!("{}s", seconds + LOOKBACK_SECONDS),
        }
    }

    /// The length and the delay, unless it is plain.
    fn seconds(&self) -> Option<(i64, i64)> {
        match *self {
            Self::Plain { .. } => None,
            Self::Exact { seconds, delay_seconds } => Some((seconds, delay_seconds)),
            Self::Recent { seconds } => Some((seconds, 0)),
        }
    }

    fn offset(&self) -> String {
        match self.seconds() {
            Some((_, delay @ 1..)) => format!(" offset {delay}s"),
            _ => String::new(),
        }
    }

    fn growth(&self, selector: &str) -> String {
        match *self {
            Self::Plain { function, range } => format!("{function}({selector}[{range}])"),
            Self::Exact { seconds, .. } | Self::Recent { seconds } => {
                format!("increase({selector}[{seconds}s] anchored{})", self.offset())
            }
        }
    }

    /// The first value of each series that began in the window. The engine reads equal selectors once.
    pub(crate) fn first_value(&self, selector: &str) -> String {
        let range = format!("{selector}[{}]{}", self.history(), self.offset());
        let age = self.seconds().map_or(0, |(seconds, delay)| seconds + delay);
        format!("(first_over_time({range}) and ts_of_first_over_time({range}) > time() - {age})")
    }
}

impl<'a> View<'a> {
    pub fn new(window: Window<'a>) -> Self {
        Self {
            window,
            split: Split::Workload,
            filter: Filter::default(),
            quantities: None,
            has_status_codes: false,
            is_of_failures: false,
            has_outside_hosts: false,
            matchers: "",
            info_suffix: INFO_SUFFIX,
            needs_no_ruler: false,
        }
    }

    pub(crate) fn recorded(&self, name: &str) -> String {
        format!("{}{}", name.trim_end_matches(INFO_SUFFIX), self.info_suffix)
    }

    /// The workloads behind the names of services, and perhaps of hosts.
    pub(crate) fn aliases(&self, has_hosts: bool) -> String {
        let of_services = format!("{} == 1", self.recorded(SERVICE_WORKLOADS));
        match has_hosts {
            // A Service that has lost its pods still stands for their workload.
            true => format!(
                "{of_services} or on (cluster, namespace, service) last_over_time({}[1h])",
                self.recorded(HOST_WORKLOADS)
            ),
            false => of_services,
        }
    }
}

impl Source {
    /// Its counts, with the label `quantity`: `requests`, `failures`, `unknown`, `seconds`, `mistakes` or `unreachable`.
    /// A quantity may be absent instead of zero.
    pub fn counts(&self, view: &View<'_>) -> String {
        let status = self.status_code(view);
        self.summed(view, &["quantity"], &|by, place, change| {
            let of = |selectors: &[Selector]| {
                Vec::from_iter(selectors.iter().map(|selector| self.counted(selector, place, change)))
            };
            let terms = |quantity| self.terms(quantity, place, change).unwrap_or_default();
            let (all, units) = (of(&[Selector::default()]), self.units_per_second());
            let quantities = [
                ("requests", all.clone()),
                ("failures", of(&self.failures)),
                ("unknown", if self.knows_outcome() { terms(Quantity::Unknown) } else { all }),
                ("seconds", terms(Quantity::Duration)),
                ("mistakes", of(&self.mistakes)),
                ("unreachable", of(&self.unreachable)),
            ];
            let wanted = quantities.into_iter().filter(|(name, _)| {
                self.has(name) && view.quantities.is_none_or(|wanted| wanted.contains(name))
            });
            let sums = wanted.map(|(name, terms)| {
                let by = if name == "requests" { format!("{by}{status}") } else { by.to_owned() };
                let scale =
                    if name == "seconds" && units > 1.0 { format!(" / {units}") } else { String::new() };
                labelled(&format!("sum by ({by}) ({}){scale}", terms.join(" or ")), "quantity", name)
            });
            let sums = Vec::from_iter(sums).join(" or ");
            // A scraped row is summed by target here, so this would lose the successes of a server's other callers.
            match view.is_of_failures && !self.is_scraped() && self.knows_outcome() {
                true => {
                    format!("({sums}) and on ({by}) sum by ({by}) ({}) > 0", of(&self.failures).join(" or "))
                }
                false => sums,
            }
        })
    }

    /// Whether [`Self::counts`] has a quantity.
    pub fn has(&self, quantity: &str) -> bool {
        match quantity {
            "requests" => true,
            "failures" => self.knows_outcome(),
            "unknown" => !self.knows_outcome() || !self.unknown.is_empty(),
            "seconds" => self.duration.is_some(),
            "mistakes" => !self.mistakes.is_empty(),
            "unreachable" => !self.unreachable.is_empty(),
            _ => false,
        }
    }

    /// The rules omit the buckets of Sextant's span metrics. They are many, already name their workload, and have a finer native twin.
    pub fn has_recorded_buckets(&self) -> bool {
        self.duration.is_some() && self.is_scraped()
    }

    /// Its classic buckets, with `le` in seconds. `None` if it has no durations of the wanted requests. A target with only `+Inf` has none.
    pub fn buckets(&self, view: &View<'_>) -> Option<String> {
        let (duration, cases) = (self.duration()?, self.timed_cases(view)?);
        let status = self.status_code(view);
        let metric = format!("{duration}{}", if self.is_native { "" } else { "_bucket" });
        let query = self.summed(view, &["le"], &|by, place, change| {
            let place = &format!("{place}{}", view.matchers);
            let (by, series) = (format!("{by}{status}"), self.union(&metric, &cases, place, change));
            if !self.is_native {
                return format!("sum by ({by}, le) ({series})");
            }
            let histogram = format!("sum by ({by}) ({series})");
            let bounds = NATIVE_EXPONENTS.map(|exponent| 2_f64.powi(exponent));
            let shares = bounds.map(|bound| {
                let share = format!(
                    "histogram_fraction(-Inf, {}, {histogram}) >= 0",
                    bound * self.units_per_second()
                );
                labelled(&share, "le", &bound.to_string())
            });
            let (shares, count) =
                (Vec::from_iter(shares).join(" or "), format!("histogram_count({histogram})"));
            format!("({shares}) * ignoring (le) group_left () {count} or {}", labelled(&count, "le", "+Inf"))
        });
        Some(if self.is_native { query } else { in_seconds(query, self.units_per_second()) })
    }

    /// Its native histograms, in its own unit. Sextant's span metrics have them beside their buckets.
    pub fn histograms(&self, view: &View<'_>) -> Option<String> {
        let duration = self.duration().filter(|_| self.is_native || !self.is_scraped())?;
        let cases = self.timed_cases(view)?;
        let status = self.status_code(view);
        Some(self.summed(view, &[], &|by, place, change| {
            let series = self.union(duration, &cases, &format!("{place}{}", view.matchers), change);
            format!("sum by ({by}{status}) ({series})")
        }))
    }

    /// Alternative matchers for the durations of a view. A separate counter of failures has none.
    fn timed_cases(&self, view: &View<'_>) -> Option<Vec<String>> {
        if !view.is_of_failures {
            return Some(vec![String::new()]);
        }
        let own = self.failures.iter().filter(|selector| selector.metric.is_none());
        Some(Vec::from_iter(own.map(Selector::matchers))).filter(|cases| !cases.is_empty())
    }

    fn union(&self, metric: &str, cases: &[String], place: &str, change: Change<'_>) -> String {
        Vec::from_iter(cases.iter().map(|case| change(&self.select(metric, place, case)))).join(" or ")
    }

    /// The labels that have a span's status, if the view keeps it. The Collector has a second spelling.
    fn status_labels(&self, view: &View<'_>) -> Vec<String> {
        let count = match &*self.name {
            _ if self.side != Kind::Service || !view.has_status_codes => 0,
            SPANS => 1,
            COLLECTOR => 2,
            _ => 0,
        };
        ["status.code", "otel.status_code"][..count].iter().map(|name| self.attribute(name)).collect()
    }

    /// The same for a list of labels, each after a comma.
    fn status_code(&self, view: &View<'_>) -> String {
        self.status_labels(view).iter().map(|name| format!(", {}", label_name(name))).collect()
    }

    /// `sums` gets the labels to keep, the matchers of a subset, and the change of a selector. Its results also have `own_labels`.
    fn summed(
        &self,
        view: &View<'_>,
        own_labels: &[&str],
        sums: &dyn Fn(&str, &str, Change<'_>) -> String,
    ) -> String {
        let route = self.route().filter(|_| view.split == Split::Route);
        let identifying = self.identifying_labels(view);
        let (mut labels, mut kept) =
            (BTreeSet::from_iter(identifying.iter().map(String::as_str)), own_labels.to_vec());
        labels.extend(route);
        let probed = self.probed_route().filter(|_| self.has_stated_probes);
        let is_route_added = probed.is_some_and(|label| labels.insert(label));
        if view.split == Split::Caller {
            labels.insert("connection_type");
            kept.push("connection_type");
        }
        let subsets = self.subsets(view).into_iter().map(|subset| {
            let others = labels.iter().copied().filter(|label| !["cluster", subset.cluster].contains(label));
            let by = listed([subset.cluster].into_iter().chain(others));
            let mut query = self.changes(view, &subset, &|change| sums(&by, &subset.matchers, change));
            if own_labels.contains(&"le") && self.is_scraped() && !self.is_native && !view.is_of_failures {
                let buckets = self.select(
                    &format!("{}_bucket", self.duration().unwrap_or_default()),
                    &subset.matchers,
                    "",
                );
                let bounds =
                    format!("group by ({by}, le) (last_over_time({buckets}[{}]))", view.window.history());
                query = format!("({query}) and on ({by}) count by ({by}) ({bounds}) > 1");
            }
            if subset.cluster == "cluster" {
                format!("({query})")
            } else {
                joined(&query, "cluster", &[subset.cluster])
            }
        });
        let mut query = Vec::from_iter(subsets).join(" or ");
        if let Some(route) = route {
            query = joined(&query, "route", &[route]);
            kept.push("route");
        }
        let status = self.status_labels(view);
        if let [plain, prefixed] = &status[..] {
            query = replaced(&query, "status_code", "$1", plain, "(.+)");
            query = replaced(&query, "status_code", "STATUS_CODE_$1", prefixed, "(.+)");
        }
        kept.extend(status.first().map(|_| "status_code"));
        let Some(probed) = probed else { return self.identified(query, view, &kept) };
        let dropped = listed(["to_route"].into_iter().chain(is_route_added.then_some(probed)));
        let query = format!("sum without ({dropped}) ({})", probes::marked(&query, probed, view));
        kept.push(SUSPECT);
        probes::removed(&self.identified(query, view, &kept), view)
    }

    fn route(&self) -> Option<&str> {
        let dimension = ["route", "queue"].iter().find_map(|name| self.dimensions.get(*name));
        dimension.map(String::as_str).or((!self.is_scraped()).then_some("span_name"))
    }

    /// What a subset has counted in the window.
    fn changes(&self, view: &View<'_>, subset: &Subset<'_>, sums: &dyn Fn(Change<'_>) -> String) -> String {
        let (window, Subset { cluster, matchers }) = (view.window, subset);
        let growth = |selector: &str| window.growth(selector);
        let first_value = |selector: &str| window.first_value(selector);
        let last_value = |selector: &str| format!("last_over_time({selector}[{}])", window.history());
        let requests = |change: Change<'_>| self.counted(&Selector::default(), matchers, change);
        let mut query = sums(&growth);
        // Sextant's own counters begin with a zero.
        if self.is_scraped() && window.seconds().is_some() {
            query += &format!(" or {}", labelled(&sums(&first_value), "to_first", "true"));
            if matches!(window, Window::Exact { .. }) {
                let pods = self.server().pod.iter().filter(|_| self.client().is_none()).map(String::as_str);
                let target = listed([*cluster, "job", "instance"].into_iter().chain(pods));
                let [first, later] = [requests(&first_value), requests(&growth)];
                // A separate counter of failures may be the only new series of its target.
                query += &format!(
                    " unless on ({target}) sum by ({target}) ({first}) > fill_right (0) {FIRST_SAMPLES_FACTOR} * sum by ({target}) ({later}) + {FIRST_SAMPLES_SLACK}"
                );
            }
        }
        for newer in self.replacements() {
            let (newer, target) =
                (last_value(&selected(newer, matchers)), listed([cluster, "job", "instance"]));
            query = format!("({query}) unless on ({target}) {newer}");
        }
        // The server of a call into another cluster of the mesh is not this cluster's workload of that name.
        if let (Some(End { mesh_cluster: Some(from), .. }), Some(to), false) =
            (self.client(), &self.server().mesh_cluster, view.split == Split::Caller)
        {
            let all = requests(&last_value);
            let own = joined(&format!("group by ({}) ({all})", listed([*cluster, from])), to, &[from]);
            let unnamed = format!("group by ({}) ({all})", label_name(cluster));
            let unknown = labelled(&unnamed, to, "unknown");
            query =
                format!("({query}) and on ({}) ({own} or {unknown} or {unnamed})", listed([*cluster, to]));
        }
        query
    }

    /// Subsets that together have the series of a view. A series that is in several gives equal results.
    fn subsets(&self, view: &View<'_>) -> Vec<Subset<'_>> {
        let Filter { cluster, namespace, services } = view.filter;
        let pattern =
            |values: &[&str]| quote(&Vec::from_iter(values.iter().copied().map(regex::escape)).join("|"));
        let mut labels = Vec::from_iter(self.server().cluster.as_deref());
        if self.is_scraped() {
            labels.extend(Part::Cluster.labels());
        } else if labels.is_empty() {
            labels.push("cluster");
        }
        let ends = Vec::from_iter(
            self.client().filter(|_| view.split == Split::Caller).into_iter().chain([self.server()]),
        );
        let (mut subsets, mut earlier) = (Vec::new(), Vec::new());
        for (position, label) in labels.iter().copied().enumerate() {
            let mut alternatives = BTreeSet::new();
            for end in &ends {
                let mut common = earlier.clone();
                if position + 1 < labels.len() {
                    common.push(format!(r#"{}!="""#, label_name(label)));
                }
                if let Some(cluster) = cluster {
                    let label = end.cluster.as_deref().filter(|_| !self.is_scraped()).unwrap_or(label);
                    common.push(format!("{}=~{}", label_name(label), pattern(&[cluster, ""])));
                }
                if let Some(name) = end.name.first().filter(|_| !self.is_scraped() && !services.is_empty()) {
                    let services = Vec::from_iter(services.iter().map(String::as_str));
                    common.push(format!("{}=~{}", label_name(name), pattern(&services)));
                }
                if let (Some(namespace), Some((last, others))) = (namespace, end.namespace.split_last()) {
                    for label in others.iter().map(|name| label_name(name)) {
                        alternatives
                            .insert([&common[..], &[format!("{label}={}", quote(namespace))]].concat());
                        common.push(format!(r#"{label}="""#));
                    }
                    common.push(format!("{}=~{}", label_name(last), pattern(&[namespace, "unknown", ""])));
                }
                alternatives.insert(common);
            }
            subsets
                .extend(alternatives.iter().map(|all| Subset { cluster: label, matchers: all.join(", ") }));
            earlier.push(format!(r#"{}="""#, label_name(label)));
        }
        subsets
    }
}

/// PromQL cannot compute with labels, but it reads `250e-3` as a bound.
fn in_seconds(mut query: String, units_per_second: f64) -> String {
    let shift = units_per_second.log10().round() as i32;
    if shift == 0 {
        return query;
    }
    // Go's clients write bounds from a million on with an exponent.
    for exponent in 6..=9 {
        let pattern = format!(r"([0-9.]+)[eE]\+?0?{exponent}");
        query = replaced(&query, "le", &format!("${{1}}e{}", exponent - shift), "le", &pattern);
    }
    replaced(&query, "le", &format!("${{1}}e-{shift}"), "le", "([0-9.]+)")
}
