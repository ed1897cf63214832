//! A newly started querier answers in a few round trips to the store, however many blocks and tenants there are.

use std::sync::Arc;

use sextant_model::TenantId;
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_storage::{BlockCache, METRICS, Manifests};

use super::{
    data::{now_s, write_lines, write_rows, write_samples},
    gate::{GatedStore, ran_alone},
    sql_of,
};
use crate::stack::Stack;

#[tokio::test]
async fn every_signal_takes_at_most_ten_rounds() {
    if ran_alone() {
        return;
    }
    let (stack, end) = (Stack::start(1).await, now_s());
    let statements = [
        format!("select sum(value) from promql('sum_over_time(load{{job=\"x\", pod=~\".*2\"}}[1h])', {end})"),
        "select count(*), sum(value) from samples".into(),
        "select count(*) from logs where line like '%needle%'".into(),
        "select count(*), max(name) from spans".into(),
        "select count(*) from traceql('{ duration > 0 }', 1699990000, 1700010000)".into(),
        "select count(stack) from profiles".into(),
        "select count(*), max(reason) from events".into(),
        "select count(*) from resources_at(now())".into(),
    ];
    let mut all = Vec::new();
    let tenants = ["a", "b", "c", "d"].map(|name| TenantId::new(name).unwrap().unrestricted());
    for (blocks, tenants) in [(0..2, &tenants[..1]), (2..24, &tenants[..1]), (24..28, &tenants[..])] {
        for (block, tenant) in blocks.zip(tenants.iter().cycle()) {
            let seconds = end - 1000 + block * 5..end - 995 + block * 5;
            write_samples(&stack, tenant, seconds.clone(), "extra").await;
            write_lines(&stack, tenant, seconds, "extra", "needle").await;
            write_rows(&stack, tenant, block as u64 * 10..block as u64 * 10 + 10).await;
            stack.ingester.flush_now().await.unwrap();
        }
        for statement in &statements {
            let expected = sql_of(&stack.querier, tenants, statement).await.unwrap();
            let store = GatedStore::new(stack.source.store.clone());
            let manifests = Arc::new(Manifests::new(store.clone(), METRICS, Default::default()));
            let cache = BlockCache::new(64 << 20);
            let source = DataSource { store: store.clone(), manifests, cache, ..stack.source.clone() };
            let cold = Querier::new(source, stack.limits.clone(), QuerierConfig::default()).unwrap();
            let (found, rounds) = store.run(Box::pin(sql_of(&cold, tenants, statement))).await;
            assert_eq!(found.unwrap(), expected, "{statement}");
            all.push((statement, rounds));
        }
    }
    // The manifest takes two.
    assert!(all.iter().all(|(_, rounds)| (3..=10).contains(rounds)), "{all:?}");
    let (few, many) = all.split_at(statements.len());
    assert!(few.iter().cycle().zip(many).all(|(few, many)| many.1 <= few.1 + 1), "{all:?}");
}
