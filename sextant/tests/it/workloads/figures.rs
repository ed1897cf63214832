//! The figures of requests in every view, from series whose true values are known.

use serde_json::{Value, json};
use sextant_model::clock::now_s;
use tempfile::TempDir;

use super::{QUIET, data, is_near, only, rows};
use crate::binary::{Sextant, encode, remote_write};

/// A backend with ten minutes of series.
struct Backend {
    sextant: Sextant,
    end: i64,
    _dir: TempDir,
}

/// A name and labels as `name=value,…`, and the value at each of the minutes 0 to 10.
type Series = (String, Vec<Option<f64>>);

fn counter(labels: &str, per_second: f64) -> Series {
    (labels.to_owned(), (0..=10).map(|minute| Some(1e4 + per_second * 60.0 * f64::from(minute))).collect())
}

/// Requests of 150 ms, which lie between two bounds. So their 95th percentile is 195 ms.
fn histogram(name: &str, labels: &str, rate: f64, has_buckets: bool) -> Vec<Series> {
    let mut parts = vec![("count", "", rate), ("sum", "", 0.15 * rate), ("bucket", ",le=+Inf", rate)];
    if has_buckets {
        parts.extend([("bucket", ",le=0.1", 0.0), ("bucket", ",le=0.2", rate)]);
    }
    parts.iter().map(|(part, le, rate)| counter(&format!("{name}_{part},{labels}{le}"), *rate)).collect()
}

impl Backend {
    fn with(series: &[Series]) -> Self {
        let (dir, end) = (TempDir::new().unwrap(), now_s() / 60 * 60 - 60);
        let sextant = Sextant::start(dir.path(), &QUIET, None);
        let written = Vec::from_iter(series.iter().map(|(labels, values)| {
            let pairs = labels.split(',').map(|pair| pair.split_once('=').unwrap_or(("__name__", pair)));
            let mut labels = Vec::from_iter(pairs.map(|(name, value)| (name, value.to_owned())));
            labels.sort();
            let samples = (-10..)
                .zip(values)
                .filter_map(|(minute, value)| Some(((end + 60 * minute) * 1000, (*value)?)));
            (labels, samples.collect())
        }));
        let response =
            sextant.post("/api/v1/write", "application/x-protobuf", remote_write(&written)).unwrap();
        assert_eq!(response.0, 204, "{}", response.1);
        Self { sextant, end, _dir: dir }
    }

    fn range(&self) -> String {
        format!("start={}&end={}", self.end - 480, self.end)
    }

    fn get(&self, route: &str, query: &str) -> Value {
        data(&self.sextant, &format!("/api/v1/{route}?{}&{query}", self.range()))
    }

    /// The points of one of a page's charts.
    fn chart(&self, page: &Value, figure: &str, step: i64) -> Vec<Value> {
        let query = page["queries"][figure].as_str().unwrap().replace("$__rate_interval", "2m");
        let form = format!("{}&step={step}&query={}", self.range(), encode(&query));
        let (status, text) = self
            .sextant
            .post("/api/v1/query_range", "application/x-www-form-urlencoded", form.into())
            .unwrap();
        assert_eq!(status, 200, "{text}");
        let response: Value = text.parse().unwrap();
        let points = response["data"]["result"][0]["values"].as_array().expect(&text);
        points.iter().map(|point| json!(point[1].as_str().unwrap().parse::<f64>().unwrap())).collect()
    }
}

#[test]
fn figures_are_true_whatever_a_source_lacks() {
    const PLACE: &str = "cluster=eu,namespace=shop";
    let of_pod = |name: &str| format!("{PLACE},job=pods,instance={name},pod={name}-5d4f8b7c9d-x2x7b");
    let ingress = format!("{PLACE},job=nginx,instance=nginx,service=java,ingress=public,path=/,status=200");
    let mut series = [
        histogram("http_server_requests_seconds", &(of_pod("java") + ",uri=/orders,status=200"), 10.0, false),
        histogram("nginx_ingress_controller_request_duration_seconds", &ingress, 8.0, true),
        histogram(
            "db_client_operation_duration_seconds",
            &(of_pod("java") + ",server_address=db"),
            4.0,
            true,
        ),
    ]
    .concat();
    let served = format!("traces_spanmetrics_calls_total,{PLACE},span_kind=SPAN_KIND_SERVER");
    for (service, failures, successes) in [("blind", 0.4, 0.6), ("unsure", 0.003, 0.0)] {
        for (status, rate) in [("ERROR", failures), ("OK", successes), ("UNKNOWN", 99.0)] {
            series
                .push(counter(&format!("{served},service={service},status_code=STATUS_CODE_{status}"), rate));
        }
    }
    let edge = "client=java,client_cluster=eu,client_namespace=shop,server=db,server_cluster=eu,server_namespace=shop";
    for (metric, rate) in [
        ("tcp_connections_refused_total", 2.0),
        ("request_errors_total,reason=connection_refused", 2.0),
        ("request_errors_total,reason=53300", 3.0),
    ] {
        series.push(counter(&format!("traces_service_graph_{metric},{edge}"), rate));
    }
    let backend = Backend::with(&series);

    for (name, rate, route) in [("java", 10.0, json!("/orders")), ("db", 4.0, Value::Null)] {
        let [page, found] =
            ["workload", "workload/endpoints"].map(|path| backend.get(path, &format!("workload={name}")));
        let [endpoint] = &found["endpoints"].as_array().unwrap()[..] else { panic!("{found}") };
        assert!(
            is_near(&page["requests"]["rate"], rate) && is_near(&page["requests"]["p95"], 0.195),
            "{page}"
        );
        assert!(is_near(&endpoint["requests"], 480.0 * rate) && is_near(&endpoint["p95"], 0.195), "{found}");
        assert_eq!(endpoint["name"], route);
        for (figure, expected) in [("requests", rate), ("p95", 0.195)] {
            let points = backend.chart(&page, figure, 240);
            assert!(points.iter().all(|point| is_near(point, expected)), "{name} {figure}: {points:?}");
        }
    }

    let listed = rows(&backend.sextant, &backend.range());
    let health = |name: &str| only(listed.iter().find(|row| row["name"] == name).unwrap(), "health problems");
    let problem = json!({"severity": "warning", "text": "40% errors among known outcomes in the last 5m"});
    assert_eq!(health("blind"), json!({"health": "degraded", "problems": [problem]}));
    assert_eq!(health("unsure"), json!({"health": "unknown", "problems": []}));

    let connections =
        |query: &str| backend.get("calls", &format!("connections=true&{query}"))["connections"].take();
    let found = connections("namespace=shop");
    assert_eq!(found[0]["reasons"], json!(["53300", "connection_refused"]), "{found}");
    assert!(is_near(&found[0]["figures"]["refused"], 2.0) && found[0]["server"]["name"] == "db", "{found}");
    assert_eq!(connections("namespace=bank"), json!([]));
}

#[test]
fn a_chart_shows_each_recording_once_and_adds_up_any_number_of_workloads() {
    const CLUSTERS: u32 = 600;
    let calls = |cluster: &str, namespace: &str, service: &str| {
        let labels =
            format!("cluster={cluster},namespace={namespace},service={service},span_kind=SPAN_KIND_SERVER");
        counter(&format!("traces_spanmetrics_calls_total,{labels}"), 1.0)
    };
    let mut series = Vec::from_iter((0..CLUSTERS).map(|number| calls(&format!("c{number}"), "shop", "web")));
    series.push(calls("eu", "shop", "api"));
    // The rate of a recording is its minute, but the one of the seventh was missed.
    let recorded = (0..=10).map(|minute| (minute != 7).then_some(f64::from(minute)));
    series.push((
        "sextant:requests:rate5m,cluster=eu,namespace=shop,workload=api".to_owned(),
        recorded.collect(),
    ));
    let backend = Backend::with(&series);

    let page = backend.get("workload", "workload=api");
    assert_eq!(backend.chart(&page, "requests", 60), [2.0, 3.0, 4.0, 5.0, 6.0, 6.0, 8.0, 9.0, 10.0]);
    assert_eq!(backend.chart(&page, "requests", 240), [1.0, 4.5, 9.0]);

    let points = backend.chart(&backend.get("workload", "workload=web"), "requests", 480);
    assert!(points.iter().all(|point| is_near(point, f64::from(CLUSTERS))), "{points:?}");
}
