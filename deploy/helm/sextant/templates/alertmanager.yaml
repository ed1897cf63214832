{{- include "sextant.prepare" . }}
{{- with .Values.alerting.alertmanager }}
{{- if .config }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "sextant.metadata" (list $ "alertmanager-config" "") | nindent 2 }}
data:
  {{- range $name, $content := merge (dict "alertmanager.yml" .config) .templates }}
  {{ quote $name }}: {{ include "sextant.text" $content | b64enc | quote }}
  {{- end }}
{{- end }}
{{- end }}
