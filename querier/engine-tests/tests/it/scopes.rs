//! A scoped caller gets the metrics of a tenant that has only the scope's series, wherever they are stored.

use axum::http::Request;
use serde_json::json;
use sextant_model::{
    Exemplar, Labels, MetricMetadata, MetricType, Sample, ScopedTenant, TenantId, clock::now_s,
};
use sextant_proto::SeriesWrite;

use crate::api::Api;

const HOUR: i64 = 3600;
/// Each scope of the tenant `all`, with the tenant that has only its series.
const SCOPES: [(&str, &str); 2] = [("all{eu/shop-*,eu/tools}", "shop"), ("all{us/,/bank}", "bank")];
/// Labels, and who else than `all` has them.
const PLACES: [(&str, &str); 13] = [
    ("", ""),
    ("cluster=eu namespace=shop-a", "shop"),
    ("cluster=eu namespace=bank k8s_namespace_name=tools", "bank"),
    ("k8s_cluster_name=eu k8s_namespace_name=tools", "shop"),
    ("cluster=us", "bank"),
    ("client_cluster=us", "bank"),
    ("cluster=eu client_namespace=tools server_namespace=shop-a", "shop"),
    ("cluster=eu client_namespace=tools server_namespace=bank", "shop bank"),
    ("server_cluster=eu server_namespace=tools", "shop"),
    ("namespace=shop-a", ""),
    ("cluster=eu", ""),
    ("cluster=eu namespace=tools sextant_scope=eu/shop-a,eu/tools", "shop"),
    ("cluster=eu namespace=tools sextant_scope=eu/bank,eu/tools", ""),
];

fn switch(api: &mut Api, tenant: &str) {
    api.tenants = vec![ScopedTenant::from_qualified(tenant).unwrap()];
}

/// Each place has a metric, a label name and a time span of its own.
fn write(api: &mut Api, start: i64, round: usize) {
    let series = |i: usize, name: &str| {
        let (own, round) = (format!("label{i}"), round.to_string());
        let place = PLACES[i].0.split(' ').filter_map(|pair| pair.split_once('='));
        let more = [("__name__", name), ("job", "a"), ("instance", &own), (&own, &round)];
        let sample = |n: i64| Sample { t: (start + n * 15) * 1000 + i as i64, v: n as f64, start: 0 };
        SeriesWrite {
            labels: Labels::from_pairs(place.chain(more)).unwrap(),
            samples: (0..500).map(sample).collect(),
            exemplars: vec![Exemplar {
                t: start * 1000,
                v: 1.0,
                labels: Labels::from_pairs([("id", &own)]).unwrap(),
            }],
            metadata: Some(MetricMetadata { metric_type: MetricType::Summary, ..MetricMetadata::default() }),
            ..SeriesWrite::default()
        }
    };
    for tenant in ["all", "shop", "bank"] {
        switch(api, tenant);
        let places = (0..PLACES.len()).filter(|&i| tenant == "all" || PLACES[i].1.contains(tenant));
        api.write_series(
            places.flat_map(|i| [series(i, "x_total"), series(i, &format!("own{i}_count"))]).collect(),
        );
    }
}

fn assert_same(api: &mut Api, path: &str) {
    let mut get = |tenant| {
        switch(api, tenant);
        let (status, body) = api.send(Request::get(path), String::new());
        assert_eq!(status, 200, "{path}: {body}");
        body
    };
    // This fills the caches with what no scope may see.
    let all = get("all");
    for (scoped, alone) in SCOPES {
        let expected = get(alone);
        assert_ne!(expected, all, "{path}");
        assert_eq!(get(scoped), expected, "{path} of {scoped}");
    }
    assert_eq!(get("all"), all, "{path}");
}

#[test]
fn metrics_in_heads_blocks_rollups_and_caches() {
    let (api, start) = (&mut Api::start(""), (now_s() / (48 * HOUR) - 5) * 48 * HOUR);
    let range = format!("query=rate(x_total[1h])&start={start}&end={}&step={HOUR}", start + 3 * HOUR);
    let check = |api: &mut Api| {
        for path in [
            &format!("/query_range?{range}"),
            "/query_exemplars?query=x_total",
            "/series?match[]=x_total&limit=5",
            "/labels",
            "/label/instance/values",
            "/metadata",
            "/status/tsdb",
            "/sql?format=csv&q=select+*+from+metrics",
        ] {
            assert_same(api, path);
        }
    };
    for round in 0..3 {
        write(api, start, round);
        check(api);
        if round > 0 {
            api.flush();
        }
    }
    for tenant in ["all", "shop", "bank"] {
        api.runtime.block_on(api.stack.flush_and_compact(&TenantId::new(tenant).unwrap()));
    }
    check(api);
    switch(api, SCOPES[0].0);
    let (_, plan) = api.send(Request::get(format!("/explain?{range}&analyze=true")), String::new());
    assert!(plan.contains("Rollups: "), "{plan}");
    let (_, body) =
        api.send(Request::get(format!("/query?query=x_total&time={start}&stats=detailed")), String::new());
    assert!(body.contains(r#""blocks":0,"requests":0,"fetchedBytes":0,"cachedChunks":0"#), "{body}");
    assert_eq!(api.sql("", "select count(*) from usage").0, 403);
}

#[test]
fn scopes_share_no_cached_logql_result() {
    let (api, start) = (&mut Api::start(""), now_s() - HOUR);
    for namespace in ["a", "b"] {
        api.push_lines(
            &json!({"namespace": namespace, "app": "x"}),
            &[(start * 1_000_000_000, "line".into())],
        );
    }
    let [from, to] = [start, start + 600].map(|time| time.to_string());
    let params = [("query", r#"rate({app="x"}[5m])"#), ("start", &from), ("end", &to), ("step", "60")];
    for (scope, count) in [("{/a}", 1), ("", 2), ("{/c}", 0), ("{/a}", 1)] {
        switch(api, &format!("anonymous{scope}"));
        assert_eq!(api.data("/loki/query_range", &params)["result"].as_array().unwrap().len(), count);
    }
}
