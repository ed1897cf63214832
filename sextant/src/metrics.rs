//! Collects `/metrics` from the roles of this process, and adds the metrics that no role owns.

use sextant_member::memory;
use sextant_model::TenantId;
use sextant_runtime::metrics::Metrics;
use sextant_storage::{BlockCacheSnapshot, StoreMetrics};

use crate::{cli, roles::Roles};

/// The metrics of the process. Series with a `tenant` label are limited to the tenants in `only`, if it is given.
pub fn collect(roles: &Roles, only: Option<&[TenantId]>) -> Metrics {
    let mut metrics = Metrics::default();
    let m = &mut metrics;
    process(m, roles.started_s);
    roles.latency.collect(m);
    if let Some(limits_file) = &roles.limits_file {
        limits_file.collect(m);
    }
    if let Some(distributor) = &roles.distributor {
        distributor.metrics().collect(m);
        distributor.coalesce_metrics().collect(m);
        distributor.usage().collect(m, only);
    }
    roles.shards.collect_metrics(m);
    if let Some(querier) = &roles.querier {
        querier.metrics().collect(m);
        cache(m, &querier.cache().snapshot());
    }
    roles.compactor.collect_metrics(m);
    if let Some(generator) = &roles.generator {
        generator.collect(m);
    }
    if let Some(ruler) = &roles.ruler {
        ruler.collect_metrics(m, only);
    }
    if let Some(agent) = &roles.agent {
        agent.collect_metrics(m);
    }
    store(m, &roles.store_metrics, roles.compactor.damaged_blocks());
    roles.security.collect(m);
    metrics
}

/// Adds the metrics of the querier's block cache.
pub fn cache(metrics: &mut Metrics, s: &BlockCacheSnapshot) {
    let mut m = metrics.group("sextant_querier_cache");
    m.add("memory_bytes", "Memory used by the block cache.", s.memory_bytes);
    m.add("memory_hits_total", "Block cache hits in memory.", s.memory_hits);
    m.add("disk_hits_total", "Block cache hits on disk.", s.disk_hits);
    m.add("misses_total", "Block cache misses, which read from the object store.", s.misses);
    m.add("joined_requests_total", "Reads that shared an object store request in flight.", s.joined_requests);
    m.add("disk_written_bytes_total", "Bytes written to the cache directory.", s.disk_written_bytes);
    m.add("disk_read_bytes_total", "Bytes read from the cache directory.", s.disk_read_bytes);
}

/// Adds the metrics of the object store.
pub fn store(metrics: &mut Metrics, counters: &StoreMetrics, damaged_blocks: usize) {
    let help =
        "Missing or corrupt blocks that this process has met, up to 64, until they are dropped or restored.";
    metrics.group("sextant").add("damaged_blocks", help, damaged_blocks as u64);
    let s = counters.snapshot();
    let mut m = metrics.group("sextant_object_store");
    m.add("puts_total", "Put requests, including parts of multipart uploads.", s.puts);
    m.add("gets_total", "Get requests.", s.gets);
    m.add("lists_total", "List requests.", s.lists);
    m.add("deletes_total", "Objects deleted.", s.deletes);
    m.add("errors_total", "Requests that failed.", s.errors);
    m.add("throttled_total", "Reads that the store throttled. They are retried.", counters.throttled());
    m.add("written_bytes_total", "Bytes written.", s.bytes_written);
    m.add("read_bytes_total", "Bytes read.", s.bytes_read);
}

/// Adds the version, the memory pools and the standard `process_*` metrics.
pub fn process(metrics: &mut Metrics, started_s: f64) {
    metrics.group("sextant").add_by(
        "build_info",
        "Version of this process.",
        "version",
        [(cli::version(), 1_u64)],
    );
    memory::collect_metrics(metrics);
    sextant_agent::collect_process_metrics(metrics, started_s);
}
