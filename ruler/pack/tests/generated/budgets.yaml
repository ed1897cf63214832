evaluation_interval: 1m
group_eval_order: [requests, latency-by-outcome, objective-targets, objective-alerts]
tests:
  - name: with two requests a minute, only the fifth failure pages
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="one", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+2x40}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="one", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0x9 1x30}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="one", service="one", slo="availability"}', values: 0.999x40}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="four", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+2x40}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="four", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0x9 1+1x3 4x26}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="four", service="four", slo="availability"}', values: 0.999x40}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="five", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+2x40}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="five", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0x9 1+1x4 5x25}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="five", service="five", slo="availability"}', values: 0.999x40}
    promql_expr_test:
      - eval_time: 40m
        expr: count by (service) (count_over_time(ALERTS{alertname="ErrorBudgetBurningFast", alertstate="firing"}[40m]))
        exp_samples:
          - {labels: '{service="five"}', value: 1}
      - eval_time: 40m
        expr: count(max_over_time(sextant:slo_burn:rate1h[40m]) > 14.4)
        exp_samples:
          - {value: 3}
