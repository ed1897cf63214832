defaults:
  metric_relabel_configs:
    - {action: drop, source_labels: [__name__], regex: noise}
  log_rules:
    - {action: drop, regex: level=debug}
    - {action: redact, regex: '(card=)\d+', replacement: '${1}***'}
  span_rules:
    - {action: drop, regex: ignored}
  retention: 100y
  retention_series:
    - {selector: '{__name__="stock", namespace="bank"}', period: 1d}
  table_retention_rows:
    spans:
      - {selector: '{namespace="bank"}', period: 1d}
  max_active_series: 100000
  limits_per_label_set:
    - {label_set: {namespace: shop}, limits: {max_series: 9000}}
  span_metrics_dimensions: [tier]
