//! The rollups of a metric block, as its entry names them. The layout is in `docs/reference/rollups.md`.
//!
//! A rollup's objects lie among those of its block, under a name prefix. A *downsampled* block has only rollups left.

use std::{borrow::Cow, fmt, sync::Arc};

use crate::{BlockId, BlockMeta, Manifest, names};

/// The start of every object name that belongs to a rollup.
pub const ROLLUP_PREFIX: &str = "rollup-";

/// The width of a rollup's buckets. They are left-open and end at multiples of the width.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resolution {
    FiveMinutes,
    OneHour,
}

impl Resolution {
    /// Finest first. Each is a multiple of the previous one.
    pub const ALL: [Self; 2] = [Self::FiveMinutes, Self::OneHour];

    /// The width in milliseconds.
    #[inline]
    pub const fn ms(self) -> i64 {
        match self {
            Self::FiveMinutes => 300_000,
            Self::OneHour => 3_600_000,
        }
    }

    /// The last millisecond of the bucket that holds `t`.
    #[inline]
    pub fn bucket_end(self, t: i64) -> i64 {
        t.saturating_add((self.ms() - t.rem_euclid(self.ms())) % self.ms())
    }

    /// The first millisecond of the bucket that holds `t`.
    #[inline]
    pub fn bucket_start(self, t: i64) -> i64 {
        self.bucket_end(t).saturating_sub(self.ms() - 1).min(t)
    }

    fn name(self) -> &'static str {
        match self {
            Self::FiveMinutes => "5m",
            Self::OneHour => "1h",
        }
    }

    /// Each attempt has its own ID, so two compactors never write the same object.
    pub fn prefix(self, id: BlockId) -> String {
        format!("{ROLLUP_PREFIX}{self}-{id}.")
    }

    /// The object that records that a rollup is not worth storing.
    pub fn skipped(self) -> String {
        format!("{ROLLUP_PREFIX}{self}.skipped")
    }
}

impl fmt::Display for Resolution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl BlockMeta {
    /// The resolutions of the block's rollups, finest first.
    pub fn rollups(&self) -> impl DoubleEndedIterator<Item = Resolution> {
        Resolution::ALL.into_iter().filter(|resolution| self.rollup_id(*resolution).is_some())
    }

    /// The finest resolution, if the block's raw samples are gone.
    pub fn downsampled_to(&self) -> Option<Resolution> {
        if self.objects.contains_key(names::CHECKSUMS) { None } else { self.rollups().next() }
    }

    /// The entry with only one of its rollups, which a reader of blocks then reads.
    pub fn only_rollup(&self, resolution: Resolution) -> Option<Self> {
        let (prefix, mut meta) = (resolution.prefix(self.rollup_id(resolution)?), self.clone());
        meta.objects.retain(|name, _| name.starts_with(&prefix));
        Some(meta)
    }

    fn rollup_id(&self, resolution: Resolution) -> Option<BlockId> {
        self.objects.keys().find_map(|name| {
            let rest =
                name.strip_prefix(ROLLUP_PREFIX)?.strip_prefix(resolution.name())?.strip_prefix('-')?;
            rest.split_once('.')?.0.parse().ok()
        })
    }
}

/// The entry that readers use, and the prefix of its object names. A downsampled block is read as its finest rollup, under that
/// rollup's ID, which keeps cache entries apart.
pub(crate) fn readable(meta: Arc<BlockMeta>) -> (Arc<BlockMeta>, String) {
    let finest = meta.downsampled_to().and_then(|r| Some((r, meta.rollup_id(r)?)));
    let Some((resolution, id)) = finest else { return (meta, String::new()) };
    let prefix = resolution.prefix(id);
    let own = meta.objects.iter().filter_map(|(name, o)| Some((name.strip_prefix(&prefix)?.to_owned(), *o)));
    (Arc::new(BlockMeta { id, objects: own.collect(), ..(*meta).clone() }), prefix)
}

impl Manifest {
    /// The manifest without downsampled blocks, which must never be merged as if they held all their samples.
    pub fn raw_only(&self) -> Cow<'_, Self> {
        let mut manifest = Cow::Borrowed(self);
        if self.blocks.iter().any(|block| block.downsampled_to().is_some()) {
            manifest.to_mut().blocks.retain(|block| block.downsampled_to().is_none());
        }
        manifest
    }
}
