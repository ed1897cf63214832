{{- include "sextant.prepare" . }}
{{- $parts := include "sextant.parts" . | fromYamlArray }}
{{- if and .Values.configCheck.enabled $parts }}
{{- /* The new ConfigMaps do not exist yet, so the files are annotations of the pod. */}}
{{- $files := dict }}
{{- range $part := $parts }}
{{- $_ := set $files $part (include "sextant.files" (list $ $part) | fromYaml) }}
{{- if and (eq $part "backend") (include "sextant.limits" $) }}
{{- $_ := set $files.backend "limits.yaml" (include "sextant.limits" $) }}
{{- end }}
{{- end }}
{{- $checked := ternary (include "sextant.checkedFiles" . | fromYaml) dict (has "backend" $parts) }}
{{- /* A claim may be attached to another node, so only volumes with files come along. */}}
{{- $extra := dict }}
{{- range ternary .Values.extraVolumes list (has "backend" $parts) }}
{{- if or (hasKey . "emptyDir") (and (include "sextant.hasAllSecrets" $) (or .secret .configMap .projected)) }}{{ $_ := set $extra .name . }}{{ end }}
{{- end }}
{{- $hasAllFiles := and (include "sextant.hasAllSecrets" .) (eq (len $extra) (len .Values.extraVolumes)) }}
{{- with $checked.secret }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "sextant.hook" (list $ "check" -1) | nindent 2 }}
data: {{ toJson . }}
---
{{- end }}
{{- with .Values.alerting.ruleFiles }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "sextant.hook" (list $ "check" -1) | nindent 2 }}
data:
  {{- range $name, $content := . }}
  {{ quote $name }}: {{ include "sextant.text" $content | toJson }}
  {{- end }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "sextant.hook" (list . "check" 0) | nindent 2 }}
spec:
  backoffLimit: 0
  # Ends the wait for an image that cannot be pulled.
  activeDeadlineSeconds: 280
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- include "sextant.selector" (list . "check") | nindent 8 }}
      annotations:
        {{- range $part, $byName := $files }}
        {{- range $name, $text := $byName }}
        {{ $part }}.{{ $name }}: {{ toJson $text }}
        {{- end }}
        {{- end }}
        {{- with .Values.configCheck.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "sextant.jobPod" . | nindent 6 }}
      containers:
        {{- range $part := $parts }}
        - name: {{ $part }}
          {{- $env := $.Values.agents.extraEnv }}
          {{- if eq $part "backend" }}
          {{- $env = include "sextant.env" (list $ (default "distributor" (include "sextant.alertingRole" $))) | fromYamlArray }}
          command: [sextant]
          args: [check, --config=/etc/sextant/config/sextant.yaml{{ if not $hasAllFiles }}, --skip-missing{{ end }}]
          {{- else }}
          command: [sextant-agent]
          args: [--config=/etc/sextant/config/sextant.yaml, --print-config]
          {{- end }}
          {{- with include "sextant.checkedEnv" (list $ $env) | fromJsonArray }}
          env: {{ toJson . }}
          {{- end }}
          {{- include "sextant.jobContainer" $ | nindent 10 }}
          volumeMounts:
            - name: {{ $part }}
              mountPath: /etc/sextant/config
              readOnly: true
            {{- if eq $part "backend" }}
            - {name: tmp, mountPath: /tmp}
            {{- range $directory, $_ := $checked.sources }}
            - {name: files-{{ $directory }}, mountPath: /etc/sextant/{{ $directory }}, readOnly: true}
            {{- end }}
            {{- range $.Values.extraVolumeMounts }}
            {{- if hasKey $extra .name }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
            {{- end }}
        {{- end }}
      volumes:
        {{- if has "backend" $parts }}
        - {name: tmp, emptyDir: {}}
        {{- end }}
        {{- range $directory, $sources := $checked.sources }}
        - name: files-{{ $directory }}
          projected: {defaultMode: 288, sources: {{ toJson $sources }}}
        {{- end }}
        {{- range $extra }}
        - {{ toJson . }}
        {{- end }}
        {{- range $part, $byName := $files }}
        - name: {{ $part }}
          downwardAPI:
            items:
              {{- range $name, $_ := $byName }}
              - path: {{ $name }}
                fieldRef:
                  fieldPath: metadata.annotations['{{ $part }}.{{ $name }}']
              {{- end }}
        {{- end }}
{{- end }}
