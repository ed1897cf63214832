# One node, as on a laptop: no zones, all ingesters on the same node, small disks.
objectStore: s3://sextant
s3:
  endpoint: http://minio.minio.svc:9000
  region: us-east-1
  allowHttp: true
  existingSecret: sextant-s3
zones:
  from: none
ingester:
  antiAffinity: preferred
  persistence:
    size: 2Gi
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 2Gi}
distributor:
  replicas: 1
  resources:
    requests: {cpu: 50m, memory: 128Mi}
querier:
  replicas: 1
  cache:
    size: 1Gi
  resources:
    requests: {cpu: 50m, memory: 256Mi}
compactor:
  scratchSize: 1Gi
  resources:
    requests: {cpu: 50m, memory: 256Mi}
ruler:
  replicas: 1
  scratchSize: 1Gi
  resources:
    requests: {cpu: 10m, memory: 128Mi}
config:
  ingester:
    wal_segment_size: 16MiB
