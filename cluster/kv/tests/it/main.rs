//! The store and its leases, in memory.

mod batches;
mod leases;
mod transactions;
