# Enables every optional feature.
image:
  repository: registry.example.org/sextant
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  pullSecrets: [{name: registry}]
fullnameOverride: metrics
objectStore: s3://observability/sextant
s3:
  endpoint: https://s3.example.org
  region: eu-1
  existingSecret: s3-credentials
cluster:
  name: production
  shards: 12
zones:
  whenUnsatisfiable: ScheduleAnyway
config:
  multi_tenancy: true
  log: {format: json, level: info}
  http: {admin_api: true}
  querier: {timeout: 1m, max_samples: 100000000, cache_bytes: 1GiB}
limits:
  defaults: {}
  overrides: {}
tls:
  secret: sextant-tls
  clientCaKey: ca.crt
  caKey: ca.crt
clusterTls:
  enabled: true
  secrets: {ingester: ingester-certificate, ruler: ruler-certificate}
auth:
  secret: sextant-auth
  adminTokenKey: operator.token
ingester:
  replicas: 6
  persistence: {size: 200Gi, storageClassName: fast}
  nodeSelector: {pool: ingesters}
  tolerations: [{key: dedicated, value: ingesters, effect: NoSchedule}]
  priorityClassName: high
  podAnnotations: {example.org/team: observability}
  podLabels: {example.org/team: observability}
distributor:
  autoscaling: {enabled: true, minReplicas: 3}
  service: {type: LoadBalancer, annotations: {example.org/internal: "true"}}
querier:
  autoscaling: {enabled: true, maxReplicas: 20}
  cache: {type: ephemeral, size: 100Gi, storageClassName: fast}
alerting:
  ruleFiles:
    shop.yml:
      groups:
        - name: shop
          rules: [{alert: ShopDown, expr: 'up{job="shop"} == 0', annotations: {summary: "{{ $labels.instance }} is down"}}]
  ruleConfigMap: more-rules
  builtinRules: true
  disabledRules: [ServiceTrafficDropped, WorkloadCPUThrottled]
  tuning:
    - {match: '{namespace="sandbox"}', enabled: false}
    - {match: 'ServiceErrors{namespace="payments"}', threshold: 0.01, for: 2m, severity: warning}
  externalUrl: https://sextant.example.org
  heartbeatUrl: https://heartbeat.example.org/ping/key
  alertmanager:
    config:
      templates: ["*.tmpl"]
      route: {receiver: team, group_by: [__cause__, cluster, namespace]}
      receivers: [{name: team, webhook_configs: [{url: "https://chat.example.org/hook"}]}]
    templates:
      title.tmpl: '{{ define "title" }}{{ .CommonLabels.alertname }}{{ end }}'
    url: http://alertmanager.monitoring.svc:9093
networkPolicy:
  enabled: true
  writersFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
serviceMonitor:
  enabled: true
  labels: {release: prometheus}
  tlsConfig: {ca: {secret: {name: sextant-tls, key: ca.crt}}, serverName: metrics-query.default.svc.cluster.local}
  authorization: {credentials: {name: sextant-scrape, key: token}}
extraEnv: [{name: SSL_CERT_FILE, value: /etc/ca/ca.crt}]
extraVolumes: [{name: ca, configMap: {name: company-ca}}]
extraVolumeMounts: [{name: ca, mountPath: /etc/ca, readOnly: true}]
receivers: {jaeger: true, zipkin: true}
upgrade: {confirmRules: true}
ebpf: {tracing: true, profiling: true, namespaces: [shop, bank], sampleRatio: 0.1}
agents:
  enabled: true
  clusterName: production
  tenant: platform
  tokenSecret: {name: sextant-agent}
  caSecret: {name: sextant-tls}
  scrapeConfig:
    scrape_configs: [{job_name: router, static_configs: [{targets: ["router.example.org:9100"]}]}]
  config: {log: {format: json}}
  trimMetrics: true
  preferMonitors: true
  redact: {names: [^pin$, ^otp$], values: ['acme_[0-9a-f]{16,32}'], keepNames: [^cacheKey$]}
  node:
    hostNetwork: true
    hostPaths: [/proc, /sys, /var/log]
    kubeletInsecureTls: true
    logs:
      podLabels: [app=app.kubernetes.io/name, app]
      journal: true
      rules: [{action: drop, selector: '{namespace="dev"}', regex: DEBUG}]
      files: [{paths: [/var/log/app/*.log], labels: {job: app}}]
    forward: {enabled: true, sharedKeySecret: {name: fluent}}
    extraRules: [{apiGroups: [""], resources: [configmaps], verbs: [get]}]
  cluster:
    replicas: 2
    hashKeySecret: {name: sextant-hash-key}
    alertmanagerConfigs: {enabled: true, clusterWideNamespaces: [monitoring], tokenSecret: {name: sextant-receivers}}
    auditWebhook: {enabled: true, clusterIP: 10.96.0.77, tlsSecret: audit-tls, tokenSecret: {name: audit-token}}
