# Each alert names a namespace, so it reaches the team that sends the data.
# None needs a recording in a namespace, since one at its limit has little room for them.
groups:
  - name: volume
    interval: 30s
    rules:
      # The baseline outlasts a flush, after which values are counted from zero. At a limit, few new series show.
      # After an upgrade there is no baseline. A label is then old if it was there from the first count, and earlier scrapes were as large.
      - alert: LabelGrowth
        expr: |
          max by (cluster, namespace, signal, workload, metric, label) (
            (
              sextant_usage_label_values{metric!~"kube_.*"} >= 1000 # threshold
              or sextant_usage_label_values{metric!~"kube_.*"} and on (cluster, namespace, signal)
                increase(sextant_usage_rejected_rows_total{reason=~"series_limit|stream_limit"}[5m]) > 0
            )
            unless on (cluster, namespace, metric, label)
              max by (cluster, namespace, metric, label) (sextant_usage_label_values)
              < 2 * max by (cluster, namespace, metric, label) (max_over_time(sextant_usage_label_values[3h] offset 30m))
            unless on (cluster, namespace, metric, label) (
              (sextant_usage_label_values{signal="metrics"} < 2 * min_over_time(sextant_usage_label_values[40m]))
                < on (cluster, namespace) group_left 2 * sum by (cluster, namespace) (scrape_samples_scraped offset 40m)
              and count_over_time(sextant_usage_label_values[40m])
                >= on (cluster, namespace, signal, shard) group_left count_over_time(sextant_usage_active_series[40m]) - 1
            )
          )
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The label {{ $labels.label }} of {{ or $labels.metric "log streams" }} has grown'
          description: '{{ or $labels.workload "A sender" }} has sent at least {{ printf "%.0f" $value }} values of it.'
          runbook_url: '{{ $externalURL }}/runbooks/LabelGrowth'

      # A namespace that was silent has a baseline of 0, unless its whole cluster has just begun to send.
      - alert: LogFlood
        expr: |
          (
            sum by (cluster, namespace) (irate(sextant_usage_bytes_total{signal="logs"}[3m])) > 100e3 # threshold
            > 5 * (
              0 * group by (cluster, namespace) (sextant_usage_bytes_total{signal="logs"})
                unless on (cluster, namespace) last_over_time(sextant_usage_bytes_total{signal="logs"}[2h] offset 30m)
                and on (cluster) sextant_usage_bytes_total{signal="logs"} offset 35m
              or quantile_over_time(0.25, sum by (cluster, namespace) (irate(sextant_usage_bytes_total{signal="logs"}[3m]))[2h:1m])
            )
          )
          * on (cluster, namespace) group_left (workload) (
            topk by (cluster, namespace) (1, sum by (cluster, namespace, workload) (sum_over_time(sextant_usage_top_workload_bytes[5m]))) ^ 0
            or on (cluster, namespace) group by (cluster, namespace) (sextant_usage_bytes_total{signal="logs"})
          )
        for: 2m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.workload $labels.namespace "A sender" }} floods the logs'
          description: 'Its namespace logs {{ humanize $value }}B a second, over five times as much as usual.'
          runbook_url: '{{ $externalURL }}/runbooks/LogFlood'

      - alert: NamespaceOverLimit
        expr: |
          group by (cluster, namespace, signal, reason) (
            rate(sextant_usage_rejected_rows_total{namespace!="", reason=~"rate_limit|series_limit|stream_limit"}[3m]) > 0
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Sextant rejects {{ $labels.signal }} of the namespace {{ $labels.namespace }}'
          description: 'The namespace has exceeded its share of a limit for 5 minutes ({{ $labels.reason }}).'
          runbook_url: '{{ $externalURL }}/runbooks/NamespaceOverLimit'

      - alert: ConflictingWriters
        # Two agents may both scrape a target once while it moves between them, which shows in two reports.
        expr: |
          sum by (cluster, namespace, metric) (
            sextant_usage_conflicting_series and count_over_time(sextant_usage_conflicting_series[30m]) >= 3
          ) > 0
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Series of {{ $labels.metric }} get conflicting values'
          description: 'The values of {{ printf "%.0f" $value }} series conflict. If several senders write them, their rates and sums are wrong.'
          runbook_url: '{{ $externalURL }}/runbooks/ConflictingWriters'
