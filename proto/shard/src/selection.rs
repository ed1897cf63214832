//! The series that a read selects from a head, and their division into slices.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use sextant_model::{Labels, SeriesSet};
use sextant_proto::SelectLimits;

use crate::{ShardError, chunk::ChunkSet};

/// The cost of reading and evaluating a native histogram, in float samples. Measured with rate queries on blocks: 12 ns
/// per float and 2 µs per histogram.
pub const HISTOGRAM_WORK: u64 = 128;

/// The series that a read selects from a head, with their samples not read yet. This lets a reader of many series load
/// a few at a time.
#[async_trait]
pub trait HeadSelection: Send + Sync {
    /// The series' labels, sorted. Some series may have no sample in the range.
    fn labels(&self) -> &[Labels];

    /// The estimated number of samples of series `i` in the range. A histogram counts as 16.
    fn estimate(&self, i: usize) -> usize;

    /// The estimated cost of reading and evaluating each series, in samples. A histogram counts as [`HISTOGRAM_WORK`].
    fn works(&self) -> Vec<u64> {
        (0..self.labels().len()).map(|i| self.estimate(i) as u64).collect()
    }

    /// Reads the series at these indexes of [`Self::labels`], skipping those without a sample in the selection's time
    /// range.
    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError>;

    /// Like [`Self::read`], but leaves floats in the chunks that hold them, for sending to another process. The default
    /// decodes them, so a wrapper should pass the call on.
    async fn read_chunks(&self, series: Range<usize>) -> Result<ChunkSet, ShardError> {
        Ok(self.read(series).await?.into())
    }
}

/// A selection whose samples are already in memory.
#[async_trait]
impl HeadSelection for SeriesSet {
    fn labels(&self) -> &[Labels] {
        &self.labels
    }

    fn estimate(&self, i: usize) -> usize {
        self.floats(i).0.len() + self.histograms(i).len() * 16
    }

    fn works(&self) -> Vec<u64> {
        let work = |i| self.floats(i).0.len() as u64 + self.histograms(i).len() as u64 * HISTOGRAM_WORK;
        (0..self.len()).map(work).collect()
    }

    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError> {
        Ok(self.slice(series))
    }
}

/// A half-open interval of label sets in label order. A missing bound is unbounded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSlice {
    /// The lower bound, inclusive.
    pub from: Option<Labels>,
    /// The upper bound, exclusive.
    pub to: Option<Labels>,
}

impl LabelSlice {
    /// Whether the interval contains these labels.
    pub fn contains(&self, labels: &Labels) -> bool {
        self.from.as_ref().is_none_or(|from| from <= labels) && self.to.as_ref().is_none_or(|to| labels < to)
    }

    /// The index range of the sorted `labels` that the interval contains.
    pub fn range(&self, labels: &[Labels]) -> Range<usize> {
        let before = |end: &Labels| labels.partition_point(|l| l < end);
        let from = self.from.as_ref().map_or(0, before);
        // An interval that ends before it begins is empty.
        from..self.to.as_ref().map_or(labels.len(), before).max(from)
    }
}

/// Restricts a selection to the series in a slice, without copying labels or reading samples.
pub fn slice_selection(selection: Arc<dyn HeadSelection>, slice: &LabelSlice) -> Arc<dyn HeadSelection> {
    let range = slice.range(selection.labels());
    if range.len() == selection.labels().len() { selection } else { Arc::new(Sliced { selection, range }) }
}

/// A contiguous range of a selection's series.
struct Sliced {
    selection: Arc<dyn HeadSelection>,
    range: Range<usize>,
}

#[async_trait]
impl HeadSelection for Sliced {
    fn labels(&self) -> &[Labels] {
        &self.selection.labels()[self.range.clone()]
    }

    fn estimate(&self, i: usize) -> usize {
        self.selection.estimate(self.range.start + i)
    }

    fn works(&self) -> Vec<u64> {
        self.selection.works().get(self.range.clone()).map(<[u64]>::to_vec).unwrap_or_default()
    }

    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError> {
        let first = self.range.start;
        self.selection.read(first + series.start..first + series.end).await
    }

    async fn read_chunks(&self, series: Range<usize>) -> Result<ChunkSet, ShardError> {
        let first = self.range.start;
        self.selection.read_chunks(first + series.start..first + series.end).await
    }
}

/// A run of consecutive series in a selection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutlinePiece {
    /// Its first series.
    pub first: Labels,
    /// The number of series.
    pub series: u64,
    /// The estimated number of samples, weighted by cost ([`HeadSelection::works`]).
    pub samples: u64,
}

/// Splits a selection into consecutive pieces. Each has at most `piece_samples` samples, or is a single larger series.
pub fn outline_of(selection: &dyn HeadSelection, piece_samples: usize) -> Vec<OutlinePiece> {
    let mut pieces: Vec<OutlinePiece> = Vec::new();
    for (labels, samples) in selection.labels().iter().zip(selection.works()) {
        match pieces.last_mut() {
            Some(last) if last.samples.saturating_add(samples) <= piece_samples as u64 => {
                last.series += 1;
                last.samples = last.samples.saturating_add(samples);
            }
            // Copied, because the labels may share one buffer with all others in the selection.
            _ => pieces.push(OutlinePiece {
                first: Labels::from_trusted_bytes(labels.as_bytes()),
                series: 1,
                samples,
            }),
        }
    }
    pieces
}

/// Outlines the selections of a find. Fails if any of them exceeds the series limit.
pub fn outline_found(
    found: &[Arc<dyn HeadSelection>],
    limits: SelectLimits,
    piece_samples: usize,
) -> Result<Vec<OutlinePiece>, ShardError> {
    if found.iter().any(|selection| selection.labels().len() > limits.series_max) {
        let max = limits.series_max;
        return Err(ShardError::Limit(format!("the query selects more than {max} series (series_max)")));
    }
    Ok(found.iter().flat_map(|selection| outline_of(&**selection, piece_samples)).collect())
}

#[cfg(test)]
mod tests {
    use sextant_model::SeriesBuf;

    use super::*;

    fn labels(i: usize) -> Labels {
        Labels::from_pairs([("i", i.to_string())]).unwrap()
    }

    /// One series for each number, with that many samples.
    fn set(samples: &[i64]) -> Arc<dyn HeadSelection> {
        let mut set = SeriesSet::new();
        for (i, &n) in samples.iter().enumerate() {
            let v = vec![i as f64; n as usize];
            set.push(labels(i), &SeriesBuf { t: (0..n).collect(), v, ..SeriesBuf::default() });
        }
        Arc::new(set)
    }

    #[test]
    fn a_range_has_what_the_slice_contains() {
        let all: Vec<Labels> = (1..5).map(labels).collect();
        let ends = || std::iter::once(None).chain((0..7).map(|i| Some(labels(i))));
        for (from, to) in ends().flat_map(|from| ends().map(move |to| (from.clone(), to))) {
            let slice = LabelSlice { from, to };
            let contained: Vec<_> = all.iter().filter(|l| slice.contains(l)).collect();
            assert_eq!(all[slice.range(&all)].iter().collect::<Vec<_>>(), contained, "{slice:?}");
        }
    }

    #[tokio::test]
    async fn a_slice_of_a_slice_reads_its_own_series() {
        let slice = |from: usize, to: usize| LabelSlice { from: Some(labels(from)), to: Some(labels(to)) };
        let sliced = slice_selection(slice_selection(set(&[1, 2, 3, 4, 5, 6]), &slice(1, 5)), &slice(2, 9));
        assert_eq!(sliced.labels(), [labels(2), labels(3), labels(4)]);
        assert_eq!((sliced.estimate(0), sliced.estimate(2)), (3, 5));
        assert_eq!(sliced.read(1..3).await.unwrap().v, [[3.0; 4].as_slice(), &[4.0; 5]].concat());
    }

    #[test]
    fn pieces_are_as_large_as_asked_for_or_one_series() {
        let table: &[(&[i64], usize, &[(usize, u64, u64)])] = &[
            (&[], 5, &[]),
            (&[2, 3, 1], 5, &[(0, 2, 5), (2, 1, 1)]),
            (&[1, 9, 1, 1], 5, &[(0, 1, 1), (1, 1, 9), (2, 2, 2)]),
            (&[1, 1], 0, &[(0, 1, 1), (1, 1, 1)]),
            (&[1, 1], usize::MAX, &[(0, 2, 2)]),
        ];
        for (samples, piece_samples, pieces) in table {
            let piece = |&(i, series, samples)| OutlinePiece { first: labels(i), series, samples };
            let expected: Vec<_> = pieces.iter().map(piece).collect();
            assert_eq!(outline_of(&*set(samples), *piece_samples), expected, "{samples:?}");
        }
    }
}
