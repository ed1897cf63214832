//! Reads a shard's rows that follow the query's manifest, from its head and from the blocks that it has flushed since.

use std::{collections::HashMap, sync::Arc};

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use sextant_shard::ShardId;
use sextant_storage::HeadError;
use sextant_storage_table::TableView;

use super::{Piece, Running, Source, Unit};
use crate::{error::QueryError, operator::Batches};

/// What earlier scans of a query have found, by view and shard. Without it, each scan would have to follow further flushes.
#[derive(Default)]
pub(super) struct Progress(Mutex<HashMap<(usize, ShardId), Seen>>);

#[derive(Clone, Default)]
struct Seen {
    /// Rows after this position were acknowledged after the query began.
    position: Option<u64>,
    /// Blocks that reach that position, and so replace the head.
    blocks: Option<TableView>,
}

impl Running {
    pub(super) async fn open_head(
        self: Arc<Self>,
        index: usize,
        shard: ShardId,
    ) -> Result<Batches, QueryError> {
        let seen = self.data.heads.0.lock().get(&(index, shard)).cloned().unwrap_or_default();
        if let Some(blocks) = seen.blocks {
            return Ok(self.read_flushed(index, blocks));
        }
        let (view, selection) = self.data.view(index, &self.scan.selection);
        let view = view.for_clusters(&self.clusters);
        let head = view.head(shard, &self.scan.columns, &selection, &self.filters, seen.position).await;
        let head = head.map_err(HeadError::widen::<QueryError>)?;
        {
            let mut progress = self.data.heads.0.lock();
            let known = progress.entry((index, shard)).or_default();
            // A concurrent scan may have seen more.
            known.blocks =
                head.flushed.clone().filter(|_| head.position.is_none() && known.position == seen.position);
            known.position = known.position.max(head.position);
        }
        let batches = stream::iter(head.batches).err_into();
        Ok(match head.flushed {
            Some(blocks) => batches.chain(self.read_flushed(index, blocks)).boxed(),
            None => batches.boxed(),
        })
    }

    fn read_flushed(&self, index: usize, blocks: TableView) -> Batches {
        let mut views = self.data.views.clone();
        views[index].0 = blocks;
        let data = self.data.with_views(views);
        let (view, selection) = data.view(index, &self.scan.selection);
        let units = view.blocks(&selection).map(|block| Unit {
            view: index,
            source: Source::Block(block.id),
            stripe: (0, 1),
        });
        let pieces = Vec::from_iter(units.map(Piece::from));
        self.over(data).read_blocks(&pieces)
    }
}
