//! What a snapshot covers, as conditions in each query language. Names come from users, so they are always quoted.

use std::collections::BTreeSet;

use sextant_changes::{TimeRange, params::rfc3339};
use sextant_checks::{Name, Queried, Query};
use sextant_kubernetes::ObjectFilter;
use sextant_model::quote::quote;

use crate::{MINUTE, Request, SignalReader, sources::Source};

/// Every workload depends on it, so its requests are those of the whole cluster. They are read only if it is the subject.
pub const SYSTEM: &str = "kube-system";

/// What is read around an onset: a baseline, and enough of the trouble to date it.
const BEFORE_ONSET: i64 = 8 * MINUTE;
const AFTER_ONSET: i64 = 3 * MINUTE;

pub struct Scope<'a> {
    pub reader: &'a dyn SignalReader,
    pub at: i64,
    /// Empty for all. Data without a cluster belongs to any.
    pub cluster: &'a str,
    /// Empty for all.
    pub namespace: &'a str,
    /// The requested namespace and the related ones, nearest first. Without a requested one, those to read first.
    pub namespaces: Vec<String>,
    /// The names of their workloads, which identify spans and profiles that have no namespace.
    pub workloads: BTreeSet<String>,
    /// When the slowdowns and failures began that still last, oldest first.
    pub onsets: Vec<i64>,
    /// Those that may have data, the most preferred first.
    pub sources: Vec<Source>,
}

impl<'a> Scope<'a> {
    pub fn new(reader: &'a dyn SignalReader, request: &'a Request, cluster: &'a str) -> Self {
        let (at, namespace) = (request.at, request.namespace.as_str());
        let namespaces = Vec::from_iter(given(namespace));
        let sources = reader.sources().present(&BTreeSet::new());
        Self {
            reader,
            at,
            cluster,
            namespace,
            namespaces,
            workloads: BTreeSet::new(),
            onsets: Vec::new(),
            sources,
        }
    }

    pub fn is_local(&self, cluster: &str) -> bool {
        cluster == self.cluster || cluster.is_empty() || self.cluster.is_empty()
    }

    /// An end of an edge. One in another cluster must not be taken for its namesake in this one.
    pub fn peer(&self, cluster: &str, namespace: &str, name: &str) -> Name {
        match self.is_local(cluster) {
            true => Name { namespace: namespace.to_owned(), name: name.to_owned() },
            false => Name { namespace: String::new(), name: format!("{cluster}/{namespace}/{name}") },
        }
    }

    /// Whether an end of an edge is in the namespaces, or may be.
    pub fn covers(&self, ends: [&Name; 2]) -> bool {
        self.namespace.is_empty()
            || ends.iter().all(|end| end.namespace.is_empty())
            || ends.iter().any(|end| self.namespaces.contains(&end.namespace))
    }

    pub fn last(&self, window: i64) -> TimeRange {
        self.at - window..=self.at
    }

    /// The times around the onsets, and the window. They are disjoint, and the oldest is first.
    pub fn ranges(&self, window: i64) -> Vec<TimeRange> {
        self.stretched(window, 1)
    }

    /// The same, each several times as long.
    pub fn stretched(&self, window: i64, factor: i64) -> Vec<TimeRange> {
        let [window, before, after] = [window, BEFORE_ONSET, AFTER_ONSET].map(|length| factor * length);
        let around = self.onsets.iter().map(|onset| onset - before..=onset + after);
        let mut ranges: Vec<_> =
            around.filter(|range| *range.start() < self.at - window).chain([self.last(window)]).collect();
        ranges.dedup_by(|next, kept| {
            let joins = *next.start() <= kept.end() + 2 * MINUTE;
            if joins {
                *kept = *kept.start()..=*next.end();
            }
            joins
        });
        ranges
    }

    /// The same without the last `age` nanoseconds.
    pub fn ranges_before(&self, window: i64, age: i64) -> Vec<TimeRange> {
        let cut = |range: TimeRange| *range.start()..=*range.end().min(&(self.at - age - 1));
        self.ranges(window).into_iter().map(cut).filter(|range| !range.is_empty()).collect()
    }

    /// The objects of the namespaces, of [`SYSTEM`] and of no namespace.
    pub fn objects(&self) -> ObjectFilter {
        let namespaces = match self.namespace {
            "" => Vec::new(),
            _ => self.namespaces.iter().cloned().chain([SYSTEM, ""].map(str::to_owned)).collect(),
        };
        ObjectFilter { clusters: Vec::from_iter(given(self.cluster)), namespaces, ..ObjectFilter::default() }
    }

    /// A quoted regular expression for a label that names a cluster.
    pub fn cluster_pattern(&self) -> String {
        quote(&given(self.cluster).map_or_else(|| ".*".to_owned(), |name| regex::escape(&name) + "|"))
    }

    /// A quoted regular expression for the namespaces and some more.
    pub fn namespace_pattern(&self, more: &[&str]) -> String {
        let mut names = match self.namespace {
            "" => return quote(if more.contains(&"") { ".*" } else { ".+" }),
            _ => Vec::from_iter(self.namespaces.iter().map(|name| regex::escape(name))),
        };
        names.extend(more.iter().map(|name| regex::escape(name)));
        quote(&names.join("|"))
    }

    /// A SQL condition on the time and the cluster.
    pub fn during(&self, range: &TimeRange) -> String {
        let time = between(range);
        match self.cluster {
            "" => time,
            cluster => format!("{time} AND (cluster = {} OR cluster IS NULL)", literal(cluster)),
        }
    }

    /// A SQL condition for the spans or profiles of all services.
    pub fn of_services(&self, range: &TimeRange) -> String {
        if self.namespace.is_empty() {
            return self.during(range);
        }
        let mut place = format!("namespace IN ({})", literals(&self.namespaces));
        if !self.workloads.is_empty() {
            place += &format!(" OR namespace IS NULL AND service_name IN ({})", literals(&self.workloads));
        }
        format!("{} AND ({place})", self.during(range))
    }

    /// The same for one service, from the start of the first range.
    pub fn of_service(&self, window: i64, service: &Name) -> String {
        let [namespace, name] = [&service.namespace, &service.name].map(|value| match value.as_str() {
            "" => "IS NULL".to_owned(),
            value => format!("= {}", literal(value)),
        });
        let range = *self.ranges(window)[0].start()..=self.at;
        format!("{} AND namespace {namespace} AND service_name {name}", self.during(&range))
    }
}

/// The cluster, namespace and name of a [`Scope::peer`] in another cluster. The cluster may have slashes, as an ARN does.
pub fn remote(peer: &str) -> Option<[&str; 3]> {
    let [name, namespace, cluster] = Vec::from_iter(peer.rsplitn(3, '/')).try_into().ok()?;
    Some([cluster, namespace, name]).filter(|parts| !parts.contains(&""))
}

/// A SQL condition on the time.
pub fn between(range: &TimeRange) -> String {
    format!("time BETWEEN '{}' AND '{}'", rfc3339(*range.start()), rfc3339(*range.end()))
}

pub fn given(name: &str) -> Option<String> {
    (!name.is_empty()).then(|| name.to_owned())
}

/// A string in SQL.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

pub fn literals<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    texts.into_iter().map(|text| literal(text)).collect::<Vec<_>>().join(", ")
}

/// A SQL condition that each column has its value.
pub fn equal(columns: &[(&str, &str)]) -> String {
    let conditions = columns.iter().map(|(column, value)| format!("{column} = {}", literal(value)));
    conditions.collect::<Vec<_>>().join(" AND ")
}

pub fn queried<T>(language: &str, text: String, rows: Vec<T>) -> Queried<T> {
    Queried { query: Query { language: language.to_owned(), text }, rows }
}
