//! The labels with which a sender asks for deduplication, and what is stored in their place.
//!
//! Until format 5, all distributors must name a series as 0.5.0 does: only with `accept_ha_samples: true`, and both configured labels.

use sextant_limits::TenantLimits;
use sextant_model::place::Part;

use crate::canonical::Pairs;

const DEFAULT_REPLICA: &str = "__replica__";
/// The Prometheus Operator's external labels.
const OPERATOR_REPLICA: &[u8] = b"prometheus_replica";
const OPERATOR_SERVER: &[u8] = b"prometheus";
const SHARD: &[u8] = b"prometheus_shard";
/// The name of the pairs that have no label for it. An empty one would be the key with which new elections conflict.
const UNNAMED: &[u8] = b"(none)";

/// Usual external labels. Unlike those that a lease learns, they also count if a target has its own, or a proxy mixes the requests of sites.
const SITE_LABELS: [&[u8]; 11] = [
    OPERATOR_SERVER,
    SHARD,
    b"datacenter",
    b"dc",
    b"env",
    b"environment",
    b"k8s_cluster",
    b"kubernetes_cluster",
    b"monitor",
    b"region",
    b"site",
];

pub(super) fn deduplicates(limits: &TenantLimits) -> bool {
    limits.accept_ha_samples.unwrap_or(!limits.is_before_format_5)
}

/// Whether the tenant has asked for deduplication, and the series has both labels that it has named. Its replicas may then differ in
/// further labels.
pub(super) fn is_stated_pair(pairs: &[(&[u8], &[u8])], limits: &TenantLimits) -> bool {
    let has = |name: &str| pairs.iter().any(|(n, v)| *n == name.as_bytes() && !v.is_empty());
    limits.accept_ha_samples == Some(true) && has(&limits.ha_cluster_label) && has(&limits.ha_replica_label)
}

/// The external labels that are part of a target.
pub(super) fn site_labels(is_stated_pair: bool, limits: &TenantLimits) -> &'static [&'static [u8]] {
    if limits.is_before_format_5 {
        &[]
    } else if is_stated_pair {
        &[OPERATOR_SERVER, SHARD]
    } else {
        &SITE_LABELS
    }
}

fn has_operator_replica(limits: &TenantLimits) -> bool {
    !limits.is_before_format_5 && limits.ha_replica_label == DEFAULT_REPLICA
}

/// The pair and the replica of a series, if it is deduplicated.
pub(crate) fn origin_of<'a>(
    pairs: &[(&'a [u8], &'a [u8])],
    limits: &TenantLimits,
) -> Option<(&'a [u8], &'a [u8])> {
    if !deduplicates(limits) {
        return None;
    }
    let value = |name: &[u8]| pairs.iter().find(|(n, v)| *n == name && !v.is_empty()).map(|pair| pair.1);
    let replica = value(limits.ha_replica_label.as_bytes())
        .or_else(|| value(OPERATOR_REPLICA).filter(|_| has_operator_replica(limits)))?;
    let cluster = match value(limits.ha_cluster_label.as_bytes()) {
        Some(cluster) => cluster,
        None if limits.is_before_format_5 || limits.ha_cluster_label != Part::Cluster.label() => return None,
        None => value(OPERATOR_SERVER).unwrap_or(UNNAMED),
    };
    Some((cluster, replica))
}

/// Removes the replica labels of a series that is deduplicated. Sorted pairs stay sorted.
///
/// The rules of the operator's shards give series that differ only in the replica, so the shard stays as a label.
pub(crate) fn remove_replica(pairs: &mut Pairs<'_>, limits: &TenantLimits) {
    if origin_of(pairs, limits).is_none() {
        return;
    }
    let is_replica = |name: &[u8]| {
        name == limits.ha_replica_label.as_bytes()
            || (name == OPERATOR_REPLICA && has_operator_replica(limits))
    };
    let shard = pairs.iter().filter(|pair| is_replica(pair.0)).find_map(|pair| shard_of(pair.1));
    pairs.retain(|pair| !is_replica(pair.0));
    if let Some(shard) = shard
        && !limits.is_before_format_5
        && pairs.iter().all(|pair| pair.0 != SHARD)
    {
        let at = pairs.partition_point(|pair| pair.0 < SHARD);
        pairs.insert(at, (SHARD, shard));
    }
}

/// The operator calls its pods `NAME-shard-SHARD-REPLICA`, and those of the first shard `NAME-REPLICA`.
fn shard_of(pod: &[u8]) -> Option<&[u8]> {
    let (_, numbers) = std::str::from_utf8(pod).ok()?.rsplit_once("-shard-")?;
    let (shard, replica) = numbers.split_once('-')?;
    (shard.parse::<u32>().is_ok() && replica.parse::<u32>().is_ok()).then_some(shard.as_bytes())
}
