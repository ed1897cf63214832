//! What clients send to narrow a request, and what other readers of Prometheus depend on.

use std::path::Path;

use prost::Message;
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    binary::{Sextant, encode, remote_write},
    ledger::eventually,
};

const ADMIN: &str = "token-of-the-admin-00001";
const OF_EU: &str = "token-of-the-cluster-eu-1";
const TRACE: &str = "0102030405060708090a0b0c0d0e0f10";
const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

struct Site(Sextant);

impl Site {
    /// The clusters `eu` and `us` both have the pod `shop/w-0`.
    fn start(dir: &Path) -> Self {
        let credentials = "credentials:\n\
            - {name: admin, token_file: admin, tenants: [anonymous], rights: [read, write, admin]}\n\
            - {name: eu, token_file: eu, tenants: [anonymous], rights: [read], scope: [{cluster: eu}]}";
        let files = [
            ("admin", ADMIN),
            ("eu", OF_EU),
            ("auth.yaml", credentials),
            ("limits.yaml", "defaults: {retention: 10d}"),
        ];
        files.iter().for_each(|(name, text)| std::fs::write(dir.join(name), text).unwrap());
        let [auth, limits] = [("auth.file", "auth.yaml"), ("limits-file", "limits.yaml")]
            .map(|(flag, name)| format!("--{flag}={}", dir.join(name).display()));
        let flags = [
            "--agent.host-metrics=false",
            "--http.admin-api",
            "--ingester.shards=1",
            "--ruler.builtin-rules=off",
            &auth,
            &limits,
        ];
        let site = Self(Sextant::start(dir, &flags, None));
        let now = sextant_model::clock::now_ms();
        let series = [("eu", "shop", 7.0), ("us", "shop", 90.0), ("us", "bank", 300.0)].map(
            |(cluster, namespace, depth)| {
                let labels = [
                    ("__name__", "queue_depth"),
                    ("cluster", cluster),
                    ("namespace", namespace),
                    ("pod", "w-0"),
                ];
                (
                    labels.map(|(name, value)| (name, value.to_owned())).into(),
                    vec![(now - 60_000, depth), (now - 1000, depth)],
                )
            },
        );
        site.write("/api/v1/write", "application/x-protobuf", remote_write(&series));
        site
    }

    fn send(&self, token: &str, request: &str, headers: &[(&str, &str)], body: Vec<u8>) -> (u16, Vec<u8>) {
        let (method, path) =
            request.split_once(' ').filter(|_| !request.starts_with('/')).unwrap_or(("GET", request));
        let mut request = self
            .0
            .client
            .request(Method::from_bytes(method.as_bytes()).unwrap(), format!("{}{path}", self.0.url));
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let response = request.bearer_auth(token).body(body).send().unwrap();
        (response.status().as_u16(), response.bytes().unwrap().into())
    }

    fn text(&self, token: &str, request: &str, headers: &[(&str, &str)], body: &str) -> (u16, String) {
        let (status, body) = self.send(token, request, headers, body.into());
        (status, String::from_utf8_lossy(&body).into())
    }

    fn write(&self, path: &str, kind: &str, body: impl Into<Vec<u8>>) {
        let (status, body) =
            self.send(ADMIN, &format!("POST {path}"), &[("content-type", kind)], body.into());
        assert!(status < 300, "{path}: {}", String::from_utf8_lossy(&body));
    }

    fn data(&self, token: &str, request: &str) -> Value {
        let (status, body) = self.text(token, request, &[], "");
        assert_eq!(status, 200, "{request}: {body}");
        serde_json::from_str::<Value>(&body).unwrap()["data"].take()
    }

    fn add_other_signals(&self) {
        let now = sextant_model::clock::now_ns();
        let line =
            json!({"streams": [{"stream": {"app": "a"}, "values": [[now.to_string(), "first=1 second=2"]]}]});
        self.write("/loki/api/v1/push", "application/json", line.to_string());
        for (file, rule) in [
            ("one", "{alert: First, expr: queue_depth < 0}"),
            ("two", "{record: second, expr: queue_depth < 0}"),
        ] {
            self.write(
                &format!("/config/v1/rules/{file}"),
                "application/yaml",
                format!("{{name: {file}, rules: [{rule}]}}"),
            );
        }
        for (comment, start) in [("running", "2020"), ("planned", "2098")] {
            let silence = json!({"matchers": [{"name": "a", "value": "b", "isRegex": false}], "createdBy": "me", "comment": comment,
                "startsAt": format!("{start}-01-01T00:00:00Z"), "endsAt": "2099-01-01T00:00:00Z"});
            self.write("/alertmanager/api/v2/silences", "application/json", silence.to_string());
        }
    }
}

/// A request, its filters, a text that stays in the response, and one that each filter removes.
const APPLIED: &[(&str, &[&str], &str, &str)] = &[
    ("/api/v1/query?query=queue_depth", LABEL_FILTERS, "shop", "bank"),
    (
        "/prometheus/api/v1/query?query=max_over_time((queue_depth%2B0)[5m:1s]) %2B max_over_time(queue_depth[5m])",
        LABEL_FILTERS,
        "shop",
        "bank",
    ),
    ("/api/v1/query_range?query=queue_depth&start=NOW&end=NOW&step=1", LABEL_FILTERS, "shop", "bank"),
    ("/api/v1/series?match[]=queue_depth&match[]={pod='w-0'}", LABEL_FILTERS, "shop", "bank"),
    ("/api/v1/label/namespace/values?", LABEL_FILTERS, "shop", "bank"),
    ("/federate?match[]=queue_depth", LABEL_FILTERS, "shop", "bank"),
    ("/api/v1/labels?", &["extra_label=a=b", "match=absent", "namespace=absent"], "success", "pod"),
    (
        "/api/v1/label/namespace/values?",
        &["extra_filters[]={cluster='eu'}&extra_filters[]={a='b'}", "match={cluster='eu'}"],
        "shop",
        "bank",
    ),
    ("/api/v1/cardinality/active_series?selector={cluster='us'}", &["limit=1"], "bank", "shop"),
    (
        "/api/v1/rules?",
        &["file=one", "rule_group=one", "rule_name=First", "state=inactive", "file[]=one", "type=alert"],
        "First",
        "second",
    ),
    ("/api/v1/rules?", &["health=err", "state=firing&state=pending"], "success", "First"),
    ("/alertmanager/api/v2/silences?", &["pending=false"], "running", "planned"),
    ("/alertmanager/api/v2/silences?", &["active=false"], "planned", "running"),
    ("/loki/api/v1/detected_fields?query={app='a'}", &["field_limit=1"], "label", "second"),
];

const LABEL_FILTERS: &[&str] = &[
    "extra_label=namespace=shop",
    "extra_label=namespace=shop&extra_label=pod=w-0",
    "extra_filters[]={namespace=~'s.*'}",
    "extra_filters={namespace!='bank'}",
    "extra_filters[]={__name__=~'q.*',namespace='shop'}",
    "namespace=shop",
    "namespace=shop&namespace=other",
];

/// Requests, and the parameters that each must refuse by name.
const REFUSED: &[(&[&str], &[&str])] = &[
    (
        &["/api/v1/query?query=up", "/api/v1/labels?"],
        &["storeMatch[]={a='b'}", "shard_info={}", "extra_label=a", "extra_filters[]={"],
    ),
    (&["/api/v1/query?query=up"], &["max_lookback=1m", "extra_filters[]={a='b'}&extra_filters[]={a='c'}"]),
    (&["/federate?match[]=up"], &["max_lookback=1m", "start=1", "end=2"]),
    (
        &[
            "/api/v1/metadata?",
            "/api/v1/status/tsdb?",
            "/api/v1/targets?",
            "/api/v1/cardinality/label_names?",
        ],
        &["extra_label=a=b", "extra_filters[]={a='b'}", "namespace=a", "match[]=up"],
    ),
    (&["/api/v1/status/tsdb?"], &["topN=1", "date=2026-01-01", "focusLabel=a"]),
    (
        &["POST /api/v1/read?", "/api/v1/rules?", "/api/v1/alerts?", "/alertmanager/api/v2/alerts?"],
        &["extra_label=a=b", "namespace=a"],
    ),
    (&["/api/v1/rules?"], &["search=a", "filter=unhealthy", "datasource_type=graphite", "page_num=2"]),
    (&["/api/v1/alerts?"], &["match[]={a='b'}", "file[]=a", "rule_group[]=a"]),
    (
        &[
            "/api/v1/sql?q=select 1",
            "/pyroscope/labels?",
            "/jaeger/api/services?",
            "/zipkin/api/v2/services?",
        ],
        &["extra_label=a=b"],
    ),
    (
        &["/loki/api/v1/query_range?query={app='a'}", "/loki/api/v1/tail?query={app='a'}"],
        &[
            "shards=0_of_2",
            "regexp=a",
            "hidden_fields_filters=pin",
            "namespace=a",
            "extra_filters={a='b'}",
            "extra_stream_filters={a='b'}",
        ],
    ),
    (&["/loki/api/v1/labels?"], &["match[]={app='a'}"]),
    (&["/loki/api/v1/delete?"], &["start=1", "end=2"]),
    (&["/loki/api/v1/rules?"], &["labels=a:b"]),
    (
        &["/tempo/api/traces/ID?", "/tempo/api/v2/traces/ID?"],
        &["q={}", "span_pruning=true", "mode=blocks", "blockStart=1", "blockEnd=2"],
    ),
    (DELETIONS, &["extra_label=a=b", "storeMatch[]={a='b'}"]),
];

const DELETIONS: &[&str] = &[
    "POST /api/v1/admin/tsdb/delete_series?match[]=queue_depth",
    "POST /loki/api/v1/delete?query={app='a'}&start=1",
    "DELETE /config/v1/rules/one?",
    "DELETE /alertmanager/api/v2/silence/a?",
];

/// One read of each API.
const READS: &[&str] = &[
    "/api/v1/query?query=up",
    "/federate?match[]=up",
    "/api/v1/rules?",
    "/loki/api/v1/labels?",
    "/tempo/api/search?",
    "/jaeger/api/services?",
    "/zipkin/api/v2/services?",
    "/pyroscope/labels?",
    "/querier.v1.QuerierService/ProfileTypes?encoding=json&message={}",
    "/alertmanager/api/v2/silences?",
];

const REFUSED_HEADERS: &[(&str, &str)] = &[
    ("x-prom-label-policy", "anonymous:%7Ba%3D%22b%22%7D"),
    ("m3-restrict-by-tags-json", "{}"),
    ("m3-storage-policy", "1m:14d"),
    ("m3-limit-max-series", "1"),
    ("x-loki-query-limits", "{}"),
    ("thanos-tenant", "shop"),
    ("accountid", "1"),
    ("projectid", "1"),
];

/// What Grafana, Thanos' UI and others add to their requests.
const HARMLESS: &str = "dedup=true&partial_response=false&max_source_resolution=0s&engine=thanos&storeMatch[]=&extra_label=&\
    replicaLabels[]=a&nocache=1&round_digits=2&_=1&step=15&direction=backward&limit_alerts=16&silenced=false";
const HARMLESS_HEADERS: &[(&str, &str)] = &[
    ("thanos-tenant", "default-tenant"),
    ("thanos-tenant", "anonymous"),
    ("accountid", "0"),
    ("x-query-tags", "a=b"),
];

fn url(request: &str, parameters: &str) -> String {
    let now = (sextant_model::clock::now_ms() / 1000 + 1).to_string();
    format!("{request}&{parameters}")
        .replace('\'', "%22")
        .replace("NOW", &now)
        .replace("/ID", &format!("/{TRACE}"))
}

#[test]
fn a_filter_changes_the_response_or_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let site = Site::start(dir.path());
    site.add_other_signals();
    let get = |request: &str, parameters: &str| site.text(ADMIN, &url(request, parameters), &[], "");
    for (requests, filters) in REFUSED {
        for (request, filter) in
            requests.iter().flat_map(|request| filters.iter().map(move |filter| (request, filter)))
        {
            let (status, body) = get(request, filter);
            assert!(
                status == 400 && body.contains(filter.split('=').next().unwrap()),
                "{request} {filter}: {status} {body}"
            );
        }
    }
    for request in READS.iter().chain(DELETIONS) {
        for header in REFUSED_HEADERS {
            let (status, body) = site.text(ADMIN, &url(request, ""), &[*header], "");
            assert!(status == 400 && body.contains(header.0), "{request} {header:?}: {status} {body}");
        }
    }
    for request in READS {
        let (status, body) = site.text(ADMIN, &url(request, HARMLESS), HARMLESS_HEADERS, "");
        assert_eq!(status, 200, "{request}: {body}");
    }
    assert_eq!(site.text(ADMIN, "/jaeger/api/services", &[("x-tenant", "shop")], "").0, 400);
    assert_eq!(site.text(ADMIN, "/api/v1/status/buildinfo?extra_label=a=b", REFUSED_HEADERS, "").0, 200);
    for (request, filter, reason) in [
        ("/api/v1/labels?", "match[]={a=';'}", "percent-encode"),
        ("/alertmanager/api/v2/alerts?", "filter=a=100%", "percent-encode"),
        ("/api/v1/query?query=info(up)", "namespace=a", "info()"),
        (&format!("/api/v1/series?{}", "match[]=a&".repeat(400)), &"extra_filters=b&".repeat(400), "1 MiB"),
    ] {
        let (status, body) = get(request, filter);
        assert!(status == 400 && body.contains(reason), "{request:.80}: {status} {body}");
    }
    // These also show that no refused deletion has run.
    for (request, filters, kept, removed) in APPLIED {
        let (_, whole) = get(request, "");
        assert!(whole.contains(kept) && whole.contains(removed), "{request}: {whole}");
        for filter in *filters {
            let (status, body) = get(request, filter);
            assert!(
                status == 200 && body.contains(kept) && !body.contains(removed),
                "{request} {filter}: {body}"
            );
        }
    }

    // A form is treated like a URL, and cannot widen the filter that a proxy has put there.
    for (request, form) in [
        ("POST /api/v1/query", "query=queue_depth&extra_label=namespace=shop"),
        ("POST /api/v1/query?namespace=shop", "query=queue_depth&namespace=bank&namespace=shop"),
        ("GET /api/v1/query?namespace=shop&query=1", "query=queue_depth"),
        (
            "POST /api/v1/series?extra_filters[]={namespace='shop'}",
            "match[]=queue_depth&extra_filters[]={pod='w-0'}",
        ),
    ] {
        let (_, body) = site.text(ADMIN, &request.replace('\'', "%22"), &[FORM], form);
        assert!(body.contains("shop") && !body.contains("bank"), "{request} {form}: {body}");
    }
    for kind in [format!("{}x", FORM.1), format!("{}; a=é", FORM.1), FORM.1.to_uppercase()] {
        let headers = [(FORM.0, &*kind)];
        let (status, body) = site.text(ADMIN, "POST /api/v1/labels?extra_label=a=b", &headers, "");
        assert!(status == 200 && !body.contains("pod"), "{kind}: {body}");
    }
    for request in ["POST /api/v1/query", "POST /loki/api/v1/labels"] {
        let (status, body) = site.text(ADMIN, request, &[FORM], "storeMatch[]=a");
        assert!(status == 400 && body.contains("storeMatch"), "{request}: {body}");
    }

    let read_since = |start_ms: i64| {
        let matcher = sextant_proto::remote_read::LabelMatcher {
            r#type: 0,
            name: "cluster".into(),
            value: "eu".into(),
        };
        let query = sextant_proto::remote_read::ReadQuery {
            start_timestamp_ms: 0,
            end_timestamp_ms: i64::MAX,
            matchers: vec![matcher],
        };
        let (mut hints, mut query, mut request) = (Vec::new(), query.encode_to_vec(), Vec::new());
        prost::encoding::int64::encode(3, &start_ms, &mut hints);
        prost::encoding::bytes::encode(4, &hints, &mut query);
        prost::encoding::bytes::encode(1, &query, &mut request);
        let (status, body) = site.send(
            ADMIN,
            "POST /api/v1/read",
            &[],
            snap::raw::Encoder::new().compress_vec(&request).unwrap(),
        );
        assert_eq!(status, 200);
        let body = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
        body.windows(8).filter(|bytes| *bytes == 7f64.to_le_bytes()).count()
    };
    let samples = site.data(ADMIN, "/api/v1/query?query=queue_depth[1h]")["result"][0]["values"].take();
    let last_ms = (samples[1][0].as_f64().unwrap() * 1000.0).round() as i64;
    assert_eq!([read_since(0), read_since(last_ms)], [2, 1]);
}

#[test]
fn other_readers_of_prometheus_get_what_they_expect() {
    let dir = tempfile::tempdir().unwrap();
    let site = Site::start(dir.path());
    let depths = |token, request: &str| {
        let result = site.data(token, request)["result"].take();
        Vec::from_iter(
            result.as_array().unwrap().iter().map(|series| series["value"][1].as_str().unwrap().to_owned()),
        )
    };
    let now = chrono::DateTime::<chrono::Utc>::from(sextant_model::clock::now());
    let (rfc3339, seconds) = (now.format("%FT%TZ"), now.timestamp());
    let keda =
        format!("/api/v1/query?query={}&time={rfc3339}", encode(r#"sum(queue_depth{namespace="shop"})"#));
    let by_pod = encode(r#"sum(queue_depth{namespace="shop",pod=~"w-0"}) by (pod)"#);
    let adapter = format!("/api/v1/query?query={by_pod}&time={seconds}");
    for request in [&keda, &format!("{keda}&namespace=shop"), &adapter, &format!("POST {adapter}")] {
        eventually("the samples are read", || {
            Some(depths(ADMIN, request)).filter(|all| *all == ["97"]).ok_or(request.clone())
        });
        assert_eq!(depths(OF_EU, request), ["7"], "{request}");
    }
    let discovery =
        format!("/api/v1/series?match[]={}&start={}", encode(r#"{namespace!="",pod!=""}"#), seconds - 600);
    assert_eq!(
        site.data(OF_EU, &discovery),
        json!([{"__name__": "queue_depth", "cluster": "eu", "namespace": "shop", "pod": "w-0"}])
    );

    // Kiali.
    let config: Value =
        sextant_config::yaml::from_str(site.data(ADMIN, "/api/v1/status/config")["yaml"].as_str().unwrap())
            .unwrap();
    assert_eq!(config["global"], json!({"scrape_interval": "30s", "evaluation_interval": "1m"}));
    assert_eq!(site.data(ADMIN, "/api/v1/status/runtimeinfo")["storageRetention"], "10d");
    assert_eq!(site.data(ADMIN, "/api/v1/status/flags")["storage.tsdb.retention.time"], "10d");

    // A base URL with a final slash changes neither the response nor the permission.
    site.add_other_signals();
    assert_eq!(depths(OF_EU, &format!("/{adapter}")), ["7"]);
    for request in [
        "//api/v1/labels",
        "/prometheus//api/v1/label/pod/values",
        "///api//v1/rules",
        "/loki//loki/api/v1/labels",
        "/tempo//api/search/tags",
        "/alertmanager//api/v2/silences",
        "//api/v1/status/config",
        "//ready",
        "POST //v1/logs",
        "POST //api/v1/admin/flush",
        "POST /api/v1//admin/tsdb/delete_series?match[]=absent",
        "POST /prometheus//api/v1/admin//tsdb/clean_tombstones",
    ] {
        let clean = request.replace("///", "/").replace("//", "/");
        for token in [ADMIN, OF_EU, "a-token-that-nobody-has-1"] {
            let [doubled, single] = [request, &clean].map(|request| site.text(token, request, &[], "").0);
            assert!(doubled == single && doubled != 404, "{request} as {token}: {doubled}, {single}");
        }
    }
    let direct =
        reqwest::blocking::Client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let redirected = direct
        .post(format!("{}//api/v1/admin/flush?compact=false", site.0.url))
        .bearer_auth(ADMIN)
        .send()
        .unwrap();
    assert_eq!(redirected.headers()["location"], "/api/v1/admin/flush?compact=false");
    // The namespace is missing here, so `one` is a group.
    assert!(site.text(ADMIN, "DELETE /config/v1/rules//one", &[], "").0 >= 400);
    assert_eq!(site.text(ADMIN, "/config/v1/rules/one", &[], "").0, 200);
}
