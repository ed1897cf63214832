//! `sextant backup` and `sextant restore`. They open the bucket with a server's settings, and call a running process only to flush it.

use std::{io::Write, num::NonZeroUsize, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use reqwest::{Method, StatusCode, Url};
use serde_json::Value;
use sextant_backup::{BackupOptions, Flush, Location, Progress, RestoreOptions};
use sextant_client::Expect;
use sextant_config::Config;
use sextant_storage::StoreOptions;

use super::{DATA, Target, ask, ask_within, target, with_target};

pub const BACKUP: &str = "backup";
pub const RESTORE: &str = "restore";
/// A cluster keeps trying to flush for ten minutes.
pub(super) const FLUSH_PATIENCE: Duration = Duration::from_secs(15 * 60);

pub fn commands() -> [Command; 2] {
    let flag = |name, help| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    let number = |name, help| Arg::new(name).long(name).value_name("N").help(help);
    let shared = [
        Arg::new("backups")
            .value_name("BACKUPS")
            .required(true)
            .help("Where the backups are: a URL such as s3://bucket/prefix, or a directory"),
        Arg::new("backup-options")
            .long("backup-options")
            .value_name("KEY=VALUE,…")
            .env("SEXTANT_BACKUP_OPTIONS")
            .hide_env_values(true)
            .help("Store settings that differ for BACKUPS, such as endpoint and access_key_id"),
    ];
    let backup = Command::new(BACKUP)
        .about("Flush, and add a backup of the bucket; only new blocks are copied")
        .args(shared.clone())
        .args([
            number("keep", "How many backups to keep from now on [at first: 7]")
                .value_parser(value_parser!(NonZeroUsize)),
            flag("no-flush", "Omit unflushed data, as of a stopped installation"),
            flag("list", "Only list the backups").conflicts_with_all(["keep", "no-flush", "verify"]),
            flag("verify", "Only read and check every byte of the backups")
                .conflicts_with_all(["keep", "no-flush"]),
        ]);
    let restore = Command::new(RESTORE)
        .about("Copy a backup to an empty bucket or data directory")
        .args(shared)
        .args([
            number("number", "The backup to restore [default: the newest]").value_parser(value_parser!(u64)),
            flag("without-alerting", "Omit uploaded rules, silences and receivers, for a trial"),
            flag("skip-damaged", "Restore what is intact of a damaged backup"),
        ]);
    [with_target(backup).mut_arg("url", |url| url.help("HTTP listener of a querier, which flushes")), restore]
}

/// Runs the subcommand `name`, and returns the text for standard output.
pub fn run(
    name: &str,
    matches: &ArgMatches,
    config: &Config,
    bucket_options: StoreOptions,
) -> Result<String> {
    // A closed terminal is no reason to give up a backup.
    let progress = Progress::new(Box::new(|line| drop(writeln!(std::io::stderr(), "{line}"))));
    let stores = Stores::of(matches, config, bucket_options)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        if name == RESTORE {
            restore(&stores, matches, config, &progress).await
        } else if matches.get_flag("list") {
            sextant_backup::list(&stores.existing_backups()?).await
        } else if matches.get_flag("verify") {
            sextant_backup::verify(&stores.existing_backups()?, &progress).await
        } else {
            back_up(&stores, matches, &progress).await
        }
    })
}

struct Stores {
    bucket: Url,
    bucket_options: StoreOptions,
    backups: Url,
    backup_options: StoreOptions,
}

impl Stores {
    fn of(matches: &ArgMatches, config: &Config, bucket_options: StoreOptions) -> Result<Self> {
        let bucket = bucket_url(config.text("object_store"), config.text("data_dir"))?;
        let backups = Location::url(matches.get_one::<String>("backups").map_or("", String::as_str))?;
        let given = matches.get_one::<String>("backup-options").map_or("", String::as_str);
        let mut options = bucket_options.clone();
        let is_other_provider = !["file", backups.scheme()].contains(&bucket.scheme());
        if is_other_provider && !backups.scheme().starts_with("s3") {
            options.endpoint = None;
        }
        if is_other_provider || !given.is_empty() {
            options.config.retain(|key, _| key == "timeout");
        }
        for item in given.split(',').filter(|item| !item.trim().is_empty()) {
            let (key, value) =
                item.split_once('=').context("--backup-options must have the form key=value,key=value")?;
            let key = key.trim().to_ascii_lowercase();
            if key.ends_with("access_key_id") {
                // This also drops the session token of the environment's key.
                options.access_key_id = Some(value.trim().to_owned());
            }
            options.config.insert(key, value.trim().to_owned());
        }
        Ok(Self { bucket, bucket_options, backups, backup_options: options })
    }

    fn existing_backups(&self) -> Result<Location> {
        Location::open_existing(&self.backups, &self.backup_options)
    }

    fn check_apart(&self) -> Result<()> {
        let Self { bucket, backups, .. } = self;
        let is_within = |inner: &Url, outer: &Url| format!("{inner}/").starts_with(&format!("{outer}/"));
        // Other options may name another server, which can have a bucket of the same name.
        let is_same_server =
            backups.scheme() == "file" || self.backup_options.config == self.bucket_options.config;
        ensure!(
            !is_same_server || !(is_within(bucket, backups) || is_within(backups, bucket)),
            "the backups at {backups} and the installation's bucket {bucket} overlap; keep them apart"
        );
        Ok(())
    }
}

fn bucket_url(object_store: &str, data_dir: &str) -> Result<Url> {
    match object_store {
        "" => Location::url(&Path::new(".").join(data_dir).join("objects").to_string_lossy()),
        url => Location::url(Url::parse(url).with_context(|| format!("object store {url:?}"))?.as_str()),
    }
}

async fn back_up(stores: &Stores, matches: &ArgMatches, progress: &Progress) -> Result<String> {
    let source = Location::open_existing(&stores.bucket, &stores.bucket_options)
        .context("give the command the server's --config, --object-store or --data-dir")?;
    stores.check_apart()?;
    let destination = Location::open(&stores.backups, &stores.backup_options)?;
    let mut options = BackupOptions { flush: None, keep: matches.get_one("keep").copied() };
    if !matches.get_flag("no-flush") {
        let target = target(matches);
        flush(&target, &stores.bucket, progress).await?;
        let again: Flush = Box::new(move || Box::pin(request_flush(target.clone())));
        options.flush = Some(again);
    } else {
        progress.warn("this backup omits acknowledged data that is not flushed, which can be hours of it even after a shutdown");
    }
    sextant_backup::back_up(&source, &destination, &options, progress).await
}

async fn request_flush(target: Target) -> Result<()> {
    let done = Expect::Empty(StatusCode::NO_CONTENT);
    ask_within(&target, Method::POST, "/api/v1/admin/flush", done, FLUSH_PATIENCE).await.map(drop).context(
        "no backup was made, because the flush failed; check --url, or omit unflushed data with --no-flush",
    )
}

/// Fails if the process has another bucket, because its flush then adds nothing to this one.
async fn flush(target: &Target, bucket: &Url, progress: &Progress) -> Result<()> {
    progress.begin("flushing", 0);
    request_flush(target.clone()).await?;
    // Only a querier shows its settings, and only to a credential that may read.
    let flags = ask(target, Method::GET, "/api/v1/status/flags", DATA).await.unwrap_or_default();
    let flags: Value = serde_json::from_str(&flags).unwrap_or_default();
    let [object_store, data_dir] = ["object-store", "data-dir"].map(|flag| flags["data"][flag].as_str());
    if let Some((object_store, data_dir)) = object_store.zip(data_dir) {
        let theirs = bucket_url(object_store, data_dir)?;
        if theirs == *bucket {
            return Ok(());
        }
        // The process may have another working directory, or other mounts.
        let is_relative = object_store.is_empty() && Path::new(data_dir).is_relative();
        let is_unknown = is_relative || theirs.to_file_path().is_ok_and(|path| !path.exists());
        ensure!(
            is_unknown && bucket.scheme() == "file",
            "no backup was made, because the process at --url stores its data in {theirs}, not in {bucket}"
        );
    }
    progress.warn(&format!("cannot confirm that the flushed process at --url is the one that uses {bucket}"));
    Ok(())
}

async fn restore(
    stores: &Stores,
    matches: &ArgMatches,
    config: &Config,
    progress: &Progress,
) -> Result<String> {
    let backups = stores.existing_backups()?;
    stores.check_apart()?;
    let data_dir = Path::new(config.text("data_dir"));
    if data_dir.join("log").exists() {
        let reason = format!(
            "{} is not empty, but a restored installation needs empty data directories",
            data_dir.display()
        );
        ensure!(config.optional("object_store").is_some(), reason);
        progress.warn(&reason);
    }
    let options = RestoreOptions {
        number: matches.get_one("number").copied(),
        skip_damaged: matches.get_flag("skip-damaged"),
        without_alerting: matches.get_flag("without-alerting"),
    };
    if config.optional("object_store").is_none() {
        sextant_runtime::file::create_private_dir(data_dir)
            .with_context(|| format!("data_dir {}", data_dir.display()))?;
    }
    let target = Location::open(&stores.bucket, &stores.bucket_options)?;
    sextant_backup::restore(&backups, &target, &options, progress).await
}
