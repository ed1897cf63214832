//! Tests of the built binaries.

mod agreement;
mod alerting;
mod auto_instrumentation;
mod buffer;
mod clients;
mod cloud;
mod dashboard_api;
mod demo;
mod diagnosis;
mod exporters;
mod history;
mod host_logs;
mod kernels;
mod mcp;
mod operator_objects;
mod outages;
mod profile_api;
mod profile_ingest;
mod profiler;
mod scoped_writers;
mod senders;
mod shares;
mod tracing;
mod volume;
mod whole_traces;
mod worlds;

mod on_cluster {
    mod agent;
    mod alerting;
    mod changes;
    mod chart;
    mod controllers;
    mod dashboards;
    mod discovery;
    mod ebpf;
    mod history;
    mod logs;
    mod profiles;
    mod receivers;
}
