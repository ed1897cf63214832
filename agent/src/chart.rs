//! The commands of the chart's Jobs. They do what a template cannot, above all without access to the cluster, as under Argo CD.

use std::{env, fs, path::Path};

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::{Arg, ArgMatches, Command};
use sextant_agent_source::Cluster;
use sextant_config::{Config, logging};

pub(crate) const FILL_SECRET: &str = "fill-secret";
pub(crate) const STOP_UPGRADE: &str = "stop-upgrade";
pub(crate) const REQUIRE_STATED: &str = "require-stated";

const STOPPED: &str = "the upgrade has stopped before changing anything";

pub(crate) fn commands() -> Vec<Command> {
    let fill_secret = Command::new(FILL_SECRET)
        .about("Give a Secret in this pod's namespace a random value for each key that it lacks")
        .arg(Arg::new("SECRET").required(true))
        .arg(Arg::new("KEY").required(true).num_args(1..));
    let stop_upgrade = Command::new(STOP_UPGRADE)
        .about("Fail with the advice if the first environment variable is set and the second is not")
        .args(["INSTALLED", "IN_EFFECT", "ADVICE"].map(|name| Arg::new(name).required(true)));
    let require_stated = Command::new(REQUIRE_STATED)
        .about("Fail with the advice unless the user gave a Helm release the value at this JSON pointer")
        .args(["RELEASE_FILE", "POINTER", "ADVICE"].map(|name| Arg::new(name).required(true)));
    vec![fill_secret.hide(true), stop_upgrade.hide(true), require_stated.hide(true)]
}

/// Fails if what is installed does not suit the new values. The image has no shell to do this.
pub(crate) fn stop_upgrade(given: &ArgMatches) -> Result<()> {
    let is_set = |name: &str| env::var_os(text(given, name)).is_some();
    ensure!(!is_set("INSTALLED") || is_set("IN_EFFECT"), "{STOPPED}. {}", text(given, "ADVICE"));
    Ok(())
}

/// A template cannot tell a stated value from an earlier chart's default that `--reuse-values` has kept. Helm's record can.
pub(crate) fn require_stated(given: &ArgMatches) -> Result<()> {
    let path = text(given, "RELEASE_FILE");
    let release = fs::read(path).with_context(|| format!("cannot read {path}"))?;
    let values =
        sextant_kubernetes::helm_values(&release).with_context(|| format!("{path} is no Helm release"))?;
    ensure!(values.pointer(text(given, "POINTER")).is_some(), "{STOPPED}. {}", text(given, "ADVICE"));
    Ok(())
}

pub(crate) fn fill_secret(given: &ArgMatches, config: &Config) -> Result<()> {
    logging::init(config).map_err(|error| anyhow!(error))?;
    let name = text(given, "SECRET");
    let keys: Vec<&str> = given.get_many::<String>("KEY").into_iter().flatten().map(String::as_str).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let cluster = runtime.block_on(Box::pin(connect(config)))?;
    let namespace = &cluster.config.default_namespace;
    let filling = Box::pin(sextant_agent_objects::fill_secret(&cluster.client, namespace, name, &keys));
    runtime.block_on(filling).map(drop).with_context(|| format!("cannot fill the Secret {namespace}/{name}"))
}

async fn connect(config: &Config) -> Result<Cluster> {
    match config.optional("agent.kubeconfig") {
        Some(path) => Cluster::from_kubeconfig(Path::new(path), None).await,
        None => Cluster::inside(),
    }
}

fn text<'a>(given: &'a ArgMatches, name: &str) -> &'a str {
    given.get_one::<String>(name).map_or("", String::as_str)
}
