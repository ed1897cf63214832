evaluation_interval: 30s
group_eval_order: [requests, latency-by-outcome, services, outages, objective-targets, objective-alerts]
tests:
  - name: harm that begins after five minutes
    interval: 30s
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+300x10 3180+180x15}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: _x10 0+120x16}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="fifth", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+300x10 3240+240x15}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="fifth", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: _x10 0+60x16}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="slow", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+300x26}
      - {series: 'traces_spanmetrics_latency_sum{cluster="eu", namespace="shop", service="slow", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+60x10 1200+600x15}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="still-fast", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+300x26}
      - {series: 'traces_spanmetrics_latency_sum{cluster="eu", namespace="shop", service="still-fast", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+15x10 300+150x15}
    alert_rule_test:
      - {eval_time: 6m, alertname: ServiceFailing, exp_alerts: []}
      - {eval_time: 6m, alertname: ServiceVerySlow, exp_alerts: []}
      - eval_time: 6m30s
        alertname: ServiceFailing
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: cart, workload: cart, severity: critical}
            exp_annotations:
              summary: Many requests to cart fail
              description: The service cart fails 40% of its requests.
              runbook_url: http://sextant/runbooks/ServiceFailing
      - eval_time: 11m
        alertname: ServiceVerySlow
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: slow, workload: slow, severity: critical}
            exp_annotations:
              summary: slow has become very slow
              description: The requests to slow took 2s on average in the last five minutes, several times as long as usual.
              runbook_url: http://sextant/runbooks/ServiceVerySlow
    promql_expr_test:
      - eval_time: 13m
        expr: count by (alertname, service) (count_over_time(ALERTS{alertstate="firing"}[13m]))
        exp_samples:
          - {labels: '{alertname="ServiceFailing", service="cart"}', value: 1}
          - {labels: '{alertname="ServiceFailing", service="fifth"}', value: 1}
          - {labels: '{alertname="ServiceVerySlow", service="slow"}', value: 1}

  - name: the successes that a service's own metrics miss do not raise its share of failures
    interval: 30s
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+99x20}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="sampled", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+1x20}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="sampled"}', values: 0+1000x20}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="sampled"}', values: 0+10x20}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="unreported", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+990x4 stale}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="unreported"}', values: 0+1000x20}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="unreported"}', values: 0+10x20}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="down", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+990x4 stale}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="down"}', values: 0+1000x20}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="down"}', values: 0x3 0+1000x16}
    promql_expr_test:
      - eval_time: 9m
        expr: sum by (service) (round(100 * sextant:request_failures:ratio5m))
        exp_samples:
          - {labels: '{service="sampled"}', value: 1}
          - {labels: '{service="unreported"}', value: 1}
          - {labels: '{service="down"}', value: 100}

  - name: failures that outlast an outage page for their objective
    interval: 1m
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+600x2 1200x1 1782+582x22}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0x2 600 1200 1218+18x22}
      - {series: 'kube_deployment_objective{cluster="eu", namespace="shop", workload="cart", service="cart", slo="availability"}', values: 0.999x27}
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="ServiceOutage"}', value: 1}
      - eval_time: 26m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="ErrorBudgetBurningFast"}', value: 1}

  - name: a workload with only the Collector's metrics pages, although its namesake in another namespace has spans
    interval: 20s
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="staging", service="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+20x12}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", namespace="shop", service_name="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="api-0", workload="api"}', values: 1x12}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (namespace) (ALERTS{alertname="ServiceOutage", alertstate="firing"})
        exp_samples: [{labels: '{namespace="shop"}', value: 1}]

  - name: what is sampled in one environment does not excuse the failures of another
    interval: 30s
    input_series:
      - {series: 'traces_spanmetrics_calls_total{environment="production", service="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30000x10}
      - {series: 'traces_spanmetrics_unsampled_total{environment="production", service="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+29700x10}
      - {series: 'traces_spanmetrics_calls_total{environment="production", service="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x10}
      - {series: 'traces_spanmetrics_calls_total{environment="staging", service="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x10}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (environment) (ALERTS{alertname="ServiceOutage", alertstate="firing"})
        exp_samples: [{labels: '{environment="staging"}', value: 1}]
      - eval_time: 5m
        expr: count by (environment) (sextant:request_failures_notable:ratio5m > 0.05)
        exp_samples: [{labels: '{environment="staging"}', value: 1}]
      # Users' rules may join the series like this.
      - eval_time: 5m
        expr: count by (environment) (sextant:service_errors:rate5m < ignoring (workload) group_left 0.025 * sextant:service_unsampled:rate30m)
        exp_samples: [{labels: '{environment="production"}', value: 1}]

  - name: the Collector's metrics of one environment or namespace neither excuse nor hide the failures of another
    interval: 30s
    input_series:
      # Production is sampled and healthy, and staging fails.
      - {series: 'traces_spanmetrics_calls_total{environment="production", service="both", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+10x12}
      - {series: 'traces_spanmetrics_calls_total{environment="production", service="both", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'traces_span_metrics_calls_total{deployment_environment_name="production", service_name="both", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30000x12}
      - {series: 'traces_span_metrics_calls_total{deployment_environment_name="production", service_name="both", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'traces_spanmetrics_calls_total{environment="staging", service="both", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x12}
      - {series: 'traces_span_metrics_calls_total{deployment_environment_name="staging", service_name="both", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x12}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="production", service="placed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+10x12}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="production", service="placed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", namespace="production", service_name="placed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30000x12}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", namespace="production", service_name="placed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="staging", service="placed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x12}
      - {series: 'traces_span_metrics_calls_total{deployment_environment_name="production", service_name="untraced", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30000x12}
      - {series: 'traces_span_metrics_calls_total{deployment_environment_name="production", service_name="untraced", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'traces_spanmetrics_calls_total{environment="staging", service="untraced", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x12}
      - {series: 'traces_spanmetrics_calls_total{environment="production", service="collected", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30x12}
      - {series: 'traces_span_metrics_calls_total{deployment_environment_name="staging", service_name="collected", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x12}
      # These are sampled and healthy too, but only one side names the environment.
      - {series: 'traces_spanmetrics_calls_total{environment="production", service="unnamed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+10x12}
      - {series: 'traces_spanmetrics_calls_total{environment="production", service="unnamed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'traces_span_metrics_calls_total{service_name="unnamed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30000x12}
      - {series: 'traces_span_metrics_calls_total{service_name="unnamed", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="production", service="named", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+10x12}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="production", service="named", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", deployment_environment_name="production", service_name="named", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30000x12}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", deployment_environment_name="production", service_name="named", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x12}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (namespace, environment, service) (ALERTS{alertname="ServiceOutage", alertstate="firing"})
        exp_samples:
          - {labels: '{environment="staging", service="both"}', value: 1}
          - {labels: '{namespace="staging", service="placed"}', value: 1}
          - {labels: '{environment="staging", service="untraced"}', value: 1}
          - {labels: '{environment="staging", service="collected"}', value: 1}
      - eval_time: 5m
        expr: count by (namespace, environment, service) (sextant:request_failures_notable:ratio5m > 0.05)
        exp_samples:
          - {labels: '{environment="staging", service="both"}', value: 1}
          - {labels: '{namespace="staging", service="placed"}', value: 1}
          - {labels: '{environment="staging", service="untraced"}', value: 1}
          - {labels: '{environment="staging", service="collected"}', value: 1}

  - name: the Collector's metrics without a namespace excuse the first spans of a sampler that keeps only failures
    interval: 30s
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: _x4 0+30x8}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", service_name="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30000x12}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", service_name="api", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0x4 30+30x7}
    promql_expr_test:
      - {eval_time: 5m, expr: 'last_over_time(sextant:request_failures:increase30s{source="spans"}[5m]) or ALERTS', exp_samples: []}
