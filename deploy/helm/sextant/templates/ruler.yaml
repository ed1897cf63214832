{{- include "sextant.prepare" . }}
{{- if eq (include "sextant.alertingRole" .) "ruler" }}
{{ include "sextant.deployment" (list . "ruler" (printf "emptyDir:\n  sizeLimit: %s" .Values.ruler.scratchSize) 1) }}
{{- end }}
