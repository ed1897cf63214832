# GKE Standard. Rendered only: this file is validated against the schemas of Kubernetes, but was never installed there.
#
# Autopilot forbids the node agent's host volumes. There, set agents.node.enabled=false, which gives up logs and container metrics.
# A cluster on Autopilot needs gke-autopilot.yaml.
single:
  persistence: {storageClassName: standard-rwo}
agents:
  enabled: true
  clusterName: gke
  node:
    # The control plane's audit log is not on the nodes; see docs/collect/managed-control-planes.md.
    auditFiles: "off"
    # With eBPF:
    # appArmorProfile: {type: Unconfined}

# For a replicated backend on Cloud Storage, with Workload Identity:
# objectStore: gs://BUCKET/sextant
# serviceAccount: {annotations: {iam.gke.io/gcp-service-account: sextant@PROJECT.iam.gserviceaccount.com}}
