//! Generated histories of scopes, labels and saved objects, against a model in which a scope is a set of bits.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::TenantId;
use sextant_teams::{Owner, Right, Wish, testing::TeamFile};

const NAMESPACES: usize = 5;
const ALL: u8 = (1 << NAMESPACES) - 1;
const TEAMS: [&str; 4] = ["a", "b", "c", "d"];

#[derive(Clone, Default)]
struct Model {
    /// `None` selects by label.
    teams: BTreeMap<&'static str, Option<u8>>,
    labels: [&'static str; NAMESPACES],
}

struct Object {
    teams: Vec<&'static str>,
    within: Option<u8>,
    stored: Owner,
}

fn bits(has: impl Fn(usize) -> bool) -> u8 {
    (0..NAMESPACES).map(|n| u8::from(has(n)) << n).sum()
}

fn text(set: u8) -> String {
    Vec::from_iter((0..NAMESPACES).filter(|n| set & (1 << n) > 0).map(|n| format!("eu/n{n}"))).join(",")
}

impl Model {
    fn scope(&self, teams: &[&str]) -> u8 {
        let own = |name: &&str| Some(self.teams.get(name)?.unwrap_or(bits(|n| self.labels[n] == *name)));
        teams.iter().filter_map(own).fold(0, |all, own| all | own)
    }

    fn change(&mut self, rng: &mut StdRng, file: &TeamFile) {
        let [team, other] = [(); 2].map(|()| TEAMS[rng.random_range(0..TEAMS.len())]);
        match rng.random_range(0..8) {
            0 => _ = self.teams.remove(team),
            1 => _ = self.teams.remove(team).map(|scope| self.teams.insert(other, scope)),
            2 => _ = self.teams.insert(team, None),
            3 | 4 => self.labels[rng.random_range(0..NAMESPACES)] = team,
            _ => _ = self.teams.insert(team, Some(rng.random_range(1..=ALL))),
        }
        let teams = self
            .teams
            .iter()
            .map(|(name, set)| set.map_or(format!("{name} "), |set| format!("{name}={} ", text(set))));
        file.set(&String::from_iter(teams));
        file.label(Some(&String::from_iter(
            self.labels.iter().enumerate().map(|(n, team)| format!("n{n}={team} ")),
        )));
    }

    /// A member of some teams saves an object: by default, for one team, or for a scope.
    fn save(&self, rng: &mut StdRng, file: &TeamFile) -> Option<Object> {
        let mut teams = Vec::from_iter(self.teams.keys().copied().filter(|_| rng.random()));
        let (first, own, caller) = (*teams.first()?, self.scope(&teams), file.member(&teams.join(" ")));
        let (mut team, mut within) = (None, None);
        match rng.random_range(0..3) {
            0 => (team, teams) = (Some(first), vec![first]),
            1 => {
                let part = *within.insert(rng.random_range(1..=ALL));
                teams.retain(|name| self.scope(&[name]) & part > 0);
            }
            _ if teams.iter().any(|name| self.scope(&[name]) == own) => {
                teams.retain(|name| self.scope(&[name]) == own)
            }
            _ => {}
        }
        let wish = Wish::new(team, within.map(text).as_deref()).unwrap();
        let stored = file.directory.of(&caller).choose(&caller, Right::Admin, &wish, None);
        assert_eq!(stored.is_ok(), within.is_none_or(|part| part & !own == 0));
        Some(Object { teams, within, stored: stored.ok()? })
    }
}

#[test]
fn owners_and_access_agree_with_the_model() {
    let (_directory, file) = super::file("");
    let follow = |owner: &Owner| {
        let stored =
            Owner::new(owner.scope().map(|scope| scope.to_string().parse().unwrap()), &owner.claim());
        file.directory.of(&TenantId::anonymous()).follow(stored, Right::Admin)
    };
    for seed in 0..30 {
        let (rng, mut model, mut objects) = (&mut StdRng::seed_from_u64(seed), Model::default(), Vec::new());
        for step in 0..30 {
            let before = model.clone();
            model.change(rng, &file);
            objects.extend(model.save(rng, &file));
            let members = Vec::from_iter(model.teams.keys().map(|name| (*name, file.member(name))));
            for Object { teams, within, stored } in &mut objects {
                for name in teams.iter_mut().filter(|name| !model.teams.contains_key(**name)) {
                    let last = before.scope(&[name]);
                    *name = TEAMS
                        .into_iter()
                        .find(|heir| last > 0 && model.scope(&[heir]) == last)
                        .unwrap_or(*name);
                }
                teams.sort_unstable();
                teams.dedup();
                *stored = follow(stored);
                let expected = model.scope(teams) & within.unwrap_or(ALL);
                assert_eq!(
                    super::show(stored),
                    format!("{}={}", teams.join("+"), text(expected)),
                    "{seed} {step}"
                );
                for (name, caller) in &members {
                    let may_change = if expected == 0 {
                        teams.contains(name)
                    } else {
                        expected & !model.scope(&[name]) == 0
                    };
                    let may_see = may_change || teams.contains(name) && within.is_none();
                    assert_eq!(
                        (stored.is_within(caller), stored.is_visible_to(caller)),
                        (may_change, may_see),
                        "{seed} {step}"
                    );
                }
            }
            // What the last release has stored keeps its scope and its readers.
            let released = Owner::new(text(rng.random_range(1..=ALL)).parse().ok(), "");
            let migrated = follow(&follow(&released));
            assert_eq!(migrated.scope(), released.scope());
            assert!(
                members
                    .iter()
                    .all(|(_, caller)| migrated.is_visible_to(caller) == caller.covers(released.scope()))
            );

            file.label(None);
            assert!(objects.iter().all(|object| follow(&object.stored) == object.stored), "{seed} {step}");
        }
    }
}
