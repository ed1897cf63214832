//! Rounds that are divided among generators, with calls that are lost, late or unanswered.

use std::{collections::BTreeMap, mem, sync::Arc};

use bytes::Bytes;
use futures::future::BoxFuture;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind::{Client, Internal, Server};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use sextant_generator::{Generator, Worker, Workers, reset_tenant};
use sextant_limits::TenantLimits;
use sextant_model::TenantId;
use sextant_tables::{attributes::Value, spans::PART_FLAGS};

use crate::{
    rounds::{CALLS, REQUESTS, with},
    world::{START_MS, Sent, World, span},
};

pub struct Team {
    workers: Vec<Worker>,
    fault_ratio: f64,
    rng: Mutex<StdRng>,
    late: Mutex<Vec<Bytes>>,
    responses: Mutex<Vec<Bytes>>,
}

impl Team {
    pub fn new(generators: impl IntoIterator<Item = Generator>, fault_ratio: f64) -> Arc<Self> {
        let workers = generators.into_iter().map(|generator| generator.worker()).collect();
        let (late, responses) = Default::default();
        Arc::new(Self { workers, fault_ratio, rng: StdRng::seed_from_u64(0).into(), late, responses })
    }

    /// Runs the tasks that their senders have given up.
    pub async fn deliver_late(&self) {
        let late = mem::take(&mut *self.late.lock());
        for request in late {
            let _ = self.workers[0].serve(request).await;
        }
    }

    /// The spans that the workers have counted.
    pub fn spans(&self) -> usize {
        let spans = |response: &Bytes| {
            let json = zstd::decode_all(&response[..]).unwrap();
            serde_json::from_slice::<serde_json::Value>(&json).unwrap()["spans"].as_u64()
        };
        self.responses.lock().iter().filter_map(spans).sum::<u64>() as usize
    }
}

impl Workers for Team {
    fn addresses(&self) -> Vec<String> {
        (0..self.workers.len()).map(|index| index.to_string()).collect()
    }

    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> BoxFuture<'a, Result<Bytes, String>> {
        let [is_late, is_cut] = [(); 2].map(|()| self.rng.lock().random_bool(self.fault_ratio));
        Box::pin(async move {
            if is_late {
                self.late.lock().push(request);
                return Err("timed out".to_owned());
            }
            let response = self.workers[address.parse::<usize>().unwrap()].serve(request).await?;
            self.responses.lock().push(response.clone());
            Ok(response.slice(..response.len() - usize::from(is_cut)))
        })
    }
}

/// A trace whose count depends on what a checkpoint remembers, with the calls and edges that it must give.
fn story(number: usize, trace: u128) -> (Vec<Sent>, &'static [&'static str], &'static [&'static str]) {
    let text = |sent, key, value| with(sent, key, Value::String(value));
    let call = |peer| text(span("web/shop", Client, trace, 1, 0), "peer.service", peer);
    let counted = |sent| with(sent, "sextant.metrics.counted", Value::Bool(true));
    let pod = |kind, id| span("mesh/shop/eu/mesh-0", kind, trace, id, id - 1);
    let mut part = span("job", Internal, trace, 1, 0);
    let whole = part.clone();
    (part.1.flags, part.1.status.get_or_insert_default().code) = (PART_FLAGS, 2);
    match number {
        0 => (
            vec![call("cart"), span("cart/shop", Server, trace, 2, 1)],
            &["web UNSET", "cart UNSET"],
            &["cart shop -"],
        ),
        1 => (vec![call("auth")], &["web UNSET"], &["auth shared virtual_node"]),
        2 => (vec![call("nginx"), counted(span("nginx", Server, trace, 2, 1))], &["web UNSET"], &[]),
        3 => (vec![whole, part], &["job ERROR"], &[]),
        4 => (
            vec![pod(Server, 1), pod(Client, 2), pod(Server, 3)],
            &["mesh UNSET"; 2],
            &["mesh shop virtual_node"],
        ),
        5 => (
            vec![text(span("cart/shop", Server, trace, 1, 0), "net.peer.ip", "10.0.0.1")],
            &["cart UNSET"],
            &[],
        ),
        6 => (
            vec![
                counted(text(call("cart"), "sextant.edge.source", "10.0.0.1")),
                span("auth/shared", Internal, trace, 2, 0),
            ],
            &["auth UNSET"],
            &[],
        ),
        _ => (vec![whole, pod(Server, 1)], &["job UNSET", "mesh UNSET"], &["mesh shop virtual_node"]),
    }
}

#[tokio::test]
async fn peers_parts_and_sidecars_count_once_in_divided_rounds() {
    for seed in 0..8 {
        let (rng, mut world) = (&mut StdRng::seed_from_u64(seed), World::new(4, TenantLimits::default()));
        for shard in &world.shards.0[2..] {
            shard.lock().added_ms = (seed % 2 == 1).then_some(START_MS + 1);
        }
        let team = Team::new((0..=seed % 3).map(|_| world.generator()), 0.1);
        let mut generator = world.generator().with_workers(team.clone()).dividing_all();
        let [mut calls, mut edges] = [(); 2].map(|()| BTreeMap::<String, f64>::new());
        world.send(&[span("first", Internal, 1, 1, 0)]);
        world.run(&mut generator, 0).await;
        calls.insert("first STATUS_CODE_UNSET".to_owned(), 1.0);
        // The first stories introduce a service and a client, and the last take the corrections.
        for (numbers, traces) in [(6..7, 1), (0..6, 80), (7..8, 30)] {
            let mut all = Vec::new();
            for _ in 0..traces {
                let (spans, of_calls, of_edges) = story(rng.random_range(numbers.clone()), rng.random());
                all.extend(spans);
                of_calls
                    .iter()
                    .for_each(|key| *calls.entry(key.replace(' ', " STATUS_CODE_")).or_default() += 1.0);
                of_edges.iter().for_each(|key| *edges.entry((*key).to_owned()).or_default() += 1.0);
            }
            all.iter_mut().for_each(|(_, span)| span.start_time_unix_nano += rng.random_range(0..4_000_000));
            all.shuffle(rng);
            for part in all.chunks(20) {
                world.send(part);
                world.run(&mut generator, 500).await;
            }
        }
        world.run(&mut generator, 20_000).await;
        for name in [CALLS, "traces_spanmetrics_latency_count"] {
            assert_eq!(world.sum_by(name, &["service", "status_code"]), calls, "seed {seed}: {name}");
        }
        assert_eq!(
            world.sum_by(REQUESTS, &["server", "server_namespace", "connection_type"]),
            edges,
            "seed {seed}"
        );
        assert!(team.spans() > 0, "seed {seed}");
    }
}

#[tokio::test]
async fn a_late_write_has_its_exemplar_unless_the_tenant_was_deleted() {
    for is_deleted in [false, true] {
        let mut world = World::new(1, TenantLimits::default());
        let team = Team::new([(); 4].map(|()| world.generator()), 1.0);
        world.send(&[span("a", Internal, 0xab, 1, 0)]);
        world.run(&mut world.generator().with_workers(team.clone()).dividing_all(), 0).await;
        let mut expected = mem::take(&mut *world.sink.0.lock());
        if is_deleted {
            reset_tenant(&world.manifests, &TenantId::anonymous(), true).await.unwrap();
            expected = Default::default();
        }
        team.deliver_late().await;
        let stored = world.sink.0.lock();
        assert_eq!((&stored.samples, &stored.exemplars), (&expected.samples, &expected.exemplars));
    }
}

#[tokio::test]
async fn a_bad_task_names_its_fault() {
    let worker = World::new(1, TenantLimits::default()).generator().worker();
    assert!(worker.serve("plain text".into()).await.unwrap_err().contains("malformed"));
    for (tenant, kind, fault) in [
        ("a", r#"{"Sing":{}}"#, "unknown variant"),
        ("a", r#"{"Write":{"family":4,"time_ms":1}}"#, "unknown family 4"),
        ("a", r#"{"Count":{"shards":[0]}}"#, "missing field"),
        ("../a", r#"{"Count":{"shards":[0]}}"#, "tenant"),
    ] {
        let json = format!(r#"{{"tenant":"{tenant}","version":1,"kind":{kind}}}{{}}"#);
        let error = worker.serve(zstd::encode_all(json.as_bytes(), 1).unwrap().into()).await.unwrap_err();
        assert!(error.contains(fault), "{error}");
    }
}
