rule_files: [../../rules/workloads.yaml]
evaluation_interval: 1m
group_eval_order: [pod-owners, crash-loops, workloads]
tests:
  - name: a recent OOM kill fires, unlike an old one or another exit
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="db-0", created_by_kind="StatefulSet", created_by_name="db"}', values: 1x40}
      - {series: 'kube_pod_container_status_last_terminated_reason{cluster="eu", namespace="shop", pod="db-0", container="app", reason="OOMKilled"}', values: 1x5}
      - {series: 'kube_pod_container_status_last_terminated_timestamp{cluster="eu", namespace="shop", pod="db-0", container="app"}', values: 0x5}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="once"}', values: 1x40}
      - {series: 'kube_pod_container_status_terminated_reason{cluster="eu", namespace="shop", pod="once", container="app", reason="OOMKilled"}', values: 1x5}
      - {series: 'kube_pod_completion_time{cluster="eu", namespace="shop", pod="once"}', values: 0x5}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="old"}', values: 1x40}
      - {series: 'kube_pod_container_status_last_terminated_reason{cluster="eu", namespace="shop", pod="old", container="app", reason="OOMKilled"}', values: 1x5}
      - {series: 'kube_pod_container_status_last_terminated_timestamp{cluster="eu", namespace="shop", pod="old", container="app"}', values: -3600x5}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="error"}', values: 1x40}
      - {series: 'kube_pod_container_status_last_terminated_reason{cluster="eu", namespace="shop", pod="error", container="app", reason="Error"}', values: 1x5}
      - {series: 'kube_pod_container_status_last_terminated_timestamp{cluster="eu", namespace="shop", pod="error", container="app"}', values: 0x5}
    alert_rule_test:
      - {eval_time: 4m, alertname: WorkloadOOMKilled, exp_alerts: []}
      - eval_time: 5m
        alertname: WorkloadOOMKilled
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: db, severity: warning}
            exp_annotations:
              summary: shop/db ran out of memory
              description: The kernel killed a container of shop/db for lack of memory in the last 30 minutes.
              runbook_url: http://sextant/runbooks/WorkloadOOMKilled
          - exp_labels: {cluster: eu, namespace: shop, workload: once, severity: warning}
            exp_annotations:
              summary: shop/once ran out of memory
              description: The kernel killed a container of shop/once for lack of memory in the last 30 minutes.
              runbook_url: http://sextant/runbooks/WorkloadOOMKilled

  - name: a rollout without progress fires, and hides its pending pod
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_deployment_status_condition{cluster="eu", namespace="shop", deployment="web", condition="Progressing", status="false"}', values: 0x9 1x6}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", created_by_kind="ReplicaSet", created_by_name="web-7d9f8c6b5"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="web-7d9f8c6b5-a", phase="Pending"}', values: 1x40}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="db"}', values: 3x16}
      - {series: 'kube_statefulset_status_replicas_ready{cluster="eu", namespace="shop", statefulset="db"}', values: 2x16}
      - {series: 'kube_statefulset_status_replicas_updated{cluster="eu", namespace="shop", statefulset="db"}', values: 1x16}
      - {series: 'kube_statefulset_metadata_generation{cluster="eu", namespace="shop", statefulset="db"}', values: 2x16}
      - {series: 'kube_statefulset_status_current_revision{cluster="eu", namespace="shop", statefulset="db", revision="a"}', values: 1x16}
      - {series: 'kube_statefulset_status_update_revision{cluster="eu", namespace="shop", statefulset="db", revision="b"}', values: 1x16}
      - {series: 'kube_daemonset_status_desired_number_scheduled{cluster="eu", namespace="shop", daemonset="agent"}', values: 20x16}
      - {series: 'kube_daemonset_status_number_unavailable{cluster="eu", namespace="shop", daemonset="agent"}', values: 1x16}
      - {series: 'kube_daemonset_status_updated_number_scheduled{cluster="eu", namespace="shop", daemonset="agent"}', values: 1x16}
      - {series: 'kube_daemonset_metadata_generation{cluster="eu", namespace="shop", daemonset="agent"}', values: 2x16}
      - {series: 'kube_deployment_status_condition{cluster="eu", namespace="shop", deployment="paused", condition="Progressing", status="false"}', values: 1x16}
      - {series: 'kube_deployment_spec_paused{cluster="eu", namespace="shop", deployment="paused"}', values: 1x16}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="partitioned"}', values: 3x16}
      - {series: 'kube_statefulset_status_replicas_ready{cluster="eu", namespace="shop", statefulset="partitioned"}', values: 3x16}
      - {series: 'kube_statefulset_status_replicas_updated{cluster="eu", namespace="shop", statefulset="partitioned"}', values: 1x16}
      - {series: 'kube_statefulset_metadata_generation{cluster="eu", namespace="shop", statefulset="partitioned"}', values: 2x16}
      - {series: 'kube_statefulset_status_current_revision{cluster="eu", namespace="shop", statefulset="partitioned", revision="a"}', values: 1x16}
      - {series: 'kube_statefulset_status_update_revision{cluster="eu", namespace="shop", statefulset="partitioned", revision="b"}', values: 1x16}
      - {series: 'kube_daemonset_status_desired_number_scheduled{cluster="eu", namespace="shop", daemonset="progressing"}', values: 20x16}
      - {series: 'kube_daemonset_status_number_unavailable{cluster="eu", namespace="shop", daemonset="progressing"}', values: 1x16}
      - {series: 'kube_daemonset_status_updated_number_scheduled{cluster="eu", namespace="shop", daemonset="progressing"}', values: 1+1x16}
      - {series: 'kube_daemonset_metadata_generation{cluster="eu", namespace="shop", daemonset="progressing"}', values: 2x16}
    alert_rule_test:
      - {eval_time: 12m, alertname: WorkloadRolloutStuck, exp_alerts: []}
      - eval_time: 15m
        alertname: WorkloadRolloutStuck
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: web, severity: warning}
            exp_annotations:
              summary: The rollout of shop/web is stuck
              description: The new version of shop/web makes no progress, because its pods are not created or do not become ready.
              runbook_url: http://sextant/runbooks/WorkloadRolloutStuck
          - exp_labels: {cluster: eu, namespace: shop, workload: db, severity: warning}
            exp_annotations:
              summary: The rollout of shop/db is stuck
              description: The new version of shop/db makes no progress, because its pods are not created or do not become ready.
              runbook_url: http://sextant/runbooks/WorkloadRolloutStuck
          - exp_labels: {cluster: eu, namespace: shop, workload: agent, severity: warning}
            exp_annotations:
              summary: The rollout of shop/agent is stuck
              description: The new version of shop/agent makes no progress, because its pods are not created or do not become ready.
              runbook_url: http://sextant/runbooks/WorkloadRolloutStuck
      - {eval_time: 15m, alertname: WorkloadPodsPending, exp_alerts: []}

  - name: pending and unready pods fire once per workload, unless something else explains them
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="db-0", created_by_kind="StatefulSet", created_by_name="db"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="db-0", phase="Pending"}', values: 1x40}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="db-1", created_by_kind="StatefulSet", created_by_name="db"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="db-1", phase="Pending"}', values: 1x40}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="db-2", created_by_kind="StatefulSet", created_by_name="db"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="db-2", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_status_ready{cluster="eu", namespace="shop", pod="db-2", condition="false"}', values: 1x16}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="api"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="api", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_status_ready{cluster="eu", namespace="shop", pod="api", condition="false"}', values: 1x16}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="slow"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="slow", phase="Pending"}', values: 1x12 0x3}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="slow", phase="Running"}', values: 0x12 1x3}
      - {series: 'kube_pod_status_ready{cluster="eu", namespace="shop", pod="slow", condition="false"}', values: 1x13 0x2}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="gated"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="gated", phase="Pending"}', values: 1x40}
      - {series: 'kube_pod_status_reason{cluster="eu", namespace="shop", pod="gated", reason="SchedulingGated"}', values: 1x16}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="stranded", node="lost"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="stranded", phase="Running"}', values: 1x40}
      - {series: 'kube_pod_status_ready{cluster="eu", namespace="shop", pod="stranded", condition="false"}', values: 1x16}
      - {series: 'ALERTS{alertname="NodeNotReady", alertstate="firing", cluster="eu", node="lost"}', values: 1x16}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="claiming"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="claiming", phase="Pending"}', values: 1x40}
      - {series: 'kube_pod_spec_volumes_persistentvolumeclaims_info{cluster="eu", namespace="shop", pod="claiming", persistentvolumeclaim="data"}', values: 1x16}
      - {series: 'ALERTS{alertname="VolumeClaimUnbound", alertstate="firing", cluster="eu", namespace="shop", persistentvolumeclaim="data"}', values: 1x16}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="finished"}', values: 1x40}
      - {series: 'kube_pod_status_phase{cluster="eu", namespace="shop", pod="finished", phase="Succeeded"}', values: 1x40}
      - {series: 'kube_pod_status_ready{cluster="eu", namespace="shop", pod="finished", condition="false"}', values: 1x16}
    alert_rule_test:
      - {eval_time: 13m, alertname: WorkloadPodsPending, exp_alerts: []}
      - {eval_time: 14m, alertname: WorkloadPodsNotReady, exp_alerts: []}
      - eval_time: 15m
        alertname: WorkloadPodsPending
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: db, severity: warning}
            exp_annotations:
              summary: Pods of shop/db do not start
              description: shop/db has had pending pods for 14 minutes (2 now). They lack a node, an image, a volume or configuration.
              runbook_url: http://sextant/runbooks/WorkloadPodsPending
      - eval_time: 15m
        alertname: WorkloadPodsNotReady
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: api, severity: warning}
            exp_annotations:
              summary: Pods of shop/api are not ready
              description: shop/api has had running pods that are not ready for 15 minutes (1 now). They get no traffic.
              runbook_url: http://sextant/runbooks/WorkloadPodsNotReady

  - name: a failed job fires until a later run succeeds
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="migrate"}', values: 0x6}
      - {series: 'kube_job_failed{cluster="eu", namespace="shop", job_name="migrate", condition="true"}', values: 1x6}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="backup-29512340"}', values: -120x6}
      - {series: 'kube_job_complete{cluster="eu", namespace="shop", job_name="backup-29512340", condition="true"}', values: 1x6}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="backup-29512341"}', values: -60x6}
      - {series: 'kube_job_failed{cluster="eu", namespace="shop", job_name="backup-29512341", condition="true"}', values: 1x6}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="report-29512340"}', values: -120x6}
      - {series: 'kube_job_failed{cluster="eu", namespace="shop", job_name="report-29512340", condition="true"}', values: 1x6}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="report-29512341"}', values: -60x6}
      - {series: 'kube_job_complete{cluster="eu", namespace="shop", job_name="report-29512341", condition="true"}', values: 1x6}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="ancient"}', values: -90000x6}
      - {series: 'kube_job_failed{cluster="eu", namespace="shop", job_name="ancient", condition="true"}', values: 1x6}
    alert_rule_test:
      - {eval_time: 0m, alertname: JobFailed, exp_alerts: []}
      - eval_time: 1m
        alertname: JobFailed
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: migrate, severity: warning}
            exp_annotations:
              summary: The job shop/migrate failed
              description: The last run of shop/migrate ended without success.
              runbook_url: http://sextant/runbooks/JobFailed
          - exp_labels: {cluster: eu, namespace: shop, workload: backup, severity: warning}
            exp_annotations:
              summary: The job shop/backup failed
              description: The last run of shop/backup ended without success.
              runbook_url: http://sextant/runbooks/JobFailed

  - name: pods that are not created fire, unlike those that exist or wait their turn
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_deployment_spec_replicas{cluster="eu", namespace="shop", deployment="web"}', values: 1x10}
      - {series: 'kube_deployment_status_replicas{cluster="eu", namespace="shop", deployment="web"}', values: 0x10}
      - {series: 'kube_deployment_status_replicas_available{cluster="eu", namespace="shop", deployment="web"}', values: 0x10}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="db"}', values: 3x10}
      - {series: 'kube_statefulset_status_replicas{cluster="eu", namespace="shop", statefulset="db"}', values: 2x10}
      - {series: 'kube_statefulset_status_replicas_available{cluster="eu", namespace="shop", statefulset="db"}', values: 2x10}
      - {series: 'kube_daemonset_status_desired_number_scheduled{cluster="eu", namespace="shop", daemonset="agent"}', values: 1x10}
      - {series: 'kube_daemonset_status_current_number_scheduled{cluster="eu", namespace="shop", daemonset="agent"}', values: 0x10}
      - {series: 'kube_daemonset_status_number_available{cluster="eu", namespace="shop", daemonset="agent"}', values: 0x10}
      - {series: 'kube_deployment_spec_replicas{cluster="eu", namespace="shop", deployment="unready"}', values: 2x10}
      - {series: 'kube_deployment_status_replicas{cluster="eu", namespace="shop", deployment="unready"}', values: 2x10}
      - {series: 'kube_deployment_status_replicas_available{cluster="eu", namespace="shop", deployment="unready"}', values: 1x10}
      - {series: 'kube_deployment_spec_replicas{cluster="eu", namespace="shop", deployment="off"}', values: 0x10}
      - {series: 'kube_deployment_status_replicas{cluster="eu", namespace="shop", deployment="off"}', values: 0x10}
      - {series: 'kube_deployment_status_replicas_available{cluster="eu", namespace="shop", deployment="off"}', values: 0x10}
      - {series: 'kube_statefulset_replicas{cluster="eu", namespace="shop", statefulset="waiting"}', values: 3x10}
      - {series: 'kube_statefulset_status_replicas{cluster="eu", namespace="shop", statefulset="waiting"}', values: 1x10}
      - {series: 'kube_statefulset_status_replicas_available{cluster="eu", namespace="shop", statefulset="waiting"}', values: 0x10}
      - {series: 'kube_daemonset_status_desired_number_scheduled{cluster="eu", namespace="shop", daemonset="pending"}', values: 2x10}
      - {series: 'kube_daemonset_status_current_number_scheduled{cluster="eu", namespace="shop", daemonset="pending"}', values: 2x10}
      - {series: 'kube_daemonset_status_number_available{cluster="eu", namespace="shop", daemonset="pending"}', values: 1x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: WorkloadPodsMissing, exp_alerts: []}
      - eval_time: 10m
        alertname: WorkloadPodsMissing
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: web, severity: warning}
            exp_annotations:
              summary: shop/web lacks pods
              description: shop/web has fewer available pods than it wants (1 fewer now). They are not created, cannot be deleted, or are on a node that is down.
              runbook_url: http://sextant/runbooks/WorkloadPodsMissing
          - exp_labels: {cluster: eu, namespace: shop, workload: db, severity: warning}
            exp_annotations:
              summary: shop/db lacks pods
              description: shop/db has fewer available pods than it wants (1 fewer now). They are not created, cannot be deleted, or are on a node that is down.
              runbook_url: http://sextant/runbooks/WorkloadPodsMissing
          - exp_labels: {cluster: eu, namespace: shop, workload: agent, severity: warning}
            exp_annotations:
              summary: shop/agent lacks pods
              description: shop/agent has fewer available pods than it wants (1 fewer now). They are not created, cannot be deleted, or are on a node that is down.
              runbook_url: http://sextant/runbooks/WorkloadPodsMissing

  - name: probes
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="flaky"}', values: 1x22}
      - {series: 'prober_probe_total{cluster="eu", namespace="shop", pod="flaky", probe_type="Readiness", result="failed"}', values: 0+2x22}
      - {series: 'prober_probe_total{cluster="eu", namespace="shop", pod="flaky", probe_type="Readiness", result="successful"}', values: 0+6x22}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="rare"}', values: 1x22}
      - {series: 'prober_probe_total{cluster="eu", namespace="shop", pod="rare", probe_type="Readiness", result="failed"}', values: 0+1x22}
      - {series: 'prober_probe_total{cluster="eu", namespace="shop", pod="rare", probe_type="Readiness", result="successful"}', values: 0+20x22}
      - {series: 'kube_pod_info{cluster="eu", namespace="shop", pod="dead"}', values: 1x22}
      - {series: 'prober_probe_total{cluster="eu", namespace="shop", pod="dead", probe_type="Readiness", result="failed"}', values: 0+6x22}
      - {series: 'prober_probe_total{cluster="eu", namespace="shop", pod="dead", probe_type="Readiness", result="successful"}', values: 9x22}
    alert_rule_test:
      - {eval_time: 19m, alertname: WorkloadProbesFailing, exp_alerts: []}
      - eval_time: 22m
        alertname: WorkloadProbesFailing
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: flaky, probe_type: Readiness, severity: warning}
            exp_annotations:
              summary: Readiness probes of shop/flaky fail
              description: 'A container of shop/flaky fails 25% of these probes.'
              runbook_url: http://sextant/runbooks/WorkloadProbesFailing

  - name: rollbacks
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_replicaset_created{cluster="eu", namespace="shop", replicaset="undone-bbbbb"}', values: 1x40}
      - {series: 'kube_replicaset_spec_replicas{cluster="eu", namespace="shop", replicaset="undone-bbbbb"}', values: 2x14 0x4 2x20}
      - {series: 'kube_replicaset_created{cluster="eu", namespace="shop", replicaset="undone-ccccc"}', values: 2x40}
      - {series: 'kube_replicaset_spec_replicas{cluster="eu", namespace="shop", replicaset="undone-ccccc"}', values: 0x13 2x5 0x20}
      - {series: 'kube_replicaset_created{cluster="eu", namespace="shop", replicaset="stuck-bbbbb"}', values: 1x40}
      - {series: 'kube_replicaset_spec_replicas{cluster="eu", namespace="shop", replicaset="stuck-bbbbb"}', values: 2x40}
      - {series: 'kube_replicaset_created{cluster="eu", namespace="shop", replicaset="stuck-ccccc"}', values: 2x40}
      - {series: 'kube_replicaset_spec_replicas{cluster="eu", namespace="shop", replicaset="stuck-ccccc"}', values: 0x13 1x5 0x20}
      - {series: 'kube_replicaset_created{cluster="eu", namespace="shop", replicaset="forward-bbbbb"}', values: 1x40}
      - {series: 'kube_replicaset_spec_replicas{cluster="eu", namespace="shop", replicaset="forward-bbbbb"}', values: 2x19 0x20}
      - {series: 'kube_replicaset_created{cluster="eu", namespace="shop", replicaset="forward-ccccc"}', values: 2x40}
      - {series: 'kube_replicaset_spec_replicas{cluster="eu", namespace="shop", replicaset="forward-ccccc"}', values: 0x18 2x21}
      - {series: 'kube_statefulset_status_update_revision{cluster="eu", namespace="shop", statefulset="db", revision="a"}', values: 1x14 stale _x4 1x20}
      - {series: 'kube_statefulset_status_update_revision{cluster="eu", namespace="shop", statefulset="db", revision="b"}', values: _x15 1x4 stale}
      - {series: 'kube_statefulset_status_update_revision{cluster="eu", namespace="shop", statefulset="queue", revision="a"}', values: 1x19 stale}
      - {series: 'kube_statefulset_status_update_revision{cluster="eu", namespace="shop", statefulset="queue", revision="b"}', values: _x20 1x20}
      - {series: 'kube_controllerrevision_number{cluster="eu", namespace="shop", owner_kind="DaemonSet", workload="proxy", uid="a"}', values: 1x19 3x20}
      - {series: 'kube_controllerrevision_number{cluster="eu", namespace="shop", owner_kind="DaemonSet", workload="proxy", uid="b"}', values: 2x40}
      - {series: 'kube_controllerrevision_number{cluster="us", namespace="shop", owner_kind="DaemonSet", workload="proxy", uid="c"}', values: 1x40}
      - {series: 'kube_controllerrevision_number{cluster="us", namespace="shop", owner_kind="DaemonSet", workload="proxy", uid="d"}', values: _x20 2x20}
    alert_rule_test:
      - {eval_time: 19m, alertname: WorkloadRolledBack, exp_alerts: []}
      - {eval_time: 36m, alertname: WorkloadRolledBack, exp_alerts: []}
      - eval_time: 22m
        alertname: WorkloadRolledBack
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: undone, severity: warning}
            exp_annotations:
              summary: shop/undone was rolled back
              description: 'shop/undone has returned to an earlier pod template in the last 15 minutes.'
              runbook_url: http://sextant/runbooks/WorkloadRolledBack
          - exp_labels: {cluster: eu, namespace: shop, workload: stuck, severity: warning}
            exp_annotations:
              summary: shop/stuck was rolled back
              description: 'shop/stuck has returned to an earlier pod template in the last 15 minutes.'
              runbook_url: http://sextant/runbooks/WorkloadRolledBack
          - exp_labels: {cluster: eu, namespace: shop, workload: db, severity: warning}
            exp_annotations:
              summary: shop/db was rolled back
              description: 'shop/db has returned to an earlier pod template in the last 15 minutes.'
              runbook_url: http://sextant/runbooks/WorkloadRolledBack
          - exp_labels: {cluster: eu, namespace: shop, workload: proxy, severity: warning}
            exp_annotations:
              summary: shop/proxy was rolled back
              description: 'shop/proxy has returned to an earlier pod template in the last 15 minutes.'
              runbook_url: http://sextant/runbooks/WorkloadRolledBack
