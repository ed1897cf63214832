# What runs out or wears slowly. No alert here is urgent to the minute, so the groups run less often.
groups:
  - name: hosts
    interval: 2m
    rules:
      - alert: NodeFilesystemAlmostFull
        # The trend is that of 20 minutes, so one large file does not outlast the wait.
        expr: |
          min by (cluster, instance, node, mountpoint) (
            (
                 node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.03 # threshold
              or node_filesystem_files_free / node_filesystem_files < 0.03 # threshold
              or node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.1
                 and node_filesystem_avail_bytes < 12 * (node_filesystem_avail_bytes offset 20m - node_filesystem_avail_bytes)
              or node_filesystem_files_free / node_filesystem_files < 0.2
                 and node_filesystem_files_free < 12 * (node_filesystem_files_free offset 20m - node_filesystem_files_free)
            ) unless node_filesystem_readonly == 1
          )
        for: 30m
        keep_firing_for: 20m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.mountpoint }} of {{ or $labels.node $labels.instance }} is almost full'
          description: >-
            The file system has {{ $value | humanizePercentage }} of its space or inodes left, and is nearly full or will be within four hours.
          runbook_url: '{{ $externalURL }}/runbooks/NodeFilesystemAlmostFull'

      - alert: NodeFilesystemFillingUp
        expr: |
          min by (cluster, instance, node, mountpoint) (
            (
                 node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.05 # threshold
              or node_filesystem_files_free / node_filesystem_files < 0.05 # threshold
              or node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.15
                 and node_filesystem_avail_bytes < 72 * (node_filesystem_avail_bytes offset 20m - node_filesystem_avail_bytes)
              or node_filesystem_files_free / node_filesystem_files < 0.4
                 and node_filesystem_files_free < 72 * (node_filesystem_files_free offset 20m - node_filesystem_files_free)
            ) unless node_filesystem_readonly == 1
          )
          unless on (cluster, instance, node, mountpoint) ALERTS{alertname="NodeFilesystemAlmostFull", alertstate="firing"}
        for: 30m
        keep_firing_for: 20m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.mountpoint }} of {{ or $labels.node $labels.instance }} is filling up'
          description: >-
            The file system has {{ $value | humanizePercentage }} of its space or inodes left, and is nearly full or will be within a day.
          runbook_url: '{{ $externalURL }}/runbooks/NodeFilesystemFillingUp'

      - alert: NodeMemorySaturated
        expr: |
          max by (cluster, instance, node) (
               1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes > 0.9 # threshold
            or 1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes and rate(node_vmstat_pgmajfault[5m]) > 500
          )
        for: 14m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.node $labels.instance }} is short of memory'
          description: >-
            {{ $value | humanizePercentage }} of its memory is in use. It has little left, or keeps reading pages back from disk.
          runbook_url: '{{ $externalURL }}/runbooks/NodeMemorySaturated'

      - alert: NodeClockWrong
        expr: |
          max by (cluster, instance, node) (
               abs(node_timex_offset_seconds) > 0.05 # threshold
            or node_timex_maxerror_seconds >= 16 and node_timex_sync_status == 0
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The clock of {{ or $labels.node $labels.instance }} is wrong'
          description: >-
            The clock is not synchronised, or is off by {{ $value | humanizeDuration }}.
          runbook_url: '{{ $externalURL }}/runbooks/NodeClockWrong'

      - alert: NodeKernelTableFull
        expr: |
          max by (cluster, instance, node, table) (
               label_replace(node_nf_conntrack_entries / (node_nf_conntrack_entries_limit > 0), "table", "connections", "", "")
            or label_replace(node_filefd_allocated / (node_filefd_maximum > 0), "table", "open files", "", "")
          ) > 0.7 # threshold
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.node $labels.instance }} is near its limit of {{ $labels.table }}'
          description: >-
            The kernel has used {{ $value | humanizePercentage }} of its table of {{ $labels.table }}. At 100%, new ones fail.
          runbook_url: '{{ $externalURL }}/runbooks/NodeKernelTableFull'

      - alert: NodeNetworkFaulty
        expr: |
          group by (cluster, instance, node, device) (
               rate(node_network_receive_errs_total[5m]) / rate(node_network_receive_packets_total[5m]) > 0.01 # threshold
            or rate(node_network_transmit_errs_total[5m]) / rate(node_network_transmit_packets_total[5m]) > 0.01 # threshold
            or changes(node_network_up{device!~"(veth|cali|lxc|tun|tap).*"}[10m]) > 2
            or label_join(node_bonding_active < node_bonding_slaves, "device", "", "master")
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Interface {{ $labels.device }} of {{ or $labels.node $labels.instance }} is faulty'
          description: >-
            The interface damages packets, keeps going down, or is a bond that has lost a link.
          runbook_url: '{{ $externalURL }}/runbooks/NodeNetworkFaulty'

      - alert: NodeRAIDDegraded
        expr: |
          max by (cluster, instance, node, device) (node_md_disks_required - ignoring (state) node_md_disks{state="active"}) > 0
        for: 14m
        labels: {severity: critical}
        annotations:
          summary: 'The array {{ $labels.device }} of {{ or $labels.node $labels.instance }} is degraded'
          description: >-
            The array lacks {{ $value }} of its disks.
          runbook_url: '{{ $externalURL }}/runbooks/NodeRAIDDegraded'

  - name: capacity
    interval: 2m
    rules:
      - alert: QuotaAlmostFull
        # A quota of one load balancer or claim is meant to be used up. Pods need room for a rollout.
        expr: |
          max by (cluster, namespace, resourcequota, resource) (
               kube_resourcequota{type="used", resource=~"(requests[.]|limits[.])?(cpu|memory|ephemeral-storage)|(count/)?pods"}
               / ignoring (type) (kube_resourcequota{type="hard"} > 0) > 0.9 # threshold
            or kube_resourcequota{type="used"} / ignoring (type) (kube_resourcequota{type="hard"} > 0) > 1
          )
        for: 14m
        labels: {severity: warning}
        annotations:
          summary: 'The quota of {{ $labels.resource }} in {{ $labels.namespace }} is almost used up'
          description: >-
            The namespace uses {{ $value | humanizePercentage }} of the {{ $labels.resource }} that {{ $labels.resourcequota }} allows, so
            rollouts and new pods may be refused.
          runbook_url: '{{ $externalURL }}/runbooks/QuotaAlmostFull'

      - alert: AutoscalerAtMaximum
        expr: |
          max by (cluster, namespace, horizontalpodautoscaler) (
            kube_horizontalpodautoscaler_status_current_replicas >= kube_horizontalpodautoscaler_spec_max_replicas
            unless kube_horizontalpodautoscaler_spec_min_replicas == kube_horizontalpodautoscaler_spec_max_replicas
          )
        for: 14m
        labels: {severity: warning}
        annotations:
          summary: 'The autoscaler {{ $labels.namespace }}/{{ $labels.horizontalpodautoscaler }} is at its maximum'
          description: >-
            It has {{ $value }} pods, and cannot add one if the load grows.
          runbook_url: '{{ $externalURL }}/runbooks/AutoscalerAtMaximum'

      - alert: AutoscalerStuck
        # An autoscaler rests while its workload has no pods.
        expr: |
          group by (cluster, namespace, horizontalpodautoscaler) (
            kube_horizontalpodautoscaler_status_current_replicas > 0 and on (cluster, namespace, horizontalpodautoscaler) (
              kube_horizontalpodautoscaler_status_desired_replicas != kube_horizontalpodautoscaler_status_current_replicas
                and changes(kube_horizontalpodautoscaler_status_current_replicas[6m]) == 0
              or kube_horizontalpodautoscaler_status_condition{condition=~"ScalingActive|AbleToScale", status="false"} == 1
            )
          )
        for: 14m
        labels: {severity: warning}
        annotations:
          summary: 'The autoscaler {{ $labels.namespace }}/{{ $labels.horizontalpodautoscaler }} does not scale'
          description: >-
            It cannot read its metrics, or does not get the number of pods that it wants.
          runbook_url: '{{ $externalURL }}/runbooks/AutoscalerStuck'

      - alert: DisruptionBudgetUnmet
        # For an operator's own pods, nothing else tells how many are wanted. It waits for the alerts about workloads.
        expr: |
          max by (cluster, namespace, poddisruptionbudget) (
            kube_poddisruptionbudget_status_desired_healthy - kube_poddisruptionbudget_status_current_healthy
          ) > 0
          unless on (cluster, namespace) ALERTS{alertname=~"Workload(CrashLooping|RolloutStuck|Pods.+)", alertstate="firing"}
        for: 18m
        labels: {severity: warning}
        annotations:
          summary: 'The budget {{ $labels.namespace }}/{{ $labels.poddisruptionbudget }} lacks healthy pods'
          description: >-
            It needs {{ $value }} more, and no node with one of its pods can be drained until then.
          runbook_url: '{{ $externalURL }}/runbooks/DisruptionBudgetUnmet'
