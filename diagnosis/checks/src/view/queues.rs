//! Consumers that fall behind: their messages wait longer or pile up, or they take none although their producers go on.

use super::{Cluster, metrics::Metrics, rows, traces::Traces, traffic::Traffic};
use crate::{
    Backlog, Case, Evidence, Harm, Object, Side,
    curve::{Curve, FRESH, Rise},
    shift::{CERTAIN, Contrast, Floor, Shift, Sum, Window},
    words::{number, quote, seconds},
};

/// Queues are there to absorb bursts, so they may vary more than requests.
const WAIT: Floor = Floor { relative: 10.0, absolute: 5.0, score: CERTAIN };
const DEPTH: Floor = Floor { relative: 10.0, absolute: 100.0, score: CERTAIN };
/// Where traffic is low, fewer messages are a backlog: those of this many seconds, but at least this many.
const DEPTH_SECONDS: f64 = 10.0;
const DEPTH_MIN: f64 = 10.0;

type Found<'a> = (Object, Shift, Rise<'a>, Evidence);

/// Marks the consumers that fall behind.
pub fn mark<'a>(
    traffic: &mut Traffic<'a>,
    case: &'a Case,
    cluster: &Cluster<'_>,
    metrics: &Metrics<'a>,
    traces: &Traces<'a>,
) {
    let at = case.snapshot.at;
    let waits = traffic.queues.iter().filter_map(|ends| {
        let sampled = || traces.tally(&traces.calls.get(ends)?.waits, at);
        let track =
            metrics.tally(Side::Queue, &ends.0, &ends.1).cloned().or_else(sampled)?.track(Harm::Backlog);
        let shift = track.shift(at, WAIT)?;
        let rise = track.rise(shift.window, shift.contrast);
        let what = format!("The time that messages from {} wait for {}", ends.0.name, ends.1.name);
        Some((ends.1.clone(), shift, rise, rise.shows(&what, seconds)))
    });
    let busiest = traffic.services.values().map(|health| health.rate).reduce(f64::max);
    let depths = rows(&case.backlogs).filter_map(|backlog| {
        let usual = busiest.map_or(DEPTH.absolute, |rate| rate * DEPTH_SECONDS);
        let floor = Floor { absolute: usual.clamp(DEPTH_MIN, DEPTH.absolute), ..DEPTH };
        let points =
            backlog.points.iter().filter(|(time, depth)| (0..=at).contains(time) && depth.is_finite());
        let curve = Curve { points: points.copied().collect(), query: backlog.query };
        // A few messages more mean nothing.
        let offset = floor.absolute / floor.relative;
        let shift = curve.track(1.0, offset).shift(at, floor)?;
        let (before, now) = (shift.contrast.before.level() - offset, *curve.points.values().next_back()?);
        let rise = Rise { since: shift.window.since, before: before.round(), now, query: backlog.query };
        let evidence =
            rise.shows(&format!("The number of messages that wait in {}", quote(&backlog.queue)), number);
        Some((consumer(&backlog, traffic, cluster, traces), shift, rise, evidence))
    });
    let stops = traffic.queues.iter().filter_map(|ends| stopped(traffic, traces, ends, at));
    let found: Vec<Found<'a>> = waits.chain(depths).chain(stops).collect();
    for (consumer, shift, rise, evidence) in found {
        let health = traffic.services.entry(consumer).or_default();
        health.shifts.entry(Harm::Backlog).or_insert(shift);
        health.backlog.get_or_insert((rise, evidence));
    }
}

/// A consumer group is usually named after its workload. Otherwise spans may say who reads the queue.
fn consumer(backlog: &Backlog, traffic: &Traffic<'_>, cluster: &Cluster<'_>, traces: &Traces<'_>) -> Object {
    let (named, group) = (cluster.resolve(&backlog.consumer), &backlog.consumer.name);
    if cluster.workloads.contains_key(&named) || traffic.services.contains_key(&named) {
        return named;
    }
    let words = |name: &str| format!("-{}-", name.replace(['.', '_'], "-"));
    let known = cluster.workloads.keys().chain(traffic.services.keys());
    let namesake = known.filter(|id| words(group).contains(&words(&id.name)));
    let namesake = namesake.max_by_key(|id| (id.name.len(), id.namespace == backlog.consumer.namespace));
    let reader =
        traces.readers.get(&*backlog.queue).filter(|readers| readers.len() == 1).and_then(|all| all.first());
    let queue = || Object::new("Queue", &backlog.consumer.namespace, &backlog.queue);
    reader.or(namesake).cloned().unwrap_or_else(|| if group.is_empty() { queue() } else { named })
}

fn stopped<'a>(
    traffic: &Traffic<'a>,
    traces: &Traces<'a>,
    ends: &(Object, Object),
    at: i64,
) -> Option<Found<'a>> {
    let (producer, consumer) = ends;
    let health = [traffic.edges.get(ends), traffic.services.get(consumer)]
        .into_iter()
        .flatten()
        .find(|h| h.has_stopped)?;
    let tally = health.tally.as_ref()?;
    let last = tally.intervals.iter().rfind(|interval| interval.requests > 0.0)?.end;
    let sent =
        traces.unconsumed.of(producer).iter().filter(|start| (last..at - FRESH / 2).contains(start)).count()
            as f64;
    let window = Window::at(health.silent_since.unwrap_or(last));
    let contrast =
        Contrast { before: Sum::default(), now: Sum { count: 1.0, total: sent }, score: 2.0 * sent.sqrt() };
    let rise = Rise { since: window.since, before: 0.0, now: sent, query: tally.rate_query };
    let claim =
        format!("{} no longer takes messages, although {} still sends them", consumer.name, producer.name);
    (contrast.score >= CERTAIN)
        .then(|| (consumer.clone(), Shift { window, contrast }, rise, rise.query.shows(claim)))
}
