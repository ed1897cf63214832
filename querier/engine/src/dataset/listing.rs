//! Lists series, label names and label values, holding no more than the first results.

use futures::FutureExt;
use parking_lot::Mutex;
use sextant_compile_once::compile_once;
use sextant_model::Labels;
use sextant_promql_eval::MemoryCharge;
use sextant_storage_metrics::BlockReader;

use super::{Dataset, ENTRY_BYTES, Selection, TENANT_LABEL, tenant_labels};
use crate::{error::QueryError, memory::reads};

/// The smallest `limit` distinct items, and the charge for them.
pub struct Smallest<T> {
    /// Sorted and unique up to `settled`.
    items: Vec<T>,
    settled: usize,
    limit: usize,
    size: fn(&T) -> usize,
    charge: MemoryCharge,
}

impl<T: Ord> Smallest<T> {
    /// Returns the sorted items and their charge.
    pub fn into_parts(mut self) -> (Vec<T>, MemoryCharge) {
        self.settle();
        (self.items, self.charge)
    }

    fn bytes(&self, items: &[T]) -> usize {
        items.iter().map(|item| (self.size)(item) + ENTRY_BYTES).sum()
    }

    fn settle(&mut self) {
        if self.settled < self.items.len() {
            // The stable sort merges the sorted runs that sources return.
            self.items.sort();
            self.items.dedup();
            self.items.truncate(self.limit);
            self.settled = self.items.len();
            self.charge.shrink(self.charge.bytes() - self.bytes(&self.items));
        }
    }

    /// Adds items; returns whether no item after the last of them could be added.
    fn extend(&mut self, mut items: Vec<T>) -> Result<bool, QueryError> {
        let given = items.len();
        if self.settled >= self.limit {
            items.retain(|item| self.items.last().is_some_and(|last| item < last));
        }
        let is_beyond = items.len() < given || items.len() >= self.limit;
        self.charge.grow(self.bytes(&items))?;
        self.items.append(&mut items);
        if self.items.len() >= self.limit.min(2 * self.settled) {
            self.settle();
        }
        Ok(is_beyond)
    }
}

impl Dataset {
    fn smallest<T>(&self, limit: usize, size: fn(&T) -> usize) -> Mutex<Smallest<T>> {
        Mutex::new(Smallest { items: Vec::new(), settled: 0, limit, size, charge: self.memory().charge() })
    }

    /// The labels of matching series with a sample in the range, sorted and unique.
    pub async fn series(&self, selection: &Selection) -> Result<Vec<Labels>, QueryError> {
        Ok(self.first_series(std::slice::from_ref(selection), usize::MAX).await?.into_parts().0)
    }

    /// The first `limit` matching series over several selections.
    #[compile_once]
    pub async fn first_series(
        &self,
        selections: &[Selection],
        limit: usize,
    ) -> Result<Smallest<Labels>, QueryError> {
        let found = self.smallest(limit, |labels: &Labels| labels.as_bytes().len());
        let mut scans = Vec::new();
        for selection in selections {
            for (view, matchers) in self.views(&selection.matchers) {
                let found = &found;
                let scan = async move {
                    // The tenant's label may change the order, and so which series are first.
                    let (is_renamed, first) =
                        if self.federated() { (true, usize::MAX) } else { (false, limit) };
                    let add = &|mut batch: Vec<Labels>| {
                        if is_renamed {
                            batch.iter_mut().for_each(|labels| *labels = tenant_labels(labels, &view.tenant));
                        }
                        found.lock().extend(batch)
                    };
                    let ask = move |shard, r| self.source.shards.first_series(shard, r, first);
                    let list = |reader: BlockReader, select| async move {
                        let (is_ordered, mut added) = (reader.is_in_label_order() && !is_renamed, Ok(false));
                        let each = |batch| {
                            added = add(batch);
                            added.as_ref().is_ok_and(|&is_beyond| !(is_beyond && is_ordered))
                        };
                        reader.series_batches(&select, &self.stats, each).await?;
                        added
                    };
                    let selection = Selection { matchers, ..*selection };
                    let recent = self.recent(view, &selection, ask, list);
                    let ((heads, _), _) = futures::try_join!(recent, self.in_blocks(view, &selection, list))?;
                    for batch in heads.into_iter().chain([self.silent_series(view, &selection)]) {
                        add(batch)?;
                    }
                    Ok::<_, QueryError>(())
                };
                scans.push(scan.boxed());
            }
        }
        reads(self.memory()).all(scans).await?;
        Ok(found.into_inner())
    }

    /// The distinct values of a label, or with `None` the distinct label names, over matching series; sorted.
    pub async fn label_values(
        &self,
        selection: &Selection,
        label: Option<&str>,
    ) -> Result<Vec<String>, QueryError> {
        Ok(self.first_label_values(std::slice::from_ref(selection), label, usize::MAX).await?.into_parts().0)
    }

    /// The first `limit` label values or names over several selections.
    #[compile_once]
    pub async fn first_label_values(
        &self,
        selections: &[Selection],
        label: Option<&str>,
        limit: usize,
    ) -> Result<Smallest<String>, QueryError> {
        let found = self.smallest(limit, String::len);
        let add = &|values| found.lock().extend(values);
        let mut scans = Vec::new();
        for selection in selections {
            for (view, matchers) in self.views(&selection.matchers) {
                if self.federated() && label == Some(TENANT_LABEL) {
                    add(vec![view.tenant.to_string()])?;
                    continue;
                }
                if self.federated() && label.is_none() {
                    add(vec![TENANT_LABEL.to_owned()])?;
                }
                let scan = async move {
                    let ask = move |shard, r| {
                        self.source.shards.first_label_values(shard, r, label.map(str::to_owned), limit)
                    };
                    let list = |reader: BlockReader, select| async move {
                        add(match label {
                            Some(label) => {
                                reader.first_label_values(label, &select, limit, &self.stats).await?
                            }
                            None => reader.label_names(&select, &self.stats).await?,
                        })
                    };
                    let selection = Selection { matchers, ..*selection };
                    let recent = self.recent(view, &selection, ask, list);
                    let ((heads, _), _) = futures::try_join!(recent, self.in_blocks(view, &selection, list))?;
                    for values in heads {
                        add(values)?;
                    }
                    for series in self.silent_series(view, &selection) {
                        add(match label {
                            Some(label) => Vec::from_iter(series.get(label).map(str::to_owned)),
                            None => series.iter().map(|(name, _)| name.to_owned()).collect(),
                        })?;
                    }
                    Ok::<_, QueryError>(())
                };
                scans.push(scan.boxed());
            }
        }
        reads(self.memory()).all(scans).await?;
        Ok(found.into_inner())
    }
}
