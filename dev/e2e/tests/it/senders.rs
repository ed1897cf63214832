//! Real senders, configured as the manual says, meet each kind of refusal. The namespace `noisy` causes it, and `shop` must lose nothing.

mod collector;
mod scrapers;

use std::{
    fs,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use sextant_e2e::{Api, Process, free_address};
use sextant_testkit::{needs, until, within};
use tempfile::TempDir;

const MANUAL: &str = "docs/collect/sending-data.md";
/// A round is a scrape, or an export of each signal, and takes about a second.
const ROUNDS: usize = 22;
const SHOP_ROWS_PER_ROUND: usize = 5;
/// The rounds of a lasting incident. They are more than the ten requests that a Collector retries at once.
const INCIDENT: Range<usize> = 3..19;
/// The size of the Collector's default batch.
const LARGE_BATCH_ROWS: usize = 8192;
/// Several times the senders' longest backoff.
const PATIENCE: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sender {
    RemoteWrite1,
    RemoteWrite2,
    Vmagent,
    CollectorHttp,
    CollectorGrpc,
    CollectorThroughAgent,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Incident {
    Restart,
    Burst,
    Flood,
    CountLimit,
    BadRow,
    /// Only for the Collector: `shop` itself has long stack traces.
    LargeRow,
    LargeBatch,
}

impl Sender {
    fn scrapes(self) -> bool {
        matches!(self, Self::RemoteWrite1 | Self::RemoteWrite2 | Self::Vmagent)
    }
}

impl Incident {
    fn limits(self) -> String {
        let rates = |rows: usize| {
            format!(
                "ingestion_rate: {rows}, log_ingestion_rate: {}, table_ingestion_rate: {}",
                150 * rows,
                350 * rows
            )
        };
        match self {
            Self::Burst => rates(500),
            Self::Flood => rates(40),
            Self::CountLimit => "max_active_series: 200, max_streams: 20".to_owned(),
            Self::BadRow => "max_label_value_length: 2048".to_owned(),
            Self::LargeRow => "max_row_size: 64KiB".to_owned(),
            _ => String::new(),
        }
    }

    fn noisy_rows(self, sender: Sender, round: usize) -> usize {
        match self {
            _ if !INCIDENT.contains(&round) => 0,
            Self::Burst if round < INCIDENT.start + 4 => 1500,
            Self::LargeBatch if round == INCIDENT.start => LARGE_BATCH_ROWS,
            // Enough to fill one of the sender's batches with nothing else.
            Self::Flood | Self::CountLimit if sender == Sender::Vmagent => 21_000,
            Self::Flood | Self::CountLimit if sender.scrapes() => 4500,
            Self::Flood => 2000,
            Self::CountLimit => 50,
            Self::BadRow => 1,
            _ => 0,
        }
    }

    /// The length of a label or an attribute of each row of `noisy`.
    fn noisy_bytes(self) -> usize {
        match self {
            Self::BadRow => 5000,
            Self::LargeBatch => 1500,
            _ => 100,
        }
    }

    fn costs_rows(self, table: &str) -> bool {
        matches!(self, Self::Flood | Self::BadRow) || self == Self::CountLimit && table != "spans"
    }
}

/// One cell of the table.
struct Cell {
    sender: Sender,
    incident: Incident,
    dir: TempDir,
    /// The rounds that each namespace has begun.
    shop_rounds: AtomicUsize,
    noisy_rounds: AtomicUsize,
}

impl Cell {
    fn wait_for_round(&self, round: usize) {
        until("the next rounds", || {
            self.shop_rounds.load(SeqCst).min(self.noisy_rounds.load(SeqCst)) >= round
        });
    }

    fn tables(&self) -> &'static [&'static str] {
        if self.sender.scrapes() { &["samples"] } else { &["samples", "logs", "spans"] }
    }

    /// Describes what has arrived, as an error unless it is all that should.
    fn check(&self, api: &Api) -> Result<String, String> {
        let noisy_rows = || (0..ROUNDS).map(|round| self.incident.noisy_rows(self.sender, round));
        let (shop_sent, noisy_sent) = (ROUNDS * SHOP_ROWS_PER_ROUND, noisy_rows().sum::<usize>());
        // On a busy machine a scrape can time out, and its rows never reach the sender.
        let is_whole = |namespace: &str, stored: usize, sent: usize, per_round: usize| {
            let failed = format!("samples WHERE name = 'up' AND value = 0 AND namespace = '{namespace}'");
            stored == sent
                || self.sender.scrapes()
                    && stored < sent
                    && count(api, &failed)
                        .is_ok_and(|failed| failed < ROUNDS / 2 && stored + failed * per_round >= sent)
        };
        let (mut report, mut is_right) = (String::new(), true);
        for table in self.tables() {
            let (shop, noisy) = (count(api, &rows_of(table, "shop"))?, count(api, &rows_of(table, "noisy"))?);
            report += &format!("{table}: shop {shop}/{shop_sent}, noisy {noisy}/{noisy_sent}; ");
            is_right &= is_whole("shop", shop, shop_sent, SHOP_ROWS_PER_ROUND);
            is_right &= if self.incident.costs_rows(table) {
                noisy < noisy_sent
            } else {
                is_whole("noisy", noisy, noisy_sent, noisy_rows().max().unwrap())
            };
        }
        if is_right { Ok(report) } else { Err(report) }
    }

    fn check_labels(&self, api: &Api) -> Result<(), String> {
        let place = [
            ("cluster", "eu"),
            ("namespace", "shop"),
            ("pod", "shop-0"),
            ("container", "app"),
            ("node", "n1"),
        ];
        for table in self.tables() {
            let conditions = place.map(|(name, value)| match *table {
                "spans" => format!(" AND {name} = '{value}'"),
                _ => format!(" AND labels['{name}'] = '{value}'"),
            });
            let all = rows_of(table, "shop");
            if count(api, &all)? != count(api, &(all + &conditions.concat()))? {
                return Err(format!("all rows arrived, but {table} lack one of {place:?}"));
            }
        }
        Ok(())
    }
}

/// Selects by the content, so that wrong labels are not taken for lost rows.
fn rows_of(table: &str, namespace: &str) -> String {
    match table {
        "logs" => format!("logs WHERE line LIKE '{namespace}%'"),
        "samples" => format!("samples WHERE name = '{namespace}' AND value = 1"),
        _ => format!("spans WHERE name = '{namespace}'"),
    }
}

fn count(api: &Api, from: &str) -> Result<usize, String> {
    Ok(api.sql(&format!("SELECT count(*) AS n FROM {from}"))?[0]["n"].as_u64().unwrap() as usize)
}

/// Replaces text that an example must have.
fn replaced(example: &str, old: &str, new: &str) -> String {
    assert!(example.contains(old), "{old} is not in {example}");
    example.replace(old, new)
}

fn run_cell(sender: Sender, incident: Incident) -> Result<String, String> {
    let (dir, grpc) = (TempDir::new().unwrap(), free_address());
    let limits = dir.path().join("limits.yaml");
    fs::write(&limits, format!("defaults: {{{}}}", incident.limits())).unwrap();
    let flags = [
        &format!("--limits-file={}", limits.display()),
        &format!("--otlp.grpc.listen={grpc}"),
        "--ruler.builtin-rules=off",
    ];
    let mut backend = Process::backend(&flags);
    let cell = Arc::new(Cell { sender, incident, dir, shop_rounds: 0.into(), noisy_rounds: 0.into() });
    let _scraper = sender.scrapes().then(|| scrapers::start(&cell, &backend.url));
    let _collector = (!sender.scrapes()).then(|| collector::start(&cell, &backend.url, &grpc));
    if incident == Incident::Restart {
        cell.wait_for_round(ROUNDS / 3);
        backend.kill();
        cell.wait_for_round(2 * ROUNDS / 3);
        backend.start();
    }
    (1..=ROUNDS).for_each(|round| cell.wait_for_round(round));
    let report = within(PATIENCE, || {
        thread::sleep(POLL_INTERVAL);
        cell.check(&backend.api())
    })?;
    if incident == Incident::Restart {
        cell.check_labels(&backend.api())?;
    }
    Ok(report)
}

/// The cells mostly wait, so they run side by side.
fn run(sender: Sender) {
    use Incident::*;
    let mut incidents = vec![Restart, Burst, Flood, CountLimit, BadRow, LargeBatch];
    if !sender.scrapes() {
        incidents.push(LargeRow);
    }
    let mut failed = Vec::new();
    thread::scope(|scope| {
        let cells =
            incidents.into_iter().map(|incident| (incident, scope.spawn(move || run_cell(sender, incident))));
        for (incident, cell) in Vec::from_iter(cells) {
            let result = cell.join().unwrap();
            println!("{sender:?} {incident:?}: {result:?}");
            if result.is_err() {
                failed.push(incident);
            }
        }
    });
    assert_eq!(failed, []);
}

#[needs(program = "prometheus")]
#[test]
fn prometheus_with_remote_write_1() {
    run(Sender::RemoteWrite1);
}

#[needs(program = "prometheus")]
#[test]
fn prometheus_with_remote_write_2() {
    run(Sender::RemoteWrite2);
}

#[needs(program = "vmagent")]
#[test]
fn vmagent() {
    run(Sender::Vmagent);
}

#[needs(program = "otelcol")]
#[test]
fn the_collector_over_http() {
    run(Sender::CollectorHttp);
}

#[needs(program = "otelcol")]
#[test]
fn the_collector_over_grpc() {
    run(Sender::CollectorGrpc);
}

#[needs(program = "otelcol")]
#[test]
fn the_collector_through_the_agent() {
    run(Sender::CollectorThroughAgent);
}
