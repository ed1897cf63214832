//! The scope and the hints of a read reach the ingester.

use sextant_model::ScopedTenant;
use sextant_shard::{LogHints, LogSelect, SelectRequest, ShardClient as _, ShardId};

use crate::nodes::*;

#[tokio::test]
async fn the_ingester_gets_the_scope_and_the_hints() {
    let (cluster, shard) = (Cluster::start().await, ShardId(0));
    let (client, tenant) = (cluster.client(Some(1)), ScopedTenant::from_qualified("a{/b}").unwrap());
    client.select(shard, SelectRequest { tenant: tenant.clone(), ..everything() }).await.unwrap();
    let hints = LogHints { any_of: vec![vec!["a".to_owned(), "b".to_owned()]], limit: 7, newest: true };
    let select = LogSelect { hints: hints.clone(), ..LogSelect::new(tenant.clone(), Vec::new(), (0, 9)) };
    client.log_lines(shard, select).await.unwrap();

    let state = cluster.state.lock();
    assert_eq!(state.seen[0].tenant.scope(), tenant.scope());
    assert_eq!(state.seen_lines[0].tenant.scope(), tenant.scope());
    assert_eq!(state.seen_lines[0].hints, hints);
}
