//! The table of targets. README.md describes their inputs.

use crate::{promql, stored};

pub struct Target {
    pub name: &'static str,
    /// The string literals below this path give the fuzzer its dictionary, and more seeds.
    pub sources: &'static str,
    pub run: fn(&[u8]),
}

macro_rules! targets {
    ($($name:ident, $sources:literal, $run:expr;)+) => {
        &[$(Target { name: stringify!($name), sources: $sources, run: |data| call(data, $run) }),+]
    };
}

pub const TARGETS: &[Target] = targets! {
    agent_alertmanager_config, "agent/src/alertmanager_configs", sextant_agent::fuzz_alertmanager_config;
    agent_audit, "agent/receivers", sextant_agent_receivers::fuzz::fuzz_audit;
    agent_buffer, "agent/buffer", sextant_agent_buffer::fuzz_segment;
    agent_forward, "agent/receivers", sextant_agent_receivers::fuzz::fuzz_forward;
    agent_journal, "agent/logs", sextant_agent_logs::fuzz_journal;
    agent_log_file, "agent/logs", sextant_agent_logs::fuzz_log_file;
    agent_otlp, "agent/receivers", sextant_agent_receivers::fuzz::fuzz_otlp;
    agent_target_file, "agent/src/discovery", sextant_agent::scrape::fuzz_target_file;
    alerting_backup, "ruler/src/backup", sextant_ruler::fuzz_backup;
    alertmanager_bodies, "ruler/alertmanager", sextant_alertmanager::fuzz::fuzz_bodies;
    alertmanager_config, "ruler/routing", sextant_alert_routing::fuzz::fuzz_config;
    alertmanager_matchers, "ruler/routing", sextant_alert_routing::fuzz::fuzz_matchers;
    alertmanager_receiver, "ruler/receivers", sextant_alert_receivers::fuzz::fuzz_receiver;
    alertmanager_template, "ruler/templates", sextant_alert_templates::testing::fuzz_notification_template;
    backup_index, "storage/backup", sextant_backup::fuzz_index;
    change_text, "diagnosis/changes", sextant_changes::fuzz::fuzz_text;
    dashboard_queries, "querier/usage", sextant_querier_usage::fuzz_mentions;
    dashboard_upload, "ui/dashboards", sextant_dashboards::fuzz_upload;
    diagnosis_sources, "diagnosis/sources/src", sextant_sources::fuzz_sources;
    rule_tuning, "ruler/pack/src/tuning.rs", sextant_rule_pack::fuzz_tuning;
    ebpf_links, "proto/links", sextant_links::fuzz_exchange;
    ebpf_protocols, "ebpf/protocols", sextant_ebpf_protocols::fuzz::fuzz_connection;
    ebpf_routes, "ebpf/protocols", sextant_ebpf_protocols::fuzz::fuzz_patterns;
    elasticsearch_bulk, "distributor", sextant_distributor::fuzz::fuzz_elasticsearch_bulk;
    exposition_openmetrics, "agent/src/exposition", sextant_agent::exposition::fuzz::fuzz_openmetrics;
    exposition_protobuf, "agent/src/exposition", sextant_agent::exposition::fuzz::fuzz_protobuf;
    exposition_text, "agent/src/exposition", sextant_agent::exposition::fuzz::fuzz_text;
    head_apply, "ingester", stored::head_apply;
    head_checkpoint, "ingester", |data| sextant_ingester::head::Head::new().restore(1, data);
    histogram, "lib/model", stored::histogram;
    http_parameters, "querier/api", sextant_querier::fuzz::http_parameters;
    import_response, "sextant/import", sextant_import::fuzz_response;
    jaeger_grpc, "distributor", sextant_distributor::fuzz::fuzz_jaeger_grpc;
    jaeger_thrift, "distributor", sextant_distributor::fuzz::fuzz_jaeger_thrift;
    cloud_logs, "distributor", sextant_distributor::fuzz::fuzz_cloud;
    jsonline, "distributor", sextant_distributor::fuzz::fuzz_jsonline;
    labels, "lib/model", stored::labels;
    limits_file, "lib/limits", sextant_limits::fuzz_limits_file;
    compressed_batch, "proto/shard", sextant_shard::fuzz::fuzz_compressed_batch;
    log_batch, "proto/shard", sextant_shard::fuzz::fuzz_log_batch;
    log_checkpoint, "cluster/replication", sextant_replication::fuzz_decode_checkpoint;
    log_level, "lib/relabel/src/level", sextant_relabel::fuzz_level;
    log_segment, "cluster/replication", sextant_replication::fuzz_decode_segment;
    logql_distribute, "querier/logql-eval", sextant_logql_eval::testing::fuzz_decode;
    logql_parser, "lib/logql", sextant_logql::testing::fuzz_parse;
    logql_pipeline, "querier/logql-pipeline", sextant_logql_pipeline::testing::fuzz_pipeline;
    loki_push, "distributor", sextant_distributor::fuzz::fuzz_loki_push;
    manifests, "sextant/migrate", sextant_migrate::fuzz_manifests;
    mcp_response, "sextant/mcp", sextant_mcp::fuzz_response;
    object_diff, "lib/kubernetes", sextant_kubernetes::fuzz::fuzz_objects;
    object_json, "agent/objects", sextant_agent_objects::fuzz_object;
    object_metrics, "agent/state", sextant_agent_state::fuzz_object_metrics;
    otlp_body, "distributor", sextant_distributor::fuzz::fuzz_otlp_body;
    otlp_json, "distributor", |data| sextant_distributor::fuzz::fuzz_otlp(data, true);
    otlp_logs, "distributor", |data| either_encoding(data, sextant_distributor::fuzz::fuzz_otlp_logs);
    otlp_protobuf, "distributor", |data| sextant_distributor::fuzz::fuzz_otlp(data, false);
    otlp_traces, "distributor", |data| either_encoding(data, sextant_distributor::fuzz::fuzz_otlp_traces);
    postgres_messages, "querier/postgres", sextant_querier::fuzz::postgres_messages;
    profile_folded, "proto/profiles", sextant_profiles::fuzz::folded;
    profile_jfr, "proto/profiles", sextant_profiles::fuzz::jfr;
    profile_parameters, "querier/profile-api", sextant_profile_api::fuzz::fuzz_parameters;
    profile_parca, "proto/parca", sextant_parca::fuzz_records;
    profile_pprof, "proto/profiles", sextant_profiles::fuzz::pprof;
    profile_request, "proto/profiles", sextant_profiles::fuzz::request;
    profiler_binary, "ebpf/symbols", sextant_ebpf_symbols::fuzz::fuzz_binary;
    profiler_jit, "ebpf/symbols", sextant_ebpf_symbols::fuzz::fuzz_jit;
    profiler_text, "ebpf/symbols", sextant_ebpf_symbols::fuzz::fuzz_text;
    promql_distribute, "lib/promql-eval", sextant_promql_eval::distribute::fuzz_distribute;
    promql_evaluator, "lib/promql-eval", promql::evaluator;
    promql_parser, "lib/promql", promql::parser;
    promql_series, "lib/promql", promql::series;
    promql_twin, "lib/promql-eval", sextant_promql_eval::testing::fuzz_twin;
    raft_message, "cluster/replication/src/transport", sextant_replication::fuzz_decode_message;
    remote_read, "proto", sextant_proto::fuzz::fuzz_remote_read;
    remote_write_body, "distributor", sextant_distributor::fuzz::fuzz_body;
    remote_write_v1, "distributor", |data| sextant_distributor::fuzz::fuzz_walk(data, false);
    remote_write_v2, "distributor", |data| sextant_distributor::fuzz::fuzz_walk(data, true);
    request_filters, "querier/api", sextant_querier_api::narrowing::fuzz_filters;
    rpc_message, "proto/rpc", sextant_rpc::fuzz_rpc_message;
    error_signature, "diagnosis", sextant_diagnosis::fuzz_error_signature;
    rule_file, "ruler/rules", sextant_rules::fuzz_rule_file;
    rule_settings, "ruler/scheduler", sextant_rule_scheduler::fuzz_prometheus_file;
    rule_test, "ruler/tools", sextant_rule_tools::fuzz_rule_test;
    scope, "lib/model", stored::scope;
    scrape_config, "agent/src/scrape", |data| std::str::from_utf8(data).map(sextant_agent::ScrapeConfigs::from_yaml);
    sign_in, "server/security", sextant_security::sso::fuzz_sign_in;
    sql_text, "querier/engine/src/sql", sextant_querier_engine::fuzz::fuzz_sql;
    storage_checksums, "storage", sextant_storage::fuzz::checksums;
    storage_dictionary_frames, "storage", sextant_storage::fuzz::dictionary_frames;
    storage_log_lines, "storage/logs", sextant_storage_logs::fuzz::log_lines;
    storage_manifest, "storage/src/manifest", sextant_storage::fuzz::manifest;
    storage_manifest_edit, "storage/src/manifest", sextant_storage::fuzz::manifest_edit;
    storage_rollup_runs, "storage/metrics", sextant_storage_metrics::fuzz::rollup_runs;
    storage_sample_page, "storage/metrics", sextant_storage_metrics::fuzz::sample_page;
    storage_settings, "storage/src/store", sextant_storage::fuzz::store_settings;
    storage_sidecar, "storage", stored::sidecar;
    storage_stacks, "storage/table", sextant_storage_table::fuzz::stacks;
    syslog, "distributor", sextant_distributor::fuzz::fuzz_syslog;
    template, "lib/template", sextant_template::testing::fuzz_template;
    trace_parameters, "querier/trace-api", sextant_trace_api::fuzz::fuzz_parameters;
    traceparent, "server/src/own_traces", sextant_server::own_traces::fuzz_traceparent;
    traceql_parser, "lib/traceql", sextant_traceql::testing::fuzz_parse;
    tracestate, "lib/span-metrics", sextant_span_metrics::fuzz_trace_state;
    write_batch, "proto/shard", sextant_shard::fuzz::fuzz_write_batch;
    yaml, "lib/config", sextant_config::yaml::fuzz_yaml;
    zipkin, "distributor", |data| either_encoding(data, sextant_distributor::fuzz::fuzz_zipkin);
};

/// Rejecting an input is no finding, so results are ignored.
fn call<'a, T>(data: &'a [u8], run: fn(&'a [u8]) -> T) {
    run(data);
}

/// An odd first byte selects JSON, and an even one protobuf.
fn either_encoding(data: &[u8], run: fn(&[u8], bool)) {
    if let Some((first, rest)) = data.split_first() {
        run(rest, first % 2 == 1);
    }
}
