//! The objects of the parts of a [`sextant_storage::StateSnapshot`].

use sextant_storage::{BlockFiles, BlockId, BlockMeta, Result, names};
use sextant_tables::Table;

use super::write::TableWriter;

/// The object that a reader of the block decodes.
pub(super) fn parquet_object(table: Table, block: &BlockMeta) -> &'static str {
    if table.spec.state_key.is_some() && block.is_id_index() { names::INDEX } else { names::ROWS }
}

/// A part with the rows of a writer, which may have none.
pub fn part_files(table: Table, mut copies: TableWriter) -> Result<BlockFiles> {
    let mut objects = copies.objects(names::INDEX)?;
    let empty =
        TableWriter::new(table, 0, sextant_proto::FormatVersion::OLDEST_WRITTEN).objects(names::ROWS)?;
    objects.extend(empty.into_iter().filter(|(name, _)| *name == names::ROWS));
    Ok(BlockFiles::new(table.name(), BlockId::generate(), 0, objects))
}
