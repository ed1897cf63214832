//! The configuration keys that belong to no role.

use std::{ops::RangeInclusive, time::Duration};

use sextant_config::{Key, Kind, logging, parse_duration};

/// The keys of the process as a whole.
pub const PROCESS: &[Key] = &[
    Key::new(
        "data_dir",
        Kind::Text,
        "./sextant-data",
        "Directory for the WAL, checkpoints and, by default, the object store. Only one process may use it at a time. Other users lose access to it at each start.",
    ),
    Key::new(
        "object_store",
        Kind::Text,
        "",
        "URL of the object store: `file:///dir`, `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`. Empty: `objects` in the data directory.",
    ),
    Key::new(
        "multi_tenancy",
        Kind::Bool,
        "",
        "Empty: `X-Scope-OrgID` names the tenant of a request, by default `anonymous`; reads may name several, as `a|b`. `true`: every request must name its tenant. `false`: the header is ignored, and all data belongs to `anonymous`.",
    ),
    Key::new(
        "limits_file",
        Kind::Text,
        "",
        "YAML file of per-tenant limits: `defaults` and `overrides`. Reloaded when it changes.",
    ),
    Key::new(
        "memory_limit",
        Kind::Bytes,
        "0",
        "Memory budget of the process, for requests, heads, caches, merges and queries together. 0: the least of the cgroup limit, the resource limits and the machine's memory.",
    ),
    logging::LEVEL,
    logging::FORMAT,
    Key::new(
        "shutdown_timeout",
        Kind::Duration,
        "30s",
        "How long a shutdown waits for requests in flight. Acknowledged writes are on disk either way.",
    ),
    Key::new(
        "http.listen",
        Kind::Listen,
        "127.0.0.1:9009",
        "HTTP listener: the Prometheus, Loki, Tempo, Jaeger, Zipkin and Pyroscope APIs, remote write, OTLP, the Elasticsearch bulk API, SQL, changes, rules, the Alertmanager, the web UI, /metrics, /ready and /healthz.",
    ),
    Key::new(
        "http.cors_origin",
        Kind::Text,
        "",
        "Regular expression of the other web origins that may use the HTTP APIs from a browser, including SQL, logs and admin routes. Empty: none.",
    )
    .checked_by(|origins| match origins {
        "metrics-only" => Err("`metrics-only` was removed; delete it, or list the origins that you trust".to_owned()),
        _ => Ok(()),
    }),
    Key::new(
        "http.ingest_cors_origin",
        Kind::Text,
        "",
        "Regular expression of further web origins whose pages may send metrics, logs, traces and profiles. Unlike `http.cors_origin`, it allows nothing else.",
    ),
    Key::new(
        "http.admin_api",
        Kind::Bool,
        "false",
        "Enable the admin API: `/api/v1/admin/tsdb/delete_series`, `/api/v1/admin/tsdb/clean_tombstones`, `/api/v1/admin/tables/{table}/delete`, `/loki/api/v1/delete` and `/-/reload`. It also allows deleting tenants, dropping blocks, and editing rules through a querier.",
    ),
];

/// The keys that place a process in a cluster.
pub const CLUSTER: &[Key] = &[
    Key::new(
        "cluster.listen",
        Kind::Listen,
        "127.0.0.1:9011",
        "gRPC listener for calls between roles. Only the roles `ingester` and `querier` open it, when they run as separate processes.",
    ),
    Key::new(
        "cluster.advertise",
        Kind::Text,
        "",
        "`host:port` at which other processes reach `cluster.listen`. Empty: the listen address.",
    ),
    Key::new(
        "cluster.name",
        Kind::Text,
        "sextant",
        "Name of the deployment. Processes with another name are rejected, and a data directory keeps its first name.",
    ),
    Key::new(
        "cluster.peers",
        Kind::Text,
        "",
        "Comma-separated `cluster.advertise` addresses of the initial ingesters, the same in every process. The first one creates the cluster once all report that none exists; after that, any reachable one is enough.",
    )
    .list_of_words(),
    Key::new(
        "cluster.key",
        Kind::Secret,
        "",
        "Random key of at least 20 characters with which roles prove themselves to each other, the same in every process. Required unless the cluster has `cluster_tls`, or is on loopback and has no credentials. Of several, separated by commas, the first is used and all are accepted.",
    )
    .list_of_words(),
    Key::new(
        "cluster.node_name",
        Kind::Text,
        "",
        "Display name of this process, unique in the cluster. Empty: the host name, with the port if it listens on loopback.",
    ),
    Key::new(
        "cluster.zone",
        Kind::Text,
        "",
        "Failure domain of this process. The replicas of every Raft group are placed in different zones if there are enough.",
    ),
    Key::new(
        "cluster.tenant_shards",
        Kind::Integer,
        "1",
        "With `multi_tenancy: true`, the number of shards that a tenant starts on, up to a third of all. It gets more as its load grows. A cluster keeps the first value that it uses.",
    )
    .checked_by(|text| within(text.parse().ok(), 1..=u32::MAX, "must be at least 1")),
    Key::new(
        "cluster.replace_after",
        Kind::Duration,
        "5m",
        "How long an ingester may be silent before others get its replicas. Keep it longer than a restart, and equal on all ingesters.",
    )
    .checked_by(|text| within(parse_duration(text).ok(), Duration::from_secs(1)..=Duration::MAX, "must be at least 1s")),
    Key::new(
        "cluster.heartbeat_interval",
        Kind::Duration,
        "150ms",
        "Interval of Raft heartbeats, from 50ms to 1s and equal on all ingesters. A leader is replaced after about 12 missed ones. Raise it if starved CPUs cause elections.",
    )
    .checked_by(|text| within(parse_duration(text).ok(), Duration::from_millis(50)..=Duration::from_secs(1), "must be between 50ms and 1s")),
    Key::new(
        "cluster.replication",
        Kind::Integer,
        "3",
        "Replicas per shard, fixed when the cluster is created. With fewer ingesters, shards wait for more.",
    )
    .checked_by(|text| within(text.parse().ok(), 1..=9, "must be between 1 and 9")),
];

/// The keys for TLS and credentials.
pub const SECURITY: &[Key] = &[
    Key::new(
        "tls.cert_file",
        Kind::Text,
        "",
        "Certificate chain (PEM) for all client listeners. If set, they accept only TLS. Needs `tls.key_file`.",
    )
    .needs(&["tls.key_file"]),
    Key::new(
        "tls.key_file",
        Kind::Text,
        "",
        "Private key of `tls.cert_file` (PEM).",
    )
    .needs(&["tls.cert_file"]),
    Key::new(
        "tls.client_ca_file",
        Kind::Text,
        "",
        "CA certificates (PEM) that verify client certificates. Empty: no client certificate is requested.",
    )
    .needs(&["tls.cert_file"]),
    Key::new(
        "tls.require_client_cert",
        Kind::Bool,
        "false",
        "Reject clients without a certificate signed by `tls.client_ca_file`, whatever their credentials. This includes probes of /ready.",
    )
    .needs(&["tls.client_ca_file"]),
    Key::new(
        "cluster_tls.cert_file",
        Kind::Text,
        "",
        "Certificate (PEM) that this process presents to other roles. If set, roles use mutual TLS, and a certificate must name its role. Needs `cluster_tls.key_file` and `cluster_tls.ca_file`. Unused if all roles run in one process.",
    )
    .needs(&["cluster_tls.key_file", "cluster_tls.ca_file"]),
    Key::new(
        "cluster_tls.key_file",
        Kind::Text,
        "",
        "Private key of `cluster_tls.cert_file` (PEM).",
    )
    .needs(&["cluster_tls.cert_file"]),
    Key::new(
        "cluster_tls.ca_file",
        Kind::Text,
        "",
        "CA certificate (PEM) of the cluster.",
    )
    .needs(&["cluster_tls.cert_file"]),
    Key::new(
        "auth.file",
        Kind::Text,
        "",
        "YAML file of tokens and passwords, with their tenants and permissions. If set, every client listener except syslog requires credentials. Empty: everything is allowed.",
    ),
    Key::new(
        "security.reload_interval",
        Kind::Duration,
        "10s",
        "How often certificates, keys and `auth.file` are checked for changes, which apply without a restart.",
    )
    .checked_by(sextant_config::above_zero),
];

/// The keys of the object store client.
pub const STORE: &[Key] = &[
    Key::new("s3.endpoint", Kind::Text, "", "Endpoint of an S3-compatible service. Empty: AWS."),
    Key::new("s3.region", Kind::Text, "", "S3 region."),
    Key::new(
        "s3.access_key_id",
        Kind::Text,
        "",
        "S3 access key. Empty: from the environment or the instance role.",
    ),
    Key::new("s3.secret_access_key", Kind::Secret, "", "S3 secret key."),
    Key::new("s3.allow_http", Kind::Bool, "false", "Allow an S3 endpoint without TLS."),
    Key::new(
        "s3.virtual_hosted_style",
        Kind::Bool,
        "false",
        "Address the bucket by host name instead of by path. `s3.endpoint`, if set, must include the bucket.",
    ),
    Key::new(
        "store.timeout",
        Kind::Duration,
        "0s",
        "How long an object store request waits for data before it is retried; uploads get more time by their size. 0: `AWS_TIMEOUT`, `AZURE_TIMEOUT` or `GOOGLE_TIMEOUT`, otherwise 10s.",
    ),
    Key::new(
        "store.max_retries",
        Kind::Integer,
        "5",
        "Retries of an object store request after a transient error.",
    ),
    Key::new(
        "store.call_timeout",
        Kind::Duration,
        "90s",
        "Time limit for an object store operation with all its retries; uploads get more time by their size.",
    ),
    Key::new(
        "store.options",
        Kind::Secret,
        "",
        "Other settings of the object store client, as `key=value,key=value`. They override environment variables.",
    )
    .list_of_phrases(),
];

fn within<T: PartialOrd>(value: Option<T>, range: RangeInclusive<T>, reason: &str) -> Result<(), String> {
    value.filter(|value| range.contains(value)).map(drop).ok_or_else(|| reason.to_owned())
}
