# The recorded leases last as long as this timeout.
defaults:
  accept_ha_samples: true
  ha_tracker_update_timeout: 200ms
  ha_tracker_failover_timeout: 100y
