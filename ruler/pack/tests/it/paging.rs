//! When the rules page for simulated services. `sextant-paging` measures the same with more phases and a whole week.

use sextant_paging::{Convention, Effect, Incident, Rules, Timing, Trial, Week, lone_failures};
use sextant_testkit::cases;

type Set = (&'static str, &'static [Convention]);

/// Quick runs have one convention, since each adds rules.
fn sets() -> Vec<Set> {
    let is_quick = |(name, _): &Set| *name == "micrometer";
    Convention::SETS.into_iter().filter(|set| cases(is_quick(set), true)).collect()
}

fn play(effect: Effect, duration: f64, sets: &[Set]) -> Vec<Trial> {
    let history = if matches!(effect, Effect::Slower(_)) { 360.0 } else { 60.0 };
    let incident = Incident { effect, history, duration, onsets: cases(1, 4), delays: cases(2, 4), seed: 1 };
    incident.play(&Rules::Builtin, sets).unwrap()
}

#[test]
fn a_large_fault_pages_once_and_in_time() {
    for (effect, allowed) in [(Effect::Failing(0.4), 120.0), (Effect::Slower(10.0), 300.0)] {
        for trial in play(effect, allowed, &sets()) {
            let own = trial.pages.iter().filter(|(_, page)| page.label("workload") == trial.workload);
            assert!((0.0..=allowed).contains(&trial.wait()) && own.count() == 1, "{effect:?}: {trial:?}");
        }
    }
}

#[test]
fn senders_that_use_the_whole_allowance_page_in_time() {
    let (effect, onsets, delays) = (Effect::Failing(0.4), cases(1, 4), cases(2, 4));
    let incident = Incident { effect, history: 60.0, duration: 120.0, onsets, delays, seed: 1 };
    for trial in
        incident.play_timed(&Rules::Builtin, &sets(), Timing { delivery: 15.0, ..Timing::default() }).unwrap()
    {
        assert!((0.0..=120.0).contains(&trial.wait()), "{trial:?}");
    }
}

/// OpenTelemetry's SDKs export once a minute, and a late sample leaves a half minute empty too.
#[test]
fn a_page_keeps_stating_the_true_share_between_samples() {
    let (effect, onsets, delays) = (Effect::Failing(0.4), cases(1, 2), cases(2, 3));
    let incident = Incident { effect, history: 240.0, duration: 240.0, onsets, delays, seed: 1 };
    for timing in [Timing { interval: 60.0, delivery: 5.0 }, Timing { interval: 30.0, delivery: 15.0 }] {
        for trial in incident.play_timed(&Rules::Builtin, &sets(), timing).unwrap() {
            let mut shares = trial.pages.iter().flat_map(|(_, page)| &page.values);
            assert!(
                trial.wait().is_finite() && shares.all(|share| (share - 0.4).abs() < 0.12),
                "{timing:?}: {trial:?}"
            );
        }
    }
}

#[test]
fn the_wait_shrinks_as_the_harm_grows() {
    let failing: Vec<_> =
        cases(vec![0.4, 1.0], vec![0.1, 0.4, 1.0]).into_iter().map(Effect::Failing).collect();
    let slower = [10.0, 100.0].map(Effect::Slower).to_vec();
    for effects in [failing].into_iter().chain(cases(None, Some(slower))) {
        let total = |effect: &Effect| {
            play(*effect, cases(120.0, 660.0), &sets()[..1]).iter().map(Trial::wait).sum::<f64>()
        };
        let waits = Vec::from_iter(effects.iter().map(total));
        assert!(waits[0].is_finite() && waits.is_sorted_by(|a, b| a > b), "{effects:?}: {waits:?}");
    }
}

#[test]
fn one_failed_request_does_not_page() {
    let outcome = lone_failures(&Rules::Builtin, &sets(), 1).unwrap();
    assert!(outcome.requests > 0 && outcome.pages.is_empty(), "{outcome:?}");
}

#[test]
fn rollouts_thin_traffic_long_requests_and_brief_spikes_do_not_page() {
    let week = Week { services: cases(10, 100), days: 1, day: cases(900.0, 3600.0), seed: 1 };
    let outcome = week.play(&Rules::Builtin, &sets()).unwrap();
    assert!(outcome.requests > 0 && outcome.pages.is_empty(), "{outcome:?}");
}
