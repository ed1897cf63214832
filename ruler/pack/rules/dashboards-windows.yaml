# The series that kube-prometheus's Windows dashboards read. They need windows_exporter, scraped as job="kubernetes-windows-exporter".
groups:
  - name: dashboards-windows
    interval: 2m
    rules:
      - record: node:windows_node_num_cpu:sum
        expr: count by (cluster, instance) (windows_cpu_time_total{job="kubernetes-windows-exporter", mode="idle"})
      - record: node:windows_node:sum
        expr: count by (cluster) (node:windows_node_num_cpu:sum)
      - record: node:windows_node_cpu_utilisation:avg1m
        expr: 1 - avg by (cluster, instance) (irate(windows_cpu_time_total{job="kubernetes-windows-exporter", mode="idle"}[5m]))
      - record: sextant:windows_memory_bytes:max
        expr: |
          max by (cluster, instance) (windows_memory_physical_total_bytes{job="kubernetes-windows-exporter"} or windows_os_visible_memory_bytes{job="kubernetes-windows-exporter"})
      - record: ':windows_node_memory_MemTotal_bytes:sum'
        expr: sum by (cluster) (sextant:windows_memory_bytes:max)
      - record: ':windows_node_memory_MemFreeCached_bytes:sum'
        expr: sum by (cluster) (windows_memory_available_bytes{job="kubernetes-windows-exporter"})
      - record: 'node:windows_node_memory_utilisation:'
        expr: |
          1 - max by (cluster, instance) (windows_memory_available_bytes{job="kubernetes-windows-exporter"}) / sextant:windows_memory_bytes:max
      - record: node:windows_node_memory_utilisation:ratio
        expr: |
          node:windows_node_memory_utilisation: * sextant:windows_memory_bytes:max
          / on (cluster) group_left () sum by (cluster) (sextant:windows_memory_bytes:max)
      - record: node:windows_node_memory_totalCached_bytes:sum
        expr: |
          sum by (cluster, instance) ({
            __name__=~"windows_memory_cache_bytes|windows_memory_modified_page_list_bytes|windows_memory_standby_cache_core_bytes|windows_memory_standby_cache_normal_priority_bytes|windows_memory_standby_cache_reserve_bytes",
            job="kubernetes-windows-exporter"})
      - record: node:windows_node_memory_swap_io_pages:irate
        expr: sum by (cluster, instance) (irate(windows_memory_swap_page_operations_total{job="kubernetes-windows-exporter"}[5m]))
      - record: node:windows_node_disk_utilisation:avg_irate
        expr: 1 - avg by (cluster, instance) (irate(windows_logical_disk_idle_seconds_total{job="kubernetes-windows-exporter"}[5m]))
      - record: 'node:windows_node_filesystem_usage:'
        expr: |
          max by (cluster, instance, volume) (
            1 - windows_logical_disk_free_bytes{job="kubernetes-windows-exporter"} / windows_logical_disk_size_bytes{job="kubernetes-windows-exporter"}
          )
      - record: node:windows_node_net_utilisation:sum_irate
        expr: sum by (cluster, instance) (irate(windows_net_bytes_total{job="kubernetes-windows-exporter"}[5m]))
      - record: node:windows_node_net_saturation:sum_irate
        expr: |
          sum by (cluster, instance) (
              irate(windows_net_packets_received_discarded_total{job="kubernetes-windows-exporter"}[5m])
            + irate(windows_net_packets_outbound_discarded_total{job="kubernetes-windows-exporter"}[5m])
          )

      # The exporter knows containers by their ID.
      - record: windows_pod_container_available
        expr: |
          group by (cluster, namespace, pod, container, container_id) (
            kube_pod_container_info{container_id!=""} and on (cluster, container_id) windows_container_available{job="kubernetes-windows-exporter"}
          )
      - record: namespace_pod_container:windows_container_cpu_usage_seconds_total:sum_rate
        expr: |
          sum by (cluster, namespace, pod, container) (
            windows_pod_container_available * on (cluster, container_id) group_left ()
            sum by (cluster, container_id) (rate(windows_container_cpu_usage_seconds_total{job="kubernetes-windows-exporter"}[5m]))
          )
      - record: windows_container_private_working_set_usage
        expr: |
          sum by (cluster, namespace, pod, container) (
            windows_pod_container_available * on (cluster, container_id) group_left ()
            sum by (cluster, container_id) (windows_container_memory_usage_private_working_set_bytes{job="kubernetes-windows-exporter"})
          )
      - record: windows_container_network_received_bytes_total
        expr: |
          sum by (cluster, namespace, pod, container) (
            windows_pod_container_available * on (cluster, container_id) group_left ()
            sum by (cluster, container_id) (windows_container_network_receive_bytes_total{job="kubernetes-windows-exporter"})
          )
      - record: windows_container_network_transmitted_bytes_total
        expr: |
          sum by (cluster, namespace, pod, container) (
            windows_pod_container_available * on (cluster, container_id) group_left ()
            sum by (cluster, container_id) (windows_container_network_transmit_bytes_total{job="kubernetes-windows-exporter"})
          )
      - record: kube_pod_windows_container_resource_cpu_cores_request
        expr: |
          max by (cluster, namespace, pod, container) (kube_pod_container_resource_requests{resource="cpu"})
          and on (cluster, namespace, pod, container) windows_pod_container_available
      - record: kube_pod_windows_container_resource_cpu_cores_limit
        expr: |
          max by (cluster, namespace, pod, container) (kube_pod_container_resource_limits{resource="cpu"})
          and on (cluster, namespace, pod, container) windows_pod_container_available
      - record: kube_pod_windows_container_resource_memory_request
        expr: |
          max by (cluster, namespace, pod, container) (kube_pod_container_resource_requests{resource="memory"})
          and on (cluster, namespace, pod, container) windows_pod_container_available
      - record: kube_pod_windows_container_resource_memory_limit
        expr: |
          max by (cluster, namespace, pod, container) (kube_pod_container_resource_limits{resource="memory"})
          and on (cluster, namespace, pod, container) windows_pod_container_available
