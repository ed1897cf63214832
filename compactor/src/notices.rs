//! Exchanges a process's changes to the bucket with the rest of its cluster. A notice has a line `tenant/directory` for each.

use std::{sync::Arc, time::Duration};

use sextant_cluster_client::leases::Leases;
use sextant_model::TenantId;
use sextant_storage::{Changes, TenantDirectory};

/// Lines of one notice.
const LINES_MAX: usize = 256;
/// The least time between two notices of a process, each of which is a Raft entry.
const SPACING: Duration = Duration::from_millis(500);

/// Runs until `stop`, and then sends what is left.
pub(crate) async fn exchange(leases: Leases, changes: Arc<Changes>, stop: impl Future<Output = ()>) {
    let receive = leases.follow_notices(|notice| match notice {
        Some(text) => text.lines().for_each(|line| changes.receive(parse(line))),
        None => changes.receive(None),
    });
    let send = async {
        let mut stop = std::pin::pin!(stop);
        loop {
            let due = async {
                tokio::time::sleep(SPACING).await;
                changes.wait_for_unsent().await;
            };
            tokio::select! {
                () = &mut stop => return post(&leases, &changes).await,
                () = due => post(&leases, &changes).await,
            }
        }
    };
    tokio::select! {
        () = receive => {}
        () = send => {}
    }
}

fn parse(line: &str) -> Option<TenantDirectory> {
    let (tenant, directory) = line.split_once('/')?;
    Some((TenantId::new(tenant).ok()?, directory.to_owned()))
}

async fn post(leases: &Leases, changes: &Changes) {
    let unsent = changes.take_unsent(LINES_MAX);
    let lines: Vec<_> = unsent.iter().map(|(tenant, directory)| format!("{tenant}/{directory}")).collect();
    if !lines.is_empty()
        && let Err(error) = leases.post_notice(&lines.join("\n")).await
    {
        tracing::debug!(%error, "cannot announce changes to the bucket; will retry");
        unsent.iter().for_each(|(tenant, directory)| changes.announce(tenant, directory));
    }
}
