//! Cluster management: node identity, bootstrapping, shard placement, and shard moves.
//!
//! Constraints
//! - A cluster is created once, by the first listed peer, and only after all peers report that none exists. A peer that
//!   lost its disk therefore never creates a second one, because the others know of the first.
//! - A process's identity is stored in its data directory ([`Identity`]). An ingester that lost its disk is a new
//!   member.
//! - The planner on the metadata leader places every group. An ingester opens the replicas that the state or the planner assigns
//!   to it, and closes one only when the group's leader confirms that it was removed.
//! - Until its process is admitted (`Admission`), an ingester opens only its replica of the metadata.
//! - An ingester whose history the cluster has given up takes part in nothing.
//! - A process's view of the placement may be stale. Ingesters reject requests for shards they do not lead, and name
//!   the leader.
//!
//! ```text
//! IngesterNode::new(NodeOptions, Identity, Ingester, RaftService)   one per ingester process
//!     .service()      the gRPC service `sextant.v1.Cluster`          .run()   joins, then manages shards until dropped
//! Discovery::start(peers, ClusterClient)   the state and the placement, for processes that hold no replica of the metadata
//! status::Report::collect(…)               what `sextant status` prints
//! ```

#![forbid(unsafe_code)]

mod alerting;
mod bucket;
mod committers;
mod identity;
mod metrics;
mod node;
mod service;
mod tracker;

pub use alerting::{AlertingReplica, LocalAlerting};
pub use identity::{Identity, IdentityError, cluster_id};
pub use metrics::{Obstacle, collect_example, collect_links};
pub use node::{IngesterNode, NodeOptions, PLANNER_PAUSE};
pub use service::{AlertingService, ClusterService, NodeService, Privilege, link_table};
