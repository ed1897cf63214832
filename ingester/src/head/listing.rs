//! Lists a head's series, label names and label values. A series' samples are looked at only if it could change the result.

use std::collections::BTreeSet;

use roaring::RoaringBitmap;
use sextant_model::{Labels, SeriesBuf, compare_labels};
use sextant_shard::{SelectRequest, ShardError};

use super::{
    Head, TenantHead,
    matching::value_of,
    read::too_many_series,
    series::SeriesRef,
    snapshot::{ReadBuf, has_any_sample, has_samples},
    tenant::Rows,
};

/// Terms checked per lock acquisition.
const TERMS: usize = 1024;

/// Tells whether series have a sample in a range.
struct InRange {
    range: (i64, i64),
    buf: (ReadBuf, SeriesBuf),
}

impl InRange {
    fn new(r: &SelectRequest) -> Self {
        Self { range: (r.start, r.end), buf: Default::default() }
    }

    fn has(&mut self, rows: &Rows, series: SeriesRef) -> bool {
        match self.range.0 <= rows.t_min && rows.t_max <= self.range.1 {
            true => has_any_sample(rows, series, &mut self.buf),
            false => has_samples(rows, series, self.range, &mut self.buf),
        }
    }
}

/// Adds an item that is smaller than the largest, which it displaces from a full set.
fn keep_smallest<T: Ord>(smallest: &mut BTreeSet<T>, item: T, limit: usize) {
    smallest.insert(item);
    if smallest.len() > limit {
        smallest.pop_last();
    }
}

impl Head {
    /// The `limit` smallest labels of matching series that have a sample in the range, sorted.
    pub fn first_series(&self, r: &SelectRequest, limit: usize) -> Result<Vec<Labels>, ShardError> {
        let mut found = Vec::new();
        for head in self.tenant_after(&r.tenant, r.after)? {
            let is_first = found.is_empty();
            found.extend(head.first_series(
                &head.matching(&r.matchers, r.tenant.scope()),
                InRange::new(r),
                limit,
            ));
            if !is_first {
                found.sort();
                found.dedup();
                found.truncate(limit);
            }
            if found.len() > r.limits.series_max {
                return Err(too_many_series(r.limits));
            }
        }
        Ok(found)
    }

    /// The first `limit` sorted values of `label` across matching series, or label names if it is `None`.
    pub fn first_label_values(
        &self,
        r: &SelectRequest,
        label: Option<&str>,
        limit: usize,
    ) -> Result<Vec<String>, ShardError> {
        let (mut found, mut in_range) = (BTreeSet::<String>::new(), InRange::new(r));
        let is_wanted = |found: &BTreeSet<String>, text: &str| {
            (found.len() < limit || found.last().is_some_and(|last| text < last.as_str()))
                && !found.contains(text)
        };
        for head in self.tenant_after(&r.tenant, r.after)? {
            let series = head.matching(&r.matchers, r.tenant.scope());
            let names: Vec<String> = match label {
                _ if series.is_empty() => continue,
                Some(name) => vec![name.to_owned()],
                None => head.rows.read().postings.names().map(str::to_owned).collect(),
            };
            for name in &names {
                // A label of series outside the selection, such as another team's, may have millions of values.
                if series.len() < head.rows.read().postings.terms(name).len() as u64 {
                    head.in_slices(&series, |rows, slice| {
                        for &s in slice {
                            let value = value_of(rows.table.label_bytes(s), name.as_bytes());
                            let value = std::str::from_utf8(value).unwrap_or_default();
                            let text = if label.is_some() { value } else { name };
                            if !value.is_empty() && is_wanted(&found, text) && in_range.has(rows, s) {
                                keep_smallest(&mut found, text.to_owned(), limit);
                            }
                        }
                        label.is_some() || is_wanted(&found, name)
                    });
                    continue;
                }
                for first in (0..).step_by(TERMS) {
                    let rows = head.rows.read();
                    let terms = rows.postings.terms(name).get(first..).unwrap_or_default();
                    if terms.is_empty() || (label.is_none() && !is_wanted(&found, name)) {
                        break;
                    }
                    for &term in terms.iter().take(TERMS) {
                        let text =
                            if label.is_some() { rows.postings.value(&rows.table, term) } else { name };
                        if is_wanted(&found, text)
                            && rows.postings.any(term, &series, |s| in_range.has(&rows, s))
                        {
                            keep_smallest(&mut found, text.to_owned(), limit);
                        }
                    }
                }
            }
        }
        Ok(found.into_iter().collect())
    }
}

impl TenantHead {
    fn first_series(&self, series: &RoaringBitmap, mut in_range: InRange, limit: usize) -> Vec<Labels> {
        if series.len() <= limit as u64 {
            let mut found: Vec<SeriesRef> = Vec::new();
            self.in_slices(series, |rows, slice| {
                found.extend(slice.iter().filter(|&&r| in_range.has(rows, r)));
                true
            });
            return self
                .in_order(&found.into_iter().collect())
                .into_iter()
                .map(|(labels, _)| labels)
                .collect();
        }
        let mut found = BTreeSet::<Labels>::new();
        self.in_slices(series, |rows, slice| {
            for &r in slice {
                let is_before =
                    |last: &Labels| compare_labels(rows.table.label_bytes(r), last.as_bytes()).is_lt();
                if (found.len() < limit || found.last().is_some_and(is_before)) && in_range.has(rows, r) {
                    keep_smallest(&mut found, rows.labels(r), limit);
                }
            }
            true
        });
        found.into_iter().collect()
    }
}
