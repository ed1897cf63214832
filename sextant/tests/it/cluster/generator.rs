//! Compactors divide a large tenant's span metrics, over mutual TLS.

use sextant_security::Role;

use super::{Authority, Cluster};
use crate::{
    ledger::{eventually, metric},
    span_metrics::{CALLS, CLIENT, EDGES, SERVER, expect, send},
};

/// Enough for a round to be divided.
const TRACES: u32 = 5_000;

#[test]
fn a_large_tenant_is_divided_and_outlives_a_worker() {
    let mut cluster = Cluster::new(1, &["--cluster.replication=1", "--generator.interval=300ms"]);
    let authority = Authority::new(cluster.folder.path(), "ca");
    let names = ["compactor-1", "compactor-2"];
    for name in names {
        cluster.add(name, "compactor", vec!["--generator.listen=127.0.0.1:0".to_owned()]);
        cluster.certify(&authority, name, Role::Compactor);
    }
    for (name, role) in
        [("ingester-0", Role::Ingester), ("distributor-0", Role::Distributor), ("querier-0", Role::Querier)]
    {
        cluster.certify(&authority, name, role);
    }
    cluster.start_all_but(&["compactor", "distributor-1", "querier-1"]);
    let mut sent = 0;
    let mut count_more = |cluster: &Cluster| {
        for kind in [SERVER, CLIENT] {
            send(cluster.get("distributor-0"), kind, sent + 1..=sent + TRACES);
        }
        sent += TRACES;
        expect(cluster.get("querier-0"), CALLS, &[("cart", sent.into()), ("web", sent.into())]);
        expect(cluster.get("querier-0"), EDGES, &[("web cart", sent.into())]);
    };
    let worker = eventually("a compactor works for the other", || {
        count_more(&cluster);
        let has_worked = |name: &&str| metric(cluster.get(name), "sextant_generator_tasks_total") > 0.0;
        names.into_iter().find(has_worked).ok_or(String::new())
    });
    cluster.kill(worker);
    count_more(&cluster);
}
