//! Reads the runs of a rollup.

use std::{ops::Range, sync::Arc};

use parquet::file::metadata::ParquetMetaData;

use super::BlockReader;
use crate::{
    Result, SampleRun,
    block::{CacheKey, Keep, ReadStats, names},
    metrics::opened::{decode_group, int_bounds, row_group_range},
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
    pub(crate) async fn all_runs(&self, ids: Range<u32>) -> Result<Vec<Vec<SampleRun>>> {
        self.runs(&Vec::from_iter(ids), (i64::MIN, i64::MAX), false, &ReadStats::default()).await
    }

    /// The runs of each series that overlap `range`. A deletion removes every run that it touches, since the run's count and sum
    /// include deleted samples.
    pub(super) async fn runs(
        &self,
        ids: &[u32],
        range: (i64, i64),
        fill_cache: bool,
        stats: &ReadStats,
    ) -> Result<Vec<Vec<SampleRun>>> {
        let mut all = vec![Vec::new(); ids.len()];
        let Some(footer) = &self.opened.runs else { return Ok(all) };
        let mut wanted: Vec<(usize, usize)> =
            ids.iter().enumerate().filter_map(|(i, id)| Some((group_of(footer, *id)?, i))).collect();
        wanted.sort_unstable();
        let groups: Vec<&[(usize, usize)]> = wanted.chunk_by(|a, b| a.0 == b.0).collect();
        for series in groups {
            let group = series[0].0;
            let bytes = row_group_range(footer, group);
            let (cache, key) = (self.objects.cache(), CacheKey::Runs(self.meta().id, bytes.start));
            let table = match cache.parsed::<RunGroup>(&key) {
                Some(table) => table,
                None => {
                    let bad = |e: String| self.objects.nonsense(names::RUNS, e);
                    let object = self
                        .objects
                        .ranges(names::RUNS, &self.opened.sums, &[bytes], Keep::of(fill_cache), stats)
                        .await?;
                    let batch = decode_group(object, footer, None, group, None, None).map_err(bad)?;
                    let table = Arc::new(RunGroup::of(&batch).ok_or_else(|| bad("invalid runs".into()))?);
                    if fill_cache {
                        cache.put_parsed(key, table.clone(), table.memory());
                    }
                    table
                }
            };
            for &(_, i) in series {
                all[i] = table.runs(ids[i], range);
                for (start, end) in self.deleted.of(ids[i]) {
                    all[i].retain(|run| run.last() < start || end < run.first());
                }
            }
        }
        Ok(all)
    }
}
