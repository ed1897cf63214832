rule_files: [../../rules/dashboards.yaml, ../../rules/dashboards-windows.yaml]
evaluation_interval: 1m
group_eval_order: [dashboards-containers, dashboards-nodes, dashboards-api-server, dashboards-windows]
tests:
  - name: sums count each container once, and skip finished pods
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'container_cpu_usage_seconds_total{cluster="eu", job="kubelet", metrics_path="/metrics/cadvisor", node="a", namespace="shop", pod="web", container="app", id="1"}', values: 0+30x5}
      - {series: 'container_cpu_usage_seconds_total{cluster="eu", job="kubelet", metrics_path="/metrics/cadvisor", node="a", namespace="shop", pod="web", container="app", id="1", instance="other"}', values: 0+30x5}
      - {series: 'container_cpu_usage_seconds_total{cluster="eu", job="kubelet", metrics_path="/metrics/cadvisor", node="a", namespace="shop", pod="web", id="pod"}', values: 0+30x5}
      - {series: 'kube_pod_container_resource_requests{cluster="eu", namespace="shop", pod="web", container="app", resource="cpu"}', values: 2x5}
      - {series: 'kube_pod_container_resource_requests{cluster="eu", namespace="shop", pod="web", container="app", resource="cpu", instance="other"}', values: 2x5}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="web", phase="Running"}', values: 1x5}
      - {series: 'kube_pod_container_resource_requests{cluster="eu", namespace="shop", pod="done", container="app", resource="cpu"}', values: 4x5}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="done", phase="Running"}', values: 0x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="node-exporter", instance="a", cpu="0", mode="idle"}', values: 0+30x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="node-exporter", instance="a", cpu="0", mode="user"}', values: 0+30x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="node-exporter", instance="a", cpu="1", mode="idle"}', values: 0+60x5}
      - {series: 'apiserver_request_total{cluster="eu", job="apiserver", verb="GET", code="200"}', values: 0+180x5}
      - {series: 'apiserver_request_total{cluster="eu", job="apiserver", verb="PUT", code="200"}', values: 0+30x5}
      - {series: 'apiserver_request_total{cluster="eu", job="apiserver", verb="PUT", code="500"}', values: 0+30x5}
      - {series: 'windows_memory_physical_total_bytes{cluster="eu", job="kubernetes-windows-exporter", instance="w"}', values: 8x5}
      - {series: 'windows_memory_available_bytes{cluster="eu", job="kubernetes-windows-exporter", instance="w"}', values: 2x5}
      - {series: 'kube_pod_container_info{cluster="eu", namespace="shop", pod="web", container="app", container_id="c"}', values: 1x5}
      - {series: 'windows_container_available{cluster="eu", job="kubernetes-windows-exporter", instance="w", container_id="c"}', values: 1x5}
      - {series: 'windows_container_cpu_usage_seconds_total{cluster="eu", job="kubernetes-windows-exporter", instance="w", container_id="c"}', values: 0+15x5}
    promql_expr_test:
      - eval_time: 5m
        expr: sum by (cluster, node) (node_namespace_pod_container:container_cpu_usage_seconds_total:sum_rate5m)
        exp_samples:
          - {labels: '{cluster="eu", node="a"}', value: 0.5}
      - eval_time: 5m
        expr: sum by (cluster, namespace) (namespace_cpu:kube_pod_container_resource_requests:sum)
        exp_samples:
          - {labels: '{cluster="eu", namespace="shop"}', value: 2}
      - eval_time: 5m
        expr: sum by (cluster) (cluster:node_cpu:ratio_rate5m)
        exp_samples:
          - {labels: '{cluster="eu"}', value: 0.25}
      - eval_time: 5m
        expr: sum by (cluster, verb) (round(apiserver_request:availability30d * 1000))
        exp_samples:
          - {labels: '{cluster="eu", verb="read"}', value: 1000}
          - {labels: '{cluster="eu", verb="write"}', value: 500}
          - {labels: '{cluster="eu", verb="all"}', value: 875}
      - eval_time: 5m
        expr: sum by (cluster, instance) (node:windows_node_memory_utilisation:ratio)
        exp_samples:
          - {labels: '{cluster="eu", instance="w"}', value: 0.75}
      - eval_time: 5m
        expr: sum by (cluster, pod) (namespace_pod_container:windows_container_cpu_usage_seconds_total:sum_rate)
        exp_samples:
          - {labels: '{cluster="eu", pod="web"}', value: 0.25}

  - name: monitors choose other jobs, and totals omit second scrapes and hosts outside the cluster
    interval: 1m
    input_series:
      - {series: 'node_memory_MemAvailable_bytes{cluster="eu", job="node-exporter", instance="a", node="a"}', values: 1x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="node-exporter", instance="a", node="a", mode="idle"}', values: 0+30x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="node-exporter", instance="a", node="a", mode="user"}', values: 0+30x5}
      - {series: 'node_memory_MemAvailable_bytes{cluster="eu", job="hosts", namespace="monitoring", instance="10.0.0.1:9100", node="a"}', values: 1x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="hosts", namespace="monitoring", instance="10.0.0.1:9100", node="a", mode="idle"}', values: 0+30x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="hosts", namespace="monitoring", instance="10.0.0.1:9100", node="a", mode="user"}', values: 0+30x5}
      - {series: 'node_memory_MemAvailable_bytes{cluster="eu", job="hosts", namespace="monitoring", instance="10.0.0.2:9100"}', values: 2x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="hosts", namespace="monitoring", instance="10.0.0.2:9100", mode="idle"}', values: 0+60x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="hosts", namespace="monitoring", instance="10.0.0.2:9100", mode="user"}', values: 0+0x5}
      - {series: 'node_memory_MemAvailable_bytes{cluster="eu", job="outside", instance="db:9100"}', values: 4x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="outside", instance="db:9100", mode="idle"}', values: 0+0x5}
      - {series: 'node_cpu_seconds_total{cluster="eu", job="outside", instance="db:9100", mode="user"}', values: 0+60x5}
      - {series: 'node_memory_MemAvailable_bytes{cluster="us", job="static", instance="10.0.0.3:9100"}', values: 8x5}
      - {series: 'node_cpu_seconds_total{cluster="us", job="static", instance="10.0.0.3:9100", mode="idle"}', values: 0+30x5}
      - {series: 'node_cpu_seconds_total{cluster="us", job="static", instance="10.0.0.3:9100", mode="user"}', values: 0+30x5}
      - {series: 'container_memory_rss{cluster="eu", job="kubelet", metrics_path="/metrics/cadvisor", node="a", pod="web", container="app"}', values: 1x5}
      - {series: 'container_memory_rss{cluster="eu", job="cadvisor", pod="web", container="app"}', values: 1x5}
      - {series: 'container_memory_rss{cluster="eu", job="cadvisor", pod="db", container="app"}', values: 2x5}
      - {series: 'apiserver_request_total{cluster="eu", job="kubernetes", verb="GET", code="200"}', values: 0+60x5}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (job) (instance:node_cpu_utilisation:rate5m{cluster="eu"})
        exp_samples: [{labels: '{job="node-exporter"}', value: 1}, {labels: '{job="hosts"}', value: 2}, {labels: '{job="outside"}', value: 1}]
      - eval_time: 5m
        expr: sum by (cluster) (:node_memory_MemAvailable_bytes:sum)
        exp_samples: [{labels: '{cluster="eu"}', value: 3}, {labels: '{cluster="us"}', value: 8}]
      - eval_time: 5m
        expr: sum by (cluster) (cluster:node_cpu:ratio_rate5m)
        exp_samples: [{labels: '{cluster="eu"}', value: 0.25}, {labels: '{cluster="us"}', value: 0.5}]
      - eval_time: 5m
        expr: sum by (pod) (node_namespace_pod_container:container_memory_rss)
        exp_samples: [{labels: '{pod="web"}', value: 1}, {labels: '{pod="db"}', value: 2}]
      - eval_time: 5m
        expr: sum by (cluster) (code_resource:apiserver_request_total:rate5m)
        exp_samples: [{labels: '{cluster="eu"}', value: 1}]
