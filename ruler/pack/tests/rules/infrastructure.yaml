rule_files: [../../rules/infrastructure.yaml]
evaluation_interval: 1m
group_eval_order: [nodes, targets, volumes, certificates]
tests:
  - name: nodes
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_node_status_condition{cluster="eu", node="lost", condition="Ready", status="true"}', values: 0x5}
      - {series: 'kube_node_status_condition{cluster="eu", node="rebooted", condition="Ready", status="true"}', values: 0x3 1 1}
      - {series: 'kube_node_status_condition{cluster="eu", node="cordoned", condition="Ready", status="true"}', values: 0x5}
      - {series: 'kube_node_spec_unschedulable{cluster="eu", node="cordoned"}', values: 1x5}
      - {series: 'kube_node_status_condition{cluster="eu", node="full", condition="DiskPressure", status="true"}', values: 1x5}
      - {series: 'kube_node_status_condition{cluster="eu", node="full", condition="MemoryPressure", status="true"}', values: 0x5}
      - {series: 'kube_node_status_condition{cluster="eu", node="brief", condition="MemoryPressure", status="true"}', values: 1 1 0x3}
    alert_rule_test:
      - {eval_time: 1m, alertname: NodeUnderPressure, exp_alerts: []}
      - {eval_time: 4m, alertname: NodeNotReady, exp_alerts: []}
      - eval_time: 5m
        alertname: NodeNotReady
        exp_alerts:
          - exp_labels: {cluster: eu, node: lost, severity: critical}
            exp_annotations:
              summary: Node lost is not ready
              description: Node lost has been unhealthy or unreachable for 5 minutes. Its pods get no traffic.
              runbook_url: http://sextant/runbooks/NodeNotReady
      - eval_time: 5m
        alertname: NodeUnderPressure
        exp_alerts:
          - exp_labels: {cluster: eu, node: full, condition: DiskPressure, severity: warning}
            exp_annotations:
              summary: Node full has DiskPressure
              description: Node full reports DiskPressure, so it evicts pods and refuses new ones.
              runbook_url: http://sextant/runbooks/NodeUnderPressure

  - name: claims
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kube_persistentvolumeclaim_status_phase{cluster="eu", namespace="shop", persistentvolumeclaim="pending", phase="Pending"}', values: 1x10}
      - {series: 'kube_persistentvolumeclaim_status_phase{cluster="eu", namespace="shop", persistentvolumeclaim="lost", phase="Lost"}', values: 1x10}
      - {series: 'kube_persistentvolumeclaim_status_phase{cluster="eu", namespace="shop", persistentvolumeclaim="slow", phase="Pending"}', values: 1x8 0 0}
      - {series: 'kube_persistentvolumeclaim_status_phase{cluster="eu", namespace="shop", persistentvolumeclaim="unused", phase="Pending"}', values: 1x10}
      - {series: 'kube_persistentvolumeclaim_info{cluster="eu", namespace="shop", persistentvolumeclaim="unused", storageclass="lazy"}', values: 1x10}
      - {series: 'kube_storageclass_info{cluster="eu", storageclass="lazy", volume_binding_mode="WaitForFirstConsumer"}', values: 1x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: VolumeClaimUnbound, exp_alerts: []}
      - eval_time: 10m
        alertname: VolumeClaimUnbound
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, persistentvolumeclaim: pending, severity: warning}
            exp_annotations:
              summary: Claim shop/pending has no volume
              description: The claim shop/pending has been pending or lost for 10 minutes. Pods that mount it cannot start.
              runbook_url: http://sextant/runbooks/VolumeClaimUnbound
          - exp_labels: {cluster: eu, namespace: shop, persistentvolumeclaim: lost, severity: warning}
            exp_annotations:
              summary: Claim shop/lost has no volume
              description: The claim shop/lost has been pending or lost for 10 minutes. Pods that mount it cannot start.
              runbook_url: http://sextant/runbooks/VolumeClaimUnbound

  - name: volumes
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kubelet_volume_stats_available_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="full"}', values: 40x11}
      - {series: 'kubelet_volume_stats_capacity_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="full"}', values: 1000x11}
      - {series: 'kubelet_volume_stats_available_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="growing"}', values: 211-1x11}
      - {series: 'kubelet_volume_stats_capacity_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="growing"}', values: 1000x11}
      - {series: 'kubelet_volume_stats_inodes_free{cluster="eu", namespace="shop", persistentvolumeclaim="files"}', values: 4x11}
      - {series: 'kubelet_volume_stats_inodes{cluster="eu", namespace="shop", persistentvolumeclaim="files"}', values: 100x11}
      - {series: 'kubelet_volume_stats_available_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="steady"}', values: 60x11}
      - {series: 'kubelet_volume_stats_capacity_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="steady"}', values: 1000x11}
      - {series: 'kubelet_volume_stats_available_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="roomy"}', values: 900-10x11}
      - {series: 'kubelet_volume_stats_capacity_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="roomy"}', values: 1000x11}
      - {series: 'kubelet_volume_stats_available_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="cache"}', values: 0x11}
      - {series: 'kubelet_volume_stats_capacity_bytes{cluster="eu", namespace="shop", persistentvolumeclaim="cache"}', values: 1000x11}
      - {series: 'kube_persistentvolumeclaim_labels{cluster="eu", namespace="shop", persistentvolumeclaim="cache", label_excluded_from_alerts="true"}', values: 1x11}
    alert_rule_test:
      - {eval_time: 9m, alertname: VolumeFillingUp, exp_alerts: []}
      - eval_time: 11m
        alertname: VolumeFillingUp
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, persistentvolumeclaim: full, severity: warning}
            exp_annotations:
              summary: Volume shop/full is filling up
              description: The volume of shop/full has 4% of its space or inodes left, and is nearly full or will be within a day.
              runbook_url: http://sextant/runbooks/VolumeFillingUp
          - exp_labels: {cluster: eu, namespace: shop, persistentvolumeclaim: growing, severity: warning}
            exp_annotations:
              summary: Volume shop/growing is filling up
              description: The volume of shop/growing has 20% of its space or inodes left, and is nearly full or will be within a day.
              runbook_url: http://sextant/runbooks/VolumeFillingUp
          - exp_labels: {cluster: eu, namespace: shop, persistentvolumeclaim: files, severity: warning}
            exp_annotations:
              summary: Volume shop/files is filling up
              description: The volume of shop/files has 4% of its space or inodes left, and is nearly full or will be within a day.
              runbook_url: http://sextant/runbooks/VolumeFillingUp

  - name: certificates
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'kubelet_certificate_manager_client_ttl_seconds{cluster="eu", node="a"}', values: 86400x15}
      - {series: 'kubelet_certificate_manager_server_ttl_seconds{cluster="eu", node="a"}', values: 259200x15}
      - {series: 'sextant_security_certificate_expiry_timestamp_seconds{cluster="eu", part="listener_tls"}', values: 600x15}
      - {series: 'probe_ssl_earliest_cert_expiry{cluster="eu", instance="shop.example.org"}', values: 4500x15}
      - {series: 'certmanager_certificate_expiration_timestamp_seconds{cluster="eu", name="overdue"}', values: 87300x15}
      - {series: 'certmanager_certificate_renewal_timestamp_seconds{cluster="eu", name="overdue"}', values: -1x15}
      - {series: 'certmanager_certificate_expiration_timestamp_seconds{cluster="eu", name="short"}', values: 87300x15}
      - {series: 'certmanager_certificate_renewal_timestamp_seconds{cluster="eu", name="short"}', values: 60000x15}
      - {series: 'certmanager_certificate_expiration_timestamp_seconds{cluster="eu", name="unissued"}', values: 0x15}
    alert_rule_test:
      - {eval_time: 14m, alertname: CertificateExpiring, exp_alerts: []}
      - eval_time: 15m
        alertname: CertificateExpiring
        exp_alerts:
          - exp_labels: {cluster: eu, certificate: kubelet-client/a, severity: warning}
            exp_annotations:
              summary: Certificate kubelet-client/a expires soon
              description: The certificate kubelet-client/a expires in 1d 0h 0m 0s.
              runbook_url: http://sextant/runbooks/CertificateExpiring
          - exp_labels: {cluster: eu, certificate: sextant/listener_tls, severity: warning}
            exp_annotations:
              summary: Certificate sextant/listener_tls expires soon
              description: The certificate sextant/listener_tls has expired.
              runbook_url: http://sextant/runbooks/CertificateExpiring
          - exp_labels: {cluster: eu, certificate: probe/shop.example.org, severity: warning}
            exp_annotations:
              summary: Certificate probe/shop.example.org expires soon
              description: The certificate probe/shop.example.org expires in 1h 0m 0s.
              runbook_url: http://sextant/runbooks/CertificateExpiring
          - exp_labels: {cluster: eu, certificate: cert-manager/overdue, severity: warning}
            exp_annotations:
              summary: Certificate cert-manager/overdue expires soon
              description: The certificate cert-manager/overdue expires in 1d 0h 0m 0s.
              runbook_url: http://sextant/runbooks/CertificateExpiring

  - name: client certificates
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'apiserver_client_certificate_expiration_seconds_bucket{cluster="eu", job="apiserver", le="345600.0"}', values: 0+60x62}
      - {series: 'apiserver_client_certificate_expiration_seconds_bucket{cluster="us", job="apiserver", le="345600.0"}', values: 0+60x30 1800x31}
      - {series: 'apiserver_client_certificate_expiration_seconds_bucket{cluster="us", job="apiserver", le="604800.0"}', values: 0+60x62}
    alert_rule_test:
      - {eval_time: 60m, alertname: APIClientCertificateExpiring, exp_alerts: []}
      - eval_time: 61m
        alertname: APIClientCertificateExpiring
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: A client certificate for the Kubernetes API expires soon
              description: A client keeps calling the API server of cluster eu with a certificate that expires within 4 days.
              runbook_url: http://sextant/runbooks/APIClientCertificateExpiring

  - name: targets that never answered fire, unless another alert explains them
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'up{cluster="eu", job="kubelet", node="a", metrics_path="/metrics"}', values: 0x10}
      - {series: 'up{cluster="eu", job="kubelet", node="a", metrics_path="/metrics/cadvisor"}', values: 0x10}
      - {series: 'up{cluster="eu", job="kubelet", node="b"}', values: 0x10}
      - {series: 'kube_node_status_condition{cluster="eu", node="b", condition="Ready", status="true"}', values: 0x10}
      - {series: 'up{cluster="eu", job="kubernetes-pods", namespace="shop", pod="web"}', values: 0x10}
      - {series: 'up{cluster="eu", job="kubernetes-pods", namespace="shop", pod="unready"}', values: 0x10}
      - {series: 'kube_pod_status_ready{cluster="eu", namespace="shop", pod="unready", condition="false"}', values: 1x10}
      - {series: 'up{cluster="eu", job="kubernetes-pods", namespace="shop", pod="db", instance="db:5432"}', values: 0x10}
      - {series: 'up{cluster="eu", job="kubernetes-pods", namespace="shop", pod="db", instance="db:9187"}', values: 1x10}
      - {series: 'up{cluster="eu", job="router", instance="a"}', values: 0x10}
      - {series: 'up{cluster="eu", job="router", instance="b"}', values: 1x10}
    alert_rule_test:
      - {eval_time: 4m, alertname: KubeletTargetDown, exp_alerts: []}
      - {eval_time: 9m, alertname: ScrapeTargetDown, exp_alerts: []}
      - eval_time: 5m
        alertname: KubeletTargetDown
        exp_alerts:
          - exp_labels: {cluster: eu, severity: warning}
            exp_annotations:
              summary: Kubelets cannot be scraped
              description: Scrapes of kubelets in cluster eu fail (1 now), so alerts about volumes, throttling and memory cannot fire. If they sign their own certificates, set agents.node.kubeletInsecureTls.
              runbook_url: http://sextant/runbooks/KubeletTargetDown
      - eval_time: 10m
        alertname: ScrapeTargetDown
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: shop, job: kubernetes-pods, severity: warning}
            exp_annotations:
              summary: Targets of kubernetes-pods are down
              description: Scrapes of the job kubernetes-pods in shop have been failing for 10 minutes (1 now), so alerts on their metrics cannot fire.
              runbook_url: http://sextant/runbooks/ScrapeTargetDown
          - exp_labels: {cluster: eu, job: router, severity: warning}
            exp_annotations:
              summary: Targets of router are down
              description: Scrapes of the job router have been failing for 10 minutes (1 now), so alerts on their metrics cannot fire.
              runbook_url: http://sextant/runbooks/ScrapeTargetDown

  - name: saturation and probes
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'node_cpu_seconds_total{cluster="eu", instance="a", cpu="0", mode="idle"}', values: 0+3x20}
      - {series: 'node_cpu_seconds_total{cluster="eu", instance="a", cpu="1", mode="idle"}', values: 0+3x20}
      - {series: 'node_cpu_seconds_total{cluster="eu", instance="b", cpu="0", mode="idle"}', values: 0x20}
      - {series: 'node_cpu_seconds_total{cluster="eu", instance="b", cpu="1", mode="idle"}', values: 0x20}
      - {series: 'node_cpu_seconds_total{cluster="eu", instance="b", cpu="1", mode="iowait"}', values: 0+50x20}
      - {series: 'node_disk_io_time_seconds_total{cluster="eu", instance="a", device="sda"}', values: 0+60x20}
      - {series: 'node_disk_io_time_weighted_seconds_total{cluster="eu", instance="a", device="sda"}', values: 0+1200x20}
      - {series: 'node_disk_io_time_seconds_total{cluster="eu", instance="a", device="nvme0n1"}', values: 0+60x20}
      - {series: 'node_disk_io_time_weighted_seconds_total{cluster="eu", instance="a", device="nvme0n1"}', values: 0+120x20}
      - {series: 'node_network_speed_bytes{cluster="eu", instance="a", device="eth0"}', values: 100x20}
      - {series: 'node_network_transmit_bytes_total{cluster="eu", instance="a", device="eth0"}', values: 0+5700x20}
      - {series: 'node_network_speed_bytes{cluster="eu", instance="a", device="eth1"}', values: 1000x20}
      - {series: 'node_network_transmit_bytes_total{cluster="eu", instance="a", device="eth1"}', values: 0+5700x20}
      - {series: 'node_network_speed_bytes{cluster="eu", instance="a", device="eth2"}', values: 0x20}
      - {series: 'node_network_transmit_bytes_total{cluster="eu", instance="a", device="eth2"}', values: 0+5700x20}
      - {series: 'node_network_speed_bytes{cluster="eu", instance="a", device="veth1"}', values: 100x20}
      - {series: 'node_network_transmit_bytes_total{cluster="eu", instance="a", device="veth1"}', values: 0+5700x20}
      - {series: 'probe_success{cluster="eu", job="web", instance="down"}', values: 1x9 0x10}
      - {series: 'probe_success{cluster="eu", job="web", instance="brief"}', values: 1x16 0x3}
    alert_rule_test:
      - {eval_time: 14m, alertname: NodeCPUSaturated, exp_alerts: []}
      - {eval_time: 14m, alertname: NodeDiskSaturated, exp_alerts: []}
      - {eval_time: 14m, alertname: NodeNetworkSaturated, exp_alerts: []}
      - {eval_time: 14m, alertname: ProbeFailed, exp_alerts: []}
      - eval_time: 20m
        alertname: NodeCPUSaturated
        exp_alerts:
          - exp_labels: {cluster: eu, instance: a, severity: warning}
            exp_annotations:
              summary: The CPUs of a are saturated
              description: 'The CPUs of a are 95% busy, so its pods wait for them.'
              runbook_url: http://sextant/runbooks/NodeCPUSaturated
      - eval_time: 20m
        alertname: NodeDiskSaturated
        exp_alerts:
          - exp_labels: {cluster: eu, instance: a, device: sda, severity: warning}
            exp_annotations:
              summary: Disk sda of a is saturated
              description: 'The disk is always busy, with 20 requests in its queue.'
              runbook_url: http://sextant/runbooks/NodeDiskSaturated
      - eval_time: 20m
        alertname: NodeNetworkSaturated
        exp_alerts:
          - exp_labels: {cluster: eu, instance: a, device: eth0, severity: warning}
            exp_annotations:
              summary: Interface eth0 of a is saturated
              description: 'The interface uses 95% of its speed.'
              runbook_url: http://sextant/runbooks/NodeNetworkSaturated
      - eval_time: 20m
        alertname: ProbeFailed
        exp_alerts:
          - exp_labels: {cluster: eu, job: web, instance: down, severity: warning}
            exp_annotations:
              summary: down fails its probe
              description: 'The job web has had no successful probe of down for 5 minutes.'
              runbook_url: http://sextant/runbooks/ProbeFailed
