//! Exemplars and metadata.

use std::collections::BTreeMap;

use arrow_array::{Array, Float64Array, Int32Array, Int64Array, MapArray, RecordBatch, StringArray};
use roaring::RoaringBitmap;
use sextant_model::{Exemplar, Labels, MetricMetadata, MetricType};
use sextant_shard::{ExemplarSeries, MetadataEntry};
use sextant_storage::{Keep, ReadCharge, ReadOrder, ReadStats, Result, footer_in, names, row_group_range};

use super::{BlockReader, ROW_BYTES};
use crate::{
    BlockSelect,
    opened::{decode_group, decoded_bytes, group_starts, int_bounds},
    order,
};

impl BlockReader {
    pub(super) async fn exemplars_of(
        &self,
        ids: &RoaringBitmap,
        select: &BlockSelect,
        stats: &ReadStats,
    ) -> Result<Vec<ExemplarSeries>> {
        let bad = |e: String| self.objects.nonsense(names::EXEMPLARS, e);
        let mut memory = self.objects.charge();
        let found = self.exemplars_by_series(ids, select, &mut memory, stats).await?;
        let mut bytes = memory.bytes();
        let starts = group_starts(&self.opened.series);
        let mut out = Vec::with_capacity(found.len());
        let mut scratch = Vec::new();
        let (reads, plan) = self.plan_series(&found.keys().copied().collect());
        let mut found = found.into_iter().peekable();
        for (step, read) in reads.iter().enumerate() {
            let (group, table) = (read.group, plan.step(step).run(self.group(read, stats)).await?);
            while let Some((sid, exemplars)) = found.next_if(|(sid, _)| u64::from(*sid) < starts[group + 1]) {
                let row = sid - starts[group] as u32;
                let row =
                    read.rows.as_ref().map_or(row as usize, |rows| rows.partition_point(|own| *own < row));
                let labels = table.labels(row, &mut scratch);
                bytes += ROW_BYTES + labels.as_bytes().len();
                memory.follow(bytes)?;
                out.push(ExemplarSeries { labels, exemplars });
            }
        }
        if let Some((sid, _)) = found.next() {
            return Err(bad(format!("series {sid} does not exist")));
        }
        out.sort_by(|a, b| order::compare(a.labels.as_bytes(), b.labels.as_bytes()));
        Ok(out)
    }

    /// Returns the exemplars in the range, by series.
    async fn exemplars_by_series(
        &self,
        ids: &RoaringBitmap,
        select: &BlockSelect,
        memory: &mut ReadCharge,
        stats: &ReadStats,
    ) -> Result<BTreeMap<u32, Vec<Exemplar>>> {
        let mut found: BTreeMap<u32, Vec<Exemplar>> = BTreeMap::new();
        let Some(footer) = &self.opened.exemplars else { return Ok(found) };
        let bad = |e: String| self.objects.nonsense(names::EXEMPLARS, e);
        let may_have = |&group: &usize| {
            let bounds = int_bounds(footer, group, 0)
                .and_then(|(a, b)| Some((u32::try_from(a).ok()?, u32::try_from(b).ok()?)));
            bounds.is_none_or(|(a, b)| ids.range_cardinality(a..=b) > 0)
        };
        let groups: Vec<usize> = (0..footer.num_row_groups()).filter(may_have).collect();
        let ranges: Vec<_> = groups.iter().map(|&group| row_group_range(footer, group)).collect();
        let (objects, keep) = (self.objects.clone(), Keep::of(select.hints.fill_cache));
        let plan = self.scheduler.plan(groups.len(), ReadOrder::Lanes(1), move |step, out| {
            out.add(&objects, names::EXEMPLARS, [ranges[step].clone()]);
        });
        for (step, group) in groups.into_iter().enumerate() {
            let ranges = [row_group_range(footer, group)];
            let read = self.objects.ranges(names::EXEMPLARS, &self.opened.sums, &ranges, keep, stats);
            let object = plan.step(step).run(read).await?;
            // It also covers the exemplars that are copied from the batch, until their size is known.
            let decoding = self.objects.reserve(2 * decoded_bytes(footer.row_group(group)))?;
            let batch = decode_group(object, footer, None, group, None, None).map_err(bad)?;
            let bytes = read_exemplars(&batch, Some(ids), select, &mut found)
                .ok_or_else(|| bad("unexpected columns".into()))?;
            drop((batch, decoding));
            memory.grow(bytes)?;
        }
        if !self.deleted.is_empty() {
            found.retain(|&id, exemplars| {
                let deleted = self.deleted.of(id);
                exemplars.retain(|e| !deleted.iter().any(|d| d.0 <= e.t && e.t <= d.1));
                !exemplars.is_empty()
            });
        }
        Ok(found)
    }

    pub(super) async fn metadata_rows(&self, stats: &ReadStats) -> Result<Vec<MetadataEntry>> {
        if !self.objects.has(names::METADATA) {
            return Ok(Vec::new());
        }
        let bad = |e: String| self.objects.nonsense(names::METADATA, e);
        let all = 0..self.objects.size(names::METADATA)?;
        let (sums, ranges) = (&self.opened.sums, std::slice::from_ref(&all));
        let object = self.objects.ranges(names::METADATA, sums, ranges, Keep::Everywhere, stats).await?;
        let footer = object.get(all.clone()).and_then(|file| footer_in(file, all.end));
        let footer = footer.ok_or_else(|| bad("has no valid footer".into()))?;
        let mut out = Vec::new();
        for group in 0..footer.num_row_groups() {
            let batch = decode_group(object.clone(), &footer, None, group, None, None).map_err(bad)?;
            let column =
                |name| get::<StringArray>(&batch, name).ok_or_else(|| bad("unexpected columns".into()));
            let (name, kind) = (column("name")?, column("metric_type")?);
            let (help, unit) = (column("help")?, column("unit")?);
            out.extend((0..batch.num_rows()).map(|i| MetadataEntry {
                name: name.value(i).to_owned(),
                metadata: MetricMetadata {
                    metric_type: MetricType::from_name(kind.value(i)).unwrap_or_default(),
                    help: help.value(i).to_owned(),
                    unit: unit.value(i).to_owned(),
                },
            }));
        }
        Ok(out)
    }
}

pub(super) fn get<'a, T: 'static>(batch: &'a RecordBatch, name: &str) -> Option<&'a T> {
    batch.column_by_name(name)?.as_any().downcast_ref()
}

/// Returns the memory of the exemplars that it adds.
pub(super) fn read_exemplars(
    batch: &RecordBatch,
    ids: Option<&RoaringBitmap>,
    select: &BlockSelect,
    out: &mut BTreeMap<u32, Vec<Exemplar>>,
) -> Option<usize> {
    let mut bytes = 0;
    let (sid, ts) = (get::<Int32Array>(batch, "sid")?, get::<Int64Array>(batch, "ts")?);
    let (value, labels) = (get::<Float64Array>(batch, "value")?, get::<MapArray>(batch, "labels")?);
    let keys = labels.keys().as_any().downcast_ref::<StringArray>()?;
    let values = labels.values().as_any().downcast_ref::<StringArray>()?;
    for row in 0..batch.num_rows() {
        let id = u32::try_from(sid.value(row)).ok()?;
        let t = ts.value(row);
        if t < select.start || t > select.end || ids.is_some_and(|ids| !ids.contains(id)) {
            continue;
        }
        let o = labels.value_offsets();
        let pairs = (o[row] as usize..o[row + 1] as usize).map(|i| (keys.value(i), values.value(i)));
        let labels = Labels::from_pairs(pairs).ok()?;
        bytes += size_of::<Exemplar>() + labels.as_bytes().len();
        out.entry(id).or_default().push(Exemplar { t, v: value.value(row), labels });
    }
    Some(bytes)
}
