# k3s. Rendered only: this file is validated against the schemas of Kubernetes, but was never installed there.
single:
  # It does not enforce the volume's size, so watch the node's disk.
  persistence: {storageClassName: local-path}
agents:
  enabled: true
  clusterName: k3s
  # All components share a process, so each endpoint repeats the series of the others.
  config:
    agent:
      scrape: {components: "kubelet,apiserver,etcd,coredns"}
