//! Helpers that build requests and inspect shards, shared by the tests of all log receivers.

use bytes::Bytes;
use http::{HeaderMap, HeaderName};
use sextant_distributor::LogAnswer;
use sextant_limits::TenantLimits;
use sextant_model::TenantId;
use sextant_shard::ROW_ID;

use crate::send::{Bench, NOW_MS};

/// The clock of all tests, nanoseconds.
pub const NOW_NS: i64 = NOW_MS * 1_000_000;

/// Limits under which nothing is added to lines.
pub fn plain() -> TenantLimits {
    TenantLimits { discover_log_levels: false, discover_service_name: false, ..TenantLimits::default() }
}

/// Lines as text, `{stream} time|text|name=value …`: streams in order, lines in order of arrival. Times are
/// relative to now, in ns.
pub fn lines(bench: &Bench) -> Vec<String> {
    let state = bench.fake.lock();
    let mut out = Vec::new();
    for ((_, stream), lines) in &state.lines {
        for line in lines {
            let metadata: Vec<String> =
                line.metadata.iter().filter(|(n, _)| n != ROW_ID).map(|(n, v)| format!("{n}={v}")).collect();
            out.push(format!("{stream} {}|{}|{}", line.t - NOW_NS, line.text, metadata.join(" ")));
        }
    }
    out
}

/// The text of the lines, in the same order.
pub fn texts(bench: &Bench) -> Vec<String> {
    bench.fake.lock().lines.values().flatten().map(|line| line.text.clone()).collect()
}

pub async fn jsonline(bench: &Bench, query: &str, of: &[(&'static str, &str)], body: &str) -> LogAnswer {
    bench
        .distributor
        .jsonline((&TenantId::anonymous().unrestricted()).into(), query, &headers(of), body.to_owned().into())
        .await
}

pub fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
    pairs.iter().map(|(n, v)| (HeaderName::from_static(n), v.parse().unwrap())).collect()
}

pub async fn loki(bench: &Bench, of: &[(&'static str, &str)], body: impl Into<Bytes>) -> LogAnswer {
    bench
        .distributor
        .loki_push((&TenantId::anonymous().unrestricted()).into(), &headers(of), body.into())
        .await
}

pub const JSON: &[(&str, &str)] = &[("content-type", "application/json")];
