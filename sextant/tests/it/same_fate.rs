//! A record meets the same fate, whoever sends it: generated records and policies on every protocol, against a model.
//!
//! `SEXTANT_SEED` chooses the input, and `SEXTANT_BIN` another binary to test. With `SEXTANT_RELEASED_BIN`, that binary
//! stores the rows that the upgrade finds.

mod checks;
mod model;
mod senders;
mod site;
mod wire;

use std::{env, fs};

use serde_json::json;
use sextant_testkit::{Mutator, cases};

use self::{
    checks::Trial,
    model::{
        Action, DROPS, MASKS, Matcher,
        Name::{self, Level, Namespace, Route},
        Record, Retention, Rules, Selector, Signal,
    },
    senders::{COLLECTORS, EDGES, OTHERS, UNLABELLED},
    site::{Site, program},
};

const SINGLE: &[&str] = &["all"];
const CLUSTER: &[&str] = &["distributor", "ingester", "ingester", "ingester", "compactor", "querier"];
const RECORDS: usize = 9;
const PERIODS_DAYS: [i64; 3] = [1, 3, 365];

fn seed() -> u64 {
    env::var("SEXTANT_SEED").map_or(1, |seed| seed.parse().unwrap())
}

fn start(roles: &[&str]) -> Trial {
    let mut site = Site::new();
    site.start(&program("SEXTANT_BIN"), roles);
    Trial::new(site, seed())
}

fn in_namespace(namespace: &'static str, more: &[Matcher]) -> Selector {
    Selector([&[Matcher::is(Namespace, namespace)], more].concat())
}

/// The first rounds have the rules that everyone writes first. Three rounds have all masks.
fn draw_rules(random: &mut Mutator<'_>, round: usize) -> Rules {
    let mut of_text = match round {
        0 => vec![
            (in_namespace("shop", &[Matcher::is_not(Level, "error")]), Action::Drop),
            (in_namespace("prod", &[]), DROPS[1]),
            (in_namespace("dev", &[]), DROPS[2]),
        ],
        1 => vec![
            (Selector(vec![Matcher::is(Level, "debug").spelled(1)]), Action::Drop),
            (in_namespace("dev", &[Matcher::is_not(Route, "/pay").spelled(1)]), Action::Drop),
        ],
        _ => Vec::from(
            [Action::Drop, *random.pick(&DROPS)].map(|drop| (Selector::draw(random, &Name::ALL), drop)),
        ),
    };
    for mask in &MASKS[round % 3 * 3..][..3] {
        let selector = if round < 3 { Selector::default() } else { Selector::draw(random, &Name::ALL) };
        of_text.insert(random.below(of_text.len() + 1), (selector, *mask));
    }
    let part = *random.pick(&Name::PLACE);
    Rules { of_text, of_series: Some((part, part.values()[random.below(2)])) }
}

fn usual_retention() -> Retention {
    Retention { rules: vec![(in_namespace("prod", &[]), 365), (in_namespace("dev", &[]), 1)], days: 3 }
}

fn draw_retention(random: &mut Mutator<'_>, round: usize) -> Retention {
    match round {
        0 => usual_retention(),
        1 => {
            let errors = Selector(vec![Matcher::is(Level, "error")]);
            let noise = in_namespace("shop", &[Matcher::is_not(Route, "/pay")]);
            Retention { rules: vec![(errors, 365), (noise, 1)], days: 3 }
        }
        _ => {
            let rules = (0..3).map(|_| (Selector::draw(random, &Name::ALL), *random.pick(&PERIODS_DAYS)));
            Retention { rules: rules.collect(), days: *random.pick(&PERIODS_DAYS) }
        }
    }
}

fn ingest(trial: &mut Trial, rounds: usize) {
    let senders = [COLLECTORS, OTHERS, UNLABELLED].concat();
    trial.check_bytes(&senders);
    trial.write_new(&senders, RECORDS, &Rules::default());
    trial.check_selection();
    let policies = Vec::from_iter((0..3 * rounds).map(|round| draw_rules(&mut trial.random, round)));
    for (round, rules) in policies.iter().enumerate() {
        if round == rounds {
            trial.compact();
        }
        trial.preview_rules(rules);
    }
    for rules in &policies[..rounds] {
        if trial.site.set_limits(&rules.limits()) {
            trial.write_new(&senders, RECORDS, rules);
        }
    }
    trial.check_counts();
    trial.check_selection();
    trial.check_scope();
}

fn remove(trial: &mut Trial, rounds: usize) {
    let senders = [COLLECTORS, OTHERS, UNLABELLED, EDGES].concat();
    trial.site.set_limits(&json!({}));
    for round in 0..rounds {
        trial.write_new(&senders, RECORDS, &Rules::default());
        let retention = draw_retention(&mut trial.random, round);
        for (selector, _) in &retention.rules {
            trial.preview_retention(selector, 1);
        }
        if trial.site.set_limits(&retention.limits()) {
            trial.check_expiry("retention", &retention, |record| retention.expires(record));
        }
    }
    trial.write_new(&senders, RECORDS, &Rules::default());
    trial.delete(&in_namespace("prod", &[Matcher::is(Route, "/healthz")]));
    trial.delete(&in_namespace("shop", &[Matcher::is_not(Level, "error")]));
    trial.delete(&in_namespace("dev", &[Matcher::is_not(Route, "/pay")]));
    for _ in 0..rounds {
        let selector = Selector::draw(&mut trial.random, &Name::ALL);
        trial.delete(&selector);
    }
    trial.compact();
    trial.check_gone("after the compaction of deletions", "", |_| false);
}

#[test]
fn records_are_stored_masked_and_counted_alike() {
    let mut trial = start(SINGLE);
    ingest(&mut trial, cases(4, 12));
    trial.site.assert_no_differences(seed());
}

#[test]
fn records_expire_and_are_deleted_alike() {
    let mut trial = start(SINGLE);
    remove(&mut trial, cases(3, 10));
    trial.site.assert_no_differences(seed());
}

#[test]
fn a_cluster_gives_records_the_same_fate() {
    let mut trial = start(CLUSTER);
    ingest(&mut trial, cases(1, 4));
    remove(&mut trial, cases(2, 4));
    trial.site.assert_no_differences(seed());
}

#[test]
fn masks_find_the_place_of_every_sender() {
    let mut trial = start(SINGLE);
    let masks =
        [(Namespace, MASKS[0]), (Name::Pod, MASKS[1]), (Name::Container, MASKS[4]), (Name::Node, MASKS[5])];
    let of_text = masks.map(|(part, mask)| (Selector(vec![Matcher::is(part, part.values()[0])]), mask));
    let rules = Rules { of_text: of_text.into(), of_series: None };
    trial.site.set_limits(&rules.limits());
    let senders = [COLLECTORS, OTHERS, UNLABELLED].concat();
    let mut records = trial.draw(&senders, RECORDS);
    records.iter_mut().for_each(|record| record.oddity = None);
    trial.write(&senders, records, &rules);
    trial.site.assert_no_differences(seed());
}

/// Below level 0.5, release 0.5.0 stored a container's OTLP series without a label for their place. A rule can keep them by their
/// `instance`, but a host such as `dev.db-0.internal` has the same labels, so it must not expire them sooner or show them to a team.
fn has_lost_place(record: &Record) -> bool {
    let is_direct_otlp = ["OTLP JSON", "OTLP protobuf", "OTLP gRPC"].contains(&record.sender);
    let is_released = env::var_os("SEXTANT_RELEASED_BIN").is_some();
    is_released
        && is_direct_otlp
        && record.signal == Signal::Metrics
        && !record.get(Name::Container).is_empty()
}

#[test]
fn an_upgrade_gives_stored_and_new_records_the_same_fate() {
    let (senders, retention) = ([COLLECTORS, OTHERS, EDGES].concat(), usual_retention());
    let mut site = Site::new();
    fs::write(site.path("all/objects/compatibility"), r#"{"level": "0.4"}"#).unwrap();
    site.start(&program("SEXTANT_RELEASED_BIN"), SINGLE);
    let mut trial = Trial::new(site, seed());
    // One batch is in blocks, and one in the WAL. They have no oddities, which the release may refuse.
    for _ in 0..2 {
        trial.compact();
        let mut records = trial.draw(&senders, RECORDS);
        records.iter_mut().for_each(|record| record.oddity = None);
        trial.write(&senders, records, &Rules::default());
    }
    trial.site.stop();
    trial.site.set_limits(&retention.limits());
    trial.site.start(&program("SEXTANT_BIN"), SINGLE);
    trial.check_expiry("retention after the upgrade", &retention, |record| {
        let mut stored = record.clone();
        if has_lost_place(record) {
            stored.set(Namespace, "");
        }
        retention.expires(record) && retention.expires(&stored)
    });
    for record in trial.stored.iter_mut().filter(|record| has_lost_place(record)) {
        record.set(Namespace, "");
    }

    // Below level 0.5, the last rule dropped nothing.
    let of_text = vec![
        (in_namespace("shop", &[Matcher::is_not(Level, "error")]), Action::Drop),
        (Selector::default(), MASKS[0]),
        (Selector(vec![Matcher::is(Route, "/healthz").spelled(1)]), Action::Drop),
    ];
    let rules = Rules { of_text, of_series: None };
    trial.site.set_limits(&rules.limits());
    trial.write_new(&senders, RECORDS, &rules);
    trial.check_scope();
    trial.site.assert_no_differences(seed());
}
