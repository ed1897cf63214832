//! Timestamps and fields arrive intact, and parameters are applied or rejected.

use serde_json::json;
use sextant_limits::TenantLimits;

use super::{
    elasticsearch::{call, parsed},
    otlp::export,
    push::{PushRequest, entry, snappy, stream},
    stored::{NOW_NS, jsonline, lines, loki, plain, texts},
};
use crate::send::Bench;

/// Checks `(query, document, stored line)`; the default stream is omitted.
async fn check(limits: TenantLimits, cases: &[(&str, &str, &str)]) {
    for (query, document, expected) in cases {
        let bench = Bench::with_limits(limits.clone());
        let answer = jsonline(&bench, query, &[], document).await;
        assert_eq!(answer.status, 200, "{query} {document}: {}", answer.body);
        let stored = lines(&bench).concat().replace("{service_name=\"unknown_service\"} ", "");
        assert_eq!(stored, *expected, "{query} {document}");
    }
}

#[tokio::test]
async fn a_guessed_timestamp_is_plausible() {
    let cases = [
        ("", r#"{"date":1699999999,"log":"m","time":35}"#, "-1000000000|m|time=35"),
        ("", r#"{"date":1699999999,"log":"m","time":0}"#, "-1000000000|m|time=0"),
        ("", r#"{"date":1699999999,"log":"m","time":1500000000}"#, "-1000000000|m|time=1500000000"),
        (
            "",
            r#"{"date":1699999999,"log":"m","time":"2023-11-14 23:13"}"#,
            "-1000000000|m|time=2023-11-14 23:13",
        ),
        ("", r#"{"log":"m","time":5000000000,"date":"2023-11-01"}"#, "0|m|date=2023-11-01 time=5000000000"),
        ("", r#"{"log":"m","date":1600000000}"#, "-100000000000000000|m|"),
        ("", r#"{"log":"m","@timestamp":202612251827}"#, "0|m|_timestamp=202612251827"),
        ("", r#"{"log":"m","time":1600000000}"#, "0|m|time=1600000000"),
        ("_time_field=x,ts", r#"{"log":"m","ts":1.699999999e9}"#, "-1000000000|m|"),
        ("_time_field=ts&ignore_fields=ts", r#"{"log":"m","ts":1699999999}"#, "-1000000000|m|"),
    ];
    check(plain(), &cases).await;
}

#[tokio::test]
async fn an_invalid_timestamp_rejects_its_line() {
    let bench = Bench::with_limits(plain());
    for (query, bad) in [
        ("_time_field=ts", r#""ts":"01/02/2023""#),
        ("_time_field=ts", r#""ts":{"seconds":1}"#),
        ("", r#""_time":35"#),
    ] {
        let answer = jsonline(&bench, query, &[], &format!("{{\"_msg\":\"ok\"}}\n{{{bad}}}")).await;
        assert!(
            answer.status == 400 && answer.body.starts_with("line 2 has an invalid timestamp"),
            "{answer:?}"
        );
    }
    assert_eq!(call(&bench, "POST", "/i/_doc", r#"{"@timestamp":"noon"}"#).await.status, 400);
    for time in [0, NOW_NS / 1_000_000_000, NOW_NS / 1_000_000, NOW_NS / 1_000, i64::MAX] {
        let streams = vec![stream("{a=\"1\"}", vec![entry(time, "bad", &[]), entry(NOW_NS, "ok", &[])])];
        let answer = loki(&bench, &[], snappy(&PushRequest { streams })).await;
        assert!(answer.status == 400 && answer.body.contains("must be in nanoseconds"), "{answer:?}");
    }
    let otlp = br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"timeUnixNano":"1700000000000"}]}]}]}"#;
    let said = String::from_utf8(export(&bench, "application/json", otlp).await.body).unwrap();
    assert!(said.contains("rejectedLogRecords") && said.contains("nanoseconds"), "{said}");
    assert_eq!(texts(&bench), ["ok"; 4]);
}

#[tokio::test]
async fn a_time_before_1970_is_no_wrong_unit() {
    let bench = Bench::with_limits(plain());
    let streams = vec![stream("{a=\"1\"}", vec![entry(-6_000_000_000_000_000_000, "old", &[])])];
    assert_eq!(loki(&bench, &[], snappy(&PushRequest { streams })).await.status, 204);
    assert_eq!(texts(&bench), ["old"]);
}

#[tokio::test]
async fn options_apply_to_every_form_of_a_line() {
    let both = "ignore_fields=card,a.b*&extra_fields=env=prod";
    let cases = [
        (both, r#"{"event":"m","card":"1234"}"#, r#"0|{"event":"m"}|env=prod"#),
        (both, r#"{"_msg":"m","env":"dev","card":{"n":1},"cards":2}"#, "0|m|cards=2 env=prod"),
        (
            both,
            r#"{"_msg":"m","env":"dev","a":{"b1":1,"c":1.50},"x":[]}"#,
            r#"0|{"_msg":"m","a":{"c":1.50},"x":[]}|env=prod"#,
        ),
        (both, r#"{"a": 1}"#, r#"0|{"a": 1}|env=prod"#),
        ("ignore_fields=a&ignore%5Ffields=b", r#"{"_msg":"m","a":1,"b":2}"#, "0|m|"),
        (
            "extra_fields=e=1%3D2&_stream_fields=e&ignore_fields=e",
            r#"{"_msg":"m","e":3}"#,
            r#"{e="1=2"} 0|m|"#,
        ),
        ("preserve_json_keys=a&ignore_fields=a.b", r#"{"_msg":"m","a":{"b":1,"c":2}}"#, r#"0|m|a={"c":2}"#),
        ("decolorize_fields=_msg,a*", r#"{"log":"\u001b[1;31mm\u001b[0m","ab":"\u001b[mx"}"#, "0|m|ab=x"),
        ("decolorize_fields=a", r#"{"a":"\u001b[31mx"}"#, r#"0|{"a":"x"}|"#),
        ("debug=0", "\u{feff}{\"_msg\":\"m\"}", "0|m|"),
        ("", r#"{"_msg":"m","_stream":"{a=\"1\"}","a":"1","b":2}"#, r#"{a="1"} 0|m|b=2"#),
    ];
    check(TenantLimits { max_structured_metadata_entries: 2, ..plain() }, &cases).await;
}

#[tokio::test]
async fn colliding_names_lose_no_value() {
    let cases = [
        (
            "",
            r#"{"_msg":"m","a.b":1,"a_b":2,"a-b":3,"a_b_2":4,"a":{"b":5}}"#,
            "0|m|a_b=2 a_b_2=4 a_b_3=3 a_b_4=1 a_b_5=5",
        ),
        ("", r#"{"_msg":"m","住所":1,"名前":2,"":3}"#, "0|m|_=3 __=1 ___2=2"),
        ("", r#"{"_msg":"m","__row_id__":1}"#, "0|m|__row_id___2=1"),
        ("_stream_fields=a.b,a_b", r#"{"_msg":"m","a.b":1,"a_b":2}"#, r#"{a_b="2", a_b_2="1"} 0|m|"#),
    ];
    check(plain(), &cases).await;
    let bench = Bench::with_limits(plain());
    let streams = vec![stream("{a=\"1\"}", vec![entry(NOW_NS, "m", &[("k.l", "1"), ("k_l", "2")])])];
    loki(&bench, &[], snappy(&PushRequest { streams })).await;
    let text = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let record = json!({"flags": 1, "attributes": [text("flags", "own"), text("k_l", "2")],
        "body": {"arrayValue": {"values": [{"doubleValue": "NaN"}]}}});
    let otlp = json!({"resourceLogs": [{"resource": {"attributes": [text("service.name", ""), text("k.l", "1")]},
        "scopeLogs": [{"logRecords": [record]}]}]});
    export(&bench, "application/json", otlp.to_string().as_bytes()).await;
    let expected = [
        r#"{a="1"} 0|m|k_l=2 k_l_2=1"#,
        r#"{service_name="unknown_service"} 0|["NaN"]|flags=1 flags_2=own k_l=2 k_l_2=1"#,
    ];
    assert_eq!(lines(&bench), expected);
}

#[tokio::test]
async fn what_is_not_supported_is_rejected() {
    let bench = Bench::with_limits(plain());
    for (query, header, named) in [
        ("debug=1", ("accountid", "0"), "debug"),
        ("ignore_field=card", ("accountid", "0"), "ignore_field"),
        ("", ("vl-debug", "true"), "debug"),
        ("", ("vl-ignore-field", "card"), "vl-ignore-field"),
        ("", ("projectid", "7"), "X-Scope-OrgID"),
    ] {
        let answer = jsonline(&bench, query, &[header], "{}").await;
        assert!(answer.status == 400 && answer.body.contains(named), "{answer:?}");
    }
    for (method, url, status) in [
        ("DELETE", "/x", 405),
        ("DELETE", "/x/_doc/1", 405),
        ("HEAD", "/x/_doc/1", 404),
        ("POST", "/", 404),
        ("POST", "/x", 404),
        ("POST", "/_reindex", 404),
        ("POST", "/x/_delete_by_query", 404),
        ("POST", "/x/_update/1", 404),
        ("POST", "/x/_doc/1/_update", 404),
        ("POST", "/x/_doc/_search", 404),
        ("POST", "/_ingest/pipeline/_simulate", 404),
        ("POST", "/x/_doc?pipeline=redact", 400),
        ("PUT", "/x/_doc/1?if_seq_no=1", 400),
    ] {
        assert_eq!(call(&bench, method, url, "{}").await.status, status, "{method} {url}");
    }
    assert_eq!(bench.fake.lock().appends, 0);
    let actions = [
        json!({"pipeline": "p"}),
        json!({"version": 2}),
        json!({"_id": 7, "pipeline": null, "routing": "r"}),
    ];
    let body = actions.map(|action| format!("{}\n{{}}\n", json!({"index": action}))).concat();
    for (url, expected) in
        [("/x/_bulk?refresh", [400, 400, 201]), ("/x/_bulk?ignore_pipelines=true", [201, 400, 201])]
    {
        let said = parsed(&call(&bench, "POST", url, &body).await);
        assert_eq!([0, 1, 2].map(|i| said["items"][i]["index"]["status"].clone()), expected);
    }
}
