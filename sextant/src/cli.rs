//! The command line: one flag per configuration key, a subcommand per role, and a few subcommands that print and exit.

mod common;

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{
    Command,
    error::{ContextKind, ErrorKind},
};
use sextant_commands::{
    operate::{self, Operation},
    views,
};
use sextant_config::{
    Config, ConfigError,
    cli::{Given, join_booleans, with_common_settings, with_settings},
};
use sextant_distributor::LimitsWatcher;
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_member::Role;
use tempfile::TempDir;

use crate::{
    check,
    config::{self, KEYS, limit_hint, reference_markdown},
    demo, metrics_reference,
};

/// The action that the command line requests.
#[derive(Debug)]
pub enum Invocation {
    /// Run a role, or all of them, with this configuration.
    Run(Role, Box<Config>),
    /// Run all roles in this directory, and feed them a simulated shop.
    Demo(Box<Config>, TempDir),
    /// Do what `sextant-agent` does.
    Agent(sextant_agent::cli::Action, Box<Config>),
    /// Check, test or backfill rule files.
    Rules(clap::ArgMatches),
    /// Copy metrics from a remote-read endpoint.
    Import(clap::ArgMatches),
    /// Prepare or verify a move from Prometheus.
    Migrate(clap::ArgMatches, Box<Config>),
    /// Send a query or command to a process of a running cluster.
    Operate(Operation),
    /// Run this command, which is `backup` or `restore`.
    Backup(String, clap::ArgMatches, Box<Config>),
    /// Move a single process' data to a bucket.
    Move(clap::ArgMatches, Box<Config>),
    /// Load all that a start would, and exit.
    Check(clap::ArgMatches, Box<Config>),
    /// Print DuckDB views of this tenant's blocks.
    Views(String, Box<Config>),
    /// Read a password from standard input and print its hash.
    HashPassword,
    /// Print this text and exit.
    Print(String),
}

/// Why the command line is rejected.
#[derive(Debug)]
pub enum CliError {
    /// clap's own error, help and version included.
    Usage(clap::Error),
    /// A configuration key or value is invalid.
    Config(ConfigError),
}

const AGENT: &str = "agent";
const DEMO: &str = "demo";
const HASH_PASSWORD: &str = "hash-password";

const ABOUT: &str = "One backend for Kubernetes' metrics, logs, traces, profiles, resource state and events.";

const ROLES: &[(Role, &str)] = &[
    (Role::All, "Run every role in one process, and collect this host's metrics (the default)"),
    (Role::Distributor, "Accept writes, apply limits, route to shards"),
    (Role::Ingester, "Hold recent data, replicate it, flush blocks"),
    (Role::Compactor, "Merge blocks, apply retention"),
    (Role::Querier, "Serve queries"),
    (Role::Ruler, "Evaluate rules, send notifications"),
];

/// The package version.
pub fn version() -> &'static str {
    env!("CARGO_PKG_VERSION")
}

fn command() -> Command {
    let command = Command::new("sextant")
        .version(sextant_agent::cli::VERSION)
        .about(ABOUT)
        .help_template("{about}\n{usage-heading} {usage}\n\n{all-args}{after-help}");
    let mut command = with_common_settings(with_settings(command, &KEYS), &KEYS, common::of_role(Role::All));
    let demo =
        Command::new(DEMO).about("Explore a simulated shop and its incidents, in a temporary directory");
    command = command.subcommand(with_common_settings(demo, &demo::KEYS, common::OF_DEMO));
    command = command.subcommands(operate::report_commands()).subcommand(operate::status::command());
    for &(role, about) in ROLES {
        let run = with_common_settings(Command::new(role.name()).about(about), &KEYS, common::of_role(role));
        command = command.subcommand(if role == Role::Ingester { operate::of_ingesters(run) } else { run });
    }
    command = command.subcommand(sextant_agent::cli::command(AGENT));
    command = command.subcommand(operate::tenant::command()).subcommand(operate::blocks::command());
    command = command.subcommand(operate::shards::command()).subcommand(operate::cluster::command());
    command = command.subcommand(operate::clusters::command());
    command = command.subcommand(sextant_rule_tools::command()).subcommand(sextant_import::command());
    command = command.subcommand(sextant_migrate::command());
    for backup in operate::backup::commands() {
        command = command.subcommand(with_common_settings(backup, &KEYS, common::OF_VIEWS));
    }
    command = command.subcommand(with_common_settings(operate::moving::command(), &KEYS, common::OF_VIEWS));
    command = command.subcommand(with_common_settings(check::command(), &KEYS, common::of_role(Role::All)));
    command = command.subcommand(with_common_settings(views::command(), &KEYS, common::OF_VIEWS));
    let reference = |name, about| Command::new(name).about(about).hide(true);
    command
        .subcommand(
            Command::new(HASH_PASSWORD)
                .about("Read a password from standard input and print its `password_hash` for auth.file"),
        )
        .subcommand(reference("config-reference", "Print the configuration reference as Markdown"))
        .subcommand(reference(
            "metrics-reference",
            "Print the reference of Sextant's own metrics as Markdown",
        ))
}

/// Points to the limits file if an unknown flag names a per-tenant limit.
fn usage_error(error: clap::Error) -> CliError {
    let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let key = flag.trim_start_matches('-').to_owned();
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(hint) = limit_hint(&key)
    {
        return CliError::Config(ConfigError::UnknownKey { place: "command line".into(), key, hint });
    }
    CliError::Usage(error)
}

/// Fails if the limits file is invalid. It may be missing, since settings can be printed on another machine.
fn check_limits_file(config: &Config) -> Result<(), CliError> {
    let Some(path) = config.optional("limits_file").map(PathBuf::from).filter(|path| path.exists()) else {
        return Ok(());
    };
    let limits = LimitsHandle::new(Limits::new(TenantLimits::default()));
    let opened = LimitsWatcher::open(path, Duration::ZERO, limits);
    opened.map(drop).map_err(|e| CliError::Usage(clap::Error::raw(ErrorKind::InvalidValue, format!("{e}\n"))))
}

/// Parses the command line. `env` looks up environment variables.
pub fn parse(
    args: impl IntoIterator<Item = OsString>,
    env: impl Fn(&str) -> Option<String>,
) -> Result<Invocation, CliError> {
    let matches = command().try_get_matches_from(join_booleans(&KEYS, args)).map_err(usage_error)?;
    let (role, inner) = matches.subcommand().map_or((None, &matches), |(name, m)| (Some(name), m));
    if role == Some("config-reference") {
        return Ok(Invocation::Print(reference_markdown()));
    }
    if role == Some("metrics-reference") {
        return Ok(Invocation::Print(metrics_reference::reference_markdown()));
    }
    if role == Some(HASH_PASSWORD) {
        return Ok(Invocation::HashPassword);
    }
    if role == Some("rules") {
        return Ok(Invocation::Rules(inner.clone()));
    }
    if role == Some("import") {
        return Ok(Invocation::Import(inner.clone()));
    }
    if let Some(operation) = role.and_then(|name| operate::operation(name, inner)) {
        return Ok(Invocation::Operate(operation));
    }
    let Given { file, flags, print_config } = Given::of(&KEYS, inner);
    let config = match role {
        Some(AGENT) => Config::load(&config::AGENT_KEYS, file, &flags, &env),
        Some(DEMO) => Config::load(&demo::KEYS, file, &flags, &env),
        _ => config::load(file, &flags, &env),
    };
    let config = config.map_err(CliError::Config)?;
    if print_config {
        if role != Some(AGENT) {
            check_limits_file(&config)?;
            sextant_querier::diagnosis_sources(&config)
                .map_err(|e| CliError::Usage(clap::Error::raw(ErrorKind::InvalidValue, format!("{e}\n"))))?;
        }
        return Ok(Invocation::Print(config.to_yaml()));
    }
    if role == Some(AGENT) {
        return Ok(Invocation::Agent(sextant_agent::cli::Action::of(inner), Box::new(config)));
    }
    if role == Some("migrate") {
        return Ok(Invocation::Migrate(inner.clone(), Box::new(config)));
    }
    if let Some(name @ (operate::backup::BACKUP | operate::backup::RESTORE)) = role {
        return Ok(Invocation::Backup(name.to_owned(), inner.clone(), Box::new(config)));
    }
    if role == Some(operate::moving::NAME) {
        return Ok(Invocation::Move(inner.clone(), Box::new(config)));
    }
    if role == Some(check::NAME) {
        return Ok(Invocation::Check(inner.clone(), Box::new(config)));
    }
    if role == Some(views::NAME) {
        return Ok(Invocation::Views(inner.get_one("tenant").cloned().unwrap_or_default(), Box::new(config)));
    }
    if role == Some(DEMO) {
        let directory = demo::directory(&config).map_err(CliError::Config)?;
        let flags = [flags, vec![("data-dir".to_owned(), directory.path().display().to_string())]].concat();
        let config = Config::load(&demo::KEYS, file, &flags, env).map_err(CliError::Config)?;
        return Ok(Invocation::Demo(Box::new(config), directory));
    }
    Ok(Invocation::Run(role.and_then(Role::parse).unwrap_or(Role::All), Box::new(config)))
}
