{{- include "sextant.prepare" . }}
{{- if and (eq .Values.backend "cluster") .Release.IsUpgrade }}
{{- $leaving := include "sextant.leavingIngesters" . | fromYamlArray }}
{{- if $leaving }}
{{- $secrets := include "sextant.commandSecrets" . | fromYaml }}
# A StatefulSet stops all its surplus pods at once, and they may be a shard's majority.
apiVersion: batch/v1
kind: Job
metadata:
  # After the check of the settings.
  {{- include "sextant.hook" (list . "drain" 1) | nindent 2 }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- include "sextant.selector" (list . "drain") | nindent 8 }}
      {{- with .Values.configCheck.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "sextant.jobPod" . | nindent 6 }}
      # They run together, so that replicas do not move to an ingester that leaves next.
      containers:
        {{- range $leaving }}
        - name: {{ . }}
          command: [sextant]
          args: [ingester, drain, {{ . }}, --wait, --if-member]
          env:
            {{- include "sextant.commandEnv" (list $ false) | trim | nindent 12 }}
          {{- include "sextant.jobContainer" $ | nindent 10 }}
          {{- with $secrets }}
          volumeMounts:
            {{- range $volume, $_ := . }}
            - {name: {{ $volume }}, mountPath: /etc/sextant/{{ $volume }}, readOnly: true}
            {{- end }}
          {{- end }}
        {{- end }}
      {{- with $secrets }}
      volumes:
        {{- include "sextant.commandVolumes" $ | trim | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
