//! `sextant migrate check`: lists what will not carry over from a cluster, manifests or configuration files.
//!
//! ```text
//! kinds    which objects concern monitoring, in files and in clusters alike
//! formats  which files do
//! input    reads files and directories into documents
//! cluster  reads a cluster's objects
//! objects  passes each object to its loader
//! files    the same for configuration files
//! rules    rule files and PrometheusRules
//! servers  the fields of Prometheus and Alertmanager objects, which nothing else reads
//! values   the chart values to set
//! report   the result, which `text` prints
//! ```
//!
//! **Architecture Invariant:** whatever the product loads is judged by that loader. Nothing is written, and no secret is printed.

mod cluster;
mod files;
mod formats;
mod input;
mod kinds;
mod objects;
mod report;
mod rules;
mod servers;
#[cfg(test)]
mod tests;
mod text;
mod values;

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use anyhow::{Context as _, Result, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use sextant_agent::preview::Objects;
use sextant_config::Config;
use sextant_limits::{Limits, TenantLimits};
use sextant_model::TenantId;

pub use self::input::fuzz_manifests;
use self::{input::Input, report::Report};

/// The settings that Sextant would run with.
struct Settings<'a> {
    config: &'a Config,
    limits: Arc<TenantLimits>,
}

pub fn command() -> Command {
    let about = "List what will not carry over from a cluster, manifests or configuration files";
    Command::new("check").about(about).args([
        Arg::new("paths")
            .value_name("PATH")
            .num_args(1..)
            .value_parser(value_parser!(PathBuf))
            .help("Files and directories, or - for standard input"),
        Arg::new("kubeconfig").long("kubeconfig").value_name("FILE").help("Read the objects of this cluster"),
        Arg::new("context")
            .long("context")
            .value_name("NAME")
            .help("The kubeconfig's context [default: its current one]"),
        Arg::new("details")
            .long("details")
            .action(ArgAction::SetTrue)
            .help("List every object, note and skipped file"),
        Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print every verdict as JSON"),
    ])
}

/// The exit code is 1 if something does not carry over, and 2 if the check fails or finds nothing to check.
pub fn run(matches: &ArgMatches, config: &Config) -> ExitCode {
    let print = || {
        let report = tokio::runtime::Runtime::new()?.block_on(check(matches, config))?;
        let text = if matches.get_flag("json") {
            serde_json::to_string_pretty(&report)? + "\n"
        } else if matches.get_flag("details") {
            report.details()
        } else {
            report.summary()
        };
        // The reader may have gone, as `head` does.
        let _ = write!(std::io::stdout(), "{text}");
        ensure!(
            !report.objects.is_empty(),
            "nothing was checked: the input has no monitors, rules, routes or dashboards"
        );
        anyhow::Ok(u8::from(report.has_problems()))
    };
    print().inspect_err(|error| eprintln!("sextant: {error:#}")).unwrap_or(2).into()
}

async fn check(matches: &ArgMatches, config: &Config) -> Result<Report> {
    let option =
        |name, key| matches.get_one::<String>(name).map(String::as_str).or_else(|| config.optional(key));
    let (paths, kubeconfig) =
        (matches.get_many::<PathBuf>("paths"), option("kubeconfig", "agent.kubeconfig"));
    ensure!(paths.is_some() || kubeconfig.is_some(), "name files, directories or a --kubeconfig");
    let (settings, mut input) = (Settings { config, limits: limits(config)? }, Input::default());
    paths.into_iter().flatten().try_for_each(|path| input.read(path))?;
    let Input { mut report, files, objects: manifests, .. } = input;
    let mut objects = match kubeconfig {
        Some(path) => {
            cluster::read(Path::new(path), option("context", "agent.kube_context"), &mut report).await?
        }
        None => Objects::default(),
    };
    objects.all.extend(manifests);
    cluster::add_references(&mut objects, &mut report).await;
    let files = Vec::from_iter(files.into_iter().chain(objects.all.iter().flat_map(files::embedded)));
    for file in &files {
        report.add(file.format.name(), "", &file.name, file.judge());
    }
    objects::judge_all(&settings, &objects, &files, &mut report).await?;
    Ok(report)
}

fn limits(config: &Config) -> Result<Arc<TenantLimits>> {
    let Some(path) = config.optional("limits_file") else { return Ok(Arc::default()) };
    let load = || {
        anyhow::Ok(Limits::from_yaml(&sextant_config::text::read(path.as_ref())?, &TenantLimits::default())?)
    };
    Ok(load().with_context(|| path.to_owned())?.of(&TenantId::new(config.text("agent.tenant"))?).clone())
}
