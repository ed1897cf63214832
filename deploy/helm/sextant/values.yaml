# The defaults install a single process on a volume, and the agents. Set `objectStore` for a cluster, or `agents.url` for agents alone.
# A published chart names its own image. With any other, set `image.repository`.

image:
  repository: sextant
  # Defaults to the chart's appVersion.
  tag: ""
  # sha256:…; overrides the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

nameOverride: ""
fullnameOverride: ""
# DNS suffix of the Kubernetes cluster.
clusterDomain: cluster.local
# Address that processes listen on. "[::]" covers IPv4 and IPv6, and works on nodes without IPv6.
listenAddress: "[::]"

# What stores the data:
#   single   one process, configured under `single`;
#   cluster  ingesters, distributors, queriers, rulers and a compactor, which need `objectStore`;
#   none     nothing, because the agents send to `agents.url`;
#   auto     `cluster` with `objectStore`, else `none` with `agents.url`, else `single`.
backend: auto
# With true, an upgrade that sets `objectStore` moves the installed single process' data there (docs/operate/move.md). The release keeps
# its agents, `single.retention` and `single.service`. Afterwards, `done` keeps these too, and runs no Job.
move: false

single:
  persistence:
    size: 20Gi
    storageClassName: ""
  # How long data of every kind stays on the volume, unless `limits` say otherwise. With `objectStore`, it applies only after a `move`.
  retention: 15d
  # At this size, the largest signal loses its oldest blocks, whatever their age: a size such as 15GiB, off, or auto, which leaves room on the volume.
  # Unused with `objectStore`.
  retentionSize: auto
  # Applies to both services, `-write` and `-query`.
  service:
    type: ClusterIP
    annotations: {}
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 2Gi}
  podAnnotations: {}
  podLabels: {}
  # Every pod also selects kubernetes.io/os: linux.
  nodeSelector: {}
  affinity: {}
  tolerations: []
  priorityClassName: ""

agents:
  # true, false, or auto: on unless `objectStore` is set without `move`, `url` or `ebpf`. The node agent needs the `privileged` Pod Security level.
  enabled: auto
  # The label `cluster`, which must differ between clusters. Required with `url`; otherwise it defaults to "default".
  clusterName: ""
  # Base URL of a backend outside this release, such as https://sextant.example.org:9009.
  url: ""
  # The tenant, given directly or in a secret.
  tenant: ""
  tenantSecret: {name: "", key: tenant}
  # Bearer token with the write permission. Collecting the backend's own metrics also needs the read permission.
  tokenSecret: {name: "", key: token}
  # CAs that verify the backend. If empty, the image's.
  caSecret: {name: "", key: ca.crt}
  # Secret of type kubernetes.io/tls with a client certificate.
  clientCertSecret: ""
  # Scrapes the pods of this release.
  ownMetrics: true
  # Drops the series that no built-in rule or kube-prometheus dashboard reads (docs/collect/scraping.md): true, false, or auto, which is true.
  trimMetrics: auto
  # Leaves node-exporter, kube-state-metrics and Kubernetes' components to the monitors and annotations that cover them, with their labels
  # (docs/collect/scraping.md#your-monitors-win): true, false, or auto, which is true if both kinds of agent run.
  preferMonitors: auto
  # Regular expressions that extend the redaction of objects and audit records (docs/collect/resource-history.md#secrets).
  redact:
    # Names whose values are secret.
    names: []
    # Text that is secret wherever it occurs.
    values: []
    # Names that are never secret.
    keepNames: []
  # A Prometheus configuration (`global`, `scrape_configs`) for the cluster agent. See docs/collect/scraping.md.
  scrapeConfig: {}
  # Additional settings of both agents (docs/reference/configuration.md), as nested YAML. They override the chart's.
  config: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  # Creates a PriorityClass for the agents that have no `priorityClassName`. On a full node, they then preempt other pods.
  createPriorityClass: true

  node:
    enabled: true
    # Reaches components that listen on 127.0.0.1: etcd, kube-proxy and, with kubeadm, the scheduler and the controller manager.
    # The agent's listeners, which have no authentication, then open on the node's addresses, outside of network policies.
    hostNetwork: false
    # Mounted read-only below /host. With [/proc, /sys, /var/log] the agent sees less of the node, and has no file system metrics.
    hostPaths: [/]
    # Holds a directory per release with the buffer and read positions, which outlive the pod.
    dataPath: /var/lib/sextant-agent
    bufferSize: 512Mi
    # Needed if the cluster's CA did not sign the kubelet's certificate, as with kubeadm and kind.
    kubeletInsecureTls: false
    logs:
      pods: true
      # Labels of a pod that its lines get, such as [app, team=example.org/team].
      podLabels: []
      # The whole journal. Without it, only the units below, which run the kubelet.
      journal: false
      journalUnits: [kubelet, k3s, k3s-agent]
      # Rules that drop, redact, join, parse and relabel lines, such as {action: drop, selector: '{namespace="dev"}', regex: DEBUG}.
      rules: []
      # More files of the node, such as {paths: [/var/log/app/*.log], labels: {job: app}}.
      files: []
    # Globs of the API server's audit logs, separated by commas; `auto` for the usual paths; or "off".
    auditFiles: auto
    # OTLP on ports 4317 and 4318 of the service `-node-agent`, which leads to the sender's own node.
    otlp: true
    # Fluentd's and Fluent Bit's forward protocol on port 24224 of that service.
    forward:
      enabled: false
      sharedKeySecret: {name: "", key: shared_key}
    # Added to the ClusterRole, for example for the Secrets that PodMonitors refer to.
    extraRules: []
    # Merged into the container's security context, such as {seLinuxOptions: {type: spc_t}}.
    securityContext: {}
    # With AppArmor, eBPF needs {type: Unconfined} to read the processes that run outside the runtime's default profile.
    appArmorProfile: {}
    config: {}
    resources:
      requests: {cpu: 50m, memory: 96Mi}
      limits: {memory: 512Mi}
    podAnnotations: {}
    podLabels: {}
    nodeSelector: {kubernetes.io/os: linux}
    # Fargate and virtual nodes, which run no DaemonSets, are always excluded.
    affinity: {}
    tolerations: [{operator: Exists}]
    priorityClassName: ""

  cluster:
    enabled: true
    # All divide the scrape targets among them. The one that holds the Lease also records objects, events and their metrics.
    # They run on different nodes if there are several. With one replica, the loss of its node hides the cluster until it is replaced.
    replicas: 2
    bufferSize: 512Mi
    # Key of the hashes that replace secret values. If empty, one is generated once.
    hashKeySecret: {name: "", key: hash_key}
    # The API server's audit webhook on port 9013 of the service `-cluster-agent`.
    auditWebhook:
      enabled: false
      # A fixed address for the service, since API servers do not use the cluster's DNS.
      clusterIP: ""
      # Secret of type kubernetes.io/tls. The API server sends a token only over TLS.
      tlsSecret: ""
      tokenSecret: {name: "", key: token}
    # Routes alerts by AlertmanagerConfig objects (docs/alert/team-receivers.md). The Secrets that they refer to go to the backend.
    alertmanagerConfigs:
      enabled: false
      # Namespaces whose objects get the alerts of the whole cluster instead of their own, or ["*"].
      clusterWideNamespaces: []
      # A ruler's base URL, if `agents.url` leads only to distributors.
      url: ""
      # Token with the admin permission for this cluster. With `auth.enabled`, the token `alertmanager-configs` is added and used.
      tokenSecret: {name: "", key: token}
    # The ClusterRole. History covers every kind, so it includes Secrets, whose values it never records.
    rules:
      - {apiGroups: ["*"], resources: ["*"], verbs: [list, watch]}
      # For the credentials that the Prometheus operator's objects refer to.
      - {apiGroups: [""], resources: [secrets, configmaps], verbs: [get]}
      # For the kubelets of nodes without a node agent, if a trusted namespace monitors them.
      - {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
      - {nonResourceURLs: [/metrics, /metrics/slis], verbs: [get]}
    config: {}
    resources:
      requests: {cpu: 50m, memory: 128Mi}
      limits: {memory: 1Gi}
    podAnnotations: {}
    podLabels: {}
    nodeSelector: {kubernetes.io/os: linux}
    affinity: {}
    tolerations: []
    priorityClassName: ""

# Spans, request metrics and CPU profiles of unmodified programs (docs/collect/ebpf.md). With either, the node agent joins the node's PID
# namespace and gets the capabilities BPF, PERFMON, SYS_PTRACE and DAC_READ_SEARCH; with profiling, also SYSLOG.
ebpf:
  tracing: false
  profiling: false
  # Also traces TLS through OpenSSL and Go, and follows goroutines. That adds the capabilities SYS_ADMIN and LEASE.
  tls: true
  # Grants SYS_ADMIN in any case. Profiling needs it if kernel.perf_event_paranoid is above 2, as on Debian and Ubuntu.
  sysAdmin: false
  # What is observed, such as [shop] and [/system.slice/nginx.service]. If both are empty, every process of the node.
  namespaces: []
  cgroups: []
  # Patterns that name requests and mask their paths, such as ["/patients/{name}/*"].
  routes: []
  # Which requests become spans: this share, and at most this many per second and node. Metrics count all requests.
  sampleRatio: 1
  spansPerSecond: 2000

# Rules and notifications (docs/alert/alerting.md), in the single process or the rulers. Changed files are reloaded without a restart.
alerting:
  # Rule files by name, which ends in .yml or .yaml. Each is nested YAML or a string, as from --set-file.
  ruleFiles: {}
  # An existing ConfigMap with more such files.
  ruleConfigMap: ""
  # The built-in rules (docs/alert/built-in-rules.md): true, false, auto for the tenants that have Kubernetes agents, or agents for only the
  # alerts about silent nodes and clusters.
  builtinRules: auto
  # Names of built-in rules to leave out.
  disabledRules: []
  # Changes to the built-in alerts (docs/alert/tuning.md), such as {match: '{namespace="sandbox"}', enabled: false}.
  tuning: []
  # Base URL of the links in notifications. Defaults to the Ingress, or else to the service's address, which works only inside the cluster.
  externalUrl: ""
  # An outside service that pages you when Sextant's requests stop, such as after the loss of its node (docs/alert/alerting.md#the-heartbeat).
  # The URL is stored in a Secret, or comes from your own.
  heartbeatUrl: ""
  heartbeatSecret: {name: "", key: url}
  alertmanager:
    # The content of alertmanager.yml, as nested YAML or a string. It is stored in a Secret. Without it, no one is notified.
    # This one groups alerts by their cause. deploy/examples/alerting.yaml is a fuller example.
    #   route: {receiver: team, group_by: [__cause__, cluster, namespace]}
    #   receivers: [{name: team, webhook_configs: [{url: "https://chat.example.org/hook"}]}]
    config: {}
    # Template files by name. They are next to alertmanager.yml, which needs `templates: ["*.tmpl"]`.
    templates: {}
    # Instead of both, a Secret with the configuration under `key`. Its other keys become files next to it.
    existingSecret: {name: "", key: alertmanager.yml}
    # An external Alertmanager to send alerts to, such as http://alertmanager.monitoring.svc:9093.
    url: ""

# More ports of the service `-write`.
receivers:
  # 14250 (gRPC) and 14268 (Thrift over HTTP).
  jaeger: false
  # 9411.
  zipkin: false

# Before an upgrade changes anything, a Job loads the new settings, limits, credentials, rules and routes with the new image.
configCheck:
  enabled: true
  # For example, to keep out a sidecar that would never exit. The chart's other Jobs get them too.
  podAnnotations: {}

# URL of the object store: s3://bucket/prefix, gs://…, az://…, or file:///… on a volume that all pods share.
objectStore: ""

s3:
  # Defaults to AWS.
  endpoint: ""
  region: ""
  allowHttp: false
  # Secret with the two keys below. If empty, credentials come from the service account or the instance.
  existingSecret: ""
  accessKeyIdKey: access_key_id
  secretAccessKeyKey: secret_access_key

cluster:
  # Identifies the cluster. Cannot be changed.
  name: sextant
  # Replicas of each shard. Read when the cluster is created.
  replication: 3
  # Initial number of shards: at least one per ingester. `sextant shards grow` adds more.
  shards: 6
  # Number of ingesters listed in `cluster.peers`. All of them must be up at the first start. Do not change it later.
  firstIngesters: 3

zones:
  # Source of an ingester's zone:
  #   label  the pod label topology.kubernetes.io/zone, which Kubernetes 1.35 and newer copy from the node;
  #   names  `zones.names`: one StatefulSet per zone, pinned by node affinity, for older Kubernetes;
  #   none   Sextant knows no zones, but the scheduler prefers to spread the pods over them;
  #   auto   `label` on Kubernetes 1.35 and newer, else `none`.
  from: auto
  names: []
  # For `from: label`: DoNotSchedule enforces an even spread over zones; ScheduleAnyway only prefers it, as `auto` does.
  whenUnsatisfiable: DoNotSchedule

# Additional settings of the backend (docs/reference/configuration.md), as nested YAML. They override the chart's.
config: {}
#  log:
#    format: json
#  querier:
#    # docs/reference/diagnosis-sources.md
#    diagnosis_sources: |
#      - {name: shop, side: service, duration: shop_request_seconds, failures: ['{code=~"5.."}']}
#    timeout: 1m

# The limits file (`defaults` and `overrides` by tenant). Reloaded without a restart.
limits: {}

upgrade:
  # Accepts the rules that a new pod lists in its log when it stops an upgrade (docs/operate/upgrades.md#confirm-your-rules).
  confirmRules: false

# Sets `shutdown_timeout`. The pods' termination grace period is derived from it.
shutdownTimeoutSeconds: 30

tls:
  # Secret of type kubernetes.io/tls for all client listeners. If empty, TLS is off.
  secret: ""
  # Key in that secret with the CAs for client certificates (ca.crt). If empty, none is requested.
  clientCaKey: ""
  # Key in that secret with the CA of its certificate (ca.crt), for commands such as `sextant status` and for scaling down.
  caKey: ""

clusterTls:
  # Mutual TLS between roles, instead of the key in the Secret <full name>-cluster-key. Each role has a secret with tls.crt, tls.key
  # and ca.crt; the certificate names the role (server/security/README.md).
  enabled: false
  # Each defaults to <full name>-<role>-cluster-tls.
  secrets:
    ingester: ""
    distributor: ""
    querier: ""
    compactor: ""
    ruler: ""

auth:
  # Requires credentials: true, false, or auto, which is true for a backend without `auth.secret`.
  # The Secret <full name>-tokens gets a token for each of `admin`, `agents` and `metrics`, which upgrades keep.
  enabled: auto
  # Your own Secret instead, with a key for each token.
  tokenSecret: ""
  # Other clusters whose agents send here, such as [staging]. The token `agents-staging` may write only that cluster's data.
  clusters: []
  # More cluster names that the token `agents` may write, to rename a cluster with Argo CD or your own tokens (deploy/README.md).
  agentClusters: []
  # More credentials (docs/operate/security.md), such as {name: grafana, rights: [read]}. One without a secret gets a token.
  # Here and in `groups`, `tenants` defaults to the agents' tenant.
  credentials: []
  # Single sign-on (docs/operate/sso.md). Also accepts audiences, scopes, groupsClaim, userClaim, requiredClaims, sessionLifetime,
  # tokenLifetime, redirectUrl, jwksUrl and caFile.
  oidc:
    issuer: ""
    clientId: ""
    clientSecret: {name: "", key: client_secret}
  # What the provider's groups may do, such as {name: shop, rights: [read], scope: [{namespace: "shop-*"}]}.
  # With many teams, select by label instead: scope: [{namespace_labels: {team: shop}}].
  groups: []
  # Instead of all the above, a Secret with your own auth.yaml and the token files that it refers to.
  secret: ""
  # Key in that Secret with a token that has `read` and `admin` for all tenants, for commands such as `sextant status` and for scaling down.
  adminTokenKey: ""

# One host for the UI, queries, rules and writes over HTTP.
ingress:
  enabled: false
  host: ""
  className: ""
  annotations: {}
  # Secret of type kubernetes.io/tls. If TLS ends before the Ingress, set alerting.externalUrl to the https URL instead.
  tlsSecret: ""
  # Allows an Ingress with `auth.enabled: false`, for a proxy that authenticates.
  withoutAuth: false

ingester:
  # Total over all zones. With `zones.from: names`, a multiple of the number of zones. `helm upgrade` drains those that it removes.
  replicas: 3
  # Keeps ingesters on separate nodes: required, preferred, or none.
  antiAffinity: required
  minReadySeconds: 15
  persistence:
    size: 50Gi
    storageClassName: ""
  # In every role, limits.memory sets the memory budget (docs/operate/sizing.md).
  resources:
    requests: {cpu: "1", memory: 6Gi}
    limits: {memory: 8Gi}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

distributor:
  replicas: 2
  # How long a terminating pod keeps accepting connections, while it is removed from the service's endpoints.
  preStopSeconds: 10
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    targetCPUUtilizationPercentage: 70
  service:
    type: ClusterIP
    annotations: {}
  resources:
    requests: {cpu: 500m, memory: 512Mi}
    limits: {memory: 2Gi}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

querier:
  replicas: 2
  preStopSeconds: 10
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    targetCPUUtilizationPercentage: 70
  service:
    type: ClusterIP
    annotations: {}
  cache:
    # emptyDir: the node's disk; ephemeral: a volume of a storage class that lives as long as the pod.
    type: emptyDir
    # The cache gets half, and spilled queries a quarter (at most 1 GiB), unless `config.querier` says otherwise.
    size: 20Gi
    storageClassName: ""
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 4Gi}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

compactor:
  # Compactors share tenants, and the jobs and span metrics of a large tenant.
  replicas: 1
  scratchSize: 20Gi
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {memory: 4Gi}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

ruler:
  # true, false, or auto: on unless `clusterTls` is enabled without `clusterTls.secrets.ruler`.
  enabled: auto
  replicas: 2
  preStopSeconds: 10
  service:
    type: ClusterIP
    annotations: {}
  # The cache of its queries gets half, and spilled queries a quarter.
  scratchSize: 2Gi
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 2Gi}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

serviceAccount:
  create: true
  # Defaults to the full name, or to "default" with `create: false`.
  name: ""
  # For example, the IAM role for the object store: eks.amazonaws.com/role-arn.
  annotations: {}

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Denies ingress except from the NetworkPolicyPeers below. An empty writersFrom or readersFrom allows everyone.
  # A single process takes writes and queries on one port, so set both. Rulers admit the readers, and the writers if listed.
  # Queriers take writes too, unless writersFrom is set and there are no credentials.
  enabled: false
  writersFrom: []
  readersFrom: []
  # Who may scrape /metrics on ingesters and the compactor. An empty list allows no one.
  metricsFrom: []

serviceMonitor:
  # For the Prometheus operator. It is left out if the cluster lacks its definition.
  enabled: false
  interval: 30s
  labels: {}
  # Fields of the ServiceMonitor endpoint, needed with `tls.secret` and `auth.secret`.
  tlsConfig: {}
  authorization: {}

# Added to every pod of the backend: environment variables (such as GOOGLE_APPLICATION_CREDENTIALS or SSL_CERT_FILE), volumes and mounts.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
