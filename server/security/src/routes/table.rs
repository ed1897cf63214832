//! Every route of the client listeners, HTTP and gRPC.
//!
//! A group states its [`Api`], the base paths below which its router is nested, and its [`Cors`] policy. A line states the methods, the
//! path and the permission. `(a|b)` in a path stands for both alternatives, and `GET` includes `HEAD`.
//! A scoped caller is refused unless the line ends in `SCOPED`.

use super::{Access, Api, Cors, Route};
use crate::identity::Right;

pub(super) const READ: Access = Access::Tenants(Right::Read);
pub(super) const WRITE: Access = Access::Tenants(Right::Write);
pub(super) const ADMIN: Access = Access::Tenants(Right::Admin);
/// For what all tenants share, such as the process.
pub(super) const ADMIN_ALL: Access = Access::AllTenants(Right::Admin);
const READ_ALL: Access = Access::AllTenants(Right::Read);
/// For handlers that show only the credential's tenants. They see it without what it may do only in a scope.
const READ_ANY: Access = Access::AnyTenant(Right::Read);

/// The base paths of the Prometheus API.
pub const PROMETHEUS_API: &str = "(|/prometheus)/api/v1";
/// The base path of the Loki API.
pub const LOKI_API: &str = "/loki/api/v1";
/// The base paths of Mimir's ruler API.
pub const MIMIR_RULER_API: &str = "(|/prometheus)/config/v1";
/// The base path of Loki's older ruler API.
pub const LOKI_RULER_API: &str = "/api/prom";
const SCOPED: bool = true;
const ROOT: &str = "";

macro_rules! routes {
    ($($api:ident, $bases:tt, $cors:path { $($name:ident: $($method:ident)|+ $path:literal => $access:expr $(, $scoped:ident)?;)+ })+) => {
        $($(
            #[doc = concat!("`", $(stringify!($method), " ",)+ $path, "`")]
            pub const $name: &Route = &Route {
                methods: &[$(stringify!($method)),+], bases: &$bases, path: $path, access: $access, api: Api::$api, cors: $cors,
                applies_scope: $($scoped ||)? false, name: stringify!($name),
            };
        )+)+
        /// All routes.
        pub const ALL: &[&Route] = &[$($($name),+),+];
    };
}

routes! {
    Process, [ROOT], Cors::Default {
        READY: GET "(|/-)/ready" => Access::Open;
        HEALTHY: GET "/(healthz|-/healthy)" => Access::Open;
        // A page without data. Log shippers request it to check the version.
        HOME: GET "/" => Access::Known;
        METRICS: GET "/metrics" => READ_ANY;
        RELOAD: POST|PUT "/-/reload" => ADMIN_ALL;
        MIMIR_DELETE_TENANT: POST "/compactor/delete_tenant" => ADMIN;
        MIMIR_DELETE_TENANT_STATUS: GET "/compactor/delete_tenant_status" => ADMIN;
    }
    Ui, [ROOT], Cors::Default {
        SESSION: GET "/api/v1/session" => Access::Known;
        NOTE_SIGN_IN: POST "/api/v1/session/sign_in" => Access::Known;
        NOTE_SIGN_OUT: POST "/api/v1/session/sign_out" => Access::Known;
        USAGE: GET "/api/v1/usage" => READ_ANY;
        DASHBOARDS: GET "/api/v1/dashboards" => READ, SCOPED;
        SAVE_DASHBOARD: POST "/api/v1/dashboards" => WRITE, SCOPED;
        DASHBOARD: GET "/api/v1/dashboards/{uid}" => READ, SCOPED;
        DELETE_DASHBOARD: DELETE "/api/v1/dashboards/{uid}" => WRITE, SCOPED;
        DASHBOARD_OBJECTS: GET "/api/v1/objects/dashboards" => READ, SCOPED;
        TOKENS: GET "/api/v1/tokens" => Access::Known;
        CREATE_TOKEN: POST "/api/v1/tokens" => Access::Known;
        REVOKE_TOKEN: DELETE "/api/v1/tokens/{id}" => Access::Known;
        SESSIONS: GET "/api/v1/admin/sessions" => ADMIN_ALL;
        END_SESSIONS: DELETE "/api/v1/admin/sessions" => ADMIN_ALL;
        SIGN_IN: GET "/auth/login" => Access::Open;
        SIGN_IN_CALLBACK: GET "/auth/callback" => Access::Open;
        SIGN_OUT: POST "/auth/logout" => Access::Open;
        PROTECTED_RESOURCE: GET "/.well-known/oauth-protected-resource(|/api/mcp)" => Access::Open;
        MCP: GET|POST|DELETE "/api/mcp" => READ, SCOPED;
    }

    Ingest, [PROMETHEUS_API], Cors::Ingest {
        REMOTE_WRITE: POST "/(push|write|receive)" => WRITE, SCOPED;
    }
    Ingest, [ROOT], Cors::IngestJson {
        OTLP_METRICS: POST "(|/otlp|/api/v1/otlp)/v1/metrics" => WRITE, SCOPED;
        OTLP_LOGS: POST "(|/otlp|/api/v1/otlp)/v1/logs" => WRITE, SCOPED;
        OTLP_TRACES: POST "(|/otlp|/api/v1/otlp)/v1/traces" => WRITE, SCOPED;
        LOKI_PUSH: POST "(/loki/api/v1|/api/prom)/push" => WRITE, SCOPED;
    }
    Ingest, [ROOT], Cors::Ingest {
        JSON_LINES: POST "/insert/jsonline" => WRITE, SCOPED;
        ZIPKIN_PUSH: POST "(|/zipkin)/api/v2/spans" => WRITE, SCOPED;
        JAEGER_PUSH: POST "/api/traces" => WRITE, SCOPED;
    }
    Ingest, [ROOT], Cors::Default {
        CLOUD_FIREHOSE: POST "/api/v1/cloud/firehose" => WRITE, SCOPED;
        CLOUD_PUBSUB: POST "/api/v1/cloud/pubsub" => WRITE, SCOPED;
        CLOUD_AZURE: POST "/api/v1/cloud/azure" => WRITE, SCOPED;
        KUBERNETES_UPLOAD: POST "/api/v1/kubernetes/upload" => WRITE, SCOPED;
        TRACE_LINKS: POST "/api/v1/ebpf/links" => WRITE, SCOPED;
    }
    // Also at the root, for clients that accept a host but no path.
    Elasticsearch, [ROOT], Cors::Bulk {
        ELASTICSEARCH: ANY "(|/insert)/elasticsearch(|/|/{*rest})" => WRITE, SCOPED;
        ELASTICSEARCH_CALLS: ANY "/(_aliases|_bulk|_bulk/|_license|_nodes|_refresh|_xpack|{index}/{kind}/_bulk)" => WRITE, SCOPED;
        ELASTICSEARCH_SETUP: ANY "/_(alias|cat|cluster|component_template|data_stream|ilm|index_template|ingest|\
            monitoring|nodes|template|xpack)/{*rest}" => WRITE, SCOPED;
        // Other routes would capture the indexes `prometheus` and `ingest`.
        ELASTICSEARCH_DOCUMENTS: ANY "/({index}|prometheus)/_(bulk|bulk/|doc|doc/|doc/{id}|create/{id}|refresh)" => WRITE, SCOPED;
        ELASTICSEARCH_INDEX: ANY "/({index}|{index}/{kind}|ingest)" => WRITE, SCOPED;
    }

    Prometheus, [PROMETHEUS_API], Cors::Default {
        QUERY: GET|POST "/query" => READ, SCOPED;
        QUERY_RANGE: GET|POST "/query_range" => READ, SCOPED;
        QUERY_EXEMPLARS: GET|POST "/query_exemplars" => READ, SCOPED;
        FORMAT_QUERY: GET|POST "/format_query" => READ, SCOPED;
        PARSE_QUERY: GET|POST "/parse_query" => READ, SCOPED;
        SERIES: GET|POST "/series" => READ, SCOPED;
        // Always fails, as in Prometheus.
        DROP_SERIES: DELETE "/series" => Access::Denied;
        LABELS: GET|POST "/labels" => READ, SCOPED;
        LABEL_VALUES: GET "/label/{name}/values" => READ, SCOPED;
        METADATA: GET "/metadata" => READ, SCOPED;
        REMOTE_READ: POST "/read" => READ, SCOPED;
        CARDINALITY_NAMES: GET|POST "/cardinality/label_names" => READ, SCOPED;
        CARDINALITY_VALUES: GET|POST "/cardinality/label_values" => READ, SCOPED;
        ACTIVE_SERIES: GET|POST "/cardinality/active_series" => READ, SCOPED;
        TSDB_STATUS: GET "/status/tsdb" => READ, SCOPED;
        BUILD_INFO: GET "/status/buildinfo" => READ, SCOPED;
        WAL_REPLAY: GET "/status/walreplay" => READ, SCOPED;
        FEATURES: GET "/features" => READ, SCOPED;
        NOTIFICATIONS: GET "/notifications" => READ, SCOPED;
        RULES: GET "/rules" => READ, SCOPED;
        RULE_OBJECTS: GET "/objects/rules" => READ, SCOPED;
        ALERTS: GET "/alerts" => READ, SCOPED;
        ALERTMANAGERS: GET "/alertmanagers" => READ, SCOPED;
        EXPLAIN: GET|POST "/explain" => READ, SCOPED;
        SQL: GET|POST "/sql" => READ, SCOPED;
        METRIC_NAMES_STATS: GET|POST "/status/metric_names_stats" => READ, SCOPED;
        RETENTION_PREVIEW: GET|POST "/retention/preview" => READ, SCOPED;
        PREVIEW_INGEST_RULES: POST "/ingest_rules/preview" => READ, SCOPED;
        HA_TRACKER: GET "/ha_tracker" => READ;
        DIAGNOSIS: GET "/diagnosis" => READ, SCOPED;
        WORKLOADS: GET "/workloads" => READ, SCOPED;
        WORKLOAD: GET "/workload" => READ, SCOPED;
        WORKLOAD_ENDPOINTS: GET "/workload/endpoints" => READ, SCOPED;
        CALLS: GET "/calls" => READ, SCOPED;
        ERRORS: GET "/errors" => READ, SCOPED;
        RELEASES: GET "/releases" => READ, SCOPED;
        CHANGES: GET "/changes" => READ, SCOPED;
        CHANGE_ANNOTATIONS: GET "/changes/annotations" => READ, SCOPED;
        RESOURCES: GET "/resources" => READ, SCOPED;
        RESOURCE_HISTORY: GET "/resources/history" => READ, SCOPED;
        RESOURCE_DIFF: GET "/resources/diff" => READ, SCOPED;
        CLUSTERS: GET "/clusters" => READ, SCOPED;
        RETIRE_CLUSTER: POST "/admin/clusters/retire" => ADMIN, SCOPED;
        CONFIG: GET "/status/config" => READ_ALL;
        FLAGS: GET "/status/flags" => READ_ALL;
        RUNTIME_INFO: GET "/status/runtimeinfo" => READ_ALL;
        TARGETS: GET "/targets" => READ_ALL;
        TARGET_METADATA: GET "/targets/metadata" => READ_ALL;
        RELABEL_STEPS: GET "/targets/relabel_steps" => READ_ALL;
        SCRAPE_POOLS: GET "/scrape_pools" => READ_ALL;
        DELETE_SERIES: POST|PUT "/admin/tsdb/delete_series" => ADMIN;
        CLEAN_TOMBSTONES: POST|PUT "/admin/tsdb/clean_tombstones" => ADMIN;
        SNAPSHOT: POST|PUT "/admin/tsdb/snapshot" => ADMIN;
        DELETE_ROWS: POST "/admin/tables/{table}/delete" => ADMIN;
        DELETE_TENANT: POST "/admin/delete_tenant" => ADMIN;
        DELETE_TENANT_STATUS: GET "/admin/delete_tenant_status" => ADMIN;
        FLUSH: POST "/admin/flush" => ADMIN_ALL;
    }
    Prometheus, [ROOT], Cors::Default {
        OVERVIEW: GET "/api/v1/overview" => READ_ALL;
        CLUSTER_STATUS: GET "/api/v1/cluster/status" => READ_ALL;
        CHANGE_MEMBER: POST "/api/v1/admin/cluster/{change}" => ADMIN_ALL;
        VERIFY_BLOCKS: POST "/api/v1/admin/blocks/verify" => ADMIN_ALL;
        DROP_BLOCK: POST "/api/v1/admin/blocks/drop" => ADMIN_ALL;
        SHARDS: GET "/api/v1/admin/shards" => ADMIN_ALL;
        CHANGE_SHARDS: POST "/api/v1/admin/shards" => ADMIN_ALL;
        MOVE_STATUS: GET "/api/v1/admin/move" => ADMIN_ALL;
        MOVE: POST "/api/v1/admin/move" => ADMIN_ALL;
        // Agents follow it, and it says nothing about a tenant.
        COMPATIBILITY: GET "/api/v1/compatibility" => Access::Known;
    }
    Prometheus, [ROOT, "/prometheus"], Cors::Default {
        FEDERATE: GET "/federate" => READ, SCOPED;
    }

    Loki, [LOKI_API], Cors::Default {
        LOKI_QUERY: GET|POST "/query" => READ, SCOPED;
        LOKI_QUERY_RANGE: GET|POST "/query_range" => READ, SCOPED;
        LOKI_EXPLAIN: GET|POST "/explain" => READ, SCOPED;
        LOKI_FORMAT_QUERY: GET|POST "/format_query" => READ, SCOPED;
        LOKI_TAIL: GET "/tail" => READ, SCOPED;
        LOKI_LABELS: GET|POST "/(labels|label)" => READ, SCOPED;
        LOKI_LABEL_VALUES: GET|POST "/label/{name}/values" => READ, SCOPED;
        LOKI_SERIES: GET|POST "/series" => READ, SCOPED;
        LOKI_STATS: GET|POST "/index/stats" => READ, SCOPED;
        LOKI_VOLUME: GET|POST "/index/volume" => READ, SCOPED;
        LOKI_VOLUME_RANGE: GET|POST "/index/volume_range" => READ, SCOPED;
        LOKI_DETECTED_LABELS: GET|POST "/detected_labels" => READ, SCOPED;
        LOKI_FIELDS: GET|POST "/detected_fields" => READ, SCOPED;
        LOKI_FIELD_VALUES: GET|POST "/detected_field/{name}/values" => READ, SCOPED;
        LOKI_PATTERNS: GET|POST "/patterns" => READ, SCOPED;
        LOKI_LIMITS: GET|POST "/drilldown-limits" => READ, SCOPED;
        LOKI_BUILD_INFO: GET "/status/buildinfo" => READ, SCOPED;
        LOKI_DELETE: POST|PUT "/delete" => ADMIN;
        LOKI_DELETIONS: GET "/delete" => ADMIN;
        LOKI_CANCEL_DELETION: DELETE "/delete" => ADMIN;
    }

    Traces, [ROOT], Cors::Query {
        TEMPO_ECHO: GET "/tempo/api/echo" => READ, SCOPED;
        TEMPO_BUILD_INFO: GET "/tempo/api/status/buildinfo" => READ, SCOPED;
        TEMPO_TRACE: GET "/tempo/api/traces/{id}" => READ, SCOPED;
        TEMPO_TRACE_V2: GET "/tempo/api/v2/traces/{id}" => READ, SCOPED;
        TEMPO_SEARCH: GET "/tempo/api/search" => READ, SCOPED;
        TEMPO_TAGS: GET "/tempo/api/search/tags" => READ, SCOPED;
        TEMPO_TAGS_V2: GET "/tempo/api/v2/search/tags" => READ, SCOPED;
        TEMPO_TAG_VALUES: GET "/tempo/api/search/tag/{*values}" => READ, SCOPED;
        TEMPO_TAG_VALUES_V2: GET "/tempo/api/v2/search/tag/{*values}" => READ, SCOPED;
        TEMPO_QUERY_RANGE: GET "/tempo/api/metrics/query_range" => READ, SCOPED;
        TEMPO_QUERY: GET "/tempo/api/metrics/query" => READ, SCOPED;
        JAEGER_SERVICES: GET "/jaeger/api/services" => READ, SCOPED;
        JAEGER_OPERATION_NAMES: GET "/jaeger/api/services/{service}/operations" => READ, SCOPED;
        JAEGER_OPERATIONS: GET "/jaeger/api/operations" => READ, SCOPED;
        JAEGER_TRACES: GET "/jaeger/api/traces" => READ, SCOPED;
        JAEGER_TRACE: GET "/jaeger/api/traces/{id}" => READ, SCOPED;
        JAEGER_DEPENDENCIES: GET "/jaeger/api/dependencies" => READ, SCOPED;
        JAEGER_V3_SERVICES: GET "/jaeger/api/v3/services" => READ, SCOPED;
        JAEGER_V3_OPERATIONS: GET "/jaeger/api/v3/operations" => READ, SCOPED;
        JAEGER_V3_TRACES: GET "/jaeger/api/v3/traces" => READ, SCOPED;
        JAEGER_V3_TRACE: GET "/jaeger/api/v3/traces/{id}" => READ, SCOPED;
        JAEGER_V3_SUMMARIES: GET "/jaeger/api/v3/trace-summaries" => READ, SCOPED;
        ZIPKIN_SERVICES: GET "/zipkin/api/v2/services" => READ, SCOPED;
        ZIPKIN_SPAN_NAMES: GET "/zipkin/api/v2/spans" => READ, SCOPED;
        ZIPKIN_REMOTE_SERVICES: GET "/zipkin/api/v2/remoteServices" => READ, SCOPED;
        ZIPKIN_TRACES: GET "/zipkin/api/v2/traces" => READ, SCOPED;
        ZIPKIN_TRACE: GET "/zipkin/api/v2/trace/{id}" => READ, SCOPED;
        ZIPKIN_TRACE_MANY: GET "/zipkin/api/v2/traceMany" => READ, SCOPED;
        ZIPKIN_DEPENDENCIES: GET "/zipkin/api/v2/dependencies" => READ, SCOPED;
    }

    Profiles, [ROOT], Cors::IngestJson {
        OTLP_PROFILES: POST "(|/otlp|/api/v1/otlp)/v1development/profiles" => WRITE, SCOPED;
    }
    Profiles, [ROOT], Cors::Ingest {
        PYROSCOPE_INGEST: POST "(|/pyroscope)/ingest" => WRITE, SCOPED;
        PYROSCOPE_PUSH: POST "/push.v1.PusherService/Push" => WRITE, SCOPED;
        PARCA_WRITE: POST "/parca.profilestore.v1alpha1.ProfileStoreService/WriteRaw" => WRITE, SCOPED;
        PARCA_WRITE_ARROW: POST "/parca.profilestore.v1alpha1.ProfileStoreService/WriteArrow" => WRITE, SCOPED;
        PARCA_WRITE_STREAM: POST "/parca.profilestore.v1alpha1.ProfileStoreService/Write" => WRITE, SCOPED;
        PARCA_OFFER_SYMBOLS: POST "/parca.debuginfo.v1alpha1.DebuginfoService/ShouldInitiateUpload" => WRITE, SCOPED;
    }
    Profiles, [ROOT], Cors::Query {
        PYROSCOPE_RENDER: GET "/pyroscope/render" => READ, SCOPED;
        PYROSCOPE_RENDER_DIFF: GET "/pyroscope/render-diff" => READ, SCOPED;
        PYROSCOPE_LABELS: GET "/pyroscope/labels" => READ, SCOPED;
        PYROSCOPE_LABEL_VALUES: GET "/pyroscope/label-values" => READ, SCOPED;
    }
    Profiles, [ROOT], Cors::Default {
        PROFILE_TYPES: GET|POST "/querier.v1.QuerierService/ProfileTypes" => READ, SCOPED;
        PROFILE_LABEL_NAMES: GET|POST "/querier.v1.QuerierService/LabelNames" => READ, SCOPED;
        PROFILE_LABEL_VALUES: GET|POST "/querier.v1.QuerierService/LabelValues" => READ, SCOPED;
        PROFILE_SERIES: GET|POST "/querier.v1.QuerierService/Series" => READ, SCOPED;
        PROFILE_MERGE_STACKS: GET|POST "/querier.v1.QuerierService/SelectMergeStacktraces" => READ, SCOPED;
        PROFILE_MERGE_SPANS: GET|POST "/querier.v1.QuerierService/SelectMergeSpanProfile" => READ, SCOPED;
        PROFILE_MERGE: GET|POST "/querier.v1.QuerierService/SelectMergeProfile" => READ, SCOPED;
        PROFILE_SELECT_SERIES: GET|POST "/querier.v1.QuerierService/SelectSeries" => READ, SCOPED;
        PROFILE_DIFF: GET|POST "/querier.v1.QuerierService/Diff" => READ, SCOPED;
        PROFILE_STATS: GET|POST "/querier.v1.QuerierService/GetProfileStats" => READ, SCOPED;
        PROFILE_ANALYZE: GET|POST "/querier.v1.QuerierService/AnalyzeQuery" => READ, SCOPED;
        PROFILE_SETTINGS: GET|POST "/settings.v1.SettingsService/Get" => READ, SCOPED;
    }

    Ruler, [MIMIR_RULER_API, LOKI_API, LOKI_RULER_API], Cors::Default {
        RULE_NAMESPACES: GET "/rules" => READ, SCOPED;
    }
    // A rule reads, writes and notifies, so changing one needs `admin`.
    Ruler, [MIMIR_RULER_API, LOKI_API, LOKI_RULER_API, PROMETHEUS_API], Cors::Default {
        RULE_NAMESPACE: GET "/rules/{namespace}" => READ, SCOPED;
        SET_RULE_GROUP: POST "/rules/{namespace}" => ADMIN, SCOPED;
        DELETE_RULE_NAMESPACE: DELETE "/rules/{namespace}" => ADMIN, SCOPED;
        RULE_GROUP: GET "/rules/{namespace}/{group}" => READ, SCOPED;
        DELETE_RULE_GROUP: DELETE "/rules/{namespace}/{group}" => ADMIN, SCOPED;
    }
    Ruler, [PROMETHEUS_API], Cors::Default {
        MIMIR_SET_ALERTMANAGER_CONFIG: POST "/alerts" => ADMIN;
        MIMIR_DELETE_ALERTMANAGER_CONFIG: DELETE "/alerts" => ADMIN;
    }
    Ruler, [ROOT], Cors::Default {
        ALERTMANAGER_CONFIG: GET "/alertmanager/api/v1/config" => READ, SCOPED;
        SET_ALERTMANAGER_CONFIG: POST "/alertmanager/api/v1/config" => ADMIN, SCOPED;
        DELETE_ALERTMANAGER_CONFIG: DELETE "/alertmanager/api/v1/config" => ADMIN, SCOPED;
        TEAM_CONFIGS: GET "/alertmanager/api/v1/configs" => READ, SCOPED;
        SET_TEAM_CONFIG: POST "/alertmanager/api/v1/configs/{name}" => ADMIN, SCOPED;
        DELETE_TEAM_CONFIG: DELETE "/alertmanager/api/v1/configs/{name}" => ADMIN, SCOPED;
        TEST_TEAM_CONFIG: POST "/alertmanager/api/v1/configs/{name}/test" => ADMIN, SCOPED;
        TEST_ROUTES: POST "/alertmanager/api/v1/routes/test" => READ, SCOPED;
        SYNC_ALERTMANAGER_OBJECTS: POST "/alertmanager/api/v1/objects" => ADMIN, SCOPED;
        ALERTMANAGER_STATUS: GET "/alertmanager/api/v2/status" => READ, SCOPED;
        RECEIVERS: GET "/alertmanager/api/v2/receivers" => READ, SCOPED;
        ALERTMANAGER_ALERTS: GET "/alertmanager/api/v2/alerts" => READ, SCOPED;
        POST_ALERTS: POST "/alertmanager/api/v2/alerts" => WRITE, SCOPED;
        ALERT_GROUPS: GET "/alertmanager/api/v2/alerts/groups" => READ, SCOPED;
        SILENCES: GET "/alertmanager/api/v2/silences" => READ, SCOPED;
        SET_SILENCE: POST "/alertmanager/api/v2/silences" => WRITE, SCOPED;
        SILENCE: GET "/alertmanager/api/v2/silence/{id}" => READ, SCOPED;
        DELETE_SILENCE: DELETE "/alertmanager/api/v2/silence/{id}" => WRITE, SCOPED;
    }
    Pages, [ROOT], Cors::Default {
        ALERTMANAGER_HEALTHY: GET "/alertmanager/-/healthy" => Access::Open;
        ALERTMANAGER_READY: GET "/alertmanager/-/ready" => Access::Open;
        RUNBOOK: GET "/runbooks/{alert}" => Access::Open;
        ALERTMANAGER: GET "/alertmanager" => Access::Known;
        ALERTMANAGER_HOME: GET "/alertmanager/" => Access::Known;
        GRAPH_LINK: GET "/graph" => Access::Known;
        CHANGES_LINK: GET "/ui/changes" => Access::Known;
    }

    Grpc, [ROOT], Cors::Default {
        EXPORT_METRICS: POST "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export" => WRITE, SCOPED;
        EXPORT_LOGS: POST "/opentelemetry.proto.collector.logs.v1.LogsService/Export" => WRITE, SCOPED;
        EXPORT_TRACES: POST "/opentelemetry.proto.collector.trace.v1.TraceService/Export" => WRITE, SCOPED;
        EXPORT_PROFILES: POST "/opentelemetry.proto.collector.profiles.v1development.ProfilesService/Export" => WRITE, SCOPED;
        JAEGER_POST_SPANS: POST "/jaeger.api_v2.CollectorService/PostSpans" => WRITE, SCOPED;
        TEMPO_STREAMING: POST "/tempopb.StreamingQuerier/(Search|SearchTags|SearchTagsV2|SearchTagValues|\
            SearchTagValuesV2|MetricsQueryRange|MetricsQueryInstant)" => READ, SCOPED;
        FLIGHT: POST "/arrow.flight.protocol.FlightService/(ListFlights|GetFlightInfo|PollFlightInfo|GetSchema|\
            DoGet|DoPut|DoAction|ListActions)" => READ, SCOPED;
        FLIGHT_DUPLEX: POST "/arrow.flight.protocol.FlightService/(Handshake|DoExchange)" => READ, SCOPED;
    }
}
