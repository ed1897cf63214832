//! The generated samples and their queries, and the benchmarks that are specific to metrics.

pub mod active_tenants;
pub mod cost;
mod generator;
pub mod head_memory;
pub mod long_range;
mod queries;
pub mod wire;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;
use serde_json::json;

use self::generator::{Natives, Shape};

/// The shape of the generated data.
#[derive(Args, Clone)]
pub struct ShapeArgs {
    /// Number of active series.
    #[arg(long, default_value_t = 100_000)]
    series: usize,
    /// Number of scrapes, 15 s apart.
    #[arg(long, default_value_t = 240)]
    scrapes: usize,
    /// Samples per request.
    #[arg(long, default_value_t = 2_000)]
    batch: usize,
    /// Number of sender connections. A series always uses the same one.
    #[arg(long, default_value_t = 2)]
    connections: usize,
    /// Percentage of targets replaced halfway through.
    #[arg(long, default_value_t = 5)]
    churn: usize,
    /// Native histogram series per thousand. 0 disables them.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(..=1000))]
    native: u16,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Time of the first scrape in Unix seconds. With 0, the last scrape is two minutes ago.
    #[arg(long, default_value_t = 0)]
    start: i64,
}

impl ShapeArgs {
    fn shape(&self) -> Shape {
        let now = sextant_model::clock::now_s();
        let start_s =
            if self.start > 0 { self.start } else { (now - 120 - self.scrapes as i64 * 15) / 60 * 60 };
        Shape {
            series: self.series,
            scrapes: self.scrapes,
            batch: self.batch,
            connections: self.connections.max(1),
            churn_percent: self.churn,
            native_per_thousand: usize::from(self.native),
            seed: self.seed,
            start_ms: start_s * 1000,
        }
    }
}

/// Arguments of `generate`.
#[derive(Args)]
pub struct GenerateArgs {
    #[command(flatten)]
    shape: ShapeArgs,
    /// Output directory for `requests-N.bin`, `queries.json` and `facts.json`.
    #[arg(long)]
    out: PathBuf,
    /// Also write the same stream without its native histograms to this directory.
    #[arg(long)]
    floats_out: Option<PathBuf>,
}

/// Writes the requests.
pub fn generate(args: &GenerateArgs) -> Result<()> {
    let shape = args.shape.shape();
    write(&shape, Natives::Sent, &args.out)?;
    args.floats_out.iter().try_for_each(|out| write(&shape, Natives::LeftOut, out))
}

fn write(shape: &Shape, natives: Natives, out: &Path) -> Result<()> {
    let totals = generator::write(shape, natives, out)?;
    let held = queries::QUERIES.iter().filter(|q| !q.native || totals.natives > 0);
    let paths: Vec<_> = held.map(|q| (q.name, queries::path(q, shape.end_s()))).collect();
    std::fs::write(out.join("queries.json"), serde_json::to_vec(&paths)?)?;
    std::fs::write(out.join("facts.json"), json!({"samples": totals.samples}).to_string())?;
    println!(
        "{} samples of {} series in {} requests, {} bytes",
        totals.samples, totals.series, totals.requests, totals.bytes
    );
    Ok(())
}
