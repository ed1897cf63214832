//! Limits on series.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use sextant_model::Labels;
use sextant_shares::{Entries, LabelSets, Quota, Source, Terms};

use crate::{deal, teams};

#[derive(Default)]
struct Head(Vec<Labels>);

impl Entries for Head {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn labels(&self, position: usize) -> Option<&[u8]> {
        Some(self.0[position].as_bytes())
    }
}

const LIMIT: usize = 3000;

/// Team 0 floods. Returns whether the others got their max-min shares, if the shard knows this many teams.
fn others_get_their_shares(seed: u64, known: usize) -> bool {
    let (mut rng, teams) = (StdRng::seed_from_u64(seed), teams(known));
    let count = rng.random_range(1..6);
    let mut demands = vec![3 * LIMIT];
    demands.extend((0..count).map(|_| rng.random_range(1..LIMIT * 3 / 4 / (count + 1))));
    let mut arrivals = Vec::from_iter(demands.iter().enumerate().flat_map(|(team, n)| vec![team; *n]));
    if rng.random() {
        arrivals.shuffle(&mut rng);
    }
    let (clusters, namespaces) = ([1, 1, 500][seed as usize % 3], [1, 30, 1000, 9000][seed as usize % 4]);
    let (mut head, mut quota, mut got) = (Head::default(), Quota::default(), vec![0; demands.len()]);
    for team in arrivals {
        let spread = if team == 0 { [clusters, namespaces] } else { [1, 2] };
        let [cluster, namespace] = spread.map(|count| rng.random_range(0..count).to_string());
        let namespace = format!("t{team}-{namespace}");
        let labels = Labels::from_pairs([("cluster", &*cluster), ("namespace", &*namespace)]).unwrap();
        let reached = (head.count() >= LIMIT).then_some(LIMIT);
        if quota.admit(&head, labels.as_bytes(), teams.of([&cluster, &namespace]), reached) {
            head.0.push(labels);
            got[team] += 1;
        }
    }
    assert!(head.count() <= 2 * LIMIT);
    got[1..] == deal(&demands, LIMIT)[1..]
}

#[test]
fn a_team_gains_nothing_from_many_namespaces_or_clusters() {
    (0..48).for_each(|seed| assert!(others_get_their_shares(seed, 6), "seed {seed}"));
    assert!(!(0..48).all(|seed| others_get_their_shares(seed, 0)), "these arrivals need no teams");
}

#[test]
fn label_sets_admit_what_counting_all_series_would() {
    type Set = BTreeMap<String, String>;
    let mut rng = StdRng::seed_from_u64(1);
    let random_set = |rng: &mut StdRng| -> Set {
        let pair =
            |name: &str| Some((name.to_owned(), (*["", "x", "y"].get(rng.random_range(0..5))?).to_owned()));
        ["a", "b", "c"].into_iter().filter_map(pair).collect()
    };
    let mut rejected = 0;
    for _ in 0..100 {
        let versions: [BTreeMap<Set, u64>; 3] =
            [(); 3].map(|()| (0..4).map(|_| (random_set(&mut rng), rng.random_range(0..12))).collect());
        let (mut head, mut quota) = (Head::default(), Quota::default());
        for _ in 0..60 {
            let (sets, mut terms) = (&versions[rng.random_range(0..3)], Terms::default());
            terms.label_sets = LabelSets::new(sets.keys().cloned()).encoded().to_vec();
            terms.max_series = sets.values().copied().collect();
            quota.begin(&Terms::parse(&terms.to_bytes()).unwrap(), Source::Samples);

            let has = |set: &Set, labels: &Labels| {
                !set.is_empty() && set.iter().all(|(name, value)| labels.get(name).unwrap_or("") == value)
            };
            let counts = |set: &Set, labels: &Labels| {
                has(set, labels) || set.is_empty() && !sets.keys().any(|other| has(other, labels))
            };
            let labels = Labels::from_pairs(random_set(&mut rng).iter().map(|(n, v)| (&**n, &**v))).unwrap();
            let is_full = sets.iter().any(|(set, &limit)| {
                let held = head.0.iter().filter(|held| counts(set, held)).count() as u64;
                limit > 0 && held >= limit && counts(set, &labels)
            });
            assert_eq!(quota.admit(&head, labels.as_bytes(), 0, None), !is_full, "{sets:?} {labels:?}");
            rejected += usize::from(is_full);
            head.0.extend((!is_full).then_some(labels));
        }
    }
    assert!(rejected > 500);
}

/// Adds series until one is rejected, and returns their number.
fn fill((head, quota): &mut (Head, Quota), namespace: &str, metric: &str) -> usize {
    let labels = Labels::from_pairs([("__name__", metric), ("namespace", namespace)]).unwrap();
    let before = head.count();
    while quota.admit(head, labels.as_bytes(), 0, (head.count() >= LIMIT).then_some(LIMIT)) {
        head.0.push(labels.clone());
    }
    head.count() - before
}

#[test]
fn a_full_namespace_stores_what_alerts_need_at_no_cost_to_others() {
    let [mut alerting, mut plain] = <[(Head, Quota); 2]>::default();
    assert_eq!([&mut alerting, &mut plain].map(|shard| fill(shard, "shop", "m")), [LIMIT; 2]);
    for (source, metrics, room) in [
        (Source::Lines, &["up"][..], 0),
        (Source::Samples, &["m", "uptime", "up_seconds", "job:requests"], 0),
        (
            Source::Derived,
            &["recorded", "traces_spanmetrics_calls_total", "ALERTS_FOR_STATE", "sextant:requests"],
            LIMIT / 8,
        ),
        (Source::Samples, &["kube_pod_info", "up"], LIMIT / 8),
    ] {
        alerting.1.begin(&Terms::default(), source);
        for metric in metrics {
            assert_eq!(fill(&mut alerting, "shop", metric), room, "{metric}");
        }
    }
    assert_eq!(fill(&mut alerting, "bank", "m"), fill(&mut plain, "bank", "m"));
}

#[test]
fn a_full_label_set_stores_what_alerts_need() {
    let (mut shard, mut terms) = (<(Head, Quota)>::default(), Terms::default());
    terms.label_sets = LabelSets::new(std::iter::once(BTreeMap::new())).encoded().to_vec();
    terms.max_series = vec![80];
    shard.1.begin(&terms, Source::Samples);
    assert_eq!(["m", "ALERTS", "m"].map(|metric| fill(&mut shard, "shop", metric)), [80, 10, 0]);
}

#[test]
fn the_limit_is_exact_for_a_sender_without_namespaces() {
    let mut shard = <(Head, Quota)>::default();
    shard.1.begin(&Terms::default(), Source::Samples);
    assert_eq!(fill(&mut shard, "", "up"), LIMIT);
}

#[test]
fn a_fleet_far_above_its_limit_stays_bounded_and_keeps_up() {
    const CLUSTERS: usize = 200;
    let (mut head, mut quota) = <(Head, Quota)>::default();
    quota.begin(&Terms::default(), Source::Samples);
    for cluster in (0..CLUSTERS).map(|n| n.to_string()) {
        let mut add = |metric| {
            let labels = Labels::from_pairs([("__name__", metric), ("cluster", &*cluster)]).unwrap();
            let fits = quota.admit(&head, labels.as_bytes(), 0, (head.count() >= LIMIT).then_some(LIMIT));
            head.0.extend(fits.then_some(labels));
            fits
        };
        while add("m") {}
        assert!(add("kube_pod_info") && add("up"), "{cluster}");
    }
    assert!(head.count() <= 2 * LIMIT + 2 * CLUSTERS);
}
