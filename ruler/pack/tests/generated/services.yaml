evaluation_interval: 1m
group_eval_order: [requests, latency-by-outcome, services, outages, saturation]
tests:
  - name: errors
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+90x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+10x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="few", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+96x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="few", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+4x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="caller", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+90x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="caller", span_kind="SPAN_KIND_CLIENT", status_code="STATUS_CODE_ERROR"}', values: 0+90x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="burst", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+100x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="burst", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0 500x6}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="crashing", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+10x7}
      - {series: 'ALERTS{alertname="WorkloadCrashLooping", alertstate="firing", severity="critical", cluster="eu", namespace="shop", workload="crashing"}', values: 1x7}
    alert_rule_test:
      - {eval_time: 6m, alertname: ServiceErrors, exp_alerts: []}
      - eval_time: 7m
        alertname: ServiceErrors
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: cart, workload: cart, severity: critical}
            exp_annotations:
              summary: Requests to cart fail
              description: The service cart fails 10% of its requests.
              runbook_url: http://sextant/runbooks/ServiceErrors

  - name: unknown outcomes do not dilute errors
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+90x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+10x7}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNKNOWN"}', values: 0+900x7}
    alert_rule_test:
      - eval_time: 7m
        alertname: ServiceErrors
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: cart, workload: cart, severity: critical}
            exp_annotations:
              summary: Requests to cart fail
              description: The service cart fails 10% of its requests.
              runbook_url: http://sextant/runbooks/ServiceErrors

  - name: latency
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+60x27}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", le="0.128"}', values: 0+60x15 900x11}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", le="1.024"}', values: 0+60x27}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", le="+Inf"}', values: 0+60x27}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="always-slow", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+60x27}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="always-slow", span_kind="SPAN_KIND_SERVER", le="0.128"}', values: 0x27}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="always-slow", span_kind="SPAN_KIND_SERVER", le="1.024"}', values: 0+60x27}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="always-slow", span_kind="SPAN_KIND_SERVER", le="+Inf"}', values: 0+60x27}
    alert_rule_test:
      - {eval_time: 20m, alertname: ServiceSlow, exp_alerts: []}
      - eval_time: 27m
        alertname: ServiceSlow
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: cart, workload: cart, severity: warning}
            exp_annotations:
              summary: cart is slower than usual
              description: The 95th percentile of the latency of cart is 979.2ms, over three times its usual value.
              runbook_url: http://sextant/runbooks/ServiceSlow

  - name: traffic
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+600x61 stale}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="halved", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+600x60 36300+300x16}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="brief", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: _x50 0+600x10 stale}
    alert_rule_test:
      - {eval_time: 70m, alertname: ServiceTrafficDropped, exp_alerts: []}
      - eval_time: 76m
        alertname: ServiceTrafficDropped
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: cart, workload: cart, severity: info}
            exp_annotations:
              summary: cart has lost its traffic
              description: The service cart gets less than a tenth of its usual 10 requests per second.
              runbook_url: http://sextant/runbooks/ServiceTrafficDropped

  - name: saturation
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="busy", workload="busy", workload_type="barepod"}', values: 1x16}
      - {series: 'container_cpu_cfs_periods_total{cluster="eu", namespace="shop", pod="busy", container="app"}', values: 0+600x21}
      - {series: 'container_cpu_cfs_throttled_periods_total{cluster="eu", namespace="shop", pod="busy", container="app"}', values: 0+400x21}
      - {series: 'container_memory_rss{cluster="eu", namespace="shop", pod="busy", container="app"}', values: 95x21}
      - {series: 'kube_pod_container_resource_limits{cluster="eu", namespace="shop", pod="busy", container="app", resource="memory"}', values: 100x21}
      - {series: 'kube_pod_container_resource_limits{cluster="eu", namespace="shop", pod="busy", container="app", resource="memory", instance="other"}', values: 100x21}
      - {series: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="idle", workload="idle", workload_type="barepod"}', values: 1x16}
      - {series: 'container_cpu_cfs_periods_total{cluster="eu", namespace="shop", pod="idle", container="app"}', values: 0+60x21}
      - {series: 'container_cpu_cfs_throttled_periods_total{cluster="eu", namespace="shop", pod="idle", container="app"}', values: 0+50x21}
      - {series: 'container_memory_rss{cluster="eu", namespace="shop", pod="idle", container="app"}', values: 89x21}
      - {series: 'kube_pod_container_resource_limits{cluster="eu", namespace="shop", pod="idle", container="app", resource="memory"}', values: 100x21}
    alert_rule_test:
      - {eval_time: 14m, alertname: WorkloadCPUThrottled, exp_alerts: []}
      - {eval_time: 14m, alertname: WorkloadMemoryNearLimit, exp_alerts: []}
      - eval_time: 18m
        alertname: WorkloadCPUThrottled
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: busy, severity: warning}
            exp_annotations:
              summary: shop/busy is at its CPU limit
              description: A busy container of shop/busy is throttled more than half of the time.
              runbook_url: http://sextant/runbooks/WorkloadCPUThrottled
      - eval_time: 18m
        alertname: WorkloadMemoryNearLimit
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: busy, severity: warning}
            exp_annotations:
              summary: shop/busy is near its memory limit
              description: A container of shop/busy uses more than 90% of its memory limit, and is killed if it reaches it.
              runbook_url: http://sextant/runbooks/WorkloadMemoryNearLimit

  - name: limits
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="names", span_name="_OTHER"}', values: 0+9x12}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="past", span_name="_OTHER"}', values: 0 9x11}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="quiet", span_name="GET"}', values: 0+9x12}
      - {series: 'traces_spanmetrics_calls_total{metric_overflow="true"}', values: 0+9x12}
      - {series: 'traces_service_graph_request_total{client="_OTHER", server_cluster="eu", server_namespace="called"}', values: 0+9x12}
      - {series: 'traces_service_graph_request_total{client="_OTHER", client_cluster="eu", client_namespace="caller"}', values: 0+9x12}
    alert_rule_test:
      - {eval_time: 9m, alertname: SpanMetricsLimited, exp_alerts: []}
      - eval_time: 12m
        alertname: SpanMetricsLimited
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: names, severity: warning}
            exp_annotations:
              summary: Span metrics are losing detail
              description: There are too many span names, services or edges in names, so some count together.
              runbook_url: http://sextant/runbooks/SpanMetricsLimited
          - exp_labels: {cluster: eu, namespace: called, severity: warning}
            exp_annotations:
              summary: Span metrics are losing detail
              description: There are too many span names, services or edges in called, so some count together.
              runbook_url: http://sextant/runbooks/SpanMetricsLimited
          - exp_labels: {cluster: eu, namespace: caller, severity: warning}
            exp_annotations:
              summary: Span metrics are losing detail
              description: There are too many span names, services or edges in caller, so some count together.
              runbook_url: http://sextant/runbooks/SpanMetricsLimited
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Span metrics are losing detail
              description: There are too many span names, services or edges, so some count together.
              runbook_url: http://sextant/runbooks/SpanMetricsLimited

  - name: callers speak for a service whose own outcomes are unknown
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="codeless", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNKNOWN"}', values: 0+20x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="codeless", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+80x14}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="codeless"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="codeless"}', values: 0+20x14}
      - {series: 'traces_service_graph_request_errors_total{client="a", server_cluster="eu", server_namespace="shop", server="codeless", reason="_OTHER"}', values: 0+20x14}
      - {series: 'traces_spanmetrics_estimated_calls_total{cluster="eu", namespace="shop", service="java", span_kind="SPAN_KIND_SERVER"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="java"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="java"}', values: 0+20x14}
      - {series: 'traces_service_graph_request_errors_total{client="a", server_cluster="eu", server_namespace="shop", server="java", reason="503"}', values: 0+20x14}
      - {series: 'traces_spanmetrics_calls_total{cluster="us", namespace="shop", service="java", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_UNSET"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="us", server_namespace="shop", server="java"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="us", server_namespace="shop", server="java"}', values: 0+20x14}
      - {series: 'traces_service_graph_request_errors_total{client="a", server_cluster="us", server_namespace="shop", server="java", reason="503"}', values: 0+20x14}
      - {series: 'traces_spanmetrics_estimated_calls_total{cluster="eu", namespace="shop", service="picky", span_kind="SPAN_KIND_SERVER"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_total{client="a", server_cluster="eu", server_namespace="shop", server="picky"}', values: 0+100x14}
      - {series: 'traces_service_graph_request_failed_total{client="a", server_cluster="eu", server_namespace="shop", server="picky"}', values: 0+40x14}
      - {series: 'traces_service_graph_request_errors_total{client="a", server_cluster="eu", server_namespace="shop", server="picky", reason="404"}', values: 0+20x14}
      - {series: 'traces_service_graph_request_errors_total{client="a", server_cluster="eu", server_namespace="shop", server="picky", reason="NOT_FOUND"}', values: 0+20x14}
    alert_rule_test:
      - {eval_time: 6m, alertname: ServiceCallersSeeErrors, exp_alerts: []}
      - {eval_time: 7m, alertname: ServiceErrors, exp_alerts: []}
      - eval_time: 7m
        alertname: ServiceCallersSeeErrors
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, service: codeless, workload: codeless, severity: warning}
            exp_annotations:
              summary: Calls to codeless fail
              description: 20% of the calls to codeless fail, and its own metrics cannot tell why.
              runbook_url: http://sextant/runbooks/ServiceCallersSeeErrors
          - exp_labels: {cluster: eu, namespace: shop, service: java, workload: java, severity: warning}
            exp_annotations:
              summary: Calls to java fail
              description: 20% of the calls to java fail, and its own metrics cannot tell why.
              runbook_url: http://sextant/runbooks/ServiceCallersSeeErrors

  - name: latency by outcome
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+10x5}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+900x5}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="1"}', values: 0x5}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="2"}', values: 0+10x5}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK", le="+Inf"}', values: 0+10x5}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR", le="1"}', values: 0+900x5}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR", le="2"}', values: 0+900x5}
      - {series: 'traces_spanmetrics_latency_bucket{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR", le="+Inf"}', values: 0+900x5}
    promql_expr_test:
      - eval_time: 5m
        expr: round(100 * sum by (outcome) (sextant:service_latency_seconds_by_outcome:p95_5m))
        exp_samples:
          - {labels: '{outcome="success"}', value: 195}
          - {labels: '{outcome="failure"}', value: 95}

  - name: an objective replaces ServiceErrors
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+80x10}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="cart", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x10}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="web", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_OK"}', values: 0+80x10}
      - {series: 'traces_spanmetrics_calls_total{cluster="eu", namespace="shop", service="web", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}', values: 0+20x10}
      - {series: 'sextant:slo_target:ratio{cluster="eu", namespace="shop", service="cart", slo="availability"}', values: 0.99x10}
      - {series: 'sextant:slo_target:ratio{cluster="eu", namespace="shop", service="web", slo="latency"}', values: 0.99x10}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (service) (ALERTS{alertname="ServiceErrors"})
        exp_samples:
          - {labels: '{service="web"}', value: 1}
