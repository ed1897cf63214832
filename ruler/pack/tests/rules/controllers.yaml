rule_files: [../../rules/infrastructure.yaml, ../../rules/workloads.yaml]
evaluation_interval: 1m
group_eval_order: [nodes, volumes, pod-owners, teams, crash-loops, workloads]
tests:
  - name: owners come from references, and from names only without those
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="a", created_by_kind="ReplicaSet", created_by_name="canary-7d9f8c6b5"}', values: 1x1}
      - {series: 'kube_replicaset_owner{cluster="eu", namespace="shop", replicaset="canary-7d9f8c6b5", owner_kind="Rollout", owner_name="canary", owner_is_controller="true"}', values: 1x1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="b", created_by_kind="ReplicaSet", created_by_name="adopted"}', values: 1x1}
      - {series: 'kube_replicaset_owner{cluster="eu", namespace="shop", replicaset="adopted", owner_kind="Deployment", owner_name="web", owner_is_controller="true"}', values: 1x1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="c", created_by_kind="ReplicaSet", created_by_name="alone-7d9f8c6b5"}', values: 1x1}
      - {series: 'kube_replicaset_owner{cluster="eu", namespace="shop", replicaset="alone-7d9f8c6b5"}', values: 1x1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="d", created_by_kind="ReplicaSet", created_by_name="guessed-7d9f8c6b5"}', values: 1x1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="e", created_by_kind="Job", created_by_name="import-20270103"}', values: 1x1}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="import-20270103", owner_kind="<none>", owner_name="<none>", owner_is_controller="<none>"}', values: 1x1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="f", created_by_kind="Job", created_by_name="retry"}', values: 1x1}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="retry", owner_kind="CronJob", owner_name="backup", owner_is_controller="false"}', values: 1x1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="g", created_by_kind="Job", created_by_name="report-29512340"}', values: 1x1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="h", created_by_kind="Job", created_by_name="scaled-x7k2p"}', values: 1x1}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="scaled-x7k2p", owner_kind="ScaledJob", owner_name="scaled", owner_is_controller="true"}', values: 1x1}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="i", created_by_kind="ReplicationController", created_by_name="legacy-3"}', values: 1x1}
      - {series: 'kube_replicationcontroller_owner{cluster="eu", namespace="shop", replicationcontroller="legacy-3", owner_kind="DeploymentConfig", owner_name="legacy", owner_is_controller="true"}', values: 1x1}
    promql_expr_test:
      - expr: sextant:pod_workload:info
        eval_time: 1m
        exp_samples:
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="a", workload="canary", workload_type="Rollout"}', value: 1}
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="b", workload="web", workload_type="deployment"}', value: 1}
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="c", workload="alone-7d9f8c6b5", workload_type="replicaset"}', value: 1}
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="d", workload="guessed", workload_type="deployment"}', value: 1}
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="e", workload="import-20270103", workload_type="job"}', value: 1}
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="f", workload="backup", workload_type="job"}', value: 1}
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="g", workload="report", workload_type="job"}', value: 1}
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="h", workload="scaled", workload_type="job"}', value: 1}
          - {labels: 'sextant:pod_workload:info{cluster="eu", namespace="shop", pod="i", workload="legacy", workload_type="DeploymentConfig"}', value: 1}

  - name: a workload that lacks pods has an alert, unless one that explains it fires
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="stuck-0", created_by_kind="StatefulSet", created_by_name="stuck"}', values: 1x25}
      - {series: 'kube_pod_deletion_timestamp{cluster="eu", namespace="shop", pod="stuck-0"}', values: 0x25}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="stuck"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas{cluster="eu", namespace="shop", statefulset="stuck"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas_available{cluster="eu", namespace="shop", statefulset="stuck"}', values: 0x25}
      - {series: 'kube_statefulset_status_replicas_updated{cluster="eu", namespace="shop", statefulset="stuck"}', values: 0x25}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="drained-0", created_by_kind="StatefulSet", created_by_name="drained", node="cordoned"}', values: 1x25}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="drained"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas{cluster="eu", namespace="shop", statefulset="drained"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas_available{cluster="eu", namespace="shop", statefulset="drained"}', values: 0x25}
      - {series: 'kube_statefulset_status_replicas_updated{cluster="eu", namespace="shop", statefulset="drained"}', values: 0x25}
      - {series: 'kube_node_status_condition{cluster="eu", node="cordoned", condition="Ready", status="true"}', values: 0x25}
      - {series: 'kube_node_spec_unschedulable{cluster="eu", node="cordoned"}', values: 1x25}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="agent-x", created_by_kind="DaemonSet", created_by_name="agent", node="cordoned"}', values: 1x25}
      - {series: 'kube_daemonset_status_desired_number_scheduled{cluster="eu", namespace="shop", daemonset="agent"}', values: 3x25}
      - {series: 'kube_daemonset_status_number_available{cluster="eu", namespace="shop", daemonset="agent"}', values: 2x25}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="stranded-0", created_by_kind="StatefulSet", created_by_name="stranded", node="lost"}', values: 1x25}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="stranded"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas{cluster="eu", namespace="shop", statefulset="stranded"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas_available{cluster="eu", namespace="shop", statefulset="stranded"}', values: 0x25}
      - {series: 'kube_statefulset_status_replicas_updated{cluster="eu", namespace="shop", statefulset="stranded"}', values: 0x25}
      - {series: 'kube_node_status_condition{cluster="eu", node="lost", condition="Ready", status="true"}', values: 0x25}
      - {series: 'kube_node_spec_unschedulable{cluster="eu", node="lost"}', values: 0x25}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="rolling"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas{cluster="eu", namespace="shop", statefulset="rolling"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas_available{cluster="eu", namespace="shop", statefulset="rolling"}', values: 0x25}
      - {series: 'kube_statefulset_status_replicas_updated{cluster="eu", namespace="shop", statefulset="rolling"}', values: 0 0 0 0 0 1 1 1 1 1 2 2 2 2 2 3 3 3 3 3 4 4 4 4 4 5}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="unready-0", created_by_kind="StatefulSet", created_by_name="unready"}', values: 1x25}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="unready"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas{cluster="eu", namespace="shop", statefulset="unready"}', values: 1x25}
      - {series: 'kube_statefulset_status_replicas_available{cluster="eu", namespace="shop", statefulset="unready"}', values: 0x25}
      - {series: 'kube_statefulset_status_replicas_updated{cluster="eu", namespace="shop", statefulset="unready"}', values: 0x25}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="unready-0", phase="Running"}', values: 1x25}
      - {series: 'kube_pod_status_ready{cluster="eu", namespace="shop", pod="unready-0", condition="false"}', values: 1x25}
      - {series: 'kube_replicaset_spec_replicas{cluster="eu", namespace="shop", replicaset="canary-7d9f8c6b5"}', values: 3x25}
      - {series: 'kube_replicaset_status_replicas{cluster="eu", namespace="shop", replicaset="canary-7d9f8c6b5"}', values: 0x25}
      - {series: 'kube_replicaset_status_ready_replicas{cluster="eu", namespace="shop", replicaset="canary-7d9f8c6b5"}', values: 0x25}
      - {series: 'kube_replicaset_owner{cluster="eu", namespace="shop", replicaset="canary-7d9f8c6b5", owner_kind="Rollout", owner_name="canary", owner_is_controller="true"}', values: 1x25}
      - {series: 'kube_replicaset_spec_replicas{cluster="eu", namespace="shop", replicaset="fine-7d9f8c6b5"}', values: 3x25}
      - {series: 'kube_replicaset_status_replicas{cluster="eu", namespace="shop", replicaset="fine-7d9f8c6b5"}', values: 3x25}
      - {series: 'kube_replicaset_status_ready_replicas{cluster="eu", namespace="shop", replicaset="fine-7d9f8c6b5"}', values: 3x25}
      - {series: 'kube_replicaset_owner{cluster="eu", namespace="shop", replicaset="fine-7d9f8c6b5", owner_kind="Rollout", owner_name="fine", owner_is_controller="true"}', values: 1x25}
      - {series: 'kube_deployment_metadata_generation{cluster="eu", namespace="shop", deployment="ignored"}', values: 2x25}
      - {series: 'kube_deployment_status_observed_generation{cluster="eu", namespace="shop", deployment="ignored"}', values: 1x25}
    alert_rule_test:
      - {eval_time: 12m, alertname: NodeDownWhileCordoned, exp_alerts: []}
      - eval_time: 13m
        alertname: NodeDownWhileCordoned
        exp_alerts:
          - exp_labels: {cluster: eu, node: cordoned, severity: warning}
            exp_annotations:
              summary: The cordoned node cordoned stays down
              description: Node cordoned is cordoned and not ready, and has neither returned nor been removed.
              runbook_url: http://sextant/runbooks/NodeDownWhileCordoned
    promql_expr_test:
      - expr: group by (alertname, workload) (ALERTS{alertstate="firing", workload!=""})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="WorkloadPodsMissing", workload="canary"}', value: 1}
      - expr: group by (alertname, workload) (ALERTS{alertstate="firing", workload!=""})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="WorkloadPodsMissing", workload="canary"}', value: 1}
          - {labels: '{alertname="WorkloadPodsMissing", workload="stuck"}', value: 1}
          - {labels: '{alertname="WorkloadPodsMissing", workload="drained"}', value: 1}
          - {labels: '{alertname="WorkloadPodsNotReady", workload="unready"}', value: 1}
          - {labels: '{alertname="WorkloadRolloutStuck", workload="ignored"}', value: 1}
      - expr: group by (alertname, workload) (ALERTS{alertstate="firing", workload!=""})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="WorkloadPodsMissing", workload="canary"}', value: 1}
          - {labels: '{alertname="WorkloadPodsMissing", workload="stuck"}', value: 1}
          - {labels: '{alertname="WorkloadPodsMissing", workload="drained"}', value: 1}
          - {labels: '{alertname="WorkloadPodsNotReady", workload="unready"}', value: 1}
          - {labels: '{alertname="WorkloadRolloutStuck", workload="ignored"}', value: 1}

  - name: a native sidecar that its probe keeps killing is a crash loop
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="db-0", created_by_kind="StatefulSet", created_by_name="db"}', values: 1x8}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="db-0", phase="Running"}', values: 1x8}
      - {series: 'kube_pod_init_container_status_restarts_total{cluster="eu", namespace="shop", pod="db-0", container="proxy"}', values: 0+1x8}
    promql_expr_test:
      - expr: group by (alertname, workload) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: group by (alertname, workload) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="WorkloadCrashLooping", workload="db"}', value: 1}

  - name: a team stays while its cluster is silent, but not after its label is removed
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_namespace_team{cluster="eu", namespace="shop", team="storefront"}', values: 1 1 stale}
      - {series: 'kube_namespace_created{cluster="eu", namespace="shop"}', values: 1x9}
      - {series: 'kube_namespace_team{cluster="us", namespace="shop", team="storefront"}', values: 1 1 stale}
      - {series: 'kube_namespace_created{cluster="us", namespace="shop"}', values: 1 1 stale}
      - {series: 'kube_namespace_labels{cluster="eu", namespace="bank", label_team="payments"}', values: 1x9}
    promql_expr_test:
      - expr: sextant:namespace_team:info
        eval_time: 9m
        exp_samples:
          - {labels: 'sextant:namespace_team:info{cluster="us", namespace="shop", team="storefront"}', value: 1}
          - {labels: 'sextant:namespace_team:info{cluster="eu", namespace="bank", team="payments"}', value: 1}
