//! Measures the cost of a manifest commit by the number of blocks, amortized over checkpoints.
//!
//! Run with `cargo run --release -p sextant-storage --example manifest_bench [-- [STORE_URL] [BLOCKS…]]`. The store must be
//! empty. `load-tests/README.md` describes the workload.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use object_store::{ObjectStore, ObjectStoreExt};
use sextant_model::TenantId;
use sextant_shard::ShardId;
use sextant_storage::{
    BlockId, BlockMeta, LogRange, METRICS, Manifest, ManifestOptions, Manifests, ObjectMeta, Result,
    StoreOptions, open_store, paths,
};

const SHARDS: u32 = 8;
/// Commits through `Manifests::commit`, which are too slow to reach a checkpoint.
const WHOLE_COMMITS: u32 = 16;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let url = args.iter().find(|a| a.contains("://")).map_or("memory://", String::as_str);
    let mut sizes: Vec<usize> = args.iter().filter_map(|a| a.parse().ok()).collect();
    if sizes.is_empty() {
        sizes = vec![1_000, 10_000, 100_000];
    }
    // Enough for the largest manifest to reach a checkpoint.
    let commits_min = sizes.iter().max().unwrap_or(&0) / 4;
    println!("| blocks | commits | checkpoints | CPU µs | ratio | bytes | whole, CPU µs |");
    println!("|---|---|---|---|---|---|---|");
    let mut first = None;
    for size in sizes {
        let options = StoreOptions::default();
        let store = open_store(url, &options)?;
        let mut bench = Bench::new(&store, size).await?;
        let (cpu, written) = (cpu_us()?, options.metrics.snapshot().bytes_written);
        let (mut checkpoint, mut checkpoints, mut commits) = (1, 0, 0);
        loop {
            commits += bench.round().await?;
            // Ends at a checkpoint, so that every commit bears its share of one.
            let oldest = bench.clean(&store, checkpoint).await?;
            if oldest > checkpoint {
                (checkpoint, checkpoints) = (oldest, checkpoints + 1);
                if commits >= commits_min {
                    break;
                }
            }
        }
        let cpu = (cpu_us()? - cpu - bench.cleaning_us) / commits as f64;
        let bytes = (options.metrics.snapshot().bytes_written - written) / commits as u64;
        let whole = bench.commit_whole().await?;
        let ratio = cpu / *first.get_or_insert(cpu);
        println!("| {size} | {commits} | {checkpoints} | {cpu:.0} | {ratio:.2} | {bytes} | {whole:.0} |");
    }
    Ok(())
}

struct Bench {
    manifests: Manifests,
    tenant: TenantId,
    /// Live blocks, oldest first.
    live: VecDeque<BlockId>,
    position: u64,
    cleaning_us: f64,
}

impl Bench {
    async fn new(store: &Arc<dyn ObjectStore>, size: usize) -> Outcome<Self> {
        let manifests = Manifests::new(store.clone(), METRICS, ManifestOptions::default());
        let tenant = TenantId::new(&format!("blocks-{size}"))?;
        let blocks: Vec<_> = (0..size).map(|_| block(0, 1)).collect();
        let stored = manifests.commit(&tenant, |m| m.with_flush(ShardId(0), 1, &blocks)).await?;
        let live = stored.blocks.iter().map(|b| b.id).collect();
        Ok(Self { manifests, tenant, live, position: 1, cleaning_us: 0.0 })
    }

    /// A flush of each shard, their merge, the expiry of the oldest block, and the cleanup. Returns the number of commits.
    async fn round(&mut self) -> Outcome<usize> {
        let (manifests, tenant) = (&self.manifests, &self.tenant);
        self.position += 1;
        let mut inputs = Vec::new();
        for shard in 0..SHARDS {
            let (position, new) = (self.position, [block(shard, self.position)]);
            manifests
                .commit_blocks(tenant, &[new[0].id], |m| m.with_flush(ShardId(shard), position, &new))
                .await?;
            inputs.push(new[0].id);
        }
        let output = [block(0, self.position)];
        let ids = [&inputs[..], &[output[0].id]].concat();
        manifests.commit_blocks(tenant, &ids, |m| m.with_merge(&inputs, &output, 0)).await?;
        self.live.push_back(output[0].id);
        let expired = Vec::from_iter(self.live.pop_front());
        manifests.commit_blocks(tenant, &expired, |m| m.with_merge(&expired, &[], 0)).await?;
        inputs.extend(expired);
        manifests
            .commit_blocks(tenant, &inputs, |m| Ok(Manifest { retired: Vec::new(), ..m.clone() }))
            .await?;
        Ok(SHARDS as usize + 3)
    }

    /// Deletes old versions, as a compactor would, so that listings stay short. Returns a later version once `checkpoint` is gone.
    async fn clean(&mut self, store: &Arc<dyn ObjectStore>, checkpoint: u64) -> Outcome<u64> {
        let cpu = cpu_us()?;
        let options = ManifestOptions { keep_versions: 1, grace: Duration::ZERO, ..Default::default() };
        Manifests::new(store.clone(), METRICS, options).delete_old_versions(&self.tenant).await?;
        let mut oldest = checkpoint;
        while let Err(e) = store.head(&paths::manifest(&self.tenant, METRICS, oldest)).await {
            match e {
                object_store::Error::NotFound { .. } => oldest += 1,
                e => return Err(e.into()),
            }
        }
        self.cleaning_us += cpu_us()? - cpu;
        Ok(oldest)
    }

    /// The CPU time of a flush that is given the whole manifest.
    async fn commit_whole(&self) -> Outcome<f64> {
        let cpu = cpu_us()?;
        for shard in 0..WHOLE_COMMITS {
            let (position, new) = (self.position + 1, [block(shard, self.position + 1)]);
            self.manifests.commit(&self.tenant, |m| m.with_flush(ShardId(shard), position, &new)).await?;
        }
        Ok((cpu_us()? - cpu) / f64::from(WHOLE_COMMITS))
    }
}

fn block(shard: u32, position: u64) -> BlockMeta {
    let names = ["checksums", "index", "samples.parquet", "series.parquet", "times.parquet"];
    let object = ObjectMeta { size: 1_234_567, crc32c: 3_141_592_653 };
    BlockMeta {
        id: BlockId::generate(),
        level: 0,
        min_t: 1_790_000_000_000,
        max_t: 1_790_007_200_000,
        series: 100_000,
        samples: 48_000_000,
        objects: names.iter().map(|name| ((*name).to_owned(), object)).collect(),
        log: vec![LogRange { shard, from: position, to: position }],
        seq: 0,
        seq_min: 0,
        applied: Vec::new(),
    }
}

/// The CPU time of the process.
fn cpu_us() -> Outcome<f64> {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Ok(Duration::try_from(time)?.as_secs_f64() * 1e6)
}
