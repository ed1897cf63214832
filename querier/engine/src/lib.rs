//! The query engine: PromQL, LogQL, TraceQL and SQL over recent data and blocks, as DataFusion plans. It knows no client protocol.
//!
//! **Architecture Invariant:** the querier never writes.
//!
//! # Layers
//!
//! A module uses only those that come before it in this list, which `cargo xtask tidy` checks.
//!
//! 1. `config`, `metrics`, `limits`, `team_pool`, `catalog`, `error`: settings, names and errors.
//! 2. `memory`, `dataset`, `queue`, `engine`: what every query needs. [`Engine`] holds it.
//! 3. `operator`, `session`, `distribute`: what the plans of all languages are made of.
//! 4. `promql`, `logs`, `table`, `traces`, `profiles`, `history`: the languages and their scans.
//! 5. `sql`, `result_cache`, `worker`: what combines several languages.
//! 6. `querier`, `fuzz`: the facade [`Querier`], which admits a request and passes it to its language.
//!
//! Methods need no path, so the check does not see them. Therefore [`Engine`] gets methods only in its own module, and the
//! layers above it have functions that take one.

#![forbid(unsafe_code)]

mod catalog;
mod config;
mod dataset;
mod distribute;
mod engine;
mod error;
pub mod fuzz;
mod history;
mod limits;
mod logs;
pub mod memory;
mod metrics;
mod operator;
mod profiles;
mod promql;
mod querier;
mod queue;
mod result_cache;
mod session;
pub mod sql;
mod table;
mod team_pool;
mod traces;
mod worker;

pub use config::QuerierConfig;
pub use dataset::{
    DataSource, Dataset, PART_SAMPLES, ReadObserver, Scanned, Scope, SelectParts, Selection, SilentTarget,
    TENANT_LABEL, exemplar_bytes, set_bytes,
};
pub use engine::{Engine, Workers};
pub use error::{QueryError, SqlCause};
pub use history::RequestReader;
pub use logs::{LogAnswer, LogQuery, LogScope};
pub use metrics::{Language, QuerierMetrics};
pub use promql::{PromAnswer, PromQuery, QueryStats};
pub use querier::{Querier, Visit};
pub use team_pool::{Holding, TeamId, TeamPool};
pub use worker::GrpcService;
