//! Generated Prometheus servers with the default timeouts. What is stored is compared with what they have scraped.

use std::collections::BTreeMap;

use rand::{Rng, SeedableRng, rngs::StdRng};
use sextant_model::Labels;
use sextant_testkit::cases;

use super::Pair;
use crate::send::{NOW_MS, Series};

/// All times are seconds. A server spreads its series over its queues, each of which sends this often.
const BATCH: i64 = 5;
const QUEUES: usize = 2;
const ROUNDS: i64 = 16;
/// The round in which something happens to the first site.
const EVENT: i64 = 5;
/// The rounds of a lag or an outage.
const DELAY: i64 = 4;

/// What the two sites have in common.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Layout {
    ReplicaNames,
    ExportersLabel,
    ExportersLabelAndReplicaNames,
    ExportersLabelAndAddress,
    TargetsLabel,
    /// An exporter's label is the name of the first site.
    NameOfAPair,
    /// They are shards of one Prometheus.
    Cluster,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Nothing,
    Stop,
    /// The other replica's samples have always arrived late.
    StopWithLag,
    /// Both replicas are cut off, and then send their backlog.
    Outage,
}

struct Target {
    interval: i64,
    offset: i64,
    /// Each has its queue.
    series: Vec<(Labels, usize)>,
}

struct Queue {
    phase: i64,
    samples: Vec<(Labels, i64)>,
}

struct Server {
    site: &'static str,
    replica: usize,
    name: String,
    targets: Vec<Target>,
    queues: [Queue; QUEUES],
}

/// The times of each series' scrapes, by replica.
type Scrapes = BTreeMap<Labels, [Vec<i64>; 2]>;

fn series(layout: Layout, site: &str, port: usize) -> Vec<Labels> {
    let (of_up, exported) = match layout {
        Layout::ReplicaNames => (site, site),
        Layout::TargetsLabel | Layout::Cluster => ("db", "db"),
        Layout::NameOfAPair => (site, "eu"),
        _ => (site, "db"),
    };
    let instance =
        format!("{}:{port}", if layout == Layout::ExportersLabelAndAddress { "localhost" } else { site });
    let labels = |(name, cluster, table)| {
        // Only the first target has that label.
        let cluster = if layout == Layout::TargetsLabel && port > 0 { site } else { cluster };
        let pairs = [
            ("__name__", name),
            ("cluster", cluster),
            ("instance", &instance),
            ("job", "db"),
            ("site", site),
            ("table", table),
        ];
        Labels::from_pairs(pairs.into_iter().filter(|(_, value)| !value.is_empty())).unwrap()
    };
    [("up", of_up, ""), ("rows", exported, "a"), ("rows", exported, "b")].map(labels).into()
}

fn servers(layout: Layout, intervals: &[i64], rng: &mut StdRng) -> [Server; 4] {
    let shares_names = matches!(layout, Layout::ReplicaNames | Layout::ExportersLabelAndReplicaNames);
    [("eu", 0), ("eu", 1), ("us", 0), ("us", 1)].map(|(site, replica)| {
        let targets = intervals.iter().enumerate().map(|(port, &interval)| Target {
            interval,
            offset: rng.random_range(0..interval),
            series: series(layout, site, port)
                .into_iter()
                .map(|labels| (labels, rng.random_range(0..QUEUES)))
                .collect(),
        });
        let targets = targets.collect();
        let queues =
            std::array::from_fn(|_| Queue { phase: rng.random_range(0..BATCH), samples: Vec::new() });
        Server {
            site,
            replica,
            name: format!("{}-{replica}", if shares_names { "p" } else { site }),
            targets,
            queues,
        }
    })
}

impl Server {
    fn scrape(&mut self, second: i64, scrapes: &mut Scrapes) {
        let due = self.targets.iter().filter(|target| second % target.interval == target.offset);
        for (labels, queue) in due.flat_map(|target| &target.series) {
            scrapes.entry(labels.clone()).or_default()[self.replica].push(second);
            self.queues[*queue]
                .samples
                .push((labels.to_builder().set("__replica__", &self.name).build(), second));
        }
    }

    async fn deliver(&mut self, pair: &Pair, second: i64, lag: i64, rng: &mut StdRng) {
        for queue in self.queues.iter_mut().filter(|queue| second % BATCH == queue.phase) {
            let due = queue.samples.partition_point(|(_, time)| time + lag <= second);
            let sample = |(labels, time): (Labels, i64)| {
                Series::new(&Vec::from_iter(labels.iter()), NOW_MS + 1000 * time, 0.0)
            };
            let request = Vec::from_iter(queue.samples.drain(..due).map(sample));
            if !request.is_empty() {
                let answer = pair.send(rng.random_range(0..2), &request).await;
                assert!(answer.status < 300, "{answer:?}");
            }
        }
    }
}

async fn check(layout: Layout, event: Event, seed: u64, faults: &mut Vec<String>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let intervals = Vec::from_iter(
        (0..rng.random_range(1..4)).map(|_| [15, 30, 60, 60, 120, 300][rng.random_range(0..6)]),
    );
    let (pair, round) = (Pair::new(""), *intervals.iter().max().unwrap());
    let (mut servers, mut scrapes) = (servers(layout, &intervals, &mut rng), Scrapes::new());
    let mut reported_at_start = Vec::new();
    for second in 0..(ROUNDS + DELAY + 1) * round {
        pair.advance(second).await;
        if second == round + BATCH {
            reported_at_start = reports(&pair, "ambiguous_samples");
        }
        for server in &mut servers {
            let event = if server.site == "eu" { event } else { Event::Nothing };
            let stops = matches!(event, Event::Stop | Event::StopWithLag) && server.replica == 0;
            if second / round < if stops { EVENT } else { ROUNDS } {
                server.scrape(second, &mut scrapes);
            }
            if event != Event::Outage || !(EVENT..EVENT + DELAY).contains(&(second / round)) {
                let lag = if event == Event::StopWithLag && !stops { DELAY * round } else { 0 };
                server.deliver(&pair, second, lag, &mut rng).await;
            }
        }
    }
    for (labels, scraped) in scrapes {
        let samples = pair.fake.lock().of(&labels.to_string()).samples;
        let stored = Vec::from_iter(samples.iter().map(|sample| (sample.0 - NOW_MS) / 1000));
        let event = if labels.get("site") == Some("eu") { event } else { Event::Nothing };
        // Until a third server has written, `site` may name the replica. What is dropped meanwhile must be reported.
        let may_lack_first = layout == Layout::ExportersLabelAndAddress && !reported_at_start.is_empty();
        let later = scraped.each_ref().map(|times| times[usize::from(may_lack_first)..].to_vec());
        if !is_right(&stored, &scraped, event) && !is_right(&stored, &later, event) {
            faults.push(format!("{layout:?}, {event:?}, seed {seed}, {labels}: {stored:?} of {scraped:?}"));
        }
    }
    if reports(&pair, "ambiguous_samples") != reported_at_start
        || (event == Event::Nothing && !reports(&pair, "failovers").is_empty())
    {
        faults.push(format!("{layout:?}, {event:?}, seed {seed}: a false report"));
    }
}

fn reports(pair: &Pair, counter: &str) -> Vec<String> {
    let (metrics, name) = (pair.metrics(0) + &pair.metrics(1), format!("sextant_tenant_ha_{counter}_total"));
    metrics.lines().filter(|line| line.starts_with(&name)).map(str::to_owned).collect()
}

/// Whether all scrapes of one replica are stored. After an event, those of the other one may follow.
fn is_right(stored: &[i64], [first, second]: &[Vec<i64>; 2], event: Event) -> bool {
    let interval = first[1] - first[0];
    let gap_max = match event {
        Event::Nothing => return stored == first || stored == second,
        Event::Stop => (interval + 15).max(30) + interval + BATCH,
        Event::StopWithLag | Event::Outage => interval * 3 / 2,
    };
    let continues = |old: &[i64], new: &[i64]| {
        (1..stored.len()).any(|at| {
            let gap = stored[at] - stored[at - 1];
            old.starts_with(&stored[..at])
                && new.ends_with(&stored[at..])
                && (interval / 2..=gap_max).contains(&gap)
        })
    };
    stored == second
        || continues(first, second)
        || (event == Event::Outage && (stored == first || continues(second, first)))
}

#[tokio::test(start_paused = true)]
async fn every_scrape_is_stored_once() {
    let (mut seed, mut faults) = (0, Vec::new());
    for _ in 0..cases(1, 6) {
        for layout in [
            Layout::ReplicaNames,
            Layout::ExportersLabel,
            Layout::ExportersLabelAndReplicaNames,
            Layout::ExportersLabelAndAddress,
            Layout::TargetsLabel,
            Layout::NameOfAPair,
            Layout::Cluster,
        ] {
            for event in [Event::Nothing, Event::Stop, Event::StopWithLag, Event::Outage] {
                seed += 1;
                check(layout, event, seed, &mut faults).await;
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
