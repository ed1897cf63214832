{{- include "sextant.prepare" . }}
{{- with .Values.serviceMonitor }}
{{- if and .enabled (ne $.Values.backend "none") (not (include "sextant.lacksMonitorDefinition" $)) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "sextant.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sextant.labels" (list $ "") | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  jobLabel: app.kubernetes.io/component
  selector:
    matchLabels:
      {{- /* Both services of a single process lead to the same pod. */}}
      {{- include "sextant.selector" (list $ (ternary "querier" "" (eq $.Values.backend "single"))) | nindent 6 }}
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace }}]
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .interval }}
      scheme: {{ include "sextant.scheme" $ }}
      {{- with .tlsConfig }}
      tlsConfig:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .authorization }}
      authorization:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
