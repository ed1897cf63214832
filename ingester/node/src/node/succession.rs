//! Lets a cluster that is created from empty directories succeed the one before it, through the [`Record`] in the bucket.

use std::{error::Error, time::Duration};

use futures::future::join_all;
use sextant_cluster_client::{CallError, Reply, Request, format, layout, lineage::Creation};
use sextant_proto::FormatVersion;
use sextant_replication::metadata::{Command, MetadataGroup};
use sextant_shard::Layout;
use tokio::time::timeout;

use super::{HELLO_PATIENCE, IngesterNode, TEND_INTERVAL};
use crate::bucket::Record;

type Failure = Box<dyn Error + Send + Sync>;

impl IngesterNode {
    /// The address of a member that has outlived all peers. A new cluster would give up its data, so it waits for silent ones.
    pub(super) async fn find_survivor(&self, waited: Duration) -> Result<Option<String>, String> {
        let found = self.ask_recorded_members(waited).await;
        self.note_creation(found.as_ref().err());
        found
    }

    async fn ask_recorded_members(&self, waited: Duration) -> Result<Option<String>, String> {
        let peers = &self.options.peers;
        let mut others = self
            .bucket
            .read_record()
            .await?
            .filter(|record| record.shares(peers))
            .unwrap_or_default()
            .ingesters;
        others.retain(|address| !peers.contains(address));
        let answers =
            join_all(others.iter().map(|address| self.client.call(address, Request::Hello, HELLO_PATIENCE)))
                .await;
        let mut silent = Vec::new();
        for (address, answer) in others.into_iter().zip(answers) {
            match answer {
                Ok(Reply::Hello { is_made: true, .. }) => return Ok(Some(address)),
                Err(CallError::NoAnswer { .. }) => silent.push(address),
                _ => {}
            }
        }
        if silent.is_empty() || waited >= *self.replace_after.lock() {
            return Ok(None);
        }
        Err(format!(
            "{} of the previous cluster may still have data. Start them, or wait for cluster.replace_after",
            silent.join(", ")
        ))
    }

    fn note_creation(&self, error: Option<impl std::fmt::Display>) {
        *self.creation_error.lock() = error.map(|error| format!("the cluster is being created: {error}"));
    }

    /// Keeps the record up to date while this node leads the metadata.
    pub(super) async fn keep_record(&self) {
        let (mut changes, mut written) = (self.discovery.watch(), None);
        loop {
            let done = match self.metadata().filter(|metadata| metadata.group().is_leader()) {
                Some(metadata) => self.update_record(&metadata, &mut written).await,
                None => {
                    written = None;
                    Ok(())
                }
            };
            let error = done
                .inspect_err(|error| tracing::warn!(%error, "cannot record the cluster in the bucket"))
                .err();
            self.note_creation(error.filter(|_| format::is_new(&self.discovery.state())));
            let _ = timeout(TEND_INTERVAL, changes.changed()).await;
        }
    }

    async fn update_record(
        &self,
        metadata: &MetadataGroup,
        written: &mut Option<Record>,
    ) -> Result<(), Failure> {
        let state = metadata.state();
        if Creation::of(&state)
            .map(|creation| Record::of(&state, creation, &self.options.peers))
            .transpose()?
            == *written
            && written.is_some()
        {
            return Ok(());
        }
        metadata.group().read_barrier().await?;
        let state = metadata.state();
        self.leave_level_for_0_5(metadata).await?;
        let known = Creation::of(&state);
        let creation = match known {
            Some(creation) => {
                // Recovered metadata may lack a change that shards and processes already follow.
                if let Some(stored) =
                    self.bucket.read_record().await?.filter(|stored| stored.creation == creation.id)
                {
                    adopt_if_newer(metadata, &stored.layout).await?;
                }
                creation
            }
            None if format::is_new(&state) => {
                let previous = self.bucket.read_record().await?;
                self.succeed(metadata, previous).await?
            }
            None => Creation::after(None),
        };
        // Before any shard is placed, so that no cluster that took writes goes unrecorded.
        let record = Record::of(&metadata.state(), creation, &self.options.peers)?;
        self.bucket.write_record(&record).await?;
        if known.is_none() {
            metadata.propose(&creation.command()?).await?;
        }
        *written = Some(record);
        Ok(())
    }

    /// A process of 0.5.0 takes its defaults from a key of the metadata, and uses those of 0.4.0 without it. A cluster that is created
    /// while such a process runs gets the bucket's level, or that of a new installation.
    async fn leave_level_for_0_5(&self, metadata: &MetadataGroup) -> Result<(), Failure> {
        let (state, namespace, key) = (metadata.state(), "cluster".to_owned(), "compatibility".to_owned());
        if format::required(&state) >= FormatVersion::V5 || state.value(&namespace, &key).is_some() {
            return Ok(());
        }
        let level = match self.bucket.read_level().await? {
            Some(stored) => stored,
            None if format::is_new(&state) => r#"{"level":"0.5"}"#.to_owned(),
            None => return Ok(()),
        };
        metadata.propose(&Command::Put { namespace, key, expected: Some(0), value: Some(level) }).await?;
        Ok(())
    }

    /// Takes over the previous cluster's layout, unless this one is configured with a shard count that it never had.
    async fn succeed(&self, metadata: &MetadataGroup, previous: Option<Record>) -> Result<Creation, Failure> {
        let Some(previous) = previous else {
            let (shards, tenant_shards) = (metadata.state().shards.len() as u32, *self.tenant_shards.lock());
            if let Some(tenant_shards) = tenant_shards {
                adopt_if_newer(metadata, &Layout::of_narrow_cluster(shards, tenant_shards)).await?;
            }
            return Ok(Creation::after(None));
        };
        if (previous.shards..=previous.layout.requested_shards())
            .contains(&(metadata.state().shards.len() as u32))
        {
            adopt_if_newer(metadata, &previous.layout).await?;
        }
        // With a floor, a second cluster that is started on the bucket by mistake could never be fenced.
        if !previous.shares(&self.options.peers) {
            return Ok(Creation::after(None));
        }
        let creation = Creation::after(Some(previous.creation));
        metadata.propose(&Command::skip_to(creation.floor)).await?;
        tracing::warn!("the bucket belonged to an earlier cluster; what that had not flushed is lost");
        Ok(creation)
    }
}

async fn adopt_if_newer(metadata: &MetadataGroup, stored: &Layout) -> Result<(), Failure> {
    let state = metadata.state();
    if stored.version() > layout::of(&state)?.version() {
        metadata.propose(&Command::grow(stored.requested_shards())).await?;
        metadata.propose(&layout::replace(layout::revision(&state), stored)?).await?;
    }
    Ok(())
}
