# A cluster on GKE Autopilot, with Cloud Storage. Rendered only: this file is validated against the schemas of Kubernetes, but was never installed there.
objectStore: gs://BUCKET/sextant
serviceAccount:
  annotations: {iam.gke.io/gcp-service-account: sextant@PROJECT.iam.gserviceaccount.com}
agents:
  enabled: true
  clusterName: gke
  # Autopilot forbids its host volumes. That gives up logs and container metrics.
  node: {enabled: false}
ingester:
  persistence: {storageClassName: standard-rwo}
# Autopilot evicts a pod that uses more of the node's disk than it requests, which is 1 GiB by default and at most 10 GiB.
querier:
  cache: {type: ephemeral, storageClassName: standard-rwo}
compactor:
  scratchSize: 9Gi
  resources:
    requests: {ephemeral-storage: 10Gi}
ruler:
  resources:
    requests: {ephemeral-storage: 3Gi}
