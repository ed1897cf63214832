//! The permissions of routes and of odd paths, and the OpenAPI file.

use serde_json::Value;

use super::{Access::*, *};
use crate::Right::*;

fn check(cases: &[(&str, &str, Access)]) {
    for (method, paths, expected) in cases {
        for path in paths.split(' ') {
            assert_eq!(access(&method.parse().unwrap(), path), *expected, "{method} {path}");
        }
    }
}

#[test]
fn every_route_needs_its_right() {
    check(&[
        ("GET", "/ready /healthz /-/ready /-/healthy", Open),
        ("POST", "/grpc.health.v1.Health/Check", Open),
        ("OPTIONS", "/api/v1/query /prometheus/api/v1/labels", Open),
        ("GET", "/", Known),
        ("GET", "/metrics", AnyTenant(Read)),
        (
            "POST",
            "/api/v1/push /api/v1/write /api/v1/receive /prometheus/api/v1/write /v1/metrics /v1/logs",
            Tenants(Write),
        ),
        ("POST", "/otlp/v1/metrics /otlp/v1/traces /api/v1/otlp/v1/metrics", Tenants(Write)),
        ("POST", "/api/v1/kubernetes/upload", Tenants(Write)),
        ("GET", "/api/v1/changes /api/v1/resources /api/v1/resources/diff", Tenants(Read)),
        ("POST", "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export", Tenants(Write)),
        ("POST", "/arrow.flight.protocol.FlightService/DoGet", Tenants(Read)),
        ("GET", "/api/v1/query /api/v1/label/job/values /prometheus/api/v1/series", Tenants(Read)),
        ("GET", "/federate /prometheus/federate /api/v1/status/buildinfo", Tenants(Read)),
        ("GET", "/api/v1/label/a%2Fb/values /api/v1/label/%C3%A9/values", Tenants(Read)),
        ("POST", "/api/v1/query /api/v1/sql /api/v1/read /api/v1/cardinality/label_names", Tenants(Read)),
        ("GET", "/api/v1/overview /api/v1/status/config /api/v1/targets/relabel_steps", AllTenants(Read)),
        ("POST", "/api/v1/admin/flush /prometheus/api/v1/admin/flush", AllTenants(Admin)),
        ("POST", "/-/reload", AllTenants(Admin)),
        ("PUT", "/-/reload", AllTenants(Admin)),
        ("GET", "/api/v1/admin/members", AllTenants(Admin)),
        ("POST", "/api/v1/admin/tsdb/delete_series", Tenants(Admin)),
        ("POST", "/api/v1/admin/delete_tenant /compactor/delete_tenant", Tenants(Admin)),
        ("GET", "/api/v1/admin/delete_tenant_status /compactor/delete_tenant_status", Tenants(Admin)),
        ("OPTIONS", "/api/v1/admin/tsdb/delete_series", Tenants(Admin)),
        ("GET", "/loki/api/v1/delete", Tenants(Admin)),
        ("DELETE", "/loki/api/v1/delete", Tenants(Admin)),
        ("POST", "/loki/api/v1/push /api/prom/push /insert/jsonline /_bulk /app-2026/_bulk", Tenants(Write)),
        ("HEAD", "/app-2026", Tenants(Write)),
        ("PUT", "/app-2026", Tenants(Write)),
        ("POST", "/system/events /system/events/_bulk /system/_refresh /_refresh /_aliases", Tenants(Write)),
        ("HEAD", "/federate", Tenants(Read)),
        (
            "GET",
            "/elasticsearch /elasticsearch/_license /_cluster/health /_cat/health /_data_stream/a",
            Tenants(Write),
        ),
        ("GET", "/loki/api/v1/query_range /loki/api/v1/tail /loki/api/v1/label/a%2Fb/values", Tenants(Read)),
        ("POST", "/loki/api/v1/query /loki/api/v1/series", Tenants(Read)),
        ("POST", "/api/v2/spans /zipkin/api/v2/spans /api/traces /v1/traces", Tenants(Write)),
        ("POST", "/jaeger.api_v2.CollectorService/PostSpans", Tenants(Write)),
        ("POST", "/opentelemetry.proto.collector.trace.v1.TraceService/Export", Tenants(Write)),
        ("POST", "/tempopb.StreamingQuerier/Search", Tenants(Read)),
        ("GET", "/tempo/api/echo /tempo/api/v2/search/tag/span.a%252Fb/_bulk/values", Tenants(Read)),
        ("GET", "/jaeger/api/services/a%2Fb/operations /zipkin/api/v2/spans", Tenants(Read)),
        ("OPTIONS", "/tempo/api/search /jaeger/api/traces /zipkin/api/v2/traces", Open),
        ("POST", "/tempo/_bulk /tempo/api/_bulk /jaeger/_doc /zipkin/spans", Tenants(Write)),
        ("GET", "/tempo/api/_bulk /jaeger/api/_bulk", Tenants(Write)),
        ("POST", "/api/v1/admin/tables/spans/delete", Tenants(Admin)),
    ]);
}

#[test]
fn what_no_rule_names_is_refused() {
    for (method, paths) in [
        ("GET", "/nowhere /prometheus /prometheusapi/v1/query /api/v1 /api/v1/ /api/v2/query //api/v1/query"),
        ("GET", "/api/v1/push /v1/metrics /otlp/v1/metrics /READY /ready/ /debug/pprof"),
        ("GET", "/api/v1/../admin/flush /api/v1/./query /api/v1//query /api/v1/query/"),
        ("GET", "/api/v1/%61dmin/flush /api/v1/label/x/%61dmin/values /api/v1/%2e%2e/query"),
        ("POST", "/ /metrics /ready /federate /api/v1/rules /api/v1/metadata /api/v1/overview"),
        ("POST", "/v1/metrics/ /otlp/otlp/v1/metrics /opentelemetry.proto.collector.x.X/Delete"),
        ("POST", "/sextant.internal.Shards/Append /FlightService /a/b/c"),
        ("GET", "/loki/api/v1/push /loki/api/v1/../push /loki/api/v1/%70ush /loki/api/v1/ /insert/jsonline"),
        ("DELETE", "/loki/api/v1/query /api/v1/series /api/v1/rules /v1/metrics /"),
        ("PUT", "/api/v1/write /api/v1/query /_index /a/b"),
        ("POST", "/tempo/api/search /jaeger/api/traces /zipkin/api/v2/traces"),
        ("GET", "/api/v2/spans /api/traces /tempo/api /tempopb.StreamingQuerier/Search"),
        ("POST", "/tempopb.StreamingQuerier/events /grpc.health.v1.Health/events"),
        ("POST", "/arrow.flight.protocol.FlightService/events /jaeger.api_v2.CollectorService/Get"),
        ("CONNECT", "example.org:443"),
        ("OPTIONS", "* / /api/v1/push"),
        ("GET", ""),
    ] {
        let method: Method = method.parse().unwrap();
        for path in paths.split(' ') {
            assert_eq!(access(&method, path), Denied, "{method} {path}");
        }
    }
}

#[test]
fn changes_need_more_than_reads() {
    check(&[
        ("GET", "/api/v1/rules /prometheus/api/v1/alerts /loki/api/v1/rules/a%2Fb/c", Tenants(Read)),
        ("GET", "/prometheus/config/v1/rules /alertmanager/api/v2/silences", Tenants(Read)),
        ("POST", "/loki/api/v1/rules/a /api/prom/rules/a /config/v1/rules/a /api/v1/rules/a", Tenants(Admin)),
        (
            "DELETE",
            "/prometheus/config/v1/rules/a/b /api/v1/alerts /alertmanager/api/v1/config",
            Tenants(Admin),
        ),
        ("POST", "/alertmanager/api/v2/alerts /alertmanager/api/v2/silences", Tenants(Write)),
        ("DELETE", "/alertmanager/api/v2/silence/1", Tenants(Write)),
        ("GET", "/runbooks/PodCrashLooping /alertmanager/-/ready", Open),
        ("GET", "/runbooks/_doc", Tenants(Write)),
        ("GET", "/api/v1/rules/../status/config /alertmanager/api/v3/alerts", Denied),
        ("PUT", "/loki/api/v1/rules/a /alertmanager/api/v2/alerts", Denied),
    ]);
}

#[test]
fn changes_need_the_write_permission() {
    check(&[
        ("GET", "/api/v1/session", Known),
        ("GET", "/api/v1/usage", AnyTenant(Read)),
        ("GET", "/api/v1/dashboards /api/v1/dashboards/a%20b", Tenants(Read)),
        ("POST", "/api/v1/dashboards", Tenants(Write)),
        ("DELETE", "/api/v1/dashboards/a%20b", Tenants(Write)),
        ("DELETE", "/api/v1/dashboards /api/v1/dashboards/.. /api/v1/dashboards/a/b", Denied),
        ("POST", "/api/v1/session /api/v1/usage /api/v1/dashboards/a", Denied),
    ]);
}

#[test]
fn only_queries_are_reads() {
    check(&[
        ("GET", "/pyroscope/render /pyroscope/render-diff /pyroscope/label-values", Tenants(Read)),
        ("GET", "/pyroscope/labels /querier.v1.QuerierService/Series", Tenants(Read)),
        ("POST", "/querier.v1.QuerierService/Diff /settings.v1.SettingsService/Get", Tenants(Read)),
        ("POST", "/querier.v1.QuerierService/_bulk /querier.v1.QuerierService/A/_bulk", Tenants(Write)),
        ("POST", "/querier.v1.QuerierService/events /querier.v1.QuerierService/", Denied),
        ("GET", "/pyroscope/render/ /pyroscope/other", Denied),
        ("DELETE", "/pyroscope/render /querier.v1.QuerierService/Series", Denied),
    ]);
}

#[test]
fn profiles_need_the_write_permission() {
    let paths = "/ingest /pyroscope/ingest /push.v1.PusherService/Push /v1development/profiles /otlp/v1development/profiles \
        /api/v1/otlp/v1development/profiles /parca.profilestore.v1alpha1.ProfileStoreService/WriteRaw";
    check(&[("POST", paths, Tenants(Write)), ("DELETE", paths, Denied)]);
}

fn spec() -> Value {
    sextant_config::yaml::from_str(include_str!("../../../../docs/reference/openapi.yaml")).unwrap()
}

/// Each documented operation, with its method and path.
fn documented() -> Vec<(Method, String, Value)> {
    let mut all = Vec::new();
    for (path, item) in spec()["paths"].as_object().unwrap() {
        let names = item["parameters"][0]["schema"]["enum"].as_array().into_iter().flatten();
        let names: Vec<_> = names.filter_map(Value::as_str).collect();
        // OpenAPI has no wildcards.
        let path =
            path.replace("{tag}/values", "{*values}").replace("{method}", &format!("({})", names.join("|")));
        for (method, operation) in item.as_object().unwrap().iter().filter(|(_, value)| value.is_object()) {
            let method: Method = method.to_uppercase().parse().unwrap();
            all.extend(expand(&path).into_iter().map(|path| (method.clone(), path, operation.clone())));
        }
    }
    all
}

#[test]
fn documented_operations_are_declared_with_their_permission() {
    for (method, path, operation) in documented() {
        let route = find(&method, &path)
            .ok()
            .filter(|&route| route != ELASTICSEARCH_INDEX || declared(&path).is_some());
        let is_ui_file = matches!(&*path, "/ui/{view}" | "/ui/assets/{file}");
        assert!(route.is_some() || is_ui_file, "{method} {path} is not declared");
        let expected = match route.map_or(Open, |route| route.access) {
            Open => "none".to_owned(),
            Known => "any credential".to_owned(),
            Tenants(right) => right.to_string(),
            AnyTenant(right) => format!("{right} for any tenant"),
            AllTenants(right) => format!("{right} for all tenants"),
            Denied => "denied".to_owned(),
        };
        assert_eq!(operation["x-permission"], expected, "x-permission of {method} {path}");
        let applies_scope = route.is_some_and(|route| route.applies_scope);
        assert_eq!(operation["x-scoped"] == true, applies_scope, "x-scoped of {method} {path}");
    }
}

#[test]
fn declared_routes_are_reachable_and_documented() {
    let (spec, documented) = (spec(), documented());
    // Building a router fails if two routes conflict.
    let _: Router =
        ALL.iter().filter(|route| route.bases == [""]).fold(Router::new(), |all, route| all.mount(route, ()));
    // The file describes Elasticsearch's setup calls in prose.
    for &route in ALL.iter().filter(|route| route.api != Api::Elasticsearch) {
        for (path, &method) in route.templates().flat_map(|path| std::iter::repeat(path).zip(route.methods)) {
            assert_eq!(find(&method.parse().unwrap(), &path), Ok(route), "{method} {path}");
            let aliases = spec["x-aliases"].as_object().unwrap().iter();
            let mut paths =
                aliases.filter_map(|(alias, to)| Some(to.as_str()?.to_owned() + path.strip_prefix(alias)?));
            let has = |path: &str| documented.iter().any(|(m, p, _)| m == method && p == path);
            let is_documented = route.api == Api::Grpc || has(&path) || paths.any(|path| has(&path));
            assert!(is_documented, "add {method} {path} to docs/reference/openapi.yaml");
        }
    }
}
