//! Measures the cost of a cluster: its object store requests, and heavy queries on several queriers.

mod limit;
pub mod requests;
pub mod scaling;
