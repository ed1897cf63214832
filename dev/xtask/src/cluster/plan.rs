//! Plans the processes, their listen addresses and their command lines.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};

use super::{
    Args, Store,
    file::{ClusterFile, ObjectStore, Process, Role},
};

/// The processes to start.
#[derive(Debug)]
pub struct Plan {
    /// The initial content of `cluster.json`.
    pub file: ClusterFile,
    /// The prefix of all system-wide names: namespaces, links and the cluster.
    pub prefix: String,
    /// The configuration file of the rulers, if there are any.
    pub alertmanager_file: Option<PathBuf>,
    /// The limits file of all processes, if they have one.
    pub limits_file: Option<PathBuf>,
    binary: PathBuf,
    pub store: Store,
    faketime: Option<PathBuf>,
    flags: Vec<String>,
}

pub const BUCKET: &str = "blocks";
const ACCESS_KEY: &str = "test";
const SECRET_KEY: &str = "test-secret";
const ALERTMANAGER_FILE: &str = "--alertmanager.config-file";

impl Plan {
    /// Plans a cluster in `dir`, which must be absolute.
    pub fn new(args: &Args, dir: &Path) -> Result<Self> {
        let number = number_of(dir);
        let prefix = format!("sx{number:04x}");
        let beside = std::env::current_exe()?.parent().map(|p| p.join("sextant")).unwrap_or_default();
        let binary = args.binary.clone().unwrap_or(beside);
        let binary = binary.canonicalize().with_context(|| {
            format!("{}: build it with `cargo build -p sextant`, or give --binary", binary.display())
        })?;
        let faketime = args.clock_steps.then(libfaketime).transpose()?;
        let kept = match args.keep {
            true => ClusterFile::read(&dir.join("cluster.json")).ok(),
            false => None,
        };
        let addresses = Addresses { netns: args.netns.then_some(number), kept };

        let mut processes = Vec::new();
        let counts: &[(Role, usize)] = if args.all_in_one {
            &[(Role::All, 1)]
        } else {
            &[
                (Role::Ingester, args.ingesters),
                (Role::Distributor, args.distributors),
                (Role::Querier, args.queriers),
                (Role::Compactor, args.compactors),
                (Role::Ruler, args.rulers),
            ]
        };
        let s3 = !matches!(args.store, Store::File | Store::None);
        let store = [(Role::ObjectStore, usize::from(s3)), (Role::ObjectStoreProxy, usize::from(s3))];
        for &(role, count) in store.iter().chain(counts) {
            for i in 1..=count {
                let name =
                    if role.is_sextant() { format!("{}-{i}", word(role)) } else { word(role).to_owned() };
                let folder = dir.join(&name);
                let limited = matches!(role, Role::Ingester | Role::All) && args.ingester_disk.is_some();
                let has_clock =
                    role.is_sextant() || (role == Role::ObjectStore && args.store == Store::Light);
                processes.push(Process {
                    // The store and its proxy share one namespace.
                    netns: args.netns.then(|| match role.is_sextant() {
                        true => format!("{prefix}-{}{i}", &word(role)[..1]),
                        false => format!("{prefix}-os"),
                    }),
                    listeners: addresses.of(&name, role, i)?,
                    pid: None,
                    zone: char::from(b'a' + ((i - 1) % 3) as u8).to_string(),
                    disk: limited.then(|| folder.join("data")),
                    clock_file: (faketime.is_some() && has_clock).then(|| folder.join("clock")),
                    name,
                    role,
                    folder,
                });
            }
        }
        let listener = |role: Role, name: &str| {
            let p = processes.iter().find(|p| p.role == role)?;
            Some(format!("http://{}", p.listeners.get(name)?))
        };
        let object_store = match args.store {
            Store::File | Store::None => {
                let objects =
                    dir.join(if args.store == Store::File { "objects" } else { "all-1/data/objects" });
                ObjectStore { url: format!("file://{}", objects.display()), ..ObjectStore::default() }
            }
            Store::S3 | Store::Light | Store::Minio => ObjectStore {
                url: format!("s3://{BUCKET}/{prefix}"),
                endpoint: listener(Role::ObjectStoreProxy, "http"),
                direct: listener(Role::ObjectStore, "http"),
                control: listener(Role::ObjectStoreProxy, "control"),
                access_key_id: Some(ACCESS_KEY.to_owned()),
                secret_access_key: Some(SECRET_KEY.to_owned()),
            },
        };
        let file = ClusterFile {
            version: 1,
            name: prefix.clone(),
            replication: if args.all_in_one { 1 } else { args.replication },
            shards: args.shards,
            ready: false,
            object_store,
            processes,
        };
        let has_own_file = args.flags.iter().any(|flag| flag.starts_with(ALERTMANAGER_FILE));
        let alertmanager_file = (args.rulers > 0 && !has_own_file).then(|| dir.join("alertmanager.yml"));
        Ok(Self {
            file,
            prefix,
            alertmanager_file,
            limits_file: args.limits.then(|| dir.join("limits.yaml")),
            binary,
            store: args.store,
            faketime,
            flags: args.flags.clone(),
        })
    }

    /// The command line of a process. The process is killed when the thread that spawned it exits.
    pub fn command(&self, p: &Process) -> Result<Vec<String>> {
        let mut line = Vec::new();
        if let Some(netns) = &p.netns {
            line.extend(["nsenter".to_owned(), format!("--net=/run/netns/{netns}"), "--".to_owned()]);
        }
        line.extend(["setpriv", "--pdeathsig", "KILL", "--"].map(str::to_owned));
        if let (Some(library), Some(file)) = (&self.faketime, &p.clock_file) {
            line.extend([
                "env".to_owned(),
                format!("LD_PRELOAD={}", library.display()),
                format!("FAKETIME_TIMESTAMP_FILE={}", file.display()),
                // The monotonic clock is unaffected, as when a real clock is set.
                "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
                "FAKETIME_CACHE_DURATION=1".to_owned(),
            ]);
        }
        let listener =
            |name: &str| p.listeners.get(name).cloned().with_context(|| format!("{}: {name}", p.name));
        match p.role {
            Role::ObjectStore if self.store == Store::Light => {
                line.push(
                    std::env::current_exe()?.with_file_name("sextant-load-tests").display().to_string(),
                );
                line.extend(["s3", "--latency-ms=5", "--listen", &listener("http")?].map(str::to_owned));
            }
            Role::ObjectStore if self.store == Store::Minio => {
                let command = format!(
                    "env MINIO_ROOT_USER={ACCESS_KEY} MINIO_ROOT_PASSWORD={SECRET_KEY} MINIO_BROWSER=off MINIO_UPDATE=off \
                     MINIO_CALLHOME_ENABLE=off minio server data --quiet --certs-dir certs --address {}",
                    listener("http")?
                );
                line.extend(command.split(' ').map(str::to_owned));
            }
            Role::ObjectStore => {
                let http = listener("http")?;
                let (host, port) = http.rsplit_once(':').context("host:port")?;
                line.extend(["moto_server", "-H", host, "-p", port].map(str::to_owned));
            }
            Role::ObjectStoreProxy => {
                let direct = self.file.object_store.direct.as_deref().context("no S3 server")?;
                line.push(std::env::current_exe()?.display().to_string());
                line.push("store-proxy".to_owned());
                line.push(format!("--listen={}", listener("http")?));
                line.push(format!("--control={}", listener("control")?));
                line.push(format!("--upstream={}", direct.trim_start_matches("http://")));
            }
            _ => {
                line.push(self.binary.display().to_string());
                line.extend(p.role.command().map(str::to_owned));
                line.extend(self.sextant_flags(&p.as_started()));
            }
        }
        Ok(line)
    }

    /// A plan with arbitrary processes and binary, for tests.
    #[cfg(test)]
    pub fn of(file: ClusterFile, binary: PathBuf) -> Self {
        Self {
            file,
            prefix: "x".to_owned(),
            alertmanager_file: None,
            limits_file: None,
            binary,
            store: Store::File,
            faketime: None,
            flags: Vec::new(),
        }
    }

    fn sextant_flags(&self, p: &Process) -> Vec<String> {
        let mut flags = vec![
            format!("--data-dir={}", p.folder.join("data").display()),
            "--agent.host-metrics=false".to_owned(),
            format!("--ingester.shards={}", self.file.shards),
            format!("--object-store={}", self.file.object_store.url),
        ];
        let has_twin = self.file.processes.iter().any(|other| other.role == p.role && other.name != p.name);
        for (name, address) in &p.listeners {
            let key = match name.as_str() {
                "otlp_grpc" => "otlp.grpc",
                "otlp_http" => "otlp.http",
                "flight" => "grpc",
                // A lone compactor has no use for it, and may be of a release without it.
                "cluster" if p.role == Role::Compactor && has_twin => "generator",
                other => other,
            };
            flags.push(format!("--{key}.listen={address}"));
        }
        if p.role != Role::All {
            let peers: Vec<&str> = self
                .file
                .processes
                .iter()
                .filter(|p| p.role == Role::Ingester)
                .filter_map(|p| p.listeners.get("cluster").map(String::as_str))
                .collect();
            flags.push(format!("--cluster.name={}", self.file.name));
            flags.push(format!("--cluster.node-name={}", p.name));
            flags.push(format!("--cluster.zone={}", p.zone));
            flags.push(format!("--cluster.peers={}", peers.join(",")));
            flags.push(format!("--cluster.replication={}", self.file.replication));
        }
        let store = &self.file.object_store;
        if let (Some(endpoint), Some(id), Some(secret)) =
            (&store.endpoint, &store.access_key_id, &store.secret_access_key)
        {
            flags.push(format!("--s3.endpoint={endpoint}"));
            flags.push("--s3.region=us-east-1".to_owned());
            flags.push("--s3.allow-http=true".to_owned());
            flags.push(format!("--s3.access-key-id={id}"));
            flags.push(format!("--s3.secret-access-key={secret}"));
        }
        if let (Role::Ruler | Role::All, Some(file)) = (p.role, &self.alertmanager_file) {
            flags.push(format!("{ALERTMANAGER_FILE}={}", file.display()));
        }
        if let Some(file) = &self.limits_file {
            flags.push(format!("--limits-file={}", file.display()));
        }
        const SEGMENT: &str = "--ingester.wal-segment-size";
        if p.disk.is_some() && !self.flags.iter().any(|f| f.starts_with(SEGMENT)) {
            // The disk is small, and a segment is allocated in full up front.
            flags.push(format!("{SEGMENT}=1MiB"));
        }
        if self.store == Store::None || self.flags.iter().any(|flag| flag.starts_with("--object-store=")) {
            flags.retain(|flag| !flag.starts_with("--object-store="));
        }
        flags.extend(self.flags.iter().cloned());
        flags
    }
}

/// A number derived from the directory, to distinguish clusters on one machine.
fn number_of(dir: &Path) -> u16 {
    let mut hasher = DefaultHasher::new();
    dir.hash(&mut hasher);
    hasher.finish() as u16
}

fn word(role: Role) -> &'static str {
    match role {
        Role::All => "all",
        Role::Distributor => "distributor",
        Role::Ingester => "ingester",
        Role::Querier => "querier",
        Role::Compactor => "compactor",
        Role::Ruler => "ruler",
        Role::ObjectStore => "object-store",
        Role::ObjectStoreProxy => "object-store-proxy",
    }
}

/// A cluster's subnet prefix: `10.x.y`.
pub fn subnet(number: u16) -> String {
    format!("10.{}.{}", 64 + number % 128, number / 128 % 256)
}

/// Names and ports of a role's listeners. These ports are used when the process has its own namespace.
fn listeners(role: Role) -> &'static [(&'static str, u16)] {
    match role {
        Role::Ingester | Role::Compactor | Role::Ruler => &[("http", 9009), ("cluster", 9011)],
        Role::Distributor => &[("http", 9009), ("cluster", 9011), ("otlp_grpc", 4317), ("otlp_http", 4318)],
        Role::Querier => &[("http", 9009), ("cluster", 9011), ("flight", 9010), ("postgres", 9432)],
        Role::All => {
            &[("http", 9009), ("flight", 9010), ("otlp_grpc", 4317), ("otlp_http", 4318), ("postgres", 9432)]
        }
        Role::ObjectStore => &[("http", 9000)],
        Role::ObjectStoreProxy => &[("http", 9100), ("control", 9101)],
    }
}

struct Addresses {
    /// The cluster's number, if each process has a namespace.
    netns: Option<u16>,
    /// An earlier cluster, whose addresses are reused.
    kept: Option<ClusterFile>,
}

impl Addresses {
    fn of(&self, name: &str, role: Role, i: usize) -> Result<BTreeMap<String, String>> {
        let kept =
            self.kept.as_ref().and_then(|f| f.processes.iter().find(|p| p.name == name && p.role == role));
        if let Some(p) = kept {
            return Ok(p.listeners.clone());
        }
        let mut out = BTreeMap::new();
        for &(listener, port) in listeners(role) {
            let address = match self.netns {
                Some(number) => format!("{}.{}:{port}", subnet(number), host_of(role, i)?),
                None => sextant_testkit::free_address(),
            };
            out.insert(listener.to_owned(), address);
        }
        Ok(out)
    }
}

/// The last octet of a process's address.
fn host_of(role: Role, i: usize) -> Result<usize> {
    let base = match role {
        Role::ObjectStore | Role::ObjectStoreProxy => 2,
        Role::All => 10,
        Role::Ingester => 20,
        Role::Distributor => 60,
        Role::Querier => 100,
        Role::Compactor => 140,
        Role::Ruler => 180,
    };
    if i > 40 {
        bail!("more than 40 processes of a role");
    }
    Ok(base + i - 1)
}

/// Finds libfaketime in `/usr/lib` or in the `lib` next to a `PATH` directory.
fn libfaketime() -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let beside = std::env::split_paths(&path).map(|p| p.join("../lib"));
    for lib in std::iter::once(PathBuf::from("/usr/lib")).chain(beside) {
        for entry in std::fs::read_dir(&lib).into_iter().flatten().flatten() {
            let file = entry.path().join("faketime/libfaketimeMT.so.1");
            if let Ok(file) = file.canonicalize() {
                return Ok(file);
            }
        }
    }
    bail!("--clock-steps: no libfaketimeMT.so.1; it is in Debian's package libfaketime")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: Args,
    }

    fn plan(dir: &Path, more: &[&str]) -> Plan {
        let binary = std::env::current_exe().unwrap();
        let mut words = vec!["x".to_owned(), format!("--dir={}", dir.display())];
        words.push(format!("--binary={}", binary.display()));
        words.extend(more.iter().map(|w| (*w).to_owned()));
        Plan::new(&Cli::parse_from(words).args, dir).unwrap()
    }

    fn line(plan: &Plan, name: &str) -> String {
        let p = plan.file.processes.iter().find(|p| p.name == name).unwrap();
        plan.command(p).unwrap().join(" ")
    }

    #[test]
    fn the_default_is_three_two_two_one_behind_an_s3_server() {
        let dir = tempfile::tempdir().unwrap();
        let plan = plan(dir.path(), &["--", "--log.level=debug"]);
        let names: Vec<&str> = plan.file.processes.iter().map(|p| p.name.as_str()).collect();
        assert_eq!(
            names,
            [
                "object-store",
                "object-store-proxy",
                "ingester-1",
                "ingester-2",
                "ingester-3",
                "distributor-1",
                "distributor-2",
                "querier-1",
                "querier-2",
                "compactor-1"
            ]
        );
        let addresses: Vec<&String> = plan.file.processes.iter().flat_map(|p| p.listeners.values()).collect();
        let mut unique = addresses.clone();
        unique.sort();
        unique.dedup();
        assert_eq!((unique.len(), addresses.len()), (3 + 3 * 2 + 2 * 4 + 2 * 4 + 2, unique.len()));
        let querier = line(&plan, "querier-2");
        let listeners = &plan.file.processes[8].listeners;
        for part in [
            "setpriv --pdeathsig KILL -- /".to_owned(),
            " querier --data-dir=".to_owned(),
            format!("--grpc.listen={}", listeners["flight"]),
            format!("--cluster.listen={}", listeners["cluster"]),
            "--cluster.node-name=querier-2 --cluster.zone=b ".to_owned(),
            "--cluster.replication=3".to_owned(),
            "--ingester.shards=4".to_owned(),
            format!("--object-store=s3://blocks/{} ", plan.prefix),
            format!("--s3.endpoint=http://{}", plan.file.processes[1].listeners["http"]),
            " --log.level=debug".to_owned(),
        ] {
            assert!(querier.contains(&part), "{part:?} is not in\n{querier}");
        }
        assert!(!querier.contains("nsenter") && !querier.contains("otlp"));
        let peers = plan.file.processes[2..5].iter().map(|p| p.listeners["cluster"].clone());
        let peers = format!("--cluster.peers={} ", peers.collect::<Vec<_>>().join(","));
        assert!(line(&plan, "ingester-1").contains(&peers) && querier.contains(&peers));
        assert!(line(&plan, "object-store").contains("moto_server -H 127.0.0.1 -p "));
        assert!(line(&plan, "object-store-proxy").contains(" store-proxy --listen=127.0.0.1:"));
    }

    #[test]
    fn namespaces_have_addresses_of_their_own_and_the_stores_processes_share_one() {
        let dir = tempfile::tempdir().unwrap();
        let plan = plan(dir.path(), &["--netns", "--ingester-disk=64m"]);
        let number = number_of(dir.path());
        let of = |name: &str| plan.file.processes.iter().find(|p| p.name == name).unwrap();
        assert_eq!(of("ingester-2").listeners["http"], format!("{}.21:9009", subnet(number)));
        assert_eq!(of("object-store").netns, of("object-store-proxy").netns);
        let netns = of("querier-1").netns.clone().unwrap();
        assert!(netns.len() <= 15 && netns.starts_with(&plan.prefix), "{netns}: a link's name has 15 bytes");
        assert!(
            line(&plan, "querier-1").starts_with(&format!("nsenter --net=/run/netns/{netns} -- setpriv"))
        );
        assert_eq!(of("ingester-1").disk.as_deref(), Some(&*of("ingester-1").folder.join("data")));
        assert_eq!(of("querier-1").disk, None);
    }

    #[test]
    fn a_process_without_a_bucket_keeps_its_blocks_on_its_disk() {
        let dir = tempfile::tempdir().unwrap();
        let plan = plan(dir.path(), &["--all-in-one", "--store=none", "--ingester-disk=64m", "--limits"]);
        let all = line(&plan, "all-1");
        assert!(!all.contains("--object-store") && all.contains("--limits-file="), "{all}");
        let disk = plan.file.processes[0].disk.as_ref().unwrap();
        assert_eq!(plan.file.object_store.url, format!("file://{}/objects", disk.display()));
    }

    #[test]
    fn all_in_one_has_no_cluster_flags_and_kept_clusters_keep_their_ports() {
        let dir = tempfile::tempdir().unwrap();
        let one = plan(dir.path(), &["--all-in-one", "--store=file", "--shards=2"]);
        let all = line(&one, "all-1");
        assert!(!all.contains("cluster") && all.contains("--ingester.shards=2"), "{all}");
        assert_eq!(one.file.replication, 1);
        assert_eq!(one.file.object_store.bucket(), None);
        one.file.write(&dir.path().join("cluster.json")).unwrap();
        assert_eq!(ClusterFile::read(&dir.path().join("cluster.json")).unwrap(), one.file);
        let kept = plan(dir.path(), &["--all-in-one", "--store=file", "--keep"]);
        assert_eq!(kept.file.processes[0].listeners, one.file.processes[0].listeners);
    }
}
