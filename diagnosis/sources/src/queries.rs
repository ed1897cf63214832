//! Writes the diagnosis' PromQL for a row of the table. Its results keep the row's own labels.

use std::collections::BTreeSet;

use sextant_model::place::Part;

use crate::{
    End, Source, Window,
    selector::Selector,
    text::{label_name, labelled, selected},
};

pub(crate) const SECOND: i64 = 1_000_000_000;

/// The label that tells the parts of a result apart.
pub const QUANTITY: &str = "sextant_quantity";
/// The label of the parts that have the first samples of new series.
pub const FIRST: &str = "sextant_first";
/// First samples are read for steps that are shorter than this. They are a small part of a longer one.
const COARSE_STEP: i64 = 300 * SECOND;
/// Where a native histogram is cut, in seconds. Powers of two are bounds at every scale from 0 on.
const NATIVE_BOUNDS: [f64; 8] = [0.015625, 0.0625, 0.25, 0.5, 1.0, 2.0, 8.0, f64::INFINITY];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    Requests,
    Failures,
    Unknown,
    Duration,
    Bucket,
}

/// Which series to sum.
pub struct Selection {
    /// The labels of the result, with commas between them.
    pub by: String,
    /// Lists of matchers. They may differ only in the labels of the result.
    pub alternatives: Vec<String>,
}

/// Turns a selector into the change of its series.
pub(crate) type Change<'a> = &'a dyn Fn(&str) -> String;

impl Quantity {
    const ALL: [Self; 5] = [Self::Requests, Self::Failures, Self::Unknown, Self::Duration, Self::Bucket];

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|quantity| quantity.name() == name)
    }

    fn name(self) -> &'static str {
        ["requests", "failures", "unknown", "duration", "bucket"][self as usize]
    }
}

impl Source {
    /// The labels that identify its ends. Targets are kept apart, as each is scraped at its own times.
    pub fn labels(&self) -> Vec<&str> {
        let mut labels: BTreeSet<_> = self.ends().flat_map(End::labels).collect();
        labels.extend(["job", "instance"].into_iter().filter(|_| self.is_scraped()));
        labels.into_iter().collect()
    }

    /// Matchers for the series that were collected in a cluster. The argument is a quoted regular expression.
    pub fn collected_in(cluster: &str) -> String {
        Part::Cluster.within(cluster)
    }

    /// Alternative matchers for the series with an end in some namespaces, or else in any. Both are quoted regular expressions.
    pub fn places(&self, cluster: &str, namespaces: Option<&str>) -> Vec<String> {
        let common = Self::collected_in(cluster);
        let in_cluster = |end: &End| {
            end.cluster
                .as_ref()
                .map_or_else(String::new, |label| format!(", {}=~{cluster}", label_name(label)))
        };
        if namespaces.is_none() && self.ends().all(|end| end.cluster.is_none()) {
            return vec![common];
        }
        let namespaces = namespaces.unwrap_or(r#"".+""#);
        // These keep the server's alternatives from reading the series of the client's again.
        let mut exclusions = vec![String::new()];
        let (mut places, mut nowhere) = (Vec::new(), common.clone());
        for end in self.ends() {
            let mut own = in_cluster(end);
            for label in end.namespace.iter().map(|name| label_name(name)) {
                places.extend(
                    exclusions.iter().map(|other| format!("{common}{own}, {label}=~{namespaces}{other}")),
                );
                own += &format!(r#", {label}="""#);
            }
            nowhere += &own;
            if let [label] = &end.namespace[..] {
                exclusions = vec![format!(", {}!~{namespaces}", label_name(label))];
                exclusions
                    .extend(end.cluster.iter().map(|label| format!(", {}!~{cluster}", label_name(label))));
            }
        }
        // Series that do not say where they belong may belong here.
        places.push(nowhere);
        places
    }

    /// All quantities for each step, in one query so that they see the same samples. A step without a new sample has no value.
    /// A scraped counter appears with its first request, which is no increase. So first samples follow apart, with the label [`FIRST`].
    pub fn increases(&self, selection: &Selection, step: i64, has_buckets: bool) -> String {
        let increase = |selector: &str| format!("increase({selector}[{}s] anchored)", step / SECOND);
        let window = Window::Exact { seconds: step / SECOND, delay_seconds: 0 };
        let first_value = |selector: &str| window.first_value(selector);
        let parts = |change: Change<'_>, has_buckets: bool| {
            let wanted =
                Quantity::ALL.into_iter().filter(|quantity| has_buckets || *quantity != Quantity::Bucket);
            Vec::from_iter(wanted.filter_map(|quantity| {
                Some(labelled(&self.sum(quantity, selection, change)?, QUANTITY, quantity.name()))
            }))
        };
        let mut all = parts(&increase, has_buckets);
        if self.is_scraped() && step < COARSE_STEP {
            all.push(labelled(&either(parts(&first_value, false)), FIRST, "true"));
        }
        self.unless_replaced(either(all), selection)
    }

    /// The current values of `count`.
    pub fn levels(&self, selection: &Selection) -> String {
        // The replicas of an exporter report the same queue.
        let level = |selector: &str| match self.server().pod.is_empty() && !self.server().is_target {
            true => format!("max without (instance, pod, node) ({selector})"),
            false => selector.to_owned(),
        };
        self.unless_replaced(self.sum(Quantity::Requests, selection, &level).unwrap_or_default(), selection)
    }

    /// The same for any series that exists.
    pub fn totals(&self, selection: &Selection) -> String {
        self.sum(Quantity::Requests, selection, &str::to_owned).unwrap_or_default()
    }

    /// A quantity as people read it: requests per second, the share of failures, mean seconds, or the 99th percentile.
    /// `range` is as in `[5m]`. `None` if the row lacks the quantity.
    pub fn shown(&self, quantity: Quantity, selection: &Selection, range: &str) -> Option<String> {
        let rate = |selector: &str| format!("rate({selector}{range})");
        let (own, total) =
            (self.sum(quantity, selection, &rate)?, self.sum(Quantity::Requests, selection, &rate)?);
        let units = self.units_per_second();
        let scale = if units > 1.0 { format!(" / {units}") } else { String::new() };
        Some(match quantity {
            Quantity::Requests => own,
            // A counter does not exist before its first event.
            Quantity::Failures | Quantity::Unknown => format!("({own} or 0 * {total}) / ({total} > 0)"),
            Quantity::Duration => format!("{own} / ({total} > 0){scale}"),
            Quantity::Bucket => format!("histogram_quantile(0.99, {own}){scale}"),
        })
    }

    fn unless_replaced(&self, query: String, selection: &Selection) -> String {
        if self.unless.is_none() {
            return query;
        }
        let in_places = |metric| selection.alternatives.iter().map(move |place| selected(metric, place));
        let newer = either(self.replacements().flat_map(in_places));
        format!("{query} unless on (job, instance) {newer}")
    }

    fn sum(&self, quantity: Quantity, selection: &Selection, change: Change<'_>) -> Option<String> {
        let by = match (quantity, &*selection.by) {
            (Quantity::Bucket, "") => " by (le) ".to_owned(),
            (Quantity::Bucket, by) => format!(" by (le, {by}) "),
            (_, "") => String::new(),
            (_, by) => format!(" by ({by}) "),
        };
        let mut sums = Vec::new();
        for place in &selection.alternatives {
            let terms = self.terms(quantity, place, change).filter(|terms| !terms.is_empty())?;
            sums.push(format!("sum{by}({})", terms.join(" or ")));
        }
        Some(either(sums))
    }

    /// A selector for the row's series of a metric. `more` is empty or begins with a comma.
    pub(crate) fn select(&self, metric: &str, place: &str, more: &str) -> String {
        selected(metric, &format!("{place}{}{}{more}", self.matchers.matchers(), self.without_usual_probes()))
    }

    /// The change of the series that count the selected requests.
    pub(crate) fn counted(&self, selector: &Selector, place: &str, change: Change<'_>) -> String {
        let changed = |metric: &str| change(&self.select(metric, place, &selector.matchers()));
        match (selector.metric.as_ref().or(self.count.as_ref()), &self.duration) {
            (Some(metric), _) => changed(metric),
            (None, Some(native)) if self.is_native => format!("histogram_count({})", changed(native)),
            (None, _) => changed(&self.counter()),
        }
    }

    /// Expressions whose union has the series of a quantity.
    pub(crate) fn terms(&self, quantity: Quantity, place: &str, change: Change<'_>) -> Option<Vec<String>> {
        let count = |selector: &Selector| self.counted(selector, place, change);
        let duration = |suffix: &str| {
            Some(change(&self.select(&format!("{}{suffix}", self.duration.as_ref()?), place, "")))
        };
        Some(match quantity {
            Quantity::Requests => vec![count(&Selector::default())],
            Quantity::Failures => self.failures.iter().map(count).collect(),
            Quantity::Unknown if self.known_if.is_empty() => self.unknown.iter().map(count).collect(),
            Quantity::Unknown => {
                let proofs = either(self.known_if.iter().map(|one| self.counted(one, place, &str::to_owned)));
                // A process shows it for all its series, and for its replicas, which may never have failed.
                let cluster = Part::Cluster.labels().join(", ");
                let service = self.target.namespace.iter().chain(&self.target.name);
                let service = Vec::from_iter(service.map(|name| label_name(name))).join(", ");
                let unproven = |one| {
                    let own = format!("{} unless on ({cluster}, job, instance) {proofs}", count(one));
                    format!("({own} unless on ({cluster}, {service}) {proofs})")
                };
                self.unknown.iter().map(unproven).collect()
            }
            Quantity::Duration if self.is_native => vec![format!("histogram_sum({})", duration("")?)],
            Quantity::Duration => vec![duration("_sum")?],
            Quantity::Bucket if self.is_native => {
                let histogram = duration("")?;
                let bucket = |seconds: f64| {
                    let bound = (seconds * self.units_per_second()).to_string().replace("inf", "+Inf");
                    let faster = format!(
                        "(histogram_fraction(-Inf, {bound}, {histogram}) >= 0) * histogram_count({histogram})"
                    );
                    labelled(&faster, "le", &bound)
                };
                NATIVE_BOUNDS.map(bucket).into()
            }
            Quantity::Bucket => vec![duration("_bucket")?],
        })
    }
}

fn either(queries: impl IntoIterator<Item = String>) -> String {
    match &Vec::from_iter(queries)[..] {
        [only] => only.clone(),
        several => format!("({})", several.join(" or ")),
    }
}
