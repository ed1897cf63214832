//! Reads across the generations of a head that are after a given position.

use foldhash::fast::RandomState;
use hashbrown::HashSet;
use sextant_model::{Labels, MetadataTable, MetricMetadata, ScopedTenant, SeriesBuf, SeriesSet, TenantId};
use sextant_proto::SelectLimits;
use sextant_shard::{
    ExemplarSeries, HeadSelection, LogPart, LogSelect, LogStreamStats, MetadataEntry, SelectRequest,
    ShardError, ShardStats,
};
use sextant_tables::Signal;
use std::sync::Arc;

use super::{
    Head, TenantHead,
    logs::{LogRows, with_texts},
    merge::join,
    partition_key,
    select::{Cursor, Found, compare_labels},
};

type Set<T> = HashSet<T, RandomState>;

impl Head {
    pub(super) fn tenant_after(
        &self,
        tenant: &TenantId,
        after: u64,
    ) -> Result<Vec<Arc<TenantHead>>, ShardError> {
        let generations = self.after_for(tenant.as_str(), after)?;
        Ok(generations.iter().filter_map(|g| g.tenant(tenant.as_str())).collect())
    }

    /// The samples of matching series that have one in the range.
    pub fn select(&self, r: &SelectRequest) -> Result<SeriesSet, ShardError> {
        let heads = self.tenant_after(&r.tenant, r.after)?;
        let mut cursors: Vec<_> = heads.iter().map(|h| Cursor::new(h, r)).collect();
        let mut out = SeriesSet::new();
        let (mut buf, mut newer) = (SeriesBuf::default(), SeriesBuf::default());
        loop {
            let mut least: Option<Labels> = None;
            for c in &mut cursors {
                if let Some(labels) = c.labels()
                    && least.as_ref().is_none_or(|l| compare_labels(labels.as_bytes(), l.as_bytes()).is_lt())
                {
                    least = Some(labels.clone());
                }
            }
            let Some(labels) = least else { return Ok(out) };
            buf.clear();
            let mut first = true;
            for c in cursors.iter_mut().filter_map(|c| (c.labels() == Some(&labels)).then_some(c)) {
                if std::mem::take(&mut first) {
                    c.read(&mut buf);
                } else {
                    c.read(&mut newer);
                    join(&mut buf, &mut newer);
                }
            }
            if !buf.is_empty() {
                check_limits(r, &out, &buf)?;
                out.append(labels, &mut buf);
            }
        }
    }

    /// The matching series of each generation, oldest first, to be read in parts.
    pub fn find(&self, r: &SelectRequest) -> Result<Vec<Arc<dyn HeadSelection>>, ShardError> {
        let mut found: Vec<Arc<dyn HeadSelection>> = Vec::new();
        for head in self.tenant_after(&r.tenant, r.after)? {
            found.push(Arc::new(Found::new(&head, r)?));
        }
        Ok(found)
    }

    /// Like [`Head::find`], but only for cached selections, which takes microseconds. Returns `None` on a cache miss or
    /// an error.
    pub fn find_known(&self, r: &SelectRequest) -> Option<Vec<Arc<dyn HeadSelection>>> {
        let heads = self.tenant_after(&r.tenant, r.after).ok()?;
        heads.iter().map(|head| Some(Arc::new(Found::known(head, r)?) as Arc<dyn HeadSelection>)).collect()
    }

    /// The log lines of matching streams, oldest generation first.
    pub fn log_lines(&self, select: &LogSelect) -> Result<Vec<LogPart>, ShardError> {
        Ok(with_texts(LogRows::lines(&self.logs_after(select)?, select), select))
    }

    /// Row and byte counts of the matching log streams in the range, per generation.
    pub fn log_streams(&self, select: &LogSelect) -> Result<Vec<LogStreamStats>, ShardError> {
        Ok(LogRows::stats(&self.logs_after(select)?, select))
    }

    fn logs_after(&self, select: &LogSelect) -> Result<Vec<Arc<TenantHead>>, ShardError> {
        let key = partition_key(select.tenant.as_str(), Signal::Logs);
        let generations = self.after_for(&key, select.after)?;
        Ok(generations.iter().filter_map(|g| g.tenant(&key)).collect())
    }

    /// The exemplars of matching series in the range, sorted by labels, then time.
    pub fn exemplars(&self, r: &SelectRequest) -> Result<Vec<ExemplarSeries>, ShardError> {
        let mut found: Vec<ExemplarSeries> = Vec::new();
        for head in self.tenant_after(&r.tenant, r.after)? {
            found.extend(head.exemplars_of(&head.matching(&r.matchers, r.tenant.scope()), (r.start, r.end)));
        }
        found.sort_by(|a, b| a.labels.cmp(&b.labels));
        found.dedup_by(|later, kept| {
            let same = later.labels == kept.labels;
            if same {
                kept.exemplars.append(&mut later.exemplars);
                kept.exemplars.sort_by_key(|e| e.t);
                kept.exemplars.dedup();
            }
            same
        });
        Ok(found)
    }

    /// All metadata of a tenant, sorted by name, newest first within a family.
    pub fn metadata(&self, tenant: &TenantId, after: u64) -> Result<Vec<MetadataEntry>, ShardError> {
        let mut found = MetadataTable::default();
        for head in self.tenant_after(tenant, after)?.iter().rev() {
            head.rows.read().metadata.iter().for_each(|(name, m)| found.add_older(name, m));
        }
        let entry =
            |(name, m): (&str, &MetricMetadata)| MetadataEntry { name: name.into(), metadata: m.clone() };
        Ok(found.iter().map(entry).collect())
    }

    /// Statistics for a tenant. A sample that overwrites an already sealed one is counted twice.
    pub fn stats(&self, tenant: &ScopedTenant, after: u64) -> Result<ShardStats, ShardError> {
        let heads = self.tenant_after(tenant, after)?;
        let mut stats = ShardStats { min_t: i64::MAX, max_t: i64::MIN, ..ShardStats::default() };
        let mut ids: Set<u128> = Set::default();
        for head in &heads {
            let rows = head.rows.read();
            if rows.has_cuts() || tenant.scope().is_some() {
                drop(rows);
                head.count_left(&head.matching(&[], tenant.scope()), &mut stats, &mut ids);
                continue;
            }
            stats.samples += rows.samples;
            stats.min_t = stats.min_t.min(rows.t_min);
            stats.max_t = stats.max_t.max(rows.t_max);
            stats.series += rows.table.len() as u64;
            if heads.len() > 1 {
                ids.extend(rows.refs().map(|r| rows.table.id(r)));
            }
        }
        if heads.len() > 1 {
            stats.series = ids.len() as u64;
        }
        Ok(stats)
    }

    /// Tenants with rows of any signal, sorted.
    pub fn tenants(&self) -> Vec<TenantId> {
        let generations = self.after(0);
        let mut all: Vec<TenantId> =
            generations.iter().flat_map(|g| g.tenants()).map(|t| t.id().clone()).collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

pub(super) fn too_many_series(limits: SelectLimits) -> ShardError {
    ShardError::Limit(format!("the query selects more than {} series (series_max)", limits.series_max))
}

pub(super) fn too_many_samples(limits: SelectLimits) -> ShardError {
    // Offsets into the result are 32 bits wide.
    let max = limits.samples_max.min(u32::MAX as usize);
    ShardError::Limit(format!("the query selects more than {max} samples (samples_max)"))
}

fn check_limits(r: &SelectRequest, out: &SeriesSet, next: &SeriesBuf) -> Result<(), ShardError> {
    if out.len() >= r.limits.series_max {
        return Err(too_many_series(r.limits));
    }
    if out.sample_count() + next.len() > r.limits.samples_max.min(u32::MAX as usize) {
        return Err(too_many_samples(r.limits));
    }
    Ok(())
}
