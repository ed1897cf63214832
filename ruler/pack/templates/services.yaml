# The four golden signals, from the request series of requests.yaml. That file explains the comments that begin with `if` or `insert`.
groups:
  - name: services
    rules:
      # What a service has served itself, without estimates. One that is down has a rate of zero for as long as its spans have series.
      - record: sextant:service_requests:rate5m
        expr: |
          sum by (cluster, namespace, environment, workload, service) (
            sextant:source_requests:rate5m{side="service", quantity="requests", metric!="traces_spanmetrics_estimated_calls_total"}
            and on (cluster, namespace, environment, workload, source, side) sextant:request_source:info == 1
          )
      - record: sextant:service_errors:rate5m
        expr: |
          sum by (cluster, namespace, environment, workload, service) (
            sextant:source_requests:rate5m{side="service", quantity="failures"}
            and on (cluster, namespace, environment, workload, source, side) sextant:request_source:info == 1
          )
      # The spans that samplers have dropped. Failures must reach a share of them.
      - record: sextant:service_unsampled:rate30m
        expr: |
          sum by (cluster, namespace, environment, service) (rate(traces_spanmetrics_unsampled_total{span_kind=~"SPAN_KIND_(SERVER|CONSUMER)"}[30m])) > 0
      # Only users' rules read the following series.
      - record: sextant:service_unanswered:ratio45s
        expr: |
          max by (cluster, namespace, environment, service) (
            sextant:request_failures:ratio30s and on (cluster, namespace, environment, workload, service) sextant:request_failures:increase30s{side="client"}
          )
      # if collector
      - record: sextant:collector_calls:rate5m
        expr: sextant:collector_outcomes:rate5m
      # end
      # insert series of one source

      - alert: ServiceErrors
        expr: |
          sextant:request_failures_notable:ratio5m > 0.05 # threshold
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing", severity="critical"}[3m])
          unless on (cluster, namespace, service) sextant:slo_target:ratio{slo="availability"}
          unless on (cluster, namespace, environment, service) ALERTS{alertname=~"ServiceOutage|ServiceFailing", alertstate="firing"}
        # Longer than the window, so that one burst does not fire.
        for: 6m
        keep_firing_for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Requests to {{ $labels.service }} fail'
          description: 'The service {{ $labels.service }} fails {{ $value | humanizePercentage }} of its requests.'
          runbook_url: '{{ $externalURL }}/runbooks/ServiceErrors'

      - alert: ServiceCallersSeeErrors
        # ServiceErrors is blind to unknown and estimated requests.
        expr: |
          (sum by (cluster, namespace, environment, workload, service) (
            sextant:source_requests:rate5m{source="spans", side="client", quantity="failures"}
            or -sextant:source_requests:rate5m{source="spans", quantity="mistakes"}
          ) >= 5 / 300)
          / (
            sum by (cluster, namespace, environment, workload, service) (sextant:source_requests:rate5m{metric="traces_service_graph_request_total", quantity="requests"})
            < on (cluster, namespace, environment, service) group_left ()
              20 * sum by (cluster, namespace, environment, service) (sextant:request_unknown:rate5m)
          ) > 0.05 # threshold
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
          unless on (cluster, namespace, environment, service) ALERTS{alertname=~"ServiceOutage|ServiceFailing", alertstate="firing"}
        for: 6m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Calls to {{ $labels.service }} fail'
          description: '{{ $value | humanizePercentage }} of the calls to {{ $labels.service }} fail, and its own metrics cannot tell why.'
          runbook_url: '{{ $externalURL }}/runbooks/ServiceCallersSeeErrors'

      - alert: ServiceSlow
        expr: |
          sextant:service_latency_seconds:p95_5m > 0.25 # threshold
          > 3 * quantile_over_time(0.5, sextant:service_latency_seconds:p95_5m[6h] offset 15m)
          and sextant:service_requests:rate5m * 300 >= 30
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
          unless on (cluster, namespace, environment, service) ALERTS{alertname=~"ServiceOutage|ServiceFailing|ServiceVerySlow", alertstate="firing"}
        for: 10m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.service }} is slower than usual'
          description: >-
            The 95th percentile of the latency of {{ $labels.service }} is {{ $value | humanizeDuration }}, over three times its usual
            value.
          runbook_url: '{{ $externalURL }}/runbooks/ServiceSlow'

      - alert: ServiceTrafficDropped
        # The series of a service without requests may end, so the usual rate is on the left. It must have been there an hour ago.
        expr: |
          quantile_over_time(0.5, sextant:service_requests:rate5m[2h]) > 1
          and max_over_time(sextant:service_requests:rate5m[1h] offset 1h) > 1
          unless sextant:service_requests:rate5m > 0.1 * quantile_over_time(0.5, sextant:service_requests:rate5m[2h])
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
          unless on (cluster) sextant:cluster_silent:info
        for: 10m
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.service }} has lost its traffic'
          description: >-
            The service {{ $labels.service }} gets less than a tenth of its usual {{ $value | humanize }} requests per second.
          runbook_url: '{{ $externalURL }}/runbooks/ServiceTrafficDropped'

      - alert: SpanMetricsLimited
        expr: |
          group by (cluster, namespace) (
               rate(traces_spanmetrics_calls_total{span_name="_OTHER"}[5m]) > 0
            or rate(traces_spanmetrics_calls_total{metric_overflow="true"}[5m]) > 0
            or rate(traces_service_graph_request_total{metric_overflow="true"}[5m]) > 0
            or label_join(label_join(rate(traces_service_graph_request_total{client="_OTHER", server_namespace!=""}[5m]) > 0,
              "cluster", "", "server_cluster"), "namespace", "", "server_namespace")
            or label_join(label_join(rate(traces_service_graph_request_total{client="_OTHER", server_namespace=""}[5m]) > 0,
              "cluster", "", "client_cluster"), "namespace", "", "client_namespace")
          )
        for: 10m
        keep_firing_for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Span metrics are losing detail'
          description: 'There are too many span names, services or edges{{ with $labels.namespace }} in {{ . }}{{ end }}, so some count together.'
          runbook_url: '{{ $externalURL }}/runbooks/SpanMetricsLimited'

  # Each sample belongs to one half minute, however often its target is scraped and however late it arrives. So these alerts compare
  # half minutes instead of waiting with `for`. `ratio * (1 - failures ^ -0.5)` is the share less one standard deviation.
  - name: outages
    # A scrape adds its own delay.
    # if scraped
    interval: 10s
    # otherwise: interval: 15s
    # end
    # A page must not wait for late data.
    query_offset: 0s
    rules:
      # insert recent rows
      # The failures of the chosen source. Another counts while that has next to no outcomes, as when the service is down.
      # A new workload has no chosen source yet. The Collector overrules spans while its successes, less its failures, far outnumber them.
      # Its series of an unknown place overrule all places that have none. A candidate's place is unknown too if the service had no spans then.
      - record: sextant:request_failures:increase30s
        expr: |
          (
            sum by (cluster, namespace, environment, workload, service, source, side) (sextant:source_requests:increase30s{quantity="failures"} or -sextant:source_requests:increase30s{quantity="mistakes"}) > 0
              and on (cluster, namespace, environment, workload, source, side) sextant:request_source:info == 1
            or topk by (cluster, namespace, service) (1,
              sum by (cluster, namespace, environment, workload, service, source, side) (sextant:source_requests:increase30s{quantity="failures"} or -sextant:source_requests:increase30s{quantity="mistakes"}) > 0
              and on (cluster, namespace, environment, workload, source, side) sextant:request_source:info
              unless 0.1 * sum by (cluster, namespace, environment, workload, service, source, side) (sextant:source_requests:increase30s{quantity="requests"} or -sextant:source_requests:increase30s{quantity="unknown"})
                < on (cluster, namespace, service) group_left () max by (cluster, namespace, service) (
                  sum by (cluster, namespace, environment, workload, service, source, side) (sextant:source_requests:increase30s{quantity="requests"} or -sextant:source_requests:increase30s{quantity="unknown"})
                    and on (cluster, namespace, environment, workload, source, side) (
                      sextant:request_source:info == 1 or sextant:request_source:info{source="spans", side="service"}
                    )
                  # if scraped
                  or (
                    max_over_time(sextant:source_requests:increase30s{source!="spans", side="service", quantity="requests"}[40s])
                    - ignoring (quantity) fill_right (0) max_over_time(sextant:source_requests:increase30s{source!="spans", side="service", quantity="unknown"}[40s])
                  )
                    and on (cluster, namespace, environment, workload, source, side) sextant:request_source:info == 1
                  # end
                )
            )
            or sum by (cluster, namespace, environment, workload, service, source, side) (sextant:source_requests:increase30s{side="service", quantity="failures"})
              unless on (cluster, namespace, workload) sextant:request_source:info
              # if collector
              unless on (cluster, namespace, service) sextant:collector_outcomes:rate5m
              # end
          )
          # if collector
          unless on (cluster, namespace, environment, service, source) label_replace(
            sum by (cluster, namespace, environment, service) (-sextant:collector_calls:irate{status_code="STATUS_CODE_ERROR"} or sextant:collector_calls:irate)
              > 1.5 / 30 * sum by (cluster, namespace, environment, service) (sextant:source_requests:increase30s{source="spans", side="service", quantity="requests"})
            or sextant:source_requests:increase30s{source="spans", quantity="failures"}
              unless on (cluster, namespace, environment, service) sextant:collector_requests:rate5m
              and on (cluster, service) sum by (cluster, service) (
                (-sextant:collector_calls:irate{status_code="STATUS_CODE_ERROR"} or sextant:collector_calls:irate)
                unless ignoring (status_code) (sextant:collector_requests:rate5m and on (cluster, service) sextant:service_outcomes:rate5m)
              ) > 1.5 / 30 * sum by (cluster, service) (
                sextant:source_requests:increase30s{source="spans", side="service", quantity="requests"}
                unless on (cluster, namespace, environment, service) sextant:collector_requests:rate5m
              ),
          "source", "spans", "", "")
          # end
      - record: sextant:request_failures:ratio30s
        expr: |
          max by (cluster, namespace, environment, workload, service) (clamp_max(
            (
              sextant:request_failures:increase30s
              unless sextant:request_failures:increase30s < on (cluster, namespace, environment, service) group_left () 0.1 * 30 * sextant:service_unsampled:rate30m
            )
            / (sum by (cluster, namespace, environment, workload, service, source, side) (sextant:source_requests:increase30s{quantity="requests"} or -sextant:source_requests:increase30s{quantity="unknown"}) > 0),
          1))

      - alert: ServiceOutage
        # With a scrape each minute, every other half minute is empty. Thin traffic may then have few failures in the first sample, so
        # a later one without any success is enough. A wait that a user has added lasts through the empty halves.
        expr: |
          (
            sextant:request_failures:ratio30s > 0.5 # threshold
            and sextant:request_failures:ratio30s * (1 - max by (cluster, namespace, environment, workload, service) (sextant:request_failures:increase30s) ^ -0.5) > 0.42
            and (
                 sextant:request_failures:ratio30s offset 30s * (1 - max by (cluster, namespace, environment, workload, service) (sextant:request_failures:increase30s offset 30s) ^ -0.5) > 0.42
              or sextant:request_failures:ratio30s offset 1m * (1 - max by (cluster, namespace, environment, workload, service) (sextant:request_failures:increase30s offset 1m) ^ -0.5) > 0.42
              or sextant:request_failures:ratio30s > 0.99 and max by (cluster, namespace, environment, workload, service) (sextant:request_failures:increase30s) >= 5
                 and max_over_time(sextant:request_failures:ratio30s[2m] offset 30s) > 0.1
            )
            or last_over_time(sextant:request_failures:ratio30s[50s]) > 0.5 # threshold
            and on (cluster, namespace, environment, workload, service) ALERTS{alertname="ServiceOutage", alertstate="pending"}
          )
          unless on (cluster, namespace, workload) ALERTS{alertname="WorkloadCrashLooping", alertstate="firing", severity="critical"}
          unless on (cluster, namespace, environment, service) ALERTS{alertname="ServiceFailing", alertstate="firing"}
        # It outlasts ServiceErrors, which would otherwise page after the recovery if this alert inhibits it.
        keep_firing_for: 12m
        labels: {severity: critical}
        annotations:
          summary: 'Most requests to {{ $labels.service }} fail'
          description: 'The service {{ $labels.service }} fails {{ $value | humanizePercentage }} of its requests.'
          runbook_url: '{{ $externalURL }}/runbooks/ServiceOutage'

      - alert: ServiceFailing
        # Three half minutes must add up to more than a total outage of 20 seconds can cause, and the outer two must have failures.
        # Five minutes understate a new fault, so the value is that of the last half minute with samples, if it had enough failures.
        expr: |
          (
            sextant:request_failures:ratio30s
            and (sextant:request_failures:ratio30s * (1 - max by (cluster, namespace, environment, workload, service) (sextant:request_failures:increase30s) ^ -0.5) > 0.03)
              + (sextant:request_failures:ratio30s offset 1m * (1 - max by (cluster, namespace, environment, workload, service) (sextant:request_failures:increase30s offset 1m) ^ -0.5) > 0.03)
              + fill_right (0) sextant:request_failures:ratio30s offset 30s * (1 - max by (cluster, namespace, environment, workload, service) (sextant:request_failures:increase30s offset 30s) ^ -0.5) > 0.7
            or last_over_time(sextant:request_failures:ratio30s[90s]) and sextant:request_failures_lasting:ratio5m
              and max by (cluster, namespace, environment, workload, service) (last_over_time(sextant:request_failures:increase30s[90s])) >= 20
            or sextant:request_failures_lasting:ratio5m
          ) > 0 # threshold
          unless on (cluster, namespace, workload) ALERTS{alertname="WorkloadCrashLooping", alertstate="firing", severity="critical"}
          unless on (cluster, namespace, environment, service) ALERTS{alertname="ServiceOutage", alertstate="firing"}
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'Many requests to {{ $labels.service }} fail'
          description: 'The service {{ $labels.service }} fails {{ $value | humanizePercentage }} of its requests.'
          runbook_url: '{{ $externalURL }}/runbooks/ServiceFailing'

  # It reads all buckets again, and no alert waits for it.
  - name: latency-by-outcome
    interval: 3m
    rules:
      # insert latency by outcome

  - name: saturation
    rules:
      - alert: WorkloadCPUThrottled
        # Only periods in which a container runs are counted, so one that is mostly idle would have a high share too.
        expr: |
          group by (cluster, namespace, workload) (
            sextant:pod_workload:info{workload_type!="job"} and on (cluster, namespace, pod) (
                rate(container_cpu_cfs_throttled_periods_total{container!=""}[5m])
              / (rate(container_cpu_cfs_periods_total{container!=""}[5m]) > 5) > 0.5 # threshold
            )
          )
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.workload }} is at its CPU limit'
          description: 'A busy container of {{ $labels.namespace }}/{{ $labels.workload }} is throttled more than half of the time.'
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadCPUThrottled'

      - alert: WorkloadMemoryNearLimit
        # The working set would include cached files, which the kernel can drop.
        expr: |
          group by (cluster, namespace, workload) (
            sextant:pod_workload:info and on (cluster, namespace, pod) (
                max by (cluster, namespace, pod, container) (container_memory_rss{container!=""})
              / max by (cluster, namespace, pod, container) (kube_pod_container_resource_limits{resource="memory"} > 0) > 0.9 # threshold
            )
          )
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.workload }} is near its memory limit'
          description: >-
            A container of {{ $labels.namespace }}/{{ $labels.workload }} uses more than 90% of its memory limit, and is killed if it
            reaches it.
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadMemoryNearLimit'
