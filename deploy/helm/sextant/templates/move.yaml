{{- include "sextant.prepare" . }}
{{- if include "sextant.isMoving" . }}
{{- $v := .Values }}
{{- if and $v.auth.secret (not $v.auth.adminTokenKey) }}
{{- fail "move needs auth.adminTokenKey, to flush the single process" }}
{{- end }}
{{- /* Only a running Helm starts the second Job, so a long copy that outlasts it never stops the writes. */}}
{{- range $index, $step := list "copy" "move" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "sextant.hook" (list $ $step (add $index 1)) | nindent 2 }}
spec:
  # Each attempt keeps what is copied.
  backoffLimit: {{ ternary 3 1 (eq $step "copy") }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "sextant.selector" (list $ $step) | nindent 8 }}
      annotations:
        sextant.yaml: {{ include "sextant.config" $ | toJson }}
        {{- with $v.configCheck.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ include "sextant.serviceAccount" $ }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with $v.image.pullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- /* The volume is attached to one node. Under Argo CD, the Jobs also run after that pod is gone. */}}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "sextant.selector" (list $ "single") | fromYaml)) }}
      {{- $near := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
      {{- if $v.seesCluster }}{{ $near = dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) }}{{ end }}
      {{- include "sextant.placement" (set (deepCopy $v.single) "affinity" (dict "podAffinity" $near)) | nindent 6 }}
      securityContext:
        {{- toYaml $v.podSecurityContext | nindent 8 }}
      containers:
        - name: {{ $step }}
          image: {{ include "sextant.image" $ | quote }}
          imagePullPolicy: {{ $v.image.pullPolicy }}
          command: [sextant]
          args:
            - move
            - --config=/etc/sextant/config/sextant.yaml
            {{- if eq $step "copy" }}
            - --copy-only
            {{- end }}
            {{- if eq $v.backend "single" }}
            - --stay-single
            {{- end }}
          env:
            {{- print (include "sextant.commandEnv" (list $ false)) (include "sextant.storeEnv" $) | trim | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 128Mi}
            limits: {memory: 1Gi}
          {{- include "sextant.containerDefaults" $ | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/sextant}
            - {name: config, mountPath: /etc/sextant/config, readOnly: true}
            {{- range $volume, $_ := include "sextant.commandSecrets" $ | fromYaml }}
            - {name: {{ $volume }}, mountPath: /etc/sextant/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- with $v.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ include "sextant.fullname" $ }}-single-0}
        - name: config
          downwardAPI:
            items: [{path: sextant.yaml, fieldRef: {fieldPath: "metadata.annotations['sextant.yaml']"}}]
        {{- with include "sextant.commandVolumes" $ | trim }}
        {{- . | nindent 8 }}
        {{- end }}
        {{- with $v.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
{{- end }}
