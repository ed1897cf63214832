rule_files: [../../rules/volume.yaml]
# The recording lapses between evaluations, so it is missing as it is before an upgrade.
evaluation_interval: 10m
tests:
  - name: metadata is counted after 40 minutes
    interval: 1m
    external_url: http://sextant
    input_series:
      - {series: 'sextant_usage_bytes_total{cluster="eu", namespace="larger", signal="logs"}', values: 0+60000x39 2400000+60000000x20}
      - {series: 'sextant_usage_rows_total{cluster="eu", namespace="larger", signal="logs"}', values: 0+600x60}
      - {series: 'sextant_usage_bytes_total{cluster="eu", namespace="more", signal="logs"}', values: 0+60000x39 2400000+60000000x20}
      - {series: 'sextant_usage_rows_total{cluster="eu", namespace="more", signal="logs"}', values: 0+600x39 24000+600000x20}
    alert_rule_test:
      - eval_time: 60m
        alertname: LogFlood
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: more, severity: warning}
            exp_annotations:
              summary: more floods the logs
              description: Its namespace logs 1MB a second, over five times as much as usual.
              runbook_url: http://sextant/runbooks/LogFlood
