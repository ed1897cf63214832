mod leases;
mod transactions;
