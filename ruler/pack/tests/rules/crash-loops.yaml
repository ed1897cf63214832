rule_files: [../../rules/workloads.yaml]
evaluation_interval: 1m
group_eval_order: [pod-owners, crash-loops, workloads]
tests:
  - name: a crash loop in a rollout, caused by OOM kills, is one alert that lasts across restarts and a new pod
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_deployment_status_condition{cluster="eu", namespace="shop", deployment="web", condition="Progressing", status="false"}', values: 1x22}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", created_by_kind="ReplicaSet", created_by_name="web-7d9f8c6b5"}', values: 1x15 stale}
      # Another instance repeats the series.
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", instance="other", created_by_kind="ReplicaSet", created_by_name="web-7d9f8c6b5"}', values: 1x15 stale}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", phase="Running"}', values: 1x15 stale}
      - {series: 'kube_pod_status_ready{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", condition="false"}', values: 1x15 stale}
      - {series: 'kube_pod_container_status_restarts_total{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", container="app"}', values: 1 3 4 5 5 5 6x9 stale}
      - {series: 'kube_pod_container_status_waiting_reason{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", container="app", reason="CrashLoopBackOff"}', values: 1x5 stale _x5 1x3 stale}
      - {series: 'kube_pod_container_status_last_terminated_reason{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", container="app", reason="OOMKilled"}', values: 1x15 stale}
      - {series: 'kube_pod_container_status_last_terminated_timestamp{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", container="app"}', values: 0+60x15 stale}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-b", created_by_kind="ReplicaSet", created_by_name="web-7d9f8c6b5"}', values: _x16 1x6}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-b", phase="Running"}', values: _x16 1x6}
      - {series: 'kube_pod_container_status_restarts_total{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-b", container="app"}', values: _x16 1 3 4 5x3}
      - {series: 'kube_pod_container_status_terminated_reason{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-b", container="app", reason="Error"}', values: _x16 1x6}
    alert_rule_test:
      - {eval_time: 0m, alertname: WorkloadCrashLooping, exp_alerts: []}
      - eval_time: 1m
        alertname: WorkloadCrashLooping
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: web, severity: critical}
            exp_annotations:
              summary: shop/web is crash-looping
              description: A container of shop/web keeps running out of memory (OOMKilled) and being restarted.
              runbook_url: http://sextant/runbooks/WorkloadCrashLooping
      - eval_time: 22m
        alertname: WorkloadCrashLooping
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: web, severity: critical}
            exp_annotations:
              summary: shop/web is crash-looping
              description: A container of shop/web keeps exiting and being restarted.
              runbook_url: http://sextant/runbooks/WorkloadCrashLooping
    promql_expr_test:
      - eval_time: 22m
        expr: group by (alertname, cluster, workload) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples:
          - {labels: '{alertname="WorkloadCrashLooping", cluster="eu", workload="web"}', value: 1}
      - eval_time: 22m
        expr: sum(count_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples:
          - {labels: '{}', value: 22}

  - name: every kind of crash loop fires, in its own cluster, and ends ten minutes after the last crash
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="bare"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="bare", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_container_status_restarts_total{cluster="eu", namespace="shop", pod="bare", container="app"}', values: 3 4x20}
      - {series: 'kube_pod_container_status_waiting_reason{cluster="eu", namespace="shop", pod="bare", container="app", reason="CrashLoopBackOff"}', values: 1 stale}
      # The same name in another cluster.
      - {series: 'kube_pod_info{cluster="us", namespace="shop", pod="bare"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="us", namespace="shop", pod="bare", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="init"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="init", phase="Pending"}', values: 1x12 0x27}
      - {series: 'kube_pod_init_container_status_restarts_total{cluster="eu", namespace="shop", pod="init", container="app"}', values: 3 4x20}
      - {series: 'kube_pod_init_container_status_waiting_reason{cluster="eu", namespace="shop", pod="init", container="app", reason="CrashLoopBackOff"}', values: 1 stale}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="exits"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="exits", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_container_status_restarts_total{cluster="eu", namespace="shop", pod="exits", container="app"}', values: 3 4x20}
      - {series: 'kube_pod_container_status_terminated_reason{cluster="eu", namespace="shop", pod="exits", container="app", reason="Completed"}', values: 1 stale}
      - {series: 'kube_pod_restart_policy{cluster="eu", namespace="shop", pod="exits", type="Always"}', values: 1x20}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="hangs"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="hangs", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_container_status_restarts_total{cluster="eu", namespace="shop", pod="hangs", container="app"}', values: 0 2 3 4 5x20}
      # It started at the fourth attempt.
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="late"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="late", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_container_status_restarts_total{cluster="eu", namespace="shop", pod="late", container="app"}', values: 2 3x20}
      - {series: 'kube_pod_container_status_waiting_reason{cluster="eu", namespace="shop", pod="late", container="app", reason="CrashLoopBackOff"}', values: 1 stale}
      # Its init container succeeded at the fourth attempt.
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="done"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="done", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_init_container_status_restarts_total{cluster="eu", namespace="shop", pod="done", container="app"}', values: 3x20}
      - {series: 'kube_pod_init_container_status_terminated_reason{cluster="eu", namespace="shop", pod="done", container="app", reason="Completed"}', values: 1x20}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="deleted"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="deleted", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_container_status_restarts_total{cluster="eu", namespace="shop", pod="deleted", container="app"}', values: 3x20}
      - {series: 'kube_pod_container_status_terminated_reason{cluster="eu", namespace="shop", pod="deleted", container="app", reason="Error"}', values: 1x20}
      - {series: 'kube_pod_deletion_timestamp{cluster="eu", namespace="shop", pod="deleted"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 18m, alertname: WorkloadCrashLooping, exp_alerts: []}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (cluster, workload) (ALERTS)
        exp_samples:
          - {labels: '{cluster="eu", workload="bare"}', value: 1}
          - {labels: '{cluster="eu", workload="init"}', value: 1}
          - {labels: '{cluster="eu", workload="exits"}', value: 1}
          - {labels: '{cluster="eu", workload="hangs"}', value: 1}
      - eval_time: 18m
        expr: group by (alertname, cluster, workload) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples:
          - {labels: '{alertname="WorkloadCrashLooping", cluster="eu", workload="bare"}', value: 1}
          - {labels: '{alertname="WorkloadCrashLooping", cluster="eu", workload="init"}', value: 1}
          - {labels: '{alertname="WorkloadCrashLooping", cluster="eu", workload="exits"}', value: 1}
          - {labels: '{alertname="WorkloadCrashLooping", cluster="eu", workload="hangs"}', value: 1}

  - name: workloads are named as in the resource history
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="a", created_by_kind="ReplicaSet", created_by_name="my-web-55d4b7c8f9"}', values: 1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="b", created_by_kind="ReplicaSet", created_by_name="my-set"}', values: 1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="c", created_by_kind="StatefulSet", created_by_name="db"}', values: 1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="d", created_by_kind="DaemonSet", created_by_name="agent"}', values: 1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="e", created_by_kind="Job", created_by_name="backup-29512345"}', values: 1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="f", created_by_kind="Job", created_by_name="migrate-2"}', values: 1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="kube-scheduler-ip-10-0-0-1.ec2.internal", created_by_kind="Node", created_by_name="ip-10-0-0-1.ec2.internal"}', values: 1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="g"}', values: 1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="h", created_by_kind="Workflow", created_by_name="build"}', values: 1}
    promql_expr_test:
      - eval_time: 0m
        expr: count by (workload_type, workload) (sextant:pod_workload:info)
        exp_samples:
          - {labels: '{workload_type="deployment", workload="my-web"}', value: 1}
          - {labels: '{workload_type="replicaset", workload="my-set"}', value: 1}
          - {labels: '{workload_type="statefulset", workload="db"}', value: 1}
          - {labels: '{workload_type="daemonset", workload="agent"}', value: 1}
          - {labels: '{workload_type="job", workload="backup"}', value: 1}
          - {labels: '{workload_type="job", workload="migrate-2"}', value: 1}
          - {labels: '{workload_type="staticpod", workload="kube-scheduler"}', value: 1}
          - {labels: '{workload_type="barepod", workload="g"}', value: 1}
          - {labels: '{workload_type="Workflow", workload="build"}', value: 1}
