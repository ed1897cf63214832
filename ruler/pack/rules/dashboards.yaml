# The series that kube-prometheus's dashboards read, under their names and labels. No alert depends on them.
# A user's monitor chooses the `job`. The usual one comes first, since another job may scrape the same target again.
groups:
  - name: dashboards-containers
    rules:
      - record: namespace_workload_pod:kube_pod_owner:relabel
        expr: topk by (cluster, namespace, pod) (1, sextant:pod_workload:info)
      - record: node_namespace_pod_container:container_cpu_usage_seconds_total:sum_rate5m
        expr: |
          sum by (cluster, node, namespace, pod, container) (max by (cluster, node, namespace, pod, container, id) (
            rate(container_cpu_usage_seconds_total{job="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}[5m])
            or on (cluster, namespace, pod, container) rate(container_cpu_usage_seconds_total{job!="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}[5m])
          ))
      - record: node_namespace_pod_container:container_memory_working_set_bytes
        expr: |
          max by (cluster, node, namespace, pod, container) (
            container_memory_working_set_bytes{job="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}
            or on (cluster, namespace, pod, container) container_memory_working_set_bytes{job!="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}
          )
      - record: node_namespace_pod_container:container_memory_rss
        expr: |
          max by (cluster, node, namespace, pod, container) (
            container_memory_rss{job="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}
            or on (cluster, namespace, pod, container) container_memory_rss{job!="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}
          )
      - record: node_namespace_pod_container:container_memory_cache
        expr: |
          max by (cluster, node, namespace, pod, container) (
            container_memory_cache{job="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}
            or on (cluster, namespace, pod, container) container_memory_cache{job!="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}
          )
      - record: node_namespace_pod_container:container_memory_swap
        expr: |
          max by (cluster, node, namespace, pod, container) (
            container_memory_swap{job="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}
            or on (cluster, namespace, pod, container) container_memory_swap{job!="kubelet", metrics_path=~"|/metrics/cadvisor", container!~"|POD"}
          )
      - record: cluster:namespace:pod_cpu:active:kube_pod_container_resource_requests
        expr: |
          max by (cluster, node, namespace, pod, container) (kube_pod_container_resource_requests{resource="cpu"})
          and on (cluster, namespace, pod) kube_pod_status_phase{phase=~"Pending|Running"} == 1
      - record: namespace_cpu:kube_pod_container_resource_requests:sum
        expr: |
          sum by (cluster, namespace) (max by (cluster, namespace, pod, container) (
            cluster:namespace:pod_cpu:active:kube_pod_container_resource_requests
          ))
      - record: cluster:namespace:pod_cpu:active:kube_pod_container_resource_limits
        expr: |
          max by (cluster, node, namespace, pod, container) (kube_pod_container_resource_limits{resource="cpu"})
          and on (cluster, namespace, pod) kube_pod_status_phase{phase=~"Pending|Running"} == 1
      - record: namespace_cpu:kube_pod_container_resource_limits:sum
        expr: |
          sum by (cluster, namespace) (max by (cluster, namespace, pod, container) (
            cluster:namespace:pod_cpu:active:kube_pod_container_resource_limits
          ))
      - record: cluster:namespace:pod_memory:active:kube_pod_container_resource_requests
        expr: |
          max by (cluster, node, namespace, pod, container) (kube_pod_container_resource_requests{resource="memory"})
          and on (cluster, namespace, pod) kube_pod_status_phase{phase=~"Pending|Running"} == 1
      - record: namespace_memory:kube_pod_container_resource_requests:sum
        expr: |
          sum by (cluster, namespace) (max by (cluster, namespace, pod, container) (
            cluster:namespace:pod_memory:active:kube_pod_container_resource_requests
          ))
      - record: cluster:namespace:pod_memory:active:kube_pod_container_resource_limits
        expr: |
          max by (cluster, node, namespace, pod, container) (kube_pod_container_resource_limits{resource="memory"})
          and on (cluster, namespace, pod) kube_pod_status_phase{phase=~"Pending|Running"} == 1
      - record: namespace_memory:kube_pod_container_resource_limits:sum
        expr: |
          sum by (cluster, namespace) (max by (cluster, namespace, pod, container) (
            cluster:namespace:pod_memory:active:kube_pod_container_resource_limits
          ))

  - name: dashboards-nodes
    rules:
      # The hosts that count towards a cluster's total. A target without a namespace may be outside the cluster.
      - record: sextant:cluster_host:info
        expr: |
          group by (cluster, job, instance) (
            node_cpu_seconds_total{job="node-exporter", mode="idle"}
            or on (cluster, node) node_cpu_seconds_total{job!="node-exporter", namespace!="", mode="idle"}
            or on (cluster) node_cpu_seconds_total{job!="node-exporter", mode="idle"}
          )
      - record: instance:node_num_cpu:sum
        expr: count by (cluster, job, instance) (node_cpu_seconds_total{mode="idle"})
      - record: instance:node_cpu_utilisation:rate5m
        expr: |
          sum by (cluster, job, instance) (rate(node_cpu_seconds_total{mode!~"idle|iowait|steal"}[5m]))
          / on (cluster, job, instance) instance:node_num_cpu:sum
      - record: cluster:node_cpu:ratio_rate5m
        expr: |
          sum by (cluster) (instance:node_cpu_utilisation:rate5m * instance:node_num_cpu:sum and sextant:cluster_host:info)
          / sum by (cluster) (instance:node_num_cpu:sum and sextant:cluster_host:info)
      - record: instance:node_load1_per_cpu:ratio
        expr: max by (cluster, job, instance) (node_load1) / on (cluster, job, instance) instance:node_num_cpu:sum
      - record: ':node_memory_MemAvailable_bytes:sum'
        expr: sum by (cluster) (node_memory_MemAvailable_bytes and on (cluster, job, instance) sextant:cluster_host:info)
      - record: instance:node_memory_utilisation:ratio
        expr: 1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes
      - record: instance:node_vmstat_pgmajfault:rate5m
        expr: rate(node_vmstat_pgmajfault[5m])
      - record: instance_device:node_disk_io_time_seconds:rate5m
        expr: rate(node_disk_io_time_seconds_total{device!~"(loop|z?ram|sr)[0-9]+"}[5m])
      - record: instance_device:node_disk_io_time_weighted_seconds:rate5m
        expr: rate(node_disk_io_time_weighted_seconds_total{device!~"(loop|z?ram|sr)[0-9]+"}[5m])
      - record: instance:node_network_receive_bytes_excluding_lo:rate5m
        expr: sum by (cluster, job, instance) (rate(node_network_receive_bytes_total{device!="lo"}[5m]))
      - record: instance:node_network_receive_drop_excluding_lo:rate5m
        expr: sum by (cluster, job, instance) (rate(node_network_receive_drop_total{device!="lo"}[5m]))
      - record: instance:node_network_transmit_bytes_excluding_lo:rate5m
        expr: sum by (cluster, job, instance) (rate(node_network_transmit_bytes_total{device!="lo"}[5m]))
      - record: instance:node_network_transmit_drop_excluding_lo:rate5m
        expr: sum by (cluster, job, instance) (rate(node_network_transmit_drop_total{device!="lo"}[5m]))
      - record: instance:node_network_receive_bytes_physical:rate5m
        expr: |
          sum by (cluster, job, instance) (rate(node_network_receive_bytes_total{device!~"lo|(veth|cali|lxc|eni|azv|gke).+"}[5m]))
      - record: instance:node_network_receive_drop_physical:rate5m
        expr: |
          sum by (cluster, job, instance) (rate(node_network_receive_drop_total{device!~"lo|(veth|cali|lxc|eni|azv|gke).+"}[5m]))
      - record: instance:node_network_transmit_bytes_physical:rate5m
        expr: |
          sum by (cluster, job, instance) (rate(node_network_transmit_bytes_total{device!~"lo|(veth|cali|lxc|eni|azv|gke).+"}[5m]))
      - record: instance:node_network_transmit_drop_physical:rate5m
        expr: |
          sum by (cluster, job, instance) (rate(node_network_transmit_drop_total{device!~"lo|(veth|cali|lxc|eni|azv|gke).+"}[5m]))

  - name: dashboards-api-server
    rules:
      - record: code_resource:apiserver_request_total:rate5m
        labels: {verb: read}
        expr: sum by (cluster, code, resource) (rate(apiserver_request_total{job=~"apiserver|kubernetes", verb=~"GET|LIST"}[5m]))
      - record: cluster_quantile:apiserver_request_sli_duration_seconds:histogram_quantile
        labels: {verb: read, quantile: "0.99"}
        expr: |
          histogram_quantile(0.99, sum by (cluster, resource, le) (rate(apiserver_request_sli_duration_seconds_bucket{
            job=~"apiserver|kubernetes", verb=~"GET|LIST", subresource=~"|status|scale"}[5m]))) > 0
      - record: code_resource:apiserver_request_total:rate5m
        labels: {verb: write}
        expr: sum by (cluster, code, resource) (rate(apiserver_request_total{job=~"apiserver|kubernetes", verb=~"POST|PUT|PATCH|APPLY|DELETE"}[5m]))
      - record: cluster_quantile:apiserver_request_sli_duration_seconds:histogram_quantile
        labels: {verb: write, quantile: "0.99"}
        expr: |
          histogram_quantile(0.99, sum by (cluster, resource, le) (rate(apiserver_request_sli_duration_seconds_bucket{
            job=~"apiserver|kubernetes", verb=~"POST|PUT|PATCH|APPLY|DELETE", subresource=~"|status|scale"}[5m]))) > 0
      # Only these few series are read over 30 days.
      - record: sextant:apiserver_requests:rate5m
        expr: sum by (cluster, verb, failed) (label_replace(code_resource:apiserver_request_total:rate5m, "failed", "true", "code", "5.."))
      - record: sextant:apiserver_requests:sum30d
        expr: sum_over_time(sextant:apiserver_requests:rate5m[30d])
      - record: apiserver_request:availability30d
        expr: |
          sum by (cluster, verb) (sextant:apiserver_requests:sum30d{failed=""}) / sum by (cluster, verb) (sextant:apiserver_requests:sum30d)
      - record: apiserver_request:availability30d
        labels: {verb: all}
        expr: sum by (cluster) (sextant:apiserver_requests:sum30d{failed=""}) / sum by (cluster) (sextant:apiserver_requests:sum30d)
