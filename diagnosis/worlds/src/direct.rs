//! Builds the input of the checks without a backend. It imitates the loader, and an end-to-end test compares the two.

mod flows;

use std::{collections::BTreeMap, ops::Range};

use serde_json::json;
use sextant_checks::{
    Case, Change, LogPattern, Name, Object, Queried, Query, Silence, SilenceScope, Span, SpanDetail,
    SymptomQuery, Verdict,
};
use sextant_kubernetes::Action;

use crate::{
    Answer, Clock,
    objects::{Cluster, DEPLOYER},
    simulate::Simulator,
    spans::{custom_attributes, spans, trace_id},
    world::{CHATTER, CLUSTERS, Edit, HOUR, MINUTE, Role, SILENCE_NOTICED, Service, Source, World, version},
};

const CLOCK: Clock = Clock(1_800_000_000);
/// What the loader reads. See `docs/reference/diagnosis-api.md`.
const WINDOW: f64 = 30.0 * MINUTE;
const SPANS_WINDOW: f64 = 15.0 * MINUTE;
const AROUND_ONSET: Range<f64> = -8.0 * MINUTE..3.0 * MINUTE;
const ONSETS_MAX: usize = 2;
const SPANS_MAX: usize = 30_000;
const SPANS_MIN: usize = 15_000;
const STRETCH_MAX: usize = 8;

impl World {
    /// The input of the diagnosis of the namespace. With `is_alerted`, it is that of an alert on the first incident's symptom.
    pub fn case(&self, is_alerted: bool) -> Case {
        match self.alert().filter(|_| is_alerted) {
            Some((service, harm, since)) => {
                load(self, service, true, SymptomQuery::new(Some(harm), Some(CLOCK.nanoseconds(since))))
            }
            None => load(self, &self.services[0], false, SymptomQuery::default()),
        }
    }

    /// Runs the checks on [`World::case`], and follows their findings into the other cluster.
    pub fn verdict(&self, is_alerted: bool) -> Verdict {
        let mut verdict = self.case(is_alerted).verdict();
        for near in &mut verdict.findings {
            let is_blamed = |service: &&Service| {
                service.cluster != 0 && name(service, 0).name == near.finding.object.name
            };
            let Some(service) = self.services.iter().find(is_blamed) else { continue };
            let (harm, since) =
                near.account.symptom.as_ref().map(|symptom| (symptom.harm, symptom.since)).unzip();
            if let Some(far) = load(self, service, true, SymptomQuery::new(harm, since))
                .verdict()
                .findings
                .into_iter()
                .next()
            {
                *near = near.continued(far);
            }
        }
        verdict
    }

    /// The same in the form that the API's response has too.
    pub fn answer(&self, is_alerted: bool) -> Answer {
        serde_json::from_value(json!(self.verdict(is_alerted)))
            .expect("a verdict has the fields of an answer")
    }
}

/// Loads the namespace of `subject`.
fn load(world: &World, subject: &Service, names_workload: bool, symptom_query: SymptomQuery) -> Case {
    let (cluster, mut case) = (Cluster { world, index: subject.cluster, clock: CLOCK }, Case::default());
    (case.snapshot.at, case.snapshot.namespace) = (CLOCK.nanoseconds(0.0), subject.namespace.to_owned());
    case.snapshot.workload = if names_workload { subject.workload(false).name } else { String::new() };
    case.symptom_query = symptom_query;
    let objects = cluster.services().map(|service| cluster.state(service, 0.0)).chain([cluster.nodes()]);
    case.snapshot.objects = objects.map(|rows| queried("sql", rows)).collect();
    flows::add(&mut case, &cluster, &[]);

    let mut onsets = long_incidents(&case);
    if onsets.iter().any(|onset| onset + AROUND_ONSET.start < -WINDOW) {
        flows::add(&mut case, &cluster, &onsets);
        onsets = long_incidents(&case);
    }
    let onsets = &onsets;
    if world.source == Source::Spans {
        let mut read = |stretch| {
            (case.snapshot.spans, case.span_details) = Default::default();
            let ranges = ranges(onsets, SPANS_WINDOW, stretch);
            for range in &ranges {
                add_spans(&mut case, &cluster, range.clone(), SPANS_MAX / ranges.len());
            }
            case.snapshot.spans.iter().map(|group| group.rows.len()).sum::<usize>()
        };
        let stretch = (SPANS_MIN / read(1.0).max(1)).min(STRETCH_MAX);
        if stretch > 1 && !onsets.is_empty() {
            read(stretch as f64);
        }
    }
    let changes =
        cluster.services().filter_map(|service| change(&cluster, service, &ranges(onsets, HOUR, 1.0)));
    case.snapshot.changes = changes.map(|change| queried("sql", vec![change])).collect();
    add_logs(&mut case, &cluster);
    if let Some((node, since)) =
        world.silence.filter(|(_, since)| *since < -SILENCE_NOTICED && cluster.index == 0)
    {
        let silence =
            Silence::new(SilenceScope::Node, world.nodes[node].name.clone(), CLOCK.nanoseconds(since), None);
        case.silences.push(queried("promql", vec![silence]));
    }
    case
}

/// The onsets around which all signals are read.
fn long_incidents(case: &Case) -> Vec<f64> {
    let mut onsets: Vec<_> =
        case.onsets().into_iter().map(|onset| (onset - case.snapshot.at) as f64 / 1e9).collect();
    onsets.retain(|onset| *onset < -SPANS_WINDOW / 2.0);
    onsets.dedup_by(|next, kept| *next - *kept <= 2.0 * MINUTE);
    onsets.split_off(onsets.len().saturating_sub(ONSETS_MAX))
}

/// The times around the onsets, and the window.
fn ranges(onsets: &[f64], window: f64, stretch: f64) -> Vec<Range<f64>> {
    let window = stretch * window;
    let around =
        onsets.iter().map(|onset| onset + stretch * AROUND_ONSET.start..onset + stretch * AROUND_ONSET.end);
    let mut ranges: Vec<_> = around.filter(|range| range.start < -window).collect();
    ranges.push(-window..0.0);
    ranges.dedup_by(|next, kept| {
        let joins = next.start <= kept.end + 2.0 * MINUTE;
        kept.end = if joins { next.end } else { kept.end };
        joins
    });
    ranges
}

fn add_spans(case: &mut Case, cluster: &Cluster<'_>, range: Range<f64>, limit: usize) {
    let (world, mut count) = (cluster.world, 0);
    let (mut simulator, mut arrivals) = (Simulator::new(world), world.arrivals(range));
    let (mut services, mut pods) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    arrivals.sort_unstable_by_key(|arrival| arrival.id);
    while let Some(arrival) = arrivals.pop().filter(|_| count < limit) {
        let Some((hops, weight)) = simulator.observe(arrival) else { continue };
        let trace_id = format!("{:032x}", trace_id(arrival));
        for span in
            spans(world, arrival, hops).filter(|span| world.services[span.writer.0].cluster == cluster.index)
        {
            let [writer, callee] = [span.writer.0, span.hop.service].map(|index| &world.services[index]);
            let (span_id, is_message) = (format!("{:016x}", span.id), callee.role == Role::Consumer);
            if !span.is_client {
                let mut detail = SpanDetail::new(trace_id.clone(), span_id.clone());
                let version = ("version", version(writer.pods[span.writer.1].is_new).to_owned());
                let dimensions = custom_attributes(arrival)
                    .chain([version])
                    .chain(is_message.then(|| ("queue", callee.topic())));
                detail.dimensions = dimensions.map(|(name, value)| (name.to_owned(), value)).collect();
                (detail.is_consumer, detail.weight) = (is_message, (weight > 1.0).then_some(weight));
                case.span_details.push(detail);
            }
            services.entry(span.writer.0).or_default().push(Span {
                trace_id: trace_id.clone(),
                span_id,
                parent_id: span.parent.map(|id| format!("{id:016x}")).unwrap_or_default(),
                service: name(writer, cluster.index),
                pod: pods.entry(span.writer).or_insert_with(|| writer.pod_name(span.writer.1)).clone(),
                name: span.name(world),
                is_client: span.is_client,
                is_producer: span.is_client && is_message,
                host: match span.is_client && callee.role == Role::Server {
                    true if callee.cluster == cluster.index => callee.host(),
                    true => name(callee, cluster.index).name,
                    false => String::new(),
                },
                start: CLOCK.nanoseconds(span.outcome.start),
                duration_ns: (span.outcome.seconds * 1e9) as i64,
                error: span.error().map(str::to_owned),
            });
            count += 1;
        }
    }
    for mut spans in services.into_values() {
        spans.sort_by_cached_key(|span| span.start);
        match case.snapshot.spans.iter_mut().find(|group| group.rows[0].service == spans[0].service) {
            Some(group) => group.rows.append(&mut spans),
            None => case.snapshot.spans.push(queried("sql", spans)),
        }
    }
}

fn change(cluster: &Cluster<'_>, service: &Service, ranges: &[Range<f64>]) -> Option<Change> {
    let (time, edit) = service.change.filter(|(time, _)| ranges.iter().any(|range| range.contains(time)))?;
    let versions =
        cluster.versions(Some(&cluster.state(service, time - 1.0)), &cluster.state(service, time), time);
    let mut made = versions.into_iter().find(|version| version.manager == DEPLOYER)?;
    made.diff.retain(|field| !field.path.starts_with("status"));
    let object = Object::new(&made.id.kind, &made.id.namespace, &made.id.name);
    let category = match edit {
        Edit::Release => "image",
        Edit::Canary | Edit::Start => "workload",
        Edit::ScaleUp | Edit::ScaleDown => "scale",
        Edit::Setting | Edit::Limit => "config",
        Edit::Removal => "resource",
    };
    let summary = match made.action {
        Action::Created => format!("{object}: created"),
        Action::Deleted => format!("{object}: deleted"),
        _ => format!("{object}: {category}"),
    };
    Some(Change {
        time: made.time,
        object,
        uid: made.id.uid,
        category: category.to_owned(),
        summary,
        actor: made.manager,
        diff: made.diff,
    })
}

fn add_logs(case: &mut Case, cluster: &Cluster<'_>) {
    case.snapshot.logs_start = CLOCK.nanoseconds(-WINDOW);
    for (service, pod, mut times) in cluster.world.error_lines() {
        times.retain(|time| *time >= -WINDOW && service.cluster == cluster.index);
        let intervals = times.chunk_by(|a, b| (2.0 * a / MINUTE).floor() == (2.0 * b / MINUTE).floor());
        let pattern = LogPattern {
            pod: Name { namespace: service.namespace.to_owned(), name: service.pod_name(pod) },
            workload: service.workload(service.pods[pod].is_new).name,
            pattern: CHATTER.to_owned(),
            sample: CHATTER.to_owned(),
            counts: intervals
                .map(|lines| (CLOCK.nanoseconds(lines[lines.len() - 1]), lines.len() as f64))
                .collect(),
        };
        case.snapshot.log_patterns.extend((!times.is_empty()).then(|| queried("logql", vec![pattern])));
    }
}

/// A service as it is known in a cluster.
fn name(service: &Service, cluster: usize) -> Name {
    if service.cluster == cluster || service.role == Role::External {
        return Name { namespace: service.namespace.to_owned(), name: service.name.clone() };
    }
    Name {
        namespace: String::new(),
        name: [CLUSTERS[service.cluster], service.namespace, &service.name].join("/"),
    }
}

fn queried<T>(language: &str, rows: Vec<T>) -> Queried<T> {
    Queried { query: Query { language: language.to_owned(), text: "simulated".to_owned() }, rows }
}
