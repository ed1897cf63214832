//! `sextant check`: a start of all roles that ends before anything runs. It uses a temporary directory, and sends nothing to the bucket.

use std::{collections::HashMap, fs, path::Path};

use anyhow::{Context, Result, bail};
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::Value;
use sextant_config::{Config, Kind, yaml};
use sextant_member::{Role, cluster, store};

use crate::{
    config::KEYS,
    server::{self, Purpose},
};

pub const NAME: &str = "check";
const SKIP_MISSING: &str = "skip-missing";

pub fn command() -> Command {
    let skip_missing = Arg::new(SKIP_MISSING)
        .long(SKIP_MISSING)
        .action(ArgAction::SetTrue)
        .help("Skip the settings whose files do not exist here, such as secrets in CI");
    Command::new(NAME)
        .about("Check all that a start would load: settings, limits, credentials, rules and routes")
        .arg(skip_missing)
}

/// Returns the text for standard output. Warnings go to the log.
pub fn run(matches: &ArgMatches, mut config: Config) -> Result<String> {
    config.set("log.level", &format!("{},warn", config.text("log.level")));
    sextant_config::logging::init(&config).map_err(anyhow::Error::msg)?;
    let skips_missing = matches.get_flag(SKIP_MISSING);
    let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
    if skips_missing {
        skip_missing_files(&mut config);
        replace_missing_secrets(&mut config, directory.path())?;
    }
    store::check(&config)?;
    cluster::check(&config, !skips_missing)?;

    config.set("data_dir", &directory.path().join("data").to_string_lossy());
    let is_remote = config.optional("object_store").is_some_and(|url| !url.starts_with("file:"));
    config.set("object_store", if is_remote { "memory://" } else { "" });
    ["querier.cache_dir", "querier.spill_dir"].into_iter().for_each(|key| config.unset(key));
    let mut taken = HashMap::new();
    for key in KEYS.iter().filter(|key| key.kind == Kind::Listen) {
        let address = config.text(key.path).to_owned();
        if !matches!(&*address, "" | "off") {
            if let Some(other) = taken
                .insert((address.clone(), key.path.contains("udp")), key.path)
                .filter(|_| !address.ends_with(":0"))
            {
                bail!("{other} and {} are both {address}", key.path);
            }
            config.set(key.path, "127.0.0.1:0");
        }
    }
    server::run_blocking(Role::All, config, Purpose::Check)?;
    Ok("the settings and their files are valid\n".to_owned())
}

fn is_missing(what: &str, path: &Path) -> bool {
    let is_missing = !path.exists();
    if is_missing {
        tracing::warn!("{what} is not checked, because {} does not exist", path.display());
    }
    is_missing
}

fn skip_missing_files(config: &mut Config) {
    for key in KEYS.iter() {
        let Some(paths) = config.optional(key.path) else { continue };
        if key.path.ends_with("file") && is_missing(key.path, paths.as_ref()) {
            config.unset(key.path);
        } else if key.path.ends_with("rule_files") {
            let is_kept =
                |path: &&str| path.contains(['*', '?', '[']) || !is_missing(key.path, path.as_ref());
            let kept = Vec::from_iter(paths.split(',').map(str::trim).filter(is_kept)).join(",");
            config.set(key.path, &kept);
        }
    }
}

/// If the credentials name secrets that are missing, this checks a copy with made-up ones.
fn replace_missing_secrets(config: &mut Config, temporary: &Path) -> Result<()> {
    let Some(file) = config.optional("auth.file").map(Path::new) else { return Ok(()) };
    // The start reports what is wrong with it.
    let text = fs::read_to_string(file).unwrap_or_default();
    let Ok(mut credentials) = yaml::from_str::<Value>(&text) else { return Ok(()) };
    let (mut rest, mut replaced) = (vec![("", &mut credentials)], 0);
    while let Some((key, value)) = rest.pop() {
        match value {
            Value::Array(items) => rest.extend(items.iter_mut().map(|item| (key, item))),
            Value::Object(fields) => rest.extend(fields.iter_mut().map(|(key, field)| (key.as_str(), field))),
            Value::String(name) if key.ends_with("_file") => {
                let mut path = std::path::absolute(file.with_file_name(&name))?;
                if (key.contains("token") || key.contains("secret")) && is_missing(key, &path) {
                    replaced += 1;
                    path = temporary.join(format!("secret-{replaced}"));
                    fs::write(&path, format!("{replaced:064}"))?;
                }
                *name = path.to_string_lossy().into_owned();
            }
            _ => {}
        }
    }
    if replaced > 0 {
        let copy = temporary.join("auth.yaml");
        fs::write(&copy, credentials.to_string())?;
        config.set("auth.file", &copy.to_string_lossy());
    }
    Ok(())
}
