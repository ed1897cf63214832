{{- include "sextant.prepare" . }}
{{- $agents := .Values.agents }}
{{- range $role := include "sextant.agents" . | fromYamlArray }}
{{- $isNode := eq $role "node-agent" }}
{{- $values := get $agents (trimSuffix "-agent" $role) }}
{{- $hasEbpf := and $isNode (or $.Values.ebpf.tracing $.Values.ebpf.profiling) }}
{{- $ports := include "sextant.agentPorts" (list $ $role) | fromYaml }}
{{- $secrets := include "sextant.agentSecrets" (list $ $role) | fromYaml }}
{{- if and (not $isNode) $agents.ownMetrics $.Values.auth.enabled (ne $.Values.backend "none") }}
{{- $_ := set $secrets "metrics_token" (dict "name" (include "sextant.tokens" $) "key" "metrics") }}
{{- end }}
---
apiVersion: apps/v1
kind: {{ ternary "DaemonSet" "Deployment" $isNode }}
metadata:
  {{- include "sextant.metadata" (list $ $role $role) | nindent 2 }}
spec:
  revisionHistoryLimit: 3
  {{- if $isNode }}
  # No surge, because only one agent may use a node's buffer.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 10%}
  {{- else }}
  replicas: {{ $values.replicas }}
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  {{- end }}
  selector:
    matchLabels:
      {{- include "sextant.selector" (list $ $role) | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "sextant.selector" (list $ $role) | nindent 8 }}
        {{- with $values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with ternary $values.podAnnotations (include "sextant.podAnnotations" (list $values "data") | fromYaml) $isNode }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "sextant.fullname" $ }}-{{ $role }}
      enableServiceLinks: false
      {{- with $.Values.image.pullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with default (include "sextant.agentsPriorityClass" $) $values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if $isNode }}
      {{- include "sextant.nodeAgentPlacement" $ | nindent 6 }}
      {{- if $values.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- if $hasEbpf }}
      hostPID: true
      {{- end }}
      # Only root can read pod logs and audit logs. It owns them, so it needs no capability.
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile:
          type: RuntimeDefault
      {{- else }}
      {{- include "sextant.statelessPlacement" $values | nindent 6 }}
      securityContext:
        {{- toYaml $.Values.podSecurityContext | nindent 8 }}
      # Unlike an anti-affinity, this admits all replicas to the only usable node.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              {{- include "sextant.selector" (list $ $role) | nindent 14 }}
      {{- end }}
      containers:
        - name: agent
          image: {{ include "sextant.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [sextant-agent]
          env:
            # A variable, so that `kubectl exec … sextant-agent check` has the same settings.
            - name: SEXTANT_CONFIG
              value: /etc/sextant/config/sextant.yaml
            {{- /* A variable would override the user's own setting. */}}
            {{- $own := lower (toJson (list $agents.config $values.config $agents.extraEnv)) }}
            {{- if $isNode }}
            - name: SEXTANT_AGENT_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            {{- if and $values.logs.journalUnits (not (contains "journal_units" $own)) }}
            - name: SEXTANT_AGENT_LOGS_JOURNAL_UNITS
              value: {{ join "," $values.logs.journalUnits | quote }}
            {{- end }}
            {{- if not (regexMatch `[._"]host_pod"` $own) }}
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SEXTANT_AGENT_HOST_POD
              value: {{ $.Release.Namespace }}/$(POD_NAME)
            {{- end }}
            {{- end }}
            {{- if not (or (eq (toString $agents.trimMetrics) "false") (regexMatch `[._"]trim"` $own)) }}
            - name: SEXTANT_AGENT_SCRAPE_TRIM
              value: "true"
            {{- end }}
            {{- if and (kindIs "bool" $agents.preferMonitors) (not (contains "prefer_monitors" $own)) }}
            - name: SEXTANT_AGENT_SCRAPE_PREFER_MONITORS
              value: {{ $agents.preferMonitors | quote }}
            {{- end }}
            {{- if $agents.tenantSecret.name }}
            - name: SEXTANT_AGENT_TENANT
              valueFrom:
                secretKeyRef: {{ toJson $agents.tenantSecret }}
            {{- end }}
            {{- with $agents.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $name, $port := merge (dict "http" 9012) $ports }}
            - name: {{ $name }}
              containerPort: {{ $port }}
            {{- end }}
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          resources:
            {{- toYaml $values.resources | nindent 12 }}
          {{- include (ternary "sextant.nodeAgentContainer" "sextant.containerDefaults" $isNode) $ | nindent 10 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/sextant
            - name: config
              mountPath: /etc/sextant/config
              readOnly: true
            {{- if $secrets }}
            - name: secrets
              mountPath: /etc/sextant/secrets
              readOnly: true
            {{- end }}
            {{- range $i, $path := $values.hostPaths }}
            - name: host-{{ $i }}
              mountPath: {{ clean (printf "/host/%s" $path) }}
              readOnly: true
              {{- if eq $path "/" }}
              # Otherwise the agent would keep the volumes of deleted pods mounted.
              mountPropagation: HostToContainer
              {{- end }}
            {{- end }}
            {{- with $agents.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: data
          {{- if $isNode }}
          hostPath:
            path: {{ clean (printf "%s/%s/%s" $values.dataPath $.Release.Namespace $.Release.Name) }}
            type: DirectoryOrCreate
          {{- else }}
          emptyDir: {}
          {{- end }}
        - name: config
          configMap:
            name: {{ include "sextant.configMap" (list $ $role) }}
        {{- with $secrets }}
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- range $setting, $secret := . }}
              - secret:
                  name: {{ $secret.name | quote }}
                  items: [{key: {{ $secret.key | quote }}, path: {{ $setting }}}]
              {{- end }}
        {{- end }}
        {{- range $i, $path := $values.hostPaths }}
        - name: host-{{ $i }}
          hostPath:
            path: {{ $path | quote }}
        {{- end }}
        {{- with $agents.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- if $ports }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "sextant.metadata" (list $ $role $role) | nindent 2 }}
spec:
  {{- if $isNode }}
  # The agent identifies a sender by its address, among the pods of its own node.
  internalTrafficPolicy: Local
  {{- else if $values.auditWebhook.clusterIP }}
  clusterIP: {{ $values.auditWebhook.clusterIP | quote }}
  {{- end }}
  selector:
    {{- include "sextant.selector" (list $ $role) | nindent 4 }}
  ports:
    {{- range $name, $port := $ports }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
    {{- end }}
{{- end }}
{{- if and (not $isNode) (not $agents.cluster.hashKeySecret.name) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "sextant.metadata" (list $ "hash-key" $role) | nindent 2 }}
  annotations:
    # With another key, every Secret in the stored history would appear to have changed.
    helm.sh/resource-policy: keep
{{- if not (include "sextant.emptyHashKey" $) }}
data:
  {{- $existing := lookup "v1" "Secret" $.Release.Namespace (printf "%s-hash-key" (include "sextant.fullname" $)) }}
  hash_key: {{ dig "data" "hash_key" (randAlphaNum 48 | b64enc) $existing | quote }}
{{- end }}
{{- end }}
{{- end }}
