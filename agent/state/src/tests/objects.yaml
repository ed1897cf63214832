# Objects, and all series of the families that are named. The prefix of the kind and the labels that identify the object are left out.
# The test adds common metadata. 2026-01-01T00:00:00Z is 1767225600. The password hunter2 must reach no label.
- object:
    kind: Pod
    metadata:
      labels: {app.kubernetes.io/name: web, myTeam: a, my-team: b, my.team: c, HTTPPort2X: d}
      annotations: {note: "y", kubectl.kubernetes.io/last-applied-configuration: hunter2, kapp.k14s.io/original: hunter2}
      ownerReferences: [{kind: Config, name: c}, {kind: ReplicaSet, name: web-1, controller: true}]
    spec:
      nodeName: "n"
      priorityClassName: high
      restartPolicy: Always
      serviceAccountName: default
      schedulerName: default-scheduler
      runtimeClassName: kata
      overhead: {cpu: 250m, memory: 1Mi}
      tolerations: [{key: k, operator: Equal, value: v, effect: NoExecute, tolerationSeconds: 300}]
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: db, readOnly: true}}
        - {name: scratch, ephemeral: {}}
        - {name: tmp, emptyDir: {}}
      initContainers:
        - {name: setup, image: "s:1", resources: {requests: {cpu: "1"}, limits: {cpu: "2"}}}
        - {name: proxy, image: "p:1", restartPolicy: Always, startupProbe: {httpGet: {path: /started}}}
      containers:
        - name: app
          image: "web:1"
          env: [{name: PASSWORD, value: hunter2}]
          livenessProbe: {httpGet: {path: "/up?key=hunter2"}}
          readinessProbe: {httpGet: {path: /up}}
          startupProbe: {tcpSocket: {port: 80}}
          resources:
            requests: {cpu: 100m, ephemeral-storage: 1G, hugepages-2Mi: 4Mi, nvidia.com/gpu: "2", kubernetes.io/other: "1"}
            limits: {memory: 128Mi}
        - {name: side, image: "side:1"}
    status:
      phase: Running
      qosClass: Burstable
      hostIP: 10.0.0.1
      podIP: 10.1.0.2
      podIPs: [{ip: 10.1.0.2}, {ip: "fd00::2"}]
      startTime: "2026-01-01T00:00:01Z"
      conditions:
        - {type: PodScheduled, status: "True", lastTransitionTime: "2026-01-01T00:00:02Z"}
        - {type: Initialized, status: "True", lastTransitionTime: "2026-01-01T00:00:03Z"}
        - {type: ContainersReady, status: "True", lastTransitionTime: "2026-01-01T00:00:04Z"}
        - {type: Ready, status: "True", lastTransitionTime: "2026-01-01T00:00:05Z"}
      initContainerStatuses:
        - {name: setup, image: "r/s:1", imageID: i, containerID: c, state: {terminated: {reason: Completed, startedAt: "2026-01-01T00:00:02Z"}}}
        - name: proxy
          state: {waiting: {reason: CrashLoopBackOff}}
          lastState: {terminated: {reason: Error, exitCode: 1, finishedAt: "2026-01-01T00:00:09Z"}}
      containerStatuses:
        - {name: app, image: "r/web:1", imageID: i, containerID: c, ready: true, state: {running: {startedAt: "2026-01-01T00:00:04Z"}}}
        - name: side
          restartCount: 3
          state: {waiting: {reason: CrashLoopBackOff}}
          lastState: {terminated: {reason: OOMKilled, exitCode: 137, finishedAt: "2026-01-01T00:01:00Z"}}
  series: |
    _info{created_by_kind="ReplicaSet", created_by_name="web-1", host_ip="10.0.0.1", host_network="false", node="n", pod_ip="10.1.0.2", priority_class="high"} 1
    _labels{label_app_kubernetes_io_name="web", label_httpport2_x="d", label_my_team_conflict1="b", label_my_team_conflict2="c", label_my_team_conflict3="a"} 1
    _annotations{annotation_note="y"} 1
    _owner{owner_is_controller="false", owner_kind="Config", owner_name="c"} 1
    _owner{owner_is_controller="true", owner_kind="ReplicaSet", owner_name="web-1"} 1
    _created 1767225600
    _probe_path{path="/started"} 1
    _probe_path{path="/up"} 1
    _ips{ip="10.1.0.2", ip_family="4"} 1
    _ips{ip="fd00::2", ip_family="6"} 1
    _overhead_cpu_cores 0.25
    _completion_time absent
    _status_reason absent
    _status_unschedulable absent
    _status_ready{condition="true"} 1
    _status_ready{condition="false"} 0
    _status_ready{condition="unknown"} 0
    _status_scheduled_time 1767225602
    _status_ready_time 1767225605
    _spec_volumes_persistentvolumeclaims_readonly{ephemeral="false", persistentvolumeclaim="db", volume="data"} 1
    _spec_volumes_persistentvolumeclaims_readonly{ephemeral="true", persistentvolumeclaim="a-scratch", volume="scratch"} 0
    _container_info{container="app", container_id="c", image="r/web:1", image_id="i", image_spec="web:1"} 1
    _container_info{container="side", image_spec="side:1"} 1
    _container_resource_requests{container="app", node="n", resource="cpu", unit="core"} 0.1
    _container_resource_requests{container="app", node="n", resource="ephemeral_storage", unit="byte"} 1000000000
    _container_resource_requests{container="app", node="n", resource="hugepages_2Mi", unit="byte"} 4194304
    _container_resource_requests{container="app", node="n", resource="nvidia_com_gpu", unit="integer"} 2
    _container_resource_limits{container="app", node="n", resource="memory", unit="byte"} 134217728
    _container_state_started{container="app"} 1767225604
    _container_status_running{container="app"} 1
    _container_status_running{container="side"} 0
    _container_status_restarts_total{container="app"} 0
    _container_status_restarts_total{container="side"} 3
    _container_status_waiting_reason{container="side", reason="CrashLoopBackOff"} 1
    _container_status_last_terminated_reason{container="side", reason="OOMKilled"} 1
    _container_status_last_terminated_exitcode{container="side"} 137
    _container_status_last_terminated_timestamp{container="side"} 1767225660
    _init_container_status_terminated_reason{container="setup", reason="Completed"} 1
- object:
    kind: Pod
    status:
      phase: Failed
      reason: Evicted
      conditions: [{type: DisruptionTarget, status: "True", reason: TerminationByKubelet}, {type: Ready, status: "False", lastTransitionTime: "2026-01-01T00:00:05Z"}]
      containerStatuses:
        - {name: a, state: {terminated: {reason: Error, finishedAt: "2026-01-01T00:00:09Z"}}}
        - {name: b, state: {terminated: {reason: Error, finishedAt: "2026-01-01T00:00:07Z"}}}
  series: |
    _owner 1
    _completion_time 1767225609
    _status_ready_time absent
    _status_reason{reason="Evicted"} 1
    _status_reason{reason="TerminationByKubelet"} 1
    _status_disruption_reason{reason="TerminationByKubelet"} 1
    _status_phase{phase="Pending"} 0
    _status_phase{phase="Running"} 0
    _status_phase{phase="Succeeded"} 0
    _status_phase{phase="Failed"} 1
    _status_phase{phase="Unknown"} 0
- object: {kind: Pod, status: {reason: OutOfcpu, conditions: [{type: PodScheduled, status: "False", lastTransitionTime: "2026-01-01T00:00:01Z"}]}}
  series: |
    _status_phase absent
    _status_reason{reason="Other"} 1
    _status_unschedulable 1
    _status_unscheduled_time 1767225601
    _status_scheduled_time absent
- object:
    kind: Deployment
    metadata: {ownerReferences: [{kind: App, name: x, controller: true}]}
    spec: {replicas: 10, strategy: {rollingUpdate: {maxSurge: 25%, maxUnavailable: 25%}}}
    status:
      {replicas: 9, readyReplicas: 8, availableReplicas: 7, updatedReplicas: 6, unavailableReplicas: 3, terminatingReplicas: 1, observedGeneration: 1,
       conditions: [{type: Progressing, status: "False", reason: ProgressDeadlineExceeded}, {type: ReplicaFailure, status: "True", reason: Odd}]}
  series: |
    _owner{owner_kind="App", owner_name="x"} 1
    _spec_replicas 10
    _spec_paused 0
    _spec_strategy_rollingupdate_max_surge 3
    _spec_strategy_rollingupdate_max_unavailable 2
    _metadata_generation 2
    _status_observed_generation 1
    _status_replicas 9
    _status_replicas_ready 8
    _status_replicas_available 7
    _status_replicas_updated 6
    _status_replicas_unavailable 3
    _status_condition{condition="Progressing", reason="ProgressDeadlineExceeded", status="true"} 0
    _status_condition{condition="Progressing", reason="ProgressDeadlineExceeded", status="false"} 1
    _status_condition{condition="Progressing", reason="ProgressDeadlineExceeded", status="unknown"} 0
    _status_condition{condition="ReplicaFailure", reason="unknown", status="true"} 1
    _status_condition{condition="ReplicaFailure", reason="unknown", status="false"} 0
    _status_condition{condition="ReplicaFailure", reason="unknown", status="unknown"} 0
- object: {kind: Deployment, spec: {replicas: 0, paused: true, strategy: {rollingUpdate: {maxSurge: 4}}}}
  series: |
    _spec_paused 1
    _spec_strategy_rollingupdate_max_surge 4
    _spec_strategy_rollingupdate_max_unavailable absent
    _status_replicas_available 0
- object:
    kind: StatefulSet
    spec: {replicas: 3, ordinals: {}, persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Retain}}
    status: {currentReplicas: 2, currentRevision: r1, updateRevision: r2}
  series: |
    _replicas 3
    _ordinals_start 0
    _status_replicas_current 2
    _status_current_revision{revision="r1"} 1
    _status_update_revision{revision="r2"} 1
    _persistentvolumeclaim_retention_policy{when_deleted="Delete", when_scaled="Retain"} 1
- object:
    kind: DaemonSet
    status: {desiredNumberScheduled: 7, currentNumberScheduled: 6, numberReady: 5, numberAvailable: 4, numberUnavailable: 3, updatedNumberScheduled: 2, numberMisscheduled: 1}
  series: |
    _status_desired_number_scheduled 7
    _status_current_number_scheduled 6
    _status_number_ready 5
    _status_number_available 4
    _status_number_unavailable 3
    _status_updated_number_scheduled 2
    _status_number_misscheduled 1
- object:
    kind: ReplicaSet
    metadata: {ownerReferences: [{kind: Deployment, name: web, controller: true}]}
    spec: {replicas: 3}
    status: {fullyLabeledReplicas: 2, readyReplicas: 1, terminatingReplicas: 0}
  series: |
    _status_fully_labeled_replicas 2
    _status_ready_replicas 1
- object: {kind: ReplicationController, metadata: {ownerReferences: [{kind: X, name: x}]}, spec: {replicas: 3}, status: {readyReplicas: 2, availableReplicas: 1}}
  series: |
    _status_ready_replicas 2
    _status_available_replicas 1
- object:
    kind: HorizontalPodAutoscaler
    spec:
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
      minReplicas: 1
      maxReplicas: 9
      metrics:
        - {resource: {name: cpu, target: {averageUtilization: 80}}}
        - {containerResource: {name: memory, container: app, target: {averageValue: 1Ki}}}
        - {external: {metric: {name: queue}, target: {value: 1500m}}}
        - {external: {metric: {name: queue, selector: {}}, target: {value: "7"}}}
    status:
      currentReplicas: 2
      desiredReplicas: 3
      conditions: [{type: AbleToScale, status: "True"}]
      currentMetrics: [{containerResource: {name: cpu, container: app, current: {averageUtilization: 50, averageValue: 5m}}}, {type: ""}]
  series: |
    _spec_min_replicas 1
    _spec_max_replicas 9
    _status_current_replicas 2
    _status_desired_replicas 3
    _spec_target_metric{metric_name="cpu", metric_target_type="utilization"} 80
    _spec_target_metric{container="app", metric_name="memory", metric_target_type="average"} 1024
    _spec_target_metric{metric_name="queue", metric_target_type="value"} 1.5
    _status_target_metric{container="app", metric_name="cpu", metric_target_type="utilization"} 50
    _status_target_metric{container="app", metric_name="cpu", metric_target_type="average"} 0.005
- object: {kind: PodDisruptionBudget, status: {expectedPods: 4, currentHealthy: 3, desiredHealthy: 2, disruptionsAllowed: 1}}
  series: |
    _status_expected_pods 4
    _status_current_healthy 3
    _status_desired_healthy 2
    _status_pod_disruptions_allowed 1
- object:
    kind: Job
    metadata: {ownerReferences: [{kind: CronJob, name: c, controller: true}]}
    spec: {parallelism: 2, completions: 3, activeDeadlineSeconds: 60}
    status: {failed: 4, startTime: "2026-01-01T00:00:01Z", conditions: [{type: Failed, status: "True", reason: DeadlineExceeded}]}
  series: |
    _status_failed{reason="BackoffLimitExceeded"} 0
    _status_failed{reason="DeadlineExceeded"} 1
    _status_failed{reason="Evicted"} 0
    _failed{condition="true"} 1
    _failed{condition="false"} 0
    _failed{condition="unknown"} 0
    _complete absent
    _status_active 0
    _status_start_time 1767225601
- object:
    kind: Job
    status: {failed: 2, succeeded: 1, completionTime: "2026-01-01T00:00:09Z", conditions: [{type: Complete, status: "True"}, {type: Suspended, status: "False"}]}
  series: |
    _status_failed 2
    _status_succeeded 1
    _status_suspended 0
    _status_completion_time 1767225609
- object:
    kind: CronJob
    spec: {schedule: 0 9 * * *, timeZone: America/New_York, concurrencyPolicy: Forbid, suspend: false, startingDeadlineSeconds: 30, successfulJobsHistoryLimit: 3, failedJobsHistoryLimit: 1}
    status: {active: [{name: j}], lastScheduleTime: "2026-01-01T14:00:00Z", lastSuccessfulTime: "2026-01-01T14:00:09Z"}
  series: |
    _info{concurrency_policy="Forbid", schedule="0 9 * * *", timezone="America/New_York"} 1
    _next_schedule_time 1767362400
    _schedule_invalid absent
    _spec_suspend 0
    _status_active 1
    _metadata_resource_version 7
- object: {kind: CronJob, spec: {schedule: "@hourly"}}
  series: |
    _info{schedule="@hourly", timezone="local"} 1
    _next_schedule_time 1767229200
- object: {kind: CronJob, spec: {schedule: "@hourly", suspend: true}}
  series: |
    _next_schedule_time absent
- object: {kind: CronJob, spec: {schedule: "@hourly", timeZone: Mars/Olympus}}
  series: |
    _next_schedule_time absent
    _schedule_invalid 1
- object:
    kind: Node
    metadata: {labels: {node-role.kubernetes.io/control-plane: ""}}
    spec: {podCIDR: 10.1.0.0/24, podCIDRs: [10.1.0.0/24], providerID: p, taints: [{key: k, value: v, effect: NoSchedule}]}
    status:
      nodeInfo: {kernelVersion: k, osImage: o, containerRuntimeVersion: c, kubeletVersion: v, systemUUID: s}
      addresses: [{type: InternalIP, address: 10.0.0.1}, {type: Hostname, address: "n"}]
      capacity: {cpu: "4"}
      allocatable: {cpu: 3920m, pods: "110", attachable-volumes-aws-ebs: "25"}
      conditions: [{type: Ready, status: Unknown}]
  series: |
    _info{container_runtime_version="c", internal_ip="10.0.0.1", kernel_version="k", kubelet_version="v", kubeproxy_version="deprecated", os_image="o", pod_cidr="10.1.0.0/24", provider_id="p", system_uuid="s"} 1
    _role{role="control-plane"} 1
    _spec_unschedulable 0
    _status_capacity{resource="cpu", unit="core"} 4
    _status_allocatable{resource="cpu", unit="core"} 3.92
    _status_allocatable{resource="pods", unit="integer"} 110
    _status_allocatable{resource="attachable_volumes_aws_ebs", unit="byte"} 25
    _status_condition{condition="Ready", status="true"} 0
    _status_condition{condition="Ready", status="false"} 0
    _status_condition{condition="Ready", status="unknown"} 1
- object: {kind: Namespace, status: {phase: Terminating, conditions: [{type: NamespaceDeletionContentFailure, status: "False"}]}}
  series: |
    _status_phase{phase="Active"} 0
    _status_phase{phase="Terminating"} 1
    _team absent
- object: {kind: Namespace, metadata: {labels: {team: payments}}}
  series: |
    _team{team="payments"} 1
- object: {kind: ResourceQuota, status: {hard: {requests.cpu: "2", count/pods: 1k}, used: {requests.cpu: 500m}}}
  series: |
    {resource="requests.cpu", type="hard"} 2
    {resource="count/pods", type="hard"} 1000
    {resource="requests.cpu", type="used"} 0.5
- object: {kind: LimitRange, spec: {limits: [{type: Container, max: {memory: 1Ki}, defaultRequest: {cpu: 10m}}]}}
  series: |
    {constraint="max", resource="memory", type="Container"} 1024
    {constraint="defaultRequest", resource="cpu", type="Container"} 0.01
- object: {kind: Lease, metadata: {ownerReferences: [{kind: Node, name: "n"}]}, spec: {holderIdentity: h, renewTime: "2026-01-01T00:00:01.999999Z"}}
  series: |
    _owner{lease_holder="h", owner_kind="Node", owner_name="n"} 1
    _renew_time 1767225601
- object: {kind: CertificateSigningRequest, spec: {signerName: s}, status: {certificate: YWJjZA==, conditions: [{type: Approved, status: "True"}]}}
  series: |
    _cert_length 4
    _condition{condition="approved"} 1
    _condition{condition="denied"} 0
    _condition{condition="failed"} 0
- object:
    kind: Service
    spec: {type: LoadBalancer, clusterIP: 10.96.0.9, externalName: e, loadBalancerIP: 192.0.2.1, externalTrafficPolicy: Local, externalIPs: [192.0.2.2]}
    status: {loadBalancer: {ingress: [{ip: 192.0.2.1}, {hostname: h}]}}
  series: |
    _spec_external_ip{external_ip="192.0.2.2"} 1
    _status_load_balancer_ingress{ip="192.0.2.1"} 1
    _status_load_balancer_ingress{hostname="h"} 1
- object: {kind: Endpoints, subsets: [{addresses: [{ip: 10.1.0.2}], notReadyAddresses: [{ip: 10.1.0.3}], ports: [{name: http, port: 80, protocol: TCP}]}]}
  series: |
    _address{ip="10.1.0.2", port_name="http", port_number="80", port_protocol="TCP", ready="true"} 1
    _address{ip="10.1.0.3", port_name="http", port_number="80", port_protocol="TCP", ready="false"} 1
- object:
    kind: EndpointSlice
    addressType: IPv4
    ports: [{name: http, port: 80, protocol: TCP}]
    endpoints:
      - {addresses: [10.1.0.2], conditions: {ready: false, serving: true, terminating: true}, hostname: h, nodeName: "n", zone: z, targetRef: {kind: Pod, name: p, namespace: s}}
  series: |
    _endpoints{address="10.1.0.2", endpoint_nodename="n", endpoint_zone="z", hostname="h", ready="false", serving="true", targetref_kind="Pod", targetref_name="p", targetref_namespace="s", terminating="true"} 1
- object:
    kind: Ingress
    spec:
      tls: [{hosts: [h], secretName: s}]
      rules:
        - host: h
          http:
            paths:
              - {path: /a, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
              - {path: /b, backend: {service: {name: web, port: {name: http}}}}
              - {path: /c, backend: {resource: {apiGroup: g, kind: K, name: r}}}
  series: |
    _info{ingressclass="_default"} 1
    _tls{secret="s", tls_host="h"} 1
    _path{host="h", path="/a", path_type="Prefix", service_name="web", service_port="80"} 1
    _path{host="h", path="/b", service_name="web", service_port="0"} 1
    _path{host="h", path="/c", resource_api_group="g", resource_kind="K", resource_name="r"} 1
- object: {kind: NetworkPolicy, spec: {ingress: [{}, {}]}}
  series: |
    _spec_ingress_rules 2
    _spec_egress_rules 0
# A real volume has one source.
- object:
    kind: PersistentVolume
    spec:
      {storageClassName: fast, persistentVolumeReclaimPolicy: Retain, capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], volumeMode: Block,
       claimRef: {namespace: shop, name: db}, csi: {driver: d, volumeHandle: h}, gcePersistentDisk: {pdName: g}, awsElasticBlockStore: {volumeID: e},
       azureDisk: {diskName: z}, iscsi: {targetPortal: t, iqn: q, lun: 0, initiatorName: i}, nfs: {server: s, path: /n},
       local: {path: /l, fsType: ext4}, hostPath: {path: /h, type: Directory}}
    status: {phase: Bound}
  series: |
    _capacity_bytes 1073741824
    _claim_ref{claim_namespace="shop", name="db"} 1
- object: {kind: PersistentVolume, spec: {fc: {wwids: [a, b], lun: 1, targetWWNs: [c]}}}
  series: |
    _info{fc_lun="1", fc_target_wwns="c", fc_wwids="a,b"} 1
    _claim_ref absent
- object:
    kind: PersistentVolumeClaim
    metadata: {annotations: {volume.beta.kubernetes.io/storage-class: old}}
    spec: {storageClassName: fast, volumeName: v, volumeMode: Filesystem, accessModes: [ReadWriteOnce], resources: {requests: {storage: 5G}}}
    status: {phase: Lost, conditions: [{type: Resizing, status: "True"}]}
  series: |
    _info{storageclass="old", volumemode="Filesystem", volumename="v"} 1
    _resource_requests_storage_bytes 5000000000
    _status_phase{phase="Pending"} 0
    _status_phase{phase="Bound"} 0
    _status_phase{phase="Lost"} 1
- object: {kind: StorageClass, provisioner: p, reclaimPolicy: Delete, volumeBindingMode: Immediate}
  series: |
    _info{provisioner="p", reclaim_policy="Delete", volume_binding_mode="Immediate"} 1
- object: {kind: VolumeAttachment, spec: {attacher: d, nodeName: "n", source: {persistentVolumeName: v}}, status: {attached: true}}
  series: |
    _status_attached 1
- object: {kind: ConfigMap, data: {password: hunter2}}
  series: |
    _info 1
- object:
    kind: Secret
    metadata: {annotations: {copy: hunter2}, ownerReferences: [{kind: Certificate, name: c, controller: true}]}
    type: Opaque
    data: {password: hunter2}
  series: |
    _type{type="Opaque"} 1
    _annotations absent
- object:
    kind: Deployment
    metadata: {annotations: {sextant.io/objective-availability: "99.5", sextant.io/objective-latency: 95 % within 1.024s}}
    spec: {template: {metadata: {labels: {app.kubernetes.io/name: b}}, spec: {containers: [{env: [{name: OTEL_SERVICE_NAME, value: c}]}]}}}
  series: |
    _objective{service="c", slo="availability", workload="a"} 0.995
    _objective{le="1.024", service="c", slo="latency", workload="a"} 0.95
- object: {kind: StatefulSet, metadata: {annotations: {sextant.io/objective-latency: 99%, sextant.io/objective-service: b}}}
  series: |
    _objective{le="0.512", service="b", slo="latency", workload="a"} 0.99
- object:
    kind: DaemonSet
    metadata: {annotations: {sextant.io/objective-availability: "0.999", sextant.io/objective-latency: 99 within 300ms, sextant.io/objective-speed: "9"}}
  series: |
    _objective{problem="the target must be a percentage above 1 and below 100", service="a", slo="availability", workload="a"} 0
    _objective{problem="the bound must be 2ms, 4ms, 8ms and so on, up to 16384ms", service="a", slo="latency", workload="a"} 0
    _objective{problem="the objectives are availability and latency", service="a", slo="speed", workload="a"} 0
- object: {kind: ControllerRevision, metadata: {ownerReferences: [{kind: DaemonSet, name: b, controller: true}]}, revision: 3}
  series: |
    _number{owner_kind="DaemonSet", workload="b"} 3
