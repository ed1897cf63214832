//! Runs the packaging tools. Their progress and their errors go straight to the terminal.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

pub fn require(tools: &[&str]) -> Result<()> {
    for tool in tools {
        output(Command::new(tool).arg("--help"))
            .with_context(|| format!("{tool} is needed; see Tools in docs/internals/releasing.md"))?;
    }
    Ok(())
}

/// Returns the trimmed standard output. An error quotes the command, so that must hold no secret.
pub fn output(command: &mut Command) -> Result<String> {
    let out = command.stderr(Stdio::inherit()).output();
    let out = out.with_context(|| format!("cannot run {:?}", command.get_program()))?;
    ensure!(out.status.success(), "{command:?} failed: {}", out.status);
    Ok(String::from_utf8(out.stdout)?.trim().to_owned())
}
