rule_files: [../../rules/sextant.yaml]
evaluation_interval: 1m
group_eval_order: [sextant, sextant-storage]
tests:
  - name: the faults of eu last, and those of us pass
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'up{cluster="eu", job="kube-state-metrics", instance="kube-state-metrics"}', values: 1 stale}
      - {series: 'up{cluster="us", job="kube-state-metrics", instance="kube-state-metrics"}', values: 1 stale _ _ 1x17}
      - {series: 'up{cluster="eu", job="sextant", component="querier"}', values: 1 0x20}
      - {series: 'up{cluster="us", job="sextant", component="querier"}', values: 1 0x3 1x16}
      # It never answered.
      - {series: 'up{cluster="us", job="sextant", component="ingester"}', values: 0x21}
      - {series: 'sextant_agent_buffer_dropped_requests_total{cluster="eu", reason="buffer_full"}', values: 0+1x21}
      - {series: 'sextant_agent_buffer_dropped_requests_total{cluster="us", reason="buffer_full"}', values: 0 1x20}
      - {series: 'sextant_agent_buffer_dropped_requests_total{cluster="eu", reason="rejected"}', values: 0+1x21}
      - {series: 'sextant_tenant_rejected_samples_total{cluster="eu", tenant="shop", reason="series_limit"}', values: 0+1x21}
      - {series: 'sextant_tenant_rejected_samples_total{cluster="us", tenant="shop", reason="series_limit"}', values: 0 1x20}
      - {series: 'sextant_group_has_leader{cluster="eu", group="1"}', values: 0x21}
      - {series: 'sextant_group_has_leader{cluster="us", group="1"}', values: 0x3 1x17}
      - {series: 'sextant_ingester_flush_failures_total{cluster="eu"}', values: 0+1x21}
      - {series: 'sextant_ingester_flush_failures_total{cluster="us"}', values: 0 1x20}
      - {series: 'sextant_limits_last_reload_successful{cluster="eu"}', values: 0x21}
      - {series: 'sextant_limits_last_reload_successful{cluster="us"}', values: 0x8 1x12}
      - {series: 'sextant_ruler_evaluation_failures_total{cluster="eu", tenant="shop"}', values: 0+1x21}
      - {series: 'sextant_ruler_evaluation_failures_total{cluster="us", tenant="shop"}', values: 0 1x20}
      - {series: 'sextant_alertmanager_notifications_failed_total{cluster="eu", integration="slack"}', values: 0+1x21}
      - {series: 'sextant_alertmanager_notifications_failed_total{cluster="us", integration="slack"}', values: 0 1x20}
    alert_rule_test:
      - {eval_time: 0m, alertname: SextantAgentLosingData, exp_alerts: []}
      - {eval_time: 4m, alertname: SextantClusterSilent, exp_alerts: []}
      - {eval_time: 4m, alertname: SextantDown, exp_alerts: []}
      - {eval_time: 4m, alertname: SextantRejectingData, exp_alerts: []}
      - {eval_time: 4m, alertname: SextantShardUnavailable, exp_alerts: []}
      - {eval_time: 4m, alertname: SextantStorageFailing, exp_alerts: []}
      - {eval_time: 4m, alertname: SextantReloadFailed, exp_alerts: []}
      - {eval_time: 4m, alertname: SextantRulesFailing, exp_alerts: []}
      - {eval_time: 4m, alertname: SextantNotificationsFailing, exp_alerts: []}
      - eval_time: 21m
        alertname: SextantClusterSilent
        exp_alerts:
          - exp_labels: {cluster: eu, severity: critical}
            exp_annotations:
              summary: Cluster eu sends no data
              description: No object metrics arrive from cluster eu, so its alerts cannot fire. Its cluster agent or its API server is down.
              runbook_url: http://sextant/runbooks/SextantClusterSilent
      - eval_time: 21m
        alertname: SextantDown
        exp_alerts:
          - exp_labels: {cluster: eu, component: querier, severity: critical}
            exp_annotations:
              summary: A process of Sextant is down
              description: Instances of querier have not answered for 5 minutes (1 now).
              runbook_url: http://sextant/runbooks/SextantDown
      - eval_time: 21m
        alertname: SextantAgentLosingData
        exp_alerts:
          - exp_labels: {cluster: eu, reason: buffer_full, severity: warning}
            exp_annotations:
              summary: An agent has lost data
              description: An agent in cluster eu dropped data in the last 15 minutes (buffer_full).
              runbook_url: http://sextant/runbooks/SextantAgentLosingData
      - eval_time: 21m
        alertname: SextantRejectingData
        exp_alerts:
          - exp_labels: {cluster: eu, tenant: shop, reason: series_limit, severity: warning}
            exp_annotations:
              summary: Sextant rejects data of tenant shop
              description: Writes of tenant shop have been rejected for 15 minutes (series_limit).
              runbook_url: http://sextant/runbooks/SextantRejectingData
      - eval_time: 21m
        alertname: SextantShardUnavailable
        exp_alerts:
          - exp_labels: {cluster: eu, severity: critical}
            exp_annotations:
              summary: A shard of Sextant takes no writes
              description: A replica has had no leader, or has refused writes, for 5 minutes.
              runbook_url: http://sextant/runbooks/SextantShardUnavailable
      - eval_time: 21m
        alertname: SextantStorageFailing
        exp_alerts:
          - exp_labels: {cluster: eu, operation: flush, severity: critical}
            exp_annotations:
              summary: Sextant cannot flush its data
              description: Attempts to flush the data have been failing for 4 minutes. Check the object store.
              runbook_url: http://sextant/runbooks/SextantStorageFailing
      - eval_time: 21m
        alertname: SextantReloadFailed
        exp_alerts:
          - exp_labels: {cluster: eu, file: limits, severity: warning}
            exp_annotations:
              summary: Sextant cannot reload a file (limits)
              description: A file (limits) is invalid. Its last valid content stays in use.
              runbook_url: http://sextant/runbooks/SextantReloadFailed
      - eval_time: 21m
        alertname: SextantRulesFailing
        exp_alerts:
          - exp_labels: {cluster: eu, tenant: shop, severity: warning}
            exp_annotations:
              summary: Rules of tenant shop fail
              description: Some rules have been failing for 15 minutes, so their alerts can neither fire nor resolve.
              runbook_url: http://sextant/runbooks/SextantRulesFailing
      - eval_time: 21m
        alertname: SextantNotificationsFailing
        exp_alerts:
          - exp_labels: {cluster: eu, integration: slack, severity: critical}
            exp_annotations:
              summary: Notifications by slack fail
              description: Deliveries by slack have been failing for 15 minutes.
              runbook_url: http://sextant/runbooks/SextantNotificationsFailing

  - name: an outage fires although no flush is due, unlike occasional errors
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_object_store_errors_total{cluster="eu"}', values: 0+2x6}
      - {series: 'sextant_object_store_gets_total{cluster="eu"}', values: 0x6}
      - {series: 'sextant_object_store_lists_total{cluster="eu"}', values: 0+2x6}
      - {series: 'sextant_object_store_puts_total{cluster="eu"}', values: 0x6}
      - {series: 'sextant_object_store_errors_total{cluster="busy"}', values: 0+2x6}
      - {series: 'sextant_object_store_gets_total{cluster="busy"}', values: 0+900x6}
      - {series: 'sextant_object_store_lists_total{cluster="busy"}', values: 0+2x6}
      - {series: 'sextant_object_store_puts_total{cluster="busy"}', values: 0x6}
      - {series: 'sextant_object_store_errors_total{cluster="once"}', values: 0 2x5}
      - {series: 'sextant_object_store_gets_total{cluster="once"}', values: 0x6}
      - {series: 'sextant_object_store_lists_total{cluster="once"}', values: 0 2x5}
      - {series: 'sextant_object_store_puts_total{cluster="once"}', values: 0x6}
      - {series: 'sextant_compactor_failures_total{cluster="eu"}', values: 0+1x21}
    alert_rule_test:
      - eval_time: 5m
        alertname: SextantStorageFailing
        exp_alerts:
          - exp_labels: {cluster: eu, operation: reach, severity: critical}
            exp_annotations:
              summary: Sextant cannot reach its data
              description: Attempts to reach the data have been failing for 4 minutes. Check the object store.
              runbook_url: http://sextant/runbooks/SextantStorageFailing
      - eval_time: 21m
        alertname: SextantStorageFailing
        exp_alerts:
          - exp_labels: {cluster: eu, operation: compact, severity: critical}
            exp_annotations:
              summary: Sextant cannot compact its data
              description: Attempts to compact have been failing for 20 minutes.
              runbook_url: http://sextant/runbooks/SextantStorageFailing

  - name: a head that keeps filling fires, unlike one flush; so do failed probes
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_ingester_head_memory_max_bytes{cluster="eu"}', values: 419430400x17}
      - {series: 'sextant_ingester_head_memory_max_bytes{cluster="us"}', values: 419430400x17}
      - {series: 'sextant_ingester_series_added_total{cluster="eu"}', values: 0+500000x17}
      - {series: 'sextant_ingester_series_added_total{cluster="us"}', values: 0 250000x16}
      - {series: 'sextant_agent_ebpf_failed{cluster="eu", feature="tracing"}', values: 1x2}
      - {series: 'sextant_agent_ebpf_failed{cluster="eu", feature="profiling"}', values: 0x2}
    alert_rule_test:
      - {eval_time: 1m, alertname: SextantProbesFailed, exp_alerts: []}
      - {eval_time: 15m, alertname: SextantHeadTooSmall, exp_alerts: []}
      - eval_time: 2m
        alertname: SextantProbesFailed
        exp_alerts:
          - exp_labels: {cluster: eu, feature: tracing, severity: warning}
            exp_annotations:
              summary: eBPF probes failed to load (tracing)
              description: An agent cannot load its eBPF probes for tracing, so that data is missing. Its log has the cause.
              runbook_url: http://sextant/runbooks/SextantProbesFailed
      - eval_time: 17m
        alertname: SextantHeadTooSmall
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: The head of Sextant is too small for its series
              description: A head of 400MiB fills within minutes, so blocks compress badly and writes may get 503. Raise the memory limit, or collect fewer series.
              runbook_url: http://sextant/runbooks/SextantHeadTooSmall

  - name: a damaged block fires once until it is dropped, and no rule repeats the ruler's own page
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_damaged_blocks{cluster="eu", component="querier"}', values: 0 1 1 0x8}
      - {series: 'sextant_damaged_blocks{cluster="eu", component="compactor"}', values: 0 2 0x9}
      - {series: 'up{cluster="eu", job="sextant", component="ingester"}', values: 1 0x10}
      - {series: 'up{cluster="eu", job="sextant", component="querier"}', values: 1 0x10}
      - {series: 'sextant_group_has_leader{cluster="eu", group="1"}', values: 1 0x10}
      - {series: 'sextant_cluster_paging{cluster="eu", component="ruler"}', values: 0 1x10}
      - {series: 'sextant_cluster_finding{cluster="eu", kind="majority_lost"}', values: 0 1x10}
    alert_rule_test:
      - {eval_time: 0m, alertname: SextantBlocksDamaged, exp_alerts: []}
      - {eval_time: 10m, alertname: SextantBlocksDamaged, exp_alerts: []}
      - {eval_time: 10m, alertname: SextantShardUnavailable, exp_alerts: []}
      - eval_time: 1m
        alertname: SextantBlocksDamaged
        exp_alerts:
          - exp_labels: {cluster: eu, severity: critical}
            exp_annotations:
              summary: A block of Sextant is missing or corrupt
              description: Queries that need the block fail. Run `sextant blocks verify`.
              runbook_url: http://sextant/runbooks/SextantBlocksDamaged
      - eval_time: 10m
        alertname: SextantDown
        exp_alerts:
          - exp_labels: {cluster: eu, component: querier, severity: critical}
            exp_annotations:
              summary: A process of Sextant is down
              description: Instances of querier have not answered for 5 minutes (1 now).
              runbook_url: http://sextant/runbooks/SextantDown

  - name: late rules and causes
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_ruler_lag_seconds{cluster="eu"}', values: 90 0 0 90 0 0 90 0 0 90 0 0 90}
      - {series: 'sextant_ruler_lag_seconds{cluster="us"}', values: 90 0x11}
      - {series: 'sextant_ruler_context_lag_seconds{cluster="eu"}', values: 5+60x12}
      - {series: 'sextant_ruler_context_evicted_total{cluster="full"}', values: 0+9x12}
      - {series: 'sextant_ruler_context_failures_total{cluster="failing"}', values: 0+6x12}
      - {series: 'sextant_ruler_context_searches_total{cluster="failing"}', values: 0+9x12}
      - {series: 'sextant_ruler_context_failures_total{cluster="us"}', values: 0+1x12}
      - {series: 'sextant_ruler_context_searches_total{cluster="us"}', values: 0+9x12}
    alert_rule_test:
      - {eval_time: 9m, alertname: SextantRulesDelayed, exp_alerts: []}
      - eval_time: 12m
        alertname: SextantRulesDelayed
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: Rules are delayed
              description: Evaluations keep finishing over a minute after they are due, so alerts are late.
              runbook_url: http://sextant/runbooks/SextantRulesDelayed
      - {eval_time: 10m, alertname: SextantCausesDelayed, exp_alerts: []}
      - eval_time: 12m
        alertname: SextantCausesDelayed
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations: &causes
              summary: Alerts lack their causes
              description: Diagnoses fall behind or fail, so notifications are sent without a likely cause.
              runbook_url: http://sextant/runbooks/SextantCausesDelayed
          - {exp_labels: {cluster: full, severity: warning}, exp_annotations: *causes}
          - {exp_labels: {cluster: failing, severity: warning}, exp_annotations: *causes}

  - name: limits
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_agent_ebpf_tracing_drops_total{cluster="eu", reason="ring_full"}', values: 0+9x18}
      - {series: 'sextant_agent_ebpf_tracing_drops_total{cluster="eu", reason="unknown_protocol"}', values: 0+9x18}
      - {series: 'sextant_agent_ebpf_tracing_drops_total{cluster="us", reason="ring_full"}', values: 0 9x17}
      - {series: 'sextant_agent_profiling_dropped_samples_total{cluster="eu", reason="ring_buffer"}', values: 0+9x18}
      - {series: 'sextant_alertmanager_alerts_rejected_total{cluster="eu"}', values: 0+9x18}
      - {series: 'sextant_ruler_alerts_dropped_total{cluster="eu"}', values: 0+9x18}
      - {series: 'sextant_ruler_history_dropped_rows_total{cluster="eu"}', values: 0+9x18}
      - {series: 'sextant_generator_rejected_samples_total{cluster="eu"}', values: 0+9x18}
      - {series: 'sextant_distributor_syslog_dropped_messages_total{cluster="eu"}', values: 0+9x18}
      - {series: 'sextant_agent_log_files{cluster="eu"}', values: 10000x18}
      - {series: 'sextant_agent_log_files{cluster="us"}', values: 9999x18}
      - {series: 'sextant_agent_dropped_samples_total{cluster="eu", reason="queue_full"}', values: 0+9x18}
    alert_rule_test:
      - {eval_time: 14m, alertname: SextantLimitReached, exp_alerts: []}
      - eval_time: 18m
        alertname: SextantLimitReached
        exp_alerts:
          - exp_labels: {cluster: eu, reason: ring_full, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (ring_full)
              description: Data has been dropped for 15 minutes (ring_full).
              runbook_url: http://sextant/runbooks/SextantLimitReached
          - exp_labels: {cluster: eu, reason: ring_buffer, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (ring_buffer)
              description: Data has been dropped for 15 minutes (ring_buffer).
              runbook_url: http://sextant/runbooks/SextantLimitReached
          - exp_labels: {cluster: eu, reason: alerts_rejected, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (alerts_rejected)
              description: Data has been dropped for 15 minutes (alerts_rejected).
              runbook_url: http://sextant/runbooks/SextantLimitReached
          - exp_labels: {cluster: eu, reason: alerts_dropped, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (alerts_dropped)
              description: Data has been dropped for 15 minutes (alerts_dropped).
              runbook_url: http://sextant/runbooks/SextantLimitReached
          - exp_labels: {cluster: eu, reason: alert_history, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (alert_history)
              description: Data has been dropped for 15 minutes (alert_history).
              runbook_url: http://sextant/runbooks/SextantLimitReached
          - exp_labels: {cluster: eu, reason: span_metrics, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (span_metrics)
              description: Data has been dropped for 15 minutes (span_metrics).
              runbook_url: http://sextant/runbooks/SextantLimitReached
          - exp_labels: {cluster: eu, reason: syslog, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (syslog)
              description: Data has been dropped for 15 minutes (syslog).
              runbook_url: http://sextant/runbooks/SextantLimitReached
          - exp_labels: {cluster: eu, reason: log_files, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (log_files)
              description: Data has been dropped for 15 minutes (log_files).
              runbook_url: http://sextant/runbooks/SextantLimitReached
          - exp_labels: {cluster: eu, reason: queue_full, severity: warning}
            exp_annotations:
              summary: Sextant drops data at a limit (queue_full)
              description: Data has been dropped for 15 minutes (queue_full).
              runbook_url: http://sextant/runbooks/SextantLimitReached

  - name: the lag of compaction
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_compactor_lag_seconds{cluster="eu"}', values: 7150+60x12}
      - {series: 'sextant_compactor_lag_seconds{cluster="us"}', values: 0+60x12}
    alert_rule_test:
      - {eval_time: 5m, alertname: SextantCompactionDelayed, exp_alerts: []}
      - eval_time: 12m
        alertname: SextantCompactionDelayed
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: Compaction is delayed
              description: A compactor has had a backlog for over two hours, so queries read more blocks and retention is late.
              runbook_url: http://sextant/runbooks/SextantCompactionDelayed

  - name: span metrics and links
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_generator_lag_seconds{cluster="eu"}', values: 5+60x12}
      - {series: 'sextant_generator_lag_seconds{cluster="us"}', values: 5x12}
      - {series: 'sextant_links_evicted_total{cluster="eu"}', values: 0+9x12}
      - {series: 'sextant_links_evicted_total{cluster="us"}', values: 0 9x11}
    alert_rule_test:
      - {eval_time: 5m, alertname: SextantSpanMetricsDelayed, exp_alerts: []}
      - eval_time: 12m
        alertname: SextantSpanMetricsDelayed
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: Span metrics are delayed
              description: A compactor is over a minute behind the spans, so alerts about services are late.
              runbook_url: http://sextant/runbooks/SextantSpanMetricsDelayed
      - {eval_time: 10m, alertname: SextantLinkTableFull, exp_alerts: []}
      - eval_time: 12m
        alertname: SextantLinkTableFull
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: The link table is full
              description: The eBPF traces of the busiest clusters may be cut between nodes.
              runbook_url: http://sextant/runbooks/SextantLinkTableFull

  - name: HA pairs
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_tenant_ha_ambiguous_samples_total{cluster="eu", tenant="shop"}', values: 0+9x12}
      - {series: 'sextant_tenant_ha_ambiguous_samples_total{cluster="eu", tenant="bank"}', values: 0 9x11}
    alert_rule_test:
      - {eval_time: 10m, alertname: SextantHaPairsAmbiguous, exp_alerts: []}
      - eval_time: 12m
        alertname: SextantHaPairsAmbiguous
        exp_alerts:
          - exp_labels: {cluster: eu, tenant: shop, severity: warning}
            exp_annotations:
              summary: HA pairs of tenant shop cannot be told apart
              description: Samples are dropped as duplicates, but may come from another Prometheus.
              runbook_url: http://sextant/runbooks/SextantHaPairsAmbiguous

  - name: a monitor of kube-state-metrics takes over under another job, and in us it then fails
    interval: 1m
    input_series:
      - {series: 'up{cluster="eu", job="kube-state-metrics", instance="kube-state-metrics"}', values: 1 stale}
      - {series: 'up{cluster="us", job="kube-state-metrics", instance="kube-state-metrics"}', values: 1 stale}
      - {series: 'kube_node_info{cluster="eu", job="monitoring/objects", node="a"}', values: _ 1x10}
      - {series: 'kube_node_info{cluster="us", job="monitoring/objects", node="a"}', values: _ 1 1 stale}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (cluster) (ALERTS{alertname="SextantClusterSilent", alertstate="firing"})
        exp_samples: [{labels: '{cluster="us"}', value: 1}]
