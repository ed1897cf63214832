evaluation_interval: 10s
group_eval_order: [requests, latency-by-outcome, services, outages, saturation]
tests:
  - name: outages that begin after one minute
    interval: 15s
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="web", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+90x4 360x9}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="web", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: _x4 0+90x10}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="quiet", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+2x4 8x9}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="quiet", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: _x4 0+2x10}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="partly", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+60x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="partly", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: _x4 0+40x10}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="burst", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+90x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="burst", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: _x4 0 5000x9}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="down", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+90x4 360x9}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="down"}', values: 0+90x14}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="down"}', values: 0x3 0+90x10}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="never-served"}', values: 0+90x14}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="never-served"}', values: 0x3 0+90x10}
    alert_rule_test:
      - {eval_time: 90s, alertname: ServiceOutage, exp_alerts: []}
      - eval_time: 130s
        alertname: ServiceOutage
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: down, workload: down, severity: critical}
            exp_annotations:
              summary: Most requests to down fail
              description: The service down fails 100% of its requests.
              runbook_url: http://sextant/runbooks/ServiceOutage
          - exp_labels: {cluster: eu, namespace: shop, service: quiet, workload: quiet, severity: critical}
            exp_annotations:
              summary: Most requests to quiet fail
              description: The service quiet fails 100% of its requests.
              runbook_url: http://sextant/runbooks/ServiceOutage
          - exp_labels: {cluster: eu, namespace: shop, service: web, workload: web, severity: critical}
            exp_annotations:
              summary: Most requests to web fail
              description: The service web fails 100% of its requests.
              runbook_url: http://sextant/runbooks/ServiceOutage

  - name: unknown outcomes are no successes
    interval: 15s
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="broker", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="broker", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+10x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="broker", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNKNOWN"}', values: 0+60x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="us", namespace="shop", service="broker", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+30x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="us", namespace="shop", service="broker", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+70x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="codeless", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNKNOWN"}', values: 0+100x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="codeless", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+1x14}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="codeless"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="codeless"}', values: 0+40x14}
      - {series: 'traces_service_graph_request_unknown_total{client="a", server_cluster="eu", server_namespace="shop", server="codeless"}', values: 0+60x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cache", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNKNOWN"}', values: 0+70x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cache", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+30x14}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="cache"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="cache"}', values: 0+70x14}
    alert_rule_test:
      - eval_time: 130s
        alertname: ServiceOutage
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: broker, workload: broker, severity: critical}
            exp_annotations:
              summary: Most requests to broker fail
              description: The service broker fails 75% of its requests.
              runbook_url: http://sextant/runbooks/ServiceOutage
          - exp_labels: {cluster: eu, namespace: shop, service: codeless, workload: codeless, severity: critical}
            exp_annotations:
              summary: Most requests to codeless fail
              description: The service codeless fails 100% of its requests.
              runbook_url: http://sextant/runbooks/ServiceOutage
