//! Tests shard RPC over gRPC on loopback, with fake shards that share one state, like replicas.

mod chunks;
mod faults;
mod links;
mod memory;
mod messages;
mod nodes;
mod proxy;
mod scopes;
