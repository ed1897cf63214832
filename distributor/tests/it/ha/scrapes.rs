//! Generated Prometheus servers with the default timeouts. What is stored is compared with what they have scraped.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::Labels;
use sextant_proto::FormatVersion;
use sextant_testkit::cases;

use super::Pair;
use crate::send::{NOW_MS, Series};

/// All times are seconds. A server spreads its series over its queues, each of which sends this often.
const BATCH: i64 = 5;
const QUEUES: usize = 2;
const QUEUE_LAG_MAX: i64 = 45;
const DISTRIBUTORS: usize = 3;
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
    /// Everything but one unusual label.
    AllButOneLabel,
}

impl Layout {
    fn site_label(self) -> &'static str {
        if self == Self::AllButOneLabel { "plant" } else { "site" }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Nothing,
    /// Either replica ends, and loses what it has queued.
    Crash,
    /// Before that, one queue of each replica falls behind.
    CrashWithSlowQueues,
    /// It comes back, after at least one scrape of each target.
    Restart,
    /// The other replica's samples have always arrived late.
    CrashWithLag,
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
    lag: i64,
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
        Layout::TargetsLabel | Layout::Cluster | Layout::AllButOneLabel => ("db", "db"),
        Layout::NameOfAPair => (site, "eu"),
        _ => (site, "db"),
    };
    let shares_address = matches!(layout, Layout::ExportersLabelAndAddress | Layout::AllButOneLabel);
    let instance = format!("{}:{port}", if shares_address { "localhost" } else { site });
    let labels = |(name, cluster, table)| {
        // Only the first target has that label.
        let cluster = if layout == Layout::TargetsLabel && port > 0 { site } else { cluster };
        let pairs = [
            ("__name__", name),
            ("cluster", cluster),
            ("instance", &instance),
            ("job", "db"),
            (layout.site_label(), site),
            ("table", table),
        ];
        Labels::from_pairs(pairs.into_iter().filter(|(_, value)| !value.is_empty())).unwrap()
    };
    [("up", of_up, ""), ("rows", exported, "a"), ("rows", exported, "b")].map(labels).into()
}

fn servers(layout: Layout, intervals: &[i64], rng: &mut StdRng) -> [Server; 4] {
    let shares_names = matches!(
        layout,
        Layout::ReplicaNames | Layout::ExportersLabelAndReplicaNames | Layout::AllButOneLabel
    );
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
            std::array::from_fn(|_| Queue { phase: rng.random_range(0..BATCH), lag: 0, samples: Vec::new() });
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
        let series = due.flat_map(|target| target.series.iter().map(move |one| (target.interval, one)));
        for (interval, (labels, queue)) in series {
            // A server starts with one queue. First requests with one different series each would be those of two sites.
            let queue = if second < interval { 0 } else { *queue };
            scrapes.entry(labels.clone()).or_default()[self.replica].push(second);
            self.queues[queue]
                .samples
                .push((labels.to_builder().set("__replica__", &self.name).build(), second));
        }
    }

    async fn deliver(&mut self, pair: &Pair, second: i64, rng: &mut StdRng) {
        for queue in self.queues.iter_mut().filter(|queue| second % BATCH == queue.phase) {
            let due = queue.samples.partition_point(|(_, time)| time + queue.lag <= second);
            let sample = |(labels, time): &(Labels, i64)| {
                // The second replica sees a counter a little later, as it does through a cache.
                let value = time - 2 * self.replica as i64;
                Series::new(&Vec::from_iter(labels.iter()), NOW_MS + 1000 * time, value as f64)
            };
            let request = Vec::from_iter(queue.samples[..due].iter().map(sample));
            if !request.is_empty() {
                let answer = pair.send(rng.random_range(0..DISTRIBUTORS), &request).await;
                // As in Prometheus, the samples stay in the queue until they are acknowledged.
                if !answer.body.contains("is overdue") {
                    assert!(answer.status < 300, "{answer:?}");
                    queue.samples.drain(..due);
                }
            }
        }
    }
}

async fn check(layout: Layout, event: Event, seed: u64, faults: &mut Vec<String>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let intervals = Vec::from_iter(
        (0..rng.random_range(1..4)).map(|_| [5, 15, 15, 30, 60, 60, 120, 300][rng.random_range(0..8)]),
    );
    let (mut pair, round) = (Pair::new(""), intervals.iter().copied().fold(15, i64::max));
    pair.distributors.push(pair.start());
    // Some cases run without the setting.
    if seed % 5 > 2 || layout == Layout::AllButOneLabel {
        pair.set_limits("");
        pair.fake.lock().format = FormatVersion::V5;
    }
    let (victim, crash) = (rng.random_range(0..2), EVENT * round + rng.random_range(0..round));
    let down = match event {
        Event::Nothing | Event::Outage => 0..0,
        Event::Restart => crash..crash + rng.random_range(round..3 * round),
        _ => crash..i64::MAX,
    };
    let (mut servers, mut scrapes) = (servers(layout, &intervals, &mut rng), Scrapes::new());
    let mut reported_at_start = Vec::new();
    for second in 0..(ROUNDS + DELAY + 1) * round {
        pair.advance(second).await;
        if second == round + BATCH {
            reported_at_start = reports(&pair, "ambiguous_samples");
        }
        for server in &mut servers {
            let event = if server.site == "eu" { event } else { Event::Nothing };
            let is_victim = server.site == "eu" && server.replica == victim;
            if event == Event::CrashWithLag && !is_victim {
                server.queues.iter_mut().for_each(|queue| queue.lag = DELAY * round);
            } else if event == Event::CrashWithSlowQueues && second == 3 * round {
                server.queues[0].lag = rng.random_range(0..QUEUE_LAG_MAX);
            }
            if is_victim && down.contains(&second) {
                server.queues.iter_mut().for_each(|queue| queue.samples.clear());
            } else if second / round < ROUNDS {
                server.scrape(second, &mut scrapes);
            }
            if event != Event::Outage || !(EVENT..EVENT + DELAY).contains(&(second / round)) {
                server.deliver(&pair, second, &mut rng).await;
            }
        }
    }
    for (labels, scraped) in scrapes {
        let samples = pair.fake.lock().of(&labels.to_string()).samples;
        let stored = Vec::from_iter(samples.iter().map(|sample| (sample.0 - NOW_MS) / 1000));
        let event = if labels.get(layout.site_label()) == Some("eu") { event } else { Event::Nothing };
        if !is_right(&stored, &scraped, event) || !samples.is_sorted_by_key(|sample| f64::from_bits(sample.1))
        {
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
    let (metrics, name) = (
        String::from_iter((0..DISTRIBUTORS).map(|via| pair.metrics(via))),
        format!("sextant_tenant_ha_{counter}_total"),
    );
    metrics.lines().filter(|line| line.starts_with(&name)).map(str::to_owned).collect()
}

/// Whether each interval has one sample. Where the replica changes, the next sample is the one that is nearest to its due time.
fn is_right(stored: &[i64], [first, second]: &[Vec<i64>; 2], event: Event) -> bool {
    let interval = first[1] - first[0];
    let changes_max = match event {
        Event::Nothing => return stored == first || stored == second,
        Event::Crash | Event::CrashWithLag => 1,
        Event::Restart | Event::Outage | Event::CrashWithSlowQueues => 3,
    };
    let changes = Vec::from_iter(stored.windows(2).map(|two| two[1] - two[0]).filter(|gap| *gap != interval));
    let end = first.last().max(second.last()).unwrap();
    stored.first().is_some_and(|time| *time < interval)
        && stored.last().is_some_and(|time| time + interval > *end)
        && changes.len() <= changes_max
        && changes.iter().all(|gap| (interval..=3 * interval).contains(&(2 * gap)))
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
            Layout::AllButOneLabel,
        ] {
            for event in [
                Event::Nothing,
                Event::Crash,
                Event::CrashWithSlowQueues,
                Event::CrashWithLag,
                Event::Restart,
                Event::Outage,
            ] {
                seed += 1;
                check(layout, event, seed, &mut faults).await;
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// These seeds have targets that are scraped every five minutes, so their interval is unknown for long.
#[tokio::test(start_paused = true)]
async fn the_first_scrape_of_a_slow_target_is_neither_lost_nor_reported() {
    let mut faults = Vec::new();
    check(Layout::ExportersLabelAndAddress, Event::CrashWithLag, 106, &mut faults).await;
    check(Layout::Cluster, Event::Restart, 125, &mut faults).await;
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
