//! Groups a request's rows by cluster and replica, without parsing the labels of every known series.
//!
//! Each entry of the series cache gets two *tags*: the hash of its cluster and replica, and its [`SeriesKey`].

use foldhash::HashMap;
use parking_lot::RwLock;
use sextant_limits::TenantLimits;
use sextant_model::{METRIC_NAME, Scope, place::Part};
use sextant_proto::WriteRequest;
use sextant_shares::Place;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    keys::{Pair, SeriesKey, has_same_name, ignore_replica, label_hash},
    labels::{is_stated_pair, origin_of, remove_replica, site_labels},
    sites::Example,
};
use crate::{
    canonical::{Pairs, show_pairs},
    identity::{Form, KeyedHash},
    memory::IngestMemory,
    relabel::Relabeler,
    rows::{LabelForm, NO_ENTRY, REFUSED},
    tags::{Tags, UNKNOWN},
    workspace::Workspace,
};

/// The tag of a series that is not deduplicated.
const NO_ORIGIN: u64 = 1;
/// Beyond this many origins, a tenant's cache starts over.
const ORIGINS_MAX: usize = 20_000;
/// Every lease has the common labels of each of its writers.
const COMMON_LABELS_MAX: usize = 24;
/// This many series, spread over a request, show which labels all of them have.
const SAMPLED_SERIES: usize = 16;

/// A replica of a cluster.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Origin {
    pub cluster: String,
    pub replica: String,
    /// The hashes of the labels that all its series have had, which include its external labels.
    pub common_labels: Vec<u32>,
    /// See [`is_stated_pair`].
    pub is_stated_pair: bool,
}

/// The rows of a request by origin.
pub(super) struct Origins {
    pub origins: Vec<Origin>,
    /// The index of each row's origin, and its key.
    pub keys: Vec<Option<(u32, SeriesKey)>>,
    /// The first parsed row of each target.
    pub examples: Vec<(u32, Example)>,
}

impl Origin {
    /// The winner of an election suppresses the others. So a writer that may not write all of the cluster competes only with
    /// writers of the same scope.
    pub(super) fn confine(&mut self, scope: &Scope, limits: &TenantLimits) {
        if limits.ha_cluster_label != Part::Cluster.label() || !scope.contains(&self.cluster, "") {
            self.cluster =
                format!("{}{SCOPE_MARK}{:016x})", self.cluster, xxh3_64(scope.to_string().as_bytes()));
        }
    }

    /// Formats it as labels.
    pub(super) fn show(&self, limits: &TenantLimits) -> String {
        let pairs = [(&limits.ha_cluster_label, &self.cluster), (&limits.ha_replica_label, &self.replica)];
        show_pairs(&pairs.map(|(name, value)| (name.as_bytes(), value.as_bytes())).to_vec())
    }
}

/// Precedes the writer's scope in the name of its pair.
const SCOPE_MARK: &str = " (scope ";

/// The pairs of each scope have one share of `ha_max_clusters`, and so do all others together.
pub(super) fn place_of(cluster: &str) -> Place {
    Place::new(cluster.rsplit_once(SCOPE_MARK).map_or("", |(_, scope)| scope), "")
}

/// The tags of one tenant.
#[derive(Debug, Default)]
pub(super) struct OriginCache(RwLock<Known>);

#[derive(Debug, Default)]
struct Known {
    origins: Tags,
    keys: Tags,
    /// By the tag of the origin.
    common_labels: HashMap<u64, Vec<u32>>,
}

fn tag_of(cluster: &[u8], replica: &[u8]) -> u64 {
    let hash = KeyedHash::of(Form::Canonical);
    (hash.hash(cluster) as u64 ^ (hash.hash(replica) >> 64) as u64).max(NO_ORIGIN + 1)
}

impl OriginCache {
    pub(super) fn clear_tags(&self) {
        let mut known = self.0.write();
        known.origins = Tags::default();
        known.keys = Tags::default();
    }

    /// Parses the new series, and a few known ones.
    pub(super) fn group(
        &self,
        workspace: &Workspace,
        decoded: Option<&WriteRequest>,
        limits: &TenantLimits,
        relabeler: Option<&Relabeler>,
        memory: &IngestMemory,
    ) -> Origins {
        let rows = &workspace.rows;
        let (mut origins, mut new_tags, mut new_keys) = (Vec::new(), Vec::new(), Vec::new());
        let mut by_tag = HashMap::<u64, u32>::default();
        let mut of_row = vec![None; rows.series.len()];
        // For each origin, the labels of all its parsed series.
        let (mut uniform, mut first_series) = (Vec::<Vec<u32>>::new(), HashMap::default());
        let (known, stride) = (self.0.read(), rows.series.len().div_ceil(SAMPLED_SERIES));
        for (index, row) in rows.series.iter().enumerate().filter(|(_, row)| row.sent != REFUSED) {
            // A decoded series is cached by its stored labels, which all replicas share.
            let entry = if row.form == LabelForm::Model { NO_ENTRY } else { row.raw };
            let (tag, key) =
                (known.origins.get(rows.generation, entry), known.keys.get(rows.generation, entry));
            of_row[index] = by_tag.get(&tag).filter(|_| key != UNKNOWN).map(|at| (*at, SeriesKey(key)));
            if (of_row[index].is_some() && index % stride != 0) || tag == NO_ORIGIN {
                continue;
            }
            let is_new = entry != NO_ENTRY && (tag == UNKNOWN || key == UNKNOWN);
            // Malformed labels are rejected later.
            let pairs = workspace.pairs(index as u32, decoded).unwrap_or_default();
            let names = origin_of(&pairs, limits);
            let tag = names.map_or(NO_ORIGIN, |(cluster, replica)| tag_of(cluster, replica));
            if is_new {
                new_tags.push((entry as usize, tag));
            }
            let Some((cluster, replica)) = names else { continue };
            let is_stated_pair = is_stated_pair(&pairs, limits);
            let (key, labels) = as_stored(pairs, limits, relabeler, |stored| {
                let labels = Vec::from_iter(stored.iter().map(|(name, value)| label_hash(name, value)));
                (SeriesKey::of(stored, site_labels(is_stated_pair, limits)), labels)
            });
            if is_new {
                new_keys.push((entry as usize, key.0));
            }
            let at = *by_tag.entry(tag).or_insert_with(|| {
                let [cluster, replica] =
                    [cluster, replica].map(|name| String::from_utf8_lossy(name).into_owned());
                let common_labels = known.common_labels.get(&tag).unwrap_or(&labels).clone();
                uniform.push(labels.clone());
                origins.push(Origin { cluster, replica, common_labels, is_stated_pair });
                origins.len() as u32 - 1
            });
            uniform[at as usize].retain(|label| labels.contains(label));
            first_series.entry((at, key.target())).or_insert((index as u32, labels));
            of_row[index] = Some((at, key));
        }
        let metric_name = label_hash(METRIC_NAME.as_bytes(), b"");
        for (origin, uniform) in origins.iter_mut().zip(&uniform) {
            origin
                .common_labels
                .retain(|label| uniform.contains(label) && !has_same_name(*label, metric_name));
            origin.common_labels.truncate(COMMON_LABELS_MAX);
        }
        by_tag.retain(|tag, at| known.common_labels.get(tag) != Some(&origins[*at as usize].common_labels));
        drop(known);
        if !new_tags.is_empty() || !by_tag.is_empty() {
            let mut known = self.0.write();
            known.origins.learn(rows.generation, &new_tags, memory);
            known.keys.learn(rows.generation, &new_keys, memory);
            for (tag, at) in by_tag {
                let labels = &origins[at as usize].common_labels;
                known
                    .common_labels
                    .entry(tag)
                    .or_insert_with(|| labels.clone())
                    .retain(|label| labels.contains(label));
            }
            if known.common_labels.len() > ORIGINS_MAX {
                *known = Known::default();
            }
        }
        let examples = first_series.into_iter().map(|((at, _), (row, labels))| {
            (row, Example::new(&labels, |label| uniform[at as usize].contains(label)))
        });
        Origins { origins, keys: of_row, examples: examples.collect() }
    }
}

/// Passes on the labels of a series as it is stored, since the tenant's rules may remove what tells replicas apart.
pub(super) fn as_stored<T>(
    mut pairs: Pairs<'_>,
    limits: &TenantLimits,
    relabeler: Option<&Relabeler>,
    read: impl FnOnce(&[Pair<'_>]) -> T,
) -> T {
    remove_replica(&mut pairs, limits);
    let relabelled = relabeler.and_then(|relabeler| relabeler.apply(&mut pairs, limits).ok()?);
    let mut stored = match &relabelled {
        Some(labels) => labels.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())).collect(),
        None => pairs,
    };
    ignore_replica(&mut stored, &limits.ha_replica_label);
    read(&stored)
}
