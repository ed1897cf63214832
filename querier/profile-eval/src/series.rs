//! Sums samples by labels and time.

use std::collections::BTreeMap;

use arrow_array::{
    ArrayRef,
    cast::AsArray,
    types::{Int64Type, TimestampNanosecondType},
};
use hashbrown::HashMap;
use prost::Message;
use sextant_model::Labels;
use sextant_tables::{Result, profiles::column};

use crate::{
    Grouping, Point, Series, Steps,
    aggregate::invalid_state,
    select::{SampleLabels, map_labels},
};

/// A partial result.
#[derive(Message)]
struct State {
    #[prost(bytes = "vec", repeated, tag = "1")]
    labels: Vec<Vec<u8>>,
    /// The first and the last time of each series.
    #[prost(int64, repeated, tag = "2")]
    times: Vec<i64>,
    /// The series, time, profile and value of each point.
    #[prost(int64, repeated, tag = "3")]
    points: Vec<i64>,
}

/// The index of a series, a time, and the id of a profile or 0.
type PointKey = (usize, i64, i64);

pub(crate) struct SeriesSums {
    grouping: Grouping,
    indexes: HashMap<Labels, usize>,
    series: Vec<Series>,
    points: HashMap<PointKey, i64>,
    label_bytes: usize,
}

impl Grouping {
    pub(crate) fn columns(&self) -> Vec<usize> {
        let more: &[usize] = match self.steps {
            Steps::None => &[],
            Steps::Every { .. } => &[column::VALUE],
            Steps::EachProfile => &[column::VALUE, column::PROFILE_ID],
        };
        [&[column::PROFILE_TYPE, column::LABELS, column::TIME], more].concat()
    }

    fn labels(&self, sample: SampleLabels<'_>) -> Labels {
        let mut labels = Labels::empty().to_builder();
        let keep = |name: &str| _ = labels.set(name, sample.get(name));
        match &self.by {
            Some(names) => names.iter().map(String::as_str).for_each(keep),
            None => sample.names().for_each(keep),
        }
        labels.build()
    }
}

/// The first step that is not before `time`.
fn step_of(time: i64, origin: i64, step: i64) -> i64 {
    let ahead = (i128::from(origin) - i128::from(time)).rem_euclid(step.max(1).into());
    time.saturating_add(ahead as i64)
}

impl SeriesSums {
    pub(crate) fn new(grouping: Grouping) -> Self {
        Self { grouping, indexes: HashMap::new(), series: Vec::new(), points: HashMap::new(), label_bytes: 0 }
    }

    fn index(&mut self, labels: Labels) -> usize {
        *self.indexes.entry(labels).or_insert_with_key(|labels| {
            self.label_bytes += labels.as_bytes().len();
            let no_time = std::ops::RangeInclusive::new(i64::MAX, i64::MIN);
            self.series.push(Series { labels: labels.clone(), time: no_time, points: Vec::new() });
            self.series.len() - 1
        })
    }

    fn cover(&mut self, index: usize, first: i64, last: i64) {
        let time = &mut self.series[index].time;
        *time = first.min(*time.start())..=last.max(*time.end());
    }

    fn add_point(&mut self, key: PointKey, value: i64) {
        let sum = self.points.entry(key).or_default();
        *sum = sum.saturating_add(value);
    }

    pub(crate) fn add_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let indexes =
            map_labels(&columns[0], &columns[1], |sample| self.index(self.grouping.labels(sample)))?;
        let times = columns[2].as_primitive::<TimestampNanosecondType>().values();
        let values = columns.get(3).map(|values| values.as_primitive::<Int64Type>().values());
        let ids = columns.get(4).map(|ids| ids.as_fixed_size_binary());
        let id = |row| ids.and_then(|ids| ids.value(row).try_into().ok()).map_or(0, i64::from_le_bytes);
        let key = |row: usize| (indexes[row], times[row], id(row));
        let mut start = 0;
        // The samples of a profile are consecutive.
        for end in (1..=indexes.len()).filter(|&end| end == indexes.len() || key(end) != key(end - 1)) {
            let rows = std::mem::replace(&mut start, end)..end;
            let (index, time, profile) = key(rows.start);
            self.cover(index, time, time);
            let Some(values) = values else { continue };
            let time = match self.grouping.steps {
                Steps::Every { origin_ns, step_ns } => step_of(time, origin_ns, step_ns),
                _ => time,
            };
            self.add_point(
                (index, time, profile),
                values[rows].iter().fold(0, |sum, v| v.saturating_add(sum)),
            );
        }
        Ok(())
    }

    pub(crate) fn state(&self) -> Vec<u8> {
        let point = |(&(index, time, profile), &value): (&PointKey, _)| [index as i64, time, profile, value];
        State {
            labels: self.series.iter().map(|series| series.labels.as_bytes().to_vec()).collect(),
            times: self.series.iter().flat_map(|series| [*series.time.start(), *series.time.end()]).collect(),
            points: self.points.iter().flat_map(point).collect(),
        }
        .encode_to_vec()
    }

    pub(crate) fn add_state(&mut self, state: &[u8]) -> Result<()> {
        let state = State::decode(state).map_err(|_| invalid_state())?;
        let mut indexes = Vec::with_capacity(state.labels.len());
        for (labels, times) in state.labels.iter().zip(state.times.as_chunks::<2>().0) {
            let index = self.index(Labels::from_canonical_bytes(labels).map_err(|_| invalid_state())?);
            self.cover(index, times[0], times[1]);
            indexes.push(index);
        }
        for point in state.points.as_chunks::<4>().0 {
            let index = *indexes.get(point[0] as usize).ok_or_else(invalid_state)?;
            self.add_point((index, point[1], point[2]), point[3]);
        }
        Ok(())
    }

    /// The number of series and of points.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.series.len(), self.points.len())
    }

    pub(crate) fn memory(&self) -> usize {
        let series = self.series.capacity() * size_of::<Series>();
        self.indexes.allocation_size() + self.points.allocation_size() + series + self.label_bytes
    }

    pub(crate) fn into_replicas(mut self) -> Vec<Vec<Series>> {
        // A union-find over the series.
        fn root(parents: &mut [usize], mut index: usize) -> usize {
            while parents[index] != index {
                parents[index] = parents[parents[index]];
                index = parents[index];
            }
            index
        }
        let (mut parents, mut firsts) = (Vec::from_iter(0..self.series.len()), HashMap::new());
        for &(index, time, profile) in self.points.keys() {
            let (own, first) = (root(&mut parents, index), *firsts.entry((time, profile)).or_insert(index));
            parents[own] = root(&mut parents, first);
        }
        drop(firsts);
        let (indexes, mut replicas) = (std::mem::take(&mut self.indexes), BTreeMap::<_, Vec<_>>::new());
        for series in self.finish() {
            replicas.entry(root(&mut parents, indexes[&series.labels])).or_default().push(series);
        }
        let mut replicas = Vec::from_iter(replicas.into_values());
        replicas.sort_unstable_by(|a, b| a[0].labels.cmp(&b[0].labels));
        replicas
    }

    pub(crate) fn finish(self) -> Vec<Series> {
        let (mut series, mut points) = (self.series, Vec::from_iter(self.points));
        points.sort_unstable();
        for ((index, time_ns, _), value) in points {
            series[index].points.push(Point { time_ns, value });
        }
        series.sort_unstable_by(|a, b| a.labels.cmp(&b.labels));
        series
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_has_the_profiles_since_the_previous_one() {
        let steps = [-11, -10, 4, 5, 6, 20, i64::MAX].map(|time| step_of(time, 5, 15));
        assert_eq!(steps, [-10, -10, 5, 5, 20, 20, i64::MAX]);
    }
}
