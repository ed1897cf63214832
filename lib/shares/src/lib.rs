//! Divides a limit between clusters, and a cluster's part between its namespaces (ADR 39). A team counts like a cluster.
//!
//! Shares are max-min fair: what one does not need is divided equally among the others. [`Shares`] does this for a number of
//! entries, [`Bucket`] for a rate, and [`Queue`] for an order. All leave a limit as it is if only one [`Place`] uses it.

#![forbid(unsafe_code)]

mod bucket;
mod debts;
mod label_sets;
mod place;
mod queue;
mod quota;
mod reserve;
mod shares;
mod teams;
mod terms;

pub use bucket::{Bucket, Request, Verdict};
pub use label_sets::LabelSets;
pub use place::Place;
pub use queue::Queue;
pub use quota::{Entries, Quota};
pub use reserve::Source;
pub use shares::Shares;
pub use teams::Teams;
pub use terms::Terms;

/// Clusters, and namespaces of one cluster, that get a share of their own. Further ones have one together.
const HOLDERS_MAX: usize = 4096;

/// The key under which `id` counts.
fn bounded<T>(holders: &hashbrown::HashMap<u64, T>, id: u64) -> u64 {
    if holders.len() < HOLDERS_MAX || holders.contains_key(&id) { id } else { 0 }
}
