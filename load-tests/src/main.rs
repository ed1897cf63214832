//! Reproducible benchmarks that send the same deterministic data to every server and print one table per run. Also a
//! cluster checker, which verifies that acknowledged data is stored exactly once under process faults.
//!
//! This crate imports only data types and wire formats from the project. It uses servers only as a client.

mod checker;
mod client;
mod cluster;
#[cfg(test)]
mod fake;
mod fleet;
mod logs;
mod metrics;
mod peers;
mod random;
mod s3;
mod sender;
mod timing;

use anyhow::Result;
use clap::Parser;

/// Sextant's load tests.
#[derive(Parser)]
enum Command {
    /// Write a deterministic stream of remote-write requests to a directory.
    Generate(metrics::GenerateArgs),
    /// Compare queries over a month and a year, and label and series lookups, with VictoriaMetrics.
    LongRange(Box<metrics::long_range::Args>),
    /// Fill a sextant's head without flushing and report the memory per series.
    HeadMemory(metrics::head_memory::Args),
    /// Compare the CPU per sample of one tenant with that of many.
    ActiveTenants(metrics::active_tenants::Args),
    /// Compare one CPU-limited querier with several, on heavy queries in each language.
    Queriers(metrics::cost::scaling::Args),
    /// Write a deterministic stream of log lines to a directory, as push requests or as text.
    GenerateLogs(logs::GenerateArgs),
    /// Send the lines of real files to servers, read them back, and report the cost.
    LogsFiles(Box<logs::files::Args>),
    /// Measure how quiet tenants change the time and the object store requests of one heavy log tenant.
    QuietTenants(logs::quiet_tenants::Args),
    /// Count the object store requests per idle tenant and hour.
    IdleTenants(logs::idle_tenants::Args),
    /// Count the object store requests of a nearly idle tenant with spans and rules, in one process and in a cluster.
    Requests(metrics::cost::requests::Args),
    /// Simulate the agents of many clusters, and report what each process of a backend uses.
    Fleet(Box<fleet::Args>),
    /// Serve an in-memory bucket that delays and counts requests, for `bench cold` and `xtask cluster --store light`.
    S3(s3::Args),
    /// Write to and read from a cluster while injecting faults, and check that no acknowledged data is lost or
    /// duplicated.
    Checker(Box<checker::Args>),
}

fn main() -> Result<()> {
    match Command::parse() {
        Command::Generate(args) => metrics::generate(&args),
        Command::LongRange(args) => metrics::long_range::run(&args),
        Command::HeadMemory(args) => metrics::head_memory::run(&args),
        Command::ActiveTenants(args) => metrics::active_tenants::run(&args),
        Command::Queriers(args) => metrics::cost::scaling::run(&args),
        Command::GenerateLogs(args) => logs::generate(&args),
        Command::LogsFiles(args) => logs::files::run(&args),
        Command::QuietTenants(args) => logs::quiet_tenants::run(&args),
        Command::IdleTenants(args) => logs::idle_tenants::run(&args),
        Command::Requests(args) => metrics::cost::requests::run(&args),
        Command::Fleet(args) => fleet::run(&args),
        Command::S3(args) => s3::run(&args),
        Command::Checker(args) => checker::run(&args),
    }
}
