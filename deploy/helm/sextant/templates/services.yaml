{{- /* Renders a Service. Arguments: root, name, role, spec. A single process stands in for the role. */ -}}
{{- define "sextant.service" -}}
{{- $root := index . 0 -}}
{{- $role := index . 2 -}}
{{- $pods := ternary "single" $role (eq $root.Values.backend "single") -}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sextant.fullname" $root }}-{{ index . 1 }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- include "sextant.labels" (list $root $role) | nindent 4 }}
  {{- with dig "service" "annotations" dict (index $root.Values $pods) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- index . 3 | nindent 2 }}
  selector:
    {{- include "sextant.selector" (list $root $pods) | nindent 4 }}
  ports:
    {{- range $name, $port := include "sextant.ports" (list $root $role) | fromYaml }}
    {{- if or (ne $name "cluster") (eq $role "ingester") }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
    {{- end }}
    {{- end }}
{{ end -}}
{{- include "sextant.prepare" . -}}
{{- $type := "type: %s" -}}
{{- if eq .Values.backend "cluster" -}}
{{- /* Peers must find each other before they are ready. */ -}}
{{- include "sextant.service" (list . "ingester" "ingester" "clusterIP: None\npublishNotReadyAddresses: true") }}
{{ include "sextant.service" (list . "write" "distributor" (printf $type .Values.distributor.service.type)) }}
{{ include "sextant.service" (list . "query" "querier" (printf $type .Values.querier.service.type)) }}
{{ include "sextant.service" (list . "compactor" "compactor" (printf $type "ClusterIP")) }}
{{- if .Values.ruler.enabled }}
{{ include "sextant.service" (list . "ruler" "ruler" (printf $type .Values.ruler.service.type)) }}
{{- end }}
{{- else if eq .Values.backend "single" -}}
{{ include "sextant.service" (list . "write" "distributor" (printf $type .Values.single.service.type)) }}
{{ include "sextant.service" (list . "query" "querier" (printf $type .Values.single.service.type)) }}
{{- end }}
