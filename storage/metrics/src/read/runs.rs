//! Reads the runs of a rollup.

use std::{ops::Range, sync::Arc};

use parquet::file::metadata::ParquetMetaData;
use sextant_storage::{
    CacheKey, Keep, ReadStats, Result, names,
    pieces::{Needs, Origin, Pieces, Reading},
    row_group_range,
};

use super::BlockReader;
use crate::{
    SampleRun,
    opened::{decode_group, int_bounds},
    rollup::RunGroup,
};

/// The row group that holds the runs of a series, if any.
fn group_of(footer: &ParquetMetaData, id: u32) -> Option<usize> {
    let (mut low, mut high) = (0, footer.num_row_groups());
    while low < high {
        let middle = low.midpoint(high);
        match int_bounds(footer, middle, 0)? {
            (first, _) if (id as i32) < first => high = middle,
            (_, last) if (id as i32) > last => low = middle + 1,
            _ => return Some(middle),
        }
    }
    None
}

impl BlockReader {
    /// The runs of consecutive series, for a merge. A raw block has none.
    pub async fn all_runs(&self, ids: Range<u32>) -> Result<Vec<Vec<SampleRun>>> {
        self.runs(&Vec::from_iter(ids), (i64::MIN, i64::MAX), false, None, &ReadStats::default()).await
    }

    /// The row groups that hold the runs of these series.
    pub(super) fn run_needs(&self, ids: impl Iterator<Item = u32>) -> Needs {
        let mut needs = Needs::default();
        if let Some(footer) = &self.opened.runs {
            ids.filter_map(|id| group_of(footer, id))
                .for_each(|group| needs.add(row_group_range(footer, group), 1));
        }
        needs
    }

    /// The runs of each series that overlap `range`. A deletion removes every run that it touches, since the run's count and sum
    /// include deleted samples.
    pub(super) async fn runs(
        &self,
        ids: &[u32],
        range: (i64, i64),
        fill_cache: bool,
        shared: Option<&Pieces<RunGroup>>,
        stats: &ReadStats,
    ) -> Result<Vec<Vec<SampleRun>>> {
        let mut all = vec![Vec::new(); ids.len()];
        let Some(footer) = &self.opened.runs else { return Ok(all) };
        let mut wanted: Vec<(usize, usize)> =
            ids.iter().enumerate().filter_map(|(i, id)| Some((group_of(footer, *id)?, i))).collect();
        wanted.sort_unstable();
        let groups: Vec<&[(usize, usize)]> = wanted.chunk_by(|a, b| a.0 == b.0).collect();
        let ranges: Vec<Range<u64>> =
            groups.iter().map(|series| row_group_range(footer, series[0].0)).collect();
        let (objects, key) = (&self.objects, |offset| CacheKey::Runs(self.meta().id, offset));
        let origin =
            Origin { objects, name: names::RUNS, sums: &self.opened.sums, keep: Keep::of(fill_cache), stats };
        let mut reading = Reading::new(shared, self.run_needs(ids.iter().copied()));
        reading.fetch(origin, ranges.clone(), |offset| objects.cache().parsed(&key(offset))).await?;
        let (mut charge, mut run_bytes) = (objects.charge(), 0);
        for (series, bytes) in groups.into_iter().zip(ranges) {
            let table: Result<_, String> = reading.get(bytes.start, |object| {
                let batch = decode_group(object, footer, None, series[0].0, None, None)?;
                let table = Arc::new(RunGroup::of(&batch).ok_or("invalid runs")?);
                let memory = table.memory();
                if fill_cache {
                    objects.cache().put_parsed(key(bytes.start), table.clone(), memory);
                }
                Ok((table, memory))
            });
            let table = table.map_err(|e| objects.nonsense(names::RUNS, e))?;
            for &(_, i) in series {
                all[i] = table.runs(ids[i], range);
                run_bytes += size_of_val(&all[i][..]);
                charge.follow(run_bytes)?;
                for (start, end) in self.deleted.of(ids[i]) {
                    all[i].retain(|run| run.last() < start || end < run.first());
                }
            }
        }
        Ok(all)
    }
}
