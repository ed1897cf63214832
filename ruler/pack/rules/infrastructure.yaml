# Nodes, scrape targets, volumes and certificates.
groups:
  - name: nodes
    rules:
      - alert: NodeNotReady
        # A cordoned node is in maintenance or being removed.
        expr: |
          group by (cluster, node) (kube_node_status_condition{condition="Ready", status="true"} == 0)
          unless on (cluster, node) kube_node_spec_unschedulable == 1
          unless on (cluster, node) sextant_silent_since_seconds{scope="node", alert!~"|NodeNotReady|NodeSilent"}
          unless on (cluster, node) ALERTS{alertname="NodeSilent", alertstate="firing"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Node {{ $labels.node }} is not ready'
          description: 'Node {{ $labels.node }} has been unhealthy or unreachable for 5 minutes. Its pods get no traffic.'
          runbook_url: '{{ $externalURL }}/runbooks/NodeNotReady'

      - alert: NodeSilent
        # Cluster Autoscaler and Karpenter taint a node before they remove it.
        expr: |
          max by (cluster, node) (time() - sextant_silent_since_seconds{scope="node", alert="NodeSilent"})
          unless on (cluster, node) kube_node_spec_unschedulable == 1
          unless on (cluster, node) kube_node_spec_taint{key=~"ToBeDeletedByClusterAutoscaler|karpenter.sh/disrupt(ed|ion)"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Nothing is known of node {{ $labels.node }}'
          description: >-
            The agent of node {{ $labels.node }} has been silent for {{ $value | humanizeDuration }}. The node is down or cut off, or
            its agent has failed.
          runbook_url: '{{ $externalURL }}/runbooks/NodeSilent'

      - alert: NodeDownWhileCordoned
        # The excuse of maintenance expires. It comes before the alerts about pods.
        expr: |
          group by (cluster, node) (kube_node_status_condition{condition="Ready", status="true"} == 0)
          and on (cluster, node) kube_node_spec_unschedulable == 1
        for: 13m
        labels: {severity: warning}
        annotations:
          summary: 'The cordoned node {{ $labels.node }} stays down'
          description: 'Node {{ $labels.node }} is cordoned and not ready, and has neither returned nor been removed.'
          runbook_url: '{{ $externalURL }}/runbooks/NodeDownWhileCordoned'

      - alert: NodeFlapping
        expr: |
          max by (cluster, node) (changes(kube_node_status_condition{condition="Ready", status="true"}[15m])) > 2 # threshold
          unless on (cluster, node) kube_node_spec_unschedulable == 1
          unless on (cluster, node) ALERTS{alertname=~"NodeNotReady|NodeSilent", alertstate="firing"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.node }} keeps losing its readiness'
          description: 'The readiness of node {{ $labels.node }} has changed {{ $value }} times in 15 minutes.'
          runbook_url: '{{ $externalURL }}/runbooks/NodeFlapping'

      - alert: NodeUnderPressure
        expr: |
          group by (cluster, node, condition) (kube_node_status_condition{condition=~"(Memory|Disk|PID)Pressure", status="true"} == 1)
          unless on (cluster, node) kube_node_status_condition{condition="Ready", status="true"} == 0
        for: 2m
        # Evictions relieve a node for a while.
        keep_firing_for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.node }} has {{ $labels.condition }}'
          description: 'Node {{ $labels.node }} reports {{ $labels.condition }}, so it evicts pods and refuses new ones.'
          runbook_url: '{{ $externalURL }}/runbooks/NodeUnderPressure'

      - alert: NodeCPUSaturated
        expr: |
          1 - avg by (cluster, instance, node) (sum by (cluster, instance, node, job, cpu) (rate(node_cpu_seconds_total{mode=~"idle|iowait"}[5m]))) > 0.9 # threshold
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The CPUs of {{ or $labels.node $labels.instance }} are saturated'
          description: 'The CPUs of {{ or $labels.node $labels.instance }} are {{ $value | humanizePercentage }} busy, so its pods wait for them.'
          runbook_url: '{{ $externalURL }}/runbooks/NodeCPUSaturated'

      - alert: NodeDiskSaturated
        # An SSD can be busy all the time and still have room, so its queue must be long too.
        expr: |
          max by (cluster, instance, node, device) (
            rate(node_disk_io_time_weighted_seconds_total[5m]) > 10 # threshold
            and rate(node_disk_io_time_seconds_total[5m]) > 0.9
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Disk {{ $labels.device }} of {{ or $labels.node $labels.instance }} is saturated'
          description: 'The disk is always busy, with {{ $value | humanize }} requests in its queue.'
          runbook_url: '{{ $externalURL }}/runbooks/NodeDiskSaturated'

      - alert: NodeNetworkSaturated
        # Virtual interfaces state no speed, or one that does not limit them.
        expr: |
          max by (cluster, instance, node, device) (
               rate(node_network_receive_bytes_total{device!~"lo|(veth|cali|lxc|tun|tap).*"}[5m]) / (node_network_speed_bytes > 0) > 0.9 # threshold
            or rate(node_network_transmit_bytes_total{device!~"lo|(veth|cali|lxc|tun|tap).*"}[5m]) / (node_network_speed_bytes > 0) > 0.9 # threshold
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Interface {{ $labels.device }} of {{ or $labels.node $labels.instance }} is saturated'
          description: 'The interface uses {{ $value | humanizePercentage }} of its speed.'
          runbook_url: '{{ $externalURL }}/runbooks/NodeNetworkSaturated'

  - name: targets
    rules:
      - alert: ProbeFailed
        expr: |
          max by (cluster, namespace, job, instance) (probe_success) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} fails its probe'
          description: 'The job {{ $labels.job }} has had no successful probe of {{ $labels.instance }} for 5 minutes.'
          runbook_url: '{{ $externalURL }}/runbooks/ProbeFailed'

      - alert: KubeletTargetDown
        # One alert for the cluster, since a certificate or a permission fails on every node.
        expr: |
          count by (cluster) (
            group by (cluster, node, instance) (up{job="kubelet"} == 0)
            unless on (cluster, node) kube_node_status_condition{condition="Ready", status="true"} == 0
            unless on (cluster, node) sextant_silent_since_seconds{scope="node", alert!=""}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Kubelets cannot be scraped'
          description: >-
            Scrapes of kubelets in cluster {{ $labels.cluster }} fail ({{ $value }} now), so alerts about volumes, throttling and memory
            cannot fire. If they sign their own certificates, set agents.node.kubeletInsecureTls.
          runbook_url: '{{ $externalURL }}/runbooks/KubeletTargetDown'

      - alert: ScrapeTargetDown
        # The other jobs, and unhealthy pods, have their own alerts. An annotation without a port makes a target of every port, and
        # only one needs to answer.
        expr: |
          count by (cluster, namespace, job, service) (
            up{job!~"kubelet|apiserver|etcd|kube-etcd|kube-scheduler|kube-controller-manager|sextant|sextant-agent", instance!="kube-state-metrics"} == 0
            unless on (cluster, namespace, job, service, pod) up{job=~"kubernetes-(pods|service-endpoints)", pod!=""} == 1
            unless on (cluster, namespace, pod) (
              kube_pod_status_ready{condition="false"} == 1 or sextant:pod_excused:info or max_over_time(sextant:pod_crashed:info[10m])
            )
            unless on (cluster, node) sextant_silent_since_seconds{scope="node", alert!=""}
            unless on (cluster, instance) label_join(sextant_silent_since_seconds{scope="node", alert!=""}, "instance", "", "node")
          )
          unless on (cluster) sextant_silent_since_seconds{scope=~"objects|cluster|observer", alert!=""}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Targets of {{ or $labels.service $labels.job }} are down'
          description: >-
            Scrapes of the job {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} have been failing for 10 minutes
            ({{ $value }} now), so alerts on their metrics cannot fire.
          runbook_url: '{{ $externalURL }}/runbooks/ScrapeTargetDown'

  - name: volumes
    rules:
      - alert: VolumeClaimUnbound
        # With WaitForFirstConsumer, a claim is pending until its pod has a node. WorkloadPodsPending covers that.
        expr: |
          group by (cluster, namespace, persistentvolumeclaim) (
               kube_persistentvolumeclaim_status_phase{phase="Lost"} == 1
            or kube_persistentvolumeclaim_status_phase{phase="Pending"} == 1
               unless on (cluster, namespace, persistentvolumeclaim) (
                 kube_persistentvolumeclaim_info and on (cluster, storageclass) kube_storageclass_info{volume_binding_mode="WaitForFirstConsumer"}
               )
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has no volume'
          description: >-
            The claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has been pending or lost for 10 minutes. Pods that
            mount it cannot start.
          runbook_url: '{{ $externalURL }}/runbooks/VolumeClaimUnbound'

      - alert: VolumeFailed
        expr: group by (cluster, persistentvolume) (kube_persistentvolume_status_phase{phase=~"Failed|Pending"} == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Volume {{ $labels.persistentvolume }} has failed'
          description: 'The PersistentVolume {{ $labels.persistentvolume }} could not be provisioned or reclaimed.'
          runbook_url: '{{ $externalURL }}/runbooks/VolumeFailed'

      - alert: VolumeAlmostFull
        # A block device reports no use.
        expr: |
          min by (cluster, namespace, persistentvolumeclaim) (
               kubelet_volume_stats_available_bytes / kubelet_volume_stats_capacity_bytes < 0.03 # threshold
               unless kubelet_volume_stats_used_bytes == 0
            or kubelet_volume_stats_inodes_free / kubelet_volume_stats_inodes < 0.03 # threshold
          )
          unless on (cluster, namespace, persistentvolumeclaim) (
               kube_persistentvolumeclaim_access_mode{access_mode="ReadOnlyMany"}
            or kube_persistentvolumeclaim_labels{label_excluded_from_alerts="true"}
          )
        for: 1m
        keep_firing_for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'Volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is almost full'
          description: >-
            The volume of {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has {{ $value | humanizePercentage }} of its
            space or inodes left.
          runbook_url: '{{ $externalURL }}/runbooks/VolumeAlmostFull'

      - alert: VolumeFillingUp
        expr: |
          min by (cluster, namespace, persistentvolumeclaim) (
               kubelet_volume_stats_available_bytes / kubelet_volume_stats_capacity_bytes < 0.05 # threshold
            or kubelet_volume_stats_inodes_free / kubelet_volume_stats_inodes < 0.05 # threshold
            or kubelet_volume_stats_available_bytes / kubelet_volume_stats_capacity_bytes < 0.25
               and predict_linear(kubelet_volume_stats_available_bytes[3h], 86400) < 0
            or kubelet_volume_stats_inodes_free / kubelet_volume_stats_inodes < 0.25
               and kubelet_volume_stats_inodes_free < 24 * (kubelet_volume_stats_inodes_free offset 1h - kubelet_volume_stats_inodes_free)
          )
          unless on (cluster, namespace, persistentvolumeclaim) (
               ALERTS{alertname="VolumeAlmostFull", alertstate="firing"}
            or kube_persistentvolumeclaim_access_mode{access_mode="ReadOnlyMany"}
            or kube_persistentvolumeclaim_labels{label_excluded_from_alerts="true"}
          )
        for: 10m
        keep_firing_for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is filling up'
          description: >-
            The volume of {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has {{ $value | humanizePercentage }} of its
            space or inodes left, and is nearly full or will be within a day.
          runbook_url: '{{ $externalURL }}/runbooks/VolumeFillingUp'

  - name: certificates
    rules:
      - alert: CertificateExpiring
        # A kubelet may renew with a tenth of the lifetime left. cert-manager says when it should have renewed.
        expr: |
          min by (cluster, certificate) (
               label_replace(kubelet_certificate_manager_client_ttl_seconds < 2 * 86400, "certificate", "kubelet-client/$1", "node", "(.*)")
            or label_replace(kubelet_certificate_manager_server_ttl_seconds < 2 * 86400, "certificate", "kubelet-server/$1", "node", "(.*)")
            or label_replace(sextant_security_certificate_expiry_timestamp_seconds - time() < 7 * 86400, "certificate", "sextant/$1", "part", "(.*)")
            or label_replace(probe_ssl_earliest_cert_expiry - time() < 7 * 86400, "certificate", "probe/$1", "instance", "(.*)")
            or label_replace(
                 (certmanager_certificate_expiration_timestamp_seconds > 0) - time() < 14 * 86400
                 unless certmanager_certificate_renewal_timestamp_seconds > time(),
                 "certificate", "cert-manager/$1", "name", "(.*)")
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Certificate {{ $labels.certificate }} expires soon'
          description: >-
            The certificate {{ $labels.certificate }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has
            expired{{ end }}.
          runbook_url: '{{ $externalURL }}/runbooks/CertificateExpiring'

      - alert: APIClientCertificateExpiring
        # An hour of constant use tells a component from a person with a short-lived certificate.
        expr: sum by (cluster) (rate(apiserver_client_certificate_expiration_seconds_bucket{job=~"apiserver|kubernetes", le=~"345600([.]0)?"}[5m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'A client certificate for the Kubernetes API expires soon'
          description: >-
            A client keeps calling the API server of cluster {{ $labels.cluster }} with a certificate that expires within 4 days.
          runbook_url: '{{ $externalURL }}/runbooks/APIClientCertificateExpiring'
