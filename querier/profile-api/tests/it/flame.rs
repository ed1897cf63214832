//! Flame graphs of random stacks, read back as Grafana reads them.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use serde_json::{Value, json};
use sextant_profile_api::wire::{FlameGraph, Level};

use crate::fake::{CPU, Client, sample};

/// The self value of each stack, for one side. A node's caller is the one whose interval holds it.
fn stacks(names: &[String], levels: &[Level], width: usize, side: usize) -> BTreeMap<String, i64> {
    let (mut found, mut above) = (BTreeMap::new(), vec![(0..i64::MAX, String::new(), i64::MAX)]);
    for (depth, level) in levels.iter().enumerate() {
        let (mut end, mut nodes) = (0, Vec::new());
        for node in level.values.chunks(width) {
            let (gap, total, own) = (node[3 * side], node[3 * side + 1], node[3 * side + 2]);
            assert!(gap >= 0);
            let start = end + gap;
            end = start + total;
            if total > 0 {
                let caller = above.iter_mut().find(|(x, ..)| x.start <= start && end <= x.end).unwrap();
                caller.2 -= total;
                let name = &names[node[width - 1] as usize];
                let stack = if depth == 0 { String::new() } else { format!("{}{name};", caller.1) };
                assert!(own == 0 || found.insert(stack.clone(), own).is_none(), "{stack} occurs twice");
                nodes.push((start..end, stack, total - own));
            }
        }
        assert!(depth == 0 || above.iter().all(|(.., rest)| *rest == 0), "callees add up");
        above = nodes;
    }
    found
}

async fn graph(client: &Client, request: Value) -> FlameGraph {
    serde_json::from_value(client.call("SelectMergeStacktraces", request).await["flamegraph"].take()).unwrap()
}

#[tokio::test]
async fn graphs_keep_all_values_whatever_the_order_of_samples() {
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..100 {
        let (mut rows, mut expected) = (Vec::new(), [BTreeMap::new(), BTreeMap::new()]);
        for _ in 0..random.random_range(0..40) {
            let depth = random.random_range(0..5);
            let stack: String =
                (0..depth).map(|_| ["a;", "other;", "total;", "z;"][random.random_range(0..4)]).collect();
            let (side, value) = (random.random_range(0..2), random.random_range(1..4));
            *expected[side].entry(stack.clone()).or_insert(0) += value;
            rows.push((["l", "r"][side], stack, value));
        }
        let [client, shuffled] = [(); 2].map(|()| {
            rows.shuffle(&mut random);
            Client::new(rows.iter().map(|(pod, stack, value)| sample(CPU, pod, 0, stack, *value)).collect())
        });
        let request = |pod: &str, limit: usize| json!({"profileTypeID": CPU, "labelSelector": format!("{{k8s.pod.name='{pod}'}}"), "maxNodes": limit});
        for limit in [0, random.random_range(1..12)] {
            let check = |names: &[String], levels: &[Level], width, side: usize| {
                let found = stacks(names, levels, width, side);
                assert_eq!(found.values().sum::<i64>(), expected[side].values().sum::<i64>());
                assert!(limit > 0 || found == expected[side], "{found:?}");
                let nodes = levels[1..].iter().flat_map(|level| level.values.chunks(width));
                assert!(
                    limit == 0 || nodes.filter(|n| names[n[width - 1] as usize] != "other").count() <= limit
                );
            };
            let left = graph(&client, request("l", limit)).await;
            check(&left.names, &left.levels, 4, 0);
            assert_eq!(left, graph(&shuffled, request("l", limit)).await);

            let both = json!({"left": request("l", limit), "right": request("r", limit)});
            let mut diff = client.call("Diff", both.clone()).await;
            assert_eq!(diff, shuffled.call("Diff", both).await);
            let diff: FlameGraph = serde_json::from_value(diff["flamegraph"].take()).unwrap();
            (0..2).for_each(|side| check(&diff.names, &diff.levels, 7, side));
        }
    }
}

#[tokio::test]
async fn deep_stacks_and_extreme_values_are_served() {
    let deep = "f;".repeat(50_000);
    let client = Client::new(vec![
        sample(CPU, "a", 0, &deep, i64::MAX),
        sample(CPU, "a", 0, "g", i64::MAX),
        sample(CPU, "a", 0, "a", i64::MIN),
    ]);
    assert_eq!(graph(&client, json!({"profileTypeID": CPU, "maxNodes": -1})).await.levels.len(), 50_001);
    let (_, folded) = client.get("render", &[("query", CPU), ("from", "0"), ("format", "folded")]).await;
    assert_eq!(
        folded,
        format!("a {}\n{} {max}\ng {max}\n", i64::MIN, deep.trim_end_matches(';'), max = i64::MAX)
    );
}
