evaluation_interval: 1m
group_eval_order: [requests, latency-by-outcome, objective-targets, objectives-hourly, objective-alerts]
tests:
  - name: each bad request counts once
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="burst", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+100x65}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="burst", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0x5 70x59}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="burst", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNKNOWN"}', values: 0+9x65}
      - {series: 'traces_service_graph_request_total{server_cluster="eu", server_namespace="shop", server="burst"}', values: 0+200x65}
      - {series: 'traces_service_graph_request_failed_total{server_cluster="eu", server_namespace="shop", server="burst"}', values: 0x5 70x59}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="down", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+100x20 2000x14 stale}
      - {series: 'traces_service_graph_request_total{server_cluster="eu", server_namespace="shop", server="down"}', values: 0+100x65}
      - {series: 'traces_service_graph_request_failed_total{server_cluster="eu", server_namespace="shop", server="down"}', values: 0x19 0+100x45}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="misused", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+100x65}
      - {series: 'traces_service_graph_request_total{server_cluster="eu", server_namespace="shop", server="misused"}', values: 0+100x65}
      - {series: 'traces_service_graph_request_failed_total{server_cluster="eu", server_namespace="shop", server="misused"}', values: 0+30x65}
      - {series: 'traces_service_graph_request_errors_total{server_cluster="eu", server_namespace="shop", server="misused", reason="404"}', values: 0+20x65}
      - {series: 'traces_service_graph_request_total{server_cluster="eu", server_namespace="shop", server="untraced"}', values: 0+100x65}
      - {series: 'traces_service_graph_request_failed_total{server_cluster="eu", server_namespace="shop", server="untraced"}', values: 0+100x65}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="restarted", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0x9 10x19 0x9 49x25}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="usual", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="0.256"}', values: 0+90x65}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="usual", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="0.512"}', values: 0+98x65}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="usual", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="+Inf"}', values: 0+100x65}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="strict", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="0.256"}', values: 0+90x65}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="strict", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="0.512"}', values: 0+98x65}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="strict", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="+Inf"}', values: 0+100x65}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+10x65}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+4x65}
      - {series: 'traces_span_metrics_calls_total{k8s_cluster_name="eu", k8s_namespace_name="shop", service_name="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+995x65}
      - {series: 'traces_span_metrics_calls_total{k8s_cluster_name="eu", k8s_namespace_name="shop", service_name="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+5x65}
      - {series: 'traces_span_metrics_calls_total{k8s_cluster_name="us", k8s_namespace_name="shop", service_name="burst", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+999x65}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="strict-v1", service="strict", slo="latency", le="0.256"}', values: 0.9x65}
    promql_expr_test:
      - eval_time: 70m
        expr: round(sum by (service) (sextant:slo_bad:increase1h offset 5m))
        exp_samples:
          - {labels: '{service="burst"}', value: 70}
          - {labels: '{service="sampled"}', value: 300}
          - {labels: '{service="down"}', value: 4500}
          - {labels: '{service="restarted"}', value: 59}
          - {labels: '{service="usual"}', value: 120}
          - {labels: '{service="strict"}', value: 600}
      - eval_time: 70m
        expr: round(sum by (service) (sextant:slo_total:increase1h{cluster="eu", service!="down"} offset 5m))
        exp_samples:
          - {labels: '{service="burst"}', value: 6070}
          - {labels: '{service="sampled"}', value: 60000}
          - {labels: '{service="misused"}', value: 6000}
          - {labels: '{service="restarted"}', value: 59}
          - {labels: '{service="usual"}', value: 6000}
          - {labels: '{service="strict"}', value: 6000}
      - eval_time: 65m
        expr: round(60 * sum by (service) (sextant:slo_bad:rate5m))
        exp_samples:
          - {labels: '{service="down"}', value: 100}
          - {labels: '{service="sampled"}', value: 5}
          - {labels: '{service="usual"}', value: 2}
          - {labels: '{service="strict"}', value: 10}

  - name: only annotated workloads alert
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="fast", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+80x20 1700+100x39}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="fast", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x20 400x39}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="slow", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+98x60}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="slow", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+2x60}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="default", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+50x60}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="default", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+50x60}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="blip", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+1000x60}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="blip", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0x17 150x42}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+10x65}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+4x65}
      - {series: 'traces_span_metrics_calls_total{k8s_cluster_name="eu", k8s_namespace_name="shop", service_name="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+995x65}
      - {series: 'traces_span_metrics_calls_total{k8s_cluster_name="eu", k8s_namespace_name="shop", service_name="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+5x65}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="sampled", service="sampled", slo="availability"}', values: 0.99x60}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="fast-v1", service="fast", slo="availability"}', values: 0.99x60}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="slow-v1", service="slow", slo="availability"}', values: 0.99x60}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="blip-v1", service="blip", slo="availability"}', values: 0.99x60}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="typo-v1", service="typo", slo="latency", problem="it is wrong"}', values: 0x60}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="untraced-v1", service="untraced", slo="latency"}', values: 0.9x60}
    alert_rule_test:
      - {eval_time: 0m, alertname: ErrorBudgetBurning, exp_alerts: []}
      - {eval_time: 14m, alertname: ObjectiveInvalid, exp_alerts: []}
      - {eval_time: 45m, alertname: ErrorBudgetBurningFast, exp_alerts: []}
      - eval_time: 20m
        alertname: ErrorBudgetBurningFast
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: fast, workload: fast-v1, slo: availability, severity: critical}
            exp_annotations:
              summary: fast spends its availability budget within days
              description: 'The service fast spends its availability budget 20.0 times as fast as it may.'
              runbook_url: http://sextant/runbooks/ErrorBudgetBurningFast
      - eval_time: 20m
        alertname: ErrorBudgetBurning
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: fast, workload: fast-v1, slo: availability, severity: warning}
            exp_annotations:
              summary: fast is set to miss its availability objective
              description: 'The service fast spends its availability budget 20.0 times as fast as it may.'
              runbook_url: http://sextant/runbooks/ErrorBudgetBurning
          - exp_labels: {cluster: eu, namespace: shop, service: slow, workload: slow-v1, slo: availability, severity: warning}
            exp_annotations:
              summary: slow is set to miss its availability objective
              description: 'The service slow spends its availability budget 2.0 times as fast as it may.'
              runbook_url: http://sextant/runbooks/ErrorBudgetBurning
      - eval_time: 20m
        alertname: ObjectiveInvalid
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: typo-v1, slo: latency, problem: it is wrong, severity: warning}
            exp_annotations:
              summary: An objective of shop/typo-v1 has no effect
              description: 'The annotation sextant.io/objective-latency has no effect: it is wrong.'
              runbook_url: http://sextant/runbooks/ObjectiveInvalid
          - exp_labels: {cluster: eu, namespace: shop, workload: untraced-v1, slo: latency, problem: the service untraced has no metrics for it, severity: warning}
            exp_annotations:
              summary: An objective of shop/untraced-v1 has no effect
              description: 'The annotation sextant.io/objective-latency has no effect: the service untraced has no metrics for it.'
              runbook_url: http://sextant/runbooks/ObjectiveInvalid
