{{- include "sextant.prepare" . }}
{{- if and (eq .Values.backend "cluster") .Values.podDisruptionBudget.enabled }}
{{- range without (include "sextant.roles" . | fromYamlArray) "compactor" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "sextant.fullname" $ }}-{{ . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sextant.labels" (list $ .) | nindent 4 }}
spec:
  maxUnavailable: 1
  {{- if ne . "ingester" }}
  # An unhealthy pod must not block a node drain, unless it is an ingester, which may hold data that the others lack.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels:
      {{- include "sextant.selector" (list $ .) | nindent 6 }}
{{- end }}
{{- end }}
