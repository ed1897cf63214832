//! Counts the requests of each service and edge from all sources: finely for the recent past and around onsets, and coarsely for hours.

mod choice;
mod tally;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::{StreamExt, stream};
use sextant_checks::{Directory, Flow, Name, Queried, Results, Side};
use sextant_model::Labels;
use sextant_sources::FIRST;
use tokio::{task::yield_now, time::Instant};

use self::tally::{Member, Tally, Window};
pub use self::{
    choice::{Counted, choose},
    tally::matchers,
};
use super::{
    WINDOW,
    ends::{self, SCRAPE_INTERVAL_MAX, any_of},
    metrics::{CONCURRENCY, LOOKBACK, STEP},
    scope::Scope,
};
use crate::{
    MINUTE, Result,
    coverage::{Coverage, until},
    sources::{Kind, QUANTITY, Quantity, Selection, listed},
};

pub const HISTORY_STEP: i64 = 5 * MINUTE;
/// This much is read finely on each side of an onset.
const AROUND_ONSET: i64 = 2 * HISTORY_STEP;
const DAY: i64 = 24 * 60 * MINUTE;
/// How much is read of the same time yesterday and last week.
const PEAK: i64 = 15 * MINUTE;
/// Each step scans the samples within its lookback. So that is short, unless samples turn out to be [`SPARSE`].
const DENSE_LOOKBACK: i64 = 3 * MINUTE;
const SPARSE: i64 = 2 * MINUTE;
/// The past, buckets and dimensions are read for as many namespaces as have this many services, edges and pods.
const FOCUS_FLOWS_MAX: usize = 600;
/// Of one dimension of one service, other than its pods.
const VALUES_MAX: usize = 50;
const POD: &str = "pod";
/// These tell versions apart, and so are kept only for the flows that have several.
const WORKLOAD: &str = "workload";
const CALLER_POD: &str = "caller_pod";
const CALLER_WORKLOAD: &str = "caller_workload";

/// The counts that have been read so far.
pub struct Flows<'a> {
    scope: &'a Scope<'a>,
    directory: &'a Directory<'a>,
    tallies: BTreeMap<Key, Tally>,
    /// The indexes of the sources that are used, and of those whose samples are far apart.
    used: BTreeSet<usize>,
    sparse: BTreeSet<usize>,
    /// A quoted regular expression for the namespaces to read, unless all are.
    namespaces: Option<String>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    side: Side,
    client: Name,
    server: Name,
    /// The index of the first source with its name.
    rank: usize,
    /// A dimension and its value.
    part: Option<(String, String)>,
}

#[derive(Clone, Copy)]
struct Read<'a> {
    source: usize,
    window: Window,
    has_buckets: bool,
    /// A dimension and its label.
    split: Option<(&'a String, &'a String)>,
}

impl<'a> Flows<'a> {
    pub fn new(scope: &'a Scope<'a>, directory: &'a Directory<'a>) -> Self {
        let used =
            (0..scope.sources.len()).filter(|index| scope.sources[*index].side != Kind::Backlog).collect();
        let namespaces = (!scope.namespace.is_empty()).then(|| scope.namespace_pattern(&[]));
        Self { scope, directory, tallies: BTreeMap::new(), used, sparse: BTreeSet::new(), namespaces }
    }

    /// Reads the last minutes of all sources, which decide what else is worth reading.
    pub async fn read_present(&mut self, deadline: Instant, coverage: &mut Coverage) {
        let plain = |source: &usize| Read {
            source: *source,
            window: self.present(),
            has_buckets: false,
            split: None,
        };
        self.run(self.used.iter().map(plain).collect(), deadline, coverage).await;
        coverage.problems.extend(self.outage());
        let summaries = self.tallies.iter().map(|(key, tally)| key.counted(tally.summary(self.scope.at)));
        let chosen = choose(self.directory, &self.scope.sources, summaries.collect());
        let ranks: BTreeSet<_> = chosen.iter().map(|counted| counted.rank).collect();
        self.tallies.retain(|key, _| ranks.contains(&key.rank));
        self.used = self.tallies.values().flat_map(Tally::sources).collect();
        if let Some(focus) = choice::focus(self.scope, &chosen, FOCUS_FLOWS_MAX) {
            let (count, hours) = (focus.len(), LOOKBACK / MINUTE / 60);
            coverage.reduced.push(format!(
                "latency buckets and {hours} hours of requests were read for only {count} of the namespaces"
            ));
            self.namespaces = Some(any_of(focus));
        }
    }

    /// Adds the hours before, the same time on earlier days, and the details of the last minutes.
    pub async fn read_past(&mut self, deadline: Instant, coverage: &mut Coverage) {
        let at = self.scope.at;
        let history = Window { step: HISTORY_STEP, start: at - LOOKBACK, end: at - WINDOW };
        let peaks = [DAY, 7 * DAY].map(|age| Window { step: PEAK, start: at - age - PEAK, end: at - age });
        let mut reads = self.details(self.present());
        reads.retain(|read| read.has_buckets || read.split.is_some());
        // The last minutes have too few of a sparse source's samples to be a baseline.
        reads.extend(self.details(history).into_iter().filter(|read| self.sparse.contains(&read.source)));
        for window in [history].into_iter().chain(peaks) {
            let sources =
                self.used.iter().copied().filter(|index| self.scope.sources[*index].side != Kind::Server);
            let unread = sources.filter(|index| window != history || !self.sparse.contains(index));
            reads.extend(unread.map(|source| Read { source, window, has_buckets: false, split: None }));
        }
        self.run(reads, deadline, coverage).await;
    }

    /// Adds the details around the onsets that lack a baseline in the last minutes. Returns whether there are any.
    pub async fn read_around(&mut self, onsets: &[i64], deadline: Instant, coverage: &mut Coverage) -> bool {
        let (mut reads, mut end) = (Vec::new(), self.scope.at - WINDOW);
        for onset in onsets.iter().rev() {
            // Fine steps must replace whole coarse ones.
            let middle = self.scope.at - (self.scope.at - onset) / HISTORY_STEP * HISTORY_STEP;
            let window = Window {
                step: STEP,
                start: middle - AROUND_ONSET - HISTORY_STEP,
                end: end.min(middle + AROUND_ONSET),
            };
            if window.start < window.end {
                reads.extend(
                    self.details(window).into_iter().filter(|read| !self.sparse.contains(&read.source)),
                );
                end = window.start;
            }
        }
        let has_any = !reads.is_empty();
        self.run(reads, deadline, coverage).await;
        has_any
    }

    /// One source's flows for each service and edge, as far as the objects tell which names mean the same.
    pub fn counted(&self) -> Vec<Counted> {
        let all = self.tallies.iter().map(|(key, tally)| {
            let whole = key.part.as_ref().and_then(|(dimension, _)| {
                Some((self.tallies.get(&Key { part: None, ..key.clone() })?, &**dimension))
            });
            key.counted(tally.flow(self.scope, whole))
        });
        choose(self.directory, &self.scope.sources, all.collect())
    }

    /// A warning if all requests have stopped being reported. The present would otherwise look healthy.
    fn outage(&self) -> Option<String> {
        let silences = self.tallies.values().map(Tally::silence);
        let minutes = silences.min().flatten().filter(|silence| *silence >= HISTORY_STEP)? / MINUTE;
        Some(format!("the metrics of requests have had no sample for {minutes} minutes"))
    }

    fn present(&self) -> Window {
        // A whole cluster has many edges.
        let step = if self.scope.namespace.is_empty() { 2 * STEP } else { STEP };
        Window { step, start: self.scope.at - WINDOW, end: self.scope.at }
    }

    fn details(&self, window: Window) -> Vec<Read<'a>> {
        let mut reads = Vec::new();
        for &source in &self.used {
            let row = &self.scope.sources[source];
            reads.push(Read { source, window, has_buckets: row.side == Kind::Service, split: None });
            reads.extend(row.dimensions.iter().map(|split| Read {
                source,
                window,
                has_buckets: false,
                split: Some(split),
            }));
        }
        reads
    }

    /// A query that fails costs only its own part.
    async fn run(&mut self, reads: Vec<Read<'a>>, deadline: Instant, coverage: &mut Coverage) {
        let (scope, namespaces) = (self.scope, self.namespaces.clone());
        let mut fetches = Vec::new();
        for read in &reads {
            fetches.push(until(
                deadline,
                fetch(scope, *read, namespaces.as_deref(), self.sparse.contains(&read.source)),
            ));
        }
        let mut results = stream::iter(fetches).buffered(CONCURRENCY);
        for read in reads {
            let Some(result) = results.next().await else { break };
            let added = result.and_then(|members| self.add(read, members, &mut coverage.reduced));
            coverage.accept("a metric", added);
            yield_now().await;
        }
    }

    fn add(&mut self, read: Read<'_>, members: Vec<Member>, reduced: &mut Vec<String>) -> Result<()> {
        let (scope, source) = (self.scope, &self.scope.sources[read.source]);
        let same = scope.sources.iter().position(|row| row.source() == source.source());
        let side = match source.side {
            Kind::Service | Kind::Backlog => Side::Service,
            Kind::Client => Side::Client,
            Kind::Server => Side::Server,
            Kind::Queue => Side::Queue,
        };
        if is_sparse(read.window, &members) {
            self.sparse.insert(read.source);
        }
        let mut groups = BTreeMap::<Key, BTreeMap<_, Vec<&Member>>>::new();
        for member in &members {
            let ends::Ends { client, server, pod, client_pod, workloads: [caller, workload] } =
                ends::identify(scope, self.directory, source, &member.labels);
            let is_named = !server.name.is_empty() && (side == Side::Service || !client.name.is_empty());
            if !is_named || !scope.covers([&client, &server]) {
                continue;
            }
            let parts =
                groups.entry(Key { side, client, server, rank: same.unwrap_or(0), part: None }).or_default();
            let named = match (read.split, side) {
                (Some((name, label)), _) => {
                    vec![(&**name, member.labels.get(label).unwrap_or("").to_owned())]
                }
                (None, Side::Service) => vec![(POD, pod), (WORKLOAD, workload)],
                (None, Side::Client) => {
                    vec![(CALLER_POD, client_pod), (CALLER_WORKLOAD, caller), (WORKLOAD, workload)]
                }
                (None, _) => Vec::new(),
            };
            let named = named.into_iter().filter(|(_, value)| !value.is_empty());
            for part in named
                .map(|(name, value)| Some((name.to_owned(), value)))
                .chain(read.split.is_none().then_some(None))
            {
                parts.entry(part).or_default().push(member);
            }
        }
        for (whole, mut parts) in groups {
            for dimension in
                [WORKLOAD, CALLER_POD, CALLER_WORKLOAD].into_iter().filter(|_| read.split.is_none())
            {
                let values = parts.keys().flatten().filter(|(name, _)| name == dimension);
                // The pods of one version share their name but for its end.
                let mut versions = values.map(|(_, value)| {
                    value
                        .rsplit_once('-')
                        .filter(|_| dimension == CALLER_POD)
                        .map_or(&**value, |(set, _)| set)
                });
                if versions.next().is_some_and(|first| versions.all(|other| other == first)) {
                    parts.retain(|part, _| part.as_ref().is_none_or(|(name, _)| name != dimension));
                }
            }
            let mut parts = Vec::from_iter(parts);
            if let Some((name, _)) = read.split.filter(|_| parts.len() > VALUES_MAX) {
                parts.sort_by_cached_key(|(_, members)| {
                    -members.iter().map(|member| member.total()).sum::<f64>() as i64
                });
                parts.truncate(VALUES_MAX);
                reduced.push(format!(
                    "only the {VALUES_MAX} busiest values of a service's {name} were compared"
                ));
            }
            for (part, members) in parts {
                let key = Key { part, ..whole.clone() };
                // What has had no sample for so long cannot be part of the incident.
                if read.window.end == scope.at || self.tallies.contains_key(&key) {
                    let bytes =
                        self.tallies.entry(key).or_default().set(read.window, read.source, source, &members);
                    scope.reader.reserve(bytes)?;
                }
            }
        }
        Ok(())
    }
}

impl Key {
    fn counted(&self, mut group: Queried<Flow>) -> Counted {
        let flow = &mut group.rows[0];
        (flow.side, flow.client, flow.server) = (self.side, self.client.clone(), self.server.clone());
        flow.dimensions.extend(self.part.clone());
        Counted { rank: self.rank, group }
    }
}

/// Separates the flows from the ranks of their sources.
pub fn unzip(counted: Vec<Counted>) -> (Results<Flow>, Vec<usize>) {
    counted.into_iter().map(|Counted { group, rank }| (group, rank)).unzip()
}

async fn fetch(
    scope: &Scope<'_>,
    read: Read<'_>,
    namespaces: Option<&str>,
    mut has_sparse: bool,
) -> Result<Vec<Member>> {
    let (source, Window { step, start, end }) = (&scope.sources[read.source], read.window);
    let mut by = source.labels();
    by.extend(read.split.map(|(_, label)| label.as_str()));
    if source.side == Kind::Client && source.is_scraped() && !by.contains(&POD) {
        by.push(POD);
    }
    let selection =
        Selection { by: listed(by), alternatives: source.places(&scope.cluster_pattern(), namespaces) };
    let query = source.increases(&selection, step, read.has_buckets);
    loop {
        let lookback = if has_sparse { SCRAPE_INTERVAL_MAX } else { DENSE_LOOKBACK };
        let [mut members, mut firsts] = [(); 2].map(|()| HashMap::<Labels, Member>::new());
        for (labels, points) in ends::read(scope, source, &query, start + step..=end, step, lookback).await? {
            let Some(quantity) = labels.get(QUANTITY).and_then(Quantity::named) else { continue };
            let all = if labels.get(FIRST).is_some() { &mut firsts } else { &mut members };
            let member = all.entry(labels.filter(|name| ![QUANTITY, FIRST, "le"].contains(&name)));
            member.or_insert_with_key(|own| Member::new(own.clone())).set(quantity, labels.get("le"), points);
        }
        let busiest = members.values().map(Member::peak).fold(0.0, f64::max);
        for (labels, first) in firsts {
            members
                .entry(labels)
                .or_insert_with_key(|own| Member::new(own.clone()))
                .add_first(&first, busiest);
        }
        let mut members: Vec<_> = members.into_values().filter_map(Member::completed).collect();
        if has_sparse || !is_sparse(read.window, &members) {
            // Sums of floats depend on their order.
            members.sort_by(|a, b| a.labels.as_bytes().cmp(b.labels.as_bytes()));
            return Ok(members);
        }
        has_sparse = true;
    }
}

/// A single sample does not show its interval, so it counts only if no series has more.
fn is_sparse(window: Window, members: &[Member]) -> bool {
    let widest = members.iter().map(Member::spacing).max();
    window.step < SPARSE && widest.is_some_and(|widest| widest.is_none_or(|spacing| spacing >= SPARSE))
}
