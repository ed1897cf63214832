//! Rules on data that arrives late give what they give on data that arrives at once.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::{NO_START, Sample};
use sextant_promql::parse_metric;
use sextant_proto::SeriesWrite;
use sextant_rules::{Rule, RuleGroup, RuleKind};

use super::*;

const GROUP: &str = r#"{name: a, align_evaluation_time_on_interval: true, rules: [
    {alert: Line, language: logql, expr: 'sum by (id) (count_over_time({app="shop"} |= "panic" [10s])) > 0'},
    {alert: Span, language: traceql, expr: '{status = error} | count_over_time() by (span.id)'},
    {record: first, expr: 'sum(count_over_time(samples[10s])) or vector(0)'},
    {record: second, expr: 'sum_over_time(first[30s])'},
    {alert: Lasting, expr: 'broken == 1', for: 30s}]}"#;
/// The seconds for which there is data, and at which the allowance is raised and lowered.
const END: i64 = 600;
const RAISED: i64 = 330;
const LOWERED: i64 = 450;

/// Lines and spans are stored as samples, and counted over the window that their query would have.
pub(super) fn as_promql(query: &InstantQuery<'_>) -> String {
    match query.language {
        QueryLanguage::LogQl => "count_over_time(lines[10s])".to_owned(),
        QueryLanguage::TraceQl => format!("count_over_time(spans[{}ms])", query.window),
        _ => query.text.to_owned(),
    }
}

/// Times are milliseconds since the start.
#[derive(Clone)]
enum Event {
    Row { series: String, time: i64, value: f64 },
    Allowance(i64),
    Kill,
    Start,
    Answer(Script),
}

#[derive(Debug, PartialEq)]
struct Outcome {
    /// The name and the `id` of each alert that was sent while it fired.
    alerts: BTreeSet<(String, String)>,
    /// The recordings, and when `Lasting` was pending.
    samples: Vec<(String, i64, u64)>,
}

/// Rows with their times of arrival, each within the allowance that holds from its time until then.
fn rows(random: &mut StdRng) -> Vec<(i64, Event)> {
    let mut rows = Vec::<(String, i64, f64)>::new();
    for id in 0..120 {
        for name in ["lines", "spans", "samples"] {
            rows.push((format!("{name}{{id='{id}'}}"), random.random_range(1..END * 1000), 1.0));
        }
    }
    for start in (0..END).step_by(150) {
        let first = start + random.random_range(5..20);
        let broken = first..first + random.random_range(10..60);
        let value = |second| f64::from(u8::from(broken.contains(&second)));
        rows.extend((start..start + 150).step_by(5).map(|at| ("broken".to_owned(), at * 1000, value(at))));
    }
    let delayed = rows.into_iter().map(|(series, time, value)| {
        let allowance = if (RAISED..LOWERED - 50).contains(&(time / 1000)) { 50_000 } else { 15_000 };
        (time + random.random_range(0..allowance), Event::Row { series, time, value })
    });
    delayed.collect()
}

/// A restart, an outage of the queriers, an evaluation that hangs, and changes of the allowance.
fn faults(random: &mut StdRng) -> Vec<(i64, Event)> {
    let mut within =
        |seconds: std::ops::Range<i64>| random.random_range(seconds.start * 1000..seconds.end * 1000);
    vec![
        (within(20..40), Event::Kill),
        (within(45..90), Event::Start),
        (within(160..180), Event::Answer(Script::Fail)),
        (within(190..220), Event::Answer(Script::Empty)),
        (within(260..270), Event::Answer(Script::Slow(25))),
        (RAISED * 1000, Event::Allowance(50)),
        (LOWERED * 1000, Event::Allowance(15)),
    ]
}

async fn play(mut allowance: i64, mut events: Vec<(i64, Event)>) -> Outcome {
    let clock = Clock::Simulated(START - 60_000, Instant::now());
    let world = Arc::new(World { clock, series: Some(fleet::Series::default()), ..World::default() });
    let series = world.series.as_ref().unwrap();
    world.publish(GROUP).await;
    let mut node = None;
    events.extend([(-60_000, Event::Start), ((END + 60) * 1000, Event::Kill)]);
    events.sort_by_key(|(at, _)| *at);
    for (at, event) in events {
        tokio::time::sleep(Duration::from_millis((START + at - clock.now()).max(0).unsigned_abs())).await;
        match event {
            Event::Row { series: labels, time, value } => {
                let samples = vec![Sample { t: START + time, v: value, start: NO_START }];
                let write =
                    SeriesWrite { labels: parse_metric(&labels).unwrap(), samples, ..SeriesWrite::default() };
                series.write(WriteRequest { series: vec![write], ..WriteRequest::default() });
                continue;
            }
            Event::Allowance(seconds) => allowance = seconds,
            Event::Kill => node = None,
            Event::Start => node = Some(world.start(None)),
            Event::Answer(script) => world.answer(script),
        }
        if let Some(node) = &node {
            let file = format!("defaults: {{late_data_allowance: {allowance}s}}");
            node.ruler.limits.replace(Limits::from_yaml(&file, &world.limits).unwrap());
        }
    }
    let label = |alert: &Alert, name| alert.labels.get(name).unwrap_or_default().to_owned();
    let sent = world.sent.lock();
    let firing = sent.iter().filter(|alert| alert.ends_at.is_none());
    let alerts = firing.map(|alert| (label(alert, "alertname"), label(alert, "id"))).collect();
    let mut samples = Vec::new();
    for (labels, points) in series.samples.lock().values().flatten() {
        if matches!(labels.metric_name(), "first" | "second") || labels.get("alertstate") == Some("pending") {
            let points = points.range(START..=START + END * 1000);
            samples.extend(points.map(|(time, bits)| (labels.to_string(), time - START, *bits)));
        }
    }
    Outcome { alerts, samples }
}

#[tokio::test(start_paused = true)]
async fn rules_miss_nothing_within_the_allowance() {
    for seed in 0..3 {
        let mut random = StdRng::seed_from_u64(seed);
        let late = rows(&mut random);
        let prompt = late.iter().cloned().map(|(at, event)| match event {
            Event::Row { time, .. } => (time - 1, event),
            _ => (at, event),
        });
        let expected = play(0, prompt.collect()).await;
        for name in ["Line", "Span"] {
            assert_eq!(expected.alerts.iter().filter(|(alert, _)| alert == name).count(), 120);
        }
        assert!(play(0, late.clone()).await.alerts.len() < 200, "without an allowance, rows are missed");
        assert_eq!(play(15, [late, faults(&mut random)].concat()).await, expected, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_offset_wins_and_a_row_beyond_the_allowance_raises_nothing() {
    let row = |id, arrival| {
        (arrival, Event::Row { series: format!("lines{{id='{id}'}}"), time: 9_000, value: 1.0 })
    };
    let alerts = play(15, vec![row("within", 23_000), row("beyond", 26_000)]).await.alerts;
    assert_eq!(alerts, [("Line".to_owned(), "within".to_owned())].into());

    let world = World::new(TenantLimits::default());
    let group = |name, more| format!("{{name: {name}, {more} rules: [{{record: a, expr: {name}}}]}}");
    let groups = [("plain", ""), ("none", "query_offset: 0s,"), ("own", "query_offset: 5s,")];
    world.publish(&groups.map(|(name, more)| group(name, more)).join(",")).await;
    let node = world.start(None);
    node.ruler
        .limits
        .replace(Limits::from_yaml("defaults: {late_data_allowance: 1m}", &world.limits).unwrap());
    pass(30).await;
    for (name, offset) in [("plain", 60_000), ("none", 0), ("own", 5_000)] {
        let queries = world.queries.lock();
        let (_, time) = queries.iter().rfind(|(text, _)| text.starts_with(name)).unwrap();
        assert!((offset..=offset + 10_000).contains(&(world.clock.now() - time)), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_prompt_built_in_group_finds_the_recordings_of_those_that_wait() {
    let rule =
        |kind, name: &str, expr: &str| Rule { kind, name: name.into(), expr: expr.into(), ..Rule::default() };
    let group = |name: &str, query_offset, rule| RuleGroup {
        name: name.into(),
        interval: Some(15_000),
        query_offset,
        rules: vec![rule],
        ..RuleGroup::default()
    };
    for (allowance, wait) in [("15s", 0), ("2m", 0), ("10m", 480_000), ("1h", 3_480_000)] {
        let mut series = fleet::Series::default();
        series.add_cluster("eu", 1, -4000..200);
        let world = World::with_series(series);
        let node = world.start_with_planner(None);
        let file = format!("defaults: {{late_data_allowance: {allowance}}}");
        node.ruler.limits.replace(Limits::from_yaml(&file, &world.limits).unwrap());
        let groups = vec![
            group("waits", None, rule(RuleKind::Recording, "source", "up")),
            group("prompt", Some(0), rule(RuleKind::Alerting, "Outage", "source")),
        ];
        node.store_builtin(&tenant(), groups).await;
        pass(90).await;
        let sent = world.sent.lock();
        let alert = sent.iter().find(|alert| alert.labels.get("alertname") == Some("Outage"));
        assert!(alert.is_some_and(|alert| alert.ends_at.is_none()), "{allowance}");
        let samples = world.series.as_ref().unwrap().samples.lock();
        let last = samples["ALERTS"].values().flat_map(|points| points.keys()).max().unwrap();
        assert!((wait..=wait + 15_000).contains(&(world.clock.now() - last)), "{allowance}");
    }
}
