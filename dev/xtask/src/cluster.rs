//! Runs a whole cluster on one machine: an object store, and each role as a process with its own directory and ports.
//! All of them exit with this process. `cluster.json` lists their addresses.

mod file;
mod network;
mod plan;
mod supervise;

use std::{
    path::{Path, PathBuf},
    process::Command,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use tokio::signal::unix::{SignalKind, signal};

use self::{
    file::{ClusterFile, Role},
    plan::Plan,
    supervise::State,
};

/// Arguments of `cluster`.
#[derive(clap::Args)]
pub struct Args {
    /// Directory of the cluster. If it holds an earlier cluster, it is emptied first.
    #[arg(long)]
    dir: PathBuf,
    /// Number of ingesters.
    #[arg(long, default_value_t = 3)]
    ingesters: usize,
    /// Number of distributors.
    #[arg(long, default_value_t = 2)]
    distributors: usize,
    /// Number of queriers.
    #[arg(long, default_value_t = 2)]
    queriers: usize,
    /// Number of compactors.
    #[arg(long, default_value_t = 1)]
    compactors: usize,
    /// Number of rulers. They read `alertmanager.yml` in the directory, as does an all-in-one process if this is not 0.
    #[arg(long, default_value_t = 0)]
    rulers: usize,
    /// Replicas of each shard.
    #[arg(long, default_value_t = 3)]
    replication: u32,
    /// Number of shards.
    #[arg(long, default_value_t = 4)]
    shards: u32,
    /// The object store: an S3 server behind a fault-injecting proxy, or a directory.
    #[arg(long, value_enum, default_value_t = Store::S3, overrides_with = "store")]
    store: Store,
    /// Run all roles in one process instead of one process each.
    #[arg(long)]
    all_in_one: bool,
    /// Give each process its own network namespace on a bridge, so that links between them can be cut. Requires root.
    #[arg(long)]
    netns: bool,
    /// Give each ingester a tmpfs disk of this size (such as `256m`), which can be filled. Requires root.
    #[arg(long, value_name = "SIZE")]
    ingester_disk: Option<String>,
    /// Start each process with libfaketime and a file that sets its clock offset.
    #[arg(long)]
    clock_steps: bool,
    /// Give every process the limits file `limits.yaml` in the directory, which sets nothing at first.
    #[arg(long)]
    limits: bool,
    /// Reuse the data of an earlier cluster in the directory. Requires `--store file`.
    #[arg(long)]
    keep: bool,
    /// The sextant binary. Defaults to the one next to this executable.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Seconds to wait for the processes to become ready.
    #[arg(long, default_value_t = 120)]
    ready_timeout: u64,
    /// When all processes are ready, run this with `sh -c`, then stop the cluster and exit with the command's exit
    /// code. The variable SEXTANT_CLUSTER holds the path of cluster.json.
    #[arg(long, value_name = "COMMAND")]
    then: Option<String>,
    /// Extra flags for every sextant process.
    #[arg(last = true)]
    flags: Vec<String>,
}

/// Where blocks are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Store {
    /// An in-memory S3 server, whose data is lost when the cluster stops.
    S3,
    /// Like `s3`, with the stand-in of the `sextant-load-tests` next to this executable, which needs far less CPU than moto.
    Light,
    /// Like `s3`, with the `minio` on the `PATH`, which stores its objects on disk.
    Minio,
    /// The `objects` directory.
    File,
    /// No bucket: an all-in-one process keeps its blocks in its data directory.
    None,
}

/// Runs the cluster until a signal arrives or `--then` finishes.
pub fn run(args: &Args) -> Result<()> {
    let dir = prepare(args)?;
    let plan = Plan::new(args, &dir)?;
    // Write this first, so that the directory is recognized as a cluster's whatever happens next.
    plan.file.write(&dir.join("cluster.json"))?;
    if let Some(file) = plan.alertmanager_file.as_ref().filter(|file| !file.exists()) {
        std::fs::write(file, "route: {receiver: none}\nreceivers: [{name: none}]\n")?;
    }
    if let Some(file) = plan.limits_file.as_ref().filter(|file| !file.exists()) {
        std::fs::write(file, "defaults: {}\n")?;
    }
    if args.store == Store::Minio {
        // MinIO accepts only signed requests, but adopts a directory as a bucket.
        std::fs::create_dir_all(dir.join("object-store/data").join(plan::BUCKET))?;
    }
    let network = args.netns.then(|| network::Network::create(&plan.file, &plan.prefix)).transpose()?;
    let disks = Disks::mount(&plan.file, args.ingester_disk.as_deref())?;
    // Use a single thread, because the kernel kills children when the thread that spawned them exits.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = tokio::task::LocalSet::new().block_on(&runtime, start(args, plan, &dir));
    drop((disks, network));
    match outcome? {
        0 => Ok(()),
        code => std::process::exit(code),
    }
}

/// Prepares the directory, emptying it unless `--keep` is set.
fn prepare(args: &Args) -> Result<PathBuf> {
    if args.keep && args.store != Store::File {
        bail!("--keep needs --store file: the S3 server loses its objects when it exits");
    }
    if args.store == Store::None && !args.all_in_one {
        bail!("--store none needs --all-in-one: the processes of a cluster share a bucket");
    }
    std::fs::create_dir_all(&args.dir).with_context(|| args.dir.display().to_string())?;
    let dir = args.dir.canonicalize()?;
    let earlier = dir.join("cluster.json").exists();
    if !earlier && std::fs::read_dir(&dir)?.next().is_some() {
        bail!("{} is not empty and does not hold an earlier cluster", dir.display());
    }
    if earlier && let Ok(file) = ClusterFile::read(&dir.join("cluster.json")) {
        if let Some(p) = file.processes.iter().find(|p| p.runs_in_its_folder()) {
            bail!("{} is in use: {} runs as process {}", dir.display(), p.name, p.pid.unwrap_or(0));
        }
        // Unmount what an earlier cluster left behind after `kill -9`.
        for disk in file.processes.iter().filter_map(|p| p.disk.as_ref()) {
            let _ = Command::new("umount").arg("-l").arg(disk).output();
        }
    }
    if earlier && !args.keep {
        for entry in std::fs::read_dir(&dir)?.flatten() {
            let path = entry.path();
            if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) }
                .with_context(|| path.display().to_string())?;
        }
    }
    Ok(dir)
}

/// The mounted tmpfs disks, unmounted on drop.
struct Disks(Vec<PathBuf>);

impl Disks {
    fn mount(file: &ClusterFile, size: Option<&str>) -> Result<Self> {
        let mut disks = Self(Vec::new());
        let Some(size) = size else { return Ok(disks) };
        for disk in file.processes.iter().filter_map(|p| p.disk.clone()) {
            std::fs::create_dir_all(&disk)?;
            let options = format!("size={size}");
            let done =
                Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(&disk).output()?;
            if !done.status.success() {
                bail!(
                    "--ingester-disk: cannot mount a tmpfs at {}: {}; this requires root",
                    disk.display(),
                    String::from_utf8_lossy(&done.stderr).trim()
                );
            }
            disks.0.push(disk);
        }
        Ok(disks)
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        for disk in &self.0 {
            let _ = Command::new("umount").arg("-l").arg(disk).status();
        }
    }
}

/// Starts all processes, waits for a signal or for `--then`, and stops them. Returns the exit code.
async fn start(args: &Args, plan: Plan, dir: &Path) -> Result<i32> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let state = State::new(plan, dir.join("cluster.json"))?;
    let work = async {
        let until = Instant::now() + Duration::from_secs(args.ready_timeout);
        for sextant in [false, true] {
            state.start(|role| role.is_sextant() == sextant);
            ready(&state, args.store, |role| role.is_sextant() == sextant, until).await?;
        }
        state.set_ready()?;
        state.print();
        match &args.then {
            None => std::future::pending().await,
            Some(command) => {
                let mut child = tokio::process::Command::new("sh");
                child
                    .args(["-c", command])
                    .env("SEXTANT_CLUSTER", dir.join("cluster.json"))
                    .kill_on_drop(true);
                Ok::<_, anyhow::Error>(child.status().await?.code().unwrap_or(1))
            }
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        _ = interrupt.recv() => Ok(if args.then.is_some() { 130 } else { 0 }),
        _ = terminate.recv() => Ok(if args.then.is_some() { 143 } else { 0 }),
        why = state.failure() => Err(anyhow::anyhow!(why)),
    };
    eprintln!("stopping all processes; interrupt again to kill them");
    tokio::select! {
        () = state.end() => {}
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    outcome
}

/// Waits until the bucket is created and every process of the selected roles is ready.
async fn ready(state: &Rc<State>, store: Store, of: impl Fn(Role) -> bool, until: Instant) -> Result<()> {
    let file = state.file();
    let mut waiting: Vec<_> = file.processes.iter().filter(|p| of(p.role)).collect();
    let bucket = file.object_store.bucket();
    let client = reqwest::Client::builder().no_proxy().timeout(Duration::from_secs(5)).build()?;
    let mut why = String::new();
    while !waiting.is_empty() {
        let mut still = Vec::new();
        for p in waiting {
            let http = p.listeners.get("http").map_or("", String::as_str);
            let request = match (p.role, &bucket) {
                (Role::ObjectStore | Role::ObjectStoreProxy, _) if store == Store::Minio => {
                    client.get(format!("http://{http}/minio/health/cluster"))
                }
                (Role::ObjectStore, Some(bucket)) => client.put(format!("http://{http}/{bucket}")),
                // Go through the proxy, which checks it too.
                (Role::ObjectStoreProxy, _) => client.get(format!("http://{http}/")),
                _ => client.get(format!("http://{http}/ready")),
            };
            match request.send().await {
                Ok(response) if response.status() == 200 => {}
                Ok(response) => {
                    why = format!("{}: {}", p.name, response.text().await.unwrap_or_default().trim());
                    still.push(p);
                }
                Err(e) => {
                    why = format!("{}: {:#}", p.name, anyhow::Error::from(e));
                    still.push(p);
                }
            }
        }
        waiting = still;
        if !waiting.is_empty() {
            if Instant::now() > until {
                let log = waiting[0].folder.join("log.txt");
                let text = std::fs::read_to_string(&log).unwrap_or_default();
                let lines: Vec<&str> = text.lines().rev().take(20).collect();
                for line in lines.iter().rev() {
                    eprintln!("{}: {line}", waiting[0].name);
                }
                bail!("not ready in time: {why}; see {}", log.display());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}
