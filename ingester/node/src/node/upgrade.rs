//! An ingester's part in raising the format version; [`sextant_cluster_client::format`] has the rules.

use std::time::Duration;

use sextant_cluster_client::{Admission, format, presence::SETTLE};
use sextant_proto::FormatVersion;
use sextant_replication::metadata::State;
use sextant_shard::Placement as _;
use tokio::time::Instant;

use super::IngesterNode;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl IngesterNode {
    /// The version that callers must support.
    pub(crate) fn required_format(&self) -> FormatVersion {
        // The node's own replica learns of a change before its discovery does.
        let own = self.metadata().map(|m| format::required(&m.state())).unwrap_or_default();
        format::required(&self.discovery.state()).max(own)
    }

    /// An ingester that registers or raises the version before this would change a cluster that it may have to leave again.
    pub(super) async fn until_no_older_member_runs(&self) {
        if self.discovery.admission().wait_for(Admission::may_register).await.is_err() {
            std::future::pending().await
        }
    }

    /// Why this node stores nothing, if it waits beside older members. Their planner must not count on it.
    pub(super) fn older_members_obstacle(&self) -> Option<String> {
        let admission = self.discovery.admission().borrow().clone();
        matches!(admission, Admission::OlderMembers(_)).then(|| admission.to_string())
    }

    /// Passes the active version on to the shards.
    pub(super) async fn follow_format(&self) {
        let mut versions = self.discovery.format();
        loop {
            self.ingester.set_format_version(*versions.borrow_and_update());
            if versions.changed().await.is_err() {
                return;
            }
        }
    }

    /// Pins the data directory to the required version, and returns that.
    pub(super) async fn pin_format(&self) -> Result<FormatVersion, String> {
        let version = format::required(&self.discovery.state()).min(FormatVersion::CURRENT);
        let dir = self.ingester.wal().dir().parent().ok_or("the WAL is not in a data directory")?.to_owned();
        let identity = self.identity;
        let pinned = tokio::task::spawn_blocking(move || identity.pin(&dir, version)).await;
        pinned.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        Ok(version)
    }

    /// Raises the version whenever this node leads the metadata and the members allow it.
    pub(super) async fn raise_format(&self) {
        self.until_no_older_member_runs().await;
        let mut changes = self.discovery.watch();
        let mut unanimous = None;
        loop {
            if let Err(reason) = self.try_raise_format(&mut unanimous).await {
                unanimous = None;
                tracing::debug!(%reason, "the format version was not raised");
            }
            let _ = tokio::time::timeout(CHECK_INTERVAL, changes.changed()).await;
        }
    }

    /// `unanimous` is the Raft term and the time since which all members have supported a newer version.
    async fn try_raise_format(&self, unanimous: &mut Option<(u64, Instant)>) -> Result<(), String> {
        let before = unanimous.take();
        let is_due = |state: &State| format::activate(state).or_else(|| format::require(state)).is_some();
        let Some(metadata) = self.metadata().filter(|m| m.group().is_leader() && is_due(&m.state())) else {
            return Ok(());
        };
        metadata.group().read_barrier().await.map_err(|e| e.to_string())?;
        let (state, group) = (metadata.state(), metadata.group().metrics());
        let command = format::activate(&state).or_else(|| {
            let command = format::require(&state)?;
            let since =
                before.filter(|(term, _)| *term == group.term).map_or_else(Instant::now, |(_, at)| at);
            *unanimous = Some((group.term, since));
            let is_urgent = match format::is_new(&state) {
                true => group.voters.iter().all(|n| state.members.contains_key(n)),
                // No process can work until then.
                false => format::active(&state) < FormatVersion::OLDEST_WRITTEN,
            };
            (is_urgent || since.elapsed() >= SETTLE).then_some(command)
        });
        if let Some(command) = command {
            metadata.propose(&command).await.map_err(|e| e.to_string())?;
            let state = metadata.state();
            let (required, active) = (format::required(&state).0, format::active(&state).0);
            tracing::info!(required, active, "raised the cluster's format version");
        }
        Ok(())
    }
}
