//! Sampled spans count by their weight.

use std::collections::BTreeMap;

use opentelemetry_proto::tonic::trace::v1::span::SpanKind::{Client, Server};
use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use sextant_limits::TenantLimits;
use sextant_tables::attributes::Value;

use crate::{
    rounds::{CALLS, REQUESTS, with},
    workers::Team,
    world::{Sent, World, span},
};

const WEIGHTS: [(&str, f64); 5] = [
    ("", 1.0),
    ("ot=th:0", 1.0),
    ("ot=th:4", 4.0 / 3.0),
    ("ot=th:b3333333333333", 1.0 / 0.3),
    ("a=1,ot=th:ff", 256.0),
];

fn sampled(mut sent: Sent, state: &str) -> Sent {
    sent.1.trace_state = state.to_owned();
    sent
}

#[track_caller]
fn assert_sum(world: &World, name: &str, expected: f64) {
    assert!((world.sum(name) - expected).abs() < 1e-6, "{name} is {}, not {expected}", world.sum(name));
}

#[tokio::test]
async fn weights_add_up_across_restarts_flushes_and_workers() {
    for seed in 0..4 {
        let (rng, mut world) = (&mut StdRng::seed_from_u64(seed), World::new(3, TenantLimits::default()));
        let (mut all, mut expected) = (Vec::new(), BTreeMap::<&str, f64>::new());
        for _ in 0..60 {
            let (trace, has_failed) = (rng.random(), rng.random_bool(0.3));
            let [client, server, lone] = [(); 3].map(|()| *WEIGHTS.choose(rng).unwrap());
            let mut served = sampled(span("cart", Server, trace, 2, 1), server.0);
            served.1.status.get_or_insert_default().code = 2 * i32::from(has_failed);
            let alone = |kind, id, key, value| {
                sampled(with(span("web", kind, trace, id, 0), key, Value::String(value)), lone.0)
            };
            all.extend([sampled(span("web", Client, trace, 1, 0), client.0), served]);
            all.extend([
                alone(Client, 3, "peer.service", "bank"),
                alone(Server, 4, "http.user_agent", "kube-probe/1"),
            ]);
            let (calls, pair) = (client.1 + server.1 + lone.1, client.1.max(server.1));
            for (name, weight) in [
                (CALLS, calls),
                ("traces_spanmetrics_latency_count", calls),
                ("traces_spanmetrics_latency_sum", calls * 0.01),
                ("traces_spanmetrics_unsampled_total", calls - 3.0),
                ("traces_spanmetrics_probes_total", lone.1),
                (REQUESTS, pair + lone.1),
                ("traces_service_graph_request_server_seconds_count", pair + lone.1),
                ("traces_service_graph_request_failed_total", pair * f64::from(has_failed)),
                ("traces_service_graph_request_errors_total", pair * f64::from(has_failed)),
            ] {
                *expected.entry(name).or_default() += weight;
            }
        }
        all.shuffle(rng);
        let team = Team::new([world.generator()], 0.1);
        for of_process in all.chunks(60) {
            let mut generator = world.generator().with_workers(team.clone()).dividing_all();
            for of_round in of_process.chunks(15) {
                world.send(of_round);
                world.flush(rng.random_range(0..3)).await;
                world.run(&mut generator, 500).await;
            }
        }
        world.run(&mut world.generator(), 20_000).await;
        assert!(team.spans() > 0);
        expected.into_iter().for_each(|(name, sum)| assert_sum(&world, name, sum));
        assert!(world.sink.0.lock().samples.values().all(|samples| samples.values().is_sorted()));
    }
}

#[tokio::test]
async fn a_sidecar_that_is_found_late_is_corrected_by_its_weight() {
    for workers in 0..2 {
        let mut world = World::new(2, TenantLimits::default());
        let team = Team::new((0..workers).map(|_| world.generator()), 0.0);
        let mut generator = world.generator().with_workers(team).dividing_all();
        for (kind, trace, id, state) in
            [(Server, 1, 2, "ot=th:4"), (Client, 1, 1, ""), (Server, 2, 1, ""), (Server, 3, 1, "ot=th:c")]
        {
            world.send(&[sampled(span("mesh/shop/eu/mesh-0", kind, trace, id, id - 1), state)]);
            world.run(&mut generator, 500).await;
        }
        assert_sum(&world, CALLS, 6.0);
        assert_sum(&world, "traces_spanmetrics_latency_count", 6.0);
    }
}
