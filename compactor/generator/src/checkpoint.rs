//! A tenant's totals and the WAL positions that they include, as versions in the bucket.
//!
//! A version is JSON in a Zstandard frame with a checksum, at `tenants/<tenant>/span_metrics/<20 digits>.json.zst`.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::Arc,
};

use futures::TryStreamExt;
use object_store::{ObjectStoreExt, PutMode, path::Path};
use serde::{Deserialize, Serialize};
use sextant_model::TenantId;
use sextant_proto::WriteFence;
use sextant_span_metrics::{EDGE_ERRORS, EDGES, Family, LabelSets, PROBES, RoundTime, SPANS, Totals};
use sextant_storage::{Manifests, StorageError, paths};

use crate::{
    edges::Edges,
    error::{Error, Result},
    observed::ObservedClients,
    parts::Parted,
    past::{Counting, Past},
    peers::PeerCall,
    routing::Routing,
};

pub(crate) const FAMILIES: [&Family; 4] = [&EDGES, &EDGE_ERRORS, &SPANS, &PROBES];
const SUFFIX: &str = ".json.zst";
/// The newest version, and one to continue from if that is corrupt.
const VERSIONS_KEPT: usize = 2;
/// Commits that a reset tries against concurrent rounds.
const RESET_ATTEMPTS_MAX: usize = 10;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The version in the bucket that it is or continues. 0 is the checkpoint of a tenant without spans, which is not stored.
    #[serde(skip)]
    pub version: u64,
    /// The time of that version, if the next checkpoint goes to the key-value store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continued_ms: Option<i64>,
    /// The checkpoints after this time were lost. No sample is written until the totals have caught up with theirs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_ms: Option<i64>,
    /// The timestamp of its samples.
    pub time_ms: i64,
    /// For each shard, the WAL position up to which spans are counted.
    pub cursors: BTreeMap<u32, u64>,
    #[serde(default, skip_serializing_if = "Routing::is_empty")]
    pub routing: Routing,
    pub spans: LabelSets,
    /// Checkpoints up to 0.5.0 store these spans separately. Decoding moves them to `spans`.
    #[serde(default, skip_serializing)]
    pub spans_with_dimensions: Vec<Totals>,
    pub edges: LabelSets,
    /// Likewise for the edges that have a cluster or a namespace.
    #[serde(default, skip_serializing)]
    pub placed_edges: Vec<Totals>,
    #[serde(default, skip_serializing_if = "LabelSets::is_empty")]
    pub errors: LabelSets,
    #[serde(default, skip_serializing_if = "LabelSets::is_empty")]
    pub probes: LabelSets,
    #[serde(default, skip_serializing_if = "Past::is_unused")]
    pub past: Past,
    /// Oldest first.
    #[serde(default)]
    pub waiting: VecDeque<PeerCall>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lone_parts: Vec<Parted>,
    #[serde(default, skip_serializing_if = "ObservedClients::is_empty")]
    pub observed: ObservedClients,
    /// Set if the totals are only a [`crate::delta::Delta`]: the [`crate::places::Places`] of the whole.
    #[serde(skip)]
    pub delta_of: Option<Arc<[[String; 3]]>>,
}

impl Checkpoint {
    pub(crate) fn has_totals(&self) -> bool {
        self.updates_ms().next().is_some() || !self.waiting.is_empty() || self.past.has_sets()
    }

    /// When each label set last changed.
    pub(crate) fn updates_ms(&self) -> impl Iterator<Item = i64> {
        let all = [&self.spans, &self.edges, &self.errors, &self.probes];
        all.into_iter().flat_map(|sets| &sets.live).map(|totals| totals.updated_ms)
    }

    pub(crate) fn note_lost_successors(&mut self) {
        self.lost_ms = self.lost_ms.or(self.continued_ms.map(|_| self.time_ms));
    }

    /// Counts the calls whose peer has sent no span in time, or that a lost checkpoint may have counted.
    pub(crate) fn count_unanswered(&mut self, counting: &Counting) {
        let mut edges = Edges::new(&mut self.edges, &mut self.errors, &mut self.past.graph, counting);
        while let Some(call) =
            self.waiting.pop_front_if(|call| self.lost_ms.is_some() || call.is_due(counting.time.end_ms))
        {
            call.count(&mut edges);
        }
    }

    /// In the order of [`FAMILIES`].
    pub(crate) fn sets_mut(&mut self) -> [&mut LabelSets; 4] {
        [&mut self.edges, &mut self.errors, &mut self.spans, &mut self.probes]
    }

    /// Ends a round.
    pub(crate) fn finish(&mut self, time: RoundTime) {
        self.time_ms = time.end_ms;
        self.observed.expire(time.end_ms);
        self.past.finish(time);
        for sets in self.sets_mut() {
            sets.expire(time);
            // If writes fail for longer than a set may be idle, ending it would lose its last counts.
            sets.live.extend(sets.ended.extract_if(.., |set| set.written_ms < Some(set.updated_ms)));
        }
    }

    /// Lets samples be written only while this is the newest version. A generator writes them before it commits the next one.
    pub(crate) fn fence(&self, manifests: &Arc<Manifests>, tenant: &TenantId) -> WriteFence {
        let (manifests, tenant, version) = (manifests.clone(), tenant.clone(), self.version);
        WriteFence::new(move || {
            let (manifests, tenant) = (manifests.clone(), tenant.clone());
            async move {
                let (checkpoints, own) =
                    (Checkpoints::new(&manifests, &tenant), Self { version, ..Self::default() });
                let is_newest = checkpoints.is_newest(&own).await.map_err(|error| error.to_string())?;
                is_newest.then_some(()).ok_or_else(|| "the totals were replaced or deleted".to_owned())
            }
        })
    }

    pub(crate) fn encode(&self) -> io::Result<Vec<u8>> {
        let mut compressor = zstd::bulk::Compressor::new(1)?;
        compressor.include_checksum(true)?;
        compressor.compress(&serde_json::to_vec(self)?)
    }

    pub(crate) fn decode(bytes: &[u8], version: u64) -> io::Result<Self> {
        let mut checkpoint: Self = serde_json::from_slice(&zstd::decode_all(bytes)?)?;
        checkpoint.edges.live.append(&mut checkpoint.placed_edges);
        checkpoint.spans.live.append(&mut checkpoint.spans_with_dimensions);
        Ok(Self { version, ..checkpoint })
    }
}

/// The stored versions of one tenant.
pub(crate) struct Checkpoints<'a> {
    manifests: &'a Manifests,
    directory: Path,
}

impl<'a> Checkpoints<'a> {
    pub(crate) fn new(manifests: &'a Manifests, tenant: &TenantId) -> Self {
        Self { manifests, directory: paths::tenants().join(tenant.as_str()).join("span_metrics") }
    }

    fn path(&self, version: u64) -> Path {
        self.directory.clone().join(format!("{version:020}{SUFFIX}"))
    }

    /// Newest first.
    pub(crate) async fn versions(&self) -> Result<Vec<u64>> {
        let objects: Vec<_> = self.manifests.store().list(Some(&self.directory)).try_collect().await?;
        let version = |path: &Path| path.filename()?.strip_suffix(SUFFIX)?.parse().ok();
        let mut versions: Vec<u64> = objects.iter().filter_map(|object| version(&object.location)).collect();
        versions.sort_unstable_by(|a, b| b.cmp(a));
        Ok(versions)
    }

    /// Loads the newest of `versions` that is intact. An older one only means that spans are read again.
    pub(crate) async fn load(&self, versions: &[u64]) -> Result<Checkpoint> {
        let mut loaded = Ok(Checkpoint::default());
        for path in versions.iter().map(|&version| self.path(version)) {
            let bytes = self.manifests.store().get(&path).await?.bytes().await?;
            match Checkpoint::decode(&bytes, versions[0]) {
                Ok(mut checkpoint) => {
                    if loaded.is_err() {
                        checkpoint.note_lost_successors();
                    }
                    return Ok(checkpoint);
                }
                Err(error) => loaded = Err(Error::Encoding(path, error)),
            }
        }
        loaded
    }

    /// Whether no other version has followed this one.
    pub(crate) async fn is_newest(&self, checkpoint: &Checkpoint) -> Result<bool> {
        Ok(self.versions().await?.first().is_none_or(|newest| *newest == checkpoint.version))
    }

    /// Stores a changed checkpoint as its next version, and deletes old ones. Returns `false` if another writer was first.
    pub(crate) async fn commit(&self, checkpoint: &mut Checkpoint, encoded: Vec<u8>) -> Result<bool> {
        self.manifests.verify_store().await?;
        checkpoint.version += 1;
        let (store, path) = (self.manifests.store(), self.path(checkpoint.version));
        match store.put_opts(&path, encoded.into(), PutMode::Create.into()).await {
            Err(object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. }) => {
                return Ok(false);
            }
            put => put?,
        };
        let versions = self.versions().await?;
        // A reset must leave no totals behind, also not those of a writer that has yet to notice it.
        let is_newest = versions.first() == Some(&checkpoint.version);
        let kept = if is_newest && checkpoint.time_ms != 0 { VERSIONS_KEPT } else { 1 };
        for &old in versions.iter().skip(kept) {
            // The next commit tries again.
            if let Err(error) = store.delete(&self.path(old)).await {
                tracing::debug!(%error, "cannot delete an old checkpoint");
            }
        }
        // A writer that is far behind can create a version that others have already deleted.
        Ok(is_newest)
    }

    async fn reset(&self, had_spans: bool) -> Result<bool> {
        for _ in 0..RESET_ATTEMPTS_MAX {
            let versions = self.versions().await?;
            if !had_spans
                && versions.len() <= 1
                && self.load(&versions).await.is_ok_and(|newest| newest.time_ms == 0)
            {
                return Ok(false);
            }
            let version = versions.first().copied().unwrap_or(0);
            let mut empty = Checkpoint { version, ..Checkpoint::default() };
            let encoded = empty.encode().map_err(Error::Codec)?;
            if self.commit(&mut empty, encoded).await? {
                return Ok(true);
            }
        }
        let (tenant, attempts) = (self.directory.to_string(), RESET_ATTEMPTS_MAX as u32);
        Err(StorageError::Contended { tenant, attempts }.into())
    }
}

/// Replaces the totals of a tenant whose spans were deleted with an empty version, against which every generator's next commit fails.
/// Returns whether a generator may still be writing samples of the old totals. With `had_spans`, it may not have committed any yet.
pub async fn reset_tenant(manifests: &Manifests, tenant: &TenantId, had_spans: bool) -> io::Result<bool> {
    Checkpoints::new(manifests, tenant).reset(had_spans).await.map_err(io::Error::other)
}
