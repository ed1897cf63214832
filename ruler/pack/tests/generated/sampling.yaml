evaluation_interval: 20s
group_eval_order: [requests, latency-by-outcome, services, outages, saturation]
tests:
  - name: after 15 minutes, no success is sampled, by chance or because there is none
    interval: 20s
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="lucky", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+256x45 11520x39}
      - {series: 'traces_spanmetrics_unsampled_total{cluster="eu", namespace="shop", service="lucky", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+255x45 11475x39}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="lucky", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+2x85}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="broken", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+256x45 11520x39}
      - {series: 'traces_spanmetrics_unsampled_total{cluster="eu", namespace="shop", service="broken", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+255x45 11475x39}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="broken", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+2x45 346+256x39}
    alert_rule_test:
      - eval_time: 18m
        alertname: ServiceOutage
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: broken, workload: broken, severity: critical}
            exp_annotations:
              summary: Most requests to broken fail
              description: The service broken fails 100% of its requests.
              runbook_url: http://sextant/runbooks/ServiceOutage
    promql_expr_test:
      - {eval_time: 28m, expr: 'count by (service) (ALERTS{severity="critical"})', exp_samples: [{labels: '{service="broken"}', value: 2}]}

  - name: the Collector's metrics replace those of spans that were sampled without a threshold
    interval: 20s
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="web", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+10x18}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="web", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x18}
      - {series: 'traces_span_metrics_calls_total{k8s_cluster_name="eu", k8s_namespace_name="shop", service_name="web", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0 _x2 7440 _x2 14880 _x2 22320 _x2 29760 _x2 37200 _x2 44640}
      - {series: 'traces_span_metrics_calls_total{k8s_cluster_name="eu", k8s_namespace_name="shop", service_name="web", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0 _x2 60 _x2 120 _x2 180 _x2 240 _x2 300 _x2 360}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="bare", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+10x18}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="bare", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x18}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", service_name="bare", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0 _x2 7440 _x2 14880 _x2 22320 _x2 29760 _x2 37200 _x2 44640}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", service_name="bare", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0 _x2 60 _x2 120 _x2 180 _x2 240 _x2 300 _x2 360}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", namespace="shop", service_name="broken", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0 _x2 60 _x2 120 _x2 180 _x2 240 _x2 300 _x2 360}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", namespace="shop", service_name="broken", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0 _x2 180 _x2 360 _x2 540 _x2 720 _x2 900 _x2 1080}
      - {series: 'traces_span_metrics_duration_milliseconds_bucket{k8s_cluster_name="eu", k8s_namespace_name="shop", service_name="web", le="1000", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0 _x2 60 _x2 120 _x2 180 _x2 240 _x2 300 _x2 360}
      - {series: 'traces_span_metrics_duration_milliseconds_bucket{k8s_cluster_name="eu", k8s_namespace_name="shop", service_name="web", le="+Inf", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0 _x2 60 _x2 120 _x2 180 _x2 240 _x2 300 _x2 360}
    alert_rule_test:
      - eval_time: 2m
        alertname: ServiceOutage
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: broken, workload: broken, severity: critical}
            exp_annotations:
              summary: Most requests to broken fail
              description: The service broken fails 75% of its requests.
              runbook_url: http://sextant/runbooks/ServiceOutage
    promql_expr_test:
      - {eval_time: 6m, expr: 'count by (service) (ALERTS)', exp_samples: [{labels: '{service="broken"}', value: 2}]}
      - eval_time: 6m
        expr: round(1000 * sum by (service) (sextant:service_errors:rate5m{service!="bare"} / sextant:service_requests:rate5m))
        exp_samples: [{labels: '{service="web"}', value: 8}, {labels: '{service="broken"}', value: 750}]
      - eval_time: 6m
        expr: round(1000 * sextant:service_latency_seconds:p95_5m)
        exp_samples: [{labels: '{cluster="eu", namespace="shop", service="web", workload="web"}', value: 950}]

  - name: whatever labels the Collector's metrics have, a failing service pages once and in its namespace
    interval: 20s
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="same", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", namespace="shop", service_name="same", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="bare", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", service_name="bare", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="scraped", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", namespace="otel", service_name="scraped", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="nowhere", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_span_metrics_calls_total{service_name="nowhere", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="frozen", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", namespace="shop", service_name="frozen", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+0x27}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="twin", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", service_name="twin", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x27}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="big", service="twin", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+2000x27}
      - {series: 'traces_span_metrics_calls_total{cluster="eu", service_name="twin", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+2000x27}
      - {series: 'traces_spanmetrics_calls_total{cluster="us", namespace="shop", service="nowhere", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+2x27}
    promql_expr_test:
      - eval_time: 80s
        expr: count by (cluster, namespace) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{cluster="eu", namespace="shop"}', value: 6}]
      - eval_time: 9m
        expr: count by (cluster, namespace) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{cluster="eu", namespace="shop"}', value: 12}]
