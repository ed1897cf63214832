rule_files: [../../rules/workloads.yaml]
evaluation_interval: 1m
group_eval_order: [pod-owners, crash-loops, workloads]
tests:
  - name: a failure belongs to the owner of its Job, and outlives that Job
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="import-20270103"}', values: -120x25}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="import-20270103"}', values: 1x25}
      - {series: 'kube_job_failed{cluster="eu", namespace="shop", job_name="import-20270103", condition="true"}', values: 1x25}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="import-20270104"}', values: -60x25}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="import-20270104"}', values: 1x25}
      - {series: 'kube_job_complete{cluster="eu", namespace="shop", job_name="import-20270104", condition="true"}', values: 1x25}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="backup-29512340"}', values: -120x25}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="backup-29512340", owner_kind="CronJob", owner_name="backup", owner_is_controller="true"}', values: 1x25}
      - {series: 'kube_job_failed{cluster="eu", namespace="shop", job_name="backup-29512340", condition="true"}', values: 1x25}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="retry"}', values: -60x25}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="retry", owner_kind="CronJob", owner_name="backup", owner_is_controller="true"}', values: 1x25}
      - {series: 'kube_job_complete{cluster="eu", namespace="shop", job_name="retry", condition="true"}', values: 1x25}
      - {series: 'kube_cronjob_status_last_schedule_time{cluster="eu", namespace="shop", cronjob="backup"}', values: -120x25}
      - {series: 'kube_cronjob_status_active{cluster="eu", namespace="shop", cronjob="backup"}', values: 0x25}
      - {series: 'kube_cronjob_status_last_successful_time{cluster="eu", namespace="shop", cronjob="backup"}', values: -9000x25}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="scaled-a"}', values: -120x25}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="scaled-a", owner_kind="ScaledJob", owner_name="scaled", owner_is_controller="true"}', values: 1x25}
      - {series: 'kube_job_failed{cluster="eu", namespace="shop", job_name="scaled-a", condition="true"}', values: 1x25}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="scaled-b"}', values: -60x25}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="scaled-b", owner_kind="ScaledJob", owner_name="scaled", owner_is_controller="true"}', values: 1x25}
      - {series: 'kube_job_failed{cluster="eu", namespace="shop", job_name="scaled-b", condition="true"}', values: 1x25}
      - {series: 'kube_cronjob_status_last_schedule_time{cluster="eu", namespace="shop", cronjob="forgetful"}', values: 0+60x25}
      - {series: 'kube_cronjob_status_active{cluster="eu", namespace="shop", cronjob="forgetful"}', values: 0 0 0 1x22}
      - {series: 'kube_cronjob_status_last_schedule_time{cluster="eu", namespace="shop", cronjob="replaced"}', values: 0+60x25}
      - {series: 'kube_cronjob_status_active{cluster="eu", namespace="shop", cronjob="replaced"}', values: 1x25}
      - {series: 'kube_cronjob_status_last_successful_time{cluster="eu", namespace="shop", cronjob="replaced"}', values: -600x25}
      - {series: 'kube_cronjob_status_last_schedule_time{cluster="eu", namespace="shop", cronjob="mended"}', values: 0x9 600x15}
      - {series: 'kube_cronjob_status_active{cluster="eu", namespace="shop", cronjob="mended"}', values: 0x9 1 1 0x13}
      - {series: 'kube_cronjob_status_last_successful_time{cluster="eu", namespace="shop", cronjob="mended"}', values: -600x11 700x13}
      - {series: 'kube_cronjob_status_last_schedule_time{cluster="eu", namespace="shop", cronjob="overlapping"}', values: 0+60x25}
      - {series: 'kube_cronjob_status_active{cluster="eu", namespace="shop", cronjob="overlapping"}', values: 3x25}
      - {series: 'kube_cronjob_status_last_successful_time{cluster="eu", namespace="shop", cronjob="overlapping"}', values: -20+60x25}
      - {series: 'kube_cronjob_status_last_schedule_time{cluster="eu", namespace="shop", cronjob="busy"}', values: 0+60x25}
      - {series: 'kube_cronjob_status_active{cluster="eu", namespace="shop", cronjob="busy"}', values: 1x25}
      - {series: 'kube_cronjob_status_last_successful_time{cluster="eu", namespace="shop", cronjob="busy"}', values: -10+60x25}
      - {series: 'kube_cronjob_status_last_schedule_time{cluster="eu", namespace="shop", cronjob="first"}', values: 0x25}
      - {series: 'kube_cronjob_status_active{cluster="eu", namespace="shop", cronjob="first"}', values: 1x25}
    promql_expr_test:
      - expr: group by (workload) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{workload="import-20270103"}', value: 1}
          - {labels: '{workload="scaled"}', value: 1}
          - {labels: '{workload="forgetful"}', value: 1}
          - {labels: '{workload="replaced"}', value: 1}
          - {labels: '{workload="mended"}', value: 1}
      - expr: group by (workload) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{workload="import-20270103"}', value: 1}
          - {labels: '{workload="scaled"}', value: 1}
          - {labels: '{workload="forgetful"}', value: 1}
          - {labels: '{workload="replaced"}', value: 1}

  - name: a run that hangs or does not start
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_cronjob_next_schedule_time{cluster="eu", namespace="shop", cronjob="blocked"}', values: -3600x5}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="blocked-29512340"}', values: -50000x5}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="blocked-29512340", owner_kind="CronJob", owner_name="blocked", owner_is_controller="true"}', values: 1x5}
      - {series: 'kube_cronjob_next_schedule_time{cluster="eu", namespace="shop", cronjob="slow"}', values: -600x5}
      - {series: 'kube_cronjob_next_schedule_time{cluster="eu", namespace="shop", cronjob="paused"}', values: -9000x5}
      - {series: 'kube_cronjob_spec_suspend{cluster="eu", namespace="shop", cronjob="paused"}', values: 1x5}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="endless"}', values: -43200x5}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="endless"}', values: 1x5}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="done"}', values: -50000x5}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="done"}', values: 1x5}
      - {series: 'kube_job_complete{cluster="eu", namespace="shop", job_name="done", condition="true"}', values: 1x5}
      - {series: 'kube_job_status_start_time{cluster="eu", namespace="shop", job_name="young"}', values: -600x5}
      - {series: 'kube_job_owner{cluster="eu", namespace="shop", job_name="young"}', values: 1x5}
    alert_rule_test:
      - {eval_time: 2m, alertname: CronJobOverdue, exp_alerts: []}
      - eval_time: 5m
        alertname: CronJobOverdue
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: blocked, severity: warning}
            exp_annotations:
              summary: The CronJob shop/blocked does not start
              description: A run of shop/blocked was due 1h 5m 0s ago. An earlier run may hang, or its Job cannot be created.
              runbook_url: http://sextant/runbooks/CronJobOverdue
      - {eval_time: 0m, alertname: JobNotCompleted, exp_alerts: []}
      - eval_time: 5m
        alertname: JobNotCompleted
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, workload: endless, severity: warning}
            exp_annotations:
              summary: The job shop/endless does not finish
              description: A run of shop/endless began 12h 5m 0s ago, and has not ended.
              runbook_url: http://sextant/runbooks/JobNotCompleted
