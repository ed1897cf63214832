//! The state of the data that a result was computed from, and the times that have changed since.
//!
//! | cause | found by |
//! |---|---|
//! | a write or a deletion, flushed or not | the shard's journal, from a WAL cursor |
//! | a deletion's tombstone, which follows its WAL entry | a tombstone that the stamp lacks |
//! | rows that a compaction dropped, even if its tombstone came and went unseen | fewer rows in the blocks of the stamp's version |
//! | retention | the time that each cutoff has passed over |
//! | the completed series of silent agents | the changes of their record, and the time that has passed |
//! | other limits | any reload of the limits changes everything |

use std::{sync::Arc, time::Duration};

use futures::future::try_join_all;
use sextant_limits::{LimitDuration, Retention, RetentionRules, TenantLimits};
use sextant_model::{TenantId, clock};
use sextant_shard::{ChangesRequest, ShardError, ShardId, WalCursor};
use sextant_storage::{BlockId, Manifest, Resolution, TombstoneId};

use super::Request;
use crate::{engine::Engine, error::QueryError};

/// An inclusive range of milliseconds.
type Times = (i64, i64);

const ALL_TIME: Times = (i64::MIN, i64::MAX);

/// Longer than an election. After this the query runs without the cache, and reports the failure itself.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) struct Stamp {
    tenants: Vec<TenantStamp>,
    /// What changed in the manifests while the query ran.
    unsettled: Vec<Times>,
}

struct TenantStamp {
    limits: Arc<TenantLimits>,
    now_ms: i64,
    /// The version of the silent targets.
    silent: u64,
    cursors: Vec<(ShardId, WalCursor)>,
    stored: Stored,
}

/// What matters of a manifest.
struct Stored {
    version: u64,
    commit: String,
    /// In all blocks.
    rows: u64,
    /// Those that the query may read.
    blocks: Vec<(BlockId, Times)>,
    tombstones: Vec<TombstoneId>,
}

impl Stamp {
    /// Stamps the current state, and returns the times that have changed since `old`. `None` if a shard cannot tell,
    /// because it is unavailable.
    pub async fn take(engine: &Engine, request: &Request, old: Option<&Self>) -> Option<(Self, Vec<Times>)> {
        let tenants = request.tenants().iter().enumerate().map(|(i, tenant)| {
            TenantStamp::take(engine, request, tenant, old.and_then(|old| old.tenants.get(i)))
        });
        let taken = tokio::time::timeout(PATIENCE, try_join_all(tenants)).await.ok()?;
        let taken = taken.inspect_err(|error| tracing::debug!(%error, "bypassing the result cache")).ok()?;
        let (tenants, changed): (Vec<_>, Vec<Vec<Times>>) = taken.into_iter().unzip();
        let mut changed = changed.concat();
        changed.extend(old.iter().flat_map(|old| &old.unsettled));
        Some((Self { tenants, unsettled: Vec::new() }, changed))
    }

    /// Call after the evaluation, which may have read newer manifests than the stamp's.
    pub async fn finish(mut self, engine: &Engine, request: &Request) -> Option<Self> {
        let manifests = engine.source().manifests.of(request.signal());
        for (stamp, tenant) in self.tenants.iter_mut().zip(request.tenants()) {
            let manifest = manifests.load(tenant).await.ok()?;
            if !stamp.stored.is(&manifest) {
                self.unsettled.extend(stamp.stored.changes(&manifest));
                stamp.stored = Stored::of(&manifest, request);
            }
        }
        Some(self)
    }

    pub fn bytes(&self) -> usize {
        let of = |t: &TenantStamp| {
            let Stored { commit, blocks, tombstones, .. } = &t.stored;
            let lists = size_of_val(&t.cursors[..]) + size_of_val(&blocks[..]) + size_of_val(&tombstones[..]);
            size_of_val(t) + commit.len() + lists
        };
        self.tenants.iter().map(of).sum::<usize>() + size_of_val(&self.unsettled[..])
    }
}

impl TenantStamp {
    async fn take(
        engine: &Engine,
        request: &Request,
        tenant: &TenantId,
        old: Option<&Self>,
    ) -> Result<(Self, Vec<Times>), QueryError> {
        let (source, lines) = (engine.source(), request.key.lines);
        let known = old.map_or(&[][..], |old| &old.cursors[..]);
        source.shards.confirm_layout().await?;
        let (all, routes) = (source.shards.shards_of(tenant), source.shards.routes_of(tenant));
        let is_needed = |shard: &ShardId| {
            let first_ms = routes.first_ms(*shard);
            first_ms == i64::MIN
                || request.reach.touches(request.steps, (first_ms, i64::MAX))
                || known.iter().any(|(of, _)| of == shard)
        };
        let shards: Vec<ShardId> = all.filter(is_needed).collect();
        if shards.is_empty() {
            return Err(ShardError::Unavailable("the shards are not known yet".to_owned()).into());
        }
        let asked = shards.iter().map(|&shard| {
            let since = known.iter().find(|(of, _)| *of == shard).map(|(_, cursor)| *cursor);
            let request = ChangesRequest { tenant: tenant.clone(), lines, since: since.unwrap_or_default() };
            source.shards.changes(shard, request)
        });
        let responses = try_join_all(asked).await?;
        let manifest = source.manifests.of(request.signal()).load(tenant).await?;
        let ((limits, keys), now_ms) = (engine.limits_with_naming(tenant), clock::earliest_ms());
        let mut changed: Vec<Times> = responses.iter().flat_map(|r| &r.ranges).copied().collect();
        let silent = engine.policy().silent.version();
        if let Some(old) = old {
            if !lines {
                changed.extend(engine.policy().silent.changes(tenant, old.silent, old.now_ms));
            }
            // Equal limits are not enough: a retention that was in force in between may have removed rows.
            if !Arc::ptr_eq(&old.limits, &limits) || known.iter().any(|(shard, _)| !shards.contains(shard)) {
                changed.push(ALL_TIME);
            }
            changed.extend(old.stored.changes(&manifest));
            changed.extend(downsampled(&manifest));
            changed.extend(expired(
                &limits,
                &keys.retention_series,
                lines,
                (old.now_ms.min(now_ms), old.now_ms.max(now_ms)),
            ));
        }
        let cursors = shards.into_iter().zip(responses.iter().map(|r| r.cursor)).collect();
        Ok((Self { limits, now_ms, silent, cursors, stored: Stored::of(&manifest, request) }, changed))
    }
}

/// The timestamps whose rows have expired between two times.
fn expired(limits: &TenantLimits, series: &RetentionRules, lines: bool, (from, to): Times) -> Vec<Times> {
    let periods: Vec<LimitDuration> = match lines {
        true => limits.log_retention_streams.iter().map(|s| s.period).chain([limits.log_retention]).collect(),
        false => vec![limits.retention, limits.rollup_5m_retention, limits.rollup_1h_retention],
    };
    let periods = periods.into_iter().filter_map(|period| period.get_ms());
    let of_rules = series.resolved().filter(|_| !lines).into_iter();
    let periods = periods.chain(of_rules.flat_map(Retention::periods).flatten());
    periods.map(|ms| (from.saturating_sub(ms), to.saturating_sub(ms))).collect()
}

/// Times that are never reused: their estimates depend on whole buckets, and on the range of the query.
fn downsampled(manifest: &Manifest) -> impl Iterator<Item = Times> {
    let blocks = manifest.blocks.iter().filter(|b| b.downsampled_to().is_some());
    blocks.map(|b| (Resolution::OneHour.bucket_start(b.min_t), Resolution::OneHour.bucket_end(b.max_t)))
}

impl Stored {
    fn of(manifest: &Manifest, request: &Request) -> Self {
        let blocks = manifest.blocks.iter().map(|b| (b.id, (b.min_t, b.max_t)));
        Self {
            version: manifest.version,
            commit: manifest.commit.clone(),
            rows: manifest.blocks.iter().map(|b| b.samples).sum(),
            blocks: blocks.filter(|(_, times)| request.reach.touches(request.steps, *times)).collect(),
            tombstones: manifest.tombstones.iter().map(|t| t.id).collect(),
        }
    }

    fn is(&self, manifest: &Manifest) -> bool {
        self.version == manifest.version && self.commit == manifest.commit
    }

    /// The times at which a later manifest may lack rows. The shards report the rows that it has gained.
    fn changes(&self, manifest: &Manifest) -> Vec<Times> {
        if self.is(manifest) {
            return Vec::new();
        }
        if manifest.version <= self.version {
            return vec![ALL_TIME];
        }
        let added = manifest.tombstones.iter().filter(|t| !self.tombstones.contains(&t.id));
        let mut changed: Vec<Times> = added.map(|t| (t.start, t.end)).collect();
        // A merged block has the greatest `seq` of its inputs, so these blocks have only rows that the stamp's had.
        let kept = manifest.blocks.iter().filter(|b| b.seq <= self.version);
        if kept.map(|b| b.samples).sum::<u64>() != self.rows {
            let replaced = self.blocks.iter().filter(|(id, _)| manifest.block(*id).is_none());
            changed.extend(replaced.map(|(_, times)| *times));
        }
        changed
    }
}
