//! The diagnosis of the fixed worlds, and what must not change it in drawn ones.

use sextant_checks::Harm;
use sextant_worlds::{Sampling, World};

#[test]
fn the_fixed_worlds_are_diagnosed_exactly() {
    let mut wrong = String::new();
    for name in World::names() {
        let world = World::named(name, 0).unwrap();
        let answer = world.answer(false);
        let marks = world.judge(&answer);
        if !marks.is_right() || marks.apart == Some(false) {
            wrong += &format!("{name}: {world}{answer}");
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn a_slow_node_explains_the_added_latency_with_and_without_an_alert() {
    let world = World::named("slow-node-amid-noise", 1).unwrap();
    for is_alerted in [false, true] {
        let verdict = world.verdict(is_alerted);
        let [only] = &verdict.findings[..] else { panic!("{verdict:#?}") };
        assert_eq!((&only.finding.object, &only.finding.change), (&world.culprits()[0], &None));
        assert_eq!(only.account.symptom.as_ref().map(|symptom| symptom.harm), Some(Harm::Latency));
        assert!(only.account.share > Some(0.8), "{only:#?}");
        assert!(verdict.standing.iter().any(|old| old.finding.object.name == "extra"), "{verdict:#?}");
    }
}

/// If a world's first finding is right, so is that of its variant, provided that the incident can still be detected.
fn assert_invariant(vary: impl Fn(World, u64) -> Option<World>) {
    let diagnose = |world: &World| {
        let answer = world.answer(false);
        let marks = world.judge(&answer);
        (marks.first.or(marks.quiet) == Some(true), answer)
    };
    let worlds = sextant_testkit::cases(4, 8);
    let (mut checked, mut changed) = (0, String::new());
    for seed in 0..10 * worlds {
        let world = World::draw(seed);
        let variant = vary(world.clone(), seed)
            .filter(|variant| variant.culprits().len() < 2 && variant.is_detectable());
        let Some(variant) = variant.filter(|_| diagnose(&world).0) else { continue };
        let (is_right, answer) = diagnose(&variant);
        if !is_right {
            changed += &format!("{seed}: {variant}{answer}");
        }
        checked += 1;
        if checked == worlds {
            break;
        }
    }
    assert!(checked == worlds && changed.is_empty(), "of {checked} worlds, these changed:\n{changed}");
}

#[test]
fn unrelated_faults_do_not_change_the_first_finding() {
    assert_invariant(|world, _| (!world.culprits().is_empty()).then(|| world.with_unrelated_faults()));
}

#[test]
fn ten_times_the_traffic_does_not_change_the_first_finding() {
    // A busy world would take seconds.
    assert_invariant(|world, _| {
        (!world.kinds().contains(&"traffic: high".to_owned())).then(|| world.with_traffic(10.0))
    });
}

#[test]
fn other_names_do_not_change_the_first_finding() {
    assert_invariant(|world, _| Some(world.with_other_names()));
}

#[test]
fn sampling_does_not_change_the_first_finding() {
    assert_invariant(|world, seed| {
        let (share, stated) = (0.2, seed % 4 < 2);
        world.with_sampling(
            [Sampling::Head { share, stated }, Sampling::Tail { share, stated }][seed as usize % 2],
        )
    });
}
