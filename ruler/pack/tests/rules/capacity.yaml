rule_files: [../../rules/capacity.yaml, ../../rules/infrastructure.yaml]
evaluation_interval: 1m
group_eval_order: [nodes, volumes, hosts, capacity]
tests:
  - name: file systems that are low or filling, unlike a read-only one and one with a new large file
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'node_filesystem_avail_bytes{cluster="eu", node="a", mountpoint="/full"}', values: 20x60}
      - {series: 'node_filesystem_size_bytes{cluster="eu", node="a", mountpoint="/full"}', values: 1000x60}
      - {series: 'node_filesystem_avail_bytes{cluster="eu", node="a", mountpoint="/low"}', values: 40x60}
      - {series: 'node_filesystem_size_bytes{cluster="eu", node="a", mountpoint="/low"}', values: 1000x60}
      - {series: 'node_filesystem_avail_bytes{cluster="eu", node="a", mountpoint="/growing"}', values: 150-0.5x60}
      - {series: 'node_filesystem_size_bytes{cluster="eu", node="a", mountpoint="/growing"}', values: 1000x60}
      - {series: 'node_filesystem_avail_bytes{cluster="eu", node="a", mountpoint="/racing"}', values: 110-1x60}
      - {series: 'node_filesystem_size_bytes{cluster="eu", node="a", mountpoint="/racing"}', values: 1000x60}
      - {series: 'node_filesystem_avail_bytes{cluster="eu", node="a", mountpoint="/steady"}', values: 100x60}
      - {series: 'node_filesystem_size_bytes{cluster="eu", node="a", mountpoint="/steady"}', values: 1000x60}
      - {series: 'node_filesystem_avail_bytes{cluster="eu", node="a", mountpoint="/jumped"}', values: 300x20 120x39}
      - {series: 'node_filesystem_size_bytes{cluster="eu", node="a", mountpoint="/jumped"}', values: 1000x60}
      - {series: 'node_filesystem_avail_bytes{cluster="eu", node="a", mountpoint="/image"}', values: 0x60}
      - {series: 'node_filesystem_size_bytes{cluster="eu", node="a", mountpoint="/image"}', values: 1000x60}
      - {series: 'node_filesystem_readonly{cluster="eu", node="a", mountpoint="/image"}', values: 1x60}
      - {series: 'node_filesystem_files_free{cluster="eu", node="a", mountpoint="/inodes"}', values: 4x60}
      - {series: 'node_filesystem_files{cluster="eu", node="a", mountpoint="/inodes"}', values: 100x60}
    alert_rule_test:
      - {eval_time: 28m, alertname: NodeFilesystemAlmostFull, exp_alerts: []}
      - {eval_time: 28m, alertname: NodeFilesystemFillingUp, exp_alerts: []}
      - eval_time: 30m
        alertname: NodeFilesystemAlmostFull
        exp_alerts:
          - exp_labels: {cluster: eu, node: a, mountpoint: /full, severity: critical}
            exp_annotations:
              summary: /full of a is almost full
              description: The file system has 2% of its space or inodes left, and is nearly full or will be within four hours.
              runbook_url: http://sextant/runbooks/NodeFilesystemAlmostFull
      - eval_time: 30m
        alertname: NodeFilesystemFillingUp
        exp_alerts:
          - exp_labels: {cluster: eu, node: a, mountpoint: /low, severity: warning}
            exp_annotations:
              summary: /low of a is filling up
              description: The file system has 4% of its space or inodes left, and is nearly full or will be within a day.
              runbook_url: http://sextant/runbooks/NodeFilesystemFillingUp
          - exp_labels: {cluster: eu, node: a, mountpoint: /inodes, severity: warning}
            exp_annotations:
              summary: /inodes of a is filling up
              description: The file system has 4% of its space or inodes left, and is nearly full or will be within a day.
              runbook_url: http://sextant/runbooks/NodeFilesystemFillingUp
    promql_expr_test:
      - expr: group by (severity, mountpoint) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{severity="critical", mountpoint="/full"}', value: 1}
          - {labels: '{severity="critical", mountpoint="/racing"}', value: 1}
          - {labels: '{severity="warning", mountpoint="/low"}', value: 1}
          - {labels: '{severity="warning", mountpoint="/inodes"}', value: 1}
          - {labels: '{severity="warning", mountpoint="/growing"}', value: 1}

  - name: memory, clocks, kernel tables, interfaces and arrays
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'node_memory_MemAvailable_bytes{cluster="eu", node="a"}', values: 5x20}
      - {series: 'node_memory_MemTotal_bytes{cluster="eu", node="a"}', values: 100x20}
      - {series: 'node_memory_MemAvailable_bytes{cluster="eu", node="b"}', values: 20x20}
      - {series: 'node_memory_MemTotal_bytes{cluster="eu", node="b"}', values: 100x20}
      - {series: 'node_vmstat_pgmajfault{cluster="eu", node="b"}', values: 0+60000x20}
      - {series: 'node_memory_MemAvailable_bytes{cluster="eu", node="c"}', values: 20x20}
      - {series: 'node_memory_MemTotal_bytes{cluster="eu", node="c"}', values: 100x20}
      - {series: 'node_timex_offset_seconds{cluster="eu", node="a"}', values: -2x20}
      - {series: 'node_timex_offset_seconds{cluster="eu", node="c"}', values: 0.001x20}
      - {series: 'node_timex_sync_status{cluster="eu", node="b"}', values: 0x20}
      - {series: 'node_timex_maxerror_seconds{cluster="eu", node="b"}', values: 16x20}
      - {series: 'node_nf_conntrack_entries{cluster="eu", node="a"}', values: 80x20}
      - {series: 'node_nf_conntrack_entries_limit{cluster="eu", node="a"}', values: 100x20}
      - {series: 'node_filefd_allocated{cluster="eu", node="a"}', values: 10x20}
      - {series: 'node_filefd_maximum{cluster="eu", node="a"}', values: 100x20}
      - {series: 'node_network_receive_errs_total{cluster="eu", node="a", device="eth0"}', values: 0+5x20}
      - {series: 'node_network_receive_packets_total{cluster="eu", node="a", device="eth0"}', values: 0+100x20}
      - {series: 'node_network_receive_errs_total{cluster="eu", node="a", device="eth1"}', values: 0x20}
      - {series: 'node_network_receive_packets_total{cluster="eu", node="a", device="eth1"}', values: 0x20}
      - {series: 'node_bonding_active{cluster="eu", node="a", master="bond0"}', values: 1x20}
      - {series: 'node_bonding_slaves{cluster="eu", node="a", master="bond0"}', values: 2x20}
      - {series: 'node_md_disks_required{cluster="eu", node="a", device="md0"}', values: 2x20}
      - {series: 'node_md_disks{cluster="eu", node="a", device="md0", state="active"}', values: 1x20}
      - {series: 'kube_node_status_condition{cluster="eu", node="a", condition="Ready", status="true"}', values: 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0}
    alert_rule_test:
      - {eval_time: 2m, alertname: NodeMemorySaturated, exp_alerts: []}
      - {eval_time: 2m, alertname: NodeClockWrong, exp_alerts: []}
      - {eval_time: 2m, alertname: NodeKernelTableFull, exp_alerts: []}
      - {eval_time: 2m, alertname: NodeNetworkFaulty, exp_alerts: []}
      - {eval_time: 2m, alertname: NodeRAIDDegraded, exp_alerts: []}
      - {eval_time: 2m, alertname: NodeFlapping, exp_alerts: []}
      - eval_time: 18m
        alertname: NodeMemorySaturated
        exp_alerts:
          - exp_labels: {cluster: eu, node: a, severity: warning}
            exp_annotations:
              summary: a is short of memory
              description: 95% of its memory is in use. It has little left, or keeps reading pages back from disk.
              runbook_url: http://sextant/runbooks/NodeMemorySaturated
          - exp_labels: {cluster: eu, node: b, severity: warning}
            exp_annotations:
              summary: b is short of memory
              description: 80% of its memory is in use. It has little left, or keeps reading pages back from disk.
              runbook_url: http://sextant/runbooks/NodeMemorySaturated
      - eval_time: 18m
        alertname: NodeClockWrong
        exp_alerts:
          - exp_labels: {cluster: eu, node: a, severity: warning}
            exp_annotations:
              summary: The clock of a is wrong
              description: The clock is not synchronised, or is off by 2s.
              runbook_url: http://sextant/runbooks/NodeClockWrong
          - exp_labels: {cluster: eu, node: b, severity: warning}
            exp_annotations:
              summary: The clock of b is wrong
              description: The clock is not synchronised, or is off by 16s.
              runbook_url: http://sextant/runbooks/NodeClockWrong
      - eval_time: 18m
        alertname: NodeKernelTableFull
        exp_alerts:
          - exp_labels: {cluster: eu, node: a, table: connections, severity: warning}
            exp_annotations:
              summary: a is near its limit of connections
              description: The kernel has used 80% of its table of connections. At 100%, new ones fail.
              runbook_url: http://sextant/runbooks/NodeKernelTableFull
      - eval_time: 18m
        alertname: NodeNetworkFaulty
        exp_alerts:
          - exp_labels: {cluster: eu, node: a, device: eth0, severity: warning}
            exp_annotations:
              summary: Interface eth0 of a is faulty
              description: The interface damages packets, keeps going down, or is a bond that has lost a link.
              runbook_url: http://sextant/runbooks/NodeNetworkFaulty
          - exp_labels: {cluster: eu, node: a, device: bond0, severity: warning}
            exp_annotations:
              summary: Interface bond0 of a is faulty
              description: The interface damages packets, keeps going down, or is a bond that has lost a link.
              runbook_url: http://sextant/runbooks/NodeNetworkFaulty
      - eval_time: 18m
        alertname: NodeRAIDDegraded
        exp_alerts:
          - exp_labels: {cluster: eu, node: a, device: md0, severity: critical}
            exp_annotations:
              summary: The array md0 of a is degraded
              description: The array lacks 1 of its disks.
              runbook_url: http://sextant/runbooks/NodeRAIDDegraded
      - eval_time: 14m
        alertname: NodeFlapping
        exp_alerts:
          - exp_labels: {cluster: eu, node: a, severity: warning}
            exp_annotations:
              summary: Node a keeps losing its readiness
              description: The readiness of node a has changed 14 times in 15 minutes.
              runbook_url: http://sextant/runbooks/NodeFlapping

  - name: quotas, autoscalers, budgets and volumes
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_resourcequota{cluster="eu", namespace="shop", resourcequota="q", resource="requests.cpu", type="used"}', values: 19x20}
      - {series: 'kube_resourcequota{cluster="eu", namespace="shop", resourcequota="q", resource="requests.cpu", type="hard"}', values: 20x20}
      - {series: 'kube_resourcequota{cluster="eu", namespace="shop", resourcequota="q", resource="requests.memory", type="used"}', values: 10x20}
      - {series: 'kube_resourcequota{cluster="eu", namespace="shop", resourcequota="q", resource="requests.memory", type="hard"}', values: 20x20}
      - {series: 'kube_resourcequota{cluster="eu", namespace="shop", resourcequota="q", resource="services.loadbalancers", type="used"}', values: 1x20}
      - {series: 'kube_resourcequota{cluster="eu", namespace="shop", resourcequota="q", resource="services.loadbalancers", type="hard"}', values: 1x20}
      - {series: 'kube_resourcequota{cluster="eu", namespace="shop", resourcequota="q", resource="secrets", type="used"}', values: 3x20}
      - {series: 'kube_resourcequota{cluster="eu", namespace="shop", resourcequota="q", resource="secrets", type="hard"}', values: 2x20}
      - {series: 'kube_horizontalpodautoscaler_status_current_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="full"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_status_desired_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="full"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_spec_min_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="full"}', values: 1x20}
      - {series: 'kube_horizontalpodautoscaler_spec_max_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="full"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_status_current_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="fixed"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_status_desired_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="fixed"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_spec_min_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="fixed"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_spec_max_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="fixed"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_status_current_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="behind"}', values: 2x20}
      - {series: 'kube_horizontalpodautoscaler_status_desired_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="behind"}', values: 4x20}
      - {series: 'kube_horizontalpodautoscaler_spec_min_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="behind"}', values: 1x20}
      - {series: 'kube_horizontalpodautoscaler_spec_max_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="behind"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_status_current_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="fine"}', values: 3x20}
      - {series: 'kube_horizontalpodautoscaler_status_desired_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="fine"}', values: 3x20}
      - {series: 'kube_horizontalpodautoscaler_spec_min_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="fine"}', values: 1x20}
      - {series: 'kube_horizontalpodautoscaler_spec_max_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="fine"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_status_current_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="blind"}', values: 2x20}
      - {series: 'kube_horizontalpodautoscaler_status_desired_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="blind"}', values: 2x20}
      - {series: 'kube_horizontalpodautoscaler_spec_min_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="blind"}', values: 1x20}
      - {series: 'kube_horizontalpodautoscaler_spec_max_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="blind"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_status_current_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="resting"}', values: 0x20}
      - {series: 'kube_horizontalpodautoscaler_status_desired_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="resting"}', values: 0x20}
      - {series: 'kube_horizontalpodautoscaler_spec_min_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="resting"}', values: 1x20}
      - {series: 'kube_horizontalpodautoscaler_spec_max_replicas{cluster="eu", namespace="shop", horizontalpodautoscaler="resting"}', values: 5x20}
      - {series: 'kube_horizontalpodautoscaler_status_condition{cluster="eu", namespace="shop", horizontalpodautoscaler="blind", condition="ScalingActive", status="false"}', values: 1x20}
      - {series: 'kube_horizontalpodautoscaler_status_condition{cluster="eu", namespace="shop", horizontalpodautoscaler="resting", condition="ScalingActive", status="false"}', values: 1x20}
      - {series: 'kube_poddisruptionbudget_status_desired_healthy{cluster="eu", namespace="shop", poddisruptionbudget="db"}', values: 3x20}
      - {series: 'kube_poddisruptionbudget_status_current_healthy{cluster="eu", namespace="shop", poddisruptionbudget="db"}', values: 2x20}
      - {series: 'kube_poddisruptionbudget_status_desired_healthy{cluster="eu", namespace="fine", poddisruptionbudget="db"}', values: 2x20}
      - {series: 'kube_poddisruptionbudget_status_current_healthy{cluster="eu", namespace="fine", poddisruptionbudget="db"}', values: 3x20}
      - {series: 'kube_poddisruptionbudget_status_desired_healthy{cluster="eu", namespace="explained", poddisruptionbudget="db"}', values: 3x20}
      - {series: 'kube_poddisruptionbudget_status_current_healthy{cluster="eu", namespace="explained", poddisruptionbudget="db"}', values: 2x20}
      - {series: 'ALERTS{cluster="eu", namespace="explained", alertname="WorkloadPodsPending", alertstate="firing"}', values: 1x20}
      - {series: 'kube_persistentvolume_status_phase{cluster="eu", persistentvolume="pv", phase="Failed"}', values: 1x20}
      - {series: 'kubelet_volume_stats_available_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="data"}', values: 1x20}
      - {series: 'kubelet_volume_stats_capacity_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="data"}', values: 100x20}
    alert_rule_test:
      - {eval_time: 0m, alertname: QuotaAlmostFull, exp_alerts: []}
      - {eval_time: 0m, alertname: AutoscalerAtMaximum, exp_alerts: []}
      - {eval_time: 0m, alertname: AutoscalerStuck, exp_alerts: []}
      - {eval_time: 0m, alertname: DisruptionBudgetUnmet, exp_alerts: []}
      - {eval_time: 0m, alertname: VolumeFailed, exp_alerts: []}
      - {eval_time: 0m, alertname: VolumeAlmostFull, exp_alerts: []}
      - eval_time: 20m
        alertname: QuotaAlmostFull
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, resourcequota: q, resource: requests.cpu, severity: warning}
            exp_annotations:
              summary: The quota of requests.cpu in shop is almost used up
              description: The namespace uses 95% of the requests.cpu that q allows, so rollouts and new pods may be refused.
              runbook_url: http://sextant/runbooks/QuotaAlmostFull
          - exp_labels: {cluster: eu, namespace: shop, resourcequota: q, resource: secrets, severity: warning}
            exp_annotations:
              summary: The quota of secrets in shop is almost used up
              description: The namespace uses 150% of the secrets that q allows, so rollouts and new pods may be refused.
              runbook_url: http://sextant/runbooks/QuotaAlmostFull
      - eval_time: 20m
        alertname: AutoscalerAtMaximum
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, horizontalpodautoscaler: full, severity: warning}
            exp_annotations:
              summary: The autoscaler shop/full is at its maximum
              description: It has 5 pods, and cannot add one if the load grows.
              runbook_url: http://sextant/runbooks/AutoscalerAtMaximum
      - eval_time: 20m
        alertname: AutoscalerStuck
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, horizontalpodautoscaler: behind, severity: warning}
            exp_annotations:
              summary: The autoscaler shop/behind does not scale
              description: It cannot read its metrics, or does not get the number of pods that it wants.
              runbook_url: http://sextant/runbooks/AutoscalerStuck
          - exp_labels: {cluster: eu, namespace: shop, horizontalpodautoscaler: blind, severity: warning}
            exp_annotations:
              summary: The autoscaler shop/blind does not scale
              description: It cannot read its metrics, or does not get the number of pods that it wants.
              runbook_url: http://sextant/runbooks/AutoscalerStuck
      - eval_time: 20m
        alertname: DisruptionBudgetUnmet
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, poddisruptionbudget: db, severity: warning}
            exp_annotations:
              summary: The budget shop/db lacks healthy pods
              description: It needs 1 more, and no node with one of its pods can be drained until then.
              runbook_url: http://sextant/runbooks/DisruptionBudgetUnmet
      - eval_time: 20m
        alertname: VolumeFailed
        exp_alerts:
          - exp_labels: {cluster: eu, persistentvolume: pv, severity: warning}
            exp_annotations:
              summary: Volume pv has failed
              description: The PersistentVolume pv could not be provisioned or reclaimed.
              runbook_url: http://sextant/runbooks/VolumeFailed
      - eval_time: 20m
        alertname: VolumeAlmostFull
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, persistentvolumeclaim: data, severity: critical}
            exp_annotations:
              summary: Volume shop/data is almost full
              description: The volume of shop/data has 1% of its space or inodes left.
              runbook_url: http://sextant/runbooks/VolumeAlmostFull
      - {eval_time: 20m, alertname: VolumeFillingUp, exp_alerts: []}
