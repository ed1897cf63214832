//! Resolves matchers to series, using the sidecar if there is one and the label columns otherwise.

use std::slice;

use futures::TryStreamExt;
use hashbrown::HashMap;
use roaring::{MultiOps, RoaringBitmap};
use sextant_model::Matcher;
use sextant_relabel::Condition;
use sextant_storage::{Keep, Objects, ReadScheduler, ReadStats, Result, names};

use super::{
    index::{IndexFooter, LabelEntry, ListRef, Section, decode_posting, posting_intersects},
    opened::{Opened, group_starts},
    series_group::{SeriesGroup, SeriesRead},
};

/// Evaluates matchers on one block.
pub struct Postings<'a> {
    pub objects: &'a Objects,
    pub opened: &'a Opened,
    pub stats: &'a ReadStats,
    pub fill_cache: bool,
}

/// Adding single series to a run container is slow, so the lists with runs are united on their own first.
fn union(lists: impl Iterator<Item = Result<RoaringBitmap>>) -> Result<RoaringBitmap> {
    let mut runs = RoaringBitmap::new();
    let others = lists.filter(|list| match list {
        Ok(list) if list.statistics().n_run_containers > 0 => {
            runs |= list;
            false
        }
        _ => true,
    });
    Ok(others.union()? | runs)
}

/// [`Condition::holds`] for each series of `among`. `matching` has the series of each matcher.
fn meeting(
    condition: &Condition,
    among: RoaringBitmap,
    matching: &HashMap<&Matcher, RoaringBitmap>,
) -> RoaringBitmap {
    match condition {
        Condition::Always(true) => among,
        Condition::Always(false) => RoaringBitmap::new(),
        Condition::Matches(matcher) => among & &matching[&**matcher],
        Condition::All(parts) => parts.iter().fold(among, |rest, part| meeting(part, rest, matching)),
        Condition::First { rules, otherwise } => {
            let (mut found, mut undecided) = (RoaringBitmap::new(), among);
            for (condition, outcome) in rules.iter() {
                let decided = meeting(condition, undecided.clone(), matching);
                undecided -= &decided;
                if *outcome {
                    found |= decided;
                }
            }
            if *otherwise { found | undecided } else { found }
        }
    }
}

impl Postings<'_> {
    fn keep(&self) -> Keep {
        Keep::of(self.fill_cache)
    }

    /// Returns the series that match all matchers.
    pub async fn select(&self, matchers: &[Matcher]) -> Result<RoaringBitmap> {
        match &self.opened.index {
            Some(index) => self.by_index(index, matchers).await,
            None => self.by_columns(matchers).await,
        }
    }

    /// Returns the series that meet retention rules.
    pub async fn meeting(&self, rules: &Condition) -> Result<RoaringBitmap> {
        let mut matching = HashMap::new();
        for matcher in rules.matchers() {
            matching.insert(matcher, self.select(slice::from_ref(matcher)).await?);
        }
        Ok(meeting(rules, self.select(&[]).await?, &matching))
    }

    async fn by_index(&self, index: &IndexFooter, matchers: &[Matcher]) -> Result<RoaringBitmap> {
        let all = || {
            let mut all = RoaringBitmap::new();
            all.insert_range(0..index.series);
            all
        };
        let mut found: Option<RoaringBitmap> = None;
        // Evaluate narrowing matchers first, and literals before regular expressions.
        let mut ordered: Vec<&Matcher> = matchers.iter().collect();
        ordered.sort_by_key(|m| (m.matches_empty(), m.literals().is_none()));
        let lookups = ordered.into_iter().map(|m| (0, self.lookup(index, m)));
        let mut lookups = ReadScheduler::default().overlap(lookups);
        while !found.as_ref().is_some_and(RoaringBitmap::is_empty)
            && let Some((is_wanted, series)) = lookups.try_next().await?
        {
            found = Some(match (found, is_wanted) {
                (Some(found), true) => found & series,
                (None, true) => series,
                (found, false) => found.unwrap_or_else(all) - series,
            });
        }
        Ok(found.unwrap_or_else(all))
    }

    /// Returns `true` with the series that a matcher accepts, or `false` with those that it rejects.
    async fn lookup(&self, index: &IndexFooter, m: &Matcher) -> Result<(bool, RoaringBitmap)> {
        let wanted = !m.matches_empty();
        let Some(label) = index.label(&m.name) else { return Ok((wanted, RoaringBitmap::new())) };
        Ok((wanted, self.values(index, label, m, wanted).await?))
    }

    /// Returns the series that have the label with a value for which the matcher returns `wanted`.
    async fn values(
        &self,
        index: &IndexFooter,
        label: &LabelEntry,
        m: &Matcher,
        wanted: bool,
    ) -> Result<RoaringBitmap> {
        // `!=""` and `=~".+"` do not need the value section.
        if m.literals().is_some_and(|l| l == [""]) && m.is_negative() == wanted {
            return self.lists(index, &[label.all]).await;
        }
        let section = self.section(label).await?;
        let damaged =
            || self.objects.nonsense(names::INDEX, format!("malformed values for label {:?}", label.name));
        let mut lists = Vec::new();
        match m.literals() {
            // A positive matcher accepts exactly its literals, and a negative one rejects exactly those.
            Some(literals) if m.is_negative() != wanted => {
                let mut literals: Vec<&str> = literals.into_iter().filter(|l| !l.is_empty()).collect();
                literals.sort_unstable();
                literals.dedup();
                for l in literals {
                    lists.extend(section.find(l).ok_or_else(damaged)?);
                }
            }
            _ => {
                section
                    .for_each(|value, list| {
                        if m.matches(value) == wanted {
                            lists.push(list);
                        }
                    })
                    .ok_or_else(damaged)?;
                if lists.len() as u64 == label.values {
                    lists = vec![label.all];
                }
            }
        }
        self.lists(index, &lists).await
    }

    /// Reads the value section of a label.
    pub async fn section(&self, label: &LabelEntry) -> Result<Section> {
        let range = label.offset..label.offset + label.len;
        let sums = &self.opened.sums;
        let bytes = self.objects.range(names::INDEX, sums, range, self.keep(), self.stats).await?;
        Section::new(label, bytes).ok_or_else(|| {
            self.objects.nonsense(names::INDEX, format!("malformed values for label {:?}", label.name))
        })
    }

    /// Returns the union of the lists.
    pub async fn lists(&self, index: &IndexFooter, lists: &[ListRef]) -> Result<RoaringBitmap> {
        let mut singles = RoaringBitmap::new();
        let mut ranges = Vec::new();
        for list in lists {
            match *list {
                ListRef::One(s) => drop(singles.insert(s)),
                ListRef::At(at, len) => ranges.push(at..at.saturating_add(u64::from(len))),
            }
        }
        if ranges.is_empty() {
            return Ok(singles);
        }
        let read =
            self.objects.ranges(names::INDEX, &self.opened.sums, &ranges, self.keep(), self.stats).await?;
        let stored = ranges.into_iter().map(|range| {
            let bitmap = read.get(range).and_then(|b| decode_posting(&b, index.series));
            bitmap.ok_or_else(|| self.objects.nonsense(names::INDEX, "malformed posting list"))
        });
        union(stored.chain([Ok(singles)]))
    }

    /// Returns for each list whether it has one of `among`.
    pub async fn intersect(
        &self,
        index: &IndexFooter,
        lists: &[ListRef],
        among: &RoaringBitmap,
    ) -> Result<Vec<bool>> {
        // No list is empty.
        if among.is_empty() || among.len() == u64::from(index.series) {
            return Ok(vec![!among.is_empty(); lists.len()]);
        }
        let range = |at: u64, len: u32| at..at.saturating_add(u64::from(len));
        let stored =
            |list: &ListRef| if let ListRef::At(at, len) = *list { Some(range(at, len)) } else { None };
        let ranges: Vec<_> = lists.iter().filter_map(stored).collect();
        let read =
            self.objects.ranges(names::INDEX, &self.opened.sums, &ranges, self.keep(), self.stats).await?;
        let intersects = |list: &ListRef| match *list {
            ListRef::One(s) => Some(among.contains(s)),
            ListRef::At(at, len) => posting_intersects(&read.get(range(at, len))?, index.series, among),
        };
        let found: Option<Vec<bool>> = lists.iter().map(intersects).collect();
        found.ok_or_else(|| self.objects.nonsense(names::INDEX, "malformed posting list"))
    }

    async fn by_columns(&self, matchers: &[Matcher]) -> Result<RoaringBitmap> {
        let mut found = RoaringBitmap::new();
        for (group, start) in group_starts(&self.opened.series).iter().enumerate() {
            if group == self.opened.series.num_row_groups() {
                break;
            }
            let rows =
                SeriesGroup::load(self.objects, self.opened, &SeriesRead::whole(group), self.stats).await?;
            let mut keep = vec![true; rows.len()];
            for m in matchers {
                let verdicts = rows.matching(m);
                keep.iter_mut().zip(verdicts).for_each(|(k, v)| *k &= v);
            }
            found.extend(
                keep.iter().enumerate().filter(|(_, k)| **k).map(|(row, _)| (*start as usize + row) as u32),
            );
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_union_has_the_series_of_every_kind_of_list() {
        // Nothing, short runs, a long run, an array and a bitmap, over two containers.
        let kinds: [fn(&u32) -> bool; 5] =
            [|_| false, |s| s % 500 < 40, |s| *s > 60_000, |s| s % 997 == 0, |s| s % 3 == 0];
        for subset in 0..1 << kinds.len() {
            let chosen = || (0..kinds.len()).filter(|kind| subset >> kind & 1 == 1).map(|kind| kinds[kind]);
            let lists = chosen().map(|has| {
                let mut list = RoaringBitmap::from_iter((0..70_000).filter(has));
                list.optimize();
                Ok(list)
            });
            let expected = (0..70_000).filter(|series| chosen().any(|has| has(series)));
            assert!(union(lists).unwrap().iter().eq(expected), "{subset:05b}");
        }
    }
}
