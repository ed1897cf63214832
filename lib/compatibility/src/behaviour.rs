//! The defaults that depend on the level.

use crate::Level;

/// A default that an upgrade does not turn on. An explicit setting always wins over it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behaviour {
    IdentifiedResources,
    PostgresDialect,
    ConciseMcpResults,
    StandingProblemsApart,
    OtlpSection,
    CappedNamespaces,
    TrimmedMetrics,
    HostPodLabels,
    ExpiringTables,
    RetentionBySize,
    InheritedRelabeling,
    PlaceLabels,
    ResolvedSelectors,
    RecordedOrigin,
    SilentAgents,
    PreferredMonitors,
    LateDataAllowance,
    AttributedSpans,
    RequestPages,
}

impl Behaviour {
    pub const ALL: &[Self] = &[
        Self::IdentifiedResources,
        Self::PostgresDialect,
        Self::ConciseMcpResults,
        Self::StandingProblemsApart,
        Self::OtlpSection,
        Self::CappedNamespaces,
        Self::TrimmedMetrics,
        Self::HostPodLabels,
        Self::ExpiringTables,
        Self::RetentionBySize,
        Self::InheritedRelabeling,
        Self::PlaceLabels,
        Self::ResolvedSelectors,
        Self::RecordedOrigin,
        Self::SilentAgents,
        Self::PreferredMonitors,
        Self::LateDataAllowance,
        Self::AttributedSpans,
        Self::RequestPages,
    ];

    /// Its name in stored records, which never changes.
    pub fn name(self) -> &'static str {
        match self {
            Self::IdentifiedResources => "identified_resources",
            Self::PostgresDialect => "postgres_dialect",
            Self::ConciseMcpResults => "concise_mcp_results",
            Self::StandingProblemsApart => "standing_problems_apart",
            Self::OtlpSection => "otlp_section",
            Self::CappedNamespaces => "capped_namespaces",
            Self::TrimmedMetrics => "trimmed_metrics",
            Self::HostPodLabels => "host_pod_labels",
            Self::ExpiringTables => "expiring_tables",
            Self::RetentionBySize => "retention_by_size",
            Self::InheritedRelabeling => "inherited_relabeling",
            Self::PlaceLabels => "place_labels",
            Self::ResolvedSelectors => "resolved_selectors",
            Self::RecordedOrigin => "recorded_origin",
            Self::SilentAgents => "silent_agents",
            Self::PreferredMonitors => "preferred_monitors",
            Self::LateDataAllowance => "late_data_allowance",
            Self::AttributedSpans => "attributed_spans",
            Self::RequestPages => "request_pages",
        }
    }

    /// What an operator notices when it comes into force.
    pub fn effect(self) -> &'static str {
        match self {
            Self::IdentifiedResources => {
                "OTLP metrics get labels such as k8s_pod_name from their resource, and so become new series."
            }
            Self::PostgresDialect => {
                "SQL follows PostgreSQL: a cast to an integer rounds, for example, and ^ is a power."
            }
            Self::ConciseMcpResults => "MCP's tools summarise large results.",
            Self::StandingProblemsApart => {
                "/api/v1/diagnosis lists standing problems apart from its findings."
            }
            Self::OtlpSection => "The section otlp of agent.scrape_config applies, which can rename series.",
            Self::CappedNamespaces => {
                "Span metrics keep all labels for at most 2,000 label sets of a namespace, also if you have set span_metrics_max_label_sets."
            }
            Self::TrimmedMetrics => {
                "The chart's agents drop the series of Kubernetes components that neither Sextant nor kube-prometheus reads."
            }
            Self::HostPodLabels => {
                "The chart's agents label host metrics with their namespace and pod, so these become new series."
            }
            Self::ExpiringTables => {
                "Without a bucket, upgraded_limits_file is ignored. The chart then also deletes old profiles, resources, events, audited writes and alert history."
            }
            Self::PlaceLabels => {
                "Series and log streams get cluster, namespace, pod, container and node if their sender names them differently, and so become new ones. Relabelling rules see these labels, and may drop more. A log shipper's service_name and host come from the pod instead of the application's fields or the job, so check masks and retention rules that select them."
            }
            Self::InheritedRelabeling => {
                "The default drop_labels and metric_relabel_configs also apply to tenants that have their own."
            }
            Self::ResolvedSelectors => {
                "Drop rules, retention rules and deletions also discard the rows that have a selected place, level or field under another protocol's name. The events of error budgets outlast a retention below 31 days."
            }
            Self::RetentionBySize => {
                "Without a bucket, the chart deletes the oldest data before the volume fills."
            }
            Self::SilentAgents => {
                "The targets of a silent agent get up == 0, and NodeSilent and SextantIsolated page. A silent cluster's PrometheusRules pause. After six hours the cluster leaves, and its objects then expire with the retention."
            }
            Self::RecordedOrigin => {
                "Agents add sextant_cluster to series that have a cluster label of their own, which so become new series. A comment or annotation with exported_cluster no longer changes what a rule sees."
            }
            Self::PreferredMonitors => {
                "Agents leave node-exporter, kube-state-metrics and Kubernetes' components to your monitors and annotations, whose labels these series then get. OpenMetrics' _created becomes a series."
            }
            Self::LateDataAllowance => {
                "Rules wait 15 seconds for late data, so they record and fire that much later. They make up for evaluations that a restart has missed, and TraceQL rules count a span when it ends. Spans that are over a minute late count in the span metrics of their own time."
            }
            Self::AttributedSpans => {
                "Span metrics get the label workload if it differs from service, and environment outside Kubernetes, and so become new series. Each of their histograms gets a native one, which counts towards max_active_series."
            }
            Self::RequestPages => {
                "The built-in alerts about services also fire for the metrics of meshes and frameworks, and without Kubernetes. ServiceFailing and ServiceVerySlow page, and an incident's first page holds back the others. Their rules record more series for each workload, which count towards max_active_series."
            }
        }
    }

    /// How to keep the earlier behaviour at any level.
    pub fn opt_out(self) -> &'static str {
        match self {
            Self::IdentifiedResources => "set distributor.otlp_identify_resources to false",
            Self::PostgresDialect => "set querier.sql_dialect to datafusion",
            Self::ConciseMcpResults => "set mcp.detail to classic",
            Self::StandingProblemsApart => "add standing=merged to the request",
            Self::OtlpSection => "remove that section",
            Self::CappedNamespaces => "set the limit span_metrics_max_label_sets_per_namespace to your total",
            Self::TrimmedMetrics => "set the chart's agents.trimMetrics to false",
            Self::HostPodLabels => "set the chart's agents.hostPodLabels to false",
            Self::ExpiringTables => "set the chart's single.expireAllTables to false",
            Self::PlaceLabels => "set distributor.place_labels to false",
            Self::InheritedRelabeling => "list those two keys in the tenant's disabled_masks",
            Self::ResolvedSelectors => {
                "narrow or remove the rules that the overview lists as waiting, and set the limit retention_series to [] if it has no rules"
            }
            Self::RetentionBySize => "set the chart's single.retentionSize to off",
            Self::SilentAgents => "set ruler.silent_agents to false",
            Self::RecordedOrigin => {
                "set agent.scrape.origin_by_level to false, and add the matcher exported_cluster=~\".*\" to such a rule"
            }
            Self::PreferredMonitors => {
                "set the chart's agents.preferMonitors, or agent.scrape.prefer_monitors, to false"
            }
            Self::LateDataAllowance => "set the limit late_data_allowance to 0",
            Self::AttributedSpans => {
                "set generator.workload_labels to false, which leaves only the native histograms of eBPF"
            }
            Self::RequestPages => "set ruler.request_alerts to false",
        }
    }

    /// The first level that has it.
    pub fn since(self) -> Level {
        match self {
            Self::IdentifiedResources
            | Self::PostgresDialect
            | Self::ConciseMcpResults
            | Self::StandingProblemsApart => Level::V0_4,
            Self::OtlpSection
            | Self::CappedNamespaces
            | Self::TrimmedMetrics
            | Self::HostPodLabels
            | Self::ExpiringTables
            | Self::RetentionBySize
            | Self::InheritedRelabeling
            | Self::PlaceLabels
            | Self::ResolvedSelectors
            | Self::RecordedOrigin
            | Self::SilentAgents
            | Self::PreferredMonitors
            | Self::LateDataAllowance
            | Self::AttributedSpans
            | Self::RequestPages => Level::V0_5,
        }
    }
}
