# The upgraded_limits_file of the recording. As in the chart, it expires only spans.
overrides:
  tables:
    table_retention: {spans: 1d}
  selectors:
    retention_series: [{selector: '{namespace="dev"}', period: 1d}]
    log_retention_streams: [{selector: '{namespace="dev"}', period: 1d}]
  silent:
    table_retention: {resources: 1m}
