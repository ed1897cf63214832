//! Which rows are equal, which requests are retries, and the order of lines.

use std::sync::Arc;

use serde_json::{Value, json};
use sextant_distributor::{Distributor, SyslogOptions, SyslogService};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::TenantId;
use sextant_runtime::memory::{MemoryPool, MemoryUse};
use sextant_shard::ShardError;

use super::{
    elasticsearch::{call, parsed},
    otlp::export,
    push::{PushRequest, entry, snappy, stream},
    stored::{JSON, NOW_NS, jsonline, lines, loki, plain, texts},
};
use crate::send::{Bench, NOW_MS};

fn documents(messages: &[&str]) -> String {
    messages.iter().map(|m| format!("{}\n", json!({"_msg": m, "_time": NOW_MS}))).collect()
}

fn records(records: &[Value]) -> Vec<u8> {
    json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]}).to_string().into()
}

/// Another distributor over the same shards.
fn beside(bench: &Bench, limits: TenantLimits) -> Bench {
    let limits = LimitsHandle::new(Limits::new(limits));
    let distributor = Distributor::new(Default::default(), limits, bench.fake.clone());
    Bench { fake: bench.fake.clone(), distributor: Arc::new(distributor.with_clock(Arc::new(|| NOW_MS))) }
}

#[tokio::test]
async fn a_partly_rejected_request_is_completed_once_the_limit_is_raised() {
    let messages = ["a", "too long", "a"];
    let entries = (0..).zip(messages).map(|(i, m)| entry(NOW_NS + i, m, &[])).collect();
    let push = snappy(&PushRequest { streams: vec![stream("{a=\"1\"}", entries)] });
    let bulk = documents(&messages).replace("{\"_msg", "{\"index\":{}}\n{\"_msg");
    let otlp =
        records(&messages.map(|m| json!({"timeUnixNano": NOW_NS.to_string(), "body": {"stringValue": m}})));
    for protocol in ["loki", "jsonline", "bulk", "otlp"] {
        let is_stored = async |bench: &Bench| match protocol {
            "loki" => loki(bench, &[], push.clone()).await.status == 204,
            "jsonline" => jsonline(bench, "", &[], &documents(&messages)).await.status == 200,
            "bulk" => parsed(&call(bench, "POST", "/i/_bulk", &bulk).await)["errors"] == false,
            _ => export(bench, "application/json", &otlp).await.body == b"{}",
        };
        let tight =
            Bench::with_limits(TenantLimits { max_line_size: 3, truncate_long_lines: false, ..plain() });
        assert!(!is_stored(&tight).await && !is_stored(&tight).await, "{protocol}");
        assert_eq!(texts(&tight), ["a", "a"], "{protocol}");
        assert!(is_stored(&beside(&tight, plain())).await, "{protocol}");
        assert_eq!(texts(&tight), ["a", "a", "too long"], "{protocol}");
    }
}

#[tokio::test]
async fn equal_lines_without_a_timestamp_are_all_kept() {
    let bench = Bench::with_limits(plain());
    let benches = [&bench, &beside(&bench, plain())];
    let sends = (0..200).map(|i| jsonline(benches[i % 2], "", &[], r#"{"_msg":"tick"}"#));
    assert!(futures::future::join_all(sends).await.iter().all(|a| a.status == 200));
    assert_eq!(texts(&bench).len(), 200);

    let bench = Bench::with_limits(plain());
    for _ in 0..2 {
        export(&bench, "application/json", &records(&vec![json!({"body": {"stringValue": "x"}}); 3])).await;
    }
    assert_eq!(
        lines(&bench),
        [0, 1, 2, 3, 4, 5].map(|t| format!("{{service_name=\"unknown_service\"}} {t}|x|"))
    );
}

#[tokio::test]
async fn the_retry_of_a_failed_request_without_timestamps_doubles_nothing() {
    let bench = Bench::with_limits(plain());
    bench.fake.lock().lose_answer();
    for (status, stored) in [(503, 1), (200, 1), (200, 2)] {
        assert_eq!(jsonline(&bench, "", &[], r#"{"_msg":"a"}"#).await.status, status);
        assert_eq!(texts(&bench).len(), stored);
    }
    for _ in 0..2 {
        assert_eq!(jsonline(&bench, "", &[], "{\"_msg\":\"b\"}\nbad").await.status, 400);
    }
    assert_eq!(texts(&bench), ["a", "a", "b"]);
}

#[tokio::test]
async fn equal_documents_keep_their_number_order_and_timestamp() {
    let all = ["begin", "at f", "at f", "at g", "at f", "end"];
    for cut in 0..all.len() {
        let bench = Bench::with_limits(plain());
        for part in [&all[..cut], &all[cut..], &all[cut..]] {
            assert_eq!(jsonline(&bench, "", &[], &documents(part)).await.status, 200);
        }
        assert_eq!(lines(&bench), all.map(|m| format!("{{service_name=\"unknown_service\"}} 0|{m}|")));
    }
    let bench = Bench::with_limits(TenantLimits { max_line_size: 2, truncate_long_lines: true, ..plain() });
    jsonline(&bench, "", &[], &documents(&["at f", "at g"])).await;
    assert_eq!(texts(&bench), ["at", "at"]);
}

#[tokio::test]
async fn headers_and_the_index_tell_requests_apart() {
    let bench = Bench::with_limits(plain());
    for extra in ["env=a", "env=b", "env=b"] {
        jsonline(&bench, "", &[("vl-extra-fields", extra)], &documents(&["x"])).await;
    }
    assert_eq!(texts(&bench).len(), 2);
    for url in ["/a-2023.11.13/_bulk", "/a-2023.11.14/_bulk", "/a-2023.11.14/_bulk?timeout=9s"] {
        call(&bench, "POST", url, &format!("{{\"index\":{{}}}}\n{}", documents(&["x"]))).await;
    }
    assert_eq!(texts(&bench).len(), 4);
}

#[tokio::test]
async fn an_id_identifies_a_document_in_any_request() {
    let bench = Bench::with_limits(plain());
    let document = documents(&["x"]);
    for ids in [["a", "b/c"], ["b/c", "d"], ["d", "d"]] {
        let body = ids.map(|id| format!("{}\n{document}", json!({"create": {"_id": id}}))).concat();
        let said = parsed(&call(&bench, "POST", "/i/_bulk", &body).await);
        assert_eq!([0, 1].map(|i| said["items"][i]["create"]["_id"].clone()), ids);
    }
    assert_eq!(parsed(&call(&bench, "PUT", "/i/_doc/b%2Fc", &document).await)["_id"], "b/c");
    assert_eq!(texts(&bench).len(), 3);
    let first = parsed(&call(&bench, "POST", "/i/_doc", &document).await);
    assert_ne!(parsed(&call(&bench, "POST", "/i/_doc", &document).await)["_id"], first["_id"]);
    assert_eq!(texts(&bench).len(), 5);
    for _ in 0..2 {
        assert_eq!(call(&bench, "PUT", "/i/_create/e", r#"{"message":"untimed"}"#).await.status, 201);
    }
    assert_eq!(texts(&bench).len(), 6);
}

#[tokio::test]
async fn a_split_push_keeps_its_order_through_a_failure() {
    let bench = Bench::with(1, Default::default(), plain());
    let sent: Vec<String> = (0..12).map(|i| format!("{i} {}", "x".repeat(100_000))).collect();
    let labels = [r#"{a="1",b="2"}"#, r#"{b="2", a="1"}"#].into_iter().cycle();
    let streams = labels.zip(&sent).map(|(labels, line)| stream(labels, vec![entry(NOW_NS, line, &[])]));
    let body = snappy(&PushRequest { streams: streams.collect() });
    bench.fake.lock().fail(ShardError::Overloaded("full".into()));
    assert_eq!(loki(&bench, &[], body.clone()).await.status, 503);
    assert_eq!(loki(&bench, &[], body).await.status, 204);
    assert!(texts(&bench) == sent && bench.fake.lock().write_ids.len() == 3);
}

#[tokio::test(start_paused = true)]
async fn syslog_loses_and_doubles_nothing_through_an_overload() {
    let bench = Bench::with_limits(TenantLimits { max_request_bytes: 100, ..plain() });
    let options = SyslogOptions { buffer_bytes_max: 1 << 16, ..SyslogOptions::new(TenantId::anonymous()) };
    let options = options.with_utc_offset("+02:00").unwrap();
    let service = SyslogService::new(bench.distributor.clone(), options, vec![], vec![]);
    for _ in 0..20 {
        bench.fake.lock().fail(ShardError::Overloaded("full".into()));
        bench.fake.lock().lose_answer();
    }
    let sent: Vec<String> =
        (0..1500).map(|i| (i % 3).to_string().repeat(if i == 7 { 30_000 } else { 60 })).collect();
    let time = |i: usize| if i < 5 { "-" } else { "2023-11-15T00:13:20" };
    let input: String =
        sent.iter().enumerate().map(|(i, m)| format!("<13>1 {} h a - - - {m}\n", time(i))).collect();
    let handle = service.handle();
    let sender = async {
        handle.connection(input.as_bytes(), [192, 0, 2, 1].into()).await;
        assert_eq!(bench.fake.lock().failures_left(), 0, "the sender waits until the overload ends");
    };
    service.run(sender).await;
    assert!(texts(&bench) == sent);
    assert!(bench.fake.lock().lines.values().flatten().skip(5).all(|line| line.t == NOW_NS));
}

#[tokio::test(start_paused = true)]
async fn decoding_stays_within_the_ingest_pool() {
    let pool = MemoryPool::new(MemoryUse::Ingest, 8 << 20);
    let fake = Bench::new(1).fake;
    let distributor = Distributor::new(Default::default(), LimitsHandle::default(), fake.clone());
    let bench = Bench { fake, distributor: Arc::new(distributor.with_memory_pool(pool.clone())) };
    let body = |count| documents(&[&"x".repeat(10_000)]).repeat(count);
    let streams = format!("{{\"streams\":[{}{{}}]}}", "{},".repeat(50_000));
    for answer in [jsonline(&bench, "", &[], &body(600)).await, loki(&bench, JSON, streams).await] {
        assert!(answer.status == 413 && answer.body.contains("--memory-limit"), "{answer:?}");
    }
    let others = pool.reservation();
    others.try_grow(7 << 20).unwrap();
    let answer = jsonline(&bench, "", &[], &body(100)).await;
    assert_eq!(
        (answer.status, answer.headers.last().unwrap().0, texts(&bench).len()),
        (503, "Retry-After", 0)
    );
    drop(others);
    assert_eq!(jsonline(&bench, "", &[], &body(100)).await.status, 200);
    assert!(texts(&bench).len() == 100 && pool.used() <= pool.capacity() / 32);
}

#[tokio::test(start_paused = true)]
async fn a_partly_stored_push_waits_for_an_overloaded_shard() {
    let bench = Bench::with(1, Default::default(), plain());
    let sent: Vec<String> = (0..12).map(|i| format!("{i} {}", "x".repeat(100_000))).collect();
    let entries = sent.iter().map(|line| entry(NOW_NS, line, &[])).collect();
    let body = snappy(&PushRequest { streams: vec![stream(r#"{a="1"}"#, entries)] });
    let overload = async {
        while texts(&bench).is_empty() {
            tokio::task::yield_now().await;
        }
        bench.fake.lock().fail(ShardError::Overloaded("full".into()));
    };
    let (answer, ()) = tokio::join!(loki(&bench, &[], body), overload);
    assert_eq!((answer.status, bench.fake.lock().failures_left()), (204, 0));
    assert!(texts(&bench) == sent);
}

#[tokio::test(start_paused = true)]
async fn a_push_that_is_cut_off_while_it_waits_is_completed_by_its_retry() {
    let bench = Bench::with(1, Default::default(), plain());
    let sent: Vec<String> = (0..12).map(|i| format!("{i} {}", "x".repeat(100_000))).collect();
    let entries = sent.iter().map(|line| entry(NOW_NS, line, &[])).collect();
    let request = PushRequest { streams: vec![stream(r#"{a="1"}"#, entries)] };
    let waiting = async {
        while texts(&bench).is_empty() {
            tokio::task::yield_now().await;
        }
        bench.fake.lock().fail(ShardError::Overloaded("full".into()));
        while bench.fake.lock().failures_left() > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        _ = loki(&bench, &[], snappy(&request)) => panic!("the push did not wait"),
        () = waiting => {}
    }
    assert!(texts(&bench).len() < sent.len());
    assert_eq!(loki(&bench, &[], snappy(&request)).await.status, 204);
    assert!(texts(&bench) == sent);
}
