//! `sextant move`. Its settings name the new bucket, and the running process names its present store.

use std::{io::Write, path::Path, rc::Rc};

use anyhow::{Context, Result, bail, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command};
use futures::{FutureExt, TryFutureExt};
use reqwest::{Method, Url};
use serde::Deserialize;
use sextant_backup::{Control, Location, Progress, Step, complete_move, is_incomplete, move_data};
use sextant_client::Expect;
use sextant_config::Config;
use sextant_storage::StoreOptions;

use super::{Target, ask, ask_within, backup::FLUSH_PATIENCE, encoded, target, with_target};

pub const NAME: &str = "move";
const PATH: &str = "/api/v1/admin/move";
const STATUS: Expect = Expect::Json(&["store"]);

pub fn command() -> Command {
    let flag = |name, help| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    let command = Command::new(NAME)
        .about("Move a running single process' data to the bucket in --object-store")
        .args([
            flag("copy-only", "Copy most of the data, but do not stop the writes"),
            flag(
                "stay-single",
                "The same process will restart on the bucket; do nothing if it already uses it",
            ),
            flag("cancel", "Let the process accept writes again")
                .conflicts_with_all(["copy-only", "stay-single"]),
        ]);
    with_target(command).mut_arg("url", |url| url.help("HTTP listener of the single process"))
}

#[derive(Deserialize)]
struct Status {
    store: String,
    moved_to: Option<String>,
}

/// Returns the text for standard output. `recorded` is the store to which the data directory says that its data has moved.
pub fn run(
    matches: &ArgMatches,
    config: &Config,
    options: &StoreOptions,
    recorded: Option<String>,
) -> Result<String> {
    // A closed terminal is no reason to give up.
    let progress = Progress::new(Box::new(|line| drop(writeln!(std::io::stderr(), "{line}"))));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let target = target(matches);
        if matches.get_flag("cancel") {
            ask(&target, Method::POST, &format!("{PATH}?step=cancel"), STATUS).await?;
            return Ok(
                "the process accepts writes; empty the bucket before you move to it again\n".to_owned()
            );
        }
        let to = config.optional("object_store").context("name the new bucket with --object-store")?;
        let to = Location::url(Url::parse(to).with_context(|| format!("object store {to:?}"))?.as_str())?;
        let destination = Location::open(&to, options)?;
        let done = format!("the data has already moved to {destination}\n");
        let control = control(target.clone(), &to);
        let status = control(Step::Begin).and_then(|()| ask(&target, Method::GET, PATH, STATUS));
        let status: Status = match status.await {
            Ok(status) => serde_json::from_str(&status)?,
            // The cluster may have taken its address.
            Err(_) if recorded.as_deref() == Some(to.as_str()) && !is_incomplete(&destination).await? => {
                return Ok(done);
            }
            Err(error) => {
                return Err(error.context("a move needs the running single process of this release"));
            }
        };
        let from = Location::url(&status.store)?;
        match status.moved_to.as_deref() {
            Some(other) if other != to.as_str() => bail!("the data has moved to {other}; see --cancel"),
            Some(_) if is_incomplete(&destination).await? => complete_move(&destination).await?,
            _ => {}
        }
        if status.moved_to.is_some() {
            return Ok(done);
        }
        let only_copies = matches.get_flag("copy-only");
        if from == to {
            if !only_copies && !matches.get_flag("stay-single") {
                control(Step::Pause).await?;
                control(Step::Finish).await?;
                return Ok(format!("all data is in {destination}, and the process refuses writes\n"));
            }
            return Ok(format!("the process already uses {destination}\n"));
        }
        let is_within = |inner: &Url, outer: &Url| Path::new(inner.as_str()).starts_with(outer.as_str());
        ensure!(!is_within(&from, &to) && !is_within(&to, &from), "{from} and {to} overlap; keep them apart");
        let source = Location::open_existing(&from, options)
            .context("run the command where the process' data directory is, under the same path")?;
        move_data((&source, &destination), control, only_copies, &progress).await
    })
}

fn control(target: Target, to: &Url) -> Control {
    let (id, to) =
        (format!("{}-{}", std::process::id(), sextant_model::clock::now_ms()), encoded(to.as_str()));
    Rc::new(move |step| {
        let query = match step {
            Step::Begin => format!("step=begin&id={id}"),
            Step::Flush => format!("step=flush&id={id}"),
            Step::Pause => format!("step=pause&id={id}"),
            Step::Resume => format!("step=resume&id={id}"),
            Step::Finish => format!("step=finish&id={id}&to={to}"),
        };
        let (target, path) = (target.clone(), format!("{PATH}?{query}"));
        async move { ask_within(&target, Method::POST, &path, STATUS, FLUSH_PATIENCE).await.map(drop) }
            .boxed_local()
    })
}
