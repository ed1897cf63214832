//! Counts the requests of an application in its senders' metrics, and reads those when they are scraped or exported.

use crate::{App, Kind, Metric, Reporter, Request, Transport, app::hash, requests::Requests, senders::Hop};

/// The kubelet's default period.
const PROBE_PERIOD: f64 = 10.0;
const PROBE_SECONDS: f64 = 0.002;
/// Sextant updates its span metrics this often, repeats an unchanged total after the second time, and ends it after the third.
const DERIVED_INTERVAL: f64 = 5.0;
const DERIVED_REPEAT: f64 = 10.0;
const DERIVED_IDLE: f64 = 900.0;

pub trait Observer {
    fn request(&mut self, app: &App, request: Request);
    fn reading(&mut self, reading: Reading<'_>);
}

/// The value of a metric at one time. A metric has none before its first request.
pub struct Reading<'a> {
    pub time: f64,
    /// Identifies the metric and its reporter within the player.
    pub id: usize,
    pub reporter: &'a Reporter,
    pub metric: &'a Metric,
    /// `None` marks it as stale.
    pub counts: Option<&'a Counts>,
}

#[derive(Clone, Debug, Default)]
pub struct Counts {
    pub count: f64,
    /// In the metric's unit.
    pub sum: f64,
    /// Not cumulative. The last one has no bound.
    pub buckets: Vec<f64>,
}

pub struct Player {
    app: App,
    requests: Vec<Requests>,
    targets: Vec<Target>,
    cells: Vec<Cell>,
    /// By service, pod and whether it failed, the cells that count a request.
    routes: Vec<Vec<[Vec<usize>; 2]>>,
    /// The time of the next reading of any target.
    due: f64,
}

struct Target {
    reporter: Reporter,
    cells: Vec<usize>,
    interval: f64,
    due: f64,
}

struct Cell {
    metric: Metric,
    counts: Counts,
    counts_probes: bool,
    /// The time of its last request, and of its last reading.
    counted_at: f64,
    read_at: Option<f64>,
}

impl Player {
    pub fn new(app: App, seed: u64, start: f64) -> Self {
        let stream = |(index, service): (usize, &crate::Service)| {
            let key = format!("{seed}/{}/{}", app.namespace, service.workload.name);
            Requests::new(index, hash(&key), start)
        };
        let requests = app.services.iter().enumerate().map(stream).collect();
        let (targets, cells, routes) = (Vec::new(), Vec::new(), Vec::new());
        let mut player = Self { app: app.clone(), requests, targets, cells, routes, due: start };
        for service in &app.services {
            let server = &service.workload;
            let mut routes = Vec::new();
            for pod in &server.pods {
                let hop = |failed| Hop { app: &app, caller: app.caller.as_ref(), server, pod, failed };
                routes.push([false, true].map(|failed| player.route(hop(failed), start)));
                for (reporter, metric) in app.conventions.iter().flat_map(|one| one.probes(server, pod)) {
                    let cell = player.cell(reporter, metric, start);
                    player.cells[cell].counts_probes = true;
                }
            }
            player.routes.push(routes);
        }
        player
    }

    pub fn app(&self) -> &App {
        &self.app
    }

    /// The stored names of all metrics that it may report.
    pub(crate) fn metric_names(&self) -> impl Iterator<Item = String> {
        self.targets.iter().flat_map(|Target { reporter, cells, .. }| {
            cells.iter().flat_map(|cell| self.cells[*cell].metric.names(reporter.transport))
        })
    }

    /// Plays all requests and readings up to a time, in order.
    pub fn advance(&mut self, until: f64, observer: &mut impl Observer) {
        while self.due <= until {
            let time = self.due;
            self.serve(time, observer);
            self.due = f64::INFINITY;
            for target in &mut self.targets {
                if target.due <= time {
                    target.read(&mut self.cells, observer);
                }
                self.due = self.due.min(target.due);
            }
        }
    }

    /// Plays the requests up to a time, which must not be after the next reading.
    pub fn serve(&mut self, until: f64, observer: &mut impl Observer) {
        for (requests, service) in self.requests.iter_mut().zip(&self.app.services) {
            requests.advance(service, until, |request| {
                for &cell in &self.routes[request.service][request.pod][usize::from(request.failed)] {
                    self.cells[cell].count(request.time, request.seconds);
                }
                observer.request(&self.app, request);
            });
        }
    }

    fn route(&mut self, hop: Hop<'_>, start: f64) -> Vec<usize> {
        let served = hop.caller.filter(|_| hop.app.caller_serves);
        let outer = served.map(|server| Hop { caller: None, server, pod: &server.pods[0], ..hop });
        let metrics = [hop]
            .into_iter()
            .chain(outer)
            .flat_map(|hop| hop.app.conventions.iter().flat_map(move |one| one.metrics(hop)));
        metrics.map(|(reporter, metric)| self.cell(reporter, metric, start)).collect()
    }

    /// Finds or adds it.
    fn cell(&mut self, reporter: Reporter, metric: Metric, start: f64) -> usize {
        let known = self.targets.iter().position(|target| target.reporter == reporter);
        let index = known.unwrap_or(self.targets.len());
        if known.is_none() {
            let is_derived = reporter.transport == Transport::Derived;
            let interval = if is_derived { DERIVED_INTERVAL } else { self.app.timing.interval };
            let own = (hash(&format!("{}{}", self.app.namespace, reporter.labels)) % 60_000) as f64 / 1e3;
            let (phase, earliest) = (self.app.phase.unwrap_or(own), start.max(reporter.life.start));
            let due = earliest + (phase - earliest).rem_euclid(interval);
            self.targets.push(Target { reporter, cells: Vec::new(), interval, due });
        }
        let own = &mut self.targets[index].cells;
        if let Some(&cell) = own.iter().find(|cell| self.cells[**cell].metric == metric) {
            return cell;
        }
        let buckets = match metric.kind {
            Kind::Histogram { bounds, .. } => vec![0.0; bounds.len() + 1],
            Kind::Counter => Vec::new(),
        };
        let counts = Counts { buckets, ..Counts::default() };
        own.push(self.cells.len());
        let counted_at = start.max(self.targets[index].reporter.life.start);
        self.cells.push(Cell { metric, counts, counts_probes: false, counted_at, read_at: None });
        self.cells.len() - 1
    }
}

impl Target {
    fn read(&mut self, cells: &mut [Cell], observer: &mut impl Observer) {
        let (time, reporter) = (self.due, &self.reporter);
        let has_ended = time >= reporter.life.end;
        self.due = if has_ended { f64::INFINITY } else { time + self.interval };
        // An SDK exports once more when it shuts down.
        if reporter.transport == Transport::Otlp && !has_ended {
            self.due = self.due.min(reporter.life.end);
        }
        for &id in &self.cells {
            let cell = &mut cells[id];
            while cell.counts_probes && cell.counted_at + PROBE_PERIOD <= time.min(reporter.life.end) {
                cell.count(cell.counted_at + PROBE_PERIOD, PROBE_SECONDS);
            }
            if cell.counts.count == 0.0 {
                continue;
            }
            let mut emit = |time, counts: Option<&Counts>| {
                observer.reading(Reading { time, id, reporter, metric: &cell.metric, counts })
            };
            match (reporter.transport, cell.read_at) {
                // What it counted since its last scrape is lost.
                (Transport::Scrape, None) if has_ended => {}
                (Transport::Scrape, Some(_)) if has_ended => emit(time, None),
                (Transport::Derived, None) => {
                    emit(time - DERIVED_INTERVAL, Some(&cell.counts.zero()));
                    emit(time, Some(&cell.counts));
                }
                (Transport::Derived, Some(_)) if time - cell.counted_at > DERIVED_IDLE => {
                    emit(time, None);
                    (cell.counts, cell.read_at) = (cell.counts.zero(), None);
                    continue;
                }
                (Transport::Derived, Some(read_at))
                    if cell.counted_at < read_at && time - read_at < DERIVED_REPEAT =>
                {
                    continue;
                }
                _ => emit(time, Some(&cell.counts)),
            }
            cell.read_at = Some(time);
        }
    }
}

impl Cell {
    fn count(&mut self, time: f64, seconds: f64) {
        self.counted_at = time;
        self.counts.count += 1.0;
        if let Kind::Histogram { in_milliseconds, bounds } = self.metric.kind {
            let value = if in_milliseconds { seconds * 1e3 } else { seconds };
            // A plain loop, because tests run this unoptimised.
            let mut bucket = 0;
            while bucket < bounds.len() && bounds[bucket] < value {
                bucket += 1;
            }
            self.counts.sum += value;
            self.counts.buckets[bucket] += 1.0;
        }
    }
}

impl Counts {
    fn zero(&self) -> Self {
        Self { buckets: vec![0.0; self.buckets.len()], ..Self::default() }
    }
}
