//! The query engine: PromQL, LogQL, TraceQL and SQL over recent data and blocks, as DataFusion plans. It knows no client protocol.
//!
//! **Architecture Invariant:** the querier never writes.

#![forbid(unsafe_code)]

mod config;
mod dataset;
mod distribute;
mod engine;
mod error;
mod history;
mod instant;
mod light;
mod logs;
pub mod memory;
mod metrics;
mod profiles;
mod promql;
mod queue;
mod result_cache;
mod scan;
mod sight;
pub mod sql;
mod table;
mod team_pool;
mod traces;
mod visit;

pub use config::QuerierConfig;
pub use dataset::{
    DataSource, Dataset, PART_SAMPLES, ReadObserver, Scanned, Scope, SelectParts, Selection, SilentTarget,
    TENANT_LABEL, exemplar_bytes, set_bytes,
};
pub use distribute::{GrpcService, Workers};
pub use engine::{PromAnswer, PromQuery, Querier, QueryStats};
pub use error::{QueryError, SqlCause};
pub use history::RequestReader;
pub use logs::{LogAnswer, LogQuery, LogScope};
pub use metrics::{Language, QuerierMetrics};
pub use team_pool::{Holding, TeamId, TeamPool};
pub use visit::Visit;
