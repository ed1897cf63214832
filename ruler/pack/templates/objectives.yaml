# Two objectives for every service, with one set of rules for all of them (ADR 46). events.yaml records their events.
groups:
  - name: objective-targets
    rules:
      # The agent guesses the service name of a workload's spans. If no requests have that name, the workload's own apply.
      - record: sextant:slo_target:ratio
        expr: |
          max by (cluster, namespace, service, workload, slo) (
            kube_deployment_objective{problem=""} or kube_statefulset_objective{problem=""} or kube_daemonset_objective{problem=""}
          ) and on (cluster, namespace, service) sextant:requests:rate5m
          or on (cluster, namespace, workload, slo) max by (cluster, namespace, workload, slo) (
            kube_deployment_objective{problem=""} or kube_statefulset_objective{problem=""} or kube_daemonset_objective{problem=""}
          ) * on (cluster, namespace, workload) group_left (service) topk by (cluster, namespace, workload) (1, sextant:requests:rate5m ^ 0)
          or on (cluster, namespace, workload, slo) max by (cluster, namespace, service, workload, slo) (
            kube_deployment_objective{problem=""} or kube_statefulset_objective{problem=""} or kube_daemonset_objective{problem=""}
          )
      # The workloads of a service may disagree, but only one bucket can count.
      - record: sextant:slo_own_bound:info
        expr: |
          topk by (cluster, namespace, service) (1, group by (cluster, namespace, service, le) (
            sextant:slo_target:ratio{slo="latency"} * on (cluster, namespace, workload) group_left (le) topk by (cluster, namespace, workload) (1,
                 kube_deployment_objective{le!~"|0.512"}
              or kube_statefulset_objective{le!~"|0.512"}
              or kube_daemonset_objective{le!~"|0.512"}
            )
          ))

      - alert: ObjectiveInvalid
        expr: |
          group by (cluster, namespace, workload, slo, problem) (
               kube_deployment_objective{problem!=""}
            or kube_statefulset_objective{problem!=""}
            or kube_daemonset_objective{problem!=""}
            or label_replace(sextant:slo_target:ratio unless on (cluster, namespace, service, slo) last_over_time(sextant:slo_hours:count30d[3h])
              unless on (cluster, namespace, service, slo) sextant:slo_total:rate5m,
              "problem", "the service $1 has no metrics for it", "service", "(.*)")
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'An objective of {{ $labels.namespace }}/{{ $labels.workload }} has no effect'
          description: 'The annotation sextant.io/objective-{{ $labels.slo }} has no effect: {{ $labels.problem }}.'
          runbook_url: '{{ $externalURL }}/runbooks/ObjectiveInvalid'

  # The events of each hour, so that a period has 720 samples.
  - name: objectives-hourly
    interval: 1h
    # Waits for late samples. The UI knows this value.
    query_offset: 5m
    rules:
      # insert hourly counts
      # insert hourly events
      - record: sextant:slo_total:sum30d
        expr: sum_over_time(sextant:slo_total:increase1h[30d])
      - record: sextant:slo_bad:sum30d
        expr: sum_over_time(sextant:slo_bad:increase1h[30d]) or 0 * sextant:slo_total:sum30d
      - record: sextant:slo_hours:count30d
        expr: count_over_time(sextant:slo_total:increase1h[30d])

  # Only for annotated workloads. A burn rate of 1 spends the budget in exactly 30 days.
  - name: objective-alerts
    interval: 1m
    rules:
      - record: sextant:slo_burn:rate5m
        expr: |
          sextant:slo_bad:rate5m / sextant:slo_total:rate5m
          / ignoring (workload) group_right () (1 - sextant:slo_target:ratio)
      - record: sextant:slo_burn:rate30m
        expr: |
          sum_over_time(sextant:slo_bad:rate5m[30m]) / sum_over_time(sextant:slo_total:rate5m[30m])
          / ignoring (workload) group_right () (1 - sextant:slo_target:ratio)
      - record: sextant:slo_burn:rate1h
        expr: |
          sum_over_time(sextant:slo_bad:rate5m[1h]) / sum_over_time(sextant:slo_total:rate5m[1h])
          / ignoring (workload) group_right () (1 - sextant:slo_target:ratio)
      - record: sextant:slo_burn:rate2h
        expr: |
          sum_over_time(sextant:slo_bad:rate5m[2h]) / sum_over_time(sextant:slo_total:rate5m[2h])
          / ignoring (workload) group_right () (1 - sextant:slo_target:ratio)
      - record: sextant:slo_burn:rate6h
        expr: |
          sum_over_time(sextant:slo_bad:rate5m[6h]) / sum_over_time(sextant:slo_total:rate5m[6h])
          / ignoring (workload) group_right () (1 - sextant:slo_target:ratio)
      - record: sextant:slo_burn:rate1d
        expr: |
          sum_over_time(sextant:slo_bad:increase1h[1d]) / sum_over_time(sextant:slo_total:increase1h[1d])
          / ignoring (workload) group_right () (1 - sextant:slo_target:ratio)
      - record: sextant:slo_burn:rate3d
        expr: |
          sum_over_time(sextant:slo_bad:increase1h[3d]) / sum_over_time(sextant:slo_total:increase1h[3d])
          / ignoring (workload) group_right () (1 - sextant:slo_target:ratio)

      - alert: ErrorBudgetBurningFast
        # With thin traffic, one request exceeds any rate. So the long window needs five bad ones. Rates undercount the first of a counter.
        # An incident that has paged still fills each short window after it ends, but what goes on failing must page again.
        expr: |
          (
            sextant:slo_burn:rate1h > 14.4 and sextant:slo_burn:rate5m > 14.4
              and on (cluster, namespace, service, slo) 60 * sum_over_time(sextant:slo_bad:rate5m[1h]) > 4.25
            or sextant:slo_burn:rate6h > 6 and sextant:slo_burn:rate30m > 6
              and on (cluster, namespace, service, slo) 60 * sum_over_time(sextant:slo_bad:rate5m[6h]) > 4.25
              unless on (cluster, namespace, service) max_over_time(ALERTS{alertname=~"ServiceOutage|ServiceFailing", alertstate="firing"}[40m])
              unless on (cluster, namespace, service, slo)
                label_replace(max_over_time(ALERTS{alertname="ServiceVerySlow", alertstate="firing"}[40m]), "slo", "latency", "", "")
          )
          unless on (cluster, namespace, service) max_over_time(ALERTS{alertname=~"ServiceOutage|ServiceFailing", alertstate="firing"}[5m])
          unless on (cluster, namespace, service, slo)
            label_replace(max_over_time(ALERTS{alertname="ServiceVerySlow", alertstate="firing"}[5m]), "slo", "latency", "", "")
        # The alerts about services are faster if the harm is great.
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.service }} spends its {{ $labels.slo }} budget within days'
          description: 'The service {{ $labels.service }} spends its {{ $labels.slo }} budget {{ $value | printf "%.1f" }} times as fast as it may.'
          runbook_url: '{{ $externalURL }}/runbooks/ErrorBudgetBurningFast'

      - alert: ErrorBudgetBurning
        expr: |
          (sextant:slo_burn:rate1d > 3 and sextant:slo_burn:rate2h > 3 or sextant:slo_burn:rate3d > 1 and sextant:slo_burn:rate6h > 1)
          unless on (cluster, namespace, service) max_over_time(ALERTS{alertname=~"ServiceOutage|ServiceFailing", alertstate="firing"}[40m])
          unless on (cluster, namespace, service, slo)
            label_replace(max_over_time(ALERTS{alertname="ServiceVerySlow", alertstate="firing"}[40m]), "slo", "latency", "", "")
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.service }} is set to miss its {{ $labels.slo }} objective'
          description: 'The service {{ $labels.service }} spends its {{ $labels.slo }} budget {{ $value | printf "%.1f" }} times as fast as it may.'
          runbook_url: '{{ $externalURL }}/runbooks/ErrorBudgetBurning'
