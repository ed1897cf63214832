//! Finds the label names that become columns in SQL, without opening blocks outside a time range.

use std::collections::BTreeSet;

use futures::FutureExt;
use sextant_proto::SelectLimits;
use sextant_storage_metrics::{BlockReader, BlockSelect};

use super::{Dataset, Selection, TENANT_LABEL};
use crate::{error::QueryError, memory::reads};

impl Dataset {
    /// The label names of the series in the heads. Opens no block of the manifest.
    pub(crate) async fn recent_label_names(&self) -> Result<BTreeSet<String>, QueryError> {
        let mut names = BTreeSet::from_iter(self.federated().then(|| TENANT_LABEL.to_owned()));
        for view in &self.tenants {
            let ask = |shard, r| self.source.shards.label_values(shard, r, None);
            let (heads, flushed) = self.each_shard(view, &Selection::everything(), ask).await?;
            names.extend(heads.into_iter().flatten());
            if let Some(flushed) = flushed {
                let later = Self { tenants: vec![flushed], ..self.clone() };
                names.extend(later.stored_label_names((i64::MIN, i64::MAX)).await?);
            }
        }
        Ok(names)
    }

    /// The label names of the blocks that overlap an inclusive range.
    pub(crate) async fn stored_label_names(
        &self,
        (start, end): (i64, i64),
    ) -> Result<BTreeSet<String>, QueryError> {
        let selection = Selection { matchers: Vec::new(), start, end, limits: SelectLimits::default() };
        let stats = &self.stats;
        // The names of a whole block are in its index.
        let names_of = |reader: BlockReader, select: BlockSelect| async move {
            Ok(reader.label_names(&BlockSelect { start: i64::MIN, end: i64::MAX, ..select }, stats).await?)
        };
        let all =
            self.tenants.iter().map(|view| self.in_blocks(view, &selection, names_of).boxed()).collect();
        Ok(reads(self.memory()).all(all).await?.into_iter().flatten().flatten().collect())
    }

    /// Whether some block overlaps none of the ranges.
    pub(crate) fn has_blocks_outside(&self, ranges: &[(i64, i64)]) -> bool {
        let mut blocks = self.tenants.iter().flat_map(|view| &view.manifest.blocks);
        blocks.any(|block| !ranges.iter().any(|&(start, end)| start <= end && block.overlaps(start, end)))
    }
}
