# One alert per workload and incident. A crash loop hides a stuck rollout, which hides pending pods, which hide unready ones.
# An alert defers only to the series ALERTS, since users can turn off or delay any other. They can change a number before `# threshold`.
# Series are matched with `and` and `unless`, which tolerate duplicates.
groups:
  # Names each pod's workload as the table `resources` does.
  - name: pod-owners
    interval: 30s
    rules:
      # The controllers that may have an owner. A Deployment keeps many ReplicaSets that neither have nor want pods.
      - record: sextant:controller:info
        expr: |
          group by (cluster, namespace, replicaset, replicationcontroller, job_name) (
               kube_replicaset_spec_replicas > 0
            or kube_replicationcontroller_spec_replicas > 0
            or kube_job_status_start_time
            or label_join(group by (cluster, namespace, created_by_name) (kube_pod_info{created_by_kind="ReplicaSet"}), "replicaset", "", "created_by_name")
            or label_join(group by (cluster, namespace, created_by_name) (kube_pod_info{created_by_kind="ReplicationController"}),
                 "replicationcontroller", "", "created_by_name")
            or label_join(group by (cluster, namespace, created_by_name) (kube_pod_info{created_by_kind="Job"}), "job_name", "", "created_by_name")
          )
      # Its owner, or else itself. Without a series about its owners, a Deployment's hash or a CronJob's time is cut off its name.
      # Older versions of `kubectl create job --from` do not mark the CronJob as the controller.
      - record: sextant:controller_workload:info
        expr: |
          topk by (cluster, namespace, replicaset, replicationcontroller, job_name) (1,
            group by (cluster, namespace, replicaset, replicationcontroller, job_name, workload, owner_kind) (
              label_join(
                (
                     kube_replicaset_owner{owner_name!~"|<none>", owner_is_controller!="false"}
                  or kube_replicationcontroller_owner{owner_name!~"|<none>", owner_is_controller!="false"}
                  or kube_job_owner{owner_name!~"|<none>", owner_is_controller!="false"}
                  or kube_job_owner{owner_kind="CronJob"}
                ) and on (cluster, namespace, replicaset, replicationcontroller, job_name) sextant:controller:info,
                "workload", "", "owner_name")
              or on (cluster, namespace, replicaset, replicationcontroller, job_name) (
                   label_replace(label_replace(sextant:controller:info{replicaset=~".+-[4-9bcdf]{5,10}"},
                     "workload", "$1", "replicaset", "(.+)-.+"), "owner_kind", "Deployment", "", "")
                or label_replace(label_replace(sextant:controller:info{job_name=~".+-[0-9]{8}"},
                     "workload", "$1", "job_name", "(.+)-.+"), "owner_kind", "CronJob", "", "")
              ) unless on (cluster, namespace, replicaset, job_name) (
                kube_replicaset_owner{owner_name=~"|<none>"} or kube_replicaset_owner{owner_is_controller="false"} or kube_job_owner
              )
              or on (cluster, namespace, replicaset, replicationcontroller, job_name)
                label_join(sextant:controller:info, "workload", "", "replicaset", "replicationcontroller", "job_name")
            )
          )
      - record: sextant:pod_workload:info
        expr: |
          group by (cluster, namespace, pod, workload, workload_type) (
            kube_pod_info{created_by_kind="ReplicaSet"} * on (cluster, namespace, created_by_name) group_left (workload, workload_type)
              topk by (cluster, namespace, created_by_name) (1, label_replace(label_replace(label_join(label_join(
                sextant:controller_workload:info{replicaset!=""}, "created_by_name", "", "replicaset"), "workload_type", "", "owner_kind"),
                "workload_type", "deployment", "owner_kind", "Deployment"), "workload_type", "replicaset", "owner_kind", ""))
            or kube_pod_info{created_by_kind="ReplicationController"} * on (cluster, namespace, created_by_name) group_left (workload, workload_type)
              topk by (cluster, namespace, created_by_name) (1, label_replace(label_join(label_join(
                sextant:controller_workload:info{replicationcontroller!=""}, "created_by_name", "", "replicationcontroller"), "workload_type", "", "owner_kind"),
                "workload_type", "ReplicationController", "owner_kind", ""))
            or label_join(label_join(
              kube_pod_info{created_by_kind!~"|<none>|ReplicaSet|ReplicationController|StatefulSet|DaemonSet|Job|Node"},
              "workload", "", "created_by_name"), "workload_type", "", "created_by_kind")
          )
      - record: sextant:pod_workload:info
        labels: {workload_type: statefulset}
        expr: |
          group by (cluster, namespace, pod, workload) (label_join(
            kube_pod_info{created_by_kind="StatefulSet"}, "workload", "", "created_by_name"))
      - record: sextant:pod_workload:info
        labels: {workload_type: daemonset}
        expr: |
          group by (cluster, namespace, pod, workload) (label_join(
            kube_pod_info{created_by_kind="DaemonSet"}, "workload", "", "created_by_name"))
      - record: sextant:pod_workload:info
        labels: {workload_type: job}
        expr: |
          group by (cluster, namespace, pod, workload) (
            kube_pod_info{created_by_kind="Job"} * on (cluster, namespace, created_by_name) group_left (workload)
            topk by (cluster, namespace, created_by_name) (1, label_join(sextant:controller_workload:info{job_name!=""}, "created_by_name", "", "job_name"))
          )
      # A static pod's name ends in its node's. Lacking backreferences, the pattern drops as many words as the node's name has, up to ten.
      - record: sextant:pod_workload:info
        labels: {workload_type: staticpod}
        expr: |
          group by (cluster, namespace, pod, workload) (label_replace(
            label_join(label_join(kube_pod_info{created_by_kind="Node"}, "workload", "", "pod"), "names", "/", "pod", "created_by_name"),
            "workload", "$1", "names",
            "(.+)-[^-]*(?:/|-[^-]*(?:/|-[^-]*(?:/|-[^-]*(?:/|-[^-]*(?:/|-[^-]*(?:/|-[^-]*(?:/|-[^-]*(?:/|-[^-]*(?:/|-[^-]*/[^-]*-)[^-]*-)[^-]*-)[^-]*-)[^-]*-)[^-]*-)[^-]*-)[^-]*-)[^-]*-)[^-]*"))
      - record: sextant:pod_workload:info
        labels: {workload_type: barepod}
        expr: |
          group by (cluster, namespace, pod, workload) (label_join(kube_pod_info{created_by_kind=~"|<none>"}, "workload", "", "pod"))

  - name: teams
    rules:
      # The built-in alerts get this label. It must stay while a cluster is silent, or they would change their route.
      - record: sextant:namespace_team:info
        expr: |
          topk by (cluster, namespace) (1, group by (cluster, namespace, team) (
            kube_namespace_team
            or on (cluster, namespace) label_join(kube_namespace_labels{label_team!=""}, "team", "", "label_team")
            or on (cluster, namespace) (last_over_time(kube_namespace_team[1h]) unless on (cluster) kube_namespace_created)
          ))

  - name: crash-loops
    interval: 15s
    rules:
      # Pods with a container that is down after three restarts in an hour. A container that its liveness probe kills is never seen
      # down, so a fourth restart in ten minutes counts too.
      - record: sextant:pod_crashed:info
        expr: |
          group by (cluster, namespace, pod, uid) (
            (
                 kube_pod_container_status_waiting_reason{reason=~"CrashLoopBackOff|RunContainerError"} == 1
              or kube_pod_init_container_status_waiting_reason{reason=~"CrashLoopBackOff|RunContainerError"} == 1
              or kube_pod_container_status_terminated_reason{reason!="Completed"} == 1
              or kube_pod_init_container_status_terminated_reason{reason!="Completed"} == 1
              or kube_pod_container_status_terminated_reason{reason="Completed"} == 1
                 and on (cluster, namespace, pod, uid) kube_pod_restart_policy{type="Always"}
            )
            and on (cluster, namespace, pod, uid, container) (
                 kube_pod_container_status_restarts_total >= 3
                 unless kube_pod_container_status_restarts_total - kube_pod_container_status_restarts_total offset 1h < 3
              or kube_pod_init_container_status_restarts_total >= 3
                 unless kube_pod_init_container_status_restarts_total - kube_pod_init_container_status_restarts_total offset 1h < 3
            )
            or changes(kube_pod_container_status_restarts_total[10m]) >= 4 and changes(kube_pod_container_status_restarts_total[2m]) > 0
            or changes(kube_pod_init_container_status_restarts_total[10m]) >= 4 and changes(kube_pod_init_container_status_restarts_total[2m]) > 0
          )
      - alert: WorkloadCrashLooping
        # As for the kubelet, a loop ends with its pod or after ten minutes without a crash. The value is 2 if memory ran out, else 1.
        expr: |
          max by (cluster, namespace, workload) (
            (
              2 * sextant:pod_workload:info and on (cluster, namespace, pod) (
                   kube_pod_container_status_last_terminated_reason{reason="OOMKilled"} == 1
                or kube_pod_init_container_status_last_terminated_reason{reason="OOMKilled"} == 1
              )
              or sextant:pod_workload:info
            )
            and on (cluster, namespace, pod) (
              max_over_time(sextant:pod_crashed:info[10m])
              and on (cluster, namespace, pod, uid) kube_pod_status_phase{phase=~"Pending|Running"} == 1
              unless on (cluster, namespace, pod, uid) kube_pod_deletion_timestamp
            )
          )
        # Bridges the time that a replaced pod needs to crash again.
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.workload }} is crash-looping'
          description: >-
            A container of {{ $labels.namespace }}/{{ $labels.workload }} keeps {{ if gt $value 1.0 }}running out of memory
            (OOMKilled){{ else }}exiting{{ end }} and being restarted.
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadCrashLooping'

  - name: workloads
    rules:
      - alert: WorkloadOOMKilled
        # A Job's pod that is not restarted is left to JobFailed.
        expr: |
          group by (cluster, namespace, workload) (
            sextant:pod_workload:info and on (cluster, namespace, pod) (
                 kube_pod_container_status_last_terminated_reason{reason="OOMKilled"} == 1
                 and on (cluster, namespace, pod, container) kube_pod_container_status_last_terminated_timestamp > time() - 1800
              or kube_pod_init_container_status_last_terminated_reason{reason="OOMKilled"} == 1
                 and on (cluster, namespace, pod, container) kube_pod_init_container_status_last_terminated_timestamp > time() - 1800
            )
            or sextant:pod_workload:info{workload_type!="job"} and on (cluster, namespace, pod) (
              kube_pod_container_status_terminated_reason{reason="OOMKilled"} == 1
              and on (cluster, namespace, pod) kube_pod_completion_time > time() - 1800
            )
          )
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[28m])
        # Long enough to tell a single kill from the start of a loop.
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.workload }} ran out of memory'
          description: >-
            The kernel killed a container of {{ $labels.namespace }}/{{ $labels.workload }} for lack of memory in the last 30 minutes.
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadOOMKilled'

      - alert: WorkloadRolloutStuck
        # A StatefulSet or DaemonSet may be updated in part on purpose, so it is stuck only if it also lacks pods.
        expr: |
          group by (cluster, namespace, workload) (
            label_join(
              kube_deployment_status_condition{condition="Progressing", status="false"} == 1
              unless on (cluster, namespace, deployment) kube_deployment_spec_paused == 1,
              "workload", "", "deployment")
            or label_join(
              kube_statefulset_status_replicas_ready < kube_statefulset_replicas
              and kube_statefulset_status_replicas_updated == kube_statefulset_status_replicas_updated offset 10m
              and kube_statefulset_metadata_generation == kube_statefulset_metadata_generation offset 10m
              and on (cluster, namespace, statefulset) (kube_statefulset_status_update_revision unless kube_statefulset_status_current_revision),
              "workload", "", "statefulset")
            or label_join(
              kube_daemonset_status_number_unavailable > 0
              and kube_daemonset_status_updated_number_scheduled < kube_daemonset_status_desired_number_scheduled
              and kube_daemonset_status_updated_number_scheduled == kube_daemonset_status_updated_number_scheduled offset 10m
              and kube_daemonset_metadata_generation == kube_daemonset_metadata_generation offset 10m,
              "workload", "", "daemonset")
            or label_join(
                 kube_deployment_status_observed_generation < (kube_deployment_metadata_generation offset 10m <= kube_deployment_metadata_generation)
              or kube_statefulset_status_observed_generation < (kube_statefulset_metadata_generation offset 10m <= kube_statefulset_metadata_generation),
              "workload", "", "deployment", "statefulset")
          )
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'The rollout of {{ $labels.namespace }}/{{ $labels.workload }} is stuck'
          description: >-
            The new version of {{ $labels.namespace }}/{{ $labels.workload }} makes no progress, because its pods are not created or
            do not become ready.
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadRolloutStuck'

      # Pods whose node or claim has a firing alert. A drained node should have only those of DaemonSets and static pods.
      - record: sextant:pod_explained:info
        expr: |
          group by (cluster, namespace, pod) (
               kube_pod_info and on (cluster, node) ALERTS{alertname=~"NodeNotReady|NodeSilent", alertstate="firing"}
            or kube_pod_info{created_by_kind=~"DaemonSet|Node"} and on (cluster, node) ALERTS{alertname="NodeDownWhileCordoned", alertstate="firing"}
            or kube_pod_spec_volumes_persistentvolumeclaims_info
               and on (cluster, namespace, persistentvolumeclaim) ALERTS{alertname="VolumeClaimUnbound", alertstate="firing"}
          )
      # Also those that wait on purpose, or are being deleted and not yet five minutes overdue.
      - record: sextant:pod_excused:info
        expr: |
          group by (cluster, namespace, pod) (
            sextant:pod_explained:info or kube_pod_deletion_timestamp > time() - 300 or kube_pod_status_reason{reason="SchedulingGated"} == 1
          )
      - alert: WorkloadPodsPending
        # It waits a minute longer than the alert that hides it, and so do the next two.
        expr: |
          count by (cluster, namespace, workload) (
            sextant:pod_workload:info
            and on (cluster, namespace, pod) (kube_pod_status_phase{phase="Pending"} == 1 and kube_pod_status_phase{phase="Pending"} offset 10m == 1)
            unless on (cluster, namespace, pod) sextant:pod_excused:info
          )
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
          unless on (cluster, namespace, workload) ALERTS{alertname="WorkloadRolloutStuck", alertstate="firing"}
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: 'Pods of {{ $labels.namespace }}/{{ $labels.workload }} do not start'
          description: >-
            {{ $labels.namespace }}/{{ $labels.workload }} has had pending pods for 14 minutes ({{ $value }} now). They lack a node,
            an image, a volume or configuration.
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadPodsPending'

      - alert: WorkloadPodsNotReady
        expr: |
          count by (cluster, namespace, workload) (
            sextant:pod_workload:info{workload_type!="job"}
            and on (cluster, namespace, pod) (kube_pod_status_ready{condition="false"} == 1 and kube_pod_status_ready{condition="false"} offset 10m == 1)
            and on (cluster, namespace, pod) kube_pod_status_phase{phase=~"Running|Unknown"} == 1
            unless on (cluster, namespace, pod) sextant:pod_excused:info
          )
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
          unless on (cluster, namespace, workload) ALERTS{alertname=~"WorkloadRolloutStuck|WorkloadPodsPending", alertstate="firing"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Pods of {{ $labels.namespace }}/{{ $labels.workload }} are not ready'
          description: >-
            {{ $labels.namespace }}/{{ $labels.workload }} has had running pods that are not ready for 15 minutes ({{ $value }} now).
            They get no traffic.
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadPodsNotReady'

      # Wanted less available pods, for every controller that states both. A Deployment stands for its ReplicaSets.
      - record: sextant:workload_pods_missing:count
        expr: |
          max by (cluster, namespace, workload) (
            label_join(
                 kube_deployment_spec_replicas - kube_deployment_status_replicas_available > 0
              or kube_statefulset_replicas - kube_statefulset_status_replicas_available > 0
              or kube_statefulset_replicas - kube_statefulset_status_replicas_ready > 0
              or kube_daemonset_status_desired_number_scheduled - kube_daemonset_status_number_available > 0,
              "workload", "", "deployment", "statefulset", "daemonset")
            or sum by (cluster, namespace, workload) (
              topk by (cluster, namespace, replicaset, replicationcontroller, job_name) (1, sextant:controller_workload:info{owner_kind!="Deployment", job_name=""})
              * on (cluster, namespace, replicaset, replicationcontroller, job_name) group_left () max by (cluster, namespace, replicaset, replicationcontroller, job_name) (
                   kube_replicaset_spec_replicas - kube_replicaset_status_ready_replicas
                or kube_replicationcontroller_spec_replicas - kube_replicationcontroller_status_ready_replicas
              )
            ) > 0
          )
      - alert: WorkloadPodsMissing
        # Pods that are not created count at once. A StatefulSet creates the next only when the others are ready.
        # For any other reason it waits six minutes more, so that the alerts above come first, and until a rollout stands still.
        expr: |
          (
            sextant:workload_pods_missing:count and on (cluster, namespace, workload) (
              label_join(
                   kube_deployment_status_replicas < kube_deployment_spec_replicas
                or kube_statefulset_status_replicas < kube_statefulset_replicas
                   and kube_statefulset_status_replicas <= kube_statefulset_status_replicas_available
                or kube_daemonset_status_current_number_scheduled < kube_daemonset_status_desired_number_scheduled,
                "workload", "", "deployment", "statefulset", "daemonset")
              or sextant:controller_workload:info{owner_kind!="Deployment", job_name=""} and on (cluster, namespace, replicaset, replicationcontroller, job_name) (
                   kube_replicaset_status_replicas < kube_replicaset_spec_replicas
                or kube_replicationcontroller_status_replicas < kube_replicationcontroller_spec_replicas
              )
            )
            or sextant:workload_pods_missing:count and sextant:workload_pods_missing:count offset 6m
              unless sextant:workload_pods_missing:count <= count by (cluster, namespace, workload) (
                sextant:pod_workload:info and on (cluster, namespace, pod) sextant:pod_explained:info
              )
              unless on (cluster, namespace, workload) ALERTS{alertname=~"WorkloadRolloutStuck|WorkloadPodsPending|WorkloadPodsNotReady", alertstate="firing"}
              unless on (cluster, namespace, workload) (
                label_join(
                     kube_deployment_status_replicas_updated != kube_deployment_status_replicas_updated offset 6m
                  or kube_statefulset_status_replicas_updated != kube_statefulset_status_replicas_updated offset 6m
                  or kube_daemonset_status_updated_number_scheduled != kube_daemonset_status_updated_number_scheduled offset 6m,
                  "workload", "", "deployment", "statefulset", "daemonset")
                or sextant:controller_workload:info{owner_kind!="Deployment", replicaset!=""}
                  and on (cluster, namespace, replicaset) kube_replicaset_spec_replicas != kube_replicaset_spec_replicas offset 6m
              )
          ) > 0 # threshold
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.workload }} lacks pods'
          description: >-
            {{ $labels.namespace }}/{{ $labels.workload }} has fewer available pods than it wants ({{ $value }} fewer now). They
            are not created, cannot be deleted, or are on a node that is down.
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadPodsMissing'

      - alert: WorkloadProbesFailing
        # Young pods may still be starting. Probes that always fail lead to a crash loop or an unready pod, which have their own alerts.
        expr: |
          max by (cluster, namespace, workload, probe_type) (
            (
              sum by (cluster, namespace, pod, container, probe_type) (rate(prober_probe_total{probe_type!="Startup", result="failed"}[5m]) > 0)
              / sum by (cluster, namespace, pod, container, probe_type) (rate(prober_probe_total[5m])) < 1 > 0.1 # threshold
              and on (cluster, namespace, pod) sextant:pod_workload:info offset 10m
              unless on (cluster, namespace, pod) sextant:pod_excused:info
            ) * on (cluster, namespace, pod) group_left (workload) topk by (cluster, namespace, pod) (1, sextant:pod_workload:info)
          )
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.probe_type }} probes of {{ $labels.namespace }}/{{ $labels.workload }} fail'
          description: 'A container of {{ $labels.namespace }}/{{ $labels.workload }} fails {{ $value | humanizePercentage }} of these probes.'
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadProbesFailing'

      - record: sextant:workload_template_created:max
        expr: |
          max by (cluster, namespace, workload) (
            (kube_replicaset_created and kube_replicaset_spec_replicas > 0) * on (cluster, namespace, replicaset) group_left (workload)
            topk by (cluster, namespace, replicaset) (1, sextant:controller_workload:info{owner_kind="Deployment"})
          )
      - alert: WorkloadRolledBack
        # A rollback reuses an older ReplicaSet, or renumbers a ControllerRevision. The last part is for kube-state-metrics, which lacks those.
        expr: |
          group by (cluster, namespace, workload) (
            sextant:workload_template_created:max < max_over_time(sextant:workload_template_created:max[15m])
            or changes(kube_controllerrevision_number{owner_kind=~"DaemonSet|StatefulSet"}[15m]) > 0
            or label_join(
              kube_statefulset_status_update_revision and last_over_time(kube_statefulset_status_update_revision[6h] offset 15m)
              and on (cluster, namespace, statefulset) (
                last_over_time(kube_statefulset_status_update_revision[14m])
                unless on (cluster, namespace, statefulset, revision) kube_statefulset_status_update_revision
              ),
              "workload", "", "statefulset")
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.workload }} was rolled back'
          description: '{{ $labels.namespace }}/{{ $labels.workload }} has returned to an earlier pod template in the last 15 minutes.'
          runbook_url: '{{ $externalURL }}/runbooks/WorkloadRolledBack'

      # When the last failed run began, and the last run of a CronJob that is over, which may have succeeded. A CronJob's status outlives
      # its Jobs. A run is also over once another has replaced it, and a new run does not end the alert. A failure is forgotten after a day.
      - record: sextant:job_ended:timestamp
        expr: |
          max by (cluster, namespace, workload) (
            (
              kube_job_status_start_time and on (cluster, namespace, job_name) kube_job_failed{condition="true"} == 1
              and on (cluster, namespace, job_name) (kube_job_status_start_time > time() - 86400 or kube_job_status_active offset 1d > 0)
            ) * on (cluster, namespace, job_name) group_left (workload) topk by (cluster, namespace, job_name) (1, sextant:controller_workload:info{job_name!=""})
            or label_join(
                 kube_cronjob_status_last_schedule_time > time() - 86400 and kube_cronjob_status_active == 0
              or kube_cronjob_status_last_schedule_time offset 5m < kube_cronjob_status_last_schedule_time
                 and kube_cronjob_status_active == 1 and kube_cronjob_status_active offset 5m > 0,
              "workload", "", "cronjob")
            or ALERTS_FOR_STATE{alertname="JobFailed"} and on (cluster, namespace, workload) label_join(kube_cronjob_status_active > 0, "workload", "", "cronjob")
          )
      - alert: JobFailed
        expr: |
          sextant:job_ended:timestamp ^ 0 unless sextant:job_ended:timestamp <= max by (cluster, namespace, workload) (
            (kube_job_status_start_time and on (cluster, namespace, job_name) kube_job_complete{condition="true"} == 1)
            * on (cluster, namespace, job_name) group_left (workload) topk by (cluster, namespace, job_name) (1, sextant:controller_workload:info{job_name!=""})
            or label_join(kube_cronjob_status_last_successful_time, "workload", "", "cronjob")
          )
          unless on (cluster, namespace, workload) max_over_time(ALERTS{alertname="WorkloadCrashLooping", alertstate="firing"}[3m])
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The job {{ $labels.namespace }}/{{ $labels.workload }} failed'
          description: 'The last run of {{ $labels.namespace }}/{{ $labels.workload }} ended without success.'
          runbook_url: '{{ $externalURL }}/runbooks/JobFailed'

      - alert: CronJobOverdue
        # The next time follows the last run that began. A suspended CronJob has none.
        expr: |
          max by (cluster, namespace, workload) (label_join(
            time() - kube_cronjob_next_schedule_time > 3600 # threshold
            unless kube_cronjob_spec_suspend == 1,
            "workload", "", "cronjob"))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The CronJob {{ $labels.namespace }}/{{ $labels.workload }} does not start'
          description: >-
            A run of {{ $labels.namespace }}/{{ $labels.workload }} was due {{ $value | humanizeDuration }} ago. An earlier run may
            hang, or its Job cannot be created.
          runbook_url: '{{ $externalURL }}/runbooks/CronJobOverdue'

      - alert: JobNotCompleted
        expr: |
          max by (cluster, namespace, workload) (
            (
              time() - kube_job_status_start_time > 43200 # threshold
              unless on (cluster, namespace, job_name) (
                kube_job_failed{condition="true"} == 1 or kube_job_complete{condition="true"} == 1 or kube_job_status_suspended == 1
              )
            ) * on (cluster, namespace, job_name) group_left (workload) topk by (cluster, namespace, job_name) (1, sextant:controller_workload:info{job_name!=""})
          )
          unless on (cluster, namespace, workload) ALERTS{alertname=~"CronJobOverdue|WorkloadPodsPending|WorkloadCrashLooping", alertstate="firing"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The job {{ $labels.namespace }}/{{ $labels.workload }} does not finish'
          description: 'A run of {{ $labels.namespace }}/{{ $labels.workload }} began {{ $value | humanizeDuration }} ago, and has not ended.'
          runbook_url: '{{ $externalURL }}/runbooks/JobNotCompleted'
