//! Benchmarks Loki's protobuf push in the distributor: nanoseconds per byte of log text on one thread, from the
//! compressed body until a shard accepts the batches.
//!
//! Each request has 2,000 lines of about 200 bytes, in three formats and 20 streams. The mock shards only count them.
//!
//! `cargo run --release -p sextant-distributor --example log_push_bench [name]`

use std::{sync::LazyLock, time::Instant};

use bytes::Bytes;
use http::HeaderMap;
use sextant_distributor::{Distributor, DistributorConfig};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::TenantId;

#[allow(dead_code)]
#[path = "../tests/it/fake.rs"]
mod fake;
#[allow(dead_code)]
#[path = "../tests/it/logs/push.rs"]
mod push;

const STREAMS: usize = 20;
const LINES: usize = 100;
const REQUESTS: usize = 50;
const ROUNDS: usize = 30;

/// Nanoseconds of a clock that does not jump. Nothing here waits, so the best of several rounds is the
/// processor's time.
fn now_ns() -> u64 {
    static BEGUN: LazyLock<Instant> = LazyLock::new(Instant::now);
    BEGUN.elapsed().as_nanos() as u64
}

fn json(n: usize) -> String {
    let (id, ms) = (n.wrapping_mul(2_654_435_761) % 1_000_000, n % 977);
    format!(
        r#"{{"ts":"2024-05-01T12:{:02}:{:02}.{ms:03}Z","level":"info","caller":"http/server.go:212","msg":"request served","method":"GET","path":"/api/v1/orders/{id}","status":200,"duration_ms":{ms},"user":"u{id}","region":"eu-central-1"}}"#,
        n / 60 % 60,
        n % 60
    )
}

fn logfmt(n: usize) -> String {
    let (id, ms) = (n.wrapping_mul(2_654_435_761) % 1_000_000, n % 977);
    format!(
        "ts=2024-05-01T12:00:00.{ms:03}Z caller=compactor.go:88 level=debug component=compactor tenant=team-{} msg=\"block written\" \
         block=01HWX{id:06}ABCDEF0123456789 series={id} samples={} duration={ms}ms retry=0 zone=eu-central-1a",
        id % 40,
        id * 120
    )
}

fn access(n: usize) -> String {
    let (id, ms) = (n.wrapping_mul(2_654_435_761) % 1_000_000, n % 977);
    format!(
        "10.{}.{}.{} - - [01/May/2024:12:00:00 +0000] \"GET /shop/item/{id}?ref=mail HTTP/1.1\" 200 {} \"https://shop.example.com/\" \
         \"Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/{}.0\" {ms}",
        id % 256,
        id / 256 % 256,
        ms % 256,
        id * 7,
        100 + ms % 25
    )
}

fn measure(name: &str, line: fn(usize) -> String, limits: TenantLimits) {
    let mut text_bytes = 0;
    let bodies: Vec<Bytes> = (0..REQUESTS)
        .map(|r| {
            let streams = (0..STREAMS).map(|s| {
                let entries: Vec<push::Entry> = (0..LINES)
                    .map(|l| {
                        let n = (r * STREAMS + s) * LINES + l;
                        let line = line(n);
                        text_bytes += line.len();
                        push::entry(1_714_560_000_000_000_000 + n as i64 * 1_000_003, &line, &[])
                    })
                    .collect();
                let labels = format!(
                    r#"{{cluster="eu-1", namespace="team-{s}", pod="service-{s}-6d4cf56db6-x2x{s}", container="service", stream="stdout"}}"#
                );
                push::Stream { labels, entries, hash: 0 }
            });
            push::snappy(&push::PushRequest { streams: streams.collect() })
        })
        .collect();
    let compressed: usize = bodies.iter().map(Bytes::len).sum();
    let handle = LimitsHandle::new(Limits::new(limits));
    let distributor = Distributor::new(DistributorConfig::default(), handle, fake::Fake::forgetful(4));
    let (tenant, headers) = (TenantId::anonymous().unrestricted(), HeaderMap::new());
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let mut raw = Vec::new();
    let mut best = vec![[u64::MAX; 2]; bodies.len()];
    for _ in 0..ROUNDS {
        for (body, best) in bodies.iter().zip(&mut best) {
            let begun = now_ns();
            let answer = runtime.block_on(distributor.loki_push((&tenant).into(), &headers, body.clone()));
            let pushed = now_ns();
            assert_eq!(answer.status, 204, "{}", answer.body);
            raw.resize(snap::raw::decompress_len(body).expect("a block"), 0);
            let resized = now_ns();
            snap::raw::Decoder::new().decompress(body, &mut raw).expect("a block");
            *best = [best[0].min(pushed - begun), best[1].min(now_ns() - resized)];
        }
    }
    let [whole, decompression] = [0, 1].map(|stage| best.iter().map(|b| b[stage]).sum::<u64>());
    let per_byte = |ns: u64| ns as f64 / text_bytes as f64;
    println!(
        "{name}: {:.2} ns/byte, of it {:.2} snappy ({} bytes a line, {:.1} times compressed)",
        per_byte(whole),
        per_byte(decompression),
        text_bytes / (REQUESTS * STREAMS * LINES),
        text_bytes as f64 / compressed as f64
    );
}

fn main() {
    let plain = TenantLimits { discover_log_levels: false, ..TenantLimits::default() };
    let only = std::env::args().nth(1).unwrap_or_default();
    for (name, line, limits) in [
        ("json", json as fn(usize) -> String, TenantLimits::default()),
        ("logfmt", logfmt, TenantLimits::default()),
        ("access log", access, TenantLimits::default()),
        ("access log, nothing detected", access, plain),
    ] {
        if name.contains(&only) {
            measure(name, line, limits);
        }
    }
}
