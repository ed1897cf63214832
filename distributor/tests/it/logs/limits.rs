//! Log limits: what is rejected, what is still stored, and what the response says.

use sextant_limits::{LimitDuration, TenantLimits};
use sextant_model::{ErrorClass, Labels, TenantId};
use sextant_proto::{LogEntryWrite, LogSink, LogStreamWrite, LogWriteRequest};

use super::{
    push::{Entry, PushRequest, entry, snappy, stream},
    stored::{NOW_NS, jsonline, lines, loki, plain},
};
use crate::send::Bench;

const HOUR_NS: i64 = 3_600_000_000_000;

/// Labels and lines that each exceed a limit, and the expected error.
fn refused_lines() -> Vec<(&'static str, Entry, &'static str)> {
    let one = |e: Entry| (r#"{a="bad"}"#, e);
    let table = [
        (
            (r#"{a="1",b="2",c="3"}"#, entry(NOW_NS, "x", &[])),
            "has 3 label names; limit 2; raise it with limits key max_labels_per_stream",
        ),
        (
            (r#"{a="0123456789abc"}"#, entry(NOW_NS, "x", &[])),
            "a label value of '13' bytes; limit 12; raise it with limits key max_label_value_length",
        ),
        (
            (r#"{abcdefghij="0"}"#, entry(NOW_NS, "x", &[])),
            "a label name of '10' bytes; limit 9; raise it with limits key max_label_name_length",
        ),
        (("{}", entry(NOW_NS, "x", &[])), "error at least one label pair is required per stream"),
        ((r#"{a=""}"#, entry(NOW_NS, "x", &[])), "error at least one label pair is required per stream"),
        (
            one(entry(NOW_NS - 3 * HOUR_NS, "x", &[])),
            "entry for stream '{a=\"bad\"}' has timestamp too old: 2023-11-14T19:13:20Z, oldest \
             acceptable timestamp is: 2023-11-14T20:13:20Z (limit 2h); raise it with limits key reject_old_lines",
        ),
        (
            one(entry(NOW_NS + HOUR_NS, "x", &[])),
            "has timestamp too new: 2023-11-14T23:13:20Z, newest acceptable timestamp is: \
             2023-11-14T22:14:20Z (limit 1m); raise it with limits key reject_future_lines",
        ),
        (
            one(entry(NOW_NS, "0123456789a", &[])),
            "max entry size '10' bytes exceeded for stream '{a=\"bad\"}' while adding an entry with length \
             '11' bytes; raise it with limits key max_line_size",
        ),
    ];
    table.into_iter().map(|((labels, line), reason)| (labels, line, reason)).collect()
}

#[tokio::test]
async fn each_refuses_its_lines_only() {
    let limits = TenantLimits {
        max_labels_per_stream: 2,
        max_label_value_length: 12,
        max_label_name_length: 9,
        max_line_size: 10,
        truncate_long_lines: false,
        reject_old_lines: LimitDuration::from_secs(7200),
        reject_future_lines: LimitDuration::from_secs(60),
        ..plain()
    };
    for (labels, bad, reason) in refused_lines() {
        let bench = Bench::with_limits(limits.clone());
        let good = || entry(NOW_NS, "good", &[]);
        let streams = vec![
            stream(r#"{a="good"}"#, vec![good()]),
            // Many lines of one stream with the same reason are reported once.
            stream(labels, vec![bad.clone(), bad.clone(), bad]),
            stream(r#"{a="better"}"#, vec![good()]),
        ];
        let answer = loki(&bench, &[], snappy(&PushRequest { streams })).await;
        assert_eq!(answer.status, 400, "{}", answer.body);
        let said: Vec<&str> = answer.body.lines().collect();
        assert!(said.len() == 2 && said[0].contains(reason), "{reason}: {}", answer.body);
        assert_eq!(said[1], "3 lines refused in all, 2 stored");
        assert_eq!(lines(&bench), [r#"{a="better"} 0|good|"#, r#"{a="good"} 0|good|"#]);
        let mut metrics = String::new();
        bench.distributor.metrics().render(&mut metrics);
        assert!(metrics.contains("sextant_distributor_refused_log_lines_total 3\n"), "{metrics}");
        assert!(metrics.contains("sextant_distributor_log_lines_total 2\n"));
        assert!(metrics.contains("sextant_distributor_log_bytes_total 8\n"));
    }
}

#[tokio::test]
async fn a_tenant_that_sends_too_fast_is_told_to_wait() {
    let bench =
        Bench::with_limits(TenantLimits { log_ingestion_rate: 10.0, log_ingestion_burst: 20, ..plain() });
    let body = |text: &str| {
        snappy(&PushRequest { streams: vec![stream("{a=\"1\"}", vec![entry(NOW_NS, text, &[("k", "v")])])] })
    };
    assert_eq!(loki(&bench, &[], body("0123456789abcd")).await.status, 204);
    let answer = loki(&bench, &[], body("0123456789")).await;
    assert_eq!(answer.status, 429);
    assert!(answer.headers.contains(&("Retry-After", "1".into())), "{answer:?}");
    assert!(answer.headers.contains(&("x-sextant-lasting-limit", "false".into())));
    assert_eq!(
        answer.body,
        "ingestion rate limit exceeded (limit: 10 bytes/sec, burst 20) while attempting to ingest '1' lines totaling '12' bytes; \
         raise it with limits keys log_ingestion_rate and log_ingestion_burst\n"
    );
    assert_eq!(lines(&bench).len(), 1);
}

#[tokio::test]
async fn a_flood_is_final_but_lines_without_a_time_may_be_a_backlog() {
    for (time_ns, status) in [(NOW_NS, 400), (0, 429)] {
        let bench = Bench::with_limits(TenantLimits { log_ingestion_rate: 10.0, ..plain() });
        for (namespace, bytes, status) in [("noisy", 1000, 200), ("shop", 1, 200), ("noisy", 1001, status)] {
            let line =
                serde_json::json!({"_time": time_ns, "namespace": namespace, "_msg": "x".repeat(bytes)});
            let answer = jsonline(&bench, "_stream_fields=namespace", &[], &line.to_string()).await;
            assert_eq!(answer.status, status, "{answer:?}");
        }
    }
}

#[tokio::test]
async fn a_limit_of_streams_is_each_shards_part() {
    let bench = Bench::with(1, Default::default(), TenantLimits { max_streams: 1, ..plain() });
    let request = |names: &[&str]| {
        let streams = names.iter().map(|n| stream(&format!("{{a=\"{n}\"}}"), vec![entry(NOW_NS, "x", &[])]));
        snappy(&PushRequest { streams: streams.collect() })
    };
    let answer = loki(&bench, &[], request(&["1", "2"])).await;
    assert_eq!(answer.status, 400);
    assert_eq!(
        answer.body,
        "maximum active stream limit exceeded when trying to create stream {a=\"2\"}, reduce the number of active streams (reduce \
         labels or reduce label values); limit 1; raise it with limits key max_streams\n"
    );
    let answer = loki(&bench, &[], request(&["2"])).await;
    assert_eq!(answer.status, 400);
    bench.fake.lock().lines.clear();
    assert_eq!(loki(&bench, &[], request(&["2"])).await.status, 204);
    assert_eq!(lines(&bench), ["{a=\"2\"} 0|x|"]);
    let five = Bench::with(2, Default::default(), TenantLimits { max_streams: 5, ..plain() });
    assert_eq!(loki(&five, &[], request(&["2"])).await.status, 204);
    assert_eq!(five.fake.lock().last_max_streams, 3, "two shards share five streams");
}

#[tokio::test]
async fn lines_that_come_decoded() {
    let bench = Bench::with_limits(TenantLimits { max_line_size: 5, truncate_long_lines: false, ..plain() });
    let line = |t: i64, line: &'static str| LogEntryWrite {
        timestamp_ns: NOW_NS + t,
        line: line.into(),
        metadata: vec![("k".into(), "v".into())],
    };
    let labels = Labels::from_pairs([("a", "1")]).unwrap();
    let stream =
        LogStreamWrite { labels, entries: vec![line(1, "one"), line(2, "longer"), line(3, "three")] };
    let request = LogWriteRequest { streams: vec![stream] };
    for _ in 0..2 {
        let summary = bench
            .distributor
            .write_logs(&TenantId::anonymous().unrestricted(), request.clone())
            .await
            .unwrap();
        assert_eq!((summary.lines, summary.bytes, summary.refused_lines), (2, 8, 1));
        assert_eq!(
            (summary.refused[0].class, &*summary.refused[0].stream),
            (ErrorClass::BadRequest, "{a=\"1\"}")
        );
    }
    assert_eq!(lines(&bench), ["{a=\"1\"} 1|one|k=v", "{a=\"1\"} 3|three|k=v"]);
    assert_eq!(bench.fake.lock().duplicates, 1);
}

#[tokio::test]
async fn metadata_that_multiplies_is_refused_as_a_whole() {
    // The resource's attributes are sent once and stored with every record.
    let bench = Bench::with_limits(TenantLimits { max_request_bytes: 1 << 14, ..plain() });
    let attribute = serde_json::json!({"key": "k", "value": {"stringValue": "x".repeat(4000)}});
    let records =
        vec![serde_json::json!({"timeUnixNano": NOW_NS.to_string(), "body": {"stringValue": "y"}}); 100];
    let request = serde_json::json!({"resourceLogs": [{
        "resource": {"attributes": [attribute]}, "scopeLogs": [{"logRecords": records}],
    }]});
    let answer = super::otlp::export(&bench, "application/json", request.to_string().as_bytes()).await;
    assert_eq!(answer.status, 413, "{answer:?}");
    assert!(lines(&bench).is_empty());
}

#[tokio::test]
async fn a_large_resource_is_cut_only_if_its_copies_would_cost_the_request() {
    let attributes = serde_json::json!([{"key": "k", "value": {"stringValue": "x".repeat(30_000)}}]);
    for (records, expected_cut) in [(10, 0), (50, 50)] {
        let bench = Bench::with_limits(TenantLimits { max_request_bytes: 100_000, ..plain() });
        let record = serde_json::json!({"timeUnixNano": NOW_NS.to_string(), "body": {"stringValue": "y"}});
        let mut other = record.clone();
        other["attributes"] = attributes.clone();
        other["body"]["stringValue"] = "other".into();
        let request = serde_json::json!({"resourceLogs": [
            {"resource": {"attributes": attributes}, "scopeLogs": [{"logRecords": vec![record; records]}]},
            {"scopeLogs": [{"logRecords": [other]}]},
        ]});
        let answer = super::otlp::export(&bench, "application/json", request.to_string().as_bytes()).await;
        let stored = lines(&bench);
        let cut = stored.iter().filter(|line| line.contains("sextant_truncated=metadata")).count();
        assert_eq!((answer.status, stored.len(), cut), (200, records + 1, expected_cut));
    }
}
