# A managed control plane has few of these series, or none, and then fires nothing.
groups:
  - name: control-plane
    rules:
      - alert: ControlPlaneComponentDown
        # A component that never answered is out of the agent's reach. One that crash-loops as a pod has that alert.
        expr: |
          count by (cluster, job) (
            max by (cluster, job, instance) (
              up{job=~"apiserver|etcd|kube-etcd|kube-scheduler|kube-controller-manager"}
              unless on (cluster, node) sextant_silent_since_seconds{scope="node", alert!=""}
            ) == 0
            and on (cluster, job, instance) max_over_time(up{job=~"apiserver|etcd|kube-etcd|kube-scheduler|kube-controller-manager"}[6h]) == 1
          )
          unless on (cluster, job) label_replace(
            max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing", severity="critical", namespace="kube-system"}[3m]),
            "job", "$1$2", "workload", "kube-(apiserver)|(.+)")
          unless on (cluster, job) label_replace(
            max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing", severity="critical", namespace="kube-system", workload="etcd"}[3m]),
            "job", "kube-etcd", "", "")
          unless on (cluster) sextant_silent_since_seconds{scope=~"objects|cluster|observer", alert!=""}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} is down'
          description: >-
            Instances of {{ $labels.job }} in cluster {{ $labels.cluster }} have not answered for 5 minutes ({{ $value }} now).
          runbook_url: '{{ $externalURL }}/runbooks/ControlPlaneComponentDown'

      - alert: APIServerErrors
        expr: |
          (sum by (cluster) (rate(apiserver_request_total{job=~"apiserver|kubernetes", code=~"5.."}[5m])) > 0.1)
          / sum by (cluster) (rate(apiserver_request_total{job=~"apiserver|kubernetes"}[5m])) > 0.05 # threshold
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'The Kubernetes API returns errors'
          description: 'The API server of cluster {{ $labels.cluster }} fails {{ $value | humanizePercentage }} of its requests.'
          runbook_url: '{{ $externalURL }}/runbooks/APIServerErrors'

      - alert: APIServerSlow
        # Requests for single objects, which should take less than a second.
        expr: |
          1 - sum by (cluster) (rate(apiserver_request_sli_duration_seconds_bucket{
                job=~"apiserver|kubernetes", verb=~"GET|POST|PUT|PATCH|APPLY|DELETE", scope="resource", subresource=~"|status", le=~"1([.]0)?"}[5m]))
            / sum by (cluster) (rate(apiserver_request_sli_duration_seconds_count{
                job=~"apiserver|kubernetes", verb=~"GET|POST|PUT|PATCH|APPLY|DELETE", scope="resource", subresource=~"|status"}[5m]))
          > 0.05 # threshold
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The Kubernetes API is slow'
          description: >-
            In cluster {{ $labels.cluster }}, {{ $value | humanizePercentage }} of the requests for single objects take more than a
            second.
          runbook_url: '{{ $externalURL }}/runbooks/APIServerSlow'

      - alert: SchedulerQueueBacklog
        # Pods that fit no node wait in other queues, and raise WorkloadPodsPending. A standby scheduler keeps them all in this one.
        expr: |
          min by (cluster) (scheduler_pending_pods{queue="active"}) > 50 # threshold
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The scheduler cannot keep up'
          description: 'In cluster {{ $labels.cluster }}, {{ $value }} pods wait for a scheduling attempt.'
          runbook_url: '{{ $externalURL }}/runbooks/SchedulerQueueBacklog'

      - alert: EtcdWithoutLeader
        expr: count by (cluster) (max by (cluster, instance) (etcd_server_has_leader{job=~"etcd|kube-etcd"}) == 0)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'etcd has no leader'
          description: 'Members of etcd in cluster {{ $labels.cluster }} have no leader and accept no writes ({{ $value }} now).'
          runbook_url: '{{ $externalURL }}/runbooks/EtcdWithoutLeader'

      - alert: EtcdAlmostFull
        expr: |
          max by (cluster) (etcd_mvcc_db_total_size_in_bytes{job=~"etcd|kube-etcd"} / (etcd_server_quota_backend_bytes{job=~"etcd|kube-etcd"} > 0)) > 0.85 # threshold
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'etcd is almost full'
          description: >-
            The etcd database of cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota. At 100% it refuses
            writes.
          runbook_url: '{{ $externalURL }}/runbooks/EtcdAlmostFull'

      - alert: ClusterDNSErrors
        expr: |
          (sum by (cluster) (rate(coredns_dns_responses_total{rcode="SERVFAIL"}[5m])) > 1)
          / sum by (cluster) (rate(coredns_dns_responses_total[5m])) > 0.1 # threshold
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'DNS lookups fail'
          description: 'CoreDNS in cluster {{ $labels.cluster }} answers {{ $value | humanizePercentage }} of its queries with SERVFAIL.'
          runbook_url: '{{ $externalURL }}/runbooks/ClusterDNSErrors'
