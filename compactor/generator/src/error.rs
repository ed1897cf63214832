//! Why a round failed.

use sextant_proto::WriteError;
use sextant_runtime::fault::InjectedFault;
use sextant_shard::ShardError;
use sextant_storage::StorageError;
use sextant_tables::ArrowError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Shard(#[from] ShardError),
    #[error(transparent)]
    Rows(#[from] ArrowError),
    #[error("checkpoint: {0}")]
    Store(#[from] object_store::Error),
    #[error("checkpoint {0}: {1}")]
    Encoding(object_store::path::Path, std::io::Error),
    #[error("checkpoint: {0}")]
    Codec(std::io::Error),
    #[error("checkpoint: {0}")]
    Replicated(#[from] sextant_kv::KvError),
    #[error("write samples: {0}")]
    Write(#[from] WriteError),
    #[error("another shard has new spans of the same traces")]
    SharedTraces,
    #[error("task of span metrics: {0}")]
    Task(String),
    #[error(transparent)]
    Fault(#[from] InjectedFault),
}

impl Error {
    /// Whether the read may succeed with the newest manifest, from which a damaged block may have been dropped.
    pub(crate) fn is_outdated_view(&self) -> bool {
        matches!(
            self,
            Self::Shard(ShardError::StaleManifest(_))
                | Self::Storage(StorageError::Missing { .. } | StorageError::Corrupt { .. })
        )
    }
}

pub(crate) type Result<T> = std::result::Result<T, Error>;
