//! The pooled buffers of one request, and access to its series' labels.

use sextant_limits::TenantLimits;
use sextant_model::{TenantId, place::Sent};
use sextant_proto::{WriteError, WriteRequest};
use sextant_shard::{Routes, ShardId, WriteBatchBuilder};

use crate::{
    Distributor, RequestError,
    canonical::{LabelRefusal, Pairs, canonicalise, pairs_of, show_pairs},
    memory::{Budget, CacheReservation},
    otlp::SeriesPlace,
    place,
    relabel::Relabeler,
    remote_write::pairs_of_fields,
    rows::{LabelForm, NEEDS_LABELS, REFUSED, Rows, slice},
    scope::with_origin_renamed,
    snappy,
    wire::WireError,
};

/// All buffers that a request uses.
#[derive(Debug, Default)]
pub(crate) struct Workspace {
    /// Holds the decompressed body at its front.
    pub raw: Vec<u8>,
    /// The length of the body in `raw`.
    pub size: usize,
    pub rows: Rows,
    pub routes: Routes,
    /// The current period of `routes`.
    pub period: usize,
    /// That period's shards, then others that the request needs. Elsewhere in the workspace, a shard is an index into this list.
    pub shards: Vec<ShardId>,
    /// The shards' epochs at the start of the request, updated when a shard reports a newer one.
    pub epochs: Vec<u64>,
    /// One per shard.
    pub builders: Vec<WriteBatchBuilder>,
    /// Samples, histograms and exemplars that shards rejected.
    pub refused: [u64; 3],
    /// Set if the request is relabelled.
    pub relabeler: Option<Relabeler>,
    /// The rows that it has dropped, in order.
    pub dropped: Vec<u32>,
    /// Whether series get the plain labels of their place.
    pub labels_places: bool,
    /// One for each series of an OTLP request.
    pub places: Vec<SeriesPlace>,
    pub lost: crate::losses::Lost,
    /// Accounts for the buffers while they are pooled.
    pub pooled: Option<CacheReservation>,
}

impl Workspace {
    /// Empties the workspace for a new request.
    pub(crate) fn begin(&mut self, tenant: &TenantId, distributor: &Distributor) -> Result<(), RequestError> {
        let shards = distributor.shards();
        self.rows.clear();
        self.builders.iter_mut().for_each(WriteBatchBuilder::clear);
        (self.refused, self.lost) = Default::default();
        (self.relabeler, self.dropped) = (None, Vec::new());
        self.labels_places = false;
        self.places = Vec::new();
        self.epochs.clear();
        self.shards.clear();
        self.routes = shards.routes_of(tenant);
        self.period = self.routes.period(distributor.now_ms());
        self.shards.extend(self.routes.shards(self.period));
        self.epochs.extend(self.shards.iter().map(|s| shards.epoch(*s)));
        // Series cannot be routed until the shard count is known.
        if self.epochs.is_empty() { Err(RequestError::NoShards) } else { Ok(()) }
    }

    /// Decompresses a snappy block into the front of `raw`, charges its length and returns it.
    pub(crate) fn decompress(
        &mut self,
        block: &[u8],
        bytes_max: usize,
        budget: &Budget,
    ) -> Result<usize, WriteError> {
        budget.charge(snappy::declared_size(block, bytes_max as u64)?)?;
        self.size = snappy::decompress(block, bytes_max as u64, &mut self.raw)?;
        Ok(self.size)
    }

    /// Bytes of memory held.
    pub(crate) fn capacity_bytes(&self) -> usize {
        let builders: usize = self.builders.iter().map(WriteBatchBuilder::capacity_bytes).sum();
        self.raw.capacity() + self.rows.capacity_bytes() + builders
    }

    /// Appends a row's canonical labels. The error is the formatted series and the reason.
    pub(crate) fn canonical_labels(
        &self,
        row: u32,
        decoded: Option<&WriteRequest>,
        limits: &TenantLimits,
        out: &mut Vec<u8>,
    ) -> Result<(), (String, String)> {
        let at = &self.rows.series[row as usize];
        if at.form == LabelForm::Canonical {
            out.extend_from_slice(slice(&self.rows.spill, at.labels));
            return Ok(());
        }
        let mut pairs = self.sent_pairs(row, decoded).map_err(|e| {
            let (reason, at) = (e.reason, e.at);
            (String::new(), format!("malformed labels of series {row} of the request: {reason} at byte {at}"))
        })?;
        let mut added = self.place_of(row).map_or(0, |place| place.added);
        let mut is_added = Default::default();
        if self.labels_places {
            if self.relabeler.is_some() {
                let of_resource = self.place_of(row).and_then(|place| place.missing);
                is_added = of_resource.unwrap_or_else(|| place::missing(pairs.iter().copied()));
            }
            added += place::complete(&mut pairs);
        }
        let start = out.len();
        let mut encode = |pairs: &mut Pairs<'_>| match canonicalise(pairs, limits, out) {
            // The limit is on what the sender chose.
            Err(LabelRefusal::TooMany { count, limit }) if count - limit <= added => canonicalise(
                pairs,
                &TenantLimits { max_label_names_per_series: count, ..limits.clone() },
                out,
            ),
            result => result,
        };
        let result = match &self.relabeler {
            None => encode(&mut pairs),
            Some(relabeler) => relabeler
                .apply_with_copies(&mut pairs, is_added, limits)
                .and_then(|labels| encode(&mut labels.unwrap_or_default().iter_bytes().collect())),
        };
        if at.has_foreign_origin && result.is_ok() {
            let renamed = with_origin_renamed(&out[start..]);
            out.truncate(start);
            out.extend_from_slice(renamed.as_bytes());
        }
        result.map_err(|refusal| {
            let shown = show_pairs(&pairs);
            let reason = refusal.reason(&shown);
            (shown, reason)
        })
    }

    fn place_of(&self, row: u32) -> Option<&SeriesPlace> {
        let at = &self.rows.series[row as usize];
        self.places.get(at.labels.0 as usize).filter(|_| at.form == LabelForm::Model)
    }

    /// The cluster and the namespace for which a row counts, given those in its labels.
    pub(crate) fn counted<'a>(&'a self, row: u32, names: [&'a str; 2]) -> [&'a str; 2] {
        self.place_of(row).map_or(names, |place| place.or_resource(names))
    }

    /// A row's labels, with those of its place.
    pub(crate) fn pairs<'a>(
        &'a self,
        row: u32,
        decoded: Option<&'a WriteRequest>,
    ) -> Result<Pairs<'a>, WireError> {
        let mut pairs = self.sent_pairs(row, decoded)?;
        if self.labels_places && self.rows.series[row as usize].form != LabelForm::Canonical {
            place::complete(&mut pairs);
        }
        Ok(pairs)
    }

    fn sent_pairs<'a>(&'a self, row: u32, decoded: Option<&'a WriteRequest>) -> Result<Pairs<'a>, WireError> {
        let at = &self.rows.series[row as usize];
        match at.form {
            LabelForm::Fields => pairs_of_fields(slice(&self.raw, at.labels)),
            LabelForm::SpilledFields => pairs_of_fields(slice(&self.rows.spill, at.labels)),
            LabelForm::Symbols => {
                let symbol = |r: u32| slice(&self.raw, self.rows.symbols[r as usize]);
                let refs = &self.rows.refs[at.labels.0 as usize..][..at.labels.1 as usize];
                Ok(refs.as_chunks::<2>().0.iter().map(|pair| (symbol(pair[0]), symbol(pair[1]))).collect())
            }
            LabelForm::SpilledPairs | LabelForm::Canonical => {
                Ok(pairs_of(slice(&self.rows.spill, at.labels)).collect())
            }
            LabelForm::Model => {
                let series = decoded.and_then(|d| d.series.get(at.labels.0 as usize));
                Ok(series.map(|s| pairs_of(s.labels.as_bytes()).collect()).unwrap_or_default())
            }
        }
    }

    /// Formats a row's series.
    pub(crate) fn show(&self, row: u32, decoded: Option<&WriteRequest>) -> String {
        self.pairs(row, decoded).map(|p| show_pairs(&p)).unwrap_or_default()
    }

    /// Marks the rows of these shards as needing labels again.
    pub(crate) fn forget_refs(&mut self, shards: &[u32]) {
        for row in
            self.rows.series.iter_mut().filter(|row| row.sent != REFUSED && shards.contains(&row.shard))
        {
            row.sent = NEEDS_LABELS;
        }
    }

    /// An upper bound of the size of a row's canonical labels.
    pub(crate) fn label_bytes(
        &self,
        row: u32,
        decoded: Option<&WriteRequest>,
        limits: &TenantLimits,
    ) -> usize {
        let at = &self.rows.series[row as usize];
        let (first, len) = (at.labels.0 as usize, at.labels.1 as usize);
        let bytes = match at.form {
            LabelForm::Canonical => return len,
            // Rules can add labels.
            _ if let Some(relabeler) = &self.relabeler => {
                let labels = relabeler.apply(&mut self.pairs(row, decoded).unwrap_or_default(), limits);
                labels.ok().flatten().map_or(0, |labels| labels.as_bytes().len())
            }
            LabelForm::Model => decoded.map_or(0, |d| d.series[first].labels.as_bytes().len()),
            LabelForm::Symbols => self.rows.refs[first..][..len]
                .iter()
                .map(|&r| self.rows.symbols[r as usize].1 as usize + 3)
                .sum(),
            _ => len,
        };
        // A plain label is shorter than the one that it repeats.
        if self.labels_places && self.may_gain_labels(row, decoded) { 2 * bytes } else { bytes }
    }

    fn may_gain_labels(&self, row: u32, decoded: Option<&WriteRequest>) -> bool {
        if self.relabeler.is_none() && self.place_of(row).is_some_and(|place| place.missing.is_some()) {
            return false;
        }
        let pairs = self.sent_pairs(row, decoded).unwrap_or_default();
        pairs.iter().any(|(name, _)| Sent::is_other_label(name))
    }
}
