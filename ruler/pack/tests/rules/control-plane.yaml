rule_files: [../../rules/control-plane.yaml]
evaluation_interval: 1m
group_eval_order: [control-plane]
tests:
  - name: a component that stops answering fires, unlike one that never did or that crash-loops
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'up{cluster="eu", job="kube-scheduler", instance="a"}', values: 1 0x6}
      - {series: 'up{cluster="eu", job="kube-scheduler", instance="b"}', values: 1x7}
      - {series: 'up{cluster="eu", job="apiserver", instance="a"}', values: 0x7}
      - {series: 'up{cluster="eu", job="etcd", instance="a"}', values: 1 0x6}
      - {series: 'ALERTS{alertname="WorkloadCrashLooping", alertstate="firing", severity="critical", cluster="eu", namespace="kube-system", workload="etcd"}', values: 1x7}
    alert_rule_test:
      - {eval_time: 5m, alertname: ControlPlaneComponentDown, exp_alerts: []}
      - eval_time: 6m
        alertname: ControlPlaneComponentDown
        exp_alerts:
          - exp_labels: {cluster: eu, job: kube-scheduler, severity: critical}
            exp_annotations:
              summary: kube-scheduler is down
              description: Instances of kube-scheduler in cluster eu have not answered for 5 minutes (1 now).
              runbook_url: http://sextant/runbooks/ControlPlaneComponentDown

  - name: eu is beyond each threshold, and us just within
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'apiserver_request_total{cluster="eu", job="apiserver", code="200"}', values: 0+900x11}
      - {series: 'apiserver_request_total{cluster="eu", job="apiserver", code="503"}', values: 0+100x11}
      - {series: 'apiserver_request_total{cluster="us", job="apiserver", code="404"}', values: 0+960x11}
      - {series: 'apiserver_request_total{cluster="us", job="apiserver", code="503"}', values: 0+40x11}
      - {series: 'apiserver_request_sli_duration_seconds_count{cluster="eu", job="apiserver", verb="GET", scope="resource"}', values: 0+1000x11}
      - {series: 'apiserver_request_sli_duration_seconds_bucket{cluster="eu", job="apiserver", verb="GET", scope="resource", le="1.0"}', values: 0+800x11}
      - {series: 'apiserver_request_sli_duration_seconds_count{cluster="us", job="apiserver", verb="GET", scope="resource"}', values: 0+1000x11}
      - {series: 'apiserver_request_sli_duration_seconds_bucket{cluster="us", job="apiserver", verb="GET", scope="resource", le="1"}', values: 0+960x11}
      - {series: 'etcd_server_has_leader{cluster="eu", job="etcd", instance="a"}', values: 0x11}
      - {series: 'etcd_server_has_leader{cluster="us", job="etcd", instance="a"}', values: 1x9 0 0}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{cluster="eu", job="etcd"}', values: 90x11}
      - {series: 'etcd_server_quota_backend_bytes{cluster="eu", job="etcd"}', values: 100x11}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{cluster="us", job="etcd"}', values: 84x11}
      - {series: 'etcd_server_quota_backend_bytes{cluster="us", job="etcd"}', values: 100x11}
      - {series: 'coredns_dns_responses_total{cluster="eu", rcode="NOERROR"}', values: 0+7500x11}
      - {series: 'coredns_dns_responses_total{cluster="eu", rcode="SERVFAIL"}', values: 0+2500x11}
      - {series: 'coredns_dns_responses_total{cluster="us", rcode="NXDOMAIN"}', values: 0+9100x11}
      - {series: 'coredns_dns_responses_total{cluster="us", rcode="SERVFAIL"}', values: 0+900x11}
    alert_rule_test:
      - {eval_time: 1m, alertname: EtcdWithoutLeader, exp_alerts: []}
      - {eval_time: 9m, alertname: APIServerErrors, exp_alerts: []}
      - {eval_time: 9m, alertname: APIServerSlow, exp_alerts: []}
      - {eval_time: 9m, alertname: EtcdAlmostFull, exp_alerts: []}
      - {eval_time: 9m, alertname: ClusterDNSErrors, exp_alerts: []}
      - eval_time: 11m
        alertname: APIServerErrors
        exp_alerts:
          - exp_labels: {cluster: eu, severity: critical}
            exp_annotations:
              summary: The Kubernetes API returns errors
              description: The API server of cluster eu fails 10% of its requests.
              runbook_url: http://sextant/runbooks/APIServerErrors
      - eval_time: 11m
        alertname: APIServerSlow
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: The Kubernetes API is slow
              description: In cluster eu, 20% of the requests for single objects take more than a second.
              runbook_url: http://sextant/runbooks/APIServerSlow
      - eval_time: 11m
        alertname: EtcdWithoutLeader
        exp_alerts:
          - exp_labels: {cluster: eu, severity: critical}
            exp_annotations:
              summary: etcd has no leader
              description: Members of etcd in cluster eu have no leader and accept no writes (1 now).
              runbook_url: http://sextant/runbooks/EtcdWithoutLeader
      - eval_time: 11m
        alertname: EtcdAlmostFull
        exp_alerts:
          - exp_labels: {cluster: eu, severity: critical}
            exp_annotations:
              summary: etcd is almost full
              description: The etcd database of cluster eu uses 90% of its quota. At 100% it refuses writes.
              runbook_url: http://sextant/runbooks/EtcdAlmostFull
      - eval_time: 11m
        alertname: ClusterDNSErrors
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: DNS lookups fail
              description: CoreDNS in cluster eu answers 25% of its queries with SERVFAIL.
              runbook_url: http://sextant/runbooks/ClusterDNSErrors

  - name: a backlog of the scheduler fires, unlike unschedulable pods in the queue of a standby
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'scheduler_pending_pods{cluster="eu", instance="a", queue="active"}', values: 200x11}
      - {series: 'scheduler_pending_pods{cluster="us", instance="a", queue="active"}', values: 0x11}
      - {series: 'scheduler_pending_pods{cluster="us", instance="a", queue="unschedulable"}', values: 200x11}
      - {series: 'scheduler_pending_pods{cluster="us", instance="b", queue="active"}', values: 200x11}
    alert_rule_test:
      - {eval_time: 9m, alertname: SchedulerQueueBacklog, exp_alerts: []}
      - eval_time: 10m
        alertname: SchedulerQueueBacklog
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: The scheduler cannot keep up
              description: In cluster eu, 200 pods wait for a scheduling attempt.
              runbook_url: http://sextant/runbooks/SchedulerQueueBacklog
