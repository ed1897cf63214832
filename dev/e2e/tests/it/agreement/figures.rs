//! Compares the figures and the health in each view with the true counts, and with the list.

use std::ops::Range;

use serde_json::{Value, json};
use sextant_e2e::{Api, now};
use sextant_paging::{CLUSTER, Convention, Workload};

use super::{
    alerts::{command, share_in, tool},
    items,
    scene::{BROKEN, Scene, Truth},
    text,
};

/// A range's ends lie between scrapes, and what a pod serves after its last scrape is lost.
const TOLERANCE: f64 = 0.12;
/// The rates of span metrics are extrapolated by a few seconds.
const EXTRAPOLATION: f64 = 0.02;
/// A percentile is known only by its bucket. The senders' bounds are up to five times apart, and Sextant's own 9%.
const BUCKET: f64 = 2.5;
const OWN_BUCKET: f64 = 1.15;
/// The range ends this many seconds ago, so that later samples cannot change it between two requests.
const SETTLED: f64 = 40.0;
/// A recorded series covers five minutes, which may have ended this many seconds before its sample.
const WINDOW: f64 = 300.0;
const LAG: f64 = 45.0;

/// The views of one scene, over a range that includes its release.
struct Views<'a> {
    scene: &'a Scene,
    api: &'a Api,
    range: Range<f64>,
    faults: Vec<String>,
}

pub fn check(scenes: &[Scene], api: &Api, start: f64) -> Vec<String> {
    let range = start + 60.0..(now() - SETTLED).floor();
    let [from, to] = [range.start, range.end].map(|time| time.to_string());
    let list = api.json("/api/v1/workloads", &[("start", &from), ("end", &to)]).and_then(data);
    let mut faults = Vec::from_iter(list.as_ref().err().map(|error| format!("the list: {error}")));
    let list = list.unwrap_or_default();
    let rows = items(&list["workloads"]);
    let is_real = |row: &&Value| {
        let mut all = scenes.iter().flat_map(|scene| scene.app.workloads());
        row["kind"] == "Deployment" && all.any(|workload| is_row_of(row, workload))
    };
    faults.extend(
        rows.iter().filter(|row| !is_real(row)).map(|row| format!("the list has no such workload: {row}")),
    );

    let printed = command(api, &["workloads", "--start", &from, "--end", &to]).and_then(data);
    let printed = printed.map(|mut data| data["workloads"].take());
    for scene in scenes {
        let mut views = Views { scene, api, range: range.clone(), faults: Vec::new() };
        let arguments = json!({"namespace": scene.name, "start": from, "end": to});
        let served = tool(api, "workloads", &arguments).map(|mut result| result["results"].take());
        for workload in scene.servers() {
            views.objective(workload);
            let Some(row) = rows.iter().find(|row| is_row_of(row, workload)) else {
                views.note("list", format!("it lacks {}", workload.name));
                continue;
            };
            views.row(workload, row);
            for (view, others) in [("sextant workloads", &printed), ("MCP", &served)] {
                let other = others.as_ref().map(|all| items(all).iter().find(|row| is_row_of(row, workload)));
                views.same(view, row, other.ok().flatten().unwrap_or(&json!(others.as_ref().err())));
            }
            if workload.name == BROKEN {
                views.page(workload, row);
                views.endpoints(workload);
            }
        }
        views.map();
        faults.append(&mut views.faults);
    }
    faults
}

fn data(mut response: Value) -> Result<Value, String> {
    if response["warnings"].is_null() {
        Ok(response["data"].take())
    } else {
        Err(response["warnings"].to_string())
    }
}

fn is_row_of(row: &Value, workload: &Workload) -> bool {
    row["cluster"] == CLUSTER && row["namespace"] == workload.namespace && row["name"] == workload.name
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(f64::NAN)
}

fn is_near(found: f64, expected: f64, tolerance: f64) -> bool {
    (found - expected).abs() <= tolerance * expected
}

impl Views<'_> {
    fn note(&mut self, view: &str, what: String) {
        self.faults.push(self.scene.fault(view, what));
    }

    fn get(&mut self, path: &str, more: &[(&str, &str)]) -> Option<Value> {
        let [start, end] = [self.range.start, self.range.end].map(|time| time.to_string());
        let common = [("cluster", CLUSTER), ("namespace", self.scene.name), ("start", &start), ("end", &end)];
        let result = self.api.json(path, &[&common, more].concat()).and_then(data);
        result.map_err(|error| self.note(path, error)).ok()
    }

    /// The value of a query with one series, or NaN.
    fn value(&self, query: &str, time: f64) -> f64 {
        let response = self
            .api
            .json("/api/v1/query", &[("query", query), ("time", &time.to_string())])
            .unwrap_or_default();
        match items(&response["data"]["result"]) {
            [only] => text(&only["value"][1]).parse().unwrap(),
            _ => f64::NAN,
        }
    }

    fn is_percentile(&self, found: Option<f64>, truth: &Truth) -> bool {
        let factor = if self.scene.app.conventions == [Convention::Spans] { OWN_BUCKET } else { BUCKET };
        match found {
            // Its summaries have no buckets.
            None => self.scene.app.conventions == [Convention::Micrometer],
            Some(found) => (truth.p95 / factor..truth.p95 * factor).contains(&found),
        }
    }

    /// `figures` has `rate`, `failures` and `p95`.
    fn compare(&mut self, view: &str, workload: &str, figures: &Value) {
        let truth = self.scene.truth(workload, self.range.clone());
        // Failures begin within the range, and only those after its last scrape may be missing.
        let Range { start, end } = self.range;
        let scraped = end - self.scene.app.timing.interval;
        let certain = self.scene.truth(workload, start..scraped).failures * (scraped - start) / (end - start);
        let possible = certain * (1.0 - EXTRAPOLATION)..=truth.failures * (1.0 + EXTRAPOLATION);
        let is_true = is_near(number(&figures["rate"]), truth.rate, TOLERANCE)
            && possible.contains(&number(&figures["failures"]));
        let p95 = figures["p95"].as_f64();
        match (is_true, self.is_percentile(p95, &truth)) {
            (true, true) => {}
            (true, false) if p95.is_none() => {
                self.note(view, format!("{workload}'s counts are right, but it has no percentile"))
            }
            _ => self.note(view, format!("{workload} has {truth:.3?}, not {figures}")),
        }
    }

    /// Compares a figure of five minutes with the truth at each lag.
    fn compare_recent(
        &mut self,
        view: &str,
        workload: &str,
        (found, time): (f64, f64),
        figure: fn(&Truth) -> f64,
    ) {
        let truths = [0.0, LAG / 2.0, LAG]
            .map(|lag| figure(&self.scene.truth(workload, time - lag - WINDOW..time - lag)));
        if !truths.iter().any(|truth| is_near(found, *truth, TOLERANCE)) {
            self.note(view, format!("{workload} has one of {truths:.3?}, not {found:.3}"));
        }
    }

    fn row(&mut self, workload: &Workload, row: &Value) {
        let (name, fails) = (&workload.name, self.scene.fails(&workload.name));
        self.compare("list", name, &row["requests"]);
        let pods = workload.pods.iter().filter(|pod| pod.life.contains(&self.range.end)).count();
        if row["health"] != if fails { "critical" } else { "healthy" }
            || row["ready"] != pods
            || row["desired"] != pods
        {
            self.note("health", row.to_string());
        }
        match items(&row["problems"]).iter().find_map(|problem| share_in(text(&problem["text"]))) {
            Some(share) => self.compare_recent("problems", name, (share, self.range.end), |truth| {
                truth.failures / truth.rate
            }),
            None if fails => self.note("problems", format!("none has a figure: {row}")),
            None => {}
        }
    }

    /// MCP rounds its figures.
    fn same(&mut self, view: &str, row: &Value, other: &Value) {
        let has_same = |figure: &&str| {
            let [own, other] = [row, other].map(|row| row["requests"][*figure].as_f64().unwrap_or(0.0));
            is_near(other, own, 0.01)
        };
        let is_same = ["kind", "name", "health"].iter().all(|field| row[field] == other[field])
            && items(&row["problems"]) == items(&other["problems"])
            && ["rate", "failures", "p95"].iter().all(has_same);
        if !is_same {
            self.note(view, format!("{other} differs from the list's {row}"));
        }
    }

    /// It is opened by the name in its spans, if it has any.
    fn page(&mut self, workload: &Workload, row: &Value) {
        let has_service = self.scene.has(Convention::Spans) || self.scene.has(Convention::Collector);
        let name = if has_service { &workload.service } else { &workload.name };
        let Some(page) = self.get("/api/v1/workload", &[("workload", name)]) else { return };
        self.same("page", row, &page);
        let has_page = items(&page["alerts"]).iter().any(|alert| alert["severity"] == "critical");
        let has_pods = workload.pods.iter().all(|pod| items(&page["pods"]).contains(&json!(pod.name)));
        if has_page != self.scene.fails(&workload.name)
            || !has_pods
            || items(&page["pods"]).len() != workload.pods.len()
        {
            self.note("page", format!("it has the alerts {} and the pods {}", page["alerts"], page["pods"]));
        }
        let end = self.range.end;
        for part in ["queries", "rules"] {
            let query = |name: &str| text(&page[part][name]).replace("$__rate_interval", "5m");
            // Recordings are a minute apart.
            let time = self.value(&format!("max(timestamp({}))", text(&page["rules"]["requests"])), end);
            let [rate, errors, p95] =
                ["requests", "errors", "p95"].map(|name| self.value(&query(name), time));
            if time.is_nan() {
                return self.note("page", format!("its rules {} have no series", page["rules"]));
            }
            let view = format!("the page's {part}");
            self.compare_recent(&view, &workload.name, (rate, time), |truth| truth.rate);
            self.compare_recent(&view, &workload.name, (errors, time), |truth| truth.failures / truth.rate);
            let truth = self.scene.truth(&workload.name, time - WINDOW..time);
            if !self.is_percentile(Some(p95).filter(|p95| !p95.is_nan()), &truth) {
                self.note(&view, format!("{truth:.3?} has not the p95 {p95:.3} of {}", query("p95")));
            }
        }
        let selector = text(&page["selectors"]["objectives"]);
        if self.value(&format!(r#"count(sextant:slo_total:rate5m{selector} and {{__name__="sextant:slo_total:rate5m", slo="availability"}})"#), end) != 1.0 {
            self.note("page", format!("{selector} does not select one objective of availability"));
        }
    }

    fn endpoints(&mut self, workload: &Workload) {
        let Some(found) = self.get("/api/v1/workload/endpoints", &[("workload", &workload.name)]) else {
            return;
        };
        let [only] = items(&found["endpoints"]) else {
            return self.note("endpoints", format!("there is one, not {found}"));
        };
        let rate = |count: &str| number(&only[count]) / (self.range.end - self.range.start);
        self.compare(
            "endpoints",
            &workload.name,
            &json!({"rate": rate("requests"), "failures": rate("failures"), "p95": only["p95"]}),
        );
    }

    fn objective(&mut self, workload: &Workload) {
        let Workload { namespace, name, service, .. } = workload;
        let series = |part: &str| {
            format!(
                r#"sextant:slo_{part}:rate5m{{namespace="{namespace}", service=~"{name}|{service}", slo="availability"}}"#
            )
        };
        let time = self.value(&format!("timestamp({})", series("total")), self.range.end);
        if time.is_nan() {
            return self.note("objective", format!("{name} has none, or several"));
        }
        let [total, bad] = [series("total"), format!("sum({}) or vector(0)", series("bad"))]
            .map(|query| self.value(&query, time));
        self.compare_recent("objective", name, (total, time), |truth| truth.rate);
        self.compare_recent("objective", name, (bad, time), |truth| truth.failures);
    }

    fn map(&mut self) {
        let scene = self.scene;
        let caller = if scene.has(Convention::Ingress) { scene.app.proxy.as_ref() } else { scene.caller() };
        let Some(caller) = caller else { return };
        let around = format!("{CLUSTER}/{}/{}", caller.namespace, caller.name);
        let Some(found) = self.get("/api/v1/calls", &[("around", &around)]) else { return };
        let is = |end: &Value, workload: &Workload| {
            end["namespace"] == workload.namespace
                && (end["name"] == workload.name || end["name"] == workload.service)
        };
        let calls = Vec::from_iter(items(&found["calls"]).iter().filter(|call| !is(&call["server"], caller)));
        for server in scene.app.services.iter().map(|service| &service.workload) {
            match calls.iter().find(|call| is(&call["client"], caller) && is(&call["server"], server)) {
                Some(call) if calls.len() == scene.app.services.len() => {
                    self.compare("map", &server.name, call)
                }
                _ => {
                    return self.note(
                        "map",
                        format!("{} calls each service once, not {}", caller.name, json!(calls)),
                    );
                }
            }
        }
    }
}
