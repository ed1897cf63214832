rule_files: [../../rules/workloads.yaml, ../../rules/infrastructure.yaml, ../../rules/control-plane.yaml, ../../rules/sextant.yaml]
evaluation_interval: 1m
tests:
  - name: a dead node pages once, also with the cluster agent
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="node", node="dead", alert="NodeSilent"}', values: _ 0x14}
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="objects", alert="NodeSilent"}', values: _ 0x14}
      - {series: 'up{cluster="eu", job="kube-state-metrics", instance="kube-state-metrics"}', values: 1 0x14}
      - {series: 'up{cluster="eu", job="apiserver", instance="api"}', values: 1 0x14}
      - {series: 'up{cluster="eu", job="sextant", component="querier"}', values: 1 0x14}
      - {series: 'up{cluster="eu", job="shop", instance="service"}', values: 1 0x14}
      - {series: 'sextant_silent_since_seconds{cluster="us", scope="node", node="dead", alert="NodeSilent"}', values: _ 0x14}
      - {series: 'kube_node_status_condition{cluster="us", node="dead", condition="Ready", status="true"}', values: 1 0x14}
      - {series: 'up{cluster="us", job="etcd", instance="a", node="dead"}', values: 1 0x14}
      - {series: 'up{cluster="us", job="sextant-agent", node="dead"}', values: 1 0x14}
      # Its network has failed, but the node stays ready.
      - {series: 'sextant_silent_since_seconds{cluster="us", scope="node", node="cut", alert="NodeSilent"}', values: _x4 0x10}
      - {series: 'kube_pod_info{cluster="us", namespace="shop", pod="cart", node="cut"}', values: 1x15}
      - {series: 'up{cluster="us", job="kubelet", instance="cut", node="cut"}', values: 1x3 0x11}
      - {series: 'up{cluster="us", job="cart", namespace="shop", pod="cart"}', values: 1x3 0x11}
      - {series: 'up{cluster="us", job="node", instance="cut"}', values: 1x3 0x11}
    alert_rule_test:
      - {eval_time: 1m, alertname: NodeSilent, exp_alerts: []}
      - eval_time: 2m
        alertname: NodeSilent
        exp_alerts:
          - exp_labels: {cluster: eu, node: dead, severity: critical}
            exp_annotations: &dead
              summary: Nothing is known of node dead
              description: The agent of node dead has been silent for 2m 0s. The node is down or cut off, or its agent has failed.
              runbook_url: http://sextant/runbooks/NodeSilent
          - exp_labels: {cluster: us, node: dead, severity: critical}
            exp_annotations: *dead
      - {eval_time: 15m, alertname: NodeNotReady, exp_alerts: []}
      - {eval_time: 15m, alertname: SextantClusterSilent, exp_alerts: []}
      - {eval_time: 15m, alertname: SextantDown, exp_alerts: []}
      - {eval_time: 15m, alertname: ControlPlaneComponentDown, exp_alerts: []}
      - {eval_time: 15m, alertname: KubeletTargetDown, exp_alerts: []}
      - {eval_time: 15m, alertname: ScrapeTargetDown, exp_alerts: []}

  - name: nodes that are being removed, or have paged already
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="node", node="cordoned", alert="NodeSilent"}', values: 0x6}
      - {series: 'kube_node_spec_unschedulable{cluster="eu", node="cordoned"}', values: 1x6}
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="node", node="tainted", alert="NodeSilent"}', values: 0x6}
      - {series: 'kube_node_spec_taint{cluster="eu", node="tainted", key="karpenter.sh/disrupted"}', values: 1x6}
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="stopped", node="updated"}', values: 0x6}
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="node", node="unready", alert="NodeNotReady"}', values: 0x6}
      - {series: 'kube_node_status_condition{cluster="eu", node="unready", condition="Ready", status="true"}', values: 0x6}
      # A silence that names no alert hides none.
      - {series: 'sextant_silent_since_seconds{cluster="us", scope="node", node="unready"}', values: 0x6}
      - {series: 'kube_node_status_condition{cluster="us", node="unready", condition="Ready", status="true"}', values: 0x6}
    alert_rule_test:
      - {eval_time: 6m, alertname: NodeSilent, exp_alerts: []}
      - eval_time: 6m
        alertname: NodeNotReady
        exp_alerts:
          - exp_labels: {cluster: eu, node: unready, severity: critical}
            exp_annotations: &unready
              summary: Node unready is not ready
              description: Node unready has been unhealthy or unreachable for 5 minutes. Its pods get no traffic.
              runbook_url: http://sextant/runbooks/NodeNotReady
          - exp_labels: {cluster: us, node: unready, severity: critical}
            exp_annotations: *unready

  - name: eu is cut off and then retired, Sextant is cut off in us, and a credential refuses data
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'up{cluster="eu", job="kube-state-metrics", instance="kube-state-metrics"}', values: 1 0x6 stale}
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="cluster", alert="SextantClusterSilent"}', values: _ 0x6 stale}
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="node", node="a", alert="SextantClusterSilent"}', values: _ 0x6 stale}
      - {series: 'sextant_silent_since_seconds{cluster="eu", scope="left"}', values: _x8 0x2}
      - {series: 'sextant_silent_since_seconds{cluster="us", scope="observer", alert="SextantIsolated"}', values: _ 0x9}
      - {series: 'up{cluster="us", job="apiserver", instance="api"}', values: 1 0x9}
      - {series: 'sextant_usage_rejected_rows_total{cluster="eu", signal="logs", reason="outside_scope"}', values: 0 396x9}
    alert_rule_test:
      - {eval_time: 1m, alertname: SextantIsolated, exp_alerts: []}
      - {eval_time: 7m, alertname: NodeSilent, exp_alerts: []}
      - {eval_time: 7m, alertname: ControlPlaneComponentDown, exp_alerts: []}
      - eval_time: 7m
        alertname: SextantClusterSilent
        exp_alerts:
          - exp_labels: {cluster: eu, severity: critical}
            exp_annotations:
              summary: Cluster eu sends no data
              description: No object metrics arrive from cluster eu, so its alerts cannot fire. Its cluster agent or its API server is down.
              runbook_url: http://sextant/runbooks/SextantClusterSilent
      - eval_time: 7m
        alertname: SextantIsolated
        exp_alerts:
          - exp_labels: {cluster: us, severity: critical}
            exp_annotations:
              summary: Sextant has lost the nodes of cluster us
              description: Nearly all agents fell silent at once, so Sextant itself may be cut off. Alerts about their nodes cannot fire.
              runbook_url: http://sextant/runbooks/SextantIsolated
      - eval_time: 7m
        alertname: SextantAgentLosingData
        exp_alerts:
          - exp_labels: {cluster: eu, reason: outside_scope, severity: warning}
            exp_annotations:
              summary: An agent has lost data
              description: An agent in cluster eu dropped data in the last 15 minutes (outside_scope).
              runbook_url: http://sextant/runbooks/SextantAgentLosingData
      - {eval_time: 9m, alertname: SextantClusterSilent, exp_alerts: []}
