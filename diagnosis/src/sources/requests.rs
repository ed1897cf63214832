//! Counts the requests of workloads, routes or edges in any range of time, from one source each.
//!
//! It runs the expressions of the built-in rules on the raw metrics, so it needs no ruler, and its counts end where the range does.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{StreamExt, TryStreamExt, stream};
use sextant_model::{Labels, quote::quote};
use sextant_sources::{
    COLLECTOR, Filter, Kind, Outcomes, POD_WORKLOADS, SPANS, Source, Split, Standing, View, Window,
};

use super::quantiles;
use crate::{MINUTE, Result, SECOND, SignalReader, load::metrics::CONCURRENCY};

/// Longer ranges are extrapolated instead of counted, so that they can be read from rollups.
const EXACT_SECONDS_MAX: i64 = 86_400;

/// What to count. Times are nanoseconds.
pub struct Read<'a> {
    pub cluster: Option<&'a str>,
    pub namespace: Option<&'a str>,
    /// Unless it is empty, span metrics are read only for these. Other sources are not narrowed.
    pub services: &'a [String],
    pub start: i64,
    pub end: i64,
    pub split: Split,
    pub has_quantiles: bool,
}

/// Unknown parts are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    pub cluster: String,
    pub namespace: String,
    pub workload: String,
    pub environment: String,
}

/// The requests of a workload, of one of its routes, or of an edge, as counts over the range.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    /// An edge of the service graph has the graph's names as its workloads.
    pub server: Identity,
    pub services: BTreeSet<String>,
    pub client: Identity,
    pub route: String,
    pub is_database: bool,
    pub source: String,
    /// Whether the server has no figures of its own.
    pub by_callers: bool,
    pub requests: f64,
    pub failures: f64,
    /// It includes `estimated`.
    pub unknown: f64,
    pub estimated: f64,
    pub seconds: Option<f64>,
    pub p50: Option<f64>,
    pub p95: Option<f64>,
    pub p99: Option<f64>,
    pub failed_p95: Option<f64>,
    rank: i32,
    mistakes: f64,
    unreachable: f64,
    client_service: String,
    /// What the sources that were not chosen have counted for the same ends. They may have the percentiles that this one lacks.
    pub(super) others: Vec<Requests>,
    /// The positions of the rows that have counted, among those of the read.
    pub(super) rows: BTreeSet<usize>,
    pub(super) read: Option<Arc<Context>>,
}

/// What the results of one read share.
#[derive(Debug)]
pub(super) struct Context {
    pub rows: Vec<Source>,
    pub end: i64,
}

/// A server, and its client if edges are read.
type Ends = (Identity, Identity);
/// What each source has counted for a pair of ends, by route.
type Candidates = BTreeMap<(bool, i32), BTreeMap<String, Requests>>;

impl Identity {
    fn of(labels: &Labels, names: [&str; 4]) -> Self {
        let [cluster, namespace, workload, environment] = names.map(|name| text(labels, name));
        Self { cluster, namespace, workload, environment }
    }

    fn is_in(&self, read: &Read<'_>) -> bool {
        let fits = |own: &str, wanted: Option<&str>| own.is_empty() || wanted.is_none_or(|name| name == own);
        fits(&self.cluster, read.cluster) && fits(&self.namespace, read.namespace)
    }
}

impl Requests {
    fn add(&mut self, row: &Source, labels: &Labels, value: f64) {
        self.services.insert(text(labels, "service"));
        self.client_service = text(labels, "caller_service");
        self.is_database |= labels.get("connection_type") == Some("database");
        match labels.get("quantity").unwrap_or_default() {
            "requests" => self.requests += value,
            "failures" => self.failures += value,
            "seconds" => *self.seconds.get_or_insert(0.0) += value,
            "mistakes" => self.mistakes += value,
            "unreachable" => self.unreachable += value,
            _ => {
                self.unknown += value;
                if !row.is_scraped() && !row.knows_outcome() {
                    self.estimated += value;
                }
            }
        }
    }

    /// Whether a caller's name for a server means this workload.
    fn is_called_by(&self, calls: &Self) -> bool {
        let (own, called) = (&self.server, &calls.server);
        (&own.cluster, &own.namespace) == (&called.cluster, &called.namespace)
            && (own.workload == called.workload || !self.services.is_disjoint(&calls.services))
    }
}

pub(super) fn ends_of(labels: &Labels) -> Ends {
    (
        Identity::of(labels, ["cluster", "namespace", "workload", "environment"]),
        Identity::of(labels, ["caller_cluster", "caller_namespace", "caller", "caller_environment"]),
    )
}

pub(super) fn text(labels: &Labels, name: &str) -> String {
    labels.get(name).unwrap_or_default().to_owned()
}

/// The finite results of an instant query.
pub(super) async fn instant(reader: &dyn SignalReader, query: &str, at: i64) -> Result<Vec<(Labels, f64)>> {
    let found = reader.series(query, at..=at, MINUTE).await?.into_iter();
    let values = found.filter_map(|(labels, points)| Some((labels, points.last()?.1)));
    Ok(values.filter(|(_, value)| value.is_finite()).collect())
}

pub async fn requests(reader: &dyn SignalReader, read: &Read<'_>) -> Result<Vec<Requests>> {
    let seconds = ((read.end - read.start) / SECOND).max(1);
    let range = format!("{seconds}s");
    let mut view = View::new(match seconds > EXACT_SECONDS_MAX {
        true => Window::Plain { function: "increase", range: &range },
        false => Window::Exact { seconds, delay_seconds: 0 },
    });
    view.filter = Filter { cluster: read.cluster, namespace: read.namespace, services: read.services };
    view.split = read.split;
    view.has_outside_hosts = true;
    view.needs_no_ruler = true;

    let (table, rows) = (reader.sources(), rows(reader, read, &range).await?);
    let mut reads = Vec::new();
    for row in &rows {
        let query = row.counts(&view);
        reads.push(async move { instant(reader, &query, read.end).await });
    }
    let results: Vec<_> = stream::iter(reads).buffered(CONCURRENCY).try_collect().await?;
    let mut all = BTreeMap::<Ends, Candidates>::new();
    for (position, (row, found)) in rows.iter().zip(results).enumerate() {
        let by_callers = row.side == Kind::Client && read.split != Split::Caller;
        let rank = table.rank(row);
        for (labels, value) in found {
            let (server, client) = ends_of(&labels);
            let is_wanted = server.is_in(read) || (read.split == Split::Caller && client.is_in(read));
            if !is_wanted || server.workload.is_empty() {
                continue;
            }
            let (candidates, route) =
                (all.entry((server.clone(), client.clone())).or_default(), text(&labels, "route"));
            let routes = candidates.entry((by_callers, rank)).or_default();
            let new = || Requests {
                server,
                client,
                source: row.name.clone(),
                by_callers,
                rank,
                ..Requests::default()
            };
            let one = routes.entry(route.clone()).or_insert_with(new);
            one.route = route;
            one.rows.insert(position);
            one.add(row, &labels, value);
        }
    }

    if rows.iter().any(|row| row.name == COLLECTOR) {
        let query =
            format!("group by (cluster, namespace, workload) (last_over_time({POD_WORKLOADS}[{range}]))");
        let workloads = instant(reader, &query, read.end).await?;
        drop_misplaced_collectors(&mut all, &workloads.iter().map(|(labels, _)| ends_of(labels).0).collect());
    }
    let mut chosen = choose(all, read.split);
    if read.has_quantiles {
        quantiles::read(reader, (&rows, &view), read.end, chosen.iter_mut().collect()).await?;
        let lacking = chosen.iter_mut().filter(|one| one.p95.is_none());
        let others = lacking.flat_map(|one| &mut one.others).collect();
        quantiles::read(reader, (&rows, &view), read.end, others).await?;
    }
    let context = Arc::new(Context { rows, end: read.end });
    for one in &mut chosen {
        one.read = Some(context.clone());
        if read.split == Split::Caller && one.source == SPANS {
            one.server.workload = one.services.first().cloned().unwrap_or_default();
            one.client.workload = std::mem::take(&mut one.client_service);
        }
    }
    Ok(chosen)
}

/// The rows of a read that have data.
async fn rows(reader: &dyn SignalReader, read: &Read<'_>, range: &str) -> Result<Vec<Source>> {
    let table = reader.sources();
    let cluster = read.cluster.map_or_else(|| ".*".to_owned(), |name| regex::escape(name) + "|");
    let (signs, place) = (table.signs(), Source::collected_in(&quote(&cluster)));
    let query = format!("group by (__name__) (last_over_time({{{signs}, {place}}}[{range}]))");
    let found = instant(reader, &query, read.end).await?;
    let metrics = found.iter().map(|(labels, _)| labels.metric_name()).collect();
    let mut rows =
        if read.split == Split::Caller { table.present(&metrics) } else { table.counting(&metrics) };
    rows.retain(|row| match read.split {
        Split::Caller => row.side == Kind::Client,
        Split::Route => row.side == Kind::Service,
        _ => true,
    });
    Ok(rows)
}

/// The penalty of each source that has counted some parts, by whether it is of callers and by its rank.
fn penalties(parts: &[&Requests]) -> BTreeMap<(bool, i32), i32> {
    let mut all = BTreeMap::<_, (&str, Standing)>::new();
    for part in parts {
        let (_, standing) =
            all.entry((part.by_callers, part.rank)).or_insert((&part.source, Standing::default()));
        standing.is_of_callers = part.by_callers;
        standing.rank = part.rank;
        standing.requests += part.requests;
        standing.unknown += part.unknown;
        standing.has_durations |= part.seconds.is_some();
    }
    let collected = all.values().filter(|(source, _)| *source == COLLECTOR);
    let collected = collected.map(|(_, standing)| standing.requests).fold(0.0, f64::max);
    let penalty = |(key, (source, mut standing)): (_, (&str, Standing))| {
        if source == SPANS && !standing.is_of_callers {
            standing.before_sampling = collected;
        }
        (key, standing.penalty())
    };
    all.into_iter().map(penalty).collect()
}

/// Of several results that are about one workload, those of the source that is chosen.
pub fn preferred<'a>(parts: &[&'a Requests]) -> Vec<&'a Requests> {
    let best = penalties(parts).into_iter().min_by_key(|(_, penalty)| *penalty).map(|(source, _)| source);
    parts.iter().copied().filter(|part| Some((part.by_callers, part.rank)) == best).collect()
}

/// The same for the percentiles. If the chosen source has no buckets, they are those of the best other one that the server has itself.
pub fn timed<'a>(parts: &[&'a Requests]) -> Vec<&'a Requests> {
    let chosen = preferred(parts);
    if chosen.iter().any(|part| part.p95.is_some()) {
        return chosen;
    }
    let all = parts.iter().flat_map(|part| [*part].into_iter().chain(&part.others));
    preferred(&Vec::from_iter(all.filter(|part| part.p95.is_some() && !part.by_callers)))
}

/// Adds up results, under the names of the first. Each percentile is the largest, which bounds the true one.
pub fn combined(parts: &[&Requests]) -> Option<Requests> {
    let (first, others) = parts.split_first()?;
    let mut all = Requests::clone(first);
    for part in others {
        all.services.extend(part.services.iter().cloned());
        all.by_callers &= part.by_callers;
        all.requests += part.requests;
        all.failures += part.failures;
        all.unknown += part.unknown;
        all.estimated += part.estimated;
        all.seconds = all.seconds.into_iter().chain(part.seconds).reduce(|a, b| a + b);
        let own = [&mut all.p50, &mut all.p95, &mut all.p99, &mut all.failed_p95];
        for (own, other) in own.into_iter().zip([part.p50, part.p95, part.p99, part.failed_p95]) {
            *own = (*own).into_iter().chain(other).reduce(f64::max);
        }
    }
    Some(all)
}

/// Makes the choice of the built-in rules, over the whole range.
fn choose(all: BTreeMap<Ends, Candidates>, split: Split) -> Vec<Requests> {
    let (mut own, mut of_callers) = (Vec::<Requests>::new(), Vec::new());
    for candidates in all.into_values() {
        let parts = Vec::from_iter(candidates.values().flat_map(BTreeMap::values));
        let penalties = penalties(&parts);
        let mut candidates = Vec::from_iter(candidates);
        candidates.sort_by_key(|(source, _)| penalties.get(source).copied());
        for (position, ((by_callers, _), routes)) in candidates.into_iter().enumerate() {
            if by_callers {
                of_callers.extend(routes.into_values());
            } else if position == 0 {
                own.extend(routes.into_values());
            } else if let Some(chosen) = own.last_mut().filter(|_| split != Split::Route) {
                // Two sources may mean different things by one route, such as a path and a prefix.
                chosen.others.extend(routes.into_values());
            }
        }
    }
    add_callers(&mut own, of_callers);
    own
}

/// The Collector's metrics may lack the place of a service that has spans. They must not make it two services.
/// If they name one of the Kubernetes `workloads`, the spans of another namespace are a namesake's.
fn drop_misplaced_collectors(all: &mut BTreeMap<Ends, Candidates>, workloads: &BTreeSet<Identity>) {
    let (mut traced, mut unplaced) = (BTreeSet::new(), BTreeSet::new());
    for one in all.values().flat_map(BTreeMap::values).flat_map(BTreeMap::values) {
        for service in one.services.iter().filter(|_| one.source == SPANS && !one.by_callers) {
            traced.extend(
                [one.server.cluster.clone(), String::new()].map(|cluster| (cluster, service.clone())),
            );
            if one.server.namespace.is_empty() {
                unplaced.insert((one.server.cluster.clone(), service.clone()));
            }
        }
    }
    for candidates in all.values_mut() {
        if candidates.values().flat_map(BTreeMap::values).any(|one| one.source == SPANS && !one.by_callers) {
            continue;
        }
        let is_misplaced = |one: &Requests| {
            let same = if workloads.contains(&one.server) { &unplaced } else { &traced };
            let is_traced = |name: &String| same.contains(&(one.server.cluster.clone(), name.clone()));
            one.source == COLLECTOR && one.services.iter().any(is_traced)
        };
        candidates.retain(|_, routes| !routes.values().any(is_misplaced));
    }
}

/// Adds the calls that failed because a server was down, and the servers that only callers see. The best source of each comes first.
fn add_callers(own: &mut Vec<Requests>, of_callers: Vec<Requests>) {
    let mut by_place = BTreeMap::<_, Vec<usize>>::new();
    for (position, one) in own.iter().enumerate() {
        by_place
            .entry((one.server.cluster.clone(), one.server.namespace.clone()))
            .or_default()
            .push(position);
    }
    let (mut unanswered, mut others) = (BTreeMap::<usize, f64>::new(), BTreeMap::new());
    let mut unreported = BTreeSet::new();
    for mut calls in of_callers {
        let seen = outcomes([&calls]);
        calls.failures = (calls.failures - calls.mistakes).max(0.0);
        let near = by_place.get(&(calls.server.cluster.clone(), calls.server.namespace.clone()));
        let servers =
            Vec::from_iter(near.into_iter().flatten().copied().filter(|at| own[*at].is_called_by(&calls)));
        let Some(server) = servers.iter().min_by_key(|at| own[**at].server != calls.server) else {
            others.entry(calls.server.clone()).or_insert(calls);
            continue;
        };
        let served = outcomes(servers.iter().map(|at| &own[*at]));
        // What eBPF could not read was served, and the callers' view of it has its own alert.
        let is_blind = served.is_blind() && servers.iter().all(|at| own[*at].source != SPANS);
        if served.is_unreported(&seen) || (is_blind && seen.requests > 0.0 && !seen.is_blind()) {
            unreported.extend(servers.iter().copied());
            others.entry(calls.server.clone()).or_insert(calls);
            continue;
        }
        let most = unanswered.entry(*server).or_default();
        *most = most.max(served.unanswered(&seen));
    }
    for (position, count) in unanswered {
        own[position].requests += count;
        own[position].failures += count;
    }
    for position in unreported.into_iter().rev() {
        own.remove(position);
    }
    own.extend(others.into_values());
}

fn outcomes<'a>(parts: impl IntoIterator<Item = &'a Requests>) -> Outcomes {
    let mut all = Outcomes::default();
    for part in parts {
        all.requests += part.requests;
        all.failures += part.failures;
        all.unknown += part.unknown;
        all.mistakes += part.mistakes;
        all.unreachable += part.unreachable;
    }
    all
}
