//! Passes the subcommands that the Python harness implements on to `load-tests/bench`.

use std::{ffi::OsString, os::unix::process::CommandExt, process::Command};

use anyhow::{Context, Result};

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct Args {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    flags: Vec<OsString>,
}

pub fn run(name: &str, args: &Args) -> Result<()> {
    let bench = sextant_testkit::repository().join("load-tests/bench");
    let tools = std::env::current_exe()?.with_file_name("");
    let error = Command::new(&bench).args(["servers", name, "--tools"]).arg(tools).args(&args.flags).exec();
    Err(error).with_context(|| bench.display().to_string())
}
