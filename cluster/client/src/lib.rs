//! A client of the cluster: discovers members and shards, calls ingesters, and holds a process's lease.
//!
//! It does not depend on the ingester, so every role can use it.

#![forbid(unsafe_code)]

mod admin;
mod admission;
pub mod alerting;
pub mod client;
pub mod clock;
pub mod discovery;
pub mod format;
pub mod layout;
mod leader;
pub mod leases;
pub mod lineage;
pub mod links;
pub mod message;
pub mod presence;
pub mod recovery;
mod redundancy;
pub mod restart;
pub mod status;
pub mod survey;

pub use admin::{AdminError, GroupStatus, RemoteAdmin};
pub use admission::Admission;
pub use client::{CallError, ClusterClient};
pub use discovery::Discovery;
pub use message::{Action, MESSAGE_VERSION, Refusal, Reply, Request};
pub use presence::Presence;
