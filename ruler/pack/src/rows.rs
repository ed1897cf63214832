//! Generates the rules that read the rows of the table of sources, as YAML.

use std::collections::BTreeSet;

use sextant_model::quote::quote;
use sextant_sources::{
    COLLECTOR, JOINED_NAMES, Kind, PROBE_ROUTES, Source, Standing, Table, View, Window, joined_names,
    probe_routes, selected,
};

use crate::{METRIC_LABEL, period::Period};

const RECENT_COUNTS: &str = "sextant:source_requests:increase30s";
/// The labels within which one source is chosen.
pub(crate) const WORKLOAD: &str = "cluster, namespace, environment, workload";
const SERVICE: &str = "cluster, namespace, environment, service";

const RATE_SECONDS: i64 = 300;
/// Without extrapolation, a sample that is still on its way would be missing from the count.
const SCRAPE_DELAY_SECONDS: i64 = 15;

/// The rows that a tenant has.
pub(crate) struct Rows<'a> {
    pub table: &'a Table,
    pub rows: Vec<Source>,
    /// Whether the expressions of scraped rows only name their metrics and their range.
    pub is_outline: bool,
}

pub(crate) fn rule(name: &str, labels: &[(&str, String)], expr: &str) -> String {
    let labels = Vec::from_iter(labels.iter().map(|(name, value)| format!("{name}: {}", quote(value))));
    format!("- {{record: {}, labels: {{{}}}, expr: {}}}\n", quote(name), labels.join(", "), quote(expr))
}

fn is_own_spans(row: &Source) -> bool {
    !row.is_scraped() && row.side == Kind::Service
}

pub(crate) fn plain<'a>(function: &'a str, range: &'a str) -> View<'a> {
    let mut view = View::new(Window::Plain { function, range });
    view.quantities = Some(&["requests"]);
    view
}

impl Rows<'_> {
    pub fn counts(&self, period: Period) -> String {
        String::from_iter(self.labelled().filter_map(|(row, labels)| {
            let expr = self.over(period, row, true, |view| Some(row.counts(view)))?;
            Some(rule(&period.counts(), &labels, &expr))
        }))
    }

    /// The outcomes of the last half minute, without zeros.
    pub fn recent_counts(&self) -> String {
        let mut rules = String::new();
        for (row, labels) in self.labelled().filter(|(row, _)| row.knows_outcome()) {
            let mut view = View::new(Window::Recent { seconds: 30 });
            view.quantities = Some(&["requests", "failures", "unknown", "mistakes"]);
            view.is_of_failures = row.side == Kind::Client;
            let expr = self.outline(row, 30).unwrap_or_else(|| format!("{} > 0", row.counts(&view)));
            rules += &rule(RECENT_COUNTS, &labels, &expr);
        }
        // The Collector sends once a minute by default.
        let calls = self.of_collector(|row| {
            let mut view = plain("irate", "150s");
            view.has_status_codes = true;
            let all = row.counts(&view);
            view.quantities = Some(&["unknown"]);
            Some(format!(
                "sum by ({SERVICE}, status_code) ({all}) unless on ({SERVICE}) {} > 0",
                row.counts(&view)
            ))
        });
        rules.extend(calls.map(|expr| rule("sextant:collector_calls:irate", &[], &expr)));
        rules
    }

    /// Adds up the penalties of [`Standing`].
    pub fn choice(&self, period: Period) -> String {
        let (counts, collector) = (period.counts(), format!("sextant:collector_requests:{}", period.count()));
        let of = |quantity: &str, more: &str| format!(r#"{counts}{{quantity="{quantity}"{more}}}"#);
        let each = |aggregation: &str, series: &str| {
            format!("{aggregation} by ({WORKLOAD}, source, side) ({series})")
        };
        let own = of("requests", r#", side="service""#);
        let served = format!("last_over_time({own}[{}])", period.memory());
        // The callers of a workload that answers them, but reports no requests itself.
        let answered = format!(
            "sum by ({WORKLOAD}, service, source, side) ({} or -{}) > 1e-9",
            of("requests", r#", side="client""#),
            of("failures", r#", side="client""#)
        );
        // Or whose own metrics do not know the outcome of most requests.
        let (mut called, mut known) = (answered, format!("{own} > 0"));
        if self.has_scraped() {
            let unknown = of("unknown", r#", side="service", source!="spans""#);
            let calls = of("requests", r#", side="client""#);
            called = format!("({called} or {calls} > 0 and on ({WORKLOAD}) {unknown} > 0)");
            let share = Standing::UNKNOWN_SHARE_MAX;
            known = format!("sum by ({WORKLOAD}, service, source) ({own} or -{unknown} / {share}) > 1e-9");
        }
        let unreported = format!(
            "{called} unless on (cluster, namespace, service) {known} unless on (cluster, namespace, workload) {known}"
        );
        let unreported = each("group", &unreported);

        // A name that only callers use may be no workload at all.
        let mut valid = format!(
            r#"{} or {} and on (cluster, namespace, workload) ({served} or sextant:pod_workload:info or ALERTS{{alertname="ServiceOutage"}})"#,
            of("requests", r#", guessed="", workload!="""#),
            of("requests", r#", guessed!="""#),
        );
        let of_collector = of("requests", &format!(r#", source=~"{COLLECTOR}(-.+)?""#));
        if self.has_collector() {
            valid = format!("({valid}) unless ({of_collector} unless on ({SERVICE}) {collector})");
        }
        let (requests, callers) = (each("sum", &valid), each("group", &of("requests", r#", side="client""#)));
        let mut penalties = vec![
            format!("{} * ({requests} == bool 0)", Standing::IDLE),
            format!("{} * ({callers} unless {unreported})", Standing::OF_CALLERS),
            format!(
                "{} * ({} > bool {} * {requests})",
                Standing::BLIND,
                each("sum", &of("unknown", "")),
                Standing::UNKNOWN_SHARE_MAX
            ),
            // The others get a bonus instead, which spares a join.
            format!("-{} * {}", Standing::UNTIMED, each("group", &of("seconds", ""))),
        ];
        if self.has_collector() {
            penalties.push(format!(
                "{} * ({} * {} < bool on ({WORKLOAD}) group_left () max by ({WORKLOAD}) ({}))",
                Standing::SAMPLED,
                Standing::COLLECTOR_EXCESS,
                each("sum", &of("requests", r#", source="spans", side="service""#)),
                each("sum", &of_collector),
            ));
        }
        let ranks = BTreeSet::from_iter(self.rows.iter().map(|row| (self.table.rank(row), row.source())));
        for (rank, source) in ranks.into_iter().filter(|(rank, _)| *rank != 0) {
            penalties.push(format!(
                "{rank} * {}",
                each("group", &of("requests", &format!(", source={}", quote(&source))))
            ));
        }
        let best = format!("bottomk by ({WORKLOAD}) (1, {})", penalties.join(" + fill_right (0) "));
        // The callers of a service that is down only add their failures.
        let chosen = format!(
            "{best} unless ({callers} and on (cluster, namespace, workload) {served} unless {unreported})"
        );
        rule(&period.choice(), &[], &format!("{} or 0 * {}", each("group", &chosen), each("group", &valid)))
    }

    /// The series that are about one source, whether or not it is chosen.
    pub fn of_one_source(&self) -> String {
        let mut rules = String::new();
        if let Some(row) = self.spans() {
            let expr = format!("sum by ({SERVICE}) ({})", row.counts(&plain("rate", "45s")));
            rules += &rule("sextant:service_requests:rate45s", &[], &expr);
        }
        if let Some(buckets) = self.of_collector(|row| row.buckets(&plain("rate", "5m"))) {
            let expr = format!(
                "histogram_quantile(0.95, sum by ({SERVICE}, le) ({buckets})) > 0 and sextant:collector_requests:rate5m"
            );
            rules += &rule("sextant:collector_latency_seconds:p95_5m", &[], &expr);
        }
        rules
    }

    pub fn has_scraped(&self) -> bool {
        self.rows.iter().any(Source::is_scraped)
    }

    pub fn spans(&self) -> Option<&Source> {
        self.rows.iter().find(|row| is_own_spans(row))
    }

    pub fn has_collector(&self) -> bool {
        self.rows.iter().any(|row| row.name == COLLECTOR && row.side == Kind::Service)
    }

    /// The union of an expression for each name of the Collector's counter.
    fn of_collector(&self, expr: impl Fn(&Source) -> Option<String>) -> Option<String> {
        let rows = self.rows.iter().filter(|row| row.source() == COLLECTOR && row.side == Kind::Service);
        let exprs = Vec::from_iter(rows.filter_map(expr).map(|expr| format!("({expr})")));
        (!exprs.is_empty()).then(|| exprs.join(" or "))
    }

    /// What the rows read about probes and Services.
    pub fn lookups(&self) -> String {
        let mut rules =
            if self.has_scraped() { rule(PROBE_ROUTES, &[], &probe_routes()) } else { String::new() };
        if self.rows.iter().any(|row| row.server().has_joined_hosts()) {
            rules += &rule(JOINED_NAMES, &[], &joined_names());
        }
        rules
    }

    /// Each row with the labels that keep its series apart from all others.
    pub fn labelled(&self) -> impl Iterator<Item = (&Source, Vec<(&'static str, String)>)> {
        let key = |row: &Source| (row.source(), side(row), row.marker());
        self.rows.iter().enumerate().map(move |(position, row)| {
            let (source, side, metric) = key(row);
            let mut labels = vec![("source", source), ("side", side.to_owned()), (METRIC_LABEL, metric)];
            let namesakes = self.rows[..position].iter().filter(|other| key(other) == key(row)).count();
            if namesakes > 0 {
                labels.push(("row", namesakes.to_string()));
            }
            if row.guesses_servers() {
                labels.push(("guessed", "true".to_owned()));
            }
            (row, labels)
        })
    }

    /// A row's expression as a rate over five minutes, or as the count of an hour.
    pub fn over(
        &self,
        period: Period,
        row: &Source,
        has_status_codes: bool,
        expr: impl Fn(&View<'_>) -> Option<String>,
    ) -> Option<String> {
        let (seconds, delay_seconds) = match period {
            Period::Minute => (RATE_SECONDS, SCRAPE_DELAY_SECONDS),
            Period::Hour => (3600, 0),
        };
        if let Some(outline) = self.outline(row, seconds + delay_seconds) {
            return Some(outline);
        }
        // Sextant's own counters begin with a zero, and have a sample every few seconds.
        let is_plain = period == Period::Minute && !row.is_scraped();
        let mut view = View::new(match is_plain {
            true => Window::Plain { function: "rate", range: "5m" },
            false => Window::Exact { seconds, delay_seconds },
        });
        view.info_suffix = period.info();
        view.has_status_codes = has_status_codes;
        let expr = expr(&view)?;
        Some(if is_plain || period == Period::Hour { expr } else { format!("{expr} / {seconds}") })
    }

    fn outline(&self, row: &Source, seconds: i64) -> Option<String> {
        let ranges = row
            .metrics()
            .into_iter()
            .map(|metric| format!("last_over_time({}[{seconds}s])", selected(&metric, "")));
        (self.is_outline && row.is_scraped()).then(|| Vec::from_iter(ranges).join(" or "))
    }
}

pub(crate) fn side(row: &Source) -> &'static str {
    if row.side == Kind::Service { "service" } else { "client" }
}
