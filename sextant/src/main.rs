//! The Sextant binary. `sextant` runs all roles in one process; `sextant <role>` runs one.

mod agent;
mod allocator;
mod audit;
mod check;
mod cli;
mod config;
mod demo;
mod http;
mod metrics;
mod metrics_reference;
mod roles;
mod ruler;
mod server;
mod targets;
mod workers;

use std::{
    io::{self, ErrorKind, Write},
    process::ExitCode,
    sync::Arc,
};

use sextant_commands::{operate, password_hash_line, views};
use sextant_config::Config;
use sextant_member::{Role, store};

use crate::{cli::Invocation, server::Purpose};

fn main() -> ExitCode {
    allocator::set_up();
    sextant_config::sockets::raise_open_files_limit();
    let invocation = match cli::parse(std::env::args_os(), |name| std::env::var(name).ok()) {
        Ok(invocation) => invocation,
        Err(cli::CliError::Usage(e)) => e.exit(),
        Err(cli::CliError::Config(e)) => {
            eprintln!("sextant: {e}");
            return ExitCode::from(2);
        }
    };
    let store_options = |config: &Config| store::options(config, Arc::default());
    match invocation {
        Invocation::Print(text) => print(Ok(text)),
        Invocation::HashPassword => print(password_hash_line(io::stdin().lock()).map(|line| line + "\n")),
        Invocation::Operate(operation) => print(operate::run(operation)),
        Invocation::Backup(name, matches, config) => print(
            store_options(&config)
                .and_then(|options| operate::backup::run(&name, &matches, &config, options)),
        ),
        Invocation::Move(matches, config) => print(store_options(&config).and_then(|options| {
            let recorded =
                sextant_ingester::recorded_move(config.text("data_dir").as_ref()).unwrap_or_default();
            operate::moving::run(&matches, &config, &options, recorded.map(|(_, to)| to))
        })),
        Invocation::Check(matches, config) => print(check::run(&matches, *config).map_err(with_causes)),
        Invocation::Views(tenant, config) => {
            print(store_options(&config).and_then(|options| views::run(&tenant, &config, &options)))
        }
        Invocation::Agent(action, config) => sextant_agent::cli::run(action, *config),
        Invocation::Rules(matches) => sextant_rule_tools::run(&matches),
        Invocation::Import(matches) => sextant_import::run(&matches),
        Invocation::Migrate(matches, config) => sextant_migrate::run(&matches, &config),
        Invocation::Run(role, config) => serve(role, *config, Purpose::Serve),
        Invocation::Demo(config, _directory) => serve(Role::All, *config, Purpose::Demo),
    }
}

fn print(result: anyhow::Result<String>) -> ExitCode {
    let written = result.and_then(|text| match io::stdout().write_all(text.as_bytes()) {
        // A reader such as `head` has seen enough.
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    });
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("sextant: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn serve(role: Role, config: Config, purpose: Purpose) -> ExitCode {
    if let Err(e) = sextant_config::logging::init(&config) {
        eprintln!("sextant: {e}");
        return ExitCode::from(2);
    }
    match server::run_blocking(role, config, purpose) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("sextant: {}", with_causes(e));
            ExitCode::FAILURE
        }
    }
}

/// Many errors of a start already quote their cause, which `{e:#}` would repeat.
fn with_causes(error: anyhow::Error) -> anyhow::Error {
    anyhow::Error::msg(sextant_model::with_causes(&error.to_string(), &*error))
}
