# One set of request series for each workload, from whichever metrics count its requests (ADR 57). Failures have no sample while there are none.
# Comments that begin with `if` or `insert` adapt a template to a tenant; see src/render.rs. `/api/v1/rules` shows the result.
groups:
  - name: requests
    interval: 1m
    rules:
      # insert lookups
      # insert counts
      - record: sextant:request_latency_seconds:mean5m
        expr: |
          sum by (cluster, namespace, environment, workload, service) (
            sextant:source_requests:rate5m{quantity="seconds"}
            and on (cluster, namespace, environment, workload, source, side) sextant:request_source:info == 1
          )
          / (sum by (cluster, namespace, environment, workload, service) (
            sextant:source_requests:rate5m{quantity="requests"}
            and on (cluster, namespace, environment, workload, source, side) sextant:request_source:info == 1
            and ignoring (quantity, status_code) sextant:source_requests:rate5m{quantity="seconds"}
          ) > 0)
      # The classic buckets of spans are the most numerous series. A ruler reads them only while `sextant:request_without_native:info` has a result.
      # insert percentiles
      # Requests with an unknown outcome must not pass for successes.
      - record: sextant:request_failures:ratio5m
        expr: |
          (sextant:request_failures:rate5m or 0 * sextant:requests:rate5m)
          / (sextant:requests:rate5m - fill_right (0) sextant:request_unknown:rate5m > 1e-9)
      # The same, if enough requests fail for an alert. A window may happen to have all failures and no sampled success.
      # The Collector's metrics that are no candidate can still show that spans were sampled, and that few requests fail.
      # They lack the right namespace or environment, so they apply to all of the service's places that have no such candidate.
      - record: sextant:request_failures_notable:ratio5m
        expr: |
          sextant:request_failures:ratio5m and sextant:request_failures:rate5m * 300 > 4.99
          unless sextant:request_failures:rate5m < on (cluster, namespace, environment, service) group_left () 0.025 * sextant:service_unsampled:rate30m
          # if collector
          unless (
            sextant:requests:rate5m unless ignoring (workload) sextant:collector_requests:rate5m
            and on (cluster, service)
              sum by (cluster, service) (sextant:collector_outcomes:rate5m unless ignoring (status_code) sextant:collector_requests:rate5m)
              > 1.5 * sum by (cluster, service) (sextant:requests:rate5m unless ignoring (workload) sextant:collector_requests:rate5m)
              > 20 * sum by (cluster, service) (
                sextant:collector_outcomes:rate5m{status_code="STATUS_CODE_ERROR"} unless ignoring (status_code) sextant:collector_requests:rate5m
              )
          )
          # end
      # What ServiceFailing cannot see within a half minute: thin traffic, and smaller shares. Failures must keep coming for three minutes,
      # and exceed 15% by two standard deviations. It then lasts for as long as ServiceErrors would.
      - record: sextant:request_failures_lasting:ratio5m
        expr: |
          sextant:request_failures_notable:ratio5m > 0.05 and on (cluster, namespace, environment, workload, service) (
            sextant:request_failures_notable:ratio5m * (1 - 2 / sqrt(300 * sextant:request_failures:rate5m)) > 0.15
              and sextant:request_failures:rate5m > 1.1 * sextant:request_failures:rate5m offset 1m
              and sextant:request_failures:ratio5m offset 2m > 0.02
              unless on (cluster, namespace, service) ALERTS{alertname="ErrorBudgetBurningFast", alertstate="firing", slo="availability"}
            or ALERTS{alertname="ServiceFailing"}
          )

      # insert events

      - alert: ServiceVerySlow
        # The mean, since many frameworks have no buckets. It must have risen in the last minute and before the last two, so that one burst
        # does not fire. That rise also tells the present latency before it fills the window.
        # A far greater rise needs a minute less, since a stall of 20 seconds cannot raise the mean of five minutes to 2 seconds.
        # A few long requests raise the mean too. So the 95th percentile must be 1.5 times the mean, or rise half as much, unless it is at the last bound.
        # Without a percentile of 60 requests, it takes more than two requests can cause: three rises, or 13 minutes. The last two rises
        # are of the total time, since fewer requests also raise the mean, and the first one must not be tiny beside them.
        # The lower quartile of an hour soon includes the incident, so the last lines keep the alert.
        expr: |
          (
            sextant:request_latency_seconds:mean5m > 4.5 * quantile_over_time(0.25, sextant:request_latency_seconds:mean5m[1h])
            and sextant:requests:rate5m * 300 >= 30
            and (
              sextant:request_latency_seconds:mean5m > 1.1 * sextant:request_latency_seconds:mean5m offset 1m
                and sextant:request_latency_seconds:mean5m offset 2m > 1.5 * quantile_over_time(0.25, sextant:request_latency_seconds:mean5m[1h])
                and (
                  2.5 * (sextant:request_latency_seconds:mean5m - sextant:request_latency_seconds:mean5m offset 2m) > 0.75
                  or sextant:service_latency_seconds:p95_5m > 1
                )
              or sextant:request_latency_seconds:mean5m > 20 * quantile_over_time(0.25, sextant:request_latency_seconds:mean5m[1h]) > 2
                and sextant:request_latency_seconds:mean5m > 1.1 * sextant:request_latency_seconds:mean5m offset 1m
                and sextant:request_latency_seconds:mean5m offset 1m > 1.5 * quantile_over_time(0.25, sextant:request_latency_seconds:mean5m[1h])
              or sextant:request_latency_seconds:mean5m offset 6m > 4.5 * quantile_over_time(0.25, sextant:request_latency_seconds:mean5m[1h])
                and (sextant:request_latency_seconds:mean5m > 1 or sextant:service_latency_seconds:p95_5m > 1)
            )
            and (
              sextant:service_latency_seconds:p95_5m and sextant:requests:rate5m * 300 >= 60
              or sextant:request_latency_seconds:mean5m * sextant:requests:rate5m
                  > 1.1 * sextant:request_latency_seconds:mean5m offset 1m * sextant:requests:rate5m offset 1m
                and sextant:request_latency_seconds:mean5m offset 1m * sextant:requests:rate5m offset 1m
                  > 1.1 * sextant:request_latency_seconds:mean5m offset 2m * sextant:requests:rate5m offset 2m
                and sextant:request_latency_seconds:mean5m offset 2m > 0.05 * sextant:request_latency_seconds:mean5m
                  > 1.5 * quantile_over_time(0.25, sextant:request_latency_seconds:mean5m[1h])
              or min_over_time(sextant:request_latency_seconds:mean5m[13m]) > 4.5 * quantile_over_time(0.25, sextant:request_latency_seconds:mean5m[1h])
            )
            unless (
              sextant:service_latency_seconds:p95_5m < 16 < 1.5 * sextant:request_latency_seconds:mean5m
              and sextant:service_latency_seconds:p95_5m / quantile_over_time(0.25, sextant:service_latency_seconds:p95_5m[1h])
                < 0.5 * sextant:request_latency_seconds:mean5m / quantile_over_time(0.25, sextant:request_latency_seconds:mean5m[1h])
              # if scraped
              unless sextant:service_latency_seconds:p95_5m >= histogram_quantile(1,
                sum by (cluster, namespace, environment, workload, service, le) (sextant:request_latency_bucket:rate5m))
              # end
            )
            or sextant:request_latency_seconds:mean5m > 0.5 * max_over_time(sextant:request_latency_seconds:mean5m[1h])
              and on (cluster, namespace, environment, workload, service) ALERTS_FOR_STATE{alertname="ServiceVerySlow"} > time() - 6 * 3600
          ) > 0 # threshold
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing", severity="critical"}[3m])
          unless on (cluster, namespace, environment, service)
            ALERTS{alertname=~"ServiceOutage|ServiceFailing|ErrorBudgetBurningFast", alertstate="firing", slo!="availability"}
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.service }} has become very slow'
          description: >-
            The requests to {{ $labels.service }} took {{ $value | humanizeDuration }} on average in the last five minutes, several times
            as long as usual.
          runbook_url: '{{ $externalURL }}/runbooks/ServiceVerySlow'
