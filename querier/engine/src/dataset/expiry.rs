//! Hides the samples that `retention_series` has expired, whether or not the compactor has deleted them yet.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    sync::{Arc, LazyLock},
};

use sextant_limits::Retention;
use sextant_model::{MatchOp, Matcher};
use sextant_relabel::Condition;
use sextant_shard::{SelectRequest, ShardClient, ShardError, ShardId};
use sextant_storage::{BlockMeta, Tombstone, TombstoneId};

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Some series, and the time before which their samples have expired. The latest time comes first.
type Cutoffs = Vec<(Condition, i64)>;

/// A tenant's rules at the time of one query.
#[derive(Clone, Default)]
pub(super) struct Expiry {
    pub retention: Retention,
    pub now_ms: i64,
}

impl Expiry {
    /// All earlier samples have expired.
    pub fn retained_from(&self) -> i64 {
        self.retention.longest_ms().map_or(i64::MIN, |ms| self.now_ms.saturating_sub(ms))
    }

    /// The series whose samples begin later than that, and when. The latest time comes first.
    pub fn cutoffs(&self) -> impl Iterator<Item = (&Condition, i64)> {
        self.retention.shorter().iter().map(|(ms, rules)| (rules, self.now_ms.saturating_sub(*ms)))
    }

    /// Tombstones that are in no manifest. Readers cache a tombstone's series by its id, so that depends only on the rules.
    pub fn tombstones(&self, block: &BlockMeta) -> impl Iterator<Item = Arc<Tombstone>> {
        self.cutoffs().filter(|(_, cutoff)| block.min_t < *cutoff).map(|(rules, cutoff)| {
            let id = TombstoneId(u128::from(HASHER.hash_one(rules)).into());
            Arc::new(Tombstone::of_rules(id, rules, cutoff - 1))
        })
    }

    /// Requests for the unexpired part of `whole`. No two have a series in common.
    ///
    /// A head knows no rules, so the request is divided by one label after the other, until each part has one cutoff. Only the values
    /// of series with samples before the latest cutoff count, since any part returns the others whole.
    pub async fn split(
        &self,
        shards: &dyn ShardClient,
        shard: ShardId,
        whole: SelectRequest,
    ) -> Result<Vec<SelectRequest>, ShardError> {
        let cutoffs = self.cutoffs().filter(|(_, cutoff)| whole.start < *cutoff);
        let cutoffs = Cutoffs::from_iter(cutoffs.map(|(rules, cutoff)| (rules.clone(), cutoff)));
        let Some(&(_, latest)) = cutoffs.first() else { return Ok(vec![whole]) };
        let early = |part: &SelectRequest| SelectRequest { end: part.end.min(latest - 1), ..part.clone() };
        if shards.first_series(shard, early(&whole), 1).await?.is_empty() {
            return Ok(vec![whole]);
        }
        let (mut parts, mut open) = (Vec::new(), vec![(whole, cutoffs)]);
        while let Some((mut part, cutoffs)) = open.pop() {
            let Some(name) = undecided_label(&cutoffs) else {
                if let Some((_, cutoff)) = cutoffs.iter().find(|(rules, _)| *rules == Condition::Always(true))
                {
                    part.start = *cutoff;
                }
                if part.start <= part.end {
                    parts.push(part);
                }
                continue;
            };
            let values = shards.label_values(shard, early(&part), Some(name.clone())).await?;
            for (matcher, rest) in divide(&cutoffs, &name, &values)? {
                let mut narrower = part.clone();
                narrower.matchers.extend(matcher);
                open.push((narrower, rest));
            }
        }
        Ok(parts)
    }
}

fn undecided_label(cutoffs: &Cutoffs) -> Option<String> {
    cutoffs.iter().find_map(|(rules, _)| Some(rules.matchers().first()?.name.clone()))
}

/// Groups the values of a label by what they leave of the cutoffs. The group of the empty value also gets all that are not listed.
fn divide(
    cutoffs: &Cutoffs,
    name: &str,
    values: &[String],
) -> Result<Vec<(Option<Matcher>, Cutoffs)>, ShardError> {
    let mut matchers = Vec::from_iter(cutoffs.iter().flat_map(|(rules, _)| rules.matchers()));
    matchers.retain(|matcher| matcher.name == name);
    let mut by_outcomes = BTreeMap::<Vec<bool>, Vec<&str>>::new();
    for value in values {
        by_outcomes.entry(matchers.iter().map(|m| m.matches(value)).collect()).or_default().push(value);
    }
    let rest_for = |value: &str| {
        let mut decide = |m: &Matcher| (m.name == name).then(|| Condition::Always(m.matches(value)));
        Cutoffs::from_iter(cutoffs.iter().map(|(rules, cutoff)| (rules.replacing(&mut decide), *cutoff)))
    };
    let of_others = rest_for("");
    let mut groups = Vec::<(Vec<&str>, Cutoffs)>::new();
    for alike in by_outcomes.into_values() {
        let rest = rest_for(alike[0]);
        if let Some((group, _)) = groups.iter_mut().find(|(_, known)| *known == rest) {
            group.extend(alike);
        } else if rest != of_others {
            groups.push((alike, rest));
        }
    }
    let one_of = |op, values: &[&str]| {
        let pattern = Vec::from_iter(values.iter().map(|value| regex_syntax::escape(value))).join("|");
        Matcher::new(name, op, pattern).map_err(|error| ShardError::Malformed(error.to_string()))
    };
    let grouped = Vec::from_iter(groups.iter().flat_map(|(group, _)| group).copied());
    let others = if grouped.is_empty() { None } else { Some(one_of(MatchOp::NotRegex, &grouped)?) };
    let mut parts = vec![(others, of_others)];
    for (group, rest) in groups {
        parts.push((Some(one_of(MatchOp::Regex, &group)?), rest));
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_is_in_one_part_and_values_with_the_same_cutoffs_share_it() {
        let is = |value: &str| Condition::from(Matcher::equal("team", value));
        let cutoffs = vec![(Condition::any([is("a.1"), is("b|2")]), 9), (!is("c"), 5)];
        let values = ["a.1", "b|2", "c", "d"].map(str::to_owned);
        let parts = divide(&cutoffs, "team", &values).unwrap();
        assert_eq!(parts.len(), 3);
        let short = [true, true];
        let usual = [false, true];
        for (value, expected) in
            [("a.1", short), ("b|2", short), ("c", [false; 2]), ("d", usual), ("", usual), ("b", usual)]
        {
            let own = parts.iter().filter(|(matcher, _)| matcher.as_ref().unwrap().matches(value));
            let expected = vec![(Condition::Always(expected[0]), 9), (Condition::Always(expected[1]), 5)];
            assert_eq!(Vec::from_iter(own.map(|(_, rest)| rest)), [&expected], "{value}");
        }
        assert!(matches!(divide(&cutoffs, "team", &values[3..]).unwrap()[..], [(None, _)]));
    }
}
