//! The engine on data that went through the real write path, with all roles in this process.

mod api;
mod conformance;
mod dialects;
mod fair;
mod flushes;
mod lazy;
mod limits;
mod log_plans;
mod log_scripts;
mod log_sql;
mod metric_lists;
mod repairs;
mod result_cache;
mod rollups;
mod scopes;
mod selects;
mod shared;
mod stack;
mod tables;
mod traceql;
