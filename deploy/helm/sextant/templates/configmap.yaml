{{- include "sextant.prepare" . }}
{{- $current := list }}
{{- range include "sextant.parts" . | fromYamlArray }}
{{- $name := include "sextant.configMap" (list $ .) }}
{{- $current = append $current $name }}
---
{{- with and (eq . "cluster-agent") (include "sextant.scrapeWarning" $) }}
# {{ . }}
{{- end }}
{{- with and (ne . "backend") (include "sextant.renameWarning" $) }}
# {{ . }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sextant.labels" (list $ "") | nindent 4 }}
data:
  {{- include "sextant.files" (list $ .) | nindent 2 }}
{{- end }}
{{- if ne .Values.backend "none" }}
{{- with include "sextant.limits" . }}
{{- $current = append $current (printf "%s-%s" (include "sextant.fullname" $) (include "sextant.limitsName" $)) }}
---
# Changed in place, because limits are reloaded without a restart.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "sextant.metadata" (list $ (include "sextant.limitsName" $) "") | nindent 2 }}
data:
  limits.yaml: |
    {{- . | nindent 4 }}
{{- end }}
{{- end }}
{{- with .Values.alerting.ruleFiles }}
{{- $current = append $current (printf "%s-rule-files" (include "sextant.fullname" $)) }}
---
# Changed in place, like the limits.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "sextant.metadata" (list $ "rule-files" "") | nindent 2 }}
data:
  {{- range $name, $content := . }}
  {{ quote $name }}: {{ include "sextant.text" $content | toJson }}
  {{- end }}
{{- end }}

{{- /* Helm would delete the ConfigMaps of earlier revisions at once. Those that a pod still mounts stay until a later upgrade. */}}
{{- if .Release.IsUpgrade }}
{{- $mounted := list }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- range .spec.volumes }}
{{- range append (dig "projected" "sources" (list) .) . }}
{{- $mounted = append $mounted (dig "configMap" "name" "" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- $selector := include "sextant.selector" (list . "") | fromYaml }}
{{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
{{- $isOurs := and
  (eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name)
  (eq (dig "labels" "app.kubernetes.io/name" "" .metadata) (get $selector "app.kubernetes.io/name")) }}
{{- if and $isOurs (has .metadata.name $mounted) (not (has .metadata.name $current)) }}
---
{{ dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" (pick .metadata "name" "namespace" "labels") "data" .data | toYaml }}
{{- end }}
{{- end }}
{{- end }}
