//! Writes one rollup, series by series.

use sextant_model::{Labels, MetadataTable, MetricMetadata, MetricType, SeriesBuf};
use sextant_storage::{BlockFiles, BlockId, METRICS, Resolution, Result, names};

use super::{SampleRun, table::RunWriter, thin::Thinned};
use crate::{BlockOptions, BlockWriter};

pub struct RollupWriter {
    pub resolution: Resolution,
    block: BlockWriter,
    runs: RunWriter,
    /// Only estimates need sums, and there are none while raw samples exist.
    has_sums: bool,
    series: Thinned,
}

impl RollupWriter {
    pub fn new(resolution: Resolution, has_sums: bool, options: &BlockOptions) -> Result<Self> {
        let (block, runs) =
            (BlockWriter::new(options.clone())?, RunWriter::new(resolution, options.zstd_level)?);
        Ok(Self { resolution, block, runs, has_sums, series: Thinned::default() })
    }

    /// Appends a series that has samples. `runs` are sorted, and empty if the samples are raw.
    pub fn push(
        &mut self,
        labels: &Labels,
        series: &SeriesBuf,
        runs: &[SampleRun],
        is_counter: bool,
    ) -> Result<()> {
        self.series.set(series, runs, is_counter, self.resolution);
        let has_sums = self.has_sums;
        let stored = |run: &SampleRun| SampleRun { sum: if has_sums { run.sum } else { f64::NAN }, ..*run };
        self.runs.push(self.block.series() as u32, self.series.runs.iter().map(stored))?;
        let metric_type = match (self.series.misses_resets, is_counter) {
            (true, _) => Some(MetricType::Gauge),
            (false, is_counter) => is_counter.then_some(MetricType::Counter),
        };
        let metadata =
            metric_type.map(|metric_type| MetricMetadata { metric_type, ..MetricMetadata::default() });
        self.block.push(labels, None, &self.series.kept, Vec::new(), metadata.as_ref())
    }

    pub fn series(&self) -> usize {
        self.block.series()
    }

    /// The samples kept so far.
    pub fn samples(&self) -> u64 {
        self.block.samples()
    }

    pub fn memory(&self) -> usize {
        self.block.memory() + self.runs.memory()
    }

    /// Returns the rollup as a downsampled block, or `None` if it has no series.
    pub fn finish(mut self, families: MetadataTable) -> Result<Option<BlockFiles>> {
        self.block.set_families(families);
        let Some(block) = self.block.finish()?.filter(|block| block.meta.series > 0) else { return Ok(None) };
        let tables = block.objects.iter().filter(|(name, _)| name != names::CHECKSUMS);
        let tables = tables.map(|(name, bytes)| (name.as_str(), bytes.clone()));
        let id = BlockId::generate();
        let mut files =
            BlockFiles::new(METRICS, id, 0, tables.chain([(names::RUNS, self.runs.finish()?)]).collect());
        let prefix = self.resolution.prefix(BlockId::generate());
        files.objects.iter_mut().for_each(|(name, _)| name.insert_str(0, &prefix));
        let objects = files.meta.objects.iter().map(|(name, object)| (format!("{prefix}{name}"), *object));
        files.meta = sextant_storage::BlockMeta { id, objects: objects.collect(), ..block.meta };
        Ok(Some(files))
    }
}
