# A tenant gets a group once it has one of the metrics that `MARKERS` in src/lib.rs lists for it.
groups:
  - name: redis
    rules:
      - alert: RedisDown
        expr: max by (cluster, namespace, pod, job, instance) (redis_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'Redis is down'
          description: 'The exporter at {{ $labels.instance }} cannot query Redis.'
          runbook_url: '{{ $externalURL }}/runbooks/RedisDown'

      - alert: RedisConnectionsExhausted
        expr: |
          max by (cluster, namespace, pod, job, instance) (redis_connected_clients)
          / max by (cluster, namespace, pod, job, instance) (redis_config_maxclients or redis_max_clients) >= 0.9 # threshold
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Redis is running out of connections'
          description: 'Redis at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its connections.'
          runbook_url: '{{ $externalURL }}/runbooks/RedisConnectionsExhausted'

      - alert: RedisMemoryFull
        # A cache that evicts keys is meant to be full.
        expr: |
          max by (cluster, namespace, pod, job, instance) (redis_memory_used_bytes / (redis_memory_max_bytes > 0)) > 0.9 # threshold
          unless on (cluster, namespace, pod, job, instance) (
            redis_instance_info{maxmemory_policy=~"allkeys-.+"} or increase(redis_evicted_keys_total[10m]) > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Redis is running out of memory'
          description: 'Redis at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of maxmemory and evicts nothing.'
          runbook_url: '{{ $externalURL }}/runbooks/RedisMemoryFull'

      - alert: RedisReplicationBroken
        expr: min by (cluster, namespace, pod, job, instance) (redis_master_link_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A Redis replica has lost its primary'
          description: 'The replica at {{ $labels.instance }} is not connected to its primary.'
          runbook_url: '{{ $externalURL }}/runbooks/RedisReplicationBroken'

  - name: postgresql
    rules:
      - alert: PostgreSQLDown
        expr: max by (cluster, namespace, pod, job, instance) (pg_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'PostgreSQL is down'
          description: 'The exporter at {{ $labels.instance }} cannot query PostgreSQL.'
          runbook_url: '{{ $externalURL }}/runbooks/PostgreSQLDown'

      - alert: PostgreSQLConnectionsExhausted
        expr: |
          sum by (cluster, namespace, pod, job, instance) (pg_stat_database_numbackends)
          / sum by (cluster, namespace, pod, job, instance) (
            pg_settings_max_connections - pg_settings_superuser_reserved_connections or pg_settings_max_connections) >= 0.9 # threshold
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'PostgreSQL is running out of connections'
          description: 'PostgreSQL at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its connections.'
          runbook_url: '{{ $externalURL }}/runbooks/PostgreSQLConnectionsExhausted'

      - alert: PostgreSQLIdleTransaction
        expr: |
          max by (cluster, namespace, pod, job, instance) (pg_stat_activity_max_tx_duration{state=~"idle in transaction.*"}) > 600 # threshold
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A PostgreSQL transaction was left open'
          description: 'PostgreSQL at {{ $labels.instance }} has an idle transaction that began {{ $value | humanizeDuration }} ago.'
          runbook_url: '{{ $externalURL }}/runbooks/PostgreSQLIdleTransaction'

      - alert: PostgreSQLReplicaLagging
        expr: |
          max by (cluster, namespace, pod, job, instance) (pg_stat_replication_pg_wal_lsn_diff) > 1073741824 # threshold
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A PostgreSQL replica lags'
          description: 'A replica of {{ $labels.instance }} has {{ $value | humanize1024 }}B of WAL to replay.'
          runbook_url: '{{ $externalURL }}/runbooks/PostgreSQLReplicaLagging'

  - name: mysql
    rules:
      - alert: MySQLDown
        expr: max by (cluster, namespace, pod, job, instance) (mysql_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'MySQL is down'
          description: 'The exporter at {{ $labels.instance }} cannot query MySQL.'
          runbook_url: '{{ $externalURL }}/runbooks/MySQLDown'

      - alert: MySQLConnectionsExhausted
        expr: |
          max by (cluster, namespace, pod, job, instance) (mysql_global_status_threads_connected / mysql_global_variables_max_connections) >= 0.9 # threshold
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'MySQL is running out of connections'
          description: 'MySQL at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its connections.'
          runbook_url: '{{ $externalURL }}/runbooks/MySQLConnectionsExhausted'

      - alert: MySQLReplicationBroken
        expr: |
          min by (cluster, namespace, pod, job, instance) ({
            __name__=~"mysql_slave_status_slave_io_running|mysql_slave_status_slave_sql_running|mysql_slave_status_replica_io_running|mysql_slave_status_replica_sql_running"
          }) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'MySQL replication has stopped'
          description: 'A replication thread at {{ $labels.instance }} is not running.'
          runbook_url: '{{ $externalURL }}/runbooks/MySQLReplicationBroken'

      - alert: MySQLReplicaLagging
        expr: |
          max by (cluster, namespace, pod, job, instance) (
            (mysql_slave_status_seconds_behind_master or mysql_slave_status_seconds_behind_source) unless mysql_slave_status_sql_delay > 0) > 60 # threshold
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A MySQL replica lags'
          description: 'The replica at {{ $labels.instance }} is {{ $value | humanizeDuration }} behind.'
          runbook_url: '{{ $externalURL }}/runbooks/MySQLReplicaLagging'

  - name: kafka
    rules:
      - alert: KafkaConsumerLagging
        # Counts the partitions that are over a minute behind. A transaction's marker leaves a lag of 1.
        expr: |
          sum by (cluster, namespace, job, consumergroup, topic) (
            max by (cluster, namespace, job, consumergroup, topic, partition) (
              kafka_consumergroup_lag > 1 unless kafka_consumergroup_lag < 60 * deriv(kafka_consumergroup_current_offset[5m]))
          ) > 100 # threshold
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A Kafka consumer group lags'
          description: 'The group {{ $labels.consumergroup }} is {{ $value | humanize }} messages behind on {{ $labels.topic }}.'
          runbook_url: '{{ $externalURL }}/runbooks/KafkaConsumerLagging'

      - alert: KafkaPartitionsUnderReplicated
        expr: |
          sum by (cluster, namespace, job) (
            max by (cluster, namespace, job, topic, partition) (kafka_topic_partition_under_replicated_partition)) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Kafka partitions lack replicas'
          description: 'Partitions have replicas that are not in sync ({{ $value }} now).'
          runbook_url: '{{ $externalURL }}/runbooks/KafkaPartitionsUnderReplicated'

  - name: nginx
    rules:
      - alert: NGINXDown
        expr: max by (cluster, namespace, pod, job, instance) (nginx_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'NGINX is down'
          description: 'The exporter at {{ $labels.instance }} cannot query NGINX.'
          runbook_url: '{{ $externalURL }}/runbooks/NGINXDown'

      - alert: NGINXConnectionsExhausted
        # The status page does not read both counters at the same instant.
        expr: |
          sum by (cluster, namespace, pod, job, instance) (rate(nginx_connections_accepted[5m]) - rate(nginx_connections_handled[5m])) > 0.02 # threshold
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'NGINX drops connections'
          description: 'NGINX at {{ $labels.instance }} drops {{ $value | humanize }} connections a second.'
          runbook_url: '{{ $externalURL }}/runbooks/NGINXConnectionsExhausted'

  - name: connection-pools
    rules:
      - alert: ConnectionPoolExhausted
        # Seconds waited per second are the mean number of waiting clients.
        expr: |
          sum by (cluster, namespace, pod, job, instance) (
            pgbouncer_pools_client_waiting_connections or hikaricp_connections_pending or rate(go_sql_wait_duration_seconds_total[2m])) >= 1 # threshold
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A connection pool is exhausted'
          description: 'Clients at {{ $labels.instance }} wait for a database connection ({{ $value | humanize }} now).'
          runbook_url: '{{ $externalURL }}/runbooks/ConnectionPoolExhausted'
