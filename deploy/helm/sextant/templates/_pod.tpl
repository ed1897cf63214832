{{/* A role's ports by name. Arguments: root, role. */}}
{{- define "sextant.ports" -}}
{{- $receivers := (index . 0).Values.receivers -}}
{{- $role := index . 1 -}}
http: 9009
{{- if has $role (list "ingester" "querier" "compactor") }}
cluster: 9011
{{- end }}
{{- if has $role (list "distributor" "single") }}
otlp-grpc: 4317
otlp-http: 4318
{{- if $receivers.jaeger }}
jaeger-grpc: 14250
jaeger-http: 14268
{{- end }}
{{- if $receivers.zipkin }}
zipkin: 9411
{{- end }}
{{- end }}
{{- if has $role (list "querier" "single") }}
flight: 9010
postgres: 9432
{{- end }}
{{- end -}}

{{/* Environment variables for per-pod settings and secrets. Arguments: root, role. */}}
{{- define "sextant.env" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
{{- if eq $role "ingester" }}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: SEXTANT_CLUSTER_ADVERTISE
  value: $(POD_NAME).{{ include "sextant.ingesterDomain" $root }}
{{- else if ne $role "single" }}
- name: POD_IP
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
- name: SEXTANT_CLUSTER_ADVERTISE
  value: $(POD_IP):9011
{{- end }}
{{- if include "sextant.generatesClusterKey" $root }}
- name: SEXTANT_CLUSTER_KEY
  valueFrom:
    secretKeyRef:
      name: {{ include "sextant.fullname" $root }}-cluster-key
      key: key
{{- end }}
{{- /* The variable would override the user's own setting. */}}
{{- if and (eq $role "single") (not $root.Values.objectStore) (not (contains "retention_size" (lower (toJson (list $root.Values.config $root.Values.extraEnv $root.Values.single))))) }}
- name: SEXTANT_COMPACTOR_RETENTION_SIZE
  value: {{ dig "retentionSize" "auto" $root.Values.single | default "off" | quote }}
{{- end }}
{{- if $root.Values.upgrade.confirmRules }}
- name: SEXTANT_UPGRADE_CONFIRM_RULES
  value: "true"
{{- end }}
{{- if eq $role "compactor" }}
- name: SEXTANT_GENERATOR_LISTEN
  value: {{ printf "%s:9011" $root.Values.listenAddress | quote }}
{{- end }}
{{- $from := $root.Values.zones.from }}
{{- if or (and (eq $from "label") (ne $role "single")) (and (eq $from "names") (eq $role "ingester")) }}
- name: SEXTANT_CLUSTER_ZONE
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['topology.kubernetes.io/zone']
{{- end }}
{{- if eq $role "ruler" }}
{{- /* The configuration file has the sizes of a querier's volume. */}}
{{- $size := div (include "sextant.bytes" $root.Values.ruler.scratchSize | int64) 1048576 }}
- name: SEXTANT_QUERIER_CACHE_DISK_BYTES
  value: {{ ternary (div $size 2) 0 (ge $size 32) }}MiB
- name: SEXTANT_QUERIER_SPILL_MAX_BYTES
  value: {{ div $size 4 }}MiB
{{- end }}
{{- if and (has $role (list "ruler" "querier" "single")) $root.Values.alerting.alertmanager.url }}
- name: SEXTANT_RULER_ALERTMANAGER_URL
  value: {{ quote $root.Values.alerting.alertmanager.url }}
{{- end }}
{{- if and (has $role (list "ruler" "single")) (include "sextant.heartbeatSecret" $root) }}
- name: SEXTANT_RULER_HEARTBEAT_URL_FILE
  value: /etc/sextant/heartbeat/url
{{- end }}
{{- if has $role (list "querier" "single") }}
{{- include "sextant.commandEnv" (list $root true) }}
{{- end }}
{{- include "sextant.storeEnv" $root }}
{{- end -}}

{{/* The variables with which a pod reaches the bucket. */}}
{{- define "sextant.storeEnv" -}}
{{- with .Values.s3 }}
{{- if .existingSecret }}
- name: SEXTANT_S3_ACCESS_KEY_ID
  valueFrom:
    secretKeyRef:
      name: {{ .existingSecret }}
      key: {{ .accessKeyIdKey }}
- name: SEXTANT_S3_SECRET_ACCESS_KEY
  valueFrom:
    secretKeyRef:
      name: {{ .existingSecret }}
      key: {{ .secretAccessKeyKey }}
{{- end }}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The nodes that a pod may run on. Argument: its section of the values. */}}
{{- define "sextant.placement" -}}
nodeSelector:
  {{- merge (deepCopy (default dict .nodeSelector)) (dict "kubernetes.io/os" "linux") | toYaml | nindent 2 }}
{{- range $field := list "affinity" "tolerations" }}
{{- with get $ $field }}
{{ $field }}:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{/* "sextant.placement" for a stateless pod, which leaves a lost node after 30 seconds instead of five minutes, unless its tolerations say otherwise. */}}
{{- define "sextant.statelessPlacement" -}}
{{- $given := default list .tolerations -}}
{{- $all := $given -}}
{{- range $taint := list "node.kubernetes.io/not-ready" "node.kubernetes.io/unreachable" -}}
{{- $isGiven := false -}}
{{- range $given -}}
{{- if and (eq (default $taint .key) $taint) (eq (default "NoExecute" .effect) "NoExecute") }}{{ $isGiven = true }}{{ end -}}
{{- end -}}
{{- if not $isGiven }}{{ $all = append $all (dict "key" $taint "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 30) }}{{ end -}}
{{- end -}}
{{- include "sextant.placement" (set (deepCopy .) "tolerations" $all) -}}
{{- end -}}

{{/* A pod's annotations. Cluster Autoscaler keeps the node of a pod with other local volumes. Arguments: its section of the values, its volumes of type emptyDir. */}}
{{- define "sextant.podAnnotations" -}}
{{- $ours := dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" (index . 1) -}}
{{- merge (deepCopy (default dict (index . 0).podAnnotations)) $ours | toYaml -}}
{{- end -}}

{{/* What every container has. */}}
{{- define "sextant.containerDefaults" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{/* Renders a pod of the backend. Arguments: root, role, zone, data volume ("" if the StatefulSet claims it). */}}
{{- define "sextant.pod" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
{{- $zone := index . 2 -}}
{{- $data := index . 3 -}}
{{- $values := index $root.Values $role -}}
{{- $tls := include "sextant.scheme" $root | upper -}}
{{- $hasClusterTls := and $root.Values.clusterTls.enabled (ne $role "single") -}}
{{- $alerting := $root.Values.alerting -}}
{{- $isAlerting := has $role (list "ruler" "single") -}}
{{- $hasRules := and $isAlerting (or $alerting.ruleFiles $alerting.ruleConfigMap) -}}
{{- $hasAlertmanager := and $isAlerting (or $alerting.alertmanager.config $alerting.alertmanager.existingSecret.name) -}}
{{- $heartbeat := and $isAlerting (include "sextant.heartbeatSecret" $root | fromYaml) -}}
{{- $preStop := int (default 0 $values.preStopSeconds) -}}
metadata:
  labels:
    {{- include "sextant.selector" (list $root $role) | nindent 4 }}
    {{- with $zone }}
    topology.kubernetes.io/zone: {{ . }}
    {{- end }}
    {{- with $values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    {{- include "sextant.podAnnotations" (list $values (ternary "data,tmp" "tmp" (contains "emptyDir" $data))) | nindent 4 }}
spec:
  serviceAccountName: {{ include "sextant.serviceAccount" $root }}
  automountServiceAccountToken: false
  # Service link variables (SEXTANT_*) could collide with settings.
  enableServiceLinks: false
  {{- if and $root.Values.tls.secret (has $role (list "querier" "single")) }}
  # Commands in this pod reach it by the name in its certificate, also while it is not ready.
  hostAliases: [{ip: 127.0.0.1, hostnames: [{{ include "sextant.queryHost" $root }}]}]
  {{- end }}
  {{- with $root.Values.image.pullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  securityContext:
    {{- toYaml $root.Values.podSecurityContext | nindent 4 }}
  # Covers the preStop sleep, requests in flight, closing the WAL and the shard handover.
  terminationGracePeriodSeconds: {{ add $preStop (mul 2 (int $root.Values.shutdownTimeoutSeconds)) 15 }}
  containers:
    - name: sextant
      image: {{ include "sextant.image" $root | quote }}
      imagePullPolicy: {{ $root.Values.image.pullPolicy }}
      command: [sextant]
      args:
        - {{ ternary "all" $role (eq $role "single") }}
        - --config=/etc/sextant/config/sextant.yaml
      {{- with include "sextant.env" (list $root $role) | trim }}
      env:
        {{- . | nindent 8 }}
      {{- end }}
      ports:
        {{- range $name, $port := include "sextant.ports" (list $root $role) | fromYaml }}
        - name: {{ $name }}
          containerPort: {{ $port }}
        {{- end }}
      # An ingester replays its WAL before it responds.
      startupProbe:
        httpGet:
          path: /healthz
          port: http
          scheme: {{ $tls }}
        periodSeconds: 5
        timeoutSeconds: 3
        failureThreshold: {{ ternary 360 24 (has $role (list "ingester" "single")) }}
      readinessProbe:
        httpGet:
          path: /ready
          port: http
          scheme: {{ $tls }}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 2
      livenessProbe:
        httpGet:
          path: /healthz
          port: http
          scheme: {{ $tls }}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      {{- if $preStop }}
      lifecycle:
        preStop:
          sleep:
            seconds: {{ $preStop }}
      {{- end }}
      resources:
        {{- toYaml $values.resources | nindent 8 }}
      {{- include "sextant.containerDefaults" . | nindent 6 }}
      volumeMounts:
        - name: data
          mountPath: /var/lib/sextant
        - name: tmp
          mountPath: /tmp
        - name: config
          mountPath: /etc/sextant/config
          readOnly: true
        {{- if $root.Values.tls.secret }}
        - name: tls
          mountPath: /etc/sextant/tls
          readOnly: true
        {{- end }}
        {{- if $hasClusterTls }}
        - name: cluster-tls
          mountPath: /etc/sextant/cluster-tls
          readOnly: true
        {{- end }}
        {{- if or $root.Values.auth.enabled $root.Values.auth.secret }}
        - name: auth
          mountPath: /etc/sextant/auth
          readOnly: true
        {{- end }}
        {{- if $hasRules }}
        - name: alerting-rules
          mountPath: /etc/sextant/rules
          readOnly: true
        {{- end }}
        {{- if $hasAlertmanager }}
        - name: alerting-config
          mountPath: /etc/sextant/alertmanager
          readOnly: true
        {{- end }}
        {{- if $heartbeat }}
        - name: alerting-heartbeat
          mountPath: /etc/sextant/heartbeat
          readOnly: true
        {{- end }}
        {{- with $root.Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    {{- with $data }}
    - name: data
      {{- . | nindent 6 }}
    {{- end }}
    - name: tmp
      emptyDir: {}
    - name: config
      {{- if include "sextant.limits" $root }}
      projected:
        sources:
          - configMap:
              name: {{ include "sextant.configMap" (list $root "backend") }}
          - configMap:
              name: {{ include "sextant.fullname" $root }}-{{ include "sextant.limitsName" $root }}
      {{- else }}
      configMap:
        name: {{ include "sextant.configMap" (list $root "backend") }}
      {{- end }}
    {{- with $root.Values.tls.secret }}
    - name: tls
      secret:
        secretName: {{ . }}
        defaultMode: 288 # 0440
    {{- end }}
    {{- if $hasClusterTls }}
    - name: cluster-tls
      secret:
        secretName: {{ default (printf "%s-%s-cluster-tls" (include "sextant.fullname" $root) $role) (index $root.Values.clusterTls.secrets $role) }}
        defaultMode: 288 # 0440
    {{- end }}
    {{- if $root.Values.auth.enabled }}
    - name: auth
      projected:
        defaultMode: 288 # 0440
        sources:
          - secret: {name: {{ include "sextant.fullname" $root }}-credentials}
          - secret: {name: {{ include "sextant.tokens" $root | quote }}}
          {{- with $root.Values.auth.oidc.clientSecret }}
          {{- if .name }}
          - secret: {name: {{ quote .name }}, items: [{key: {{ quote .key }}, path: oidc.secret}]}
          {{- end }}
          {{- end }}
    {{- end }}
    {{- with $root.Values.auth.secret }}
    - name: auth
      secret:
        secretName: {{ . }}
        defaultMode: 288 # 0440
    {{- end }}
    {{- if $hasRules }}
    - name: alerting-rules
      projected:
        sources:
          {{- if $alerting.ruleFiles }}
          - configMap:
              name: {{ include "sextant.fullname" $root }}-rule-files
          {{- end }}
          {{- with $alerting.ruleConfigMap }}
          - configMap:
              name: {{ quote . }}
          {{- end }}
    {{- end }}
    {{- if $hasAlertmanager }}
    - name: alerting-config
      secret:
        secretName: {{ default (printf "%s-alertmanager-config" (include "sextant.fullname" $root)) $alerting.alertmanager.existingSecret.name | quote }}
        defaultMode: 288 # 0440
    {{- end }}
    {{- with $heartbeat }}
    - name: alerting-heartbeat
      secret:
        secretName: {{ quote .name }}
        items: [{key: {{ quote .key }}, path: url}]
        defaultMode: 288 # 0440
    {{- end }}
    {{- with $root.Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- include (ternary "sextant.placement" "sextant.statelessPlacement" (empty $data)) $values | nindent 2 }}
{{- end -}}

{{/* Renders a Deployment. Arguments: root, role, data volume, maxSurge. With a surge, no pod stops before its successor is ready. */}}
{{- define "sextant.deployment" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
{{- $values := index $root.Values $role -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "sextant.fullname" $root }}-{{ $role }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- include "sextant.labels" (list $root $role) | nindent 4 }}
spec:
  {{- if not (dig "autoscaling" "enabled" false $values) }}
  replicas: {{ $values.replicas }}
  {{- end }}
  revisionHistoryLimit: 3
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: {{ sub 1 (index . 3) }}
      maxSurge: {{ index . 3 }}
  selector:
    matchLabels:
      {{- include "sextant.selector" (list $root $role) | nindent 6 }}
  template:
    {{- include "sextant.pod" (list $root $role "" (index . 2)) | nindent 4 }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              {{- include "sextant.selector" (list $root $role) | nindent 14 }}
        {{- end }}
{{- end -}}
