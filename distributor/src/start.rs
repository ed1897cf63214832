//! The distributor's configuration keys, and its start within a process.

use std::sync::Arc;

use anyhow::Result;
use sextant_compile_once::compile_once;
use sextant_config::{Key, Kind};
use sextant_kv::Store;
use sextant_process::Process;
use sextant_shard::ShardClient;
use sextant_storage::{BlockCache, Manifests};
use sextant_storage_table::TableSource;

use crate::{Distributor, DistributorConfig, otlp::settings, routes};

const HISTORY_CACHE_BYTES: usize = 8 << 20;

/// The distributor's configuration keys.
pub const KEYS: &[Key] = &[
    Key::new(
        "distributor.max_request_bytes",
        Kind::Bytes,
        "64MiB",
        "Largest write request after decompression. Larger ones are rejected with 413.",
    ),
    Key::new(
        "distributor.global_rate_limits",
        Kind::Bool,
        "false",
        "Whether a tenant's `ingestion_rate`, `log_ingestion_rate` and `table_ingestion_rate` apply to all distributors together, instead of to each.",
    ),
    settings::PROMOTE,
    settings::IDENTIFY,
    Key::new("otlp.grpc.listen", Kind::Listen, "127.0.0.1:4317", "OTLP over gRPC."),
    Key::new("otlp.http.listen", Kind::Listen, "127.0.0.1:4318", "OTLP over HTTP."),
    Key::new(
        "jaeger.grpc.listen",
        Kind::Listen,
        "off",
        "Jaeger over gRPC (usually port 14250). `otlp.grpc.listen` also serves it.",
    ),
    Key::new(
        "jaeger.http.listen",
        Kind::Listen,
        "off",
        "Jaeger Thrift over HTTP (usually port 14268). The other HTTP listeners also serve it.",
    ),
    Key::new(
        "zipkin.listen",
        Kind::Listen,
        "off",
        "Zipkin v2 (usually port 9411). The other HTTP listeners also serve it.",
    ),
    Key::new(
        "syslog.tcp.listen",
        Kind::Listen,
        "off",
        "Syslog over TCP (RFC 5424 and RFC 3164). Senders are not authenticated: use it only on a trusted network.",
    ),
    Key::new(
        "syslog.tls.listen",
        Kind::Listen,
        "off",
        "Syslog over TLS (RFC 5425, usually port 6514). Needs `tls.cert_file`; with `tls.require_client_cert`, senders need a certificate.",
    ),
    Key::new(
        "syslog.udp.listen",
        Kind::Listen,
        "off",
        "Syslog over UDP, without authentication or encryption.",
    ),
    Key::new("syslog.tenant", Kind::Text, "anonymous", "Tenant that syslog messages are written to."),
    Key::new(
        "syslog.utc_offset",
        Kind::Text,
        "+00:00",
        "Time zone of timestamps without one (RFC 3164): a name such as `Europe/Berlin`, or a fixed offset such as `-05:00`.",
    ),
];

/// Creates the distributor and adds its routes to `process`, and with `listens` also its listeners. It reads blocks only to compare listed Kubernetes
/// objects with their history, to complete late parts of Zipkin spans, and to find the gaps of HA pairs.
#[compile_once]
pub async fn start(
    process: &mut Process,
    shards: Arc<dyn ShardClient>,
    manifests: Arc<Manifests>,
    elections: Store,
    listens: bool,
) -> Result<Arc<Distributor>> {
    let history =
        TableSource { manifests, shards: shards.clone(), cache: BlockCache::new(HISTORY_CACHE_BYTES) };
    let mut distributor = Distributor::new(DistributorConfig::default(), process.limits.clone(), shards);
    distributor.authenticator = Some(process.authenticator.clone());
    distributor.tables = Some(history.clone());
    let otlp = settings::read(&process.config)?;
    let distributor = Arc::new(distributor.with_elections(elections.clone()));
    if process.config.flag("distributor.global_rate_limits") {
        let (own, stop) = (distributor.clone(), process.until_shutdown());
        process.add_task(async move {
            tokio::select! {
                () = stop => {}
                () = own.rates.share(elections, rand::random(), || own.now_ms()) => {}
            }
        });
    }
    let (own, stop) = (distributor.clone(), process.until_shutdown());
    process.add_task(async move { own.report_losses_until(stop).await });
    let (own, stop) = (distributor.clone(), process.until_shutdown());
    process.add_task(async move { own.fill_ha_gaps_until(stop).await });
    let (own, stop) = (distributor.clone(), process.until_shutdown());
    process.add_task(async move {
        tokio::select! {
            () = stop => {}
            () = own.expire_identities_forever() => {}
        }
    });
    routes::mount(process, &distributor, otlp, history, listens).await?;
    Ok(distributor)
}
