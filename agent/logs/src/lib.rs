//! The agent's sources of log lines: pods, files and the journal. Other sources of lines use its [`Batch`] and [`follow`].

#![forbid(unsafe_code)]

mod batch;
mod clock;
mod config;
mod container;
mod follower;
mod fuzz;
mod handler;
mod joiner;
mod journal;
mod labels;
mod origin;
mod parser;
mod rewrite;
mod rules;
mod sink;
mod source;
pub mod testing;
#[cfg(test)]
mod tests;
mod trace;

pub use batch::{Batch, StreamRules};
pub use config::KEYS;
pub use follower::split_globs;
pub use fuzz::{fuzz_journal, fuzz_log_file};
pub use handler::{LineHandler, check_files, follow};
pub use labels::{node_labels, pod_labels};
pub use rewrite::Rewritten;
pub use rules::Rules;
pub use source::SOURCES;

mod loki {
    include!(concat!(env!("OUT_DIR"), "/loki.rs"));
}
