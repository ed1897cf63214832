# Made from the chart by `deploy/check --write`.
auth:
  file: /etc/sextant/auth/auth.yaml
cluster:
  listen: '[::]:9011'
  name: sextant
  peers: sextant-ingester-0.sextant-ingester.sextant.svc.cluster.local:9011,sextant-ingester-1.sextant-ingester.sextant.svc.cluster.local:9011,sextant-ingester-2.sextant-ingester.sextant.svc.cluster.local:9011
  replication: 3
data_dir: /var/lib/sextant/data
grpc:
  listen: '[::]:9010'
http:
  listen: '[::]:9009'
ingester:
  shards: 6
object_store: s3://sextant
otlp:
  grpc:
    listen: '[::]:4317'
  http:
    listen: '[::]:4318'
postgres:
  listen: '[::]:9432'
querier:
  cache_disk_bytes: 10240MiB
  spill_max_bytes: 1024MiB
ruler:
  external_url: http://sextant-query.sextant.svc.cluster.local:9009
shutdown_timeout: 30s
upgrade:
  unstated_auth: true
