//! Queries on a store so slow that the shards flush and drop their rows during every request. Each query must count every row once, and never restart.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, to_bytes},
    http::Request,
};
use futures::future::join_all;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::Value;
use sextant_ingester::IngesterConfig;
use sextant_model::{ScopedTenant, TenantId};
use sextant_querier_api::http::{loki_routes, query_routes};
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_server::Tenants;
use sextant_shard::{ShardClient, UsageRequest};
use sextant_storage::{BlockCache, METRICS, ManifestOptions, Manifests};
use sextant_tables::{Signal, Table};
use tower::ServiceExt;

use crate::{
    shared::{
        data::{write_lines, write_samples},
        gate::GatedStore,
    },
    stack::{Stack, counter, sharing},
    tables::rows,
};

/// Per round and table.
const ROWS: u64 = 12;
/// The rounds that are acknowledged before the queries begin.
const ROUNDS: u64 = 6;

/// Writes the same number of rows in each round, one second after the last.
struct Writer {
    stack: Stack,
    signal: Signal,
    round: u64,
    random: StdRng,
}

fn tenant() -> ScopedTenant {
    TenantId::anonymous().unrestricted()
}

fn second(round: u64) -> i64 {
    rows::time_ms(0) / 1000 + round as i64
}

impl Writer {
    async fn write(&mut self) {
        let (stack, seconds, label) =
            (&self.stack, second(self.round)..second(self.round + 1), format!("round{}", self.round));
        match self.signal {
            Signal::Metrics => write_samples(stack, &tenant(), seconds, &label).await,
            Signal::Logs => {
                write_lines(stack, &tenant(), seconds, &label, "new").await;
                // Copies of stored lines.
                write_lines(stack, &tenant(), second(0)..second(1), "round0", "new").await;
            }
            Signal::Table(table) => {
                let batch = rows::batch(table, (100 * self.round..).take(ROWS as usize));
                stack.distributor.write_table(&tenant(), table, batch).await.unwrap();
            }
        }
        self.round += 1;
    }

    /// Flushes, sometimes merges, and waits until the shards have dropped the rows.
    async fn flush(&mut self) {
        let ingester = &self.stack.ingester;
        let manifests = self.stack.source.manifests.of(self.signal);
        let before = manifests.load(&tenant()).await.unwrap();
        ingester.flush_now().await.unwrap();
        if self.random.random_bool(0.4) {
            self.stack.compactor.compact(&tenant()).await.unwrap();
        }
        for shard in ingester.shards_of(&tenant()) {
            let request = UsageRequest {
                tenant: tenant().id().clone(),
                covered: vec![(self.signal, before.covered(shard))],
            };
            while ingester.usage(shard, request.clone()).await.is_ok_and(|heads| heads[0].rows > 0) {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        }
    }

    /// A querier that knows the current manifest, and nothing else.
    async fn querier(&self, store: &Arc<GatedStore>, is_shared: bool) -> Querier {
        let options = ManifestOptions { max_age: Duration::from_secs(600), ..ManifestOptions::default() };
        let manifests = Arc::new(Manifests::new(store.clone(), METRICS, options));
        manifests.of(self.signal).load(&tenant()).await.unwrap();
        let source = DataSource {
            store: store.clone(),
            manifests,
            cache: BlockCache::new(16 << 20),
            ..self.stack.source.clone()
        };
        match is_shared {
            true => sharing(2, &source, &self.stack.limits, &[]).await,
            false => Querier::new(source, self.stack.limits.clone(), QuerierConfig::default()).unwrap(),
        }
    }
}

/// A request, the place of a number or list in its response, and the number or length.
type Read = (String, &'static str, u64);

fn sql(statement: &str, expected: u64) -> Read {
    (format!("/sql q={statement}"), "/0/n", expected)
}

async fn ask(querier: Querier, (request, pointer, _): Read) -> Result<u64, String> {
    let (path, parameter) = request.split_once(' ').unwrap();
    let parameters = parameter
        .replace("$START", &second(0).to_string())
        .replace("$END", &format!("{}.5", second(ROUNDS - 1)));
    let parameters = Vec::from_iter(parameters.split('&').map(|pair| pair.split_once('=').unwrap()));
    let request = Request::get(format!("{path}?{}", serde_urlencoded::to_string(parameters).unwrap()));
    let routes = query_routes(querier.clone(), Arc::default()).nest("/loki", loki_routes(querier));
    let response =
        routes.oneshot(request.extension(Tenants(vec![tenant()])).body(Body::empty()).unwrap()).await;
    let body = to_bytes(response.unwrap().into_body(), usize::MAX).await.unwrap();
    match serde_json::from_slice::<Value>(&body).unwrap_or_default().pointer(pointer) {
        Some(Value::Array(items)) => Ok(items.len() as u64),
        Some(number) => Ok(number.to_string().trim_matches('"').parse().unwrap()),
        None => Err(body.escape_ascii().to_string()),
    }
}

fn check(signal: Signal, reads: &[Read]) {
    // Handlers need a larger stack than a test's thread has.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().thread_stack_size(8 << 20).enable_all().build().unwrap();
    let first = std::env::var("SEXTANT_SEED").map_or(0, |seed| seed.parse().unwrap());
    for seed in first..first + 2 {
        runtime.block_on(Box::pin(check_seed(signal, reads, seed)));
    }
}

async fn check_seed(signal: Signal, reads: &[Read], seed: u64) {
    let folder = tempfile::tempdir().unwrap();
    let config = IngesterConfig {
        shards: 2,
        drop_grace: Duration::ZERO,
        flush_check_interval: Duration::from_millis(10),
        ..IngesterConfig::default()
    };
    let stack = Stack::open_with(folder.path(), config, 1).await;
    let (store, is_shared) = (GatedStore::new(stack.source.store.clone()), seed % 2 == 1);
    let mut writer = Writer { stack, signal, round: 0, random: StdRng::seed_from_u64(seed) };
    writer.write().await;
    writer.flush().await;
    let queriers = store
        .delayed_by(join_all(reads.iter().map(|_| writer.querier(&store, is_shared))), async || {})
        .await;
    writer.write().await;
    let mut round = async || {
        writer.flush().await;
        writer.write().await;
    };
    for _ in 2..ROUNDS {
        round().await;
    }
    let queries =
        queriers.iter().zip(reads).map(|(querier, read)| tokio::spawn(ask(querier.clone(), read.clone())));
    let answers = store.delayed_by(join_all(queries), round).await;
    for ((answer, querier), (request, _, expected)) in answers.into_iter().zip(&queriers).zip(reads) {
        let restarts = counter(querier, "restarts") + counter(querier, "queries_unshared");
        assert_eq!((answer.unwrap(), restarts), (Ok(*expected), 0), "seed {seed}: {request}");
    }
    assert_eq!(queriers.iter().any(|querier| counter(querier, "queries_shared") > 0), is_shared);
    writer.stack.ingester.shutdown().await;
}

#[test]
fn samples_count_once() {
    let reads = [
        (
            "/query query=sum(count_over_time(load[1h])) + count(requests_total)&time=$END".into(),
            "/data/result/0/value/1",
            20 * ROUNDS,
        ),
        ("/series match[]=load&start=$START&end=$END".into(), "/data", 10 * ROUNDS),
        ("/labels start=$START&end=$END".into(), "/data", 5 + ROUNDS),
        sql("select count(*) n from samples where time < to_timestamp($END)", 20 * ROUNDS),
        sql("select count(*) n from samples where round2 = 'yes'", 20),
    ];
    check(Signal::Metrics, &reads);
}

#[test]
fn lines_count_once() {
    let all = r#"query={app=~".+"}&start=$START&end=$END"#;
    let reads = [
        (
            r#"/loki/query query=sum(count_over_time({app=~".+"}[1h]))&time=$END"#.into(),
            "/data/result/0/value/1",
            8 * ROUNDS,
        ),
        (
            format!("/loki/query_range {}", all.replace('}', "} |= `new`")),
            "/data/stats/summary/totalEntriesReturned",
            8 * ROUNDS,
        ),
        (format!("/loki/index/stats {all}"), "/entries", 8 * ROUNDS),
        ("/loki/series start=$START&end=$END".into(), "/data", 4 * ROUNDS),
        sql("select count(*) n from logs where round2 = 'yes'", 8),
    ];
    check(Signal::Logs, &reads);
}

#[test]
fn rows_count_once() {
    for name in ["spans", "profiles", "resources"] {
        let mut reads = vec![
            sql(
                &format!(
                    "select count(*) n from {name} a join {name} b on a.time = b.time where a.time < to_timestamp($END)"
                ),
                ROWS * ROUNDS,
            ),
            sql(&format!("select count(*) - count(distinct time) n from {name}"), 0),
        ];
        reads.push(match name {
            "spans" => sql("select count(*) n from traceql('{} | count() = 4', $START, $END)", ROWS * ROUNDS),
            "resources" => sql(
                "select count(distinct uid) n from resources_at(to_timestamp($END))",
                ROWS * ROUNDS / rows::ROWS_PER_KEY,
            ),
            _ => sql(&format!("select count(*) n from usage where total_rows >= {}", ROWS * ROUNDS), 1),
        });
        check(Signal::Table(Table::named(name).unwrap()), &reads);
    }
}
