//! `sextant cluster recover`, the wait for a drain, and what `sextant status` says about redundancy.

use std::{
    sync::Once,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command};
use reqwest::Method;
use sextant_client::{ApiError, Expect};
use sextant_cluster_client::{
    recovery::Recovery,
    status::{Redundancy, Report},
};

use super::{Operation, Target, ask_within, cluster_status, push_rows, target, with_target};

const ACCEPT: &str = "accept-data-loss";
/// The time limit of a recovery, and of the wait for a drain.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// A drain gives up if the cluster is unavailable for this long.
const FAILING_MAX: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `sextant cluster`.
pub fn command() -> Command {
    let accept = Arg::new(ACCEPT)
        .long(ACCEPT)
        .action(ArgAction::SetTrue)
        .help("Rebuild them; without this, nothing changes");
    let recover = Command::new("recover")
        .about("Show the groups that have lost their majority, and what rebuilding them gives up");
    Command::new("cluster")
        .about("Recover from a lost majority")
        .subcommand_required(true)
        .subcommand(with_target(recover).arg(accept))
}

pub(super) fn operation(matches: &ArgMatches) -> Option<Operation> {
    let (_, matches) = matches.subcommand()?;
    Some(Operation::Recover { target: target(matches), accept: matches.get_flag(ACCEPT) })
}

pub(super) async fn recover(target: &Target, accept: bool) -> Result<String> {
    let call = async |query: &str| {
        let path = format!("/api/v1/admin/cluster/recover{query}");
        let body =
            ask_within(target, Method::POST, &path, Expect::Json(&["groups", "barred"]), WAIT_MAX).await?;
        serde_json::from_str::<Recovery>(&body).context("invalid response")
    };
    let mut recovery = call("").await?;
    if !recovery.groups.is_empty() {
        print!("{recovery}");
        ensure!(
            accept,
            "nothing was changed. If those ingesters cannot return with their data, stop them and add --{ACCEPT}"
        );
        let barred: Vec<_> = recovery.barred.keys().map(ToString::to_string).collect();
        recovery = call(&format!("?accept_data_loss=true&barred={}", barred.join(","))).await?;
    }
    Ok(match recovery.groups.len() {
        0 => "every group has a majority, so nothing was changed\n".to_owned(),
        count => format!(
            "groups rebuilt: {count}. They regain their replicas by themselves; watch `sextant status`\n"
        ),
    })
}

/// Whether a status knows the cluster, and has no such member.
pub(super) fn is_absent(status: &str, name: &str) -> Result<bool> {
    let status = Report::from_json(status).context("invalid cluster status response")?.status;
    Ok(status.cluster.is_some()
        && status.members.iter().all(|m| m.info.name != name && m.node.to_string() != name))
}

/// Repeats an idempotent request while the cluster is unavailable, as it is during an election.
pub(super) async fn retrying<F: Future<Output = Result<String>>>(request: impl Fn() -> F) -> Result<String> {
    let is_transient = |error: &ApiError| {
        matches!(error, ApiError::Request(_) | ApiError::Status { retry_after: Some(_), .. })
    };
    let (began, notice) = (Instant::now(), Once::new());
    loop {
        match request().await {
            Err(error) if error.downcast_ref().is_some_and(is_transient) && began.elapsed() < FAILING_MAX => {
                notice.call_once(|| eprintln!("retrying: {error:#}"));
            }
            result => return result,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn until_left(target: &Target, name: &str) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < WAIT_MAX {
        if is_absent(&retrying(|| cluster_status(target)).await?, name)? {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!("{name} has not left after an hour; see `sextant status`")
}

/// The groups that the table of shards lacks.
pub(super) fn push_groups(redundancy: &Redundancy, out: &mut String) {
    let mut rows = vec![["GROUP", "LEADER", "VOTERS", "DOWN"].map(str::to_owned)];
    for group in redundancy.groups.iter().filter(|group| !group.name.starts_with("shard")) {
        let leader = group.leader.as_deref().unwrap_or("none").to_owned();
        rows.push([group.name.clone(), leader, group.voters.join(" "), group.down.join(" ")]);
    }
    push_rows(&rows, out);
}

pub(super) fn verdict(redundancy: &Redundancy) -> String {
    let word = |is_so| if is_so { "yes" } else { "no" };
    let survives = redundancy.survives_zone_loss.map_or("unknown, because cluster.zone is not set", word);
    let mut out = format!(
        "fully replicated: {}\nsurvives the loss of any one zone: {survives}\n",
        word(redundancy.is_full)
    );
    out.extend(
        redundancy
            .findings
            .iter()
            .map(|found| format!("problem: {}\n   next: {}\n", found.summary, found.next)),
    );
    out
}
