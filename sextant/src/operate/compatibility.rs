//! `sextant compatibility`: shows the level and what raising it would change, and raises it.

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command};
use reqwest::Method;
use sextant_client::Expect;
use sextant_compatibility::{Behaviour, Level, Record};

use super::{Operation, Target, ask, target, with_target};

pub fn command() -> Command {
    let flag = |name, help| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    with_target(
        Command::new("compatibility")
            .about("Show which new defaults an upgrade has left off, or turn them on")
            .arg(flag("raise", "Turn on all defaults of this release"))
            .arg(flag("undo", "Take back the last raise").conflicts_with("raise")),
    )
}

pub(super) fn operation(matches: &ArgMatches) -> Operation {
    let action = ["raise", "undo"].into_iter().find(|flag| matches.get_flag(flag));
    Operation::Compatibility { target: target(matches), action }
}

pub(super) async fn run(target: &Target, action: Option<&str>) -> Result<String> {
    let call = async |method, path: &str| {
        let body = ask(target, method, path, Expect::Json(&["level"])).await?;
        Record::from_json(body.as_bytes()).context("invalid response")
    };
    let before = call(Method::GET, "/api/v1/compatibility").await?;
    ensure!(before.level() <= Level::CURRENT, "the level is {}; use that release's command", before.level());
    let Some(action) = action else { return Ok(preview(&before)) };
    let after = call(Method::POST, &format!("/api/v1/admin/compatibility?action={action}")).await?;
    if after.level() <= before.level() {
        return Ok(preview(&after));
    }
    Ok(format!(
        "Raised the compatibility level from {} to {}. These defaults have changed:\n\n{}\nTo take this back, run `sextant compatibility --undo`.\n",
        before.level(),
        after.level(),
        missing(&before),
    ))
}

fn preview(record: &Record) -> String {
    let (level, missing) = (record.level(), missing(record));
    if level >= Level::CURRENT {
        return format!("The compatibility level is {level}, which is the newest.\n");
    }
    format!(
        "The compatibility level is {level}. Raising it to {} changes these defaults:\n\n{missing}\nWhat you have set yourself stays. To raise the level, run `sextant compatibility --raise`.\n",
        Level::CURRENT,
    )
}

fn missing(record: &Record) -> String {
    let missing = Behaviour::ALL.iter().filter(|behaviour| !record.has(**behaviour));
    let items = missing.map(|b| format!("- {}\n  To avoid this, {}.\n", b.effect(), b.opt_out()));
    items.collect::<Vec<_>>().concat()
}
