{{- include "sextant.prepare" . }}
{{- $prefix := include "sextant.fullname" . }}
{{- if ne .Values.backend "none" }}
{{- /* As in the binary, tenants must be stated only once, because no value names their default. */}}
{{- $inEffect := dict "tenants" "true" "store" "true" (include "sextant.storeKey" .) "true" }}
{{- if .Values.move }}{{ $_ := set $inEffect "moved" "true" }}{{ end }}
{{- if include "sextant.store" . }}{{ $_ := set $inEffect "bucket" "true" }}{{ end }}
{{- if .Values.auth.enabled }}{{ $_ := set $inEffect "credentials" "true" }}{{ end }}
# Tells the next upgrade which defaults need not be stated, and where the data is.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "sextant.metadata" (list . "defaults" "") | nindent 2 }}
data: {{ toJson $inEffect }}
{{- end }}
{{- $stops := dict }}
{{- if not .Values.seesCluster }}
{{- $stops = include "sextant.strandingStops" . | fromYaml }}
{{- range $key, $advice := include "sextant.unstatedDefaults" . | fromYaml }}
{{- $installed := printf "%s_WRITE_SERVICE_HOST" (replace "-" "_" $prefix | upper) }}
{{- $_ := set $stops $key (dict "args" (list $installed "IS_IN_EFFECT" $advice) "env" (dict "IS_IN_EFFECT" $key)) }}
{{- end }}
{{- end }}
{{- $record := include "sextant.recordToCheck" . }}
{{- if and (or $stops $record) .Values.configCheck.enabled }}
---
# It fails if the values would strand an installed backend's data, or give it a new default that they do not state. Argo CD runs it before each sync.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "sextant.hook" (list . "upgrade" 0) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 280
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- include "sextant.selector" (list . "upgrade") | nindent 8 }}
      {{- with .Values.configCheck.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      # These variables show whether the backend's Service exists, so the Job needs no permission.
      enableServiceLinks: true
      {{- include "sextant.jobPod" . | nindent 6 }}
      containers:
        {{- range $name, $stop := $stops }}
        - name: {{ $name }}
          command: [sextant-agent]
          args: {{ prepend $stop.args "stop-upgrade" | toJson }}
          {{- with $stop.env }}
          env:
            {{- range $variable, $key := . }}
            - name: {{ $variable }}
              valueFrom:
                configMapKeyRef: {name: {{ $prefix }}-defaults, key: {{ $key }}, optional: true}
            {{- end }}
          {{- end }}
          {{- include "sextant.jobContainer" $ | nindent 10 }}
        {{- end }}
        {{- with $record }}
        - name: credentials
          command: [sextant-agent]
          args: {{ list "require-stated" "/etc/sextant/helm/release" "/auth/enabled" (include "sextant.credentialsAdvice" $) | toJson }}
          {{- include "sextant.jobContainer" $ | nindent 10 }}
          volumeMounts:
            - {name: helm, mountPath: /etc/sextant/helm, readOnly: true}
      volumes:
        - name: helm
          secret:
            secretName: {{ . }}
        {{- end }}
{{- end }}
