# Sextant's own health. An agent's metrics arrive twice, from itself and by a scrape, so they are never summed.
groups:
  - name: sextant
    rules:
      # The agent ends its own `up` when a monitor has kube-state-metrics, whose `job` may have any name.
      - record: sextant:cluster_silent:info
        expr: |
          group by (cluster) (max_over_time(up{job="kube-state-metrics", instance="kube-state-metrics"}[6h]) == 1)
          unless on (cluster) up{job="kube-state-metrics"} == 1
          unless on (cluster) kube_node_info
          unless on (cluster) sextant_silent_since_seconds{scope="objects", alert=~"NodeSilent|SextantIsolated"}
          unless on (cluster) sextant_silent_since_seconds{scope="left"}
          or group by (cluster) (sextant_silent_since_seconds{alert="SextantClusterSilent"})
      - alert: SextantClusterSilent
        expr: sextant:cluster_silent:info
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Cluster {{ $labels.cluster }} sends no data'
          description: >-
            No object metrics arrive from cluster {{ $labels.cluster }}, so its alerts cannot fire. Its cluster agent or its API
            server is down.
          runbook_url: '{{ $externalURL }}/runbooks/SextantClusterSilent'

      - alert: SextantIsolated
        expr: group by (cluster) (sextant_silent_since_seconds{scope="observer", alert="SextantIsolated"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Sextant has lost {{ with $labels.cluster }}the nodes of cluster {{ . }}{{ else }}its agents{{ end }}'
          description: Nearly all agents fell silent at once, so Sextant itself may be cut off. Alerts about their nodes cannot fire.
          runbook_url: '{{ $externalURL }}/runbooks/SextantIsolated'

      - alert: SextantDown
        # A process that never answered may need a permission that the agent was not given. The ruler itself pages about a lost zone.
        expr: |
          count by (cluster, component) (
            up{job=~"sextant|sextant-agent"} == 0 and max_over_time(up{job=~"sextant|sextant-agent"}[6h]) == 1
            unless on (cluster, namespace, pod) (sextant:pod_excused:info or max_over_time(sextant:pod_crashed:info[10m]))
            unless on (cluster, node) sextant_silent_since_seconds{scope="node", alert!=""}
          )
          unless on (cluster) sextant_silent_since_seconds{scope=~"objects|cluster|observer", alert!=""}
          unless on (cluster, component) label_replace(group by (cluster) (sextant_cluster_paging == 1), "component", "ingester", "", "")
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'A process of Sextant is down'
          description: 'Instances of {{ or $labels.component "Sextant" }} have not answered for 5 minutes ({{ $value }} now).'
          runbook_url: '{{ $externalURL }}/runbooks/SextantDown'

      - alert: SextantAgentLosingData
        # An agent cannot tell why data was rejected, and its own metrics may be rejected too. Limits have alerts of their own.
        expr: |
          group by (cluster, reason) (
               increase(sextant_agent_buffer_dropped_requests_total{reason!="rejected"}[15m]) > 0
            or increase(sextant_usage_rejected_rows_total{reason="outside_scope"}[15m]) > 0
          )
        labels: {severity: warning}
        annotations:
          summary: 'An agent has lost data'
          description: 'An agent in cluster {{ $labels.cluster }} dropped data in the last 15 minutes ({{ $labels.reason }}).'
          runbook_url: '{{ $externalURL }}/runbooks/SextantAgentLosingData'

      - alert: SextantRejectingData
        expr: |
          group by (cluster, tenant, reason) (
               rate(sextant_tenant_rejected_samples_total[5m]) > 0
            or rate(sextant_tenant_rejected_lines_total[5m]) > 0
            or rate(sextant_tenant_rejected_rows_total[5m]) > 0
            or rate(sextant_tenant_rejected_requests_total[5m]) > 0
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Sextant rejects data of tenant {{ $labels.tenant }}'
          description: 'Writes of tenant {{ $labels.tenant }} have been rejected for 15 minutes ({{ $labels.reason }}).'
          runbook_url: '{{ $externalURL }}/runbooks/SextantRejectingData'

      - alert: SextantHaPairsAmbiguous
        expr: group by (cluster, tenant) (rate(sextant_tenant_ha_ambiguous_samples_total[6m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'HA pairs of tenant {{ $labels.tenant }} cannot be told apart'
          description: Samples are dropped as duplicates, but may come from another Prometheus.
          runbook_url: '{{ $externalURL }}/runbooks/SextantHaPairsAmbiguous'

      - alert: SextantLimitReached
        expr: |
          group by (cluster, reason) (
               rate(sextant_agent_ebpf_tracing_drops_total{reason=~".*_full|too_many_.*|parser_memory|buffer"}[5m]) > 0
            or rate(sextant_agent_profiling_dropped_samples_total[5m]) > 0
            or label_replace(rate(sextant_alertmanager_alerts_rejected_total[5m]) > 0, "reason", "alerts_rejected", "", "")
            or label_replace(rate(sextant_ruler_alerts_dropped_total[5m]) > 0, "reason", "alerts_dropped", "", "")
            or label_replace(rate(sextant_ruler_history_dropped_rows_total[5m]) > 0, "reason", "alert_history", "", "")
            or label_replace(rate(sextant_generator_rejected_samples_total[5m]) > 0, "reason", "span_metrics", "", "")
            or label_replace(rate(sextant_distributor_syslog_dropped_messages_total[5m]) > 0, "reason", "syslog", "", "")
            or label_replace(sextant_agent_log_files >= 10000, "reason", "log_files", "", "")
            or rate(sextant_agent_dropped_samples_total{reason="queue_full"}[5m]) > 0
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Sextant drops data at a limit ({{ $labels.reason }})'
          description: 'Data has been dropped for 15 minutes ({{ $labels.reason }}).'
          runbook_url: '{{ $externalURL }}/runbooks/SextantLimitReached'

      - alert: SextantShardUnavailable
        expr: |
          group by (cluster) (sextant_group_has_leader == 0 or sextant_ingester_shard_takes_writes == 0)
          unless on (cluster) (sextant_cluster_paging == 1 and on (cluster) sextant_cluster_finding{kind="majority_lost"} == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'A shard of Sextant takes no writes'
          description: 'A replica has had no leader, or has refused writes, for 5 minutes.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantShardUnavailable'

      - alert: SextantHeadTooSmall
        # A head is flushed when half full, and then adds its series again. A series needs 1 KiB to stay for an hour. The wait is
        # longer than the range, so one flush or restart does not count.
        expr: |
          max by (cluster) (
            sextant_ingester_head_memory_max_bytes < 2 * 1024 * increase(sextant_ingester_series_added_total[10m])
          )
        for: 15m
        keep_firing_for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The head of Sextant is too small for its series'
          description: >-
            A head of {{ $value | humanize1024 }}B fills within minutes, so blocks compress badly and writes may get 503. Raise the
            memory limit, or collect fewer series.
          runbook_url: '{{ $externalURL }}/runbooks/SextantHeadTooSmall'

      - alert: SextantSpanMetricsDelayed
        expr: group by (cluster) (sextant_generator_lag_seconds > 60)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Span metrics are delayed'
          description: 'A compactor is over a minute behind the spans, so alerts about services are late.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantSpanMetricsDelayed'

      - alert: SextantCompactionDelayed
        expr: group by (cluster) (sextant_compactor_lag_seconds > 7200)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Compaction is delayed'
          description: 'A compactor has had a backlog for over two hours, so queries read more blocks and retention is late.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantCompactionDelayed'

      - alert: SextantLinkTableFull
        expr: group by (cluster) (increase(sextant_links_evicted_total[5m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The link table is full'
          description: 'The eBPF traces of the busiest clusters may be cut between nodes.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantLinkTableFull'

      - alert: SextantProbesFailed
        expr: group by (cluster, feature) (sextant_agent_ebpf_failed == 1)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'eBPF probes failed to load ({{ $labels.feature }})'
          description: 'An agent cannot load its eBPF probes for {{ $labels.feature }}, so that data is missing. Its log has the cause.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantProbesFailed'

      - alert: SextantReloadFailed
        expr: |
          group by (cluster, file) (
               label_replace(sextant_limits_last_reload_successful == 0, "file", "limits", "", "")
            or label_replace(sextant_agent_config_last_reload_successful == 0, "file", "scrape_config", "", "")
            or label_replace(sextant_ruler_config_last_reload_successful == 0, "file", "rules", "", "")
            or label_replace(sextant_alertmanager_config_last_reload_successful == 0, "file", "alertmanager", "", "")
            or label_join(sextant_security_reload_successful == 0, "file", "", "part")
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Sextant cannot reload a file ({{ $labels.file }})'
          description: 'A file ({{ $labels.file }}) is invalid. Its last valid content stays in use.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantReloadFailed'

      - alert: SextantRulesFailing
        expr: group by (cluster, tenant) (rate(sextant_ruler_evaluation_failures_total[5m]) > 0 or rate(sextant_ruler_commit_failures_total[5m]) > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Rules of tenant {{ $labels.tenant }} fail'
          description: 'Some rules have been failing for 15 minutes, so their alerts can neither fire nor resolve.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantRulesFailing'

      - alert: SextantRulesDelayed
        # The lag falls after each evaluation. The wait is longer than the range, so one slow evaluation does not count.
        expr: group by (cluster) (max_over_time(sextant_ruler_lag_seconds[5m]) > 60)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Rules are delayed'
          description: 'Evaluations keep finishing over a minute after they are due, so alerts are late.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantRulesDelayed'

      - alert: SextantCausesDelayed
        expr: |
          group by (cluster) (
            sextant_ruler_context_lag_seconds > 60
            or increase(sextant_ruler_context_evicted_total[5m]) > 0
            or 2 * increase(sextant_ruler_context_failures_total[5m]) > increase(sextant_ruler_context_searches_total[5m])
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Alerts lack their causes'
          description: 'Diagnoses fall behind or fail, so notifications are sent without a likely cause.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantCausesDelayed'

      - alert: SextantNotificationsFailing
        expr: |
          group by (cluster, integration) (
               rate(sextant_alertmanager_notifications_failed_total[10m]) > 0
            or label_replace(rate(sextant_ruler_send_failures_total[10m]) > 0, "integration", "alertmanager", "", "")
          )
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: 'Notifications by {{ $labels.integration }} fail'
          description: 'Deliveries by {{ $labels.integration }} have been failing for 15 minutes.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantNotificationsFailing'

  # It must work while the object store does not. So it reads only recent samples, and waits for no rule that reads blocks.
  - name: sextant-storage
    interval: 30s
    rules:
      - alert: SextantStorageFailing
        # A request may take 90 s to fail. The wait is longer than the range, so one failure does not count.
        expr: |
          group by (cluster, operation) (
               label_replace(increase(sextant_ingester_flush_failures_total[3m]) > 0, "operation", "flush", "", "")
            or label_replace(
                 increase(sextant_object_store_errors_total[3m]) > 0
                 unless 4 * increase(sextant_object_store_errors_total[3m]) < increase(sextant_object_store_gets_total[3m])
                   + increase(sextant_object_store_lists_total[3m]) + increase(sextant_object_store_puts_total[3m]),
                 "operation", "reach", "", "")
          )
        for: 4m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'Sextant cannot {{ $labels.operation }} its data'
          description: 'Attempts to {{ $labels.operation }} the data have been failing for 4 minutes. Check the object store.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantStorageFailing'

      - alert: SextantStorageFailing
        # A compactor may retry only after several minutes.
        expr: group by (cluster) (increase(sextant_compactor_failures_total[10m]) > 0)
        for: 20m
        labels: {severity: critical, operation: compact}
        annotations:
          summary: 'Sextant cannot compact its data'
          description: 'Attempts to compact have been failing for 20 minutes.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantStorageFailing'

      - alert: SextantBlocksDamaged
        # A process forgets a block at a restart, until it meets it again.
        expr: group by (cluster) (sextant_damaged_blocks > 0)
        keep_firing_for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'A block of Sextant is missing or corrupt'
          description: 'Queries that need the block fail. Run `sextant blocks verify`.'
          runbook_url: '{{ $externalURL }}/runbooks/SextantBlocksDamaged'
