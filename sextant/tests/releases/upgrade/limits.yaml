# At level 0.4, the first tenant had the periods of upgraded.yaml, and those of the other two expired no row.
overrides:
  tables:
    table_retention: {spans: 1d, profiles: 1d, resources: 1d, events: 1d, audit_writes: 1d}
  selectors:
    retention_series: [{selector: '{namespace="dev"}', period: 1d}]
    log_retention_streams: [{selector: '{namespace="dev"}', period: 1d}]
  silent:
    table_retention: {resources: 1m}
