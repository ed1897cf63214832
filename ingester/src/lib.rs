//! The ingester: appends write batches to a shard's replicated WAL, keeps recent rows in memory, serves reads of them,
//! and flushes them to blocks.
//!
//! A batch is acknowledged once it is committed to the WAL and applied. Rows are dropped only after a manifest lists a
//! block that contains them. The ingester does not parse protocols, route series to shards, or read blocks.
//!
//! ```text
//! Ingester::open(IngesterConfig, manifests) -> Arc<Ingester>             impl sextant_shard::ShardClient
//! Ingester::open_node(IngesterConfig, node, manifests)                   impl sextant_shard::LocalShards
//!     .open_shard(id, GroupOptions)   .close_shard(id)
//!     .flush_now()    seal, write and commit all recent rows             .shutdown()
//!     .metrics() / .collect_metrics(&mut Metrics)
//! head::Head          the state machine alone: apply, restore, select …; no I/O, no tokio
//! ```

#![forbid(unsafe_code)]

mod block;
mod config;
mod error;
mod fencing;
mod flush;
mod growth;
pub mod head;
mod local;
mod machine;
mod member;
mod metrics;
mod moving;
mod owner;
mod service;
mod shard;
mod start;
mod usage;

pub use config::IngesterConfig;
pub use error::{FlushError, OpenError};
pub use machine::ShardStateMachine;
pub use member::FlushRequest;
pub use metrics::IngesterMetrics;
pub use moving::{Move, recorded_move};
pub use service::Ingester;
pub use start::{KEYS, start, start_node};
